//! The internal topic that persists idempotency keys across restarts and lets the nodes of a cluster agree on them.

use std::collections::BTreeMap;
use std::sync::Arc;

use ringmain_access::gateway_auth::KEYS_TOPIC as TOPIC;
use ringmain_client::{
    Client, ClientError, ConfigEntry, ConsumerConfig, CreateTopicRequest, ErrorCode, Fetched, Offset,
    PartitionIndex, ProduceRecord, Producer, ProducerEpoch, ProducerId, ProducerIdentity, Record, Start,
    TimestampMs, TopicId,
};
use serde::de::{DeserializeOwned, IgnoredAny};
use serde::{Deserialize, Serialize};
use tokio::sync::{Mutex, Semaphore};
use tokio::time::timeout;

use super::ledger::{Begun, DELETED_JOURNAL_OFFSET, KEY_TTL, Key};
use crate::broker::REQUEST_TIMEOUT;
use crate::clock::now_ms;
use crate::messages::producers;
use crate::messages::scan::{Scan, check_topic};
use crate::messages::selection::ReadPosition;
use crate::problem::Problem;

/// A single partition gives the journal a total order.
const PARTITION: PartitionIndex = PartitionIndex(0);
/// Maximum number of concurrent line lookups. Each needs a fetch, and many clients may retry at the same time.
const LOOKUPS_MAX: usize = 16;

/// A record's position: its partition, and its offset if the broker still knew it.
pub(super) type RecordPosition = (u32, Option<i64>);

/// Records the progress of keys, and reads what other nodes have recorded.
#[derive(Debug)]
pub(super) struct Journal {
    /// The topic's id. A recreated topic has different lines.
    topic: TopicId,
    producer: Producer,
    reader: Mutex<Reader>,
    lookup_permits: Semaphore,
}

/// The read position in the journal.
#[derive(Debug)]
struct Reader {
    next: Offset,
    /// `None` after a failure; a new scan then resumes at `next`.
    scan: Option<Scan>,
}

/// The value of a journal record. The record's key is the topic id, a slash, and the idempotency key. Fields may only be added.
#[derive(Debug, Serialize, Deserialize)]
struct JournalEntry<P> {
    fingerprint: u64,
    at_ms: i64,
    producer: i64,
    epoch: i16,
    partitions: u32,
    /// The position of each record, once known.
    places: Option<P>,
}

impl Journal {
    /// Opens the topic, creating it if needed. Reads nothing yet.
    pub(super) async fn open(client: &Client) -> Result<Self, Problem> {
        // Retention deletes whole segments, so this is the minimum that is kept.
        let retention =
            ConfigEntry { key: "retention.ms".into(), value: (2 * KEY_TTL.as_millis()).to_string() };
        let request = CreateTopicRequest { configs: vec![retention], ..CreateTopicRequest::new(TOPIC, 1) };
        match client.create_topic(request).await {
            Err(error) if error.code() != ErrorCode::TopicExists => {
                return Err(Problem::from(error).with_location("cannot open the topic of idempotency keys"));
            }
            _ => {}
        }
        let topic = client.refreshed_topic(TOPIC).await?.id;
        let reader = Mutex::new(Reader { next: first_unexpired_offset(client).await?, scan: None });
        let producer = client.producer(producers::config());
        Ok(Self { topic, producer, reader, lookup_permits: Semaphore::new(LOOKUPS_MAX) })
    }

    /// Returns the id of the journal's topic.
    pub(super) const fn topic(&self) -> TopicId {
        self.topic
    }

    /// Reads all unread lines up to the current end. `apply_entry` gets the offset of each line that has positions.
    pub(super) async fn read_all(
        &self,
        client: &Client,
        apply_entry: impl FnMut(Key, Begun, Option<Offset>),
    ) -> Result<(), Problem> {
        let end = client.offset_of(TOPIC, PARTITION, Start::End).await?;
        self.read_upto(client, end, apply_entry).await
    }

    /// Reads the unread lines before `end`, which must exist.
    pub(super) async fn read_upto(
        &self,
        client: &Client,
        end: Offset,
        mut apply_entry: impl FnMut(Key, Begun, Option<Offset>),
    ) -> Result<(), Problem> {
        let mut reader = self.reader.lock().await;
        while reader.next < end {
            let records = match reader.read_on(client, self.topic, end).await {
                Ok(records) => records,
                Err(problem) => {
                    // A node that saw no key for hours may need lines that retention has deleted.
                    let start = client.offset_of(TOPIC, PARTITION, Start::Beginning).await?;
                    if start <= reader.next {
                        return Err(problem);
                    }
                    reader.next = first_unexpired_offset(client).await?.max(start);
                    continue;
                }
            };
            for record in records {
                match JournalEntry::<IgnoredAny>::read(&record) {
                    Some((key, begun, positions)) => {
                        apply_entry(key, begun, positions.map(|_| record.offset));
                    }
                    None => tracing::warn!(offset = %record.offset, "{TOPIC} holds a record that is no key"),
                }
            }
        }
        Ok(())
    }

