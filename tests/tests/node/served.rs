//! A broker in a process of its own, for tests that need its flags, its environment or its log.

use std::ffi::OsString;
use std::fs::{self, File};
use std::io::{BufRead, BufReader};
use std::net::SocketAddr;
use std::path::Path;
use std::process::{Child, Command, Stdio};

use ringmain_tests::http_client::{Http, HttpResponse};
use rustix::process::{Pid, Signal, kill_process};
use tempfile::TempDir;

use super::cluster::wait;
use super::deployment::ringmain;
use super::directory;

const FLAGS: &str = "--data-dir data --native 127.0.0.1:0 --http 127.0.0.1:0 --shards 2 --no-pin --memory 128MiB \
                     --log-size 64MiB --auth required --super-user root --super-user-password-file password";

fn serve(files: &Path, flags: &str) -> Command {
    let kafka = if flags.contains("--kafka ") { "" } else { "--kafka 127.0.0.1:0 " };
    let mut command = ringmain(format!("serve {FLAGS} {kafka}{flags}").trim_end());
    command.current_dir(files).stdout(Stdio::piped()).stderr(File::create(files.join("log")).unwrap());
    command
}

/// A node that enforces ACLs. It and its commands run in `files`, and all its users have the same password.
pub(super) struct Served {
    process: Child,
    ready: String,
    /// The authority that its commands trust.
    ca: Option<OsString>,
    pub(super) files: TempDir,
}

impl Served {
    pub(super) fn start(flags: &str) -> Self {
        Self::start_with(flags, |_| {})
    }

    pub(super) fn start_with(flags: &str, prepare: impl FnOnce(&mut Command)) -> Self {
        let files = directory();
        fs::write(files.path().join("password"), "pencil").unwrap();
        let mut command = serve(files.path(), flags);
        prepare(&mut command);
        let ca = command
            .get_envs()
            .find(|(name, _)| *name == "RINGMAIN_CA")
            .and_then(|(_, file)| Some(file?.to_owned()));
        let mut served = Self { process: command.spawn().unwrap(), ready: String::new(), ca, files };
        served.read_ready_line();
        wait(|| served.run_as("root", "user list"), Result::is_ok).unwrap();
        served
    }

    /// Kills the node, and starts it with other flags and an empty log.
    pub(super) fn restart(&mut self, flags: &str) {
        self.restart_after("true", flags);
    }

    /// Like `restart`, with a shell script in between, which runs beside the data directory.
    pub(super) fn restart_after(&mut self, script: &str, flags: &str) {
        self.process.kill().unwrap();
        self.process.wait().unwrap();
        assert!(Command::new("sh").args(["-c", script]).current_dir(&self.files).status().unwrap().success());
        self.process = serve(self.files.path(), flags).spawn().unwrap();
        self.read_ready_line();
        wait(|| self.http().get("/readyz?without_provider=true").status, |status| *status == 200);
    }

    fn read_ready_line(&mut self) {
        self.ready.clear();
        BufReader::new(self.process.stdout.as_mut().unwrap()).read_line(&mut self.ready).unwrap();
        assert!(self.ready.starts_with("ready"), "{}", self.log());
    }

    pub(super) fn signal(&self, signal: Signal) {
        kill_process(Pid::from_child(&self.process), signal).unwrap();
    }

    pub(super) fn pid(&self) -> u32 {
        self.process.id()
    }

    /// Returns the address of a listener, such as `kafka`.
    pub(super) fn address(&self, listener: &str) -> SocketAddr {
        let mut fields = self.ready.split_whitespace().filter_map(|field| field.split_once('='));
        fields.find(|(name, _)| *name == listener).unwrap().1.parse().unwrap()
    }

    pub(super) fn log(&self) -> String {
        fs::read_to_string(self.files.path().join("log")).unwrap()
    }

    /// Waits for a line of the log that contains all `parts`.
    pub(super) fn wait_for_line(&self, parts: &[&str]) {
        wait(|| self.log(), |log| log.lines().any(|line| parts.iter().all(|part| line.contains(part))));
    }

    /// Returns a command for this node, without a login.
    pub(super) fn command(&self, line: &str) -> Command {
        let mut command = ringmain(line);
        command
            .current_dir(&self.files)
            .env("RINGMAIN_BROKER", format!("localhost:{}", self.address("native").port()));
        command.envs(self.ca.iter().map(|file| ("RINGMAIN_CA", file)));
        command
    }

    /// Runs a command, and returns all that it has printed.
    pub(super) fn run_as(&self, user: &str, line: &str) -> Result<String, String> {
        let output = self
            .command(line)
            .envs([("RINGMAIN_USER", user), ("RINGMAIN_PASSWORD_FILE", "password")])
            .output()
            .unwrap();
        let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
        if output.status.success() { Ok(text) } else { Err(text) }
    }

    /// Runs each line as the super user, and returns what they have printed.
    pub(super) fn run(&self, lines: &str) -> String {
        lines
            .lines()
            .map(|line| self.run_as("root", line.trim()).unwrap_or_else(|error| panic!("{line}: {error}")))
            .collect()
    }

    pub(super) fn produce(&self, topic: &str, value: &str) {
        self.post(topic, &serde_json::json!({ "value": value }));
    }

    pub(super) fn post(&self, topic: &str, record: &serde_json::Value) {
        // root:pencil
        let headers = [("authorization", "Basic cm9vdDpwZW5jaWw="), ("content-type", "application/json")];
        let body = record.to_string();
        let response =
            self.http().send("POST", &format!("/v1/topics/{topic}/messages"), &headers, body.as_bytes());
        assert!(response.status < 300, "{}", response.text());
    }

    pub(super) fn http(&self) -> Http {
        Http::at(self.address("http"))
    }

    pub(super) fn get_with_token(&self, path: &str, token: &str) -> HttpResponse {
        self.http().send("GET", path, &[("authorization", &format!("Bearer {token}"))], b"")
    }
}

impl Drop for Served {
    fn drop(&mut self) {
        self.process.kill().unwrap();
        self.process.wait().unwrap();
    }
}
