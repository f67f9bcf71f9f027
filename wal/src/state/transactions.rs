//! The transaction part of a partition's state.

use ringmain_wire::batch::CoordinatorPosition;
use ringmain_wire::ids::{LeaderEpoch, Offset, ProducerEpoch, ProducerId};

use crate::layout::{Reader, put_count};

/// The transactions of a partition as of its flushed end.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TransactionsState {
    /// The open transactions, ordered by producer.
    pub open: Vec<OpenTransaction>,
    /// Each producer's last marker, ordered by producer.
    pub markers: Vec<LastMarker>,
    /// The aborted transactions that may still have records, ordered by marker offset.
    pub aborted: Vec<AbortedTransaction>,
}

/// A transaction that has records in a partition, and no marker yet.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct OpenTransaction {
    /// The transaction's producer.
    pub producer: ProducerId,
    /// The producer epoch of its batches.
    pub epoch: ProducerEpoch,
    /// The offset of its first record.
    pub first: Offset,
}

/// The newest marker of a producer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LastMarker {
    /// The producer.
    pub producer: ProducerId,
    /// Batches of lower epochs are refused.
    pub epoch: ProducerEpoch,
    /// The marker's offset.
    pub offset: Offset,
    /// The coordinator's latest decision. Anything from an earlier position is stale.
    pub decided: CoordinatorPosition,
}

/// An aborted transaction, whose records are void.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AbortedTransaction {
    /// The transaction's producer.
    pub producer: ProducerId,
    /// The offset of its first record.
    pub first: Offset,
    /// The offset of its marker.
    pub marker: Offset,
}

impl TransactionsState {
    /// The encoded sizes of an open transaction, a marker and an aborted transaction, in bytes.
    pub const ENCODED_SIZES: [usize; 3] = [18, 30, 24];

    pub(super) fn encode(&self, out: &mut Vec<u8>) {
        put_count(out, self.open.len());
        for open in &self.open {
            out.extend_from_slice(&open.producer.0.to_le_bytes());
            out.extend_from_slice(&open.epoch.0.to_le_bytes());
            out.extend_from_slice(&open.first.0.to_le_bytes());
        }
        put_count(out, self.markers.len());
        for marker in &self.markers {
            out.extend_from_slice(&marker.producer.0.to_le_bytes());
            out.extend_from_slice(&marker.epoch.0.to_le_bytes());
            out.extend_from_slice(&marker.offset.0.to_le_bytes());
            out.extend_from_slice(&marker.decided.epoch.0.to_le_bytes());
            out.extend_from_slice(&marker.decided.offset.0.to_le_bytes());
        }
        put_count(out, self.aborted.len());
        for aborted in &self.aborted {
            out.extend_from_slice(&aborted.producer.0.to_le_bytes());
            out.extend_from_slice(&aborted.first.0.to_le_bytes());
            out.extend_from_slice(&aborted.marker.0.to_le_bytes());
        }
    }

    pub(super) fn decode(reader: &mut Reader<'_>) -> Option<Self> {
        let [open_bytes, marker_bytes, aborted_bytes] = Self::ENCODED_SIZES;
        let open = reader.list(open_bytes, |reader| {
            let (producer, epoch) = (ProducerId(reader.i64()?), ProducerEpoch(reader.i16()?));
            Some(OpenTransaction { producer, epoch, first: reader.offset()? })
        })?;
        let markers = reader.list(marker_bytes, |reader| {
            let (producer, epoch) = (ProducerId(reader.i64()?), ProducerEpoch(reader.i16()?));
            let offset = reader.offset()?;
            let decided = CoordinatorPosition { epoch: LeaderEpoch(reader.i32()?), offset: reader.offset()? };
            Some(LastMarker { producer, epoch, offset, decided })
        })?;
        let aborted = reader.list(aborted_bytes, |reader| {
            let producer = ProducerId(reader.i64()?);
            Some(AbortedTransaction { producer, first: reader.offset()?, marker: reader.offset()? })
        })?;
        Some(Self { open, markers, aborted })
    }

    /// Returns whether all lists are ordered and all offsets are below `end`.
    pub(super) fn is_in_order(&self, end: Offset) -> bool {
        let is_there = |offset: Offset| (Offset::ZERO..end).contains(&offset);
        self.open.is_sorted_by(|a, b| a.producer < b.producer)
            && self.markers.is_sorted_by(|a, b| a.producer < b.producer)
            && self.aborted.is_sorted_by(|a, b| a.marker < b.marker)
            && self.open.iter().all(|open| is_there(open.first))
            && self.markers.iter().all(|marker| is_there(marker.offset))
            && self.aborted.iter().all(|it| is_there(it.first) && is_there(it.marker) && it.first < it.marker)
    }
}
