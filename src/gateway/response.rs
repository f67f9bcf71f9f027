//! JSON responses and the extraction of path parameters.

use axum::extract::rejection::PathRejection;
use axum::extract::{FromRequestParts, Path};
use axum::http::StatusCode;
use axum::http::request::Parts;
use axum::response::{IntoResponse, Response};
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::problem::Problem;

/// Returns a JSON response with status 200.
pub(super) fn json(document: &impl Serialize) -> Response {
    json_with(StatusCode::OK, document)
}

/// Returns a JSON response with the given status.
pub(super) fn json_with(status: StatusCode, document: &impl Serialize) -> Response {
    let body = serde_json::to_vec(document).expect("documents have text for keys");
    (status, [("content-type", "application/json")], body).into_response()
}

/// Extracts the path parameters.
pub(super) struct PathParameters<T>(pub(super) T);

impl<T: DeserializeOwned + Send, S: Send + Sync> FromRequestParts<S> for PathParameters<T> {
    type Rejection = Problem;

    async fn from_request_parts(parts: &mut Parts, state: &S) -> Result<Self, Problem> {
        let found: Result<Path<T>, PathRejection> = Path::from_request_parts(parts, state).await;
        found.map(|Path(found)| Self(found)).map_err(|error| Problem::invalid(error.body_text()))
    }
}
