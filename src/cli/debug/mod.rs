//! `ringmain debug …`: read-only inspection of single files or a whole data directory. Commands that inspect one file take no lock and work
//! while the broker is running. `bundle` collects diagnostics for support.

mod bundle;
mod chunk_reader;
mod log;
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
    /// Print the commit groups of a log file with their entries, and how the file ends.
    Log(LogArguments),
    /// Print the batches of a segment file, and how the file ends.
    Segment(SegmentArguments),
    /// Check all files of a stopped broker's data directory, and report all damage.
    Verify(VerifyArguments),
    /// Write a diagnostics archive for support or a bug report, without records, keys or secrets.
    Bundle(Box<BundleArguments>),
}

/// Runs a `debug` subcommand.
pub(super) fn run(verb: DebugVerb, format: Format) -> Result<(), Failure> {
    match verb {
        DebugVerb::Log(arguments) => log::run(&arguments, format),
        DebugVerb::Segment(arguments) => segment::run(&arguments, format),
        DebugVerb::Verify(arguments) => verify::run(&arguments, format),
        DebugVerb::Bundle(arguments) => bundle::run(&arguments, format),
    }
}
