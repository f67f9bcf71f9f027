//! `topic describe`: shows a topic's settings, partitions and offsets.

use std::collections::BTreeSet;
use std::time::Duration;

use clap::Args;
use ringmain_admin::documents::{Ends, PartitionDocument, ReplicaDocument, TopicDocument};
use ringmain_base::units::format_exact_time;
use ringmain_client::{Client, ClientError, ErrorCode, PartitionIndex, TimestampMs};
use ringmain_metadata::config::SettingsInForce;
use ringmain_wire::native::messages::{TIMESTAMP_END, TIMESTAMP_START, TopicDescription};
use tokio::task::JoinSet;

use super::leaderless::{find_leaderless, leader_timeout};
use super::unknown::explain;
use crate::common::{BrokerArguments, Format};
use crate::failure::{EXIT_FAILED, Failure};
use crate::output::{Table, write_document, write_text};
use crate::session::with_client;

/// The number of partitions whose offsets are requested concurrently.
const CONCURRENT_QUERIES_MAX: usize = 64;
/// The reason shown for the missing offsets of a leaderless partition.
const NO_LEADER: &str = "it has no leader; see `cluster health`";

#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  ringmain topic describe orders
  ringmain topic describe orders --format json")]
pub struct DescribeArguments {
    /// Name of the topic.
    name: String,
    #[command(flatten)]
    broker: BrokerArguments,
}

/// Prints one topic.
pub(super) fn run(arguments: &DescribeArguments, format: Format) -> Result<(), Failure> {
    let (topic, ends, document) = with_client(&arguments.broker, async |client| {
        let topic = match client.describe_topic(&arguments.name).await {
            Ok(topic) => topic,
            Err(error) => return Err(explain(&client, &arguments.name, error).await),
        };
        let ends = find_offsets(&client, &topic, leader_timeout(&arguments.broker)).await;
        let replicas = client.describe_replicas(&arguments.name).await?;
        let document = TopicDocument::new(&topic, &ends).with_tier(&client).await.with_gaps(&client).await?;
        let document = document.with_retention_hold(&client).await?;
        let document = document.with_key_index(&client, &topic).await.with_replicas(&replicas);
        Ok((topic, ends, document))
    })?;
    match format {
        Format::Json => write_document(&document)?,
        Format::Text => write_text(&render_text(&document))?,
    }
    check_offsets(&topic, &ends)
}

/// Returns the start and end offsets of the partitions. Does not wait for leaderless partitions, which cannot respond.
async fn find_offsets(client: &Client, topic: &TopicDescription, leader_timeout: Duration) -> Ends {
    let none = BTreeSet::new();
    let leaderless = tokio::select! {
        biased;
        ends = request_offsets(client, topic, &none) => return ends,
        leaderless = find_leaderless(client, &topic.name, None, leader_timeout) => leaderless,
    };
    let mut ends = request_offsets(client, topic, &leaderless).await;
    ends.extend(leaderless.into_iter().map(|index| (index, Err(no_leader()))));
    ends
}

fn no_leader() -> ClientError {
    // Programs rely on this code, which is what waiting for the partition would have produced.
    ClientError::refused(ErrorCode::TimedOut, NO_LEADER.to_owned())
}

/// Requests the offsets of all partitions except those in `but`.
async fn request_offsets(client: &Client, topic: &TopicDescription, but: &BTreeSet<PartitionIndex>) -> Ends {
    let mut ends = Ends::new();
    for partitions in topic.partitions.chunks(CONCURRENT_QUERIES_MAX) {
        let mut requests = JoinSet::new();
        for partition in partitions.iter().filter(|partition| !but.contains(&partition.index)) {
            let (client, name, index) = (client.clone(), topic.name.clone(), partition.index);
            requests.spawn(async move {
                let request = async {
                    let start = client.list_offset(&name, index, TIMESTAMP_START).await?.offset;
                    let end = client.list_offset(&name, index, TIMESTAMP_END).await?.offset;
                    Ok((start, end))
                };
                (index, request.await)
            });
        }
        ends.extend(requests.join_all().await);
    }
    ends
}

