//! Forwards requests to the node that leads their partition, or to the controller, so that a client may use any node.
//!
//! A forwarded request waits, as it would for the local log, among the [requests to other nodes](super::remote). If the link to that node
//! is lost, the outcome is unknown and the client is told to retry.

use core::time::Duration;
use std::collections::VecDeque;

use bytes::Bytes;
use ringmain_access::permissions::AlterAcls;
use ringmain_access::quotas::AlterQuota;
use ringmain_access::users::AlterUser;
use ringmain_metadata::catalog::Record;
use ringmain_metadata::controller::codec::{self, DecideTyped, Forwarded};
use ringmain_metadata::controller::{Command, Decided, Decision, Origin, Refusal, outcome_unknown};
use ringmain_peer::{Kind, Peer, PeerFrame, Unsent, encode};
use ringmain_shard::effect::Effects;
use ringmain_shard::partition::Isolation;
use ringmain_shard::reason::Reason;
use ringmain_shard::store::{Appended, Ticket};
use ringmain_shard::time::{Mono, Now};
use ringmain_wire::ids::{Offset, PartitionId, TimestampMs};
use ringmain_wire::native::frame;
use ringmain_wire::peer::{
    Decide, DecideAcls, DecideLayout, DecideQuota, DecideUser, DecidedOn, FindOn, FoundOn, Outcome,
    ProduceOn, ProducedOn, Sought,
};

use super::lease::first_shard;
use super::metadata::Decided as DecidedThere;
use super::reasons;
use super::remote::RemoteRequest;
use super::remote_reads::map_remote_error;
use crate::data::list_offsets::Listed;
use crate::data::{Acks, OffsetFound, OffsetLookup, PartError, Position};
use crate::host::ShardHost;
use crate::host::components::ShardState;
use crate::host::lifecycle::Lifecycle;
use crate::host::mail::{Mail, RequestNumber};
use crate::host::requests::{RequestSender, Waiting};

/// How long another node may take to respond: longer than a partition needs to elect a new leader. Requests to a node that receives nothing
/// are abandoned sooner, see `echoes`.
const FORWARDING_TIMEOUT: Duration = Duration::from_secs(10);
/// How long there may be no controller before commands are refused: longer than an election takes. Other nodes may be in contact with one.
pub(super) const CONTROLLER_WAIT_MAX: Duration = Duration::from_secs(2);
/// The timeouts are shortened by this much during shutdown, which should take at most 10 s.
const SHUTDOWN_TIMEOUT_REDUCTION: Duration = Duration::from_secs(6);
/// Maximum number of batches that one shard has in flight to other nodes.
const PRODUCES_MAX: usize = 16_384;

/// Commands that wait for a controller to be known.
#[derive(Debug, Default)]
pub(crate) struct QueuedCommands {
    pub(super) waiting: VecDeque<(Mono, Origin, Command)>,
    /// Since when no controller has been known.
    leaderless_since: Option<Mono>,
}

impl QueuedCommands {
    pub(super) fn deadline(&self) -> Option<Mono> {
        self.waiting.front().map(|&(due, ..)| due)
    }

    /// Records whether a controller is known.
    pub(super) fn note_controller(&mut self, now: Mono, is_heard: bool) {
        self.leaderless_since = if is_heard { None } else { self.leaderless_since.or(Some(now)) };
    }
}

impl ShardHost {
    /// Handles a batch that another node has forwarded from its client.
    pub(super) fn handle_forwarded_produce(
        &mut self,
        now: Now,
        from: Peer,
        frame: &PeerFrame<'_>,
        effects: &mut Effects<Mail>,
    ) {
        let Ok(ProduceOn { request, partition, leader_only }) = frame::decode(frame.body) else { return };
        let acks = if leader_only { Acks::Leader } else { Acks::All };
        self.handle_forwarded_by_peer(now, (from, request), partition, acks, frame.payload, effects);
    }

    /// Handles the response to a forwarded batch.
    pub(super) fn handle_forwarded_produce_response(
        &mut self,
        now: Mono,
        frame: &PeerFrame<'_>,
        effects: &mut Effects<Mail>,
    ) {
        let Ok(response) = frame::decode::<ProducedOn>(frame.body) else { return };
        let is_produce = |request: &RemoteRequest| matches!(request, RemoteRequest::Produce(..));
        let found = self
            .state
            .cluster
            .as_mut()
            .and_then(|cluster| cluster.remote.respond(response.request, is_produce));
        let Some(RemoteRequest::Produce(ticket, _)) = found else { return };
        let ProducedOn {
            error, message, lacks_replicas, base_offset, log_start, duplicate, append_time, ..
        } = response;
        self.note_append_time(ticket, append_time);
        let result = match reasons::reason_of(error) {
            None => Ok(Appended { base_offset, log_start, duplicate }),
            Some(reason) if lacks_replicas => {
                Err(PartError { message, ..reasons::too_few_replicas_reason(reason).into() })
            }
            Some(reason) => Err(PartError { message, ..map_remote_error(reason).into() }),
        };
        self.complete(now, ticket, result, effects);
    }

