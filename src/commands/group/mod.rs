//! `ringmain group …`: commands that manage consumer groups.

mod delete;
mod describe;
mod explain;
mod list;
mod seek;
mod unknown;

use clap::Subcommand;

use self::delete::DeleteArguments;
use self::describe::DescribeArguments;
use self::explain::ExplainArguments;
use self::list::ListArguments;
use self::seek::SeekArguments;
use super::failure::Failure;
use crate::common::Format;

/// The subcommands of `ringmain group`.
#[derive(Debug, Subcommand)]
pub enum GroupVerb {
    /// List the consumer groups.
    List(ListArguments),
    /// Show a group's consumers, their assignments and their progress.
    Describe(DescribeArguments),
    /// Explain why a group lags, is stuck or rebalances, and what to do.
    Explain(ExplainArguments),
    /// Set the offsets of a group without consumers.
    Seek(SeekArguments),
    /// Delete groups without consumers, and their offsets.
    Delete(DeleteArguments),
}

/// Runs a `group` subcommand.
pub fn run(verb: &GroupVerb, format: Format) -> Result<(), Failure> {
    match verb {
        GroupVerb::List(arguments) => list::run(arguments, format),
        GroupVerb::Describe(arguments) => describe::run(arguments, format),
        GroupVerb::Explain(arguments) => explain::run(arguments, format),
        GroupVerb::Seek(arguments) => seek::run(arguments, format),
        GroupVerb::Delete(arguments) => delete::run(arguments, format),
    }
}