/// Fails if the offsets of any partition could not be read.
fn check_offsets(topic: &TopicDescription, ends: &Ends) -> Result<(), Failure> {
    let mut unknown = ends.iter().filter_map(|(index, ends)| ends.as_ref().err().map(|error| (index, error)));
    let Some((first, error)) = unknown.next() else { return Ok(()) };
    let (count, name) = (1 + unknown.count(), &topic.name);
    let message = match count {
        1 => format!("the offsets of {name}/{first} could not be read: {error}"),
        _ => format!("the offsets of {count} partitions could not be read, first {name}/{first}: {error}"),
    };
    Err(Failure::from_message(EXIT_FAILED, error.code().name(), &message))
}

fn render_text(topic: &TopicDocument) -> String {
    let configs = topic.configs.iter().map(|(key, value)| format!("{key}={value}"));
    let configs = configs.collect::<Vec<_>>().join(" ");
    let configs = if configs.is_empty() { "all at their defaults" } else { &configs };
    let others = topic.values.iter().filter(|(key, value)| {
        // Omit values of `i64::MAX`: the durability line is more informative.
        !topic.configs.contains_key(*key) && value.parse() != Ok(i64::MAX)
    });
    let defaults = others.map(|(key, value)| format!("{key}={value}")).collect::<Vec<_>>().join(" ");
    let mut head = vec![">PARTITION", ">LEADER", ">SHARD", ">EPOCH", ">START", ">END", "STATE"];
    // The replica columns are only useful with more than one replica.
    let has_replicas = topic.partitions.iter().any(|partition| replicas(partition).count() > 1);
    if has_replicas {
        head.splice(6..6, ["REPLICAS", "IN SYNC", ">LAG"]);
    }
    let mut table = Table::new(&head);
    for partition in &topic.partitions {
        let offset = |offset: Option<i64>| offset.map_or("?".to_owned(), |offset| offset.to_string());
        let mut row = vec![
            partition.partition.to_string(),
            partition.leader.map_or("none".to_owned(), |leader| leader.to_string()),
            partition.shard.to_string(),
            partition.leader_epoch.to_string(),
            offset(partition.start_offset),
            offset(partition.end_offset),
        ];
        if has_replicas {
            let list = |nodes: Vec<String>| if nodes.is_empty() { "-".to_owned() } else { nodes.join(",") };
            row.push(list(replicas(partition).map(|replica| replica.node.to_string()).collect()));
            let in_sync = replicas(partition).filter(|replica| replica.in_sync);
            row.push(list(in_sync.map(|replica| replica.node.to_string()).collect()));
            let lags: Option<Vec<i64>> = replicas(partition).map(|replica| replica.lag).collect();
            row.push(offset(lags.and_then(|lags| lags.into_iter().max())));
        }
        row.push(state(partition));
        table.row(row);
    }
    let replaced = SettingsInForce::of(&topic.values).replaced();
    let replaced = replaced.map(|message| format!("deleted values      {message}\n")).unwrap_or_default();
    let closed = topic.closed.as_ref().map(|why| format!("closed              {why}\n")).unwrap_or_default();
    let hold = topic.retention_held_until.map(|until| format_exact_time(TimestampMs(until)));
    let hold = hold.map_or_else(String::new, |until| {
        format!("retention held      until {until}, or until retention.ms is lowered; to keep older records, raise it before then\n")
    });
    let differences = topic.difference_lines().map(|line| format!("unlike Kafka        {line}\n"));
    let differences = differences.collect::<Vec<_>>().concat();
    format!(
        "name                {}\nid                  {}\npartitions          {}\nreplication factor  {}\n\
         durability          {}\n{replaced}{closed}{hold}settings            {configs}\n{differences}defaults in force   {defaults}\n\n{}",
        topic.name,
        topic.id,
        topic.partitions.len(),
        topic.replication_factor,
        topic.durability,
        table.render() + &tier_text(topic) + &gaps_text(topic) + &keys_text(topic)
    )
}

