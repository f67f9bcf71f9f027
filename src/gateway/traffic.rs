//! Counts HTTP requests and their latency by route, for `/metrics`.

use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use axum::extract::Request;
use tokio::time::Instant;

/// The paths of health probes, which have neither a certificate nor a password.
const PROBES: [&str; 2] = ["/healthz", "/readyz"];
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
    pub(super) fn count(&self, kind: Kind, took: Duration) {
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
    pub(super) fn report(&self) -> BTreeMap<Kind, Times> {
        self.routes.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }
}

/// Returns whether the request is a liveness or readiness probe.
pub(super) fn is_probe(request: &Request) -> bool {
    PROBES.contains(&request.uri().path())
}

/// Returns the gateway's monotonic time.
pub(super) fn now() -> Instant {
    Instant::now()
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
        let reported = traffic.report();
        assert_eq!((reported[&kind(200)].count, reported[&kind(503)].count), (3, 1));
        assert_eq!(reported[&kind(200)].buckets[..3], [1, 1, 0]);
    }
}
