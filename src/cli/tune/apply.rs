//! `tune apply`: changes the host settings that add latency.

use std::fmt::Write;
use std::io;
use std::path::PathBuf;

use clap::Args;
use clap::builder::PossibleValuesParser;
use ringmain_commands::common::Format;
use ringmain_commands::failure::Failure;
use ringmain_commands::output::{write_document, write_text};
use ringmain_tuning::change::{Change, apply, plan};
use ringmain_tuning::check::{CHECKS, Finding, Fix, Setting, check};
use ringmain_tuning::live::{self, RECORD_DEFAULT, RunningHost};
use serde::Serialize;

use super::DirectoryArguments;
use super::spoken;

#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  ringmain tune apply                                  # what would be written
  sudo ringmain tune apply --yes
  sudo ringmain tune apply --yes --only disk_scheduler,swap
  sudo ringmain tune revert

The old value of each setting is kept before the new one is written. A restart of the host puts all of them back as well; \
the lines for /etc/tmpfiles.d that are shown make them last.")]
pub(in crate::cli) struct ApplyArguments {
    /// Write the settings; needs root.
    #[arg(long)]
    yes: bool,
    /// Only these checks of `tune check`.
    #[arg(long, value_name = "CHECK,…", value_delimiter = ',', value_parser = checks(), hide_possible_values = true)]
    only: Vec<String>,
    #[command(flatten)]
    directory: DirectoryArguments,
    /// File in which the old values are saved for `tune revert`.
    #[arg(long, value_name = "FILE", default_value = RECORD_DEFAULT)]
    record: PathBuf,
}

fn checks() -> PossibleValuesParser {
    PossibleValuesParser::new(CHECKS.iter().map(|check| check.name))
}

/// Writes the settings, or only shows them without `--yes`.
pub(super) fn run(arguments: &ApplyArguments, format: Format) -> Result<(), Failure> {
    let findings = check(&live::capture(&arguments.directory.resolve()?));
    let is_wanted = |finding: &&Finding| {
        arguments.only.is_empty() || arguments.only.iter().any(|name| name == finding.check.name)
    };
    let fixes: Vec<(&str, &Fix)> = findings
        .iter()
        .filter(is_wanted)
        .filter_map(|finding| Some((finding.check.name, finding.fix()?)))
        .collect();
    let settings: Vec<Setting> = fixes.iter().flat_map(|(_, fix)| settings_of(fix)).cloned().collect();
    let by_hand: Vec<ByHand<'_>> = fixes
        .iter()
        .filter_map(|(check, fix)| match fix {
            Fix::ByHand(message) => Some(ByHand { check, words: message }),
            Fix::Settings(_) => None,
        })
        .collect();
    let mut host = RunningHost::new(arguments.record.clone());
    if !arguments.yes {
        let changes = plan(&host, &settings);
        return print(&Applied { dry_run: true, changes: &changes, failed: Vec::new(), by_hand }, format);
    }
    let outcome = apply(&mut host, &settings).map_err(|error| record_failure(&error, &arguments.record))?;
    let failed = outcome.failed.iter().map(Refused::new).collect();
    print(&Applied { dry_run: false, changes: &outcome.written, failed, by_hand }, format)?;
    check_no_failed_writes(&outcome.failed, "written")
}

fn settings_of(fix: &Fix) -> &[Setting] {
    match fix {
        Fix::Settings(settings) => settings,
        Fix::ByHand(_) => &[],
    }
}

/// Returns the failure for an unusable record file, in which case nothing was changed.
pub(super) fn record_failure(error: &io::Error, record: &std::path::Path) -> Failure {
    let message = format!("cannot keep what the settings were in {}: {error}", record.display());
    let failure = Failure::failed("tune_failed", message);
    match error.kind() {
        io::ErrorKind::PermissionDenied => failure.hint("run it as root, as in: sudo ringmain tune …"),
        io::ErrorKind::InvalidData | io::ErrorKind::UnexpectedEof => {
            failure.hint("the file is damaged; remove it, and a restart of the host puts back all settings")
        }
        _ => failure.hint("name another file with --record"),
    }
}

/// Fails if a setting could not be written.
pub(super) fn check_no_failed_writes(failed: &[(Change, io::Error)], done: &str) -> Result<(), Failure> {
    let Some((change, error)) = failed.first() else { return Ok(()) };
    let others = match failed.len() - 1 {
        0 => String::new(),
        others => format!(" (and {others} more)"),
    };
    let message = format!("{}{others} could not be {done}: {error}", change.path);
    let failure = Failure::failed("tune_failed", message);
    Err(match error.kind() {
        io::ErrorKind::ReadOnlyFilesystem => {
            failure.hint("run it on the host itself, outside its containers")
        }
        io::ErrorKind::PermissionDenied => failure.hint("run it as root, as in: sudo ringmain tune …"),
        _ => failure,
    })
}

