//! Groups that another node coordinates: it is asked in the words of the client, whose answer comes back as it is.

use core::time::Duration;
use std::collections::BTreeSet;

use bytes::Bytes;
use ringmain_access::internal_topics::OFFSETS_TOPIC;
use ringmain_coordinators::groups::{Answer, GroupError, ListGroups, Request, partition_of};
use ringmain_shard::effect::Effects;
use ringmain_shard::time::Now;
use ringmain_wire::ids::{PartitionId, PartitionIndex};
use ringmain_wire::native::frame::{self, Api};
use ringmain_wire::peer::{AskGroup, GroupAnswered};

use super::Asker;
use super::ask::{GroupGather, Original};
use super::list::Reader;
use crate::cluster::relay::Relayed;
use crate::cluster::remote::RemoteRequest;
use crate::host::ShardHost;
use crate::host::components::ShardState;
use crate::host::mail::{Mail, RequestNumber};
use crate::host::requests::Waiting;
use crate::native;
use crate::peer::{Kind, Peer, PeerFrame, encode};

/// How long another node may take to answer what waits for no member.
const ANSWERED_WITHIN: Duration = Duration::from_secs(10);
/// The same where members wait for each other. Who is told to look elsewhere joins again, and waits on.
const MEMBERS_COME_WITHIN: Duration = Duration::from_secs(5 * 60);

/// Who waits for the answer of coordinators on another node.
#[derive(Debug)]
pub(crate) struct WaitingForGroup {
    /// The request, and the place in it.
    request: RequestNumber,
    place: u32,
    /// What the client hears if no answer comes.
    otherwise: Answer,
}

impl ShardHost {
    /// Asks another node if that coordinates the group in this partition. Whether its answer comes from there, or is that there is none.
    pub(super) fn ask_other_node(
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
        let reads_late =
            self.state.cluster.as_ref().is_some_and(|cluster| cluster.replicas.reads_late(now.mono));
        if changes_offsets && reads_late {
            // Its client may have gone on through another node meanwhile, and this would take the group back. If not, it asks again.
            self.handle_group_answer(number, 0, request.refuse(GroupError::NotCoordinator));
            return true;
        }
        match self.state.led_elsewhere(partition) {
            Ok(Some(peer)) => self.ask_there(now, (number, 0), peer, &original, request),
            // A coordinator of this node says that it is none.
            _ => false,
        }
    }

    /// Asks all other nodes for the groups that they coordinate.
    pub(super) fn ask_others_for_list(&mut self, now: Now, number: RequestNumber, original: &Original) {
        let peers = self.state.other_coordinators();
        let Some(Waiting::Groups(GroupGather::List(list))) = self.requests.get_mut(number) else { return };
        let peers: Vec<(u32, Peer)> = match peers {
            Ok(peers) => peers.into_iter().map(|peer| (list.expect_other(), peer)).collect(),
            Err(error) => return list.fail(error),
        };
        for (place, peer) in peers {
            let request = Request::List(ListGroups::default());
            if !self.ask_there(now, (number, place), peer, original, &request) {
                self.handle_group_answer(number, place, request.refuse(GroupError::NotCoordinator));
            }
        }
    }

    fn ask_there(
        &mut self,
        now: Now,
        (number, place): (RequestNumber, u32),
        peer: Peer,
        original: &Original,
        request: &Request,
    ) -> bool {
        let Some(question) = self.state.cluster.as_mut().map(|cluster| cluster.remote.next_number()) else {
            return false;
        };
        let Original { form, body } = original;
        let ask = AskGroup { request: question, api: form.api(), correlation: form.correlation() };
        let waits_for_members = matches!(request, Request::Join(_) | Request::Sync(_));
        let due = now.mono + if waits_for_members { MEMBERS_COME_WITHIN } else { ANSWERED_WITHIN };
        let is_sent =
            self.send_to_any(peer, Some((question, due)), encode(Kind::AskGroup, &ask, [body.clone()]));
        let Some(cluster) = self.state.cluster.as_mut().filter(|_| is_sent) else { return false };
        let otherwise = request.refuse(GroupError::NotCoordinator);
        let waiting = WaitingForGroup { request: number, place, otherwise };
        cluster.remote.insert(question, peer, due, RemoteRequest::Group(waiting));
        true
    }

