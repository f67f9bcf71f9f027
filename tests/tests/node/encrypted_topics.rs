//! Tests topics with `encryption=on`.

use std::path::Path;
use std::time::Duration;

use ringmain_client::blocking::Client;
use ringmain_client::{
    AlterTopicRequest, ConfigEntry, ConsumerConfig, CreateTopicRequest, ProduceRecord, ProducerConfig, Start,
    TimestampMs,
};
use ringmain_server::serve::{Beside, KafkaSetup, Setup};
use ringmain_shard::encryption::MasterKeys;
use ringmain_tier::settings::{Restore, Settings};
use ringmain_wire::ids::{NodeId, PartitionIndex};
use ringmain_wire::native::errors::ErrorCode;
use ringmain_wire::native::layout::{PartitionMove, ReassignRequest};
use ringmain_wire::native::mirror::MirrorRequest;

use super::cluster::{Cluster, wait};
use super::tier::{EARLIEST_LOCAL, TIERED, bucket, create, files, list_offset, settings};
use super::{client_of, directory, ringmain};

const SECRET: &str = "4111-1111-1111-1111";

fn start(data_dir: &Path, keys: &[u8], tier: Settings) -> (Beside, Client) {
    let mut setup = Setup::small(data_dir.to_owned(), 1);
    setup.upkeep.retention_every = Duration::from_millis(20);
    setup.upkeep.compaction_every = Duration::from_millis(20);
    let keys = MasterKeys::new(&keys.iter().map(|&byte| [byte; 32]).collect::<Vec<_>>());
    let setup = Setup {
        is_upkeep_idle: false,
        master_keys: keys,
        tier: Some(tier),
        kafka: Some(KafkaSetup::at("127.0.0.1:0".parse().unwrap())),
        ..setup
    };
    let node = setup.start().unwrap();
    let client = client_of(&node);
    (node, client)
}

fn value(offset: i64) -> String {
    format!("{offset} {}", SECRET.repeat(3_000))
}

/// Writes records in batches of several, with one of 7 keys, and ten times their offset as their timestamp.
fn write(client: &Client, offsets: std::ops::Range<i64>) {
    let producer = client.producer(ProducerConfig::default());
    let send = |offset| {
        let (key, value) = (format!("{SECRET}-{}", offset % 7), value(offset));
        producer
            .send("orders", &ProduceRecord::new(&value).key(&key).timestamp(TimestampMs(10 * offset)))
            .unwrap()
    };
    offsets.map(send).collect::<Vec<_>>().into_iter().for_each(|delivery| _ = delivery.wait().unwrap());
}

fn read(client: &Client, topic: &str) -> Vec<i64> {
    let consumer = client.consumer(ConsumerConfig::default());
    consumer.assign_range(topic, Start::Beginning..Start::End).unwrap();
    let check = |record: ringmain_client::Record| {
        assert!(record.value.as_deref() == Some(value(record.offset.get()).as_bytes()));
        record.offset.get()
    };
    consumer.records().map(Result::unwrap).map(check).collect()
}

fn has_plaintext(directory: &Path) -> bool {
    let has_secret = |bytes: Vec<u8>| bytes.utf8_chunks().any(|chunk| chunk.valid().contains(SECRET));
    files(directory).into_iter().filter_map(|path| std::fs::read(path).ok()).any(has_secret)
}

fn health(node: &Beside) -> String {
    let output = ringmain(&format!("cluster health --broker {}", node.native())).output().unwrap();
    String::from_utf8(output.stdout).unwrap()
}

/// Runs a command against a node. Returns whether it succeeded, and all that it printed.
fn run(node: &Beside, line: &str) -> (bool, String) {
    let output = ringmain(&format!("{line} --broker {}", node.native())).output().unwrap();
    (output.status.success(), String::from_utf8([output.stdout, output.stderr].concat()).unwrap())
}

