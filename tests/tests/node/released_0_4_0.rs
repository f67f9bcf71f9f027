//! Tests that the data directories, the tier and a backup of release 0.4.0 are read completely. The fixture's README lists what they hold.

use std::fs::{self, File};
use std::path::Path;
use std::process::Command;

use serde_json::{Value, json};

use super::cluster::wait;
use super::copies::assert_denied;
use super::directory;
use super::mirror_secrets::holders;
use super::served::Served;

const ARCHIVE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/fixtures/release-0.4.0/files.tar.gz");
/// Where the fixture's mirror connects to.
const SOURCE_ADDRESS: &str = "127.0.0.1:23414";
/// root:pencil
const LOGIN: (&str, &str) = ("authorization", "Basic cm9vdDpwZW5jaWw=");

pub(super) fn unpack(folder: &str, into: &Path) {
    let mut tar = Command::new("tar");
    tar.args(["-xzmf", ARCHIVE, "--no-same-owner", folder]).current_dir(into);
    assert!(tar.status().unwrap().success());
}

/// Starts a node on one of the fixture's data directories.
fn start_on(folder: &str, flags: &str) -> Served {
    Served::start_prepared(flags, |node| {
        let files = node.files.path();
        unpack(folder, files);
        fs::rename(files.join(folder), files.join("data")).unwrap();
    })
}

/// The mirror's source. Its address is fixed, so the tests of all checkouts on a host take turns.
struct Source {
    node: Served,
    _turn: File,
}

impl Source {
    fn start() -> Self {
        let turn = File::create(std::env::temp_dir().join("ringmain-release-0.4.0.lock")).unwrap();
        turn.lock().unwrap();
        Self { node: start_on("source", &format!("--kafka {SOURCE_ADDRESS}")), _turn: turn }
    }
}

/// Returns the document at a path below `/v1`, or the problem, once the node can serve it.
fn get(node: &Served, path: &str) -> Value {
    wait(|| node.http().send("GET", &format!("/v1/{path}"), &[LOGIN], b""), |it| it.status != 503).json()
}

/// Returns the values of a topic's records, which are text.
fn values(node: &Served, topic: &str) -> Vec<String> {
    node.run(&format!("topic consume {topic} -e")).lines().map(str::to_owned).collect()
}

/// Returns the values that the fixture's `make` writes at the first offsets of a topic.
fn numbered(topic: &str, count: u32, width: usize) -> Vec<String> {
    (0..count).map(|offset| format!("{:width$}", format!("{topic}-{offset}"))).collect()
}

fn assert_metadata(node: &Served) {
    let topics = get(node, "topics");
    let names = Vec::from_iter(topics["topics"].as_array().unwrap().iter().map(|it| &it["name"]));
    assert_eq!(names, ["accounts", "later", "mails", "mails.later", "orders", "payroll", "sales"]);
    let quotas = node.run("quota list");
    assert!(quotas.lines().any(|line| line.starts_with("cy ") && line.contains(" 1000000 ")), "{quotas}");
}

fn assert_keys(node: &Served) {
    let latest = |key: &str| {
        let record = get(node, &format!("topics/accounts/keys/{key}"));
        json!([record["offset"], record["value"]])
    };
    assert_eq!([latest("ann"), latest("cy")], [json!([2, "90"]), json!([5, "20"])]);
    assert_eq!(get(node, "topics/accounts/keys/bob")["code"], "key_not_found");

    let put = |key: &str, condition: &[(&str, &str)]| {
        let headers = [&[LOGIN], condition].concat();
        node.http().send("PUT", &format!("/v1/topics/accounts/keys/{key}"), &headers, b"7")
    };
    assert_eq!(put("ann", &[]).status, 400, "the topic requires conditions");
    assert_eq!(put("ann", &[("if-match", "0")]).json()["current_offset"], 2);
    assert_eq!(put("ann", &[("if-match", "2")]).json()["offset"], 6);
    assert_eq!(put("bob", &[("if-none-match", "*")]).json()["offset"], 7);
}

fn assert_schedules(node: &Served) {
    let is_pending = |key: &str| {
        let found = get(node, &format!("topics/mails.later/keys/{key}"));
        assert!(found["value"] == key || found["code"] == "key_not_found", "{found}");
        found["value"] == key
    };
    let all = ["delivered", "cancelled", "overdue", "pending"];
    assert_eq!(all.map(is_pending), [false, false, true, true]);
    assert_eq!(values(node, "mails"), ["delivered"]);

    // `cancelled` was due before `overdue`, so it would arrive too.
    node.run("topic alter mails --set read.only=false");
    wait(|| all.map(is_pending), |pending| *pending == [false, false, false, true]);
    assert_eq!(values(node, "mails"), ["delivered", "overdue"]);
}

