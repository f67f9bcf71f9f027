//! Tests problems that only an operator can fix. Nodes must report each in one sentence, in their logs and in `cluster health`, and lose no
//! data.

use std::fs;
use std::io::{self, Read, Write};
use std::net::TcpStream;
use std::ops::RangeInclusive;
use std::process::{Command, Stdio};
use std::thread::park_timeout;
use std::time::Duration;

use ringmain_server::serve::LoopbackPorts;
use ringmain_tests::clock::{Stopwatch, now_ms};
use ringmain_tests::process::{Broker, PROGRAM, serve};
use ringmain_wire::ids::{NodeId, ShardId, TimestampMs};
use ringmain_wire::peer::{Clock, Hello, Introduction, Kind, VERSION, VERSION_MIN, encode};

use super::load::Load;
use super::nodes::Nodes;
use super::report::{evaluate, is_sound};
use super::{FailoverError, NODES, WHOLE_WITHIN, create_topic};

/// The node that is queried, and whose log is read.
const WITNESS: usize = 0;
/// The node that has the problem.
const OTHER: usize = 2;
const PARTITIONS: u32 = NODES as u32;
/// The exit code of `cluster health` when there is a problem.
const UNHEALTHY: i32 = 10;
/// How long a node may take to report a problem. It waits a few seconds before reporting one that may be transient.
const SAID_WITHIN: Duration = Duration::from_secs(30);
const POLLED_EVERY: Duration = Duration::from_millis(200);
/// A node that was asked to stop is killed after this time.
const STOPPED_WITHIN: Duration = Duration::from_secs(15);
/// How long the node keeps running, so that the others learn of changes made after the directory was copied.
const CHANGED_FOR: Duration = Duration::from_secs(1);
/// Slightly more than an hour, so that it is still an hour in whole minutes.
const HOUR_MS: i64 = 3_630_000;
/// The maximum length of a DNS label. A longer one is rejected locally, without querying another host.
const LABEL_BYTES_MAX: usize = 63;

/// A scenario that causes a problem, waits until the witness reports it, and fixes it.
type Mishap = fn(&mut Nodes) -> Result<(), FailoverError>;

const MISHAPS: [(&str, Mishap); 7] = [
    ("no majority", lose_majority),
    ("two nodes with one id", start_twin),
    ("a node of another cluster", start_with_foreign_data),
    ("a clock that is an hour off", report_wrong_time),
    ("a node of another protocol version", speak_another_version),
    ("a name that leads nowhere", misname),
    ("an older copy of a data directory", start_on_older_copy),
];

/// Runs all scenarios in sequence, under a load of `rate` records per second.
///
/// # Errors
/// Returns an error if a problem is not reported, a record is lost, or the cluster does not start or does not recover.
pub fn run(rate: u32) -> Result<(), FailoverError> {
    let mut nodes = Nodes::new(None)?;
    nodes.start_all()?;
    create_topic(&nodes.wait_until_healthy(WHOLE_WITHIN)?, PARTITIONS)?;
    let load = Load::start(&nodes, &nodes.brokers(), rate, PARTITIONS)?;
    let met = MISHAPS.iter().try_for_each(|(name, meet)| {
        println!("{name}");
        meet(&mut nodes)?;
        nodes.wait_until_healthy(WHOLE_WITHIN).map(drop)
    });
    let finished = met.and_then(|()| load.finish(&nodes));
    evaluate(&nodes.explain(finished, is_sound)?)
}

fn lose_majority(nodes: &mut Nodes) -> Result<(), FailoverError> {
    let others = || (0..NODES).filter(|node| *node != WITNESS);
    let witness = Witness::of(nodes)?;
    others().try_for_each(|node| nodes.kill(node))?;
    witness.wait_for(nodes, "no quorum: 1 of 3 nodes can be reached", || Ok(()))?;
    others().try_for_each(|node| nodes.start(node))?;
    Ok(())
}

