//! `ringmain backup …`.

use clap::{Args, Subcommand};
use ringmain_admin::documents::{BackupReportDocument, BackupsDocument, GapDocument};
use ringmain_base::units::format_size;
use ringmain_client::{BackupReport, TimestampMs};
use ringmain_wire::native::backups::BackupList;
use ringmain_wire::plural::counted;
use serde::Serialize;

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
Examples:
  ringmain backup now
  ringmain backup now --full

The default of --timeout does not apply: this waits until it is done. Exit code 1 means that the backup failed, or lacks records.")]
    Now(NowArguments),
    /// List the times of all backups, oldest first.
    #[command(after_help = "\
Examples:
  ringmain backup list
  ringmain backup list --from s3://bucket/orders-cluster")]
    List(SourceArguments),
    /// Check that the object store has all records of a backup.
    #[command(after_help = "\
Examples:
  ringmain backup verify
  ringmain backup verify --at 2026-01-31T12:00Z --read
  ringmain backup verify --from s3://bucket/orders-cluster

The default of --timeout does not apply: this waits until it is done. Exit code 1 means that records are missing or corrupt, or that the check failed.")]
    Verify(VerifyArguments),
    /// Restore one topic from a backup of this cluster, as a new topic.
    #[command(after_help = "\
Examples:
  ringmain backup restore orders --as orders-restored
  ringmain backup restore orders --as orders-restored --at -2h

The default of --timeout does not apply: this waits until it is done. To restore a whole cluster, use `ringmain serve --restore URL`.")]
    Restore(RestoreArguments),
    /// List the offsets that restores have left out.
    #[command(after_help = "\
Examples:
  ringmain backup gaps
  ringmain backup gaps --acknowledge")]
    Gaps(GapsArguments),
}

/// The arguments of `ringmain backup now`.
#[derive(Debug, Args)]
pub struct NowArguments {
    /// Upload all local records again, instead of only the new and the missing ones.
    #[arg(long)]
    full: bool,
    #[command(flatten)]
    broker: BrokerArguments,
}

/// The arguments of `ringmain backup gaps`.
#[derive(Debug, Args)]
pub struct GapsArguments {
    /// Stop reporting these gaps in `cluster health`. `topic describe` still shows them.
    #[arg(long)]
    acknowledge: bool,
    #[command(flatten)]
    broker: BrokerArguments,
}

/// Where backups are read from.
#[derive(Debug, Args)]
pub struct SourceArguments {
    /// Read this prefix directly, without a broker, as `serve --restore` does.
    #[arg(long, value_name = "URL")]
    from: Option<String>,
    /// Where the store's credentials come from: keys (environment variables), instance, container or web-identity.
    #[arg(long, value_name = "SOURCE", default_value = "keys", requires = "from")]
    tier_credentials: String,
    #[command(flatten)]
    broker: BrokerArguments,
}

/// Reads a prefix without its cluster. Each method takes the URL and the source of the credentials.
pub trait Prefixes {
    /// Lists the backups.
    ///
    /// # Errors
    /// Fails if the URL is invalid or the store cannot be read.
    fn list(&self, url: &str, credentials: &str) -> Result<BackupList, Failure>;

    /// Like [`Client::verify_backup`](ringmain_client::Client::verify_backup).
    ///
    /// # Errors
    /// As for `list`, and if there is no such backup.
    fn verify(
        &self,
        url: &str,
        credentials: &str,
        at: Option<TimestampMs>,
        reads_objects: bool,
    ) -> Result<BackupReport, Failure>;
}

/// The arguments of `ringmain backup verify`.
#[derive(Debug, Args)]
pub struct VerifyArguments {
    /// Also download every object and verify its checksums.
    #[arg(long)]
    read: bool,
    #[command(flatten)]
    backup: BackupArguments,
    #[command(flatten)]
    source: SourceArguments,
}

/// The arguments of `ringmain backup restore`.
#[derive(Debug, Args)]
pub struct RestoreArguments {
    /// The topic's name in the backup.
    topic: String,
    /// The name of the new topic.
    #[arg(long = "as", value_name = "NAME")]
    name: String,
    /// Restore the other records if some are missing or corrupt. The gaps are recorded, and the exit code is still 1.
    #[arg(long)]
    accept_missing_records: bool,
    #[command(flatten)]
    backup: BackupArguments,
    #[command(flatten)]
    broker: BrokerArguments,
}

/// Selects a backup.
#[derive(Debug, Args)]
struct BackupArguments {
    /// Use the last backup at or before this time, as in 2026-01-31T12:00 (UTC), RFC 3339 or -1h [default: the latest].
    #[arg(long, value_name = "TIME", allow_hyphen_values = true, value_parser = parse_backup_time)]
    at: Option<TimestampMs>,
}

