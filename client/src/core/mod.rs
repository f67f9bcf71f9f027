//! The client without sockets: events go in (`handle_*`), commands are given, effects and outcomes come out (`poll_*`).
//!
//! Must never import: sockets, clocks, randomness, threads, an executor. Time is an argument, counted from any moment
//! that does not change; jitter comes from a seed. The same code runs under tokio and in the simulator.
//!
//! A carrier of effects does, in a loop:
//! 1. [`ClientCore::poll_effect`] until `None`: connect, send, close;
//! 2. take outcomes: [`ClientCore::poll_event`], [`ClientCore::poll_delivery`], [`ClientCore::poll_fetched`];
//! 3. wait for something to hand to a `handle_*` method, a command, or [`ClientCore::deadline`].

mod addresses;
mod appending;
mod backoff;
mod breaker;
mod cluster;
mod connection;
mod consumer;
mod ends;
mod fetch_span;
mod following;
mod greeting;
pub(crate) mod group;
mod inquiry;
mod latencies;
mod links;
mod listed_metrics;
mod metrics;
mod named_metrics;
mod outages;
mod polling;
pub(crate) mod producer;
mod pulse;
mod receiving;
mod request;
mod routes;
mod sending;
mod tries;

use core::time::Duration;
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use bytes::Bytes;
use ringmain_wire::ids::{Offset, PartitionId, PartitionIndex, ShardId};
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
pub use self::request::{Answer, Request};

use self::backoff::Jitter;
use self::breaker::Breaker;
use self::cluster::Cluster;
use self::connection::Arrival;
use self::consumer::{Consumer, SentFetch};
use self::ends::EndsRequests;
pub(crate) use self::ends::{Ends, PARTITIONS_MAX as ENDS_PARTITIONS_MAX};
use self::following::Following;
use self::group::GroupRequests;
use self::inquiry::Inquiries;
pub(crate) use self::inquiry::Inquiry;
use self::links::{Lane, Links};
pub(crate) use self::outages::Outage;
use self::outages::Outages;
use self::producer::{Producer, SentBatch};
use self::pulse::{Leaders, Pulse};
use self::request::Requests;
use self::routes::{NodeShard, Way};
use self::sending::MetadataRefresh;
use crate::error::ClientError;
use crate::security::TlsProblem;

/// Names a connection between [`Effect::Connect`] and its end; never used again.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ConnectionId(pub u64);

/// Names a producer of this client.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ProducerKey(pub u64);

/// Names a consumer of this client.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ConsumerKey(pub u64);

/// Names a question of this client.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct RequestId(pub u64);

/// What the carrier has to do. It reports back with the `handle_*` methods.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Effect {
    /// Establish a connection; then [`ClientCore::handle_connected`] or [`ClientCore::handle_connect_failed`].
    Connect {
        /// Its name from now on.
        connection: ConnectionId,
        /// Where to.
        endpoint: Endpoint,
    },
    /// Send all of it in order; then [`ClientCore::handle_sent`], before which nothing more is given for this
    /// connection.
    Send {
        /// On which connection.
        connection: ConnectionId,
        /// The bytes.
        segments: Vec<Bytes>,
    },
    /// Close it, or stop establishing it. Nothing is reported back, and what still arrives on it is ignored.
    Close {
        /// Which one.
        connection: ConnectionId,
    },
}

/// What happened that someone may wait for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Event {
    /// A broker greeted this client for the first time.
    Ready,
    /// No bootstrap address could be reached, and none ever was. The client goes on trying.
    ConnectFailed(ClientError),
    /// A question has its outcome.
    Answered {
        /// Which one.
        request: RequestId,
        /// The answer, or why there is none.
        outcome: Result<Answer, ClientError>,
    },
}

/// How a client connects and waits.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClientConfig {
    /// Names the program in the broker's log. Default: `ringmain-client/` and the version.
    pub client_name: String,
    /// How long establishing a connection, greeting included, may take. Default: 5 s.
    pub connect_timeout: Duration,
    /// How long an answer may take before the connection counts as dead, and a question as failed. Default: 30 s.
    pub request_timeout: Duration,
    /// A connection that nothing went over for so long is closed, and made again when it is needed; one is always kept. To
    /// be shorter than what firewalls and balancers on the way allow, often 10 minutes. Default: 9 minutes.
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

/// What a request on a connection is for.
#[derive(Debug)]
pub(crate) enum Purpose {
    Metadata {
        tells_leaders: bool,
    },
    Pulse,
    Request(RequestId),
    Ends(RequestId),
    Inquiry(RequestId),
    Group(RequestId),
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
        sent_at: Duration,
        span: tracing::Span,
    },
}

