//! `tune revert`: restores the host settings that `tune apply` changed.

use std::path::PathBuf;

use clap::Args;
use ringmain_commands::common::Format;
use ringmain_commands::failure::Failure;
use ringmain_commands::output::{write_document, write_text};
use ringmain_tuning::change::{Change, revert};
use ringmain_tuning::live::{RECORD_DEFAULT, RunningHost};
use serde::Serialize;

use super::apply::{Refused, check_no_failed_writes, record_failure};
use super::spoken;

#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  sudo ringmain tune revert

A setting that somebody else has changed since is left alone, and named.")]
pub(in crate::cli) struct RevertArguments {
    /// File in which `tune apply` saved the old values.
    #[arg(long, value_name = "FILE", default_value = RECORD_DEFAULT)]
    record: PathBuf,
}

/// Restores the changed settings and prints them.
pub(super) fn run(arguments: &RevertArguments, format: Format) -> Result<(), Failure> {
    let mut host = RunningHost::new(arguments.record.clone());
    let outcome = revert(&mut host).map_err(|error| record_failure(&error, &arguments.record))?;
    let left = outcome.left.iter().map(|(change, current)| Left { path: &change.path, current }).collect();
    let reverted = Reverted {
        changes: &outcome.written,
        failed: outcome.failed.iter().map(Refused::new).collect(),
        left,
    };
    match format {
        Format::Json => write_document(&reverted)?,
        Format::Text => write_text(&render(&reverted))?,
    }
    check_no_failed_writes(&outcome.failed, "put back")
}

/// The JSON output. Programs parse it, so fields may only be added.
#[derive(Serialize)]
struct Reverted<'a> {
    changes: &'a [Change],
    failed: Vec<Refused<'a>>,
    left: Vec<Left<'a>>,
}

/// A setting that was left alone because it has been changed again since. Fields may only be added.
#[derive(Serialize)]
struct Left<'a> {
    path: &'a str,
    current: &'a str,
}

fn render(reverted: &Reverted<'_>) -> String {
    let changes = reverted.changes.iter();
    let changes = changes
        .map(|change| format!("put back {}: {} -> {}\n", change.path, change.was, spoken(&change.now)));
    let left = reverted.left.iter();
    let left = left
        .map(|left| format!("left alone {}: it was changed since, to {}\n", left.path, spoken(left.current)));
    let text: String = changes.chain(left).collect();
    if text.is_empty() && reverted.failed.is_empty() { "nothing to put back\n".to_owned() } else { text }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_was_put_back_and_what_was_left_is_said() {
        let change = Change { path: "/sys/a".to_owned(), was: "1".to_owned(), now: "0".to_owned() };
        let left = vec![Left { path: "/sys/b", current: "7" }];
        let reverted = Reverted { changes: &[change], failed: Vec::new(), left };
        let wanted = "put back /sys/a: 1 -> 0\nleft alone /sys/b: it was changed since, to 7\n";
        assert_eq!(render(&reverted), wanted);
        let change = Change { path: "/sys/a".to_owned(), was: "1".to_owned(), now: String::new() };
        let unset = Reverted { changes: &[change], failed: Vec::new(), left: Vec::new() };
        assert_eq!(render(&unset), "put back /sys/a: 1 -> nothing\n");
        let nothing = Reverted { changes: &[], failed: Vec::new(), left: Vec::new() };
        assert_eq!(render(&nothing), "nothing to put back\n");
    }
}
