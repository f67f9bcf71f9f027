//! The layer around every route: checks a request, authenticates it, and records its metrics.

use std::sync::{Arc, PoisonError};

use axum::extract::{MatchedPath, Request, State};
use axum::http::header::{AUTHORIZATION, X_CONTENT_TYPE_OPTIONS};
use axum::http::{HeaderValue, Method};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};

use super::problem::Problem;
use super::server::Sender;
use super::traffic::{Kind, is_probe, now};
use super::{App, logins};

/// What a request for something that there is not is counted as.
const UNMATCHED: &str = "unmatched";
/// What a method that no route has is counted as.
const OTHER_METHOD: &str = "OTHER";

/// Looks at every request first, and counts every answer.
pub(super) async fn watch(State(app): State<Arc<App>>, request: Request, next: Next) -> Response {
    let began = now();
    let route = request.extensions().get::<MatchedPath>().map_or(UNMATCHED, MatchedPath::as_str).to_owned();
    let method = name_of(request.method());
    let response = match check(&app, &request) {
        Ok(()) => logins::answer(&app, request, next).await,
        Err(problem) => problem.into_response(),
    };
    let mut response = app.answer_room.keep(response).await;
    // Whatever a record holds, no browser takes it for something else than it is said to be.
    response.headers_mut().insert(X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
    app.traffic.count(Kind { route, method, status: response.status().as_u16() }, now() - began);
    response
}

/// Whether it may be looked at.
fn check(app: &App, request: &Request) -> Result<(), Problem> {
    let sender: Option<&Sender> = request.extensions().get();
    // Where there are users, he may log in instead.
    let lacks_certificate =
        sender.is_some_and(|sender| sender.lacks_certificate) && !app.logins.are_possible();
    if lacks_certificate && !is_probe(request) {
        let detail = "clients of this node need a certificate, and none was shown";
        return Err(Problem::forbidden(detail));
    }
    let is_encrypted = sender.is_some_and(|sender| sender.is_encrypted);
    app.names.check(request.version(), request.headers(), is_encrypted)?;
    check_rate(app, request)
}

/// Whether its sender may send it now. Who looks after the node is always answered.
fn check_rate(app: &App, request: &Request) -> Result<(), Problem> {
    let (Some(rate), Some(&Sender { address, .. })) = (&app.rate, request.extensions().get()) else {
        return Ok(());
    };
    // Whoever tries passwords may do so at any path.
    let has_password = request.headers().contains_key(AUTHORIZATION) || request.method() == Method::POST;
    if !request.uri().path().starts_with("/v1/") && !has_password {
        return Ok(());
    }
    rate.lock().unwrap_or_else(PoisonError::into_inner).take(now(), address)
}

/// A client may send any word for a method: only known ones are names of their own.
fn name_of(method: &Method) -> &'static str {
    let known = [Method::GET, Method::HEAD, Method::POST, Method::PUT, Method::PATCH, Method::DELETE];
    let names = ["GET", "HEAD", "POST", "PUT", "PATCH", "DELETE"];
    known.iter().position(|known| known == method).map_or(OTHER_METHOD, |place| names[place])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unknown_methods_share_one_label() {
        assert_eq!(name_of(&Method::from_bytes(b"BREW").unwrap()), "OTHER");
        assert_eq!(name_of(&Method::PATCH), "PATCH");
    }
}
