//! Runs the cluster's nodes as child processes of this binary. They exit when it does.

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

use ringmain_client::blocking::Client;
use ringmain_client::{ClientConfig, ClientError, Security};
use ringmain_server::serve::LoopbackPorts;
use ringmain_tests::container;
use ringmain_tests::process::{Broker, PROGRAM, scratch_root, serve};
use ringmain_tests::wait::wait_until;
use rustix::process::Signal;
use tempfile::TempDir;

use super::network::{Host, Network};
use super::sweeper::Sweeper;
use super::{FailoverError, NODES, OTHER_BUILD};
use crate::fulldisk::image::Mounted;
use crate::siege::process::Process;

/// Environment variable that names a directory for the data of failed runs. The data is too large to keep by default.
const KEPT_IN: &str = "FAILOVER_KEEP";
/// Maximum number of nodes over the lifetime of a cluster that grows.
const ROOM: usize = 6;
/// Ports used when each node has its own address.
const PORTS: [u16; 3] = [7092, 33092, 9092];
/// Counters that are 0 on a node that is serving together with all other nodes.
const HEALTH_COUNTERS: &[&str] = &["partitions_without_leader", "outside_cluster", "nodes_unreachable"];
/// Counters that are 0 on a healthy node that is also caught up and has no lagging followers.
const IN_SYNC_COUNTERS: &[&str] = &[
    "partitions_without_leader",
    "outside_cluster",
    "nodes_unreachable",
    "partitions_under_replicated",
    "partitions_catching_up",
];

/// A three-node cluster with one data directory per node.
pub(crate) struct Nodes {
    /// Dedicated filesystems of the nodes. They are unmounted before the enclosing directory is removed.
    pub(super) disks: Vec<Mounted>,
    scratch: TempDir,
    /// Removes the directory if this process cannot. A run in its own network already has a sweeper for all cleanup.
    _sweeper: Option<Sweeper>,
    network: Option<Network>,
    /// Each node's ports for native clients, peers and Kafka clients.
    ports: [[u16; 3]; ROOM],
    /// Keeps the ports reserved for as long as nodes may be started on them.
    _reserved: Option<LoopbackPorts>,
    pub(super) shards: [u16; NODES],
    /// Whether the logs have their default size. Otherwise they are small, so that they fill up often during a run.
    pub(super) have_usual_logs: bool,
    /// Whether one node runs on epoll, as in a container. Runs that take measurements use identical nodes.
    pub(super) are_mixed: bool,
    data: [PathBuf; ROOM],
    /// For each node, another build to run instead of this one.
    programs: [Option<PathBuf>; ROOM],
    processes: [Option<Broker>; ROOM],
    /// Extra arguments for each node.
    further: [Vec<String>; ROOM],
    /// Extra environment variables for all nodes.
    pub(crate) environment: Vec<(&'static str, String)>,
    /// Security settings for client connections.
    security: Security,
    /// The nodes that are currently cluster members.
    pub(super) members: Vec<usize>,
    /// Whether nodes start without a peer list: the first one starts alone, and the others join it.
    pub(super) are_joining: bool,
}

impl Nodes {
    /// Creates nodes on the loopback interface, or with one address each in `network`.
    pub(crate) fn new(network: Option<Network>) -> std::io::Result<Self> {
        let reserved = if network.is_some() { None } else { Some(LoopbackPorts::reserve(3 * ROOM as u16)?) };
        let ports = reserved.as_ref().map_or([PORTS; ROOM], |reserved| {
            let ports: Vec<u16> = reserved.addresses().map(|address| address.port()).collect();
            core::array::from_fn(|node| [0, 1, 2].map(|port| ports[3 * node + port]))
        });
        let prefix = network.as_ref().map_or_else(|| "failover-".to_owned(), Network::position_prefix);
        let scratch = tempfile::Builder::new().prefix(&prefix).tempdir_in(scratch_root()?)?;
        let sweeper = match network {
            Some(_) => None,
            None => Some(Sweeper::removing(scratch.path())?),
        };
        // Invoked under this name, the binary acts as the CLI.
        std::os::unix::fs::symlink(std::env::current_exe()?, scratch.path().join(PROGRAM))?;
        let data = core::array::from_fn(|node| scratch.path().join(format!("node-{}", node + 1)));
        Ok(Self {
            disks: Vec::new(),
            scratch,
            _sweeper: sweeper,
            network,
            ports,
            _reserved: reserved,
            shards: [1; NODES],
            have_usual_logs: false,
            are_mixed: true,
            data,
            programs: [const { None }; ROOM],
            processes: [const { None }; ROOM],
            further: [const { Vec::new() }; ROOM],
            environment: Vec::new(),
            security: Security::default(),
            members: (0..NODES).collect(),
            are_joining: false,
        })
    }

