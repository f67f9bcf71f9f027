//! A pool of producers. Each serves one request at a time, so the outcome of one request's records never affects another's.

use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use ringmain_client::{Client, ClientError, Delivered, Producer, ProducerConfig};
use tokio::time::Instant;

use super::parsing::NewRecord;
use crate::traffic;

/// Maximum record size, subject to the broker's own limit.
const RECORD_BYTES_MAX: usize = 15 * 1024 * 1024;
/// The delivery timeout, shorter than the usual response timeouts of clients and proxies.
const DELIVERY_TIMEOUT: Duration = Duration::from_secs(20);
/// Maximum number of idle producers kept for later requests.
const IDLE_MAX: usize = 64;
/// Maximum age of a producer. A partition forgets a producer after many newer ones, and then rejects its next batch.
const AGE_MAX: Duration = Duration::from_secs(600);

/// The idle producers.
#[derive(Debug, Default)]
pub(crate) struct Producers {
    /// Each producer with the time it was created.
    idle: Mutex<Vec<(Instant, Producer)>>,
}

/// The outcome of each record, in order.
pub(super) type Outcomes = Vec<Result<Delivered, ClientError>>;

impl Producers {
    /// Produces records in order and waits for their outcomes.
    pub(super) async fn produce(&self, client: &Client, topic: &str, records: &[NewRecord]) -> Outcomes {
        let (since, producer) = self.take().unwrap_or_else(|| (traffic::now(), client.producer(config())));
        let outcomes = produce(&producer, topic, records).await;
        // A producer that has failed may still have records in flight.
        if outcomes.iter().all(Result::is_ok) {
            self.release(since, producer);
        }
        outcomes
    }

    fn take(&self) -> Option<(Instant, Producer)> {
        let mut idle = self.idle.lock().unwrap_or_else(PoisonError::into_inner);
        let now = traffic::now();
        idle.retain(|&(since, _)| now - since < AGE_MAX);
        idle.pop()
    }

    fn release(&self, since: Instant, producer: Producer) {
        let mut idle = self.idle.lock().unwrap_or_else(PoisonError::into_inner);
        if idle.len() < IDLE_MAX {
            idle.push((since, producer));
        }
    }
}

/// Returns the producer configuration for requests.
pub(super) fn config() -> ProducerConfig {
    ProducerConfig {
        record_bytes_max: RECORD_BYTES_MAX,
        delivery_timeout: DELIVERY_TIMEOUT,
        ..ProducerConfig::default()
    }
}

/// Produces records in order. The caller must have exclusive use of `producer`.
pub(super) async fn produce(producer: &Producer, topic: &str, records: &[NewRecord]) -> Outcomes {
    let mut pending = Vec::with_capacity(records.len());
    for record in records {
        pending.push(producer.send(topic, &record.borrow().headers(&record.borrow_headers())).await);
    }
    // Send lingering records now. Each record reports its own outcome.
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
