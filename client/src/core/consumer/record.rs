//! The records and positions that a consumer returns, and the decoding of batches into records.

use std::sync::Arc;

use bytes::Bytes;
use ringmain_wire::batch::{self, BatchError, BatchHeader, Batches, Codec, RecordReader};
use ringmain_wire::ids::{Offset, PartitionIndex, TimestampMs};

use crate::error::ClientError;

/// A record that was read.
///
/// Key, value and headers are not copied out of the broker's response. While any of them is alive, so is the whole response: the record's
/// batch and those fetched with it, up to several MiB. Call [`Record::detach`] on records that are kept for a long time.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Record {
    /// The topic.
    pub topic: Arc<str>,
    /// The partition.
    pub partition: PartitionIndex,
    /// Its offset in the partition.
    pub offset: Offset,
    /// The timestamp set by the producer, or the log append time.
    pub timestamp: TimestampMs,
    /// Its key.
    pub key: Option<Bytes>,
    /// Its value.
    pub value: Option<Bytes>,
    /// Its headers in order.
    pub headers: Vec<(Bytes, Option<Bytes>)>,
}

impl Record {
    /// Copies key, value and headers into their own memory, so that the record keeps nothing else alive.
    #[must_use]
    pub fn detach(mut self) -> Self {
        let headers = self.headers.iter_mut().flat_map(|(name, value)| [Some(name), value.as_mut()]);
        for field in [self.key.as_mut(), self.value.as_mut()].into_iter().chain(headers).flatten() {
            *field = Bytes::copy_from_slice(field);
        }
        self
    }
}

/// Length, attributes, time, offset, key, value and headers take at least a byte each.
const RECORD_BYTES_MIN: usize = 7;

/// What happened to one partition since the last call.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Fetched {
    /// Records of one batch, in order.
    Records {
        /// The records; never empty.
        records: Vec<Record>,
        /// The partition's high watermark when the records were fetched.
        high_watermark: Offset,
    },
    /// The partition has failed and is no longer read.
    Failed {
        /// The topic.
        topic: Arc<str>,
        /// The partition.
        partition: PartitionIndex,
        /// The cause.
        error: ClientError,
    },
}

/// A consumer's position in one partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Position {
    /// The offset of the next record to return.
    pub offset: Offset,
    /// The last known high watermark; `None` before the first response.
    pub high_watermark: Option<Offset>,
}

impl Position {
    /// Returns the number of offsets between the next record and the high watermark (`records-lag`), or `None` before the first response.
    pub fn lag(&self) -> Option<u64> {
        let behind = self.high_watermark?.get().saturating_sub(self.offset.get());
        Some(u64::try_from(behind).unwrap_or(0))
    }
}

/// Returns the header of the last of these batches, which must be whole, in order, and extend beyond `wanted`.
pub(super) fn last_batch(batches: &[u8], wanted: Offset) -> Result<BatchHeader, ClientError> {
    let mut last = None::<BatchHeader>;
    for batch in Batches::new(batches) {
        let (header, _) = batch
            .map_err(|error| ClientError::Batch { partition: Some("a fetch response".into()), error })?;
        if last.is_some_and(|last| header.base_offset < last.next_offset()) {
            return Err(ClientError::Protocol { violation: "batches of a fetch response out of order" });
        }
        last = Some(header);
    }
    last.filter(|last| last.next_offset() > wanted)
        .ok_or(ClientError::Protocol { violation: "a fetch response that ends before the wanted offset" })
}

/// Removes the first batch from `batches`. Returns the offset after it and its records from `wanted` on.
pub(crate) fn read_batch(
    batches: &mut Bytes,
    topic: &Arc<str>,
    partition: PartitionIndex,
    wanted: Offset,
    decompressed_bytes_max: usize,
) -> Result<(Offset, Vec<Record>), BatchError> {
    // The batch is complete: the batches were validated on arrival.
    let length = BatchHeader::parse(batches)?.length as usize;
    let bytes = batches.split_to(length);
    let header = batch::check(&bytes)?;
    if header.is_control() {
        return Ok((header.next_offset(), Vec::new()));
    }
    let in_place = header.codec()? == Codec::None;
    // Slice the receive buffer for uncompressed records; copy decompressed ones.
    let own = |field: &[u8]| if in_place { bytes.slice_ref(field) } else { Bytes::copy_from_slice(field) };
    let reader = RecordReader::new(&bytes, decompressed_bytes_max)?;
    // The header's record count is untrusted, so bound it using the minimum record size.
    let mut records = Vec::with_capacity((header.records as usize).min(length / RECORD_BYTES_MIN));
    for record in reader.records() {
        let record = record?;
        if record.offset < wanted {
            continue;
        }
        records.push(Record {
            topic: Arc::clone(topic),
            partition,
            offset: record.offset,
            timestamp: record.timestamp,
            key: record.key.map(own),
            value: record.value.map(own),
            headers: record.headers.map(|(name, value)| (own(name), value.map(own))).collect(),
        });
    }
    Ok((header.next_offset(), records))
}
