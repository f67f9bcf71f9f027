//! Finds the first record at or after a time.

use core::ops::Range;

use ringmain_wire::batch::RecordReader;
use ringmain_wire::ids::{Offset, TimestampMs};

use super::Partition;
use crate::encryption::{KeyError, Keyring};

/// The offset and timestamp of the record that a search has found, if any.
pub type TimeFound = Result<Option<(Offset, TimestampMs)>, KeyError>;

/// Searches the records of one batch that are among `offsets`, decompressing at most `decompressed_bytes_max`. Malformed records are
/// unreadable for everyone, so they are not found.
///
/// # Errors
/// Returns an error if the batch cannot be decrypted.
pub fn find_time(
    keyring: &Keyring,
    batch: &[u8],
    timestamp: TimestampMs,
    offsets: &Range<Offset>,
    decompressed_bytes_max: usize,
) -> TimeFound {
    let batch = keyring.decrypt(batch)?;
    let Ok(reader) = RecordReader::new(&batch, decompressed_bytes_max) else { return Ok(None) };
    let mut records = reader.records().map_while(Result::ok).map(|record| (record.offset, record.timestamp));
    Ok(records.find(|(offset, time)| *time >= timestamp && offsets.contains(offset)))
}

impl Partition {
    /// Searches the committed in-memory records. Decodes only the batch that holds the result.
    ///
    /// # Errors
    /// Returns an error if that batch cannot be decrypted.
    pub fn find_timestamp(
        &self,
        keyring: &Keyring,
        timestamp: TimestampMs,
        decompressed_bytes_max: usize,
    ) -> TimeFound {
        let offsets = self.log_start..self.high_watermark;
        self.tail
            .from(offsets.start)
            .take_while(|batch| batch.next_offset <= offsets.end)
            .filter(|batch| batch.max_timestamp >= timestamp)
            .find_map(|batch| {
                find_time(keyring, &batch.bytes, timestamp, &offsets, decompressed_bytes_max).transpose()
            })
            .transpose()
    }
}
