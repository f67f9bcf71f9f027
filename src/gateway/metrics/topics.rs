//! Topic and partition metrics, under kafka_exporter's names where it has them, so that its dashboards work.

use std::collections::BTreeMap;

use ringmain_client::PartitionEnds;
use ringmain_wire::ids::{NodeId, PartitionId, PartitionIndex};
use ringmain_wire::native::cluster::NO_NODE;
use ringmain_wire::native::messages::{PartitionMetadata, TopicMetadata};

use super::exposition::{Exposition, Kind, label};
use super::replicas::{Replicas, ReplicationStatus};

/// Maximum number of partitions with their own series. More would cost the scraper more than they are worth.
const PARTITIONS_MAX: usize = 20_000;

/// One partition's labels and values.
struct Row {
    labels: String,
    ends: Option<PartitionEnds>,
    /// `None` if the cluster has not reported it.
    replication: Option<ReplicationStatus>,
    is_alone: bool,
}

/// Returns the state of a partition on a single node.
fn standalone_state(partition: &PartitionMetadata) -> ReplicationStatus {
    let leader = Some(partition.leader).filter(|&leader| leader != NO_NODE);
    ReplicationStatus { leader, replicas: 1, in_sync: 1 }
}

/// Keeps whole topics, in name order, while they fit the partition limit. Also returns the number of omitted partitions.
pub(super) fn within_partition_limit(mut topics: Vec<TopicMetadata>) -> (Vec<TopicMetadata>, usize) {
    let mut remaining = PARTITIONS_MAX;
    let all: usize = topics.iter().map(|topic| topic.partitions.len()).sum();
    topics.retain(|topic| {
        let fits = topic.partitions.len() <= remaining;
        remaining -= if fits { topic.partitions.len() } else { 0 };
        fits
    });
    (topics, all - (PARTITIONS_MAX - remaining))
}

/// Writes topics with the replicas and offsets of their partitions. `left_out` partitions exceeded the limit.
pub(super) fn write(
    exposition: &mut Exposition,
    topics: &[TopicMetadata],
    replicas: &Replicas<'_>,
    ends: &BTreeMap<PartitionId, PartitionEnds>,
    left_out: usize,
) {
    exposition.single("kafka_brokers", Kind::Gauge, "Nodes that can be reached.", replicas.nodes);
    let help = "Partitions without series of their own, because there are too many.";
    exposition.single("ringmain_metrics_partitions_left_out", Kind::Gauge, help, left_out);

    let mut rows = Vec::new();
    let mut stored = Vec::new();
    for topic in topics {
        let of_topic = label("topic", &topic.name);
        let mut sums = Some((0_i64, 0_i64));
        // Both are in the order of the partitions, which saves a search for each.
        let mut ends = ends.range(PartitionId::new(topic.id, PartitionIndex(0))..).peekable();
        for partition in &topic.partitions {
            let id = PartitionId::new(topic.id, partition.index);
            let ends = ends.next_if(|&(&next, _)| next == id).map(|(_, &ends)| ends);
            sums = sums.zip(ends).map(|((records, appended), ends)| {
                (records + ends.stored_end.get() - ends.start.get(), appended + ends.stored_end.get())
            });
            rows.push(Row {
                labels: ["partition=\"", itoa::Buffer::new().format(partition.index.0), "\",", &of_topic]
                    .concat(),
                ends,
                replication: match replicas.statuses {
                    None => Some(standalone_state(partition)),
                    Some(statuses) => statuses.get(&id).copied(),
                },
                is_alone: replicas.statuses.is_none(),
            });
        }
        // Omit the sums if an end offset is unknown: a decreasing counter would look like a reset.
        stored.push((of_topic, topic.partitions.len(), sums));
    }
    exposition.family("kafka_topic_partitions", Kind::Gauge, "Partitions of the topic.");
    for (labels, partitions, _) in &stored {
        exposition.sample("kafka_topic_partitions", labels, partitions);
    }
    exposition.family(
        "ringmain_topic_records",
        Kind::Gauge,
        "Offsets from the first that is stored to the end.",
    );
    let known = || stored.iter().filter_map(|(labels, _, sums)| Some((labels, (*sums)?)));
    for (labels, (records, _)) in known() {
        exposition.sample("ringmain_topic_records", labels, records);
    }
    let name = "ringmain_topic_records_appended_total";
    exposition.family(name, Kind::Counter, "Offsets assigned since the topic was created.");
    for (labels, (_, appended)) in known() {
        exposition.sample(name, labels, appended);
    }
    write_partitions(exposition, &rows);
}

fn write_partitions(exposition: &mut Exposition, rows: &[Row]) {
    type Value = fn(&Row) -> Option<i64>;
    let families: [(&str, &str, Value); 7] = [
        ("current_offset", "The offset of the next record.", |row| Some(row.ends?.stored_end.get())),
        ("oldest_offset", "The first offset that is stored.", |row| Some(row.ends?.start.get())),
        ("leader", "The node that leads the partition; -1 where none does.", |row| {
            Some(row.replication?.leader.map_or(-1, |leader: NodeId| leader.get().into()))
        }),
        // A cluster does not report which replica is preferred.
        ("leader_is_preferred", "1 if the preferred node leads it.", |row| row.is_alone.then_some(1)),
        ("replicas", "Replicas of the partition.", |row| Some(row.replication?.replicas as i64)),
        ("in_sync_replica", "Replicas that are in sync.", |row| Some(row.replication?.in_sync as i64)),
        ("under_replicated_partition", "1 if a replica is not in sync.", |row| {
            let ReplicationStatus { replicas, in_sync, .. } = row.replication?;
            Some((in_sync < replicas).into())
        }),
    ];
    for (name, help, value) in families {
        let name = format!("kafka_topic_partition_{name}");
        exposition.family(&name, Kind::Gauge, help);
        exposition.samples(&name, rows.iter().filter_map(|row| Some((row.labels.as_str(), value(row)?))));
    }
}

