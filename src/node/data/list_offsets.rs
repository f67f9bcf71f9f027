//! Serves ListOffsets: looks up the start and end of partitions, and the first record at or after a timestamp.

use core::iter::Enumerate;
use std::collections::VecDeque;
use std::vec;

use crate::tier::{self, PendingCall};
use ringmain_access::permissions::Operation;
use ringmain_coordinators::groups::Allowance;
use ringmain_scheduling::timers::Task;
use ringmain_shard::effect::{Effect, Effects};
use ringmain_shard::partition::{Isolation, Partition};
use ringmain_shard::reason::Reason;
use ringmain_shard::store::{Found, TimestampQuery};
use ringmain_shard::time::Mono;
use ringmain_tier::port::Call;
use ringmain_wire::collections::SortedMap;
use ringmain_wire::ids::{LeaderEpoch, Offset, PartitionId, ShardId, TimestampMs};

use super::{OffsetFound, OffsetLookup, PartError, Position};
use crate::data::permissions::refuse_records;
use crate::host::ShardHost;
use crate::host::components::ShardState;
use crate::host::mail::{Mail, RequestNumber};
use crate::host::peers::RequestKind;
use crate::host::protocol::Flow;
use crate::host::reply::{Reply, Response, ResponseContext};
use crate::host::requester::Requester;
use crate::host::requests::{RequestSender, Waiting, ticket};

/// Memory limit for decompressing one batch during a search by timestamp.
const DECOMPRESSED_BYTES_MAX: usize = 64 * 1024 * 1024;
/// The cost in steps of a search by timestamp; looking up the start or end costs one.
const TIME_SEARCH_STEPS: usize = 250;

/// The result of an offset lookup in one partition.
pub type Listed = Result<OffsetFound, Reason>;

/// An offset lookup for a client of this shard.
#[derive(Debug)]
pub(crate) struct ListOffsetsGather {
    reply: Reply,
    /// Results so far.
    parts: Vec<Listed>,
    missing: usize,
}

/// The part of an offset lookup that concerns partitions of this shard.
#[derive(Debug)]
pub(crate) struct LocalListOffsets {
    /// The shard that gathers the results.
    pub(crate) requester: RequestSender,
    /// Results so far, each with its index in the request.
    parts: Vec<(u32, Listed)>,
    missing: usize,
}

/// A sub-request with partitions that have yet to be looked up.
#[derive(Debug)]
struct PendingLookup {
    requester: RequestSender,
    share: RequestNumber,
    /// The remaining lookups, each with its index in the sub-request.
    left: Enumerate<vec::IntoIter<OffsetLookup>>,
}

/// The sub-requests that did not fit into their iteration's budget, in order.
#[derive(Debug, Default)]
pub(crate) struct PendingOffsetLookups(VecDeque<PendingLookup>);

impl PendingOffsetLookups {
    /// Returns an immediate deadline if any lookup is pending.
    pub(crate) fn deadline(&self) -> Option<Mono> {
        (!self.0.is_empty()).then_some(Mono(0))
    }
}

/// A search by timestamp that reads segments.
#[derive(Clone, Copy, Debug)]
pub(crate) struct TimeSearch {
    /// The sub-request that it belongs to.
    share: RequestNumber,
    /// Its index in that sub-request.
    position: usize,
    partition: PartitionId,
    /// For `is_latest`, the largest local timestamp, or -1 if there is none.
    timestamp: TimestampMs,
    is_latest: bool,
    isolation: Isolation,
}

