//! Tests consumer groups with broker-side assignment (`group.protocol=consumer`). Different clients share partitions, regain their previous
//! assignments, subscribe by pattern, and replace members of the classic protocol one by one.

use core::ops::Range;
use std::time::Duration;

use ringmain_tests::interop::error::InteropError;
use serde_json::json;

use super::clients::Client;
use super::groups::{CHANGE_AT_MOST, come_back, read_all, share};
use super::members::{Assignor, Members};
use super::program::{Program, Programs};
use super::records::{numbered, read};
use super::{Findings, Subject};

/// Shortens the broker-controlled timings. With the defaults, each change would take two heartbeat intervals, and detecting a lost member
/// 45 s.
const QUICK: &[&str] =
    &["--group-consumer-heartbeat-interval", "500ms", "--group-consumer-session-timeout", "8s"];
/// Number of partitions of a topic that is read by pattern.
const PARTITIONS: usize = 3;
/// Number of records in each of those partitions.
const RECORDS: usize = 12;

/// Has all clients that support the protocol share groups.
pub fn run(programs: &Programs, broker: &Subject) -> Findings {
    let mut findings = Findings::default();
    match broker {
        Subject::Ours(_) => {
            let ended = Subject::start_with(QUICK).and_then(|quick| {
                try_all(programs, &quick, &mut findings);
                quick.stop()
            });
            findings.take(ended);
        }
        Subject::Other(_) => try_all(programs, broker, &mut findings),
    }
    findings
}

fn try_all(programs: &Programs, broker: &Subject, findings: &mut Findings) {
    let clients: Vec<&Client> =
        programs.libraries().filter(|client| client.supports_consumer_protocol).collect();
    let Some(first) = clients.first() else {
        findings.facts.push("consumer protocol: no client".to_owned());
        return;
    };
    findings.note(share(programs, broker, "assigned".to_owned(), Assignor::Broker, &clients));
    findings.note(come_back(programs, broker, "assigned-static", Assignor::Broker, &clients));
    for client in &clients {
        findings.note(read_by_pattern(programs, broker, client));
    }
    let gone_over = read_all(programs, broker, "gone-over".to_owned(), Assignor::Broker, first, |group| {
        migrate_group_protocol(group, &clients)
    });
    findings.note(gone_over);
}

/// Migrates consumers from the classic protocol to the new one and back with rolling restarts, so that the group has members of both
/// protocols.
fn migrate_group_protocol(
    group: &mut Members<'_>,
    clients: &[&'static Client],
) -> Result<String, InteropError> {
    group.assignor = Assignor::Range;
    for (index, client) in clients.iter().enumerate() {
        group.join(index, client, None)?;
    }
    group.until("in ranges", CHANGE_AT_MOST, Members::are_ranges)?;
    let mut longest = Duration::ZERO;
    for assignor in [Assignor::Broker, Assignor::Range] {
        group.assignor = assignor;
        for client in clients {
            group.leave(0)?;
            group.join(clients.len() - 1, client, None)?;
            longest = longest.max(group.until("spread evenly", CHANGE_AT_MOST, Members::is_even)?);
        }
    }
    group.until("in ranges again", CHANGE_AT_MOST, Members::are_ranges)?;
    Ok(format!(
        "{} members went over from the classic protocol and back, one after the other; all had their shares within {:.1} s",
        clients.len(),
        longest.as_secs_f64()
    ))
}

/// Checks that a member subscribed to a pattern reads the matching topics, including one that is created later.
fn read_by_pattern(
    programs: &Programs,
    broker: &Subject,
    client: &'static Client,
) -> Result<String, InteropError> {
    let name = client.name;
    let mut producer = programs.start_one(client, broker.address())?;
    let mut reader = programs.start_one(client, broker.address())?;
    let topics = [1, 2].map(|number| format!("picked-by-{name}-{number}"));
    for (index, topic) in topics.iter().enumerate() {
        let numbers = index * RECORDS..(index + 1) * RECORDS;
        produce(&mut producer, topic, numbers.clone())?;
        if index == 0 {
            reader.send_request(&json!({
                "do": "join",
                "member": "one",
                "group": format!("pickers-{name}"),
                "topic": format!("^picked-by-{name}-.*"),
                "assignor": Assignor::Broker.name(),
                "instance": null,
            }))?;
        }
        let found = read(&reader.send_request(&json!({"do": "poll", "member": "one", "count": RECORDS}))?)?;
        let mut found: Vec<_> = found.into_iter().map(|record| (record.topic, record.value)).collect();
        found.sort_unstable();
        let sent = numbered(numbers, PARTITIONS).into_iter().map(|record| (topic.clone(), record.value));
        if !found.iter().cloned().eq(sent) {
            return Err(InteropError::Wrong(format!("{name} read {found:?} by pattern, not all of {topic}")));
        }
    }
    reader.send_request(&json!({"do": "leave", "member": "one"}))?;
    Ok(format!("pattern: {name} read two topics, of which one came later"))
}

fn produce(producer: &mut Program, topic: &str, numbers: Range<usize>) -> Result<(), InteropError> {
    producer
        .send_request(&json!({"do": "create", "topic": topic, "partitions": PARTITIONS, "settings": {}}))?;
    let records = numbered(numbers, PARTITIONS);
    producer
        .send_request(&json!({"do": "produce", "topic": topic, "codec": "none", "idempotent": true, "records": records}))
        .map(drop)
}