/// Runs a `backup` subcommand.
pub fn run(verb: &BackupVerb, format: Format, prefixes: &dyn Prefixes) -> Result<(), Failure> {
    match verb {
        BackupVerb::List(source) => list(source, format, prefixes),
        BackupVerb::Gaps(arguments) => gaps(arguments, format),
        BackupVerb::Now(NowArguments { full, broker }) => {
            let report = with_long_request(broker, format, async |client| {
                if *full { client.back_up_fully().await } else { client.back_up().await }
            })?;
            print(
                &BackupReportDocument::new(report),
                "made",
                format,
                "`ringmain tier status` reports lost objects, and `ringmain cluster health` unavailable partitions, also those in the trash",
            )
        }
        BackupVerb::Verify(VerifyArguments { read, backup: BackupArguments { at }, source }) => {
            let report = match &source.from {
                Some(url) => prefixes.verify(url, &source.tier_credentials, *at, *read)?,
                None => with_long_request(&source.broker, format, async |client| {
                    client.verify_backup(*at, *read).await
                })?,
            };
            let action = if *read { "read all objects of" } else { "checked the object list of" };
            print(
                &BackupReportDocument { bytes: Some(report.bytes), ..BackupReportDocument::new(report) },
                action,
                format,
                "`ringmain backup now` uploads again what the cluster still has, and --at selects another backup",
            )
        }
        BackupVerb::Restore(RestoreArguments {
            topic,
            name,
            accept_missing_records,
            backup: BackupArguments { at },
            broker,
        }) => {
            let report = with_long_request(broker, format, async |client| {
                if *accept_missing_records {
                    client.restore_topic_accepting_gaps(topic, name, *at).await
                } else {
                    client.restore_topic(topic, name, *at).await
                }
            })?;
            let part = if report.problems.is_empty() { "" } else { "part of " };
            print(
                &BackupReportDocument::new(report),
                &format!("restored {part}{topic} as {name} from"),
                format,
                "`ringmain backup list` shows other backups, which --at selects",
            )
        }
    }
}

/// Fields may only be added: programs read them.
#[derive(Serialize)]
struct GapsDocument {
    gaps: Vec<GapDocument>,
}

fn gaps(GapsArguments { acknowledge, broker }: &GapsArguments, format: Format) -> Result<(), Failure> {
    let gaps = with_client(broker, async |client| {
        Ok(if *acknowledge { client.acknowledge_gaps().await } else { client.list_gaps(None).await }?)
    })?;
    let gaps: Vec<GapDocument> = gaps.into_iter().map(GapDocument::new).collect();
    let line = |gap: &GapDocument| gap.line() + if gap.acknowledged { " (acknowledged)\n" } else { "\n" };
    match format {
        Format::Json => write_document(&GapsDocument { gaps }),
        Format::Text if gaps.is_empty() => write_text("no restore has left out records\n"),
        Format::Text => write_text(&gaps.iter().map(line).collect::<String>()),
    }
}

fn list(source: &SourceArguments, format: Format, prefixes: &dyn Prefixes) -> Result<(), Failure> {
    let document = BackupsDocument::new(&match &source.from {
        Some(url) => prefixes.list(url, &source.tier_credentials)?,
        None => with_client(&source.broker, async |client| Ok(client.describe_backups().await?))?,
    });
    for backup in document.backups.iter().filter(|it| it.incomplete.is_some() && format == Format::Text) {
        let message = format!(
            "the backup of {0} cannot be restored in full; see `ringmain backup verify --at {0}`",
            backup.at
        );
        note(format, "incomplete_backup", &message);
    }
    for other in document.other_backups.iter().filter(|_| format == Format::Text) {
        note(
            format,
            "other_backup",
            &format!(
                "the backup of {} may be from a copy of the cluster; only its exact time selects it",
                other.at
            ),
        );
    }
    match format {
        Format::Json => write_document(&document),
        Format::Text if document.backups.is_empty() => {
            note(format, "no_backups", "there are no backups; make one with `ringmain backup now`");
            Ok(())
        }
        Format::Text => {
            write_text(&document.backups.into_iter().map(|backup| backup.at + "\n").collect::<String>())
        }
    }
}

/// Prints the report, and fails if it has problems, even if stdout is closed.
fn print(report: &BackupReportDocument, action: &str, format: Format, hint: &str) -> Result<(), Failure> {
    let written = match format {
        Format::Json => write_document(report),
        Format::Text => write_text(&text(report, action)),
    };
    if report.problems.is_empty() {
        return written;
    }
    let message = format!("the backup of {} has {}", report.at, counted(report.problems.len(), "problem"));
    Err(Failure::failed("backup_damaged", message).hint(hint))
}

fn text(report: &BackupReportDocument, action: &str) -> String {
    let summary = format!(
        "{action} the backup of {}: {}, {}{}\n",
        report.at,
        counted(report.partitions, "partition"),
        counted(report.offsets, "offset"),
        report.bytes.map(|bytes| format!(", {}", format_size(bytes))).unwrap_or_default(),
    );
    let warnings = report.warnings.iter().map(|warning| format!("warning: {warning}\n"));
    let problems = report.problems.iter().map(|problem| format!("problem: {problem}\n"));
    [summary].into_iter().chain(warnings).chain(problems).collect()
}

#[cfg(test)]
mod tests {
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