#[test]
fn records_are_tiered_searched_and_restored_across_a_key_rotation() {
    let directory = directory();
    let [data, tier, restored] = ["data", "tier", "restored"].map(|name| directory.path().join(name));
    let tiering = Settings { object_bytes: 1 << 20, ..settings(&tier) };
    let (node, client) = start(&data, &[1], tiering.clone());
    create(&client, "orders", &format!("{TIERED} encryption=on"));
    write(&client, 0..80);
    assert_eq!(list_offset(&node, 171), 18, "in memory");
    node.stop().unwrap();
    let (node, client) = start(&data, &[2, 1], tiering);
    assert_eq!(list_offset(&node, 781), 79, "in a segment");
    wait(|| list_offset(&node, EARLIEST_LOCAL), |&start| start > 20);
    assert_eq!(list_offset(&node, 171), 18, "in the tier");
    write(&client, 80..90);
    assert_eq!(read(&client, "orders"), Vec::from_iter(0..90));
    client.back_up().unwrap();
    client.restore_topic("orders", "again", None).unwrap();
    assert_eq!(read(&client, "again"), Vec::from_iter(0..90));
    node.stop().unwrap();

    let restore = Some(Restore::latest(bucket(&tier)));
    let (node, _) =
        start(&directory.path().join("one-key"), &[2], Settings { restore, ..Settings::default() });
    assert!(health(&node).contains("--master-key-file"), "before any read");
    node.stop().unwrap();

    let restore = Some(Restore::latest(bucket(&tier)));
    let (node, client) = start(&restored, &[2, 1], Settings { restore, ..Settings::default() });
    assert_eq!(read(&client, "orders"), Vec::from_iter(0..90));
    assert!(!has_plaintext(directory.path()));
    create(&client, "plain", "");
    client
        .producer(ProducerConfig::default())
        .send("plain", &ProduceRecord::new(SECRET))
        .unwrap()
        .wait()
        .unwrap();
    assert!(has_plaintext(directory.path()), "the search can find some");
    node.stop().unwrap();
}

#[test]
fn without_its_key_a_compacted_topic_is_unavailable_and_left_alone() {
    let directory = directory();
    let (node, client) = start(directory.path(), &[1], Settings::default());
    create(&client, "orders", "encryption=on retention.ms=-1 segment.bytes=1048576");
    write(&client, 0..80);
    let unset =
        AlterTopicRequest { name: "orders".into(), set: Vec::new(), unset: vec!["encryption".into()] };
    assert!(client.alter_topic(unset).unwrap_err().to_string().contains("stays on"));
    node.stop().unwrap();

    let (node, client) = start(directory.path(), &[], Settings::default());
    assert!(health(&node).contains("--master-key-file"), "before any read");
    let entry = |key: &str, value: &str| ConfigEntry { key: key.into(), value: value.into() };
    let request =
        CreateTopicRequest { configs: vec![entry("encryption", "on")], ..CreateTopicRequest::new("more", 1) };
    assert!(client.create_topic(request).unwrap_err().to_string().contains("--master-key-file"));
    let set = vec![
        entry("cleanup.policy", "compact"),
        entry("min.cleanable.dirty.ratio", "0"),
        entry("segment.ms", "1"),
    ];
    client.alter_topic(AlterTopicRequest { name: "orders".into(), set, unset: Vec::new() }).unwrap();
    let counters = || client.stats().unwrap().shards.remove(0).counters;
    wait(counters, |all| all.iter().any(|it| it.name == "compactions_failed_total" && it.value > 0));
    let problems = health(&node);
    assert_eq!(problems.lines().count(), 1, "nothing counts as damaged: {problems}");
    node.stop().unwrap();

    let (node, client) = start(directory.path(), &[2, 1], Settings::default());
    wait(|| read(&client, "orders"), |offsets| *offsets == Vec::from_iter(73..80));
    assert!(health(&node).starts_with("healthy") && !has_plaintext(directory.path()));
    node.stop().unwrap();
}

