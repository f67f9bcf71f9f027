//! Tests node identity with copied data directories, new addresses, and a first node that has lost its disk.

use std::fs;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::Path;

use ringmain_client::blocking::Client;
use ringmain_client::{ProduceRecord, ProducerConfig};
use ringmain_peer::PeerAddress;
use ringmain_server::boot::Claim;
use ringmain_server::boot::disk::DataDirectory;
use ringmain_server::serve::{Beside, LoopbackPorts, ServeError, ServeOptions, Setup};
use ringmain_wire::ids::NodeId;
use ringmain_wire::native::cluster::NO_NODE;

use super::backups::{quiet, three_backups};
use super::cluster::{create, read, wait};
use super::restores::restoring;
use super::{client_of, directory};

/// Hosts 0 to 2 have a cluster that has grown from the first by joining. Hosts 3 to 5 are for copies of their directories.
struct Hosts {
    running: Vec<Option<Beside>>,
    directories: Vec<tempfile::TempDir>,
    ports: LoopbackPorts,
    /// Host `n` has the address `127.0.subnet.n+1`.
    subnet: u8,
}

impl Hosts {
    fn new() -> Self {
        let (running, directories) = (0..6).map(|_| (None, directory())).unzip();
        Self { running, directories, ports: LoopbackPorts::reserve(6).unwrap(), subnet: 0 }
    }

    /// Starts a healthy cluster with the record "first" in the topic "orders".
    fn with_cluster() -> Self {
        let mut hosts = Self::new();
        hosts.start(0, hosts.setup(0));
        (1..3).for_each(|host| hosts.start(host, hosts.joining(host, 0)));
        hosts.wait_until_healthy(0..3);
        create(&hosts.client(0), "orders", 1, 3);
        hosts.write(0, "first");
        hosts.wait_until_healthy(0..3);
        hosts
    }

    fn rpc(&self, host: usize) -> SocketAddr {
        let port = self.ports.addresses().nth(host).unwrap().port();
        SocketAddr::from((Ipv4Addr::new(127, 0, self.subnet, host as u8 + 1), port))
    }

    fn options(&self, host: usize) -> ServeOptions {
        let small = ServeOptions::small(self.directories[host].path().to_owned(), 1 + host as u16 % 2);
        ServeOptions { node: NodeId(host as u32 % 3 + 1), ..small }
    }

    /// Returns a setup with neither `--join` nor `--peers`.
    fn setup(&self, host: usize) -> Setup {
        Setup::new(self.options(host)).with_peers(self.rpc(host), Vec::new())
    }

    fn joining(&self, host: usize, seed: usize) -> Setup {
        self.setup(host).with_join(vec![(self.rpc(seed).ip().to_string(), self.rpc(seed).port())])
    }

    fn start(&mut self, host: usize, setup: Setup) {
        self.running[host] = Some(setup.start().unwrap());
    }

    fn stop(&mut self, host: usize) {
        self.running[host].take().unwrap().stop().unwrap();
    }

    /// Stops the cluster, and copies its directories to the spare hosts.
    fn back_up(&mut self) {
        (0..3).for_each(|host| self.stop(host));
        (0..3).for_each(|host| copy(self.directories[host].path(), self.directories[host + 3].path()));
    }

    fn client(&self, host: usize) -> Client {
        client_of(self.running[host].as_ref().unwrap())
    }

    fn write(&self, host: usize, value: &str) {
        let producer = self.client(host).producer(ProducerConfig::default());
        producer.send("orders", &ProduceRecord::new(value)).unwrap().wait().unwrap();
    }

    fn values(&self, host: usize, count: usize) -> Vec<String> {
        read(&self.client(host), "orders", 0, count).into_iter().map(|(_, value)| value).collect()
    }

    /// Waits until these hosts report no problem, all three nodes vote, and every replica is in sync.
    fn wait_until_healthy(&self, hosts: core::ops::Range<usize>) {
        for client in hosts.map(|host| self.client(host)) {
            wait(
                || client.describe_cluster().unwrap(),
                |it| it.problems.is_empty() && it.controller != NO_NODE,
            );
            super::cluster::wait_for_voters(&client, 3);
        }
    }

