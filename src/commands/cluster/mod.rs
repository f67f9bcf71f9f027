//! `ringmain cluster …`.

mod balance;
mod bucket;
mod config;
mod decommission;
mod drain;
mod health;
mod info;
mod moves;
mod plan;
mod reassign;
mod recover;
mod rewind;
mod stages;
mod upgrade;

use clap::Subcommand;

use self::balance::BalanceArguments;
use self::decommission::DecommissionArguments;
use self::drain::DrainArguments;
use self::health::HealthArguments;
use self::info::InfoArguments;
use self::reassign::ReassignArguments;
use self::recover::RecoverArguments;
use super::failure::Failure;
use crate::common::Format;

/// The subcommands of `ringmain cluster`.
#[derive(Debug, Subcommand)]
pub enum ClusterVerb {
    /// Show the cluster's nodes: their addresses, states, partitions and disks.
    Info(InfoArguments),
    /// Check whether the node is healthy; exit code 10 if it is not.
    Health(HealthArguments),
    /// Show or change the log level and the rates of scrub and catch-up, without a restart.
    #[command(subcommand, arg_required_else_help = true)]
    Config(config::ConfigVerb),
    /// Move partitions to other nodes or change their number of replicas, and show the progress.
    Reassign(ReassignArguments),
    /// Move leadership off a node before maintenance, and report when it can be stopped.
    Drain(DrainArguments),
    /// Move all partitions off nodes and remove them from the cluster.
    Decommission(DecommissionArguments),
    /// Spread each topic's replicas and leaders over the nodes, and even out stored bytes and load.
    Balance(BalanceArguments),
    /// Recover without data directories that are permanently lost; first shows what may be lost.
    Recover(RecoverArguments),
}

/// Runs a `cluster` subcommand.
pub fn run(verb: &ClusterVerb, format: Format) -> Result<(), Failure> {
    match verb {
        ClusterVerb::Info(arguments) => info::run(arguments, format),
        ClusterVerb::Health(arguments) => health::run(arguments, format),
        ClusterVerb::Config(verb) => config::run(verb, format),
        ClusterVerb::Reassign(arguments) => reassign::run(arguments, format),
        ClusterVerb::Drain(arguments) => drain::run(arguments, format),
        ClusterVerb::Decommission(arguments) => decommission::run(arguments, format),
        ClusterVerb::Balance(arguments) => balance::run(arguments, format),
        ClusterVerb::Recover(arguments) => recover::run(arguments, format),
    }
}
