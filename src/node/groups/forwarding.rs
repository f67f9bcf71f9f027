//! Handles groups that another node coordinates: the client's request is forwarded verbatim, and the response is relayed unchanged.

use core::time::Duration;

use bytes::Bytes;
use ringmain_access::internal_topics::OFFSETS_TOPIC;
use ringmain_coordinators::groups::{GroupError, GroupReply, ListGroups, Request, native, partition_of};
use ringmain_peer::{Kind, Peer, PeerFrame, encode};
use ringmain_shard::effect::Effects;
use ringmain_shard::time::Now;
use ringmain_wire::collections::SortedSet;
use ringmain_wire::ids::{PartitionId, PartitionIndex};
use ringmain_wire::native::frame::{self, Api, NativeHeader};
use ringmain_wire::peer::{PeerGroupRequest, PeerGroupResponse};

use super::RequestSender;
use super::dispatch::{GroupGather, OriginalRequest};
use super::list::Recipient;
use crate::cluster::relay::Relayed;
use crate::cluster::remote::RemoteRequest;
use crate::host::ShardHost;
use crate::host::components::ShardState;
use crate::host::mail::{Mail, RequestNumber};
use crate::host::requests::Waiting;

/// How long another node may take to respond to a request that does not wait for members.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(10);
/// How long another node may take to respond if members wait for each other. A member that is redirected after that rejoins and keeps
/// waiting.
const REMOTE_REBALANCE_TIMEOUT: Duration = Duration::from_secs(5 * 60);

/// A request that waits for the response of coordinators on another node.
#[derive(Debug)]
pub(crate) struct ForwardedGroupRequest {
    /// The request, and the position within it.
    request: RequestNumber,
    position: u32,
    /// The response for the client if the other node does not respond.
    fallback_response: GroupReply,
}

impl ShardHost {
    /// Forwards a request if another node coordinates the groups of `partition`. Returns whether the request was forwarded or rejected
    /// here.
    pub(super) fn send_to_node(
        &mut self,
        now: Now,
        number: RequestNumber,
        partition: PartitionId,
        request: &Request,
    ) -> bool {
        if self.state.cluster.is_none() {
            return false;
        }
        let Some(original) = self.original(number) else { return false };
        let changes_offsets = matches!(
            request,
            Request::Commit(_)
                | Request::CommitInTransaction(..)
                | Request::DeleteOffsets(_)
                | Request::Delete(_)
        );
        let may_be_delayed =
            self.state.cluster.as_ref().is_some_and(|cluster| cluster.replicas.may_be_delayed(now.mono));
        if changes_offsets && may_be_delayed {
            // The client may have continued through another node meanwhile, and this request would roll the group back. If it has not, it
            // retries.
            self.handle_group_response(number, 0, request.refuse(GroupError::NotCoordinator));
            return true;
        }
        match self.state.remote_leader(partition) {
            Ok(Some(peer)) => self.send_remote_request(now, (number, 0), peer, &original, request),
            // Let this node respond that it is not the coordinator.
            _ => false,
        }
    }

    /// Requests from all other nodes the groups that they coordinate.
    pub(super) fn request_remote_group_lists(
        &mut self,
        now: Now,
        number: RequestNumber,
        original: &OriginalRequest,
    ) {
        let peers = self.state.other_coordinators();
        let Some(Waiting::Groups(GroupGather::List(list))) = self.requests.get_mut(number) else { return };
        let peers: Vec<(u32, Peer)> = match peers {
            Ok(peers) => peers.into_iter().map(|peer| (list.add_remote_source(), peer)).collect(),
            Err(error) => return list.fail(error),
        };
        for (position, peer) in peers {
            let request = Request::List(ListGroups::default());
            if !self.send_remote_request(now, (number, position), peer, original, &request) {
                self.handle_group_response(number, position, request.refuse(GroupError::NotCoordinator));
            }
        }
    }

