//! `topic undelete`, `topic purge`, `topic list --deleted` and `topic delete --now`.

use clap::Args;
use ringmain_admin::documents::{DeletedDocument, TrashDocument};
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

#[derive(Debug, Args)]
#[command(after_help = "Example: ringmain topic purge orders")]
pub struct PurgeArguments {
    /// Name that the topic had.
    name: String,
    /// Its id, as `topic list --deleted` shows it. Required if several topics in the trash have the name.
    #[arg(long, value_name = "ID")]
    id: Option<String>,
    #[command(flatten)]
    broker: BrokerArguments,
}

/// Takes a topic out of the trash.
pub(super) fn undelete(arguments: &UndeleteArguments, format: Format) -> Result<(), Failure> {
    let UndeleteArguments { name, new_name, broker } = arguments;
    let (topic, document) = with_client(broker, async |client| {
        let id = deleted(&client, name).await?.pop().ok_or_else(|| not_in_trash(name))?;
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

/// Deletes a topic in the trash for good.
pub(super) fn purge(arguments: &PurgeArguments, format: Format) -> Result<(), Failure> {
    let PurgeArguments { name, id, broker } = arguments;
    let id = with_client(broker, async |client| {
        let mut found = deleted(&client, name).await?;
        found.retain(|other| id.as_ref().is_none_or(|id| other.to_string() == *id));
        let only = match (found.as_slice(), id) {
            (&[only], _) => only,
            ([], None) => return Err(not_in_trash(name)),
            ([], Some(id)) => return Err(not_in_trash(name).followed_by(&format!(" with the id {id}"))),
            (several, _) => {
                let message = format!("{} topics in the trash have the name {name:?}", several.len());
                let hint = "choose one with --id, from: ringmain topic list --deleted";
                return Err(Failure::failed("ambiguous", message).hint(hint));
            }
        };
        client.purge_topic(only).await?;
        Ok(only)
    })?;
    match format {
        Format::Json => write_document(&DeletedDocument { name: name.clone(), id: id.to_string() }),
        Format::Text => write_text(&format!("purged {name}\n")),
    }
}

/// Deletes the topic `name` for good. Earlier topics of that name stay in the trash, so the command is safe to repeat.
pub(super) async fn delete_now(client: &Client, name: &str) -> Result<TopicId, Failure> {
    let id = match client.delete_topic(name).await {
        Ok(id) => id,
        Err(error) if error.code() != ErrorCode::UnknownTopicOrPartition => return Err(error.into()),
        Err(error) if deleted(client, name).await?.is_empty() => {
            return Err(explain(client, name, error).await);
        }
        Err(error) => {
            let message = format!("there is no topic {name:?}, except in the trash");
            let hint = format!("purge that one with: ringmain topic purge {name}");
            return Err(Failure::failed(error.code().name(), message).hint(hint));
        }
    };
    let hint =
        format!("the topic is deleted, but may be in the trash: ringmain topic purge {name} --id {id}");
    client.purge_topic(id).await.map_err(|error| Failure::from(error).hint(hint))?;
    Ok(id)
}

/// Returns the topics in the trash that had the name, oldest deletion first.
async fn deleted(client: &Client, name: &str) -> Result<Vec<TopicId>, ClientError> {
    let trash = client.list_deleted_topics().await?.into_iter().map(|deleted| deleted.topic);
    Ok(trash.filter(|topic| topic.name == name).map(|topic| topic.id).collect())
}

fn not_in_trash(name: &str) -> Failure {
    let message = format!("there is no topic {name:?} in the trash");
    Failure::failed(ErrorCode::UnknownTopicOrPartition.name(), message)
        .hint("see what is there with: ringmain topic list --deleted")
}
