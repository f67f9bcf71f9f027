//! `siege`: stresses a real broker with misbehaving clients and extreme loads.

use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use clap::builder::{RangedI64ValueParser, RangedU64ValueParser};
use clap::{Parser, Subcommand, ValueEnum};
use ringmain_test_programs::siege::arrivals::{self, ArrivalsOptions};
use ringmain_test_programs::siege::bulk::{self, BulkOptions};
use ringmain_test_programs::siege::cold::{self, ColdOptions};
use ringmain_test_programs::siege::crowds::{self, CrowdsOptions};
use ringmain_test_programs::siege::error::SiegeError;
use ringmain_test_programs::siege::frames::{self, FramesOptions};
use ringmain_test_programs::siege::goals::{Format, Reporting};
use ringmain_test_programs::siege::idle::{self, IdleOptions};
use ringmain_test_programs::siege::native::{self, NativeOptions};
use ringmain_test_programs::siege::partitions::{self, PartitionsOptions};
use ringmain_test_programs::siege::rebalances::{self, RebalancesOptions};
use ringmain_test_programs::siege::replay::{self, ReplayOptions};
use ringmain_test_programs::siege::scrapes::{self, ScrapesOptions};
use ringmain_test_programs::siege::settling::{self, SettlingOptions};
use ringmain_test_programs::siege::stalled::{self, StalledOptions};

/// Length of the baseline measurement before the stress begins; long enough that one disk stall does not determine its p99.
const CALM: Duration = Duration::from_secs(15);

