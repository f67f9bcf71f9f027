//! Metrics of the requests and bytes that this node has served. Every node reports only its own, so they are summed over nodes.

use std::collections::BTreeMap;

use ringmain_wire::native::messages::TopicMetadata;
use ringmain_wire::native::traffic::{ApiTraffic, Traffic, TrafficBytes};

use super::exposition::{Exposition, Kind, label};
use super::shards::cumulative_buckets;

/// Writes a node's traffic. Only `topics` get series of their own, once they have had traffic.
pub(super) fn write(exposition: &mut Exposition, traffic: &Traffic, topics: &[TopicMetadata]) {
    type Value = fn(&TrafficBytes) -> u64;
    let by_id: BTreeMap<_, _> = traffic.topics.iter().map(|(id, bytes)| (id, bytes)).collect();
    let rows: Vec<_> = topics
        .iter()
        .filter_map(|topic| by_id.get(&topic.id).map(|&bytes| (label("topic", &topic.name), bytes)))
        .collect();
    let families: [(&str, &str, Value); 3] = [
        ("produced", "Bytes of batches accepted from producers, as leader.", |bytes| bytes.produced),
        ("produced_uncompressed", "Size of the produced batches without compression.", |bytes| {
            bytes.uncompressed
        }),
        ("fetched", "Bytes of batches sent to consumers.", |bytes| bytes.fetched),
    ];
    for (name, help, value) in families {
        exposition.single(
            &format!("ringmain_{name}_bytes_total"),
            Kind::Counter,
            help,
            value(&traffic.bytes),
        );
        let name = format!("ringmain_topic_{name}_bytes_total");
        exposition.family(&name, Kind::Counter, help);
        for (labels, bytes) in &rows {
            exposition.sample(&name, labels, value(bytes));
        }
    }
    let (name, mut invalid) = ("ringmain_topic_invalid_records_total", BTreeMap::<_, u64>::new());
    traffic.invalid_records.iter().for_each(|(id, count)| *invalid.entry(id).or_default() += count);
    exposition.family(name, Kind::Counter, "Records that have failed schema validation, also on trial.");
    for (topic, count) in topics.iter().filter_map(|topic| Some((topic, *invalid.get(&topic.id)?))) {
        exposition.sample(name, &label("topic", &topic.name), count);
    }
    let help = "Produce requests of which at least one batch was not acknowledged.";
    exposition.single("ringmain_produce_requests_failed_total", Kind::Counter, help, traffic.failed_produces);

    let labels = |api: &ApiTraffic| [label("protocol", &api.protocol), label("api", &api.api)].join(",");
    let name = "ringmain_requests_total";
    exposition.family(name, Kind::Counter, "Native and Kafka requests, the gateway's included.");
    for api in &traffic.apis {
        exposition.sample(name, &labels(api), api.requests);
    }
    let name = "ringmain_request_duration_seconds";
    exposition.family(name, Kind::Histogram, "Time from a request's arrival until its response is sent.");
    for api in &traffic.apis {
        let sum = api.latency_sum_us as f64 / 1e6;
        exposition.histogram(name, &labels(api), cumulative_buckets(&api.latency), sum, api.latency.count());
    }
}

#[cfg(test)]
mod tests {
    use ringmain_wire::ids::TopicId;

    use super::*;

    #[test]
    fn only_listed_topics_with_traffic_have_series_and_the_totals_have_all() {
        let bytes = |produced| TrafficBytes { produced, uncompressed: 3 * produced, fetched: 2 * produced };
        let topics = vec![(TopicId([1; 16]), bytes(1)), (TopicId([2; 16]), bytes(10))];
        let listed = [("orders", 1), ("idle", 3)].map(|(name, id)| TopicMetadata {
            error: 0,
            name: name.to_owned(),
            id: TopicId([id; 16]),
            partitions: Vec::new(),
        });
        let mut exposition = Exposition::default();
        write(&mut exposition, &Traffic { bytes: bytes(11), topics, ..Traffic::default() }, &listed);
        let text = exposition.finish();
        let expected = [
            "ringmain_produced_bytes_total 11",
            "ringmain_topic_produced_bytes_total{topic=\"orders\"} 1",
            "ringmain_produced_uncompressed_bytes_total 33",
            "ringmain_topic_produced_uncompressed_bytes_total{topic=\"orders\"} 3",
            "ringmain_fetched_bytes_total 22",
            "ringmain_topic_fetched_bytes_total{topic=\"orders\"} 2",
            "ringmain_produce_requests_failed_total 0",
        ];
        assert_eq!(text.lines().filter(|line| !line.starts_with('#')).collect::<Vec<_>>(), expected);
    }
}