    /// Waits until `count` problems of a host contain `text`.
    fn wait_for_problems(&self, host: usize, text: &str, count: usize) {
        let client = self.client(host);
        let is_reported =
            |problems: &Vec<String>| problems.iter().filter(|it| it.contains(text)).count() >= count;
        wait(|| client.describe_cluster().unwrap().problems, is_reported);
    }

    /// Starts a host alone, as node 1, and returns the error with which it ends.
    fn run_until_refused(&self, host: usize) -> ServeError {
        let setup = Setup::new(ServeOptions { node: NodeId(1), ..self.options(host) });
        let ended = setup.with_peers(self.rpc(host), Vec::new()).start().and_then(|alone| {
            wait(|| alone.has_ended(), |has_ended| *has_ended);
            alone.stop()
        });
        ended.unwrap_err()
    }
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
    let mut hosts = Hosts::with_cluster();
    hosts.back_up();
    (0..3).for_each(|host| hosts.start(host, hosts.setup(host)));
    hosts.write(0, "second");
    hosts.wait_until_healthy(0..3);
    // The copy's first start has the generation of the original, and its second one a higher one.
    for _ in 0..2 {
        hosts.running[4] = None;
        hosts.start(4, hosts.setup(4));
        hosts.wait_for_problems(4, "a second instance was started on a copy of its data directory", 2);
        // A node that stalls is briefly a problem. The copy keeps running, and must not be one.
        let client = hosts.client(0);
        wait(|| client.describe_cluster().unwrap().problems, Vec::is_empty);
    }
    for host in [1, 0] {
        hosts.stop(host);
        hosts.write(2, "during a restart");
        hosts.start(host, hosts.setup(host));
        hosts.wait_until_healthy(0..3);
    }
    assert_eq!(hosts.values(1, 4), ["first", "second", "during a restart", "during a restart"]);
}

#[test]
fn a_copy_that_was_started_more_often_than_its_original_is_recognized_as_older() {
    let mut hosts = Hosts::with_cluster();
    hosts.back_up();
    (0..3).for_each(|host| hosts.start(host, hosts.setup(host)));
    hosts.write(0, "missing from the copy");
    hosts.wait_until_healthy(0..3);
    for _ in 0..3 {
        hosts.start(4, hosts.setup(4));
        hosts.wait_for_problems(4, "a second instance was started on a copy of its data directory", 2);
        hosts.stop(4);
    }
    hosts.stop(1);
    hosts.start(4, hosts.setup(4));
    hosts.wait_for_problems(4, "the data directory of this node is an older copy", 1);
    assert_eq!(hosts.values(0, 2), ["first", "missing from the copy"]);
}

#[test]
fn a_backup_runs_beside_its_cluster_even_if_a_node_of_that_is_down() {
    let mut hosts = Hosts::with_cluster();
    hosts.back_up();
    (0..3).for_each(|host| hosts.start(host, hosts.setup(host)));
    hosts.write(0, "original");
    hosts.wait_until_healthy(0..3);
    hosts.stop(0);

    let peer = |host: usize| {
        let (node, rpc) = (hosts.options(host).node, hosts.rpc(host));
        PeerAddress { node, host: rpc.ip().to_string(), port: rpc.port() }
    };
    let peers: Vec<_> = (3..6).map(peer).collect();
    for host in 3..6 {
        hosts.start(host, Setup::new(hosts.options(host)).with_peers(hosts.rpc(host), peers.clone()));
    }
    hosts.write(3, "drill");
    hosts.wait_until_healthy(3..6);

    hosts.start(0, hosts.setup(0));
    hosts.wait_until_healthy(0..3);
    assert_eq!([0, 3].map(|host| hosts.values(host, 2)), [["first", "original"], ["first", "drill"]]);
}

