//! `ringmain backup …`.

use clap::{Args, Subcommand};
use ringmain_admin::documents::{BackupReportDocument, BackupsDocument};
use ringmain_client::TimestampMs;
use ringmain_wire::plural::{counted, size};

use crate::common::{BrokerArguments, Format};
use crate::failure::{Failure, note};
use crate::output::{write_document, write_text};
use crate::session::{with_client, with_long_request};
use crate::time::parse_backup_time;

/// The subcommands of `ringmain backup`.
#[derive(Debug, Subcommand)]
pub enum BackupVerb {
    /// Back up the cluster to its tier, and wait until the backup is complete.
    #[command(after_help = "\
Example:
  ringmain backup now

There is no timeout unless --timeout is given.")]
    Now(BrokerArguments),
    /// List the times of all backups, oldest first.
    #[command(after_help = "Example: ringmain backup list")]
    List(BrokerArguments),
    /// Check that the object store has all records of a backup.
    #[command(after_help = "\
Examples:
  ringmain backup verify
  ringmain backup verify --at 2026-01-31T12:00Z --read

There is no timeout unless --timeout is given. Exit code 1 means that records are missing or corrupt, or that the check failed.")]
    Verify(VerifyArguments),
    /// Restore one topic from a backup of this cluster, as a new topic.
    #[command(after_help = "\
Examples:
  ringmain backup restore orders --as orders-restored
  ringmain backup restore orders --as orders-restored --at -2h

There is no timeout unless --timeout is given. To restore a whole cluster, use `ringmain serve --restore URL`.")]
    Restore(RestoreArguments),
}

/// The arguments of `ringmain backup verify`.
#[derive(Debug, Args)]
pub struct VerifyArguments {
    /// Also download every object and verify its checksums.
    #[arg(long)]
    read: bool,
    #[command(flatten)]
    backup: BackupArguments,
}

/// The arguments of `ringmain backup restore`.
#[derive(Debug, Args)]
pub struct RestoreArguments {
    /// The topic's name in the backup.
    topic: String,
    /// The name of the new topic.
    #[arg(long = "as", value_name = "NAME")]
    name: String,
    #[command(flatten)]
    backup: BackupArguments,
}

/// Selects a backup.
#[derive(Debug, Args)]
struct BackupArguments {
    /// Use the last backup at or before this time, as in 2026-01-31T12:00 (UTC), RFC 3339 or -1h [default: the latest].
    #[arg(long, value_name = "TIME", allow_hyphen_values = true, value_parser = parse_backup_time)]
    at: Option<TimestampMs>,
    #[command(flatten)]
    broker: BrokerArguments,
}

/// Runs a `backup` subcommand.
pub fn run(verb: &BackupVerb, format: Format) -> Result<(), Failure> {
    match verb {
        BackupVerb::List(broker) => list(broker, format),
        BackupVerb::Now(broker) => {
            let report = with_long_request(broker, format, async |client| client.back_up().await)?;
            print(&BackupReportDocument::new(report), "made", format)
        }
        BackupVerb::Verify(VerifyArguments { read, backup: BackupArguments { at, broker } }) => {
            let report =
                with_long_request(broker, format, async |client| client.verify_backup(*at, *read).await)?;
            let action = if *read { "read all objects of" } else { "checked the object list of" };
            print(
                &BackupReportDocument { bytes: Some(report.bytes), ..BackupReportDocument::new(report) },
                action,
                format,
            )
        }
        BackupVerb::Restore(RestoreArguments { topic, name, backup: BackupArguments { at, broker } }) => {
            let report = with_long_request(broker, format, async |client| {
                client.restore_topic(topic, name, *at).await
            })?;
            let part = if report.problems.is_empty() { "" } else { "part of " };
            print(
                &BackupReportDocument::new(report),
                &format!("restored {part}{topic} as {name} from"),
                format,
            )
        }
    }
}

fn list(broker: &BrokerArguments, format: Format) -> Result<(), Failure> {
    let times = with_client(broker, async |client| Ok(client.list_backups().await?))?;
    let document = BackupsDocument::new(&times);
    match format {
        Format::Json => write_document(&document),
        Format::Text if times.is_empty() => {
            note(format, "no_backups", "there are no backups; make one with `ringmain backup now`");
            Ok(())
        }
        Format::Text => {
            write_text(&document.backups.into_iter().map(|backup| backup.at + "\n").collect::<String>())
        }
    }
}

/// Prints the report, and fails if it has problems, even if stdout is closed.
fn print(report: &BackupReportDocument, action: &str, format: Format) -> Result<(), Failure> {
    let written = match format {
        Format::Json => write_document(report),
        Format::Text => write_text(&text(report, action)),
    };
    if report.problems.is_empty() {
        return written;
    }
    let message = format!("the backup of {} has {}", report.at, counted(report.problems.len(), "problem"));
    Err(Failure::failed("backup_damaged", message)
        .hint("`ringmain backup list` shows other backups, which --at selects"))
}

fn text(report: &BackupReportDocument, action: &str) -> String {
    let summary = format!(
        "{action} the backup of {}: {}, {}{}\n",
        report.at,
        counted(report.partitions, "partition"),
        counted(report.offsets, "offset"),
        report.bytes.map(|bytes| format!(", {}", size(bytes))).unwrap_or_default(),
    );
    let warnings = report.warnings.iter().map(|warning| format!("warning: {warning}\n"));
    let problems = report.problems.iter().map(|problem| format!("problem: {problem}\n"));
    [summary].into_iter().chain(warnings).chain(problems).collect()
}

#[cfg(test)]
mod tests {
    use ringmain_client::BackupReport;

    use super::*;

    #[test]
    fn a_report_shows_the_exact_time_and_all_findings() {
        let mut report = BackupReport::default();
        (report.at, report.partitions, report.offsets) = (TimestampMs(1_700_000_000_007), 1, 20);
        (report.warnings, report.problems) = (vec!["w".to_owned()], vec!["p".to_owned()]);
        let document = BackupReportDocument::new(report);
        assert_eq!(
            text(&document, "made"),
            "made the backup of 2023-11-14T22:13:20.007Z: 1 partition, 20 offsets\nwarning: w\nproblem: p\n"
        );
        assert_eq!(
            serde_json::to_string(&document).unwrap(),
            r#"{"at":"2023-11-14T22:13:20.007Z","at_ms":1700000000007,"partitions":1,"offsets":20,"pause_us":0,"warnings":["w"],"problems":["p"]}"#
        );
    }
}