    /// Returns the working directory of the run.
    pub(crate) fn scratch(&self) -> &Path {
        self.scratch.path()
    }

    /// Returns a node's data directory.
    pub(crate) fn data(&self, node: usize) -> &Path {
        &self.data[node]
    }

    /// Sets the data directory that a node uses from its next start.
    pub(crate) fn set_data(&mut self, node: usize, path: PathBuf) {
        self.data[node] = path;
    }

    /// Sets the build that a node runs from its next start. `None` means this build.
    pub(crate) fn set_program(&mut self, node: usize, program: Option<PathBuf>) {
        self.programs[node] = program;
    }

    /// Sets the extra arguments that a node gets from its next start.
    pub(crate) fn set_extra_args(&mut self, node: usize, further: Vec<String>) {
        self.further[node] = further;
    }

    /// Sets the security settings for later client connections.
    pub(super) fn set_security(&mut self, security: Security) {
        self.security = security;
    }

    /// Connects a client to one node, or to any of several.
    pub(super) fn connect(&self, addresses: &str) -> Result<Client, ClientError> {
        Client::connect_with(addresses, ClientConfig::default(), self.security.clone())
    }

    pub(crate) fn start_all(&mut self) -> std::io::Result<()> {
        (0..NODES).try_for_each(|node| self.start(node))
    }

    fn address(&self, node: usize, port: usize) -> String {
        let host = self.network.as_ref().map(|_| Host::Node(node).address());
        format!("{}:{}", host.as_deref().unwrap_or("127.0.0.1"), self.ports[node][port])
    }

    /// Returns the native client addresses of all nodes.
    pub(crate) fn brokers(&self) -> String {
        self.addresses(0)
    }

    /// Returns the Kafka client addresses of all nodes.
    pub(crate) fn kafka_brokers(&self) -> String {
        self.addresses(2)
    }

    fn addresses(&self, port: usize) -> String {
        self.members.iter().map(|&node| self.address(node, port)).collect::<Vec<_>>().join(",")
    }

    /// Returns the native client address of one node.
    pub(crate) fn broker(&self, node: usize) -> String {
        self.address(node, 0)
    }

    /// Returns the address at which a node accepts peers.
    pub(crate) fn peer_address(&self, node: usize) -> String {
        self.address(node, 1)
    }

    /// Returns the peer list that each node is started with.
    pub(super) fn peers(&self) -> String {
        let peers: [String; NODES] =
            core::array::from_fn(|node| format!("{}@{}", node + 1, self.peer_address(node)));
        peers.join(",")
    }

    /// Returns the path of the file with a node's output since its first start.
    pub(crate) fn log(&self, node: usize) -> PathBuf {
        self.scratch.path().join(format!("node-{}.log", node + 1))
    }

    pub(crate) fn start(&mut self, node: usize) -> std::io::Result<()> {
        self.start_with_peers(node, &self.peers())
    }

    /// Starts a node with a custom peer list.
    pub(crate) fn start_with_peers(&mut self, node: usize, peers: &str) -> std::io::Result<()> {
        self.processes[node] = Some(Broker::spawn(&mut self.command(node, peers), &self.log(node))?);
        Ok(())
    }

    /// Builds the command that starts a node. The node exits with this process, even if this process exits before the node first checks.
    fn command(&self, node: usize, peers: &str) -> Command {
        let program = self.scratch.path().join(PROGRAM);
        let mut command = serve(match &self.network {
            Some(network) => network.command(Host::Node(node), program),
            None => Command::new(program),
        });
        command.args([
            "--node-id",
            &(node + 1).to_string(),
            "--shards",
            &self.shards[node % NODES].to_string(),
        ]);
        command.arg("--data-dir").arg(&self.data[node]).args(["--memory", "64MiB"]);
        if !self.have_usual_logs {
            command.args(["--log-size", "64MiB"]);
        }
        command.args(["--native", &self.address(node, 0)]);
        if self.are_joining {
            command.args(["--rpc", &self.peer_address(node)]);
        } else {
            command.args(["--peers", peers]);
        }
        command.args(["--kafka", &self.address(node, 2)]);
        command.args(&self.further[node]).envs(self.environment.iter().cloned());
        command.envs(self.programs[node].iter().map(|program| (OTHER_BUILD, program)));
        if self.are_mixed && node == NODES - 1 {
            container::request_container(&mut command);
        }
        command
    }

    /// Kills a node with SIGKILL, unless it has exited.
    pub(crate) fn kill(&mut self, node: usize) -> std::io::Result<()> {
        Ok(self.processes[node].take().map_or(Ok(()), Broker::kill_unless_ended)?)
    }

