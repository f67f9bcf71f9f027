//! Runs a third-party program with line-based input and output, and stops it on request.

use std::fs::File;
use std::io::{BufRead, BufReader, Write};
use std::path::{Path, PathBuf};
use std::process::{Child, ChildStdin, Command, ExitStatus, Stdio};
use std::sync::mpsc::{self, Receiver, RecvTimeoutError};
use std::thread;
use std::time::Duration;

use rustix::process::{Pid, Signal, kill_process};

use super::error::InteropError;
use crate::clock::Stopwatch;

/// A running program. It is killed on drop.
#[derive(Debug)]
pub struct Process {
    name: &'static str,
    process: Child,
    /// None once it is closed.
    input: Option<ChildStdin>,
    /// The lines that it prints. The channel closes when it exits.
    lines: Receiver<String>,
    /// The path of its log.
    log: PathBuf,
}

impl Process {
    /// Starts the program. Its standard error is appended to a log in `logs` that is named after it.
    pub fn start(name: &'static str, command: &mut Command, logs: &Path) -> Result<Self, InteropError> {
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

    /// Writes a line to the program. Write errors are ignored; they show in its next output.
    pub fn say(&mut self, line: &str) {
        let _ = self.input.as_mut().map(|input| writeln!(input, "{line}"));
    }

    /// Returns the next line of output, or `None` if there is none within `limit` or the program has exited.
    pub fn hear(&self, limit: Duration) -> Option<String> {
        self.lines.recv_timeout(limit).ok()
    }

    /// Waits for a line that contains `text`.
    pub fn hear_of(&self, text: &str, limit: Duration) -> Result<(), InteropError> {
        let since = Stopwatch::start();
        while let Some(line) = since.left_of(limit).and_then(|left| self.hear(left)) {
            if line.contains(text) {
                return Ok(());
            }
        }
        Err(self.problem(&format!("does not say {text:?} within {limit:?}")))
    }

    /// Closes the program's input and waits for it to exit cleanly.
    pub fn end(mut self, limit: Duration) -> Result<(), InteropError> {
        drop(self.input.take());
        let status = self.wait(limit)?;
        if status.success() { Ok(()) } else { Err(self.problem(&format!("ended with {status}"))) }
    }

    /// Sends SIGTERM and waits for the program to exit.
    pub fn terminate(mut self, limit: Duration) -> Result<(), InteropError> {
        kill_process(Pid::from_child(&self.process), Signal::TERM)
            .map_err(|error| InteropError::Io { during: "stopping a client", error: error.into() })?;
        self.wait(limit).map(drop)
    }

    /// Waits for the program to exit, which closes its standard output.
    fn wait(&mut self, limit: Duration) -> Result<ExitStatus, InteropError> {
        let since = Stopwatch::start();
        while let Some(left) = since.left_of(limit) {
            if self.lines.recv_timeout(left) == Err(RecvTimeoutError::Disconnected) {
                return self.process.wait().map_err(InteropError::io("waiting for a client"));
            }
        }
        Err(self.problem(&format!("does not end within {limit:?}")))
    }

    /// Returns the exit status if the program has exited.
    pub fn ended(&mut self) -> Option<ExitStatus> {
        self.process.try_wait().ok().flatten()
    }

    /// Kills the program with SIGKILL.
    pub fn kill(&mut self) {
        // The program has already exited unless a run ends early, and then errors cannot be reported.
        let _ = self.process.kill();
        let _ = self.process.wait();
    }

    /// Returns an error with `problem` and the path of the program's log.
    pub fn problem(&self, problem: &str) -> InteropError {
        InteropError::client(self.name, format!("{problem}; its log is {}", self.log.display()))
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        self.kill();
    }
}
