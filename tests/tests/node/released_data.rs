//! Tests that a data directory, a tier and a backup of release 0.3.0 are read completely. The fixture's README lists what they hold.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use ringmain_client::blocking::Client;
use ringmain_client::{AcknowledgeType, ClientConfig, ConsumerConfig, Record, Start};
use ringmain_coordinators::groups::GroupSettings;
use ringmain_server::serve::{Beside, Setup};
use ringmain_shard::encryption::MasterKeys;
use ringmain_tier::settings::{Restore, Settings};
use ringmain_wire::native::settings::SettingOverride;

use super::cluster::wait;
use super::tier::bucket;
use super::{client_of, directory};

const ARCHIVE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/fixtures/release-0.3.0/files.tar.gz");
/// The key in the fixture's `master.keys`.
const MASTER_KEY: [u8; 32] = *b"a test key that protects nothing";
/// Keeps the trash and the committed offsets, however old the fixture is.
const CENTURY: Duration = Duration::from_secs(100 * 365 * 24 * 60 * 60);
/// Only a failure makes a wait take this long.
const LONG: Duration = Duration::from_secs(25);

/// Unpacks the fixture, and returns the paths of its data directory and its tier.
fn unpack(directory: &Path) -> (PathBuf, PathBuf) {
    let mut tar = Command::new("tar");
    tar.args(["-xzmf", ARCHIVE, "--no-same-owner"]).current_dir(directory);
    assert!(tar.status().unwrap().success());
    (directory.join("data"), directory.join("tier"))
}

fn start(data_dir: PathBuf, tier: Settings) -> (Beside, Client) {
    let setup = Setup {
        master_keys: MasterKeys::new(&[MASTER_KEY]),
        tier: Some(tier),
        trash: CENTURY,
        groups: GroupSettings { offsets_retention: CENTURY, ..GroupSettings::default() },
        ..Setup::small(data_dir, 1)
    };
    let node = setup.start().unwrap();
    let client = client_of(&node);
    (node, client)
}

/// Makes a request that only the async client has.
fn send_request<T>(node: &Beside, request: impl AsyncFnOnce(&ringmain_client::Client) -> T) -> T {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    let address = node.native().to_string();
    runtime.block_on(async {
        let client = ringmain_client::Client::connect(&address, ClientConfig::default()).await.unwrap();
        request(&client).await
    })
}

/// Returns the offset of a record, after checking that it has the value that the fixture's `make` wrote there.
fn checked_offset(topic: &str, record: &Record) -> i64 {
    let offset = record.offset.get();
    let width: usize = if topic == "orders" { 10_000 } else { 0 };
    let name = format!("{topic}-{offset}");
    let value = format!("{name:width$}");
    assert!(record.value.as_deref() == Some(value.as_bytes()), "{name} has another value");
    offset
}

fn read(client: &Client, topic: &str) -> Vec<i64> {
    let consumer = client.consumer(ConsumerConfig::default());
    consumer.assign_range(topic, Start::Beginning..Start::End).unwrap();
    consumer.records().map(|record| checked_offset(topic, &record.unwrap())).collect()
}

/// Accepts jobs until the queue has finished all, and returns their offsets and delivery counts.
fn accept_open_jobs(client: &Client) -> Vec<(i64, u16)> {
    let mut accepted = Vec::new();
    while accepted.len() < 5 {
        let jobs = client.receive_jobs("mailers", "a", &["mails"], 10, LONG).unwrap().jobs;
        assert!(!jobs.is_empty(), "only {accepted:?} arrive");
        let all = Vec::from_iter(
            jobs.iter().map(|job| (job.partition, job.record.offset, AcknowledgeType::Accept)),
        );
        client.acknowledge_jobs("mailers", "a", &all).into_iter().for_each(Result::unwrap);
        accepted.extend(jobs.iter().map(|job| (checked_offset("mails", &job.record), job.delivery_count)));
    }
    let describe = || client.describe_queue("mailers").unwrap().partitions;
    wait(describe, |all| all.len() == 1 && all[0].lag == Some(0));
    accepted.sort_unstable();
    accepted
}

/// Checks what both the data directory and the backup hold.
fn assert_contents(node: &Beside, client: &Client) {
    let mut topics = Vec::from_iter(client.list_topics(false).unwrap().into_iter().map(|topic| topic.name));
    topics.sort_unstable();
    assert_eq!(topics, ["cards", "mails", "orders"]);
    assert_eq!(read(client, "orders"), Vec::from_iter(0..310));
    assert_eq!(read(client, "cards"), Vec::from_iter(0..20));
    assert_eq!(read(client, "mails"), Vec::from_iter(0..10));
    assert_eq!(accept_open_jobs(client), [(3, 2), (6, 1), (7, 1), (8, 1), (9, 1)]);

    let committed = send_request(node, async |client| client.committed_offsets("audit").await.unwrap());
    let committed = Vec::from_iter(committed.iter().map(|it| (it.topic.as_str(), it.offset.get())));
    assert_eq!(committed, [("cards", 7)]);
}

#[test]
fn the_data_directory_and_the_tier_of_a_release_are_served() {
    let directory = directory();
    let (data, tier) = unpack(directory.path());
    let (node, client) = start(data, Settings { tier: Some(bucket(&tier)), ..Settings::default() });
    let orders = client.describe_topic_tier("orders").unwrap().remove(0);
    assert_eq!((orders.start.get(), orders.end.get()), (0, 310));
    assert!(orders.local_start.get() >= 201, "the older records are only in the tier: {orders:?}");
    assert_contents(&node, &client);

    let report = client.verify_backup(None, true).unwrap();
    assert!(report.problems.is_empty() && report.warnings.is_empty(), "{report:?}");
    assert_eq!((report.partitions, report.offsets), (55, 368), "with those of internal topics");
    assert_eq!(client.list_backups().unwrap(), [report.at]);

    let overrides = send_request(&node, async |client| client.broker_settings().await.unwrap().overrides);
    let (key, value) = ("storage.scrub_rate".to_owned(), Some("3145728".to_owned()));
    assert_eq!(overrides, [SettingOverride { node: None, key, value }]);

    let trash = client.list_deleted_topics().unwrap();
    assert_eq!(Vec::from_iter(trash.iter().map(|it| it.topic.name.as_str())), ["drafts"]);
    client.undelete_topic(trash[0].topic.id, "drafts").unwrap();
    assert_eq!(read(&client, "drafts"), Vec::from_iter(0..5));

    // The prefix still belongs to this cluster, although its URL has changed.
    client.back_up().unwrap();
    assert_eq!(client.verify_backup(None, true).unwrap().problems, [""; 0]);
    node.stop().unwrap();
}

#[test]
fn the_backup_of_a_release_is_restored() {
    let directory = directory();
    let (_, tier) = unpack(directory.path());
    let restore = Some(Restore::latest(bucket(&tier)));
    let (node, client) =
        start(directory.path().join("restored"), Settings { restore, ..Settings::default() });
    assert_contents(&node, &client);
    assert!(client.list_deleted_topics().unwrap().is_empty());
    node.stop().unwrap();
}