    fn send_remote_request(
        &mut self,
        now: Now,
        (number, position): (RequestNumber, u32),
        peer: Peer,
        original: &OriginalRequest,
        request: &Request,
    ) -> bool {
        let Some(remote_number) = self.state.cluster.as_mut().map(|cluster| cluster.remote.next_number())
        else {
            return false;
        };
        let OriginalRequest { header, body } = original;
        let operation =
            PeerGroupRequest { request: remote_number, api: header.api, correlation: header.correlation };
        let waits_for_members = matches!(request, Request::Join(_) | Request::Sync(_));
        let due = now.mono + if waits_for_members { REMOTE_REBALANCE_TIMEOUT } else { RESPONSE_TIMEOUT };
        let is_sent = self.send_to_any(
            peer,
            Some((remote_number, due)),
            encode(Kind::PeerGroupRequest, &operation, [body.clone()]),
        );
        let Some(cluster) = self.state.cluster.as_mut().filter(|_| is_sent) else { return false };
        let fallback = request.refuse(GroupError::NotCoordinator);
        let waiting = ForwardedGroupRequest { request: number, position, fallback_response: fallback };
        cluster.remote.insert(remote_number, peer, due, RemoteRequest::Group(waiting));
        true
    }

    /// Handles a request that another node has forwarded for a group of this node.
    pub(crate) fn handle_forwarded_group_request(
        &mut self,
        now: Now,
        from: Peer,
        frame: &PeerFrame<'_>,
        effects: &mut Effects<Mail>,
    ) {
        let Ok(PeerGroupRequest { request, api, correlation }) = frame::decode(frame.body) else { return };
        let operation =
            Api::from_number(api).and_then(|api| native::decode_request(api, frame.payload).ok()?);
        let Some(operation) = operation else {
            // The request is from a later version.
            return self.state.respond_to_node(from, request, Bytes::new());
        };
        let header = NativeHeader { api, correlation };
        let sender = RequestSender::Node { peer: from, request, header };
        let partitions = self.state.catalog.by_name(OFFSETS_TOPIC).map(|topic| topic.partitions);
        match (operation, partitions) {
            (Request::List(ListGroups { prefix, .. }), _) => {
                self.begin_list(now, Recipient::Node { peer: from, request, header }, prefix, None);
            }
            (operation, Some(partitions)) => {
                let partition =
                    operation.group().map(|group| PartitionIndex(partition_of(group, partitions)));
                self.send_to_coordinator(now, sender, partition, operation, effects);
            }
            // The offsets topic is new, and this node does not know it yet.
            (operation, None) => self.respond_to_sender(sender, operation.refuse(GroupError::NotCoordinator)),
        }
    }

    /// Handles the response of another node.
    pub(crate) fn handle_group_response_frame(&mut self, frame: &PeerFrame<'_>) {
        let Ok(PeerGroupResponse { request }) = frame::decode(frame.body) else { return };
        self.handle_relayed(request, Relayed::Group(frame.keep(frame.payload)));
    }

    /// Handles another node's response to a request of this shard.
    pub(crate) fn complete_forwarded_group_request(&mut self, request: u64, response: Bytes) {
        let is_group = |request: &RemoteRequest| matches!(request, RemoteRequest::Group(_));
        let requested =
            self.state.cluster.as_mut().and_then(|cluster| cluster.remote.respond(request, is_group));
        let Some(RemoteRequest::Group(waiting)) = requested else { return };
        if matches!(frame::split(&response, u32::MAX), Ok(Some(_))) {
            self.handle_remote_group_frame(waiting.request, waiting.position, response);
        } else {
            self.handle_group_no_response(waiting);
        }
    }

    /// Handles a missing or invalid response of another node: the client is told to look for another coordinator.
    pub(crate) fn handle_group_no_response(&mut self, waiting: ForwardedGroupRequest) {
        let ForwardedGroupRequest { request, position, fallback_response: fallback } = waiting;
        self.handle_group_response(request, position, fallback);
    }
}

impl ShardState {
    /// Returns the shards of other nodes that coordinate groups.
    fn other_coordinators(&self) -> Result<SortedSet<Peer>, GroupError> {
        let partitions =
            self.catalog.by_name(OFFSETS_TOPIC).into_iter().flat_map(|topic| topic.partition_ids());
        let leaders = partitions.map(|id| self.remote_leader(id).map_err(|_| GroupError::NotCoordinator));
        leaders.filter_map(Result::transpose).collect()
    }

    /// Sends a client's response frame back to the node that forwarded its request.
    pub(super) fn respond_to_node(&mut self, peer: Peer, request: u64, frame: Bytes) {
        let Some(links) = &mut self.links else { return };
        let body = PeerGroupResponse { request };
        if links.send(peer, encode(Kind::PeerGroupResponse, &body, [frame])).is_err() {
            // If the link is lost, the other node has abandoned the request. If it is full, the client retries.
            let _ = links.send(peer, encode(Kind::PeerGroupResponse, &body, []));
        }
    }
}
