//! A simulated client: the production client core, its workload, and its reports to the checker.

use core::time::Duration;
use std::collections::BTreeMap;
use std::sync::Arc;

use ringmain_client::ClientError;
use ringmain_client::core::{
    Answer, ClientConfig, ClientCore, ConnectionId, ConsumerConfig, ConsumerKey, Delivery, Effect, Endpoint,
    Event, Fetched, ProducerKey, RequestId,
};
use ringmain_wire::ids::{Offset, PartitionId, PartitionIndex};
use ringmain_wire::native::errors::ErrorCode;

use super::checker::Violation;
use super::node::SHARED_PORT;
use super::queue::SimEvent;
use super::world::{CLIENTS, Step, World};
use super::{MICROSECOND, SECOND};

/// Index of the client that reads everything at the end. It follows the workload clients.
pub(super) const READER: usize = CLIENTS;

/// One client.
#[derive(Debug)]
pub(super) struct SimClient {
    pub(super) core: ClientCore,
    pub(super) links: BTreeMap<ConnectionId, u64>,
    pub(super) producers: Vec<SimProducer>,
    pub(super) producers_made: u64,
    pub(super) consumer: ConsumerKey,
    pub(super) reading: BTreeMap<(Arc<str>, PartitionIndex), Reading>,
    pub(super) pending_requests: BTreeMap<RequestId, PendingRequest>,
    /// The client processes nothing until this time.
    pub(super) stalled_until: u64,
    wake_at: Option<u64>,
}

/// One of a client's producers.
#[derive(Debug)]
pub(super) struct SimProducer {
    pub(super) key: ProducerKey,
    /// The producer's number, unique across all clients.
    pub(super) number: u64,
    pub(super) idempotent: bool,
}

/// A partition that a client reads, and its read position.
#[derive(Clone, Copy, Debug)]
pub(super) struct Reading {
    pub(super) partition: PartitionId,
    pub(super) next: Offset,
    /// When the client started reading it.
    pub(super) since: u64,
}

/// A client's pending request.
#[derive(Debug)]
pub(super) enum PendingRequest {
    Create(String),
    AddPartitions,
    Delete(String),
    Offset,
    /// Looks up a partition's start offset in order to read from there.
    Begin(&'static str, PartitionIndex),
}

/// A connection event that is delivered to a client.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Dial {
    Connected,
    Refused,
    Sent,
    Closed,
}

impl SimClient {
    pub(super) fn new(index: usize, seed: u64) -> Self {
        let config = ClientConfig { client_name: format!("client {index}"), ..ClientConfig::default() };
        let bootstrap = vec![Endpoint { host: "node".to_owned(), port: SHARED_PORT }];
        let mut core = ClientCore::new(config, bootstrap, seed);
        let consumer = core.open_consumer(ConsumerConfig {
            prefetch_bytes_max: 256 << 10,
            fetch_wait: Duration::from_millis(40),
            ..ConsumerConfig::default()
        });
        Self {
            core,
            links: BTreeMap::new(),
            producers: Vec::new(),
            producers_made: 0,
            consumer,
            reading: BTreeMap::new(),
            pending_requests: BTreeMap::new(),
            stalled_until: 0,
            wake_at: None,
        }
    }

    /// Ends the client's own faults.
    pub(super) fn heal(&mut self, now: u64) {
        self.stalled_until = self.stalled_until.min(now);
        for producer in &self.producers {
            self.core.flush(producer.key);
        }
    }

    /// Returns whether every request has received its response.
    pub(super) fn has_response(&self) -> bool {
        self.pending_requests.is_empty()
    }

    /// Returns whether every record has an outcome.
    pub(super) fn is_drained(&self) -> bool {
        self.producers.iter().all(|producer| {
            let mark = self.core.flush_mark(producer.key);
            self.core.is_flushed(producer.key, mark)
        })
    }
}

// Client events.
impl World {
    /// Schedules a client to run after `delay`.
    pub(super) fn wake_client(&mut self, index: usize, delay: u64) {
        let at = self.now + delay;
        let client = &mut self.clients[index];
        if client.wake_at.is_none_or(|set| at < set) {
            client.wake_at = Some(at);
            self.after(delay, SimEvent::Wake { client: index });
        }
    }