fn keys_text(topic: &TopicDocument) -> String {
    let Some(index) = &topic.key_index else { return String::new() };
    let bound = if index.incomplete_partitions > 0 { "at least " } else { "" };
    let mut lines = vec![format!("\nkeys                {bound}{}\n", index.keys)];
    lines.extend(index.pending_schedules.map(|pending| {
        format!("pending schedules   {bound}{pending}\noldest overdue by   {} ms\n", index.late_ms)
    }));
    if index.incomplete_partitions > 0 {
        lines.push(format!(
            "still loading       {} of {} partitions\n",
            index.incomplete_partitions,
            topic.partitions.len()
        ));
    }
    lines.extend(index.problems.iter().map(|problem| format!("problem             {problem}\n")));
    lines.concat()
}

fn gaps_text(topic: &TopicDocument) -> String {
    let lines: String = topic.gaps.iter().map(|gap| gap.line() + "\n").collect();
    if lines.is_empty() { lines } else { format!("\n{lines}") }
}

/// Returns a table of the offsets in the tier and on the leaders' disks, or nothing if the topic is not tiered.
fn tier_text(topic: &TopicDocument) -> String {
    if let Some(error) = &topic.tier_error {
        return format!("\nthe offsets in the tier are unknown: {error}\n");
    }
    if topic.partitions.iter().all(|partition| partition.tier.is_none()) {
        return String::new();
    }
    let mut table = Table::new(&[">PARTITION", ">ONLY IN TIER", ">LOCAL", ">NOT UPLOADED"]);
    let range =
        |start: i64, end: i64| if start < end { format!("{start}-{}", end - 1) } else { "none".to_owned() };
    for partition in &topic.partitions {
        let ranges = partition.tier.as_ref().map(|tier| {
            [
                range(tier.start_offset, tier.local_start_offset),
                range(tier.local_start_offset, tier.end_offset),
                range(tier.uploaded_end_offset.max(tier.local_start_offset), tier.end_offset),
            ]
        });
        let ranges = ranges.unwrap_or_else(|| ["?"; 3].map(str::to_owned));
        table.row([partition.partition.to_string()].into_iter().chain(ranges).collect());
    }
    format!("\n{}", table.render())
}

fn replicas(partition: &PartitionDocument) -> impl Iterator<Item = &ReplicaDocument> {
    partition.replicas.iter().flatten()
}

/// Describes the partition's problems, or returns `ok`.
fn state(partition: &PartitionDocument) -> String {
    let leaderless = partition.leader.is_none().then(|| "no leader, takes no records".to_owned());
    let (replicas, in_sync) =
        (replicas(partition).count(), replicas(partition).filter(|replica| replica.in_sync).count());
    let lacks = (leaderless.is_none() && in_sync < replicas && !partition.has_damaged_segments())
        .then(|| format!("{in_sync} of {replicas} replicas in sync"));
    let damage = if partition.has_damaged_segments() { "damaged segments" } else { "damaged, read-only" };
    let damaged = partition.damaged.then(|| damage.to_owned());
    // A missing leader is reported only once, but the partition may have one by now.
    let unknown =
        partition.offsets_error.as_ref().filter(|error| leaderless.is_none() || *error != NO_LEADER);
    let unknown = unknown.map(|error| format!("offsets unknown: {error}"));
    let states: Vec<_> = [leaderless, lacks, damaged, unknown].into_iter().flatten().collect();
    if states.is_empty() { "ok".to_owned() } else { states.join("; ") }
}

#[cfg(test)]
mod tests {
    use ringmain_wire::ids::{LeaderEpoch, NodeId, Offset, ShardId, TopicId};
    use ringmain_wire::native::cluster::{NO_NODE, PartitionReplicas, ReplicaStatus, TopicReplicas};
    use ringmain_wire::native::messages::{ConfigEntry, PartitionMetadata};

    use super::*;

    fn topic() -> TopicDescription {
        let partition = |index, damaged| PartitionMetadata {
            index: PartitionIndex(index),
            leader: NodeId(1),
            shard: ShardId(index as u16),
            leader_epoch: LeaderEpoch(3),
            damaged,
        };
        TopicDescription {
            name: "orders".to_owned(),
            id: TopicId([1; 16]),
            replication_factor: 1,
            partitions: vec![partition(0, false), partition(1, true)],
            configs: vec![ConfigEntry { key: "max.message.bytes".to_owned(), value: "9".to_owned() }],
        }
    }

