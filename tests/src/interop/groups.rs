//! Tests consumer groups of mixed clients. They share partitions while records arrive, take over from each other, and resume from each
//! other's committed offsets.

use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;

use ringmain_tests::interop::error::InteropError;
use serde_json::json;

use super::clients::Client;
use super::members::{Assignor, Member, Members, PARTITIONS};
use super::program::{Program, Programs};
use super::records::{Record, numbered, read};
use super::{Findings, Subject};

/// Maximum number of members in a group.
const MEMBERS: usize = 4;
/// Number of records that each client reads before it hands over.
const RECORDS_EACH: usize = 7;
/// Number of records sent at a time while a group consumes them.
const RECORDS_AT_A_TIME: usize = 20;

/// Time limit for all members to have their assignments after one more joins.
const REBALANCE_AT_MOST: Duration = Duration::from_secs(5);
/// Time limit for slower changes: the first member waits for others to join, a killed member is detected after its 6 s session timeout, and
/// cooperative assignors need two rounds.
pub(super) const CHANGE_AT_MOST: Duration = Duration::from_secs(15);
/// Timeout multiplier for an external broker, which may use 5 s heartbeats and a 45 s session timeout.
const EXTERNAL_TIMEOUT_FACTOR: u32 = 6;
/// A static member must return within this time, before its session expires.
const RETURN_AT_MOST: Duration = Duration::from_secs(6);

/// Has all kinds of clients read in succession, share the partitions of a topic, and regain their previous assignments.
pub fn run(programs: &Programs, broker: &Subject) -> Findings {
    let mut findings = Findings::default();
    findings.note(hand_over(programs, broker));
    // A client with its own assignor cannot be in a group with other clients.
    let clients: Vec<&Client> = programs.libraries().filter(|client| !client.has_own_assignor).collect();
    findings.note(share(programs, broker, "shared".to_owned(), Assignor::Range, &clients));
    findings.note(come_back(programs, broker, "static", Assignor::Range, &clients));
    findings
}

/// Has clients of one kind share a topic with cooperative assignment. Different kinds do not agree on that assignor, even with Kafka.
/// Groups with native members use range or broker-side assignment.
pub fn run_alike(programs: &Programs, broker: &Subject) -> Findings {
    let mut findings = Findings::default();
    for client in programs.libraries() {
        let topic = format!("shared-by-{}", client.name);
        findings.note(share(programs, broker, topic, Assignor::Cooperative, &[client]));
        if let Subject::Ours(ours) = broker
            && !client.has_own_assignor
        {
            findings.note(super::natives::run(programs, ours, client, Assignor::Range));
            if client.supports_consumer_protocol {
                findings.note(super::natives::run(programs, ours, client, Assignor::Broker));
            }
        }
    }
    findings
}

/// Has each client in turn read some records and commit its offsets.
fn hand_over(programs: &Programs, broker: &Subject) -> Result<String, InteropError> {
    let topic = "handed-over";
    let mut running = programs.start_libraries(broker.address())?;
    let Some(first) = running.first_mut() else { return Ok("groups: no client".to_owned()) };
    let sent: Vec<Record> = numbered(0..RECORDS_EACH * programs.libraries().count(), 3);
    first.send_request(&json!({"do": "create", "topic": topic, "partitions": 3, "settings": {}}))?;
    first.send_request(
        &json!({"do": "produce", "topic": topic, "codec": "none", "idempotent": true, "records": sent}),
    )?;
    let mut found: Vec<String> = Vec::new();
    for program in &mut running {
        program.send_request(&json!({
            "do": "join", "member": "one", "group": "heirs", "topic": topic, "assignor": "range", "instance": null
        }))?;
        let records =
            read(&program.send_request(&json!({"do": "poll", "member": "one", "count": RECORDS_EACH}))?)?;
        found.extend(records.into_iter().filter_map(|record| record.value));
        program.send_request(&json!({"do": "commit", "member": "one"}))?;
        program.send_request(&json!({"do": "leave", "member": "one"}))?;
    }
    found.sort_unstable();
    let sent: Vec<String> = sent.into_iter().filter_map(|record| record.value).collect();
    if found != sent {
        return Err(InteropError::Wrong(format!("read {found:?} one after the other, not {sent:?}")));
    }
    Ok(format!("groups: {} clients went on one after the other where the last had committed", running.len()))
}

/// Has members join one by one while records arrive, then kills one. With broker-side assignment, another one also leaves gracefully.
pub(super) fn share(
    programs: &Programs,
    broker: &Subject,
    topic: String,
    assignor: Assignor,
    clients: &[&'static Client],
) -> Result<String, InteropError> {
    let Some(first) = clients.first() else { return Ok(format!("group {topic}: no client")) };
    read_all(programs, broker, topic, assignor, first, |group| grow_and_shrink(group, assignor, clients))
}

/// Has members join and leave while records arrive, and checks that all records are read.
pub(super) fn read_all(
    programs: &Programs,
    broker: &Subject,
    topic: String,
    assignor: Assignor,
    first: &'static Client,
    come_and_go: impl FnOnce(&mut Members<'_>) -> Result<String, InteropError>,
) -> Result<String, InteropError> {
    let mut producer = programs.start_one(first, broker.address())?;
    producer
        .send_request(&json!({"do": "create", "topic": topic, "partitions": PARTITIONS, "settings": {}}))?;
    let mut group = members(programs, broker, topic.clone(), assignor);
    let is_over = AtomicBool::new(false);
    let (reported, sent) = thread::scope(|scope| {
        let sending = scope.spawn(|| send(&mut producer, &topic, &is_over));
        let reported = come_and_go(&mut group);
        is_over.store(true, Ordering::Relaxed);
        (reported, sending.join().expect("sending does not panic"))
    });
    let (reported, sent) = (reported?, sent?);
    group.until("all records read", CHANGE_AT_MOST, |group| group.read.len() == sent)?;
    let twice = group.read.values().filter(|&&times| times > 1).count();
    Ok(format!("group {topic}: {reported}; {sent} records, none lost, {twice} read again"))
}

fn members<'a>(programs: &'a Programs, broker: &Subject, name: String, assignor: Assignor) -> Members<'a> {
    let mut group = Members::new(programs, broker.address(), name, assignor);
    if matches!((assignor, broker), (Assignor::Broker, Subject::Other(_))) {
        group.timeout_factor = EXTERNAL_TIMEOUT_FACTOR;
    }
    group
}

