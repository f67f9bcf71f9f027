//! The routing table: every path, its handler, and its description in `/openapi.json`. The files of `admin/` add their own rows.

use std::future::ready;
use std::sync::Arc;

use axum::Router;
use axum::extract::Request;
use axum::http::StatusCode;
use axum::middleware::{from_fn_with_state, map_request};
use axum::routing::{MethodRouter, any, delete, get, patch, post, put};
use ringmain_admin::documents::{
    ClusterStatusDocument, DeletedDocument, DeletedGroupsDocument, ExplanationDocument, GroupDocument,
    GroupsDocument, HealthDocument, HotDocument, InfoDocument, RecordDocument, Schema, SeekDocument,
    TopicDocument, TopicsDocument,
};
use serde_json::Value;

use super::cluster::RatesDocument;
use super::groups::{self, CommittedDocument, GroupSeek, Progress, ProgressDocument};
use super::messages::produce::{self, PRODUCE};
use super::messages::read::{self, MessagesDocument, READ};
use super::messages::{Records, keys};
use super::parameters::{self, Parameter};
use super::permissions::{self, PermissionsDocument};
use super::problem::Problem;
use super::queues::{self, AcknowledgedDocument, Acknowledgements, JobsDocument};
use super::topics::{self, LIST, MorePartitions, NewTopic, TopicChange};
use super::{App, admin, cluster, console, health, metrics, middleware, openapi, registry};

/// The media type of most bodies.
pub(super) const JSON: &str = "application/json";

