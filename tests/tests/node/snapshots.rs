//! Clusters that return to older metadata, while the bucket has their later history.

use std::fs;
use std::net::SocketAddr;
use std::path::Path;
use std::process::Command;

use ringmain_client::blocking::Client;
use ringmain_client::{PartitionIndex, ProduceRecord, ProducerConfig, Start, TimestampMs};
use ringmain_metadata::health::{BEHIND, CLOSED};
use ringmain_server::serve::{Beside, LoopbackPorts};
use ringmain_tier::settings::Settings;
use ringmain_wire::kafka::Response;
use ringmain_wire::kafka::init_producer_id::{InitProducerIdRequest, InitProducerIdResponse};
use rustix::process::Signal;

use super::backups::{objects, problems, quiet, three_backups};
use super::cluster::{Cluster, wait};
use super::restores::run;
use super::resumes::{self, copy_disk, empty_disk, move_prefix, recover};
use super::tier::{TIERED, create, delete_records, files, read, start, write};
use super::{client_of, copies, directory, kafka_request, mirror};

#[test]
fn a_backup_after_a_recovery_repairs_a_partition_that_has_not_changed() {
    let directory = directory();
    let mut cluster = resumes::start(directory.path());
    resumes::create(&cluster, "orders", "1:2:3", "");
    let client = cluster.client(0);
    write(&client, "orders", 0..2);
    client.back_up().unwrap();
    (0..3).for_each(|node| cluster.stop_node(node));
    (1..3).for_each(|node| empty_disk(&cluster, node));
    (0..3).for_each(|node| cluster.start_node(node));
    recover(&cluster);
    let client = cluster.client(0);
    wait(|| client.offset_of("orders", PartitionIndex(0), Start::End), Result::is_ok).unwrap();
    objects(directory.path(), &client, "orders").into_iter().for_each(|path| fs::remove_file(path).unwrap());
    assert_eq!(wait(|| client.back_up(), Result::is_ok).unwrap().problems, [""; 0]);
    client.restore_whole_topic("orders", "restored", None).unwrap();
    assert_eq!(read(&client, "restored"), [0, 1]);
}

/// Backs up two records of `orders` and takes a snapshot. Then adds two more, runs `later`, makes a backup, and returns to the snapshot.
fn return_to_snapshot(
    directory: &Path,
    settings: &str,
    later: impl FnOnce(&Beside, &Client),
) -> (Beside, Client) {
    let [tier, data, snapshot] = ["tier", "data", "snapshot"].map(|name| directory.join(name));
    let (node, client) = start(data.clone(), quiet(&tier));
    create(&client, "orders", settings);
    write(&client, "orders", 0..2);
    client.back_up().unwrap();
    node.stop().unwrap();
    copy_disk(&data, &snapshot);
    let (node, client) = start(data, quiet(&tier));
    write(&client, "orders", 2..4);
    later(&node, &client);
    client.back_up().unwrap();
    node.stop().unwrap();
    start_adopting(directory)
}

/// Waits until an adoption is complete.
fn wait_until_claimed(client: &Client) {
    wait(|| client.back_up(), Result::is_ok).unwrap();
}

fn start_adopting(directory: &Path) -> (Beside, Client) {
    start(
        directory.join("snapshot"),
        Settings { adopts_later_records: true, ..quiet(&directory.join("tier")) },
    )
}

#[test]
fn an_earlier_backup_keeps_the_objects_that_have_replaced_its_own_after_the_snapshot() {
    let directory = directory();
    let (node, client) = return_to_snapshot(directory.path(), "retention.ms=-1", |_, client| {
        let first = objects(&directory.path().join("tier"), client, "orders");
        client.back_up_fully().unwrap();
        // As the next cleanup would.
        first.into_iter().for_each(|path| fs::remove_file(path).unwrap());
    });
    write(&client, "orders", 4..5);
    wait_until_claimed(&client);
    client.restore_whole_topic("orders", "restored", Some(client.list_backups().unwrap()[0])).unwrap();
    assert_eq!(read(&client, "restored"), [0, 1]);
    node.stop().unwrap();
}

