//! Tests node identity with copied data directories, new addresses, and a first node that has lost its disk.

use std::fs;
use std::path::Path;

use ringmain_client::{ProduceRecord, ProducerConfig};
use ringmain_server::boot::Claim;
use ringmain_server::boot::disk::DataDirectory;
use ringmain_server::serve::{ServeError, Setup};
use ringmain_tests::cluster::Cluster;
use ringmain_wire::ids::NodeId;

use super::backups::{quiet, three_backups};
use super::cluster::{create, read, wait};
use super::directory;
use super::restores::restoring;

/// Prepares hosts 0 to 2 for a cluster, and hosts 3 to 5 for copies of their directories.
fn six_hosts() -> Cluster {
    let mut hosts = Cluster::new(&[1, 2, 1, 2, 1, 2]);
    hosts.ids = [1, 2, 3, 1, 2, 3].map(NodeId).into();
    move_to_subnet(&mut hosts, 0);
    hosts
}

/// Gives host `n` the address `127.0.subnet.n+1`.
fn move_to_subnet(hosts: &mut Cluster, subnet: u8) {
    hosts.rpc.iter_mut().zip(1..).for_each(|(rpc, host)| rpc.set_ip([127, 0, subnet, host].into()));
}

/// Starts a healthy cluster that has grown from the first host by joining, with the record "first" in the topic "orders".
fn grown_cluster() -> Cluster {
    let mut hosts = six_hosts();
    hosts.start_as(0, hosts.with_peers(0, []));
    (1..3).for_each(|host| _ = hosts.start_as(host, hosts.joining(host, 0)));
    hosts.wait_until_healthy(0..3);
    create(&hosts.connect(0), "orders", 1, 3);
    write(&hosts, 0, "first");
    hosts.wait_until_healthy(0..3);
    hosts
}

/// Stops the cluster, and copies its directories to the spare hosts.
fn back_up(hosts: &mut Cluster) {
    (0..3).for_each(|host| hosts.stop_node(host));
    (0..3).for_each(|host| copy(hosts.directory(host), hosts.directory(host + 3)));
}

fn write(hosts: &Cluster, host: usize, value: &str) {
    let producer = hosts.connect(host).producer(ProducerConfig::default());
    producer.send("orders", &ProduceRecord::new(value)).unwrap().wait().unwrap();
}

fn values(hosts: &Cluster, host: usize, count: usize) -> Vec<String> {
    read(&hosts.connect(host), "orders", 0, count).into_iter().map(|(_, value)| value).collect()
}

/// Waits until `count` problems of a host contain `text`.
fn wait_for_problems(hosts: &Cluster, host: usize, text: &str, count: usize) {
    let client = hosts.connect(host);
    let is_reported =
        |problems: &Vec<String>| problems.iter().filter(|it| it.contains(text)).count() >= count;
    wait(|| client.describe_cluster().unwrap().problems, is_reported);
}

/// Starts a host alone, as node 1, and returns the error with which it ends.
fn run_until_refused(hosts: &mut Cluster, host: usize) -> ServeError {
    let id = std::mem::replace(&mut hosts.ids[host], NodeId(1));
    let setup = hosts.with_peers(host, []);
    hosts.ids[host] = id;
    let ended = setup.start().and_then(|alone| {
        wait(|| alone.has_ended(), |has_ended| *has_ended);
        alone.stop()
    });
    ended.unwrap_err()
}

fn copy(from: &Path, to: &Path) {
    fs::create_dir_all(to).unwrap();
    for entry in fs::read_dir(from).unwrap().map(Result::unwrap) {
        let target = to.join(entry.file_name());
        if entry.file_type().unwrap().is_dir() {
            copy(&entry.path(), &target);
        } else {
            fs::copy(entry.path(), target).unwrap();
        }
    }
}

