//! The client's logic without IO: it takes events (`handle_*`) and commands, and returns effects and outcomes (`poll_*`).
//!
//! Must never import: sockets, clocks, randomness, threads, an executor. Time is passed as an argument, measured from any fixed origin;
//! jitter comes from a seed. The same code runs under tokio and in the simulator.
//!
//! A driver runs this loop:
//! 1. call [`ClientCore::poll_effect`] until it returns `None`, and connect, send or close as instructed;
//! 2. take outcomes: [`ClientCore::poll_event`], [`ClientCore::poll_delivery`], [`ClientCore::poll_fetched`];
//! 3. wait for an event to pass to a `handle_*` method, a command, or [`ClientCore::deadline`].

mod addresses;
mod admin;
mod appending;
mod attempts;
mod backoff;
mod breaker;
mod calls;
mod cluster;
mod connection;
mod consumer;
mod ends;
mod fetch_span;
mod following;
mod greeting;
pub(crate) mod group;
mod latencies;
mod links;
mod listed_metrics;
mod liveness;
mod metrics;
mod named_metrics;
mod outages;
mod polling;
pub(crate) mod producer;
pub(crate) mod queue;
mod receiving;
mod request;
mod routes;
mod sending;

use core::time::Duration;
use std::collections::VecDeque;
use std::sync::Arc;

use bytes::Bytes;
use ringmain_wire::collections::SortedMap;
use ringmain_wire::ids::{Offset, PartitionId, PartitionIndex};
use ringmain_wire::native::errors::ErrorCode;

pub use self::addresses::Endpoint;
pub use self::breaker::{CircuitBreaker, CircuitState};
pub use self::cluster::Topic;
pub use self::consumer::{ConsumerConfig, Fetched, Position, Record};
pub use self::ends::PartitionEnds;
pub use self::latencies::Latencies;
pub use self::listed_metrics::{Metric, MetricValue};
pub use self::metrics::ClientMetrics;
pub use self::producer::{
    Acks, AppendError, Appended, BatchSerial, Delivery, ProduceRecord, ProducerConfig, ProducerIdentity,
    RecordTag, SentRecord, Stored,
};
pub use self::queue::QueueRecord;
pub use self::request::{Answer, Request};

use self::backoff::Jitter;
use self::breaker::Breaker;
use self::calls::Calls;
pub(crate) use self::calls::{Call, Response};
use self::cluster::Cluster;
use self::connection::Inbound;
pub(crate) use self::consumer::read_batch;
use self::consumer::{Consumer, SentFetch};
pub(crate) use self::ends::{PARTITIONS_MAX as ENDS_PARTITIONS_MAX, decode as decode_ends};
use self::following::FollowedTopics;
use self::links::{Lane, Links};
use self::liveness::{Leaders, Pulse};
pub(crate) use self::outages::Outage;
use self::outages::Outages;
use self::producer::{Producer, SentBatch};
use self::routes::{NodeShard, NodeTarget};
use self::sending::MetadataRefresh;
use crate::error::ClientError;
use crate::security::TlsProblem;

/// Identifies a connection from [`Effect::Connect`] until it closes. IDs are never reused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ConnectionId(pub u64);

/// Identifies a producer of this client.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ProducerKey(pub u64);

/// Identifies a consumer of this client.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ConsumerKey(pub u64);

/// Identifies a request of this client.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct RequestId(pub u64);

/// An action for the driver, which reports the result through the `handle_*` methods.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Effect {
    /// Establish a connection; then [`ClientCore::handle_connected`] or [`ClientCore::handle_connect_failed`].
    Connect {
        /// The ID of the new connection.
        connection: ConnectionId,
        /// The address to connect to.
        endpoint: Endpoint,
    },
    /// Send all segments in order, then call [`ClientCore::handle_sent`]. No further send is issued for the connection before that.
    Send {
        /// The connection to send on.
        connection: ConnectionId,
        /// The bytes.
        segments: Vec<Bytes>,
    },
    /// Close a connection or stop establishing it. Nothing is reported back, and data that still arrives on it is ignored.
    Close {
        /// The connection to close.
        connection: ConnectionId,
    },
}

