//! The routes for transactions.

use std::sync::Arc;

use axum::extract::State;
use axum::response::Response;
use axum::routing;
use ringmain_admin::documents::{AbortedDocument, Schema, TransactionsDocument};
use ringmain_admin::transactions;

use super::problem;
use crate::App;
use crate::callers::RequestCaller;
use crate::live::{self, WantsStream};
use crate::parameters::{Parameter, Parameters, Values};
use crate::problem::Problem;
use crate::response::{PathParameters, json};
use crate::routes::Route;

pub(super) const ROUTES: &[Route] = &[
    Route {
        method: "get",
        path: "/v1/transactions",
        summary: "Lists transactional ids and their last transactions.",
        query: LIST,
        headers: &[],
        takes: &[],
        success: (&[200], TransactionsDocument::schema),
        error_statuses: &[409],
        by: || routing::get(list),
    },
    Route {
        method: "post",
        path: "/v1/transactions/{transactional_id}/abort",
        summary: "Aborts the open transaction of an id, and fences its producer.",
        query: &[],
        headers: &[],
        takes: &[],
        success: (&[200], AbortedDocument::schema),
        error_statuses: &[404, 409],
        by: || routing::post(abort),
    },
];

const LIST: &[Parameter] = &[Parameter {
    name: "open",
    what: "Only ids whose transactions have not ended in all partitions.",
    values: Values::Boolean,
}];

async fn list(
    State(app): State<Arc<App>>,
    by: RequestCaller,
    watching: WantsStream,
    query: Parameters,
) -> Result<Response, Problem> {
    let only_open = query.boolean("open");
    live::respond(app, by, watching, move |caller| async move {
        let client = caller.broker.client().await?;
        transactions::list(client, only_open).await.map_err(problem)
    })
    .await
}

async fn abort(
    RequestCaller(caller): RequestCaller,
    PathParameters(id): PathParameters<String>,
) -> Result<Response, Problem> {
    let client = caller.broker.client().await?;
    Ok(json(&transactions::abort(client, &id).await?))
}