    /// Delivers a connection event to a client.
    pub(super) fn notify_client_of_connection(&mut self, index: usize, name: ConnectionId, what: Dial) {
        let now = Duration::from_nanos(self.now);
        let core = &mut self.clients[index].core;
        match what {
            Dial::Connected => core.handle_connected(now, name),
            Dial::Refused => core.handle_connect_failed(now, name, "refused".to_owned()),
            Dial::Sent => core.handle_sent(name),
            Dial::Closed => core.handle_closed(now, name, "closed".to_owned()),
        }
        self.wake_client(index, 5 * MICROSECOND);
    }

    /// Has a client read the bytes that have arrived on one connection.
    pub(super) fn read_by_client(&mut self, index: usize, link: u64) {
        let now = Duration::from_nanos(self.now);
        if let Some((name, bytes)) = self.take_arrived(link) {
            let middle = self.random.schedule.below(bytes.len() as u64 + 1) as usize;
            for piece in [&bytes[..middle], &bytes[middle..]] {
                if !piece.is_empty() {
                    self.clients[index].core.handle_received(now, name, piece);
                }
            }
        }
    }

    /// Has a client process everything that is pending.
    pub(super) fn wake(&mut self, index: usize) -> Step {
        let client = &mut self.clients[index];
        if client.wake_at.is_some_and(|at| at > self.now) {
            return Ok(());
        }
        client.wake_at = None;
        if client.stalled_until > self.now {
            let delay = client.stalled_until - self.now;
            self.wake_client(index, delay);
            return Ok(());
        }
        let links: Vec<u64> = client.links.values().copied().collect();
        for link in links {
            self.read_by_client(index, link);
        }
        let now = Duration::from_nanos(self.now);
        if index == READER {
            self.read_everything(index);
        }
        loop {
            let mut moved = false;
            while let Some(effect) = self.clients[index].core.poll_effect(now) {
                moved = true;
                self.carry_out(index, effect);
            }
            while let Some(event) = self.clients[index].core.poll_event() {
                moved = true;
                if let Event::Answered { request, outcome } = event {
                    self.handle_response(index, request, outcome)?;
                }
            }
            let producers: Vec<(ProducerKey, bool)> = self.clients[index]
                .producers
                .iter()
                .map(|producer| (producer.key, producer.idempotent))
                .collect();
            for (producer, idempotent) in producers {
                while let Some(delivery) = self.clients[index].core.poll_delivery(producer) {
                    moved = true;
                    self.delivered(&delivery, idempotent)?;
                }
            }
            let consumer = self.clients[index].consumer;
            while let Some(fetched) = self.clients[index].core.poll_fetched(consumer) {
                moved = true;
                self.fetched(index, fetched)?;
            }
            if !moved {
                break;
            }
        }
        self.note("client", [index as u64, 0, 0]);
        if let Some(deadline) = self.clients[index].core.deadline(now) {
            let at = u64::try_from(deadline.as_nanos()).unwrap_or(u64::MAX);
            if at < 1000 * SECOND {
                self.wake_client(index, at.saturating_sub(self.now).max(MICROSECOND));
            }
        }
        Ok(())
    }

    fn carry_out(&mut self, index: usize, effect: Effect) {
        match effect {
            Effect::Connect { connection, endpoint } => self.dial(index, connection, endpoint.port),
            Effect::Send { connection, segments } => {
                if let Some(&link) = self.clients[index].links.get(&connection) {
                    self.send_by_client(link, segments);
                }
            }
            Effect::Close { connection } => {
                if let Some(&link) = self.clients[index].links.get(&connection) {
                    self.close_by_client(link);
                }
            }
        }
    }

