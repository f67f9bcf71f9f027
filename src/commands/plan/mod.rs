//! `plan`: what a load needs, and what that costs.
//!
//! `sizing`, `bill`, `savings`, `forecast`, `prices` and `units` reckon without IO; `measure` asks a cluster;
//! the rest reads flags and prints.

mod bill;
mod capacity;
mod cost;
mod forecast;
mod load;
mod measure;
mod prices;
mod savings;
mod sizing;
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
    /// Disk, network and partitions for a load; of a running cluster also when its disks are full.
    Capacity(Box<CapacityArguments>),
    /// What a cluster costs a month, and what would make it cheaper.
    Cost(Box<CostArguments>),
    /// Print the built-in prices, as a file to edit.
    #[command(after_help = "\
Examples:
  ringmain plan prices > prices.toml
  ringmain plan cost --prices prices.toml")]
    Prices,
}

/// Runs one of them.
pub fn run(verb: &PlanVerb, format: Format) -> Result<(), Failure> {
    match (verb, format) {
        (PlanVerb::Capacity(arguments), _) => capacity::run(arguments, format),
        (PlanVerb::Cost(arguments), _) => cost::run(arguments, format),
        (PlanVerb::Prices, Format::Text) => write_text(BUILT_IN),
        (PlanVerb::Prices, Format::Json) => write_document(&Prices::built_in()),
    }
}
