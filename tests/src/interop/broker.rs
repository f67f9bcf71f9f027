//! The broker under test: Ringmain, started as users start it, or a broker that is already running.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use ringmain_tests::interop::error::InteropError;
use ringmain_tests::process::{Node, command_line};

/// A broker with a Kafka port.
#[derive(Debug)]
pub enum Subject {
    /// Started by this run.
    Ours(Box<Node>),
    /// An external broker. Running against Kafka validates the tests themselves.
    Other(SocketAddr),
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
        Ok(Self::Ours(Box::new(start_node(&std::env::temp_dir(), arguments)?)))
    }

    /// Returns the address for Kafka clients.
    pub fn address(&self) -> SocketAddr {
        match self {
            Self::Ours(ours) => ours.address("kafka"),
            Self::Other(address) => *address,
        }
    }

    /// Lets our broker serve for `time`. Does nothing for an external broker.
    pub(super) fn run_for(&self, time: Duration) -> Result<(), InteropError> {
        if let Self::Ours(ours) = self { Ok(ours.run_for(time)?) } else { Ok(()) }
    }

    /// Stops our broker.
    ///
    /// # Errors
    /// Returns an error if the broker does not exit cleanly.
    pub fn stop(self) -> Result<(), InteropError> {
        match self {
            Self::Ours(mut ours) => Ok(ours.stop()?),
            Self::Other(_) => Ok(()),
        }
    }
}

/// Starts a node with two shards and its directory below `folder`. Every second start uses epoll, as in a container.
pub(super) fn start_node(folder: &Path, arguments: &[&str]) -> Result<Node, InteropError> {
    let mut node = Node::new(&this_program()?, folder, flags(arguments))?;
    node.alternates_drivers = true;
    node.restart()?;
    Ok(node)
}

/// Returns the flags of such a node.
pub(super) fn flags(arguments: &[&str]) -> Vec<String> {
    ["--shards", "2", "--native", "127.0.0.1:0"].iter().chain(arguments).map(ToString::to_string).collect()
}

/// Returns a command that runs the user-facing CLI.
pub(super) fn command() -> Result<Command, InteropError> {
    this_program().map(command_line)
}

fn this_program() -> Result<PathBuf, InteropError> {
    std::env::current_exe().map_err(InteropError::io("looking for this program"))
}
