//! A private network for a run: one namespace per node and one for clients, joined by a bridge, with rules that drop traffic to simulate
//! partitions. It is isolated from all other networks.

use std::ffi::OsStr;
use std::io;
use std::process::{Command, ExitStatus, Stdio};

use ringmain_tests::process::scratch_root;

use super::NODES;
use super::sweeper::Sweeper;

/// The subnet. Clients have the last address.
const NET: &str = "10.123.0";
const CLIENTS: usize = 100;

/// A script that kills all processes in the given namespaces and removes them, then removes the run's directories, whose paths begin with
/// `$0`. The run's mounts disappear with its last process, because `ip netns exec` gives each process its own mount namespace.
const SWEEP: &str = r#"
failed=0
for name; do
    turns=100
    while running=$(ip netns pids "$name") && [ -n "$running" ] && [ "$turns" -gt 0 ]; do
        kill -KILL $running 2>/dev/null
        turns=$((turns - 1))
        sleep 0.1
    done
    ip netns delete "$name" || failed=1
done
rm -rf -- "${0:?}"* || failed=1
exit "$failed"
"#;

/// A participant in this network.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Host {
    Node(usize),
    Clients,
}

impl Host {
    const fn number(self) -> usize {
        match self {
            Self::Node(node) => node + 1,
            Self::Clients => CLIENTS,
        }
    }

    pub(super) fn address(self) -> String {
        format!("{NET}.{}", self.number())
    }
}

/// A network, identified by the common prefix of its namespace names.
#[derive(Clone, Debug)]
pub struct Network {
    prefix: String,
}

/// An owned network, removed when it is dropped or its owning process exits.
#[derive(Debug)]
pub struct OwnNetwork {
    network: Network,
    _sweeper: Sweeper,
}

/// Returns the reason why no such network can be created here, if any.
pub fn obstacle() -> Option<String> {
    if !rustix::process::geteuid().is_root() {
        return Some("network namespaces need root".to_owned());
    }
    let missing = ["ip", "nft"].into_iter().find(|program| {
        let found = Command::new(program).arg("-V").stdout(Stdio::null()).stderr(Stdio::null()).status();
        found.is_err()
    });
    if let Some(program) = missing {
        return Some(format!("there is no {program}; it comes with iproute2 or nftables"));
    }
    // Root in a container may lack the permission, and a kernel may lack rule support. This probe leaves nothing behind.
    refusal(&["unshare", "--net", "--mount", "nft", "add", "table", "inet", "cut"])
}

/// Runs a command, and returns the reason why no network can be created if it fails.
fn refusal(words: &[&str]) -> Option<String> {
    run(words).err().map(|error| format!("no network can be made here: {error}"))
}

impl OwnNetwork {
    /// Creates the namespaces and the bridge that joins them.
    ///
    /// # Errors
    /// Returns an error if the kernel refuses.
    pub fn make() -> io::Result<Self> {
        let network = Network { prefix: format!("ringmain-{}", std::process::id()) };
        let directories = scratch_root()?.join(network.position_prefix());
        // The clients come first, because they start nodes.
        let everybody = [Host::Clients].into_iter().chain((0..NODES).map(Host::Node));
        let names: Vec<String> = everybody.map(|host| network.name(host)).collect();
        let mut arguments = vec![directories.as_os_str()];
        arguments.extend(names.iter().map(OsStr::new));
        let sweeper = Sweeper::start(SWEEP, &arguments)?;
        let made = Self { network, _sweeper: sweeper };
        let network = &made.network;
        let hub = network.name(Host::Clients);
        run(&["ip", "netns", "add", &hub])?;
        run(&["ip", "-n", &hub, "link", "set", "lo", "up"])?;
        run(&["ip", "-n", &hub, "link", "add", "bridge", "type", "bridge"])?;
        let address = format!("{}/24", Host::Clients.address());
        run(&["ip", "-n", &hub, "address", "add", &address, "dev", "bridge"])?;
        run(&["ip", "-n", &hub, "link", "set", "bridge", "up"])?;
        for node in (0..NODES).map(Host::Node) {
            let (name, port) = (network.name(node), format!("node{}", node.number()));
            run(&["ip", "netns", "add", &name])?;
            run(&["ip", "-n", &name, "link", "set", "lo", "up"])?;
            run(&[
                "ip", "-n", &hub, "link", "add", &port, "type", "veth", "peer", "name", "wire", "netns",
                &name,
            ])?;
            run(&["ip", "-n", &hub, "link", "set", &port, "master", "bridge", "up"])?;
            let address = format!("{}/24", node.address());
            run(&["ip", "-n", &name, "address", "add", &address, "dev", "wire"])?;
            run(&["ip", "-n", &name, "link", "set", "wire", "up"])?;
            network.rule(node, &["add", "table", "inet", "cut"])?;
            let hook = "{ type filter hook input priority 0 ; }";
            network.rule(node, &["add", "chain", "inet", "cut", "heard", hook])?;
        }
        Ok(made)
    }

