//! Serves `GET /openapi.json`, generated from the routing table.

use axum::http::StatusCode;
use axum::response::Response;
use serde_json::{Map, Value, json};

use super::live::EVENT_STREAM;
use super::problem;
use super::response::json as json_response;
use super::routes::{self, JSON, Route};

/// The statuses that any request may get.
const COMMON_STATUSES: &[u16] = &[400, 401, 403, 429, 500, 503];
/// Further statuses for a request with a body, which may be too slow, too large or of the wrong type.
const BODY_STATUSES: &[u16] = &[408, 413, 415];

/// Responds with the OpenAPI document.
pub(super) async fn document() -> Response {
    json_response(&describe())
}

fn describe() -> Value {
    let mut paths = Map::new();
    for route in routes::all() {
        let path = paths.entry(route.path).or_insert_with(|| json!({}));
        path[route.method] = operation(route);
    }
    json!({
        "openapi": "3.1.0",
        "info": {
            "title": "Ringmain",
            "version": env!("CARGO_PKG_VERSION"),
            "description": "Topics and records of a Ringmain broker. Any GET of a document is a stream of its changes with \
                            `Accept: text/event-stream`.",
        },
        "paths": paths,
        // Whether authentication is required depends on the broker's settings.
        "security": [{ "basic": [] }, { "bearer": [] }, {}],
        "components": {
            "schemas": { "Problem": problem::schema() },
            "securitySchemes": {
                "basic": { "type": "http", "scheme": "basic" },
                "bearer": { "type": "http", "scheme": "bearer", "bearerFormat": "JWT" },
            },
        },
    })
}

fn operation(route: &Route) -> Value {
    let in_path = route.path.split('{').skip(1).filter_map(|rest| rest.split_once('}'));
    let in_path = in_path.map(
        |(name, _)| json!({ "name": name, "in": "path", "required": true, "schema": { "type": "string" } }),
    );
    let in_query = route.query.iter().map(|parameter| {
        let schema = parameter.values.schema();
        json!({ "name": parameter.name, "in": "query", "description": parameter.what, "schema": schema })
    });
    let in_headers = route.headers.iter().map(|header| {
        let schema = header.values.schema();
        json!({ "name": header.name, "in": "header", "description": header.what, "schema": schema })
    });
    let (good, success) = route.success;
    let mut responses = Map::new();
    for &status in good {
        let mut content = json!({ JSON: { "schema": success() } });
        if route.method == "get" && route.path == crate::messages::keys::PATH {
            content[crate::messages::keys::RAW] = json!({ "schema": { "type": "string" } });
        } else if route.method == "get" {
            content[EVENT_STREAM] = json!({ "schema": { "type": "string" } });
        }
        responses.insert(status.to_string(), json!({ "description": reason(status), "content": content }));
    }
    let with_body = if route.takes.is_empty() { &[] } else { BODY_STATUSES };
    for &status in route.error_statuses.iter().chain(with_body).chain(COMMON_STATUSES) {
        let problem = json!({ "schema": { "$ref": "#/components/schemas/Problem" } });
        let content = json!({ "application/problem+json": problem });
        responses.insert(status.to_string(), json!({ "description": reason(status), "content": content }));
    }
    let mut operation = json!({
        "summary": route.summary,
        "parameters": in_path.chain(in_query).chain(in_headers).collect::<Vec<_>>(),
        "responses": responses,
    });
    if !route.takes.is_empty() {
        let content = route.takes.iter().map(|(of, takes)| ((*of).to_owned(), json!({ "schema": takes() })));
        operation["requestBody"] = json!({ "required": true, "content": content.collect::<Map<_, _>>() });
    }
    operation
}

fn reason(status: u16) -> &'static str {
    StatusCode::from_u16(status).ok().and_then(|status| status.canonical_reason()).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use ringmain_admin::documents::Schema;

    use super::*;
    use crate::parameters::{Parameter, Values};

    const DAYS: &[Parameter] = &[Parameter { name: "days", what: "How long.", values: Values::Text }];

    // The route table is tested from outside: it names every handler, so a test build that referenced it would compile them all.
    #[test]
    fn a_route_is_described_with_its_parameters() {
        let route = Route {
            method: "post",
            path: "/v1/shelves/{shelf}/books/{book}",
            summary: "Lends a book.",
            query: DAYS,
            headers: DAYS,
            takes: &[(JSON, String::schema), ("text/plain", u32::schema)],
            success: (&[200, 201], bool::schema),
            error_statuses: &[404],
            by: || unreachable!("nobody asks for it"),
        };
        let reported = operation(&route);
        let parameters = reported["parameters"].as_array().unwrap().iter();
        let positions = parameters
            .map(|parameter| (parameter["name"].as_str().unwrap(), parameter["in"].as_str().unwrap()))
            .collect::<Vec<_>>();
        assert_eq!(positions, [("shelf", "path"), ("book", "path"), ("days", "query"), ("days", "header")]);
        let mut statuses: Vec<&String> = reported["responses"].as_object().unwrap().keys().collect();
        statuses.sort_unstable();
        assert_eq!(
            statuses,
            ["200", "201", "400", "401", "403", "404", "408", "413", "415", "429", "500", "503"]
        );
        let content = &reported["requestBody"]["content"];
        assert_eq!(content[JSON]["schema"], String::schema());
        assert_eq!(content["text/plain"]["schema"], u32::schema());
        assert!(
            reported["responses"]["200"]["content"][EVENT_STREAM].is_null(),
            "only what is read can be followed"
        );
    }
}
