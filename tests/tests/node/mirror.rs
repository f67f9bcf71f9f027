//! Tests mirrors between nodes in this process.

use std::path::Path;
use std::time::Duration;

use ringmain_client::blocking::Client;
use ringmain_client::{
    AlterTopicRequest, ConfigEntry, ConsumerConfig, CreateTopicRequest, GroupConfig, Offset, PartitionIndex,
    ProduceRecord, ProducerConfig, Start,
};
use ringmain_server::serve::{Beside, KafkaSetup, LoopbackPorts, Setup};
use ringmain_wire::ids::PartitionId;
use ringmain_wire::kafka::metadata::{MetadataRequest, MetadataRequestTopic};
use ringmain_wire::kafka::offset_commit::{
    OffsetCommitRequest, OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use ringmain_wire::kafka::offset_fetch::{OffsetFetchRequest, OffsetFetchResponse};
use ringmain_wire::kafka::{ErrorCode, Response};
use ringmain_wire::native::mirror::{MirrorRequest, MirrorSpec, MirrorStatus, Source};

use super::cluster::{Cluster, wait};
use super::restores::run;
use super::tier::{create, delete_records, try_delete_records};
use super::{client_of, directory, kafka_request};

pub(super) const NAME: &str = "primary";
const RETENTION_INTERVAL: Duration = Duration::from_millis(20);

/// Starts a single node whose Kafka port is the same after a restart.
pub(super) fn start(data_dir: &Path, port: &LoopbackPorts) -> (Beside, Client) {
    start_with_retention(data_dir, port, RETENTION_INTERVAL)
}

fn start_with_retention(data_dir: &Path, port: &LoopbackPorts, interval: Duration) -> (Beside, Client) {
    let mut setup = Setup::small(data_dir.to_owned(), 1);
    setup.upkeep.retention_every = interval;
    setup.kafka = Some(KafkaSetup::at(port.addresses().next().unwrap()));
    let node = setup.start().unwrap();
    let client = client_of(&node);
    (node, client)
}

pub(super) fn create_mirror(client: &Client, source: &Beside) -> MirrorStatus {
    let source = Source { brokers: vec![source.kafka().unwrap().to_string()], ..Source::default() };
    let spec =
        MirrorSpec { name: NAME.into(), source, topics: "*".into(), throttle: None, copies_access: true };
    client.mirror(MirrorRequest::Create { spec, is_dry_run: false, adopt: Vec::new() }).unwrap().remove(0)
}

pub(super) fn status(client: &Client) -> Option<MirrorStatus> {
    client.mirror(MirrorRequest::Status(Some(NAME.into()))).ok()?.pop()
}

pub(super) fn promote(client: &Client, is_forced: bool) -> MirrorStatus {
    let request = MirrorRequest::Promote { name: NAME.into(), topics: None, is_forced };
    wait(|| client.mirror(request.clone()).unwrap().remove(0), |status| status.waiting_for.is_empty())
}

pub(super) fn send(client: &Client, topic: &str, value: &str) -> Result<i64, String> {
    let record = ProduceRecord::new(value).partition(PartitionIndex(0));
    let sent = client.producer(ProducerConfig::default()).send(topic, &record).unwrap().wait();
    sent.map(|delivered| delivered.offset.unwrap().get()).map_err(|error| error.to_string())
}

/// Returns a topic's committed records as `OFFSET:TIME:VALUE`.
pub(super) fn read(client: &Client, topic: &str) -> Option<Vec<String>> {
    let consumer = client.consumer(ConsumerConfig::default());
    consumer.assign_range(topic, Start::Beginning..Start::End).ok()?;
    let show = |it: ringmain_client::Record| format!("{}:{}:{:?}", it.offset, it.timestamp, it.value);
    consumer.records().map(|record| record.ok().map(show)).collect()
}

pub(super) fn wait_until_equal(mirror: &Client, source: &Client, topic: &str) {
    let expected = Some(read(source, topic).unwrap());
    wait(|| read(mirror, topic), |records| *records == expected);
}

pub(super) fn commit(node: &Beside, client: &Client, offset: i64) {
    let partitions = vec![OffsetCommitRequestPartition { committed_offset: offset, ..Default::default() }];
    let topics = vec![OffsetCommitRequestTopic { name: "orders", partitions, ..Default::default() }];
    let request = OffsetCommitRequest { group_id: "billing", topics, ..Default::default() };
    wait(
        || (kafka_request(node, 8, &request), committed(client)).1,
        |committed| *committed == Some(Offset(offset)),
    );
}

pub(super) fn committed(client: &Client) -> Option<Offset> {
    Some(client.group_lag("billing").ok()?.first()?.offset)
}

#[test]
fn a_cluster_follows_its_source_through_changes_of_leaders_and_takes_over() {
    let (directory, port) = (directory(), LoopbackPorts::reserve(1).unwrap());
    let (node, source) = start(directory.path(), &port);
    source.create_topic(CreateTopicRequest::new("orders", 1)).unwrap();
    for value in ["deleted", "kept"] {
        send(&source, "orders", value).unwrap();
    }
    delete_records(&node, 1);
    let mut producer =
        source.transactional_producer("writer", Duration::from_secs(60), ProducerConfig::default()).unwrap();
    for commits in [true, false] {
        let mut transaction = producer.begin().unwrap();
        transaction.send("orders", &ProduceRecord::new(&commits.to_string())).unwrap();
        transaction.flush().unwrap();
        if commits { transaction.commit() } else { transaction.abort() }.unwrap();
    }
    commit(&node, &source, 2);

    let mut cluster = Cluster::start();
    let created = create_mirror(&cluster.client(0), &node);
    assert_eq!((created.topics.len(), created.problems), (1, Vec::new()));
    wait_until_equal(&cluster.client(0), &source, "orders");
    assert_eq!(read(&cluster.client(0), "orders").unwrap().len(), 2);
    wait(|| committed(&cluster.client(1)), |committed| *committed == Some(Offset(2)));
    assert!(send(&cluster.client(1), "orders", "early").unwrap_err().contains("mirror promote primary"));
    assert!(cluster.client(1).add_partitions("orders", 2).unwrap_err().to_string().contains("at its source"));

    node.stop().unwrap();
    let (node, source) = start(directory.path(), &port);
    for stopped in 0..3 {
        cluster.stop_node(stopped);
        send(&source, "orders", "meanwhile").unwrap();
        wait_until_equal(&cluster.client((stopped + 1) % 3), &source, "orders");
        cluster.start_node(stopped);
        cluster.wait_for(stopped);
    }
    source.create_topic(CreateTopicRequest::new("later", 1)).unwrap();
    source.add_partitions("later", 3).unwrap();
    let set = vec![ConfigEntry { key: "retention.ms".into(), value: "123456789".into() }];
    source
        .alter_topic(AlterTopicRequest { name: "orders".into(), set: set.clone(), ..Default::default() })
        .unwrap();
    let end = send(&source, "orders", "last").unwrap() + 1;
    commit(&node, &source, end);

    let mirror = cluster.client(2);
    assert!(promote(&mirror, false).is_promoted);
    assert_eq!((read(&mirror, "orders"), committed(&mirror)), (read(&source, "orders"), Some(Offset(end))));
    assert_eq!(mirror.describe_topic("later").unwrap().partitions.len(), 3);
    assert_eq!(mirror.describe_topic("orders").unwrap().configs, set);
    assert!(send(&source, "orders", "late").unwrap_err().contains("read.only=true"));
    assert_eq!(send(&mirror, "orders", "first"), Ok(end));
    node.stop().unwrap();
}

#[test]
fn partitions_that_the_source_does_not_continue_are_stopped() {
    let (directory, ports) = (directory(), [(); 2].map(|()| LoopbackPorts::reserve(1).unwrap()));
    let [data, copy, standby] = ["data", "copy", "standby"].map(|name| directory.path().join(name));
    let topics = ["diverged", "healthy", "orders", "recreated", "truncated"];
    let (node, source) = start(&data, &ports[0]);
    for topic in topics {
        source.create_topic(CreateTopicRequest::new(topic, 1)).unwrap();
        send(&source, topic, "one").unwrap();
    }
    node.stop().unwrap();
    assert!(std::process::Command::new("cp").arg("-a").args([&data, &copy]).status().unwrap().success());
    let (node, source) = start(&data, &ports[0]);
    let (mirror_node, mirror) = start(&standby, &ports[1]);
    for topic in ["diverged", "truncated"] {
        send(&source, topic, "lost").unwrap();
    }
    create_mirror(&mirror, &node);
    topics.into_iter().for_each(|topic| wait_until_equal(&mirror, &source, topic));
    mirror_node.stop().unwrap();
    node.stop().unwrap();

    let (node, source) = start(&copy, &ports[0]);
    source.delete_topic("recreated").unwrap();
    source.create_topic(CreateTopicRequest::new("recreated", 1)).unwrap();
    for topic in ["diverged", "healthy", "orders", "recreated"] {
        for value in ["two", "three"] {
            send(&source, topic, value).unwrap();
        }
    }
    delete_records(&node, 2);
    let (mirror_node, mirror) = start(&standby, &ports[1]);
    let reasons = || {
        let topics = status(&mirror).into_iter().flat_map(|status| status.topics);
        topics
            .flat_map(|topic| topic.partitions)
            .filter(|it| it.is_stopped)
            .filter_map(|it| it.problem)
            .collect::<Vec<_>>()
    };
    let stopped = wait(reasons, |reasons| reasons.len() == 3);
    let expected = ["other records", "created again", "was truncated"];
    assert!(stopped.iter().zip(expected).all(|(reason, expected)| reason.contains(expected)), "{stopped:?}");
    wait_until_equal(&mirror, &source, "healthy");
    // The source has deleted records that were never copied.
    wait_until_equal(&mirror, &source, "orders");
    let planned = mirror.mirror(MirrorRequest::Promote { name: NAME.into(), topics: None, is_forced: false });
    assert!(planned.unwrap_err().to_string().contains("a partition is stopped"));

    mirror.delete_topic("diverged").unwrap();
    wait_until_equal(&client_of(&mirror_node), &source, "diverged");
    node.stop().unwrap();
    let ends = promote(&mirror, true).topics.into_iter().map(|topic| topic.partitions[0].end.unwrap().get());
    assert_eq!(ends.collect::<Vec<_>>(), [3, 3, 3, 1, 2]);
    assert_eq!(send(&mirror, "truncated", "next"), Ok(2));
    mirror_node.stop().unwrap();
}

/// A source with a record in each of the topics `orders` and `other`, and a standby that has copied them.
struct Pair {
    east: Beside,
    source: Client,
    west: Beside,
    mirror: Client,
    ports: [LoopbackPorts; 2],
    directory: tempfile::TempDir,
}

impl Pair {
    fn start() -> Self {
        Self::start_with_source_retention(RETENTION_INTERVAL)
    }

    fn start_with_source_retention(interval: Duration) -> Self {
        let (directory, ports) = (directory(), [(); 2].map(|()| LoopbackPorts::reserve(1).unwrap()));
        let (east, source) = start_with_retention(&directory.path().join("east"), &ports[0], interval);
        let (west, mirror) = start(&directory.path().join("west"), &ports[1]);
        for topic in ["orders", "other"] {
            source.create_topic(CreateTopicRequest::new(topic, 1)).unwrap();
            send(&source, topic, "one").unwrap();
        }
        create_mirror(&mirror, &east);
        ["orders", "other"].into_iter().for_each(|topic| wait_until_equal(&mirror, &source, topic));
        Self { east, source, west, mirror, ports, directory }
    }

    fn stop(self) {
        self.west.stop().unwrap();
        self.east.stop().unwrap();
    }
}

#[test]
fn neither_a_stuck_member_nor_a_deleted_topic_blocks_a_promotion() {
    let pair = Pair::start();
    commit(&pair.east, &pair.source, 0);
    let mut member =
        pair.source.subscribe("billing", &["orders"], GroupConfig::default().commit_by_hand()).unwrap();
    member.next().unwrap();
    pair.source.delete_topic("other").unwrap();
    let notes = promote(&pair.mirror, false).notes.concat();
    assert!(
        notes.contains("last commit (billing)") && notes.contains("deleted at the source (other)"),
        "{notes}"
    );
    assert_eq!(committed(&pair.mirror), Some(Offset(0)));
    drop(member);
    pair.stop();
}

#[test]
fn a_promotion_that_times_out_leaves_the_source_as_it_was() {
    let pair = Pair::start();
    assert!(run(Some(pair.east.native()), "topic alter other --set read.only=true").0);
    let mut producer = pair
        .source
        .transactional_producer("writer", Duration::from_secs(600), ProducerConfig::default())
        .unwrap();
    let mut transaction = producer.begin().unwrap();
    transaction.send("orders", &ProduceRecord::new("open")).unwrap();
    transaction.flush().unwrap();
    let (has_promoted, _, error) =
        run(Some(pair.west.native()), &format!("mirror promote {NAME} --timeout 3s"));
    assert!(!has_promoted && error.contains("a transaction is open"), "{error}");
    assert_eq!(send(&pair.source, "orders", "later"), Ok(2));
    assert!(send(&pair.source, "other", "never").is_err());
    transaction.abort().unwrap();
    pair.stop();
}

#[test]
fn a_transaction_that_is_retried_at_a_read_only_topic_does_not_move_its_end() {
    let pair = Pair::start();
    assert!(run(Some(pair.east.native()), "topic alter orders --set read.only=true").0);
    let mut producer = pair
        .source
        .transactional_producer("writer", Duration::from_secs(600), ProducerConfig::default())
        .unwrap();
    for topic in ["orders", "orders", "other"] {
        let mut transaction = producer.begin().unwrap();
        transaction.send(topic, &ProduceRecord::new("retried")).unwrap();
        if topic == "other" {
            transaction.commit().unwrap();
        } else {
            assert!(transaction.flush().unwrap_err().to_string().contains("read.only"));
            transaction.abort().unwrap();
        }
    }
    assert_eq!(pair.source.offset_of("orders", PartitionIndex(0), Start::End).unwrap(), Offset(1));
    pair.stop();
}

#[test]
fn a_standby_reports_the_losses_of_its_own_groups_only() {
    let pair = Pair::start();
    for value in ["two", "three"] {
        send(&pair.source, "orders", value).unwrap();
    }
    commit(&pair.east, &pair.source, 1);
    wait(|| committed(&pair.mirror), |it| *it == Some(Offset(1)));
    wait_until_equal(&pair.mirror, &pair.source, "orders");
    let on_standby = |line| run(Some(pair.west.native()), line);
    assert!(on_standby("group seek reports --topic orders --to 1").0);
    delete_records(&pair.east, 3);
    let problems = || on_standby("cluster health").1["problems"].to_string();
    let problems = wait(problems, |it| it.contains("reports"));
    assert!(problems.contains("has lost 2 records") && !problems.contains("billing"), "{problems}");
    pair.stop();
}

#[test]
fn a_reversal_continues_a_topic_whose_promoted_end_has_expired() {
    let pair = Pair::start();
    promote(&pair.mirror, false);
    for value in ["two", "three"] {
        send(&pair.mirror, "orders", value).unwrap();
    }
    delete_records(&pair.west, 2);
    let route = format!("--to {} --from kafka://{}", pair.east.native(), pair.west.kafka().unwrap());
    let reversed = run(Some(pair.west.native()), &format!("mirror reverse {NAME} {route}"));
    assert!(reversed.0, "{reversed:?}");
    wait_until_equal(&pair.source, &pair.mirror, "orders");
    pair.stop();
}

#[test]
fn a_mirrored_topic_deletes_only_what_its_source_does_until_well_after_its_promotion() {
    // The source must keep the record, however long it takes to copy that and to stop.
    let Pair { east, source, west, mirror, directory: _directory, .. } =
        Pair::start_with_source_retention(Duration::from_hours(1));
    assert_eq!(try_delete_records(&west, 1).0, ErrorCode::PolicyViolation);
    create(&source, "brief", "retention.ms=4000");
    create_mirror(&mirror, &east);
    send(&source, "brief", "one").unwrap();
    wait_until_equal(&mirror, &source, "brief");
    // The retention may be raised there while the mirror cannot reach it.
    east.stop().unwrap();
    create(&mirror, "clock", "retention.ms=4500");
    send(&mirror, "clock", "later").unwrap();
    let wait_until_empty = |topic| wait(|| read(&mirror, topic), |records| *records == Some(Vec::new()));
    wait_until_empty("clock");
    assert_eq!(read(&mirror, "brief").unwrap().len(), 1);
    promote(&mirror, true);
    send(&mirror, "clock", "after the promotion").unwrap();
    wait_until_empty("clock");
    assert_eq!(read(&mirror, "brief").unwrap().len(), 1);
    assert!(run(Some(west.native()), "topic alter brief --set retention.ms=4001").0);
    send(&mirror, "clock", "after the retention is raised").unwrap();
    wait_until_empty("clock");
    assert_eq!(read(&mirror, "brief").unwrap().len(), 1);
    assert!(run(Some(west.native()), "topic alter brief --set retention.ms=4000").0);
    wait_until_empty("brief");
    west.stop().unwrap();
}

#[test]
fn a_deleted_mirror_keeps_records_that_are_older_than_their_retention() {
    let pair = Pair::start_with_source_retention(Duration::from_hours(1));
    create(&pair.source, "brief", "retention.ms=1");
    send(&pair.source, "brief", "one").unwrap();
    create_mirror(&pair.mirror, &pair.east);
    wait_until_equal(&pair.mirror, &pair.source, "brief");
    pair.mirror.mirror(MirrorRequest::Delete(NAME.into())).unwrap();
    create(&pair.mirror, "clock", "retention.ms=1");
    send(&pair.mirror, "clock", "later").unwrap();
    wait(|| read(&pair.mirror, "clock"), |records| *records == Some(Vec::new()));
    assert_eq!(read(&pair.mirror, "brief").unwrap().len(), 1);
    pair.stop();
}

#[test]
fn a_copy_keeps_records_that_are_older_than_their_retention_in_the_trash_and_when_it_returns() {
    let pair = Pair::start_with_source_retention(Duration::from_hours(1));
    create(&pair.source, "brief", "retention.ms=1");
    send(&pair.source, "brief", "one").unwrap();
    create_mirror(&pair.mirror, &pair.east);
    wait_until_equal(&pair.mirror, &pair.source, "brief");
    create(&pair.mirror, "clock", "retention.ms=1");
    let run_and_wait_for_retention = |line| {
        assert!(run(Some(pair.west.native()), line).0, "{line}");
        send(&pair.mirror, "clock", "later").unwrap();
        wait(|| read(&pair.mirror, "clock"), |records| *records == Some(Vec::new()));
    };
    run_and_wait_for_retention("topic delete brief");
    promote(&pair.mirror, true);
    run_and_wait_for_retention("topic undelete brief --as earlier");
    assert_eq!(wait(|| read(&pair.mirror, "earlier"), Option::is_some).unwrap().len(), 1);
    pair.stop();
}

#[test]
fn a_mirrored_topic_keeps_what_its_source_has_beyond_the_size_limit() {
    let (directory, ports) = (directory(), [(); 2].map(|()| LoopbackPorts::reserve(1).unwrap()));
    let (east, source) =
        start_with_retention(&directory.path().join("east"), &ports[0], Duration::from_hours(1));
    let (west, mirror) = start(&directory.path().join("west"), &ports[1]);
    let fill = |client, topic| {
        create(client, topic, "retention.bytes=1 segment.bytes=1048576");
        (0..4).for_each(|_| assert!(send(client, topic, &"x".repeat(600_000)).is_ok()));
    };
    let wait_for_retention =
        |topic| wait(|| read(&mirror, topic).map(|it| it.len()), |count| matches!(count, Some(0..4)));
    fill(&source, "sized");
    create_mirror(&mirror, &east);
    wait_until_equal(&mirror, &source, "sized");
    fill(&mirror, "clock");
    wait_for_retention("clock");
    assert_eq!(read(&mirror, "sized").unwrap().len(), 4);
    promote(&mirror, true);
    fill(&mirror, "later");
    wait_for_retention("later");
    assert_eq!(read(&mirror, "sized").unwrap().len(), 4);
    // New records displace the old ones, or the hold could fill the disk.
    (0..8).for_each(|_| assert!(send(&mirror, "sized", &"x".repeat(600_000)).is_ok()));
    let start = || mirror.offset_of("sized", PartitionIndex(0), Start::Beginning).unwrap();
    wait(start, |&start| start > Offset::ZERO);
    east.stop().unwrap();
    west.stop().unwrap();
}

#[test]
fn a_reversal_copies_a_topic_again_whose_first_records_only_the_promoted_cluster_has() {
    let pair = Pair::start();
    promote(&pair.mirror, false);
    send(&pair.mirror, "orders", "two").unwrap();
    delete_records(&pair.east, 1);
    let route = format!("--to {} --from kafka://{}", pair.east.native(), pair.west.kafka().unwrap());
    let reversed = run(Some(pair.west.native()), &format!("mirror reverse {NAME} {route}"));
    assert!(reversed.0, "{reversed:?}");
    wait_until_equal(&pair.source, &pair.mirror, "orders");
    pair.stop();
}

#[test]
fn clients_do_not_create_a_topic_that_is_to_be_copied_again() {
    let Pair { east, source, west, mirror, directory: _directory, .. } = Pair::start();
    let is_created = |node: &Beside, client: &Client, name| {
        client.delete_topic(name).unwrap();
        let topics = Some(vec![MetadataRequestTopic { name: Some(name), ..Default::default() }]);
        kafka_request(
            node,
            9,
            &MetadataRequest { topics, allow_auto_topic_creation: true, ..Default::default() },
        );
        client.list_topics(false).unwrap().iter().any(|topic| topic.name == name)
    };
    assert!(run(Some(east.native()), "topic alter orders --set read.only=true").0);
    assert_eq!(["orders", "other"].map(|name| is_created(&east, &source, name)), [false, true]);
    east.stop().unwrap();
    assert!(!is_created(&west, &mirror, "orders"));
    west.stop().unwrap();
}

#[test]
fn a_new_controller_makes_the_source_of_an_unfinished_promotion_writable() {
    let Pair { east, source, west, mirror, ports, directory } = Pair::start();
    let mut producer =
        source.transactional_producer("writer", Duration::from_secs(600), ProducerConfig::default()).unwrap();
    let mut transaction = producer.begin().unwrap();
    transaction.send("orders", &ProduceRecord::new("open")).unwrap();
    transaction.flush().unwrap();
    let attempt = MirrorRequest::Promote { name: NAME.into(), topics: None, is_forced: false };
    wait(
        || mirror.mirror(attempt.clone()).unwrap().remove(0).waiting_for.concat(),
        |reason| reason.contains("transaction"),
    );
    west.stop().unwrap();
    assert!(send(&source, "other", "never").is_err());
    let (west, _) = start(&directory.path().join("west"), &ports[1]);
    wait(|| send(&source, "other", "later"), Result::is_ok).unwrap();
    transaction.abort().unwrap();
    west.stop().unwrap();
    east.stop().unwrap();
}

#[test]
fn an_open_transaction_holds_up_the_offsets_of_groups_only_for_a_while() {
    let pair = Pair::start();
    let mut producer = pair
        .source
        .transactional_producer("writer", Duration::from_secs(600), ProducerConfig::default())
        .unwrap();
    let mut transaction = producer.begin().unwrap();
    transaction.send("other", &ProduceRecord::new("open")).unwrap();
    transaction.flush().unwrap();
    commit(&pair.east, &pair.source, 1);
    let lag_ms = || status(&pair.mirror)?.topics.pop()?.partitions.pop()?.lag_ms;
    wait(lag_ms, |&lag_ms| lag_ms > Some(15_000));
    assert_eq!(committed(&pair.mirror), None);
    wait(|| committed(&pair.mirror), |committed| *committed == Some(Offset(1)));
    let notes = status(&pair.mirror).unwrap().notes.concat();
    assert!(notes.contains("no longer wait for these partitions") && notes.contains("(other/0)"), "{notes}");
    transaction.abort().unwrap();
    pair.stop();
}

#[test]
fn offsets_that_the_source_deletes_uncopied_are_reported_until_they_are_acknowledged() {
    let Pair { east, source, west, ports, directory, .. } = Pair::start();
    west.stop().unwrap();
    ["two", "three", "four"].into_iter().for_each(|value| assert!(send(&source, "orders", value).is_ok()));
    delete_records(&east, 3);
    let (west, mirror) = start(&directory.path().join("west"), &ports[1]);
    wait_until_equal(&mirror, &source, "orders");
    west.stop().unwrap();

    let (west, mirror) = start(&directory.path().join("west"), &ports[1]);
    let is_healthy = || run(Some(west.native()), "cluster health").0;
    let problems = || status(&mirror).map(|it| it.problems.concat()).unwrap_or_default();
    wait(problems, |problems| problems.contains("before they were copied (2 in orders/0)"));
    let counted = || {
        let counters = mirror.stats().unwrap().shards.into_iter().flat_map(|shard| shard.counters);
        counters.filter(|it| it.name == "mirror_skipped_offsets").map(|it| it.value).sum::<u64>()
    };
    wait(counted, |&count| count == 2);
    assert!(!is_healthy());
    assert!(run(Some(west.native()), &format!("mirror acknowledge {NAME}")).0);
    wait(is_healthy, |&is_healthy| is_healthy);
    west.stop().unwrap();
    east.stop().unwrap();
}

#[test]
fn an_empty_partition_counts_what_its_source_has_deleted_since_the_copy_began() {
    let (directory, ports) = (directory(), [(); 2].map(|()| LoopbackPorts::reserve(1).unwrap()));
    let (east, source) = start(&directory.path().join("east"), &ports[0]);
    let (west, mirror) = start(&directory.path().join("west"), &ports[1]);
    source.create_topic(CreateTopicRequest::new("orders", 1)).unwrap();
    create_mirror(&mirror, &east);
    west.stop().unwrap();
    ["one", "two", "three"].into_iter().for_each(|value| assert!(send(&source, "orders", value).is_ok()));
    delete_records(&east, 2);
    let (west, mirror) = start(&directory.path().join("west"), &ports[1]);
    let problems = || status(&mirror).map(|it| it.problems.concat()).unwrap_or_default();
    wait(problems, |problems| problems.contains("before they were copied (2 in orders/0)"));
    wait_until_equal(&mirror, &source, "orders");

    // A new copy is not owed what was gone before it.
    mirror.delete_topic("orders").unwrap();
    create_mirror(&mirror, &east);
    wait_until_equal(&client_of(&west), &source, "orders");
    assert_eq!(status(&mirror).unwrap().problems, Vec::<String>::new());
    west.stop().unwrap();
    east.stop().unwrap();
}

#[test]
fn a_topic_that_the_source_creates_while_the_standby_is_down_is_owed_from_its_first_offset() {
    let (directory, ports) = (directory(), [(); 2].map(|()| LoopbackPorts::reserve(1).unwrap()));
    let (east, source) = start(&directory.path().join("east"), &ports[0]);
    let (west, mirror) = start(&directory.path().join("west"), &ports[1]);
    create_mirror(&mirror, &east);
    west.stop().unwrap();
    source.create_topic(CreateTopicRequest::new("orders", 1)).unwrap();
    ["one", "two", "three"].into_iter().for_each(|value| assert!(send(&source, "orders", value).is_ok()));
    delete_records(&east, 2);
    let (west, mirror) = start(&directory.path().join("west"), &ports[1]);
    let problems = || status(&mirror).map(|it| it.problems.concat()).unwrap_or_default();
    wait(problems, |problems| problems.contains("before they were copied (2 in orders/0)"));
    wait_until_equal(&mirror, &source, "orders");

    // A second copy is not owed what was gone before it. The request returns after a survey.
    create_mirror(&mirror, &east);
    mirror.delete_topic("orders").unwrap();
    create_mirror(&mirror, &east);
    wait_until_equal(&client_of(&west), &source, "orders");
    assert_eq!(status(&mirror).unwrap().problems, Vec::<String>::new());
    west.stop().unwrap();
    east.stop().unwrap();
}

#[test]
fn a_seek_backwards_is_copied_after_a_restart_of_the_standby() {
    let Pair { east, west, source, mirror, ports, directory } = Pair::start();
    let partition =
        |client: &Client| PartitionId::new(client.describe_topic("orders").unwrap().id, PartitionIndex(0));
    let seek = |offset| {
        commit(&east, &source, offset);
        wait(
            || source.alter_queue_offsets("mailers", vec![(partition(&source), Offset(offset))]),
            Result::is_ok,
        )
        .unwrap();
    };
    let offsets = |client: &Client| {
        Some([committed(client)?, client.describe_queue("mailers").ok()?.partitions.pop()?.start])
    };
    seek(1);
    wait(|| offsets(&mirror), |&offsets| offsets == Some([Offset(1); 2]));
    west.stop().unwrap();
    seek(0);
    let (west, mirror) = start(&directory.path().join("west"), &ports[1]);
    wait(|| offsets(&mirror), |&offsets| offsets == Some([Offset(0); 2]));
    let response = kafka_request(
        &west,
        7,
        &OffsetFetchRequest { group_id: "billing", topics: None, ..Default::default() },
    );
    let (_, response) = OffsetFetchResponse::decode(&response, 7).unwrap();
    assert_eq!(response.topics[0].partitions[0].committed_leader_epoch, -1);
    west.stop().unwrap();
    east.stop().unwrap();
}

#[test]
fn the_lag_does_not_start_again_with_the_node() {
    let Pair { east, west, mirror, ports, directory, .. } = Pair::start();
    east.stop().unwrap();
    let lag_ms = |mirror: &Client| status(mirror)?.topics.pop()?.partitions.pop()?.lag_ms;
    let before = wait(|| lag_ms(&mirror), |&lag_ms| lag_ms > Some(4_000));
    west.stop().unwrap();
    let (west, mirror) = start(&directory.path().join("west"), &ports[1]);
    assert!(wait(|| lag_ms(&mirror), Option::is_some) >= before);
    // An error is reported after 3 s.
    let partition = || status(&mirror)?.topics.pop()?.partitions.pop().filter(|it| it.problem.is_some());
    assert!(wait(partition, Option::is_some).unwrap().lag_ms >= before.map(|before| before + 2_500));
    west.stop().unwrap();
}

#[test]
fn a_new_leader_that_is_behind_never_reports_less_than_the_age_of_the_missing_records() {
    let Pair { east, source, west, mirror, ports, directory } = Pair::start();
    let mut producer =
        source.transactional_producer("writer", Duration::from_secs(600), ProducerConfig::default()).unwrap();
    let mut transaction = producer.begin().unwrap();
    transaction.send("other", &ProduceRecord::new("open")).unwrap();
    transaction.flush().unwrap();
    let lag_ms = |mirror: &Client| status(mirror)?.topics.pop()?.partitions.pop()?.lag_ms;
    wait(|| lag_ms(&mirror), |&lag_ms| lag_ms > Some(5_000));
    west.stop().unwrap();
    let (west, mirror) = start(&directory.path().join("west"), &ports[1]);
    assert!(wait(|| lag_ms(&mirror), Option::is_some) > Some(4_000));
    transaction.abort().unwrap();
    wait(|| lag_ms(&mirror), |&lag_ms| lag_ms == Some(0));
    west.stop().unwrap();
    east.stop().unwrap();
}

#[test]
fn a_drill_for_real_passes_on_three_nodes() {
    let (directory, port) = (directory(), LoopbackPorts::reserve(1).unwrap());
    let mut nodes = super::kafka_cluster::start();
    let (east, source) = start(&directory.path().join("east"), &port);
    source.create_topic(CreateTopicRequest::new("orders", 1)).unwrap();
    send(&source, "orders", "one").unwrap();
    let west = Some(nodes.node(0).native());
    wait(|| run(west, "cluster health"), |health| health.0);
    create_mirror(&nodes.connect(0), &east);
    wait(|| status(&nodes.connect(0))?.groups_lag_ms, Option::is_some);
    wait(|| run(west, "cluster health"), |health| health.0);
    let cluster = run(west, "cluster info").1["cluster_id"].as_str().unwrap().to_owned();
    let route = format!("--to {} --from kafka://{}", east.native(), nodes.node(0).kafka().unwrap());
    let (has_passed, report, _) =
        run(west, &format!("dr drill {NAME} --for-real --sample 200ms --cluster {cluster} {route}"));
    assert!(has_passed, "{report}");
    nodes.stop_all();
    east.stop().unwrap();
}

#[test]
fn a_restored_mirror_is_paused_and_continues_when_it_is_resumed() {
    let (directory, port) = (directory(), LoopbackPorts::reserve(1).unwrap());
    let [data, old, new, tier] = ["data", "old", "new", "tier"].map(|name| directory.path().join(name));
    let (node, source) = start(&data, &port);
    source.create_topic(CreateTopicRequest::new("orders", 1)).unwrap();
    let mut producer =
        source.transactional_producer("writer", Duration::from_secs(60), ProducerConfig::default()).unwrap();
    let mut transaction = producer.begin().unwrap();
    transaction.send("orders", &ProduceRecord::new("backed up")).unwrap();
    transaction.commit().unwrap();
    let (old, mirror) = super::tier::start(old, super::backups::quiet(&tier));
    create_mirror(&mirror, &node);
    wait(|| mirror.offset_of("orders", PartitionIndex(0), Start::End).ok(), |end| *end == Some(Offset(2)));
    mirror.back_up().unwrap();
    old.stop().unwrap();
    send(&source, "orders", "later").unwrap();

    let (new, mirror) = super::tier::start(new, super::restores::restoring(&tier));
    wait(|| status(&mirror).unwrap().problems.concat(), |problems| problems.contains("paused"));
    assert!(send(&mirror, "orders", "early").unwrap_err().contains("read-only"));
    assert_eq!(read(&mirror, "orders").unwrap().len(), 1);
    mirror.resume_mirror(NAME).unwrap();
    wait_until_equal(&mirror, &source, "orders");
    new.stop().unwrap();
    node.stop().unwrap();
}

#[test]
fn sole_replicas_are_copied_from_every_node_of_the_source() {
    let (directory, port) = (directory(), LoopbackPorts::reserve(1).unwrap());
    let mut nodes = super::kafka_cluster::start();
    let source = nodes.connect(0);
    let configs = vec![ConfigEntry { key: "replica.assignment".into(), value: "2".into() }];
    let request = CreateTopicRequest { configs, ..CreateTopicRequest::new("orders", 1) };
    wait(|| source.create_topic(request.clone()), Result::is_ok).unwrap();
    send(&source, "orders", "one").unwrap();
    let (node, mirror) = start(&directory.path().join("standby"), &port);
    create_mirror(&mirror, nodes.node(0));
    wait_until_equal(&mirror, &source, "orders");
    nodes.stop_all();
    node.stop().unwrap();
}

#[test]
fn a_mirror_that_was_given_one_broker_continues_without_it() {
    let (directory, port) = (directory(), LoopbackPorts::reserve(1).unwrap());
    let mut nodes = super::kafka_cluster::start();
    let source = nodes.connect(1);
    wait(|| source.create_topic(CreateTopicRequest::new("orders", 1)), Result::is_ok).unwrap();
    send(&source, "orders", "one").unwrap();
    let (node, mirror) = start(&directory.path().join("standby"), &port);
    // The mirror learns of the other brokers from the one that it is given.
    let known = || nodes.connect(0).describe_cluster().unwrap().nodes;
    wait(known, |known| known.iter().all(|it| !it.kafka_address.is_empty()));
    create_mirror(&mirror, nodes.node(0));
    node.stop().unwrap();
    nodes.stop_node(0);
    send(&source, "orders", "two").unwrap();
    let (node, mirror) = start(&directory.path().join("standby"), &port);
    wait_until_equal(&mirror, &source, "orders");
    nodes.stop_all();
    node.stop().unwrap();
}

#[test]
fn a_long_transaction_does_not_keep_a_promotion_from_stopping_producers() {
    let (directory, ports) = (directory(), [(); 2].map(|()| LoopbackPorts::reserve(1).unwrap()));
    let (node, source) = start(&directory.path().join("primary"), &ports[0]);
    source.create_topic(CreateTopicRequest::new("orders", 1)).unwrap();
    let mut producer =
        source.transactional_producer("writer", Duration::from_secs(600), ProducerConfig::default()).unwrap();
    let mut transaction = producer.begin().unwrap();
    transaction.send("orders", &ProduceRecord::new("open")).unwrap();
    transaction.flush().unwrap();
    let (standby, mirror) = start(&directory.path().join("standby"), &ports[1]);
    create_mirror(&mirror, &node);
    let request = MirrorRequest::Promote { name: NAME.into(), topics: None, is_forced: false };
    let attempt = || mirror.mirror(request.clone()).unwrap().remove(0).waiting_for.concat();
    wait(attempt, |reason| reason.contains("a transaction is open"));
    assert!(send(&source, "orders", "late").unwrap_err().contains("read.only=true"));
    transaction.abort().unwrap();
    assert!(promote(&mirror, false).is_promoted);
    [node, standby].into_iter().for_each(|node| node.stop().unwrap());
}
