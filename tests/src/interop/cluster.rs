//! Clients of a cluster go on while the node that leads their partition is killed and comes back, and then the one that coordinates
//! their group: each record is stored once and in order, and read, and the group goes on from where it had committed.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::thread;
use std::time::Duration;

use serde_json::json;

use super::clients::Client;
use super::error::InteropError;
use super::program::{Program, Programs};
use super::records::{numbered, read};
use super::restart::{RECORDS_AT_A_TIME, begin, check, send, topic};
use super::{Findings, raw};
use crate::crash::clock::Stopwatch;
use crate::failover::{Nodes, WHOLE_WITHIN, wait_for};

/// How long a client may take to find out who leads now. Nobody is as slow as that, but a machine may be.
const PROGRESS_TIMEOUT: Duration = Duration::from_secs(30);

/// A client that writes and reads, in a program each.
struct Pair {
    producer: Program,
    reader: Program,
    sent: Progress,
    read: Progress,
}

/// How far a program is, and the longest time in which it got no further.
#[derive(Debug)]
struct Progress {
    began: Stopwatch,
    records: AtomicUsize,
    /// In milliseconds since it began.
    last_ms: AtomicU64,
    longest_ms: AtomicU64,
}

/// How a client's programs do while they work.
#[derive(Clone, Copy, Debug)]
struct Watched<'a> {
    name: &'static str,
    sent: &'a Progress,
    read: &'a Progress,
}

/// What is killed.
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

/// For each client, kills who leads its partition, and then who coordinates its group.
fn lose_each(
    nodes: &mut Nodes,
    clients: &[Watched<'_>],
    findings: &mut Findings,
) -> Result<(), InteropError> {
    // All are at it before the first node goes.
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

/// Waits until each has written something that was not under way yet, and has read of that.
fn wait_for_client_progress(clients: &[Watched<'_>], since: &str) -> Result<(), InteropError> {
    let before: Vec<usize> = clients.iter().map(|client| client.sent.records()).collect();
    let stuck = || {
        clients.iter().zip(&before).find(|(client, before)| {
            client.sent.records() < *before + 2 * RECORDS_AT_A_TIME
                || client.read.records() <= *before + RECORDS_AT_A_TIME
        })
    };
    if !wait_for(PROGRESS_TIMEOUT, || stuck().is_none())
        && let Some((Watched { name, sent, read }, before)) = stuck()
    {
        let (sent, read) = (sent.records(), read.records());
        return Err(InteropError::Wrong(format!(
            "cluster: {PROGRESS_TIMEOUT:?} after {since}, {name} has written {sent} records, {before} before, and read {read}"
        )));
    }
    Ok(())
}

/// The node that coordinates a client's group.
fn coordinator(nodes: &Nodes, client: &str) -> Result<usize, InteropError> {
    let brokers = nodes.kafka_brokers();
    let mut found = None;
    wait_for(WHOLE_WITHIN, || {
        found = raw::coordinator(&brokers, &group(client)).transpose();
        found.is_some()
    });
    let id = found.unwrap_or_else(|| {
        Err(InteropError::Wrong(format!("cluster: nobody coordinates {}", group(client))))
    })?;
    // Nodes count from one.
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

    /// Everything is stored once and in order, everything was read, and who joins the group next gets what comes next.
    fn finish(
        mut self,
        programs: &Programs,
        brokers: &str,
        read_values: &BTreeMap<String, usize>,
    ) -> Result<String, InteropError> {
        let client = self.producer.client;
        let sent = self.sent.records();
        let twice = read_values.values().filter(|&&times| times > 1).count();
        self.reader.ask(&json!({"do": "leave", "member": "one"}))?;
        check(&mut self.producer, sent)?;
        let mut heir = programs.start_one(client, brokers)?;
        join(&mut heir, client.name)?;
        let next = read(&heir.ask(&json!({"do": "poll", "member": "one", "count": 1}))?)?;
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
    program.ask(&join).map(drop)
}

/// Sends numbers until it is over.
fn write(producer: &mut Program, sent: &Progress, is_over: &AtomicBool) -> Result<(), InteropError> {
    while !is_over.load(Ordering::Relaxed) {
        let first = sent.records();
        send(producer, first..first + RECORDS_AT_A_TIME)?;
        sent.advance(first + RECORDS_AT_A_TIME);
    }
    Ok(())
}

/// Reads until all is written and read; says how often it got each value.
fn follow(
    reader: &mut Program,
    sent: &Progress,
    progress: &Progress,
    is_written: &AtomicBool,
) -> Result<BTreeMap<String, usize>, InteropError> {
    let mut found = BTreeMap::new();
    let mut since_written = None;
    loop {
        let records = read(&reader.ask(&json!({"do": "hold", "member": "one"}))?)?;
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

    /// There are so many now.
    fn advance(&self, records: usize) {
        let now = self.now_ms();
        let before = self.last_ms.swap(now, Ordering::Relaxed);
        self.longest_ms.fetch_max(now.saturating_sub(before), Ordering::Relaxed);
        self.records.store(records, Ordering::Relaxed);
    }

    /// Pauses count from now on.
    fn forget_pauses(&self) {
        self.longest_ms.store(0, Ordering::Relaxed);
    }

    fn longest_pause(&self) -> Duration {
        Duration::from_millis(self.longest_ms.load(Ordering::Relaxed))
    }
}
