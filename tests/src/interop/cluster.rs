//! Checks that clients continue while their partition leader, and then their group coordinator, is killed and restarted. Each record must
//! be stored once and in order, and be read, and the group must resume from its committed offsets.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::thread;
use std::time::Duration;

use ringmain_tests::clock::Stopwatch;
use ringmain_tests::interop::error::InteropError;
use ringmain_tests::wait::wait_until;
use serde_json::json;

use super::clients::Client;
use super::program::{Program, Programs};
use super::records::{numbered, read};
use super::restart::{RECORDS_AT_A_TIME, begin, check, send, topic};
use super::{Findings, raw};
use crate::failover::{Nodes, WHOLE_WITHIN};

/// Time limit for a client to discover the new leader. It is generous to allow for slow machines.
const PROGRESS_TIMEOUT: Duration = Duration::from_secs(30);

/// A producer and a consumer of one client, each in its own process.
struct Pair {
    producer: Program,
    reader: Program,
    sent: Progress,
    read: Progress,
}

/// A program's progress and its longest stall.
#[derive(Debug)]
struct Progress {
    began: Stopwatch,
    records: AtomicUsize,
    /// Time of the last progress, in milliseconds since the start.
    last_ms: AtomicU64,
    longest_ms: AtomicU64,
}

/// The progress of a client's running programs.
#[derive(Clone, Copy, Debug)]
struct Watched<'a> {
    name: &'static str,
    sent: &'a Progress,
    read: &'a Progress,
}

/// The role of the node that is killed.
#[derive(Clone, Copy, Debug)]
enum Lost {
    Leader,
    Coordinator,
}

/// Has every library write and read while nodes of its cluster are killed.
pub fn run(programs: &Programs) -> Findings {
    let mut findings = Findings::default();
    let tried = lose_nodes(programs, &mut findings);
    findings.take(tried);
    findings
}

fn lose_nodes(programs: &Programs, findings: &mut Findings) -> Result<(), InteropError> {
    let mut nodes = Nodes::new(None).map_err(InteropError::io("making a place for three nodes"))?;
    nodes.start_all().map_err(InteropError::io("starting three nodes"))?;
    nodes.wait_until_healthy(WHOLE_WITHIN)?;
    let brokers = nodes.kafka_brokers();
    let mut pairs = programs
        .libraries()
        .map(|client| Pair::start(programs, client, &brokers))
        .collect::<Result<Vec<_>, _>>()?;
    let (is_over, is_written) = (AtomicBool::new(false), AtomicBool::new(false));
    let (lost, ended) = thread::scope(|scope| {
        let (mut writing, mut reading, mut watched) = (Vec::new(), Vec::new(), Vec::new());
        for Pair { producer, reader, sent, read } in &mut pairs {
            let (sent, read) = (&*sent, &*read);
            watched.push(Watched { name: producer.client.name, sent, read });
            writing.push(scope.spawn(|| write(producer, sent, &is_over)));
            reading.push(scope.spawn(|| follow(reader, sent, read, &is_written)));
        }
        let lost = lose_each(&mut nodes, &watched, findings);
        is_over.store(true, Ordering::Relaxed);
        let written: Vec<_> =
            writing.into_iter().map(|writing| writing.join().expect("writing does not panic")).collect();
        is_written.store(true, Ordering::Relaxed);
        let read = reading.into_iter().map(|reading| reading.join().expect("reading does not panic"));
        let ended: Vec<_> = written.into_iter().zip(read).map(|(written, read)| written.and(read)).collect();
        (lost, ended)
    });
    if lost.is_err() {
        let logs = nodes.keep_logs().map_err(InteropError::io("keeping what the nodes said"))?;
        eprintln!("what the nodes said: {}", logs.display());
    }
    findings.take(lost);
    for (pair, ended) in pairs.into_iter().zip(ended) {
        findings.note(ended.and_then(|read| pair.finish(programs, &brokers, &read)));
    }
    Ok(())
}