#[test]
fn a_copy_of_a_running_node_is_refused_and_stays_out_while_the_original_restarts() {
    let mut hosts = grown_cluster();
    back_up(&mut hosts);
    (0..3).for_each(|host| _ = hosts.start_as(host, hosts.with_peers(host, [])));
    write(&hosts, 0, "second");
    hosts.wait_until_healthy(0..3);
    // The copy's first start has the generation of the original, and its second one a higher one.
    for _ in 0..2 {
        hosts.running[4] = None;
        hosts.start_as(4, hosts.with_peers(4, []));
        wait_for_problems(&hosts, 4, "a second instance was started on a copy of its data directory", 2);
        // A node that stalls is briefly a problem. The copy keeps running, and must not be one.
        let client = hosts.connect(0);
        wait(|| client.describe_cluster().unwrap().problems, Vec::is_empty);
    }
    for host in [1, 0] {
        hosts.stop_node(host);
        write(&hosts, 2, "during a restart");
        hosts.start_as(host, hosts.with_peers(host, []));
        hosts.wait_until_healthy(0..3);
    }
    assert_eq!(values(&hosts, 1, 4), ["first", "second", "during a restart", "during a restart"]);
}

#[test]
fn a_copy_that_was_started_more_often_than_its_original_is_recognized_as_older() {
    let mut hosts = grown_cluster();
    back_up(&mut hosts);
    (0..3).for_each(|host| _ = hosts.start_as(host, hosts.with_peers(host, [])));
    write(&hosts, 0, "missing from the copy");
    hosts.wait_until_healthy(0..3);
    for _ in 0..3 {
        hosts.start_as(4, hosts.with_peers(4, []));
        wait_for_problems(&hosts, 4, "a second instance was started on a copy of its data directory", 2);
        hosts.stop_node(4);
    }
    hosts.stop_node(1);
    hosts.start_as(4, hosts.with_peers(4, []));
    wait_for_problems(&hosts, 4, "the data directory of this node is an older copy", 1);
    assert_eq!(values(&hosts, 0, 2), ["first", "missing from the copy"]);
}

#[test]
fn a_backup_runs_beside_its_cluster_even_if_a_node_of_that_is_down() {
    let mut hosts = grown_cluster();
    back_up(&mut hosts);
    (0..3).for_each(|host| _ = hosts.start_as(host, hosts.with_peers(host, [])));
    write(&hosts, 0, "original");
    hosts.wait_until_healthy(0..3);
    hosts.stop_node(0);

    for host in 3..6 {
        hosts.start_as(host, hosts.with_peers(host, 3..6));
    }
    write(&hosts, 3, "drill");
    hosts.wait_until_healthy(3..6);

    hosts.start_as(0, hosts.with_peers(0, []));
    hosts.wait_until_healthy(0..3);
    assert_eq!([0, 3].map(|host| values(&hosts, host, 2)), [["first", "original"], ["first", "drill"]]);
}

#[test]
fn nodes_find_each_other_through_one_seed_after_all_addresses_have_changed() {
    let mut hosts = grown_cluster();
    (0..3).for_each(|host| hosts.stop_node(host));
    move_to_subnet(&mut hosts, 1);
    (1..3).for_each(|host| _ = hosts.start_as(host, hosts.joining(host, 0)));
    // The seed is remembered, although it was not reached.
    (1..3).for_each(|host| hosts.stop_node(host));
    (0..3).rev().for_each(|host| _ = hosts.start_as(host, hosts.with_peers(host, [])));
    hosts.wait_until_healthy(0..3);
    write(&hosts, 2, "second");
    assert_eq!(values(&hosts, 1, 2), ["first", "second"]);
}

#[test]
fn a_node_is_known_by_its_name_once_another_has_reached_it_there() {
    let mut hosts = six_hosts();
    let mut setup = hosts.with_peers(0, []);
    setup.cluster.as_mut().unwrap().rpc_name = Some("localhost".to_owned());
    hosts.start_as(0, setup);
    hosts.start_as(1, hosts.joining(1, 0));
    hosts.start_as(2, hosts.joining(2, 0));
    let named = format!("localhost:{}", hosts.rpc[0].port());
    // After a restart a node begins with the addresses in the metadata.
    let dialled_after_restart = || {
        hosts.stop_node(2);
        hosts.start_as(2, hosts.with_peers(2, []));
        hosts.wait_until_healthy(2..3);
        hosts.connect(2).describe_cluster().unwrap().nodes.remove(0).address
    };
    wait(dialled_after_restart, |address| *address == named);
}

