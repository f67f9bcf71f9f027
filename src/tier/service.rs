//! A node's tier service: its shared state, its connections to the shards, and the tasks that run on them.
//!
//! All tasks run in one future, on one thread. None holds a `RefCell` borrow while it waits.

use core::cell::{Cell, Ref, RefCell};
use core::convert::Infallible;
use core::pin::pin;
use core::time::Duration;
use std::rc::Rc;
use std::sync::{Arc, mpsc};

use futures_channel::mpsc::{UnboundedReceiver, unbounded};
use futures_channel::oneshot;
use futures_util::future::{Either, LocalBoxFuture, pending, select, select_all};
use futures_util::{FutureExt, StreamExt};
use ringmain_metadata::catalog::Catalog;
use ringmain_metadata::controller::{Decided, Refusal};
use ringmain_metadata::placement;
use ringmain_metadata::storage::StorageChange;
use ringmain_mirror::host::Stream;
use ringmain_shard::computation::{Computation, Outcome};
use ringmain_shard::reason::Reason;
use ringmain_shard::time::{Mono, Now};
use ringmain_wire::ids::{PartitionId, ShardId};
use ringmain_wire::native::mirror::SourceTls;

use crate::bucket::Bucket;
use crate::port::{Call, CatalogUpdate, Event, Request, Response, Role};
use crate::remote::{Error, Remote, Result};
use crate::settings::Settings;
use crate::shard::{Cache, ShardPort};
use crate::stats::Stats;
use crate::{admin, backup, cleanup, fill, leader, ownership, reader, restore, rpc, starts};

/// The time limit of a search by timestamp. It is below that of clients, because a connection's later responses wait for it.
const SEARCH_TIMEOUT: Duration = Duration::from_secs(20);

/// Time, randomness, threads and connections for the service.
pub trait Runtime {
    /// Reads the clocks.
    fn now(&self) -> Now;

    /// Completes after `span`.
    fn sleep(&self, span: Duration) -> LocalBoxFuture<'static, ()>;

    /// Runs CPU-bound work on another thread.
    fn compute(&self, computation: Computation) -> LocalBoxFuture<'static, Outcome>;

    /// Returns an unpredictable number.
    fn random(&self) -> u64;
    /// Connects to a broker of a mirror's source.
    fn connect<'a>(
        &self,
        address: &'a str,
        tls: Option<&'a SourceTls>,
    ) -> LocalBoxFuture<'a, ringmain_mirror::Result<Box<dyn Stream>>>;
}

/// Runs `work` off the service's thread, which has to respond quickly while shards are frozen.
pub(crate) async fn compute<T: Send + 'static>(
    runtime: &dyn Runtime,
    work: impl FnOnce() -> T + Send + 'static,
) -> T {
    *runtime
        .compute(Computation::new(work))
        .await
        .downcast()
        .expect("a computation returns what its closure does")
}

/// Wakes a shard, so that it runs an iteration.
type Wake = Box<dyn Fn() + Send>;

/// The service's end of its connections to the shards.
pub struct ServicePort {
    settings: Settings,
    shards: Vec<(mpsc::Sender<Request>, Wake)>,
    events: UnboundedReceiver<Event>,
    catalog: mpsc::Receiver<CatalogUpdate>,
    stats: Arc<Stats>,
}

impl ServicePort {
    /// Connects a service to one shard for each of `wakers`. Each shard may cache `cache_bytes` of records from the tier.
    pub fn new(settings: Settings, wakers: Vec<Wake>, cache_bytes: usize) -> (Self, Vec<ShardPort>) {
        let ((event_sender, events), (catalog_sender, catalog)) = (unbounded(), mpsc::channel());
        let (stats, mut catalog_sender) = (Arc::<Stats>::default(), Some(catalog_sender));
        let connect = |(number, wake)| {
            let (sender, requests) = mpsc::channel();
            let port = ShardPort {
                shard: ShardId(number),
                requests,
                events: event_sender.clone(),
                catalog: catalog_sender.take(),
                stats: Arc::clone(&stats),
                restores: settings.restore.is_some(),
                has_tier: settings.tier.is_some(),
                progress: std::collections::BTreeMap::new(),
                frozen: None,
                cache: Cache::new(cache_bytes),
            };
            ((sender, wake), port)
        };
        let (shards, ports) = (0..).zip(wakers).map(connect).unzip();
        (Self { settings, shards, events, catalog, stats }, ports)
    }
}