    fn delivered(&mut self, delivery: &Delivery, idempotent: bool) -> Step {
        match &delivery.outcome {
            Ok(stored) => {
                for (index, record) in delivery.records.iter().enumerate() {
                    let offset = stored.offset(index as u32);
                    if offset.is_none() && !idempotent {
                        // Sent with acks=0, so there is no guarantee.
                        continue;
                    }
                    let partition = self.checker.handle_acknowledged(record.tag, offset)?;
                    self.met.acknowledged += 1;
                    if stored.duplicate && index == 0 && idempotent {
                        self.met.dedup += 1;
                        let recovered =
                            offset.is_some_and(|offset| self.node.had_recovered(partition, offset.get()));
                        self.met.dedup_after_restart += u64::from(recovered);
                    }
                }
                Ok(())
            }
            Err(error) => {
                let code = error.code();
                match (error, code) {
                    (ClientError::OrderBroken | ClientError::TimedOut { .. }, _) => Ok(()),
                    // With acks=0 nothing is retried.
                    (ClientError::ConnectionLost { .. }, _) if !idempotent => Ok(()),
                    (_, ErrorCode::UnknownTopicOrPartition) => Ok(()),
                    (_, ErrorCode::PartitionDamaged) => {
                        let records = &delivery.records;
                        records
                            .iter()
                            .try_for_each(|record| self.checker.handle_refused_as_damaged(record.tag))
                    }
                    (_, ErrorCode::OutOfOrderSequence | ErrorCode::UnknownProducer) => {
                        let records = &delivery.records;
                        records.iter().try_for_each(|record| self.checker.handle_sequence_refused(record.tag))
                    }
                    _ => {
                        let what = format!("a delivery failed for no reason that there is: {error}");
                        Err(Violation { invariant: "liveness", what })
                    }
                }
            }
        }
    }

    fn fetched(&mut self, index: usize, fetched: Fetched) -> Step {
        match fetched {
            Fetched::Records { records, .. } => {
                for record in records {
                    let position = (record.topic, record.partition);
                    let Some(reading) = self.clients[index].reading.get_mut(&position) else { continue };
                    let may_skip =
                        self.checker.is_compacted(reading.partition) && record.offset > reading.next;
                    if record.offset != reading.next && !may_skip {
                        let what = format!(
                            "{} was read from {} on, and {} came",
                            reading.partition, reading.next, record.offset
                        );
                        return Err(Violation { invariant: "I7", what });
                    }
                    reading.next = record.offset.plus(1);
                    let (partition, offset) = (reading.partition, record.offset);
                    self.met.consumed += 1;
                    let (key, value) = (record.key.as_deref(), record.value.as_deref());
                    self.checker.handle_consumed(partition, offset, key, value)?;
                }
                Ok(())
            }
            Fetched::Failed { topic, partition, error } => {
                let reading = self.clients[index].reading.remove(&(Arc::clone(&topic), partition));
                match error.code() {
                    ErrorCode::OffsetOutOfRange | ErrorCode::UnknownTopicOrPartition => Ok(()),
                    ErrorCode::PartitionDamaged => {
                        let goes_on =
                            reading.map(|reading| self.check_read_refusal(index, reading)).transpose()?;
                        if let Some(offset) = goes_on.flatten() {
                            self.read_from(index, &topic, partition, offset);
                        }
                        Ok(())
                    }
                    _ => {
                        let what = format!("a consumer failed: {error}");
                        Err(Violation { invariant: "I8", what })
                    }
                }
            }
        }
    }

    fn handle_response(
        &mut self,
        index: usize,
        request: RequestId,
        outcome: Result<Answer, ClientError>,
    ) -> Step {
        let Some(pending) = self.clients[index].pending_requests.remove(&request) else { return Ok(()) };
        match (pending, outcome) {
            (PendingRequest::Create(name), Ok(Answer::Topic(topic))) => {
                self.met.topics_created += 1;
                self.met.topics_recreated += u64::from(self.checker.was_deleted(&name));
                self.checker.handle_created(topic.id, &name)
            }
            (PendingRequest::AddPartitions, Ok(_)) => {
                self.met.partitions_added += 1;
                Ok(())
            }
            (PendingRequest::Delete(name), Ok(Answer::Deleted(deleted))) => {
                self.met.topics_deleted += 1;
                self.checker.handle_deletion_response(&name, Some(deleted.id));
                Ok(())
            }
            (PendingRequest::Delete(name), Err(error))
                if error.code() == ErrorCode::UnknownTopicOrPartition =>
            {
                self.checker.handle_deletion_response(&name, None);
                Ok(())
            }
            (PendingRequest::Begin(name, partition), Ok(Answer::Offset(begin))) => {
                self.read_from(index, name, partition, begin.offset);
                Ok(())
            }
            _ => Ok(()),
        }
    }
}
