//! `ringmain debug …`: looks into files of a data directory, and into all of it. Reads only. What looks into one file takes
//! no lock and works beside a running broker. `bundle` gathers what others need to help.

mod bundle;
mod log;
mod pieces;
mod report;
mod segment;
mod verify;

use clap::Subcommand;
use ringmain_commands::common::Format;
use ringmain_commands::failure::Failure;

use self::bundle::BundleArguments;
use self::log::LogArguments;
use self::segment::SegmentArguments;
use self::verify::VerifyArguments;

#[derive(Debug, Subcommand)]
pub(super) enum DebugVerb {
    /// Print the groups of a log file with their entries, and how it ends.
    Log(LogArguments),
    /// Print the batches of a segment file, and how it ends.
    Segment(SegmentArguments),
    /// Check all files of a stopped broker's data directory, and report every damage.
    Verify(VerifyArguments),
    /// Write one file for a colleague or a bug report, without records, keys and secrets.
    Bundle(BundleArguments),
}

/// Runs one of them.
pub(super) fn run(verb: DebugVerb, format: Format) -> Result<(), Failure> {
    match verb {
        DebugVerb::Log(arguments) => log::run(&arguments, format),
        DebugVerb::Segment(arguments) => segment::run(&arguments, format),
        DebugVerb::Verify(arguments) => verify::run(&arguments, format),
        DebugVerb::Bundle(arguments) => bundle::run(&arguments, format),
    }
}
