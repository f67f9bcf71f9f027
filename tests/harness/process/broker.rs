//! Monitors the output and exit of a running broker.

use std::fs::OpenOptions;
use std::io::{self, BufRead, BufReader};
use std::net::SocketAddr;
use std::os::unix::process::ExitStatusExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::Mutex;
use std::sync::mpsc::{self, Receiver, RecvTimeoutError};
use std::thread;
use std::time::Duration;

use rustix::process::{Pid, Signal, kill_process};

use super::error::{BrokerError, BrokerProblem};
use crate::clock::Stopwatch;

/// A broker that does not report ready within this time is considered hung.
const READY_AT_MOST: Duration = Duration::from_secs(60);
/// The time allowed for a shutdown, plus a margin.
const STOP_AT_MOST: Duration = Duration::from_secs(12);
/// The exit code of a Rust process whose main thread panicked.
const PANICKED: i32 = 101;

/// A running broker. Killed when dropped.
#[derive(Debug)]
pub struct Broker {
    process: Child,
    /// Lines of the broker's standard output; closes when it exits.
    lines: Mutex<Receiver<String>>,
    log: PathBuf,
    /// Empty until the broker is ready.
    ready: String,
}

impl Broker {
    /// Runs a command that serves, and waits until the broker is ready. Its log output is appended to `log`.
    pub fn start(command: &mut Command, log: &Path) -> Result<Self, BrokerError> {
        let mut broker = Self::spawn(command, log)?;
        if broker.is_ready_within(READY_AT_MOST)? {
            Ok(broker)
        } else {
            Err(broker.problem(BrokerProblem::NotReady))
        }
    }

    /// Starts a broker and kills it after the delay `after`, whether or not it is ready.
    pub fn start_and_kill(command: &mut Command, log: &Path, after: Duration) -> Result<(), BrokerError> {
        let mut broker = Self::spawn(command, log)?;
        let started = Stopwatch::start();
        if broker.is_ready_within(after)?
            && let Some(left) = started.left_of(after)
        {
            // The broker prints nothing more, so this only waits.
            let _ = broker.next_line(left);
        }
        broker.kill()
    }

    /// Returns the native address that the broker reported.
    pub fn address(&self) -> SocketAddr {
        address(&self.ready, "native").expect("it is ready")
    }

    /// Returns the Kafka address that the broker reported.
    pub fn kafka_address(&self) -> SocketAddr {
        address(&self.ready, "kafka").expect("it was told to speak Kafka")
    }

    /// Returns the HTTP address that the broker reported.
    pub fn http_address(&self) -> SocketAddr {
        address(&self.ready, "http").expect("it was told to speak HTTP")
    }

    pub(super) fn ready_line(&self) -> &str {
        &self.ready
    }

    /// Sends a signal to the broker.
    pub fn signal(&self, signal: Signal) -> io::Result<()> {
        Ok(kill_process(self.process_id(), signal)?)
    }

    /// Returns whether the broker has exited.
    pub fn has_ended(&mut self) -> bool {
        !matches!(self.process.try_wait(), Ok(None))
    }

    /// Returns the broker's process ID.
    pub fn process_id(&self) -> Pid {
        Pid::from_child(&self.process)
    }

    /// Returns an error if the broker has exited.
    pub fn check_alive(&mut self) -> Result<(), BrokerError> {
        match self.process.try_wait().map_err(BrokerError::io("looking for the broker"))? {
            None => Ok(()),
            Some(_) => Err(self.problem(BrokerProblem::ExitedUnexpectedly)),
        }
    }

    /// Waits for `time`, and returns an error if the broker exits meanwhile.
    pub fn run_for(&self, time: Duration) -> Result<(), BrokerError> {
        match self.next_line(time) {
            Err(RecvTimeoutError::Timeout) => Ok(()),
            Err(RecvTimeoutError::Disconnected) => Err(self.problem(BrokerProblem::ExitedUnexpectedly)),
            Ok(_) => Err(self.problem(BrokerProblem::UnexpectedOutput)),
        }
    }

    /// Kills the broker with SIGKILL and waits for it to exit.
    pub fn kill(mut self) -> Result<(), BrokerError> {
        self.check_alive()?;
        self.kill_unless_ended()
    }

    /// Like `kill`, but the broker may have exited already.
    pub fn kill_unless_ended(mut self) -> Result<(), BrokerError> {
        self.process.kill().map_err(BrokerError::io("killing the broker"))?;
        self.process.wait().map_err(BrokerError::io("waiting for the broker"))?;
        Ok(())
    }

