//! The routes for deleted topics. They take ids, because several deleted topics and a live one can share a name.

use std::sync::Arc;

use axum::extract::{Request, State};
use axum::http::StatusCode;
use axum::response::Response;
use axum::routing;
use ringmain_admin::documents::{DeletedDocument, Schema, TopicDocument, TrashDocument, requests};
use ringmain_client::{Client, ErrorCode};
use ringmain_wire::native::messages::TopicSummary;

use super::problem;
use crate::App;
use crate::body::command;
use crate::callers::RequestCaller;
use crate::live::{self, WantsStream};
use crate::problem::Problem;
use crate::response::{PathParameters, json};
use crate::routes::{JSON, Route};

pub(super) const ROUTES: &[Route] = &[
    Route {
        method: "get",
        path: "/v1/deleted-topics",
        summary: "Lists the topics in the trash, oldest deletion first.",
        query: &[],
        headers: &[],
        takes: &[],
        success: (&[200], TrashDocument::schema),
        error_statuses: &[],
        by: || routing::get(list),
    },
    Route {
        method: "post",
        path: "/v1/deleted-topics/{id}/undelete",
        summary: "Takes a topic out of the trash.",
        query: &[],
        headers: &[],
        takes: &[(JSON, Undelete::request_schema)],
        success: (&[200], TopicDocument::schema),
        error_statuses: &[404, 409],
        by: || routing::post(undelete),
    },
    Route {
        method: "delete",
        path: "/v1/deleted-topics/{id}",
        summary: "Purges a topic from the trash, which cannot be undone.",
        query: &[],
        headers: &[],
        takes: &[],
        success: (&[200], DeletedDocument::schema),
        error_statuses: &[404, 409],
        by: || routing::delete(purge),
    },
];

requests! {
    /// How to undelete a topic.
    struct Undelete {
        /// Its former name by default.
        name: Option<String>,
    }
}

async fn list(
    State(app): State<Arc<App>>,
    by: RequestCaller,
    watching: WantsStream,
) -> Result<Response, Problem> {
    live::respond(app, by, watching, |caller| async move {
        Ok(TrashDocument::new(&caller.broker.client().await?.list_deleted_topics().await?))
    })
    .await
}

async fn undelete(
    RequestCaller(caller): RequestCaller,
    PathParameters(id): PathParameters<String>,
    request: Request,
) -> Result<Response, Problem> {
    let Undelete { name } = command(request).await?;
    let client = caller.broker.client().await?;
    let deleted = find(client, &id).await?;
    let topic = client.undelete_topic(deleted.id, &name.unwrap_or(deleted.name)).await.map_err(problem)?;
    Ok(json(&TopicDocument::without_offsets(&topic).with_tier(client).await))
}

async fn purge(
    RequestCaller(caller): RequestCaller,
    PathParameters(id): PathParameters<String>,
) -> Result<Response, Problem> {
    let client = caller.broker.client().await?;
    let deleted = find(client, &id).await?;
    client.purge_topic(deleted.id).await.map_err(problem)?;
    Ok(json(&DeletedDocument { name: deleted.name, id }))
}

/// Finds a deleted topic among those that the caller may see.
async fn find(client: &Client, id: &str) -> Result<TopicSummary, Problem> {
    let mut topics = client.list_deleted_topics().await?.into_iter().map(|deleted| deleted.topic);
    topics.find(|topic| topic.id.to_string() == id).ok_or_else(|| {
        let detail = format!("there is no topic with the id {id:?} in the trash");
        Problem::new(StatusCode::NOT_FOUND, ErrorCode::UnknownTopicOrPartition.name(), detail)
    })
}