/// An event that a caller may be waiting for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Event {
    /// The client completed its first handshake with a broker.
    Ready,
    /// No bootstrap address is reachable, and the client has never connected. It keeps trying.
    ConnectFailed(ClientError),
    /// A request has completed.
    Answered {
        /// The request's ID.
        request: RequestId,
        /// The response or the error.
        outcome: Result<Answer, ClientError>,
    },
}

/// The client's connection and timeout settings.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClientConfig {
    /// The program's name in the broker's log. Default: `ringmain-client/` and the version.
    pub client_name: String,
    /// How long establishing a connection may take, including the handshake. Default: 5 s.
    pub connect_timeout: Duration,
    /// How long a response may take before the connection is considered dead and the request fails. Default: 30 s.
    pub request_timeout: Duration,
    /// A connection that is idle for this long is closed, and reopened when needed; one is always kept open. Should be shorter than the
    /// idle timeout of firewalls and load balancers on the path, often 10 minutes. Default: 9 minutes.
    pub idle_timeout: Duration,
}

impl Default for ClientConfig {
    fn default() -> Self {
        Self {
            client_name: concat!("ringmain-client/", env!("CARGO_PKG_VERSION")).to_owned(),
            connect_timeout: Duration::from_secs(5),
            request_timeout: Duration::from_secs(30),
            idle_timeout: Duration::from_secs(540),
        }
    }
}

/// The purpose of an in-flight request, used to route its response.
#[derive(Debug)]
pub(crate) enum Purpose {
    Metadata {
        includes_leaders: bool,
    },
    Pulse,
    Login,
    Call {
        id: RequestId,
        is_typed: bool,
    },
    Identity(ProducerKey),
    Produce {
        producer: ProducerKey,
        is_leader: bool,
        batches: Vec<SentBatch>,
        sent_at: Duration,
    },
    Fetch {
        consumer: ConsumerKey,
        shard: NodeShard,
        parts: Vec<SentFetch>,
        is_incremental: bool,
        sent_at: Duration,
        span: tracing::Span,
    },
}

/// One client: its connections, metadata, producers, consumers and requests. View: one process.
#[derive(Debug)]
pub struct ClientCore {
    config: ClientConfig,
    cluster: Cluster,
    links: Links,
    calls: Calls,
    producers: SortedMap<ProducerKey, Producer>,
    consumers: SortedMap<ConsumerKey, Consumer>,
    following: FollowedTopics,
    metadata: MetadataRefresh,
    pulses: SortedMap<NodeTarget, Pulse>,
    leaders: Leaders,
    /// Whether the shard map was found to be stale, so that it must be fetched with a new handshake.
    is_shard_map_stale: bool,
    ever_ready: bool,
    key_next: u64,
    jitter: Jitter,
    authenticator: greeting::Authenticator,
    metrics: ClientMetrics,
    outages: Outages,
    breaker: Breaker,
    effects: VecDeque<Effect>,
    events: VecDeque<Event>,
}

// Getters.
impl ClientCore {
    /// Returns the memory used by a producer's records that have no outcome yet.
    pub fn buffered_bytes(&self, producer: ProducerKey) -> usize {
        self.producers.get(&producer).map_or(0, Producer::buffered_bytes)
    }

    /// Returns a position after all records appended so far, for [`ClientCore::is_flushed`].
    pub fn flush_mark(&self, producer: ProducerKey) -> u64 {
        self.producers.get(&producer).map_or(0, Producer::serial_next)
    }

    /// Returns whether every record before `mark` has an outcome.
    pub fn is_flushed(&self, producer: ProducerKey, mark: u64) -> bool {
        let oldest = self.producers.get(&producer).and_then(Producer::oldest_serial);
        oldest.is_none_or(|oldest| oldest >= mark)
    }

    /// Returns the ID of a topic's partition, if the client knows it.
    pub fn partition(&self, topic: &str, partition: PartitionIndex) -> Option<PartitionId> {
        self.cluster.topic(topic)?.partition(partition).ok()
    }

