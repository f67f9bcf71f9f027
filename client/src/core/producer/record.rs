//! The records that a producer accepts and the delivery reports that it returns.

use std::sync::Arc;

use ringmain_wire::ids::{Offset, PartitionIndex, ProducerEpoch, ProducerId, TimestampMs};

use crate::error::ClientError;

/// A record to be produced: `ProduceRecord::new("two coffees").key("customer-7")`.
#[derive(Clone, Copy, Debug, Default)]
pub struct ProduceRecord<'a> {
    /// Its partition; `None` lets the key decide, or the sticky partitioner when there is no key either.
    pub partition: Option<PartitionIndex>,
    /// Its timestamp; `None` means the time of sending. The core has no clock, so there `None` means a record without a timestamp.
    pub timestamp: Option<TimestampMs>,
    /// Its key.
    pub key: Option<&'a [u8]>,
    /// Its value.
    pub value: Option<&'a [u8]>,
    /// Its headers, names and values.
    pub headers: &'a [(&'a [u8], Option<&'a [u8]>)],
}

impl<'a> ProduceRecord<'a> {
    /// Creates a record with the given value.
    pub fn new(value: &'a (impl AsRef<[u8]> + ?Sized)) -> Self {
        Self { value: Some(value.as_ref()), ..Self::default() }
    }

    /// Creates a record without a value, which deletes the key on a compacted topic.
    pub fn tombstone(key: &'a (impl AsRef<[u8]> + ?Sized)) -> Self {
        Self { key: Some(key.as_ref()), ..Self::default() }
    }

    /// Sets the key. Records with equal keys go to the same partition, and so keep their order.
    #[must_use]
    pub fn key(self, key: &'a (impl AsRef<[u8]> + ?Sized)) -> Self {
        Self { key: Some(key.as_ref()), ..self }
    }

    /// Sets the partition, regardless of the key.
    #[must_use]
    pub const fn partition(self, partition: PartitionIndex) -> Self {
        Self { partition: Some(partition), ..self }
    }

    /// Sets the timestamp.
    #[must_use]
    pub const fn timestamp(self, timestamp: TimestampMs) -> Self {
        Self { timestamp: Some(timestamp), ..self }
    }

    /// Sets the headers.
    #[must_use]
    pub const fn headers(self, headers: &'a [(&'a [u8], Option<&'a [u8]>)]) -> Self {
        Self { headers, ..self }
    }
}

/// A tag chosen by the caller of `append` and returned with the record's outcome.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct RecordTag(pub u64);

/// A record within a [`Delivery`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SentRecord {
    /// The caller's tag.
    pub tag: RecordTag,
    /// The timestamp it was sent with. Readers see a different one if the broker assigns the topic's timestamps
    /// (`message.timestamp.type=LogAppendTime`).
    pub timestamp: TimestampMs,
}

/// A producer's identity. The broker identifies records by this and their sequence number.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ProducerIdentity {
    /// Its id.
    pub id: ProducerId,
    /// The epoch of that ID. The broker rejects records from earlier epochs.
    pub epoch: ProducerEpoch,
}

impl ProducerIdentity {
    /// Returns the next epoch of the same ID, whose sequence numbers restart, or `None` after the last epoch.
    #[must_use]
    pub fn next(self) -> Option<Self> {
        let epoch = self.epoch.get().checked_add(1)?;
        Some(Self { epoch: ProducerEpoch(epoch), ..self })
    }
}

/// Identifies a batch among all batches of one producer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct BatchSerial(pub u64);

/// Where a record was appended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Appended {
    /// The batch that will carry it.
    pub batch: BatchSerial,
    /// The record's index in the batch, from 0.
    pub place: u32,
    /// Whether the record may have given [`ClientCore::poll_effect`](crate::core::ClientCore::poll_effect) work to do. Records that merely
    /// join a batch never do.
    pub is_due: bool,
}

/// The outcome of one batch, or of a part of one that was split because it had invalid records. Batches of a partition are reported in
/// record order.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Delivery {
    /// The batch's serial.
    pub batch: BatchSerial,
    /// The topic.
    pub topic: Arc<str>,
    /// The partition.
    pub partition: PartitionIndex,
    /// Its records in their order.
    pub records: Vec<SentRecord>,
    /// The [place](Appended::place) of the first of `records`, which is 0 unless the batch was split.
    pub first: u32,
    /// Whether no further part of the batch follows.
    pub is_last: bool,
    /// Where `records` were stored, or the error.
    pub outcome: Result<Stored, ClientError>,
}

/// Where a batch was stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Stored {
    /// Offset of its first record; the others follow consecutively. `None` with [`Acks::None`](super::Acks::None), or for a duplicate so
    /// old that the broker no longer knows its offset.
    pub base_offset: Option<Offset>,
    /// Whether an earlier attempt, whose response was lost, had already stored the batch.
    pub duplicate: bool,
}

impl Stored {
    /// Returns the offset of the record at index `index` of its [`Delivery`].
    pub fn offset(&self, index: u32) -> Option<Offset> {
        self.base_offset.map(|base| base.plus(index))
    }
}

/// The reason a record was not accepted. The first two variants are temporary.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AppendError {
    /// The buffer is full. Deliveries free space.
    Full,
    /// The topic is not known yet; its metadata has been requested.
    AwaitingMetadata,
    /// The record cannot be produced.
    Refused(ClientError),
}
