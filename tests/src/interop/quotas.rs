//! Checks that clients with quotas are throttled, whichever shards own their connections, and lose no records.

use std::thread;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use ringmain_tests::clock::{Stopwatch, now_ms};
use ringmain_tests::interop::error::InteropError;
use ringmain_tests::process::Node;
use serde_json::json;

use super::Findings;
use super::broker::start_node;
use super::logins::ringmain;
use super::program::{Program, Programs};
use super::records::{PARTITIONS, Record, read};

/// The produce and consume quota of each client id.
const BYTES_A_SECOND: u32 = 400_000;
/// Number of programs that share one quota.
const SHARING: u32 = 2;
/// Number of times that each program sends.
const ROUNDS: u32 = 30;
/// Number of records per round.
const RECORDS: u32 = 10;
/// Size of each record.
const RECORD_BYTES: u32 = 10_000;
/// Seconds' worth of quota that is not throttled: the first second, and each program's last request, which is worth at most one second.
const SECONDS_FREE: u32 = 1 + SHARING;

/// Has every library produce and consume above its quota.
pub fn run(programs: &Programs) -> Findings {
    let mut findings = Findings::default();
    let Some(mut broker) = findings.take(start()) else { return findings };
    let address = broker.address("kafka");
    thread::scope(|scope| {
        let sharing =
            |client| (0..SHARING).map(|_| programs.start_one(client, address)).collect::<Result<Vec<_>, _>>();
        let trying: Vec<_> =
            programs.libraries().map(|client| scope.spawn(move || exceed(&mut sharing(client)?))).collect();
        for tried in trying {
            findings.note(tried.join().expect("trying does not panic"));
        }
    });
    findings.take(broker.stop().map_err(InteropError::from));
    findings
}

fn start() -> Result<Node, InteropError> {
    let broker = start_node(&std::env::temp_dir(), &[])?;
    let (native, rate) = (broker.address("native").to_string(), BYTES_A_SECOND.to_string());
    ringmain(&[
        "quota",
        "set",
        "--client-id",
        "*",
        "--produce",
        &rate,
        "--consume",
        &rate,
        "--broker",
        &native,
    ])?;
    Ok(broker)
}

/// Has several programs of one client each write a topic and read it back.
fn exceed(sharing: &mut [Program]) -> Result<String, InteropError> {
    let name = sharing[0].client.name;
    for (index, program) in sharing.iter_mut().enumerate() {
        let topic = format!("{name}-{index}");
        program.send_request(
            &json!({"do": "create", "topic": topic, "partitions": PARTITIONS, "settings": {}}),
        )?;
    }
    let (producing, consuming) = (together(sharing, produce)?, together(sharing, consume)?);
    let due = SHARING * ROUNDS * RECORDS * RECORD_BYTES / BYTES_A_SECOND;
    let message = format!(
        "produces in {producing:.1} s and consumes in {consuming:.1} s what its quota gives in {due} s"
    );
    if producing.min(consuming) < f64::from(due - SECONDS_FREE) {
        return Err(InteropError::client(name, message));
    }
    Ok(format!("quotas: {name} {message}"))
}

/// Runs an operation on all programs and their topics, and returns the seconds until all have finished.
fn together(
    sharing: &mut [Program],
    work: fn(&mut Program, &str) -> Result<(), InteropError>,
) -> Result<f64, InteropError> {
    let since = Stopwatch::start();
    thread::scope(|scope| {
        let working = sharing.iter_mut().enumerate().map(|(index, program)| {
            let topic = format!("{}-{index}", program.client.name);
            scope.spawn(move || work(program, &topic))
        });
        working
            .collect::<Vec<_>>()
            .into_iter()
            .try_for_each(|work| work.join().expect("working does not panic"))
    })?;
    Ok(since.elapsed().as_secs_f64())
}

fn produce(program: &mut Program, topic: &str) -> Result<(), InteropError> {
    let value = BASE64_STANDARD.encode([7; RECORD_BYTES as usize]);
    let record = |number| Record {
        partition: number % PARTITIONS,
        value: Some(value.clone()),
        timestamp: Some(now_ms()),
        ..Record::default()
    };
    let records: Vec<_> = (0..RECORDS).map(record).collect();
    let command =
        json!({"do": "produce", "topic": topic, "codec": "none", "idempotent": true, "records": records});
    (0..ROUNDS).try_for_each(|_| program.send_request(&command).map(drop))
}

fn consume(program: &mut Program, topic: &str) -> Result<(), InteropError> {
    let count = ROUNDS * RECORDS;
    let found =
        read(&program.send_request(&json!({"do": "read", "topics": [topic], "count": count}))?)?.len();
    if found == count as usize {
        return Ok(());
    }
    Err(InteropError::client(program.client.name, format!("reads {found} of {count} records")))
}