#[test]
fn an_outdated_retention_spares_the_adopted_records() {
    let directory = directory();
    let short = "retention.ms=60000 segment.ms=100";
    let (node, client) = return_to_snapshot(directory.path(), short, |node, client| {
        assert!(run(Some(node.native()), "topic alter orders --set retention.ms=-1").0);
        write(client, "orders", 4..6);
    });
    write(&client, "orders", 6..7);
    wait_until_claimed(&client);
    create(&client, "control", short);
    write(&client, "control", 0..1);
    wait(
        || client.offset_of("control", PartitionIndex(0), Start::Beginning).unwrap().get(),
        |&start| start == 1,
    );
    assert!(read(&client, "orders").ends_with(&[4, 5, 6]));
    node.stop().unwrap();
}

#[test]
fn topics_and_partitions_are_those_of_the_later_history() {
    let directory = directory();
    let (node, client) = return_to_snapshot(directory.path(), "retention.ms=-1", |node, client| {
        assert!(run(Some(node.native()), "topic add-partitions orders --partitions 2").0);
        let record = ProduceRecord::new("later").partition(PartitionIndex(1));
        client_of(node).producer(ProducerConfig::default()).send("orders", &record).unwrap().wait().unwrap();
        create(client, "later", TIERED);
        write(client, "later", 0..3);
    });
    let end = || client.offset_of("orders", PartitionIndex(1), Start::End).ok();
    assert_eq!(wait(end, Option::is_some).unwrap().get(), 1);
    write(&client, "later", 3..4);
    wait_until_claimed(&client);
    client.restore_whole_topic("later", "restored", None).unwrap();
    assert_eq!([read(&client, "later"), read(&client, "restored")], [[0, 1, 2, 3]; 2]);
    wait(|| problems(&client), String::is_empty);
    node.stop().unwrap();
}

#[test]
fn the_backup_after_a_claim_is_repaired_where_only_disowned_objects_had_its_records() {
    let directory = directory();
    let [tier, data, snapshot] = ["tier", "data", "snapshot"].map(|name| directory.path().join(name));
    let (node, client, _) = three_backups(data.clone(), quiet(&tier));
    let first = objects(&tier, &client, "orders");
    node.stop().unwrap();
    copy_disk(&data, &snapshot);
    let (node, client) = start(data, quiet(&tier));
    client.back_up_fully().unwrap();
    node.stop().unwrap();
    first.into_iter().for_each(|path| fs::remove_file(path).unwrap());
    let (node, client) = start_adopting(directory.path());
    wait(|| client.list_backups().unwrap().len(), |&count| count > 3);
    // Unlike the cluster's own verification, this starts no repair.
    wait(|| run(None, &format!("backup verify --from file://{}", tier.display())), |verified| verified.0);
    node.stop().unwrap();
}

/// Returns a standby to a snapshot from before its promotion, after which it had the records up to `end`.
fn return_to_before_promotion(end: i64) {
    let (directory, port) = (directory(), LoopbackPorts::reserve(1).unwrap());
    let [tier, data, snapshot, east] =
        ["tier", "data", "snapshot", "east"].map(|name| directory.path().join(name));
    let (primary, source) = mirror::start(&east, &port);
    create(&source, "orders", "retention.ms=-1");
    write(&source, "orders", 0..2);
    let (node, client) = start(data.clone(), quiet(&tier));
    mirror::create_mirror(&client, &primary);
    mirror::wait_until_equal(&client, &source, "orders");
    client.back_up().unwrap();
    node.stop().unwrap();
    copy_disk(&data, &snapshot);
    let (node, client) = start(data, quiet(&tier));
    mirror::promote(&client, true);
    write(&client, "orders", 2..end);
    client.back_up().unwrap();
    node.stop().unwrap();
    // The promotion has made the source read-only.
    assert!(run(Some(primary.native()), "topic alter orders --set read.only=false").0);
    write(&source, "orders", 2..6);
    delete_records(&primary, 5);

    let (node, client) = start_adopting(directory.path());
    wait_until_claimed(&client);
    assert_eq!(read(&client, "orders"), Vec::from_iter(0..end));
    node.stop().unwrap();
    primary.stop().unwrap();
}

