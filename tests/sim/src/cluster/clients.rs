//! Simulated clients built on the production client core. Two write to one topic, and one tails it, through its leaders or through any node
//! that responds. In some runs another client creates and deletes `topics`.

use core::ops::Range;
use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet};

use ringmain_client::core::{
    Acks, Answer, ClientConfig, ClientCore, ConnectionId, ConsumerConfig, ConsumerKey, Delivery, Effect,
    Endpoint, Event, Fetched, ProduceRecord, ProducerConfig, ProducerKey, RecordTag, Request, RequestId,
};
use ringmain_shard::effect::DialToken;
use ringmain_wire::ids::{Offset, PartitionId, PartitionIndex, TimestampMs};
use ringmain_wire::native::errors::ErrorCode;
use ringmain_wire::native::messages::{ConfigEntry, CreateTopicRequest, TIMESTAMP_END};

use super::joining::APPLICANTS;
use super::node::WALL_BEGINS;
use super::plan::Fault;
use super::probes::is_probe;
use super::queues::is_worker;
use super::topics::{OPERATOR, partition_of, position_of};
use super::transactions::is_call;
use super::wires::{Dial, Who, find};
use super::{CLIENTS, NODES, Phase, SimEvent, Step, World, evaluation};
use crate::checker::Violation;
use crate::history::{Partition, Value};
use crate::records::{key_of, tag_of};
use crate::{MICROSECOND, MILLISECOND, SECOND};

/// The main topic.
pub(super) const TOPIC: &str = "orders";
/// Index of the reading client.
const READER: usize = CLIENTS - 1;
/// Reader ids in the history, which separate the tailing reads from the final full read.
const FOLLOWING: u32 = 0;
const WHOLE: u32 = 1;
/// Timeout after which an unresponsive node is abandoned.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(5);

#[derive(Debug)]
pub(super) struct Client {
    pub(super) core: ClientCore,
    producer: ProducerKey,
    consumer: ConsumerKey,
    /// The partitions that the client reads.
    reads: BTreeSet<Partition>,
    reader: u32,
    /// Pending end offset queries, with the partition's acknowledged end when each was sent.
    ends: BTreeMap<RequestId, (Partition, i64)>,
    creation: Option<RequestId>,
    /// The wire of each connection.
    wires: BTreeMap<ConnectionId, u64>,
    wake_at: Option<u64>,
}

impl Client {
    pub(super) fn new(index: usize, seed: u64) -> Self {
        Self::of_nodes(index, index..index + NODES, seed)
    }

    /// Creates a client that is bootstrapped with one node.
    pub(super) fn of_node(index: usize, node: usize, seed: u64) -> Self {
        Self::of_nodes(index, node..node + 1, seed)
    }

    /// Creates a client that uses only `node` and has at most `buffer_bytes_max` bytes of records in flight.
    pub(super) fn through_node(index: usize, node: usize, seed: u64, buffer_bytes_max: usize) -> Self {
        let mut client = Self::of_node(index, node, seed);
        client.core.keep_to_one_node();
        let config = ProducerConfig {
            buffer_bytes_max,
            record_bytes_max: buffer_bytes_max / 4,
            ..ProducerConfig::default()
        };
        client.producer = client.core.open_producer(config);
        client
    }

    fn of_nodes(index: usize, nodes: Range<usize>, seed: u64) -> Self {
        let config = ClientConfig {
            client_name: format!("client {index}"),
            request_timeout: RESPONSE_TIMEOUT,
            ..ClientConfig::default()
        };
        let endpoint = |number: usize| Endpoint { host: format!("node-{}", number % NODES + 1), port: 7092 };
        let mut core = ClientCore::new(config, nodes.map(endpoint).collect(), seed);
        let config = ProducerConfig {
            acks: Acks::All,
            idempotent: true,
            // Small compared with the smallest log.
            batch_bytes: 16 << 10,
            ..ProducerConfig::default()
        };
        let producer = core.open_producer(config);
        let consumer = core.open_consumer(ConsumerConfig::default());
        Self {
            core,
            producer,
            consumer,
            reads: BTreeSet::new(),
            reader: FOLLOWING,
            ends: BTreeMap::new(),
            creation: None,
            wires: BTreeMap::new(),
            wake_at: None,
        }
    }

