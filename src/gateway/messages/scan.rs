//! Records out of partitions, and how far reading has come in each.

use std::collections::BTreeMap;
use std::time::Duration;

use ringmain_client::{
    Client, ClientError, Consumer, ConsumerConfig, ErrorCode, Fetched, PartitionIndex, Record, Start, Topic,
    TopicId,
};
use tokio::time::timeout;

use super::place::Reading;
use crate::problem::Problem;

/// What may be fetched ahead for one request.
const PREFETCH_BYTES_MAX: u32 = 1024 * 1024;

/// After so long without the records that should be there it is looked whether there are none.
const PASSED_OVER_WITHIN: Duration = Duration::from_millis(100);

/// A consumer of some partitions of a topic.
#[derive(Debug)]
pub(super) struct Scan {
    topic: String,
    consumer: Consumer,
    places: BTreeMap<PartitionIndex, Reading>,
}

impl Scan {
    /// Reads those partitions from those places on.
    ///
    /// # Errors
    /// When topic or partitions are gone.
    pub(super) async fn begin(
        client: &Client,
        topic: &str,
        places: BTreeMap<PartitionIndex, Reading>,
    ) -> Result<Self, Problem> {
        let config = ConsumerConfig { prefetch_bytes_max: PREFETCH_BYTES_MAX, ..ConsumerConfig::default() };
        let consumer = client.consumer(config);
        let starts: Vec<_> =
            places.iter().map(|(&partition, reading)| (partition, Start::Offset(reading.next))).collect();
        consumer.assign_all(topic, &starts).await?;
        Ok(Self { topic: topic.to_owned(), consumer, places })
    }

    /// Reads the partitions, too, that are added to the topic after it was as it is given here.
    pub(super) fn follow(&self, topic: &Topic) {
        self.consumer.follow(topic);
    }

    /// Whether there are records that were committed when last heard of, and are not taken yet.
    pub(super) fn is_behind(&self) -> bool {
        self.places.values().any(|reading| reading.next < reading.end)
    }

    /// How far it has come.
    pub(super) const fn places(&self) -> &BTreeMap<PartitionIndex, Reading> {
        &self.places
    }

    /// The next records, those of one batch; none where it only went on. Waits for as long as it takes.
    ///
    /// # Errors
    /// When a partition can be read no further.
    pub(super) async fn next(&mut self) -> Result<Vec<Record>, Problem> {
        let fetched = loop {
            if !self.is_behind() {
                break self.consumer.next().await?;
            }
            if let Ok(fetched) = timeout(PASSED_OVER_WITHIN, self.consumer.next()).await {
                break fetched?;
            }
            if self.pass_over() {
                return Ok(Vec::new());
            }
        };
        match fetched {
            Fetched::Records { records, high_watermark } => {
                if let Some(last) = records.last() {
                    let position = self.consumer.position(&self.topic, last.partition);
                    let next = position.map_or(last.offset.plus(1), |position| position.offset);
                    // The partition may be new. The copy that was read may know less of its end than the leader has told.
                    let told = self.places.get(&last.partition).map_or(next, |reading| reading.end);
                    let end = high_watermark.max(told).max(next);
                    self.places.insert(last.partition, Reading { next, end });
                }
                Ok(records)
            }
            Fetched::Failed { error, .. } => Err(error.into()),
        }
    }

    /// Goes on behind markers, aborted records and what compaction has taken, as the consumer has without a word. False where there
    /// are none.
    fn pass_over(&mut self) -> bool {
        let mut has_passed = false;
        for (&partition, reading) in &mut self.places {
            let position = self.consumer.position(&self.topic, partition).map(|position| position.offset);
            if let Some(next) = position.filter(|&next| next > reading.next) {
                *reading = Reading { next, end: reading.end.max(next) };
                has_passed = true;
            }
        }
        has_passed
    }

    /// That record and those behind it were not taken.
    pub(super) fn give_back(&mut self, record: &Record) {
        if let Some(reading) = self.places.get_mut(&record.partition) {
            reading.next = record.offset;
        }
    }
}

/// Makes sure that what was just begun to be read under that name is the topic with that id. In one that was made anew the same offset
/// is another record, or one that is still to come, for which a copy waits.
///
/// # Errors
/// When it is another one.
pub(super) async fn check_topic(client: &Client, name: &str, id: TopicId) -> Result<(), ClientError> {
    if client.topic(name).await?.id == id {
        return Ok(());
    }
    let message = format!("topic {name:?} was deleted and made anew");
    Err(ClientError::Refused { code: ErrorCode::UnknownTopicOrPartition, message })
}
