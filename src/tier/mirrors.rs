//! Runs the node's [mirrors](ringmain_mirror) on the service's connections to the shards and to other nodes.

use core::cell::Ref;
use core::time::Duration;

use bytes::Bytes;
use futures_util::FutureExt;
use futures_util::future::{LocalBoxFuture, join_all};
use ringmain_coordinators::groups::{Answer, Caller, CommitOffset, CommitOffsets, GroupError};
use ringmain_metadata::catalog::Catalog;
use ringmain_metadata::controller::Command;
use ringmain_mirror::Result;
use ringmain_mirror::host::{COUNTERS, Committed, GroupOffsets, Host, Log, Progress, Stream};
use ringmain_shard::reason::Reason;
use ringmain_shard::time::Now;
use ringmain_wire::ids::{LeaderEpoch, Offset, PartitionId, ShardId};
use ringmain_wire::native::mirror::SourceTls;

use crate::port::{Request, Status};
use crate::rpc::{self, Rpc};
use crate::service::Service;
use crate::{leader, starts};

/// How long a node may take to report. It is short, so that a node that hangs does not delay `cluster health`.
const PROGRESS_TIMEOUT: Duration = Duration::from_secs(1);

impl Service {
    pub(crate) fn mirrors(&self) -> ringmain_mirror::Service<'_> {
        ringmain_mirror::Service { host: self, state: &self.mirrors }
    }
}

/// Commits the offsets of those of `groups` that this node coordinates.
pub(crate) async fn commit_here(service: &Service, groups: Vec<GroupOffsets>) -> Vec<(String, Committed)> {
    let commit = async |GroupOffsets { group, offsets }| {
        let offset = |(id, offset, metadata): (PartitionId, Offset, String)| {
            let catalog = service.catalog();
            // After a promotion, local consumers may have advanced.
            let topic = catalog.mirrors().unpromoted(id.topic).and(catalog.by_id(id.topic))?.name.clone();
            Some(CommitOffset { topic, partition: id.index, offset, leader_epoch: LeaderEpoch(-1), metadata })
        };
        let offsets = offsets.into_iter().map(offset).collect::<Option<_>>()?;
        let from = Caller { group: group.clone(), generation: -1, ..Caller::default() };
        let commit = CommitOffsets { from, retention: None, offsets };
        let Answer::Commit(results) = service.ask(ShardId(0), |reply| Request::Commit(commit, reply)).await
        else {
            return None;
        };
        let result = match results.and_then(|results| results.into_iter().collect()) {
            Ok(()) => Committed::Done,
            Err(
                GroupError::NotCoordinator
                | GroupError::Loading
                | GroupError::Unavailable
                | GroupError::UnknownPartition,
            ) => return None,
            Err(GroupError::UnknownMember | GroupError::StaleGeneration | GroupError::Rebalancing) => {
                Committed::InUse
            }
            Err(error) => Committed::Refused(format!("{error:?}")),
        };
        Some((group, result))
    };
    join_all(groups.into_iter().map(commit)).await.into_iter().flatten().collect()
}

impl Host for Service {
    fn now(&self) -> Now {
        self.runtime.now()
    }

    fn random(&self) -> u64 {
        self.runtime.random()
    }

    fn sleep(&self, span: Duration) -> LocalBoxFuture<'_, ()> {
        self.runtime.sleep(span)
    }

    fn connect<'a>(
        &'a self,
        address: &'a str,
        tls: Option<&'a SourceTls>,
    ) -> LocalBoxFuture<'a, Result<Box<dyn Stream>>> {
        self.runtime.connect(address, tls)
    }

    fn catalog(&self) -> Ref<'_, Catalog> {
        Self::catalog(self)
    }

    fn catalog_changed(&self) -> LocalBoxFuture<'_, ()> {
        self.catalog_changed.notified().boxed_local()
    }

    fn is_controller(&self) -> LocalBoxFuture<'_, bool> {
        self.role().map(|role| role.is_controller()).boxed_local()
    }

    fn submit(&self, command: Command) -> LocalBoxFuture<'_, Result<()>> {
        let decision = self.ask(ShardId(0), |reply| Request::Submit(command, reply));
        decision.map(|decision| decision.map(drop).map_err(|refusal| refusal.message)).boxed_local()
    }

    fn logs<'a>(&'a self, partitions: &'a [PartitionId]) -> LocalBoxFuture<'a, Vec<Log>> {
        let log = |Status { partition, epoch, log_start, high_watermark, end, .. }| {
            let start = self.catalog().storage().start(partition, log_start);
            Log { partition, epoch, start, local_start: log_start, high_watermark, end }
        };
        leader::statuses(self, partitions)
            .map(move |statuses| statuses.into_iter().map(log).collect())
            .boxed_local()
    }

    fn read(
        &self,
        Log { partition, epoch, .. }: Log,
        offset: Offset,
    ) -> LocalBoxFuture<'_, core::result::Result<Vec<Bytes>, Reason>> {
        let read =
            self.ask(self.owner(partition), move |reply| Request::Read { partition, epoch, offset, reply });
        Box::pin(async move {
            // They are compared with the source's batches, which arrive in plaintext.
            let mut pieces = read.await?.pieces;
            self.ask(self.owner(partition), Request::Keyring).await.decrypt_pieces(&mut pieces)?;
            Ok(pieces)
        })
    }

    fn append(
        &self,
        partition: PartitionId,
        batches: Bytes,
    ) -> LocalBoxFuture<'_, core::result::Result<usize, Reason>> {
        self.ask(self.owner(partition), move |reply| Request::Append { partition, batches, reply })
            .boxed_local()
    }

    fn has_missed_key(&self, id: PartitionId) -> LocalBoxFuture<'_, bool> {
        self.ask(self.owner(id), Request::Keyring).map(|keyring| keyring.has_missed_key()).boxed_local()
    }

    fn delete_before(&self, id: PartitionId, offset: Offset) -> LocalBoxFuture<'_, ()> {
        Box::pin(async move {
            let is_prepared = starts::prepare_deletion(self, id, offset).await.is_ok()
                && self.catalog().storage().starts.get(&id).is_none_or(|start| start.offset >= offset);
            let status = leader::statuses(self, &[id]).await.pop();
            if is_prepared && status.is_some_and(|status| status.log_start < offset) {
                self.send(self.owner(id), Request::MoveLogStart(id, offset));
            }
        })
    }

    fn commit(&self, groups: Vec<GroupOffsets>) -> LocalBoxFuture<'_, Vec<(String, Committed)>> {
        Box::pin(async move {
            rpc::call_all::<Vec<_>>(self, &Rpc::Commit(groups), rpc::TIMEOUT)
                .await
                .into_values()
                .flatten()
                .collect()
        })
    }

    fn gather_progress(&self) -> LocalBoxFuture<'_, Vec<Progress>> {
        let nodes = rpc::call_all::<Vec<Progress>>(self, &Rpc::MirrorProgress, PROGRESS_TIMEOUT);
        nodes.map(|nodes| nodes.into_values().flatten().collect()).boxed_local()
    }

    fn publish(&self, counters: Option<[u64; COUNTERS.len()]>) {
        self.stats
            .mirrors
            .iter()
            .zip(counters.unwrap_or_default())
            .for_each(|(metric, value)| metric.set(value));
        self.stats.has_mirrors.set(counters.is_some());
    }
}
