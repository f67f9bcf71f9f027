//! Reads what a recovered partition would serve directly from its segments and memory, without using the broker's read path.

use ringmain_server::boot::directory::ReadDirectory;
use ringmain_shard::partition::Partition;
use ringmain_wal::names::segment_file_name;
use ringmain_wal::segment::shared::{TRAILER_BYTES, Table};
use ringmain_wire::batch::{BatchError, BatchHeader, RecordReader, check};
use ringmain_wire::ids::{Offset, TimestampMs};

/// Maximum decompressed size of one batch.
const DECOMPRESSED_BYTES_MAX: usize = 1 << 20;

/// A record as a producer sends it and a reader receives it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Content {
    pub(crate) timestamp: TimestampMs,
    pub(crate) key: Option<Vec<u8>>,
    pub(crate) value: Option<Vec<u8>>,
    /// Names and values.
    pub(crate) headers: Vec<(Vec<u8>, Option<Vec<u8>>)>,
}

/// Decodes the records of a batch.
///
/// # Errors
/// Returns an error if the records cannot be decoded.
pub(crate) fn read_batch(batch: &[u8]) -> Result<Vec<(Offset, Content)>, BatchError> {
    let owned = |bytes: Option<&[u8]>| bytes.map(<[u8]>::to_vec);
    let mut records = Vec::new();
    for record in &RecordReader::new(batch, DECOMPRESSED_BYTES_MAX)? {
        let record = record?;
        let content = Content {
            timestamp: record.timestamp,
            key: owned(record.key),
            value: owned(record.value),
            headers: record.headers.map(|(name, value)| (name.to_vec(), owned(value))).collect(),
        };
        records.push((record.offset, content));
    }
    Ok(records)
}

/// The surviving contents of a partition.
#[derive(Debug, Default)]
pub(crate) struct Stored {
    /// The records of its intact batches, oldest first.
    pub(crate) records: Vec<(Offset, Content)>,
    /// Whether any part of the partition is damaged or missing.
    pub(crate) damaged: bool,
}

impl Stored {
    /// Reads all of `partition` as recovered from `directory`.
    ///
    /// # Errors
    /// Returns an error if data that is marked as intact cannot be read.
    pub(crate) fn of(directory: &mut dyn ReadDirectory, partition: &Partition) -> Result<Self, String> {
        let mut stored = Self { damaged: partition.is_damaged(), ..Self::default() };
        for extent in partition.segments().extents() {
            let path = segment_file_name(partition.id(), extent.name());
            let mut bytes = vec![0; usize::try_from(extent.bytes).unwrap_or(usize::MAX)];
            let read = match extent.shared {
                Some(file) => {
                    let mut trailer = vec![0; TRAILER_BYTES];
                    let table = directory
                        .read(&path, file.bytes.into(), &mut trailer)
                        .ok()
                        .and(Table::decode_trailer(&trailer));
                    let part = table.and_then(|table| table.into_part(partition.id(), extent.base));
                    part.map_or(Ok(0), |part| {
                        part.read(0, &mut bytes, |at, into| directory.read(&path, at, into))
                    })
                }
                None => directory.read(&path, 0, &mut bytes),
            };
            bytes.truncate(read.unwrap_or(0));
            stored.read_segment(partition, &bytes, (extent.base, extent.end))?;
        }
        for batch in partition.tail().from(partition.flushed_end()) {
            check(&batch.bytes).map_err(|error| format!("a batch in memory is damaged: {error}"))?;
            stored.take_batch(&batch.bytes)?;
        }
        Ok(stored)
    }

    fn read_segment(
        &mut self,
        partition: &Partition,
        bytes: &[u8],
        (base, end): (Offset, Offset),
    ) -> Result<(), String> {
        let (mut position, mut due) = (0, Some(base));
        while due.is_none_or(|due| due < end) {
            let header = bytes.get(position..).and_then(|rest| BatchHeader::parse(rest).ok());
            let whole = header.and_then(|header| {
                let batch = bytes.get(position..position + header.length as usize)?;
                Some((header, batch))
            });
            let Some((header, batch)) = whole else {
                self.damaged = true;
                break;
            };
            let is_due = due.is_none_or(|due| header.base_offset == due)
                && header.next_offset() <= end
                && partition.epochs().at(header.base_offset) == Some(header.leader_epoch);
            if is_due && check(batch).is_ok() {
                self.take_batch(batch)?;
                due = Some(header.next_offset());
            } else {
                self.damaged = true;
                due = None;
            }
            position += batch.len();
        }
        Ok(())
    }

    fn take_batch(&mut self, batch: &[u8]) -> Result<(), String> {
        let records =
            read_batch(batch).map_err(|error| format!("an intact batch cannot be read: {error}"))?;
        self.records.extend(records);
        Ok(())
    }
}
