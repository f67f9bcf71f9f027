//! An input topic, the workers that read it, and their output topic. The CLI writes the input and tails the output, so errors are detected
//! as soon as a reader can see them.

use std::process::{Command, Stdio};
use std::time::Duration;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use ringmain_tests::interop::error::InteropError;
use ringmain_tests::interop::process::Process;
use serde_json::json;
use tempfile::TempDir;

use super::tally::{Tally, record};
use super::workers::{Kind, Start};
use crate::failover::Nodes;
use crate::interop::broker;
use crate::interop::program::Programs;
use crate::interop::records::read;

/// The CLI's output format for a record.
const TEMPLATE: &str = "%o %k %v\\n";

pub(super) struct Lane<'a> {
    programs: &'a Programs,
    kind: &'static Kind,
    /// The broker addresses for Kafka clients and for the CLI.
    brokers: String,
    native: String,
    state: TempDir,
    workers: Vec<Process>,
    feeder: Process,
    follower: Process,
    fed: usize,
    has_more_input: bool,
    seen: Tally,
    /// Number of times that a worker was killed, and that one exited with a failure.
    kills: usize,
    failures: usize,
}

impl<'a> Lane<'a> {
    pub(super) fn start(
        programs: &'a Programs,
        kind: &'static Kind,
        nodes: &Nodes,
    ) -> Result<Self, InteropError> {
        let native = nodes.brokers();
        for topic in [kind.input, kind.output] {
            print(&mut topic_command(&native, &["create", topic, "--partitions", "3"])?)?;
        }
        let start =
            |name, words: &[&str]| Process::start(name, &mut topic_command(&native, words)?, &programs.logs);
        let feeder = start("topic-produce", &["produce", kind.input, "-K", ":"])?;
        let follower = start("topic-consume", &["consume", kind.output, "-f", TEMPLATE])?;
        let mut lane = Self {
            programs,
            kind,
            brokers: nodes.kafka_brokers(),
            native,
            state: tempfile::tempdir().map_err(InteropError::io("making a folder for the state"))?,
            workers: Vec::new(),
            feeder,
            follower,
            fed: 0,
            has_more_input: true,
            seen: Tally::default(),
            kills: 0,
            failures: 0,
        };
        lane.feed();
        lane.workers =
            (0..kind.workers).map(|position| lane.start_worker(position)).collect::<Result<_, _>>()?;
        Ok(lane)
    }

    fn start_worker(&self, index: usize) -> Result<Process, InteropError> {
        let start = Start {
            packages: &self.programs.packages,
            brokers: &self.brokers,
            transactional_id: &format!("{}-{index}", self.kind.name),
            state: self.state.path(),
        };
        Process::start(self.kind.name, &mut self.kind.command(&start), &self.programs.logs)
    }

    /// Checks newly committed output, adds input, and restarts workers that have exited.
    pub(super) fn tend(&mut self) -> Result<(), InteropError> {
        while let Some(line) = self.follower.hear(Duration::ZERO) {
            take_line(&mut self.seen, &line).map_err(|problem| self.wrong(&problem))?;
        }
        for process in [&mut self.feeder, &mut self.follower] {
            if let Some(status) = process.ended() {
                return Err(process.problem(&format!("ended with {status}")));
            }
        }
        self.feed();
        for index in 0..self.workers.len() {
            // Discard the workers' output.
            while self.workers[index].hear(Duration::ZERO).is_some() {}
            if !self.is_through()
                && let Some(status) = self.workers[index].ended()
            {
                self.failures += usize::from(!status.success());
                self.workers[index] = self.start_worker(index)?;
            }
        }
        Ok(())
    }

    fn feed(&mut self) {
        while self.has_more_input && self.fed < self.seen() + self.kind.backlog {
            let (key, number) = record(self.fed);
            let value = if self.kind.counts { key.clone() } else { number.to_string() };
            self.feeder.say(&format!("{key}:{value}"));
            self.fed += 1;
        }
    }

    /// Kills a worker with SIGKILL, and starts a replacement with the same transactional id.
    pub(super) fn kill_worker(&mut self) -> Result<(), InteropError> {
        let index = self.kills % self.workers.len();
        self.workers[index].kill();
        self.workers[index] = self.start_worker(index)?;
        self.kills += 1;
        Ok(())
    }