fn assert_schemas(node: &Served) {
    assert_eq!(values(node, "sales --decode"), [r#"{"item":"tea"}"#, r#"{"item":"jam","count":2}"#]);
    assert!(node.run("schema get sales-value 2").contains("count"));
    assert!(node.run("schema configure sales-value").contains("FULL"));
    assert!(node.run("schema get notes-value").contains("message Note"));
    assert!(!node.run("schema list").contains("clicks-value"));
    assert!(node.run("schema list --deleted").contains("clicks-value"));
    assert!(node.run("schema get --id 4").contains("url"));

    let produce = |value: &[u8]| {
        let headers = [LOGIN, ("content-type", "application/octet-stream")];
        node.http().send("POST", "/v1/topics/sales/messages", &headers, value).status
    };
    assert_eq!(produce(b"\0\0\0\0\x02\x06tea\x02"), 201);
    assert_eq!(produce(b"\0\0\0\0\x02\x06tea"), 400, "the second version has a count");

    fs::write(node.files.path().join("new.avsc"), r#""long""#).unwrap();
    node.run("schema create new-value new.avsc");
    assert!(node.run("schema get --id 5").contains("long"), "no id is given twice");
}

/// Checks the copied records, users and ACLs.
fn assert_copies(node: &Served) {
    assert_eq!(values(node, "payroll"), numbered("payroll", 10, 0));
    for user in ["ann", "bob", "cy"] {
        assert!(node.run_as(user, "topic consume payroll -e").unwrap().contains("payroll-9"), "{user}");
        assert_denied(node, user, "topic consume accounts -e");
    }
}

/// Checks that the mirror continues, and that the ACLs which it had copied have moved into its set.
fn assert_mirror_follows(node: &Served, source: &Served) {
    source.produce("payroll", "payroll-10");
    source.run("acl remove --user bob --operation read --topic payroll");
    wait(|| values(node, "payroll"), |copied| *copied == numbered("payroll", 11, 0));
    let reads = |user| node.run_as(user, "topic consume payroll -e").is_ok();
    wait(|| ["ann", "bob", "cy"].map(reads), |readers| *readers == [true, false, true]);
    let local = node.run("export --only acls");
    assert!(local.contains("cy") && !local.contains("ann"), "{local}");
}

/// Checks what both the data directory and the backup hold.
fn assert_contents(node: &Served) {
    assert_metadata(node);
    assert!(values(node, "orders") == numbered("orders", 310, 10_000));
    assert_keys(node);
    assert_schedules(node);
    assert_schemas(node);
    assert_copies(node);
}

#[test]
fn the_data_directory_and_the_tier_are_served() {
    let (source, files) = (Source::start(), directory());
    unpack("tier", files.path());
    // Without new snapshots, the one that the log begins with is the release's.
    let flags = format!("--tier file://{}/tier --metadata-snapshot-bytes 0", files.path().display());
    let node = start_on("data", &flags);
    let metrics = node.http().send("GET", "/metrics", &[LOGIN], b"");
    let is_truncated = |line: &str| line.starts_with("ringmain_metadata_log_start{") && !line.ends_with(" 0");
    assert!(metrics.text().lines().any(is_truncated), "the metadata log begins with a snapshot");
    let orders = get(&node, "topics/orders");
    let local_start = orders["partitions"][0]["tier"]["local_start_offset"].as_i64();
    assert!(local_start >= Some(208), "the older records are only in the tier: {orders}");
    node.run("backup verify --read");

    assert_contents(&node);
    assert_mirror_follows(&node, &source.node);
    // The prefix still belongs to this cluster, although its URL has changed.
    node.run("backup now\nbackup verify --read");
}

#[test]
fn the_backup_is_restored() {
    let (source, files) = (Source::start(), directory());
    unpack("tier", files.path());
    let node = Served::start(&format!("--restore file://{}/tier", files.path().display()));
    assert_contents(&node);
    node.run("mirror resume dr");
    assert_mirror_follows(&node, &source.node);
}

#[test]
fn until_the_upgrade_is_final_the_copied_acls_stay_and_records_wait_behind_a_revocation() {
    let (source, files) = (Source::start(), directory());
    unpack("tier", files.path());
    let flags = format!("--tier file://{}/tier", files.path().display());
    let mut node = start_on("data", &format!("{flags} --hold-upgrade"));
    source.node.produce("payroll", "payroll-10");
    wait(|| values(&node, "payroll"), |copied| *copied == numbered("payroll", 11, 0));
    source.node.run("acl remove --user bob --operation read --topic payroll");
    for problem in [r#"User:bob may not read "payroll" at the source"#, "its records wait until"] {
        super::failovers::wait_for_status(&node, problem);
    }
    source.node.produce("payroll", "payroll-11");
    assert!(!node.run_as("bob", "topic consume payroll -e").unwrap().contains("payroll-11"));

    node.restart(&flags);
    wait(|| values(&node, "payroll"), |copied| *copied == numbered("payroll", 12, 0));
    assert!(node.run_as("bob", "topic consume payroll -e").is_err());
}

#[test]
fn the_password_of_its_mirror_leaves_the_disk_and_reaches_no_new_backup() {
    let (source, bucket) = (Source::start(), directory());
    unpack("tier", bucket.path());
    let flags = format!("--tier file://{}/tier", bucket.path().display());
    let mut node = start_on("data", &format!("{flags} --hold-upgrade"));
    let (data, earlier) = (node.files.path().join("data"), holders(bucket.path(), "pencil"));
    assert!(!earlier.is_empty() && !holders(&data, "pencil").is_empty());

    let flags = format!("{flags} --master-key-file key");
    node.restart_after("head -c 32 /dev/urandom | base64 > key", &flags);
    wait(|| node.run_as("root", "backup now --full"), Result::is_ok).unwrap();
    assert!(holders(bucket.path(), "pencil").iter().all(|path| earlier.contains(path)));
    wait(|| holders(&data, "pencil"), Vec::is_empty);
    node.restart(&flags);
    assert_mirror_follows(&node, &source.node);
}
