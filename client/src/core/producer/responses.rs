//! Handles produce responses: each batch is completed, retried, split or failed.

use core::time::Duration;

use ringmain_wire::batch::refused_records;
use ringmain_wire::ids::PartitionId;
use ringmain_wire::native::errors::{Blame, ErrorCode};
use ringmain_wire::native::messages::{ProduceResponse, ProducedPart};

use super::queue::StoreStatus;
use super::{Acks, Producer, SentBatch, Stored};
use crate::error::ClientError;
use crate::progress::implies_no_effect;

impl Producer {
    /// Handles a produce response. Returns the partitions whose owner must be looked up again.
    ///
    /// # Errors
    /// Returns an error if the response does not match the request. Its batches are then retried.
    pub(crate) fn handle_response(
        &mut self,
        now: Duration,
        batches: &[SentBatch],
        response: &ProduceResponse,
    ) -> Result<Vec<PartitionId>, ClientError> {
        if response.parts.len() != batches.len() {
            self.handle_lost(batches);
            return Err(ClientError::Protocol {
                violation: "a produce response whose parts do not match its request",
            });
        }
        let parts = batches.iter().zip(&response.parts);
        Ok(parts.filter_map(|(batch, part)| self.handle_part(now, *batch, part)).collect())
    }

    /// Handles a request that the broker rejected as a whole. Returns the partitions whose owner must be looked up again.
    pub(crate) fn handle_refused(
        &mut self,
        now: Duration,
        batches: &[SentBatch],
        error: &ClientError,
    ) -> Vec<PartitionId> {
        batches.iter().filter_map(|batch| self.handle_error(now, *batch, error.clone())).collect()
    }

    /// Retries a partition's rejected batches without backoff, because another route is available.
    pub(crate) fn retry_at_once(&mut self, partition: PartitionId) {
        if let Some(queue) = self.queues.get_mut(&partition) {
            queue.retry_at_once();
        }
    }

    /// Handles a connection that was lost before the response arrived or, with acks=0, before the request was written.
    pub(crate) fn handle_lost(&mut self, batches: &[SentBatch]) {
        for batch in batches {
            if self.config.acks == Acks::None {
                // The broker may have closed the connection because of this batch, in which case every retry would be rejected too.
                let error = ClientError::ConnectionLost { request: "produce" };
                self.fail(batch.partition, batch.serial, StoreStatus::Unknown, error.into());
            } else if let Some(queue) = self.queues.get_mut(&batch.partition) {
                queue.handle_lost(batch.serial);
                queue.note_connection_lost();
            }
        }
    }

    /// Handles the result for one batch. Returns its partition if the owner must be looked up again.
    fn handle_part(&mut self, now: Duration, sent: SentBatch, part: &ProducedPart) -> Option<PartitionId> {
        let stored = match ErrorCode::from_number(part.error) {
            Some(ErrorCode::None) => {
                Stored { base_offset: Some(part.base_offset), duplicate: part.duplicate }
            }
            Some(ErrorCode::DuplicateSequence) => Stored { base_offset: None, duplicate: true },
            _ => {
                let error = ClientError::from_response(part.error, part.message.clone().unwrap_or_default());
                return self.handle_error(now, sent, error);
            }
        };
        self.handle_stored(now, sent, stored);
        None
    }

    fn handle_error(&mut self, now: Duration, sent: SentBatch, error: ClientError) -> Option<PartitionId> {
        let queue = self.queues.get_mut(&sent.partition)?;
        let code = error.code();
        if implies_no_effect(code) {
            queue.note_refused(sent.serial);
        }
        let gap = matches!(code, ErrorCode::OutOfOrderSequence | ErrorCode::UnknownProducer)
            && queue.explains_gap(sent.serial);
        if gap {
            // The earlier batch determines the backoff; this one follows it.
            queue.handle_gap(sent.serial);
            return None;
        }
        let restarts_sequence = !self.is_resumed
            && match code {
                ErrorCode::UnknownProducer => queue.handle_producer_evicted(sent.serial),
                // A leader was lost with records that only it had, a risk that acks=1 accepts. The gap proves that nothing after it is
                // stored, whatever became of earlier attempts.
                ErrorCode::OutOfOrderSequence if self.config.acks == Acks::Leader => {
                    queue.reset_sequence(sent.serial)
                }
                _ => false,
            };
        if restarts_sequence {
            self.identity.renew();
            return None;
        }
        // A node whose storage failed stops. After its restart, the retry is recognised as a duplicate if the batch had been stored.
        if code.blame() == Blame::Retry || code == ErrorCode::StorageFailed {
            let retry_at = now + self.jitter.delay(queue.attempts());
            queue.handle_retriable(sent.serial, error, retry_at);
            let moved = matches!(
                code,
                ErrorCode::NotLeader | ErrorCode::FencedLeaderEpoch | ErrorCode::UnknownLeaderEpoch
            );
            return moved.then_some(sent.partition);
        }
        let is_about_records = matches!(
            code,
            ErrorCode::InvalidBatch | ErrorCode::InvalidTimestamp | ErrorCode::MessageTooLarge
        );
        if is_about_records && !self.keeps_batches_whole {
            let invalid = refused_records(&error.to_string()).unwrap_or(1);
            if queue.split(sent.serial, invalid, self.config.codec) {
                return None;
            }
        }
        let fate = match code {
            ErrorCode::MalformedRequest
            | ErrorCode::UnsupportedVersion
            | ErrorCode::Unsupported
            | ErrorCode::InvalidRequest
            | ErrorCode::InvalidConfig
            | ErrorCode::InvalidBatch
            | ErrorCode::CorruptBatch
            | ErrorCode::MessageTooLarge
            | ErrorCode::InvalidTimestamp => StoreStatus::NotStored,
            _ => StoreStatus::Unknown,
        };
        let error = queue.named(error);
        self.fail(sent.partition, sent.serial, fate, error.into());
        (code == ErrorCode::UnknownTopicOrPartition).then_some(sent.partition)
    }
}
