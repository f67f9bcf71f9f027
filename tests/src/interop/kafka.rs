//! Runs Apache Kafka as the reference for expected behaviour.

use std::net::SocketAddr;
use std::path::Path;
use std::process::Command;

use ringmain_server::serve::LoopbackPorts;
use ringmain_tests::interop::error::InteropError;
use ringmain_tests::interop::install::sources;
use tempfile::TempDir;

/// One or three Kafka nodes, stopped on drop.
pub(crate) struct Kafka<'a> {
    packages: &'a Path,
    folder: TempDir,
    ports: LoopbackPorts,
}

impl<'a> Kafka<'a> {
    /// Starts one node with extra settings. `settings` receives three addresses: the client listener, the node's internal listener, and a
    /// spare one.
    pub(crate) fn start(
        packages: &'a Path,
        settings: impl FnOnce([SocketAddr; 3]) -> String,
    ) -> Result<Self, InteropError> {
        Self::start_nodes(packages, 1, settings)
    }

    /// Starts a cluster of the nodes 1 to 3.
    pub(super) fn start_three(packages: &'a Path) -> Result<Self, InteropError> {
        Self::start_nodes(packages, 3, |_| String::new())
    }

    fn start_nodes(
        packages: &'a Path,
        nodes: u16,
        settings: impl FnOnce([SocketAddr; 3]) -> String,
    ) -> Result<Self, InteropError> {
        let folder = tempfile::tempdir().map_err(InteropError::io("making a folder for Kafka"))?;
        let ports =
            LoopbackPorts::reserve(2 * nodes + 1).map_err(InteropError::io("looking for free ports"))?;
        let kafka = Self { packages, folder, ports };
        let mut start = kafka.script("start");
        start.args(["shipped", "--port", &kafka.address().port().to_string(), "--nodes", &nodes.to_string()]);
        let started = start.env("KAFKA_SETTINGS", settings(kafka.addresses())).output();
        let started = started.map_err(InteropError::io("starting Kafka"))?;
        if started.status.success() {
            return Ok(kafka);
        }
        let problem = String::from_utf8_lossy(&started.stderr).trim().to_owned();
        Err(InteropError::Wrong(format!("Kafka does not start: {problem}")))
    }

    /// Returns the address for clients.
    pub(crate) fn address(&self) -> SocketAddr {
        self.addresses()[0]
    }

    /// Returns the addresses that were passed to `settings`.
    pub(crate) fn addresses(&self) -> [SocketAddr; 3] {
        let mut addresses = self.ports.addresses();
        [(); 3].map(|()| addresses.next().expect("three were reserved"))
    }

    /// Returns a command for the script that controls Kafka. The benchmarks use the same script.
    fn script(&self, command: &str) -> Command {
        let mut script = Command::new(sources().join("../../bench/peers/kafka.sh"));
        script.arg(command).arg("--dir").arg(self.folder.path()).env("RINGMAIN_BENCH_CACHE", self.packages);
        script
    }
}

impl Drop for Kafka<'_> {
    fn drop(&mut self) {
        match self.script("stop").output() {
            Ok(stopped) if stopped.status.success() => {}
            Ok(stopped) => {
                eprintln!("Kafka does not stop: {}", String::from_utf8_lossy(&stopped.stderr).trim());
            }
            Err(error) => eprintln!("Kafka cannot be stopped: {error}"),
        }
    }
}
