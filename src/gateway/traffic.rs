//! Counts HTTP requests and their latency by route, for `/metrics`.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use axum::extract::{MatchedPath, Request, State};
use axum::http::header::{AUTHORIZATION, X_CONTENT_TYPE_OPTIONS};
use axum::http::{HeaderValue, Method};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use tokio::time::Instant;

use super::problem::Problem;
use super::server::Sender;
use super::{App, logins};

/// The paths of health probes, which have neither a certificate nor a password.
const PROBES: [&str; 2] = ["/healthz", "/readyz"];
/// The route label for requests that match no route.
const UNMATCHED: &str = "unmatched";
/// The method label for methods that no route has.
const OTHER_METHOD: &str = "OTHER";
/// Upper bounds of the buckets, doubling from about a quarter of a millisecond to 8 s.
pub(super) const BUCKET_NANOS: [u64; 16] = {
    let mut nanos = [1 << 18; 16];
    let mut bucket = 1;
    while bucket < nanos.len() {
        nanos[bucket] = nanos[bucket - 1] * 2;
        bucket += 1;
    }
    nanos
};

/// Requests by route, method and status. All three come from small sets, so this stays small.
#[derive(Debug, Default)]
pub(super) struct Traffic {
    routes: Mutex<BTreeMap<Kind, Times>>,
}

/// The labels by which requests are grouped.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Kind {
    pub(super) route: String,
    pub(super) method: &'static str,
    pub(super) status: u16,
}

/// The request count and the latency until the response began.
#[derive(Clone, Debug, Default)]
pub(super) struct Times {
    pub(super) count: u64,
    pub(super) total: Duration,
    /// The count for each of [`BUCKET_NANOS`]. Slower requests are in no bucket.
    pub(super) buckets: [u64; BUCKET_NANOS.len()],
}

impl Traffic {
    fn count(&self, kind: Kind, took: Duration) {
        let mut routes = self.routes.lock().unwrap_or_else(PoisonError::into_inner);
        let times = routes.entry(kind).or_default();
        times.count += 1;
        times.total += took;
        let nanos = u64::try_from(took.as_nanos()).unwrap_or(u64::MAX);
        if let Some(bucket) = BUCKET_NANOS.iter().position(|&upto| nanos <= upto) {
            times.buckets[bucket] += 1;
        }
    }

    /// Returns a snapshot of all counts.
    pub(super) fn tell(&self) -> BTreeMap<Kind, Times> {
        self.routes.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }
}

/// Middleware that checks every request first and counts every response.
pub(super) async fn watch(State(app): State<Arc<App>>, request: Request, next: Next) -> Response {
    let began = now();
    let route = request.extensions().get::<MatchedPath>().map_or(UNMATCHED, MatchedPath::as_str).to_owned();
    let method = name_of(request.method());
    let response = match check(&app, &request) {
        Ok(()) => logins::answer(&app, request, next).await,
        Err(problem) => problem.into_response(),
    };
    let mut response = app.answer_room.keep(response).await;
    // Keep browsers from sniffing another content type from a record's contents.
    response.headers_mut().insert(X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
    app.traffic.count(Kind { route, method, status: response.status().as_u16() }, now() - began);
    response
}

/// Checks whether the request may be processed.
fn check(app: &App, request: &Request) -> Result<(), Problem> {
    let sender: Option<&Sender> = request.extensions().get();
    // If authentication is enabled, the client may log in instead.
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

/// Returns whether the request is a liveness or readiness probe.
pub(super) fn is_probe(request: &Request) -> bool {
    PROBES.contains(&request.uri().path())
}

/// Applies the rate limit to the request's sender. Monitoring requests are exempt.
fn check_rate(app: &App, request: &Request) -> Result<(), Problem> {
    let (Some(rate), Some(&Sender { address, .. })) = (&app.rate, request.extensions().get()) else {
        return Ok(());
    };
    // Passwords can be guessed on any path.
    let has_password = request.headers().contains_key(AUTHORIZATION) || request.method() == Method::POST;
    if !request.uri().path().starts_with("/v1/") && !has_password {
        return Ok(());
    }
    rate.lock().unwrap_or_else(PoisonError::into_inner).take(now(), address)
}

/// Returns the gateway's monotonic time.
pub(super) fn now() -> Instant {
    Instant::now()
}

/// Returns the label for a method. A client can send any method, so only known ones get their own label.
fn name_of(method: &Method) -> &'static str {
    let known = [Method::GET, Method::HEAD, Method::POST, Method::PUT, Method::PATCH, Method::DELETE];
    let names = ["GET", "HEAD", "POST", "PUT", "PATCH", "DELETE"];
    known.iter().position(|known| known == method).map_or(OTHER_METHOD, |place| names[place])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn requests_are_counted_by_kind_and_time() {
        let traffic = Traffic::default();
        let kind = |status| Kind { route: "/metrics".to_owned(), method: "GET", status };
        traffic.count(kind(200), Duration::from_nanos(1 << 18));
        traffic.count(kind(200), Duration::from_nanos((1 << 18) + 1));
        traffic.count(kind(200), Duration::from_secs(100));
        traffic.count(kind(503), Duration::ZERO);
        let told = traffic.tell();
        assert_eq!((told[&kind(200)].count, told[&kind(503)].count), (3, 1));
        assert_eq!(told[&kind(200)].buckets[..3], [1, 1, 0]);
        assert_eq!(name_of(&Method::from_bytes(b"BREW").unwrap()), "OTHER");
        assert_eq!(name_of(&Method::PATCH), "PATCH");
    }
}
