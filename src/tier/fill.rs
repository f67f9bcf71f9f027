//! Fills the partitions of topics that are being restored, on their leaders. A new leader continues at the end of its log.

use core::cell::RefCell;
use core::convert::Infallible;
use core::ops::Range;
use core::time::Duration;
use std::collections::VecDeque;
use std::rc::Rc;
use std::sync::Arc;

use bytes::{Buf, Bytes};
use futures_util::future::join;
use futures_util::{StreamExt, TryStreamExt};
use ringmain_base::units::format_exact_time;
use ringmain_coordinators::groups::OFFSETS_TOPIC;
use ringmain_metadata::catalog::Catalog;
use ringmain_metadata::restores::RestoreChange;
use ringmain_metadata::storage::{ClusterRestore, Hidden, RestoreSource, StorageChange};
use ringmain_service::compute;
use ringmain_service::port::{Request, Status};
use ringmain_shard::reason::Reason;
use ringmain_wire::batch::blanks;
use ringmain_wire::collections::{SortedMap, SortedSet};
use ringmain_wire::ids::{Offset, PartitionId, ProducerId, TopicId};
use rkyv::{Archive, Deserialize, Serialize};

use crate::convert::{Conversion, with_final_marker};
use crate::cut::{Entry, Selected};
use crate::cut_reader::{self, CutReader, Piece};
use crate::lineage::Backups;
use crate::listing::Span;
use crate::remote::{Error, Remote, Result};
use crate::service::Service;
use crate::{leader, starts};

pub(crate) const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// The number of partitions that a node fills at once.
const PARTITIONS_MAX: usize = 8;
/// The number of failed restores whose reasons a node remembers.
const FAILURES_MAX: usize = 16;
/// A tiered partition is filled this many objects ahead of its uploads.
const LOCAL_OBJECTS_MAX: usize = 2;

#[derive(Default)]
pub(crate) struct State {
    backups: RefCell<SortedMap<String, Rc<Backup>>>,
    /// Why this node has deleted topics that were being restored.
    failures: RefCell<VecDeque<(TopicId, String)>>,
}

/// A cut, and what its metadata and transaction logs say.
pub(crate) struct Backup {
    pub(crate) selected: Selected,
    pub(crate) catalog: Catalog,
    /// The producers whose open transactions count as committed.
    commits: SortedSet<ProducerId>,
}

/// Where a partition's records come from.
pub(crate) struct Source<'a> {
    remote: &'a Remote,
    backup: &'a Selected,
    entry: &'a Entry,
    /// The partition's name there.
    name: String,
    conversion: Arc<Conversion>,
    accepts_gaps: bool,
    /// Nobody has asked for the copy, so it waits for an object that the store fails to read, instead of leaving it out.
    is_automatic: bool,
}

impl<'a> Source<'a> {
    /// Returns the source of a partition that resumes. It has no other, so it accepts gaps.
    pub(crate) fn resumed(service: &'a Service, backup: &'a Selected, entry: &'a Entry) -> Result<Self> {
        let catalog = service.node.catalog();
        // The local log may end within a transaction.
        let conversion = Arc::new(Conversion { keeps_markers: true, ..Conversion::default() });
        Ok(Self {
            remote: service.tier()?,
            backup,
            entry,
            name: catalog.name_of(entry.partition),
            conversion,
            accepts_gaps: true,
            is_automatic: true,
        })
    }

    fn restored(service: &'a Service, backup: &'a Backup, entry: &'a Entry, topic: TopicId) -> Result<Self> {
        let Backup { selected, catalog, commits } = backup;
        let is_offsets = catalog.topic_of(entry.partition).is_some_and(|topic| topic.name == OFFSETS_TOPIC);
        let conversion = Arc::new(Conversion {
            aborted: entry.open.iter().copied().filter(|(producer, _)| !commits.contains(producer)).collect(),
            offsets_cut: is_offsets.then(|| (selected.cut.clone(), catalog.clone())),
            keeps_markers: catalog.mirrors().unpromoted(entry.partition.topic).is_some(),
        });
        let accepts_gaps = match &service.settings.restore {
            Some(settings) if is_whole_cluster(service) => settings.accepts_gaps,
            _ => service.node.catalog().restores().accepts_gaps.contains(&topic),
        };
        Ok(Self {
            remote: source(service)?,
            backup: selected,
            entry,
            name: catalog.name_of(entry.partition),
            conversion,
            accepts_gaps,
            is_automatic: false,
        })
    }
}

