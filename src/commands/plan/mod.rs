//! `plan`: estimates the capacity that a load needs and its cost.
//!
//! `sizing`, `bill`, `savings`, `forecast`, `prices`, `tier` and `units` compute without IO. `measure` queries a cluster. The other modules
//! parse flags and print.

mod bill;
mod capacity;
mod cost;
mod forecast;
mod load;
mod measure;
mod prices;
mod savings;
mod sizing;
mod tier;
mod units;

use clap::Subcommand;

use self::capacity::CapacityArguments;
use self::cost::CostArguments;
use self::prices::{BUILT_IN, Prices};
use super::failure::Failure;
use super::output::{write_document, write_text};
use crate::common::Format;

/// The subcommands of `ringmain plan`.
#[derive(Debug, Subcommand)]
pub enum PlanVerb {
    /// Estimate disk, network and partitions for a load; for a running cluster, also when its disks will be full.
    Capacity(Box<CapacityArguments>),
    /// Estimate a cluster's monthly cost and possible savings.
    Cost(Box<CostArguments>),
    /// Print the built-in prices, as a file to edit.
    #[command(after_help = "\
Examples:
  ringmain plan prices > prices.toml
  ringmain plan cost --prices prices.toml")]
    Prices,
}

/// Runs a `plan` subcommand.
pub fn run(verb: &PlanVerb, format: Format) -> Result<(), Failure> {
    match (verb, format) {
        (PlanVerb::Capacity(arguments), _) => capacity::run(arguments, format),
        (PlanVerb::Cost(arguments), _) => cost::run(arguments, format),
        (PlanVerb::Prices, Format::Text) => write_text(BUILT_IN),
        (PlanVerb::Prices, Format::Json) => write_document(&Prices::built_in()),
    }
}
