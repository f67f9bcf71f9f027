//! `group acknowledge`: accepts that records were deleted before a group or queue had finished them.

use clap::Args;
use ringmain_admin::consumers::acknowledge;
use ringmain_admin::documents::AcknowledgedDocument;

use super::unknown;
use crate::common::{BrokerArguments, Format};
use crate::failure::Failure;
use crate::output::{Table, write_document, write_text};
use crate::session::with_client;

#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  ringmain group acknowledge billing
  ringmain group acknowledge billing --topic orders

Health and the metrics then no longer report the loss, and the group goes on with the oldest records left. Its consumers may keep \
running.")]
pub struct AcknowledgeArguments {
    /// Name of the group.
    group: String,
    /// Only the losses in this topic [default: all].
    #[arg(long, value_name = "TOPIC")]
    topic: Option<String>,
    #[command(flatten)]
    broker: BrokerArguments,
}

/// Acknowledges a group's losses and prints them.
pub(super) fn run(arguments: &AcknowledgeArguments, format: Format) -> Result<(), Failure> {
    let AcknowledgeArguments { group, topic, broker } = arguments;
    let losses =
        with_client(broker, async |client| match acknowledge(&client, group, topic.as_deref()).await {
            Ok(losses) => Ok(losses),
            Err(error) => Err(unknown::explain(&client, group, error).await),
        })?;
    match format {
        Format::Json => write_document(&AcknowledgedDocument::new(group, &losses)),
        Format::Text if losses.is_empty() => {
            write_text(&format!("group {group:?} has no loss to acknowledge\n"))
        }
        Format::Text => {
            let mut table = Table::new(&["TOPIC", ">PARTITION", ">LOST"]);
            for loss in losses {
                table.row(vec![loss.topic, loss.partition.to_string(), loss.records.to_string()]);
            }
            write_text(&table.render())
        }
    }
}