#[test]
fn a_mirror_encrypts_with_its_own_key_and_continues_after_a_restart() {
    let directory = directory();
    let (source, producer) = start(&directory.path().join("source"), &[1], Settings::default());
    create(&producer, "orders", "encryption=on retention.ms=-1");
    for end in [10, 20] {
        write(&producer, end - 10..end);
        let (standby, client) = start(&directory.path().join("standby"), &[2], Settings::default());
        if end == 10 {
            let line = format!(
                "mirror create main --from {} --broker {}",
                source.kafka().unwrap(),
                standby.native()
            );
            assert!(ringmain(&line).output().unwrap().status.success());
            wait(|| client.describe_topic("orders"), Result::is_ok).unwrap();
        }
        wait(|| read(&client, "orders"), |offsets| *offsets == Vec::from_iter(0..end));
        standby.stop().unwrap();
    }
    assert!(!has_plaintext(directory.path()));
    source.stop().unwrap();
}

#[test]
fn a_mirror_encrypts_a_topic_that_takes_the_name_of_an_encrypted_one() {
    let directory = directory();
    let [source_data, data] = ["source", "standby"].map(|name| directory.path().join(name));
    let (source, producer) = start(&source_data, &[], Settings::default());
    create(&producer, "orders", "retention.ms=-1");
    write(&producer, 0..2);
    let (standby, client) = start(&data, &[2], Settings::default());
    create(&client, "orders", "encryption=on");
    assert!(run(&standby, "topic delete orders").0);
    run(&standby, &format!("mirror create dr --from {}", source.kafka().unwrap()));
    wait(|| client.describe_topic("orders"), Result::is_ok).unwrap();
    wait(|| read(&client, "orders"), |offsets| *offsets == [0, 1]);
    standby.stop().unwrap();
    source.stop().unwrap();
    assert_eq!((has_plaintext(&source_data), has_plaintext(&data)), (true, false));
}

#[test]
fn a_mirror_and_its_reversal_need_keys_and_save_plaintext_only_on_request() {
    let directory = directory();
    let [east_data, west_data, gap] = ["east", "west", "gap"].map(|name| directory.path().join(name));
    let (east, client) = start(&east_data, &[1], Settings::default());
    create(&client, "orders", "encryption=on retention.ms=-1");
    write(&client, 0..2);
    let has_key_problem = |client: &Client| {
        let status = || format!("{:?}", client.mirror(MirrorRequest::Status(None)));
        wait(status, |status| status.contains("--master-key-file"));
    };

    let (west, standby) = start(&west_data, &[], Settings::default());
    let mirror = format!("mirror create dr --from {}", east.kafka().unwrap());
    assert!(run(&west, &format!("{mirror} --dry-run")).1.contains("--master-key-file"));
    run(&west, &mirror);
    has_key_problem(&standby);
    assert!(standby.describe_topic("orders").is_err());
    west.stop().unwrap();
    let (west, standby) = start(&west_data, &[2], Settings::default());
    wait(|| standby.describe_topic("orders"), Result::is_ok).unwrap();
    wait(|| read(&standby, "orders"), |offsets| *offsets == [0, 1]);
    west.stop().unwrap();
    let (west, standby) = start(&west_data, &[3], Settings::default());
    has_key_problem(&standby);
    west.stop().unwrap();

    let (west, _) = start(&west_data, &[2], Settings::default());
    assert!(run(&west, "mirror promote dr --force").0);
    wait(|| run(&west, "mirror status").1, |status| !status.contains("not read-only yet"));
    assert!(run(&east, "topic alter orders --unset read.only").0);
    write(&client, 2..3);
    east.stop().unwrap();
    let reverse = |east: &Beside, flags: &str| {
        let (to, from, gap) = (east.native(), west.kafka().unwrap(), gap.display());
        run(&west, &format!("mirror reverse dr --to {to} --from {from} --save-to {gap}{flags}"))
    };
    let (east, _) = start(&east_data, &[], Settings::default());
    assert!(
        reverse(&east, "")
            .1
            .contains("would fail: topic \"orders\" is not copied: encryption=on needs a key")
    );
    east.stop().unwrap();
    let (east, _) = start(&east_data, &[1], Settings::default());
    assert!(reverse(&east, "").1.contains("--save-plaintext") && !has_plaintext(directory.path()));
    assert!(reverse(&east, " --save-plaintext").0 && has_plaintext(&gap));
    east.stop().unwrap();
    west.stop().unwrap();
}

