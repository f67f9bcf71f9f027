//! The options with which a test program starts a broker: the arguments of its own binary's hidden mode.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode};
use std::thread::available_parallelism;
use std::time::Duration;

use clap::{Args, ValueEnum};
use ringmain_access::login::Demand;
use ringmain_server::serve::{HttpSetup, KafkaSetup, Setup};
use ringmain_shard::store::UpkeepConfig;
use ringmain_tests::container;
use ringmain_tests::process::{Broker, BrokerError};
use ringmain_tls::TlsSettings;
use ringmain_wire::ids::NodeId;

use super::parent::end_with;

/// The hidden subcommand that makes a test binary run as the broker.
pub const MODE: &str = "broker";

/// Small enough that batches are constantly flushed to segments.
const SMALL_MEMORY_BYTES: usize = 8 << 20;
/// Small enough that log files are released periodically.
const SMALL_LOG_BYTES: u64 = 64 << 20;

/// How a broker is started.
#[derive(Clone, Debug, PartialEq, Eq, Args)]
pub struct BrokerOptions {
    /// The data directory.
    #[arg(long)]
    pub data_dir: PathBuf,
    /// The native listener's address. Each shard also listens on a free port of its own.
    #[arg(long)]
    pub native: SocketAddr,
    /// The number of shards on the node.
    #[arg(long)]
    pub shards: u16,
    /// Memory of each shard for records.
    #[arg(long)]
    pub memory_bytes: usize,
    /// Bytes of each shard's log.
    #[arg(long)]
    pub log_bytes: u64,
    /// How often segment maintenance runs.
    #[arg(long, value_enum)]
    pub upkeep: Upkeep,
    /// The Kafka listener's address, if enabled.
    #[arg(long)]
    pub kafka: Option<SocketAddr>,
    /// The HTTP listener's address, if enabled.
    #[arg(long)]
    pub http: Option<SocketAddr>,
    /// Block io_uring, as in a container.
    #[arg(long)]
    pub in_container: bool,
    /// Keep deleted topics in the trash. Otherwise their files are removed at once.
    #[arg(long)]
    pub trash: bool,
    /// Require authentication, and TLS with the certificate in this directory.
    #[arg(long)]
    pub certificates: Option<PathBuf>,
    /// ID of the parent process. The broker is killed when it exits.
    #[arg(long)]
    pub ends_with: u32,
}

/// How often segments are sealed, scrubbed and deleted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Upkeep {
    /// At the default intervals.
    Usual,
    /// Continuously, for brokers that live for less than a second.
    Hurried,
    /// Continuously and at normal priority, for runs that wait for its results while other programs use all cores.
    Awaited,
}

impl BrokerOptions {
    /// File name of the CA certificate.
    pub(crate) const AUTHORITY: &'static str = "ca.pem";
    /// File name of the broker's certificate and key.
    pub(crate) const CERTIFICATE: &'static str = "node.pem";

    /// Returns options with little memory, a small log and continuous maintenance, so that all background work happens constantly.
    pub(crate) fn hurried(data_dir: PathBuf, native: SocketAddr, shards: u16) -> Self {
        let (memory_bytes, log_bytes) = (SMALL_MEMORY_BYTES, SMALL_LOG_BYTES);
        Self {
            data_dir,
            native,
            shards,
            memory_bytes,
            log_bytes,
            upkeep: Upkeep::Hurried,
            kafka: None,
            http: None,
            in_container: false,
            trash: false,
            certificates: None,
            ends_with: std::process::id(),
        }
    }

