//! Collects what the shards of all nodes store, lead and have served, over the links between nodes.

use core::time::Duration;

use ringmain_peer::{Kind, Peer, PeerFrame, encode};
use ringmain_wire::collections::SortedMap;
use ringmain_wire::ids::{NodeId, PartitionId, ShardId};
use ringmain_wire::native::frame;
use ringmain_wire::peer::{LedPartition, ShardStatus, StatusRequest, StatusResponse, TrafficReport};

use super::relay::Relayed;
use super::remote::RemoteRequest;
use crate::host::ShardHost;
use crate::host::components::ShardState;
use crate::host::mail::{RequestNumber, ShardReport};

/// How long to wait for a node. The figures of a slower one are reported as unknown.
const QUERY_TIMEOUT: Duration = Duration::from_millis(500);

/// Returns whether `node` is this node, or is connected and has been heard from recently.
pub fn is_up(state: &ShardState, node: NodeId) -> bool {
    let peers = state.links.as_ref().zip(state.cluster.as_ref());
    node == state.identity.node
        || peers.is_some_and(|(links, cluster)| links.reaches(node) && cluster.replicas.is_heard(node))
}

/// Returns this shard's status.
pub(crate) fn local(host: &ShardHost) -> ShardStatus {
    let state = &host.state;
    let replicas = state.cluster.as_ref().map(|cluster| &cluster.replicas);
    let lacking: SortedMap<_, _> =
        replicas.iter().flat_map(|replicas| replicas.under_replicated_nodes(&state.store)).collect();
    let mut sizes = state.sizes();
    sizes.retain(|&(id, _)| id != PartitionId::METADATA);
    let led = |&(id, bytes): &(PartitionId, u64)| {
        let partition = state.store.partition(id)?;
        if partition.is_replicated() && !replicas?.leads(id) {
            return None;
        }
        let in_sync = replicas.zip(lacking.get(&id)).map(|(replicas, lacking)| {
            let all = replicas.replica_statuses(partition).into_iter();
            all.filter(|replica| replica.is_in_sync && !lacking.contains(&replica.node))
                .map(|replica| replica.node)
                .collect()
        });
        Some(LedPartition { id, epoch: state.leader(id).1, bytes, in_sync })
    };
    ShardStatus {
        node: state.identity.node,
        requester_host: None,
        disk: host.kafka.disk.usage(),
        stored_bytes: sizes.iter().map(|(_, bytes)| bytes).sum(),
        led: sizes.iter().filter_map(led).collect(),
    }
}

/// Queries all shards of the other nodes that are up with `kind`, the request for their status or their traffic. Returns the
/// number of responses to expect.
pub(crate) fn query(host: &mut ShardHost, number: RequestNumber, kind: Kind) -> usize {
    let Some(links) = &host.state.links else { return 0 };
    let shards_of =
        |node| (0..links.shards(node).unwrap_or(0)).map(move |shard| Peer { node, shard: ShardId(shard) });
    let nodes = links.others().filter(|&node| is_up(&host.state, node));
    let peers = nodes.flat_map(shards_of).collect();
    let request = |request| encode(kind, &StatusRequest { request }, []);
    host.query_peers(peers, QUERY_TIMEOUT, request, || RemoteRequest::Status(number))
}

pub(super) fn handle_request(host: &mut ShardHost, from: Peer, frame: &PeerFrame<'_>) {
    let Ok(StatusRequest { request }) = frame::decode(frame.body) else { return };
    let Some(links) = &host.state.links else { return };
    let response = if frame.kind == Kind::TrafficRequest {
        let traffic = host.clients.turns.traffic.report(host.state.identity.node, &host.stages, false);
        encode(Kind::TrafficReport, &TrafficReport { request, traffic }, [])
    } else {
        let status =
            ShardStatus { requester_host: links.working_host(from.node).map(str::to_owned), ..local(host) };
        encode(Kind::StatusResponse, &StatusResponse { request, status }, [])
    };
    if let Some(links) = &mut host.state.links {
        // If the link is down, the other node has abandoned the request.
        let _ = links.send(from, response);
    }
}

pub(super) fn handle_response(host: &mut ShardHost, frame: &PeerFrame<'_>) {
    if frame.kind == Kind::TrafficReport {
        let Ok(TrafficReport { request, traffic }) = frame::decode(frame.body) else { return };
        return host.handle_relayed(request, Relayed::Traffic(Box::new(traffic)));
    }
    let Ok(StatusResponse { request, status }) = frame::decode(frame.body) else { return };
    host.handle_relayed(request, Relayed::Status(Box::new(status)));
}

/// Completes a query of this shard with its result.
pub(super) fn complete(host: &mut ShardHost, request: u64, report: ShardReport) {
    let is_requested = |request: &RemoteRequest| matches!(request, RemoteRequest::Status(_));
    let pending =
        host.state.cluster.as_mut().and_then(|cluster| cluster.remote.respond(request, is_requested));
    if let Some(RemoteRequest::Status(number)) = pending {
        host.handle_report(number, report);
    }
}