pub(crate) struct Service {
    pub(crate) settings: Settings,
    pub(crate) runtime: Rc<dyn Runtime>,
    pub(crate) stats: Arc<Stats>,
    shards: Vec<(mpsc::Sender<Request>, Wake)>,
    catalog: RefCell<Catalog>,
    catalog_updates: mpsc::Receiver<CatalogUpdate>,
    /// Counts the changes of the catalog.
    pub(crate) catalog_version: Cell<u64>,
    pub(crate) catalog_changed: Notify,
    tier: Option<Remote>,
    /// The prefix that a whole cluster is restored from.
    pub(crate) source: Option<Remote>,
    pub(crate) ownership: ownership::State,
    pub(crate) leaders: leader::State,
    pub(crate) starts: starts::State,
    pub(crate) reader: reader::State,
    pub(crate) rpc: rpc::State,
    pub(crate) backup: backup::State,
    pub(crate) fill: fill::State,
    pub(crate) restore: restore::State,
    pub(crate) mirrors: ringmain_mirror::State,
}

/// Wakes a task early. A notification is remembered until the task waits.
#[derive(Default)]
pub(crate) struct Notify {
    is_set: Cell<bool>,
    waker: futures_util::task::AtomicWaker,
}

impl Notify {
    pub(crate) fn notify(&self) {
        self.is_set.set(true);
        self.waker.wake();
    }

    pub(crate) async fn notified(&self) {
        core::future::poll_fn(|context| {
            self.waker.register(context.waker());
            if self.is_set.take() { core::task::Poll::Ready(()) } else { core::task::Poll::Pending }
        })
        .await;
    }
}

/// Runs the service. Calls `ready` once the node may serve: the tier has been checked, and a restore is complete.
///
/// Returns only if the node must not run, with a message for the operator.
pub async fn run(port: ServicePort, runtime: Rc<dyn Runtime>, ready: impl FnOnce()) -> String {
    let ServicePort { settings, shards, events, catalog, stats } = port;
    let remote = |bucket: &Arc<dyn Bucket>| Remote {
        bucket: Arc::clone(bucket),
        runtime: Rc::clone(&runtime),
        stats: Arc::clone(&stats),
        failures: RefCell::default(),
    };
    let service = &Service {
        tier: settings.tier.as_ref().map(remote),
        source: settings.restore.as_ref().map(|restore| remote(&restore.source)),
        rpc: rpc::State::new(runtime.random()),
        settings,
        runtime,
        stats,
        shards,
        catalog: RefCell::default(),
        catalog_updates: catalog,
        catalog_version: Cell::new(0),
        ownership: ownership::State::default(),
        leaders: leader::State::default(),
        starts: starts::State::default(),
        reader: reader::State::default(),
        backup: backup::State::default(),
        fill: fill::State::default(),
        restore: restore::State::default(),
        mirrors: ringmain_mirror::State::default(),
        catalog_changed: Notify::default(),
    };
    let start = async {
        // Shard 0 has sent the catalog by the time it responds.
        if service.tier.is_some() || service.source.is_some() {
            service.role().await;
        }
        if service.tier.is_some() {
            ownership::check_at_start(service).await?;
        }
        let restored = async {
            restore::restore_cluster(service).await?;
            ready();
            pending().await
        };
        let mut tasks = vec![restored.boxed_local(), never(service.mirrors().run())];
        if service.tier.is_some() || service.source.is_some() {
            tasks.extend([never(fill::run(service)), never(restore::run(service))]);
        }
        if service.tier.is_some() {
            tasks.push(ownership::run(service).boxed_local());
            tasks.extend([never(leader::run(service)), never(starts::run(service))]);
            tasks.extend([never(backup::run(service)), never(cleanup::run(service))]);
        }
        select_all(tasks).await.0
    };
    let calls = async {
        events.for_each_concurrent(None, |event| service.handle(event)).await;
        pending().await
    };
    let Err(error) = select(pin!(start), pin!(calls)).await.factor_first().0;
    error.to_string()
}

fn never<'a>(task: impl Future<Output = Infallible> + 'a) -> LocalBoxFuture<'a, Result<Infallible>> {
    task.map(Ok).boxed_local()
}