    /// Another node's client asks about a group of this node.
    pub(crate) fn handle_group_asked(
        &mut self,
        now: Now,
        from: Peer,
        frame: &PeerFrame<'_>,
        effects: &mut Effects<Mail>,
    ) {
        let Ok(AskGroup { request, api, correlation }) = frame::decode(frame.body) else { return };
        let ask = Api::from_number(api).and_then(|api| native::group_question(api, frame.payload).ok()?);
        let Some(ask) = ask else {
            // In words of a later version.
            return self.state.answer_other_node(from, request, Bytes::new());
        };
        let form = native::Form::new(api, correlation);
        let asker = Asker::Node { peer: from, request, form };
        let partitions = self.state.catalog.by_name(OFFSETS_TOPIC).map(|topic| topic.partitions);
        match (ask, partitions) {
            (Request::List(ListGroups { prefix, .. }), _) => {
                self.begin_list(now, Reader::Node { peer: from, request, form }, prefix, None);
            }
            (ask, Some(partitions)) => {
                let partition = ask.group().map(|group| PartitionIndex(partition_of(group, partitions)));
                self.ask_coordinator(now, asker, partition, ask, effects);
            }
            // The topic is new, and this node has not heard of it.
            (ask, None) => self.answer_asker(asker, ask.refuse(GroupError::NotCoordinator)),
        }
    }

    /// Another node has answered.
    pub(crate) fn handle_group_answered(&mut self, frame: &PeerFrame<'_>) {
        let Ok(GroupAnswered { request }) = frame::decode(frame.body) else { return };
        self.handle_relayed(request, Relayed::Group(frame.keep(frame.payload)));
    }

    /// The same of a request of this shard.
    pub(crate) fn handle_group_told(&mut self, request: u64, answer: Bytes) {
        let is_group = |request: &RemoteRequest| matches!(request, RemoteRequest::Group(_));
        let asked = self.state.cluster.as_mut().and_then(|cluster| cluster.remote.answer(request, is_group));
        let Some(RemoteRequest::Group(waiting)) = asked else { return };
        if matches!(frame::split(&answer, u32::MAX), Ok(Some(_))) {
            self.handle_answer_from_elsewhere(waiting.request, waiting.place, answer);
        } else {
            self.handle_group_unanswered(waiting);
        }
    }

    /// Another node says nothing, or nothing that fits: the client looks for another coordinator.
    pub(crate) fn handle_group_unanswered(&mut self, waiting: WaitingForGroup) {
        let WaitingForGroup { request, place, otherwise } = waiting;
        self.handle_group_answer(request, place, otherwise);
    }
}

impl ShardState {
    /// The shards of other nodes that coordinate groups.
    fn other_coordinators(&self) -> Result<BTreeSet<Peer>, GroupError> {
        let partitions =
            self.catalog.by_name(OFFSETS_TOPIC).into_iter().flat_map(|topic| topic.partition_ids());
        let leaders = partitions.map(|id| self.led_elsewhere(id).map_err(|_| GroupError::NotCoordinator));
        leaders.filter_map(Result::transpose).collect()
    }

    /// Sends the frame for a client back to the node that it has asked.
    pub(super) fn answer_other_node(&mut self, peer: Peer, request: u64, frame: Bytes) {
        let Some(links) = &mut self.links else { return };
        let body = GroupAnswered { request };
        if links.send(peer, encode(Kind::GroupAnswered, &body, [frame])).is_err() {
            // Where the way back is lost, the other node has given the question up; where it is full, its client asks again.
            let _ = links.send(peer, encode(Kind::GroupAnswered, &body, []));
        }
    }
}