    /// Handles an offset lookup forwarded by another node.
    pub(super) fn handle_forwarded_lookup(
        &mut self,
        from: Peer,
        frame: &PeerFrame<'_>,
        effects: &mut Effects<Mail>,
    ) {
        let Ok(FindOn { request, partition, leader_epoch, sought }) = frame::decode(frame.body) else {
            return;
        };
        // The lookup is for a native client: Kafka clients connect to the leader themselves.
        let wanted = OffsetLookup {
            partition,
            leader_epoch,
            position: position_of(sought),
            isolation: Isolation::Committed,
        };
        self.list_local_offsets(RequestSender::Peer(from, request), vec![(0, wanted)], effects);
    }

    /// Handles the response to a forwarded offset lookup.
    pub(super) fn handle_forwarded_lookup_response(
        &mut self,
        frame: &PeerFrame<'_>,
        effects: &mut Effects<Mail>,
    ) {
        let Ok(FoundOn { request, error, offset, timestamp, leader_epoch }) = frame::decode(frame.body)
        else {
            return;
        };
        let is_find = |request: &RemoteRequest| matches!(request, RemoteRequest::Find(..));
        let found = self.state.cluster.as_mut().and_then(|cluster| cluster.remote.respond(request, is_find));
        let Some(RemoteRequest::Find(sub_request, index)) = found else { return };
        let listed = match reasons::reason_of(error) {
            None => Ok(OffsetFound { offset, timestamp, leader_epoch }),
            Some(reason) => Err(map_remote_error(reason)),
        };
        self.handle_lookup_result(sub_request, index, listed, effects);
    }

    /// Forwards the queued commands to the controller if one is known, and fails those that have waited too long.
    pub(super) fn poll_forwarded(&mut self, now: Mono, effects: &mut Effects<Mail>) {
        // Another shard may still wait for a decision when this one has nothing left to do.
        let latest = match &self.life {
            Lifecycle::Draining(None) => Mono(u64::MAX),
            life if life.is_serving() => now,
            _ => now + SHUTDOWN_TIMEOUT_REDUCTION,
        };
        if self.state.cluster.as_ref().is_none_or(|cluster| cluster.has_nothing_due(now, latest)) {
            return;
        }
        let is_controller = self.state.is_controller();
        let Some(cluster) = &mut self.state.cluster else { return };
        let waiting = core::mem::take(&mut cluster.forwarded.waiting);
        let decided: Vec<_> = cluster.decided.extract_if(.., |decided| decided.due <= latest).collect();
        for decided in decided {
            self.send_decision(decided.origin, Err(no_decision_error(false)), effects);
        }
        self.abandon_expired_requests(now, latest, effects);
        self.state.evict_expired_remote_reads(now);
        for (due, origin, command) in waiting {
            if is_controller {
                self.state.handle_command(origin, command);
            } else if let Some(peer) = self.state.route_to_controller(&command) {
                self.forward_command(peer, origin, command, effects);
            } else if due <= latest {
                let refusal = no_controller();
                let message = self.state.out_of_service_reason().unwrap_or(refusal.message);
                self.send_decision(origin, Err(Refusal { message, ..refusal }), effects);
            } else if let Some(cluster) = &mut self.state.cluster {
                cluster.forwarded.waiting.push_back((due, origin, command));
            }
        }
    }

    fn forward_command(&mut self, to: Peer, origin: Origin, command: Command, effects: &mut Effects<Mail>) {
        let (Some(cluster), Some(links)) = (&mut self.state.cluster, &mut self.state.links) else { return };
        let request = cluster.remote.next_number();
        let due = cluster.now + FORWARDING_TIMEOUT;
        let sent = RemoteRequest::Decide { origin, is_repeatable: command.is_repeatable() };
        let command = match codec::encode(command, links.version(to.node)) {
            Ok(command) => command,
            Err(refusal) => return self.send_decision(origin, Err(refusal), effects),
        };
        if links.send(to, frame_of(request, command)).is_ok() {
            cluster.remote.insert(request, to, due, sent);
        } else {
            self.send_decision(origin, Err(no_controller()), effects);
        }
    }

