//! Increments one key with lookups and conditional writes, and creates and cancels schedules, while their leaders fail.
//!
//! Porcupine checks the key's history. The log decides on the writes whose outcome is unknown.

use std::collections::BTreeMap;
use std::fs::File;
use std::process::Command;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use ringmain_client::blocking::Client;
use ringmain_client::{
    ClientConfig, ClientError, ConfigEntry, ConsumerConfig, CreateTopicRequest, Expect, Offset,
    ProduceRecord, Record, Start, TimestampMs,
};
use ringmain_tests::clock::Stopwatch;
use ringmain_tests::interop::install::porcupine;
use ringmain_tests::wait::wait_until;
use serde::Serialize;

use super::network::{Host, Network};
use super::{FailoverError, NODES, Nodes, WHOLE_WITHIN};
use crate::siege::run::pause;

const WRITERS: usize = 16;
const COUNTER: &str = "counter";
const LATER: &str = "later";
const DUE: &str = "due";
/// Porcupine's memory grows with the square of the history.
const THINK_TIME: Duration = Duration::from_millis(150);
const DELAY_MS: i64 = 1_500;

/// What a lookup, a conflict or a write has seen as the key's offset, and what it has left.
#[derive(Clone, Copy, Debug, Serialize)]
struct Operation {
    call: u128,
    r#return: u128,
    before: i64,
    after: i64,
}

#[derive(Default)]
struct History {
    lookups: Vec<Operation>,
    /// Each write's value, which is unique, and its result.
    writes: Vec<(Operation, String, Result<Option<Offset>, ClientError>)>,
}

struct Run {
    watch: Stopwatch,
    is_over: AtomicBool,
    increments: AtomicU64,
}

/// When each schedule is due, and whether it must be delivered, if that is known.
type Schedules = Vec<(TimestampMs, Option<bool>)>;

/// Replaces the key's leader this many times.
///
/// # Errors
/// Returns an error if a guarantee is broken, or the cluster does not recover.
pub fn run(times: usize, network: Option<&Network>) -> Result<(), FailoverError> {
    let mut nodes = Nodes::new(network.cloned())?;
    let result = run_on(&mut nodes, times, network);
    nodes.explain(result, |()| true)
}

/// Returns the checker's path. The first call needs a registry, which a test's own network cannot reach.
///
/// # Errors
/// Returns an error if it cannot be installed.
pub fn install_checker() -> Result<std::path::PathBuf, FailoverError> {
    porcupine().map_err(|error| FailoverError::Keys(error.to_string()))
}

fn run_on(nodes: &mut Nodes, times: usize, network: Option<&Network>) -> Result<(), FailoverError> {
    nodes.start_all()?;
    let client = nodes.wait_until_healthy(WHOLE_WITHIN)?;
    for (name, partitions, settings) in [
        (COUNTER, 1, "key.index=true append.conditions=required"),
        (DUE, 2, ""),
        (LATER, 3, "schedule.target=due"),
    ] {
        let configs = settings.split(' ').filter_map(|it| it.split_once('='));
        let configs =
            configs.map(|(key, value)| ConfigEntry { key: key.into(), value: value.into() }).collect();
        client.create_topic(CreateTopicRequest {
            configs,
            replication_factor: 3,
            ..CreateTopicRequest::new(name, partitions)
        })?;
    }
    // Half of the writers stay with one node, even if that is a replaced leader.
    let connect = |writer| {
        let config = ClientConfig { request_timeout: Duration::from_secs(2), ..ClientConfig::default() };
        Client::connect(&nodes.broker(writer % NODES), config)
            .map(|it| if writer % 2 == 0 { it.through_one_node() } else { it })
    };
    let writers = (0..WRITERS).map(connect).collect::<Result<Vec<_>, _>>()?;
    let run =
        &Run { watch: Stopwatch::start(), is_over: AtomicBool::new(false), increments: AtomicU64::new(0) };
    let (faults, histories, schedules) = std::thread::scope(|scope| {
        let writers = Vec::from_iter(
            writers.iter().enumerate().map(|(number, it)| scope.spawn(move || run.increment(it, number))),
        );
        let schedules = scope.spawn(|| run.schedule(&client));
        let faults = (0..times).try_for_each(|time| run.replace_leader(nodes, time, network));
        run.is_over.store(true, Ordering::Relaxed);
        (
            faults,
            Vec::from_iter(writers.into_iter().map(|it| it.join().expect("no panic"))),
            schedules.join().expect("no panic"),
        )
    });
    faults?;
    let client = nodes.wait_until_healthy(WHOLE_WITHIN)?;
    println!("{times} leaders replaced");
    check_counter(nodes, histories, &read_all(&client, COUNTER)?)?;
    let is_gone = |key: usize| wait_until(WHOLE_WITHIN, || client.get(LATER, key.to_string()) == Ok(None));
    ensure((0..schedules.len()).all(is_gone), "a schedule stays pending")?;
    check_schedules(&schedules, &read_all(&client, DUE)?)?;
    nodes.check_for_panics()
}

