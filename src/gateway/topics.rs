//! The topic routes, which mirror the CLI's commands.

use std::collections::BTreeMap;
use std::sync::Arc;

use axum::extract::{Request, State};
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use ringmain_admin::documents::{DeletedDocument, Ends, TopicDocument, TopicsDocument, requests};
use ringmain_client::{
    AlterTopicRequest, Client, ClientError, ConfigEntry, CreateTopicRequest, TopicDescription,
};
use ringmain_wire::ids::PartitionId;
use ringmain_wire::native::messages::TopicMetadata;

use super::App;
use super::body::command;
use super::callers::RequestCaller;
use super::live::{self, WantsStream};
use super::parameters::{Parameter, Parameters, Values};
use super::problem::Problem;
use super::response::{PathParameters, json, json_with};

/// The query parameters of `GET /v1/topics`.
pub(super) const LIST: &[Parameter] =
    &[Parameter { name: "internal", what: "Include the broker's internal topics.", values: Values::Boolean }];

requests! {
    /// A topic to be created.
    struct NewTopic {
        /// 1 to 249 of a-z A-Z 0-9 . _ -
        name: String,
        /// The number of partitions; 1 by default.
        partitions: Option<u32>,
        /// Replicas of each partition; by default three, or the number of nodes if that is smaller.
        replication_factor: Option<u16>,
        /// Settings that differ from the defaults.
        configs: Option<BTreeMap<String, String>>,
        /// Only validate the request.
        validate_only: Option<bool>,
    }

    /// Settings to change.
    struct TopicChange {
        /// Settings to set.
        set: Option<BTreeMap<String, String>>,
        /// Settings to reset to their defaults.
        unset: Option<Vec<String>>,
    }

    /// The new number of partitions.
    struct MorePartitions {
        /// Must exceed the current number; existing records stay where they are.
        partitions: u32,
    }
}

/// `GET /v1/topics`.
pub(super) async fn list(
    State(app): State<Arc<App>>,
    by: RequestCaller,
    query: Parameters,
    watching: WantsStream,
) -> Result<Response, Problem> {
    let internal = query.boolean("internal");
    let this = Arc::clone(&app);
    live::respond(app, by, watching, move |caller| {
        let this = Arc::clone(&this);
        async move {
            let topics = caller.broker.client().await?.list_topics(internal).await?;
            let sizes = this.sizes.get(&this.node).await?;
            Ok(TopicsDocument::new(&topics).with_sizes(&sizes.local).with_cluster_sizes(&sizes.cluster))
        }
    })
    .await
}

/// `POST /v1/topics`.
pub(super) async fn create(
    RequestCaller(caller): RequestCaller,
    request: Request,
) -> Result<Response, Problem> {
    let NewTopic { name, partitions, replication_factor, configs, validate_only } = command(request).await?;
    let request = CreateTopicRequest {
        replication_factor: replication_factor.unwrap_or(0),
        configs: entries(configs),
        validate_only: validate_only.unwrap_or(false),
        ..CreateTopicRequest::new(name.clone(), partitions.unwrap_or(1))
    };
    if request.validate_only {
        let configs = request.configs.clone();
        let valid = caller.broker.client().await?.create_topic_with_replicas(request).await?;
        let wanted = replication_factor.filter(|&factor| factor > 0);
        let replication_factor = wanted.unwrap_or(valid.replication_factor);
        // A topic that was only validated has neither an id nor partitions.
        let topic = TopicDescription { name, configs, replication_factor, ..valid };
        return Ok(json(&TopicDocument::without_offsets(&topic)));
    }
    let client = caller.broker.client().await?;
    let created = TopicDocument::without_offsets(&client.create_topic_with_replicas(request).await?);
    let location = [("location", format!("/v1/topics/{name}"))];
    Ok((location, json_with(StatusCode::CREATED, &created.with_tier(client).await)).into_response())
}

/// `GET /v1/topics/{topic}`.
pub(super) async fn describe(
    State(app): State<Arc<App>>,
    by: RequestCaller,
    PathParameters(name): PathParameters<String>,
    watching: WantsStream,
) -> Result<Response, Problem> {
    let this = Arc::clone(&app);
    live::respond(app, by, watching, move |caller| {
        let (name, this) = (name.clone(), Arc::clone(&this));
        async move {
            let client = caller.broker.client().await?;
            let topic = client.describe_topic(&name).await?;
            let ends = ends(client, &topic).await?;
            let replicas = client.describe_replicas(&name).await?;
            let sizes = this.sizes.get(&this.node).await?;
            Ok(TopicDocument::new(&topic, &ends)
                .with_replicas(&replicas)
                .with_size(&sizes.local)
                .with_cluster_size(&sizes.cluster)
                .with_tier(client)
                .await
                .with_key_index(client, &topic)
                .await
                .with_retention_hold(client)
                .await?
                .with_gaps(client)
                .await?)
        }
    })
    .await
}

/// `PATCH /v1/topics/{topic}`.
pub(super) async fn alter(
    RequestCaller(caller): RequestCaller,
    PathParameters(name): PathParameters<String>,
    request: Request,
) -> Result<Response, Problem> {
    let TopicChange { set, unset } = command(request).await?;
    let request = AlterTopicRequest { name, set: entries(set), unset: unset.unwrap_or_default() };
    let client = caller.broker.client().await?;
    let topic = if request.set.is_empty() && request.unset.is_empty() {
        client.describe_topic(&request.name).await?
    } else {
        client.alter_topic(request).await?
    };
    Ok(json(&TopicDocument::without_offsets(&topic).with_tier(client).await))
}

/// `POST /v1/topics/{topic}/partitions`.
pub(super) async fn add_partitions(
    RequestCaller(caller): RequestCaller,
    PathParameters(name): PathParameters<String>,
    request: Request,
) -> Result<Response, Problem> {
    let MorePartitions { partitions } = command(request).await?;
    let client = caller.broker.client().await?;
    let topic = client.add_partitions(&name, partitions).await?;
    // Refresh so that the caller's next records use the new partitions. If this fails, they still exist, and a later refresh finds them.
    let _ = client.refreshed_topic(&name).await;
    Ok(json(&TopicDocument::without_offsets(&topic)))
}

/// `DELETE /v1/topics/{topic}`.
pub(super) async fn delete(
    RequestCaller(caller): RequestCaller,
    PathParameters(name): PathParameters<String>,
) -> Result<Response, Problem> {
    let id = caller.broker.client().await?.delete_topic(&name).await?.to_string();
    Ok(json(&DeletedDocument { name, id }))
}

/// Returns the start and end offsets of a topic's partitions.
async fn ends(client: &Client, topic: &TopicDescription) -> Result<Ends, ClientError> {
    let metadata = TopicMetadata {
        error: 0,
        name: topic.name.clone(),
        id: topic.id,
        partitions: topic.partitions.clone(),
    };
    let found = client.ends(std::slice::from_ref(&metadata)).await?;
    let of = |index| match found.get(&PartitionId::new(topic.id, index)) {
        Some(ends) => Ok((ends.start, ends.end)),
        None => Err(ClientError::timed_out("its offsets")),
    };
    Ok(topic.partitions.iter().map(|partition| (partition.index, of(partition.index))).collect())
}

fn entries(configs: Option<BTreeMap<String, String>>) -> Vec<ConfigEntry> {
    let configs = configs.unwrap_or_default().into_iter();
    configs.map(|(key, value)| ConfigEntry { key, value }).collect()
}
