//! What a restore selects, what it does about missing records, and what it brings back besides records.

use std::fs;
use std::os::fd::{AsRawFd, OwnedFd};
use std::path::Path;
use std::sync::{Arc, Mutex, mpsc};
use std::time::Duration;

use ringmain_client::{AlterTopicRequest, ConfigEntry, CreateTopicRequest, PartitionIndex, Start};
use ringmain_server::serve::{Beside, KafkaSetup, Setup};
use ringmain_tests::tier::mock::Response;
use ringmain_tier::settings::{Restore, Settings};
use rustix::process::{PidfdFlags, PidfdGetfdFlags, getpid, pidfd_getfd, pidfd_open};
use serde_json::{Value, json};
use std::process::Command;

use super::backups::{objects, quiet, three_backups};
use super::cluster::{Cluster, wait};
use super::stores::s3;
use super::tier::{EARLIEST_LOCAL, TIERED, bucket, create, list_offset, read, settings, start, write};
use super::{directory, ringmain};

/// Runs a command. Returns whether it has succeeded, its JSON output, and its notes.
pub(super) fn run(broker: Option<std::net::SocketAddr>, line: &str) -> (bool, Value, String) {
    let mut command = ringmain(line);
    command.args(["--format", "json"]);
    let output = command.args(broker.map(|address| format!("--broker={address}"))).output().unwrap();
    let document = serde_json::from_slice(&output.stdout).unwrap_or_default();
    (output.status.success(), document, String::from_utf8(output.stderr).unwrap())
}

pub(super) fn restoring(tier: &Path) -> Settings {
    Settings { restore: Some(Restore::latest(bucket(tier))), ..Settings::default() }
}

/// Returns why a node does not start.
pub(super) fn refusal(data: &Path, settings: Settings) -> String {
    let started = Setup { tier: Some(settings), ..Setup::small(data.to_owned(), 1) }.start();
    started.map(|node: Beside| node.stop().unwrap()).unwrap_err().to_string()
}

#[test]
fn a_restore_stops_at_missing_records_and_remembers_those_that_were_accepted() {
    let directory = directory();
    let [data, new, tier] = ["data", "new", "tier"].map(|name| directory.path().join(name));
    let (node, client, _) = three_backups(data, quiet(&tier));
    let first = client.list_backups().unwrap()[0];
    fs::remove_file(&objects(&tier, &client, "orders")[1]).unwrap();
    let refused = client.restore_whole_topic("orders", "whole", None).unwrap_err().to_string();
    assert!(
        refused.contains("offsets 2 to 3 are lost") && refused.contains("--accept-missing-records"),
        "{refused}"
    );
    assert_eq!(client.list_topics(false).unwrap().len(), 1);
    node.stop().unwrap();

    assert!(refusal(&new, restoring(&tier)).contains("orders/0: offsets 2 to 3 are lost"));
    let restore = Some(Restore { at: Some(first), ..Restore::latest(bucket(&tier)) });
    assert!(
        refusal(&new, Settings { restore, ..Settings::default() })
            .contains("for another --at, empty the data directories")
    );
    let restore = Some(Restore { accepts_gaps: true, ..Restore::latest(bucket(&tier)) });
    start(new.clone(), Settings { restore, ..Settings::default() }).0.stop().unwrap();
    let (node, client) = start(new, quiet(&directory.path().join("second")));
    assert_eq!(read(&client, "orders"), [0, 1, 4, 5]);
    wait(|| client.back_up(), Result::is_ok).unwrap();
    assert!(run(Some(node.native()), "backup verify").1["warnings"].to_string().contains("offsets 2 to 3"));
    let run = |line| run(Some(node.native()), line);
    let (is_healthy, health, _) = run("cluster health");
    assert!(
        !is_healthy
            && health["problems"].to_string().contains("orders/0 was restored without offsets 2 to 3"),
        "{health}"
    );
    assert!(run("backup gaps --acknowledge").0 && run("cluster health").0);
    let gap =
        json!({"topic": "orders", "partition": 0, "start_offset": 2, "end_offset": 4, "acknowledged": true});
    assert_eq!(run("topic describe orders").1["gaps"], json!([gap]));
    node.stop().unwrap();
}