#[test]
fn a_mirror_that_had_been_promoted_deletes_no_adopted_records() {
    return_to_before_promotion(4);
}

#[test]
fn a_mirror_that_had_been_promoted_changes_no_partition_that_is_not_behind() {
    return_to_before_promotion(2);
}

#[test]
fn outdated_limits_delete_nothing() {
    let directory = directory();
    let [tier, data, snapshot] = ["tier", "data", "snapshot"].map(|name| directory.path().join(name));
    let (node, client) = start(data.clone(), quiet(&tier));
    create(&client, "orders", "retention.ms=-1 retention.bytes=1 segment.bytes=1048576");
    client.back_up().unwrap();
    node.stop().unwrap();
    copy_disk(&data, &snapshot);
    let (node, client) = start(data, quiet(&tier));
    assert!(run(Some(node.native()), "topic alter orders --set retention.bytes=-1").0);
    write(&client, "orders", 0..40);
    client.back_up().unwrap();
    node.stop().unwrap();

    // Each start flushes the records to segments, where retention finds them.
    for end in 41..43 {
        let (node, client) = start_adopting(directory.path());
        write(&client, "orders", end - 1..end);
        wait_until_claimed(&client);
        assert_eq!(read(&client, "orders"), Vec::from_iter(0..end));
        node.stop().unwrap();
    }
}

#[test]
fn adopted_records_come_with_the_later_acls_and_settings() {
    let directory = directory();
    let show = |node: &Beside| {
        ["acl list", "topic describe orders"].map(|line| run(Some(node.native()), line).1.to_string())
    };
    let (node, client) = return_to_snapshot(directory.path(), "retention.bytes=777777777", |node, _| {
        assert!(run(Some(node.native()), "acl deny --user eve --operation read --topic orders").0);
        assert!(run(Some(node.native()), "topic alter orders --set retention.bytes=888888888").0);
    });
    wait(|| client.offset_of("orders", PartitionIndex(0), Start::End), Result::is_ok).unwrap();
    let [acls, topic] = show(&node);
    assert!(acls.contains("eve") && topic.contains("888888888"), "{acls} {topic}");
    node.stop().unwrap();
}

/// Returns to a snapshot of a cluster with ACLs, after which `orders` got a denial, records and a backup. Returns that backup's time.
fn deny_after_snapshot(directory: &Path) -> TimestampMs {
    let [tier, data, snapshot] = ["tier", "data", "snapshot"].map(|name| directory.join(name));
    let mut at = TimestampMs(0);
    for (verb, offsets) in [("allow", 0..2), ("deny", 2..4)] {
        let (node, client) = start(data.clone(), quiet(&tier));
        if offsets.start == 0 {
            create(&client, "orders", "retention.ms=-1");
        }
        assert!(
            run(Some(node.native()), &format!("acl {verb} --user eve --operation read --topic orders")).0
        );
        write(&client, "orders", offsets);
        client.back_up().unwrap();
        at = client.list_backups().unwrap().into_iter().max().unwrap();
        node.stop().unwrap();
        if !snapshot.exists() {
            copy_disk(&data, &snapshot);
        }
    }
    at
}

fn is_closed(client: &Client, topic: &str) -> bool {
    client.describe_topic(topic).unwrap().configs.iter().any(|entry| entry.key == "acl.closed")
}

