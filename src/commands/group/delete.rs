//! `group delete`: deletes consumer groups.

use clap::Args;
use ringmain_admin::documents::DeletedGroupsDocument;
use ringmain_admin::queues::PendingLetters;

use super::unknown;
use crate::common::{BrokerArguments, Format};
use crate::failure::{Failure, note};
use crate::output::{write_document, write_text};
use crate::session::with_client;

#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  ringmain group delete billing
  ringmain group delete billing-test-1 billing-test-2")]
pub struct DeleteArguments {
    /// Names of the groups.
    #[arg(required = true, value_name = "GROUP")]
    groups: Vec<String>,
    #[command(flatten)]
    broker: BrokerArguments,
}

/// Deletes the groups in order, stopping at the first failure.
pub(super) fn run(arguments: &DeleteArguments, format: Format) -> Result<(), Failure> {
    let (mut deleted, mut discarded) = (Vec::new(), 0);
    let ended = with_client(&arguments.broker, async |client| {
        for group in &arguments.groups {
            let letters = PendingLetters::of(&client, group).await;
            if let Err(error) = client.delete_group(group).await {
                return Err(unknown::explain(&client, group, error).await);
            }
            deleted.push(group.clone());
            discarded += letters.count();
            letters.describe_loss(group).inspect(|message| note(format, "dead_letters_discarded", message));
            if format == Format::Text {
                write_text(&format!("deleted {group}\n"))?;
            }
        }
        Ok(())
    });
    // Report the deleted groups even if a later deletion failed.
    if format == Format::Json && !deleted.is_empty() {
        write_document(&DeletedGroupsDocument::new(deleted, discarded))?;
    }
    ended
}
