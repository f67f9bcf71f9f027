//! The tokio driver of the client: performs the core's effects and delivers its outcomes to futures.
//!
//! Every future here is cancel-safe: a dropped future has either completed its step or not started it. Handles are `Clone + Send`.

mod admin;
mod carrier;
mod clock;
mod cluster;
mod connecting;
mod consumer;
mod encryption;
mod group;
mod keys;
mod lag;
mod layout;
mod metrics;
mod permissions;
mod producer;
mod queue;
mod quotas;
mod range;
mod receipt;
mod records;
mod retention;
mod schemas;
mod settings;
mod spans;
mod storage;
#[cfg(feature = "opentelemetry")]
mod telemetry;
mod transactions;
mod trash;
mod users;
mod warning;

use std::hash::{BuildHasher, Hasher};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use ring::rand::{SecureRandom, SystemRandom};
use ringmain_wire::collections::SortedMap;
use tokio::sync::{Notify, oneshot, watch};
use tokio::time::Instant;

use crate::core::{
    Answer, Call, ClientConfig, ClientCore, ConsumerKey, Endpoint, Event, Outage, ProducerKey, Request,
    RequestId, Response,
};
use crate::error::ClientError;
use crate::security::{Login, Logins, Security, Tls};

pub use self::consumer::{Consumer, Start};
pub use self::group::{Chunk, Committer, DeadLetters, Job, Jobs, PoolError, WorkerPool};
pub use self::group::{
    GroupConfig, GroupConsumer, Rebalance, RebalanceKind, assigned_partitions, overtaken_error, owed_from,
    subscribed_topics,
};
pub use self::keys::Expect;
pub use self::lag::PartitionLag;
pub use self::producer::Producer;
pub use self::queue::{QueueConfig, QueueJob, QueueWorker, ReceivedJobs};
pub use self::receipt::{Delivered, PendingDelivery};
pub use self::records::Records;
pub use self::storage::{BackupReport, Gap, NodeTier, PartitionTier};
pub use self::transactions::{Transaction, TransactionalProducer};

use self::clock::WallClock;
use self::group::MemberState;
use self::receipt::Receipts;

/// The default port on which `ringmain serve` listens for clients.
pub const PORT_DEFAULT: u16 = 7092;

/// A client of one cluster. Cheap to clone. The connections close when the last clone and all its producers and consumers are dropped.
#[derive(Clone, Debug)]
pub struct Client {
    lifetime: Arc<ShutdownGuard>,
    /// How long this handle retries group requests while no coordinator is available.
    group_retry_timeout: Duration,
    tracer: spans::Tracer,
}

impl Client {
    /// Connects to the first of `brokers` (`HOST[:PORT]`, separated by commas) that responds, and later to the leaders of the partitions in
    /// use.
    ///
    /// Must be called within a tokio runtime, which drives the connections from then on.
    ///
    /// # Errors
    /// [`ClientError::Connect`] as soon as none of the addresses can be reached. Connections lost later are retried instead, for as long as
    /// each call allows.
    pub async fn connect(brokers: &str, config: ClientConfig) -> Result<Self, ClientError> {
        Self::connect_with(brokers, config, Security::default()).await
    }

    /// Like `connect`, but secures the connections to these brokers and to all others discovered through them.
    ///
    /// ```no_run
    /// # use ringmain_client::{Client, ClientConfig, ClientError, Tls};
    /// # async fn connect() -> Result<Client, ClientError> {
    /// let tls = Tls::trusting_file("ca.pem")?;
    /// Client::connect_with("broker-1:7092,broker-2:7092", ClientConfig::default(), tls).await
    /// # }
    /// ```
    ///
    /// # Errors
    /// Those of [`Client::connect`], and [`ClientError::Tls`].
    pub async fn connect_with(
        brokers: &str,
        config: ClientConfig,
        security: impl Into<Security>,
    ) -> Result<Self, ClientError> {
        Self::open_connections(brokers, config, security.into()).await
    }