#[test]
fn a_first_node_that_has_lost_its_disk_stays_refused_until_it_is_detached_or_joins() {
    let mut hosts = grown_cluster();
    (0..3).for_each(|host| hosts.stop_node(host));
    hosts.directories[0] = directory();
    // No member is running to claim its first start.
    hosts.start_as(0, hosts.with_peers(0, []));
    hosts.stop_node(0);
    (1..3).for_each(|host| _ = hosts.start_as(host, hosts.with_peers(host, [])));
    let error = run_until_refused(&mut hosts, 0);
    let text = error.to_string();
    assert_eq!(error.exit_code(), 1);
    assert!(text.starts_with("the data directory was empty or restored, but this is node 1 of"), "{text}");
    assert!(text.contains("to rejoin without those records"), "{text}");
    let remedy =
        |host| format!("move the directory away and start with --join {} --node-id 1", hosts.rpc[host]);
    let seed = (1..3).find(|&host| text.ends_with(&remedy(host))).expect(&text);

    // The refusal needs neither a running member nor a peer port.
    for setup in [hosts.with_peers(0, []), hosts.alone(0)] {
        assert_eq!(setup.start().map(drop).unwrap_err().to_string(), text);
    }

    let path = hosts.directories[0].path().display().to_string();
    assert!(text.contains(&format!("`ringmain cluster detach --data-dir {path}`")), "{text}");
    assert_eq!(Claim::mark_detached(&mut DataDirectory::lock(Path::new(&path)).unwrap()), Ok(true));
    hosts.start_as(0, hosts.with_peers(0, []));
    wait_for_problems(&hosts, 0, "node 1 runs alone", 1);
    create(&hosts.connect(0), "apart", 1, 1);
    hosts.stop_node(0);

    // A refused directory without topics can join as it is.
    hosts.directories[0] = directory();
    run_until_refused(&mut hosts, 0);
    hosts.start_as(0, hosts.joining(0, seed));
    hosts.wait_until_healthy(0..3);
    assert_eq!(values(&hosts, 0, 1), ["first"]);
}

#[test]
fn a_joined_node_that_has_lost_its_disk_and_its_flags_is_refused() {
    let mut hosts = grown_cluster();
    hosts.stop_node(1);
    hosts.directories[1] = directory();
    let text = run_until_refused(&mut hosts, 1).to_string();
    assert!(text.contains("this is node 2 of a cluster") && text.ends_with("--node-id 2"), "{text}");
}

#[test]
fn a_first_node_that_has_lost_its_disk_and_its_address_is_refused() {
    let mut hosts = grown_cluster();
    (0..3).for_each(|host| hosts.stop_node(host));
    move_to_subnet(&mut hosts, 1);
    hosts.directories[0] = directory();
    (1..3).for_each(|host| _ = hosts.start_as(host, hosts.joining(host, 0)));
    let text = run_until_refused(&mut hosts, 0).to_string();
    assert!(text.contains("this is node 1 of a cluster"), "{text}");
}

#[test]
fn a_cluster_does_not_stop_a_single_node_that_has_been_in_use() {
    let mut hosts = grown_cluster();
    hosts.stop_node(0);
    hosts.directories[0] = directory();
    hosts.start_as(0, hosts.alone(0));
    create(&hosts.connect(0), "apart", 1, 1);
    hosts.stop_node(0);
    hosts.start_as(0, hosts.with_peers(0, []));
    wait_for_problems(&hosts, 0, "node 1 runs alone", 1);
    create(&hosts.connect(0), "still-apart", 1, 1);
    let mut counters = hosts.connect(0).stats().unwrap().shards.into_iter().flat_map(|shard| shard.counters);
    assert!(counters.any(|counter| counter.name == "rollout_waits_for_node_1"));

    // The report ends with the conflict.
    (1..3).for_each(|host| hosts.stop_node(host));
    let client = hosts.connect(0);
    wait(|| client.describe_cluster().unwrap().problems, Vec::is_empty);
}