    #[test]
    fn a_tiered_topic_shows_where_its_offsets_are() {
        let mut tier = ringmain_client::PartitionTier::default();
        (tier.start, tier.local_start, tier.uploaded_end, tier.end) =
            (Offset(5), Offset(40), Offset(70), Offset(70));
        let text =
            render_text(&TopicDocument::new(&topic(), &Ends::new()).with_tier_response(Ok(vec![tier])));
        let table = "\n\nPARTITION  ONLY IN TIER  LOCAL  NOT UPLOADED\n        \
                     0          5-39  40-69          none\n        \
                     1             ?      ?             ?\n";
        assert!(text.ends_with(table), "{text}");
    }

    #[test]
    fn of_a_partition_without_a_leader_is_said_where_to_look() {
        let known = (PartitionIndex(0), Ok((Offset(5), Offset(70))));
        let ends = Ends::from([known, (PartitionIndex(1), Err(no_leader()))]);
        let mut topic = topic();
        topic.partitions[1].leader = NO_NODE;
        topic.partitions[1].damaged = false;
        let document = TopicDocument::new(&topic, &ends);
        let json = serde_json::to_value(&document).expect("written");
        let leaders = [0, 1].map(|index| json["partitions"][index]["leader"].as_u64());
        assert!(leaders == [Some(1), None] && json["partitions"][1]["leader"].is_null(), "{json}");
        let text = render_text(&document);
        let line = "        1    none      1      3      ?    ?  no leader, takes no records\n";
        assert!(text.ends_with(line), "{text}");
        let failure =
            Failure::failed("timed_out", "the offsets of orders/1 could not be read: it has no leader");
        assert_eq!(check_offsets(&topic, &ends), Err(failure.hint("see `cluster health`")));
        topic.partitions[1].leader = NodeId(2);
        let text = render_text(&TopicDocument::new(&topic, &ends));
        assert!(text.contains("      ?    ?  offsets unknown: it has no leader"), "{text}");
    }

    #[test]
    fn settings_with_another_effect_than_in_kafka_are_pointed_out() {
        let mut topic = topic();
        topic.configs =
            [("max.message.bytes", "104857600"), ("min.insync.replicas", "2"), ("retention.ms", "5")]
                .map(|(key, value)| ConfigEntry { key: key.to_owned(), value: value.to_owned() })
                .to_vec();
        let document = TopicDocument::new(&topic, &Ends::new());
        let text = render_text(&document);
        let line =
            "\nunlike Kafka        max.message.bytes=104857600: batches above 16777216 bytes are refused\n";
        assert!(text.contains(line) && text.matches("unlike Kafka").count() == 2, "{text}");
        let json = serde_json::to_value(&document).expect("written");
        assert_eq!(json["values"]["max.message.bytes"], "16777216");
        assert!(json["differences"]["min.insync.replicas"].is_string(), "{json}");
    }

    #[test]
    fn of_a_compacted_topic_is_said_by_when_deleted_values_are_gone() {
        let mut topic = topic();
        topic.configs = [("cleanup.policy", "compact"), ("max.compaction.lag.ms", "3600000")]
            .map(|(key, value)| ConfigEntry { key: key.to_owned(), value: value.to_owned() })
            .to_vec();
        let document = TopicDocument::new(&topic, &Ends::new());
        let text = render_text(&document);
        assert!(
            text.contains(
                "\ndeleted values      erased within 1 hour, and gone from the disks 1 hour later\nsettings "
            ),
            "{text}"
        );
        let json = serde_json::to_value(&document).expect("written");
        assert_eq!(json["replaced_gone_within_ms"], 7_200_000);
    }

