//! A node's tier service: its shared state, its connections to the shards, and the tasks that run on them.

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
use ringmain_metadata::restores::RestoreChange;
use ringmain_metadata::storage::StorageChange;
use ringmain_service::Node;
use ringmain_service::port::{self, AdminRequest, AdminResponse};
use ringmain_service::rpc::{self, Rpc, encode};
use ringmain_shard::partition::epochs::EpochTable;
use ringmain_shard::reason::Reason;
use ringmain_wire::collections::{SortedMap, SortedSet};
use ringmain_wire::ids::{LeaderEpoch, Offset, PartitionId, ShardId, TimestampMs};
use ringmain_wire::native::backups::BackupRequest;
use ringmain_wire::native::frame::Body;

use crate::bucket::Bucket;
use crate::port::{Call, Request, Response};
use crate::remote::{Error, Remote, Result};
use crate::settings::Settings;
use crate::shard::{Cache, ShardPort};
use crate::stats::Stats;
use crate::{
    NO_TIER, admin, backup, check, choice, cleanup, fill, findings, freeze, history, leader, ownership,
    reader, repair, restore, resume, rollback, scrub, starts, topic_restore, upload,
};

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
                resumed: SortedMap::new(),
                behind: settings.tier.is_none().then(SortedSet::new),
                closure: settings.tier.is_some().then(crate::shard::uncompared),
                generation: 0,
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
    pub(crate) history: history::State,
    pub(crate) leaders: leader::State,
    pub(crate) starts: starts::State,
    pub(crate) reader: reader::State,
    pub(crate) backup: backup::State,
    pub(crate) fill: fill::State,
    pub(crate) resume: resume::State,
    pub(crate) rollback: rollback::State,
    pub(crate) choice: choice::State,
    pub(crate) check: check::State,
    pub(crate) scrub: scrub::State,
    pub(crate) findings: findings::State,
}

