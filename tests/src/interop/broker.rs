//! The broker that clients are tried with: ours as people start it, or one that runs already.

use std::net::SocketAddr;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use tempfile::TempDir;

use super::error::InteropError;
use crate::broker::Broker;
use crate::container;
use crate::crash::place::free_address;

/// The name under which the proof's binary is the command line that users have.
pub const PROGRAM: &str = "ringmain";

/// A broker with a Kafka port.
#[derive(Debug)]
pub enum Subject {
    /// Started by this run.
    Ours(Box<Ours>),
    /// Somebody else's: a Kafka tells whether the trials are right.
    Other(SocketAddr),
}

/// A node with a directory of its own, whose port for Kafka clients stays over a restart.
#[derive(Debug)]
pub struct Ours {
    directory: TempDir,
    kafka: SocketAddr,
    /// What it is started with besides.
    arguments: Vec<String>,
    /// How often it was started: every second time as in a container, on epoll.
    starts: u32,
    /// None while it is down.
    broker: Option<Broker>,
}

impl Subject {
    /// Starts ours.
    ///
    /// # Errors
    /// When it does not come up.
    pub fn start() -> Result<Self, InteropError> {
        Self::start_with(&[])
    }

    /// The same with further arguments.
    pub(super) fn start_with(arguments: &[&str]) -> Result<Self, InteropError> {
        Ok(Self::Ours(Box::new(Ours::start_in(&std::env::temp_dir(), arguments)?)))
    }

    /// Where clients connect.
    pub fn address(&self) -> SocketAddr {
        match self {
            Self::Ours(ours) => ours.address(),
            Self::Other(address) => *address,
        }
    }

    /// Lets ours serve for that long.
    pub(super) fn run_for(&self, time: Duration) -> Result<(), InteropError> {
        if let Self::Ours(ours) = self { ours.run_for(time) } else { Ok(()) }
    }

    /// Stops ours; it must end well.
    ///
    /// # Errors
    /// When it does not.
    pub fn stop(self) -> Result<(), InteropError> {
        match self {
            Self::Ours(ours) => ours.stop(),
            Self::Other(_) => Ok(()),
        }
    }
}

impl Ours {
    /// Starts it with its data somewhere below `folder`.
    pub(super) fn start_in(folder: &Path, arguments: &[&str]) -> Result<Self, InteropError> {
        let directory = tempfile::tempdir_in(folder);
        let directory = directory.map_err(InteropError::io("making a directory for the broker"))?;
        let kafka = free_address().map_err(|error| InteropError::Wrong(error.to_string()))?;
        let arguments = arguments.iter().map(ToString::to_string).collect();
        let mut ours = Self { directory, kafka, arguments, starts: 0, broker: None };
        ours.start()?;
        Ok(ours)
    }

    /// Stops it; it must end well.
    pub(super) fn stop(self) -> Result<(), InteropError> {
        self.broker.map_or(Ok(()), |broker| broker.stop().map(drop).map_err(Into::into))
    }

    /// Where the command line and the native client connect, until it is started again.
    pub(super) fn native_address(&self) -> SocketAddr {
        self.broker.as_ref().expect("it runs").address()
    }

    /// Where clients connect.
    pub(super) const fn address(&self) -> SocketAddr {
        self.kafka
    }

    /// Lets it serve for that long.
    pub(super) fn run_for(&self, time: Duration) -> Result<(), InteropError> {
        self.broker.as_ref().map_or(Ok(()), |broker| broker.run_for(time)).map_err(Into::into)
    }

    /// Kills it with SIGKILL and starts it again on the same ports.
    pub(super) fn kill_and_start(&mut self) -> Result<(), InteropError> {
        if let Some(broker) = self.broker.take() {
            broker.kill()?;
        }
        self.start()
    }

    /// The same, and from then on with other arguments.
    pub(super) fn start_again_with(&mut self, arguments: &[&str]) -> Result<(), InteropError> {
        self.arguments = arguments.iter().map(ToString::to_string).collect();
        self.kill_and_start()
    }

    fn start(&mut self) -> Result<(), InteropError> {
        let mut serve = command()?;
        serve.args(["serve", "--ends-with", &std::process::id().to_string()]);
        serve.arg("--data-dir").arg(self.directory.path().join("data"));
        serve.args(["--shards", "2", "--native", "127.0.0.1:0", "--http", "off"]);
        serve.args(["--kafka", &self.kafka.to_string()]).args(&self.arguments);
        if self.starts % 2 == 1 {
            container::request_container(&mut serve);
        }
        self.starts += 1;
        let broker = Broker::start_command(&mut serve, &self.directory.path().join("log"))?;
        self.kafka = broker.kafka_address();
        self.broker = Some(broker);
        Ok(())
    }
}

/// The command line that users have.
pub(super) fn command() -> Result<Command, InteropError> {
    let this = std::env::current_exe().map_err(InteropError::io("looking for this program"))?;
    let mut command = Command::new(this);
    command.arg0(PROGRAM);
    Ok(command)
}