impl Run {
    fn now(&self) -> u128 {
        self.watch.elapsed().as_nanos()
    }

    fn replace_leader(
        &self,
        nodes: &mut Nodes,
        time: usize,
        network: Option<&Network>,
    ) -> Result<(), FailoverError> {
        nodes.wait_until_replicas_in_sync(WHOLE_WITHIN)?;
        let leader = nodes.leader(COUNTER, 0, WHOLE_WITHIN)?;
        let await_successor = || {
            let before = self.increments.load(Ordering::Relaxed);
            ensure(
                wait_until(WHOLE_WITHIN, || self.increments.load(Ordering::Relaxed) > before + 8),
                "writes do not resume",
            )
        };
        match (time % 3, network) {
            (0, Some(network)) => {
                // Its clients still reach it.
                for other in (0..NODES).filter(|&other| other != leader) {
                    network.cut(Host::Node(other), leader)?;
                    network.cut(Host::Node(leader), other)?;
                }
                await_successor()?;
                network.heal()?;
            }
            (1, _) => {
                nodes.stop(leader)?;
                await_successor()?;
                nodes.go_on(leader)?;
            }
            _ => {
                nodes.kill(leader)?;
                await_successor()?;
                nodes.start(leader)?;
            }
        }
        await_successor()
    }

