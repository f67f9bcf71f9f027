//! A node's tier service: its shared state, its connections to the shards, and the tasks that run on them.

use core::cell::RefCell;
use core::convert::Infallible;
use core::pin::pin;
use core::time::Duration;
use std::rc::Rc;
use std::sync::{Arc, mpsc};

use futures_channel::mpsc::{UnboundedReceiver, unbounded};
use futures_channel::oneshot;
use futures_util::future::{LocalBoxFuture, pending, select, select_all};
use futures_util::{FutureExt, StreamExt};
use ringmain_metadata::controller::{Command, Decided, Refusal};
use ringmain_metadata::storage::StorageChange;
use ringmain_service::Node;
use ringmain_service::rpc::{self, Rpc, encode};
use ringmain_shard::reason::Reason;
use ringmain_wire::collections::SortedMap;
use ringmain_wire::ids::{Offset, PartitionId, ShardId};
use ringmain_wire::native::storage::{StorageRequest, StorageResponse};

use crate::bucket::Bucket;
use crate::port::{Call, Request, Response};
use crate::remote::{Error, Remote, Result};
use crate::settings::Settings;
use crate::shard::{Cache, ShardPort};
use crate::stats::Stats;
use crate::{NO_TIER, admin, backup, cleanup, fill, freeze, leader, ownership, reader, restore, starts};

/// The time limit of a search by timestamp. It is below that of clients, because a connection's later responses wait for it.
const SEARCH_TIMEOUT: Duration = Duration::from_secs(20);

/// The shards' calls, which [`Service::run`] handles.
pub struct Calls(UnboundedReceiver<(ShardId, u64, Call)>);

/// The service's end of its connections to the shards, which can be sent to its thread.
pub struct ServicePort {
    settings: Settings,
    shards: Vec<mpsc::Sender<Request>>,
    calls: Calls,
    stats: Arc<Stats>,
}

impl ServicePort {
    /// Connects a service to `shards` shards. Each may cache `cache_bytes` of records from the tier.
    pub fn new(settings: Settings, shards: usize, cache_bytes: usize) -> (Self, Vec<ShardPort>) {
        let ((call_sender, calls), stats) = (unbounded(), Arc::<Stats>::default());
        let connect = |number| {
            let (sender, requests) = mpsc::channel();
            let port = ShardPort {
                shard: ShardId(number),
                requests,
                calls: call_sender.clone(),
                stats: Arc::clone(&stats),
                restores: settings.restore.is_some(),
                has_tier: settings.tier.is_some(),
                progress: SortedMap::new(),
                frozen: None,
                cache: Cache::new(cache_bytes),
            };
            (sender, port)
        };
        let (shards, ports) = (0..).take(shards).map(connect).unzip();
        (Self { settings, shards, calls: Calls(calls), stats }, ports)
    }
}

/// A node's tier service.
pub struct Service {
    pub(crate) node: Rc<Node>,
    pub(crate) settings: Settings,
    pub(crate) stats: Arc<Stats>,
    shards: Vec<mpsc::Sender<Request>>,
    tier: Option<Remote>,
    /// The prefix that a whole cluster is restored from.
    pub(crate) source: Option<Remote>,
    pub(crate) ownership: ownership::State,
    pub(crate) leaders: leader::State,
    pub(crate) starts: starts::State,
    pub(crate) reader: reader::State,
    pub(crate) backup: backup::State,
    pub(crate) fill: fill::State,
    pub(crate) restore: restore::State,
}

impl Service {
    /// Creates the service on its thread.
    pub fn new(port: ServicePort, node: Rc<Node>) -> (Self, Calls) {
        let ServicePort { settings, shards, calls, stats } = port;
        let remote = |bucket: &Arc<dyn Bucket>| Remote {
            bucket: Arc::clone(bucket),
            runtime: Rc::clone(&node.runtime),
            stats: Arc::clone(&stats),
            failures: RefCell::default(),
        };
        let service = Self {
            tier: settings.tier.as_ref().map(remote),
            source: settings.restore.as_ref().map(|restore| remote(&restore.source)),
            node,
            settings,
            stats,
            shards,
            ownership: ownership::State::default(),
            leaders: leader::State::default(),
            starts: starts::State::default(),
            reader: reader::State::default(),
            backup: backup::State::default(),
            fill: fill::State::default(),
            restore: restore::State::default(),
        };
        (service, calls)
    }