/// Has the first two hosts found another cluster on new disks, and then starts the third on its old one.
fn found_again(mut hosts: Cluster, adjust: impl Fn(Setup) -> Setup) -> Cluster {
    (0..3).for_each(|host| hosts.stop_node(host));
    (0..2).for_each(|host| hosts.directories[host] = directory());
    // One shard, so that none keeps the directory locked in this process.
    hosts.shards[1] = 1;
    // A start ends only with its restore, which needs both.
    hosts.start_together([0, 1].map(|host| adjust(hosts.with_peers(host, [1 - host]))));
    (0..2).for_each(|host| hosts.wait_for(host));
    hosts.start_as(2, hosts.with_peers(2, []));
    hosts
}

#[test]
fn nodes_that_have_founded_another_cluster_on_new_disks_stop_when_a_member_finds_them() {
    let mut hosts = found_again(grown_cluster(), |setup| setup);
    for host in 0..2 {
        let node = hosts.running[host].take().unwrap();
        wait(|| node.has_ended(), |has_ended| *has_ended);
        let text = node.stop().unwrap_err().to_string();
        assert!(text.ends_with(&format!("--join {} --node-id {}", hosts.rpc[2], host + 1)), "{text}");
        assert_eq!(hosts.with_peers(host, [1 - host]).start().map(drop).unwrap_err().to_string(), text);
    }
}

/// Returns a cluster whose first node has made a backup in `tier` while it ran alone.
fn backed_up(tier: &Path) -> Cluster {
    let mut hosts = six_hosts();
    hosts.start_as(0, Setup { tier: Some(quiet(tier)), ..hosts.with_peers(0, []) });
    create(&hosts.connect(0), "orders", 1, 1);
    wait(|| hosts.connect(0).back_up(), Result::is_ok).unwrap();
    (1..3).for_each(|host| {
        _ = hosts.start_as(host, Setup { tier: Some(quiet(tier)), ..hosts.joining(host, 0) });
    });
    hosts.wait_until_healthy(0..3);
    hosts
}

#[test]
fn a_member_of_the_lost_cluster_does_not_stop_a_restored_one() {
    let tier = directory();
    let mut hosts =
        found_again(backed_up(tier.path()), |setup| Setup { tier: Some(restoring(tier.path())), ..setup });
    (0..2).for_each(|host| wait_for_problems(&hosts, host, "is in another cluster", 1));
    (0..2).for_each(|host| hosts.stop_node(host));

    hosts.directories[0] = directory();
    hosts.start_as(0, Setup { tier: Some(restoring(tier.path())), ..hosts.with_peers(0, []) });
    wait_for_problems(&hosts, 0, "runs alone", 1);
    write(&hosts, 0, "later");
    hosts.stop_node(0);
}

#[test]
fn a_node_without_a_vote_that_still_hears_the_former_controller_does_not_stop_a_restored_one() {
    let tier = directory();
    let mut hosts = backed_up(tier.path());
    hosts.ids[3] = NodeId(4);
    hosts.start_as(3, Setup { tier: Some(quiet(tier.path())), ..hosts.joining(3, 0) });
    hosts.wait_until_healthy(0..4);
    let controller = hosts.connect(3).describe_cluster().unwrap().controller;
    let lost = Vec::from_iter((0..3).filter(|&host| hosts.ids[host] != controller));
    lost.iter().for_each(|&host| hosts.stop_node(host));
    wait(
        || hosts.connect(3).describe_cluster().unwrap().problems,
        |it| it.iter().any(|it| it.contains("has not confirmed")),
    );

    hosts.directories[lost[0]] = directory();
    hosts.start_as(lost[0], Setup { tier: Some(restoring(tier.path())), ..hosts.with_peers(lost[0], []) });
    wait_for_problems(&hosts, lost[0], "runs alone", 1);
    write(&hosts, lost[0], "later");
    hosts.stop_node(lost[0]);
}

