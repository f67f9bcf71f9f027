//! `group seek`: resets the committed offsets of a consumer group, or the start offsets of a queue.

use clap::Args;
use ringmain_admin::consumers::{Move, SeekScope, seek};
use ringmain_admin::documents::SeekDocument;
use ringmain_admin::queues::PendingLetters;
use ringmain_client::{ClientError, GroupErrorCode};
use ringmain_metadata::controller::PARTITIONS_MAX;

use crate::common::{BrokerArguments, Format};
use crate::failure::{Failure, note};
use crate::number::within;
use crate::output::{Table, write_document, write_text};
use crate::session::with_client;
use crate::topic::From;

#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  ringmain group seek billing --to start
  ringmain group seek billing --to @-1h --dry-run   # where it would resume
  ringmain group seek billing --topic orders -p 3 --to 1042   # past a record

Its consumers have to be stopped first. With --topic, a group that does not exist is created. A queue forgets which of the later \
jobs were finished.")]
pub struct SeekArguments {
    /// Name of the group.
    group: String,
    /// Where to resume in each partition: -N is that many records before the end; TIME is milliseconds, RFC 3339, or an age such as -1h.
    #[arg(long, value_name = "start|end|OFFSET|-N|@TIME", value_parser = From::parse, allow_hyphen_values = true)]
    to: From,
    /// Only this topic, including partitions that the group has not read yet [default: all that it has read].
    #[arg(long, value_name = "TOPIC")]
    topic: Option<String>,
    /// Only these partitions; may be repeated or separated by commas.
    #[arg(short = 'p', long = "partition", value_name = "PARTITION", requires = "topic", value_delimiter = ',', value_parser = within(0..=PARTITIONS_MAX - 1))]
    partitions: Vec<u32>,
    /// Create a group that does not exist as a queue.
    #[arg(long)]
    queue: bool,
    /// Only print the new offsets, without committing them.
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    broker: BrokerArguments,
}

/// Resets a group's offsets and prints the old and new values.
pub(super) fn run(arguments: &SeekArguments, format: Format) -> Result<(), Failure> {
    let SeekArguments { group, to, topic, partitions, queue, dry_run, broker } = arguments;
    let scope = SeekScope { topic: topic.clone(), partitions: partitions.clone(), is_queue: *queue };
    let (moves, letters) = with_client(broker, async |client| {
        let letters = PendingLetters::of(&client, group).await;
        let moves =
            seek(&client, group, &scope, to.0, *dry_run).await.map_err(|error| refusal(group, error))?;
        if moves.is_empty() {
            let what = format!("group {group:?} has read nothing yet");
            return Err(Failure::failed(GroupErrorCode::UnknownGroup.name(), what)
                .hint("name a topic for it to begin with: --topic TOPIC"));
        }
        let letters = letters.within(&moves);
        letters.describe_loss(group).inspect(|message| note(format, "dead_letters_discarded", message));
        Ok((moves, letters.count()))
    })?;
    match format {
        Format::Json => write_document(&SeekDocument::new(group, *dry_run, &moves, letters)),
        Format::Text => write_text(&table(&moves).render()),
    }
}

fn refusal(group: &str, error: ClientError) -> Failure {
    match error {
        ClientError::Group { code: GroupErrorCode::UnknownMember, .. } => {
            let code = GroupErrorCode::NotEmpty.name();
            Failure::failed(
                code,
                format!("group {group:?} has consumers, which would continue from their current positions"),
            )
            .hint(format!("stop them first; ringmain group describe {group} shows them"))
        }
        error => error.into(),
    }
}

fn table(moves: &[Move]) -> Table {
    let mut table = Table::new(&["TOPIC", ">PARTITION", ">FROM", ">TO"]);
    for Move { topic, partition, from, to } in moves {
        let from = from.map_or("-".to_owned(), |from| from.to_string());
        table.row(vec![topic.clone(), partition.to_string(), from, to.to_string()]);
    }
    table
}