    /// Asks a node to stop, and kills it if it is still running after `limit`. Returns whether it stopped without being killed.
    pub(crate) fn end(&mut self, node: usize, limit: Duration) -> std::io::Result<bool> {
        self.signal(node, Signal::TERM)?;
        let has_ended = wait_until(limit, || self.processes[node].as_mut().is_none_or(Broker::has_ended));
        self.kill(node)?;
        Ok(has_ended)
    }

    /// Returns whether the node was started and has not been stopped since.
    pub(super) const fn is_running(&self, node: usize) -> bool {
        self.processes[node].is_some()
    }

    /// Returns whether the node's process has exited on its own.
    pub(super) fn has_ended(&mut self, node: usize) -> bool {
        self.processes[node].as_mut().is_some_and(Broker::has_ended)
    }

    pub(crate) fn stop(&self, node: usize) -> std::io::Result<()> {
        self.signal(node, Signal::STOP)
    }

    pub(crate) fn go_on(&self, node: usize) -> std::io::Result<()> {
        self.signal(node, Signal::CONT)
    }

    fn signal(&self, node: usize, signal: Signal) -> std::io::Result<()> {
        self.processes[node].as_ref().map_or(Ok(()), |process| process.signal(signal))
    }

    /// Returns handles to the kernel's process information for the running nodes.
    pub(super) fn processes(&self) -> Vec<Process> {
        self.processes.iter().flatten().map(Broker::process_id).map(Process::of).collect()
    }

    /// Waits until every node reports that it is healthy, and returns a client of the cluster.
    pub(crate) fn wait_until_healthy(&self, limit: Duration) -> Result<Client, FailoverError> {
        self.wait_until_counters_zero(HEALTH_COUNTERS, limit)?;
        Ok(self.connect(&self.brokers())?)
    }

    /// Waits until no node reports a lagging replica.
    pub(crate) fn wait_until_replicas_in_sync(&self, limit: Duration) -> Result<(), FailoverError> {
        self.wait_until_counters_zero(IN_SYNC_COUNTERS, limit)
    }

    fn wait_until_counters_zero(&self, counters: &[&str], limit: Duration) -> Result<(), FailoverError> {
        let mut wrong = String::new();
        let is_right = wait_until(limit, || {
            wrong = self.what_is_wrong(counters).unwrap_or_default();
            wrong.is_empty()
        });
        if is_right { Ok(()) } else { Err(FailoverError::NotHealthy(wrong)) }
    }

    /// Returns the nodes that have been started at least once.
    fn started(&self) -> Vec<usize> {
        (0..ROOM).filter(|&node| self.log(node).exists()).collect()
    }

    /// Fails if any node has logged a panic, even if the node kept running or was shutting down.
    pub(crate) fn check_for_panics(&self) -> Result<(), FailoverError> {
        for node in self.started() {
            let log = std::fs::read(self.log(node))?;
            let log = String::from_utf8_lossy(&log);
            if let Some(line) = log.lines().find(|line| line.contains("panicked at")) {
                return Err(FailoverError::Panicked(node, line.to_owned()));
            }
        }
        Ok(())
    }

    /// Returns the reason why the replicas are not all in sync, if there is one.
    pub(super) fn out_of_sync_reason(&self) -> Option<String> {
        self.what_is_wrong(IN_SYNC_COUNTERS)
    }

    fn what_is_wrong(&self, counters: &[&str]) -> Option<String> {
        self.members.iter().find_map(|&node| what_is_wrong(self.connect(&self.broker(node)), counters))
    }

    /// Returns the leader of a partition.
    pub(crate) fn leader(
        &self,
        topic: &str,
        partition: usize,
        limit: Duration,
    ) -> Result<usize, FailoverError> {
        let client = self.connect(&self.brokers())?;
        let mut leader = None;
        wait_until(limit, || {
            let partitions = client.describe_topic(topic).map(|topic| topic.partitions).unwrap_or_default();
            let node = partitions.get(partition).map(|partition| partition.leader.get() as usize);
            leader = node.and_then(|node| node.checked_sub(1)).filter(|node| self.members.contains(node));
            leader.is_some()
        });
        leader.ok_or_else(|| FailoverError::NotHealthy(format!("nobody leads {topic}")))
    }

    /// Returns the result of a run unchanged. If the run failed, prints where to find the nodes' logs and data.
    pub(super) fn explain<T>(
        &mut self,
        ended: Result<T, FailoverError>,
        is_sound: impl FnOnce(&T) -> bool,
    ) -> Result<T, FailoverError> {
        if !ended.as_ref().is_ok_and(is_sound) {
            match self.keep_logs() {
                Ok(kept) => eprintln!("what the nodes said: {}", kept.display()),
                Err(error) => eprintln!("what the nodes said could not be kept: {error}"),
            }
            match std::env::var_os(KEPT_IN).map(|scratch| self.keep_data(Path::new(&scratch))) {
                Some(Ok(kept)) => eprintln!("what they had stored: {}", kept.display()),
                Some(Err(error)) => eprintln!("what they had stored could not be kept: {error}"),
                None => eprintln!("what they had stored is removed; {KEPT_IN}=DIRECTORY keeps it there"),
            }
        }
        ended
    }

