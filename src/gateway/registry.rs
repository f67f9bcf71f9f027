//! The schema registry's port, and the console's way to it. Requests are passed on as they are.

use std::sync::Arc;

use axum::Router;
use axum::body::Body;
use axum::extract::{Request, State};
use axum::http::header::{CONTENT_LENGTH, CONTENT_TYPE};
use axum::http::{HeaderValue, StatusCode};
use axum::middleware::{from_fn_with_state, map_response};
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use ringmain_admin::schemas::REQUEST_BYTES_MAX;
use ringmain_wire::native::schemas::RegistryRequest;
use serde_json::json;

use crate::callers::RequestCaller;
use crate::problem::Problem;
use crate::{App, health, middleware};

const MEDIA_TYPE: &str = "application/vnd.schemaregistry.v1+json";
/// Precedes the registry's paths on the console's port.
pub(crate) const CONSOLE_PREFIX: &str = "/console/registry";

pub(crate) fn router(app: Arc<App>) -> Router {
    Router::new()
        .route("/", get(async || ([(CONTENT_TYPE, MEDIA_TYPE)], "{}")))
        .route("/healthz", get(health::alive))
        .fallback(forward)
        .layer(from_fn_with_state(Arc::clone(&app), middleware::watch))
        .layer(map_response(convert_problem))
        .with_state(app)
}

pub(crate) async fn forward(State(app): State<Arc<App>>, request: Request) -> Result<Response, Problem> {
    // The paths that need no login have no caller.
    let Some(RequestCaller(caller)) = request.extensions().get().cloned() else {
        return Err(Problem::new(StatusCode::NOT_FOUND, "not_found", "HTTP 404 Not Found"));
    };
    let target = request
        .uri()
        .path_and_query()
        .map_or("", |it| it.as_str())
        .trim_start_matches(CONSOLE_PREFIX)
        .to_owned();
    let method = request.method().as_str().replace("HEAD", "GET");
    let body = app.body_budget.read(request, REQUEST_BYTES_MAX).await?;
    let client = caller.registry[usize::from(target.starts_with("/schemas/"))].client().await?;
    let response =
        client.schema_registry(RegistryRequest { method, target, body: body.bytes.to_vec() }).await?;
    Ok((
        StatusCode::from_u16(response.status).map_err(|_| Problem::bug())?,
        [(CONTENT_TYPE, MEDIA_TYPE)],
        response.body,
    )
        .into_response())
}

/// Gives the gateway's own errors the body that the registry's clients expect.
async fn convert_problem(mut response: Response) -> Response {
    if let Some(problem) = response.extensions_mut().remove::<Problem>() {
        *response.body_mut() = Body::from(
            json!({ "error_code": response.status().as_u16(), "message": problem.brief()["detail"] })
                .to_string(),
        );
        response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(MEDIA_TYPE));
        response.headers_mut().remove(CONTENT_LENGTH);
    }
    response
}