    /// Runs the service. Calls `checked` once the tier has been checked, and `ready` once the node may serve, because a restore is complete too.
    ///
    /// Returns only if the node must not run, with a message for the operator.
    pub fn run<'a>(
        &'a self,
        calls: Calls,
        checked: Box<dyn FnOnce()>,
        ready: Box<dyn FnOnce()>,
    ) -> LocalBoxFuture<'a, String> {
        let has_bucket = self.tier.is_some() || self.source.is_some();
        let tasks = async move {
            // Shard 0 has sent the catalog by the time it responds.
            if has_bucket {
                self.node.role().await;
            }
            if self.tier.is_some() {
                ownership::check_at_start(self).await?;
            }
            checked();
            let restored = async {
                restore::restore_cluster(self).await?;
                ready();
                pending().await
            };
            let mut tasks = vec![restored.boxed_local()];
            if has_bucket {
                tasks.extend([never(fill::run(self)), never(restore::run(self))]);
            }
            if self.tier.is_some() {
                tasks.extend([ownership::run(self).boxed_local(), never(ownership::watch_store(self))]);
                tasks.extend([never(leader::run(self)), never(starts::run(self))]);
                tasks.extend([never(backup::run(self)), never(cleanup::run(self))]);
            }
            select_all(tasks).await.0
        };
        let calls = async {
            let handle = async |(shard, number, call)| {
                let result = self.handle(call).await.map_err(Refusal::from);
                self.send(shard, Request::Respond(number, result));
            };
            calls.0.for_each_concurrent(None, handle).await;
            pending().await
        };
        Box::pin(async {
            let Err(error) = select(pin!(tasks), pin!(calls)).await.factor_first().0;
            error.to_string()
        })
    }

    /// Carries out a client's request, on the controller if it changes something.
    ///
    /// # Errors
    /// Returns why it failed, or that its outcome is unknown.
    pub fn handle_admin(
        &self,
        request: StorageRequest,
    ) -> LocalBoxFuture<'_, Result<StorageResponse, Refusal>> {
        Box::pin(async {
            self.tier()?;
            if request.alters()
                && let Some(result) = rpc::forward_to_controller(&self.node, &request).await
            {
                let is_without_tier = |refusal: &Refusal| refusal.message == NO_TIER;
                return result
                    .map_err(|it| if is_without_tier(&it) { Error::Invalid(it.message).into() } else { it });
            }
            Ok(admin::carry_out(self, request).await?)
        })
    }

    /// Returns the encoded response to a node's request, if it is for the tier.
    pub fn respond(&self, rpc: Rpc) -> LocalBoxFuture<'_, Option<Vec<u8>>> {
        Box::pin(async move {
            Some(match rpc {
                Rpc::Fingerprint => encode(&freeze::fingerprint(self).await),
                Rpc::Freeze(cut) => {
                    freeze::freeze(self, cut).await;
                    encode(&())
                }
                Rpc::Thaw(cut) => encode(&freeze::thaw(self, cut).await),
                Rpc::Upload { targets, is_urgent } => {
                    encode(&leader::set_targets(self, targets, is_urgent).await)
                }
                Rpc::BackedUp(time) => {
                    backup::handle_backed_up(self, time);
                    encode(&())
                }
                Rpc::RestoreProgress => encode(&fill::progress(self).await),
                Rpc::Status => encode(&admin::status(self).await),
                Rpc::DescribeTopic(topic) => {
                    let partitions: Vec<PartitionId> = self
                        .node
                        .catalog()
                        .by_id(topic)
                        .into_iter()
                        .flat_map(|topic| topic.partition_ids())
                        .collect();
                    encode(&admin::describe(self, &partitions).await)
                }
                Rpc::Admin(request) => {
                    encode(&admin::carry_out(self, request).await.map_err(|error| error.to_string()))
                }
                Rpc::MirrorProgress | Rpc::Commit(_) | Rpc::IsRunning(_) => return None,
            })
        })
    }

    /// Prepares the deletion of a partition's records below `offset`. Returns whether the local ones may now be deleted.
    pub async fn prepare_deletion(&self, id: PartitionId, offset: Offset) -> bool {
        starts::prepare_deletion(self, id, offset).await.is_ok()
            && self.node.catalog().storage().starts.get(&id).is_none_or(|start| start.offset >= offset)
    }

    async fn handle(&self, call: Call) -> Result<Response> {
        match call {
            Call::Read { partition, offset, log_start } => {
                reader::read(self, partition, offset, log_start).await
            }
            Call::FindTime { partition, time, log_start } => {
                let found = self
                    .node
                    .within(SEARCH_TIMEOUT, reader::find_time(self, partition, time, log_start))
                    .await;
                found
                    .unwrap_or_else(|| Err(Error::Retry("the tier is too slow".to_owned())))
                    .map(Response::Found)
            }
            Call::Delete(partition, offset) => {
                starts::prepare_deletion(self, partition, offset).await.map(|()| Response::Done)
            }
        }
    }

    /// Returns the cluster's own prefix.
    pub(crate) fn tier(&self) -> Result<&Remote> {
        self.tier.as_ref().ok_or_else(|| Error::Invalid(NO_TIER.to_owned()))
    }

    fn send(&self, shard: ShardId, request: Request) {
        if self.shards[usize::from(shard.get())].send(request).is_ok() {
            self.node.wake(shard);
        }
    }

    /// Sends a request to a shard, and returns the response.
    pub(crate) async fn call<T>(
        &self,
        shard: ShardId,
        request: impl FnOnce(oneshot::Sender<T>) -> Request,
    ) -> T {
        Node::response_to(|reply| self.send(shard, request(reply))).await
    }

    /// Has the controller decide on a change. When this returns, the catalog has it.
    pub(crate) async fn submit(&self, change: StorageChange) -> Result<Decided> {
        self.node.submit(Command::Storage(change)).await.map_err(|Refusal { reason, message }| match reason {
            Reason::TopicExists | Reason::InvalidTopicName | Reason::InvalidRequest => {
                Error::Invalid(message)
            }
            _ => Error::Retry(message),
        })
    }
}

fn never<'a>(task: impl Future<Output = Infallible> + 'a) -> LocalBoxFuture<'a, Result<Infallible>> {
    task.map(Ok).boxed_local()
}

impl From<Error> for Refusal {
    fn from(error: Error) -> Self {
        let reason = match error {
            Error::Damaged(_) => Reason::PartitionDamaged,
            Error::Store(_) | Error::Retry(_) => Reason::TimedOut,
            Error::Invalid(ref message) if message == NO_TIER => Reason::Unsupported,
            Error::Invalid(_) => Reason::InvalidRequest,
        };
        Self { reason, message: error.to_string() }
    }
}
