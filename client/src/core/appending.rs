//! Decides whether a producer accepts a record.

use core::time::Duration;

use ringmain_wire::native::errors::ErrorCode;

use super::{AppendError, Appended, CircuitBreaker, ClientCore, ProduceRecord, ProducerKey, RecordTag};
use crate::error::ClientError;

impl ClientCore {
    /// Enables a circuit breaker: after consecutive failures, all producers reject records for a while.
    pub fn set_circuit_breaker(&mut self, breaker: CircuitBreaker) {
        self.breaker.set(breaker);
    }

    /// Reports that a caller is about to wait up to `timeout` for [`ClientCore::append`] to accept a record. Call once per record.
    ///
    /// # Errors
    /// Returns an error if the circuit breaker is open, unless its pause is over and no other trial record is in flight.
    pub fn begin_waiting(&mut self, now: Duration, timeout: Duration) -> Result<(), ClientError> {
        self.breaker.admit_waiting(now, timeout)
    }

    /// Reports that a caller stopped waiting for [`ClientCore::append`] to accept a record. The circuit breaker counts this as a failure.
    pub fn handle_not_taken(&mut self, now: Duration, error: &ClientError) {
        self.breaker.handle_not_taken(now, error);
    }

    /// Appends a record to a producer's buffer.
    ///
    /// # Errors
    /// Returns an error if the call must be retried later or the record cannot be produced.
    pub fn append(
        &mut self,
        now: Duration,
        producer: ProducerKey,
        topic: &str,
        record: &ProduceRecord<'_>,
        tag: RecordTag,
    ) -> Result<Appended, AppendError> {
        let key = producer;
        let producer = self.producers.get_mut(&key).ok_or(AppendError::Refused(ClientError::Closed))?;
        self.breaker.admit(now).map_err(AppendError::Refused)?;
        let Some(known) = self.cluster.topic(topic) else {
            // Queue a metadata request for the topic.
            self.cluster.want(topic).map_err(AppendError::Refused)?;
            return Err(AppendError::AwaitingMetadata);
        };
        match producer.append(now, known, record, tag) {
            Ok(Appended { batch, place: position, is_due }) => {
                self.breaker.handle_appended(key, batch);
                Ok(Appended { batch, place: position, is_due })
            }
            Err(error) => Err(self.refresh_on_unknown_partition(topic, error)),
        }
    }

    /// Refreshes the topic's metadata after an unknown-partition error, since it may have gained partitions, and returns the error to
    /// report.
    #[cold]
    fn refresh_on_unknown_partition(&mut self, topic: &str, error: AppendError) -> AppendError {
        if let AppendError::Refused(refused) = &error
            && refused.code() == ErrorCode::UnknownTopicOrPartition
        {
            if self.cluster.is_stale(topic) {
                return AppendError::AwaitingMetadata;
            }
            self.cluster.mark_stale(topic);
        }
        error
    }
}
