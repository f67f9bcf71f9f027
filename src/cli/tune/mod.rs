//! `ringmain tune …`: finds, changes and reverts host settings that add latency.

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
    /// List what adds latency on this host, worst first, and how to fix it.
    Check(CheckArguments),
    /// Change the settings that add latency; without --yes only show what would be written.
    Apply(ApplyArguments),
    /// Revert everything that `tune apply` has changed since this host booted.
    Revert(RevertArguments),
    /// Measure the data directory's disk, and store the best write settings there for `serve`. Under 30 s.
    Disk(DiskArguments),
}

/// Runs a `tune` subcommand.
pub(super) fn run(verb: &TuneVerb, format: Format) -> Result<(), Failure> {
    match verb {
        TuneVerb::Check(arguments) => check::run(arguments, format),
        TuneVerb::Apply(arguments) => apply::run(arguments, format),
        TuneVerb::Revert(arguments) => revert::run(arguments, format),
        TuneVerb::Disk(arguments) => disk::run(arguments, format),
    }
}

/// Formats a setting's value for display. An empty list is shown as "nothing".
const fn spoken(value: &str) -> &str {
    if value.is_empty() { "nothing" } else { value }
}

/// The fix for a finding. Programs parse it, so fields may only be added.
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
            Fix::ByHand(message) => Self { settings: Vec::new(), by_hand: Some(message) },
        }
    }
}