    /// Returns the positions in a line, or `None` if the line is gone or has none for this key.
    pub(super) async fn positions(
        &self,
        client: &Client,
        key: &Key,
        line: Offset,
    ) -> Result<Option<Vec<RecordPosition>>, Problem> {
        timeout(REQUEST_TIMEOUT, self.look_up(client, key, line)).await.map_err(|_| unreadable())?
    }

    async fn look_up(
        &self,
        client: &Client,
        key: &Key,
        line: Offset,
    ) -> Result<Option<Vec<RecordPosition>>, Problem> {
        if line == DELETED_JOURNAL_OFFSET {
            return Ok(None);
        }
        let _turn = self.lookup_permits.acquire().await;
        let records = match fetch(client, self.topic, line).await {
            Ok(records) => records,
            Err(error) => match error.code() {
                ErrorCode::OffsetOutOfRange | ErrorCode::UnknownTopicOrPartition => return Ok(None),
                _ => return Err(error.into()),
            },
        };
        let found = records.first().filter(|record| record.offset == line).and_then(JournalEntry::read);
        Ok(found.filter(|(found, ..)| found == key).and_then(|(.., positions)| positions))
    }

    /// Durably records that a request has begun, or the positions of its records. Returns the line's offset if the broker still knows it.
    pub(super) async fn write(
        &self,
        key: &Key,
        begun: &Begun,
        positions: Option<&[RecordPosition]>,
    ) -> Result<Option<Offset>, ClientError> {
        let name = format!("{}/{}", key.topic, key.name);
        let line = JournalEntry {
            fingerprint: begun.fingerprint,
            at_ms: begun.at_ms,
            producer: begun.identity.id.get(),
            epoch: begun.identity.epoch.get(),
            partitions: begun.partitions,
            places: positions,
        };
        let value = serde_json::to_vec(&line).expect("a line has text for keys");
        let written = self.producer.send(TOPIC, &ProduceRecord::new(&value).key(&name)).await?.await?;
        Ok(written.offset)
    }
}

impl Reader {
    /// Returns the next lines before `end`, or none if only the position advanced.
    async fn read_on(
        &mut self,
        client: &Client,
        topic: TopicId,
        end: Offset,
    ) -> Result<Vec<Record>, Problem> {
        let next = self.next;
        let mut scan = match self.scan.take() {
            Some(scan) => scan,
            None => {
                let positions = BTreeMap::from([(PARTITION, ReadPosition { next, end })]);
                let scan = Scan::begin(client, TOPIC, positions).await?;
                check_topic(client, TOPIC, topic).await?;
                scan
            }
        };
        let records = timeout(REQUEST_TIMEOUT, scan.next()).await.map_err(|_| unreadable())??;
        self.next = scan.positions().get(&PARTITION).map_or(next, |reading| reading.next);
        self.scan = Some(scan);
        Ok(records)
    }
}

/// Fetches a line and the lines after it in its batch.
async fn fetch(client: &Client, topic: TopicId, line: Offset) -> Result<Vec<Record>, ClientError> {
    // No later records are needed.
    let consumer = client.consumer(ConsumerConfig { prefetch_bytes_max: 1, ..ConsumerConfig::default() });
    consumer.assign(TOPIC, PARTITION, Start::Offset(line)).await?;
    check_topic(client, TOPIC, topic).await?;
    match consumer.next().await? {
        Fetched::Records { records, .. } => Ok(records),
        Fetched::Failed { error, .. } => Err(error),
    }
}

/// Returns the offset of the first line whose key may still be valid. The writer's clock may be behind by as much as a key's lifetime.
async fn first_unexpired_offset(client: &Client) -> Result<Offset, ClientError> {
    let since = Start::Time(TimestampMs(now_ms() - 2 * KEY_TTL.as_millis() as i64));
    client.offset_of(TOPIC, PARTITION, since).await
}

fn unreadable() -> Problem {
    Problem::unavailable("keys of requests cannot be read now")
}

impl<P: DeserializeOwned> JournalEntry<P> {
    fn read(record: &Record) -> Option<(Key, Begun, Option<P>)> {
        let (topic, name) = str::from_utf8(record.key.as_deref()?).ok()?.split_once('/')?;
        let topic = TopicId(uuid::Uuid::parse_str(topic).ok()?.into_bytes());
        let line: Self = serde_json::from_slice(record.value.as_deref()?).ok()?;
        let identity = ProducerIdentity { id: ProducerId(line.producer), epoch: ProducerEpoch(line.epoch) };
        let begun =
            Begun { fingerprint: line.fingerprint, at_ms: line.at_ms, identity, partitions: line.partitions };
        Some((Key { topic, name: Arc::from(name) }, begun, line.places))
    }
}