/// Duplicates this process's descriptors of a directory, as a child does until it executes its program.
fn inherit_descriptors(directory: &Path) -> Vec<OwnedFd> {
    let (process, directory) =
        (pidfd_open(getpid(), PidfdFlags::empty()).unwrap(), directory.canonicalize().unwrap());
    let is_directory = |fd: i32| fs::read_link(format!("/proc/self/fd/{fd}")).is_ok_and(|it| it == directory);
    let open =
        fs::read_dir("/proc/self/fd").unwrap().filter_map(|it| it.ok()?.file_name().to_str()?.parse().ok());
    let found = Vec::from_iter(open.filter(|&fd| is_directory(fd)));
    let duplicates =
        found.into_iter().filter_map(|fd| pidfd_getfd(&process, fd, PidfdGetfdFlags::empty()).ok());
    // Another thread may have reused a number meanwhile.
    duplicates.filter(|fd| is_directory(fd.as_raw_fd())).collect()
}

#[test]
fn a_refused_restore_unlocks_the_directory_although_a_child_has_its_descriptors() {
    let (directory, (mock, bucket)) = (directory(), s3());
    let [data, new] = ["data", "new"].map(|name| directory.path().join(name));
    let (node, client, _) =
        three_backups(data, Settings { tier: Some(bucket.clone()), ..Settings::default() });
    let topic = client.describe_topic("orders").unwrap().id.to_string();
    node.stop().unwrap();
    let ((sender, inherited), locked) = (mpsc::channel(), new.clone());
    mock.set_rule(move |request| {
        request.path.contains(&topic).then(|| {
            sender.send(inherit_descriptors(&locked)).unwrap();
            Response::error(404, "NoSuchKey", "")
        })
    });
    for _ in 0..2 {
        let restore = Some(Restore::latest(bucket.clone()));
        let refusal = refusal(&new, Settings { restore, ..Settings::default() });
        assert!(refusal.contains("are lost"), "{refusal}");
    }
    assert!(!inherited.recv().unwrap().is_empty());
}

#[test]
fn a_repeated_restore_of_a_topic_waits_for_the_first_although_there_is_a_later_backup() {
    let (directory, (mock, bucket)) = (directory(), s3());
    let settings = Settings { tier: Some(bucket), ..Settings::default() };
    let (node, client, times) = three_backups(directory.path().join("data"), settings);
    let topic = client.describe_topic("orders").unwrap().id.to_string();
    let (began, has_begun) = mpsc::channel();
    let (mut is_running, mut is_repeated) = (false, false);
    // The first restore gets no records until the second command lists the backups.
    mock.set_rule(move |request| {
        is_repeated |= is_running && request.query.get("prefix").is_some_and(|it| it.ends_with("cuts/"));
        let is_held = !is_repeated && request.path.contains(&topic);
        if is_held && !std::mem::replace(&mut is_running, true) {
            began.send(()).unwrap();
        }
        is_held.then(|| Response::error(503, "SlowDown", ""))
    });
    let restore = |at| client.restore_whole_topic("orders", "restored", at).map(|report| report.at);
    std::thread::scope(|scope| {
        let first = scope.spawn(|| restore(Some(times[1])));
        has_begun.recv().unwrap();
        assert_eq!([restore(None).unwrap(), first.join().unwrap().unwrap()], [times[1]; 2]);
    });
    assert_eq!(read(&client, "restored"), [0, 1, 2, 3]);
    node.stop().unwrap();
}

#[test]
fn a_backup_that_expires_under_its_restore_is_no_accepted_loss() {
    let (directory, (mock, bucket)) = (directory(), s3());
    let settings = Settings { tier: Some(Arc::clone(&bucket)), ..Settings::default() };
    let (node, client, _) = three_backups(directory.path().join("data"), settings);
    let (topic, has_expired) = (client.describe_topic("orders").unwrap().id.to_string(), Mutex::new(false));
    node.stop().unwrap();
    mock.set_rule(move |request| {
        let mut has_expired = has_expired.lock().unwrap();
        *has_expired |= request.path.contains(&topic);
        let is_deleted = request.path.contains(&topic) || request.path.contains("/cuts/");
        (*has_expired && is_deleted).then(|| Response::error(404, "NoSuchKey", ""))
    });
    let restore = Some(Restore { accepts_gaps: true, ..Restore::latest(bucket) });
    let refusal = refusal(&directory.path().join("new"), Settings { restore, ..Settings::default() });
    assert!(refusal.contains("has expired during the restore"), "{refusal}");
}