/// Starts another node with an id that is already in use.
fn start_twin(nodes: &mut Nodes) -> Result<(), FailoverError> {
    let witness = Witness::of(nodes)?;
    let ports = LoopbackPorts::reserve(2)?;
    let addresses: Vec<String> = ports.addresses().map(|address| address.to_string()).collect();
    let mut command = serve(Command::new(nodes.scratch().join(PROGRAM)));
    command.args(["--shards", "1", "--memory", "64MiB", "--log-size", "64MiB"]);
    command.args(["--kafka", "off", "--http", "off", "--native", &addresses[0], "--rpc", &addresses[1]]);
    command.args(["--node-id", &(OTHER + 1).to_string(), "--peers", &nodes.peers()]);
    command.arg("--data-dir").arg(nodes.scratch().join("twin"));
    let _twin = Broker::spawn(&mut command, &nodes.scratch().join("twin.log")).map_err(io::Error::from)?;
    witness.wait_for(nodes, &format!("two nodes have the id {}", OTHER + 1), || Ok(()))?;
    Ok(())
}

/// Starts a node on the data directory of the node with the same id in another cluster.
fn start_with_foreign_data(nodes: &mut Nodes) -> Result<(), FailoverError> {
    let mut others = Nodes::new(None)?;
    others.start_all()?;
    drop(others.wait_until_healthy(WHOLE_WITHIN)?);
    others.end(OTHER, STOPPED_WITHIN)?;
    let witness = Witness::of(nodes)?;
    let own = nodes.data(OTHER).to_owned();
    nodes.kill(OTHER)?;
    nodes.set_data(OTHER, others.data(OTHER).to_owned());
    nodes.start(OTHER)?;
    witness.wait_for(nodes, "belongs to cluster", || Ok(()))?;
    nodes.kill(OTHER)?;
    nodes.set_data(OTHER, own);
    nodes.start(OTHER)?;
    Ok(())
}

/// Impersonates a node and reports a wrong time.
fn report_wrong_time(nodes: &mut Nodes) -> Result<(), FailoverError> {
    let witness = Witness::of(nodes)?;
    nodes.kill(OTHER)?;
    let mut connection = None;
    witness.wait_for(nodes, &format!("the clock of node {} is 60 min ahead", OTHER + 1), || {
        let mut stream = match connection.take() {
            Some(stream) => stream,
            None => greet(nodes, VERSION_MIN..=VERSION)?,
        };
        let clock = Clock { wall: TimestampMs(now_ms() + HOUR_MS) };
        // The witness refuses the connection until it notices that the node is gone, so this is retried.
        let is_sent = stream.write_all(&encode(Kind::Clock, &clock, []).concat()).is_ok();
        connection = is_sent.then_some(stream);
        Ok(())
    })?;
    drop(connection);
    nodes.start(OTHER)?;
    Ok(())
}

/// Impersonates a node of a far newer release.
fn speak_another_version(nodes: &mut Nodes) -> Result<(), FailoverError> {
    let witness = Witness::of(nodes)?;
    witness.wait_for(nodes, &format!("node {} speaks versions", OTHER + 1), || {
        let mut stream = greet(nodes, VERSION + 1..=VERSION + 2)?;
        // The witness refuses and disconnects; any resulting error is ignored.
        let _ = stream.read_to_end(&mut Vec::new());
        Ok(())
    })?;
    Ok(())
}

/// Configures the witness with a nonexistent host name for another node.
fn misname(nodes: &mut Nodes) -> Result<(), FailoverError> {
    let witness = Witness::of(nodes)?;
    let nowhere = format!("{}:33092", "n".repeat(LABEL_BYTES_MAX + 1));
    let peers = nodes.peers().replace(&nodes.peer_address(OTHER), &nowhere);
    nodes.kill(WITNESS)?;
    nodes.start_with_peers(WITNESS, &peers)?;
    witness.wait_for(nodes, "leads to no address", || Ok(()))?;
    nodes.kill(WITNESS)?;
    nodes.start(WITNESS)?;
    Ok(())
}