#[test]
fn nodes_find_each_other_through_one_seed_after_all_addresses_have_changed() {
    let mut hosts = Hosts::with_cluster();
    (0..3).for_each(|host| hosts.stop(host));
    hosts.subnet = 1;
    (1..3).for_each(|host| hosts.start(host, hosts.joining(host, 0)));
    // The seed is remembered, although it was not reached.
    (1..3).for_each(|host| hosts.stop(host));
    (0..3).rev().for_each(|host| hosts.start(host, hosts.setup(host)));
    hosts.wait_until_healthy(0..3);
    hosts.write(2, "second");
    assert_eq!(hosts.values(1, 2), ["first", "second"]);
}

#[test]
fn a_node_is_known_by_its_name_once_another_has_reached_it_there() {
    let mut hosts = Hosts::new();
    hosts.start(0, hosts.setup(0).with_rpc_name(Some("localhost".to_owned())));
    hosts.start(1, hosts.joining(1, 0));
    hosts.start(2, hosts.joining(2, 0));
    let named = format!("localhost:{}", hosts.rpc(0).port());
    // After a restart a node begins with the addresses in the metadata.
    let dialled_after_restart = || {
        hosts.stop(2);
        hosts.start(2, hosts.setup(2));
        hosts.wait_until_healthy(2..3);
        hosts.client(2).describe_cluster().unwrap().nodes.remove(0).address
    };
    wait(dialled_after_restart, |address| *address == named);
}

#[test]
fn a_first_node_that_has_lost_its_disk_stays_refused_until_it_is_detached_or_joins() {
    let mut hosts = Hosts::with_cluster();
    (0..3).for_each(|host| hosts.stop(host));
    hosts.directories[0] = directory();
    // No member is running to claim its first start.
    hosts.start(0, hosts.setup(0));
    hosts.stop(0);
    (1..3).for_each(|host| hosts.start(host, hosts.setup(host)));
    let error = hosts.run_until_refused(0);
    let text = error.to_string();
    assert_eq!(error.exit_code(), 1);
    assert!(text.starts_with("the data directory was empty or restored, but this is node 1 of"), "{text}");
    assert!(text.contains("to rejoin without those records"), "{text}");
    let remedy =
        |host| format!("move the directory away and start with --join {} --node-id 1", hosts.rpc(host));
    let seed = (1..3).find(|&host| text.ends_with(&remedy(host))).expect(&text);

    // The refusal needs neither a running member nor a peer port.
    for setup in [hosts.setup(0), Setup::new(hosts.options(0))] {
        assert_eq!(setup.start().map(drop).unwrap_err().to_string(), text);
    }

    let path = hosts.directories[0].path().display().to_string();
    assert!(text.contains(&format!("`ringmain cluster detach --data-dir {path}`")), "{text}");
    assert_eq!(Claim::mark_detached(&mut DataDirectory::lock(Path::new(&path)).unwrap()), Ok(true));
    hosts.start(0, hosts.setup(0));
    hosts.wait_for_problems(0, "node 1 runs alone", 1);
    create(&hosts.client(0), "apart", 1, 1);
    hosts.stop(0);

    // A refused directory without topics can join as it is.
    hosts.directories[0] = directory();
    hosts.run_until_refused(0);
    hosts.start(0, hosts.joining(0, seed));
    hosts.wait_until_healthy(0..3);
    assert_eq!(hosts.values(0, 1), ["first"]);
}

#[test]
fn a_joined_node_that_has_lost_its_disk_and_its_flags_is_refused() {
    let mut hosts = Hosts::with_cluster();
    hosts.stop(1);
    hosts.directories[1] = directory();
    let text = hosts.run_until_refused(1).to_string();
    assert!(text.contains("this is node 2 of a cluster") && text.ends_with("--node-id 2"), "{text}");
}

