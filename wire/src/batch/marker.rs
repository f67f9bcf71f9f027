//! Transaction markers: the batches with which a broker ends a transaction in a partition (KIP-98).
//!
//! A marker has one record. Its key is a version and 0 for abort or 1 for commit, and its value is a version and the coordinator's epoch.
//! Fields that Kafka's markers lack are in that record's headers, which clients ignore.

use bytes::Bytes;
use rkyv::{Archive, Deserialize, Serialize};

use super::{Attributes, BatchBuilder, Codec, NO_PRODUCER_SEQUENCE, RecordReader};
use crate::ids::{LeaderEpoch, Offset, ProducerEpoch, ProducerId, TimestampMs};

const DECIDED_HEADER: &[u8] = b"decided";
const FIRST_HEADER: &[u8] = b"first";

/// A record in the log of a transaction coordinator, with the epoch of the coordinator that refers to it. Of two positions for one
/// producer, the greater is the more recent.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Archive, Serialize, Deserialize)]
pub struct CoordinatorPosition {
    /// The leader epoch in which the coordinator leads its partition.
    pub epoch: LeaderEpoch,
    /// The record's offset.
    pub offset: Offset,
}

impl CoordinatorPosition {
    /// A position before all real ones.
    pub const NONE: Self = Self { epoch: LeaderEpoch(-1), offset: Offset(-1) };
}

/// The end of a transaction in one partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct Marker {
    /// The transaction's producer.
    pub producer: ProducerId,
    /// The producer epoch. Batches of lower epochs are refused after this marker.
    pub epoch: ProducerEpoch,
    /// Whether the transaction is committed rather than aborted.
    pub commits: bool,
    /// The epoch of the coordinator that sends the marker.
    pub coordinator_epoch: LeaderEpoch,
    /// The offset at which the coordinator logged the outcome, or `None` if an operator ends the transaction.
    pub decided_at: Option<Offset>,
    /// For a marker that aborts records, the offset of the first of them in this partition.
    pub first: Option<Offset>,
}

impl Marker {
    /// A marker that only takes up an offset. Its producer id is never allocated.
    pub const OF_NO_TRANSACTION: Self = Self {
        producer: ProducerId(i64::MAX),
        epoch: ProducerEpoch(0),
        commits: true,
        coordinator_epoch: LeaderEpoch(0),
        decided_at: None,
        first: None,
    };

    /// Returns the coordinator's log position of the outcome, if a coordinator decided it.
    pub fn position(&self) -> Option<CoordinatorPosition> {
        self.decided_at.map(|offset| CoordinatorPosition { epoch: self.coordinator_epoch, offset })
    }

    /// Encodes the marker as a batch with base offset 0.
    ///
    /// # Panics
    /// Never panics: the batch has exactly one small record.
    pub fn encode(&self, now: TimestampMs) -> Bytes {
        let key = [0, 0, 0, u8::from(self.commits)];
        let mut value = [0; 6];
        value[2..].copy_from_slice(&self.coordinator_epoch.get().to_be_bytes());
        let offsets = [(DECIDED_HEADER, self.decided_at), (FIRST_HEADER, self.first)];
        let offsets = offsets.map(|(name, offset)| (name, offset.map(|offset| offset.get().to_be_bytes())));
        let headers: Vec<(&[u8], Option<&[u8]>)> =
            offsets.iter().filter_map(|(name, bytes)| Some((*name, Some(&bytes.as_ref()?[..])))).collect();
        let mut builder = BatchBuilder::new(Codec::None);
        builder.set_producer(self.producer, self.epoch, NO_PRODUCER_SEQUENCE);
        builder.set_flags(Attributes::OF_MARKER);
        builder.append(now, Some(&key), Some(&value), &headers);
        builder.finish().expect("it has a record, and a small one")
    }

    /// Decodes a marker. Returns `None` for any other batch, and for a marker whose record compaction has removed.
    pub fn decode(batch: &[u8]) -> Option<Self> {
        let reader = RecordReader::new(batch, 0).ok().filter(|reader| reader.header().is_control())?;
        let record = reader.records().next()?.ok()?;
        let (&[_, _, 0, commits @ (0 | 1)], [_, _, epoch @ ..]) = (record.key?, record.value?) else {
            return None;
        };
        let (mut decided_at, mut first) = (None, None);
        for (name, value) in record.headers {
            let offset = value.and_then(|value| value.try_into().ok()).map(i64::from_be_bytes).map(Offset);
            match name {
                DECIDED_HEADER => decided_at = offset,
                FIRST_HEADER => first = offset,
                _ => {}
            }
        }
        Some(Self {
            producer: reader.header().producer,
            epoch: reader.header().producer_epoch,
            commits: commits == 1,
            coordinator_epoch: LeaderEpoch(i32::from_be_bytes(epoch.try_into().ok()?)),
            decided_at,
            first,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::batch::check;

    const BARE: Marker = Marker {
        producer: ProducerId(7),
        epoch: ProducerEpoch(2),
        commits: true,
        coordinator_epoch: LeaderEpoch(5),
        decided_at: None,
        first: None,
    };

    #[test]
    fn a_marker_without_headers_is_kafkas() {
        let batch = BARE.encode(TimestampMs(1));
        let header = check(&batch).unwrap();
        assert_eq!((batch.len(), header.attributes.0, header.base_sequence.get()), (78, 0x30, -1));
        assert_eq!(batch[65..], [8, 0, 0, 0, 1, 12, 0, 0, 0, 0, 0, 5, 0]);
    }

    #[test]
    fn a_marker_is_read_as_it_was_written_and_nothing_else_is_one() {
        let abort = Marker { commits: false, decided_at: Some(Offset(9)), first: Some(Offset(3)), ..BARE };
        for marker in [BARE, abort] {
            assert_eq!(Marker::decode(&marker.encode(TimestampMs(1))), Some(marker));
        }
        let mut alike = BatchBuilder::new(Codec::None);
        alike.append(TimestampMs(1), Some(&[0, 0, 0, 1]), Some(&[0; 6]), &[]);
        assert_eq!(Marker::decode(&alike.finish().unwrap()), None);
    }
}
