//! Runs the nodes of a cluster as threads of the test, on the loopback interface. Whatever goes wrong panics.

use std::net::SocketAddr;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::time::Duration;

use ringmain_client::blocking::Client;
use ringmain_client::{ClientConfig, Tls};
use ringmain_coordinators::groups::GroupSettings;
use ringmain_peer::PeerAddress;
use ringmain_server::serve::{Beside, ClusterSetup, Driver, LoopbackPorts, Setup};
use ringmain_tls::TlsSettings;
use ringmain_wire::ids::NodeId;
use ringmain_wire::native::cluster::NO_NODE;
use tempfile::TempDir;

use crate::http_client::Http;
use crate::process::scratch_root;
use crate::wait::wait;

/// Nodes by index, each with a data directory and an address for its peers. Changes of the fields apply from a node's next start.
pub struct Cluster {
    /// `None` while a node is down.
    pub running: Vec<Option<Beside>>,
    /// The data directories.
    pub directories: Vec<TempDir>,
    /// The ids, at first counted from 1.
    pub ids: Vec<NodeId>,
    /// The numbers of shards.
    pub shards: Vec<u16>,
    /// Where the nodes listen for each other.
    pub rpc: Vec<SocketAddr>,
    /// Each node's TLS settings, and the CA file that its clients trust.
    encrypted: Vec<Option<(TlsSettings, PathBuf)>>,
    /// Adds a node's further settings.
    configure: Box<dyn Fn(usize, Setup) -> Setup + Send + Sync>,
    _ports: LoopbackPorts,
}

impl Cluster {
    /// Starts [three nodes](Self::of_three) with two shards each, and waits until any one may be stopped.
    pub fn start() -> Self {
        Self::start_with(2)
    }

    /// Like [`Self::start`], with `shards` shards per node.
    pub fn start_with(shards: u16) -> Self {
        Self::of_three(shards, |setup| setup).found()
    }

    /// Like [`Self::start`], with further settings.
    pub fn start_configured(configure: impl Fn(Setup) -> Setup + Send + Sync + 'static) -> Self {
        Self::of_three(2, configure).found()
    }

    /// Prepares the three nodes that most tests use. The last runs on epoll, and groups form without a delay.
    pub fn of_three(shards: u16, configure: impl Fn(Setup) -> Setup + Send + Sync + 'static) -> Self {
        Self::new(&[shards; 3]).configured(move |node, setup| {
            let groups =
                GroupSettings { initial_rebalance_delay: Duration::ZERO, ..GroupSettings::default() };
            configure(Setup { groups, driver: (node == 2).then_some(Driver::Epoll), ..setup })
        })
    }

    /// Prepares one node for each number of shards, without starting them.
    pub fn new(shards: &[u16]) -> Self {
        let ports = LoopbackPorts::reserve(shards.len() as u16).expect("free ports");
        let root = scratch_root().expect("a directory on a disk");
        Self {
            running: shards.iter().map(|_| None).collect(),
            directories: shards.iter().map(|_| tempfile::tempdir_in(&root).expect("a directory")).collect(),
            ids: (1..).map(NodeId).take(shards.len()).collect(),
            shards: shards.to_vec(),
            rpc: ports.addresses().collect(),
            encrypted: vec![None; shards.len()],
            configure: Box::new(|_, setup| setup),
            _ports: ports,
        }
    }

    /// Has `configure` add settings to every setup of a node.
    #[must_use]
    pub fn configured(self, configure: impl Fn(usize, Setup) -> Setup + Send + Sync + 'static) -> Self {
        Self { configure: Box::new(configure), ..self }
    }

    /// Enables TLS for a node from its next start.
    pub fn encrypt(&mut self, node: usize, settings: TlsSettings, trusted: PathBuf) {
        self.encrypted[node] = Some((settings, trusted));
    }

    /// Returns the setup of a node that has all nodes as its peers.
    pub fn setup(&self, node: usize) -> Setup {
        self.with_peers(node, 0..self.ids.len())
    }

    /// Returns the setup of a node that has these peers. With none, it runs alone until another joins it.
    pub fn with_peers(&self, node: usize, peers: impl IntoIterator<Item = usize>) -> Setup {
        let address = |peer: usize| PeerAddress {
            node: self.ids[peer],
            host: self.rpc[peer].ip().to_string(),
            port: self.rpc[peer].port(),
        };
        Setup {
            cluster: Some(ClusterSetup::new(self.rpc[node], peers.into_iter().map(address).collect())),
            ..self.alone(node)
        }
    }

    /// Returns the setup of a node that joins through `seed`.
    pub fn joining(&self, node: usize, seed: usize) -> Setup {
        let join = vec![(self.rpc[seed].ip().to_string(), self.rpc[seed].port())];
        Setup {
            cluster: Some(ClusterSetup { join, ..ClusterSetup::new(self.rpc[node], Vec::new()) }),
            ..self.alone(node)
        }
    }

