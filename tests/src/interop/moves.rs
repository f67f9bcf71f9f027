//! Compares partition reassignment on three nodes with Kafka. The Java tools must print the same output, and the admin client executes a
//! plan the way Cruise Control does.

use std::fs;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use ringmain_tests::clock::Stopwatch;
use ringmain_tests::interop::error::InteropError;
use ringmain_tests::wait::wait_until;
use serde_json::{Value, json};

use super::Findings;
use super::kafka::Kafka;
use super::program::{Program, Programs};
use super::tools::{CLIENT, Step, blank, difference};
use crate::failover::{Nodes, WHOLE_WITHIN};

/// Time limit for an unthrottled reassignment.
const DONE_WITHIN: Duration = Duration::from_secs(60);
/// Ringmain moves leadership to the preferred replica automatically, but no sooner than this after a reassignment starts.
const AUTO_ELECTION_AFTER: Duration = Duration::from_secs(10);
/// Number of records in the topic that the admin client reassigns.
const RECORDS: usize = 3_000;

const EXECUTE: &str = "kafka-reassign-partitions --execute --reassignment-json-file FILE";
const VERIFY: &str = "kafka-reassign-partitions --verify --reassignment-json-file FILE";
const CANCEL: &str = "kafka-reassign-partitions --cancel --reassignment-json-file FILE";
const LIST: &str = "kafka-reassign-partitions --list";
const DESCRIBE: &str = "kafka-topics --describe --topic t";
const ELECT: &str = "kafka-leader-election --election-type preferred --topic t --partition 0";

/// Each command that is compared, with what it printed.
type Transcript = Vec<(String, Vec<String>)>;

/// The Java client, connected to one cluster.
struct Session {
    program: Program,
    broker: SocketAddr,
    /// The input file for the tools.
    file: PathBuf,
    transcript: Transcript,
}

/// Runs the same steps on a three-node cluster of each broker in turn, and compares the results.
pub fn run(programs: &Programs) -> Findings {
    let mut findings = Findings::default();
    let reported = compare(programs, &mut findings);
    findings.note(reported);
    findings
}

fn compare(programs: &Programs, findings: &mut Findings) -> Result<String, InteropError> {
    if !programs.libraries().any(|client| client.name == CLIENT) {
        return Ok(format!("moves: not tried without {CLIENT}"));
    }
    let reported = {
        let mut nodes = Nodes::new(None).map_err(InteropError::io("making a place for three nodes"))?;
        nodes.start_all().map_err(InteropError::io("starting three nodes"))?;
        nodes.wait_until_healthy(WHOLE_WITHIN)?;
        let first = nodes.kafka_brokers().split(',').find_map(|address| address.parse().ok());
        let first = first.ok_or_else(|| InteropError::Wrong("no node has an address".to_owned()))?;
        try_cluster(programs, "Ringmain", first, findings)?
    };
    let kafka = Kafka::start_three(&programs.packages)?;
    let expected = try_cluster(programs, "Kafka", kafka.address(), findings)?;
    let mut same = 0;
    for ((line, reported), (_, expected)) in reported.iter().zip(&expected) {
        match difference(reported, expected) {
            None => same += 1,
            Some(difference) => findings.complaints.push(format!("moves: {line}\n{difference}")),
        }
    }
    Ok(format!("moves: {same} of {} commands print the same as with Kafka", expected.len()))
}

fn try_cluster(
    programs: &Programs,
    name: &str,
    broker: SocketAddr,
    findings: &mut Findings,
) -> Result<Transcript, InteropError> {
    let client = programs.libraries().find(|client| client.name == CLIENT).expect("it was looked for");
    let folder = tempfile::tempdir().map_err(InteropError::io("making a folder for a tool"))?;
    let (program, file) = (programs.start_one(client, broker)?, folder.path().join("plan.json"));
    let mut session = Session { program, broker, file, transcript: Vec::new() };
    let of_it = |error| InteropError::Wrong(format!("moves: with {name}: {error}"));
    findings.take(session.use_tools().map_err(of_it));
    let fact =
        format!("moves: {name} carries out a plan as Cruise Control sends it, and keeps {RECORDS} records");
    findings.note(session.use_admin_client().map(|()| fact).map_err(of_it));
    Ok(session.transcript)
}

