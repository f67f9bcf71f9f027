//! Checks that producers and groups continue while the broker is killed and restarted. Each record must be stored once and in order, and be
//! read.

use core::ops::Range;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;

use ringmain_tests::interop::error::InteropError;
use ringmain_tests::process::Node;
use serde_json::json;

use super::clients::Client;
use super::groups::{self, CHANGE_AT_MOST};
use super::members::{Assignor, Members, PARTITIONS};
use super::program::{Program, Programs};
use super::records::{numbered, read};
use super::{Findings, Subject};

/// Number of records sent at a time.
pub(super) const RECORDS_AT_A_TIME: usize = 20;
/// How long the broker runs between two kills.
const LIFE: Duration = Duration::from_millis(1500);

/// Has every library produce while the broker is killed `kills` times.
pub fn run(programs: &Programs, broker: &mut Subject, kills: usize) -> Findings {
    let mut findings = Findings::default();
    let started = programs.start_libraries(broker.address()).and_then(|mut running| {
        // Send the first records, so that all producers are active before the first kill.
        running.iter_mut().try_for_each(begin)?;
        Ok(running)
    });
    let Some(mut running) = findings.take(started) else { return findings };
    let Subject::Ours(ours) = broker else {
        findings.facts.push("restart: not with a broker of others".to_owned());
        return findings;
    };
    let is_over = AtomicBool::new(false);
    let (killed, sent) = thread::scope(|scope| {
        let producing: Vec<_> =
            running.iter_mut().map(|program| scope.spawn(|| produce(program, &is_over))).collect();
        let killed = (0..kills).try_for_each(|_| {
            ours.run_for(LIFE)?;
            ours.restart().map_err(InteropError::from)
        });
        is_over.store(true, Ordering::Relaxed);
        let sent = producing.into_iter().map(|sent| sent.join().expect("producing does not panic"));
        (killed, sent.collect::<Vec<_>>())
    });
    if findings.take(killed).is_none() {
        return findings;
    }
    findings.note(read_on(programs, ours, kills));
    for (program, sent) in running.iter_mut().zip(sent) {
        findings.note(sent.and_then(|sent| {
            check(program, sent)?;
            let name = program.client.name;
            Ok(format!("restart: {sent} records of {name} over {kills} kills, each stored once and in order"))
        }));
    }
    findings
}

/// Has a group consume while records arrive and the broker is killed.
fn read_on(programs: &Programs, broker: &mut Node, kills: usize) -> Result<String, InteropError> {
    let topic = "read-on";
    let clients: Vec<&Client> = programs.libraries().filter(|client| !client.has_own_assignor).collect();
    let Some(first) = clients.first() else { return Ok("restart: no client for a group".to_owned()) };
    let mut producer = programs.start_one(first, broker.address("kafka"))?;
    producer
        .send_request(&json!({"do": "create", "topic": topic, "partitions": PARTITIONS, "settings": {}}))?;
    let mut group = Members::new(programs, broker.address("kafka"), topic.to_owned(), Assignor::Range);
    for (index, client) in clients.iter().enumerate() {
        group.join(index, client, None)?;
    }
    group.until("spread evenly", CHANGE_AT_MOST, Members::is_even)?;
    let is_over = AtomicBool::new(false);
    let (read, sent) = thread::scope(|scope| {
        let sending = scope.spawn(|| groups::send(&mut producer, topic, &is_over));
        let read = (0..kills).try_for_each(|_| {
            broker.restart()?;
            let before = group.read.len();
            let reads_on =
                |group: &Members<'_>| group.is_even() && group.read.len() > before + RECORDS_AT_A_TIME;
            group.until("reading on", CHANGE_AT_MOST, reads_on).map(drop)
        });
        is_over.store(true, Ordering::Relaxed);
        (read, sending.join().expect("sending does not panic"))
    });
    read?;
    let sent = sent?;
    group.until("all records read", CHANGE_AT_MOST, |group| group.read.len() == sent)?;
    let twice = group.read.values().filter(|&&times| times > 1).count();
    Ok(format!(
        "restart: {} members of a group read {sent} records over {kills} kills, none lost, {twice} read again",
        clients.len()
    ))
}

pub(super) fn begin(program: &mut Program) -> Result<(), InteropError> {
    program.send_request(
        &json!({"do": "create", "topic": topic(program.client.name), "partitions": 1, "settings": {}}),
    )?;
    send(program, 0..RECORDS_AT_A_TIME)
}

/// Sends numbered records until `is_over` is set, and returns the total count.
pub(super) fn produce(program: &mut Program, is_over: &AtomicBool) -> Result<usize, InteropError> {
    let mut sent = RECORDS_AT_A_TIME;
    while !is_over.load(Ordering::Relaxed) {
        send(program, sent..sent + RECORDS_AT_A_TIME)?;
        sent += RECORDS_AT_A_TIME;
    }
    Ok(sent)
}

pub(super) fn send(program: &mut Program, numbers: Range<usize>) -> Result<(), InteropError> {
    let records = numbered(numbers, 1);
    let topic = topic(program.client.name);
    program
        .send_request(&json!({"do": "produce", "topic": topic, "codec": "none", "idempotent": true, "records": records}))
        .map(drop)
}

/// Checks that every record is stored once and in order. A final record shows that no duplicate follows the others.
pub(super) fn check(program: &mut Program, sent: usize) -> Result<(), InteropError> {
    let topic = topic(program.client.name);
    send(program, sent..sent + 1)?;
    let found = read(&program.send_request(&json!({"do": "read", "topics": [topic], "count": sent + 1}))?)?;
    let expected = numbered(0..sent + 1, 1);
    let wrong = found.iter().zip(&expected).position(|(found, expected)| found.value != expected.value);
    match wrong {
        None => Ok(()),
        Some(number) => Err(InteropError::Wrong(format!(
            "{topic}: record {number} of {sent} is {:?} instead of {:?}",
            found[number].value, expected[number].value
        ))),
    }
}

/// Returns the topic to which a client sends.
pub(super) fn topic(client: &str) -> String {
    format!("numbers-{client}")
}