    /// Returns whether every record has an outcome.
    pub(super) fn is_drained(&self) -> bool {
        self.core.is_flushed(self.producer, self.core.flush_mark(self.producer))
    }
}

// Client actions.
impl World {
    /// Has a client start a new action. The very first action creates the topic.
    pub(super) fn start_action(&mut self, index: usize) -> Step {
        let client = &mut self.clients[index];
        let is_known = matches!(client.core.topic(TOPIC), Ok(Some(_)));
        if !is_known && index == 0 && client.creation.is_none() {
            let entry = |key: &str, value: u64| ConfigEntry { key: key.to_owned(), value: value.to_string() };
            let in_sync_min = Some(self.plan.in_sync_min).filter(|&replicas| replicas > 1);
            let in_sync_min = in_sync_min.map(|replicas| entry("min.insync.replicas", replicas));
            let request = CreateTopicRequest {
                configs: self
                    .retention_configs()
                    .into_iter()
                    .chain(in_sync_min)
                    .chain(self.plan.flush_config())
                    .collect(),
                ..CreateTopicRequest::new(TOPIC, self.plan.partitions)
            };
            self.clients[index].creation = Some(self.send_request(index, Request::CreateTopic(request)));
        } else if !is_known {
            client.core.refresh_topic(TOPIC);
        } else if index == OPERATOR {
            self.administer();
        } else if index == READER {
            self.read_on()?;
        } else if self.is_active() {
            let partition = self.random.below(u64::from(self.plan.partitions)) as u32;
            for _ in 0..self.random.between(1, 5) {
                self.write(index, partition);
            }
        } else if matches!(self.phase, Phase::Healing { .. }) {
            let rests = (0..self.plan.partitions).filter(|partition| !self.takes.contains(partition));
            for partition in rests.collect::<Vec<_>>() {
                self.write(index, partition);
            }
        }
        self.wake_client(index, MICROSECOND);
        let gap = self.random.between(MILLISECOND, self.plan.action_gap_max);
        self.after(
            if self.is_active() { gap } else { 200 * MILLISECOND },
            SimEvent::Action { client: index },
        );
        Ok(())
    }

    /// Sends a client's request to the cluster.
    pub(super) fn send_request(&mut self, index: usize, request: Request) -> RequestId {
        self.clients[index].core.ask(Duration::from_nanos(self.now), request, 4 * RESPONSE_TIMEOUT)
    }

    pub(super) fn write(&mut self, index: usize, partition: Partition) {
        let length = self.random.between(8, self.plan.value_bytes_max as u64) as usize;
        self.write_of(index, partition, length);
    }

    /// Writes a value of `length` bytes. Returns whether the client accepted it.
    pub(super) fn write_of(&mut self, index: usize, partition: Partition, length: usize) -> bool {
        let payload = vec![index as u8; length];
        let Value(number) = self.history.handle_sent(index as u16, partition);
        let key = key_of(RecordTag(number));
        let (topic, position) = position_of(partition);
        let record = ProduceRecord {
            partition: Some(position),
            timestamp: Some(TimestampMs(WALL_BEGINS + (self.now / MILLISECOND) as i64)),
            key: Some(&key),
            value: Some(&payload),
            headers: &[],
        };
        let Client { core, producer, .. } = &mut self.clients[index];
        // A record that is rejected here is never sent, so no reader will see it.
        let appended =
            core.append(Duration::from_nanos(self.now), *producer, &topic, &record, RecordTag(number));
        if appended.is_err() {
            self.history.handle_refused(Value(number));
        }
        appended.is_ok()
    }

    /// Continues reading each partition, and occasionally queries an end offset.
    fn read_on(&mut self) -> Step {
        let now = Duration::from_nanos(self.now);
        for partition in self.partitions_read() {
            if !self.clients[READER].reads.contains(&partition) {
                let reader = self.clients[READER].reader;
                let next = self.history.next_of(reader, partition).unwrap_or_default();
                self.read_from(partition, next.max(self.start_of(partition)))?;
            }
        }
        if self.now >= self.queries_ends_from && self.random.chance(500) {
            let partition = self.random.below(u64::from(self.plan.partitions)) as u32;
            let least = self.history.acknowledged_end(partition);
            let request = Request::ListOffsets {
                topic: TOPIC.to_owned(),
                partition: PartitionIndex(partition),
                timestamp: TIMESTAMP_END,
            };
            let client = &mut self.clients[READER];
            let requested = client.core.ask(now, request, RESPONSE_TIMEOUT);
            client.ends.insert(requested, (partition, least));
        }
        Ok(())
    }