impl Service {
    /// Creates the service on its thread.
    pub fn new(port: ServicePort, node: Rc<Node>) -> (Self, Calls) {
        let ServicePort { settings, shards, calls, stats } = port;
        let remote = |bucket: &Arc<dyn Bucket>| {
            Remote::new(Arc::clone(bucket), Rc::clone(&node.runtime), Arc::clone(&stats))
        };
        let service = Self {
            tier: settings.tier.as_ref().map(remote),
            source: settings.restore.as_ref().map(|restore| remote(&restore.source)),
            node,
            settings,
            stats,
            shards,
            ownership: ownership::State::default(),
            history: history::State::default(),
            leaders: leader::State::default(),
            starts: starts::State::default(),
            reader: reader::State::default(),
            backup: backup::State::default(),
            fill: fill::State::default(),
            resume: resume::State::default(),
            rollback: rollback::State::default(),
            choice: choice::State::default(),
            check: check::State::default(),
            scrub: scrub::State::default(),
            findings: findings::State::default(),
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
                // A node with peers needs them for this, and must not keep them waiting.
                let role = self.node.role().await;
                if role.is_controller() && !role.is_closed {
                    rollback::check(self).await;
                    findings::try_synchronize(self).await;
                }
            }
            checked();
            let restored = async {
                restore::restore_cluster(self).await?;
                ready();
                pending().await
            };
            let mut tasks = vec![restored.boxed_local(), never(resume::run(self))];
            if self.source.is_none() {
                tasks.push(restore::refuse_to_lack_source(self).boxed_local());
            }
            if has_bucket {
                tasks.extend([fill::run(self).boxed_local(), never(topic_restore::run(self))]);
            }
            if self.tier.is_some() {
                tasks.extend([ownership::run(self).boxed_local(), never(ownership::watch_store(self))]);
                tasks.extend([never(leader::run(self)), never(starts::run(self))]);
                tasks.extend([never(backup::run(self)), never(cleanup::run(self))]);
                tasks.extend([never(check::run(self)), never(history::run(self))]);
                tasks.extend([never(findings::run(self)), never(scrub::report_failed_reads(self))]);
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
    pub fn handle_admin(&self, request: AdminRequest) -> LocalBoxFuture<'_, Result<AdminResponse, Refusal>> {
        Box::pin(async {
            match request {
                AdminRequest::Storage(request) => {
                    self.tier()?;
                    let forwarded = if request.alters() {
                        self.forward(&Rpc::Admin(request.clone())).await?
                    } else {
                        None
                    };
                    Ok(AdminResponse::Storage(match forwarded {
                        Some(response) => response,
                        None => admin::carry_out(self, request).await?,
                    }))
                }
                AdminRequest::CreateMirror(_) | AdminRequest::Schemas(..) => {
                    Err(Error::Invalid("this is no request for the tier".to_owned()).into())
                }
                AdminRequest::Backup(request) => {
                    let mut forwarded = None;
                    if matches!(
                        request,
                        BackupRequest::BackUpFully
                            | BackupRequest::ForceClaim
                            | BackupRequest::RestoreWholeTopic { .. }
                    ) {
                        self.tier()?;
                        forwarded = self.forward(&Rpc::AdminBackup(Box::new(request.clone()))).await?;
                    }
                    Ok(AdminResponse::Backup(match forwarded {
                        Some(response) => response,
                        None => admin::carry_out_backup(self, request).await?,
                    }))
                }
            }
        })
    }

    /// Has the controller carry out a request. Returns `None` if this node is the controller.
    async fn forward<T>(&self, request: &Rpc) -> Result<Option<T>, Refusal>
    where
        Result<T, String>: Body,
    {
        let result = rpc::forward_to_controller(&self.node, request).await.transpose();
        result.map_err(|refusal| {
            if refusal.message == NO_TIER { Error::Invalid(refusal.message).into() } else { refusal }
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
                Rpc::AdminBackup(request) => {
                    encode(&admin::carry_out_backup(self, *request).await.map_err(|error| error.to_string()))
                }
                Rpc::Check => {
                    self.check.handle_suspicion();
                    encode(&())
                }
                Rpc::AdoptChanges { .. } => {
                    encode(&history::position(self).await.closure.map_or(Ok(()), Err))
                }
                Rpc::IsOpen(generation) => encode(&history::is_open(self, generation).await),
                Rpc::Open => {
                    self.history.is_forced.set(true);
                    history::set_closure(self, &history::position(self).await, None).await;
                    encode(&())
                }
                Rpc::Ends => encode(&choice::local_ends(self).await),
                Rpc::TierEnds => encode(&leader::tier_ends(self)),
                Rpc::Repair(request) => encode(&repair::handle_request(self, *request).await),
                Rpc::RestoreFailure(topic) => encode(&fill::failure(self, topic)),
                Rpc::LacksRestoreSource => encode(&restore::lacks_source(self).await),
                Rpc::MirrorProgress
                | Rpc::Commit(_)
                | Rpc::ReplaceOffsets(_)
                | Rpc::ComparedPartitions(_)
                | Rpc::RefreshAccess(..)
                | Rpc::StoreSecrets(_)
                | Rpc::Secrets(_)
                | Rpc::CreateMirror(_)
                | Rpc::IsRunning(_) => {
                    return None;
                }
            })
        })
    }

    /// Returns whether the prefix may have a later history than this node's metadata.
    pub fn may_be_outdated(&self) -> bool {
        self.tier.is_some() && !self.history.is_open.get()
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

    /// Returns how long ago a time was, by the wall clock.
    pub(crate) fn age_of(&self, time: TimestampMs) -> Duration {
        Duration::from_millis(
            self.node.runtime.now().wall.get().saturating_sub(time.get()).try_into().unwrap_or(0),
        )
    }

    /// Returns the leader epochs of a partition that this node leads in `epoch`.
    pub(crate) async fn epochs(&self, id: PartitionId, epoch: LeaderEpoch) -> Result<EpochTable> {
        let epochs = self.node.call(self.node.owner(id), |reply| port::Request::Epochs(id, epoch, reply));
        epochs.await.ok_or_else(upload::deposed)
    }

    pub(crate) fn send(&self, shard: ShardId, request: Request) {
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
        self.submit_command(Command::Storage(change)).await
    }

    /// Like [`submit`](Self::submit), for a change of gaps, retention holds or resuming partitions.
    pub(crate) async fn submit_restore(&self, change: RestoreChange) -> Result<()> {
        self.submit_command(Command::Restore(change)).await.map(drop)
    }

    pub(crate) async fn submit_command(&self, command: Command) -> Result<Decided> {
        self.node.submit(command).await.map_err(|Refusal { reason, message }| match reason {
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