impl Session {
    fn use_tools(&mut self) -> Result<(), InteropError> {
        // A new topic is placed randomly, so the comparison starts with it on node 1.
        self.prepare("kafka-topics --create --topic t --partitions 1 --replication-factor 3")?;
        self.wait_until(DESCRIBE, "Isr: 1,2,3")?;
        self.plan(&[1])?;
        self.prepare(EXECUTE)?;
        self.compare_when(VERIFY, "is completed")?;
        self.prepare(
            "kafka-producer-perf-test --topic t --num-records 8000 --record-size 1000 --throughput -1",
        )?;
        self.write(&json!({"version": 1, "topics": [{"topic": "t"}]}))?;
        self.compare("kafka-reassign-partitions --generate --topics-to-move-json-file FILE --broker-list 2")?;
        self.plan(&[1, 9])?;
        self.compare(EXECUTE)?;

        // At this throttle rate the reassignment would take 15 minutes.
        self.plan(&[1, 2, 3])?;
        self.compare(&format!("{EXECUTE} --throttle 10000"))?;
        self.compare_when(DESCRIBE, "Adding Replicas: 2,3")?;
        [LIST, VERIFY, EXECUTE, CANCEL].into_iter().try_for_each(|line| self.compare(line))?;
        self.compare_when(VERIFY, "replica set is 1 rather than")?;
        [LIST, CANCEL].into_iter().try_for_each(|line| self.compare(line))?;

        self.plan(&[3, 2, 1])?;
        let since_move = Stopwatch::start();
        self.compare(&format!("{EXECUTE} --throttle 50000000"))?;
        self.compare_when(VERIFY, "is completed")?;
        self.wait_until(DESCRIBE, "Isr: 1,2,3")?;
        let mut elected = self.print(ELECT)?;
        if since_move.elapsed() >= AUTO_ELECTION_AFTER {
            // On a slow machine the preferred leader may already have been elected.
            let done = "Successfully completed leader election (PREFERRED)";
            for line in &mut elected {
                *line = line.replace("Valid replica already elected", done);
            }
        }
        self.transcript.push((ELECT.to_owned(), elected));
        self.wait_until(DESCRIBE, "Leader: 3")?;
        // The followers are in sync once they have responded to their new leader.
        self.compare_when(DESCRIBE, "Isr: 1,2,3")?;
        self.compare(ELECT)
    }

    fn use_admin_client(&mut self) -> Result<(), InteropError> {
        self.prepare("kafka-topics --create --topic cruise --partitions 3 --replication-factor 2")?;
        self.prepare(&format!(
            "kafka-producer-perf-test --topic cruise --num-records {RECORDS} --record-size 500 --throughput -1"
        ))?;
        self.program.send_request(&json!({"do": "move", "topic": "cruise", "throttle": 1_000_000}))?;
        let read =
            self.program.send_request(&json!({"do": "read", "topics": ["cruise"], "count": RECORDS}))?;
        match read["records"].as_array().map_or(0, Vec::len) {
            RECORDS => Ok(()),
            count => {
                Err(InteropError::Wrong(format!("{count} of {RECORDS} records are read after the move")))
            }
        }
    }

    fn plan(&self, replicas: &[u32]) -> Result<(), InteropError> {
        self.write(
            &json!({"version": 1, "partitions": [{"topic": "t", "partition": 0, "replicas": replicas}]}),
        )
    }

    fn write(&self, document: &Value) -> Result<(), InteropError> {
        fs::write(&self.file, document.to_string()).map_err(InteropError::io("writing what a tool reads"))
    }

    fn print(&mut self, line: &str) -> Result<Vec<String>, InteropError> {
        let printed = Step::of(line).run(&mut self.program, self.broker, &self.file)?;
        // This tool prints stack traces in its regular output.
        let printed = printed.iter().filter(|line| !line.starts_with("\tat "));
        Ok(printed.map(|line| with_sorted_isr(&blank(line, "\"log_dirs\":[\"/", ']'))).collect())
    }

    /// Runs a command that has to succeed, whatever it prints.
    fn prepare(&mut self, line: &str) -> Result<(), InteropError> {
        let printed = self.print(line)?;
        if printed.last().is_some_and(|last| last == "exit 0") {
            return Ok(());
        }
        Err(InteropError::Wrong(format!("{line} fails: {printed:?}")))
    }

    fn compare(&mut self, line: &str) -> Result<(), InteropError> {
        let printed = self.print(line)?;
        self.transcript.push((line.to_owned(), printed));
        Ok(())
    }

    /// Repeats a command until it prints `words`, and compares only the last output.
    fn compare_when(&mut self, line: &str, message: &str) -> Result<(), InteropError> {
        let printed = self.wait_until(line, message)?;
        self.transcript.push((line.to_owned(), printed));
        Ok(())
    }

    fn wait_until(&mut self, line: &str, words: &str) -> Result<Vec<String>, InteropError> {
        let mut printed = Ok(Vec::new());
        let is_over = wait_until(DONE_WITHIN, || {
            printed = self.print(line);
            printed.as_ref().ok().is_none_or(|lines| lines.iter().any(|line| line.contains(words)))
        });
        if is_over {
            return printed;
        }
        Err(InteropError::Wrong(format!("{line} never prints {words:?}, but {:?}", printed?)))
    }
}

/// Sorts the ISR in a line, because Kafka lists replicas in the order in which they caught up.
fn with_sorted_isr(line: &str) -> String {
    let sort = |field: &str| {
        let Some(nodes) = field.strip_prefix("Isr: ") else { return field.to_owned() };
        let mut nodes: Vec<&str> = nodes.split(',').collect();
        nodes.sort_unstable();
        format!("Isr: {}", nodes.join(","))
    };
    line.split('\t').map(sort).collect::<Vec<_>>().join("\t")
}