    /// Handles a command that another node has forwarded to this node's controller.
    pub(super) fn handle_decide(&mut self, from: Peer, frame: &PeerFrame<'_>) {
        let Ok((request, command)) = decode_command(frame) else { return };
        let refusal = match command {
            Ok(command) if self.state.is_controller() || is_relayed(&command) => {
                let number = self.requests.insert(Waiting::PeerDecision { peer: from, request });
                return self
                    .state
                    .handle_command(Origin { shard: self.state.identity.shard, request: number }, command);
            }
            Ok(_) => no_controller(),
            Err(message) => Refusal { reason: Reason::InvalidRequest, message },
        };
        self.state.send_decision_to_peer(from, request, Err(refusal));
    }

    /// Handles the decision of another node's controller.
    pub(super) fn handle_remote_decision(&mut self, frame: &PeerFrame<'_>, effects: &mut Effects<Mail>) {
        let Ok(DecidedOn { request, metadata, outcome }) = frame::decode(frame.body) else { return };
        let Some(cluster) = &mut self.state.cluster else { return };
        let is_decide = |request: &RemoteRequest| matches!(request, RemoteRequest::Decide { .. });
        if let Some(RemoteRequest::Decide { origin, .. }) = cluster.remote.respond(request, is_decide) {
            let due = cluster.now + FORWARDING_TIMEOUT;
            cluster.decided.push(DecidedThere { origin, decision: decision_of(outcome), metadata, due });
        }
        self.deliver_remote_decisions(effects);
    }
}

impl ShardState {
    /// Returns the remote shard that leads a partition, or `None` if this node does. Returns an error if no leader is known.
    pub(crate) fn remote_leader(&self, id: PartitionId) -> Result<Option<Peer>, Reason> {
        if self.awaits_founder() {
            return Err(Reason::NotLeader);
        }
        match self.leader(id).0 {
            Some(node) if node != self.identity.node => {
                self.counterpart(node, id).map(Some).ok_or(Reason::NotLeader)
            }
            Some(_) if self.growth.reused_offsets.is_unrecorded(id, &self.catalog) => Err(Reason::NotLeader),
            Some(_)
                if !ringmain_tier::shard::is_closed(
                    self.services.as_deref().map(crate::services::Services::tier_port),
                    &self.catalog,
                    &self.store,
                    id,
                ) =>
            {
                Ok(None)
            }
            _ => Err(Reason::NotLeader),
        }
    }

    /// Forwards a batch; `ticket` completes as if this shard's log had accepted it. Returns the bytes of earlier batches that `peer` has
    /// not acknowledged yet.
    pub(crate) fn forward_batch(
        &mut self,
        peer: Peer,
        partition: PartitionId,
        acks: Acks,
        batch: &[u8],
        ticket: Ticket,
    ) -> Result<u64, Reason> {
        let (Some(cluster), Some(links)) = (&mut self.cluster, &mut self.links) else {
            return Err(Reason::NotLeader);
        };
        if cluster.remote.produces() >= PRODUCES_MAX {
            return Err(Reason::OverBudget);
        }
        let request = cluster.remote.next_number();
        let body = ProduceOn { request, partition, leader_only: acks != Acks::All };
        let sent = links.send(peer, encode(Kind::Produce, &body, [Bytes::copy_from_slice(batch)]));
        sent.map_err(|unsent| match unsent {
            Unsent::Down => Reason::NotLeader,
            Unsent::Full => Reason::OverBudget,
        })?;
        let due = cluster.now + FORWARDING_TIMEOUT;
        let pending = cluster.remote.unacknowledged_forwarded_bytes(peer);
        cluster.remote.insert(request, peer, due, RemoteRequest::Produce(ticket, batch.len()));
        Ok(pending)
    }

    /// Responds to a batch that another node has forwarded.
    pub(crate) fn respond_to_forwarded_produce(
        &mut self,
        to: Peer,
        request: u64,
        append_time: Option<TimestampMs>,
        result: Result<Appended, PartError>,
    ) {
        let append_time = append_time.unwrap_or(TimestampMs(-1));
        let body = match result {
            Ok(Appended { base_offset, log_start, duplicate }) => ProducedOn {
                request,
                base_offset,
                log_start,
                duplicate,
                append_time,
                ..ProducedOn::default()
            },
            Err(PartError { reason, message, .. }) => ProducedOn {
                request,
                error: reasons::number_of(reason),
                message,
                lacks_replicas: reasons::lacks_replicas(reason),
                ..ProducedOn::default()
            },
        };
        if let Some(links) = &mut self.links {
            // If the link is down, the other node has abandoned the request.
            let _ = links.send(to, encode(Kind::Produced, &body, []));
        }
    }