    fn increment(&self, client: &Client, writer: usize) -> History {
        let mut history = History::default();
        while !self.is_over.load(Ordering::Relaxed) {
            pause(THINK_TIME);
            let call = self.now();
            let Ok(found) = client.get(COUNTER, "n") else { continue };
            let before = found.as_ref().map_or(-1, |record| record.offset.get());
            let lookup = Operation { call, r#return: self.now(), before, after: before };
            history.lookups.push(lookup);
            let value = format!("{} by {writer} at {call}", found.as_ref().map_or(0, count_of) + 1);
            let call = self.now();
            let result = client.append_if(
                COUNTER,
                &[ProduceRecord::new(&value).key("n")],
                Expect::KeyOffset(Offset(before)),
            );
            self.increments.fetch_add(result.is_ok().into(), Ordering::Relaxed);
            history.writes.push((
                Operation { call, r#return: self.now(), ..lookup },
                value,
                result.map(|it| it.offset),
            ));
        }
        history
    }

    /// Cancels every third schedule.
    fn schedule(&self, client: &Client) -> Schedules {
        let mut schedules = Schedules::new();
        while !self.is_over.load(Ordering::Relaxed) {
            pause(THINK_TIME / 10);
            let (key, due) = (schedules.len().to_string(), TimestampMs(wall_ms() + DELAY_MS));
            let mut is_delivered =
                client.schedule(LATER, &ProduceRecord::new(&key).key(&key), due).ok().map(|_| true);
            if is_delivered.is_some() && schedules.len().is_multiple_of(3) {
                is_delivered =
                    (client.cancel_schedule(LATER, &key).is_ok() && wall_ms() < due.get()).then_some(false);
            }
            schedules.push((due, is_delivered));
        }
        schedules
    }
}

fn check_counter(nodes: &Nodes, histories: Vec<History>, log: &[Record]) -> Result<(), FailoverError> {
    ensure(log.iter().map(count_of).eq(1..=log.len()), "an increment is lost or doubled")?;
    let stored =
        BTreeMap::from_iter(log.iter().map(|it| (it.value.as_deref().unwrap_or_default(), it.offset)));
    let (mut operations, mut conflicts, mut unknown) = (Vec::new(), 0, 0);
    for History { lookups, writes } in histories {
        operations.extend(lookups);
        for (write, value, result) in writes {
            operations.extend(match (result, stored.get(value.as_bytes())) {
                (Ok(Some(acknowledged)), Some(&at)) if acknowledged == at => {
                    Some(Operation { after: at.get(), ..write })
                }
                (Err(ClientError::Conflict { current: Some(at) }), None) if at.get() != write.before => {
                    conflicts += 1;
                    Some(Operation { before: at.get(), after: at.get(), ..write })
                }
                (Err(error), at) if error.may_have_happened() => {
                    unknown += 1;
                    at.map(|at| Operation { after: at.get(), r#return: i64::MAX as u128, ..write })
                }
                (Err(ClientError::TimedOut { .. } | ClientError::Refused { .. }), None) => None,
                (result, at) => {
                    return ensure(false, &format!("{value:?} has got {result:?}, and is stored at {at:?}"));
                }
            });
        }
    }
    println!(
        "{} increments, {conflicts} conflicts, {unknown} unknown outcomes, {} operations",
        log.len(),
        operations.len()
    );
    let verdict = |operations: &[Operation]| -> Result<String, FailoverError> {
        let path = nodes.scratch().join("history.json");
        std::fs::write(&path, serde_json::to_vec(operations).expect("they are numbers"))?;
        Ok(String::from_utf8_lossy(
            &Command::new(install_checker()?).stdin(File::open(path)?).output()?.stdout,
        )
        .into())
    };
    let found = verdict(&operations)?;
    ensure(found == "Ok", &format!("Porcupine's verdict is {found:?}"))?;
    let first = operations.iter().filter(|it| it.after != it.before).min_by_key(|it| it.r#return).copied();
    operations.extend(first.map(|it| Operation {
        call: it.r#return + 1,
        r#return: it.r#return + 2,
        after: it.before,
        ..it
    }));
    ensure(verdict(&operations)? == "Illegal", "Porcupine misses a planted stale read")?;
    println!("the history is linearizable, and is not with a planted stale read");
    Ok(())
}

fn check_schedules(schedules: &Schedules, delivered: &[Record]) -> Result<(), FailoverError> {
    let mut lateness = BTreeMap::new();
    for record in delivered {
        let late_ms = record.timestamp.get() - schedules[count_of(record)].0.get();
        ensure(late_ms >= 0, "a schedule is delivered early")?;
        lateness.entry(count_of(record)).or_insert(late_ms);
    }
    for (key, &(_, expected)) in schedules.iter().enumerate() {
        let problem = format!("schedule {key} is lost, or delivered after its cancellation");
        ensure(expected.is_none_or(|expected| expected == lateness.contains_key(&key)), &problem)?;
    }
    let (all, once, latest) = (schedules.len(), lateness.len(), lateness.values().max().unwrap_or(&0));
    println!(
        "{all} schedules, {once} delivered at most {latest} ms late, {} repeated",
        delivered.len() - once
    );
    ensure(once > 0, "no schedule is delivered")
}

/// Returns the number with which a record's value begins.
fn count_of(record: &Record) -> usize {
    let value = String::from_utf8_lossy(record.value.as_deref().unwrap_or_default());
    value.split(' ').next().and_then(|number| number.parse().ok()).expect("this test has written it")
}

fn read_all(client: &Client, topic: &str) -> Result<Vec<Record>, ClientError> {
    let consumer = client.consumer(ConsumerConfig::default());
    consumer.assign_range(topic, Start::Beginning..Start::End)?;
    consumer.records().collect()
}

fn ensure(holds: bool, problem: &str) -> Result<(), FailoverError> {
    if holds { Ok(()) } else { Err(FailoverError::Keys(problem.to_owned())) }
}

fn wall_ms() -> i64 {
    std::time::UNIX_EPOCH.elapsed().unwrap_or_default().as_millis() as i64
}