    /// Returns the number of output records that are committed and read.
    pub(super) fn seen(&self) -> usize {
        self.seen.records()
    }

    pub(super) const fn end_input(&mut self) {
        self.has_more_input = false;
    }

    /// Returns whether the input is complete and the output has caught up with it.
    pub(super) fn is_through(&self) -> bool {
        !self.has_more_input && self.seen() >= self.fed
    }

    /// Reads the whole output again, with the command line and with the workers' client.
    pub(super) fn finish(mut self) -> Result<String, InteropError> {
        self.workers.clear();
        let whole = Tally::of_input(self.fed);
        let readers = [
            ("followed", Ok(&self.seen)),
            ("read by the command line", self.read_natively().as_ref().map_err(String::clone)),
            ("read by its client", self.read_by_client().as_ref().map_err(String::clone)),
        ]
        .map(|(how, tally)| match tally {
            Ok(tally) if *tally == whole => Ok(()),
            Ok(tally) => Err(self.wrong(&format!("{how}: {tally:?} instead of {whole:?}"))),
            Err(problem) => Err(self.wrong(&format!("{how}: {problem}"))),
        });
        readers.into_iter().collect::<Result<(), _>>()?;
        let Self { kind, fed, kills, failures, .. } = self;
        Ok(format!(
            "transactions: {}: {fed} records, each once and in order; its workers were killed {kills} times, and gave up {failures} times",
            kind.name
        ))
    }

    fn read_natively(&self) -> Result<Tally, String> {
        let consume = topic_command(&self.native, &["consume", self.kind.output, "-e", "-f", TEMPLATE]);
        let printed =
            consume.and_then(|mut consume| print(&mut consume)).map_err(|error| error.to_string())?;
        let mut tally = Tally::default();
        printed.lines().try_for_each(|line| take_line(&mut tally, line))?;
        Ok(tally)
    }

    fn read_by_client(&self) -> Result<Tally, String> {
        let client = self.programs.libraries().find(|client| client.name == self.kind.client);
        let command =
            json!({"do": "read", "topics": [self.kind.output], "count": self.fed, "committed": true});
        let program = self.programs.start_one(client.expect("it was looked for"), &self.brokers);
        let records = program.and_then(|mut program| read(&program.send_request(&command)?));
        let text = |bytes: Option<String>| {
            let bytes = BASE64_STANDARD.decode(bytes.unwrap_or_default()).unwrap_or_default();
            String::from_utf8_lossy(&bytes).into_owned()
        };
        let mut tally = Tally::default();
        for record in records.map_err(|error| error.to_string())? {
            tally.take(&text(record.key), &text(record.value))?;
        }
        Ok(tally)
    }

    pub(super) fn wrong(&self, problem: &str) -> InteropError {
        let (name, seen, fed) = (self.kind.name, self.seen(), self.fed);
        InteropError::Wrong(format!("transactions: {name}, at {seen} of {fed} records: {problem}"))
    }
}

fn take_line(tally: &mut Tally, line: &str) -> Result<(), String> {
    let [offset, key, value] = line.split(' ').collect::<Vec<_>>()[..] else {
        return Err(format!("{line:?} is no record"));
    };
    tally.take(key, value).map_err(|problem| format!("{problem}, at offset {offset}"))
}

fn topic_command(brokers: &str, words: &[&str]) -> Result<Command, InteropError> {
    let mut command = broker::command()?;
    command.arg("topic").args(words).args(["--broker", brokers]);
    Ok(command)
}

/// What a command prints that has to succeed.
fn print(command: &mut Command) -> Result<String, InteropError> {
    let done =
        command.stdin(Stdio::null()).output().map_err(InteropError::io("starting the command line"))?;
    if done.status.success() {
        return Ok(String::from_utf8_lossy(&done.stdout).into_owned());
    }
    let said = String::from_utf8_lossy(&done.stderr);
    Err(InteropError::Wrong(format!("transactions: {command:?} fails: {}", said.trim())))
}