#[test]
fn the_url_alone_lists_verifies_and_restores_the_backups_of_the_owner() {
    let directory = directory();
    let [data, copy, new, tier] = ["data", "copy", "new", "tier"].map(|name| directory.path().join(name));
    let (node, client, times) = three_backups(data.clone(), quiet(&tier));
    assert!(Command::new("cp").arg("-a").args([&data, &copy]).status().unwrap().success());
    write(&client, "orders", 6..8);
    let last = client.back_up().unwrap().at;
    // With the tier, the copy would first get the original's later records.
    let (copied, other) = start(copy.clone(), Settings::default());
    write(&other, "orders", 6..7);
    copied.stop().unwrap();
    let (copied, other) = start(copy, quiet(&tier));
    let report = other.back_up().unwrap();
    assert!(report.warnings.concat().contains("or is an older copy"), "{report:?}");
    copied.stop().unwrap();
    client.claim_tier().unwrap();
    node.stop().unwrap();

    let from = format!("--from file://{}", tier.display());
    let (_, listed, _) = run(None, &format!("backup list {from}"));
    let times_in = |name: &str| {
        Vec::from_iter(listed[name].as_array().unwrap().iter().map(|it| it["at_ms"].as_i64().unwrap()))
    };
    assert_eq!(times_in("backups"), Vec::from_iter(times.iter().chain([&last]).map(|at| at.get())));
    assert_eq!(times_in("other_backups"), [report.at.get()]);
    let (is_intact, verified, _) = run(None, &format!("backup verify --read {from}"));
    assert!(
        is_intact
            && verified["at_ms"] == last.get()
            && verified["warnings"].to_string().contains("from a copy"),
        "{verified}"
    );
    assert_eq!(run(None, &format!("backup verify {from} --at {}", report.at)).1["at_ms"], report.at.get());
    let (node, client) = start(new, restoring(&tier));
    assert_eq!(read(&client, "orders"), Vec::from_iter(0..8));
    node.stop().unwrap();
}

#[test]
fn the_list_names_earlier_backups_that_cannot_be_restored() {
    let directory = directory();
    let [data, tier, aside] = ["data", "tier", "aside"].map(|name| directory.path().join(name));
    let (node, client, times) = three_backups(data, Settings { object_bytes: 1 << 20, ..settings(&tier) });
    let first = objects(&tier, &client, "orders").remove(0);
    super::tier::delete_records(&node, 2);
    client.back_up().unwrap();
    let incomplete = |from: Option<&Path>| {
        let listed = match from {
            Some(tier) => run(None, &format!("backup list --from file://{}", tier.display())),
            None => run(Some(node.native()), "backup list"),
        };
        let backups = listed.1["backups"].as_array().unwrap().iter();
        Vec::from_iter(backups.filter(|it| it["incomplete"] == true).map(|it| it["at_ms"].as_i64().unwrap()))
    };
    let times = times.map(|at| at.get());
    fs::rename(&first, &aside).unwrap();
    wait(|| incomplete(None), |found| *found == times);
    assert_eq!(incomplete(Some(&tier)), times);
    fs::rename(&aside, &first).unwrap();
    let mut cuts = super::tier::files(&tier.join("cuts"));
    cuts.sort();
    fs::write(&cuts[1], "corrupt").unwrap();
    wait(|| incomplete(None), |found| *found == times[1..2]);
    node.stop().unwrap();
}

#[test]
fn retention_spares_restored_records_until_it_is_changed() {
    let directory = directory();
    let tier = directory.path().join("tier");
    // The records are from 1970, so retention must not run before they are backed up.
    let mut setup = Setup::small(directory.path().join("data"), 1);
    setup.upkeep.retention_every = Duration::from_secs(3_600);
    let node = Setup { tier: Some(quiet(&tier)), ..setup }.start().unwrap();
    let client = super::client_of(&node);
    create(&client, "orders", "retention.ms=1000");
    write(&client, "orders", 0..2);
    assert_eq!(client.back_up().unwrap().warnings, [""; 0]);
    node.stop().unwrap();

    let (node, client) = start(directory.path().join("data"), quiet(&tier));
    let start_of = |client: &ringmain_client::blocking::Client, topic| {
        client.offset_of(topic, PartitionIndex(0), Start::Beginning).unwrap().get()
    };
    wait(|| start_of(&client, "orders"), |&start| start == 2);
    let report = client.restore_whole_topic("orders", "restored", None).unwrap();
    assert!(report.warnings.concat().contains("retention.ms"), "{report:?}");
    node.stop().unwrap();

    let (cluster, other) = start(directory.path().join("new"), restoring(&tier));
    let (node, client) = start(directory.path().join("data"), quiet(&tier));
    for (client, topic) in [(&client, "restored"), (&other, "orders")] {
        // Once these records are gone, retention has looked at the restored ones too.
        create(client, "witness", "retention.ms=1");
        write(client, "witness", 0..1);
        wait(|| start_of(client, "witness"), |&start| start == 1);
        assert_eq!(read(client, topic), [0, 1]);
        let set = vec![ConfigEntry { key: "retention.ms".into(), value: "1".into() }];
        client.alter_topic(AlterTopicRequest { name: topic.into(), set, ..Default::default() }).unwrap();
        wait(|| start_of(client, topic), |&start| start == 2);
    }
    node.stop().unwrap();
    cluster.stop().unwrap();
}

