//! What mirrors need from their node and its cluster.

use core::cell::Ref;
use core::time::Duration;
use std::rc::Rc;

use bytes::Bytes;
use futures_util::future::LocalBoxFuture;
use ringmain_coordinators::groups::{self, GroupReply};
use ringmain_metadata::catalog::Catalog;
use ringmain_metadata::controller::Command;
use ringmain_service::Node;
use ringmain_service::port::{Request, Status};
pub(crate) use ringmain_service::rpc::GroupOffsets;
use ringmain_service::rpc::{self, Rpc};
use ringmain_shard::encryption::KeyError;
use ringmain_shard::reason::Reason;
use ringmain_shard::time::Now;
use ringmain_wire::ids::{LeaderEpoch, Offset, PartitionId, ShardId};
use ringmain_wire::kafka::format_uuid;
use ringmain_wire::native::mirror::{PartitionStatus, Secret, SourceLogin, SourceTls, TokenEndpoint};
use ringmain_wire::native::queues::{QueueAction, QueueError, QueueGroupResponse};
use ringmain_wire::peer::queues::{CoordinatorOperation, ShareReply, ShareSnapshot};
use rkyv::{Archive, Deserialize, Serialize};

use crate::{Result, Secrets, Tokens};

/// How long a node may take to report. It is short, so that a node that hangs does not delay `cluster health`.
const PROGRESS_TIMEOUT: Duration = Duration::from_secs(1);

/// Opens connections to the sources of mirrors.
pub trait Connector {
    /// Connects to `HOST:PORT`.
    fn connect<'a>(
        &self,
        address: &'a str,
        tls: Option<&'a SourceTls>,
    ) -> LocalBoxFuture<'a, Result<Box<dyn Stream>>>;

    /// Gets an access token for a client's id and secret, and its lifetime if the provider states one.
    fn request_token<'a>(
        &self,
        endpoint: &'a TokenEndpoint,
        client: &'a SourceLogin,
    ) -> LocalBoxFuture<'a, Result<(Secret, Option<Duration>)>>;
}

/// A connection to a broker of the source.
pub trait Stream {
    /// Sends a request frame, and returns the response without its size.
    fn exchange(&mut self, request: Bytes) -> LocalBoxFuture<'_, Result<Bytes>>;
}

/// Prepares the deletion of a partition's records below an offset, and returns whether the local ones may be deleted.
pub type PrepareDeletion = Box<dyn Fn(PartitionId, Offset) -> LocalBoxFuture<'static, bool>>;

/// A node, as its mirrors use it.
pub struct Host {
    /// The catalog, the shards and the other nodes.
    pub node: Rc<Node>,
    /// Reaches the sources.
    pub connector: Rc<dyn Connector>,
    /// Lets a tier upload or delete its part of the records first.
    pub prepare_deletion: PrepareDeletion,
    /// Returns whether the metadata may be outdated, so that a mirror in it may have been promoted since.
    pub may_be_outdated: Box<dyn Fn() -> bool>,
    /// The access tokens for the sources.
    pub tokens: Tokens,
    /// The passwords and keys for the sources.
    pub secrets: Secrets,
}

impl Host {
    pub(crate) fn now(&self) -> Now {
        self.node.runtime.now()
    }

    pub(crate) fn random(&self) -> u64 {
        self.node.runtime.random()
    }

