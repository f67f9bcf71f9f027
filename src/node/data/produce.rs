//! Serves produce requests: routes batches to the shards that own their partitions, and responds once when all are durable.

use bytes::Bytes;
use ringmain_access::permissions::Operation;
use ringmain_metadata::config::MAX_MESSAGE_BYTES_LIMIT;
use ringmain_peer::Peer;
use ringmain_scheduling::stages::ProduceTimes;
use ringmain_shard::effect::{Effect, Effects};
use ringmain_shard::event::ConnectionId;
use ringmain_shard::partition::Partition;
use ringmain_shard::reason::Reason;
use ringmain_shard::store::{Appended, ProduceOutcome, Terms, Ticket, Until, keyring};
use ringmain_shard::time::{Mono, Now};
use ringmain_wire::batch::{ProduceLimits, TimestampType, check_produced, stamp_max_timestamp};
use ringmain_wire::collections::SortedMap;
use ringmain_wire::ids::{Offset, PartitionId, ShardId, TimestampMs};

use super::records::{RecordRules, refuse_batch};
use super::{Acks, ForwardedBatch, Order, PartError, ProducePart, ProducedPart, Within};
use crate::data::permissions::refuse_records;
use crate::host::ShardHost;
use crate::host::components::ShardState;
use crate::host::congestion::Demand;
use crate::host::connection::Connection;
use crate::host::mail::{Mail, RequestNumber};
use crate::host::peers::{RequestKind, bulk_slots};
use crate::host::protocol::Flow;
use crate::host::reply::{Reply, Response, ResponseContext};
use crate::host::requester::Requester;
use crate::host::requests::{Waiting, split_ticket, ticket};
use crate::hot::{note_forwarded, note_written, push_back, throttle_peer};
use crate::keys::{self, Verdict};
use ringmain_metadata::timestamps::TimestampLimits;

/// A produce request from a client of this shard.
#[derive(Debug)]
pub(crate) struct ProduceGather {
    connection: ConnectionId,
    /// The destination of the response; `None` with [`Acks::None`].
    reply: Option<Reply>,
    /// Results so far.
    parts: Vec<ProducedPart>,
    missing: usize,
    /// When the request arrived.
    arrived: Mono,
    /// This is a chunk of a larger request, which gets its response when all chunks have completed.
    is_chunk: bool,
    /// The request has further batches, which its protocol has refused.
    has_refused: bool,
    /// The slots of [`RequestKind::BulkProduce`] that it takes for each shard to which it forwards batches.
    bulk_slots: usize,
}

/// The batches of a request that another shard forwarded here.
#[derive(Debug)]
pub(crate) struct RemoteProduce {
    shard: ShardId,
    /// The request's number on that shard.
    request: RequestNumber,
    /// Results so far, each with its index in the request.
    parts: Vec<(u32, ProducedPart)>,
    missing: usize,
}

/// The immediate outcome of starting to produce a batch.
pub(crate) struct Begun {
    /// `None` if the result comes later, when the batch is durable and its ticket completes.
    pub(crate) result: Option<Result<Appended, PartError>>,
    pub(crate) append_time: Option<TimestampMs>,
    pub(crate) log_start: Offset,
}