/// Adds and removes members. Returns a description of the changes and their timing.
fn grow_and_shrink(
    group: &mut Members<'_>,
    assignor: Assignor,
    clients: &[&'static Client],
) -> Result<String, InteropError> {
    let mut reported = String::new();
    for (index, client) in clients.iter().cycle().take(MEMBERS).enumerate() {
        let before: Vec<Vec<u64>> = group.members.iter().map(|member| member.held.clone()).collect();
        group.join(index, client, None)?;
        let taken = match assignor {
            // 0 to 2, 3 to 5, 6 and 7, 8 and 9.
            Assignor::Range if index > 0 => group.until("in ranges", REBALANCE_AT_MOST, Members::are_ranges),
            _ => group.until("spread evenly", CHANGE_AT_MOST, Members::is_even),
        }?;
        let shares: Vec<String> =
            group.members.iter().map(|member| format!("{} {}", member.name(), member.held.len())).collect();
        reported = format!("{} after {:.1} s", shares.join(", "), taken.as_secs_f64());
        let keeps = |(before, member): (&Vec<u64>, &Member)| {
            member.held.iter().all(|partition| before.contains(partition))
        };
        if !matches!(assignor, Assignor::Range)
            && !client.has_own_assignor
            && !before.iter().zip(&group.members).all(keeps)
        {
            let after: Vec<_> = group.members.iter().map(|member| &member.held).collect();
            return Err(InteropError::Wrong(format!(
                "group {}: more moved than had to: {before:?} became {after:?}",
                group.name
            )));
        }
    }
    let killed = group.kill(0);
    let taken = group.until("spread evenly", CHANGE_AT_MOST, Members::is_even)?;
    reported = format!("{reported}; without {} after {:.1} s", killed.name(), taken.as_secs_f64());
    if matches!(assignor, Assignor::Broker) {
        let left = group.leave(0)?;
        let taken = group.until("spread evenly", CHANGE_AT_MOST, Members::is_even)?;
        reported = format!(
            "{reported}; {} left, others had its share after {:.1} s",
            left.name(),
            taken.as_secs_f64()
        );
    }
    Ok(reported)
}

/// Sends numbered records until `is_over` is set, and returns their count.
pub(super) fn send(producer: &mut Program, topic: &str, is_over: &AtomicBool) -> Result<usize, InteropError> {
    let mut sent = 0;
    while !is_over.load(Ordering::Relaxed) {
        let records = numbered(sent..sent + RECORDS_AT_A_TIME, PARTITIONS);
        producer.send_request(
            &json!({"do": "produce", "topic": topic, "codec": "none", "idempotent": true, "records": records}),
        )?;
        sent += RECORDS_AT_A_TIME;
    }
    Ok(sent)
}

/// Restarts static members. Each must regain its assignment without affecting the others.
pub(super) fn come_back(
    programs: &Programs,
    broker: &Subject,
    topic: &str,
    assignor: Assignor,
    clients: &[&'static Client],
) -> Result<String, InteropError> {
    let Some(first) = clients.first() else { return Ok("groups: no client with static members".to_owned()) };
    let mut administrator = programs.start_one(first, broker.address())?;
    administrator
        .send_request(&json!({"do": "create", "topic": topic, "partitions": PARTITIONS, "settings": {}}))?;
    let mut group = members(programs, broker, topic.to_owned(), assignor);
    for (index, client) in clients.iter().enumerate() {
        group.join(index, client, Some(client.name))?;
    }
    group.until("spread evenly", CHANGE_AT_MOST, |group| match assignor {
        Assignor::Range => group.are_ranges(),
        _ => group.is_even(),
    })?;
    for (index, client) in clients.iter().enumerate() {
        let before: Vec<_> =
            group.members.iter().map(|member| (member.held.clone(), member.rebalances)).collect();
        if matches!(assignor, Assignor::Broker) {
            // A member that has not left explicitly cannot be replaced before its session expires.
            group.leave(index)?;
        } else {
            group.kill(index);
        }
        group.join(index, client, Some(client.name))?;
        group.until("as before", RETURN_AT_MOST, |group| group.members[index].held == before[index].0)?;
        let disturbed = (0..clients.len())
            .filter(|&other| other != index && group.members[other].rebalances != before[other].1);
        let disturbed: Vec<&str> = disturbed.map(|other| clients[other].name).collect();
        if !disturbed.is_empty() {
            return Err(InteropError::Wrong(format!(
                "group {topic}: it was rebalanced for {disturbed:?} when {} came back",
                client.name
            )));
        }
    }
    Ok(format!("group {topic}: {} static members came back to what they had, unnoticed", clients.len()))
}
