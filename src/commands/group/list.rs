//! `group list`: lists consumer groups.

use clap::Args;
use ringmain_admin::documents::GroupsDocument;
use ringmain_client::{Client, ClientError, GroupErrorCode, GroupListing};

use crate::common::{BrokerArguments, Format};
use crate::failure::Failure;
use crate::output::{Table, write_document, write_text};
use crate::session::with_client;

#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  ringmain group list
  ringmain group list billing- --format json")]
pub struct ListArguments {
    /// List only groups whose names start with this prefix.
    #[arg(default_value = "", hide_default_value = true)]
    prefix: String,
    #[command(flatten)]
    broker: BrokerArguments,
}

/// Prints the groups, ordered by name.
pub(super) fn run(arguments: &ListArguments, format: Format) -> Result<(), Failure> {
    with_client(&arguments.broker, async |client| {
        let (groups, is_complete) = client.list_readable_groups(&arguments.prefix).await?;
        match format {
            Format::Json => write_document(&GroupsDocument::new(groups))?,
            Format::Text => write_text(&table(&groups).render())?,
        }
        if is_complete { Ok(()) } else { Err(describe_damage(&client).await) }
    })
}

/// Returns the failure of an incomplete list. It names the partitions if the user may see them.
async fn describe_damage(client: &Client) -> Failure {
    let failure = Failure::from(ClientError::Group { group: String::new(), code: GroupErrorCode::Damaged });
    let loss = client.recover(None).await.unwrap_or_default();
    let damaged = loss.partitions.iter().filter(|it| loss.is_damaged(it));
    let names = Vec::from_iter(damaged.map(|it| format!("{}/{}", it.topic, it.index)));
    if names.is_empty() {
        failure.hint("`ringmain cluster health` on each node says which partition")
    } else {
        failure.followed_by(&format!(" (damaged: {})", names.join(", ")))
    }
}

fn table(groups: &[GroupListing]) -> Table {
    let mut table = Table::new(&["NAME", "STATE", ">CONSUMERS", "TYPE"]);
    for GroupListing { group, state, protocol_type, members } in groups {
        let kind = protocol_type.as_deref().unwrap_or("-");
        table.row(vec![group.clone(), state.clone(), members.to_string(), kind.to_owned()]);
    }
    table
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_document_and_the_table_say_the_same() {
        let group = |group: &str, protocol_type: Option<&str>, members| GroupListing {
            group: group.to_owned(),
            state: "Stable".to_owned(),
            protocol_type: protocol_type.map(str::to_owned),
            members,
        };
        let groups = vec![group("billing", Some("consumer"), 12), group("tool", None, 0)];
        assert_eq!(
            table(&groups).render(),
            "NAME     STATE   CONSUMERS  TYPE\nbilling  Stable         12  consumer\ntool     Stable          0  -\n"
        );
        assert_eq!(
            serde_json::to_string(&GroupsDocument::new(groups)).expect("written"),
            "{\"groups\":[{\"group\":\"billing\",\"state\":\"Stable\",\"protocol_type\":\"consumer\",\"members\":12},\
             {\"group\":\"tool\",\"state\":\"Stable\",\"protocol_type\":null,\"members\":0}]}"
        );
    }
}
