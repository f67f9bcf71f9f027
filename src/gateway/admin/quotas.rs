//! The routes for quotas.

use std::sync::Arc;

use axum::extract::{Request, State};
use axum::response::Response;
use axum::routing;
use ringmain_access::quotas::{Key, REQUEST_PERCENTAGE};
use ringmain_admin::documents::{QuotasDocument, Schema, requests};
use ringmain_admin::quotas;

use super::problem;
use crate::App;
use crate::body::command;
use crate::callers::RequestCaller;
use crate::live::{self, WantsStream};
use crate::problem::Problem;
use crate::response::json;
use crate::routes::{JSON, Route};

pub(super) const ROUTES: &[Route] = &[
    Route {
        method: "get",
        path: "/v1/quotas",
        summary: "Lists quotas.",
        query: &[],
        headers: &[],
        takes: &[],
        success: (&[200], QuotasDocument::schema),
        error_statuses: &[],
        by: || routing::get(list),
    },
    Route {
        method: "post",
        path: "/v1/quotas",
        summary: "Sets quotas of a user, a client id or an address. Those that are not given stay unchanged.",
        query: &[],
        headers: &[],
        takes: &[(JSON, NewQuotas::request_schema)],
        success: (&[200], QuotasDocument::schema),
        error_statuses: &[409],
        by: || routing::post(set),
    },
    Route {
        method: "post",
        path: "/v1/quotas/remove",
        summary: "Removes quotas of a user, a client id or an address, and returns them.",
        query: &[],
        headers: &[],
        takes: &[(JSON, QuotaRemoval::request_schema)],
        success: (&[200], QuotasDocument::schema),
        error_statuses: &[404, 409],
        by: || routing::post(remove),
    },
];

requests! {
    /// Limits per second and node.
    struct NewQuotas {
        /// The user; `*` for each user without a quota of its own.
        user: Option<String>,
        /// The client id, alone or with a user; `*` for each id without a quota of its own.
        client_id: Option<String>,
        /// The address, without user and client id; `*` for each address without a quota of its own.
        ip: Option<String>,
        /// Bytes of produce requests.
        producer_byte_rate: Option<f64>,
        /// Bytes of fetch responses.
        consumer_byte_rate: Option<f64>,
        /// Partitions that are created or deleted.
        controller_mutation_rate: Option<f64>,
        /// New connections. The only quota of an address.
        connection_creation_rate: Option<f64>,
        /// Kafka's quota on thread time, which is stored but not enforced.
        request_percentage: Option<f64>,
    }

    /// Quotas to remove. The entity is named as it is listed.
    struct QuotaRemoval {
        user: Option<String>,
        client_id: Option<String>,
        ip: Option<String>,
        /// The quotas, such as `producer_byte_rate`; all by default.
        keys: Option<Vec<String>>,
    }
}

async fn list(
    State(app): State<Arc<App>>,
    by: RequestCaller,
    watching: WantsStream,
) -> Result<Response, Problem> {
    live::respond(app, by, watching, |caller| async move {
        Ok(QuotasDocument::new(&caller.broker.client().await?.list_quotas().await?.quotas))
    })
    .await
}

async fn set(RequestCaller(caller): RequestCaller, request: Request) -> Result<Response, Problem> {
    let new: NewQuotas = command(request).await?;
    let rates = [
        new.producer_byte_rate,
        new.consumer_byte_rate,
        new.controller_mutation_rate,
        new.connection_creation_rate,
    ];
    let request = quotas::entity(new.user.as_deref(), new.client_id.as_deref(), new.ip.as_deref())
        .and_then(|entity| quotas::set_request(entity, rates, new.request_percentage))
        .map_err(Problem::invalid)?;
    if request.limits.is_empty() {
        return Err(Problem::invalid("give at least one quota, such as producer_byte_rate"));
    }
    caller.broker.client().await?.alter_quota(request.clone()).await.map_err(problem)?;
    Ok(json(&QuotasDocument::new(&[request])))
}

async fn remove(RequestCaller(caller): RequestCaller, request: Request) -> Result<Response, Problem> {
    let QuotaRemoval { user, client_id, ip, keys } = command(request).await?;
    let entity =
        quotas::entity(user.as_deref(), client_id.as_deref(), ip.as_deref()).map_err(Problem::invalid)?;
    if keys.as_ref().is_some_and(Vec::is_empty) {
        return Err(Problem::invalid("keys is empty; leave it out to remove all quotas"));
    }
    let keys: Vec<&str> = keys.iter().flatten().map(String::as_str).collect();
    if let Some(key) = keys.iter().find(|&&key| Key::of_word(key).is_none() && key != REQUEST_PERCENTAGE) {
        return Err(Problem::invalid(format!("{key:?} is not a quota, such as producer_byte_rate")));
    }
    let client = caller.broker.client().await?;
    Ok(json(&QuotasDocument::new(&[quotas::remove(client, &entity, &keys).await?])))
}