    async fn open_connections(
        brokers: &str,
        config: ClientConfig,
        security: Security,
    ) -> Result<Self, ClientError> {
        let bootstrap = brokers.split(',').map(|broker| Endpoint::parse(broker.trim(), PORT_DEFAULT));
        let bootstrap = bootstrap.collect::<Result<Vec<_>, _>>()?;
        let request_timeout = config.request_timeout;
        let mut core = ClientCore::new(config, bootstrap, seed());
        if let Some(login) = security.login() {
            core.log_in(Logins::new(login.clone(), &secret()?));
        }
        if let Some(impersonation) = security.impersonation() {
            core.impersonate(impersonation.request.clone());
        }
        let shared = Arc::new(Shared {
            state: Mutex::new(State {
                core,
                phase: Phase::Connecting,
                answers: SortedMap::new(),
                responses: SortedMap::new(),
                idle_queue_connections: Vec::new(),
                keys: keys::KeyState::default(),
                members: SortedMap::new(),
                receipts: SortedMap::new(),
                wall_clock: WallClock::default(),
            }),
            work: Notify::new(),
            changed: Notify::new(),
            capacity_freed: Notify::new(),
            epoch: Instant::now(),
            request_timeout,
            tls: security.tls().cloned(),
            sends_tokens: security.login().is_some_and(Login::uses_tokens),
            turned_away: security.impersonation().map(|impersonation| impersonation.turned_away.clone()),
        });
        tokio::spawn(carrier::carry(Arc::clone(&shared)));
        let client = Self {
            lifetime: Arc::new(ShutdownGuard { shared }),
            group_retry_timeout: request_timeout,
            tracer: spans::Tracer::default(),
        };
        client
            .shared()
            .wait_for(|state| match &state.phase {
                Phase::Connecting => None,
                Phase::Ready => Some(Ok(())),
                Phase::Failed(error) => Some(Err(error.clone())),
                Phase::Closed => Some(Err(ClientError::Closed)),
            })
            .await?;
        Ok(client)
    }

    /// Makes the client send everything to the node that it is connected to, and read from that node's replicas. By default it connects
    /// directly to partition leaders, which is pointless if only one node is reachable.
    #[must_use]
    pub fn through_one_node(self) -> Self {
        self.shared().command(|state, _| state.core.keep_to_one_node());
        self
    }

    /// Enables a circuit breaker: after consecutive failures, the producers of this client and its clones reject records immediately with
    /// [`ClientError::CircuitOpen`]. By default each record waits for its full timeout. Transactions are not affected.
    #[must_use]
    pub fn with_circuit_breaker(self, breaker: crate::CircuitBreaker) -> Self {
        self.shared().command(|state, _| state.core.set_circuit_breaker(breaker));
        self
    }

    /// Makes group and transaction requests fail after `timeout` if no coordinator is available. By default they are retried until the
    /// request times out (30 s by default), in case another node takes over.
    #[must_use]
    pub fn with_group_patience(self, timeout: Duration) -> Self {
        Self { group_retry_timeout: timeout, ..self }
    }

    /// Sends a request and waits up to `timeout` for its response.
    ///
    /// # Errors
    /// Returns the broker's error, or [`ClientError::TimedOut`]. Dropping the future does not undo a request that was sent.
    pub async fn ask(&self, request: Request, timeout: Duration) -> Result<Answer, ClientError> {
        self.request_with(|core, now| core.ask(now, request, timeout)).await
    }

    async fn request_with(
        &self,
        request: impl FnOnce(&mut ClientCore, Duration) -> RequestId,
    ) -> Result<Answer, ClientError> {
        self.submit(request, |state| &mut state.answers)?.outcome().await
    }

    /// Sends a call and waits up to `timeout` for its response.
    async fn call(&self, call: Call, timeout: Duration) -> Result<Response, ClientError> {
        self.start_call(call, timeout)?.outcome().await
    }

