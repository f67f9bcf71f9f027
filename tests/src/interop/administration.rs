//! Tests topic and group management through each library's admin client.

use std::net::SocketAddr;
use std::thread;

use ringmain_tests::interop::error::InteropError;
use serde_json::{Value, json};

use super::clients::Client;
use super::program::{Program, Programs};
use super::records::numbered;
use super::{Findings, Subject};

/// Has all libraries concurrently create, alter, describe and delete a topic and a group.
pub fn run(programs: &Programs, broker: &Subject) -> Findings {
    let address = broker.address();
    let tried: Vec<Result<String, InteropError>> = thread::scope(|scope| {
        let trying: Vec<_> = programs
            .libraries()
            .map(|client| scope.spawn(move || try_one(programs, address, client)))
            .collect();
        trying.into_iter().map(|tried| tried.join().expect("trying does not panic")).collect()
    });
    let mut findings = Findings::default();
    tried.into_iter().for_each(|tried| findings.note(tried));
    findings
}

fn try_one(programs: &Programs, broker: SocketAddr, client: &'static Client) -> Result<String, InteropError> {
    administer(&mut programs.start_one(client, broker)?)?;
    Ok(format!("administration: {} made, changed, found and deleted a topic and a group", client.name))
}

fn administer(program: &mut Program) -> Result<(), InteropError> {
    let name = format!("administered-{}", program.client.name);
    let retention = json!({"retention.ms": "123456789"});
    program.send_request(&json!({"do": "create", "topic": name, "partitions": 2, "settings": retention}))?;
    expect(program, json!({"do": "describe", "topic": name}), "partitions", |found| *found == 2)?;
    expect(program, json!({"do": "describe", "topic": name}), "settings", |found| {
        found["retention.ms"] == retention["retention.ms"]
    })?;
    program.send_request(&json!({"do": "enlarge", "topic": name, "partitions": 3}))?;
    expect(program, json!({"do": "describe", "topic": name}), "partitions", |found| *found == 3)?;

    let records = numbered(0..3, 3);
    program.send_request(
        &json!({"do": "produce", "topic": name, "codec": "none", "idempotent": false, "records": records}),
    )?;
    program.send_request(&json!({
        "do": "join", "member": "one", "group": name, "topic": name, "assignor": "range", "instance": null
    }))?;
    program.send_request(&json!({"do": "poll", "member": "one", "count": 3}))?;
    program.send_request(&json!({"do": "commit", "member": "one"}))?;
    program.send_request(&json!({"do": "leave", "member": "one"}))?;
    let has_group = |found: &Value| found.as_array().is_some_and(|groups| groups.contains(&json!(name)));
    expect(program, json!({"do": "groups"}), "groups", has_group)?;
    expect(program, json!({"do": "offsets", "group": name}), "offsets", |found| {
        let mut found = found.as_array().cloned().unwrap_or_default();
        found.sort_unstable_by_key(|offset| offset[1].as_u64());
        found == [json!([name, 0, 1]), json!([name, 1, 1]), json!([name, 2, 1])]
    })?;
    program.send_request(&json!({"do": "delete-group", "group": name}))?;
    expect(program, json!({"do": "groups"}), "groups", |found| !has_group(found))?;

    program.send_request(&json!({"do": "delete", "topic": name}))?;
    // Some clients report that the topic is unknown, others that it has no partitions.
    match program.send_request(&json!({"do": "describe", "topic": name})) {
        Ok(found) if found["partitions"] != 0 => {
            Err(InteropError::Wrong(format!("{}: finds a deleted topic: {found}", program.client.name)))
        }
        Ok(_) | Err(InteropError::Client { .. }) => Ok(()),
        Err(error) => Err(error),
    }
}

/// Sends a command and compares a field of the response with the expected value.
fn expect(
    program: &mut Program,
    command: Value,
    field: &str,
    is_right: impl Fn(&Value) -> bool,
) -> Result<(), InteropError> {
    let response = program.send_request(&command)?;
    if is_right(&response[field]) {
        return Ok(());
    }
    let found = &response[field];
    Err(InteropError::Wrong(format!("{}: {} finds {field} {found}", program.client.name, command["do"])))
}