#[test]
fn a_first_node_that_has_lost_its_disk_and_its_address_is_refused() {
    let mut hosts = Hosts::with_cluster();
    (0..3).for_each(|host| hosts.stop(host));
    (hosts.subnet, hosts.directories[0]) = (1, directory());
    (1..3).for_each(|host| hosts.start(host, hosts.joining(host, 0)));
    let text = hosts.run_until_refused(0).to_string();
    assert!(text.contains("this is node 1 of a cluster"), "{text}");
}

#[test]
fn a_cluster_does_not_stop_a_single_node_that_has_been_in_use() {
    let mut hosts = Hosts::with_cluster();
    hosts.stop(0);
    hosts.directories[0] = directory();
    hosts.start(0, Setup::new(hosts.options(0)));
    create(&hosts.client(0), "apart", 1, 1);
    hosts.stop(0);
    hosts.start(0, hosts.setup(0));
    hosts.wait_for_problems(0, "node 1 runs alone", 1);
    create(&hosts.client(0), "still-apart", 1, 1);
    let mut counters = hosts.client(0).stats().unwrap().shards.into_iter().flat_map(|shard| shard.counters);
    assert!(counters.any(|counter| counter.name == "rollout_waits_for_node_1"));

    // The report ends with the conflict.
    (1..3).for_each(|host| hosts.stop(host));
    let client = hosts.client(0);
    wait(|| client.describe_cluster().unwrap().problems, Vec::is_empty);
}

/// Returns the setup of one of the first two hosts, with both in `--peers`.
fn founding(hosts: &Hosts, host: usize) -> Setup {
    let (node, other) = (hosts.options(1 - host).node, hosts.rpc(1 - host));
    let peer = PeerAddress { node, host: other.ip().to_string(), port: other.port() };
    // One shard, so that none keeps the directory locked in this process.
    let small = ServeOptions::small(hosts.directories[host].path().to_owned(), 1);
    Setup::new(ServeOptions { node: hosts.options(host).node, ..small })
        .with_peers(hosts.rpc(host), vec![peer])
}

/// Has the first two hosts found another cluster on new disks, and then starts the third on its old one.
fn found_again(mut hosts: Hosts, adjust: impl Fn(Setup) -> Setup) -> Hosts {
    (0..3).for_each(|host| hosts.stop(host));
    (0..2).for_each(|host| hosts.directories[host] = directory());
    // A start ends only with its restore, which needs both.
    let starts = [0, 1]
        .map(|host| adjust(founding(&hosts, host)))
        .map(|it| std::thread::spawn(|| it.start().unwrap()));
    for (running, start) in hosts.running.iter_mut().zip(starts) {
        *running = Some(start.join().unwrap());
    }
    for client in [0, 1].map(|host| hosts.client(host)) {
        wait(|| client.describe_cluster().unwrap(), |it| it.problems.is_empty() && it.controller != NO_NODE);
    }
    hosts.start(2, hosts.setup(2));
    hosts
}

#[test]
fn nodes_that_have_founded_another_cluster_on_new_disks_stop_when_a_member_finds_them() {
    let mut hosts = found_again(Hosts::with_cluster(), |setup| setup);
    for host in 0..2 {
        let node = hosts.running[host].take().unwrap();
        wait(|| node.has_ended(), |has_ended| *has_ended);
        let text = node.stop().unwrap_err().to_string();
        assert!(text.ends_with(&format!("--join {} --node-id {}", hosts.rpc(2), host + 1)), "{text}");
        assert_eq!(founding(&hosts, host).start().map(drop).unwrap_err().to_string(), text);
    }
}

/// Returns a cluster whose first node has made a backup in `tier` while it ran alone.
fn backed_up(tier: &Path) -> Hosts {
    let mut hosts = Hosts::new();
    hosts.start(0, hosts.setup(0).with_tier(quiet(tier)));
    create(&hosts.client(0), "orders", 1, 1);
    wait(|| hosts.client(0).back_up(), Result::is_ok).unwrap();
    (1..3).for_each(|host| hosts.start(host, hosts.joining(host, 0).with_tier(quiet(tier))));
    hosts.wait_until_healthy(0..3);
    hosts
}