    /// Like `call`, for callers that have several in flight.
    fn start_call(&self, call: Call, timeout: Duration) -> Result<InFlight<'_, Response>, ClientError> {
        self.submit(|core, now| core.call(now, call, timeout), |state| &mut state.responses)
    }

    fn submit<T>(
        &self,
        request: impl FnOnce(&mut ClientCore, Duration) -> RequestId,
        callers: fn(&mut State) -> &mut Callers<T>,
    ) -> Result<InFlight<'_, T>, ClientError> {
        let (sender, receiver) = oneshot::channel();
        self.shared().command(|state, now| {
            if matches!(state.phase, Phase::Closed) {
                return Err(ClientError::Closed);
            }
            let id = request(&mut state.core, now);
            callers(state).insert(id, sender);
            Ok(InFlight { shared: self.shared(), id, receiver })
        })
    }

    fn shared(&self) -> &Arc<Shared> {
        &self.lifetime.shared
    }
}

/// The callers that wait for the outcomes of requests.
type Callers<T> = SortedMap<RequestId, oneshot::Sender<Result<T, ClientError>>>;

/// A submitted request. It is discarded when its caller stops waiting.
struct InFlight<'a, T> {
    shared: &'a Shared,
    id: RequestId,
    receiver: oneshot::Receiver<Result<T, ClientError>>,
}

impl<T> InFlight<'_, T> {
    async fn outcome(mut self) -> Result<T, ClientError> {
        (&mut self.receiver).await.unwrap_or(Err(ClientError::Closed))
    }
}

impl<T> Drop for InFlight<'_, T> {
    fn drop(&mut self) {
        let mut state = self.shared.lock();
        if state.answers.remove(&self.id).is_some() || state.responses.remove(&self.id).is_some() {
            state.core.forget(self.id);
        }
    }
}

/// The state shared by all handles of a client and the task that performs its effects.
#[derive(Debug)]
struct Shared {
    state: Mutex<State>,
    /// Wakes the driver task after a command or received data.
    work: Notify,
    /// Wakes callers that are waiting for an outcome.
    changed: Notify,
    /// Wakes callers that are waiting for space in a producer's buffer.
    capacity_freed: Notify,
    epoch: Instant,
    request_timeout: Duration,
    /// The TLS settings of all connections.
    tls: Option<Tls>,
    sends_tokens: bool,
    /// Notified when the broker rejects the identity that the connections use.
    turned_away: Option<watch::Sender<bool>>,
}

#[derive(Debug)]
struct State {
    core: ClientCore,
    phase: Phase,
    answers: Callers<Answer>,
    responses: Callers<Response>,
    idle_queue_connections: Vec<ConsumerKey>,
    keys: keys::KeyState,
    members: SortedMap<ConsumerKey, MemberState>,
    receipts: SortedMap<ProducerKey, Receipts>,
    wall_clock: WallClock,
}

#[derive(Debug)]
enum Phase {
    Connecting,
    Ready,
    Failed(ClientError),
    Closed,
}