/// One client: its connections, metadata, producers, consumers and questions. View: one process.
#[derive(Debug)]
pub struct ClientCore {
    config: ClientConfig,
    cluster: Cluster,
    links: Links,
    requests: Requests,
    ends: EndsRequests,
    inquiries: Inquiries,
    groups: GroupRequests,
    producers: BTreeMap<ProducerKey, Producer>,
    consumers: BTreeMap<ConsumerKey, Consumer>,
    following: Following,
    metadata: MetadataRefresh,
    pulses: BTreeMap<Way, Pulse>,
    leaders: Leaders,
    /// A shard was not where the map says: the map is asked for again with a new greeting.
    map_outdated: bool,
    ever_ready: bool,
    key_next: u64,
    jitter: Jitter,
    speaker: greeting::Speaker,
    metrics: ClientMetrics,
    outages: Outages,
    breaker: Breaker,
    effects: VecDeque<Effect>,
    events: VecDeque<Event>,
}

// Getters.
impl ClientCore {
    /// Memory taken by a producer's records that have no outcome yet.
    pub fn buffered_bytes(&self, producer: ProducerKey) -> usize {
        self.producers.get(&producer).map_or(0, Producer::buffered_bytes)
    }

    /// A mark behind every record that was appended so far, for [`ClientCore::is_flushed`].
    pub fn flush_mark(&self, producer: ProducerKey) -> u64 {
        self.producers.get(&producer).map_or(0, Producer::serial_next)
    }

    /// Whether every record before that mark has its outcome.
    pub fn is_flushed(&self, producer: ProducerKey, mark: u64) -> bool {
        let oldest = self.producers.get(&producer).and_then(Producer::oldest_serial);
        oldest.is_none_or(|oldest| oldest >= mark)
    }

    /// The partition of that name, if the client knows of it.
    pub fn partition(&self, topic: &str, partition: PartitionIndex) -> Option<PartitionId> {
        self.cluster.topic(topic)?.partition(partition).ok()
    }

    /// Whether a topic that is known is being asked for again.
    pub fn is_refreshing(&self, topic: &str) -> bool {
        self.cluster.is_stale(topic)
    }

    /// Where a consumer stands in a partition that it reads.
    pub fn position(&self, consumer: ConsumerKey, partition: PartitionId) -> Option<Position> {
        self.consumers.get(&consumer)?.position(partition)
    }

    /// When [`ClientCore::poll_effect`] has to be called at the latest, though nothing else happens; to be asked for
    /// after it has returned `None` for this `now`.
    pub fn deadline(&self, now: Duration) -> Option<Duration> {
        let metadata = [self.metadata.retry_at, self.metadata.refresh_at].into_iter();
        let metadata = metadata.chain(self.following.deadline()).filter(|&at| at > now).min();
        let producers = self.producers.values().filter_map(|producer| producer.deadline(now));
        let consumers = self.consumers.values().filter_map(|consumer| consumer.deadline(now));
        let links = self.links.deadline(now, self.config.idle_timeout);
        [
            links,
            self.requests.deadline(now),
            self.ends.deadline(),
            self.inquiries.deadline(now),
            self.groups.deadline(),
            metadata,
        ]
        .into_iter()
        .flatten()
        .chain(self.pulse_deadline(now))
        .chain(producers)
        .chain(consumers)
        .min()
    }
}

// Something happened.
impl ClientCore {
    /// A connection was established.
    pub fn handle_connected(&mut self, now: Duration, connection: ConnectionId) {
        let greeted = self.greet(now);
        self.links.handle_connected(connection, greeted);
        self.metrics.connections_established += 1;
    }

    /// A connection could not be established.
    pub fn handle_connect_failed(&mut self, now: Duration, connection: ConnectionId, reason: String) {
        if let Some(lane) = self.links.lane(connection) {
            self.fail_link(now, lane, None, reason);
        }
    }

    /// A connection that was to be encrypted could not be, or ended over that.
    pub fn handle_tls_failed(&mut self, now: Duration, connection: ConnectionId, problem: TlsProblem) {
        let Some(lane) = self.links.lane(connection) else { return };
        let reason = problem.to_string();
        // One that has served was lost like any other.
        let endpoint = self.links.dialled(lane).filter(|_| !self.links.is_ready(lane)).cloned();
        let error = endpoint.map(|endpoint| ClientError::Tls { endpoint, problem });
        self.fail_link(now, lane, error, reason);
    }

