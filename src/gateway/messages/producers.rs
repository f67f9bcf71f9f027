//! Producers, one a request at a time: what becomes of one request's records never decides on those of another.

use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use ringmain_client::{
    Client, ClientError, Delivered, PartitionIndex, ProduceRecord, Producer, ProducerConfig, TimestampMs,
};
use tokio::time::Instant;

use super::form::NewRecord;
use crate::traffic;

/// Largest record, its broker willing.
const RECORD_BYTES_MAX: usize = 15 * 1024 * 1024;
/// How long records may wait for their outcome: less than clients and proxies usually wait for an answer.
const DELIVERED_WITHIN: Duration = Duration::from_secs(20);
/// Producers that are kept for the next requests.
const IDLE_MAX: usize = 64;
/// For how long they are used: a partition forgets a producer that many others have followed, and refuses what it sends next.
const USED_FOR: Duration = Duration::from_secs(600);

/// Producers that no request has.
#[derive(Debug, Default)]
pub(crate) struct Producers {
    /// Each with the time when it was opened.
    idle: Mutex<Vec<(Instant, Producer)>>,
}

/// What became of each record, in order.
pub(super) type Outcomes = Vec<Result<Delivered, ClientError>>;

impl Producers {
    /// Produces records in order, and waits for what becomes of them.
    pub(super) async fn produce(&self, client: &Client, topic: &str, records: &[NewRecord]) -> Outcomes {
        let (since, producer) = self.take().unwrap_or_else(|| (traffic::now(), client.producer(config())));
        let outcomes = produce(&producer, topic, records).await;
        // One that has failed may have records on their way still.
        if outcomes.iter().all(Result::is_ok) {
            self.give(since, producer);
        }
        outcomes
    }

    fn take(&self) -> Option<(Instant, Producer)> {
        let mut idle = self.idle.lock().unwrap_or_else(PoisonError::into_inner);
        let now = traffic::now();
        idle.retain(|&(since, _)| now - since < USED_FOR);
        idle.pop()
    }

    fn give(&self, since: Instant, producer: Producer) {
        let mut idle = self.idle.lock().unwrap_or_else(PoisonError::into_inner);
        if idle.len() < IDLE_MAX {
            idle.push((since, producer));
        }
    }
}

/// How requests produce.
pub(super) fn config() -> ProducerConfig {
    ProducerConfig {
        record_bytes_max: RECORD_BYTES_MAX,
        delivery_timeout: DELIVERED_WITHIN,
        ..ProducerConfig::default()
    }
}

/// Produces records in order with a producer that nobody else uses meanwhile.
pub(super) async fn produce(producer: &Producer, topic: &str, records: &[NewRecord]) -> Outcomes {
    let mut pending = Vec::with_capacity(records.len());
    for record in records {
        let headers: Vec<_> =
            record.headers.iter().map(|(name, value)| (name.as_slice(), value.as_deref())).collect();
        let record = ProduceRecord {
            partition: record.partition.map(PartitionIndex),
            timestamp: record.timestamp_ms.map(TimestampMs),
            key: record.key.as_deref(),
            value: record.value.as_deref(),
            headers: &headers,
        };
        pending.push(producer.send(topic, &record).await);
    }
    // What lingers goes now; each record tells its own outcome.
    drop(producer.flush().await);
    let mut outcomes = Vec::with_capacity(pending.len());
    for taken in pending {
        outcomes.push(match taken {
            Ok(delivery) => delivery.await,
            Err(error) => Err(error),
        });
    }
    outcomes
}
