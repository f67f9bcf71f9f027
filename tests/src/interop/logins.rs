//! Checks that clients authenticate with every mechanism, are rejected with a wrong password, and reauthenticate while they work.

use std::fs;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;

use ringmain_tests::clock::Stopwatch;
use ringmain_tests::interop::error::InteropError;
use ringmain_tests::process::Node;
use serde_json::{Value, json};
use tempfile::TempDir;

use super::Findings;
use super::broker::{command, flags, start_node};
use super::clients::Client;
use super::groups::{self, CHANGE_AT_MOST};
use super::members::{Assignor, Members, PARTITIONS};
use super::program::{Program, Programs};
use super::restart::{RECORDS_AT_A_TIME, begin, check, send};
use crate::crash::directory::free_address;

const MECHANISMS: [&str; 3] = ["SCRAM-SHA-256", "SCRAM-SHA-512", "PLAIN"];
const USER: &str = "ann";
const PASSWORD: &str = "pencil, =1 \u{e4}";
/// How long an authentication stays valid.
const LIFETIME_SECONDS: &str = "4";
/// How long clients work. It spans several authentication lifetimes.
const WORK_FOR: Duration = Duration::from_secs(11);
/// The client whose program runs Kafka's tools.
const TOOLS: &str = "java";

/// The address of a broker that requires authentication, and the files that its clients need.
struct Guarded {
    folder: TempDir,
    address: SocketAddr,
}

/// Has every library authenticate.
pub fn run(programs: &Programs) -> Findings {
    let mut findings = Findings::default();
    let Some((guarded, mut broker)) = findings.take(Guarded::start()) else { return findings };
    let known = programs.with_login(guarded.login(MECHANISMS[0], USER, PASSWORD));
    thread::scope(|scope| {
        let guarded = &guarded;
        let trying: Vec<_> = programs
            .libraries()
            .map(|client| scope.spawn(move || log_in(programs, guarded, client)))
            .collect();
        let reading = scope.spawn(|| read_on(&known, guarded.address));
        for tried in trying {
            findings.note(tried.join().expect("trying does not panic"));
        }
        findings.note(reading.join().expect("reading does not panic"));
    });
    findings.note(administer(programs, &guarded));
    findings.take(broker.stop().map_err(InteropError::from));
    findings
}

impl Guarded {
    /// Starts the broker. Users are created before authentication is required.
    fn start() -> Result<(Self, Node), InteropError> {
        let folder = tempfile::tempdir().map_err(InteropError::io("making a folder for certificates"))?;
        let path = |name: &str| folder.path().join(name).to_string_lossy().into_owned();
        ringmain(&["generate", "certificates", "--names", "127.0.0.1", "--out", &path("")])?;
        let address = free_address().map_err(|error| InteropError::Wrong(error.to_string()))?;
        let (listens, certificate, key) = (address.to_string(), path("node.pem"), path("node.key"));
        let arguments = |auth| {
            let tls = ["--kafka-tls", &listens, "--tls-cert", &certificate, "--tls-key", &key];
            [&tls[..], &["--auth", auth, "--login-seconds", LIFETIME_SECONDS]].concat()
        };
        let mut broker = start_node(&std::env::temp_dir(), &arguments("optional"))?;
        let native = broker.address("native").to_string();
        fs::write(path("password"), PASSWORD).map_err(InteropError::io("writing a password"))?;
        let password = path("password");
        ringmain(&["user", "create", USER, "--super", "--password-file", &password, "--broker", &native])?;
        broker.flags = flags(&arguments("required"));
        broker.restart()?;
        Ok((Self { folder, address }, broker))
    }

    fn authority(&self) -> PathBuf {
        self.folder.path().join("ca.pem")
    }

    fn login(&self, mechanism: &str, user: &str, password: &str) -> Value {
        json!({"do": "log-in", "mechanism": mechanism, "user": user, "password": password, "ca": self.authority()})
    }

    /// Writes the authentication settings for Kafka's tools and returns their path.
    fn tool_settings(&self) -> Result<PathBuf, InteropError> {
        let path = self.folder.path().join("client.properties");
        let settings = format!(
            "security.protocol=SASL_SSL\nsasl.mechanism=SCRAM-SHA-512\nssl.truststore.type=PEM\nssl.truststore.location={}\n\
             sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required username=\"{USER}\" password=\"{}\";\n",
            self.authority().display(),
            PASSWORD.replace('\u{e4}', "\\u00e4"),
        );
        fs::write(&path, settings).map_err(InteropError::io("writing a tool's settings"))?;
        Ok(path)
    }
}

/// Runs a CLI command, which must succeed.
pub(super) fn ringmain(arguments: &[&str]) -> Result<(), InteropError> {
    let done = command()?.args(arguments).output().map_err(InteropError::io("running a command"))?;
    if done.status.success() {
        return Ok(());
    }
    let said = String::from_utf8_lossy(&done.stderr).into_owned();
    Err(InteropError::Wrong(format!("ringmain {}: {said}", arguments.join(" "))))
}

