//! The routes for mirrors. None creates one, which would make the nodes connect to an address of the caller's choice.

use std::sync::Arc;

use axum::extract::{Request, State};
use axum::http::StatusCode;
use axum::response::Response;
use axum::routing;
use ringmain_admin::documents::mirror::{MirrorDocument, MirrorsDocument, PromotedDocument, printable};
use ringmain_admin::documents::{Schema, requests};
use ringmain_admin::mirrors;
use ringmain_client::Client;
use ringmain_wire::native::mirror::{MirrorRequest, MirrorStatus};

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
        path: "/v1/mirrors",
        summary: "Lists mirrors, with their lag and problems.",
        query: &[],
        headers: &[],
        takes: &[],
        success: (&[200], MirrorsDocument::schema),
        error_statuses: &[409],
        by: || routing::get(list),
    },
    Route {
        method: "post",
        path: "/v1/mirrors/{mirror}/promote",
        summary: "Stops copying, and lets the topics accept producers. Repeat it after 409 `promotion_waits`.",
        query: &[],
        headers: &[],
        takes: &[(JSON, Promotion::request_schema)],
        success: (&[200], PromotedDocument::schema),
        error_statuses: &[404, 409],
        by: || routing::post(promote),
    },
    Route {
        method: "delete",
        path: "/v1/mirrors/{mirror}",
        summary: "Deletes a mirror without waiting for the source. Its topics stay, and accept producers. Schedule topics that were not promoted stay read-only.",
        query: &[],
        headers: &[],
        takes: &[],
        success: (&[200], MirrorDocument::schema),
        error_statuses: &[404, 409],
        by: || routing::delete(delete),
    },
];

requests! {
    /// How to promote a mirror.
    struct Promotion {
        /// Regular expressions, separated by commas; all topics by default.
        topics: Option<String>,
        /// Do not wait for the source, whose topics become read-only once it responds. Records may be missing.
        force: Option<bool>,
    }
}

async fn list(
    State(app): State<Arc<App>>,
    by: RequestCaller,
    watching: WantsStream,
) -> Result<Response, Problem> {
    live::respond(app, by, watching, |caller| async move {
        let client = caller.broker.client().await?;
        mirrors::status(client, None).await.map_err(problem)
    })
    .await
}

/// Makes one attempt, so that no promotion completes long after its caller has given up.
async fn promote(
    RequestCaller(caller): RequestCaller,
    PathParameters(name): PathParameters<String>,
    request: Request,
) -> Result<Response, Problem> {
    let Promotion { topics, force } = command(request).await?;
    let (client, is_forced) = (caller.broker.client().await?, force.unwrap_or(false));
    let before = send(client, &name, MirrorRequest::Status(None)).await?;
    if !before.is_promoted && client.mirror_details(&name).await.map_err(problem)?.is_in_drill {
        // A drill has stopped before its promotion, so this one is a failover.
        client.set_drill(&name, false).await.map_err(problem)?;
    }
    let after = send(client, &name, MirrorRequest::Promote { name: name.clone(), topics, is_forced }).await?;
    if after.waiting_for.is_empty() {
        return Ok(json(&PromotedDocument::new(&before, after, is_forced)));
    }
    let reasons = printable(&after.waiting_for.join("; "));
    let source = if is_forced {
        ""
    } else {
        "; topics of a Ringmain source may stay read-only until `ringmain topic alter TOPIC --unset read.only`"
    };
    let detail = format!("the promotion has not completed ({reasons}) and can be repeated{source}");
    Err(Problem::new(StatusCode::CONFLICT, "promotion_waits", detail))
}

async fn delete(
    RequestCaller(caller): RequestCaller,
    PathParameters(name): PathParameters<String>,
) -> Result<Response, Problem> {
    let client = caller.broker.client().await?;
    // The broker's error for an unknown mirror has no code of its own.
    send(client, &name, MirrorRequest::Status(None)).await?;
    Ok(json(&MirrorDocument::new(&send(client, &name, MirrorRequest::Delete(name.clone())).await?)))
}

/// Sends a request, and returns the mirror `name` from its response.
async fn send(client: &Client, name: &str, request: MirrorRequest) -> Result<MirrorStatus, Problem> {
    let mirrors = client.mirror(request).await.map_err(mirrors::escaped).map_err(problem)?;
    mirrors.into_iter().find(|mirror| mirror.name == name).ok_or_else(|| {
        Problem::new(StatusCode::NOT_FOUND, "unknown_mirror", format!("there is no mirror {name:?}"))
    })
}
