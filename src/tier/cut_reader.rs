//! Reads a partition as a cut has it.

use core::ops::Range;
use core::time::Duration;
use std::rc::Rc;

use bytes::Bytes;
use futures_util::future::join_all;
use ringmain_metadata::catalog::{Catalog, Record};
use ringmain_wire::batch::{Batches, Record as BatchRecord, RecordReader};
use ringmain_wire::collections::SortedSet;
use ringmain_wire::ids::{Offset, PartitionId, ProducerId};

use crate::check;
use crate::cut::{Entry, Selected};
use crate::listing::{self, Span};
use crate::object::{self, CHUNK_BYTES, Chunk, ObjectName};
use crate::remote::{Error, Remote, Result};

/// Records of the broker's own topics are small and never compressed.
const DECOMPRESSED_BYTES_MAX: usize = 16 << 20;
/// The number of small objects that are read at once. Together they have about the size of a chunk at most.
const CONCURRENT_OBJECTS: usize = 32;

const UNREADABLE_AFTER: Duration = Duration::from_secs(20);

/// A part of a partition.
pub(crate) enum Piece {
    /// Consecutive batches. The first may begin before the offset that was asked for.
    Batches(Bytes),
    /// These offsets cannot be read, for this reason.
    Lost(Range<Offset>, String),
}

pub(crate) struct CutReader<'a> {
    remote: &'a Remote,
    backup: &'a Selected,
    entry: &'a Entry,
    pub(crate) spans: Vec<Span>,
    left: Range<Offset>,
    index: Option<(Rc<ObjectName>, Vec<Chunk>)>,
    /// The objects that were found missing or corrupt.
    pub(crate) damaged: Vec<ObjectName>,
    /// How long the store may fail to read one object, and only that, before it counts as lost. With `None`, it never does.
    pub(crate) unreadable_after: Option<Duration>,
}

impl<'a> CutReader<'a> {
    /// Lists the objects of `entry` from the offset `from` on.
    pub(crate) async fn open(
        remote: &'a Remote,
        backup: &'a Selected,
        entry: &'a Entry,
        from: Offset,
    ) -> Result<Self> {
        let left = from.max(entry.start)..entry.end;
        let mut reader = Self {
            remote,
            backup,
            entry,
            spans: Vec::new(),
            left,
            index: None,
            damaged: Vec::new(),
            unreadable_after: Some(UNREADABLE_AFTER),
        };
        reader.spans = backup.spans(entry, reader.list().await?);
        Ok(reader)
    }

    async fn list(&self) -> Result<Vec<ObjectName>> {
        let Some(location) = self.entry.location.filter(|_| !self.left.is_empty()) else {
            return Ok(Vec::new());
        };
        Ok(self.remote.objects((self.entry.partition, location.chain), self.left.start, |_| false).await?.0)
    }

    /// Returns the offsets that no object has, or only one that is still as damaged as its key's mark says.
    pub(crate) async fn gaps(&self, marked: &SortedSet<String>) -> Result<Vec<Range<Offset>>> {
        let mut damaged = SortedSet::new();
        for Span { object, .. } in self.spans.iter().filter(|span| marked.contains(&span.object.key())) {
            if !self.remote.is_intact(object).await? {
                damaged.insert(object.key());
            }
        }
        if damaged.is_empty() {
            return Ok(listing::gaps(&self.spans, self.left.clone()));
        }
        let resolve = |objects| self.backup.spans(self.entry, objects);
        Ok(check::unreadable(&self.list().await?, &damaged, self.left.clone(), resolve))
    }