    /// Returns the partitions of the main topic, and in the final read also those of the other remaining topics.
    fn partitions_read(&self) -> Vec<Partition> {
        let others = self.live_topic_partitions().filter(|_| !self.is_following());
        (0..self.plan.partitions).chain(others.map(|(partition, _)| partition)).collect()
    }

    fn read_from(&mut self, partition: Partition, offset: i64) -> Step {
        let client = &mut self.clients[READER];
        let (topic, position) = position_of(partition);
        let Ok(Some(topic)) = client.core.topic(&topic) else { return Ok(()) };
        let assigned = client.core.assign(client.consumer, &topic, position, Offset(offset));
        assigned.map_err(|error| refused(partition, &error.to_string()))?;
        client.reads.insert(partition);
        self.history.handle_assigned(client.reader, partition, offset);
        Ok(())
    }

    fn start_of(&self, partition: Partition) -> i64 {
        if self.tier.is_none() {
            return self.agreement.start_of(PartitionIndex(partition)).get();
        }
        self.main_partition(partition).map_or(0, |id| self.readable_from(id).get())
    }

    fn main_partition(&self, partition: Partition) -> Option<PartitionId> {
        self.tier_catalog()?.by_name(TOPIC)?.partition_ids().nth(partition as usize)
    }

    /// Returns whether the reader is still tailing.
    pub(super) fn is_following(&self) -> bool {
        self.clients[READER].reader == FOLLOWING
    }

    /// Starts a fresh reader that reads every partition from its beginning.
    pub(super) fn read_all(&mut self) {
        self.clients[READER].reader = WHOLE;
        self.restart_reader();
    }

    /// Discards what the reader has fetched, and resumes from its position in the history.
    pub(super) fn restart_reader(&mut self) {
        let client = &mut self.clients[READER];
        client.core.close_consumer(client.consumer);
        client.consumer = client.core.open_consumer(ConsumerConfig::default());
        client.reads.clear();
        self.wake_client(READER, MICROSECOND);
    }

    /// Describes what the reader has yet to read of the records that every replica has.
    pub(super) fn describe_unread_records(&self) -> Option<String> {
        let reader = self.clients[READER].reader;
        let ids = evaluation::partitions(&self.nodes)?;
        let others = self.live_topic_partitions().filter(|_| !self.is_following());
        for (partition, id) in (0..).zip(ids).chain(others) {
            let ends = evaluation::replica_statuses(&self.nodes, id)
                .map(|(_, replica)| replica.high_watermark().get());
            let end = ends.max().unwrap_or_default();
            let next = self.history.next_of(reader, partition);
            if next.is_none_or(|next| next < end) {
                return Some(format!(
                    "partition {partition} ends at {end}, and reader {reader} is at {next:?}"
                ));
            }
        }
        None
    }

    pub(super) fn evaluate_history(&mut self) {
        for partition in self.partitions_read() {
            self.history.check_whole_partition(WHOLE, partition);
        }
    }
}

fn refused(partition: Partition, error: &str) -> Violation {
    Violation { invariant: "reading", what: format!("partition {partition} is not read on: {error}") }
}

// Client events.
impl World {
    pub(super) fn wake_all(&mut self) {
        for index in 0..self.clients.len() {
            let client = &mut self.clients[index];
            client.core.flush(client.producer);
            self.wake_client(index, 0);
        }
    }

    pub(super) fn wake_client(&mut self, index: usize, delay: u64) {
        let at = self.now + delay;
        let client = &mut self.clients[index];
        if client.wake_at.is_none_or(|set| at < set) {
            client.wake_at = Some(at);
            self.after(delay, SimEvent::Wake { client: index });
        }
    }

