//! Checks that clients read a compacted topic to its end, across the offset gaps that compaction leaves at the ends of segments.

use std::net::SocketAddr;
use std::time::Duration;

use ringmain_tests::interop::error::InteropError;
use ringmain_tests::wait::wait_until;
use serde_json::json;

use super::program::{Program, Programs};
use super::records::{Record, numbered, read};
use super::{Findings, Subject, raw};

const TOPIC: &str = "compacted";
/// Number of segments. Each has records that survive compaction, followed by some that do not.
const SEGMENTS: usize = 3;
const RECORDS: usize = 20;
/// Time limit for a segment to be closed by age and compacted.
const COMPACTED_WITHIN: Duration = Duration::from_secs(60);

/// Has every client read the topic.
pub fn run(programs: &Programs, broker: &Subject) -> Findings {
    let mut findings = Findings::default();
    let prepared = prepare(programs, broker.address());
    let started = prepared.and_then(|expected| Ok((programs.start(broker.address())?, expected)));
    let Some((running, expected)) = findings.take(started) else { return findings };
    for mut program in running {
        findings.note(read_all(&mut program, &expected));
    }
    findings
}

/// Creates the topic and returns the records that survive compaction.
fn prepare(programs: &Programs, broker: SocketAddr) -> Result<Vec<Record>, InteropError> {
    let Some(client) = programs.libraries().next() else {
        return Err(InteropError::Wrong("compacted: no client can make a topic".to_owned()));
    };
    let mut producer = programs.start_one(client, broker)?;
    let settings = json!({
        "cleanup.policy": "compact",
        "segment.ms": "1000",
        "min.cleanable.dirty.ratio": "0",
    });
    producer.send_request(&json!({"do": "create", "topic": TOPIC, "partitions": 1, "settings": settings}))?;
    let mut expected: Vec<Record> = Vec::new();
    let mut replaced = None;
    for segment in 0..SEGMENTS {
        let first = segment * 2 * RECORDS;
        // Each value is its own key.
        let staying = numbered(first..first + RECORDS, 1);
        let staying = staying.into_iter().map(|record| Record { key: record.value.clone(), ..record });
        let staying: Vec<Record> = staying.collect();
        let replacing = numbered(first + RECORDS..first + 2 * RECORDS, 1);
        let replacing = replacing.into_iter().map(|record| Record { key: Some("same".to_owned()), ..record });
        let replacing: Vec<Record> = replacing.collect();
        for records in [&staying, &replacing] {
            producer.send_request(
                &json!({"do": "produce", "topic": TOPIC, "codec": "none", "idempotent": true, "records": records}),
            )?;
        }
        expected.extend(staying);
        replaced = replacing.last().cloned();
        let mut count = Ok(0);
        let is_compacted = || {
            count = raw::count(broker, TOPIC, 0);
            !matches!(count, Ok(count) if count as usize != expected.len() + 1)
        };
        if !wait_until(COMPACTED_WITHIN, is_compacted) {
            return Err(InteropError::Wrong(format!(
                "compacted: {count:?} records are left instead of {}",
                expected.len() + 1
            )));
        }
        count?;
    }
    expected.extend(replaced);
    Ok(expected)
}

fn read_all(program: &mut Program, expected: &[Record]) -> Result<String, InteropError> {
    let (name, count) = (program.client.name, expected.len());
    let found = read(&program.send_request(&json!({"do": "read", "topics": [TOPIC], "count": count}))?)?;
    match found.iter().zip(expected).find(|(found, expected)| found.value != expected.value) {
        None => Ok(format!("compacted: {name} read all {count} records over {} gaps", SEGMENTS - 1)),
        Some((found, expected)) => Err(InteropError::Wrong(format!(
            "compacted: {name} read {:?} at offset {} instead of {:?}",
            found.value, found.offset, expected.value
        ))),
    }
}