impl Shared {
    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().expect("nothing panics while it holds the lock, unless a bug already has")
    }

    /// Returns the current time on the core's scale. This is the driver's only clock.
    fn now(&self) -> Duration {
        Instant::now() - self.epoch
    }

    /// Passes a command or event to the core and wakes the driver task.
    fn command<T>(&self, command: impl FnOnce(&mut State, Duration) -> T) -> T {
        let now = self.now();
        let outcome = command(&mut self.lock(), now);
        self.work.notify_one();
        outcome
    }

    /// Shuts the client down and notifies all callers that are waiting for an outcome.
    fn close(&self) {
        // A poisoned lock means that a bug caused a panic, and this is part of the cleanup.
        if let Ok(mut state) = self.state.lock() {
            let State { core, phase, answers, responses, receipts, .. } = &mut *state;
            *phase = Phase::Closed;
            responses.clear();
            answers.clear();
            for (&producer, receipts) in receipts {
                core.close_producer(producer).into_iter().for_each(|delivery| receipts.deliver(delivery));
            }
        }
        self.changed.notify_waiters();
        self.capacity_freed.notify_waiters();
    }

    /// Waits until `check` returns a value, calling it again after every change.
    async fn wait_for<T>(&self, check: impl FnMut(&mut State) -> Option<T>) -> T {
        self.wait_on(&self.changed, check).await
    }

    /// Like `wait_for`, but calls `look` again whenever `notify` is notified.
    async fn wait_on<T>(&self, notify: &Notify, mut look: impl FnMut(&mut State) -> Option<T>) -> T {
        loop {
            let changed = notify.notified();
            tokio::pin!(changed);
            // Register before checking, so that a change in between is not missed.
            changed.as_mut().enable();
            {
                let mut state = self.lock();
                if let Some(found) = look(&mut state) {
                    return found;
                }
                if state.core.take_newly_wanted() {
                    self.work.notify_one();
                }
            }
            changed.await;
        }
    }
}

impl State {
    /// Delivers outcomes to the callers that are waiting for them.
    fn deliver_outcomes(&mut self) {
        while let Some(event) = self.core.poll_event() {
            match event {
                Event::Ready => self.phase = Phase::Ready,
                Event::ConnectFailed(error) => {
                    if matches!(self.phase, Phase::Connecting) {
                        self.phase = Phase::Failed(error);
                    }
                }
                Event::Answered { request, outcome } => {
                    if let Some(waiting) = self.answers.remove(&request) {
                        // A dropped receiver means that the caller no longer needs the outcome.
                        drop(waiting.send(outcome));
                    }
                }
            }
        }
        while let Some((request, outcome)) = self.core.poll_response() {
            if let Some(waiting) = self.responses.remove(&request) {
                drop(waiting.send(outcome));
            }
        }
        while let Some(outage) = self.core.poll_outage() {
            match outage {
                Outage::Began { endpoint, reason } => {
                    tracing::warn!(%endpoint, "the connection is lost: {reason}; trying again");
                }
                Outage::Ended { endpoint } => tracing::info!(%endpoint, "connected again"),
                Outage::Rerouted { node, endpoint, reason } => {
                    tracing::warn!(
                        %endpoint,
                        "node {node} cannot be reached: {reason}; records of the partitions that it leads take longer, through another node"
                    );
                }
            }
        }
        for (&producer, receipts) in &mut self.receipts {
            while let Some(delivery) = self.core.poll_delivery(producer) {
                receipts.deliver(delivery);
            }
        }
    }
}

/// Stops the driver task when the last handle is dropped.
#[derive(Debug)]
struct ShutdownGuard {
    shared: Arc<Shared>,
}

impl Drop for ShutdownGuard {
    fn drop(&mut self) {
        self.shared.command(|state, _| state.phase = Phase::Closed);
    }
}

/// Returns the time since 1970, for records without their own timestamp.
#[expect(clippy::disallowed_methods, reason = "the driver's wall clock; the core is told the time")]
fn since_epoch() -> Duration {
    std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH).unwrap_or_default()
}

/// Returns cryptographically secure random bytes.
fn secret() -> Result<[u8; 32], ClientError> {
    let mut secret = [0; 32];
    let drawn = SystemRandom::new().fill(&mut secret);
    let environment =
        |_| ClientError::Environment { reason: "the system gives no random numbers".to_owned() };
    drawn.map(|()| secret).map_err(environment)
}

/// Returns a seed that differs between clients, derived from the standard library's random hash keys.
fn seed() -> u64 {
    std::hash::RandomState::new().build_hasher().finish()
}

#[cfg(test)]
mod allocations;
#[cfg(test)]
mod tests;
