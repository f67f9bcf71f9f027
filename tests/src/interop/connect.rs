//! Tests Kafka Connect, which stores its settings, offsets and status in topics and copies a file through a topic to another file. It is
//! stopped midway and must resume.

use std::fs::{self, File};
use std::io::Write;
use std::net::{SocketAddr, TcpStream};
use std::path::Path;
use std::time::Duration;

use ringmain_tests::http_client::Http;
use ringmain_tests::interop::error::InteropError;
use ringmain_tests::interop::install::Package;
use ringmain_tests::interop::process::Process;
use ringmain_tests::wait::wait_until;
use serde_json::{Value, json};

use super::clients::java;
use super::program::{Program, Programs};
use super::{Findings, Subject};
use crate::crash::directory::free_address;

/// Connect's internal topics and their default partition counts.
const TOPICS: [(&str, u64); 3] = [("connect-configs", 1), ("connect-offsets", 25), ("connect-status", 5)];
/// Number of lines copied at a time.
const LINES: usize = 1000;
const READY_AT_MOST: Duration = Duration::from_secs(90);
const COPIED_AT_MOST: Duration = Duration::from_secs(60);
const ENDED_AT_MOST: Duration = Duration::from_secs(40);

/// Has Kafka Connect copy a file and resume copying after a restart.
pub fn run(programs: &Programs, broker: &Subject) -> Findings {
    let mut findings = Findings::default();
    let copied = programs.install_more("connect", &Package::FRAMEWORKS).and_then(|is_there| {
        if is_there { copy(programs, broker) } else { Ok("connect: not tried".to_owned()) }
    });
    findings.note(copied);
    findings
}

fn copy(programs: &Programs, broker: &Subject) -> Result<String, InteropError> {
    let Some(client) = programs.libraries().next() else { return Ok("connect: no client".to_owned()) };
    let mut administrator = programs.start_one(client, broker.address())?;
    let folder = tempfile::tempdir().map_err(InteropError::io("making a folder for Connect"))?;
    let [original, copy, settings] =
        ["original", "copy", "worker.properties"].map(|name| folder.path().join(name));
    let rest = free_address().map_err(|error| InteropError::Wrong(error.to_string()))?;
    fs::write(&settings, worker_settings(broker.address(), rest))
        .map_err(InteropError::io("writing settings"))?;

    append_lines(&original, 0)?;
    let worker = start(programs, &settings, rest)?;
    check_topics(&mut administrator)?;
    let connectors = [
        ("source", json!({"connector.class": "FileStreamSource", "file": original, "topic": "copied"})),
        ("sink", json!({"connector.class": "FileStreamSink", "file": copy, "topics": "copied"})),
    ];
    for (name, settings) in connectors {
        put(rest, &format!("/connectors/{name}/config"), &settings)?;
    }
    wait_for_copy(&original, &copy)?;
    worker.terminate(ENDED_AT_MOST)?;

    append_lines(&original, LINES)?;
    let worker = start(programs, &settings, rest)?;
    wait_for_copy(&original, &copy)?;
    worker.terminate(ENDED_AT_MOST)?;
    Ok(format!("connect: {} lines copied from a file to a file, half of them after a stop", 2 * LINES))
}

fn worker_settings(broker: SocketAddr, rest: SocketAddr) -> String {
    let mut settings = format!(
        "bootstrap.servers={broker}\nlisteners=http://{rest}\ngroup.id=connect\noffset.flush.interval.ms=500\n\
         key.converter=org.apache.kafka.connect.storage.StringConverter\n\
         value.converter=org.apache.kafka.connect.storage.StringConverter\n"
    );
    for (kind, (topic, _)) in ["config", "offset", "status"].iter().zip(TOPICS) {
        settings += &format!("{kind}.storage.topic={topic}\n{kind}.storage.replication.factor=-1\n");
    }
    settings
}

/// Starts a worker and waits until it responds.
fn start(programs: &Programs, settings: &Path, rest: SocketAddr) -> Result<Process, InteropError> {
    let main = "org.apache.kafka.connect.cli.ConnectDistributed";
    let mut command = java(&programs.packages, &[&Package::FRAMEWORKS], main);
    let worker = Process::start("connect", command.arg(settings), &programs.logs)?;
    let is_ready = || TcpStream::connect(rest).is_ok() && Http::at(rest).get("/connectors").status == 200;
    if wait_until(READY_AT_MOST, is_ready) {
        return Ok(worker);
    }
    Err(worker.problem(&format!("does not answer within {READY_AT_MOST:?}")))
}

/// Checks that Connect's topics are compacted. Otherwise its settings would expire.
fn check_topics(administrator: &mut Program) -> Result<(), InteropError> {
    for (topic, partitions) in TOPICS {
        let found = administrator.send_request(&json!({"do": "describe", "topic": topic}))?;
        let policy = &found["settings"]["cleanup.policy"];
        if found["partitions"] != partitions || policy != "compact" {
            return Err(InteropError::Wrong(format!(
                "connect: {topic} has {} partitions, cleanup.policy={policy}",
                found["partitions"]
            )));
        }
    }
    Ok(())
}

fn put(rest: SocketAddr, path: &str, settings: &Value) -> Result<(), InteropError> {
    let headers = [("content-type", "application/json")];
    let response = Http::at(rest).send("PUT", path, &headers, settings.to_string().as_bytes());
    match response.status {
        200 | 201 => Ok(()),
        status => Err(InteropError::Wrong(format!(
            "connect: {path} is answered with {status}: {}",
            response.text()
        ))),
    }
}

fn append_lines(file: &Path, first: usize) -> Result<(), InteropError> {
    let lines: String = (first..first + LINES).map(|number| format!("line {number}\n")).collect();
    let mut file = File::options()
        .create(true)
        .append(true)
        .open(file)
        .map_err(InteropError::io("opening the file to be copied"))?;
    file.write_all(lines.as_bytes()).map_err(InteropError::io("writing the file to be copied"))
}

fn wait_for_copy(original: &Path, copy: &Path) -> Result<(), InteropError> {
    let original = fs::read(original).map_err(InteropError::io("reading the file to be copied"))?;
    let read = || fs::read(copy).unwrap_or_default();
    if wait_until(COPIED_AT_MOST, || read() == original) {
        return Ok(());
    }
    let (found, sent) = (read().len(), original.len());
    Err(InteropError::Wrong(format!("connect: the copy has {found} bytes, not those {sent} of the original")))
}
