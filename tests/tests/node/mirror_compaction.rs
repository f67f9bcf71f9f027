//! Mirrors of compacted topics.

use std::path::Path;
use std::time::Duration;

use ringmain_client::blocking::Client;
use ringmain_client::{ConfigEntry, CreateTopicRequest, Offset, ProduceRecord, ProducerConfig};
use ringmain_server::serve::{Beside, KafkaSetup, LoopbackPorts, Setup};

use super::cluster::wait;
use super::mirror::{NAME, commit, committed, create_mirror, promote, read, start, status, wait_until_equal};
use super::restores::run;
use super::{client_of, directory};

/// Starts a node that compacts at once.
fn start_compacting(data_dir: &Path) -> (Beside, Client) {
    let mut setup = Setup::small(data_dir.to_owned(), 1);
    setup.upkeep.compaction_every = Duration::from_millis(20);
    setup.upkeep.retention_every = setup.upkeep.compaction_every;
    let setup =
        Setup { is_upkeep_idle: false, kafka: Some(KafkaSetup::at("127.0.0.1:0".parse().unwrap())), ..setup };
    let node = setup.start().unwrap();
    let client = client_of(&node);
    (node, client)
}

fn create_compacted(client: &Client, delete_retention_ms: &str) {
    let configs = [
        ("cleanup.policy", "compact"),
        ("segment.ms", "1"),
        ("min.cleanable.dirty.ratio", "0"),
        ("delete.retention.ms", delete_retention_ms),
    ];
    let configs = configs.map(|(key, value)| ConfigEntry { key: key.into(), value: value.into() }).into();
    client.create_topic(CreateTopicRequest { configs, ..CreateTopicRequest::new("orders", 1) }).unwrap();
}

fn put(client: &Client, record: &ProduceRecord<'_>) {
    client.producer(ProducerConfig::default()).send("orders", record).unwrap().wait().unwrap();
}

/// Deletes the key `ann`, and waits until compaction has removed its tombstone, which leaves only records with the value `other`.
fn erase(client: &Client) {
    put(client, &ProduceRecord::tombstone("ann"));
    let has_only_others = || {
        put(client, &ProduceRecord::new("other").key("bob"));
        read(client, "orders").is_some_and(|records| records.iter().all(|it| it.contains("other")))
    };
    wait(has_only_others, |&has_only_others| has_only_others);
}

#[test]
fn an_outage_that_may_have_missed_a_tombstone_stops_the_partition() {
    let (directory, port) = (directory(), LoopbackPorts::reserve(1).unwrap());
    let (node, source) = start_compacting(&directory.path().join("data"));
    create_compacted(&source, "1000");
    put(&source, &ProduceRecord::new("private").key("ann"));
    let (standby, mirror) = start(&directory.path().join("standby"), &port);
    create_mirror(&mirror, &node);
    wait_until_equal(&mirror, &source, "orders");
    // The controller has seen that by the time it has copied a later commit.
    commit(&node, &source, 1);
    wait(|| committed(&mirror), |committed| *committed == Some(Offset(1)));
    standby.stop().unwrap();
    erase(&source);
    let (standby, mirror) = start(&directory.path().join("standby"), &port);
    let problem = || status(&mirror)?.topics.pop()?.partitions.pop()?.problem;
    wait(problem, |problem| problem.as_ref().is_some_and(|it| it.contains("missed tombstones")));
    standby.stop().unwrap();
    node.stop().unwrap();
}

#[test]
fn a_failback_revives_no_key_whose_tombstone_was_compacted_meanwhile() {
    let directory = directory();
    let [(east, old), (west, new)] =
        ["east", "west"].map(|name| start_compacting(&directory.path().join(name)));
    create_compacted(&old, "1000");
    put(&old, &ProduceRecord::new("private").key("ann"));
    put(&old, &ProduceRecord::new("other").key("cy"));
    create_mirror(&new, &east);
    promote(&new, false);
    erase(&new);
    let route = format!("--to {} --from kafka://{}", east.native(), west.kafka().unwrap());
    let reversed = run(Some(west.native()), &format!("mirror reverse {NAME} {route}"));
    assert!(reversed.0, "{reversed:?}");
    promote(&old, false);
    let records = read(&client_of(&east), "orders").unwrap();
    assert!(!records.is_empty() && records.iter().all(|it| it.contains("other")), "{records:?}");
    east.stop().unwrap();
    west.stop().unwrap();
}

#[test]
fn a_compacted_partition_is_copied_with_its_gaps() {
    let (directory, port) = (directory(), LoopbackPorts::reserve(1).unwrap());
    let (node, source) = start_compacting(&directory.path().join("data"));
    create_compacted(&source, "86400000");
    let producer = source.producer(ProducerConfig::default());
    for record in [
        ProduceRecord::new("1").key("stays"),
        ProduceRecord::new("2").key("goes"),
        ProduceRecord::tombstone("goes"),
    ] {
        producer.send("orders", &record).unwrap().wait().unwrap();
    }
    wait(|| read(&source, "orders"), |records| records.as_ref().is_some_and(|records| records.len() == 2));

    let (mirror_node, mirror) = start(&directory.path().join("standby"), &port);
    create_mirror(&mirror, &node);
    assert_eq!(promote(&mirror, false).topics[0].partitions[0].end, Some(Offset(3)));
    assert_eq!(read(&mirror, "orders"), read(&source, "orders"));
    mirror_node.stop().unwrap();
    node.stop().unwrap();
}
