//! Finds the local records that a partition has to drop before it [resumes](crate::resume), because the bucket's do not continue them.

use ringmain_metadata::restores::RestoreChange;
use ringmain_service::port::Status;
use ringmain_shard::partition::epochs::EpochTable;
use ringmain_wire::batch::{BatchHeader, Batches};
use ringmain_wire::ids::Offset;

use crate::cut::{Cut, Entry, Selected};
use crate::cut_reader::{CutReader, Piece};
use crate::listing::Span;
use crate::remote::{Remote, Result};
use crate::rollback;
use crate::service::Service;

/// A partition's local log, and its records in the bucket.
struct Logs<'a> {
    status: Status,
    epochs: EpochTable,
    remote: &'a Remote,
    backup: &'a Selected,
    entry: &'a Entry,
}

/// Returns the offset from which the local records are to be replaced by those of `entry`, if any are. `latest` is the last cut.
/// Records a gap if they should be, and cannot.
pub(crate) async fn find(
    service: &Service,
    status: Status,
    (backup, entry): (&Selected, &Entry),
    latest: Option<&Cut>,
) -> Result<Option<Offset>> {
    let (id, epochs) = (status.partition, service.epochs(status.partition, status.epoch).await?);
    // Records of the current epoch have been downloaded, or written by clients.
    if status.log_start >= status.end || epochs.at(Offset(status.end.get() - 1)) >= Some(status.epoch) {
        return Ok(None);
    }
    let logs = Logs { status, epochs, remote: service.tier()?, backup, entry };
    // A sole replica has acknowledged all that it has.
    let is_replicated = service.node.catalog().is_replicated(id);
    let divergence = if is_replicated { logs.find_divergence().await? } else { None };
    let offset = match entry.location.and_then(|location| location.chain) {
        None => divergence.and_then(|(_, boundary)| boundary),
        Some(chain) => {
            // The tombstones and markers that the local records need may have been compacted away since.
            let is_outdated = divergence.is_some() || !logs.all(status.end, is_uncompacted).await?;
            // A chain is complete once a cut has used it.
            let is_complete = latest.and_then(|cut| cut.entry(id)?.location?.chain) == Some(chain);
            let has_new_records = rollback::reused_from(&service.node.catalog(), status).is_some();
            let start = status.log_start;
            let is_appendable = |it: &BatchHeader| it.records == 0 || it.base_offset >= start;
            (is_outdated && is_complete && !has_new_records && logs.all(start, is_appendable).await?)
                .then_some(start)
        }
    };
    if let (Some((start, _)), None) = (divergence, offset) {
        service.submit_restore(RestoreChange::AddGap { partition: id, start, end: status.end }).await?;
    }
    Ok(offset)
}

fn is_uncompacted(batch: &BatchHeader) -> bool {
    i64::from(batch.records) == batch.next_offset().get() - batch.base_offset.get()
}

impl Logs<'_> {
    async fn open(&self, from: Offset) -> Result<CutReader<'_>> {
        let mut reader = CutReader::open(self.remote, self.backup, self.entry, from).await?;
        reader.unreadable_after = None;
        Ok(reader)
    }

    /// Returns where a later leader has replaced the local records, which were therefore never committed. Also returns where the log can
    /// be cut to drop them, if that is known.
    async fn find_divergence(&self) -> Result<Option<(Offset, Option<Offset>)>> {
        let Status { log_start, end, .. } = self.status;
        let matches = |span: &&Span| {
            let last = Offset(span.object.offsets.end.get() - 1);
            last < end && self.epochs.at(last) >= Some(span.object.last_epoch)
        };
        let matching =
            self.open(log_start).await?.spans.iter().rfind(matches).map(|span| span.object.offsets.end);
        let (mut reader, mut is_aligned) = (self.open(matching.unwrap_or(log_start)).await?, true);
        while let Some(Piece::Batches(batches)) = reader.next().await? {
            for (header, _) in Batches::new(&batches).map_while(core::result::Result::ok) {
                let base = header.base_offset.max(log_start);
                if base >= end {
                    return Ok(None);
                } else if self.epochs.at(base) >= Some(header.leader_epoch) {
                    // An empty batch may end within a local one.
                    is_aligned = header.records > 0;
                } else if base <= self.entry.start {
                    return Ok(Some((base, Some(log_start))));
                } else {
                    return Ok(Some((base, is_aligned.then_some(base))));
                }
            }
        }
        Ok(None)
    }

    /// Returns whether the bucket has all batches from an offset on, and each `is_accepted`.
    async fn all(&self, from: Offset, is_accepted: impl Fn(&BatchHeader) -> bool) -> Result<bool> {
        let mut reader = self.open(from).await?;
        while let Some(piece) = reader.next().await? {
            let Piece::Batches(batches) = piece else { return Ok(false) };
            if !Batches::new(&batches).all(|batch| {
                batch.is_ok_and(|(header, _)| header.next_offset() <= from || is_accepted(&header))
            }) {
                return Ok(false);
            }
        }
        Ok(true)
    }
}