impl ShardHost {
    /// Looks up offsets in at most [`PARTS_MAX`](crate::host::requests::PARTS_MAX) partitions, on whichever shards own them.
    pub fn list_offsets(
        &mut self,
        from: &Requester,
        context: ResponseContext,
        wanted: Vec<OffsetLookup>,
        effects: &mut Effects<Mail>,
    ) -> Flow {
        let here = self.state.identity.shard;
        let mut parts: Vec<Listed> = vec![Err(Reason::TimedOut); wanted.len()];
        let api = context.native_api();
        let mut sub_requests: SortedMap<ShardId, Vec<(u32, OffsetLookup)>> = SortedMap::new();
        for (position, part) in (0_u32..).zip(wanted) {
            let refused = api.and_then(|api| {
                refuse_records(self.authorizer(), from, &api, Operation::Describe, part.partition)
            });
            match refused {
                Some(PartError { reason, .. }) => parts[position as usize] = Err(reason),
                None => {
                    sub_requests.entry(self.state.owner(part.partition)).or_default().push((position, part));
                }
            }
        }
        let missing = sub_requests.values().map(Vec::len).sum();
        let mut others = sub_requests.keys().filter(|&&shard| shard != here);
        if let Some(&full) = others.find(|&&shard| !self.peers.has_room(shard, RequestKind::Request)) {
            self.peers.stall(full, RequestKind::Request, from.connection);
            return Flow::Wait;
        }
        let Some(connection) = self.clients.connections.get_mut(&from.connection) else { return Flow::Next };
        let reply = Reply { key: connection.reserve_response(), context };
        if missing == 0 {
            reply.respond(self, Response::Offsets(parts));
            return Flow::Next;
        }
        let number = self.requests.insert(Waiting::ListOffsets(ListOffsetsGather { reply, parts, missing }));
        for (shard, parts) in sub_requests {
            if shard == here {
                self.list_local_offsets(RequestSender::Shard(here, number), parts, effects);
            } else {
                self.peers.handle_request_sent(shard, RequestKind::Request);
                effects.push(Effect::Mail { to: shard, mail: Mail::ListOffsets { request: number, parts } });
            }
        }
        Flow::Next
    }

    /// Looks up offsets in partitions of this shard, and responds to `requester` once all are known.
    pub(crate) fn list_local_offsets(
        &mut self,
        requester: RequestSender,
        wanted: Vec<(u32, OffsetLookup)>,
        effects: &mut Effects<Mail>,
    ) {
        let parts = wanted.iter().map(|&(position, _)| (position, Err(Reason::TimedOut))).collect();
        let listing = LocalListOffsets { requester, parts, missing: wanted.len() };
        let share = self.requests.insert(Waiting::LocalListOffsets(listing));
        let wanted: Vec<OffsetLookup> = wanted.into_iter().map(|(_, wanted)| wanted).collect();
        let mut lookup = PendingLookup { requester, share, left: wanted.into_iter().enumerate() };
        let mut left = self.clients.turns.left();
        if !self.continue_lookups(&mut lookup, &mut left, effects) {
            self.data.offset_lookups.0.push_back(lookup);
            self.state.timers.wake(Task::OffsetLookups);
        }
        self.clients.turns.set_budget(left);
    }

    /// Continues the pending lookups within this iteration's budget.
    pub(crate) fn poll_offset_lookups(&mut self, effects: &mut Effects<Mail>) {
        let mut left = Allowance::new(self.clients.turns.steps());
        while let Some(mut lookup) = self.data.offset_lookups.0.pop_front() {
            if !self.continue_lookups(&mut lookup, &mut left, effects) {
                self.data.offset_lookups.0.push_front(lookup);
                return;
            }
        }
    }

    /// Starts lookups while there is budget. Returns whether all lookups of the sub-request have been started.
    fn continue_lookups(
        &mut self,
        lookup: &mut PendingLookup,
        left: &mut Allowance,
        effects: &mut Effects<Mail>,
    ) -> bool {
        let PendingLookup { requester, share, left: wanted } = lookup;
        while left.is_left() {
            let Some((position, wanted)) = wanted.next() else { return true };
            // A search by timestamp may have to decompress a batch.
            left.spend(if matches!(wanted.position, Position::Time(_)) { TIME_SEARCH_STEPS } else { 1 });
            if let Some(listed) = self.list_local_offset(*requester, *share, position, wanted, effects) {
                self.handle_lookup_result(*share, position, listed, effects);
            }
        }
        wanted.len() == 0
    }

