//! `topic open`, `topic list --closed`, and what a reader of a closed topic is told.

use clap::Args;
use ringmain_admin::documents::TopicDocument;
use ringmain_client::{Client, ClientError, ErrorCode};
use ringmain_metadata::config::{ACL_CLOSED, ACL_INHERIT_FROM};
use ringmain_wire::native::messages::{AlterTopicRequest, ConfigEntry, TopicSummary};

use super::administer::{change, print_result};
use crate::common::{BrokerArguments, Format};
use crate::failure::Failure;

#[derive(Debug, Args)]
#[command(after_help = "\
The topic stops inheriting from the originals that are gone, so first give it the denials that it needs.

Example: ringmain topic open orders.dead-letters")]
pub struct OpenArguments {
    /// Name of the topic.
    name: String,
    #[command(flatten)]
    broker: BrokerArguments,
}

/// Opens a topic. Fails if an original keeps it closed.
pub(super) fn open(arguments: &OpenArguments, format: Format) -> Result<(), Failure> {
    let OpenArguments { name, broker } = arguments;
    let set = vec![ConfigEntry { key: ACL_CLOSED.to_owned(), value: false.to_string() }];
    let request = AlterTopicRequest { name: name.clone(), set, unset: Vec::new() };
    let topic = change(broker, name, async |client: Client| client.alter_topic(request).await)?;
    let document = TopicDocument::without_offsets(&topic);
    if document.closed.is_some() {
        let message = format!("topic {name:?} stays closed, because an original is closed or missing");
        return Err(
            Failure::failed("original_closed", message).hint("find that with: ringmain topic list --closed")
        );
    }
    let originals = document.configs.get(ACL_INHERIT_FROM);
    print_result(&topic, &document, format, |_| match originals {
        Some(originals) => format!("opened {name} to those who may read it and {originals}\n"),
        None => format!("opened {name} to those who may read it\n"),
    })
}

/// Adds to a reader's failure that its topic is closed. Responses to fetches have no room for that.
pub(super) async fn explain(client: &Client, name: &str, failure: Failure) -> Failure {
    if failure.is_unexplained_denial()
        && let Ok(topic) = client.describe_topic(name).await
        && let Some(why) = TopicDocument::without_offsets(&topic).closed
    {
        return failure.hint(format!("it is closed: {why}"));
    }
    failure
}

/// Returns those of `topics` that are closed.
pub(super) async fn select(
    client: &Client,
    topics: Vec<TopicSummary>,
) -> Result<Vec<TopicSummary>, ClientError> {
    let mut closed = Vec::new();
    for topic in topics {
        match client.describe_topic(&topic.name).await {
            Err(error) if error.code() == ErrorCode::UnknownTopicOrPartition => {}
            described => closed.extend(TopicDocument::without_offsets(&described?).closed.map(|_| topic)),
        }
    }
    Ok(closed)
}
