//! Somebody else's program: lines go in, lines come out, and it ends when it is told to.

use std::fs::File;
use std::io::{BufRead, BufReader, Write};
use std::path::{Path, PathBuf};
use std::process::{Child, ChildStdin, Command, ExitStatus, Stdio};
use std::sync::mpsc::{self, Receiver, RecvTimeoutError};
use std::thread;
use std::time::Duration;

use rustix::process::{Pid, Signal, kill_process};

use super::error::InteropError;
use crate::crash::clock::Stopwatch;

/// A program that runs. Killed when dropped.
#[derive(Debug)]
pub(super) struct Process {
    name: &'static str,
    process: Child,
    /// None once it is closed.
    input: Option<ChildStdin>,
    /// What it prints; closes when it ends.
    lines: Receiver<String>,
    /// Where it logs.
    log: PathBuf,
}

impl Process {
    /// Starts it. What it writes to standard error is added to a log of its name in `logs`.
    pub(super) fn start(
        name: &'static str,
        command: &mut Command,
        logs: &Path,
    ) -> Result<Self, InteropError> {
        let log = logs.join(format!("{name}.log"));
        let errors = File::options().create(true).append(true).open(&log);
        let mut process = command
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(errors.map_err(InteropError::io("opening a client's log"))?)
            .spawn()
            .map_err(|error| InteropError::client(name, format!("cannot be started: {error}")))?;
        let input = process.stdin.take();
        let output = process.stdout.take().expect("it was asked for");
        let (sender, lines) = mpsc::channel();
        thread::spawn(move || {
            BufReader::new(output).lines().map_while(Result::ok).try_for_each(|line| sender.send(line))
        });
        Ok(Self { name, process, input, lines, log })
    }

    /// Gives it a line. Whether it takes it shows in what it says next.
    pub(super) fn say(&mut self, line: &str) {
        let _ = self.input.as_mut().map(|input| writeln!(input, "{line}"));
    }

    /// The next line that it prints; none if it is silent for that long, or has ended.
    pub(super) fn hear(&self, limit: Duration) -> Option<String> {
        self.lines.recv_timeout(limit).ok()
    }

    /// Waits for a line that has `text` in it.
    pub(super) fn hear_of(&self, text: &str, limit: Duration) -> Result<(), InteropError> {
        let since = Stopwatch::start();
        while let Some(line) = since.left_of(limit).and_then(|left| self.hear(left)) {
            if line.contains(text) {
                return Ok(());
            }
        }
        Err(self.problem(&format!("does not say {text:?} within {limit:?}")))
    }

    /// Closes its input and waits until it ends by itself, as it should.
    pub(super) fn end(mut self, limit: Duration) -> Result<(), InteropError> {
        drop(self.input.take());
        let status = self.wait(limit)?;
        if status.success() { Ok(()) } else { Err(self.problem(&format!("ended with {status}"))) }
    }

    /// Asks it to end with SIGTERM, and waits until it has.
    pub(super) fn terminate(mut self, limit: Duration) -> Result<(), InteropError> {
        kill_process(Pid::from_child(&self.process), Signal::TERM)
            .map_err(|error| InteropError::Io { during: "stopping a client", error: error.into() })?;
        self.wait(limit).map(drop)
    }

    /// Its standard output closes when it ends.
    fn wait(&mut self, limit: Duration) -> Result<ExitStatus, InteropError> {
        let since = Stopwatch::start();
        while let Some(left) = since.left_of(limit) {
            if self.lines.recv_timeout(left) == Err(RecvTimeoutError::Disconnected) {
                return self.process.wait().map_err(InteropError::io("waiting for a client"));
            }
        }
        Err(self.problem(&format!("does not end within {limit:?}")))
    }

    /// How it has ended, if it has.
    pub(super) fn ended(&mut self) -> Option<ExitStatus> {
        self.process.try_wait().ok().flatten()
    }

    /// Ends it with SIGKILL.
    pub(super) fn kill(&mut self) {
        // Gone already, unless a run ends early; then there is nobody to tell.
        let _ = self.process.kill();
        let _ = self.process.wait();
    }

    /// What it did, and where more is to be read.
    pub(super) fn problem(&self, problem: &str) -> InteropError {
        InteropError::client(self.name, format!("{problem}; its log is {}", self.log.display()))
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        self.kill();
    }
}