#[test]
fn a_damaged_backup_is_not_adopted() {
    let directory = directory();
    deny_after_snapshot(directory.path());
    let last = files(&directory.path().join("tier/cuts")).into_iter().max().unwrap();
    fs::write(last, "damaged").unwrap();
    let (node, client) = start_adopting(directory.path());
    wait(|| problems(&client), |it| it.contains("cannot adopt") && it.contains("serve --restore"));
    assert_refused(node.native(), "topic describe orders");
    node.stop().unwrap();
}

#[test]
fn the_snapshot_of_a_running_node_gets_the_later_acls_with_the_records() {
    let bucket = directory();
    let flags = format!("--tier file://{}", bucket.path().display());
    let mut node = copies::start(&flags);
    wait(|| node.run_as("root", "backup now"), Result::is_ok).unwrap();
    let [data, snapshot] = ["data", "snapshot"].map(|name| node.files.path().join(name));
    node.signal(Signal::STOP);
    // A file operation that was in flight may still remove a file.
    let copy = || Command::new("cp").arg("-aT").args([&data, &snapshot]).status().unwrap().success();
    wait(copy, |&is_copied| is_copied);
    node.signal(Signal::CONT);
    node.run("acl deny --user cy --operation read --topic payroll");
    node.produce("payroll", "later");
    node.run("backup now");
    node.signal(Signal::STOP);
    fs::rename(&data, node.files.path().join("lost")).unwrap();
    fs::rename(&snapshot, &data).unwrap();
    node.restart_unready("true", &flags);
    for user in ["cy", "root"] {
        wait(
            || node.run_as(user, "topic describe payroll --timeout 1").unwrap_err(),
            |it| it.contains(BEHIND),
        );
    }
    assert!(node.run_as("cy", "tier claim").unwrap_err().contains("not permitted"));
    assert!(node.run_as("root", "tier status").unwrap().contains(BEHIND));
    node.restart(&format!("{flags} --adopt-later-records"));
    wait(
        || node.run_as("root", "topic consume payroll -e"),
        |read| read.as_ref().is_ok_and(|it| it.contains("later")),
    )
    .unwrap();
    assert_eq!(copies::readers(&node, "payroll"), [""; 0]);
}

#[test]
fn a_topic_that_is_restored_from_an_abandoned_history_with_other_acls_is_closed() {
    let directory = directory();
    let at = deny_after_snapshot(directory.path());
    let (node, client) = start(directory.path().join("snapshot"), quiet(&directory.path().join("tier")));
    wait(|| client.claim_tier(), Result::is_ok).unwrap();
    client.restore_whole_topic("orders", "restored", Some(at)).unwrap();
    assert!(is_closed(&client, "restored"));
    assert!(run(Some(node.native()), "acl deny --user bob --operation read --topic orders").0);
    let before_snapshot = client.list_backups().unwrap().into_iter().min();
    client.restore_whole_topic("orders", "earlier", before_snapshot).unwrap();
    assert!(!is_closed(&client, "earlier"), "this history is the cluster's own");
    node.stop().unwrap();
}

/// Returns all nodes of a cluster to snapshots, after which `orders` got a denial, records and a backup, but the prefix no new token.
fn return_cluster_to_before_denial(directory: &Path, nodes: &str, damages_backup: bool) -> Cluster {
    let tier = directory.join("tier");
    let mut cluster = resumes::start(&tier);
    resumes::create(&cluster, "orders", nodes, TIERED);
    let snapshot = |node: usize| directory.join(node.to_string());
    for (verb, offsets) in [("allow", 0..2), ("deny", 2..4)] {
        let acl = format!("acl {verb} --user eve --operation read --topic orders");
        assert!(run(Some(cluster.native(0)), &acl).0);
        write(&cluster.client(0), "orders", offsets);
        cluster.client(0).back_up().unwrap();
        for node in (0..3).filter(|&node| !snapshot(node).exists()) {
            // The node is running, so the copy counts only if nothing has changed meanwhile.
            let script = r#"rm -rf "$1" && cp -a "$0" "$1" && diff -rq "$0" "$1""#;
            let copy = || {
                Command::new("sh")
                    .args(["-c", script])
                    .arg(cluster.directory(node))
                    .arg(snapshot(node))
                    .output()
            };
            wait(|| copy().unwrap(), |output| output.status.success());
        }
    }
    (0..3).for_each(|node| cluster.stop_node(node));
    for node in 0..3 {
        fs::remove_dir_all(cluster.directory(node)).unwrap();
        copy_disk(&snapshot(node), cluster.directory(node));
    }
    if damages_backup {
        fs::write(files(&tier.join("cuts")).into_iter().max().unwrap(), "damaged").unwrap();
    }
    (0..3).for_each(|node| cluster.start_node(node));
    cluster
}

