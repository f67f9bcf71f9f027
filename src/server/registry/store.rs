//! Reads and writes the registry's topic. A lookup of its head is linearizable, and so gives the end to read to.

use std::sync::Arc;
use std::time::Duration;

use ringmain_access::internal_topics::SCHEMAS_TOPIC as TOPIC;
use ringmain_client::{
    Client, ClientError, ConfigEntry, ConsumerConfig, CreateTopicRequest, ErrorCode, Fetched, PartitionIndex,
    ProduceRecord, Record, Start,
};
use ringmain_gateway::Broker;
use ringmain_schemas::registry::{Error, HEAD, Registry, Write};
use ringmain_wire::conditions::{ABSENT, EXPECT_KEY_OFFSET};

const SETTINGS: [(&str, &str); 6] = [
    // So that not even a super user writes to it by mistake.
    ("append.conditions", "required"),
    ("cleanup.policy", "compact"),
    // A mirror that is interrupted for longer has to start over.
    ("delete.retention.ms", "2592000000"),
    ("key.index", "true"),
    ("max.message.bytes", "8388608"),
    ("segment.bytes", "67108864"),
];
const METADATA_POLL_INTERVAL: Duration = Duration::from_millis(20);

/// What a node has read. A read that is cancelled keeps its progress.
#[derive(Clone, Default)]
pub(super) struct Store {
    pub(super) registry: Arc<Registry>,
    /// The last record that has been applied.
    last: Option<Record>,
    exists: bool,
    is_reading: bool,
}

impl Store {
    pub(super) const fn exists(&self) -> bool {
        self.exists
    }

    /// Returns whether the last read has come to its end.
    pub(super) const fn is_whole(&self) -> bool {
        !self.is_reading
    }

    pub(super) async fn read_to_end(&mut self, broker: &Broker) -> Result<(), Error> {
        let client = broker.client().await.map_err(storage_error)?;
        let found = find_head(client).await.map_err(storage_error)?;
        self.is_reading = true;
        match &found {
            Some(Some(head)) => {
                while !self.read_to(client, head).await.map_err(storage_error)? {
                    (self.registry, self.last) = Default::default();
                }
            }
            _ => (self.registry, self.last) = Default::default(),
        }
        (self.exists, self.is_reading) = (found.is_some(), false);
        Ok(())
    }

    /// Returns false if the log no longer has the last record. Compaction may then have removed tombstones, or the log has another history.
    async fn read_to(&mut self, client: &Client, head: &Record) -> Result<bool, ClientError> {
        let is_same = |one: &Record, other: &Record| {
            (one.offset, &one.key, &one.value) == (other.offset, &other.key, &other.value)
        };
        let mut expected = self.last.clone();
        if let Some(last) = expected.as_ref().filter(|last| last.offset >= head.offset) {
            return Ok(is_same(last, head));
        }
        let consumer = client.consumer(ConsumerConfig::default());
        consumer
            .assign(
                TOPIC,
                PartitionIndex(0),
                expected.as_ref().map_or(Start::Beginning, |last| Start::Offset(last.offset)),
            )
            .await?;
        loop {
            let records = match consumer.next().await? {
                Fetched::Records { records, .. } => records,
                Fetched::Failed { error, .. }
                    if expected.is_some() && error.code() == ErrorCode::OffsetOutOfRange =>
                {
                    return Ok(false);
                }
                Fetched::Failed { error, .. } => return Err(error),
            };
            for record in records {
                let key = record.key.as_deref().unwrap_or_default();
                match expected.take() {
                    Some(last) if is_same(&last, &record) => continue,
                    Some(_) => return Ok(false),
                    None if Arc::make_mut(&mut self.registry)
                        .apply(key, record.value.as_deref())
                        .is_some() => {}
                    None => {
                        tracing::warn!(offset = %record.offset, "{TOPIC} has a record that is not the registry's");
                    }
                }
                let is_end = record.offset >= head.offset && key == HEAD.as_bytes();
                self.last = Some(record);
                if is_end {
                    return Ok(true);
                }
            }
        }
    }

    /// Appends a batch directly after this state. Returns false if it has to be decided on again.
    pub(super) async fn append(&self, broker: &Broker, writes: &[Write]) -> Result<bool, Error> {
        let client = broker.client().await.map_err(storage_error)?;
        if !self.exists {
            let configs = SETTINGS
                .map(|(key, value)| ConfigEntry { key: key.to_owned(), value: value.to_owned() })
                .into();
            return match client
                .create_topic(CreateTopicRequest { configs, ..CreateTopicRequest::new(TOPIC, 1) })
                .await
            {
                Err(error) if error.code() == ErrorCode::InvalidConfig => Err(Error::new(
                    Error::STORAGE,
                    format!("The registry needs all nodes to run this release; finish the upgrade ({error})"),
                )),
                Err(error) if error.code() != ErrorCode::TopicExists => Err(storage_error(error)),
                _ => Ok(false),
            };
        }
        let head = self.last.as_ref().map_or(ABSENT, |last| last.offset).to_string();
        let condition = [(EXPECT_KEY_OFFSET.as_bytes(), Some(head.as_bytes()))];
        // A batch needs its condition on the first record, so it also begins with its head.
        let records = writes.last().into_iter().chain(writes);
        let mut records = Vec::from_iter(
            records
                .map(|it| ProduceRecord { value: it.value.as_deref(), ..ProduceRecord::tombstone(&it.key) }),
        );
        records[0].headers = &condition;
        match client.append_batch(TOPIC, &records).await {
            Ok(_) => Ok(true),
            Err(ClientError::Conflict { .. }) => Ok(false),
            // The topic is read-only, or follows another cluster.
            Err(error) if error.code() == ErrorCode::InvalidTopicName => {
                Err(Error::new(Error::NOT_ALLOWED, error.to_string()))
            }
            Err(error) => Err(storage_error(error)),
        }
    }
}

/// Returns `None` if the topic does not exist.
async fn find_head(client: &Client) -> Result<Option<Option<Record>>, ClientError> {
    loop {
        match client.get(TOPIC, HEAD).await {
            Err(error) if error.code() == ErrorCode::UnknownTopicOrPartition => {}
            // Compaction leaves only the last head, so a part of the log may have ids, but none.
            Ok(None) if client.offset_of(TOPIC, PartitionIndex(0), Start::End).await?.get() > 0 => {
                let message =
                    "it lacks its last records; wait for its mirror, or delete it and import the schemas"
                        .to_owned();
                let head = client
                    .get(TOPIC, HEAD)
                    .await?
                    .ok_or(ClientError::refused(ErrorCode::InvalidRequest, message))?;
                return Ok(Some(Some(head)));
            }
            found => return found.map(Some),
        }
        // This node's metadata may be behind that of the controller.
        match client
            .create_topic(CreateTopicRequest { validate_only: true, ..CreateTopicRequest::new(TOPIC, 1) })
            .await
        {
            Err(error) if error.code() == ErrorCode::TopicExists => {
                tokio::time::sleep(METADATA_POLL_INTERVAL).await;
            }
            Err(error)
                if error.fault() == ringmain_client::Fault::Retriable
                    || error.code() == ErrorCode::TimedOut =>
            {
                return Err(error);
            }
            _ => return Ok(None),
        }
    }
}

fn storage_error(error: ClientError) -> Error {
    let is_damaged = error.code() == ErrorCode::PartitionDamaged;
    let remedy =
        if is_damaged { "; restore it, or see --from-records of `ringmain schema import`" } else { "" };
    Error::new(Error::STORAGE, format!("Topic {TOPIC}: {error}{remedy}"))
}
