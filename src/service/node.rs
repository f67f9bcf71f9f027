//! A node as its services see it: the catalog, the shards, and the events that arrive from them.

use core::cell::{Cell, Ref, RefCell};
use core::pin::pin;
use core::time::Duration;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc;

use futures_channel::mpsc::{UnboundedReceiver, UnboundedSender, unbounded};
use futures_channel::oneshot;
use futures_util::StreamExt;
use futures_util::future::{Either, pending, select};
use ringmain_metadata::catalog::Catalog;
use ringmain_metadata::controller::{Command, Decision, Refusal};
use ringmain_metadata::placement;
use ringmain_shard::time::Mono;
use ringmain_wire::ids::{PartitionId, ShardId};

use crate::port::{AdminRequest, AdminResponse, CatalogUpdate, Event, Request, Role, Status};
use crate::rpc::{self, Rpc};
use crate::runtime::Runtime;
use crate::shard::{Counters, ShardPort};

/// The number of partitions in one request to a shard, so that no request delays its iteration for long.
const PAGE_PARTITIONS: usize = 256;

/// Wakes a shard, so that it runs an iteration.
pub type Wake = Box<dyn Fn() + Send>;

/// The events that [`Node::serve`] handles.
pub struct Events(UnboundedReceiver<Event>);

/// The services' end of their connections to the shards, which can be sent to their thread.
pub struct NodePort {
    shards: Vec<(mpsc::Sender<Request>, Wake)>,
    events: (UnboundedSender<Event>, UnboundedReceiver<Event>),
    catalog_updates: mpsc::Receiver<CatalogUpdate>,
    counters: Counters,
}

impl NodePort {
    /// Connects the services to one shard for each of `wakers`.
    pub fn new(wakers: Vec<Wake>) -> (Self, Vec<ShardPort>) {
        let (events, (catalog, catalog_updates)) = (unbounded(), mpsc::channel());
        let (counters, mut catalog) = (Counters::default(), Some(catalog));
        let connect = |wake: Wake| {
            let is_woken = Arc::new(AtomicBool::new(false));
            let flag = Arc::clone(&is_woken);
            let wake: Wake = Box::new(move || {
                flag.store(true, Ordering::Release);
                wake();
            });
            let (sender, requests) = mpsc::channel();
            let (events, counters) = (events.0.clone(), counters.clone());
            ((sender, wake), ShardPort { requests, is_woken, events, catalog: catalog.take(), counters })
        };
        let (shards, ports) = wakers.into_iter().map(connect).unzip();
        (Self { shards, events, catalog_updates, counters }, ports)
    }
}

/// A node, as its services use it.
pub struct Node {
    /// Time, randomness and threads.
    pub runtime: Rc<dyn Runtime>,
    shards: Vec<(mpsc::Sender<Request>, Wake)>,
    catalog: RefCell<Catalog>,
    catalog_updates: mpsc::Receiver<CatalogUpdate>,
    catalog_version: Cell<u64>,
    /// Dropped when the catalog changes.
    catalog_waiters: RefCell<Vec<oneshot::Sender<()>>>,
    counters: Counters,
    pub(crate) events: UnboundedSender<Event>,
    pub(crate) rpc: rpc::State,
}

impl Node {
    /// Creates the node on the services' thread.
    pub fn new(port: NodePort, runtime: Rc<dyn Runtime>) -> (Rc<Self>, Events) {
        let NodePort { shards, events: (events, received), catalog_updates, counters } = port;
        let node = Self {
            rpc: rpc::State::new(runtime.random()),
            runtime,
            shards,
            catalog: RefCell::default(),
            catalog_updates,
            catalog_version: Cell::new(0),
            catalog_waiters: RefCell::default(),
            counters,
            events,
        };
        (Rc::new(node), Events(received))
    }

    /// Handles events concurrently, and never returns. `admin` carries out clients' requests. `respond` returns the encoded response to a
    /// node's request, or `None` to ignore it.
    pub async fn serve<T>(
        &self,
        events: Events,
        admin: impl AsyncFn(AdminRequest) -> Result<AdminResponse, Refusal>,
        respond: impl AsyncFn(Rpc) -> Option<Vec<u8>>,
    ) -> T {
        let handle = async |event| match event {
            Event::Admin(shard, number, request) => {
                self.send(shard, Request::Respond(number, admin(request).await));
            }
            Event::Peer(from, message) => rpc::handle(self, from, &message, &respond).await,
            Event::Local(rpc, reply) => rpc::handle_local(rpc, reply, &respond).await,
            Event::CatalogChanged => {
                // Applies the update, so that none pile up.
                drop(self.catalog());
                self.catalog_waiters.take();
            }
        };
        events.0.for_each_concurrent(None, handle).await;
        pending().await
    }

