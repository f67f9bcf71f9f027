//! Reads a partition as a cut has it.

use core::ops::Range;
use std::rc::Rc;

use bytes::Bytes;
use ringmain_metadata::catalog::{Catalog, Record};
use ringmain_wire::batch::{Batches, Record as BatchRecord, RecordReader};
use ringmain_wire::collections::SortedSet;
use ringmain_wire::ids::{Offset, PartitionId, ProducerId};

use crate::cut::{Cut, Entry, Location};
use crate::listing::{self, Span};
use crate::object::{self, Chunk, ObjectName};
use crate::remote::{Error, Remote, Result};

/// Records of the broker's own topics are small and never compressed.
const DECOMPRESSED_BYTES_MAX: usize = 16 << 20;

/// A part of a partition.
pub(crate) enum Piece {
    /// Consecutive batches. The first may begin before the offset that was asked for.
    Batches(Bytes),
    /// These offsets cannot be read, for this reason.
    Lost(Range<Offset>, String),
}

pub(crate) struct CutReader<'a> {
    remote: &'a Remote,
    pub(crate) spans: Vec<Span>,
    left: Range<Offset>,
    index: Option<(Rc<ObjectName>, Vec<Chunk>)>,
}

impl<'a> CutReader<'a> {
    /// Lists the objects of `entry` from the offset `from` on.
    pub(crate) async fn open(remote: &'a Remote, cut: &Cut, entry: &Entry, from: Offset) -> Result<Self> {
        let left = from.max(entry.start)..entry.end;
        let mut spans = Vec::new();
        if let Some(Location { chain, .. }) = entry.location.filter(|_| !left.is_empty()) {
            let (mut objects, _) = remote.objects((entry.partition, chain), left.start, |_| false).await?;
            objects.retain(|object| object.offsets.start < left.end && cut.selects(entry, object));
            spans = listing::resolve(objects);
        }
        Ok(Self { remote, spans, left, index: None })
    }

    /// Returns the offsets from the current one on that no object has, if there are any.
    pub(crate) fn skip_gap(&mut self) -> Option<Piece> {
        let next = self.spans.get(self.spans.partition_point(|span| span.offsets.end <= self.left.start));
        let gap = self.left.start..next.map_or(self.left.end, |span| span.offsets.start.min(self.left.end));
        self.left.start = self.left.start.max(gap.end);
        (!gap.is_empty())
            .then(|| Piece::Lost(gap, format!("no object in {} has them", self.remote.bucket.url())))
    }

    /// Skips the offsets that objects have. Returns whether any are left.
    pub(crate) fn skip_covered(&mut self) -> bool {
        self.left.start = listing::covered_upto(&self.spans, self.left.start, |_| true);
        !self.left.is_empty()
    }

    pub(crate) async fn next(&mut self) -> Result<Option<Piece>> {
        if let Some(gap) = self.skip_gap() {
            return Ok(Some(gap));
        }
        let Some(span) =
            listing::find(&self.spans, self.left.start).filter(|_| !self.left.is_empty()).cloned()
        else {
            return Ok(None);
        };
        let mut offsets = self.left.start..span.offsets.end.min(self.left.end);
        let read = async {
            let index = match self.index.take().filter(|(object, _)| *object == span.object) {
                Some((_, index)) => index,
                None => self.remote.index(&span.object).await?,
            };
            let chunk = index[index.partition_point(|chunk| chunk.offsets.end <= offsets.start)].clone();
            self.index = Some((Rc::clone(&span.object), index));
            offsets.end = offsets.end.min(chunk.offsets.end);
            match self.remote.chunk(&span.object, &chunk).await {
                // The corruption may have happened on the way.
                Err(Error::Damaged(_)) => self.remote.chunk(&span.object, &chunk).await,
                read => read,
            }
        };
        let piece = match read.await {
            Ok(batches) => Piece::Batches(object::slice(&batches, offsets.clone())),
            Err(Error::Damaged(problem)) => Piece::Lost(offsets.clone(), problem),
            Err(error) => return Err(error),
        };
        self.left.start = offsets.end;
        Ok(Some(piece))
    }
}

/// Describes lost offsets of the partition `name`.
pub(crate) fn describe_loss(name: &str, offsets: &Range<Offset>, problem: &str) -> String {
    format!("{name}: offsets {} to {} are lost: {problem}", offsets.start, offsets.end.get() - 1)
}

/// Visits all records of one of the broker's own partitions, without which nothing can be restored.
async fn visit(
    remote: &Remote,
    cut: &Cut,
    id: PartitionId,
    mut visit: impl FnMut(BatchRecord<'_>) -> Result<()>,
) -> Result<()> {
    let Some(entry) = cut.entry(id) else { return Ok(()) };
    let unusable =
        |problem| Error::Damaged(format!("the backup cannot be used; choose another with --at: {problem}"));
    let mut reader = CutReader::open(remote, cut, entry, entry.start).await?;
    while let Some(piece) = reader.next().await? {
        let batches = match piece {
            Piece::Batches(batches) => batches,
            Piece::Lost(offsets, problem) => {
                return Err(unusable(describe_loss(&Catalog::default().name_of(id), &offsets, &problem)));
            }
        };
        for (_, batch) in Batches::new(&batches).map_while(Result::ok) {
            let records = RecordReader::new(batch, DECOMPRESSED_BYTES_MAX)
                .map_err(|error| unusable(error.to_string()))?;
            records
                .records()
                .try_for_each(|record| visit(record.map_err(|error| unusable(error.to_string()))?))?;
        }
    }
    Ok(())
}

/// Replays the metadata log of a cut. Also returns its changes to users, ACLs and quotas.
pub(crate) async fn read_metadata(remote: &Remote, cut: &Cut) -> Result<(Catalog, Vec<Record>)> {
    let (mut catalog, mut access) = (Catalog::default(), Vec::new());
    visit(remote, cut, PartitionId::METADATA, |record| {
        let change = Record::decode(record.value.unwrap_or_default());
        let change = change.map_err(|error| Error::Invalid(format!("the backup holds {error}")))?;
        catalog.apply(&change);
        access.extend(
            matches!(change, Record::SetUser { .. } | Record::AlterAcls(_) | Record::AlterQuota(_))
                .then_some(change),
        );
        Ok(())
    })
    .await?;
    Ok((catalog, access))
}

/// Returns the producers whose transactions were committed at the cut, but may still have lacked markers.
pub(crate) async fn read_commits(
    remote: &Remote,
    cut: &Cut,
    catalog: &Catalog,
) -> Result<SortedSet<ProducerId>> {
    let mut commits = ringmain_coordinators::transactions::PendingCommits::default();
    let topic = catalog.by_name(ringmain_coordinators::transactions::TRANSACTIONS_TOPIC);
    for id in topic.into_iter().flat_map(|topic| topic.partition_ids()) {
        visit(remote, cut, id, |record| {
            commits.apply(record);
            Ok(())
        })
        .await?;
    }
    Ok(commits.producers().collect())
}