#[test]
fn a_member_that_restores_a_backup_stops_if_its_cluster_still_has_a_controller() {
    let tier = directory();
    let mut hosts = backed_up(tier.path());
    hosts.stop_node(0);
    hosts.directories[0] = directory();
    let start = || Setup { tier: Some(restoring(tier.path())), ..hosts.with_peers(0, []) }.start();
    let ended = start().and_then(|alone| {
        wait(|| alone.has_ended(), |has_ended| *has_ended);
        alone.stop()
    });
    let text = ended.unwrap_err().to_string();
    assert!(text.contains("--join") && text.ends_with("--node-id 1"), "{text}");
    assert_eq!(start().map(drop).unwrap_err().to_string(), text);
}

/// Has the first host restore `backup` on a new disk while its cluster is down, and restart. Expects it to stop when the others return,
/// and to serve once it is detached.
fn check_stopped_after_restart(mut hosts: Cluster, backup: &Path, keeps_flag: bool, tier: Option<&Path>) {
    (0..3).for_each(|host| hosts.stop_node(host));
    hosts.directories[0] = directory();
    hosts.start_as(0, Setup { tier: Some(restoring(backup)), ..hosts.with_peers(0, []) });
    create(&hosts.connect(0), "apart", 1, 1);
    hosts.stop_node(0);
    let restart = |hosts: &mut Cluster| {
        let setup = hosts.with_peers(0, []);
        hosts.start_as(0, if keeps_flag { Setup { tier: Some(restoring(backup)), ..setup } } else { setup });
    };
    restart(&mut hosts);

    for host in 1..3 {
        hosts.start_as(host, Setup { tier: tier.map(quiet), ..hosts.with_peers(host, []) });
    }
    let alone = hosts.running[0].take().unwrap();
    wait(|| alone.has_ended(), |has_ended| *has_ended);
    let text = alone.stop().unwrap_err().to_string();
    assert!(text.contains("cluster detach") && text.ends_with("--node-id 1"), "{text}");

    assert_eq!(
        Claim::mark_detached(&mut DataDirectory::lock(hosts.directories[0].path()).unwrap()),
        Ok(true)
    );
    restart(&mut hosts);
    wait_for_problems(&hosts, 0, "runs alone", 1);
    let producer = hosts.connect(0).producer(ProducerConfig::default());
    producer.send("apart", &ProduceRecord::new("detached")).unwrap().wait().unwrap();
    hosts.stop_node(0);
}

#[test]
fn a_restored_single_node_stops_even_after_a_restart_when_the_cluster_of_its_backup_returns() {
    let tier = directory();
    check_stopped_after_restart(backed_up(tier.path()), tier.path(), false, Some(tier.path()));
}

#[test]
fn a_member_with_a_leftover_restore_flag_stops_even_after_a_restart_when_its_cluster_returns() {
    let (data, tier) = (directory(), directory());
    three_backups(data.path().to_owned(), quiet(tier.path())).0.stop().unwrap();
    check_stopped_after_restart(grown_cluster(), tier.path(), true, None);
}

#[test]
fn nodes_on_new_disks_stop_if_they_have_restored_the_backup_of_an_earlier_cluster() {
    let (data, tier) = (directory(), directory());
    three_backups(data.path().to_owned(), quiet(tier.path())).0.stop().unwrap();
    let mut hosts =
        found_again(grown_cluster(), |setup| Setup { tier: Some(restoring(tier.path())), ..setup });
    for node in hosts.running.iter_mut().take(2).filter_map(Option::take) {
        wait(|| node.has_ended(), |has_ended| *has_ended);
        assert!(node.stop().unwrap_err().to_string().contains("--join"));
    }
}