    /// Forwards one part of an offset lookup to another node.
    pub(crate) fn forward_offset_lookup(
        &mut self,
        peer: Peer,
        wanted: OffsetLookup,
        sub_request: RequestNumber,
        index: usize,
    ) -> Result<(), Reason> {
        let (Some(cluster), Some(links)) = (&mut self.cluster, &mut self.links) else {
            return Err(Reason::NotLeader);
        };
        let request = cluster.remote.next_number();
        let OffsetLookup { partition, leader_epoch, position, .. } = wanted;
        let body = FindOn { request, partition, leader_epoch, sought: lookup_target_of(position) };
        let sent = links.send(peer, encode(Kind::Find, &body, []));
        sent.map_err(|_| Reason::NotLeader)?;
        let due = cluster.now + FORWARDING_TIMEOUT;
        cluster.remote.insert(request, peer, due, RemoteRequest::Find(sub_request, index));
        Ok(())
    }

    /// Responds to another node's offset lookup.
    pub(crate) fn respond_to_forwarded_lookup(&mut self, to: Peer, request: u64, listed: Listed) {
        let body = match listed {
            Ok(OffsetFound { offset, timestamp, leader_epoch }) => {
                FoundOn { request, error: 0, offset, timestamp, leader_epoch }
            }
            Err(reason) => FoundOn { request, error: reasons::number_of(reason), ..FoundOn::default() },
        };
        if let Some(links) = &mut self.links {
            // If the link is down, the other node has abandoned the request.
            let _ = links.send(to, encode(Kind::Found, &body, []));
        }
    }

    /// On shard 0: queues a command for a controller on another node, or one yet to be elected. Returns the command if this node is the
    /// controller.
    pub(crate) fn queue_for_remote_controller(
        &mut self,
        origin: Origin,
        command: Command,
    ) -> Option<Command> {
        if self.is_controller() {
            return Some(command);
        }
        let Some(cluster) = &mut self.cluster else { return Some(command) };
        let since = cluster.forwarded.leaderless_since.unwrap_or(cluster.now);
        cluster.forwarded.waiting.push_back((since + CONTROLLER_WAIT_MAX, origin, command));
        None
    }

    /// Whether this node is the controller. It is not until it knows the cluster's members.
    pub(crate) fn is_controller(&self) -> bool {
        let leads = self.cluster.as_ref().is_none_or(|cluster| cluster.replicas.leads(PartitionId::METADATA));
        leads && (self.cluster.is_none() || self.catalog.cluster().is_some() && self.catalog.loader.is_none())
    }

    /// Returns the controller if it is another node and reachable, or else a node that relays the command.
    fn route_to_controller(&self, command: &Command) -> Option<Peer> {
        let (cluster, links) = self.cluster.as_ref().zip(self.links.as_ref())?;
        let relay =
            || cluster.lease.relay().filter(|&it| is_relayed(command) && cluster.replicas.is_heard(it));
        let peer = first_shard(cluster.leaders.of(PartitionId::METADATA).or_else(relay)?);
        (peer.node != self.identity.node && links.room(peer) > 0).then_some(peer)
    }

    /// Sends the controller's decision to the node that forwarded the command.
    pub(crate) fn send_decision_to_peer(&mut self, to: Peer, request: u64, decision: Decision) {
        let needs_metadata =
            !matches!(decision, Ok(Decided::ProducerIds(_)) | Err(Refusal { reason: Reason::NotLeader, .. }));
        let metadata = self.cluster.as_ref().filter(|_| needs_metadata).map_or(Offset::ZERO, |it| it.applied);
        let body = DecidedOn { request, metadata, outcome: outcome_of(decision) };
        if let Some(links) = &mut self.links {
            // If the link is down, the other node has abandoned the request.
            let _ = links.send(to, encode(Kind::Decided, &body, []));
        }
    }
}

/// Whether other nodes relay a command. The results of all others are in the metadata log, which only the controller replicates.
const fn is_relayed(command: &Command) -> bool {
    matches!(command, Command::ProducerIds { .. })
}

/// Returns the error for a command that got no response from a controller. It is retriable if the command is safe to repeat.
pub(super) fn no_decision_error(is_repeatable: bool) -> Refusal {
    if is_repeatable { no_controller() } else { outcome_unknown() }
}

/// Returns the retriable error for a command that changed nothing or is idempotent.
fn no_controller() -> Refusal {
    let message =
        "this node does not reach the controller of its cluster; see `cluster health`, and try again";
    Refusal { reason: Reason::NotLeader, message: message.to_owned() }
}