impl ShardHost {
    /// Appends or forwards the batches of a request, at most [`PARTS_MAX`](crate::host::requests::PARTS_MAX). Without a `context` they are a
    /// chunk of a larger request, see [`ChunkedProduces`](super::chunks::ChunkedProduces).
    pub fn produce<'a>(
        &mut self,
        now: Now,
        from: &Requester,
        context: Option<ResponseContext>,
        acks: Acks,
        parts: impl Iterator<Item = ProducePart<'a>> + Clone,
        effects: &mut Effects<Mail>,
    ) -> Flow {
        let here = self.state.identity.shard;
        let elsewhere = parts.clone().map(|part| (self.state.owner(part.partition), part.batch.len()));
        let elsewhere = elsewhere.filter(|&(owner, _)| owner != here);
        let (sizes, mut lanes) = (elsewhere.clone().map(|(_, bytes)| bytes), &[RequestKind::Produce][..]);
        let largest = sizes.clone().max();
        let bulk_slots = largest.map_or(0, |largest| {
            let outstanding =
                self.clients.connections.get(&from.connection).map_or(0, Connection::outstanding);
            let per_shard = largest.max(sizes.sum::<usize>() / usize::from(self.state.identity.shards - 1));
            let slots = bulk_slots(per_shard, outstanding);
            // Each connection may always send one request, because a stalled partition can hold all slots.
            if slots > 0 && (outstanding > 0 || acks == Acks::None) {
                lanes = &[RequestKind::BulkProduce, RequestKind::Produce];
            }
            slots
        });
        let full = largest.and_then(|_| {
            let mut needed = elsewhere.flat_map(|(owner, _)| lanes.iter().map(move |&lane| (owner, lane)));
            needed.find(|&(owner, lane)| !self.peers.has_room(owner, lane))
        });
        if let Some((owner, lane)) = full {
            self.data.congestion.keep_admission(from.connection);
            self.peers.stall(owner, lane, from.connection);
            return Flow::Wait;
        }
        let is_chunk = context.is_none();
        let may_wait = !(is_chunk && self.data.chunked_produces.is_wait_exhausted(now.mono, from.connection));
        let own = parts.clone().filter(|part| may_wait && self.state.owner(part.partition) == here);
        let demand = Demand::of(self, own.map(|part| (part.partition, part.batch)));
        if self.must_wait_for_capacity(now.mono, from.connection, demand) {
            return Flow::Wait;
        }
        let Some(connection) = self.clients.connections.get_mut(&from.connection) else { return Flow::Next };
        let arrived = connection.arrived();
        if !is_chunk {
            self.stages.handle_request(now.mono, arrived);
        }
        let is_for_leader = context.as_ref().is_some_and(ResponseContext::is_for_leader);
        let api = context.as_ref().and_then(ResponseContext::native_api);
        let has_refused = context.as_ref().is_some_and(|context| context.encoder.has_refused_batches());
        let context = context.filter(|_| acks != Acks::None);
        let reply = context.map(|context| Reply { key: connection.reserve_response(), context });
        let mut results = self.requests.spares.produced.take();
        parts.clone().for_each(|_| results.push(ProducedPart::PENDING));
        let number = self.requests.insert(Waiting::Produce(ProduceGather {
            connection: from.connection,
            reply,
            missing: results.len(),
            parts: results,
            arrived,
            is_chunk,
            has_refused,
            bulk_slots,
        }));
        self.trace_received(arrived);
        let mut forwarded: Option<SortedMap<ShardId, Vec<ForwardedBatch>>> = None;
        for (position, ProducePart { partition, order, sender, batch }) in parts.enumerate() {
            if is_for_leader && self.state.is_led_by_other_node(partition) {
                self.handle_produced(now.mono, number, position, Err(Reason::NotLeader.into()));
                continue;
            }
            if let Some(api) = api
                && let Some(error) =
                    refuse_records(self.authorizer(), from, &api, Operation::Write, partition)
            {
                self.handle_produced(now.mono, number, position, Err(error));
                continue;
            }
            if !is_chunk {
                push_back(self, now.mono, from.connection, partition, batch.len());
            }
            let owner = self.state.owner(partition);
            if owner == here || is_too_large(batch) {
                let Begun { result, append_time, log_start } = self.produce_for_sender(
                    now,
                    partition,
                    (acks, order),
                    sender,
                    batch,
                    ticket(number, position),
                );
                if let Some(Waiting::Produce(producing)) = self.requests.get_mut(number) {
                    let part = &mut producing.parts[position];
                    (part.append_time, part.log_start) = (append_time, log_start);
                }
                if let Some(result) = result {
                    self.handle_produced(now.mono, number, position, result);
                }
            } else {
                let position = u32::try_from(position).expect("requests have fewer parts");
                let (sender, batch) = (sender.cloned(), Bytes::copy_from_slice(batch));
                forwarded.get_or_insert_default().entry(owner).or_default().push(ForwardedBatch {
                    position,
                    partition,
                    order,
                    sender,
                    batch,
                    arrived,
                });
            }
        }
        let Some(forwarded) = forwarded else { return Flow::Next };
        for (owner, batches) in forwarded {
            self.peers.handle_request_sent(owner, RequestKind::Produce);
            self.peers.take_bulk_slots(owner, bulk_slots);
            let mail = Mail::Produce { request: number, acks, batches, sent: now.mono };
            effects.push(Effect::Mail { to: owner, mail });
        }
        Flow::Next
    }

    /// Appends batches that another shard has forwarded to partitions of this one.
    pub(crate) fn produce_for_shard(
        &mut self,
        now: Now,
        shard: ShardId,
        request: RequestNumber,
        acks: Acks,
        batches: &[ForwardedBatch],
        effects: &mut Effects<Mail>,
    ) {
        let number = self.requests.next_number();
        let mut missing = 0;
        let mut parts = Vec::with_capacity(batches.len());
        for (position, ForwardedBatch { position: origin_index, partition, order, sender, batch, arrived }) in
            batches.iter().enumerate()
        {
            self.trace_received(*arrived);
            let Begun { result, append_time, log_start } = self.produce_for_sender(
                now,
                *partition,
                (acks, *order),
                sender.as_ref(),
                batch,
                ticket(number, position),
            );
            missing += usize::from(result.is_none());
            let result = result.unwrap_or(ProducedPart::PENDING.result);
            parts.push((*origin_index, ProducedPart { result, append_time, log_start }));
        }
        if missing > 0 {
            let waiting = Waiting::RemoteProduce(RemoteProduce { shard, request, parts, missing });
            assert_eq!(self.requests.insert(waiting), number, "its tickets name it");
        } else {
            let mail = Mail::Produced { request, parts, paces: self.hot.paces(), sent: now.mono };
            effects.push(Effect::Mail { to: shard, mail });
        }
    }

    /// Records the append time that the partition's leader assigned to a forwarded batch.
    pub(crate) fn note_append_time(&mut self, ticket: Ticket, time: TimestampMs) {
        let (number, index) = split_ticket(ticket);
        let time = (time.get() >= 0).then_some(time);
        match self.requests.get_mut(number) {
            Some(Waiting::Produce(producing)) => producing.parts[index].append_time = time,
            Some(Waiting::RemoteProduce(producing)) => producing.parts[index].1.append_time = time,
            Some(Waiting::PeerProduce { append_time, .. }) => *append_time = time,
            _ => {}
        }
    }

    /// Appends a batch that another node has forwarded because this one leads its partition.
    pub(crate) fn produce_for_peer(
        &mut self,
        now: Now,
        peer: Peer,
        request: u64,
        partition: PartitionId,
        acks: Acks,
        batch: &[u8],
    ) {
        let number = self.requests.next_number();
        let has_replica = self.state.catalog.replicas(partition).contains(&peer.node);
        let is_led_here = !has_replica || matches!(self.state.remote_leader(partition), Ok(None));
        let Begun { result, append_time, .. } = if is_led_here {
            throttle_peer(self, now.mono, peer, partition);
            self.trace_received(now.mono);
            self.produce_traced(
                now,
                partition,
                (acks, Order::ByClient, Within::Nothing),
                batch,
                ticket(number, 0),
            )
        } else {
            // Never forward twice: the sender has a replica, so it knows the leader better, or soon will.
            let result = Some(Err(Reason::NotLeader.into()));
            Begun { result, append_time: None, log_start: Offset(-1) }
        };
        match result {
            Some(result) => self.state.respond_to_forwarded_produce(peer, request, append_time, result),
            None => drop(self.requests.insert(Waiting::PeerProduce { peer, request, append_time })),
        }
    }

    /// Records the result of one batch of another shard's request, and responds to that shard if it was the last.
    pub(crate) fn handle_remote_produced(
        &mut self,
        now: Mono,
        number: RequestNumber,
        index: usize,
        result: Result<Appended, PartError>,
        effects: &mut Effects<Mail>,
    ) {
        let Some(Waiting::RemoteProduce(producing)) = self.requests.get_mut(number) else {
            unreachable!("a batch was settled twice");
        };
        producing.parts[index].1.result = result;
        producing.missing -= 1;
        if producing.missing == 0
            && let Some(Waiting::RemoteProduce(producing)) = self.requests.remove(number)
        {
            let RemoteProduce { shard, request, parts, .. } = producing;
            let mail = Mail::Produced { request, parts, paces: self.hot.paces(), sent: now };
            effects.push(Effect::Mail { to: shard, mail });
        }
    }

    /// Handles the results of batches that this shard forwarded to another shard.
    pub(crate) fn handle_forwarded_produce_results(
        &mut self,
        now: Mono,
        shard: ShardId,
        number: RequestNumber,
        parts: Vec<(u32, ProducedPart)>,
    ) {
        if let Some(Waiting::Produce(producing)) = self.requests.get_mut(number) {
            self.peers.release_bulk_slots(shard, producing.bulk_slots);
        }
        for (index, part) in parts {
            let index = index as usize;
            let result = part.result.clone();
            if let Some(Waiting::Produce(producing)) = self.requests.get_mut(number) {
                producing.parts[index] = part;
            }
            self.handle_produced(now, number, index, result);
        }
    }

    /// Records the result of one batch of a local client's request, and responds if it was the last.
    pub(crate) fn handle_produced(
        &mut self,
        now: Mono,
        number: RequestNumber,
        index: usize,
        result: Result<Appended, PartError>,
    ) {
        let Some(Waiting::Produce(producing)) = self.requests.get_mut(number) else {
            unreachable!("a batch was settled twice");
        };
        producing.parts[index].result = result;
        producing.missing -= 1;
        if producing.missing > 0 {
            return;
        }
        let Some(Waiting::Produce(producing)) = self.requests.remove(number) else { return };
        let ProduceGather { connection, reply, mut parts, arrived, is_chunk, has_refused, .. } = producing;
        let has_failed = parts.iter().any(|part| part.result.is_err());
        if has_failed && let Some(from) = self.clients.requester(connection) {
            let errors = parts.iter_mut().filter_map(|part| part.result.as_mut().err());
            for message in errors
                .flat_map(|it| it.message.iter_mut().chain(it.records.iter_mut().map(|it| &mut it.reason)))
            {
                keys::hide_current_offset(self.authorizer().evaluator(), from, message);
            }
        }
        if !is_chunk && (has_failed || has_refused) {
            self.clients.turns.traffic.handle_failed_produce();
        }
        if is_chunk {
            self.data.chunked_produces.handle_completed(now, connection, parts);
        } else if let Some(reply) = reply {
            reply.respond(self, Response::Produced(&mut parts, ProduceTimes { arrived, settled: now }));
            self.requests.spares.produced.put(parts);
        } else if has_failed {
            // There is no response to carry the error. As in Kafka, the client notices the closed connection and refreshes its metadata.
            self.clients.connections.entry(connection).and_modify(Connection::close);
            self.clients.touched.push(connection);
        }
    }

    /// Appends a batch to a partition of this shard.
    pub(super) fn produce_local(
        &mut self,
        now: Now,
        partition: PartitionId,
        (acks, order, within): (Acks, Order, Within),
        batch: &[u8],
        ticket: Ticket,
    ) -> Begun {
        self.stages.handle_batch();
        self.create_queued_partitions([partition]);
        let log_start = self.state.store.partition(partition).map_or(Offset(-1), |found| found.log_start());
        let refused = |error| Begun { result: Some(Err(error)), append_time: None, log_start };
        let Some(topic) = self.state.catalog.visible_topic_of(partition) else {
            return refused(self.state.unknown_topic_error().into());
        };
        if topic.is_internal() {
            let message = format!("topic {:?} is internal; it can be read but not written to", topic.name);
            return refused(PartError::because(Reason::InvalidTopicName, message));
        }
        let limits = ProduceLimits { batch_bytes_max: topic.batch_bytes_max() };
        let rules = RecordRules {
            needs_keys: topic.settings_in_force().is_compacted(),
            times: TimestampLimits::of(&topic.settings(), now.wall),
            topic: Some((&self.state.catalog, topic)),
        };
        let is_keyed = topic.settings_in_force().keys.is_used();
        let checked = check_produced(batch, limits).map_err(refuse_batch);
        let checked = checked.and_then(|header| {
            let newest = match is_keyed || topic.settings_in_force().validation.is_used() {
                true => self.data.evaluate_further(now, (&self.state, topic, partition), batch, &rules),
                false => self.data.record_validator.evaluate(now.mono, batch, &rules, None),
            };
            Ok((header, newest?))
        });
        let (mut header, newest) = match checked {
            Ok(checked) => checked,
            Err(error) => return refused(error),
        };
        let enrolled = match within {
            Within::Transaction(enrolled) => enrolled,
            Within::Nothing if header.is_transactional() => {
                let message = "the batch belongs to a transaction, and its request names no transactional id"
                    .to_owned();
                return refused(PartError::because(Reason::InvalidTransactionState, message));
            }
            Within::Nothing => None,
        };
        // Retention and searches rely on the header's maximum timestamp, which some producers leave unset. Kafka also rewrites it.
        let mut corrected = Vec::new();
        let has_wrong_time = rules.times.is_some() && header.max_timestamp != newest;
        let batch = if has_wrong_time {
            header.max_timestamp = newest;
            corrected.extend_from_slice(batch);
            stamp_max_timestamp(&mut corrected, newest);
            &corrected[..]
        } else {
            batch
        };
        match self.state.remote_leader(partition) {
            Ok(None) => {}
            // Kafka clients connect to the leader themselves.
            Ok(Some(_)) if order != Order::ByClient || within != Within::Nothing => {
                return refused(Reason::NotLeader.into());
            }
            Ok(Some(peer)) => {
                return match self.state.forward_batch(peer, partition, acks, batch, ticket) {
                    Ok(pending) => {
                        note_forwarded(self, now.mono, partition, header.records, batch.len(), pending);
                        Begun { result: None, append_time: None, log_start }
                    }
                    Err(code) => refused(code.into()),
                };
            }
            Err(code) => return refused(code.into()),
        }
        if let Some(refusal) = self.state.catalog.refuse_writes(topic)
            && let Some(error) = self.state.error_unless_stored(
                partition,
                &header,
                PartError::because(refusal.reason, refusal.message),
            )
        {
            return refused(error);
        }
        if acks == Acks::All
            && let Some(error) = self.state.reject_if_replica_disks_full(partition)
            && let Some(error) = self.state.error_unless_stored(partition, &header, error)
        {
            return refused(error);
        }
        let needed = topic.min_insync_replicas();
        if acks == Acks::All && needed > 1 {
            let in_sync =
                self.state.cluster.as_ref().map_or(1, |it| {
                    it.replicas.in_sync(now.mono, partition, &self.state.store, needed as usize)
                });
            // A replica that has stepped down is listed as the leader until the iteration ends. The store reports that it is not.
            if in_sync < needed as usize
                && self.state.store.partition(partition).is_none_or(Partition::is_leading)
            {
                let never = topic.in_sync_problem().map(PartError::never_enough_replicas);
                let error = never.unwrap_or_else(|| PartError::too_few_replicas(in_sync, needed));
                if let Some(error) = self.state.error_unless_stored(partition, &header, error) {
                    return refused(error);
                }
            }
        }
        let append_time = match topic.settings().timestamp_type {
            TimestampType::CreateTime => None,
            TimestampType::LogAppendTime => {
                let producers = self.state.store.partition(partition).map(Partition::producers);
                producers.and_then(|it| it.append_time_of(&header)).or(Some(now.wall))
            }
        };
        let until = if acks == Acks::All { Until::Committed } else { Until::Stable };
        let produced_bytes = batch.len();
        let terms = Terms { until, newcomers: order.newcomers(), enrolled };
        let rewritten;
        let batch = if is_keyed && self.data.keys.scan.needs_rewrite() {
            (header, rewritten) = match ringmain_keys::to_stored(topic.settings_in_force().keys, batch) {
                Ok(stored) => stored,
                Err(error) => return refused(refuse_batch(error)),
            };
            &rewritten[..]
        } else {
            batch
        };
        let (header, batch) = if topic.settings_in_force().is_encrypted {
            match keyring(&self.state.store).encrypt(&header, batch) {
                Ok(encrypted) => encrypted,
                Err(error) => return refused(PartError::because(error.into(), error.to_string())),
            }
        } else {
            (header, batch.into())
        };
        let verdict = is_keyed.then(|| {
            self.data.keys.check(
                now.mono,
                &mut self.state,
                &self.requests,
                partition,
                (&header, &terms, ticket),
            )
        });
        let base = match verdict {
            None => None,
            Some(Verdict::Pass(base)) => Some(base),
            Some(Verdict::Refused(error)) => return refused(error),
            Some(Verdict::Conflict) => {
                if order != Order::ByClient && !header.is_transactional() {
                    self.data.refusals.record_partition_refusal(now.mono, partition, &batch);
                }
                return Begun { result: None, append_time: None, log_start };
            }
        };
        let (bytes, batch) = (batch.len(), (&header, &*batch));
        let result =
            match self.state.store.produce_with_terms(terms, partition, batch, append_time, Some(ticket)) {
                ProduceOutcome::Waiting => {
                    if let Some(base) = base {
                        self.data.keys.handle_appended(&self.state, partition, base, Some(&header));
                    }
                    note_written(self, now.mono, partition, header.records, bytes);
                    let uncompressed =
                        self.data.record_validator.uncompressed_bytes().unwrap_or(produced_bytes);
                    let exists = |id| self.state.catalog.visible(id).is_some();
                    self.clients.turns.traffic.handle_produced(
                        partition.topic,
                        produced_bytes,
                        uncompressed,
                        exists,
                    );
                    None
                }
                ProduceOutcome::Duplicate(appended) => Some(Ok(appended)),
                ProduceOutcome::Refused(Reason::DiskFull) => Some(Err(self.state.disk_full_error())),
                ProduceOutcome::Refused(code) => Some(Err(code.into())),
            };
        Begun { result, append_time, log_start }
    }
}