    pub(crate) async fn next(&mut self) -> Result<Option<Piece>> {
        while !self.left.is_empty() {
            let position = self.spans.partition_point(|span| span.offsets.end <= self.left.start);
            let next = self.spans.get(position).map_or(self.left.end, |span| span.offsets.start);
            let mut offsets = self.left.start..next.min(self.left.end);
            let piece = if offsets.is_empty() {
                offsets.end = self.spans[position].offsets.end.min(self.left.end);
                let (mut read, object) =
                    (self.read(position, &mut offsets).await, Rc::clone(&self.spans[position].object));
                if let Some((Err(Error::Store(error)), span)) =
                    self.unreadable_after.map(|span| (&read, span))
                    && (self.damaged.contains(&object) || self.remote.fails_alone(&object, span).await)
                {
                    read = Err(Error::Damaged(format!("{} cannot be read: {error}", object.key())));
                }
                match read {
                    Ok(batches) => Piece::Batches(batches),
                    Err(Error::Damaged(_)) if self.replace(position).await? => continue,
                    Err(Error::Damaged(problem)) => Piece::Lost(offsets.clone(), problem),
                    Err(error) => return Err(error),
                }
            } else {
                Piece::Lost(offsets.clone(), no_object(self.remote))
            };
            self.left.start = offsets.end;
            return Ok(Some(piece));
        }
        Ok(None)
    }

    /// Reads a chunk, or several small objects, from the span at `position` on. Moves the end of `offsets` to that of the result.
    async fn read(&mut self, position: usize, offsets: &mut Range<Offset>) -> Result<Bytes> {
        let object = Rc::clone(&self.spans[position].object);
        if object.is_small() {
            return self.read_small(position, offsets).await;
        }
        let index = match self.index.take().filter(|(indexed, _)| *indexed == object) {
            Some((_, index)) => index,
            None => self.remote.index(&object).await?,
        };
        let chunk = index[index.partition_point(|chunk| chunk.offsets.end <= offsets.start)].clone();
        self.index = Some((Rc::clone(&object), index));
        offsets.end = offsets.end.min(chunk.offsets.end);
        Ok(object::slice(&self.remote.chunk(&object, &chunk).await?, offsets.clone()))
    }

    async fn read_small(&self, position: usize, offsets: &mut Range<Offset>) -> Result<Bytes> {
        let (mut bytes, mut next) = (0, offsets.start);
        let is_wanted = |span: &&Span| {
            bytes += span.object.record_bytes;
            let follows = span.offsets.start <= next && next < self.left.end;
            next = span.offsets.end;
            follows && bytes <= CHUNK_BYTES as u64
        };
        let spans: Vec<&Span> =
            self.spans[position..].iter().take(CONCURRENT_OBJECTS).take_while(is_wanted).collect();
        let results = join_all(spans.iter().map(|span| self.remote.batches(&span.object))).await;
        let (mut batches, mut from) = (Vec::new(), offsets.start);
        for (span, result) in spans.into_iter().zip(results) {
            match result {
                Ok(read) => {
                    offsets.end = span.offsets.end.min(self.left.end);
                    batches.extend_from_slice(&object::slice(&read, from..offsets.end));
                    from = offsets.end;
                }
                Err(error) if from == offsets.start => return Err(error),
                Err(_) => break,
            }
        }
        Ok(batches.into())
    }

    /// Looks for other objects with the records of the span at `position`, whose object is missing or corrupt: it may have been merged or
    /// uploaded again. Returns whether the next offset is in one.
    async fn replace(&mut self, position: usize) -> Result<bool> {
        let Span { offsets, object } = self.spans[position].clone();
        if !self.damaged.contains(&object) {
            self.damaged.push(ObjectName::clone(&object));
        }
        let mut objects = self.list().await?;
        // An earlier leader's objects may have records that the partition has lost since.
        objects.retain(|other| other.leader_epoch >= object.leader_epoch && !self.damaged.contains(other));
        let others = self.backup.spans(self.entry, objects);
        let end = listing::covered_upto(&others, self.left.start, |_| true);
        if end == self.left.start {
            return Ok(false);
        }
        let clip = |span: Span, within: Range<Offset>| {
            let offsets = span.offsets.start.max(within.start)..span.offsets.end.min(within.end);
            (!offsets.is_empty()).then_some(Span { offsets, ..span })
        };
        // A merged object also replaces its neighbours, which are gone too.
        let end = end
            .min(listing::find(&others, Offset(offsets.end.get() - 1)).map_or(end, |last| last.offsets.end));
        let others = others.into_iter().filter_map(|span| clip(span, self.left.start..end));
        let rest = self.spans.drain(position..).filter_map(|span| clip(span, end..self.left.end));
        self.spans = others.chain(rest).collect();
        Ok(true)
    }
}

