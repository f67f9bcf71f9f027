//! Whether a record is taken.

use core::time::Duration;

use ringmain_wire::native::errors::ErrorCode;

use super::{AppendError, Appended, CircuitBreaker, ClientCore, ProduceRecord, ProducerKey, RecordTag};
use crate::error::ClientError;

impl ClientCore {
    /// From now on all producers refuse records for a while after failures in a row.
    pub fn set_circuit_breaker(&mut self, breaker: CircuitBreaker) {
        self.breaker.set(breaker);
    }

    /// A caller is about to wait, for at most `patience`, until [`ClientCore::append`] takes a record. Ask once for each record.
    ///
    /// # Errors
    /// When the circuit breaker is open, unless its pause is over and no other record tries.
    pub fn begin_waiting(&mut self, now: Duration, patience: Duration) -> Result<(), ClientError> {
        self.breaker.admit_waiting(now, patience)
    }

    /// A caller has given up waiting for [`ClientCore::append`] to take a record: to a circuit breaker that is a failure.
    pub fn handle_not_taken(&mut self, now: Duration, error: &ClientError) {
        self.breaker.handle_not_taken(now, error);
    }

    /// Takes a record into a producer's buffer.
    ///
    /// # Errors
    /// When it has to be tried again later, or cannot be produced.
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
            // Notes that it has to be asked for.
            self.cluster.want(topic).map_err(AppendError::Refused)?;
            return Err(AppendError::AwaitingMetadata);
        };
        match producer.append(now, known, record, tag) {
            Ok(Appended { batch, place, is_due }) => {
                self.breaker.handle_taken(key, batch);
                Ok(Appended { batch, place, is_due })
            }
            Err(error) => Err(self.reconsider(topic, error)),
        }
    }

    /// Why a record was not taken, once the topic is known as it is: it may have more partitions than when it was last heard
    /// of.
    #[cold]
    fn reconsider(&mut self, topic: &str, error: AppendError) -> AppendError {
        if let AppendError::Refused(refused) = &error
            && refused.code() == ErrorCode::UnknownTopicOrPartition
        {
            if self.cluster.is_stale(topic) {
                return AppendError::AwaitingMetadata;
            }
            self.cluster.handle_outdated(topic);
        }
        error
    }
}