/// Stresses a real broker with misbehaving clients and extreme loads.
#[derive(Debug, Parser)]
pub(super) struct Arguments {
    #[command(subcommand)]
    siege: Siege,
    /// Data directory: must be on a disk, and empty or not exist.
    #[arg(long, global = true)]
    dir: Option<PathBuf>,
    /// How figures with goals are printed.
    #[arg(long, global = true, value_enum, default_value_t = Output::Text)]
    format: Output,
    /// Fail if any goal is missed; use on an otherwise idle machine. Without it, the latencies of concurrent clients are only reported, and
    /// other figures may be five times their goal.
    #[arg(long, global = true)]
    strict: bool,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum Output {
    Text,
    Json,
}

#[derive(Debug, Subcommand)]
enum Siege {
    /// Random, truncated, flipped and oversized frames over all native ports.
    Frames {
        /// Minimum number of frames.
        #[arg(default_value_t = 1_000_000, value_parser = clap::value_parser!(u64).range(1..=1 << 40))]
        frames: u64,
        /// Seed for generating the frames.
        #[arg(long, default_value_t = 1)]
        seed: u64,
        /// Frames per second. 0 sends as fast as possible, which saturates every core that the senders share with the broker.
        #[arg(long, default_value_t = 8_000)]
        rate: u32,
    },
    /// Clients that stall in the middle of a large frame, and clients that never read what they fetch.
    Stalled {
        /// Number of clients of each kind.
        #[arg(long, default_value_t = 100, value_parser = clap::value_parser!(u16).range(1..=5_000))]
        clients: u16,
        /// Duration in seconds.
        #[arg(long, default_value_t = 45, value_parser = seconds())]
        seconds: u64,
        /// MiB of memory for records, per shard.
        #[arg(long, default_value_t = 256, value_parser = memory())]
        memory_mebibytes: u32,
    },
    /// Writes far more data than fits in memory, and reads it back while a client keeps working.
    Bulk {
        /// MiB of records to be written.
        #[arg(long, default_value_t = 8 << 10, value_parser = mebibytes())]
        mebibytes: u64,
        /// MiB of memory for records, per shard.
        #[arg(long, default_value_t = 256, value_parser = memory())]
        memory_mebibytes: u32,
        /// MiB of log, per shard.
        #[arg(long, default_value_t = 512, value_parser = mebibytes())]
        log_mebibytes: u64,
    },
    /// Many partitions on one node: creation, startup, shutdown, latency, idle cost and memory, each compared with its goal.
    Partitions {
        /// Number of partitions.
        #[arg(long, default_value_t = 10_000, value_parser = clap::value_parser!(u32).range(1..=100_000))]
        partitions: u32,
        /// Number of topics to spread them over.
        #[arg(long, default_value_t = 100, value_parser = clap::value_parser!(u32).range(1..=100_000))]
        topics: u32,
    },
    /// Reads old data through the broker and directly from disk, alongside a producer.
    Cold {
        /// MiB of records to be read.
        #[arg(long, default_value_t = 2 << 10, value_parser = mebibytes())]
        mebibytes: u64,
    },
    /// A restart after `kill -9` with a large log to replay.
    Replay {
        /// MiB of records in the log.
        #[arg(long, default_value_t = 1 << 10, value_parser = mebibytes())]
        mebibytes: u64,
    },
    /// Latencies with and without records being flushed to segments.
    Settling {
        /// MiB produced in a second.
        #[arg(long, default_value_t = 16, value_parser = clap::value_parser!(u32).range(1..=10_000))]
        rate: u32,
        /// Duration of each phase, in seconds.
        #[arg(long, default_value_t = 30, value_parser = seconds())]
        seconds: u64,
    },
    /// The cost of each idle Kafka client connection.
    Idle {
        /// Number of connections.
        #[arg(default_value_t = 2_000, value_parser = clap::value_parser!(u16).range(2..=15_000))]
        connections: u16,
    },
    /// Clients that authenticate over TLS simultaneously: measures a shard's longest event loop iteration.
    Arrivals {
        /// Number of clients.
        #[arg(default_value_t = 2_000, value_parser = clap::value_parser!(u16).range(1..=15_000))]
        clients: u16,
    },
    /// Two-member consumer groups that all rebalance every second, alongside a producer.
    Rebalances {
        /// Number of groups.
        #[arg(default_value_t = 500, value_parser = clap::value_parser!(u16).range(1..=5_000))]
        groups: u16,
        /// Duration in seconds.
        #[arg(long, default_value_t = 15, value_parser = seconds())]
        seconds: u64,
    },
    /// Clients that send very expensive requests to one shard simultaneously: measures its longest event loop iteration for each kind.
    Crowds {
        /// Topics, and partitions of one further topic.
        #[arg(long, default_value_t = 10_000, value_parser = clap::value_parser!(u32).range(1..=100_000))]
        topics: u32,
        /// Consumers in one group.
        #[arg(long, default_value_t = 2_000, value_parser = clap::value_parser!(u16).range(1..=10_000))]
        members: u16,
        /// Groups with an offset.
        #[arg(long, default_value_t = 50_000, value_parser = clap::value_parser!(u32).range(1..=100_000))]
        groups: u32,
    },
    /// Scrapes `/metrics` every second alongside a producer, and measures the cost of an unused HTTP listener.
    Scrapes {
        /// Number of partitions. Above 20,000, partitions have no series of their own.
        #[arg(long, default_value_t = 10_000, value_parser = clap::value_parser!(u32).range(1..=20_000))]
        partitions: u32,
    },
    /// The native client's overhead relative to the load generator, and whether its two façades perform equally.
    Native {
        /// Records that each façade produces and consumes in each round.
        #[arg(long, default_value_t = 1_000_000, value_parser = clap::value_parser!(u64).range(1..))]
        records: u64,
        /// Number of rounds.
        #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u32).range(1..))]
        rounds: u32,
    },
    /// Small versions of the first two, for every run of `cargo ci`. Their figures are reported but not enforced.
    Brief,
}

/// Up to a day.
fn seconds() -> RangedU64ValueParser<u64> {
    clap::value_parser!(u64).range(1..=86_400)
}

/// Up to a tebibyte.
fn mebibytes() -> RangedU64ValueParser<u64> {
    clap::value_parser!(u64).range(1..=1 << 20)
}

/// From the broker's minimum up to a tebibyte.
fn memory() -> RangedI64ValueParser<u32> {
    clap::value_parser!(u32).range(32..=1 << 20)
}

pub(super) fn main(arguments: Arguments) -> ExitCode {
    let Arguments { siege, dir, format, strict } = arguments;
    let format = match format {
        Output::Text => Format::Text,
        Output::Json => Format::Json,
    };
    match lay(siege, dir, Reporting { format, strict }) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("{error}");
            ExitCode::FAILURE
        }
    }
}

