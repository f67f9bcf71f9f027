//! Takes a consistent cut while the cluster serves.
//!
//! Causes travel through clients, which carry no markers, so a cut needs an instant at which nothing new becomes visible. Each shard notes
//! the ends of its partitions and then starts no write until all shards have done so. Requests are still accepted meanwhile. A record that
//! is not in the cut is therefore visible only after all ends were noted, and nothing in the cut can depend on it.

use core::time::Duration;

use futures_util::future::join_all;
use ringmain_service::port::Role;
use ringmain_service::rpc::{self, Rpc};
use ringmain_wire::collections::SortedMap;
use ringmain_wire::ids::{NodeId, PartitionId};

use crate::cut::{self, Cut, Snapshot};
use crate::port::Request;
use crate::remote::{Error, Result};
use crate::service::Service;

/// A node that takes longer than this to respond before the freeze is left out, so that it does not hold the others up.
const PING_TIMEOUT: Duration = Duration::from_secs(1);
/// How long the controller waits for all nodes to freeze.
const FREEZE_TIMEOUT: Duration = Duration::from_millis(80);

pub(crate) async fn fingerprint(service: &Service) -> u64 {
    let shards =
        join_all(service.node.shard_ids().map(|shard| service.call(shard, Request::Fingerprint))).await;
    shards.into_iter().fold(0, |hash, shard| hash.rotate_left(7) ^ shard)
}

pub(crate) async fn freeze(service: &Service, cut: u64) {
    join_all(
        service.node.shard_ids().map(|shard| service.call(shard, move |reply| Request::Freeze(cut, reply))),
    )
    .await;
}

pub(crate) async fn thaw(service: &Service, cut: u64) -> Option<Vec<Snapshot>> {
    let shards = join_all(
        service.node.shard_ids().map(|shard| service.call(shard, move |reply| Request::Thaw(cut, reply))),
    )
    .await;
    Some(shards.into_iter().collect::<Option<Vec<_>>>()?.concat())
}

/// Returns the nodes that respond, each with a number that changes whenever one of its partitions does.
pub(crate) async fn fingerprints(service: &Service) -> SortedMap<NodeId, u64> {
    rpc::call_all(&service.node, &Rpc::Fingerprint, PING_TIMEOUT).await
}

/// Takes a cut on `nodes`. Also returns the partitions that have no majority among them.
pub(crate) async fn take_cut(
    service: &Service,
    role: &Role,
    nodes: &[NodeId],
) -> Result<(Cut, Vec<PartitionId>)> {
    let (number, began) = (service.node.runtime.random(), service.node.runtime.now());
    let metadata_start = service.node.catalog().history().latest_snapshot().unwrap_or_default();
    let frozen = rpc::call::<()>(&service.node, role, nodes, &Rpc::Freeze(number), FREEZE_TIMEOUT).await;
    let (at, pause) = (service.node.runtime.now().wall, service.node.now().since(began.mono));
    let thawed =
        rpc::call::<Option<Vec<Snapshot>>>(&service.node, role, nodes, &Rpc::Thaw(number), rpc::TIMEOUT)
            .await;
    let snapshots: SortedMap<_, _> =
        thawed.into_iter().filter_map(|(node, snapshot)| Some((node, snapshot?))).collect();
    if let Some(late) = nodes.iter().find(|node| !frozen.contains_key(node) || !snapshots.contains_key(node))
    {
        return Err(Error::Retry(format!("node {late} was too slow for a cut")));
    }
    let (mut entries, unknown) = cut::combine(&service.node.catalog(), snapshots);
    // Nodes truncate their metadata logs at different times.
    for entry in entries.iter_mut().filter(|entry| entry.partition == PartitionId::METADATA) {
        entry.start = entry.start.max(metadata_start);
    }
    if unknown.contains(&PartitionId::METADATA) {
        return Err(Error::Retry("a majority of the nodes must run with --tier and respond".to_owned()));
    }
    Ok((
        Cut { at, pause_us: pause.as_micros() as u64, entries, tokens: Vec::new(), warnings: Vec::new() },
        unknown,
    ))
}
