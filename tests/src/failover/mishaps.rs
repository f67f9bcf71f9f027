//! What only people can put right: nodes say it in their logs and in `cluster health`, a sentence each, and lose nothing by it.

use std::fs::{self, File};
use std::io::{self, Read, Write};
use std::net::TcpStream;
use std::ops::RangeInclusive;
use std::process::{Child, Command, Stdio};
use std::thread::park_timeout;
use std::time::Duration;

use ringmain::serve::LoopbackPorts;
use ringmain_wire::ids::{NodeId, ShardId, TimestampMs};
use ringmain_wire::peer::{Clock, Hello, Introduction, Kind, VERSION, VERSION_MIN, encode};

use super::load::Load;
use super::nodes::Nodes;
use super::report::{is_sound, judge};
use super::{FailoverError, NODES, PROGRAM, WHOLE_WITHIN, create_topic};
use crate::crash::clock::{Stopwatch, now_ms};

/// The node that is asked, and whose log is read.
const WITNESS: usize = 0;
/// The node that something is wrong with.
const OTHER: usize = 2;
const PARTITIONS: u32 = NODES as u32;
/// What `cluster health` ends with where something is wrong.
const UNHEALTHY: i32 = 10;
/// How long a node may take to say what is wrong: what may pass by itself it keeps to itself for some seconds.
const SAID_WITHIN: Duration = Duration::from_secs(30);
const POLLED_EVERY: Duration = Duration::from_millis(200);
/// A node that was asked to stop is killed after that.
const STOPPED_WITHIN: Duration = Duration::from_secs(15);
/// How long the node goes on, so that others hear of changes behind the copy.
const CHANGED_FOR: Duration = Duration::from_secs(1);
/// Somewhat more, so that it is that much in whole minutes.
const HOUR_MS: i64 = 3_630_000;
/// The longest part of a name that there can be: a longer one is refused on this host, without asking any other.
const LABEL_BYTES_MAX: usize = 63;

/// Makes something wrong, waits until the witness says it, and puts it right.
type Mishap = fn(&mut Nodes) -> Result<(), FailoverError>;

const MISHAPS: [(&str, Mishap); 7] = [
    ("no majority", lose_majority),
    ("two nodes with one id", start_twin),
    ("a node of another cluster", start_with_foreign_data),
    ("a clock that is an hour off", tell_wrong_time),
    ("a node of another protocol version", speak_another_version),
    ("a name that leads nowhere", misname),
    ("an older copy of a data directory", start_on_older_copy),
];

/// Lets all of them happen, one after the other, under so many records a second.
///
/// # Errors
/// When one of them is not told, a record is lost, or the cluster does not come up, or not again.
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
    judge(&nodes.explain(finished, is_sound)?)
}

fn lose_majority(nodes: &mut Nodes) -> Result<(), FailoverError> {
    let others = || (0..NODES).filter(|node| *node != WITNESS);
    let witness = Witness::of(nodes)?;
    others().try_for_each(|node| nodes.kill(node))?;
    witness.wait_for(nodes, "no quorum: 1 of 3 nodes can be reached", || Ok(()))?;
    others().try_for_each(|node| nodes.start(node))?;
    Ok(())
}

/// Somebody starts a further node with an id that is taken.
fn start_twin(nodes: &mut Nodes) -> Result<(), FailoverError> {
    let witness = Witness::of(nodes)?;
    let ports = LoopbackPorts::reserve(2)?;
    let addresses: Vec<String> = ports.addresses().map(|address| address.to_string()).collect();
    let mut command = Command::new(nodes.place().join(PROGRAM));
    command.args(["serve", "--ends-with", &std::process::id().to_string()]);
    command.args(["--shards", "1", "--memory", "64MiB", "--log-size", "64MiB"]);
    command.args(["--kafka", "off", "--http", "off", "--native", &addresses[0], "--rpc", &addresses[1]]);
    command.args(["--node-id", &(OTHER + 1).to_string(), "--peers", &nodes.peers()]);
    command.arg("--data-dir").arg(nodes.place().join("twin"));
    let log = File::create(nodes.place().join("twin.log"))?;
    let _twin = Guest(command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(log).spawn()?);
    witness.wait_for(nodes, &format!("two nodes have the id {}", OTHER + 1), || Ok(()))?;
    Ok(())
}

/// A node starts on the data directory that its namesake in another cluster has left.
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