/// Authenticates one client with every mechanism, then keeps it working for several authentication lifetimes.
fn log_in(programs: &Programs, broker: &Guarded, client: &'static Client) -> Result<String, InteropError> {
    let mut program = programs.start_one(client, broker.address)?;
    let mut sent = 0;
    for mechanism in MECHANISMS {
        // Use distinct names: failures for one user would accumulate and delay later rejections.
        let unknown = format!("nobody-{}-{mechanism}", client.name);
        for (user, password) in [(USER, "pen"), (&unknown, PASSWORD)] {
            must_be_refused(&mut program, &broker.login(mechanism, user, password))?;
        }
        program.send_request(&broker.login(mechanism, USER, PASSWORD))?;
        if sent == 0 {
            begin(&mut program)?;
        } else {
            send(&mut program, sent..sent + RECORDS_AT_A_TIME)?;
        }
        sent += RECORDS_AT_A_TIME;
    }
    let since = Stopwatch::start();
    while since.elapsed() < WORK_FOR {
        send(&mut program, sent..sent + RECORDS_AT_A_TIME)?;
        sent += RECORDS_AT_A_TIME;
    }
    check(&mut program, sent)?;
    Ok(format!(
        "logins: {} logs in as it should, and over several lifetimes {sent} records are stored once",
        client.name
    ))
}

fn must_be_refused(program: &mut Program, login: &Value) -> Result<(), InteropError> {
    let name = program.client.name;
    match program.send_request(login) {
        Ok(_) => Err(InteropError::client(name, format!("is let in with {login}"))),
        Err(error) if error.to_string().to_lowercase().contains("authentication") => Ok(()),
        Err(error) => Err(InteropError::client(name, format!("hears something else of {login}: {error}"))),
    }
}

/// Has a group consume from a producer for as long as the other clients work.
fn read_on(programs: &Programs, broker: SocketAddr) -> Result<String, InteropError> {
    let topic = "read-by-users";
    let clients: Vec<&Client> = programs.libraries().filter(|client| !client.has_own_assignor).collect();
    let Some(first) = clients.first() else { return Ok("logins: no client for a group".to_owned()) };
    let mut producer = programs.start_one(first, broker)?;
    producer
        .send_request(&json!({"do": "create", "topic": topic, "partitions": PARTITIONS, "settings": {}}))?;
    let mut group = Members::new(programs, broker, topic.to_owned(), Assignor::Range);
    for (index, client) in clients.iter().enumerate() {
        group.join(index, client, None)?;
    }
    group.until("spread evenly", CHANGE_AT_MOST, Members::is_even)?;
    let (since, is_over) = (Stopwatch::start(), AtomicBool::new(false));
    let (read, sent) = thread::scope(|scope| {
        let sending = scope.spawn(|| groups::send(&mut producer, topic, &is_over));
        let read = group.until("reading", WORK_FOR + CHANGE_AT_MOST, |_| since.elapsed() >= WORK_FOR);
        is_over.store(true, Ordering::Relaxed);
        (read, sending.join().expect("sending does not panic"))
    });
    read?;
    let sent = sent?;
    group.until("all records read", CHANGE_AT_MOST, |group| group.read.len() == sent)?;
    Ok(format!("logins: {} members of a group read {sent} records over several lifetimes", clients.len()))
}

/// Creates, describes and deletes a user with `kafka-configs`.
fn administer(programs: &Programs, broker: &Guarded) -> Result<String, InteropError> {
    let Some(client) = programs.libraries().find(|client| client.name == TOOLS) else {
        return Ok(format!("logins: kafka-configs is not tried without {TOOLS}"));
    };
    let mut program = programs.start_one(client, broker.address)?;
    let (address, settings) = (broker.address.to_string(), broker.tool_settings()?);
    let mut configure = |arguments: &[&str], expected: &str| {
        let common = ["--bootstrap-server", &address, "--command-config", &settings.to_string_lossy()];
        let user = ["--entity-type", "users", "--entity-name", "bob"];
        let arguments = [&common, &user, arguments].concat();
        let requested =
            json!({"do": "tool", "class": "kafka.admin.ConfigCommand", "arguments": arguments, "input": ""});
        let reported = program.send_request(&requested)?;
        let is_reported = reported["output"].as_str().is_some_and(|output| output.contains(expected));
        if reported["exit"] == 0 && is_reported {
            return Ok(());
        }
        Err(InteropError::Wrong(format!("kafka-configs {}: {reported}", arguments.join(" "))))
    };
    let done = "Completed updating config for user bob";
    configure(&["--alter", "--add-config", "SCRAM-SHA-512=[password=pen]"], done)?;
    configure(&["--describe"], "SCRAM-SHA-512=iterations=4096")?;
    let login = broker.login("SCRAM-SHA-512", "bob", "pen");
    let mut bob = programs.start_one(client, broker.address)?;
    bob.send_request(&login)?;
    configure(&["--alter", "--delete-config", "SCRAM-SHA-512"], done)?;
    must_be_refused(&mut bob, &login)?;
    Ok("logins: kafka-configs made a user, showed and deleted it".to_owned())
}