    /// Bytes arrived. Returns whether they completed something: otherwise nothing has become possible that was not.
    pub fn handle_received(&mut self, now: Duration, connection: ConnectionId, bytes: &[u8]) -> bool {
        let Some(lane) = self.links.lane(connection) else { return false };
        let Some(wire) = self.links.wire(lane) else { return false };
        wire.handle_received(bytes);
        self.breaker.handle_time(now);
        self.pulses.entry(lane.way()).or_default().handle_heard(now);
        let mut completed = false;
        // Taking what arrived may take the link down.
        while let Some(wire) = self.links.wire(lane) {
            let handled = match wire.poll_arrival() {
                Ok(None) => return completed,
                Ok(Some(Arrival::Asked)) => Ok(()),
                Ok(Some(Arrival::Greeted(hello))) => self.handle_greeted(lane, &hello),
                Ok(Some(Arrival::Answer(answer))) => {
                    self.links.handle_served(lane);
                    self.handle_answer(now, lane, answer)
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

    /// The bytes of the last [`Effect::Send`] were given to the socket: it may have more.
    pub fn handle_sent(&mut self, connection: ConnectionId) {
        for purpose in self.links.handle_sent(connection) {
            if let Purpose::Produce { producer, batches, .. } = purpose
                && let Some(producer) = self.producers.get_mut(&producer)
            {
                producer.handle_sent(self.breaker.now(), &batches);
            }
        }
    }

    /// A connection broke or was closed by the other side.
    pub fn handle_closed(&mut self, now: Duration, connection: ConnectionId, reason: String) {
        if let Some(lane) = self.links.lane(connection) {
            self.fail_link(now, lane, None, reason);
        }
    }
}

// Commands.
impl ClientCore {
    /// A client that begins with those addresses, in turn. `seed` spreads its retries and must differ between clients.
    ///
    /// # Panics
    /// When `bootstrap` is empty.
    pub fn new(config: ClientConfig, bootstrap: Vec<Endpoint>, seed: u64) -> Self {
        let mut links = Links::default();
        links.want(Duration::ZERO, Lane::Control);
        Self {
            config,
            cluster: Cluster::new(bootstrap),
            links,
            requests: Requests::default(),
            ends: EndsRequests::default(),
            inquiries: Inquiries::default(),
            groups: GroupRequests::default(),
            producers: BTreeMap::new(),
            consumers: BTreeMap::new(),
            following: Following::default(),
            metadata: MetadataRefresh::default(),
            pulses: BTreeMap::new(),
            leaders: Leaders::default(),
            map_outdated: false,
            ever_ready: false,
            key_next: 0,
            jitter: Jitter::new(seed),
            speaker: greeting::Speaker::default(),
            metrics: ClientMetrics::default(),
            outages: Outages::default(),
            breaker: Breaker::default(),
            effects: VecDeque::new(),
            events: VecDeque::new(),
        }
    }

    /// Asks a question; its outcome comes as [`Event::Answered`], at the latest after `timeout`.
    pub fn ask(&mut self, now: Duration, request: Request, timeout: Duration) -> RequestId {
        self.requests.ask(request, now.saturating_add(timeout))
    }

    /// Nobody waits for that answer any more. What was asked may still be carried out.
    pub fn forget(&mut self, request: RequestId) {
        self.requests.forget(request);
        self.ends.forget(request);
        self.inquiries.forget(request);
        self.groups.forget(request);
    }

    /// Asks a question that [`Request`] does not have.
    pub(crate) fn inquire(&mut self, now: Duration, inquiry: Inquiry, timeout: Duration) -> RequestId {
        let id = self.requests.next_id();
        self.inquiries.ask(id, inquiry, now.saturating_add(timeout));
        id
    }

    /// Asks a shard where some of its partitions begin and end, [`ENDS_PARTITIONS_MAX`] at most.
    pub(crate) fn ask_ends(
        &mut self,
        now: Duration,
        shard: ShardId,
        partitions: Vec<PartitionId>,
        timeout: Duration,
    ) -> RequestId {
        let id = self.requests.next_id();
        self.ends.ask(id, shard, partitions, now.saturating_add(timeout));
        id
    }

    /// The topic of that name; `None` while it is being asked for.
    ///
    /// # Errors
    /// When there is none. The next call asks again.
    pub fn topic(&mut self, name: &str) -> Result<Option<Arc<Topic>>, ClientError> {
        self.cluster.want(name)
    }

    /// Asks for a topic again, though it is known: others may have added partitions.
    pub fn refresh_topic(&mut self, name: &str) {
        self.cluster.handle_outdated(name);
    }

    /// Whether, since the last call, [`ClientCore::topic`] or [`ClientCore::append`] left a topic to be asked for. For
    /// carriers that call them elsewhere than in their loop, and must then wake it.
    pub fn take_newly_wanted(&mut self) -> bool {
        self.cluster.take_newly_wanted()
    }

    /// Opens a producer, with an id of its own if it is idempotent.
    pub fn open_producer(&mut self, config: ProducerConfig) -> ProducerKey {
        let key = ProducerKey(self.next_key());
        self.producers.insert(key, Producer::new(config, self.jitter.next()));
        key
    }

    /// Opens a producer that sends the records of an earlier one again: those that were stored are not stored twice. They
    /// have to be the same in each partition, in the same order, and in the same batches: with a `linger` that never ends
    /// and [`ClientCore::flush`] behind the last, `batch_bytes` alone decides on these. After the first failure it takes
    /// no more.
    pub fn resume_producer(&mut self, config: ProducerConfig, identity: ProducerIdentity) -> ProducerKey {
        let key = ProducerKey(self.next_key());
        self.producers.insert(key, Producer::resumed(config, self.jitter.next(), identity));
        key
    }

    /// Who a producer is to the broker; `None` before the broker has said so, and where it need not know.
    pub fn producer_identity(&self, producer: ProducerKey) -> Option<ProducerIdentity> {
        self.producers.get(&producer)?.identity()
    }

    /// Lets everything that a producer holds go without lingering.
    pub fn flush(&mut self, producer: ProducerKey) {
        if let Some(producer) = self.producers.get_mut(&producer) {
            producer.flush();
        }
    }

    /// A producer takes no more records; those that it has still go their way.
    pub fn end_producer(&mut self, producer: ProducerKey) {
        if let Some(producer) = self.producers.get_mut(&producer) {
            producer.end();
        }
    }

    /// Ends a producer; whatever has no outcome yet is returned as failed.
    pub fn close_producer(&mut self, producer: ProducerKey) -> Vec<Delivery> {
        if let Some(producer) = self.producers.get_mut(&producer) {
            producer.fail_all(&ClientError::Closed);
            self.metrics.delivery_latency.add(&producer.latencies);
        }
        let failed = core::iter::from_fn(|| self.poll_delivery(producer)).collect();
        self.producers.remove(&producer);
        failed
    }

    /// Whether some producer, since the last call, has made room for who was told that it is [full](AppendError::Full).
    pub fn take_producer_room(&mut self) -> bool {
        // Each is asked: what one has to say is said once.
        self.producers.values_mut().fold(false, |any, producer| producer.take_room() | any)
    }

    /// Whether what was taken of a consumer since the last call made room for a fetch that waits for it: then
    /// [`ClientCore::poll_effect`] has something to do.
    pub fn take_room(&mut self, consumer: ConsumerKey) -> bool {
        self.consumers.get_mut(&consumer).is_some_and(Consumer::take_room)
    }

    /// Opens a consumer that reads nothing yet.
    pub fn open_consumer(&mut self, config: ConsumerConfig) -> ConsumerKey {
        let key = ConsumerKey(self.next_key());
        self.consumers.insert(key, Consumer::new(config, self.jitter.next()));
        key
    }

    /// Reads a partition from `offset` on; one that is read already goes on there (seek).
    ///
    /// # Errors
    /// When the topic has no such partition, or is gone.
    pub fn assign(
        &mut self,
        consumer: ConsumerKey,
        topic: &Topic,
        partition: PartitionIndex,
        offset: Offset,
    ) -> Result<(), ClientError> {
        let partition = topic.partition(partition)?;
        if self.cluster.topic_by_id(topic.id).is_none() {
            // That it is gone was told before, and would not be told to this one.
            let code = ErrorCode::UnknownTopicOrPartition;
            return Err(ClientError::Refused { code, message: String::new() }.naming_topic(&topic.name));
        }
        let consumer = self.consumers.get_mut(&consumer).ok_or(ClientError::Closed)?;
        consumer.assign(topic, partition, offset);
        Ok(())
    }

    /// Reads a partition no further.
    pub fn unassign(&mut self, consumer: ConsumerKey, partition: PartitionId) {
        if let Some(consumer) = self.consumers.get_mut(&consumer) {
            consumer.unassign(partition);
        }
    }

    /// Reads no partition any more, not those either whose topics are gone or that nobody counts yet.
    pub(crate) fn unassign_all(&mut self, consumer: ConsumerKey) {
        if let Some(consumer) = self.consumers.get_mut(&consumer) {
            consumer.unassign_all();
        }
    }

    /// Stops or resumes giving out a partition's records; it keeps its place.
    pub fn set_paused(&mut self, consumer: ConsumerKey, partition: PartitionId, paused: bool) {
        if let Some(consumer) = self.consumers.get_mut(&consumer) {
            consumer.set_paused(partition, paused);
        }
    }

    /// Ends a consumer and its connections.
    pub fn close_consumer(&mut self, consumer: ConsumerKey) {
        self.consumers.remove(&consumer);
        self.following.handle_closed(consumer);
        for lane in self.links.fetch_lanes(consumer) {
            self.remove_link(lane);
        }
        self.remove_link(Lane::Group(consumer));
    }
}

// Within.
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