#[cfg(test)]
mod tests {
    use ringmain_wire::ids::{Offset, TopicId};

    use super::*;

    fn topic(number: u8, partitions: u32) -> TopicMetadata {
        let partition = |index| PartitionMetadata {
            index: PartitionIndex(index),
            leader: NodeId(7),
            ..Default::default()
        };
        TopicMetadata {
            error: 0,
            name: format!("topic-{number}"),
            id: TopicId([number; 16]),
            partitions: (0..partitions).map(partition).collect(),
        }
    }

    #[test]
    fn a_partition_whose_ends_are_unknown_has_no_offsets() {
        let mut exposition = Exposition::default();
        let alone = Replicas { nodes: 1, statuses: None };
        write(&mut exposition, &[topic(1, 1)], &alone, &BTreeMap::new(), 0);
        let text = exposition.finish();
        assert!(
            text.contains("\nkafka_topic_partition_leader{partition=\"0\",topic=\"topic-1\"} 7\n"),
            "{text}"
        );
        assert!(!text.contains("kafka_topic_partition_current_offset{"), "{text}");
        assert!(!text.contains("ringmain_topic_records_appended_total{"), "it would seem to begin anew");
        assert!(text.contains("\nkafka_topic_partitions{topic=\"topic-1\"} 1\n"), "{text}");
    }

    #[test]
    fn a_topic_has_sums_only_while_all_its_ends_are_known() {
        let first = PartitionId::new(TopicId([1; 16]), PartitionIndex(0));
        let ends = BTreeMap::from([(first, PartitionEnds::new(Offset(2), Offset(7)))]);
        let text_of = |partitions| {
            let mut exposition = Exposition::default();
            let alone = Replicas { nodes: 1, statuses: None };
            write(&mut exposition, &[topic(1, partitions)], &alone, &ends, 0);
            exposition.finish()
        };
        assert!(text_of(1).contains("\nringmain_topic_records_appended_total{topic=\"topic-1\"} 7\n"));
        assert!(
            !text_of(2).contains("ringmain_topic_records_appended_total{"),
            "it would fall, and rise again"
        );
    }

    #[test]
    fn offsets_belong_to_their_partitions_whatever_is_missing() {
        let known = [(1, 0), (1, 2), (3, 1)].map(|(topic, index)| {
            let id = PartitionId::new(TopicId([topic; 16]), PartitionIndex(index));
            (id, PartitionEnds::new(Offset(0), Offset(i64::from(topic) * 10 + i64::from(index))))
        });
        let (mut exposition, alone) = (Exposition::default(), Replicas { nodes: 1, statuses: None });
        write(&mut exposition, &[topic(3, 2), topic(2, 2), topic(1, 3)], &alone, &known.into(), 0);
        let text = exposition.finish();
        let offsets =
            text.lines().filter_map(|line| line.strip_prefix("kafka_topic_partition_current_offset"));
        let expected = [
            r#"{partition="1",topic="topic-3"} 31"#,
            r#"{partition="0",topic="topic-1"} 10"#,
            r#"{partition="2",topic="topic-1"} 12"#,
        ];
        assert_eq!(Vec::from_iter(offsets), expected);
    }

    #[test]
    fn in_a_cluster_leaders_and_replicas_are_those_that_it_reports() {
        let id = |index| PartitionId::new(TopicId([1; 16]), PartitionIndex(index));
        let replication = ReplicationStatus { leader: Some(NodeId(2)), replicas: 3, in_sync: 2 };
        let leaderless = ReplicationStatus { leader: None, in_sync: 0, ..replication };
        let statuses = BTreeMap::from([(id(0), replication), (id(1), leaderless)]);
        let replicas = Replicas { nodes: 2, statuses: Some(&statuses) };
        let mut exposition = Exposition::default();
        write(&mut exposition, &[topic(1, 3)], &replicas, &BTreeMap::new(), 0);
        let text = exposition.finish();
        let reported = |name: &str, index: u32| {
            let start = format!("kafka_topic_partition_{name}{{partition=\"{index}\",topic=\"topic-1\"}} ");
            text.lines().find_map(|line| line.strip_prefix(&start))
        };
        assert_eq!(
            (reported("leader", 0), reported("leader", 1), reported("leader", 2)),
            (Some("2"), Some("-1"), None)
        );
        assert_eq!((reported("replicas", 0), reported("in_sync_replica", 0)), (Some("3"), Some("2")));
        assert_eq!(reported("under_replicated_partition", 0), Some("1"));
        assert_eq!(reported("leader_is_preferred", 0), None);
    }

    #[test]
    fn topics_that_do_not_fit_are_left_out_whole_and_counted() {
        let many = PARTITIONS_MAX as u32;
        let (kept, left_out) = within_partition_limit(vec![topic(1, many - 1), topic(2, 2), topic(3, 1)]);
        let names: Vec<&str> = kept.iter().map(|topic| topic.name.as_str()).collect();
        assert_eq!((names.as_slice(), left_out), (["topic-1", "topic-3"].as_slice(), 2));
    }
}