#[test]
fn one_node_restored_onto_three_gets_their_replicas_and_its_settings() {
    let directory = directory();
    let tier = directory.path().join("tier");
    let (node, client, _) = three_backups(directory.path().join("data"), quiet(&tier));
    assert!(run(Some(node.native()), "cluster config set storage.scrub_rate 1MiB").0);
    client.back_up().unwrap();
    let overrides = run(Some(node.native()), "cluster config get").1["settings"].take();
    node.stop().unwrap();

    let mut cluster = Cluster::of_three(2, move |setup| Setup { tier: Some(restoring(&tier)), ..setup });
    cluster.start_together([0, 1, 2].map(|node| cluster.setup(node)));
    assert_eq!(cluster.client(0).describe_topic("orders").unwrap().replication_factor, 3);
    assert_eq!(read(&cluster.client(1), "orders"), Vec::from_iter(0..6));
    assert_eq!(run(Some(cluster.native(2)), "cluster config get").1["settings"], overrides);
    wait(|| run(Some(cluster.native(0)), "cluster health"), |(is_healthy, ..)| *is_healthy);
}

#[test]
fn a_node_that_is_to_restore_stops_if_its_controller_is_not_or_its_cluster_has_topics() {
    let directory = directory();
    let tier = directory.path().join("tier");
    three_backups(directory.path().join("data"), quiet(&tier)).0.stop().unwrap();
    let mut cluster = Cluster::start();
    cluster.stop_node(2);
    fs::remove_dir_all(cluster.directory(2)).unwrap();
    let assert_refused = |reason| {
        let setup = Setup { tier: Some(restoring(&tier)), ..cluster.setup(2) };
        let starting = std::thread::spawn(|| setup.start().map(drop).unwrap_err().to_string());
        wait(|| starting.is_finished(), |has_stopped| *has_stopped);
        let refusal = starting.join().unwrap();
        assert!(refusal.contains(reason), "{refusal}");
    };
    assert_refused("runs without --restore");

    let client = cluster.client(0);
    let create = || client.create_topic(CreateTopicRequest::new("orders", 3));
    wait(|| create().or_else(|_| client.describe_topic("orders")), Result::is_ok).unwrap();
    assert_refused("its cluster has topics; remove --restore");
    cluster.start_node(2);
    cluster.wait_until_fault_tolerant();
}

#[test]
fn a_restore_onto_a_new_tier_keeps_only_the_local_retention_on_its_disk() {
    restore_onto_a_new_tier(TIERED);
}

#[test]
fn a_topic_whose_uploads_are_disabled_is_restored_into_the_tier_too() {
    restore_onto_a_new_tier(&format!("{TIERED} remote.log.copy.disable=true"));
}

fn restore_onto_a_new_tier(configs: &str) {
    let directory = directory();
    let [data, new, tier, new_tier] =
        ["data", "new", "tier", "new-tier"].map(|name| directory.path().join(name));
    let (node, client) = start(data, quiet(&tier));
    create(&client, "orders", configs);
    write(&client, "orders", 0..60);
    client.back_up().unwrap();
    node.stop().unwrap();

    // Retention never runs here.
    let mut setup = Setup::small(new, 1);
    setup.upkeep.retention_every = Duration::from_secs(3_600);
    let settings =
        Settings { restore: restoring(&tier).restore, object_bytes: 1 << 20, ..settings(&new_tier) };
    let setup =
        Setup { tier: Some(settings), kafka: Some(KafkaSetup::at(([127, 0, 0, 1], 0).into())), ..setup };
    let node = setup.start().unwrap();
    wait(|| list_offset(&node, EARLIEST_LOCAL), |start| *start >= 40);
    assert_eq!(read(&super::client_of(&node), "orders"), Vec::from_iter(0..60));
    node.stop().unwrap();
}

#[test]
fn a_prefix_from_before_a_move_is_refused_once_records_are_only_in_the_new_one() {
    let directory = directory();
    let [data, former, current] = ["data", "former", "current"].map(|name| directory.path().join(name));
    for (tier, topic, configs) in [(&former, "plain", "retention.ms=-1"), (&current, "orders", TIERED)] {
        let (node, client) = start(data.clone(), quiet(tier));
        create(&client, topic, configs);
        write(&client, topic, 0..2);
        client.back_up().unwrap();
        node.stop().unwrap();
    }
    assert!(refusal(&data, quiet(&former)).contains("lacks this cluster's objects"));
}