    /// Stops the broker with SIGTERM; it must exit successfully and in time. Returns the time taken.
    pub fn stop(mut self) -> Result<Duration, BrokerError> {
        self.check_alive()?;
        let started = Stopwatch::start();
        self.signal(Signal::TERM).map_err(BrokerError::io("stopping the broker"))?;
        let status = self.end_within(STOP_AT_MOST, BrokerProblem::NotStopped)?;
        if status.success() { Ok(started.elapsed()) } else { Err(self.problem(BrokerProblem::StoppedBadly)) }
    }

    /// Stops the broker like `stop`, unless it has already been killed.
    pub fn stop_unless_killed(mut self) -> Result<(), BrokerError> {
        let ended = self.process.try_wait().map_err(BrokerError::io("looking for the broker"))?;
        if ended.is_some_and(|status| status.signal() == Some(Signal::KILL.as_raw())) {
            return Ok(());
        }
        self.stop().map(drop)
    }

    /// Waits for the broker to exit on its own, which must be with a failure code.
    pub fn fail_within(mut self, limit: Duration) -> Result<(), BrokerError> {
        // Termination by a signal is a crash and has no exit code.
        match self.end_within(limit, BrokerProblem::DidNotExit)?.code() {
            Some(code) if code != 0 && code != PANICKED => Ok(()),
            _ => Err(self.problem(BrokerProblem::WrongExitStatus)),
        }
    }

    /// Runs a command that serves, without waiting for the broker. Its log output is appended to `log`.
    pub fn spawn(command: &mut Command, log: &Path) -> Result<Self, BrokerError> {
        let log_file = OpenOptions::new().create(true).append(true).open(log);
        let mut process = command
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .stderr(log_file.map_err(BrokerError::io("opening the broker's log"))?)
            .spawn()
            .map_err(BrokerError::io("starting the broker"))?;
        let stdout = process.stdout.take().expect("it was asked for");
        let (sender, lines) = mpsc::channel();
        thread::spawn(move || {
            for line in BufReader::new(stdout).lines().map_while(Result::ok) {
                if sender.send(line).is_err() {
                    break;
                }
            }
        });
        Ok(Self { process, lines: Mutex::new(lines), log: log.to_owned(), ready: String::new() })
    }

    fn is_ready_within(&mut self, limit: Duration) -> Result<bool, BrokerError> {
        match self.next_line(limit) {
            Ok(line) if address(&line, "native").is_some() => {
                self.ready = line;
                Ok(true)
            }
            Ok(_) => Err(self.problem(BrokerProblem::UnexpectedOutput)),
            Err(RecvTimeoutError::Timeout) => Ok(false),
            Err(RecvTimeoutError::Disconnected) => Err(self.problem(BrokerProblem::EndedWhileStarting)),
        }
    }

    /// Waits for the broker to exit, which closes its standard output.
    fn end_within(&mut self, limit: Duration, otherwise: BrokerProblem) -> Result<ExitStatus, BrokerError> {
        match self.next_line(limit) {
            Err(RecvTimeoutError::Disconnected) => {
                self.process.wait().map_err(BrokerError::io("waiting for the broker"))
            }
            Err(RecvTimeoutError::Timeout) | Ok(_) => Err(self.problem(otherwise)),
        }
    }

    fn next_line(&self, limit: Duration) -> Result<String, RecvTimeoutError> {
        self.lines.lock().expect("nobody panics with it").recv_timeout(limit)
    }

    fn problem(&self, problem: BrokerProblem) -> BrokerError {
        BrokerError::problem(problem, &self.log)
    }
}

impl Drop for Broker {
    fn drop(&mut self) {
        // The process has normally exited already. If a run ends early, errors here cannot be reported.
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

/// Returns a listener's address in a ready line.
pub(super) fn address(line: &str, listener: &str) -> Option<SocketAddr> {
    let mut fields = line.strip_prefix("ready ")?.split_whitespace().filter_map(|word| word.split_once('='));
    fields.find(|(name, _)| *name == listener)?.1.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_ready_line_names_the_addresses() {
        let line = "ready node=1 shards=2 native=127.0.0.1:4711 kafka=127.0.0.1:9092 in 3 ms";
        assert_eq!(address(line, "native"), Some(SocketAddr::from(([127, 0, 0, 1], 4711))));
        assert_eq!(address(line, "kafka"), Some(SocketAddr::from(([127, 0, 0, 1], 9092))));
        assert_eq!(address("native=127.0.0.1:4711", "native"), None);
    }
}