/// A leader's report on a partition that is being restored.
#[derive(Clone, Debug, Archive, Serialize, Deserialize)]
pub(crate) struct Filled {
    pub(crate) partition: PartitionId,
    pub(crate) start: Offset,
    pub(crate) high_watermark: Offset,
    /// Always empty: gaps are recorded in the metadata. The bodies of messages between nodes never change.
    pub(crate) losses: Vec<String>,
}

pub(crate) fn is_whole_cluster(service: &Service) -> bool {
    matches!(service.node.catalog().storage().restore, ClusterRestore::Running(_))
}

/// Returns the prefix that topics are restored from.
fn source(service: &Service) -> Result<&Remote> {
    if !is_whole_cluster(service) {
        return service.tier();
    }
    service.source.as_ref().ok_or_else(|| {
        Error::Invalid("the cluster is being restored; start this node with --restore too".to_owned())
    })
}

async fn load(service: &Service, key: &str) -> Result<Selected> {
    let backups = if is_whole_cluster(service) {
        Backups::of_prefix(source(service)?).await
    } else {
        Backups::of_cluster(service).await
    };
    backups?.load(key).await
}

/// Returns the backup with this key.
pub(crate) async fn backup(service: &Service, key: &str) -> Result<Rc<Backup>> {
    if let Some(backup) = service.fill.backups.borrow().get(key) {
        return Ok(Rc::clone(backup));
    }
    let (remote, selected) = (source(service)?, load(service, key).await?);
    let catalog = cut_reader::read_metadata(remote, &selected).await?;
    let has_open = selected.cut.entries.iter().any(|entry| !entry.open.is_empty());
    let commits = if has_open {
        cut_reader::read_commits(remote, &selected, &catalog).await?
    } else {
        SortedSet::new()
    };
    let backup = Rc::new(Backup { selected, catalog, commits });
    service.fill.backups.borrow_mut().insert(key.to_owned(), Rc::clone(&backup));
    Ok(backup)
}

/// Returns the partitions that are being restored, and where from.
pub(crate) fn restoring(service: &Service) -> SortedMap<PartitionId, RestoreSource> {
    let catalog = service.node.catalog();
    let topics = catalog.storage().hidden.iter().filter_map(|(&id, hidden)| match hidden {
        Hidden::Restoring(source) => Some((catalog.by_id(id)?, source)),
        Hidden::Trashed(_) => None,
    });
    topics.flat_map(|(topic, source)| topic.partition_ids().map(|id| (id, source.clone()))).collect()
}

impl Backup {
    /// Returns the entry from which the partition `id` is filled, if it had any records.
    pub(crate) fn entry(&self, source: &RestoreSource, id: PartitionId) -> Option<&Entry> {
        self.selected.cut.entry(PartitionId::new(source.topic, id.index))
    }
}

pub(crate) async fn progress(service: &Service) -> Vec<Filled> {
    let statuses = service.node.statuses(&restoring(service).into_keys().collect::<Vec<_>>()).await;
    let filled = |Status { partition, log_start, high_watermark, .. }| Filled {
        partition,
        start: service.node.catalog().storage().start(partition, log_start),
        high_watermark,
        losses: Vec::new(),
    };
    statuses.into_iter().map(filled).collect()
}

/// Returns why this node has given up the restore of a topic, if it has.
pub(crate) fn failure(service: &Service, topic: TopicId) -> Option<String> {
    service.fill.failures.borrow().iter().find(|(id, _)| *id == topic).map(|(_, reason)| reason.clone())
}

/// Fills the partitions that this node leads. Returns only if the restore of the cluster needs an operator's decision.
pub(crate) async fn run(service: &Service) -> Result<Infallible> {
    let logged = RefCell::default();
    loop {
        let sources = restoring(service);
        service.node.sleep(if sources.is_empty() { 4 * POLL_INTERVAL } else { POLL_INTERVAL }).await;
        service.fill.backups.borrow_mut().retain(|key, _| sources.values().any(|source| source.cut == *key));
        let mut jobs = Vec::new();
        for status in service.node.statuses(&sources.keys().copied().collect::<Vec<_>>()).await {
            let source = &sources[&status.partition];
            match backup(service, &source.cut).await {
                Ok(backup) => jobs.push((status, source, backup)),
                Err(error) => {
                    handle_failure(service, status.partition, error, &logged).await?;
                    break;
                }
            }
        }
        let job = async |(status, source, backup): (Status, &RestoreSource, Rc<Backup>)| {
            let Some(entry) = backup.entry(source, status.partition) else { return Ok(()) };
            let copied = async {
                copy(service, &Source::restored(service, &backup, entry, status.partition.topic)?, status)
                    .await
            };
            match copied.await {
                Ok(()) => Ok(()),
                Err(error) => handle_failure(service, status.partition, error, &logged).await,
            }
        };
        futures_util::stream::iter(jobs).map(Ok).try_for_each_concurrent(PARTITIONS_MAX, job).await?;
    }
}

