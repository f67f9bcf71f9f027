//! The schema registry's service: keeps a node's copy of the registry current, carries out clients' requests, and publishes snapshots to the
//! shards. It connects only once a client has used the registry.

mod store;

use core::convert::Infallible;
use core::future::{pending, poll_fn};
use core::task::Poll;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures_util::stream::FusedStream;
use futures_util::{FutureExt, StreamExt};
use ringmain_access::internal_topics::SCHEMAS_TOPIC;
use ringmain_access::permissions::Operation;
use ringmain_gateway::Broker;
use ringmain_metadata::catalog::Catalog;
use ringmain_schemas::SchemaId;
use ringmain_schemas::registry::{Decision, Error, Registry, Request};
use ringmain_schemas::validation::{Publisher, Requests, Subscription};
use ringmain_service::Node;
use ringmain_service::port::SubjectFilter;
use ringmain_wire::native::schemas::{RegistryRequest, RegistryResponse};
use tokio::sync::{Mutex, Semaphore};
use tokio::task::spawn_blocking;
use tokio::time::{sleep, timeout};
use tracing::warn;

use self::store::Store;

/// Shorter than the timeout of the gateway and of commands.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(8);
/// How often the topic is read at least, and how often at most for the shards.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
const REFRESH_INTERVAL_MIN: Duration = Duration::from_millis(5);
/// Further ids stay in the shards' queue until a read has ended.
const LATER_IDS_MAX: usize = 4_096;
/// The memory of the requests in progress, and what each counts for besides its body.
const QUEUED_BYTES_MAX: usize = 64 << 20;
const REQUEST_OVERHEAD_BYTES: usize = 16 << 10;

pub(crate) struct Service {
    broker: Broker,
    store: Mutex<Store>,
    publisher: Publisher,
    requests: Mutex<Requests>,
    /// Held while a change is decided and written, so that only other nodes can cause a conflict.
    writer: Mutex<()>,
    queued_bytes: Semaphore,
    /// Requests take one of the threads for computing, and leave the others to the tier and to validation.
    thread: Arc<Mutex<()>>,
}

impl Service {
    pub(crate) fn new(broker: Broker) -> (Self, Subscription) {
        let ((publisher, requests, subscription), queued_bytes) =
            (Publisher::new(), Semaphore::new(QUEUED_BYTES_MAX));
        let (store, writer, thread) = Default::default();
        (
            Self { broker, store, publisher, requests: requests.into(), writer, queued_bytes, thread },
            subscription,
        )
    }

    /// Serves the shards, and follows the topic so that known ids can be served while it has no leader.
    pub(crate) async fn run(&self, node: &Node) -> Infallible {
        let (mut requests, mut has_failed) = (self.requests.lock().await, false);
        // The ids that were requested during the last read.
        let mut later = BTreeSet::new();
        loop {
            let requested = if !later.is_empty() {
                None
            } else if self.publisher.latest().1.subject_names().next().is_some() || exists(node) {
                timeout(POLL_INTERVAL, requests.next()).await.ok().flatten()
            } else {
                // An unused registry sets no timer. Every change of the catalog wakes the services' one task.
                poll_fn(
                    |context| {
                        if exists(node) { Poll::Ready(None) } else { requests.poll_next_unpin(context) }
                    },
                )
                .await
            };
            if requests.is_terminated() {
                // The shards have stopped.
                return pending().await;
            }
            let mut ids = core::mem::take(&mut later);
            ids.extend(requested.into_iter().chain(core::iter::from_fn(|| requests.next().now_or_never()?)));
            // Known schemas do not wait for a topic that has no leader.
            let prepare_known = async {
                self.prepare(ids.clone()).await;
                while later.len() < LATER_IDS_MAX
                    && let Some(id) = requests.next().await
                {
                    later.insert(id);
                    self.prepare([id].into()).await;
                }
                pending().await
            };
            let error = tokio::select! {
                read = within_timeout(self.refresh(node)) => read.err(),
                never = prepare_known => never,
            };
            if !core::mem::replace(&mut has_failed, error.is_some())
                && let Some(error) = error
            {
                warn!("the schema registry cannot be read: {}", error.message);
            }
            self.prepare(ids).await;
            sleep(REFRESH_INTERVAL_MIN).await;
        }
    }

    async fn prepare(&self, ids: BTreeSet<SchemaId>) {
        let (_, registry) = self.publisher.latest();
        if !ids.is_empty()
            && let Err(error) =
                spawn_blocking(move || ids.into_iter().for_each(|id| registry.prepare(id))).await
        {
            warn!("a schema cannot be compiled: {error}");
        }
    }

    /// Carries out an authorized request.
    pub(crate) async fn handle(
        &self,
        node: &Node,
        request: RegistryRequest,
        filter: Option<SubjectFilter>,
    ) -> RegistryResponse {
        let permit = self.queued_bytes.try_acquire_many((REQUEST_OVERHEAD_BYTES + request.body.len()) as u32);
        let result = match (&permit, Request::parse(request)) {
            (_, Err(error)) => Err(error),
            (Err(_), _) => Err(Error::new(429, "The registry has too many requests; try again")),
            (Ok(_), Ok(request)) => {
                let request = Arc::new(request);
                within_timeout(self.carry_out(node, Arc::clone(&request), filter.as_ref()))
                    .await
                    .inspect_err(|_| request.cancel())
            }
        };
        result.map_or_else(Into::into, Into::into)
    }