    pub(crate) fn sleep(&self, span: Duration) -> LocalBoxFuture<'static, ()> {
        self.node.runtime.sleep(span)
    }

    /// Returns the node's metadata. It must not be held while waiting.
    pub(crate) fn catalog(&self) -> Ref<'_, Catalog> {
        self.node.catalog()
    }

    pub(crate) async fn is_controller(&self) -> bool {
        self.node.role().await.is_controller()
    }

    /// Returns this cluster's id in Kafka's format.
    pub(crate) async fn cluster_id(&self) -> Result<String> {
        self.node
            .role()
            .await
            .cluster
            .as_ref()
            .map(format_uuid)
            .ok_or_else(|| "this cluster has not formed yet".to_owned())
    }

    /// Has the controller decide on a command. On success, the [`catalog`](Self::catalog) has its effect.
    pub(crate) async fn submit(&self, command: Command) -> Result<()> {
        self.node.submit(command).await.map(drop).map_err(|refusal| refusal.message)
    }

    /// Returns the logs of those of `partitions` that this node leads, after all earlier appends.
    pub(crate) async fn logs(&self, partitions: &[PartitionId]) -> Vec<Log> {
        let log = |Status { partition, epoch, log_start, high_watermark, end, .. }| {
            let start = self.catalog().storage().start(partition, log_start);
            Log { partition, epoch, start, local_start: log_start, high_watermark, end }
        };
        self.node.statuses(partitions).await.into_iter().map(log).collect()
    }

    /// Reads committed batches from the one that holds `offset`. There are none if the log has changed meanwhile.
    pub(crate) async fn read(
        &self,
        Log { partition, epoch, .. }: Log,
        offset: Offset,
    ) -> core::result::Result<Vec<Bytes>, Reason> {
        let shard = self.node.owner(partition);
        let mut pieces =
            self.node.call(shard, |reply| Request::Read { partition, epoch, offset, reply }).await?.pieces;
        // They are compared with the source's batches, which arrive in plaintext.
        self.node.call(shard, Request::Keyring).await.decrypt_pieces(&mut pieces)?;
        Ok(pieces)
    }

    /// Appends batches that begin at the partition's end, as far as there is capacity. Returns the bytes taken.
    pub(crate) async fn append(
        &self,
        partition: PartitionId,
        batches: Bytes,
    ) -> core::result::Result<usize, Reason> {
        self.node
            .call(self.node.owner(partition), |reply| Request::Append { partition, batches, reply })
            .await
    }

    /// Returns whether this node has a master key that it may encrypt with.
    pub(crate) async fn can_encrypt(&self) -> bool {
        self.node.call(self.node.owner(PartitionId::METADATA), Request::Keyring).await.can_encrypt()
    }

    /// Returns what is wrong with the master keys of a partition's shard.
    pub(crate) async fn key_error(&self, id: PartitionId) -> Option<KeyError> {
        let keyring = self.node.call(self.node.owner(id), Request::Keyring).await;
        let is_unshared = keyring.ids().next().is_some() && !keyring.can_encrypt();
        keyring.has_missed_key().then_some(KeyError::Missing).or(is_unshared.then_some(KeyError::NotShared))
    }

    /// Tries to delete a partition's records below `offset`.
    pub(crate) async fn delete_before(&self, id: PartitionId, offset: Offset) {
        let is_prepared = (self.prepare_deletion)(id, offset).await;
        let status = self.node.statuses(&[id]).await.pop();
        if is_prepared && status.is_some_and(|status| status.log_start < offset) {
            self.node.send(self.node.owner(id), Request::MoveLogStart(id, offset));
        }
    }

    /// Sends a request to a consumer group's coordinator, if that is on this node.
    pub(crate) async fn call_group(&self, request: groups::Request) -> GroupReply {
        self.node.call(ShardId(0), |reply| Request::Group(Box::new(request), reply)).await
    }

    /// Sends a request to a share group's coordinator. A description comes with the state of each partition.
    pub(crate) async fn call_queue(
        &self,
        group: &str,
        action: QueueAction,
    ) -> (QueueGroupResponse, Vec<ShareSnapshot>) {
        self.call_coordinator(group, CoordinatorOperation::Client(action)).await
    }

    /// Sets a queue's start offsets, and its numbers of lost jobs if all nodes can store those.
    pub(crate) async fn copy_progress(
        &self,
        group: &str,
        progress: Vec<(PartitionId, Offset, u64)>,
    ) -> QueueGroupResponse {
        let operation = if self.catalog().is_upgrade_final() {
            CoordinatorOperation::CopyProgress(progress)
        } else {
            let offsets = progress.into_iter().map(|(id, offset, _)| (id, offset)).collect();
            CoordinatorOperation::Client(QueueAction::AlterOffsets(offsets))
        };
        self.call_coordinator(group, operation).await.0
    }

    /// Has a queue begin further partitions at their start.
    pub(crate) async fn begin_queue_at_start(&self, group: &str) -> core::result::Result<(), QueueError> {
        match self.call_coordinator(group, CoordinatorOperation::BeginAtStart).await.0 {
            QueueGroupResponse::Failed(error) => Err(error),
            _ => Ok(()),
        }
    }

    async fn call_coordinator(
        &self,
        group: &str,
        operation: CoordinatorOperation,
    ) -> (QueueGroupResponse, Vec<ShareSnapshot>) {
        let failed = |error| (QueueGroupResponse::Failed(error), Vec::new());
        match self.node.call(ShardId(0), |reply| Request::Queue(group.to_owned(), operation, reply)).await {
            ShareReply::Client(mut response, mut states) => {
                // A partition without a token has no state yet, and must be given one.
                if let QueueGroupResponse::Described(description) = &mut response {
                    let mut tokens = states.iter().map(|&(token, _)| token);
                    description.partitions.retain(|_| tokens.next() != Some(0));
                }
                states.retain(|&(token, _)| token != 0);
                (response, states.into_iter().map(|(_, state)| state).collect())
            }
            ShareReply::Failed(error) => failed(error),
            _ => failed(QueueError::Unavailable),
        }
    }

    /// Returns the progress of all nodes that respond.
    pub(crate) async fn gather_progress(&self) -> Vec<Progress> {
        let nodes = rpc::call_all::<Vec<Progress>>(&self.node, &Rpc::MirrorProgress, PROGRESS_TIMEOUT).await;
        nodes.into_values().flatten().collect()
    }

    /// Returns the partitions that are known to be a prefix of those of `cluster`.
    pub(crate) async fn gather_compared(&self, cluster: &str) -> Vec<PartitionId> {
        let request = Rpc::ComparedPartitions(cluster.into());
        let nodes = rpc::call_all::<Vec<PartitionId>>(&self.node, &request, PROGRESS_TIMEOUT).await;
        nodes.into_values().flatten().collect()
    }

    /// Publishes those of the node's counters that are known. There are none without a mirror.
    pub(crate) fn publish(&self, values: [Option<u64>; COUNTERS.len()]) {
        let known = COUNTERS.into_iter().zip(values).filter_map(|(name, value)| Some((name, value?)));
        self.node.publish(known.collect());
    }
}