    /// Returns whether the metadata of a known topic is being refreshed.
    pub fn is_refreshing(&self, topic: &str) -> bool {
        self.cluster.is_stale(topic)
    }

    /// Returns a consumer's position in an assigned partition.
    pub fn position(&self, consumer: ConsumerKey, partition: PartitionId) -> Option<Position> {
        self.consumers.get(&consumer)?.position(partition)
    }

    /// Returns the time by which [`ClientCore::poll_effect`] must be called even if nothing else happens. Call this after `poll_effect` has
    /// returned `None` for the same `now`.
    pub fn deadline(&self, now: Duration) -> Option<Duration> {
        let metadata = [self.metadata.retry_at, self.metadata.refresh_at].into_iter();
        let metadata = metadata.chain(self.following.deadline()).filter(|&at| at > now).min();
        let producers = self.producers.values().filter_map(|producer| producer.deadline(now));
        let consumers = self.consumers.values().filter_map(|consumer| consumer.deadline(now));
        let links = self.links.deadline(now, self.config.idle_timeout);
        [links, self.calls.deadline(now), metadata]
            .into_iter()
            .flatten()
            .chain(self.probe_deadline(now))
            .chain(self.authenticator.token_check_at)
            .chain(producers)
            .chain(consumers)
            .min()
    }
}

// Events.
impl ClientCore {
    /// Handles an established connection.
    pub fn handle_connected(&mut self, now: Duration, connection: ConnectionId) {
        let greeted = self.start_handshake(now);
        self.links.handle_connected(connection, greeted);
        self.metrics.connections_established += 1;
    }

    /// Handles a failed connection attempt.
    pub fn handle_connect_failed(&mut self, now: Duration, connection: ConnectionId, reason: String) {
        if let Some(lane) = self.links.lane(connection) {
            self.fail_link(now, lane, None, reason);
        }
    }

    /// Handles a TLS error that prevented or ended a connection.
    pub fn handle_tls_failed(&mut self, now: Duration, connection: ConnectionId, problem: TlsProblem) {
        let Some(lane) = self.links.lane(connection) else { return };
        let reason = problem.to_string();
        // A connection that was already in use is treated like any other lost connection.
        let endpoint = self.links.dialled(lane).filter(|_| !self.links.is_ready(lane)).cloned();
        let error = endpoint.map(|endpoint| ClientError::Tls { endpoint, problem });
        self.fail_link(now, lane, error, reason);
    }

    /// Handles received bytes. Returns whether they completed a frame; if not, there is nothing new to poll.
    pub fn handle_received(&mut self, now: Duration, connection: ConnectionId, bytes: &[u8]) -> bool {
        let Some(lane) = self.links.lane(connection) else { return false };
        let Some(connection_mut) = self.links.connection_mut(lane) else { return false };
        connection_mut.handle_received(bytes);
        self.breaker.handle_time(now);
        self.pulses.entry(lane.way()).or_default().handle_activity(now);
        let mut completed = false;
        // Handling a frame may close the link.
        while let Some(connection_mut) = self.links.connection_mut(lane) {
            let handled = match connection_mut.poll_inbound() {
                Ok(None) => return completed,
                Ok(Some(Inbound::Requested)) => Ok(()),
                Ok(Some(Inbound::HandshakeDone(hello))) => {
                    self.authenticator.refusal = None;
                    self.handle_handshake(lane, &hello)
                }
                Ok(Some(Inbound::Response(response))) => {
                    self.links.reset_backoff(lane);
                    self.handle_response(now, lane, response)
                }
                Err(error) => Err(error),
            };
            if let Err(error) = handled {
                self.effects.push_back(Effect::Close { connection });
                let reason = error.to_string();
                self.fail_link(now, lane, Some(error), reason);
                return true;
            }
            completed = true;
        }
        true
    }

    /// Reports that the bytes of the last [`Effect::Send`] were written to the socket, so that more can be sent.
    pub fn handle_sent(&mut self, connection: ConnectionId) {
        for purpose in self.links.handle_sent(connection) {
            if let Purpose::Produce { producer, batches, .. } = purpose
                && let Some(producer) = self.producers.get_mut(&producer)
            {
                producer.handle_sent(self.breaker.now(), &batches);
            }
        }
    }

