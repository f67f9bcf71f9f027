//! Handles groups that another node coordinates: the client's request is forwarded verbatim, and the response is relayed unchanged.

use core::time::Duration;

use bytes::Bytes;
use ringmain_access::internal_topics::OFFSETS_TOPIC;
use ringmain_coordinators::groups::{GroupError, GroupReply, ListGroups, Request, native, partition_of};
use ringmain_peer::{Kind, Peer, PeerFrame, encode};
use ringmain_shard::effect::Effects;
use ringmain_shard::time::Now;
use ringmain_wire::collections::SortedSet;
use ringmain_wire::ids::PartitionIndex;
use ringmain_wire::native::frame::{self, Api, NativeHeader};
use ringmain_wire::peer::{PeerGroupRequest, PeerGroupResponse};

use super::RequestSender;
use super::dispatch::{GroupGather, OriginalRequest};
use super::list::Recipient;
use crate::cluster::relay::Relayed;
use crate::cluster::routing::{Awaiting, Routable};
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

/// A client's request, which another node gets verbatim.
pub(super) struct ForwardedBody {
    original: OriginalRequest,
    waits_for_members: bool,
}

impl Routable for ForwardedBody {
    /// The complete frame for the client.
    type Reply = Bytes;

    const IS_RELAYED: bool = true;

    fn response_timeout(&self) -> Duration {
        if self.waits_for_members { REMOTE_REBALANCE_TIMEOUT } else { RESPONSE_TIMEOUT }
    }

    fn encode(self, request: u64) -> Vec<Bytes> {
        let OriginalRequest { header: NativeHeader { api, correlation }, body } = self.original;
        encode(Kind::PeerGroupRequest, &PeerGroupRequest { request, api, correlation }, [body])
    }

    fn encode_reply(request: u64, frame: Option<Bytes>) -> Vec<Bytes> {
        encode(Kind::PeerGroupResponse, &PeerGroupResponse { request }, frame)
    }
}

impl ShardHost {
    /// Returns whether a request that may be forwarded must be refused instead. Its client may have continued through another node
    /// meanwhile, and it would roll the group back. If the client has not, it retries.
    pub(super) fn may_rewind_group(&self, now: Now, request: &Request) -> bool {
        let changes_offsets = matches!(
            request,
            Request::Commit(_)
                | Request::CommitInTransaction(..)
                | Request::DeleteOffsets(_)
                | Request::Delete(_)
        );
        changes_offsets
            && self.state.cluster.as_ref().is_some_and(|cluster| cluster.replicas.may_be_delayed(now.mono))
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
            self.forward_group_request(now, (number, position), peer, original.clone(), &request);
        }
    }

    /// Sends a request to the coordinators of another node.
    pub(super) fn forward_group_request(
        &mut self,
        now: Now,
        (number, position): (RequestNumber, u32),
        peer: Peer,
        original: OriginalRequest,
        request: &Request,
    ) {
        let body = ForwardedBody {
            original,
            waits_for_members: matches!(request, Request::Join(_) | Request::Sync(_)),
        };
        let fallback_response = request.refuse(GroupError::NotCoordinator);
        let waiting = ForwardedGroupRequest { request: number, position, fallback_response };
        self.forward_to_leader(now.mono, peer, body, Awaiting::Group(waiting));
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
            self.state.respond_to_node::<ForwardedBody>(from, request, Bytes::new());
            return;
        };
        let header = NativeHeader { api, correlation };
        let sender = RequestSender::Node { peer: from, request, header };
        let partitions = self.state.catalog.by_name(OFFSETS_TOPIC).map(|topic| topic.partitions);
        match (operation, partitions) {
            (Request::List(list), _) => {
                self.begin_list(now, Recipient::Node { peer: from, request, header }, list, None);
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
        let Some(Awaiting::Group(waiting)) =
            self.take_awaiting(request, |it| matches!(it, Awaiting::Group(_)))
        else {
            return;
        };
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
}
