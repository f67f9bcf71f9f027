//! Fills the partitions of topics that are being restored, on their leaders. A new leader continues at the end of its log.
//!
//! Records keep their offsets. Transactions are resolved on the way: committed records become plain ones, and all else empty batches. The
//! restored partitions therefore know no producers, and no survivor of the old cluster can continue a transaction that lacks records.

use core::cell::RefCell;
use core::convert::Infallible;
use core::time::Duration;
use std::rc::Rc;
use std::sync::Arc;

use bytes::{Buf, Bytes};
use futures_util::StreamExt;
use futures_util::future::join;
use ringmain_coordinators::groups::{OFFSETS_TOPIC, record};
use ringmain_metadata::catalog::Catalog;
use ringmain_metadata::storage::{ClusterRestore, Hidden, RestoreSource, StorageChange};
use ringmain_service::compute;
use ringmain_service::port::{Request, Status};
use ringmain_shard::reason::Reason;
use ringmain_wire::batch::{Batches, Marker, blanks, check, stamp, strip_producer};
use ringmain_wire::collections::{SortedMap, SortedSet};
use ringmain_wire::ids::{LeaderEpoch, Offset, PartitionId, ProducerId, TimestampMs};
use rkyv::{Archive, Deserialize, Serialize};

use crate::cut::{self, Cut, Entry};
use crate::cut_reader::{self, CutReader, Piece};
use crate::remote::{Error, Remote, Result};
use crate::service::Service;
use crate::starts;

pub(crate) const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// The number of partitions that a node fills at once.
const PARTITIONS_MAX: usize = 8;

#[derive(Default)]
pub(crate) struct State {
    backups: RefCell<SortedMap<String, Rc<Backup>>>,
    /// The records that this node could not restore.
    losses: RefCell<SortedMap<PartitionId, Vec<String>>>,
}

/// A cut, and what its metadata and transaction logs say.
pub(crate) struct Backup {
    pub(crate) cut: Cut,
    pub(crate) catalog: Catalog,
    /// The producers whose open transactions count as committed.
    commits: SortedSet<ProducerId>,
}

/// A leader's report on a partition that is being restored.
#[derive(Clone, Debug, Archive, Serialize, Deserialize)]
pub(crate) struct Filled {
    pub(crate) partition: PartitionId,
    pub(crate) start: Offset,
    pub(crate) high_watermark: Offset,
    pub(crate) losses: Vec<String>,
}

/// Returns the prefix that topics are restored from.
pub(crate) fn source(service: &Service) -> Result<&Remote> {
    if !matches!(service.node.catalog().storage().restore, ClusterRestore::Running(_)) {
        return service.tier();
    }
    service.source.as_ref().ok_or_else(|| {
        Error::Invalid("the cluster is being restored; start this node with --restore too".to_owned())
    })
}

/// Returns the backup with this key.
pub(crate) async fn backup(service: &Service, key: &str) -> Result<Rc<Backup>> {
    if let Some(backup) = service.fill.backups.borrow().get(key) {
        return Ok(Rc::clone(backup));
    }
    let remote = source(service)?;
    let cut = cut::load(remote, key).await?;
    let (catalog, _) = cut_reader::read_metadata(remote, &cut).await?;
    let has_open = cut.entries.iter().any(|entry| !entry.open.is_empty());
    let commits =
        if has_open { cut_reader::read_commits(remote, &cut, &catalog).await? } else { SortedSet::new() };
    let backup = Rc::new(Backup { cut, catalog, commits });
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
        self.cut.entry(PartitionId::new(source.topic, id.index))
    }
}

pub(crate) async fn progress(service: &Service) -> Vec<Filled> {
    let statuses = service.node.statuses(&restoring(service).into_keys().collect::<Vec<_>>()).await;
    let filled = |Status { partition, log_start, high_watermark, .. }| Filled {
        partition,
        start: service.node.catalog().storage().start(partition, log_start),
        high_watermark,
        losses: service.fill.losses.borrow().get(&partition).cloned().unwrap_or_default(),
    };
    statuses.into_iter().map(filled).collect()
}

pub(crate) async fn run(service: &Service) -> Infallible {
    let logged = RefCell::default();
    loop {
        let sources = restoring(service);
        service.node.sleep(if sources.is_empty() { 4 * POLL_INTERVAL } else { POLL_INTERVAL }).await;
        service.fill.backups.borrow_mut().retain(|key, _| sources.values().any(|source| source.cut == *key));
        service.fill.losses.borrow_mut().retain(|id, _| sources.contains_key(id));
        let mut jobs = Vec::new();
        for status in service.node.statuses(&sources.keys().copied().collect::<Vec<_>>()).await {
            let source = &sources[&status.partition];
            match backup(service, &source.cut).await {
                Ok(backup) => jobs.push((status, source, backup)),
                Err(error) => {
                    handle_failure(service, status.partition, error, &logged).await;
                    break;
                }
            }
        }
        let job = async |(status, source, backup): (Status, &RestoreSource, Rc<Backup>)| {
            if let Some(entry) = backup.entry(source, status.partition)
                && let Err(error) = fill(service, &backup, entry, status).await
            {
                handle_failure(service, status.partition, error, &logged).await;
            }
        };
        futures_util::stream::iter(jobs).for_each_concurrent(PARTITIONS_MAX, job).await;
    }
}