    /// Returns the setup of a node that does not listen for others.
    pub fn alone(&self, node: usize) -> Setup {
        let setup = Setup {
            node: self.ids[node],
            ..Setup::small(self.directory(node).to_owned(), self.shards[node])
        };
        let setup = match &self.encrypted[node] {
            Some((settings, _)) => Setup { tls: Some(settings.clone()), ..setup },
            None => setup,
        };
        (self.configure)(node, setup)
    }

    /// Starts a node with its [setup](Self::setup).
    pub fn start_node(&mut self, node: usize) {
        self.start_as(node, self.setup(node));
    }

    /// Starts a node with another setup.
    pub fn start_as(&mut self, node: usize, setup: Setup) -> &Beside {
        self.running[node].insert(setup.start().expect("the node starts"))
    }

    /// Starts the first nodes at once, for setups with which none is ready before the others run.
    pub fn start_together(&mut self, setups: impl IntoIterator<Item = Setup>) {
        let starts = Vec::from_iter(setups.into_iter().map(|setup| std::thread::spawn(|| setup.start())));
        for (running, start) in self.running.iter_mut().zip(starts) {
            *running = Some(start.join().expect("a start does not panic").expect("the node starts"));
        }
    }

    /// Starts all nodes, without waiting for them to find each other.
    #[must_use]
    pub fn started(mut self) -> Self {
        (0..self.ids.len()).for_each(|node| self.start_node(node));
        self
    }

    /// Starts all nodes, and waits until none reports a problem.
    pub fn start_all(&mut self) {
        (0..self.ids.len()).for_each(|node| self.start_node(node));
        (0..self.ids.len()).for_each(|node| self.wait_for(node));
    }

    fn found(mut self) -> Self {
        self.start_all();
        self.wait_until_fault_tolerant();
        self
    }

    /// Stops a running node, which must end without an error.
    pub fn stop_node(&mut self, node: usize) {
        self.running[node].take().expect("the node runs").stop().expect("the node stops");
    }

    /// Stops the nodes that run, which must end without an error.
    pub fn stop_all(&mut self) {
        self.running
            .iter_mut()
            .filter_map(Option::take)
            .for_each(|node| node.stop().expect("the node stops"));
    }

    /// Returns a running node.
    pub fn node(&self, node: usize) -> &Beside {
        self.running[node].as_ref().expect("the node runs")
    }

    /// Returns a node's address for native clients.
    pub fn native(&self, node: usize) -> SocketAddr {
        self.node(node).native()
    }

    /// Returns a node's data directory.
    pub fn directory(&self, node: usize) -> &Path {
        self.directories[node].path()
    }

    /// Returns a client that uses only one node.
    pub fn client(&self, node: usize) -> Client {
        self.connect(node).through_one_node()
    }

    /// Returns a client that discovers the other nodes through the given one.
    pub fn connect(&self, node: usize) -> Client {
        let (address, config) = (self.native(node).to_string(), ClientConfig::default());
        let client = match &self.encrypted[node] {
            Some((_, trusted)) => {
                Client::connect_with(&address, config, Tls::trusting_file(trusted).expect("an authority"))
            }
            None => Client::connect(&address, config),
        };
        client.expect("a client")
    }

    /// Returns a client of a node's HTTP listener.
    pub fn http(&self, node: usize) -> Http {
        Http::at(self.node(node).http().expect("HTTP was asked for"))
    }

    /// Waits until any one of the first three nodes may be stopped.
    pub fn wait_until_fault_tolerant(&self) {
        self.wait_until_healthy(0..3);
    }

    /// Waits until these nodes report no problem, know of three voters, and have every replica in sync.
    pub fn wait_until_healthy(&self, nodes: Range<usize>) {
        nodes.clone().for_each(|node| self.wait_for(node));
        nodes.for_each(|node| self.wait_for_voters(node, 3));
    }

    /// Waits until a node reports no problem with the cluster.
    pub fn wait_for(&self, node: usize) {
        wait_for_controller(&self.client(node));
    }

    /// Waits until `members` nodes are voters and a node's replicas are in sync. Voters are added one at a time, and two depend on each other.
    pub fn wait_for_voters(&self, node: usize, members: usize) {
        let client = self.client(node);
        let voters =
            || client.layout(false).expect("a layout").nodes.iter().filter(|node| node.votes).count();
        wait(voters, |voters| *voters == members);
        let names = ["partitions_under_replicated", "partitions_without_leader", "partitions_catching_up"];
        let lacking = || {
            let counters =
                client.stats().expect("statistics").shards.into_iter().flat_map(|shard| shard.counters);
            counters.filter(|it| it.value > 0 && names.contains(&it.name.as_str())).collect::<Vec<_>>()
        };
        wait(lacking, Vec::is_empty);
    }
}

/// Waits until a client's node has a controller and reports no problem.
pub fn wait_for_controller(client: &Client) {
    wait(
        || client.describe_cluster().expect("a description"),
        |cluster| cluster.problems.is_empty() && cluster.controller != NO_NODE,
    );
}