/// A media type and the schema of such a body.
type Content = (&'static str, fn() -> Value);

/// A body that is stored as it is.
const RAW_BODY: Content = ("*/*", || serde_json::json!({ "type": "string", "format": "binary" }));

/// One method of one path.
pub(super) struct Route {
    pub(super) method: &'static str,
    pub(super) path: &'static str,
    pub(super) summary: &'static str,
    pub(super) query: &'static [Parameter],
    /// The request headers that the route uses.
    pub(super) headers: &'static [Parameter],
    /// The accepted request bodies, by media type.
    pub(super) takes: &'static [Content],
    /// The success statuses and the response schema.
    pub(super) success: (&'static [u16], fn() -> Value),
    /// The error statuses, besides those common to all requests and all bodies.
    pub(super) error_statuses: &'static [u16],
    pub(super) by: fn() -> MethodRouter<Arc<App>>,
}

const PUT_KEY: Route = Route {
    method: "put",
    path: keys::PATH,
    summary: "Stores the body as the value of a key, in a topic with a key index.",
    query: &[],
    headers: keys::CONDITIONS,
    takes: &[RAW_BODY],
    success: (&[200], produce::RecordPositionDocument::schema),
    error_statuses: &[404, 412],
    by: || put(keys::write),
};

const KEY_ROUTES: &[Route] = &[
    Route {
        method: "get",
        summary: "The latest committed record of a key, with its ETag. `Accept: application/octet-stream` gives only the value.",
        query: &[read::DECODE],
        headers: &[],
        takes: &[],
        success: (&[200], RecordDocument::schema),
        error_statuses: &[404],
        by: || get(keys::read),
        ..PUT_KEY
    },
    PUT_KEY,
    Route {
        method: "delete",
        summary: "Writes a tombstone for a key, which also cancels a schedule.",
        takes: &[],
        by: || delete(keys::write),
        ..PUT_KEY
    },
];

/// The public API. Routes may be added but never removed.
const ROUTES: &[Route] = &[
    Route {
        method: "get",
        path: "/v1/cluster",
        summary: "What the nodes hold and have done, as `ringmain cluster info --counters --stages` shows it.",
        query: &[],
        headers: &[],
        takes: &[],
        success: (&[200], InfoDocument::schema),
        error_statuses: &[],
        by: || get(cluster::info),
    },
    Route {
        method: "get",
        path: "/v1/cluster/status",
        summary: "The state of every node, the partitions that lack a leader or in-sync replicas, and the moves in progress.",
        query: &[],
        headers: &[],
        takes: &[],
        success: (&[200], ClusterStatusDocument::schema),
        error_statuses: &[],
        by: || get(cluster::status),
    },
    Route {
        method: "get",
        path: "/v1/permissions",
        summary: "The operations that the caller may perform.",
        query: permissions::RESOURCES,
        headers: &[],
        takes: &[],
        success: (&[200], PermissionsDocument::schema),
        error_statuses: &[],
        by: || get(permissions::describe),
    },
    Route {
        method: "get",
        path: "/v1/cluster/health",
        summary: "What is wrong, as `ringmain cluster health` shows it.",
        query: &[],
        headers: &[],
        takes: &[],
        success: (&[200], HealthDocument::schema),
        error_statuses: &[],
        by: || get(cluster::health),
    },
    Route {
        method: "get",
        path: "/v1/cluster/hot",
        summary: "The busiest partitions and their keys, which of them are hot, and what helps, as `ringmain topic hot` shows it.",
        query: &[],
        headers: &[],
        takes: &[],
        success: (&[200], HotDocument::schema),
        error_statuses: &[],
        by: || get(cluster::hot),
    },
    Route {
        method: "get",
        path: "/v1/cluster/rates",
        summary: "The current rates of the node and its cluster, from two samples a second apart.",
        query: &[],
        headers: &[],
        takes: &[],
        success: (&[200], RatesDocument::schema),
        error_statuses: &[],
        by: || get(cluster::rates),
    },
    Route {
        method: "get",
        path: "/v1/topics",
        summary: "Lists topics.",
        query: LIST,
        headers: &[],
        takes: &[],
        success: (&[200], TopicsDocument::schema),
        error_statuses: &[],
        by: || get(topics::list),
    },
    Route {
        method: "post",
        path: "/v1/topics",
        summary: "Creates a topic; it is usable once this returns. With `validate_only` nothing is created, and the status \
               is 200.",
        query: &[],
        headers: &[],
        takes: &[(JSON, NewTopic::request_schema)],
        success: (&[201, 200], TopicDocument::schema),
        error_statuses: &[409],
        by: || post(topics::create),
    },
    Route {
        method: "get",
        path: "/v1/topics/{topic}",
        summary: "Describes a topic, its partitions and settings.",
        query: &[],
        headers: &[],
        takes: &[],
        success: (&[200], TopicDocument::schema),
        error_statuses: &[404],
        by: || get(topics::describe),
    },
    Route {
        method: "patch",
        path: "/v1/topics/{topic}",
        summary: "Changes settings of a topic.",
        query: &[],
        headers: &[],
        takes: &[(JSON, TopicChange::request_schema)],
        success: (&[200], TopicDocument::schema),
        error_statuses: &[404],
        by: || patch(topics::alter),
    },
    Route {
        method: "delete",
        path: "/v1/topics/{topic}",
        summary: "Deletes a topic and its records.",
        query: &[],
        headers: &[],
        takes: &[],
        success: (&[200], DeletedDocument::schema),
        error_statuses: &[404],
        by: || delete(topics::delete),
    },
    Route {
        method: "post",
        path: "/v1/topics/{topic}/partitions",
        summary: "Raises the number of partitions; keys may map to another partition afterwards.",
        query: &[],
        headers: &[],
        takes: &[(JSON, MorePartitions::request_schema)],
        success: (&[200], TopicDocument::schema),
        error_statuses: &[404],
        by: || post(topics::add_partitions),
    },
    Route {
        method: "post",
        path: "/v1/topics/{topic}/messages",
        summary: "Produces a record, or several; responds once they are on stable storage. A body of another type than JSON is \
               the value of one record. With an `Idempotency-Key` a request that is sent again within an hour is \
               carried out once.",
        query: PRODUCE,
        headers: produce::HEADERS,
        takes: &[(JSON, Records::schema), ("application/x-ndjson", String::schema), RAW_BODY],
        success: (&[201], produce::positions_schema),
        error_statuses: &[404, 409, 412, 422],
        by: || post(produce::produce),
    },
    Route {
        method: "get",
        path: "/v1/topics/{topic}/messages",
        summary: "Reads records. With `Accept: text/event-stream` each record is an event as soon as it is committed, and a \
               client that reconnects with `Last-Event-ID` resumes at its position.",
        query: READ,
        headers: read::HEADERS,
        takes: &[],
        success: (&[200], MessagesDocument::schema),
        error_statuses: &[404, 416],
        by: || get(read::read),
    },
    Route {
        method: "get",
        path: "/v1/topics/{topic}/consumers/{group}/messages",
        summary: "Reads records for a consumer group: from where it is in each partition, unless `offset` or `time_ms` says \
               something else. `PUT …/offsets` commits what was processed.",
        query: READ,
        headers: read::HEADERS,
        takes: &[],
        success: (&[200], MessagesDocument::schema),
        error_statuses: &[404, 416],
        by: || get(read::read_on),
    },
    Route {
        method: "get",
        path: "/v1/topics/{topic}/consumers/{group}/offsets",
        summary: "The committed offsets of a consumer group in a topic.",
        query: &[],
        headers: &[],
        takes: &[],
        success: (&[200], CommittedDocument::schema),
        error_statuses: &[404],
        by: || get(groups::committed),
    },
    Route {
        method: "put",
        path: "/v1/topics/{topic}/consumers/{group}/offsets",
        summary: "Commits an offset of a consumer group in a partition; the response has the next offset to read. Refused while \
               the group has members with assigned partitions.",
        query: &[],
        headers: &[],
        takes: &[(JSON, Progress::request_schema)],
        success: (&[200], ProgressDocument::schema),
        error_statuses: &[404, 409, 416],
        by: || put(groups::commit),
    },
    Route {
        method: "post",
        path: "/v1/topics/{topic}/queues/{group}/receive",
        summary: "Takes jobs from a queue, which is created on first use. Each is locked until it is acknowledged or its lock expires.",
        query: queues::RECEIVE,
        headers: &[],
        takes: &[],
        success: (&[200], JobsDocument::schema),
        error_statuses: &[404, 408, 409],
        by: || post(queues::receive),
    },
    Route {
        method: "post",
        path: "/v1/topics/{topic}/queues/{group}/acknowledge",
        summary: "Accepts, retries, rejects or renews jobs by their receipts; responds once the outcomes are on stable storage.",
        query: &[],
        headers: &[],
        takes: &[(JSON, Acknowledgements::request_schema)],
        success: (&[200], AcknowledgedDocument::schema),
        error_statuses: &[404, 409],
        by: || post(queues::acknowledge),
    },
    Route {
        method: "get",
        path: "/v1/groups",
        summary: "Lists consumer groups and queues.",
        query: groups::LIST,
        headers: &[],
        takes: &[],
        success: (&[200], GroupsDocument::schema),
        error_statuses: &[],
        by: || get(groups::list),
    },
    Route {
        method: "get",
        path: "/v1/groups/{group}",
        summary: "Describes a group: its consumers, their assignments, and their progress.",
        query: &[],
        headers: &[],
        takes: &[],
        success: (&[200], GroupDocument::schema),
        error_statuses: &[404],
        by: || get(groups::describe),
    },
    Route {
        method: "delete",
        path: "/v1/groups/{group}",
        summary: "Deletes a group without consumers, and its offsets.",
        query: &[],
        headers: &[],
        takes: &[],
        success: (&[200], DeletedGroupsDocument::schema),
        error_statuses: &[404, 409],
        by: || delete(groups::delete),
    },
    Route {
        method: "get",
        path: "/v1/groups/{group}/explanation",
        summary: "Says why a group lags, is stuck or rebalances, and what to do.",
        query: &[],
        headers: &[],
        takes: &[],
        success: (&[200], ExplanationDocument::schema),
        error_statuses: &[404],
        by: || get(groups::explain),
    },
    Route {
        method: "post",
        path: "/v1/groups/{group}/seek",
        summary: "Sets the offsets of a group without consumers.",
        query: &[],
        headers: &[],
        takes: &[(JSON, GroupSeek::request_schema)],
        success: (&[200], SeekDocument::schema),
        error_statuses: &[404, 409],
        by: || post(groups::seek),
    },
    Route {
        method: "post",
        path: "/v1/groups/{group}/acknowledge",
        summary: "Accepts that records were deleted before a group or queue had finished them, and lets it go on without them.",
        query: &[],
        headers: &[],
        takes: &[(JSON, groups::GroupAcknowledgement::request_schema)],
        success: (&[200], ringmain_admin::documents::AcknowledgedDocument::schema),
        error_statuses: &[404],
        by: || post(groups::acknowledge),
    },
];

/// Returns all routes of the public API.
pub(super) fn all() -> impl Iterator<Item = &'static Route> {
    ROUTES.iter().chain(KEY_ROUTES).chain(admin::ROUTES.iter().copied().flatten())
}

/// Returns the router for the API routes, the monitoring endpoints and the console.
pub(super) fn router(app: Arc<App>) -> Router {
    let rest = all().fold(Router::new(), |router, route| {
        let check = move |request: Request| ready(parameters::check(request, route.query, route.headers));
        router.route(route.path, (route.by)().route_layer(map_request(check)))
    });
    rest.route("/healthz", get(health::alive))
        .route("/readyz", get(health::ready))
        .route("/metrics", get(metrics::scrape))
        .route("/openapi.json", get(openapi::document))
        .route(&format!("{}/{{*path}}", registry::CONSOLE_PREFIX), any(registry::forward))
        .merge(console::router())
        .fallback(not_found)
        .method_not_allowed_fallback(method_not_allowed)
        .layer(from_fn_with_state(Arc::clone(&app), middleware::watch))
        .with_state(app)
}

async fn not_found() -> Problem {
    Problem::new(StatusCode::NOT_FOUND, "not_found", "there is nothing at this path; /openapi.json lists all")
}

async fn method_not_allowed() -> Problem {
    let detail = "this path does not take that method; /openapi.json lists all";
    Problem::new(StatusCode::METHOD_NOT_ALLOWED, "method_not_allowed", detail)
}