impl Service {
    async fn handle(&self, event: Event) {
        let (shard, number, call) = match event {
            Event::Peer(node, message) => return rpc::handle(self, node, &message).await,
            Event::CatalogChanged => {
                // Applies the update, so that none pile up.
                drop(self.catalog());
                return self.catalog_changed.notify();
            }
            Event::Call(shard, number, call) => (shard, number, call),
        };
        let result = match call {
            Call::Read { partition, offset, log_start } => {
                reader::read(self, partition, offset, log_start).await
            }
            Call::FindTime { partition, time, log_start } => {
                let found =
                    self.within(SEARCH_TIMEOUT, reader::find_time(self, partition, time, log_start)).await;
                found
                    .unwrap_or_else(|| Err(Error::Retry("the tier is too slow".to_owned())))
                    .map(Response::Found)
            }
            Call::Delete(partition, offset) => {
                starts::prepare_deletion(self, partition, offset).await.map(|()| Response::Done)
            }
            Call::Admin(request) => admin::handle(self, request).await.map(Response::Admin),
        };
        let refusal = |error: Error| {
            let reason = match error {
                Error::Damaged(_) => Reason::PartitionDamaged,
                Error::Store(_) | Error::Retry(_) => Reason::TimedOut,
                Error::Invalid(ref message) if message == crate::NO_TIER => Reason::Unsupported,
                Error::Invalid(_) => Reason::InvalidRequest,
            };
            Refusal { reason, message: error.to_string() }
        };
        self.send(shard, Request::Respond(number, result.map_err(refusal)));
    }

    /// Returns the cluster's own prefix.
    pub(crate) fn tier(&self) -> Result<&Remote> {
        self.tier.as_ref().ok_or_else(|| Error::Invalid(crate::NO_TIER.to_owned()))
    }

    /// Returns the catalog, with all changes that shard 0 had applied when it sent its last message.
    pub(crate) fn catalog(&self) -> Ref<'_, Catalog> {
        // A caller further up may be reading it.
        if let Ok(mut catalog) = self.catalog.try_borrow_mut() {
            for update in self.catalog_updates.try_iter() {
                match update {
                    CatalogUpdate::Apply(change) => drop(catalog.apply(&change)),
                    CatalogUpdate::Replace(whole) => *catalog = *whole,
                }
                self.catalog_version.update(|version| version + 1);
            }
        }
        self.catalog.borrow()
    }

    pub(crate) fn now(&self) -> Mono {
        self.runtime.now().mono
    }

    pub(crate) async fn sleep(&self, span: Duration) {
        self.runtime.sleep(span).await;
    }

    /// Returns the output of `work`, or `None` if it takes longer than `span`.
    pub(crate) async fn within<T>(&self, span: Duration, work: impl Future<Output = T>) -> Option<T> {
        match select(pin!(work), self.runtime.sleep(span)).await {
            Either::Left((output, _)) => Some(output),
            Either::Right(_) => None,
        }
    }

    pub(crate) fn shard_ids(&self) -> impl Iterator<Item = ShardId> + use<> {
        (0..self.shards.len() as u16).map(ShardId)
    }

    pub(crate) fn owner(&self, partition: PartitionId) -> ShardId {
        placement::owner(partition, self.shards.len() as u16)
    }

    pub(crate) fn send(&self, shard: ShardId, request: Request) {
        let (sender, wake) = &self.shards[usize::from(shard.get())];
        if sender.send(request).is_ok() {
            wake();
        }
    }

    /// Sends a request and returns the response. Never completes once the shard is stopping, since the service is then dropped.
    pub(crate) async fn ask<T>(
        &self,
        shard: ShardId,
        request: impl FnOnce(oneshot::Sender<T>) -> Request,
    ) -> T {
        let (reply, response) = oneshot::channel();
        self.send(shard, request(reply));
        match response.await {
            Ok(response) => response,
            Err(oneshot::Canceled) => pending().await,
        }
    }

    pub(crate) async fn role(&self) -> Role {
        self.ask(ShardId(0), Request::Role).await
    }

    /// Has the controller decide on a change. When this returns, the [`catalog`](Self::catalog) has it.
    pub(crate) async fn submit(&self, change: StorageChange) -> Result<Decided> {
        let decision = self.ask(ShardId(0), |reply| Request::Submit(change.into_command(), reply)).await;
        decision.map_err(|Refusal { reason, message }| match reason {
            Reason::TopicExists | Reason::InvalidTopicName | Reason::InvalidRequest => {
                Error::Invalid(message)
            }
            _ => Error::Retry(message),
        })
    }
}

impl Role {
    pub(crate) fn is_controller(&self) -> bool {
        self.controller == Some(self.node)
    }
}