    /// Stops the nodes and copies their data to a subdirectory of `scratch` that is specific to this run.
    fn keep_data(&mut self, scratch: &Path) -> std::io::Result<PathBuf> {
        let kept = scratch.join(format!("failover-{}", std::process::id()));
        std::fs::create_dir_all(&kept)?;
        for node in 0..ROOM {
            self.kill(node)?;
            if !self.data[node].exists() {
                continue;
            }
            let mut copy = Command::new("cp");
            copy.args(["--archive", "--sparse=always", "--no-target-directory"]);
            copy.arg(&self.data[node]).arg(kept.join(format!("node-{}", node + 1)));
            if !copy.stdin(Stdio::null()).status()?.success() {
                return Err(std::io::Error::other(format!("node {} cannot be copied", node + 1)));
            }
        }
        Ok(kept)
    }

    /// Saves the nodes' logs for debugging a failed run.
    pub(crate) fn keep_logs(&self) -> std::io::Result<PathBuf> {
        let kept = std::env::temp_dir().join(format!("failover-{}", std::process::id()));
        std::fs::create_dir_all(&kept)?;
        for node in self.started() {
            let name = format!("node-{}.log", node + 1);
            std::fs::copy(self.scratch.path().join(&name), kept.join(&name))?;
        }
        Ok(kept)
    }
}

impl Drop for Nodes {
    fn drop(&mut self) {
        for node in 0..ROOM {
            // The node is no longer needed, so errors are ignored.
            let _ = self.kill(node);
        }
    }
}

/// Returns the first of a node's `wanted` counters that is not 0, or the reason why they could not be read.
fn what_is_wrong(connected: Result<Client, ClientError>, wanted: &[&str]) -> Option<String> {
    let client = match connected {
        Ok(client) => client,
        Err(error) => return Some(error.to_string()),
    };
    let stats = match client.stats() {
        Ok(stats) => stats,
        Err(error) => return Some(error.to_string()),
    };
    let counters = stats.shards.iter().flat_map(|shard| &shard.counters);
    let mut problems =
        counters.filter(|counter| counter.value > 0 && wanted.contains(&counter.name.as_str()));
    problems.next().map(|counter| format!("node {}: {} {}", stats.node, counter.name, counter.value))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_is_bound_to_the_process_that_starts_it() {
        let nodes = Nodes::new(None).unwrap();
        let command = nodes.command(0, "1@127.0.0.1:1");
        let arguments: Vec<_> = command.get_args().map(|argument| argument.to_string_lossy()).collect();
        let wanted = format!("serve --ends-with {} ", std::process::id());
        assert!(arguments.join(" ").starts_with(&wanted), "{arguments:?}");
    }

    #[test]
    fn a_panic_is_found_in_a_node_log() {
        let nodes = Nodes::new(None).unwrap();
        (0..NODES).for_each(|node| std::fs::write(nodes.log(node), "INFO ready\n").unwrap());
        assert!(nodes.check_for_panics().is_ok());
        std::fs::write(nodes.log(1), "INFO ready\nthread 'shard-0' panicked at shard/src/ring.rs:7:1:\n")
            .unwrap();
        assert!(matches!(nodes.check_for_panics(), Err(FailoverError::Panicked(1, _))));
    }

    #[test]
    fn node_data_is_kept_on_request() {
        let mut nodes = Nodes::new(None).unwrap();
        for node in 0..NODES {
            std::fs::create_dir(nodes.data(node)).unwrap();
            std::fs::write(nodes.data(node).join("superblock"), [node as u8; 9]).unwrap();
        }
        let scratch = tempfile::tempdir().unwrap();
        let kept = nodes.keep_data(scratch.path()).unwrap();
        drop(nodes);
        assert_eq!(std::fs::read(kept.join("node-3/superblock")).unwrap(), [2; 9]);
    }

    #[test]
    fn node_logs_are_kept_when_a_run_fails() {
        let mut nodes = Nodes::new(None).unwrap();
        (0..NODES).for_each(|node| std::fs::write(nodes.log(node), "something").unwrap());
        let kept = std::env::temp_dir().join(format!("failover-{}", std::process::id()));
        // May be left over from an earlier process with the same PID.
        let _ = std::fs::remove_dir_all(&kept);
        assert!(nodes.explain(Ok(7), |_| true).is_ok());
        assert!(!kept.exists());
        assert_eq!(nodes.explain(Ok(7), |_| false).unwrap(), 7);
        assert_eq!(std::fs::read_to_string(kept.join("node-3.log")).unwrap(), "something");
        std::fs::remove_dir_all(kept).unwrap();
    }
}