    /// Runs this program again in the clients' namespace, with these arguments followed by the network's name.
    ///
    /// # Errors
    /// Returns an error if the program cannot be started.
    pub fn run_within(&self, arguments: impl Iterator<Item = impl AsRef<OsStr>>) -> io::Result<ExitStatus> {
        let Self { network, .. } = self;
        let mut command = network.command(Host::Clients, std::env::current_exe()?);
        command.args(arguments).args(["--network", &network.prefix]).status()
    }
}

impl Network {
    /// Returns the network whose name was passed to this process.
    pub fn named(prefix: String) -> Self {
        Self { prefix }
    }

    /// Returns the name prefix of the directories that runs in this network create.
    pub(super) fn position_prefix(&self) -> String {
        format!("failover-{}-", self.prefix)
    }

    fn name(&self, host: Host) -> String {
        format!("{}-{}", self.prefix, host.number())
    }

    /// Returns a command that runs `program` in the namespace of `host`.
    pub(super) fn command(&self, host: Host, program: impl AsRef<OsStr>) -> Command {
        let mut command = Command::new("ip");
        command.args(["netns", "exec", &self.name(host)]).arg(program);
        command
    }

    fn rule(&self, at: Host, words: &[&str]) -> io::Result<()> {
        let name = self.name(at);
        let nft = ["ip", "netns", "exec", &name, "nft"];
        run(&nft.into_iter().chain(words.iter().copied()).collect::<Vec<_>>())
    }

    /// Drops all traffic from `from` to `node`.
    pub(super) fn cut(&self, from: Host, node: usize) -> io::Result<()> {
        let from = from.address();
        self.rule(Host::Node(node), &["add", "rule", "inet", "cut", "heard", "ip", "saddr", &from, "drop"])
    }

    /// Drops all traffic to one port of `node`.
    pub(super) fn block_port(&self, node: usize, port: u16) -> io::Result<()> {
        let port = port.to_string();
        self.rule(Host::Node(node), &["add", "rule", "inet", "cut", "heard", "tcp", "dport", &port, "drop"])
    }

    /// Returns whether node `from` has an established connection on which it has sent something that `to` has not acknowledged.
    pub(super) fn is_retransmitting(&self, from: usize, to: usize) -> io::Result<bool> {
        let filter = ["-Hnto", "state", "established", "dst", &Host::Node(to).address()];
        let output = self.command(Host::Node(from), "ss").args(filter).output()?;
        Ok(String::from_utf8_lossy(&output.stdout).contains("timer:(on"))
    }

    /// Isolates `node` in both directions.
    pub(crate) fn isolate(&self, node: usize) -> io::Result<()> {
        self.cut(Host::Clients, node)?;
        for other in (0..NODES).filter(|other| *other != node) {
            self.cut(Host::Node(other), node)?;
            self.cut(Host::Node(node), other)?;
        }
        Ok(())
    }

    /// Restores all connectivity.
    pub(crate) fn heal(&self) -> io::Result<()> {
        (0..NODES)
            .map(Host::Node)
            .try_for_each(|node| self.rule(node, &["flush", "chain", "inet", "cut", "heard"]))
    }
}

fn run(words: &[&str]) -> io::Result<()> {
    let output = Command::new(words[0]).args(&words[1..]).stdin(Stdio::null()).output()?;
    if output.status.success() {
        return Ok(());
    }
    let said = String::from_utf8_lossy(&output.stderr).trim().to_owned();
    Err(io::Error::other(format!("{}: {said}", words.join(" "))))
}

#[cfg(test)]
mod tests {
    use std::io::Read;

    use super::*;
    use ringmain_tests::skip::skip;

    #[test]
    fn root_may_be_refused_a_network() {
        assert_eq!(refusal(&["true"]), None);
        let why = refusal(&["sh", "-c", "echo not permitted >&2; exit 1"]).unwrap();
        assert!(why.ends_with("not permitted"), "{why}");
    }

    #[test]
    fn a_network_goes_with_all_that_runs_in_it() {
        if let Some(why) = obstacle() {
            return skip("a_network_goes_with_all_that_runs_in_it", &why);
        }
        let made = OwnNetwork::make().unwrap();
        let network = made.network.clone();
        let directory = scratch_root().unwrap().join(format!("{}left", network.position_prefix()));
        std::fs::create_dir(&directory).unwrap();
        let mut shell = network.command(Host::Node(0), "sh");
        shell.args(["-c", "echo; exec sleep 600"]).stdout(Stdio::piped());
        let mut process = shell.spawn().unwrap();
        // The process is inside the namespace once it has written something.
        process.stdout.take().unwrap().read_exact(&mut [0]).unwrap();
        drop(made);
        assert!(!process.wait().unwrap().success());
        assert!(network.heal().is_err(), "the namespaces are left");
        assert!(!directory.exists());
    }
}
