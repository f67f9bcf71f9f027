//! Checks that idempotent producers continue while their topic is deleted and recreated. Acknowledged records must be stored once and in
//! order.

use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;

use ringmain_tests::interop::error::InteropError;
use serde_json::json;

use super::program::{Program, Programs};
use super::records::{numbered, read};
use super::restart::{RECORDS_AT_A_TIME, produce, send, topic};
use super::{Findings, Subject};

/// Number of times that each topic is recreated.
const TIMES: usize = 5;
/// How long the topic exists each time.
const LIFE: Duration = Duration::from_millis(700);

/// Has every library produce to a topic that another program deletes and recreates.
pub fn run(programs: &Programs) -> Findings {
    let mut findings = Findings::default();
    // A request for the topic while it is deleted must not create it.
    let started = Subject::start_with(&["--auto-create-topics", "false"]).and_then(|subject| {
        let clients = || programs.libraries().filter(|client| client.survives_topic_recreation);
        let start = |client| programs.start_one(client, subject.address());
        let mut producers = clients().map(start).collect::<Result<Vec<_>, _>>()?;
        let mut others = clients().map(start).collect::<Result<Vec<_>, _>>()?;
        others.iter_mut().try_for_each(make)?;
        // Send the first records, so that all producers are active before the first deletion.
        producers.iter_mut().try_for_each(|producer| send(producer, 0..RECORDS_AT_A_TIME))?;
        Ok((subject, producers, others))
    });
    let Some((subject, mut producers, mut others)) = findings.take(started) else { return findings };
    let is_over = AtomicBool::new(false);
    let (made, sent) = thread::scope(|scope| {
        let producing: Vec<_> =
            producers.iter_mut().map(|producer| scope.spawn(|| produce(producer, &is_over))).collect();
        let made = (0..TIMES).try_for_each(|_| {
            subject.run_for(LIFE)?;
            others.iter_mut().try_for_each(|other| {
                other.send_request(&json!({"do": "delete", "topic": topic(other.client.name)}))?;
                make(other)
            })
        });
        let made = made.and_then(|()| subject.run_for(LIFE));
        is_over.store(true, Ordering::Relaxed);
        let sent = producing.into_iter().map(|sent| sent.join().expect("producing does not panic"));
        (made, sent.collect::<Vec<_>>())
    });
    findings.take(made);
    for (producer, sent) in producers.iter_mut().zip(sent) {
        findings.note(sent.and_then(|sent| check(producer, sent)));
    }
    findings.take(subject.stop());
    findings
}

/// Checks that only records sent before the last deletion are missing. A final record shows that no duplicate follows the others.
fn check(program: &mut Program, sent: usize) -> Result<String, InteropError> {
    let (name, topic) = (program.client.name, topic(program.client.name));
    send(program, sent..sent + 1)?;
    let mut read_first = |count: usize| {
        read(&program.send_request(&json!({"do": "read", "topics": [topic], "count": count}))?)
    };
    let first = read_first(1)?.remove(0).value;
    let Some(first) = (0..=sent).find(|&number| numbered(number..number + 1, 1)[0].value == first) else {
        return Err(InteropError::Wrong(format!("{topic} begins with {first:?}")));
    };
    let (found, expected) = (read_first(sent + 1 - first)?, numbered(first..sent + 1, 1));
    match found.iter().zip(&expected).find(|(found, expected)| found.value != expected.value) {
        None => Ok(format!(
            "recreation: {name} sent {sent} records while its topic was made anew {TIMES} times, and those from {first} on are there"
        )),
        Some((found, expected)) => {
            Err(InteropError::Wrong(format!("{topic}: {:?} instead of {:?}", found.value, expected.value)))
        }
    }
}

fn make(program: &mut Program) -> Result<(), InteropError> {
    let topic = topic(program.client.name);
    program.send_request(&json!({"do": "create", "topic": topic, "partitions": 1, "settings": {}})).map(drop)
}