    /// Looks up the offset in one partition. Returns `None` if the result comes later.
    fn list_local_offset(
        &mut self,
        requester: RequestSender,
        share: RequestNumber,
        location: usize,
        wanted: OffsetLookup,
        effects: &mut Effects<Mail>,
    ) -> Option<Listed> {
        let OffsetLookup { partition, leader_epoch, position, isolation } = wanted;
        self.create_queued_partitions([partition]);
        if self.state.catalog.visible_topic_of(partition).is_none() {
            return Some(Err(self.state.unknown_topic_error()));
        }
        // A lagging replica could miss records with that timestamp.
        let is_of_time = matches!(position, Position::Time(_) | Position::LatestTime);
        let is_for_leader = position == Position::End || is_of_time;
        let is_of_uploads = matches!(position, Position::LastUploaded | Position::PendingUpload);
        if is_for_leader || !is_of_uploads && self.state.is_read_remotely(partition) {
            match self.state.remote_leader(partition) {
                Ok(None) => {}
                // Without a leader, the local replica's result is better than none.
                Err(_)
                    if is_of_time
                        && !self.state.is_read_remotely(partition)
                        && self
                            .state
                            .known_leader(partition)
                            .0
                            .is_none_or(|it| it == self.state.identity.node) => {}
                Ok(Some(_)) if self.state.has_replica(requester, partition) => {
                    return Some(Err(Reason::NotLeader));
                }
                Ok(Some(peer)) => {
                    return self.state.forward_offset_lookup(peer, wanted, share, location).err().map(Err);
                }
                Err(code) => return Some(Err(code)),
            }
        }
        if position == Position::LatestTime {
            self.state.store.request_newest_times(partition);
        }
        let Some(here) = self.state.store.partition(partition) else {
            return Some(Err(if self.state.may_lack_topics() {
                Reason::NotLeader
            } else {
                self.state.missing_partition_error(partition)
            }));
        };
        if ringmain_tier::shard::awaits_resume(
            self.state.services.as_deref().map(crate::services::Services::tier_port),
            &self.state.catalog,
            here,
        ) {
            return Some(Err(Reason::NotLeader));
        }
        if let Err(code) = check_epoch(here, leader_epoch) {
            return Some(Err(code));
        }
        // This replica was paused or has just learned of a newer leader, so others may have committed more. The new leader is known here
        // only at the end of this iteration.
        let leads = self.state.cluster.as_ref().is_some_and(|cluster| cluster.replicas.leads(partition));
        let has_lost_leadership = !here.is_leading() && !leads && self.state.catalog.is_replicated(partition);
        if position == Position::End && has_lost_leadership {
            return Some(Err(Reason::NotLeader));
        }
        let timestamp = match position {
            Position::End | Position::KnownEnd => {
                let (end, stored_end) = (here.end_for(isolation), here.high_watermark());
                // Encoded as `ListedOffset::stored_end` describes.
                let is_reported = isolation == Isolation::Committed && end < stored_end;
                return Some(self.state.found(
                    partition,
                    Some((end, TimestampMs(if is_reported { stored_end.get() } else { -1 }))),
                ));
            }
            // The client retries, instead of skipping records that the tier has.
            Position::Start
                if here.log_start() > Offset::ZERO
                    && ringmain_tier::shard::awaits_start(
                        self.state.tier_port(),
                        &self.state.catalog,
                        partition,
                    ) =>
            {
                return Some(Err(Reason::NotLeader));
            }
            Position::Start => {
                return Some(self.state.found(partition, Some((self.state.start_of(here), TimestampMs(-1)))));
            }
            Position::LocalStart => {
                return Some(self.state.found(partition, Some((here.log_start(), TimestampMs(-1)))));
            }
            Position::EpochEnd(epoch) => return Some(Ok(epoch_end(here, epoch))),
            Position::LastUploaded | Position::PendingUpload => {
                let end = self
                    .state
                    .tier_port()
                    .and_then(|port| port.uploaded_end(partition))
                    .unwrap_or_default()
                    .max(here.log_start());
                if position == Position::PendingUpload {
                    let catalog = &self.state.catalog;
                    let is_tiered = catalog.topic_of(partition).is_some_and(|topic| catalog.is_tiered(topic));
                    return Some(self.state.found(partition, is_tiered.then_some((end, TimestampMs(-1)))));
                }
                let has_any = self
                    .state
                    .catalog
                    .storage()
                    .starts
                    .get(&partition)
                    .is_some_and(|start| start.offset < end);
                return Some(
                    self.state.found(partition, has_any.then_some((Offset(end.get() - 1), TimestampMs(-1)))),
                );
            }
            Position::LatestTime => latest_time(here).unwrap_or(TimestampMs(-1)),
            Position::Time(time) if time.get() < 0 => return Some(Err(Reason::InvalidRequest)),
            Position::Time(time) => time,
        };
        let is_latest = position == Position::LatestTime;
        begin_time_search(
            self,
            TimeSearch { share, position: location, partition, timestamp, is_latest, isolation },
            effects,
        );
        None
    }