fn lay(siege: Siege, directory: Option<PathBuf>, reporting: Reporting) -> Result<(), SiegeError> {
    match siege {
        Siege::Frames { frames, seed, rate } => {
            let rate = Some(rate).filter(|&rate| rate > 0);
            frames::run(&FramesOptions { frames, seed, rate, calm: CALM, reporting, directory })?;
        }
        Siege::Stalled { clients, seconds, memory_mebibytes } => {
            let options = StalledOptions {
                clients: usize::from(clients),
                stalled: Duration::from_secs(seconds),
                memory_bytes: (memory_mebibytes as usize) << 20,
                data_bytes: 512 << 20,
                calm: CALM,
                reporting,
                directory,
            };
            stalled::run(&options)?;
        }
        Siege::Bulk { mebibytes, memory_mebibytes, log_mebibytes } => bulk::run(&BulkOptions {
            bytes: mebibytes << 20,
            memory_bytes: (memory_mebibytes as usize) << 20,
            log_bytes: log_mebibytes << 20,
            directory,
        })?,
        Siege::Partitions { partitions, topics } => {
            partitions::run(&PartitionsOptions { partitions, topics, reporting, directory })?;
        }
        Siege::Cold { mebibytes } => {
            cold::run(&ColdOptions { bytes: mebibytes << 20, reporting, directory })?;
        }
        Siege::Replay { mebibytes } => {
            replay::run(&ReplayOptions { bytes: mebibytes << 20, reporting, directory })?;
        }
        Siege::Settling { rate: rate_mebibytes, seconds } => {
            let time = Duration::from_secs(seconds);
            settling::run(&SettlingOptions { rate_mebibytes, time, reporting, directory })?;
        }
        Siege::Idle { connections } => {
            idle::run(&IdleOptions { connections: usize::from(connections), reporting, directory })?;
        }
        Siege::Arrivals { clients } => {
            arrivals::run(&ArrivalsOptions { clients: usize::from(clients), reporting, directory })?;
        }
        Siege::Rebalances { groups, seconds } => {
            let (groups, time) = (usize::from(groups), Duration::from_secs(seconds));
            rebalances::run(&RebalancesOptions { groups, time, calm: CALM, reporting, directory })?;
        }
        Siege::Crowds { topics, members, groups } => {
            let (members, groups) = (usize::from(members), groups as usize);
            crowds::run(&CrowdsOptions { topics, members, groups, reporting, directory })?;
        }
        Siege::Scrapes { partitions } => {
            scrapes::run(&ScrapesOptions { partitions, reporting, directory })?;
        }
        Siege::Native { records, rounds } => {
            native::run(&NativeOptions { records, rounds, reporting, directory })?;
        }
        Siege::Brief => {
            let calm = Duration::from_millis(1_500);
            let reporting = Reporting { strict: false, ..reporting };
            let within = |name: &str| directory.as_ref().map(|directory| directory.join(name));
            frames::run(&FramesOptions {
                frames: 20_000,
                seed: 1,
                rate: None,
                calm,
                reporting,
                directory: within("frames"),
            })?;
            let options = StalledOptions {
                clients: 100,
                stalled: Duration::from_secs(2),
                memory_bytes: 32 << 20,
                data_bytes: 128 << 20,
                calm,
                reporting,
                directory: within("stalled"),
            };
            stalled::run(&options)?;
        }
    }
    Ok(())
}
