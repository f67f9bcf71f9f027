//! Reads records from partitions and tracks the position in each.

use std::collections::BTreeMap;
use std::time::Duration;

use ringmain_client::{
    Client, ClientError, Consumer, ConsumerConfig, ErrorCode, Fetched, PartitionIndex, Record, Start, Topic,
    TopicId,
};
use tokio::time::timeout;

use super::selection::ReadPosition;
use crate::problem::Problem;

/// Maximum bytes prefetched for one request.
const PREFETCH_BYTES_MAX: u32 = 1024 * 1024;

/// If expected records do not arrive within this time, check whether the consumer has skipped them.
const SKIP_CHECK_AFTER: Duration = Duration::from_millis(100);

/// A consumer of some partitions of a topic.
#[derive(Debug)]
pub(super) struct Scan {
    topic: String,
    consumer: Consumer,
    positions: BTreeMap<PartitionIndex, ReadPosition>,
}

impl Scan {
    /// Starts reading the given partitions at the given positions.
    ///
    /// # Errors
    /// Returns an error if the topic or a partition no longer exists.
    pub(super) async fn begin(
        client: &Client,
        topic: &str,
        positions: BTreeMap<PartitionIndex, ReadPosition>,
    ) -> Result<Self, Problem> {
        let config = ConsumerConfig { prefetch_bytes_max: PREFETCH_BYTES_MAX, ..ConsumerConfig::default() };
        let consumer = client.consumer(config);
        let starts: Vec<_> =
            positions.iter().map(|(&partition, reading)| (partition, Start::Offset(reading.next))).collect();
        consumer.assign_all(topic, &starts).await?;
        Ok(Self { topic: topic.to_owned(), consumer, positions })
    }

    /// Also reads the partitions that are added after this snapshot of the topic.
    pub(super) fn follow(&self, topic: &Topic) {
        self.consumer.follow(topic);
    }

    /// Returns whether records that are known to be committed are still unread.
    pub(super) fn is_behind(&self) -> bool {
        self.positions.values().any(|reading| reading.next < reading.end)
    }

    /// Returns the current positions.
    pub(super) const fn positions(&self) -> &BTreeMap<PartitionIndex, ReadPosition> {
        &self.positions
    }

    /// Returns the records of the next batch, or none if only the position advanced. Waits indefinitely.
    ///
    /// # Errors
    /// Returns an error if a partition cannot be read any further.
    pub(super) async fn next(&mut self) -> Result<Vec<Record>, Problem> {
        let fetched = loop {
            if !self.is_behind() {
                break self.consumer.next().await?;
            }
            if let Ok(fetched) = timeout(SKIP_CHECK_AFTER, self.consumer.next()).await {
                break fetched?;
            }
            if self.advance_past_skipped() {
                return Ok(Vec::new());
            }
        };
        match fetched {
            Fetched::Records { records, high_watermark } => {
                if let Some(last) = records.last() {
                    let position = self.consumer.position(&self.topic, last.partition);
                    let next = position.map_or(last.offset.plus(1), |position| position.offset);
                    // The partition may be new. The replica that was read may report a lower end than the leader did.
                    let known_end = self.positions.get(&last.partition).map_or(next, |reading| reading.end);
                    let end = high_watermark.max(known_end).max(next);
                    self.positions.insert(last.partition, ReadPosition { next, end });
                }
                Ok(records)
            }
            Fetched::Failed { error, .. } => Err(error.into()),
        }
    }

    /// Advances past markers, aborted records and compacted offsets that the consumer has silently skipped. Returns false if there are
    /// none.
    fn advance_past_skipped(&mut self) -> bool {
        let mut has_passed = false;
        for (&partition, reading) in &mut self.positions {
            let position = self.consumer.position(&self.topic, partition).map(|position| position.offset);
            if let Some(next) = position.filter(|&next| next > reading.next) {
                *reading = ReadPosition { next, end: reading.end.max(next) };
                has_passed = true;
            }
        }
        has_passed
    }

    /// Rewinds to `record`, because it and the records after it were not delivered.
    pub(super) fn rewind_to(&mut self, record: &Record) {
        if let Some(reading) = self.positions.get_mut(&record.partition) {
            reading.next = record.offset;
        }
    }
}

/// Checks that the topic just opened under `name` has this id. In a recreated topic, an offset refers to another record, or to a future one
/// that a replica would wait for.
///
/// # Errors
/// Returns an error if the topic was recreated.
pub(super) async fn check_topic(client: &Client, name: &str, id: TopicId) -> Result<(), ClientError> {
    if client.topic(name).await?.id == id {
        return Ok(());
    }
    let message = format!("topic {name:?} was deleted and made anew");
    Err(ClientError::refused(ErrorCode::UnknownTopicOrPartition, message))
}