    /// Searches for the first record at or after a timestamp: in the segments after the one with base offset `behind`, then in memory.
    fn search_time(&mut self, search: TimeSearch, behind: Option<Offset>, effects: &mut Effects<Mail>) {
        let TimeSearch { share, position, partition: id, timestamp, .. } = search;
        let number = self.requests.insert(Waiting::TimeSearch(search));
        let wanted = TimestampQuery { timestamp, behind, decompressed_bytes_max: DECOMPRESSED_BYTES_MAX };
        let listed = match self.state.store.find_timestamp_in_segment(ticket(number, 0), id, wanted, effects)
        {
            Ok(true) => return,
            Ok(false) => {
                let keyring = ringmain_shard::store::keyring(&self.state.store);
                let found = self.state.store.partition(id).map_or(Ok(None), |partition| {
                    partition.find_timestamp(keyring, timestamp, DECOMPRESSED_BYTES_MAX)
                });
                found.map_err(Reason::from).and_then(|found| self.state.found_time(search, found))
            }
            Err(code) => Err(code),
        };
        self.requests.remove(number);
        self.handle_lookup_result(share, position, listed, effects);
    }

    /// Handles the result of searching one segment by timestamp.
    pub(crate) fn handle_time_found(
        &mut self,
        number: RequestNumber,
        base: Offset,
        result: Result<Found, Reason>,
        effects: &mut Effects<Mail>,
    ) {
        let Some(Waiting::TimeSearch(search)) = self.requests.remove(number) else { return };
        let TimeSearch { share, position, .. } = search;
        match result {
            Ok(Found::Time(None)) => self.search_time(search, Some(base), effects),
            Ok(Found::Time(found)) => {
                let listed = self.state.found_time(search, found);
                self.handle_lookup_result(share, position, listed, effects);
            }
            // Retention or a truncation removed the segment: search the remaining records again.
            Ok(Found::Moved) => begin_time_search(self, search, effects),
            Ok(other) => unreachable!("looked for a time and found {other:?}"),
            Err(code) => self.handle_lookup_result(share, position, Err(code), effects),
        }
    }

    /// Records the result for one partition of a sub-request, and sends all results to the gatherer if it was the last.
    pub(crate) fn handle_lookup_result(
        &mut self,
        number: RequestNumber,
        index: usize,
        listed: Listed,
        effects: &mut Effects<Mail>,
    ) {
        let Some(Waiting::LocalListOffsets(listing)) = self.requests.get_mut(number) else {
            unreachable!("a partition was looked into twice");
        };
        listing.parts[index].1 = listed;
        listing.missing -= 1;
        if listing.missing == 0
            && let Some(Waiting::LocalListOffsets(listing)) = self.requests.remove(number)
        {
            let LocalListOffsets { requester, parts, .. } = listing;
            match requester {
                RequestSender::Shard(shard, request) if shard == self.state.identity.shard => {
                    self.handle_listed_offsets(request, parts);
                }
                RequestSender::Shard(shard, request) => {
                    effects.push(Effect::Mail { to: shard, mail: Mail::ListedOffsets { request, parts } });
                }
                RequestSender::Queue(number) => {
                    parts.into_iter().for_each(|(_, listed)| {
                        crate::queues::handle_found_time(
                            &mut self.data.queues,
                            &mut self.requests,
                            number,
                            listed,
                        );
                    });
                }
                RequestSender::Peer(peer, request) => {
                    parts.into_iter().for_each(|(_, listed)| {
                        self.state.respond_to_forwarded_lookup(peer, request, listed);
                    });
                }
            }
        }
    }

    /// Handles the results of a sub-request on the gathering shard, and responds if it was the last.
    pub(crate) fn handle_listed_offsets(&mut self, number: RequestNumber, parts: Vec<(u32, Listed)>) {
        let Some(Waiting::ListOffsets(listing)) = self.requests.get_mut(number) else {
            unreachable!("a share of a search came twice");
        };
        listing.missing -= parts.len();
        for (position, listed) in parts {
            listing.parts[position as usize] = listed;
        }
        if listing.missing == 0
            && let Some(Waiting::ListOffsets(ListOffsetsGather { reply, parts, .. })) =
                self.requests.remove(number)
        {
            reply.respond(self, Response::Offsets(parts));
        }
    }
}

