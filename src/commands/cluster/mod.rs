//! `ringmain cluster …`.

mod balance;
mod decommission;
mod health;
mod info;
mod moves;
mod overrun;
mod plan;
mod reassign;
mod recover;
mod stages;

use clap::Subcommand;

use self::balance::BalanceArguments;
use self::decommission::DecommissionArguments;
use self::health::HealthArguments;
use self::info::InfoArguments;
use self::reassign::ReassignArguments;
use self::recover::RecoverArguments;
use super::failure::Failure;
use crate::common::Format;

/// The subcommands of `ringmain cluster`.
#[derive(Debug, Subcommand)]
pub enum ClusterVerb {
    /// Show the cluster's nodes and shards: what they hold in memory and on disk, and what they have done.
    Info(InfoArguments),
    /// Say whether the node serves as it should; exit code 10 where it does not.
    Health(HealthArguments),
    /// Move partitions to other nodes, or give them more or fewer copies; show how far that is.
    Reassign(ReassignArguments),
    /// Move everything away from a node, and take it out of the cluster.
    Decommission(DecommissionArguments),
    /// Spread copies and leaders evenly over the nodes, by their number and their load.
    Balance(BalanceArguments),
    /// Go on without data directories that are lost for good; says first what that costs.
    Recover(RecoverArguments),
}

/// Runs one of them.
pub fn run(verb: &ClusterVerb, format: Format) -> Result<(), Failure> {
    match verb {
        ClusterVerb::Info(arguments) => info::run(arguments, format),
        ClusterVerb::Health(arguments) => health::run(arguments, format),
        ClusterVerb::Reassign(arguments) => reassign::run(arguments, format),
        ClusterVerb::Decommission(arguments) => decommission::run(arguments, format),
        ClusterVerb::Balance(arguments) => balance::run(arguments, format),
        ClusterVerb::Recover(arguments) => recover::run(arguments, format),
    }
}