#[test]
fn a_batch_that_encryption_takes_above_the_limit_is_refused() {
    const LIMIT: usize = 16 << 20;
    let directory = directory();
    // With less memory, the batch would be refused before it reaches the WAL.
    let setup = Setup {
        memory_bytes: Some(128 << 20),
        master_keys: MasterKeys::new(&[[1; 32]]),
        ..Setup::small(directory.path().to_owned(), 1)
    };
    let node = setup.start().unwrap();
    let client = client_of(&node);
    create(&client, "orders", &format!("encryption=on max.message.bytes={LIMIT}"));
    // A batch of one such record has 74 bytes besides the value, and encryption adds 54.
    let send = |bytes: usize| {
        let producer =
            client.producer(ProducerConfig { record_bytes_max: LIMIT, ..ProducerConfig::default() });
        producer.send("orders", &ProduceRecord::new(&vec![7_u8; bytes])).unwrap().wait()
    };
    assert_eq!(send(LIMIT - 127).unwrap_err().code(), ErrorCode::MessageTooLarge);
    send(LIMIT - 128).unwrap();
    node.stop().unwrap();
}

#[test]
fn only_committed_records_are_read() {
    let directory = directory();
    let (node, client) = start(directory.path(), &[1], Settings::default());
    create(&client, "orders", "encryption=on");
    let timeout = Duration::from_secs(60);
    let mut producer = client.transactional_producer("writer", timeout, ProducerConfig::default()).unwrap();
    // Markers take the odd offsets.
    for (offset, commits) in [(0, true), (2, false), (4, true)] {
        let mut transaction = producer.begin().unwrap();
        transaction.send("orders", &ProduceRecord::new(&value(offset))).unwrap();
        transaction.flush().unwrap();
        if commits { transaction.commit() } else { transaction.abort() }.unwrap();
    }
    wait(|| read(&client, "orders"), |offsets| *offsets == [0, 4]);
    node.stop().unwrap();
    let (node, client) = start(directory.path(), &[1], Settings::default());
    assert_eq!(read(&client, "orders"), [0, 4]);
    assert!(!has_plaintext(directory.path()));
    node.stop().unwrap();
}

#[test]
fn a_partition_is_replicated_and_moved_as_ciphertext() {
    let cluster =
        Cluster::start_configured(|setup| Setup { master_keys: MasterKeys::new(&[[1; 32]]), ..setup });
    let configs = [("encryption", "on"), ("retention.ms", "-1")];
    let configs = configs.map(|(key, value)| ConfigEntry { key: key.into(), value: value.into() }).into();
    let request =
        CreateTopicRequest { configs, replication_factor: 2, ..CreateTopicRequest::new("orders", 1) };
    let client = cluster.client(0);
    wait(|| client.create_topic(request.clone()), Result::is_ok).unwrap();
    write(&client, 0..5);
    for (target, end) in [(vec![NodeId(3)], 10), (vec![NodeId(1), NodeId(2)], 15)] {
        let nodes = Some(target.clone());
        let moves = vec![PartitionMove { topic: "orders".to_owned(), index: PartitionIndex(0), nodes }];
        client.reassign(ReassignRequest { moves, throttle: None }).unwrap();
        wait(
            || client.layout(true).unwrap(),
            |layout| {
                let mut topics = layout.topics.iter();
                layout.moves.is_empty()
                    && topics.any(|topic| topic.name == "orders" && topic.partitions[0] == target)
            },
        );
        write(&client, end - 5..end);
        for node_index in 0..3 {
            wait(
                || read(&cluster.client(node_index), "orders"),
                |offsets| *offsets == Vec::from_iter(0..end),
            );
        }
    }
    assert!(!(0..3).any(|node_index| has_plaintext(cluster.directory(node_index))));
}