/// Handles a partition that was not filled. If a retry cannot help, a single topic is deleted again. A cluster stops if its backup is
/// damaged, and otherwise waits for its operator.
async fn handle_failure(
    service: &Service,
    id: PartitionId,
    error: Error,
    logged: &RefCell<String>,
) -> Result<()> {
    let is_restoring =
        matches!(service.node.catalog().storage().hidden.get(&id.topic), Some(Hidden::Restoring(_)));
    if !is_restoring || !matches!(error, Error::Invalid(_) | Error::Damaged(_)) {
        tracing::debug!("a restore is retried: {error}");
        return Ok(());
    }
    if is_whole_cluster(service) && matches!(error, Error::Damaged(_)) {
        return Err(Error::Invalid(format!("the restore has stopped: {error}")));
    }
    if logged.replace(error.to_string()) != error.to_string() {
        tracing::error!("a restore cannot continue: {error}");
    }
    if !is_whole_cluster(service) {
        service.fill.failures.borrow_mut().truncate(FAILURES_MAX - 1);
        service.fill.failures.borrow_mut().push_front((id.topic, error.to_string()));
        if let Err(error) = service.submit(StorageChange::Purge(id.topic)).await {
            tracing::debug!("the topic of a failed restore is deleted later: {error}");
        }
    }
    Ok(())
}

/// Appends the source's records from the end of a partition's log on.
pub(crate) async fn copy(service: &Service, source: &Source<'_>, status: Status) -> Result<()> {
    let (id, entry, mut end) = (status.partition, source.entry, status.end);
    let mut reader = CutReader::open(source.remote, source.backup, entry, end).await?;
    reader.unreadable_after.take_if(|_| source.is_automatic);
    let (local_start, mut local_bytes) = (local_start(service, status, &reader.spans)?, 0);
    let finish = |batches| Bytes::from(with_final_marker(batches, entry.end, source.backup.cut.at));
    let mut next = reader.next().await?;
    while let Some(piece) = next {
        let (batches, losses, from);
        (from, (batches, end, losses)) = (
            end,
            match piece {
                Piece::Batches(batches) => {
                    let conversion = Arc::clone(&source.conversion);
                    compute(&*service.node.runtime, move || conversion.convert(&batches, end)).await
                }
                Piece::Lost(offsets, problem) => {
                    (blanks(end..offsets.end), offsets.end, vec![(offsets, problem)])
                }
            },
        );
        for (offsets, problem) in losses {
            record_gap(service, source, id, offsets, &problem).await?;
        }
        local_bytes += batches.len();
        let (appended, following) = join(append(service, status, finish(batches), end), reader.next()).await;
        next = appended.and(following)?;
        let is_full = local_bytes >= LOCAL_OBJECTS_MAX * service.settings.object_bytes;
        if from < local_start && (is_full || end >= local_start.min(entry.end)) {
            move_to_tier(service, status, end.min(local_start)).await?;
            local_bytes = 0;
        }
    }
    append(service, status, finish(blanks(end..entry.end)), entry.end).await?;
    if service.node.catalog().storage().start(id, status.log_start) < entry.start {
        starts::prepare_deletion(service, id, entry.start).await?;
        service.node.send(service.node.owner(id), Request::MoveLogStart(id, entry.start));
    }
    Ok(())
}