/// Returns the problem of offsets that are in no object.
pub(crate) fn no_object(remote: &Remote) -> String {
    format!("no object in {} has them", remote.bucket.url())
}

/// Describes lost offsets of the partition `name`. An empty range stands for all that it had, whose number is unknown.
pub(crate) fn describe_loss(name: &str, offsets: &Range<Offset>, problem: &str) -> String {
    if offsets.is_empty() {
        return format!("{name}: all its records are lost: {problem}");
    }
    format!("{name}: offsets {} to {} are lost: {problem}", offsets.start, offsets.end.get() - 1)
}

/// Visits all records of one of the broker's own partitions, without which nothing can be restored.
async fn visit(
    remote: &Remote,
    backup: &Selected,
    id: PartitionId,
    mut visit: impl FnMut(BatchRecord<'_>) -> Result<()>,
) -> Result<()> {
    let Some(entry) = backup.cut.entry(id) else { return Ok(()) };
    let mut reader = CutReader::open(remote, backup, entry, entry.start).await?;
    while let Some(piece) = reader.next().await? {
        let batches = match piece {
            Piece::Batches(batches) => batches,
            Piece::Lost(offsets, problem) => {
                return Err(unusable(describe_loss(&Catalog::default().name_of(id), &offsets, &problem)));
            }
        };
        visit_records(&batches, &mut visit)?;
    }
    Ok(())
}

fn unusable(problem: impl core::fmt::Display) -> Error {
    Error::Damaged(format!("the backup cannot be used; choose another with --at: {problem}"))
}

pub(crate) fn visit_records(
    batches: &[u8],
    mut visit: impl FnMut(BatchRecord<'_>) -> Result<()>,
) -> Result<()> {
    for (_, batch) in Batches::new(batches).map_while(Result::ok) {
        let records = RecordReader::new(batch, DECOMPRESSED_BYTES_MAX).map_err(unusable)?;
        records.records().try_for_each(|record| visit(record.map_err(unusable)?))?;
    }
    Ok(())
}

pub(crate) fn decode(record: &BatchRecord<'_>) -> Result<Record> {
    Record::decode(record.value.unwrap_or_default())
        .map_err(|error| Error::Invalid(format!("the backup holds {error}")))
}

fn metadata_start(backup: &Selected) -> Offset {
    backup.cut.entry(PartitionId::METADATA).map_or(Offset::ZERO, |entry| entry.start)
}

fn lacks_snapshot() -> Error {
    unusable("its metadata log lacks the snapshot that it begins with")
}

/// Replays the metadata log of a cut.
pub(crate) async fn read_metadata(remote: &Remote, backup: &Selected) -> Result<Catalog> {
    let mut catalog = Catalog::at(metadata_start(backup));
    visit(remote, backup, PartitionId::METADATA, |record| {
        catalog.replay(record.timestamp, decode(&record)?).map(drop).map_err(unusable)
    })
    .await?;
    catalog.close_old_letters();
    if catalog.loader.is_some() { Err(lacks_snapshot()) } else { Ok(catalog) }
}

/// Returns the producers whose transactions were committed at the cut, but may still have lacked markers.
pub(crate) async fn read_commits(
    remote: &Remote,
    backup: &Selected,
    catalog: &Catalog,
) -> Result<SortedSet<ProducerId>> {
    let mut commits = ringmain_coordinators::transactions::PendingCommits::default();
    let topic = catalog.by_name(ringmain_coordinators::transactions::TRANSACTIONS_TOPIC);
    for id in topic.into_iter().flat_map(|topic| topic.partition_ids()) {
        visit(remote, backup, id, |record| {
            commits.apply(record);
            Ok(())
        })
        .await?;
    }
    Ok(commits.producers().collect())
}
