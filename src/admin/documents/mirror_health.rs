//! Adds the state of mirrors to the health document.

use ringmain_client::{Client, ClientError};
use ringmain_wire::native::messages::StatsResponse;
use ringmain_wire::native::mirror::{MirrorRequest, MirrorStatus};
use ringmain_wire::plural::counted;

use super::HealthDocument;
use super::mirror::{MirrorDocument, printable};
use super::tier::{TIMEOUT, counter};

/// A longer lag is a problem. The alert `RingmainMirrorLagging` has the same threshold.
const LAG_SECONDS_MAX: u64 = 60;

impl HealthDocument {
    /// Adds the lag and the problems of mirrors on all nodes, if the responding node's `stats` show that there are any.
    pub async fn with_mirrors(self, client: &Client, stats: &StatsResponse) -> Self {
        if counter(stats, "mirror_lag_records").is_none() {
            return self;
        }
        let response = tokio::time::timeout(TIMEOUT, client.mirror(MirrorRequest::Status(None))).await;
        let timed_out = |_| Err(ClientError::timed_out("the controller"));
        self.with_mirror_status(stats, response.unwrap_or_else(timed_out))
    }

    fn with_mirror_status(
        mut self,
        stats: &StatsResponse,
        response: Result<Vec<MirrorStatus>, ClientError>,
    ) -> Self {
        match response {
            Ok(mirrors) => mirrors.iter().for_each(|mirror| self.add_mirror(&MirrorDocument::new(mirror))),
            Err(error) => {
                self.add_mirror_counters(stats);
                if !error.is_not_permitted() {
                    let error = printable(&error.to_string());
                    self.problems.push(format!("mirrors: their state on other nodes is unknown: {error}"));
                }
            }
        }
        Self { healthy: self.problems.is_empty(), ..self }
    }

    fn add_mirror(&mut self, mirror: &MirrorDocument) {
        let name = &mirror.name;
        // Partitions tend to fail together, so one line stands for all problems.
        if let [first, others @ ..] = &mirror.all_problems()[..] {
            let more = match others.len() {
                0 => String::new(),
                count => format!(" (and {})", counted(count, "other problem")),
            };
            self.problems.push(format!("mirror {name}: {first}{more}; see `ringmain mirror status`"));
        }
        if mirror.promoted {
            return;
        }
        let partitions =
            || mirror.topics.iter().filter(|topic| !topic.is_promoted()).flat_map(|topic| &topic.partitions);
        let records = partitions().filter_map(|partition| partition.lag_records).fold(0, u64::saturating_add);
        let seconds = partitions().filter_map(|partition| partition.lag_ms).max().unwrap_or(0) / 1000;
        let unknown =
            partitions().filter(|partition| partition.lag_records.and(partition.lag_ms).is_none()).count();
        self.add_lag(&format!("mirror {name}"), records, seconds, unknown as u64);
    }

    /// Adds what the responding node reports about the partitions that it leads.
    fn add_mirror_counters(&mut self, stats: &StatsResponse) {
        const SUBJECT: &str = "mirroring on this node";
        let count = |name| counter(stats, name).unwrap_or(0);
        for (count, what) in [
            (count("mirror_stopped_partitions"), "stopped partition"),
            (count("mirror_failing_partitions"), "failing partition"),
            (count("mirror_problems"), "problem"),
        ] {
            if count > 0 {
                self.problems
                    .push(format!("{SUBJECT} has {}; see `ringmain mirror status`", counted(count, what)));
            }
        }
        let unknown = count("mirror_unknown_lag_partitions");
        self.add_lag(SUBJECT, count("mirror_lag_records"), count("mirror_lag_seconds"), unknown);
    }

    fn add_lag(&mut self, subject: &str, records: u64, seconds: u64, unknown_partitions: u64) {
        let caveat = match unknown_partitions {
            0 => String::new(),
            count => format!(", and by an unknown amount in {}", counted(count, "partition")),
        };
        let line = format!("{subject} lags by {} and {seconds} s{caveat}", counted(records, "record"));
        if seconds > LAG_SECONDS_MAX {
            self.problems
                .push(format!("{subject} is over {LAG_SECONDS_MAX} s behind; see `ringmain mirror status`"));
        }
        self.mirrors.push(line);
    }
}

#[cfg(test)]
mod tests {
    use ringmain_client::ErrorCode;
    use ringmain_wire::ids::Offset;
    use ringmain_wire::native::errors::NOT_PERMITTED;
    use ringmain_wire::native::messages::{Counter, ShardStats};
    use ringmain_wire::native::mirror::{PartitionStatus, TopicState, TopicStatus};

    use super::*;

    fn health(stopped: u64, response: Result<Vec<MirrorStatus>, ClientError>) -> HealthDocument {
        let counters = vec![Counter { name: "mirror_stopped_partitions".to_owned(), value: stopped }];
        let shards = vec![ShardStats { counters, ..ShardStats::default() }];
        let stats = StatsResponse { shards, ..StatsResponse::default() };
        HealthDocument::new(&stats, None).with_mirror_status(&stats, response)
    }

    fn with_partitions(state: TopicState, lag_ms: u64, problem: Option<&str>) -> HealthDocument {
        let partition = PartitionStatus {
            end: Some(Offset(1)),
            source_end: Some(Offset(4)),
            lag_ms: Some(lag_ms),
            problem: problem.map(str::to_owned),
            ..PartitionStatus::default()
        };
        let topic = TopicStatus {
            name: "t".to_owned(),
            state,
            partitions: vec![partition; 2],
            ..TopicStatus::default()
        };
        health(
            0,
            Ok(vec![MirrorStatus { name: "m".to_owned(), topics: vec![topic], ..MirrorStatus::default() }]),
        )
    }

    #[test]
    fn lag_is_a_problem_above_a_minute_until_the_promotion() {
        let current = with_partitions(TopicState::Mirroring, 60_000, None);
        assert!(current.healthy);
        assert_eq!(current.mirrors, ["mirror m lags by 6 records and 60 s"]);
        assert!(!with_partitions(TopicState::Mirroring, 61_000, None).healthy);
        assert!(with_partitions(TopicState::Promoted, 61_000, Some("the source is down")).healthy);
    }

    #[test]
    fn failing_partitions_share_a_line() {
        assert_eq!(
            with_partitions(TopicState::Mirroring, 0, Some("x")).problems,
            ["mirror m: partition 0 of t is failing: x (and 1 other problem); see `ringmain mirror status`"]
        );
    }

    #[test]
    fn without_the_status_the_counters_decide() {
        let refused = |code, message: &str| Err(ClientError::refused(code, message.to_owned()));
        assert!(health(0, refused(ErrorCode::Unsupported, NOT_PERMITTED)).healthy);
        assert!(!health(1, refused(ErrorCode::Unsupported, NOT_PERMITTED)).healthy);
        assert!(!health(0, refused(ErrorCode::Internal, "other")).healthy);
    }
}