/// For each client, kills its partition leader and then its group coordinator.
fn lose_each(
    nodes: &mut Nodes,
    clients: &[Watched<'_>],
    findings: &mut Findings,
) -> Result<(), InteropError> {
    // Make sure that all clients are working before the first node is killed.
    wait_for_client_progress(clients, "the start")?;
    for (name, lost) in
        clients.iter().flat_map(|client| [(client.name, Lost::Leader), (client.name, Lost::Coordinator)])
    {
        nodes.wait_until_healthy(WHOLE_WITHIN)?;
        let node = match lost {
            Lost::Leader => nodes.leader(&topic(name), 0, WHOLE_WITHIN)?,
            Lost::Coordinator => coordinator(nodes, name)?,
        };
        let what = format!("{} of {name} killed", lost.name());
        clients.iter().flat_map(|client| [client.sent, client.read]).for_each(Progress::forget_pauses);
        nodes.kill(node).map_err(InteropError::io("killing a node"))?;
        wait_for_client_progress(clients, &what)?;
        let pauses: Vec<String> = clients.iter().map(Watched::pauses).collect();
        let pauses = pauses.join("; ");
        findings.facts.push(format!("cluster: {what}; longest pauses in writing, reading: {pauses}"));
        nodes.start(node).map_err(InteropError::io("starting a node again"))?;
    }
    nodes.wait_until_healthy(WHOLE_WITHIN)?;
    Ok(())
}

/// Waits until each client has written records that were not yet in flight, and has read some of them.
fn wait_for_client_progress(clients: &[Watched<'_>], since: &str) -> Result<(), InteropError> {
    let before: Vec<usize> = clients.iter().map(|client| client.sent.records()).collect();
    let stuck = || {
        clients.iter().zip(&before).find(|(client, before)| {
            client.sent.records() < *before + 2 * RECORDS_AT_A_TIME
                || client.read.records() <= *before + RECORDS_AT_A_TIME
        })
    };
    if !wait_until(PROGRESS_TIMEOUT, || stuck().is_none())
        && let Some((Watched { name, sent, read }, before)) = stuck()
    {
        let (sent, read) = (sent.records(), read.records());
        return Err(InteropError::Wrong(format!(
            "cluster: {PROGRESS_TIMEOUT:?} after {since}, {name} has written {sent} records, {before} before, and read {read}"
        )));
    }
    Ok(())
}

/// Returns the node that coordinates a client's group.
fn coordinator(nodes: &Nodes, client: &str) -> Result<usize, InteropError> {
    let brokers = nodes.kafka_brokers();
    let mut found = None;
    wait_until(WHOLE_WITHIN, || {
        found = raw::coordinator(&brokers, &group(client)).transpose();
        found.is_some()
    });
    let id = found.unwrap_or_else(|| {
        Err(InteropError::Wrong(format!("cluster: nobody coordinates {}", group(client))))
    })?;
    // Node ids start at 1.
    Ok(id - 1)
}

impl Lost {
    const fn name(self) -> &'static str {
        match self {
            Self::Leader => "leader",
            Self::Coordinator => "coordinator",
        }
    }
}

impl Pair {
    fn start(programs: &Programs, client: &'static Client, brokers: &str) -> Result<Self, InteropError> {
        let mut producer = programs.start_one(client, brokers)?;
        let mut reader = programs.start_one(client, brokers)?;
        begin(&mut producer)?;
        join(&mut reader, client.name)?;
        let pair = Self { producer, reader, sent: Progress::new(), read: Progress::new() };
        pair.sent.advance(RECORDS_AT_A_TIME);
        Ok(pair)
    }

    /// Checks that all records are stored once and in order and were read, and that the next group member resumes after them.
    fn finish(
        mut self,
        programs: &Programs,
        brokers: &str,
        read_values: &BTreeMap<String, usize>,
    ) -> Result<String, InteropError> {
        let client = self.producer.client;
        let sent = self.sent.records();
        let twice = read_values.values().filter(|&&times| times > 1).count();
        self.reader.send_request(&json!({"do": "leave", "member": "one"}))?;
        check(&mut self.producer, sent)?;
        let mut heir = programs.start_one(client, brokers)?;
        join(&mut heir, client.name)?;
        let next = read(&heir.send_request(&json!({"do": "poll", "member": "one", "count": 1}))?)?;
        let expected = numbered(sent..sent + 1, 1);
        if next[0].value != expected[0].value {
            let found = next[0].offset;
            return Err(InteropError::Wrong(format!(
                "cluster: the group of {} goes on at {found} instead of {sent}",
                client.name
            )));
        }
        let name = client.name;
        Ok(format!(
            "cluster: {sent} records of {name}, each stored once and in order, and read; {twice} read again"
        ))
    }
}

fn group(client: &str) -> String {
    format!("readers-{client}")
}

fn join(program: &mut Program, name: &str) -> Result<(), InteropError> {
    let join = json!({
        "do": "join",
        "member": "one",
        "group": group(name),
        "topic": topic(name),
        "assignor": "range",
        "instance": null,
    });
    program.send_request(&join).map(drop)
}

/// Sends numbered records until `is_over` is set.
fn write(producer: &mut Program, sent: &Progress, is_over: &AtomicBool) -> Result<(), InteropError> {
    while !is_over.load(Ordering::Relaxed) {
        let first = sent.records();
        send(producer, first..first + RECORDS_AT_A_TIME)?;
        sent.advance(first + RECORDS_AT_A_TIME);
    }
    Ok(())
}

/// Reads until everything is written and read. Returns how often each value was received.
fn follow(
    reader: &mut Program,
    sent: &Progress,
    progress: &Progress,
    is_written: &AtomicBool,
) -> Result<BTreeMap<String, usize>, InteropError> {
    let mut found = BTreeMap::new();
    let mut since_written = None;
    loop {
        let records = read(&reader.send_request(&json!({"do": "hold", "member": "one"}))?)?;
        for value in records.into_iter().filter_map(|record| record.value) {
            *found.entry(value).or_default() += 1;
        }
        if found.len() > progress.records() {
            progress.advance(found.len());
        }
        if !is_written.load(Ordering::Relaxed) {
            continue;
        }
        let sent = sent.records();
        if found.len() >= sent {
            return Ok(found);
        }
        if since_written.get_or_insert_with(Stopwatch::start).left_of(PROGRESS_TIMEOUT).is_none() {
            let (name, found) = (reader.client.name, found.len());
            return Err(InteropError::Wrong(format!("cluster: {name} read {found} of {sent} records")));
        }
    }
}

impl Watched<'_> {
    fn pauses(&self) -> String {
        let [sent, read] = [self.sent, self.read].map(|progress| progress.longest_pause().as_secs_f64());
        format!("{} {sent:.1} s, {read:.1} s", self.name)
    }
}

impl Progress {
    fn new() -> Self {
        Self {
            began: Stopwatch::start(),
            records: AtomicUsize::new(0),
            last_ms: AtomicU64::new(0),
            longest_ms: AtomicU64::new(0),
        }
    }

    fn now_ms(&self) -> u64 {
        u64::try_from(self.began.elapsed().as_millis()).unwrap_or(u64::MAX)
    }

    fn records(&self) -> usize {
        self.records.load(Ordering::Relaxed)
    }

    /// Updates the record count to `records`.
    fn advance(&self, records: usize) {
        let now = self.now_ms();
        let before = self.last_ms.swap(now, Ordering::Relaxed);
        self.longest_ms.fetch_max(now.saturating_sub(before), Ordering::Relaxed);
        self.records.store(records, Ordering::Relaxed);
    }

    /// Resets the longest pause.
    fn forget_pauses(&self) {
        self.longest_ms.store(0, Ordering::Relaxed);
    }

    fn longest_pause(&self) -> Duration {
        Duration::from_millis(self.longest_ms.load(Ordering::Relaxed))
    }
}
