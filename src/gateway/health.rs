//! Liveness and readiness probes, including whether a rollout may stop the next node.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use axum::extract::State;
use axum::http::Uri;
use axum::response::{IntoResponse, Response};
use ringmain_admin::readiness::{counts, not_ready_reason};
use ringmain_client::ClientError;
use ringmain_metadata::health::{DISK_SPACE_PREFIX, rollout_waits_for};
use ringmain_wire::native::messages::StatsResponse;
use tokio::time::{sleep, timeout};

use super::App;
use super::parameters::{Values, query_pairs};
use super::problem::Problem;

/// A node that takes longer for the smallest request is not ready. An election takes less.
const READY_TIMEOUT: Duration = Duration::from_secs(2);
/// The delay between checks for a new controller.
const RETRY_INTERVAL: Duration = Duration::from_millis(100);

/// `GET /healthz`: the process responds.
pub(super) async fn alive() -> Response {
    ("application/json", r#"{"status":"alive"}"#).into_http_response()
}

/// `GET /readyz`: the shards respond, have joined their cluster, and are in contact with a majority of it. With `in_sync=true`, all nodes
/// must also be up and all replicas in sync. With `caught_up=true`, only this node's replicas must be. With `disk_space=true`, its
/// disk must not be full while other nodes accept writes.
pub(super) async fn ready(State(app): State<Arc<App>>, uri: Uri) -> Result<Response, Problem> {
    let (wants_in_sync, wants_caught_up) = (switch(&uri, "in_sync")?, switch(&uri, "caught_up")?);
    let wants_disk_space = switch(&uri, "disk_space")?;
    // A rollout must not wait for the identity provider.
    let needs_keys = !wants_in_sync && !wants_caught_up && !switch(&uri, "without_provider")?;
    if needs_keys && app.logins.provider.as_ref().is_some_and(|provider| !provider.verifier().has_keys()) {
        return Err(Problem::unavailable(
            "this node has no keys of the identity provider, and refuses all tokens; its log says why",
        ));
    }
    let mut obstacle = None;
    let probe = async {
        let client = app.node.here.client().await?;
        loop {
            obstacle = match not_ready_reason(client).await? {
                Some(obstacle) => Some(format!(
                    "this node {obstacle}; `ringmain cluster health` says why, and other nodes may serve"
                )),
                None if wants_in_sync => rollout_blocker(&client.stats().await?),
                None if wants_caught_up => catch_up_blocker(&client.stats().await?),
                None => None,
            };
            if obstacle.is_none() {
                // Unlike an election, a full disk is not worth waiting for.
                let full = if wants_disk_space { disk_space_blocker(&client.stats().await?) } else { None };
                return Ok::<_, ClientError>(full);
            }
            sleep(RETRY_INTERVAL).await;
        }
    };
    let probed = timeout(READY_TIMEOUT, probe).await;
    match (probed, obstacle) {
        (Ok(Ok(None)), _) => Ok(("application/json", r#"{"status":"ready"}"#).into_http_response()),
        (Ok(Err(error)), _) => Err(Problem::unavailable(format!("the broker does not serve: {error}"))),
        (Ok(Ok(Some(obstacle))), _) | (Err(_), Some(obstacle)) => Err(Problem::unavailable(obstacle)),
        (Err(_), None) => Err(Problem::unavailable(format!(
            "the broker did not answer within {} s",
            READY_TIMEOUT.as_secs()
        ))),
    }
}

/// Reads a boolean parameter. Unknown parameters are ignored, as load balancers may add their own.
fn switch(uri: &Uri, parameter: &str) -> Result<bool, Problem> {
    let Some((_, value)) = query_pairs(uri).filter(|(name, _)| name == parameter).last() else {
        return Ok(false);
    };
    Values::Boolean.check(parameter, &value).map(|()| value == "true")
}

/// Returns why the node's own replicas do not count yet. Partitions without a leader do not hold it back: they may wait for another node.
fn catch_up_blocker(stats: &StatsResponse) -> Option<String> {
    counts(stats, "partitions_catching_up")
        .then(|| "the replicas on this node are still catching up".to_owned())
}

/// Returns why a node with a full disk must count as unavailable, if so. With fewer than two other nodes that have space, no replicated
/// partition accepts writes anyway, and the node stays ready for consumers and deletions.
fn disk_space_blocker(stats: &StatsResponse) -> Option<String> {
    let counters = stats.shards.iter().flat_map(|shard| &shard.counters);
    let with_space = counters.filter(|counter| counter.name.starts_with(DISK_SPACE_PREFIX)).count();
    (counts(stats, "disk_full") && with_space >= 2).then(|| {
        "the disk of this node is full, so writes depend on the other nodes; stop none of them until it has space".to_owned()
    })
}

/// Returns why no node may be stopped now, if so.
fn rollout_blocker(stats: &StatsResponse) -> Option<String> {
    let counters = stats.shards.iter().flat_map(|shard| &shard.counters);
    let nodes: BTreeSet<_> = counters.filter_map(rollout_waits_for).collect();
    let nodes: Vec<String> = nodes.iter().map(|node| format!("node {node}")).collect();
    (!nodes.is_empty()).then(|| {
        format!(
            "stop no node yet: a node is down, or replicas are not in sync; see `ringmain cluster health` of {}",
            nodes.join(", ")
        )
    })
}

/// Converts a content type and a body to a response.
trait IntoHttpResponse {
    fn into_http_response(self) -> Response;
}

impl IntoHttpResponse for (&'static str, &'static str) {
    fn into_http_response(self) -> Response {
        let (content_type, body) = self;
        ([("content-type", content_type)], body).into_response()
    }
}

#[cfg(test)]
mod tests {
    use ringmain_wire::native::messages::{Counter, ShardStats};

    use super::*;

    #[test]
    fn a_full_node_is_unavailable_only_while_the_others_accept_writes() {
        let is_blocked = |is_full: bool, with_space: &[u32]| {
            let counter = |node: &u32| Counter { name: format!("{DISK_SPACE_PREFIX}{node}"), value: 1 };
            let full = Counter { name: "disk_full".to_owned(), value: is_full.into() };
            let shards = [with_space.iter().map(counter).collect(), vec![full]];
            let shards = shards.map(|counters| ShardStats { counters, ..ShardStats::default() }).into();
            disk_space_blocker(&StatsResponse { shards, ..StatsResponse::default() }).is_some()
        };
        assert!(is_blocked(true, &[2, 3]));
        assert!(!is_blocked(false, &[2, 3]));
        assert!(!is_blocked(true, &[2]), "one node is no majority");
        assert!(!is_blocked(true, &[]), "a cluster whose disks are all full stays reachable");
    }
}
