//! Tests share groups with franz-go's own tests, Java's tools and confluent-kafka, on one node and on three. Kafka runs the same
//! commands, as the reference.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use ringmain_tests::interop::error::InteropError;
use ringmain_tests::interop::install::Package;
use ringmain_tests::interop::process::Process;
use ringmain_tests::wait::wait_until;
use serde_json::{Value, json};

use super::clients::{java, python};
use super::records::numbered;
use super::tools::{CLIENT, Step, difference};
use super::{Findings, Kafka, Program, Programs, Subject};
use crate::failover::{Nodes, WHOLE_WITHIN};

const SCRIPT: &str = include_str!("../../interop/queues.txt");
const FRANZ_GO_TESTS: [&str; 4] = ["", "ETL", "AckOnClose", "OffsetsAdmin"];
const EARLIEST: &str = "share.auto.offset.reset=earliest";
const RECORDS: usize = 300;
const TIMEOUT: Duration = Duration::from_secs(90);

/// Commands with the lines that they print.
type Transcript = Vec<(&'static str, Vec<String>)>;

/// Runs the clients against Kafka, one node and three nodes in turn.
pub fn run(programs: &Programs) -> Findings {
    let mut findings = Findings::default();
    let ended = compare(programs, &mut findings);
    findings.take(ended);
    findings
}

fn compare(programs: &Programs, findings: &mut Findings) -> Result<(), InteropError> {
    let Some(client) = programs.libraries().find(|client| client.name == CLIENT) else {
        findings.facts.push(format!("queues: not tried without {CLIENT}"));
        return Ok(());
    };
    let has = |name| programs.libraries().any(|client| client.name == name);
    let has_franz_go = has("franz-go") && programs.install_more("queues", &Package::FRANZ_GO_TESTS)?;
    let mut reference: Option<Transcript> = None;
    let mut try_broker = |name: &str, broker: SocketAddr, replicas: u16| -> Result<(), InteropError> {
        let mut found = Findings::default();
        let mut program = programs.start_one(client, broker)?;
        let is_kafka = reference.is_none();
        let transcript = run_script(programs, &mut program, broker, is_kafka)?;
        if let Some(reference) = &reference {
            for ((line, actual), (_, expected)) in transcript.iter().zip(reference) {
                found.complaints.extend(difference(actual, expected).map(|lines| format!("{line}\n{lines}")));
            }
            let same = reference.len() - found.complaints.len();
            found.facts.push(format!("{same} of {} commands print the same as with Kafka", reference.len()));
            if has_franz_go {
                found.note(franz_go(programs, broker, replicas));
            }
        }
        reference.get_or_insert(transcript);
        found.note(verifiable(programs, &mut program, broker, is_kafka));
        if has("librdkafka") {
            found.note(confluent(programs, &mut program, broker, is_kafka));
        }
        let named = |line| format!("queues, {name}: {line}");
        findings.facts.extend(found.facts.into_iter().map(named));
        findings.complaints.extend(found.complaints.into_iter().map(named));
        Ok(())
    };
    try_broker("Kafka", Kafka::start(&programs.packages, |_| String::new())?.address(), 1)?;
    let node = Subject::start()?;
    try_broker("one node", node.address(), 1)?;
    node.stop()?;
    let mut nodes = Nodes::new(None).map_err(InteropError::io("making a place for three nodes"))?;
    nodes.start_all().map_err(InteropError::io("starting three nodes"))?;
    nodes.wait_until_healthy(WHOLE_WITHIN)?;
    let first = nodes.kafka_brokers().split(',').find_map(|address| address.parse().ok());
    try_broker("three nodes", first.expect("nodes have addresses"), 3)?;
    Ok(nodes.check_for_panics()?)
}

fn tool(program: &mut Program, broker: SocketAddr, line: &str) -> Result<Vec<String>, InteropError> {
    Step::of(line).run(program, broker, Path::new(""))
}

fn run_script(
    programs: &Programs,
    program: &mut Program,
    broker: SocketAddr,
    is_kafka: bool,
) -> Result<Transcript, InteropError> {
    // The script prints the setting, so all brokers get it.
    configure(program, broker, "crew", EARLIEST)?;
    prepare(program, broker, "crew", false)?;
    let member = start_verifiable(programs, broker, "crew", "sync")?;
    acknowledged(&member, 0)?;
    // Column widths, member ids and the coordinator differ.
    let normalize = |line: &String| {
        let words = line.split_whitespace().map(|word| match word {
            _ if word.starts_with("127.0.0.1:") => "BROKER",
            _ if word.len() == 22 && line.contains("/127.0.0.1") => "MEMBER",
            "(2)" | "(3)" => "(1)",
            // Ringmain must print its own default here.
            "DEFAULT_CONFIG:share.auto.offset.reset=latest}" if is_kafka => {
                "DEFAULT_CONFIG:share.auto.offset.reset=earliest}"
            }
            _ => word,
        });
        let mut words: Vec<&str> = words.collect();
        // Kafka reports the start offset from before the last acknowledgement.
        if let [_group, "crew" | "mail", _partition, start, "0"] = &mut words[..] {
            *start = "START";
        }
        words.join(" ")
    };
    let lines = SCRIPT.lines().filter(|line| !line.is_empty() && !line.starts_with('#'));
    let run = |line: &'static str| {
        let (command, text, is_awaited) = match (line.split_once(" until "), line.split_once(" while ")) {
            (Some((command, text)), _) => (command, text, true),
            (None, Some((command, text))) => (command, text, false),
            (None, None) => (line, "", true),
        };
        let mut printed = Ok(Vec::new());
        let is_done = wait_until(WHOLE_WITHIN, || {
            printed =
                tool(program, broker, command).map(|lines| lines.iter().map(normalize).collect::<Vec<_>>());
            printed.iter().all(|lines| lines.iter().any(|line| line.contains(text)) == is_awaited)
        });
        let printed = printed?;
        if !is_done {
            return Err(InteropError::Wrong(format!("{line}: {broker} still prints {printed:?}")));
        }
        Ok((line, printed))
    };
    lines.map(run).collect()
}

