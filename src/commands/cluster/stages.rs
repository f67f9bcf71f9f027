//! Latencies by stage, for `cluster info --stages`.

use ringmain_admin::documents::StageDocument;
use ringmain_wire::native::messages::StageLatency;

use crate::output::Table;

/// Renders one line per stage.
pub(super) fn text(stages: &[StageLatency]) -> String {
    let mut table = Table::new(&["STAGE, µs", ">COUNT", ">P50", ">P99", ">P99.9", ">MAX"]);
    for StageDocument { stage, count, p50_us, p99_us, p999_us, max_us } in StageDocument::of(stages) {
        let latencies = [p50_us, p99_us, p999_us, max_us]
            .map(|latency| latency.map_or("-".to_owned(), |latency| format!("{latency:.1}")));
        table.row([stage.replace('_', " "), count.to_string()].into_iter().chain(latencies).collect());
    }
    table.render()
}

#[cfg(test)]
mod tests {
    use ringmain_wire::native::messages::LatencyBucket;

    use super::*;

    fn stages() -> Vec<StageLatency> {
        let bucket = |upto_ns, count| LatencyBucket { upto_ns, count };
        let buckets = vec![bucket(1_023, 90), bucket(204_799, 10)];
        vec![
            StageLatency { stage: "socket_read".to_owned(), longest_ns: 200_000, buckets },
            StageLatency { stage: "mailbox".to_owned(), ..StageLatency::default() },
        ]
    }

    #[test]
    fn a_stage_is_a_line_and_an_object() {
        assert_eq!(
            text(&stages()),
            "STAGE, µs    COUNT  P50    P99  P99.9    MAX\n\
             socket read    100  1.0  200.0  200.0  200.0\n\
             mailbox          0    -      -      -      -\n"
        );
        assert_eq!(
            serde_json::to_string(&StageDocument::of(&stages())).expect("written"),
            "[{\"stage\":\"socket_read\",\"count\":100,\"p50_us\":1.0,\"p99_us\":200.0,\"p999_us\":200.0,\"max_us\":200.0},\
             {\"stage\":\"mailbox\",\"count\":0,\"p50_us\":null,\"p99_us\":null,\"p999_us\":null,\"max_us\":null}]"
        );
    }
}