    pub(super) fn wake(&mut self, index: usize) -> Step {
        if self.clients[index].wake_at.is_none_or(|at| at > self.now) {
            return Ok(());
        }
        self.clients[index].wake_at = None;
        let now = Duration::from_nanos(self.now);
        while let Some(effect) = self.clients[index].core.poll_effect(now) {
            self.do_for_client(index, effect);
        }
        while let Some(event) = self.clients[index].core.poll_event() {
            if let Event::Answered { request, outcome } = event {
                if index == OPERATOR {
                    self.administered(request, &outcome);
                }
                let client = &mut self.clients[index];
                if client.creation == Some(request) && outcome.is_err() {
                    client.creation = None;
                }
                if let Some((partition, least)) = client.ends.remove(&request)
                    && let Ok(Answer::Offset(end)) = outcome
                {
                    self.history.handle_end(partition, least, end.offset.get());
                }
            }
        }
        let (producer, consumer) = (self.clients[index].producer, self.clients[index].consumer);
        while let Some(delivery) = self.clients[index].core.poll_delivery(producer) {
            self.delivered(index, &delivery);
        }
        while let Some(fetched) = self.clients[index].core.poll_fetched(consumer) {
            self.fetched(fetched)?;
        }
        if let Some(deadline) = self.clients[index].core.deadline(now) {
            let at = u64::try_from(deadline.as_nanos()).unwrap_or(u64::MAX);
            if at < 1_000 * SECOND {
                self.wake_client(index, at.saturating_sub(self.now).max(MICROSECOND));
            }
        }
        Ok(())
    }

    fn do_for_client(&mut self, index: usize, effect: Effect) {
        match effect {
            Effect::Connect { connection: name, endpoint } => {
                let from = Who::Client { client: index, name };
                if let Some((node, port)) = find(&format!("{}:{}", endpoint.host, endpoint.port)) {
                    self.dial(Dial { from, token: DialToken(0), node, port }, 5 * SECOND);
                }
            }
            Effect::Send { connection, segments } => {
                if let Some(&wire) = self.clients[index].wires.get(&connection) {
                    self.send((wire, 0), segments);
                }
            }
            Effect::Close { connection } => {
                if let Some(wire) = self.clients[index].wires.remove(&connection) {
                    self.cut(wire);
                }
            }
        }
    }

    fn delivered(&mut self, index: usize, delivery: &Delivery) {
        let stored = match &delivery.outcome {
            Ok(stored) => stored,
            Err(error) => {
                delivery
                    .records
                    .iter()
                    .for_each(|record| self.history.handle_failed(Value(record.tag.0), error));
                return self.report("delivery given up", [index as u64, delivery.records.len() as u64, 0]);
            }
        };
        if !self.must_persist(partition_of(&delivery.topic, delivery.partition)) {
            return;
        }
        for (position, record) in delivery.records.iter().enumerate() {
            let value = Value(record.tag.0);
            self.history.handle_stored(value, stored.offset(position as u32).map(Offset::get));
            if value >= self.healed_from && !self.is_active() {
                self.takes.extend(self.history.partition_of(value));
            }
        }
    }

    fn fetched(&mut self, fetched: Fetched) -> Step {
        match fetched {
            Fetched::Records { records, .. } => {
                for record in records {
                    let partition = partition_of(&record.topic, record.partition);
                    let found = tag_of(record.key.as_deref(), record.value.as_deref());
                    let value = found.map_or(Value(u64::MAX), |(tag, _)| Value(tag.0));
                    let reader = self.clients[READER].reader;
                    self.history.handle_read(reader, partition, record.offset.get(), value);
                    if self.main_partition(partition).is_some_and(|id| self.is_in_tier(id, record.offset)) {
                        self.count(super::tier::TIER_READ);
                    }
                }
            }
            Fetched::Failed { topic, partition, error } => {
                let partition = partition_of(&topic, partition);
                let reader = self.clients[READER].reader;
                let next = self.history.next_of(reader, partition).unwrap_or_default();
                let may_go_on = match error.code() {
                    // Records deleted by retention are no longer readable.
                    ErrorCode::OffsetOutOfRange => next < self.start_of(partition),
                    // A node restores data that its disk cannot read from the other nodes.
                    ErrorCode::PartitionDamaged => self.plan.faults.contains(&Fault::FailingDisk),
                    _ => false,
                };
                if !may_go_on {
                    return Err(refused(partition, &format!("{error}, at {next}")));
                }
                self.clients[READER].reads.remove(&partition);
            }
        }
        Ok(())
    }