#[test]
fn records_that_a_cluster_gets_back_without_their_acls_are_closed() {
    let directory = directory();
    let cluster = return_cluster_to_before_denial(directory.path(), "3", true);
    let end = || cluster.client(0).offset_of("orders", PartitionIndex(0), Start::End).ok();
    wait(end, |end| end.is_some_and(|end| end.get() == 4));
    assert!(is_closed(&cluster.client(0), "orders"));
}

#[test]
fn a_history_that_is_abandoned_without_a_new_token_closes_restored_topics_too() {
    let directory = directory();
    let cluster = return_cluster_to_before_denial(directory.path(), "1:2:3", false);
    let client = cluster.client(0);
    wait(|| closure(&client), |it| it.starts_with(BEHIND));
    let listed = run(Some(cluster.native(0)), "backup list").1;
    let at = listed["backups"]
        .as_array()
        .unwrap()
        .iter()
        .filter_map(|it| it["at_ms"].as_i64())
        .max()
        .map(TimestampMs);
    wait(|| client.claim_tier(), Result::is_ok).unwrap();
    wait(|| closure(&client), String::is_empty);
    client.restore_whole_topic("orders", "restored", at).unwrap();
    assert!(is_closed(&client, "restored"));
}

#[test]
fn a_snapshot_from_before_the_first_claim_gets_the_later_records() {
    let (directory, port) = (directory(), LoopbackPorts::reserve(1).unwrap());
    let [tier, data, snapshot] = ["tier", "data", "snapshot"].map(|name| directory.path().join(name));
    let (node, client) = mirror::start(&data, &port);
    create(&client, "orders", "retention.ms=-1");
    write(&client, "orders", 0..2);
    node.stop().unwrap();
    copy_disk(&data, &snapshot);
    let (node, client) = start(data, quiet(&tier));
    write(&client, "orders", 2..4);
    client.back_up().unwrap();
    node.stop().unwrap();
    let (node, client) = start_adopting(directory.path());
    write(&client, "orders", 4..5);
    assert_eq!(read(&client, "orders"), Vec::from_iter(0..5));
    node.stop().unwrap();
}

#[test]
fn a_snapshot_without_its_store_opens_only_by_force_and_reports_the_offsets_that_it_reuses() {
    let directory = directory();
    let [tier, data, snapshot, aside] =
        ["tier", "data", "snapshot", "aside"].map(|name| directory.path().join(name));
    let (node, client) = start(data.clone(), quiet(&tier));
    create(&client, "orders", "retention.ms=-1");
    write(&client, "orders", 0..2);
    client.back_up().unwrap();
    node.stop().unwrap();
    copy_disk(&data, &snapshot);
    let (node, client) = start(data, quiet(&tier));
    write(&client, "orders", 2..4);
    client.back_up().unwrap();
    node.stop().unwrap();

    // A file in place of the prefix makes every request fail.
    move_prefix(&tier, &aside);
    fs::write(tier.join("owners"), "").unwrap();
    let (node, client) = start(snapshot, quiet(&tier));
    assert!(closure(&client).contains("tier claim --force"), "{}", closure(&client));
    assert_refused(node.native(), "topic create other");
    assert!(!run(Some(node.native()), "tier claim").0);
    assert!(run(Some(node.native()), "tier claim --force").0);
    write(&client, "orders", 2..7);
    fs::remove_file(tier.join("owners")).unwrap();
    move_prefix(&aside, &tier);
    wait(|| client.list_gaps(Some("orders")).unwrap().len(), |&count| count == 1);
    node.stop().unwrap();
    let (node, client) = start_adopting(directory.path());
    wait(|| closure(&client), |it| it.contains("a history of its own") && it.contains("serve --restore"));
    client.claim_tier().unwrap();
    assert_eq!(read(&client, "orders"), Vec::from_iter(0..7));
    node.stop().unwrap();
}

