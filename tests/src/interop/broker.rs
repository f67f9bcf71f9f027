//! The broker under test: Ringmain, started as users start it, or a broker that is already running.

use std::net::SocketAddr;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use ringmain_tests::container;
use ringmain_tests::interop::error::InteropError;
use ringmain_tests::process::{Broker, PROGRAM};
use tempfile::TempDir;

use crate::crash::directory::free_address;

/// A broker with a Kafka port.
#[derive(Debug)]
pub enum Subject {
    /// Started by this run.
    Ours(Box<Ours>),
    /// An external broker. Running against Kafka validates the tests themselves.
    Other(SocketAddr),
}

/// A node with its own data directory and a Kafka port that stays the same across restarts.
#[derive(Debug)]
pub struct Ours {
    directory: TempDir,
    kafka: SocketAddr,
    /// Extra command-line arguments.
    arguments: Vec<String>,
    /// Number of starts so far. Every second start uses epoll, as in a container.
    starts: u32,
    /// None while it is down.
    broker: Option<Broker>,
}

impl Subject {
    /// Starts a Ringmain broker.
    ///
    /// # Errors
    /// Returns an error if the broker does not start.
    pub fn start() -> Result<Self, InteropError> {
        Self::start_with(&[])
    }

    /// Starts a Ringmain broker with extra arguments.
    pub(super) fn start_with(arguments: &[&str]) -> Result<Self, InteropError> {
        Ok(Self::Ours(Box::new(Ours::start_in(&std::env::temp_dir(), arguments)?)))
    }

    /// Returns the address for Kafka clients.
    pub fn address(&self) -> SocketAddr {
        match self {
            Self::Ours(ours) => ours.address(),
            Self::Other(address) => *address,
        }
    }

    /// Lets our broker serve for `time`. Does nothing for an external broker.
    pub(super) fn run_for(&self, time: Duration) -> Result<(), InteropError> {
        if let Self::Ours(ours) = self { ours.run_for(time) } else { Ok(()) }
    }

    /// Stops our broker.
    ///
    /// # Errors
    /// Returns an error if the broker does not exit cleanly.
    pub fn stop(self) -> Result<(), InteropError> {
        match self {
            Self::Ours(ours) => ours.stop(),
            Self::Other(_) => Ok(()),
        }
    }
}

impl Ours {
    /// Starts the broker with its data in a subdirectory of `folder`.
    pub(super) fn start_in(folder: &Path, arguments: &[&str]) -> Result<Self, InteropError> {
        let directory = tempfile::tempdir_in(folder);
        let directory = directory.map_err(InteropError::io("making a directory for the broker"))?;
        let kafka = free_address().map_err(|error| InteropError::Wrong(error.to_string()))?;
        let arguments = arguments.iter().map(ToString::to_string).collect();
        let mut ours = Self { directory, kafka, arguments, starts: 0, broker: None };
        ours.start()?;
        Ok(ours)
    }

    /// Stops the broker, which must exit cleanly.
    pub(super) fn stop(self) -> Result<(), InteropError> {
        self.broker.map_or(Ok(()), |broker| broker.stop().map(drop).map_err(Into::into))
    }

    /// Returns the address for the CLI and the native client. It is valid until the next restart.
    pub(super) fn native_address(&self) -> SocketAddr {
        self.broker.as_ref().expect("it runs").address()
    }

    /// Returns the address for Kafka clients.
    pub(super) const fn address(&self) -> SocketAddr {
        self.kafka
    }

    /// Lets the broker serve for `time`.
    pub(super) fn run_for(&self, time: Duration) -> Result<(), InteropError> {
        self.broker.as_ref().map_or(Ok(()), |broker| broker.run_for(time)).map_err(Into::into)
    }

    /// Kills the broker with SIGKILL and restarts it on the same ports.
    pub(super) fn kill_and_start(&mut self) -> Result<(), InteropError> {
        if let Some(broker) = self.broker.take() {
            broker.kill()?;
        }
        self.start()
    }

    /// Kills and restarts the broker, using `arguments` from now on.
    pub(super) fn start_again_with(&mut self, arguments: &[&str]) -> Result<(), InteropError> {
        self.arguments = arguments.iter().map(ToString::to_string).collect();
        self.kill_and_start()
    }

    fn start(&mut self) -> Result<(), InteropError> {
        let mut serve = command()?;
        serve.args(["serve", "--ends-with", &std::process::id().to_string()]);
        serve.arg("--data-dir").arg(self.directory.path().join("data"));
        serve.args(["--shards", "2", "--native", "127.0.0.1:0"]);
        if !self.arguments.iter().any(|argument| argument == "--http") {
            serve.args(["--http", "off"]);
        }
        serve.args(["--kafka", &self.kafka.to_string()]).args(&self.arguments);
        if self.starts % 2 == 1 {
            container::request_container(&mut serve);
        }
        self.starts += 1;
        let broker = Broker::start(&mut serve, &self.directory.path().join("log"))?;
        self.kafka = broker.kafka_address();
        self.broker = Some(broker);
        Ok(())
    }
}

/// Returns a command that runs the user-facing CLI.
pub(super) fn command() -> Result<Command, InteropError> {
    let this = std::env::current_exe().map_err(InteropError::io("looking for this program"))?;
    let mut command = Command::new(this);
    command.arg0(PROGRAM);
    Ok(command)
}
