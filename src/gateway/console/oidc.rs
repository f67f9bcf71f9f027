//! `/oidc`: lets console users log in through the identity provider.

use std::sync::Arc;

use axum::extract::{Extension, Request, State};
use axum::http::header::SET_COOKIE;
use axum::response::{IntoResponse, Response};
use axum::routing::{MethodRouter, get};
use ringmain_oidc::Provider;
use ringmain_wire::ids::TimestampMs;
use serde::Deserialize;
use serde_json::json;

use super::Proof;
use super::login::is_encrypted;
use crate::App;
use crate::body::command;
use crate::clock::now_ms;
use crate::guard::check_from_console;
use crate::problem::Problem;
use crate::response::json;
use crate::server::Sender;
use crate::traffic::now;

/// The endpoint's path, beside that of passwords, so that their cookies have the same scope.
pub(super) const PATH: &str = "/oidc";

pub(super) fn route() -> MethodRouter<Arc<App>> {
    get(describe).post(step)
}

/// A step of a login: the first has no grant.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Step {
    redirect_uri: String,
    grant: Option<Grant>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Grant {
    code: String,
    verifier: String,
}

fn provider(app: &App) -> Option<&Provider> {
    app.logins.provider.as_deref().filter(|provider| provider.has_console_client())
}

async fn describe(State(app): State<Arc<App>>) -> Response {
    json(&json!({ "has_provider": provider(&app).is_some() }))
}

async fn step(
    State(app): State<Arc<App>>,
    Extension(sender): Extension<Sender>,
    request: Request,
) -> Result<Response, Problem> {
    check_from_console(request.headers())?;
    let provider = provider(&app).ok_or_else(|| Problem::invalid("the broker has no --oidc-client-id"))?;
    app.logins.admit_provider_request(&sender)?;
    let is_encrypted = is_encrypted(&sender, request.headers());
    let Step { redirect_uri, grant } = command(request).await?;
    let Some(Grant { code, verifier }) = grant else {
        return Ok(json(&provider.begin_login(&redirect_uri).await.map_err(Problem::unavailable)?));
    };
    let login = provider.complete_login(&redirect_uri, &code, &verifier, || TimestampMs(now_ms())).await;
    let login = login.map_err(|error| app.logins.refuse_login(&sender, error))?;
    let user = Arc::clone(&login.identity.user);
    let response = json(&json!({ "user": &*user }));
    let lifetime = (!login.is_renewable()).then(|| login.identity.lifetime(TimestampMs(now_ms())));
    let cookie = app.logins.sessions.begin(
        now(),
        user,
        Proof::Provider(Arc::new(login.into()), lifetime),
        is_encrypted,
    );
    Ok(([(SET_COOKIE, cookie)], response).into_response())
}