/// Logs why a partition was not filled. If a retry cannot help, a single topic is deleted again; a cluster waits for its operator.
async fn handle_failure(service: &Service, id: PartitionId, error: Error, logged: &RefCell<String>) {
    let is_restoring =
        matches!(service.node.catalog().storage().hidden.get(&id.topic), Some(Hidden::Restoring(_)));
    if !is_restoring || !matches!(error, Error::Invalid(_) | Error::Damaged(_)) {
        return tracing::debug!("a restore is retried: {error}");
    }
    if logged.replace(error.to_string()) != error.to_string() {
        tracing::error!("a restore cannot continue: {error}");
    }
    let is_single = !matches!(service.node.catalog().storage().restore, ClusterRestore::Running(_));
    if is_single && let Err(error) = service.submit(StorageChange::Purge(id.topic)).await {
        tracing::debug!("the topic of a failed restore is deleted later: {error}");
    }
}

async fn fill(service: &Service, backup: &Backup, entry: &Entry, status: Status) -> Result<()> {
    let (id, mut end) = (status.partition, status.end);
    let is_offsets =
        backup.catalog.topic_of(entry.partition).is_some_and(|topic| topic.name == OFFSETS_TOPIC);
    let offsets_cut = is_offsets.then(|| Arc::new(backup.cut.clone()));
    let aborted: SortedMap<_, _> =
        entry.open.iter().copied().filter(|(producer, _)| !backup.commits.contains(producer)).collect();
    let mut reader = CutReader::open(source(service)?, &backup.cut, entry, end).await?;
    let finish = |batches| Bytes::from(with_final_marker(batches, entry.end, backup.cut.at));
    let mut next = reader.next().await?;
    while let Some(piece) = next {
        let batches;
        (batches, end) = match piece {
            Piece::Batches(batches) => {
                let (aborted, offsets_cut) = (aborted.clone(), offsets_cut.clone());
                compute(&*service.node.runtime, move || {
                    resolve(&batches, end, &aborted, offsets_cut.as_deref())
                })
                .await
            }
            Piece::Lost(offsets, problem) => {
                let loss =
                    cut_reader::describe_loss(&backup.catalog.name_of(entry.partition), &offsets, &problem);
                tracing::error!("restoring {loss}");
                service.fill.losses.borrow_mut().entry(id).or_default().push(loss);
                (blanks(end..offsets.end), offsets.end)
            }
        };
        let (appended, following) = join(append(service, status, finish(batches), end), reader.next()).await;
        next = appended.and(following)?;
    }
    append(service, status, finish(blanks(end..entry.end)), entry.end).await?;
    if service.node.catalog().storage().start(id, status.log_start) < entry.start {
        starts::prepare_deletion(service, id, entry.start).await?;
        service.node.send(service.node.owner(id), Request::MoveLogStart(id, entry.start));
    }
    Ok(())
}

