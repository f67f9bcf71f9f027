//! `topic undelete`, `topic list --deleted` and `topic delete --now`.

use clap::Args;
use ringmain_admin::documents::TrashDocument;
use ringmain_client::{Client, ClientError};
use ringmain_wire::ids::TopicId;
use ringmain_wire::native::errors::ErrorCode;
use ringmain_wire::native::trash::DeletedTopic;
use ringmain_wire::plural::counted;

use super::administer::print_result;
use super::unknown::explain;
use crate::common::{BrokerArguments, Format};
use crate::failure::Failure;
use crate::output::{Table, write_document, write_text};
use crate::session::with_client;
use crate::time::format_time;

#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  ringmain topic undelete orders
  ringmain topic undelete orders --as orders-old")]
pub struct UndeleteArguments {
    /// Name that the topic had. Of several such topics, the one deleted last is taken.
    name: String,
    /// Give the topic another name. Groups' offsets follow it.
    #[arg(long = "as", value_name = "NEW")]
    new_name: Option<String>,
    #[command(flatten)]
    broker: BrokerArguments,
}

/// Takes a topic out of the trash.
pub(super) fn undelete(arguments: &UndeleteArguments, format: Format) -> Result<(), Failure> {
    let UndeleteArguments { name, new_name, broker } = arguments;
    let (topic, document) = with_client(broker, async |client| {
        let id = deleted_last(&client, name).await?.ok_or_else(|| {
            Failure::failed(
                ErrorCode::UnknownTopicOrPartition.name(),
                format!("there is no topic {name:?} in the trash"),
            )
            .hint("see what is there with: ringmain topic list --deleted")
        })?;
        Ok(super::administer::with_document(
            &client,
            client.undelete_topic(id, new_name.as_ref().unwrap_or(name)),
        )
        .await?)
    })?;
    print_result(&topic, &document, format, |topic| {
        let renamed = new_name.as_ref().map(|new| format!(" as {new}")).unwrap_or_default();
        format!("undeleted {name}{renamed}: {}\n", counted(topic.partitions.len(), "partition"))
    })
}

/// Prints the topics in the trash, oldest deletion first.
pub(super) fn list(broker: &BrokerArguments, format: Format) -> Result<(), Failure> {
    let topics = with_client(broker, async |client| Ok(client.list_deleted_topics().await?))?;
    if format == Format::Json {
        return write_document(&TrashDocument::new(&topics));
    }
    let mut table = Table::new(&["NAME", ">PARTITIONS", ">REPLICAS", "DELETED", "ID"]);
    for DeletedTopic { topic, deleted_at } in topics {
        let (partitions, replicas) = (topic.partitions.to_string(), topic.replication_factor.to_string());
        table.row(vec![topic.name, partitions, replicas, format_time(deleted_at), topic.id.to_string()]);
    }
    write_text(&table.render())
}

/// Deletes the topic `name` for good or, if there is none, the one in the trash that had this name last.
pub(super) async fn delete_now(client: &Client, name: &str) -> Result<TopicId, Failure> {
    let id = match client.delete_topic(name).await {
        Ok(id) => id,
        Err(error) if error.code() != ErrorCode::UnknownTopicOrPartition => return Err(error.into()),
        Err(error) => match deleted_last(client, name).await? {
            Some(id) => id,
            None => return Err(explain(client, name, error).await),
        },
    };
    let hint = "the topic is deleted, but may be in the trash: see `ringmain topic list --deleted`";
    client.purge_topic(id).await.map_err(|error| Failure::from(error).hint(hint))?;
    Ok(id)
}

async fn deleted_last(client: &Client, name: &str) -> Result<Option<TopicId>, ClientError> {
    let trash = client.list_deleted_topics().await?;
    Ok(trash.iter().rfind(|deleted| deleted.topic.name == name).map(|deleted| deleted.topic.id))
}