    /// Handles a connection that broke or was closed by the remote side.
    pub fn handle_closed(&mut self, now: Duration, connection: ConnectionId, reason: String) {
        if let Some(lane) = self.links.lane(connection) {
            self.fail_link(now, lane, None, reason);
        }
    }
}

// Commands.
impl ClientCore {
    /// Creates a client that tries the `bootstrap` addresses in turn. `seed` randomizes its retries and must differ between clients.
    ///
    /// # Panics
    /// Panics if `bootstrap` is empty.
    pub fn new(config: ClientConfig, bootstrap: Vec<Endpoint>, seed: u64) -> Self {
        let mut links = Links::default();
        links.want(Duration::ZERO, Lane::Control);
        Self {
            config,
            cluster: Cluster::new(bootstrap),
            links,
            calls: Calls::default(),
            producers: SortedMap::new(),
            consumers: SortedMap::new(),
            following: FollowedTopics::default(),
            metadata: MetadataRefresh::default(),
            pulses: SortedMap::new(),
            leaders: Leaders::default(),
            is_shard_map_stale: false,
            ever_ready: false,
            key_next: 0,
            jitter: Jitter::new(seed),
            authenticator: greeting::Authenticator::default(),
            metrics: ClientMetrics::default(),
            outages: Outages::default(),
            breaker: Breaker::default(),
            effects: VecDeque::new(),
            events: VecDeque::new(),
        }
    }

    /// Stops waiting for a request's response. The request may still be executed.
    pub fn forget(&mut self, request: RequestId) {
        self.calls.forget(request);
    }

    /// Returns the topic with that name, or `None` while its metadata is being fetched.
    ///
    /// # Errors
    /// Returns an error if the topic does not exist. The next call fetches its metadata again.
    pub fn topic(&mut self, name: &str) -> Result<Option<Arc<Topic>>, ClientError> {
        self.cluster.want(name)
    }

    /// Refreshes the metadata of a known topic, since other clients may have added partitions.
    pub fn refresh_topic(&mut self, name: &str) {
        self.cluster.mark_stale(name);
    }

    /// Returns whether [`ClientCore::topic`] or [`ClientCore::append`] has queued a metadata request since the last call. Drivers that call
    /// these methods outside their loop must then wake the loop.
    pub fn take_newly_wanted(&mut self) -> bool {
        self.cluster.take_newly_wanted()
    }

    /// Opens a producer. An idempotent producer gets its own producer ID.
    pub fn open_producer(&mut self, config: ProducerConfig) -> ProducerKey {
        let key = ProducerKey(self.next_key());
        self.producers.insert(key, Producer::new(config, self.jitter.next()));
        key
    }

    /// Opens a producer that never splits a rejected batch.
    pub(crate) fn open_atomic_producer(&mut self, config: ProducerConfig) -> ProducerKey {
        let key = ProducerKey(self.next_key());
        self.producers.insert(key, Producer::atomic(config, self.jitter.next()));
        key
    }

    /// Opens a producer that resends the records of an earlier one without duplicating those already stored. Each partition must get the
    /// same records in the same order and the same batches: with an infinite `linger` and [`ClientCore::flush`] after the last record,
    /// `batch_bytes` alone determines the batches. So an invalid record fails its whole batch. After the first failure the producer accepts
    /// no more records.
    pub fn resume_producer(&mut self, config: ProducerConfig, identity: ProducerIdentity) -> ProducerKey {
        let key = ProducerKey(self.next_key());
        self.producers.insert(key, Producer::resumed(config, self.jitter.next(), identity));
        key
    }

    /// Returns the producer's ID and epoch, or `None` if the broker has not assigned them yet or the producer needs none.
    pub fn producer_identity(&self, producer: ProducerKey) -> Option<ProducerIdentity> {
        self.producers.get(&producer)?.identity()
    }

    /// Sends all of a producer's buffered records without lingering.
    pub fn flush(&mut self, producer: ProducerKey) {
        if let Some(producer) = self.producers.get_mut(&producer) {
            producer.flush();
        }
    }

