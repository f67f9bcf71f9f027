//! `mirror`: tests mirrors with real brokers, and with Kafka as a source.

use std::process::ExitCode;

use clap::Parser;
use ringmain_test_programs::mirror::{kafka, measure, regions, sites};

/// Tests mirrors with real brokers, and with Kafka as a source.
#[derive(Debug, Parser)]
pub(super) enum Scenario {
    /// Migrate topics, access rules and three consumer groups from Kafka.
    Kafka,
    /// Switch between two clusters under load: planned, forced, and back.
    Regions,
    /// Print the copy rate beside those of a consumer and MirrorMaker 2, and the lag.
    Measure(measure::Options),
    /// Print the latency, rate and failover times of one cluster whose nodes are far apart.
    Sites(sites::Options),
}

pub(super) fn main(scenario: Scenario) -> ExitCode {
    let outcome = match scenario {
        Scenario::Kafka => kafka::run(),
        Scenario::Regions => regions::run(),
        Scenario::Measure(options) => measure::run(&options),
        Scenario::Sites(options) => sites::run(&options),
    };
    outcome.map_or_else(
        |error| {
            eprintln!("{error}");
            ExitCode::FAILURE
        },
        |()| ExitCode::SUCCESS,
    )
}