/// Creates a topic with records. Kafka has to be told that the group of the same name starts at its beginning.
fn prepare(
    program: &mut Program,
    broker: SocketAddr,
    name: &str,
    is_kafka: bool,
) -> Result<(), InteropError> {
    if is_kafka {
        configure(program, broker, name, EARLIEST)?;
    }
    tool(program, broker, &format!("kafka-topics --create --topic {name} --partitions 3"))?;
    produce(program, name)
}

fn configure(
    program: &mut Program,
    broker: SocketAddr,
    group: &str,
    setting: &str,
) -> Result<(), InteropError> {
    tool(program, broker, &format!("kafka-configs --alter --group {group} --add-config {setting}")).map(drop)
}

fn produce(program: &mut Program, topic: &str) -> Result<(), InteropError> {
    let records = numbered(0..RECORDS, 3);
    program
        .send_request(
            &json!({"do": "produce", "topic": topic, "codec": "lz4", "idempotent": true, "records": records}),
        )
        .map(drop)
}

fn start_verifiable(
    programs: &Programs,
    broker: SocketAddr,
    name: &str,
    mode: &str,
) -> Result<Process, InteropError> {
    let mut command =
        java(&programs.packages, &[&Package::KAFKA], "org.apache.kafka.tools.VerifiableShareConsumer");
    command.args(["--bootstrap-server", &broker.to_string(), "--topic", name, "--group-id", name]);
    Process::start(
        "verifiable-share-consumer",
        command.args(["--acknowledgement-mode", mode]),
        &programs.logs,
    )
}

