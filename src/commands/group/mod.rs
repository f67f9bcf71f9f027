//! `ringmain group …`: commands that manage consumer groups and queues.

mod acknowledge;
mod configure;
mod delete;
mod describe;
mod explain;
mod list;
mod redrive;
mod seek;
mod unknown;

use clap::Subcommand;

use self::acknowledge::AcknowledgeArguments;
use self::configure::ConfigureArguments;
use self::delete::DeleteArguments;
use self::describe::DescribeArguments;
use self::explain::ExplainArguments;
use self::list::ListArguments;
use self::redrive::RedriveArguments;
use self::seek::SeekArguments;
use super::failure::Failure;
use crate::common::Format;

/// The subcommands of `ringmain group`.
#[derive(Debug, Subcommand)]
pub enum GroupVerb {
    /// List the consumer groups and queues.
    List(ListArguments),
    /// Show a group's consumers, their assignments and their progress.
    Describe(DescribeArguments),
    /// Explain why a group lags, is stuck or rebalances, and what to do.
    Explain(ExplainArguments),
    /// Set the offsets of a group without consumers.
    Seek(SeekArguments),
    /// Accept that records were deleted before a group had finished them.
    Acknowledge(AcknowledgeArguments),
    /// Show or change a group's settings, such as a queue's retries and dead-letter topic.
    Configure(ConfigureArguments),
    /// Send a queue's dead letters back to their topics.
    Redrive(RedriveArguments),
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
        GroupVerb::Acknowledge(arguments) => acknowledge::run(arguments, format),
        GroupVerb::Configure(arguments) => configure::run(arguments, format),
        GroupVerb::Redrive(arguments) => redrive::run(arguments, format),
        GroupVerb::Delete(arguments) => delete::run(arguments, format),
    }
}
