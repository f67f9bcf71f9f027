//! Tests a Kafka Streams word count with a state store. It runs, stops, resumes, and restores its counts after losing its local files.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;
use std::time::Duration;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use ringmain_tests::clock::now_ms;
use ringmain_tests::interop::error::InteropError;
use ringmain_tests::interop::install::Package;
use ringmain_tests::interop::process::Process;
use serde_json::json;

use super::clients::java;
use super::program::{Program, Programs};
use super::records::{Record, read};
use super::{Findings, Subject};

const LINES: &[&str] = &["to be or not to be", "to see or not to see", "be", "see what is to be"];
/// Allows for JVM startup, the group noticing that the previous instance is gone, and topic creation.
const RUNNING_AT_MOST: Duration = Duration::from_secs(60);
const ENDED_AT_MOST: Duration = Duration::from_secs(40);

/// Runs the word count three times, each time resuming where it stopped.
pub fn run(programs: &Programs, broker: &Subject) -> Findings {
    let mut findings = Findings::default();
    let counted = programs.install_more("streams", &Package::FRAMEWORKS).and_then(|is_there| {
        if is_there { count(programs, broker) } else { Ok("streams: not tried".to_owned()) }
    });
    findings.note(counted);
    findings
}

fn count(programs: &Programs, broker: &Subject) -> Result<String, InteropError> {
    let Some(client) = programs.libraries().next() else { return Ok("streams: no client".to_owned()) };
    let mut program = programs.start_one(client, broker.address())?;
    for topic in ["lines", "words"] {
        program.send_request(&json!({"do": "create", "topic": topic, "partitions": 2, "settings": {}}))?;
    }
    let state = tempfile::tempdir().map_err(InteropError::io("making a folder for the state"))?;
    let mut words = BTreeMap::new();
    for round in 0..3 {
        if round == 2 {
            // Leave only the changelog on the broker.
            fs::remove_dir_all(state.path()).map_err(InteropError::io("removing the state"))?;
            fs::create_dir(state.path()).map_err(InteropError::io("making a folder for the state"))?;
        }
        send_lines(&mut program)?;
        for word in LINES.iter().flat_map(|line| line.split(' ')) {
            *words.entry(word.to_owned()).or_insert(0) += 1;
        }
        let streams = start(programs, broker, state.path())?;
        streams.hear_of("RUNNING", RUNNING_AT_MOST)?;
        check(&mut program, &words)?;
        streams.end(ENDED_AT_MOST)?;
    }
    let counted: usize = words.values().sum();
    Ok(format!("streams: {counted} words counted in three runs, the last one from the changelog alone"))
}

fn start(programs: &Programs, broker: &Subject, state: &Path) -> Result<Process, InteropError> {
    let mut command = java(&programs.packages, &[&Package::FRAMEWORKS], "WordCount");
    Process::start("streams", command.arg(broker.address().to_string()).arg(state), &programs.logs)
}

fn send_lines(program: &mut Program) -> Result<(), InteropError> {
    let record = |(position, line): (usize, &&str)| Record {
        partition: position as u32 % 2,
        value: Some(BASE64_STANDARD.encode(line)),
        timestamp: Some(now_ms()),
        ..Record::default()
    };
    let records: Vec<Record> = LINES.iter().enumerate().map(record).collect();
    let produce =
        json!({"do": "produce", "topic": "lines", "codec": "none", "idempotent": true, "records": records});
    program.send_request(&produce).map(drop)
}

/// Checks that each word's count rose from one to its total without repeating a value.
fn check(program: &mut Program, words: &BTreeMap<String, usize>) -> Result<(), InteropError> {
    let count: usize = words.values().sum();
    let records = read(&program.send_request(&json!({"do": "read", "topics": ["words"], "count": count}))?)?;
    let mut found: BTreeMap<String, Vec<String>> = BTreeMap::new();
    for record in records {
        let text = |bytes: Option<String>| {
            String::from_utf8(BASE64_STANDARD.decode(bytes.unwrap_or_default()).unwrap_or_default())
                .unwrap_or_default()
        };
        found.entry(text(record.key)).or_default().push(text(record.value));
    }
    let expected: BTreeMap<String, Vec<String>> = words
        .iter()
        .map(|(word, &count)| (word.clone(), (1..=count).map(|number| number.to_string()).collect()))
        .collect();
    if found == expected {
        return Ok(());
    }
    Err(InteropError::Wrong(format!("streams: counted {found:?} instead of {expected:?}")))
}
