//! Reads every segment of the existing partitions in chunks and verifies each batch.

use ringmain_shard::partition::Partition;
use ringmain_wal::names::{index_file_name, segment_file_name};
use ringmain_wal::segment::shared::{Part, TABLE_BYTES, Table};
use ringmain_wal::segment::{INDEX_FILE_BYTES_MAX, Index, Scan, ScanEnd, SegmentDamage};
use ringmain_wal::state::{LinkedFile, SegmentExtent};
use ringmain_wire::batch::{BatchError, BatchHeader, HEADER_BYTES};
use ringmain_wire::ids::Offset;

use super::{Finding, FindingKind, Stopped, Verifier, partition_path};
use crate::boot::directory::{DirectoryError, ReadDirectory};

/// Bytes read at a time, unless a single batch is larger.
const CHUNK_BYTES: usize = 1 << 20;
/// The maximum batch size. A batch that claims more is damaged.
const BATCH_BYTES_MAX: usize = 64 << 20;

/// A reusable buffer for the chunks of a segment.
#[derive(Debug, Default)]
pub(super) struct SegmentReader {
    piece: Vec<u8>,
}

/// A segment being verified.
struct Segment<'a> {
    partition: &'a Partition,
    extent: &'a SegmentExtent,
    path: &'a str,
}

/// A chunk of a segment.
struct Chunk<'a> {
    bytes: &'a [u8],
    /// Whether no valid data follows this chunk.
    is_last: bool,
}

/// The verification's position in a segment.
#[derive(Clone, Copy, Debug)]
struct Cursor {
    position: u64,
    /// The next expected offset, or `None` after damage.
    expected: Option<Offset>,
    /// Minimum size of the next chunk.
    needed_bytes: usize,
    /// CRC-32C of all preceding bytes, or `None` after damage.
    crc: Option<u32>,
}

/// The result of verifying a chunk.
#[derive(Clone, Copy, Debug)]
enum Progress {
    /// Verification continues at this position.
    Continue(Cursor),
    /// All valid data is verified, with this size and CRC-32C.
    Complete { bytes: u64, crc: u32 },
    /// Verification reached the end after damage, or cannot continue.
    Aborted,
}

impl SegmentReader {
    /// Reads `wanted` bytes at `position`, or fewer if the file ends.
    fn read(
        &mut self,
        directory: &mut dyn ReadDirectory,
        (path, part): (&str, Option<&Part>),
        position: u64,
        wanted: usize,
    ) -> Result<&[u8], DirectoryError> {
        self.piece.resize(wanted, 0);
        let read = match part {
            Some(part) => {
                part.read(position, &mut self.piece, |at, buffer| directory.read(path, at, buffer))?
            }
            None => directory.read(path, position, &mut self.piece)?,
        };
        Ok(&self.piece[..read])
    }
}