    /// Runs the broker in this process until it is stopped.
    pub fn serve(self) -> ExitCode {
        if let Err(error) = end_with(self.ends_with) {
            eprintln!("cannot be bound to the run's life: {error}");
            return ExitCode::FAILURE;
        }
        if self.in_container
            && let Err(error) = container::enter()
        {
            eprintln!("cannot run as in a container: {error}");
            return ExitCode::FAILURE;
        }
        let setup = Setup {
            node: NodeId(0),
            native: self.native,
            memory_bytes: Some(self.memory_bytes),
            log_bytes_max: self.log_bytes,
            upkeep: self.upkeep.config(),
            // Pin as `ringmain serve` does, except for hurried brokers, many of which may run at once.
            pin_cores: self.upkeep == Upkeep::Usual && has_cores(self.shards),
            is_upkeep_idle: self.upkeep != Upkeep::Awaited,
            kafka: self.kafka.map(KafkaSetup::at),
            http: self.http.map(HttpSetup::at),
            ..Setup::small(self.data_dir, self.shards)
        };
        let setup = if self.trash { setup } else { Setup { trash: Duration::ZERO, ..setup } };
        let setup = match self.certificates {
            Some(directory) => {
                let mut settings = TlsSettings::new(directory.join(Self::CERTIFICATE));
                settings.is_required = true;
                Setup { tls: Some(settings), logins: Demand::Required, ..setup }
            }
            None => setup,
        };
        match setup.serve() {
            Ok(()) => ExitCode::SUCCESS,
            Err(error) => {
                eprintln!("{error}");
                ExitCode::from(error.exit_code())
            }
        }
    }

    /// Starts a broker and waits until it is ready. Its log output is appended to `log`.
    pub(crate) fn start(&self, log: &Path) -> Result<Broker, BrokerError> {
        Broker::start(&mut self.command().map_err(BrokerError::io("looking for this program"))?, log)
    }

    /// Starts a broker and kills it after the delay `after`, whether or not it is ready.
    pub(crate) fn start_and_kill(&self, log: &Path, after: Duration) -> Result<(), BrokerError> {
        let mut command = self.command().map_err(BrokerError::io("looking for this program"))?;
        Broker::start_and_kill(&mut command, log, after)
    }

    /// Returns the command that starts this program in its hidden mode.
    fn command(&self) -> std::io::Result<Command> {
        let mut command = Command::new(std::env::current_exe()?);
        command.arg(MODE).arg("--data-dir").arg(&self.data_dir);
        command.args(["--native", &self.native.to_string(), "--shards", &self.shards.to_string()]);
        command.args(["--memory-bytes", &self.memory_bytes.to_string()]);
        command.args(["--log-bytes", &self.log_bytes.to_string()]);
        command.args(["--upkeep", self.upkeep.name(), "--ends-with", &self.ends_with.to_string()]);
        if let Some(kafka) = self.kafka {
            command.args(["--kafka", &kafka.to_string()]);
        }
        if let Some(http) = self.http {
            command.args(["--http", &http.to_string()]);
        }
        if let Some(certificates) = &self.certificates {
            command.arg("--certificates").arg(certificates);
        }
        if self.trash {
            command.arg("--trash");
        }
        if self.in_container {
            command.arg("--in-container");
        }
        Ok(command)
    }
}

/// Whether each shard can have a core of its own.
fn has_cores(shards: u16) -> bool {
    available_parallelism().is_ok_and(|cores| usize::from(shards) <= cores.get())
}

impl Upkeep {
    const fn name(self) -> &'static str {
        match self {
            Self::Usual => "usual",
            Self::Hurried => "hurried",
            Self::Awaited => "awaited",
        }
    }

    fn config(self) -> UpkeepConfig {
        match self {
            Self::Usual => UpkeepConfig::default(),
            Self::Hurried | Self::Awaited => UpkeepConfig {
                retention_every: Duration::from_millis(20),
                seal_bytes_per_second: 1 << 30,
                scrub_bytes_per_second: 1 << 30,
                scrub_after: Duration::from_millis(5),
                scrub_every: Some(Duration::from_millis(50)),
                compaction_every: Duration::from_millis(100),
                ..UpkeepConfig::default()
            },
        }
    }
}

#[cfg(test)]
mod tests {
    use clap::FromArgMatches;

    use super::*;

    #[test]
    fn a_broker_gets_the_options_that_it_is_started_with() {
        let native = SocketAddr::from(([127, 0, 0, 1], 4711));
        let hurried = BrokerOptions::hurried(PathBuf::from("some where/data"), native, 3);
        let (kafka, http) = (Some(native), Some(native));
        let usual =
            BrokerOptions { upkeep: Upkeep::Usual, kafka, http, in_container: true, ..hurried.clone() };
        for options in [hurried, usual] {
            let command = options.command().unwrap();
            // The mode's name takes the place of the program name, the first argument.
            let parsed =
                BrokerOptions::augment_args(clap::Command::new(MODE)).get_matches_from(command.get_args());
            assert_eq!(BrokerOptions::from_arg_matches(&parsed).unwrap(), options);
        }
    }
}
