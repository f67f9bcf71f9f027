//! `/session`: lets console users log in, log out and see who they are logged in as.

use std::sync::Arc;

use axum::extract::{Extension, Request, State};
use axum::http::HeaderMap;
use axum::http::header::{ORIGIN, SET_COOKIE};
use axum::response::{IntoResponse, Response};
use axum::routing::{MethodRouter, get};
use serde_json::json;

use super::Proof;
use crate::App;
use crate::body::command;
use crate::callers::RequestCaller;
use crate::guard::check_from_console;
use crate::passwords::{BasicCredentials, CacheSlot};
use crate::problem::Problem;
use crate::response::json;
use crate::server::Sender;
use crate::traffic::now;

/// The endpoint's path. Browsers send the cookie to all sibling paths.
pub(crate) const PATH: &str = "/session";

pub(super) fn route() -> MethodRouter<Arc<App>> {
    get(current_user).post(log_in).delete(log_out)
}

/// Responds with the caller's identity.
async fn current_user(
    State(app): State<Arc<App>>,
    RequestCaller(caller): RequestCaller,
    headers: HeaderMap,
) -> Response {
    let has_session = app.logins.sessions.find(now(), &headers).is_some();
    let can_log_in = app.logins.is_enabled();
    json(&json!({ "user": caller.user.as_deref(), "can_log_in": can_log_in, "has_session": has_session }))
}

async fn log_in(
    State(app): State<Arc<App>>,
    Extension(sender): Extension<Sender>,
    request: Request,
) -> Result<Response, Problem> {
    check_from_console(request.headers())?;
    let is_encrypted = is_encrypted(&sender, request.headers());
    let login: BasicCredentials = command(request).await?;
    let slot = CacheSlot::new(Some(app.logins.check(&app.auth_caller, &sender, &login).await?).into());
    let cookie =
        app.logins.sessions.begin(now(), login.user.as_str().into(), Proof::Password(slot), is_encrypted);
    Ok(([(SET_COOKIE, cookie)], json(&json!({ "user": login.user }))).into_response())
}

async fn log_out(State(app): State<Arc<App>>, headers: HeaderMap) -> Result<Response, Problem> {
    check_from_console(&headers)?;
    if let Some(session) = app.logins.sessions.find(now(), &headers) {
        app.callers.reject_session(session.number);
    }
    Ok(([(SET_COOKIE, app.logins.sessions.end(&headers))], json(&json!({ "user": null }))).into_response())
}

/// Returns whether the browser uses TLS, which a proxy may have terminated.
pub(super) fn is_encrypted(sender: &Sender, headers: &HeaderMap) -> bool {
    sender.is_encrypted
        || headers.get(ORIGIN).is_some_and(|origin| origin.as_bytes().starts_with(b"https://"))
}
