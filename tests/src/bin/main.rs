//! The test program, with one subcommand for each alias in `.cargo/config.toml`.
//!
//! It also is every process that its scenarios start: under the name `ringmain` it is the command line, and hidden subcommands make it a
//! broker or a producer. So the code under test is what was built with the tests, and no other binary has to be found.

mod commands;
mod crash;
mod deploy;
mod failover;
mod fixture;
mod fulldisk;
mod fuzz;
mod interop;
mod mirror;
mod rot;
mod siege;
mod synced;
mod tier;

use std::net::SocketAddr;
use std::path::Path;
use std::process::ExitCode;

use clap::Parser;
use ringmain_test_programs::broker::{self, BrokerOptions};
use ringmain_test_programs::commands::confined;
use ringmain_test_programs::crash::producer::{self, ProducerOptions};
use ringmain_test_programs::failover::{run_command_line, run_if_queue_workers, run_if_worker};
use ringmain_tests::process::PROGRAM;
use tracing_subscriber::filter::LevelFilter;

/// Tests real brokers under faults and load. See docs/testing.md.
#[derive(Debug, Parser)]
#[command(name = "test-program")]
enum Program {
    Commands(commands::Arguments),
    Crash(crash::Arguments),
    Deploy(ringmain_test_programs::deploy::Options),
    Failover(failover::Arguments),
    Fixture(fixture::Arguments),
    Fulldisk(fulldisk::Arguments),
    Fuzz(fuzz::Arguments),
    Interop(interop::Arguments),
    #[command(subcommand)]
    Mirror(mirror::Scenario),
    Rot(rot::Arguments),
    Siege(siege::Arguments),
    Synced(synced::Arguments),
    #[command(subcommand)]
    Tier(tier::Scenario),
    /// Run as the broker.
    #[command(name = broker::MODE, hide = true)]
    Broker(BrokerOptions),
    /// Run as the producer of `crash`.
    #[command(name = producer::MODE, hide = true)]
    Producer {
        #[arg(long)]
        broker: SocketAddr,
        #[arg(long)]
        seed: u64,
        #[arg(long)]
        ends_with: u32,
    },
}

fn main() -> ExitCode {
    let called = std::env::args_os().next().unwrap_or_default();
    match Path::new(&called).file_name().and_then(|name| name.to_str()) {
        Some(PROGRAM) => run_command_line(),
        Some(confined::NAME) => commands::run_confined(),
        _ => run_if_worker().or_else(run_if_queue_workers).unwrap_or_else(|| Program::parse().run()),
    }
}

impl Program {
    fn run(self) -> ExitCode {
        if self.logs() {
            tracing_subscriber::fmt().with_max_level(LevelFilter::INFO).with_writer(std::io::stderr).init();
        }
        match self {
            Self::Commands(arguments) => commands::main(arguments),
            Self::Crash(arguments) => crash::main(arguments),
            Self::Deploy(options) => deploy::main(&options),
            Self::Failover(arguments) => failover::main(arguments),
            Self::Fixture(arguments) => fixture::main(arguments),
            Self::Fulldisk(arguments) => fulldisk::main(arguments),
            Self::Fuzz(arguments) => fuzz::main(arguments),
            Self::Interop(arguments) => interop::main(arguments),
            Self::Mirror(scenario) => mirror::main(scenario),
            Self::Rot(arguments) => rot::main(arguments),
            Self::Siege(arguments) => siege::main(arguments),
            Self::Synced(arguments) => synced::main(arguments),
            Self::Tier(scenario) => tier::main(scenario),
            Self::Broker(options) => options.serve(),
            Self::Producer { broker, seed, ends_with } => {
                producer::run(&ProducerOptions { broker, seed, ends_with })
            }
        }
    }

    /// Whether this process prints the log of the libraries that it uses.
    const fn logs(&self) -> bool {
        matches!(
            self,
            Self::Crash(_)
                | Self::Fixture(_)
                | Self::Fulldisk(_)
                | Self::Rot(_)
                | Self::Siege(_)
                | Self::Synced(_)
                | Self::Broker(_)
                | Self::Producer { .. }
        )
    }
}