/// Records in the metadata that a partition lacks some offsets, or fails if nobody has accepted that.
async fn record_gap(
    service: &Service,
    source: &Source<'_>,
    partition: PartitionId,
    offsets: Range<Offset>,
    problem: &str,
) -> Result<()> {
    let (loss, Selected { key, cut, later_tokens }) =
        (cut_reader::describe_loss(&source.name, &offsets, problem), source.backup);
    if !key.is_empty() {
        let current = match load(service, key).await {
            Err(Error::Damaged(_)) => {
                return Err(Error::Damaged(format!(
                    "the backup of {} has expired during the restore; raise backup.keep of its cluster, or stop that, and restore a later backup from the start",
                    format_exact_time(cut.at)
                )));
            }
            current => current?,
        };
        if current.later_tokens != *later_tokens {
            service.fill.backups.borrow_mut().remove(key);
            return Err(Error::Retry("the backup's cluster may have uploaded the records again".to_owned()));
        }
    }
    if !source.accepts_gaps {
        return Err(Error::Damaged(format!(
            "{loss}; put the objects back, begin again with another backup, or restore the rest with --accept-missing-records"
        )));
    }
    service
        .submit_restore(RestoreChange::AddGap { partition, start: offsets.start, end: offsets.end })
        .await?;
    tracing::error!("restoring {loss}");
    Ok(())
}

/// Returns the offset below which a partition keeps its restored records only in the tier, as its local retention would.
fn local_start(service: &Service, status: Status, spans: &[Span]) -> Result<Offset> {
    let catalog = service.node.catalog();
    let settings = catalog.topic_of(status.partition).map(|topic| topic.settings_in_force());
    let is_uploaded = service.tier().is_ok() && !status.awaits_resume && waits_for_tier(service);
    let Some(settings) = settings.filter(|it| is_uploaded && it.tier.is_enabled && !it.is_compacted()) else {
        return Ok(Offset::ZERO);
    };
    service.ownership.token()?;
    let (limits, mut bytes) = (settings.tier.local_limits(settings.limits()), 0);
    let is_beyond = |span: &&Span| {
        let is_old = limits
            .retention_ms
            .is_some_and(|ms| service.age_of(span.object.aged_from()) > Duration::from_millis(ms));
        bytes += span.object.record_bytes;
        is_old || limits.retention_bytes.is_some_and(|limit| bytes > limit)
    };
    Ok(spans.iter().rev().find(is_beyond).map_or(Offset::ZERO, |span| span.offsets.end))
}

/// Waits until the committed records below `offset` are in the cluster's own tier, and deletes them locally.
async fn move_to_tier(service: &Service, status: Status, offset: Offset) -> Result<()> {
    let id = status.partition;
    while waits_for_tier(service) {
        if let Some(led) = leader::refresh(service, &[id]).await.pop() {
            if led.uploaded_end() >= Some(offset) && service.node.catalog().storage().starts.contains_key(&id)
            {
                service.node.send(service.node.owner(id), Request::MoveLogStart(id, offset));
                return Ok(());
            }
            leader::upload_now(service, &led, offset);
        }
        service.node.sleep(POLL_INTERVAL / 10).await;
        poll_status(service, status).await?;
    }
    Ok(())
}

/// Returns whether a restore waits for its uploads. A single topic's does not while the cluster may not upload, as after a recovery.
fn waits_for_tier(service: &Service) -> bool {
    is_whole_cluster(service) || service.ownership.token().is_ok()
}

/// Appends batches that end at `end`, and waits until they are committed, so that a restore leaves capacity for producers.
pub(crate) async fn append(service: &Service, status: Status, mut batches: Bytes, end: Offset) -> Result<()> {
    let (partition, mut committed) = (status.partition, status.high_watermark);
    while committed < end {
        if !batches.is_empty() {
            let request = |reply| Request::Append { partition, batches: batches.clone(), reply };
            match service.node.call(service.node.owner(partition), request).await {
                Ok(taken) => batches.advance(taken),
                Err(Reason::OverBudget) => {}
                Err(reason @ (Reason::MessageTooLarge | Reason::DiskFull)) => {
                    return Err(Error::Invalid(format!(
                        "{}: {reason}",
                        service.node.catalog().name_of(partition)
                    )));
                }
                Err(reason) => return Err(Error::Retry(reason.to_string())),
            }
        }
        committed = poll_status(service, status).await?.high_watermark;
    }
    Ok(())
}

/// Returns a partition's status after a moment. Fails if its leader has changed.
pub(crate) async fn poll_status(service: &Service, before: Status) -> Result<Status> {
    service.node.sleep(Duration::from_millis(2)).await;
    let current = service.node.all_statuses(&[before.partition]).await.pop();
    current.filter(|current| current.epoch == before.epoch).ok_or_else(crate::upload::deposed)
}