#[test]
fn a_forced_claim_hands_out_no_producer_id_of_the_later_history() {
    let directory = directory();
    let [tier, data, snapshot, aside] =
        ["tier", "data", "snapshot", "aside"].map(|name| directory.path().join(name));
    let producer_id = |node: &Beside| {
        let request = || {
            let response = kafka_request(node, 1, &InitProducerIdRequest::default());
            InitProducerIdResponse::decode(&response, 1).unwrap().1.producer_id
        };
        wait(request, |&id| id >= 0)
    };
    let (node, client) = start(data.clone(), quiet(&tier));
    create(&client, "orders", "retention.ms=-1");
    client.back_up().unwrap();
    node.stop().unwrap();
    copy_disk(&data, &snapshot);
    let (node, _) = start(data, quiet(&tier));
    let lost = producer_id(&node);
    node.stop().unwrap();

    move_prefix(&tier, &aside);
    fs::write(tier.join("owners"), "").unwrap();
    let (node, client) = start(snapshot, quiet(&tier));
    client.force_tier_claim().unwrap();
    assert!(producer_id(&node) > lost);
    node.stop().unwrap();
}

#[test]
fn readers_and_writers_are_told_why_a_node_without_its_store_is_closed() {
    let bucket = directory();
    let [tier, aside] = ["tier", "aside"].map(|name| bucket.path().join(name));
    let flags = format!("--tier file://{}", tier.display());
    let mut node = copies::start(&flags);
    wait(|| node.run_as("root", "backup now"), Result::is_ok).unwrap();
    node.signal(Signal::KILL);
    move_prefix(&tier, &aside);
    fs::write(tier.join("owners"), "").unwrap();
    node.restart_unready("true", &flags);
    wait(|| node.run_as("root", "tier status"), |it| it.as_ref().is_ok_and(|it| it.contains(CLOSED)))
        .unwrap();
    // This user may not describe the cluster.
    for line in
        ["consume payroll", "consume payroll --group g", "consume payroll --queue q", "produce payroll"]
    {
        let error = node.run_as("ann", &format!("topic {line} --timeout 1")).unwrap_err();
        assert!(error.contains(CLOSED) && error.contains("ringmain tier claim --force"), "{line}: {error}");
    }
}

#[test]
fn two_histories_are_never_merged() {
    let directory = directory();
    let (node, client) = return_to_snapshot(directory.path(), "retention.ms=-1", |_, _| {});
    write(&client, "orders", 4..6);
    wait_until_claimed(&client);
    assert_eq!(client.list_gaps(None).unwrap(), []);
    node.stop().unwrap();

    let settings = Settings { adopts_later_records: true, ..quiet(&directory.path().join("tier")) };
    let (node, client) = start(directory.path().join("data"), settings);
    wait(|| closure(&client), |it| it.contains("a history of its own"));
    client.claim_tier().unwrap();
    write(&client, "orders", 6..7);
    assert_eq!(read(&client, "orders"), [0, 1, 2, 3, 6]);
    let gaps = client.list_gaps(None).unwrap();
    assert_eq!(Vec::from_iter(gaps.iter().map(|gap| gap.offsets.end.get())), [6]);
    node.stop().unwrap();
}

/// Returns why a node is closed, or nothing.
pub(super) fn closure(client: &Client) -> String {
    client.describe_cluster().unwrap().problems.into_iter().filter(|it| it.starts_with(CLOSED)).collect()
}