/// The settings that were written, or would be. Programs parse it, so fields may only be added.
#[derive(Serialize)]
struct Applied<'a> {
    dry_run: bool,
    changes: &'a [Change],
    failed: Vec<Refused<'a>>,
    by_hand: Vec<ByHand<'a>>,
}

/// A setting that could not be written. Fields may only be added.
#[derive(Serialize)]
pub(super) struct Refused<'a> {
    path: &'a str,
    value: &'a str,
    error: String,
}

/// A fix that must be applied manually. Fields may only be added.
#[derive(Serialize)]
struct ByHand<'a> {
    check: &'a str,
    words: &'a str,
}

impl<'a> Refused<'a> {
    pub(super) fn new((change, error): &'a (Change, io::Error)) -> Self {
        Self { path: &change.path, value: &change.now, error: error.to_string() }
    }
}

fn print(applied: &Applied<'_>, format: Format) -> Result<(), Failure> {
    match format {
        Format::Json => write_document(applied),
        Format::Text => write_text(&render(applied)),
    }
}

fn render(applied: &Applied<'_>) -> String {
    let mut text = String::new();
    let head = match (applied.changes.len(), applied.dry_run) {
        (0, _) if !applied.failed.is_empty() => "nothing written",
        (0, _) => "nothing to write",
        (_, true) => "would write (--yes does it)",
        (_, false) => "written (`ringmain tune revert` puts it back)",
    };
    let mut section = |head: &str, lines: Vec<String>| {
        let gap = if text.is_empty() { "" } else { "\n" };
        let lines: String = lines.iter().map(|line| format!("  {line}\n")).collect();
        write!(text, "{gap}{head}\n{lines}").expect("a String takes everything that is written to it");
    };
    let changes = applied.changes.iter();
    section(
        head,
        changes.map(|change| format!("{}: {} -> {}", change.path, spoken(&change.was), change.now)).collect(),
    );
    if !applied.failed.is_empty() {
        let failed = applied.failed.iter();
        section("not written", failed.map(|failed| format!("{}: {}", failed.path, failed.error)).collect());
    }
    if !applied.by_hand.is_empty() {
        let by_hand = applied.by_hand.iter();
        section("by hand", by_hand.map(|by_hand| format!("{}: {}", by_hand.check, by_hand.words)).collect());
    }
    if !applied.changes.is_empty() {
        // tmpfiles.d(5): `w` writes to an existing file.
        let lines = applied.changes.iter().map(|change| format!("w {} - - - - {}", change.path, change.now));
        section("to have it after each restart, in /etc/tmpfiles.d/ringmain.conf", lines.collect());
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_dry_run_shows_each_write_and_how_to_make_it_last() {
        let change =
            Change { path: "/proc/sys/vm/swappiness".to_owned(), was: "60".to_owned(), now: "1".to_owned() };
        let by_hand = vec![ByHand { check: "mount_discard", words: "remount" }];
        let applied = Applied { dry_run: true, changes: &[change], failed: Vec::new(), by_hand };
        assert_eq!(
            render(&applied),
            "would write (--yes does it)\n  /proc/sys/vm/swappiness: 60 -> 1\n\n\
             by hand\n  mount_discard: remount\n\n\
             to have it after each restart, in /etc/tmpfiles.d/ringmain.conf\n  w /proc/sys/vm/swappiness - - - - 1\n"
        );
        let change = Change { path: "/sys/a".to_owned(), was: String::new(), now: "1".to_owned() };
        let unset = Applied { dry_run: false, changes: &[change], failed: Vec::new(), by_hand: Vec::new() };
        assert!(render(&unset).contains("  /sys/a: nothing -> 1\n"));
        let nothing = Applied { dry_run: true, changes: &[], failed: Vec::new(), by_hand: Vec::new() };
        assert_eq!(render(&nothing), "nothing to write\n");
        let failed = vec![Refused { path: "/sys/a", value: "1", error: "refused".to_owned() }];
        let refused = Applied { dry_run: false, failed, ..nothing };
        assert_eq!(render(&refused), "nothing written\n\nnot written\n  /sys/a: refused\n");
    }

    #[test]
    fn whoever_may_not_write_is_reported_who_may() {
        let change = Change { path: "/sys/a".to_owned(), was: "0".to_owned(), now: "1".to_owned() };
        let refused =
            |kind: io::ErrorKind| check_no_failed_writes(&[(change.clone(), kind.into())], "written");
        let denied = Failure::failed("tune_failed", "/sys/a could not be written: permission denied");
        assert_eq!(
            refused(io::ErrorKind::PermissionDenied),
            Err(denied.hint("run it as root, as in: sudo ringmain tune …"))
        );
        assert!(
            refused(io::ErrorKind::ReadOnlyFilesystem).is_err()
                && check_no_failed_writes(&[], "written").is_ok()
        );
    }
}
