//! Queries other nodes for hot partitions. Only the shard that leads or forwards a partition knows that it is hot, so all shards are
//! queried.

use core::time::Duration;

use ringmain_peer::{Kind, Peer, PeerFrame, encode};
use ringmain_wire::ids::{NodeId, ShardId};
use ringmain_wire::native::frame;
use ringmain_wire::native::hot::ShardHeat;
use ringmain_wire::peer::{HeatRequest, HeatResponse};

use super::relay::Relayed;
use super::remote::RemoteRequest;
use crate::host::ShardHost;
use crate::host::components::ShardState;
use crate::host::mail::{RequestNumber, ShardReport};
use crate::hot::local_heat;

/// How long to wait for a node. Health checks use this query too, and must respond quickly.
const QUERY_TIMEOUT: Duration = Duration::from_millis(500);

impl ShardHost {
    /// Queries all shards of the other nodes. Returns the number of responses to expect.
    pub(crate) fn query_remote_heat(&mut self, number: RequestNumber) -> usize {
        let Some(links) = &self.state.links else { return 0 };
        let shards_of = |node| {
            (0..links.shards(node).unwrap_or(0)).map(move |shard| Peer { node, shard: ShardId(shard) })
        };
        let peers = links.others().flat_map(shards_of).collect();
        let encode_query = |request| encode(Kind::HeatRequest, &HeatRequest { request }, []);
        self.query_peers(peers, QUERY_TIMEOUT, encode_query, || RemoteRequest::Heat(number))
    }

    /// Handles another node's query.
    pub(super) fn handle_heat_query(&mut self, from: Peer, frame: &PeerFrame<'_>) {
        let Ok(HeatRequest { request }) = frame::decode(frame.body) else { return };
        let body = HeatResponse { request, heat: local_heat(self) };
        if let Some(links) = &mut self.state.links {
            // If the link is down, the other node has abandoned the request.
            let _ = links.send(from, encode(Kind::HeatResponse, &body, []));
        }
    }

    /// Handles a response frame from another node.
    pub(super) fn handle_heat_report(&mut self, frame: &PeerFrame<'_>) {
        let Ok(HeatResponse { request, heat }) = frame::decode(frame.body) else { return };
        self.handle_relayed(request, Relayed::Heat(heat));
    }

    /// Completes a query of this shard with its result, or with `None` if there was no response.
    pub(super) fn complete_heat_query(&mut self, request: u64, heat: Option<ShardHeat>) {
        let is_requested = |request: &RemoteRequest| matches!(request, RemoteRequest::Heat(_));
        let pending =
            self.state.cluster.as_mut().and_then(|cluster| cluster.remote.respond(request, is_requested));
        if let Some(RemoteRequest::Heat(number)) = pending {
            self.handle_report(number, ShardReport::Heat(heat));
        }
    }
}

impl ShardState {
    /// Returns the other nodes that have shards missing from the reports in `heard`.
    pub fn unreported_nodes(&self, heard: &[ShardHeat]) -> Vec<NodeId> {
        let Some(links) = &self.links else { return Vec::new() };
        let count = |node| heard.iter().filter(|heat| heat.node == node).count();
        links.others().filter(|&node| count(node) < usize::from(links.shards(node).unwrap_or(1))).collect()
    }
}
