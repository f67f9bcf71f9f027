//! Setup and teardown for all stress tests: a directory on a real disk, a broker in it, and the broker's ports.

use std::fs;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::mpsc;
use std::time::Duration;

use ringmain_shard::background::set_idle_priority;
use ringmain_tests::process::Broker;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

use super::error::SiegeError;
use crate::broker::{BrokerOptions, Upkeep};
use crate::crash::directory;
use crate::crash::session::Session;

/// Default number of shards of the broker under test.
pub(super) const SHARDS: u16 = 2;
/// Record memory per shard: the minimum that the command line allows.
pub(super) const MEMORY_BYTES: usize = 32 << 20;
/// Default size of each shard's log.
pub(super) const LOG_BYTES: u64 = 256 << 20;

/// The directory and options of a run's broker.
#[derive(Debug)]
pub(super) struct Workspace {
    directory: PathBuf,
    /// Whether the user chose the directory, in which case it is kept.
    chosen: bool,
    pub(super) options: BrokerOptions,
}

impl Workspace {
    /// Creates a directory and picks a free port for the test called `name`.
    pub(super) fn make(chosen: Option<&Path>, name: &str) -> Result<Self, SiegeError> {
        let directory = directory::make_directory(chosen, &format!("siege-{name}-{}", std::process::id()))?;
        let stays = if chosen.is_some() { "stay there" } else { "go when all was well" };
        eprintln!("siege {name}: data and broker.log lie in {} and {stays}", directory.display());
        let options = BrokerOptions {
            data_dir: directory.join("data"),
            native: directory::free_address()?,
            shards: SHARDS,
            memory_bytes: MEMORY_BYTES,
            log_bytes: LOG_BYTES,
            upkeep: Upkeep::Usual,
            kafka: None,
            http: None,
            in_container: false,
            trash: true,
            certificates: None,
            ends_with: std::process::id(),
        };
        Ok(Self { directory, chosen: chosen.is_some(), options })
    }

    /// Starts the broker in this directory.
    pub(super) fn start(&self) -> Result<Broker, SiegeError> {
        Ok(self.options.start(&self.directory.join("broker.log"))?)
    }

    /// Removes the data after a successful run, unless the user chose the directory.
    pub(super) fn remove(self) -> Result<(), SiegeError> {
        if self.chosen {
            return Ok(());
        }
        fs::remove_dir_all(&self.directory).map_err(SiegeError::io("removing the run's directory"))
    }
}

/// Returns every native port: first the one that all shards share, then each shard's own.
pub(super) fn ports(native: SocketAddr) -> Result<Vec<SocketAddr>, SiegeError> {
    let (_, greeting) = Session::connect(native)?;
    let own = greeting.shards.iter().map(|endpoint| SocketAddr::new(native.ip(), endpoint.port));
    Ok([native].into_iter().chain(own).collect())
}

/// Raises the open file limit to its maximum. A shell's default is usually about a thousand.
pub(super) fn raise_open_files() -> Result<(), SiegeError> {
    let maximum = getrlimit(Resource::Nofile).maximum;
    setrlimit(Resource::Nofile, Rlimit { current: maximum, maximum })
        .map_err(|error| SiegeError::Io { during: "raising the limit of open files", error: error.into() })
}

/// Gives the calling thread, and those that it starts, idle priority to approximate a separate machine. They get only the CPU time that the
/// broker and the well-behaved clients leave, and are preempted by them immediately.
pub(super) fn run_at_idle_priority() -> Result<(), SiegeError> {
    set_idle_priority().map_err(SiegeError::io("taking idle priority"))
}

/// Sleeps for `time`.
pub(crate) fn pause(time: Duration) {
    let (_nobody_sends, receiver) = mpsc::channel::<()>();
    let _ = receiver.recv_timeout(time);
}