    /// Returns the catalog, with all changes that shard 0 had applied when it sent its last message. It must not be held while waiting.
    pub fn catalog(&self) -> Ref<'_, Catalog> {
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

    /// Returns the number of changes that the catalog has had.
    pub fn catalog_version(&self) -> u64 {
        self.catalog_version.get()
    }

    /// Waits until the catalog meets a `condition`, without setting a timer.
    pub async fn wait_for_catalog(&self, condition: impl Fn(&Catalog) -> bool) {
        while !condition(&self.catalog()) {
            let (waiter, changed) = oneshot::channel();
            self.catalog_waiters.borrow_mut().push(waiter);
            _ = changed.await;
        }
    }

    /// Reads the monotonic clock.
    pub fn now(&self) -> Mono {
        self.runtime.now().mono
    }

    /// Completes after `span`.
    pub async fn sleep(&self, span: Duration) {
        self.runtime.sleep(span).await;
    }

    /// Returns the output of `work`, or `None` if it takes longer than `span`.
    pub async fn within<T>(&self, span: Duration, work: impl Future<Output = T>) -> Option<T> {
        match select(pin!(work), self.runtime.sleep(span)).await {
            Either::Left((output, _)) => Some(output),
            Either::Right(_) => None,
        }
    }

    /// Returns the node's shards.
    pub fn shard_ids(&self) -> impl Iterator<Item = ShardId> + use<> {
        (0..self.shards.len() as u16).map(ShardId)
    }

    /// Returns the shard that has this node's replica of a partition.
    pub fn owner(&self, partition: PartitionId) -> ShardId {
        placement::owner(partition, self.shards.len() as u16)
    }

    /// Has a shard run an iteration.
    pub fn wake(&self, shard: ShardId) {
        (self.shards[usize::from(shard.get())].1)();
    }

    /// Sends a request that has no response.
    pub fn send(&self, shard: ShardId, request: Request) {
        if self.shards[usize::from(shard.get())].0.send(request).is_ok() {
            self.wake(shard);
        }
    }

    /// Sends a request and returns the response.
    pub async fn call<T>(&self, shard: ShardId, request: impl FnOnce(oneshot::Sender<T>) -> Request) -> T {
        Self::response_to(|reply| self.send(shard, request(reply))).await
    }

    /// Waits for the response to the request that `send` sends to a shard. Never completes once the shard is stopping, since the services are
    /// then dropped.
    pub async fn response_to<T>(send: impl FnOnce(oneshot::Sender<T>)) -> T {
        let (reply, response) = oneshot::channel();
        send(reply);
        match response.await {
            Ok(response) => response,
            Err(oneshot::Canceled) => pending().await,
        }
    }

    /// Returns the node's role in its cluster.
    pub async fn role(&self) -> Role {
        self.call(ShardId(0), Request::Role).await
    }

    /// Has the controller decide on a command. On success, the [`catalog`](Self::catalog) has its effect.
    pub async fn submit(&self, command: Command) -> Decision {
        self.call(ShardId(0), |reply| Request::Submit(command, reply)).await
    }

    /// Returns the state of those of `partitions` that this node leads and serves, after all earlier appends.
    pub async fn statuses(&self, partitions: &[PartitionId]) -> Vec<Status> {
        let mut statuses = self.all_statuses(partitions).await;
        statuses.retain(|status| !status.awaits_resume);
        statuses
    }

    /// Like [`statuses`](Self::statuses), including the partitions that [await their records](Status::awaits_resume).
    pub async fn all_statuses(&self, partitions: &[PartitionId]) -> Vec<Status> {
        let mut statuses = Vec::new();
        for shard in self.shard_ids() {
            let owned: Vec<PartitionId> =
                partitions.iter().copied().filter(|&id| self.owner(id) == shard).collect();
            for page in owned.chunks(PAGE_PARTITIONS) {
                statuses.extend(self.call(shard, |reply| Request::Status(page.to_vec(), reply)).await);
            }
        }
        statuses
    }

    /// Replaces the counters that shard 0 reports with its own.
    pub fn publish(&self, counters: Vec<(&'static str, u64)>) {
        *self.counters.lock().expect("nothing panics while it holds the lock") = counters;
    }
}