fn assert_refused(broker: SocketAddr, line: &str) {
    let (is_done, _, error) = run(Some(broker), &format!("{line} --timeout 1"));
    assert!(!is_done && error.contains(CLOSED), "{line}: {error}");
}

#[test]
fn a_node_that_is_behind_serves_nobody_until_its_operator_has_chosen() {
    let directory = directory();
    deny_after_snapshot(directory.path());
    let start = || start(directory.path().join("snapshot"), quiet(&directory.path().join("tier")));
    let (node, client) = start();
    for line in [
        "topic describe orders",
        "topic consume orders -e",
        "topic create other",
        "topic delete orders",
        "acl allow --user bob --operation read --topic orders",
        "group list",
        "backup now",
    ] {
        assert_refused(node.native(), line);
    }
    let (is_healthy, health, _) = run(Some(node.native()), "cluster health");
    assert!(!is_healthy && health.to_string().contains("--adopt-later-records"), "{health}");
    assert!(!run(Some(node.native()), "cluster health --ready").0);
    client.claim_tier().unwrap();
    write(&client, "orders", 4..5);
    node.stop().unwrap();

    let (node, client) = start();
    assert_eq!(read(&client, "orders"), [0, 1, 4]);
    assert!(!run(Some(node.native()), "acl list").1.to_string().contains(r#""allowed":false"#));
    node.stop().unwrap();
}

#[test]
fn a_cluster_on_snapshots_gets_the_later_records_of_its_replicated_partitions() {
    let directory = directory();
    let mut cluster = return_cluster_to_before_denial(directory.path(), "1:2:3", false);
    (0..3).for_each(|node| drop(wait(|| closure(&cluster.client(node)), |it| it.starts_with(BEHIND))));
    resumes::restart_adopting(&mut cluster);
    write(&cluster.client(0), "orders", 4..5);
    assert_eq!(read(&cluster.client(1), "orders"), Vec::from_iter(0..5));
    assert!(run(Some(cluster.native(2)), "acl list").1.to_string().contains(r#""allowed":false"#));
    assert!(!is_closed(&cluster.client(0), "orders"));
}

#[test]
fn without_their_store_nodes_open_on_the_word_of_running_ones_and_otherwise_by_force() {
    let directory = directory();
    let [tier, aside] = ["tier", "aside"].map(|name| directory.path().join(name));
    let mut cluster = resumes::start(&tier);
    let topics = [("orders", "1:2:3"), ("sole", "3")];
    topics.iter().for_each(|(name, nodes)| resumes::create(&cluster, name, nodes, "retention.ms=-1"));
    cluster.client(0).back_up().unwrap();
    move_prefix(&tier, &aside);
    fs::write(tier.join("owners"), "").unwrap();
    for (node, offset) in (0..3).zip(0..) {
        cluster.stop_node(node);
        cluster.start_node(node);
        wait(|| closure(&cluster.client(node)), String::is_empty);
        topics.iter().for_each(|(name, _)| write(&cluster.client(node), name, offset..offset + 1));
    }

    cluster.stop_all();
    (0..3).for_each(|node| cluster.start_node(node));
    wait(|| cluster.client(1).tier_status().map_or(0, |nodes| nodes.len()), |&count| count == 3);
    (0..3).for_each(|node| assert_refused(cluster.native(node), "topic describe orders"));
    wait(|| cluster.client(1).force_tier_claim(), Result::is_ok).unwrap();
    for (name, _) in topics {
        write(&cluster.client(0), name, 3..4);
        assert_eq!(read(&cluster.client(2), name), [0, 1, 2, 3]);
    }
    fs::remove_file(tier.join("owners")).unwrap();
    move_prefix(&aside, &tier);
    wait_until_claimed(&cluster.client(0));
    assert_eq!(cluster.client(0).list_gaps(None).unwrap(), []);
}