#[test]
fn a_member_of_the_lost_cluster_does_not_stop_a_restored_one() {
    let tier = directory();
    let mut hosts = found_again(backed_up(tier.path()), |setup| setup.with_tier(restoring(tier.path())));
    (0..2).for_each(|host| hosts.wait_for_problems(host, "is in another cluster", 1));
    (0..2).for_each(|host| hosts.stop(host));

    hosts.directories[0] = directory();
    hosts.start(0, hosts.setup(0).with_tier(restoring(tier.path())));
    hosts.wait_for_problems(0, "runs alone", 1);
    hosts.write(0, "later");
    hosts.stop(0);
}

#[test]
fn a_node_without_a_vote_that_still_hears_the_former_controller_does_not_stop_a_restored_one() {
    let tier = directory();
    let mut hosts = backed_up(tier.path());
    let fourth =
        Setup::new(ServeOptions { node: NodeId(4), ..hosts.options(3) }).with_peers(hosts.rpc(3), Vec::new());
    let seed = (hosts.rpc(0).ip().to_string(), hosts.rpc(0).port());
    hosts.start(3, fourth.with_join(vec![seed]).with_tier(quiet(tier.path())));
    hosts.wait_until_healthy(0..4);
    let controller = hosts.client(3).describe_cluster().unwrap().controller;
    let lost = Vec::from_iter((0..3).filter(|&host| hosts.options(host).node != controller));
    lost.iter().for_each(|&host| hosts.stop(host));
    wait(
        || hosts.client(3).describe_cluster().unwrap().problems,
        |it| it.iter().any(|it| it.contains("has not confirmed")),
    );

    hosts.directories[lost[0]] = directory();
    hosts.start(lost[0], hosts.setup(lost[0]).with_tier(restoring(tier.path())));
    hosts.wait_for_problems(lost[0], "runs alone", 1);
    hosts.write(lost[0], "later");
    hosts.stop(lost[0]);
}

#[test]
fn a_member_that_restores_a_backup_stops_if_its_cluster_still_has_a_controller() {
    let tier = directory();
    let mut hosts = backed_up(tier.path());
    hosts.stop(0);
    hosts.directories[0] = directory();
    let start = || hosts.setup(0).with_tier(restoring(tier.path())).start();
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
fn check_stopped_after_restart(mut hosts: Hosts, backup: &Path, keeps_flag: bool, tier: Option<&Path>) {
    (0..3).for_each(|host| hosts.stop(host));
    hosts.directories[0] = directory();
    hosts.start(0, hosts.setup(0).with_tier(restoring(backup)));
    create(&hosts.client(0), "apart", 1, 1);
    hosts.stop(0);
    let restart = |hosts: &mut Hosts| {
        let setup = hosts.setup(0);
        hosts.start(0, if keeps_flag { setup.with_tier(restoring(backup)) } else { setup });
    };
    restart(&mut hosts);

    for host in 1..3 {
        hosts.start(host, tier.into_iter().map(quiet).fold(hosts.setup(host), Setup::with_tier));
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
    hosts.wait_for_problems(0, "runs alone", 1);
    let producer = hosts.client(0).producer(ProducerConfig::default());
    producer.send("apart", &ProduceRecord::new("detached")).unwrap().wait().unwrap();
    hosts.stop(0);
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
    check_stopped_after_restart(Hosts::with_cluster(), tier.path(), true, None);
}

#[test]
fn nodes_on_new_disks_stop_if_they_have_restored_the_backup_of_an_earlier_cluster() {
    let (data, tier) = (directory(), directory());
    three_backups(data.path().to_owned(), quiet(tier.path())).0.stop().unwrap();
    let mut hosts = found_again(Hosts::with_cluster(), |setup| setup.with_tier(restoring(tier.path())));
    for node in hosts.running.iter_mut().take(2).filter_map(Option::take) {
        wait(|| node.has_ended(), |has_ended| *has_ended);
        assert!(node.stop().unwrap_err().to_string().contains("--join"));
    }
}