/// Starts a search by timestamp, in the tier if the partition has records there.
fn begin_time_search(host: &mut ShardHost, search: TimeSearch, effects: &mut Effects<Mail>) {
    let partition = host.state.store.partition(search.partition);
    let log_start = partition.map_or(Offset::ZERO, Partition::log_start);
    if partition.is_none_or(|partition| host.state.start_of(partition) == log_start) {
        handle_tier_time(host, search, log_start, Ok(None), effects);
    } else if host.state.tier_port().is_some() {
        let call = Call::FindTime {
            partition: search.partition,
            time: (!search.is_latest).then_some(search.timestamp),
            log_start,
        };
        tier::call(&mut host.state, call, PendingCall::FindTime(search, log_start));
    } else {
        host.handle_lookup_result(search.share, search.position, Err(Reason::PartitionDamaged), effects);
    }
}

/// Continues a search by timestamp with what was found below `searched_upto`.
pub(crate) fn handle_tier_time(
    host: &mut ShardHost,
    search: TimeSearch,
    searched_upto: Offset,
    found: Result<Option<(Offset, TimestampMs)>, Reason>,
    effects: &mut Effects<Mail>,
) {
    let has_moved =
        host.state.store.partition(search.partition).is_some_and(|here| here.log_start() > searched_upto);
    let listed = match found.map(|found| found.filter(|&(_, time)| time >= search.timestamp)) {
        Ok(None) if has_moved => return begin_time_search(host, search, effects),
        Ok(None) if search.timestamp.get() >= 0 => return host.search_time(search, None, effects),
        found => found.and_then(|found| host.state.found_time(search, found)),
    };
    host.handle_lookup_result(search.share, search.position, listed, effects);
}

impl ShardState {
    /// Whether the requester is another node with a replica. It knows the leader, or soon will, so its request is not forwarded again.
    fn has_replica(&self, requester: RequestSender, partition: PartitionId) -> bool {
        let RequestSender::Peer(peer, _) = requester else { return false };
        self.catalog.replicas(partition).contains(&peer.node)
    }

    /// Builds the result of a search by timestamp. A record that is not yet visible to the reader counts as not found.
    fn found_time(&self, search: TimeSearch, found: Option<(Offset, TimestampMs)>) -> Listed {
        let end = self.store.partition(search.partition).map(|partition| partition.end_for(search.isolation));
        self.found(search.partition, found.filter(|(offset, _)| end.is_none_or(|end| *offset < end)))
    }

    fn found(&self, id: PartitionId, found: Option<(Offset, TimestampMs)>) -> Listed {
        // It is not an error if no record is that recent.
        let (offset, timestamp) = found.unwrap_or((Offset(-1), TimestampMs(-1)));
        let epoch = self.store.partition(id).and_then(|partition| partition.epochs().at(offset));
        Ok(OffsetFound { offset, timestamp, leader_epoch: epoch.unwrap_or(LeaderEpoch(-1)) })
    }
}

/// Checks the leader epoch that a client knows, if any, against the partition's (KIP-320).
pub(crate) fn check_epoch(partition: &Partition, known: LeaderEpoch) -> Result<(), Reason> {
    if known > partition.leader_epoch() {
        return Err(Reason::UnknownLeaderEpoch);
    }
    if known >= LeaderEpoch(0) && known < partition.leader_epoch() {
        return Err(Reason::FencedLeaderEpoch);
    }
    Ok(())
}

/// Returns the largest timestamp of any committed record.
fn latest_time(partition: &Partition) -> Option<TimestampMs> {
    let settled = partition.segments().extents().iter().map(|extent| extent.max_timestamp);
    let committed =
        partition.tail().batches().filter(|batch| batch.next_offset <= partition.high_watermark());
    settled.chain(committed.map(|batch| batch.max_timestamp)).max().filter(|time| time.get() >= 0)
}

/// Returns where the leader epoch `epoch` ends; epochs newer than the current one have no end. The current epoch ends at the log end,
/// including uncommitted records: otherwise a consumer that read more from another leader would conclude that its position was truncated.
/// An epoch with no records left ends where the next begins.
fn epoch_end(partition: &Partition, epoch: LeaderEpoch) -> OffsetFound {
    let found = |leader_epoch, offset| OffsetFound { offset, timestamp: TimestampMs(-1), leader_epoch };
    if epoch == partition.leader_epoch() {
        return found(epoch, partition.end());
    }
    if epoch > partition.leader_epoch() || epoch < LeaderEpoch(0) {
        return found(LeaderEpoch(-1), Offset(-1));
    }
    let rows = partition.epochs().rows();
    let behind = rows.partition_point(|&(row, _)| row <= epoch);
    let end = rows.get(behind).map_or(partition.end(), |&(_, start)| start);
    let led = behind.checked_sub(1).map_or(epoch, |index| rows[index].0);
    found(led, end)
}