impl Verifier<'_> {
    /// Checks that the partition's segments hold all the records they should.
    pub(super) fn check_partition(
        &mut self,
        partition: &Partition,
        reader: &mut SegmentReader,
    ) -> Result<(), Stopped> {
        let mut covered = partition.log_start();
        for extent in partition.segments().extents() {
            self.check_no_gap(partition, covered, extent.base)?;
            covered = covered.max(extent.end);
            self.check_segment(partition, extent, reader)?;
        }
        self.check_no_gap(partition, covered, partition.flushed_end())
    }

    /// Checks that no records are missing between the end of a segment and the start of what follows.
    fn check_no_gap(&mut self, partition: &Partition, from: Offset, to: Offset) -> Result<(), Stopped> {
        if from >= to || partition.is_damaged() {
            return Ok(());
        }
        let meaning = format!("the records {from} to {} lie in no segment and in no log", to.get() - 1);
        let finding = Finding::new(FindingKind::RecordsMissing, partition_path(partition), meaning);
        self.report(finding.of(partition.id()))
    }

    fn check_segment(
        &mut self,
        partition: &Partition,
        extent: &SegmentExtent,
        reader: &mut SegmentReader,
    ) -> Result<(), Stopped> {
        let path = segment_file_name(partition.id(), extent.name());
        match self.directory.file_bytes(&path) {
            Ok(Some(_)) => self.summary.segments += 1,
            Ok(None) => {
                let meaning = format!(
                    "the segment is not there: the records {} to {} are lost",
                    extent.base,
                    extent.end.get() - 1
                );
                return self
                    .report(Finding::new(FindingKind::SegmentMissing, path, meaning).of(partition.id()));
            }
            Err(error) => return self.report_unreadable(&path, &error),
        }
        let part = match extent.shared {
            Some(file) => match self.check_tables(&Segment { partition, extent, path: &path }, file)? {
                None => return Ok(()),
                part => part,
            },
            None => None,
        };
        let mut cursor =
            Cursor { position: 0, expected: Some(extent.base), needed_bytes: HEADER_BYTES, crc: Some(0) };
        let segment = Segment { partition, extent, path: &path };
        loop {
            let left = usize::try_from(extent.bytes.saturating_sub(cursor.position)).unwrap_or(usize::MAX);
            let wanted = cursor.needed_bytes.max(CHUNK_BYTES).min(left);
            let bytes = match reader.read(self.directory, (&path, part.as_ref()), cursor.position, wanted) {
                Ok(bytes) => bytes,
                Err(error) => return self.report_unreadable(&path, &error),
            };
            let chunk = Chunk { bytes, is_last: wanted == left || bytes.len() < wanted };
            match self.check_chunk(&segment, &chunk, cursor)? {
                Progress::Continue(next) => cursor = next,
                Progress::Complete { bytes, crc } => return self.check_index(&segment, bytes, crc),
                Progress::Aborted => return Ok(()),
            }
        }
    }

    /// Returns the location of a linked segment's batches in its file, if either copy of the table is usable.
    fn check_tables(&mut self, segment: &Segment<'_>, file: LinkedFile) -> Result<Option<Part>, Stopped> {
        let Segment { partition, extent, path } = segment;
        let (mut found, mut damaged) = (None, Vec::new());
        for position in [0, TABLE_BYTES as u64].map(|behind| u64::from(file.bytes) + behind) {
            let mut bytes = vec![0; TABLE_BYTES];
            match self.directory.read(path, position, &mut bytes) {
                Ok(read) => match Table::decode(&bytes[..read])
                    .and_then(|it| it.into_part(partition.id(), extent.base))
                {
                    Some(part) => found = Some(part),
                    None => damaged.push(position),
                },
                Err(error) => self.report_unreadable(path, &error)?,
            }
        }
        for position in damaged {
            let outcome =
                if found.is_some() { "the other copy is used" } else { "nothing in it can be served" };
            let meaning =
                format!("a copy of the table that says where its batches lie is damaged: {outcome}");
            self.report(
                Finding::new(FindingKind::SegmentDamaged, *path, meaning).at(position).of(partition.id()),
            )?;
        }
        Ok(found)
    }

    /// Checks the index file against the size and CRC-32C of a fully verified segment.
    fn check_index(&mut self, segment: &Segment<'_>, bytes: u64, crc: u32) -> Result<(), Stopped> {
        let Segment { partition, extent, path } = segment;
        let index_path = index_file_name(partition.id(), extent.name());
        let mut file = match self.directory.file_bytes(&index_path) {
            Ok(Some(bytes)) => vec![
                0;
                usize::try_from(bytes)
                    .map_or(INDEX_FILE_BYTES_MAX, |bytes| bytes.min(INDEX_FILE_BYTES_MAX))
            ],
            // The broker writes the index in the background.
            Ok(None) => return Ok(()),
            Err(error) => return self.report_unreadable(&index_path, &error),
        };
        let read = match self.directory.read(&index_path, 0, &mut file) {
            Ok(read) => read,
            Err(error) => return self.report_unreadable(&index_path, &error),
        };
        let finding = match Index::decode(&file[..read]) {
            Err(damage) => {
                let meaning = format!("{damage}: the broker makes it again from its segment");
                Finding::new(FindingKind::IndexUnusable, index_path, meaning)
            }
            Ok((_, footer)) if (footer.segment_bytes, footer.end) != (bytes, extent.end) => return Ok(()),
            Ok((_, footer)) if footer.segment_crc == crc => return Ok(()),
            Ok((_, footer)) => {
                let meaning = format!(
                    "segment checksum {crc:#010x} where its index file says {:#010x}: bytes that no batch's checksum covers \
                     have changed",
                    footer.segment_crc
                );
                Finding::new(FindingKind::SegmentDamaged, *path, meaning).at(0)
            }
        };
        self.report(finding.of(partition.id()))
    }

    /// Verifies the batches at the start of a chunk, and returns whether and where to continue.
    fn check_chunk(
        &mut self,
        segment: &Segment<'_>,
        chunk: &Chunk<'_>,
        cursor: Cursor,
    ) -> Result<Progress, Stopped> {
        let mut scan = Scan::new(chunk.bytes, cursor.position, cursor.expected);
        let mut before = cursor.crc;
        // Data past the end of a truncated segment is ignored.
        while scan.expected().is_none_or(|expected| expected < segment.extent.end) {
            let Some(batch) = scan.next() else { break };
            if batch.header.base_offset >= segment.extent.end {
                return Ok(Progress::Aborted);
            }
            let position = cursor.position + batch.range.start as u64;
            match segment.misplacement_reason(&batch.header) {
                Some(reason) => {
                    before = None;
                    self.report_batch(segment, position, &batch.header, &reason)?;
                }
                None => {
                    self.summary.segment_batches += 1;
                    self.summary.segment_records += u64::from(batch.header.records);
                    self.summary.segment_bytes += batch.range.len() as u64;
                }
            }
        }
        let position = cursor.position + scan.consumed_bytes() as u64;
        let crc = before.map(|crc| crc32c::crc32c_append(crc, &chunk.bytes[..scan.consumed_bytes()]));
        let next = Cursor { position, expected: scan.expected(), needed_bytes: HEADER_BYTES, crc };
        let rest = &chunk.bytes[scan.consumed_bytes()..];
        let reason = match scan.end() {
            None => {
                return Ok(crc.map_or(Progress::Aborted, |crc| Progress::Complete { bytes: position, crc }));
            }
            Some(ScanEnd::Done) if !chunk.is_last => return Ok(Progress::Continue(next)),
            Some(ScanEnd::Incomplete { needed_bytes })
                if !chunk.is_last && needed_bytes <= BATCH_BYTES_MAX =>
            {
                return Ok(Progress::Continue(Cursor { needed_bytes, ..next }));
            }
            Some(ScanEnd::Incomplete { needed_bytes }) => {
                format!("a batch of {needed_bytes} bytes begins where the segment has {} left", rest.len())
            }
            Some(ScanEnd::Done) => format!("the segment ends before offset {}", segment.extent.end),
            Some(ScanEnd::Damaged {
                reason: reason @ SegmentDamage::Batch(BatchError::Crc { .. }), ..
            }) => {
                // The position of the next batch is known, though unverified, and that batch may start at any offset.
                if let Ok(header) = BatchHeader::parse(rest) {
                    self.report_batch(segment, position, &header, &reason.to_string())?;
                    let position = position + u64::from(header.length);
                    let next = Cursor { position, expected: None, needed_bytes: HEADER_BYTES, crc: None };
                    let goes_on = position < segment.extent.bytes;
                    return Ok(if goes_on { Progress::Continue(next) } else { Progress::Aborted });
                }
                reason.to_string()
            }
            Some(ScanEnd::Damaged { reason, .. }) => reason.to_string(),
        };
        let meaning = format!("{reason}: from here on nothing in it can be served");
        let finding = Finding::new(FindingKind::SegmentDamaged, segment.path, meaning);
        self.report(finding.at(position).of(segment.partition.id()))?;
        Ok(Progress::Aborted)
    }

    fn report_batch(
        &mut self,
        segment: &Segment<'_>,
        position: u64,
        header: &BatchHeader,
        reason: &str,
    ) -> Result<(), Stopped> {
        let (first, last) = (header.base_offset, header.last_offset());
        let meaning =
            format!("{reason}: the batch that claims the records {first} to {last} cannot be served");
        let finding = Finding::new(FindingKind::SegmentDamaged, segment.path, meaning);
        self.report(finding.at(position).of(segment.partition.id()))
    }
}

impl Segment<'_> {
    /// Returns why an intact batch cannot belong at this position, if so. No checksum covers its offset and epoch.
    fn misplacement_reason(&self, header: &BatchHeader) -> Option<String> {
        let Self { partition, extent, .. } = self;
        if header.next_offset() > extent.end {
            return Some(format!("the batch goes on after offset {}, where the segment ends", extent.end));
        }
        let led = partition.epochs().at(header.base_offset).filter(|_| !partition.is_damaged())?;
        let found = header.leader_epoch;
        (found != led).then(|| format!("the batch names leader epoch {found}, but epoch {led} led there"))
    }
}
