//! Builds the batches for the target, and the tombstones of delivered schedules.

use bytes::Bytes;
use ringmain_keys::Entry;
use ringmain_wire::batch::{BatchBuilder, Codec, Record};
use ringmain_wire::conditions::{
    DELIVER_KEY, DELIVER_PREFIX, EXPECT_KEY_OFFSET, SCHEDULED_AT, SCHEDULED_FROM, SCHEDULED_TIMESTAMP,
    is_condition, is_passed,
};
use ringmain_wire::ids::{PartitionId, PartitionIndex, TimestampMs, TopicId};
use ringmain_wire::partitioner::partition_for_key;

/// An upper bound on the framing of a record, with the broker's headers but for a topic's name.
const RECORD_OVERHEAD_BYTES: usize = 150;
const HEADER_OVERHEAD_BYTES: usize = 10;

/// Where the schedules of a partition go.
#[derive(Clone, Copy, Debug)]
pub struct Route<'a> {
    /// The schedule topic.
    pub source: &'a str,
    /// The partition of the schedules.
    pub source_partition: PartitionIndex,
    /// The largest batch that it takes.
    pub source_bytes_max: usize,
    /// It has `append.conditions=required`.
    pub requires_conditions: bool,
    /// The target topic.
    pub target: TopicId,
    /// Its number of partitions.
    pub target_partitions: u32,
    /// The largest batch that it takes.
    pub target_bytes_max: usize,
}

/// A schedule whose delivery has begun.
#[derive(Debug)]
pub(crate) struct Schedule {
    pub(crate) entry: Entry,
    pub(crate) key: Vec<u8>,
    /// An upper bound on the size of the delivered record.
    pub(crate) bytes: usize,
}

/// A schedule with the record to deliver.
#[derive(Debug)]
pub(crate) struct Due {
    pub(crate) schedule: Schedule,
    target_key: Option<Vec<u8>>,
    value: Vec<u8>,
    headers: Vec<(Vec<u8>, Option<Vec<u8>>)>,
    codec: Codec,
}

impl Due {
    pub(crate) fn new(entry: Entry, record: &Record<'_>, codec: Codec) -> Self {
        let (key, value) =
            (record.key.unwrap_or_default().to_vec(), record.value.unwrap_or_default().to_vec());
        let (mut bytes, mut target_key, mut headers) =
            (RECORD_OVERHEAD_BYTES + key.len() + value.len(), None, Vec::new());
        for (name, value) in record.headers.clone() {
            bytes += HEADER_OVERHEAD_BYTES + name.len() + value.map_or(0, <[u8]>::len);
            if name == DELIVER_KEY.as_bytes() {
                target_key = value.map(<[u8]>::to_vec);
            } else if !(name.starts_with(DELIVER_PREFIX.as_bytes())
                || is_condition(name)
                || is_passed(name)
                || [SCHEDULED_AT, SCHEDULED_FROM, SCHEDULED_TIMESTAMP].map(str::as_bytes).contains(&name))
            {
                headers.push((name.to_vec(), value.map(<[u8]>::to_vec)));
            }
        }
        headers.push((SCHEDULED_TIMESTAMP.into(), Some(record.timestamp.get().to_string().into())));
        Self { schedule: Schedule { entry, key, bytes }, target_key, value, headers, codec }
    }

    fn key(&self) -> &[u8] {
        self.target_key.as_ref().unwrap_or(&self.schedule.key)
    }
}

impl Route<'_> {
    /// Returns the batches that deliver these records, earliest first within each partition. A record that may be too large gets its own,
    /// so that its rejection holds up no other.
    pub(crate) fn deliveries(
        &self,
        records: Vec<Due>,
        now: TimestampMs,
    ) -> Vec<(PartitionId, Bytes, Vec<Schedule>)> {
        let mut records = Vec::from_iter(
            records.into_iter().map(|it| (partition_for_key(it.key(), self.target_partitions), it)),
        );
        records.sort_unstable_by_key(|(index, record)| (*index, record.schedule.entry));
        let (mut records, mut deliveries) = (records.into_iter().peekable(), Vec::new());
        let fits = |batch: &BatchBuilder, record: &Due| {
            batch.size_estimate_bytes() + record.schedule.bytes + self.source.len() <= self.target_bytes_max
        };
        while let Some(&(index, ref first)) = records.peek() {
            let plain = Some(BatchBuilder::new(Codec::None)).filter(|batch| fits(batch, first));
            let (mut batch, mut schedules) =
                (plain.unwrap_or_else(|| BatchBuilder::new(first.codec)), Vec::new());
            while let Some((_, record)) =
                records.next_if(|it| it.0 == index && (batch.is_empty() || fits(&batch, &it.1)))
            {
                let from =
                    format!("{}/{}/{}", self.source, self.source_partition, record.schedule.entry.offset);
                let headers = record.headers.iter().map(|(name, value)| (&**name, value.as_deref()));
                let headers =
                    Vec::from_iter(headers.chain([(SCHEDULED_FROM.as_bytes(), Some(from.as_bytes()))]));
                // With the schedule's own timestamp, retention could remove the record at once.
                batch.append(now, Some(record.key()), Some(&record.value), &headers);
                schedules.push(record.schedule);
            }
            let batch = batch.finish_smallest().expect("it has a record of a stored batch");
            deliveries.push((PartitionId::new(self.target, index), batch, schedules));
        }
        deliveries
    }

    /// Returns a batch with tombstones for as many of these schedules as fit, or `None` if there are none.
    pub(crate) fn tombstones<'s>(
        &self,
        schedules: impl Iterator<Item = &'s Schedule>,
        now: TimestampMs,
    ) -> Option<Bytes> {
        let mut batch = BatchBuilder::new(Codec::None);
        for Schedule { entry, key, .. } in schedules {
            if batch.size_estimate_bytes() + key.len() + RECORD_OVERHEAD_BYTES > self.source_bytes_max {
                if !batch.is_empty() {
                    break;
                }
                batch = BatchBuilder::new(Codec::Gzip);
            }
            let offset = self.requires_conditions.then(|| entry.offset.to_string());
            let condition =
                offset.as_ref().map(|offset| (EXPECT_KEY_OFFSET.as_bytes(), Some(offset.as_bytes())));
            batch.append(now, Some(key), None, condition.as_slice());
        }
        batch.finish_smallest().ok()
    }
}