    /// Stops a producer from accepting records. Buffered records are still delivered.
    pub fn end_producer(&mut self, producer: ProducerKey) {
        if let Some(producer) = self.producers.get_mut(&producer) {
            producer.end();
        }
    }

    /// Closes a producer. Records without an outcome are returned as failed.
    pub fn close_producer(&mut self, producer: ProducerKey) -> Vec<Delivery> {
        if let Some(producer) = self.producers.get_mut(&producer) {
            producer.fail_all(&ClientError::Closed);
            self.metrics.delivery_latency.add(&producer.latencies);
        }
        let failed = core::iter::from_fn(|| self.poll_delivery(producer)).collect();
        self.producers.remove(&producer);
        failed
    }

    /// Returns whether, since the last call, any producer that reported being [full](AppendError::Full) has freed buffer space.
    pub fn take_producer_room(&mut self) -> bool {
        // Do not short-circuit: every producer's flag must be cleared.
        self.producers.values_mut().fold(false, |any, producer| producer.take_room() | any)
    }

    /// Returns whether records taken from a consumer since the last call freed space for a waiting fetch. If so,
    /// [`ClientCore::poll_effect`] has work to do.
    pub fn take_room(&mut self, consumer: ConsumerKey) -> bool {
        self.consumers.get_mut(&consumer).is_some_and(Consumer::take_room)
    }

    /// Opens a consumer with no assigned partitions.
    pub fn open_consumer(&mut self, config: ConsumerConfig) -> ConsumerKey {
        let key = ConsumerKey(self.next_key());
        self.consumers.insert(key, Consumer::new(config, self.jitter.next()));
        key
    }

    /// Starts reading a partition at `offset`, or seeks there if it is already assigned.
    ///
    /// # Errors
    /// Returns an error if the topic has no such partition or has been deleted.
    pub fn assign(
        &mut self,
        consumer: ConsumerKey,
        topic: &Topic,
        partition: PartitionIndex,
        offset: Offset,
    ) -> Result<(), ClientError> {
        let partition = topic.partition(partition)?;
        if self.cluster.topic_by_id(topic.id).is_none() {
            // The deletion was reported earlier and would not be reported again to this consumer.
            let code = ErrorCode::UnknownTopicOrPartition;
            return Err(ClientError::refused(code, String::new()).with_topic_name(&topic.name));
        }
        let consumer = self.consumers.get_mut(&consumer).ok_or(ClientError::Closed)?;
        consumer.assign(topic, partition, offset);
        Ok(())
    }

    /// Stops reading a partition.
    pub fn unassign(&mut self, consumer: ConsumerKey, partition: PartitionId) {
        if let Some(consumer) = self.consumers.get_mut(&consumer) {
            consumer.unassign(partition);
        }
    }

    /// Stops reading all partitions, including those of deleted topics and those not yet in the metadata.
    pub(crate) fn unassign_all(&mut self, consumer: ConsumerKey) {
        if let Some(consumer) = self.consumers.get_mut(&consumer) {
            consumer.unassign_all();
        }
    }

    /// Pauses or resumes the delivery of a partition's records. The position is kept.
    pub fn set_paused(&mut self, consumer: ConsumerKey, partition: PartitionId, paused: bool) {
        if let Some(consumer) = self.consumers.get_mut(&consumer) {
            consumer.set_paused(partition, paused);
        }
    }

    /// Closes a consumer and its connections.
    pub fn close_consumer(&mut self, consumer: ConsumerKey) {
        self.consumers.remove(&consumer);
        self.following.handle_closed(consumer);
        for lane in self.links.fetch_lanes(consumer) {
            self.remove_link(lane);
        }
        self.remove_link(Lane::Group(consumer));
    }
}

// Internal helpers.
impl ClientCore {
    fn remove_link(&mut self, lane: Lane) {
        let connection = self.links.remove(lane);
        self.effects.extend(connection.map(|connection| Effect::Close { connection }));
    }

    const fn next_key(&mut self) -> u64 {
        let key = self.key_next;
        self.key_next += 1;
        key
    }
}

#[cfg(test)]
mod tests;