#[cfg(test)]
mod tests {
    use ringmain_metadata::catalog::Record;
    use ringmain_metadata::storage::{StartUpdate, StorageChange, TierStart};
    use ringmain_peer::{Introduction, Links, PeerAddress};
    use ringmain_shard::replica::LeaderChange;
    use ringmain_wal::state::{PartitionState, ReplicaId};
    use ringmain_wire::ids::{NodeId, PartitionIndex, TopicId};
    use ringmain_wire::native::messages::ConfigEntry;

    use super::*;
    use crate::host::testing;

    #[test]
    fn the_earliest_offset_of_a_tiered_partition_waits_for_its_start_in_the_tier() {
        let mut host = ShardHost::new(testing::config(ShardId(0), 1));
        host.state.catalog.apply(&Record::CreateTopic {
            id: TopicId([1; 16]),
            name: "orders".to_owned(),
            partitions: 2,
            replication_factor: 1,
            configs: vec![ConfigEntry { key: "remote.storage.enable".into(), value: "true".into() }],
            assignment: None,
        });
        let [other, partition] =
            [0, 1].map(|index| PartitionId::new(TopicId([1; 16]), PartitionIndex(index)));
        let end = Offset(40);
        let state = PartitionState { log_start: end, flushed_end: end, end, ..PartitionState::default() };
        host.state.store.create_replica(partition);
        host.state.store.restart::<()>(partition, state, &mut Vec::new()).unwrap();
        let mut earliest_after_start_of = |started| {
            let start = TierStart { offset: Offset(7), oldest: TimestampMs(0), epoch: LeaderEpoch(0) };
            let update = StartUpdate { partition: started, expected: None, start };
            host.state.catalog.apply(&Record::Storage(StorageChange::SetStarts(vec![update])));
            let wanted = OffsetLookup {
                partition,
                leader_epoch: LeaderEpoch(-1),
                position: Position::Start,
                isolation: Isolation::Committed,
            };
            let found =
                host.list_local_offset(RequestSender::Shard(ShardId(0), 1), 1, 0, wanted, &mut Vec::new());
            found.unwrap().map(|found| found.offset)
        };
        assert_eq!(earliest_after_start_of(other), Err(Reason::NotLeader));
        assert_eq!(earliest_after_start_of(partition), Ok(Offset(7)));
    }

    #[test]
    fn a_copy_that_leads_no_more_reports_no_end_in_the_turn_in_which_it_learns_that() {
        let this = Introduction { node: NodeId(1), ..Introduction::default() };
        let peer = PeerAddress { node: NodeId(2), host: "node-2".to_owned(), port: 33_092 };
        let mut host = ShardHost::new(testing::config(ShardId(0), 1)).linked(Links::new(this, vec![peer]));
        let members = [1, 2].map(|node| ReplicaId { node: NodeId(node), copy: 7 }).to_vec();
        host.state.catalog.apply(&Record::Members { cluster: [7; 16], founder: NodeId(1), members });
        host.state.catalog.apply(&Record::CreateTopic {
            id: TopicId([1; 16]),
            name: "orders".to_owned(),
            partitions: 1,
            replication_factor: 2,
            configs: Vec::new(),
            assignment: None,
        });
        let partition = PartitionId::new(TopicId([1; 16]), PartitionIndex(0));
        host.state.store.create_replica(partition);
        host.note_leaders(&[LeaderChange { partition, epoch: LeaderEpoch(2), leader: Some(NodeId(1)) }]);
        assert_eq!(host.state.remote_leader(partition), Ok(None), "that is what was known before");
        let mut request = |position| {
            let wanted = OffsetLookup {
                partition,
                leader_epoch: LeaderEpoch(-1),
                position,
                isolation: Isolation::Committed,
            };
            host.list_local_offset(RequestSender::Shard(ShardId(0), 1), 1, 0, wanted, &mut Vec::new())
        };
        assert_eq!(request(Position::End), Some(Err(Reason::NotLeader)));
        assert!(matches!(request(Position::Start), Some(Ok(_))));
        assert!(
            matches!(request(Position::KnownEnd), Some(Ok(_))),
            "who asks for that knows that there may be more"
        );
    }
}