/// Waits until the consumer has confirmations for all records of that call of [`produce`]. It must receive no others, and none twice.
fn acknowledged(consumer: &Process, round: usize) -> Result<(), InteropError> {
    let (mut consumed, mut confirmed) = (BTreeSet::new(), BTreeSet::new());
    while confirmed.len() < RECORDS {
        let line = consumer.hear(TIMEOUT);
        let line = line
            .ok_or_else(|| consumer.problem(&format!("confirms {} of {RECORDS} records", confirmed.len())))?;
        let event: Value = serde_json::from_str(&line).unwrap_or_default();
        let seen = if event["name"] == "records_consumed" { &mut consumed } else { &mut confirmed };
        for partition in event["partitions"].as_array().into_iter().flatten() {
            for offset in partition["offsets"].as_array().into_iter().flatten().filter_map(Value::as_u64) {
                let is_new = offset as usize / (RECORDS / 3) == round
                    && seen.insert((partition["partition"].as_u64(), offset));
                if !is_new || event["success"] == false {
                    return Err(consumer.problem(&format!("prints {line}")));
                }
            }
        }
    }
    Ok(())
}

fn verifiable(
    programs: &Programs,
    program: &mut Program,
    broker: SocketAddr,
    is_kafka: bool,
) -> Result<String, InteropError> {
    prepare(program, broker, "verified", is_kafka)?;
    for (round, mode) in ["auto", "sync", "async"].into_iter().enumerate() {
        let consumer = start_verifiable(programs, broker, "verified", mode)?;
        acknowledged(&consumer, round)?;
        consumer.terminate(TIMEOUT)?;
        produce(program, "verified")?;
    }
    Ok(format!("VerifiableShareConsumer acknowledged {RECORDS} records once in each mode, across restarts"))
}

fn confluent(
    programs: &Programs,
    program: &mut Program,
    broker: SocketAddr,
    is_kafka: bool,
) -> Result<String, InteropError> {
    prepare(program, broker, "confluent", is_kafka)?;
    if !is_kafka {
        // The four delays of a job would take half a minute.
        configure(program, broker, "confluent", "share.release.backoff.ms=100")?;
    }
    let mut command = python(&programs.packages, "librdkafka_queue.py");
    command.args([&broker.to_string(), "confluent", &RECORDS.to_string()]);
    Process::start("librdkafka-queue", &mut command, &programs.logs)?.end(TIMEOUT)?;
    // Two records in fifty are rejected, or released until they reach the limit.
    let letters = format!("confluent.dead-letters:0:{}", 2 * RECORDS / 50);
    let has_letters = || {
        let printed = tool(program, broker, "kafka-get-offsets --topic confluent.dead-letters");
        printed.is_ok_and(|lines| lines.contains(&letters))
    };
    if !is_kafka && !wait_until(WHOLE_WITHIN, has_letters) {
        return Err(InteropError::Wrong(format!("kafka-get-offsets does not print {letters}")));
    }
    Ok("confluent-kafka accepted, released and rejected records, with the right delivery counts".to_owned())
}

fn franz_go(programs: &Programs, broker: SocketAddr, replicas: u16) -> Result<String, InteropError> {
    let mut command = Command::new(programs.packages.join(Package::FRANZ_GO_TESTS.name).join("tests"));
    command.args(["-test.run=^TestShareGroup", "-test.v", "-test.parallel=4", "-test.timeout=150s"]);
    command.env("KGO_SEEDS", broker.to_string()).env("KGO_TEST_RF", replicas.to_string());
    let output = command
        .env("KGO_TEST_RECORDS", "20000")
        .output()
        .map_err(InteropError::io("running franz-go's tests"))?;
    let printed = String::from_utf8_lossy(&output.stdout);
    let has_passed = |name: &&str| printed.contains(&format!("--- PASS: TestShareGroup{name} "));
    if output.status.success() && FRANZ_GO_TESTS.iter().all(has_passed) {
        return Ok(format!("franz-go's {} share group tests pass", FRANZ_GO_TESTS.len()));
    }
    let log = programs.logs.join(format!("franz-go-tests-{replicas}.log"));
    std::fs::write(&log, [output.stdout, output.stderr].concat())
        .map_err(InteropError::io("writing a client's log"))?;
    Err(InteropError::client("franz-go", format!("its tests fail or are skipped; see {}", log.display())))
}
