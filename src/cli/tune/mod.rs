//! `ringmain tune …`: what on this host costs latency, changing it, and putting it back.

mod apply;
mod check;
mod disk;
mod revert;

use clap::Subcommand;
use ringmain_commands::common::Format;
use ringmain_commands::failure::Failure;
use ringmain_tuning::check::Fix;
use serde::Serialize;

use self::apply::ApplyArguments;
use self::check::CheckArguments;
use self::disk::DiskArguments;
use self::revert::RevertArguments;

#[derive(Debug, Subcommand)]
pub(super) enum TuneVerb {
    /// List what on this host costs latency, the worst first, and what to do about it.
    Check(CheckArguments),
    /// Change the settings that cost latency; without --yes only show what would be written.
    Apply(ApplyArguments),
    /// Put back all that `tune apply` has changed since this host was started.
    Revert(RevertArguments),
    /// Measure the data directory's disk, and keep there how `serve` should write to it. Under 30 s.
    Disk(DiskArguments),
}

/// Runs one of them.
pub(super) fn run(verb: &TuneVerb, format: Format) -> Result<(), Failure> {
    match verb {
        TuneVerb::Check(arguments) => check::run(arguments, format),
        TuneVerb::Apply(arguments) => apply::run(arguments, format),
        TuneVerb::Revert(arguments) => revert::run(arguments, format),
        TuneVerb::Disk(arguments) => disk::run(arguments, format),
    }
}

/// The value of a setting for people: a list may be empty.
const fn spoken(value: &str) -> &str {
    if value.is_empty() { "nothing" } else { value }
}

/// What can be done about something. Fields may only be added: programs read them.
#[derive(Debug, Default, Serialize)]
struct FixDocument<'a> {
    settings: Vec<SettingDocument<'a>>,
    by_hand: Option<&'a str>,
}

#[derive(Debug, Serialize)]
struct SettingDocument<'a> {
    path: &'a str,
    value: &'a str,
}

impl<'a> FixDocument<'a> {
    fn new(fix: &'a Fix) -> Self {
        match fix {
            Fix::Settings(settings) => {
                let settings = settings.iter();
                let settings =
                    settings.map(|setting| SettingDocument { path: &setting.path, value: &setting.value });
                Self { settings: settings.collect(), by_hand: None }
            }
            Fix::ByHand(words) => Self { settings: Vec::new(), by_hand: Some(words) },
        }
    }
}