    async fn carry_out(
        &self,
        node: &Node,
        request: Arc<Request>,
        filter: Option<&SubjectFilter>,
    ) -> Result<Decision, Error> {
        let decide = async |registry: Arc<Registry>| {
            if let Some((filter, (operation, _))) = filter.zip(request.permission())
                && let mut topics = registry.titled_topics(request.subject()).chain(request.titled_topic())
                && let Some(topic) = topics.find(|topic| (filter.denies)(&node.catalog(), operation, topic))
            {
                return Err(Error::new(
                    40301,
                    format!(
                        "This is not permitted: the subject belongs to topic {topic:?}, which an ACL denies"
                    ),
                ));
            }
            let shows = |name: &str| {
                let catalog = node.catalog();
                filter.is_none_or(|it| {
                    (it.shows)(&catalog, name)
                        && !registry
                            .titled_topics(name)
                            .any(|topic| (it.denies)(&catalog, Operation::Describe, topic))
                })
            };
            if request.is_cheap() {
                return registry.handle(&request, &shows, 0);
            }
            let (thread, request) = (Arc::clone(&self.thread).lock_owned().await, Arc::clone(&request));
            let visible = filter.map(|_| {
                BTreeSet::from_iter(registry.subject_names().filter(|name| shows(name)).map(str::to_owned))
            });
            let decision = spawn_blocking(move || {
                let _thread = thread;
                registry.handle(
                    &request,
                    &|name| visible.as_ref().is_none_or(|it| it.contains(name)),
                    uuid::Uuid::new_v4().as_u64_pair().1,
                )
            });
            decision.await.map_err(|_| {
                Error::new(
                    Error::INVALID_SCHEMA,
                    "The schema cannot be processed; the broker's log says more",
                )
            })?
        };
        if request.is_immutable()
            && let Ok(decision) = decide(self.publisher.latest().1).await
        {
            return Ok(decision);
        }
        let _writer = if request.describe_change().is_some() { Some(self.writer.lock().await) } else { None };
        loop {
            let current = self.refresh(node).await?;
            let decision = decide(Arc::clone(&current.registry)).await?;
            if decision.writes.is_empty() {
                return Ok(decision);
            }
            if is_name_taken(node) {
                let message = format!(
                    "Topic {SCHEMAS_TOPIC} was created by a user, and the registry needs its name; copy its records to another topic, then delete and purge it"
                );
                return Err(Error::new(Error::NOT_ALLOWED, message));
            }
            if !current.exists() && is_away(&node.catalog()) {
                let message = format!(
                    "Topic {SCHEMAS_TOPIC} is in the trash or being restored, and its ids would be given again; undelete it, or purge it"
                );
                return Err(Error::new(Error::NOT_ALLOWED, message));
            }
            if current.append(&self.broker, &decision.writes).await? {
                // This node's shards then need no retry. The change is made, whatever becomes of that.
                let _ = timeout(POLL_INTERVAL, self.refresh(node)).await;
                return Ok(decision);
            }
        }
    }

    /// Returns a state with all that was committed before the call. Concurrent calls share a read.
    async fn refresh(&self, node: &Node) -> Result<Store, Error> {
        let called = self.publisher.draw();
        let mut store = self.store.lock().await;
        if self.publisher.latest().0 < called || !store.is_whole() {
            let ticket = self.publisher.draw();
            if is_name_taken(node) {
                *store = Store::default();
            } else {
                store.read_to_end(&self.broker).await?;
            }
            self.publisher.publish(ticket, Arc::clone(&store.registry));
        }
        Ok(store.clone())
    }
}

fn exists(node: &Node) -> bool {
    node.catalog().by_name(SCHEMAS_TOPIC).is_some()
}

/// Returns whether the topic is a user's, from a release without a registry.
fn is_name_taken(node: &Node) -> bool {
    node.catalog().by_name(SCHEMAS_TOPIC).is_some_and(|topic| !topic.settings_in_force().keys.has_index)
}

/// Returns whether the registry's topic exists without being visible.
fn is_away(catalog: &Catalog) -> bool {
    catalog.by_name(SCHEMAS_TOPIC).is_none()
        && catalog.stored_topics().any(|topic| topic.name == SCHEMAS_TOPIC)
}

async fn within_timeout<T>(operation: impl Future<Output = Result<T, Error>>) -> Result<T, Error> {
    let timed_out = |_| {
        Error::new(
            Error::TIMED_OUT,
            format!(
                "Topic {SCHEMAS_TOPIC} has not responded in time, as when it has no leader or a full disk; see `ringmain cluster health`"
            ),
        )
    };
    timeout(REQUEST_TIMEOUT, operation).await.map_err(timed_out)?
}