    #[test]
    fn a_partition_without_known_offsets_is_shown_with_the_reason_and_is_a_failure() {
        let lost = || ClientError::timed_out("its offsets");
        let known = (PartitionIndex(0), Ok((Offset(5), Offset(70))));
        let (topic, ends) = (topic(), Ends::from([known.clone(), (PartitionIndex(1), Err(lost()))]));
        let document = TopicDocument::new(&topic, &ends);
        assert_eq!(
            serde_json::to_string(&document).expect("written"),
            "{\"name\":\"orders\",\"id\":\"01010101-0101-0101-0101-010101010101\",\"replication_factor\":1,\
             \"durability\":\"synced before acknowledged\",\"replaced_gone_within_ms\":null,\"partitions\":[\
             {\"partition\":0,\"leader\":1,\"shard\":0,\"leader_epoch\":3,\"start_offset\":5,\"end_offset\":70,\
             \"damaged\":false,\"offsets_error\":null,\"replicas\":null},\
             {\"partition\":1,\"leader\":1,\"shard\":1,\"leader_epoch\":3,\"start_offset\":null,\
             \"end_offset\":null,\"damaged\":true,\"offsets_error\":\"timed out waiting for its offsets\",\
             \"replicas\":null}],\
             \"configs\":{\"max.message.bytes\":\"9\"},\"values\":{\"cleanup.policy\":\"delete\",\
             \"compression.type\":\"producer\",\"delete.retention.ms\":\"86400000\",\
             \"flush.messages\":\"9223372036854775807\",\
             \"flush.ms\":\"9223372036854775807\",\"local.retention.bytes\":\"-2\",\"local.retention.ms\":\"-2\",\
             \"max.compaction.lag.ms\":\"9223372036854775807\",\
             \"max.message.bytes\":\"9\",\
             \"message.timestamp.after.max.ms\":\"9223372036854775807\",\
             \"message.timestamp.before.max.ms\":\"9223372036854775807\",\
             \"message.timestamp.type\":\"CreateTime\",\"min.cleanable.dirty.ratio\":\"0.5\",\"min.compaction.lag.ms\":\"0\",\
             \"min.insync.replicas\":\"1\",\"remote.log.copy.disable\":\"false\",\
             \"remote.log.delete.on.disable\":\"false\",\"remote.storage.enable\":\"false\",\"retention.bytes\":\"-1\",\
             \"retention.ms\":\"604800000\",\"segment.bytes\":\"1073741824\",\"segment.ms\":\"604800000\"},\"bytes_on_disk\":null}"
        );
        let text = render_text(&document);
        assert!(text.contains("durability          synced before acknowledged\nsettings "), "{text}");
        assert!(text.contains("settings            max.message.bytes=9\n"), "{text}");
        assert!(
            text.contains("\ndefaults in force   cleanup.policy=delete compression.type=producer"),
            "{text}"
        );
        assert!(text.contains(" retention.ms=604800000 ") && !text.contains("flush."), "{text}");
        assert!(
            text.ends_with(
                "        1       1      1      3      ?    ?  \
                 damaged, read-only; offsets unknown: timed out waiting for its offsets\n"
            ),
            "{text}"
        );
        let replica = |node, in_sync, lag| ReplicaStatus { node: NodeId(node), in_sync, lag };
        let partition = |index, leader, replicas| PartitionReplicas {
            index: PartitionIndex(index),
            leader,
            leader_epoch: LeaderEpoch(7),
            replicas,
        };
        let replicas = TopicReplicas {
            id: topic.id,
            partitions: vec![
                partition(
                    0,
                    NodeId(2),
                    vec![replica(1, false, 30), replica(2, true, 0), replica(3, true, 2)],
                ),
                partition(1, NO_NODE, vec![replica(1, false, -1), replica(2, false, -1)]),
            ],
        };
        let text = render_text(&document.with_replicas(&replicas));
        for line in [
            "PARTITION  LEADER  SHARD  EPOCH  START  END  REPLICAS  IN SYNC  LAG  STATE\n",
            "        0       2      0      7      5   70  1,2,3     2,3       30  2 of 3 replicas in sync\n",
            "        1    none      1      7      ?    ?  1,2       -          ?  no leader, takes no records; ",
        ] {
            assert!(text.contains(line), "{line}{text}");
        }
        let message = "the offsets of orders/1 could not be read: timed out waiting for its offsets";
        assert_eq!(check_offsets(&topic, &ends), Err(Failure::failed("timed_out", message)));
        assert_eq!(check_offsets(&topic, &Ends::from([known])), Ok(()));
        let none = Ends::from([(PartitionIndex(0), Err(lost())), (PartitionIndex(1), Err(lost()))]);
        let message = "the offsets of 2 partitions could not be read, first orders/0: \
                       timed out waiting for its offsets";
        assert_eq!(check_offsets(&topic, &none), Err(Failure::failed("timed_out", message)));
    }
}