/// Converts a position for a remote lookup. Positions in the tier are looked up by Kafka clients only, which ask the leader.
fn lookup_target_of(position: Position) -> Sought {
    match position {
        Position::End | Position::LastUploaded | Position::PendingUpload => Sought::End,
        Position::KnownEnd => Sought::KnownEnd,
        Position::Start | Position::LocalStart => Sought::Start,
        Position::Time(time) => Sought::Time(time),
        Position::LatestTime => Sought::LatestTime,
        Position::EpochEnd(epoch) => Sought::EpochEnd(epoch),
    }
}

fn position_of(sought: Sought) -> Position {
    match sought {
        Sought::End => Position::End,
        Sought::KnownEnd => Position::KnownEnd,
        Sought::Start => Position::Start,
        Sought::Time(time) => Position::Time(time),
        Sought::LatestTime => Position::LatestTime,
        Sought::EpochEnd(epoch) => Position::EpochEnd(epoch),
    }
}

/// Encodes a command for the controller of another node.
fn frame_of(request: u64, command: Forwarded) -> Vec<Bytes> {
    match command {
        Forwarded::Topics(operation) => encode(Kind::Decide, &Decide { request, operation }, []),
        Forwarded::Typed(command) => encode(Kind::DecideTyped, &DecideTyped { request, command }, []),
        Forwarded::User(alter) => {
            let chance = alter.chance.clone();
            encode(Kind::DecideUser, &DecideUser { request, user: alter.request(), chance }, [])
        }
        Forwarded::Acls(alter) => {
            encode(Kind::DecideAcls, &DecideAcls { request, acls: alter.request() }, [])
        }
        Forwarded::Quota(alter) => {
            encode(Kind::DecideQuota, &DecideQuota { request, quota: alter.request() }, [])
        }
        Forwarded::Layout(change) => {
            encode(Kind::DecideLayout, &DecideLayout { request }, [Record::Layout(change).encode().into()])
        }
    }
}

fn outcome_of(decision: Decision) -> Outcome {
    match decision {
        Ok(Decided::Topic(id)) => Outcome::Topic(id),
        Ok(Decided::Deleted(id)) => Outcome::Deleted(id),
        Ok(Decided::ProducerIds(ids)) => Outcome::ProducerIds(ids.start, ids.end),
        Ok(Decided::Valid) => Outcome::Valid,
        Err(Refusal { reason, message }) => Outcome::Refused { code: reasons::number_of(reason), message },
    }
}

fn decision_of(outcome: Outcome) -> Decision {
    Ok(match outcome {
        Outcome::Topic(id) => Decided::Topic(id),
        Outcome::Deleted(id) => Decided::Deleted(id),
        Outcome::ProducerIds(start, end) => Decided::ProducerIds(start..end),
        Outcome::Valid => Decided::Valid,
        Outcome::Refused { code, message } => {
            let reason = reasons::reason_of(code).unwrap_or(Reason::Internal);
            return Err(Refusal { reason, message });
        }
    })
}

/// Returns the number of a forwarded request, and its command or why that is invalid.
fn decode_command(frame: &PeerFrame<'_>) -> Result<(u64, Result<Command, String>), frame::FrameError> {
    Ok(match frame.kind {
        Kind::DecideUser => {
            let DecideUser { request, user, chance } = frame::decode(frame.body)?;
            (request, AlterUser::parse(user).map(|alter| Command::AlterUser(AlterUser { chance, ..alter })))
        }
        Kind::DecideAcls => {
            let DecideAcls { request, acls } = frame::decode(frame.body)?;
            (request, AlterAcls::parse(acls).map(Command::AlterAcls))
        }
        Kind::DecideQuota => {
            let DecideQuota { request, quota } = frame::decode(frame.body)?;
            (request, AlterQuota::parse(&quota).map(Command::AlterQuota))
        }
        Kind::DecideTyped => {
            let DecideTyped { request, command } = frame::decode(frame.body)?;
            (request, command.into_command())
        }
        Kind::DecideLayout => {
            let DecideLayout { request } = frame::decode(frame.body)?;
            let command =
                match Record::decode(frame.payload) {
                    Ok(Record::Layout(change)) => Ok(Command::Layout(change)),
                    _ => Err("the controller does not understand that; run the same release on all nodes"
                        .to_owned()),
                };
            (request, command)
        }
        _ => {
            let Decide { request, operation } = frame::decode(frame.body)?;
            (request, Ok(codec::decode(operation)))
        }
    })
}