    pub(super) fn client_connected(&mut self, index: usize, name: ConnectionId, wire: u64) {
        if is_worker(name) {
            return self.worker_connected(name, wire);
        }
        if is_probe(name) {
            return self.probe_connected(name, wire);
        }
        if is_call(name) {
            return self.call_connected(name, wire);
        }
        if index >= APPLICANTS {
            return self.applicant_connected(index - APPLICANTS, wire);
        }
        let now = Duration::from_nanos(self.now);
        self.clients[index].wires.insert(name, wire);
        self.clients[index].core.handle_connected(now, name);
        self.wake_client(index, MICROSECOND);
    }

    pub(super) fn client_refused(&mut self, index: usize, name: ConnectionId) {
        if is_worker(name) {
            return self.worker_closed(name);
        }
        if is_probe(name) {
            return self.probe_closed(name);
        }
        if is_call(name) {
            return self.call_closed(name);
        }
        if index >= APPLICANTS {
            return;
        }
        let now = Duration::from_nanos(self.now);
        self.clients[index].core.handle_connect_failed(now, name, "refused".to_owned());
        self.wake_client(index, MICROSECOND);
    }

    pub(super) fn client_sent(&mut self, index: usize, name: ConnectionId) {
        if is_worker(name) {
            return self.worker_sent(name);
        }
        if is_probe(name) {
            return self.probe_sent(name);
        }
        if is_call(name) {
            return self.call_sent(name);
        }
        if index >= APPLICANTS {
            return;
        }
        self.clients[index].core.handle_sent(name);
        self.wake_client(index, MICROSECOND);
    }

    pub(super) fn client_received(&mut self, index: usize, name: ConnectionId, bytes: &[u8]) {
        if is_worker(name) {
            return self.worker_received(name, bytes);
        }
        if is_probe(name) {
            return self.probe_received(name, bytes);
        }
        if is_call(name) {
            return self.call_received(name, bytes);
        }
        if index >= APPLICANTS {
            return self.applicant_received(index - APPLICANTS, bytes);
        }
        let now = Duration::from_nanos(self.now);
        self.clients[index].core.handle_received(now, name, bytes);
        self.wake_client(index, MICROSECOND);
    }

    pub(super) fn client_closed(&mut self, index: usize, name: ConnectionId) {
        if is_worker(name) {
            return self.worker_closed(name);
        }
        if is_probe(name) {
            return self.probe_closed(name);
        }
        if is_call(name) {
            return self.call_closed(name);
        }
        if index >= APPLICANTS {
            return;
        }
        let now = Duration::from_nanos(self.now);
        if self.clients[index].wires.remove(&name).is_some() {
            self.clients[index].core.handle_closed(now, name, "closed".to_owned());
            self.wake_client(index, MICROSECOND);
        }
    }
}

#[expect(missing_docs, reason = "the checks are tests, which their names describe")]
pub(super) mod checks {
    use super::*;

    pub fn a_reader_that_is_given_nothing_more_is_noticed_before_another_one_reads() {
        let mut world = World::new(0, None);
        world.plan.faults = vec![Fault::WallClockJump];
        world.begin();
        while world.is_active() {
            assert_eq!(world.go_on(), Ok(()));
        }
        let Client { core, consumer, .. } = &mut world.clients[READER];
        let partition = core.partition(TOPIC, PartitionIndex(0)).expect("the reader has read it");
        core.unassign(*consumer, partition);
        let stuck = loop {
            if let Err(violation) = world.go_on() {
                break violation;
            }
            assert_ne!(world.phase, Phase::Done, "it has not read what was written since");
        };
        assert!(stuck.what.contains("partition 0 ends at"), "{stuck:?}");
    }
}

#[cfg(test)]
mod tests {
    use ringmain_client::ClientError;

    use super::*;

    #[test]
    fn a_reader_may_be_reported_of_damage_where_disks_fail() {
        let mut world = World::new(0, None);
        let mut report = |faults: &[Fault]| {
            world.plan.faults = faults.to_vec();
            let error = ClientError::refused(ErrorCode::PartitionDamaged, String::new());
            world.fetched(Fetched::Failed { topic: TOPIC.into(), partition: PartitionIndex(0), error })
        };
        assert_eq!(report(&[Fault::Kill, Fault::FailingDisk]), Ok(()));
        assert!(report(&[Fault::Kill]).is_err());
    }
}