impl ShardState {
    /// Whether another node is known to lead a partition.
    #[inline(always)]
    pub(crate) fn is_led_by_other_node(&self, partition: PartitionId) -> bool {
        let is_led_here = self.store.partition(partition).is_some_and(|replica| replica.is_led_here());
        !is_led_here && matches!(self.remote_leader(partition), Ok(Some(_)))
    }
}

/// Whether a batch is too large for any topic. Any shard may then reject it, so it is never copied to another.
pub const fn is_too_large(batch: &[u8]) -> bool {
    batch.len() > MAX_MESSAGE_BYTES_LIMIT as usize
}

#[cfg(test)]
mod tests {
    use ringmain_metadata::catalog::Record;
    use ringmain_shard::replica::LeaderChange;
    use ringmain_wire::batch::{BatchBuilder, Codec};
    use ringmain_wire::ids::{LeaderEpoch, NodeId, PartitionIndex, TopicId};
    use ringmain_wire::native::messages::ConfigEntry;

    use super::*;
    use crate::cluster::testing::follower_with;

    #[test]
    fn follower_that_is_still_listed_as_leader_does_not_report_too_few_replicas() {
        let (mut node, _) = follower_with(|host| host);
        let partition = PartitionId::new(TopicId([1; 16]), PartitionIndex(0));
        node.apply(&Record::CreateTopic {
            id: partition.topic,
            name: "orders".to_owned(),
            partitions: 1,
            replication_factor: 2,
            configs: vec![ConfigEntry { key: "min.insync.replicas".to_owned(), value: "2".to_owned() }],
            assignment: None,
        });
        let (now, owner) = (node.now, node.shard(0).state.owner(partition));
        let host = node.shard_mut(usize::from(owner.get()));
        host.note_leaders(&[LeaderChange { partition, epoch: LeaderEpoch(1), leader: Some(NodeId(1)) }]);
        let mut batch = BatchBuilder::new(Codec::None);
        batch.append(now.wall, None, None, &[]);
        let terms = (Acks::All, Order::ByClient, Within::Nothing);
        let begun = host.produce_local(now, partition, terms, &batch.finish().unwrap(), Ticket(0));
        assert_eq!(begun.result.and_then(Result::err), Some(Reason::NotLeader.into()));
    }
}
