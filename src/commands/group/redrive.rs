//! `group redrive`: sends a queue's dead letters back to their topics.

use std::fmt::Write;

use clap::Args;
use ringmain_admin::documents::{RedriveDocument, SkippedLetterDocument};
use ringmain_admin::queues::{PendingLetters, Redrive, dead_letter_topics, redrive};
use ringmain_wire::plural::counted;

use super::configure::read_settings;
use crate::common::{BrokerArguments, Format};
use crate::failure::Failure;
use crate::number::parse_number;
use crate::output::{write_document, write_text};
use crate::session::{TIMEOUT_DEFAULT, with_client};
use crate::topic::From;

#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  ringmain group redrive mailers --dry-run
  ringmain group redrive mailers --key customer-7 --from @-2h
  ringmain group redrive mailers

Each letter becomes a new record. Its topic's other queues skip that, but consumer groups read it. Sent letters are listed in the topic DEAD_LETTER_TOPIC.redriven, \
so later runs send only the others. The exit code is 1 if letters are skipped, also with --dry-run.")]
pub struct RedriveArguments {
    /// Name of the queue.
    group: String,
    /// Only letters from this topic [default: all that the queue reads].
    #[arg(long, value_name = "TOPIC")]
    topic: Option<String>,
    /// Also send it all letters that name this topic, as after a rename and a promotion.
    #[arg(long, value_name = "TOPIC", requires = "topic")]
    former_name: Option<String>,
    /// Send the letters to this topic, even if they replace its keys' values [default: the topic of each job].
    #[arg(long, value_name = "TOPIC")]
    to: Option<String>,
    /// Only letters whose key contains this.
    #[arg(long, value_name = "TEXT")]
    key: Option<String>,
    /// Only letters whose value contains this.
    #[arg(long, value_name = "TEXT")]
    value: Option<String>,
    /// Only letters whose reason or worker's error contains this, such as "rejected" or "delivery limit".
    #[arg(long, value_name = "TEXT")]
    reason: Option<String>,
    /// Where to begin in each partition of the dead-letter topic.
    #[arg(long, value_name = "start|OFFSET|-N|@TIME", default_value = "start", value_parser = From::parse, allow_hyphen_values = true)]
    from: From,
    /// Stop after sending this many letters.
    #[arg(short = 'n', long, value_name = "N", value_parser = parse_number::<u64>)]
    count: Option<u64>,
    /// Read the letters only from this topic [default: the one in the queue's settings, and JOBS_TOPIC.dead-letters].
    #[arg(long, value_name = "TOPIC")]
    dead_letter_topic: Option<String>,
    /// Also send letters to a topic that has lost its encryption or its inherited ACLs since.
    #[arg(long)]
    unprotected: bool,
    /// Have the other queues of the jobs' topics run them again too.
    #[arg(long)]
    all_queues: bool,
    /// The default, which scripts for release 0.4.0 ask for.
    #[arg(long, hide = true, conflicts_with = "all_queues")]
    only_this_queue: bool,
    /// Give up the letters that cannot be sent, so that later runs leave them out.
    #[arg(long)]
    discard_skipped: bool,
    /// Only count the letters, without sending them.
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    broker: BrokerArguments,
}

/// Sends the letters and prints how many there were. Fails if any are skipped.
pub(super) fn run(arguments: &RedriveArguments, format: Format) -> Result<(), Failure> {
    let group = &arguments.group;
    let report = with_client(&arguments.broker, async |client| {
        let pending = PendingLetters::await_written(&client, group).await?;
        let topics = if let Some(topic) = &arguments.dead_letter_topic {
            vec![topic.clone()]
        } else {
            let settings = read_settings(&client, group).await?;
            let only =
                Vec::from_iter(arguments.topic.iter().chain(&arguments.former_name).map(String::as_str));
            dead_letter_topics(&client, group, &settings, &only).await?.ok_or_else(|| {
                Failure::failed(
                    "no_dead_letter_topic",
                    format!("found no topic that queue {group:?} has read"),
                )
                .hint("check its name, or give the jobs' topic with --topic TOPIC")
            })?
        };
        let request = Redrive {
            group,
            dead_letter_topics: &topics,
            pending: &pending,
            from: arguments.from.0,
            topic: arguments.topic.as_deref(),
            to: arguments.to.as_deref(),
            key: arguments.key.as_deref(),
            value: arguments.value.as_deref(),
            reason: arguments.reason.as_deref(),
            count: arguments.count.unwrap_or(u64::MAX),
            former_name: arguments.former_name.as_deref(),
            unprotected: arguments.unprotected,
            only_this_queue: arguments.only_this_queue || !arguments.all_queues,
            discard_skipped: arguments.discard_skipped,
            dry_run: arguments.dry_run,
            timeout: arguments.broker.timeout.unwrap_or(TIMEOUT_DEFAULT),
        };
        Ok(redrive(&client, &request).await?)
    })?;
    let written = match format {
        Format::Json => write_document(&report),
        Format::Text => write_text(&render(&report)),
    };
    if report.skipped == 0 {
        return written;
    }
    let message = format!("{} cannot be sent", counted(report.skipped, "dead letter"));
    // What remains then is not a letter, but an open transaction or damage in their topic, or is not written yet.
    let discard =
        if arguments.discard_skipped { "" } else { ", or give up such letters with --discard-skipped" };
    Err(Failure::failed("letters_skipped", message).hint(format!("apply the listed remedy{discard}")))
}

fn render(report: &RedriveDocument) -> String {
    let RedriveDocument { dead_letter_topic, already_sent, not_matching, skipped, .. } = report;
    let from =
        if dead_letter_topic.is_empty() { String::new() } else { format!(" from {dead_letter_topic}") };
    let mut text = format!(
        "{} {} back{from}; already sent: {already_sent}, not matching: {not_matching}, skipped: {skipped}",
        if report.dry_run { "would send" } else { "sent" },
        counted(report.sent, "dead letter")
    );
    for (name, count) in [
        (if report.dry_run { "would discard" } else { "discarded" }, report.discarded),
        ("already discarded", report.already_discarded),
        ("may be refused for their schema or size", report.unchecked),
    ] {
        if count > 0 {
            let _ = write!(text, ", {name}: {count}");
        }
    }
    text.push('\n');
    for SkippedLetterDocument { topic, partition, offset, why } in &report.skipped_letters {
        let line = format!("skipped offset {offset} of {topic}/{partition}: {why}");
        text += &(line.replace(char::is_control, " ") + "\n");
    }
    text
}