/// The names of a node's counters.
const COUNTERS: [&str; 8] = [
    "mirror_lag_records",
    "mirror_lag_seconds",
    "mirror_unknown_lag_partitions",
    "mirror_stopped_partitions",
    "mirror_failing_partitions",
    "mirror_problems",
    "mirror_skipped_offsets",
    "mirror_copied_bytes",
];

/// A partition on its leader.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Log {
    pub(crate) partition: PartitionId,
    pub(crate) epoch: LeaderEpoch,
    /// The first offset that clients can read, and the first on disk.
    pub(crate) start: Offset,
    pub(crate) local_start: Offset,
    pub(crate) high_watermark: Offset,
    pub(crate) end: Offset,
}

/// A leader's report on a mirrored partition. Part of the inter-node protocol, like the types below.
#[derive(Clone, Debug, Archive, Serialize, Deserialize)]
pub(crate) struct Progress {
    pub(crate) partition: PartitionId,
    pub(crate) epoch: LeaderEpoch,
    /// The leader knows of the promotion, and all that it has appended is committed.
    pub(crate) is_final: bool,
    /// This leader has reached a high watermark of the source. Until then, the lag is an estimate or unknown.
    pub(crate) has_caught_up: bool,
    pub(crate) status: PartitionStatus,
}

/// A coordinator's response to a commit.
#[derive(Clone, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub(crate) enum Committed {
    /// The offsets are stored.
    Done,
    /// The group is used in this cluster: it has members, or has read further than at the source.
    InUse,
    /// Some offsets were refused, for this reason.
    Refused(String),
}