/// Starts a node on an older copy of its data directory. The node must explain how to rebuild it, and that must work.
fn start_on_older_copy(nodes: &mut Nodes) -> Result<(), FailoverError> {
    let older = nodes.scratch().join("older");
    nodes.kill(OTHER)?;
    execute(Command::new("cp").arg("--archive").args([nodes.data(OTHER), older.as_path()]))?;
    nodes.start(OTHER)?;
    // Wait until all replicas have the records written in the meantime.
    nodes.wait_until_replicas_in_sync(WHOLE_WITHIN)?;
    park_timeout(CHANGED_FOR);
    nodes.kill(OTHER)?;
    nodes.set_data(OTHER, older);
    let witness = Witness::at(OTHER, nodes)?;
    nodes.start(OTHER)?;
    let reported = witness.wait_for(nodes, "is an older copy", || Ok(()))?;
    let command =
        reported.split('`').nth(1).ok_or_else(|| FailoverError::Unsaid(format!("no command: {reported}")))?;
    nodes.end(OTHER, STOPPED_WITHIN)?;
    execute(Command::new("sh").args(["-c", command]))?;
    nodes.start(OTHER)?;
    nodes.wait_until_replicas_in_sync(WHOLE_WITHIN)
}

fn execute(command: &mut Command) -> io::Result<()> {
    if command.stdin(Stdio::null()).status()?.success() {
        return Ok(());
    }
    Err(io::Error::other(format!("{command:?} has failed")))
}

/// Connects to the witness as the node that has the problem, announcing these protocol versions.
fn greet(nodes: &Nodes, versions: RangeInclusive<u16>) -> io::Result<TcpStream> {
    let [witness, other] = [WITNESS, OTHER].map(|node| NodeId(node as u32 + 1));
    let from =
        Introduction { node: other, disk: [9; 16], generation: 1, ports: vec![0], ..Introduction::default() };
    let (version_min, version_max) = versions.into_inner();
    let hello = Hello { version_min, version_max, node: witness, shard: ShardId(0), from };
    let mut stream = TcpStream::connect(nodes.peer_address(WITNESS))?;
    stream.set_read_timeout(Some(SAID_WITHIN))?;
    stream.write_all(&encode(Kind::Hello, &hello, []).concat())?;
    Ok(stream)
}

/// Observes what the witness reports from a given moment on.
struct Witness {
    node: usize,
    /// The size of the witness's log at that moment.
    heard_bytes: usize,
}

impl Witness {
    fn of(nodes: &Nodes) -> io::Result<Self> {
        Self::at(WITNESS, nodes)
    }

    fn at(node: usize, nodes: &Nodes) -> io::Result<Self> {
        Ok(Self { node, heard_bytes: fs::read(nodes.log(node))?.len() })
    }

    /// Waits until the witness reports these words, both in its log and in its health response. `repeat` is called before each check.
    /// Returns the text from the log.
    fn wait_for(
        &self,
        nodes: &Nodes,
        message: &str,
        mut repeat: impl FnMut() -> io::Result<()>,
    ) -> Result<String, FailoverError> {
        let watch = Stopwatch::start();
        let (mut logged, mut reported) = (None, None);
        while logged.is_none() || reported.is_none() {
            if watch.left_of(SAID_WITHIN).is_none() {
                let position = if reported.is_none() { "`cluster health`" } else { "its log" };
                return Err(FailoverError::Unsaid(format!("{message:?} is not in {position}")));
            }
            repeat()?;
            let log = fs::read(nodes.log(self.node))?;
            logged = logged.or_else(|| line_with(message, log.get(self.heard_bytes..).unwrap_or_default()));
            if reported.is_none() {
                reported = health(nodes, self.node)?.and_then(|problems| line_with(message, &problems));
            }
            park_timeout(POLLED_EVERY);
        }
        let [reported, logged] = [reported, logged].map(Option::unwrap_or_default);
        println!("  health: {reported}\n  log: {logged}");
        Ok(logged)
    }
}

fn line_with(words: &str, text: &[u8]) -> Option<String> {
    let text = String::from_utf8_lossy(text);
    text.lines().find(|line| line.contains(words)).map(str::to_owned)
}

/// Returns the problems that `cluster health` reports, if the node responds and there are any.
fn health(nodes: &Nodes, node: usize) -> io::Result<Option<Vec<u8>>> {
    let mut command = Command::new(nodes.scratch().join(PROGRAM));
    command.args(["cluster", "health", "--broker", &nodes.broker(node)]).stdin(Stdio::null());
    let output = command.output()?;
    Ok((output.status.code() == Some(UNHEALTHY)).then_some(output.stdout))
}
