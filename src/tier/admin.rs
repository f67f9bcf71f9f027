//! Administrative requests: the state of the tier, and making, listing, verifying and restoring backups.

use core::time::Duration;

use futures_util::{StreamExt, TryStreamExt};
use ringmain_service::port::Status;
use ringmain_service::rpc::{self, Rpc};
use ringmain_wire::collections::SortedMap;
use ringmain_wire::ids::{PartitionId, TimestampMs};
use ringmain_wire::native::storage::{
    BackupReport, NodeTier, PartitionTier, StorageRequest, StorageResponse,
};

use crate::cut::{self, Entry};
use crate::cut_reader::{self, CutReader, Piece};
use crate::leader::{self, Led};
use crate::remote::{Error, Result};
use crate::service::Service;
use crate::{backup, ownership, restore, upload};

/// The number of partitions that are listed or read at once.
const CONCURRENT_PARTITIONS: usize = 8;
/// How long a leader may take to describe a topic.
const DESCRIBE_TIMEOUT: Duration = Duration::from_secs(3);
/// The number of problems that a report names.
const PROBLEMS_MAX: usize = 1_000;
/// Part of the problems that are consequences of others.
pub(crate) const OVERDUE: &str = "overdue";
pub(crate) const DAMAGED_READS: &str =
    "objects were missing or corrupt when consumers read them; the log names them";

/// Carries out a client's request on this node.
pub(crate) async fn carry_out(service: &Service, request: StorageRequest) -> Result<StorageResponse> {
    let nodes = async || {
        StorageResponse::Nodes(
            rpc::call_all(&service.node, &Rpc::Status, rpc::TIMEOUT).await.into_values().collect(),
        )
    };
    Ok(match request {
        StorageRequest::Mirror(_) => {
            return Err(Error::Invalid("this is no request for the tier".to_owned()));
        }
        StorageRequest::Status => nodes().await,
        StorageRequest::DescribeTopic(name) => {
            let tiered = service
                .node
                .catalog()
                .by_name(&name)
                .filter(|topic| service.node.catalog().is_tiered(topic))
                .map(|topic| topic.id);
            let Some(topic) = tiered else { return Ok(StorageResponse::Partitions(Vec::new())) };
            let nodes =
                rpc::call_all::<Vec<PartitionTier>>(&service.node, &Rpc::DescribeTopic(topic), rpc::TIMEOUT)
                    .await;
            let partitions: SortedMap<_, _> =
                nodes.into_values().flatten().map(|partition| (partition.index, partition)).collect();
            StorageResponse::Partitions(partitions.into_values().collect())
        }
        StorageRequest::ListBackups => {
            StorageResponse::Backups(backup::own_cuts(service).await?.iter().map(|cut| cut.at).collect())
        }
        StorageRequest::VerifyBackup { at, reads_objects } => {
            StorageResponse::Report(verify(service, at, reads_objects).await?)
        }
        StorageRequest::BackUp => StorageResponse::Report(backup::back_up(service).await?),
        StorageRequest::RestoreTopic { topic, name, at } => {
            StorageResponse::Report(restore::restore_topic(service, &topic, &name, at).await?)
        }
        StorageRequest::Claim => {
            ownership::take_over(service).await?;
            nodes().await
        }
    })
}

pub(crate) async fn status(service: &Service) -> NodeTier {
    let (stats, role) = (&service.stats, service.node.role().await);
    if service.ownership.token().is_err() {
        // The answer may have changed since the last check. If this one fails, the store's error is reported below.
        service.node.within(DESCRIBE_TIMEOUT, ownership::check(service, &role)).await;
    }
    let count = |metric: u64, problem: String| (metric > 0).then_some(problem);
    let overdue = stats.overdue_partitions.get();
    let problems = [
        service.tier().map_or_else(|error| Some(error.to_string()), |tier| tier.failure()),
        service.ownership.problem(),
        count(
            overdue,
            format!(
                "uploads of {overdue} partitions are {OVERDUE}; if the tier works, look for an open transaction with `ringmain txn list`"
            ),
        ),
        count(stats.damaged_reads.get(), DAMAGED_READS.to_owned()),
        count(
            stats.backup_overdue.get(),
            format!("the next backup is {OVERDUE}; the controller's log says why"),
        ),
    ];
    NodeTier {
        node: role.node,
        url: service.tier().map_or("", |tier| tier.bucket.url()).to_owned(),
        problems: problems.into_iter().flatten().collect(),
        backlog_bytes: stats.backlog_bytes.get(),
        backed_up_at: service.backup.backed_up_at.get(),
    }
}

/// Describes those of `partitions` that this node leads.
pub(crate) async fn describe(service: &Service, partitions: &[PartitionId]) -> Vec<PartitionTier> {
    let all = leader::refresh(service, partitions).await;
    let unknown = all.iter().filter(|led| led.uploaded.get().is_none());
    let listed = futures_util::stream::iter(unknown)
        .map(Ok)
        .try_for_each_concurrent(CONCURRENT_PARTITIONS, |led| upload::find_uploaded(service, led));
    // Without a listing, the records below the log start are still known to be uploaded.
    service.node.within(DESCRIBE_TIMEOUT, listed).await;
    let describe = |led: &Led| {
        let Status { partition, log_start, high_watermark, .. } = led.status.get();
        PartitionTier {
            index: partition.index,
            start: service.node.catalog().storage().start(partition, log_start),
            local_start: log_start,
            uploaded_end: led.uploaded_end().unwrap_or_default().max(log_start),
            end: high_watermark,
        }
    };
    all.iter().map(|led| describe(led)).collect()
}

async fn verify(service: &Service, at: Option<TimestampMs>, reads_objects: bool) -> Result<BackupReport> {
    let tier = service.tier()?;
    let cut = &cut::load(tier, &cut::select(tier, &backup::own_cuts(service).await?, at)?).await?;
    let check = async |entry: &Entry| {
        let mut reader = CutReader::open(tier, cut, entry, entry.start).await?;
        let objects: SortedMap<String, u64> =
            reader.spans.iter().map(|span| (span.object.key(), span.object.bytes)).collect();
        let mut problems = Vec::new();
        while let Some(piece) = if reads_objects {
            reader.next().await?
        } else {
            reader.skip_covered().then(|| reader.skip_gap()).flatten()
        } {
            if let Piece::Lost(offsets, problem) = piece {
                problems.push(cut_reader::describe_loss(
                    &service.node.catalog().name_of(entry.partition),
                    &offsets,
                    &problem,
                ));
            }
        }
        Ok((objects.values().sum::<u64>(), problems))
    };
    let checked = futures_util::stream::iter(&cut.entries).map(check).buffered(CONCURRENT_PARTITIONS);
    let mut report = cut.report(|_| true);
    for (bytes, problems) in checked.try_collect::<Vec<_>>().await? {
        report.bytes += bytes;
        report.problems.extend(problems);
    }
    report.problems.truncate(PROBLEMS_MAX);
    Ok(report)
}