/// Appends batches that end at `end`, and waits until they are committed, so that a restore leaves capacity for producers.
async fn append(service: &Service, status: Status, mut batches: Bytes, end: Offset) -> Result<()> {
    let (partition, mut committed) = (status.partition, status.high_watermark);
    while committed < end {
        if !batches.is_empty() {
            match service
                .node
                .call(service.node.owner(partition), |reply| Request::Append {
                    partition,
                    batches: batches.clone(),
                    reply,
                })
                .await
            {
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
        service.node.sleep(Duration::from_millis(2)).await;
        let current =
            service.node.statuses(&[partition]).await.pop().filter(|current| current.epoch == status.epoch);
        committed =
            current.ok_or_else(|| Error::Retry("the partition has a new leader".to_owned()))?.high_watermark;
    }
    Ok(())
}

/// If `batches` end at `log_end` with an empty batch, turns the last offset into a marker of no transaction. Empty batches are hidden from
/// consumers, whose position would otherwise never reach the end of the partition.
fn with_final_marker(mut batches: Vec<u8>, log_end: Offset, time: TimestampMs) -> Vec<u8> {
    let last = Batches::new(&batches).map_while(Result::ok).last().map(|(header, _)| header);
    let Some(last) = last.filter(|last| last.records == 0 && last.next_offset() == log_end) else {
        return batches;
    };
    let (mut marker, offset) = (Marker::OF_NO_TRANSACTION.encode(time).to_vec(), Offset(log_end.get() - 1));
    stamp(&mut marker, offset, LeaderEpoch(0));
    batches.truncate(batches.len() - last.length as usize);
    [batches, blanks(last.base_offset..offset), marker].concat()
}

/// Converts batches for a log that ends at `end`, and returns them with the new end. `aborted` has the first offsets of the open
/// transactions that were not committed. `offsets_cut` is set if the batches are of the offsets topic.
fn resolve(
    batches: &[u8],
    mut end: Offset,
    aborted: &SortedMap<ProducerId, Offset>,
    offsets_cut: Option<&Cut>,
) -> (Vec<u8>, Offset) {
    let (mut out, mut next) = (Vec::with_capacity(batches.len()), end);
    for (header, batch) in Batches::new(batches).map_while(Result::ok) {
        next = next.max(header.next_offset());
        let is_aborted = header.is_transactional()
            && aborted.get(&header.producer).is_some_and(|&first| header.base_offset >= first);
        if header.records == 0 || header.is_control() || is_aborted || header.base_offset < end {
            continue;
        }
        // The log relies on the checksum of every batch that is appended.
        if let Err(error) = check(batch) {
            tracing::error!("a restore skips the batch at offset {}: {error}", header.base_offset);
            continue;
        }
        out.extend(blanks(end..header.base_offset));
        let position = out.len();
        let end_in = |cut: &Cut, id| cut.entry(id).map_or(Offset::ZERO, |entry| entry.end);
        match offsets_cut.and_then(|cut| record::for_restored_cluster(batch, |id| end_in(cut, id))) {
            Some(rewritten) => out.extend(rewritten),
            None => out.extend_from_slice(batch),
        }
        if header.is_idempotent() {
            strip_producer(&mut out[position..]);
        }
        end = header.next_offset();
    }
    out.extend(blanks(end..next));
    (out, next)
}

#[cfg(test)]
mod tests {
    use ringmain_wire::batch::{BatchBuilder, Codec};
    use ringmain_wire::ids::{ProducerEpoch, ProducerSequence};

    use super::*;

    fn transactional(producer: i64, offset: i64) -> Vec<u8> {
        let mut builder = BatchBuilder::new(Codec::None);
        builder.set_producer(ProducerId(producer), ProducerEpoch(0), ProducerSequence(0));
        builder.set_transactional();
        builder.append(TimestampMs(1), None, Some(b"x"), &[]);
        let mut batch = builder.finish().unwrap().to_vec();
        stamp(&mut batch, Offset(offset), LeaderEpoch(3));
        batch
    }

    #[test]
    fn committed_records_become_plain_and_the_rest_leaves_no_gap() {
        let batches = [transactional(1, 5), transactional(2, 6), transactional(1, 7)].concat();
        let (out, end) = resolve(&batches, Offset(0), &[(ProducerId(1), Offset(7))].into(), None);
        let row = |(_, batch)| {
            let header = check(batch).unwrap();
            assert!(!header.is_transactional() && !header.is_idempotent());
            (header.base_offset.get(), header.next_offset().get(), header.records)
        };
        let rows: Vec<_> = Batches::new(&out).map(Result::unwrap).map(row).collect();
        assert_eq!((rows, end), (vec![(0, 5, 0), (5, 6, 1), (6, 7, 1), (7, 8, 0)], Offset(8)));
    }

    #[test]
    fn a_log_that_would_end_with_an_empty_batch_ends_with_a_marker() {
        let rows = |batches, log_end| -> Vec<_> {
            let batches = with_final_marker(batches, Offset(log_end), TimestampMs(1));
            let headers = Batches::new(&batches).map(|batch| check(batch.unwrap().1).unwrap());
            headers
                .map(|header| (header.base_offset.get(), header.next_offset().get(), header.is_control()))
                .collect()
        };
        assert_eq!(rows(blanks(Offset(5)..Offset(8)), 8), [(5, 7, false), (7, 8, true)]);
        assert_eq!(rows(blanks(Offset(7)..Offset(8)), 8), [(7, 8, true)]);
        assert_eq!(rows(blanks(Offset(5)..Offset(8)), 9), [(5, 8, false)]);
        assert_eq!(rows(transactional(1, 7), 8), [(7, 8, false)]);
    }

    #[test]
    fn a_start_beyond_the_reach_of_one_batch_takes_several() {
        let ends: Vec<_> = Batches::new(&blanks(Offset(0)..Offset(5_000_000_000)))
            .map(|batch| batch.unwrap().0.next_offset())
            .collect();
        assert_eq!((ends.len(), ends.last()), (3, Some(&Offset(5_000_000_000))));
    }
}
