//! `ringmain tune …`: finds, changes and reverts host settings that add latency.

mod apply;
mod check;
mod disk;
mod revert;

use std::collections::BTreeMap;
use std::path::PathBuf;

use clap::{Args, Subcommand};
use ringmain_commands::common::Format;
use ringmain_commands::failure::Failure;
use ringmain_tuning::check::Fix;
use serde::Serialize;

use self::apply::ApplyArguments;
use self::check::CheckArguments;
use self::disk::DiskArguments;
use self::revert::RevertArguments;
use super::config::parsers::parse_path;
use super::config::{self, keys};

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

/// The flags that select the data directory.
#[derive(Debug, Args)]
struct DirectoryArguments {
    /// The data directory; it need not exist yet [default: from the settings, as for `serve`].
    #[arg(long, value_name = "DIR", value_parser = parse_path)]
    dir: Option<PathBuf>,
    /// The configuration file that names the data directory [default: /etc/ringmain/ringmain.toml if it exists].
    #[arg(long, value_name = "FILE", value_parser = parse_path)]
    config: Option<PathBuf>,
}

impl DirectoryArguments {
    /// Returns `--dir`, or else the directory that `serve` would use.
    fn resolve(&self) -> Result<PathBuf, Failure> {
        match &self.dir {
            Some(dir) => Ok(dir.clone()),
            None => config::resolve(&BTreeMap::new(), self.config.as_deref())?.get(keys::DATA_DIR),
        }
    }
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_configured_data_directory_is_used_unless_another_is_named() {
        let files = tempfile::tempdir().unwrap();
        let config = files.path().join("ringmain.toml");
        let resolve = |dir: Option<&str>| {
            DirectoryArguments { dir: dir.map(PathBuf::from), config: Some(config.clone()) }.resolve()
        };
        assert!(resolve(None).unwrap_err().text().contains("cannot read the configuration"));
        std::fs::write(&config, "[node]\ndata_dir = \"/srv/configured\"\n").unwrap();
        assert_eq!(resolve(None), Ok(PathBuf::from("/srv/configured")));
        assert_eq!(resolve(Some("named")), Ok(PathBuf::from("named")));
    }
}