/// This process stands in for a node, and says what time it is there.
fn tell_wrong_time(nodes: &mut Nodes) -> Result<(), FailoverError> {
    let witness = Witness::of(nodes)?;
    nodes.kill(OTHER)?;
    let mut connection = None;
    witness.wait_for(nodes, &format!("the clock of node {} is 60 min ahead", OTHER + 1), || {
        let mut stream = match connection.take() {
            Some(stream) => stream,
            None => greet(nodes, VERSION_MIN..=VERSION)?,
        };
        let clock = Clock { wall: TimestampMs(now_ms() + HOUR_MS) };
        // Refused as long as the witness has not noticed that the node is gone: it is tried anew.
        let is_sent = stream.write_all(&encode(Kind::Clock, &clock, []).concat()).is_ok();
        connection = is_sent.then_some(stream);
        Ok(())
    })?;
    drop(connection);
    nodes.start(OTHER)?;
    Ok(())
}

/// This process says that it is a node of a release that is far ahead.
fn speak_another_version(nodes: &mut Nodes) -> Result<(), FailoverError> {
    let witness = Witness::of(nodes)?;
    witness.wait_for(nodes, &format!("node {} speaks versions", OTHER + 1), || {
        let mut stream = greet(nodes, VERSION + 1..=VERSION + 2)?;
        // The witness refuses, and hangs up, however that shows here.
        let _ = stream.read_to_end(&mut Vec::new());
        Ok(())
    })?;
    Ok(())
}

/// The witness is told a name for another node that does not exist.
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

/// A node is started on its data directory of some time ago. It says how it is filled again, and that works.
fn start_on_older_copy(nodes: &mut Nodes) -> Result<(), FailoverError> {
    let older = nodes.place().join("older");
    nodes.kill(OTHER)?;
    execute(Command::new("cp").arg("--archive").args([nodes.data(OTHER), older.as_path()]))?;
    nodes.start(OTHER)?;
    // All copies have what was written meanwhile.
    nodes.wait_until_replicas_in_sync(WHOLE_WITHIN)?;
    park_timeout(CHANGED_FOR);
    nodes.kill(OTHER)?;
    nodes.set_data(OTHER, older);
    let witness = Witness::at(OTHER, nodes)?;
    nodes.start(OTHER)?;
    let told = witness.wait_for(nodes, "is an older copy", || Ok(()))?;
    let command =
        told.split('`').nth(1).ok_or_else(|| FailoverError::Unsaid(format!("no command: {told}")))?;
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

/// A process that ends with the mishap.
struct Guest(Child);

impl Drop for Guest {
    fn drop(&mut self) {
        let Self(process) = self;
        // Whatever became of it, it is not needed any more.
        let _ = process.kill();
        let _ = process.wait();
    }
}

/// Connects to the witness as the node that something is wrong with, and says that it speaks these versions.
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

/// What the witness says from some moment on.
struct Witness {
    node: usize,
    /// Bytes that its log had then.
    heard_bytes: usize,
}

impl Witness {
    fn of(nodes: &Nodes) -> io::Result<Self> {
        Self::at(WITNESS, nodes)
    }

    fn at(node: usize, nodes: &Nodes) -> io::Result<Self> {
        Ok(Self { node, heard_bytes: fs::read(nodes.log(node))?.len() })
    }

    /// Waits until it says something with these words, in its log and to whoever asks for its health; `repeat` is done before
    /// each look. Gives what its log has.
    fn wait_for(
        &self,
        nodes: &Nodes,
        words: &str,
        mut repeat: impl FnMut() -> io::Result<()>,
    ) -> Result<String, FailoverError> {
        let watch = Stopwatch::start();
        let (mut logged, mut told) = (None, None);
        while logged.is_none() || told.is_none() {
            if watch.left_of(SAID_WITHIN).is_none() {
                let place = if told.is_none() { "`cluster health`" } else { "its log" };
                return Err(FailoverError::Unsaid(format!("{words:?} is not in {place}")));
            }
            repeat()?;
            let log = fs::read(nodes.log(self.node))?;
            logged = logged.or_else(|| line_with(words, log.get(self.heard_bytes..).unwrap_or_default()));
            if told.is_none() {
                told = health(nodes, self.node)?.and_then(|problems| line_with(words, &problems));
            }
            park_timeout(POLLED_EVERY);
        }
        let [told, logged] = [told, logged].map(Option::unwrap_or_default);
        println!("  health: {told}\n  log: {logged}");
        Ok(logged)
    }
}

fn line_with(words: &str, text: &[u8]) -> Option<String> {
    let text = String::from_utf8_lossy(text);
    text.lines().find(|line| line.contains(words)).map(str::to_owned)
}

/// What `cluster health` says to be wrong, if a node answers and something is.
fn health(nodes: &Nodes, node: usize) -> io::Result<Option<Vec<u8>>> {
    let mut command = Command::new(nodes.place().join(PROGRAM));
    command.args(["cluster", "health", "--broker", &nodes.broker(node)]).stdin(Stdio::null());
    let output = command.output()?;
    Ok((output.status.code() == Some(UNHEALTHY)).then_some(output.stdout))
}
