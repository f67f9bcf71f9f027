//! Handles the responses to a consumer's fetches.

use core::time::Duration;

use bytes::Bytes;
use ringmain_wire::ids::PartitionId;
use ringmain_wire::native::errors::ErrorCode;
use ringmain_wire::native::messages::{FetchResponse, FetchedPart};

use super::record::last_batch;
use super::{Assignment, Chunk, Consumer, SentFetch};
use crate::core::routes::NodeShard;
use crate::error::{ClientError, Fault};

impl Consumer {
    /// Handles a fetch response. Returns the partitions whose owner must be looked up again.
    ///
    /// # Errors
    /// Returns an error if the response does not match the request.
    pub(crate) fn handle_response(
        &mut self,
        now: Duration,
        shard: NodeShard,
        sent: &[SentFetch],
        response: &FetchResponse,
        mut payload: Bytes,
    ) -> Result<Vec<PartitionId>, ClientError> {
        let lengths: u64 = response.parts.iter().map(|part| u64::from(part.length)).sum();
        if response.parts.len() != sent.len() || lengths != payload.len() as u64 {
            self.handle_lost(now, sent);
            return Err(ClientError::Protocol {
                violation: "a fetch response that does not match its request",
            });
        }
        let mut moved = Vec::new();
        for (sent, part) in sent.iter().zip(&response.parts) {
            let batches = payload.split_to(part.length as usize);
            moved.extend(self.handle_part(now, shard, *sent, part, batches));
        }
        Ok(moved)
    }

    /// Handles a fetch that the broker rejected as a whole.
    pub(crate) fn handle_refused(&mut self, now: Duration, sent: &[SentFetch], error: &ClientError) {
        for sent in sent {
            self.handle_error(now, *sent, error.clone());
        }
    }

    /// Handles a connection that was lost before the response arrived: all parts are fetched again.
    pub(crate) fn handle_lost(&mut self, now: Duration, sent: &[SentFetch]) {
        for sent in sent {
            if let Some(assignment) = self.current(*sent) {
                assignment.in_fetch = false;
                assignment.retry_at = now;
                self.due.add_at(now, sent.partition);
            }
        }
    }

    fn handle_part(
        &mut self,
        now: Duration,
        shard: NodeShard,
        sent: SentFetch,
        part: &FetchedPart,
        batches: Bytes,
    ) -> Option<PartitionId> {
        if self.handle_truncation(now, sent, part, &batches) {
            return None;
        }
        if part.error == ErrorCode::OffsetOutOfRange.number()
            && let Some(assignment) = self.current(sent).filter(|assignment| assignment.is_new)
            && part.log_start > sent.offset
        {
            // The partition's first records have been deleted in the meantime.
            (assignment.fetch_offset, assignment.position.offset) = (part.log_start, part.log_start);
            assignment.in_fetch = false;
            self.due.add(sent.partition);
            return None;
        }
        if part.error != 0 {
            return self.handle_error(now, sent, ClientError::from_response(part.error, String::new()));
        }
        self.due.add(sent.partition);
        let assignment = self.current(sent)?;
        assignment.in_fetch = false;
        assignment.is_new = false;
        assignment.attempts = 0;
        assignment.position.high_watermark = Some(part.high_watermark);
        if batches.is_empty() {
            return None;
        }
        let batches = assignment.truncate_to_range(batches);
        match last_batch(&batches, sent.offset) {
            Ok(last) => {
                assignment.fetch_offset = last.next_offset();
                assignment.epoch = assignment.epoch.max(last.leader_epoch);
                *self.fetched_bytes.entry(shard).or_default() += batches.len();
                self.fetched.push_back(Chunk {
                    partition: sent.partition,
                    generation: sent.generation,
                    shard,
                    high_watermark: part.high_watermark,
                    batches,
                });
            }
            Err(error) => self.fail(sent.partition, error),
        }
        None
    }

    pub(super) fn handle_error(
        &mut self,
        now: Duration,
        sent: SentFetch,
        error: ClientError,
    ) -> Option<PartitionId> {
        let attempts = self.current(sent)?.attempts;
        let delay = self.jitter.delay(attempts);
        let assignment = self.current(sent)?;
        assignment.in_fetch = false;
        let is_not_yet_known = assignment.is_new && error.code() == ErrorCode::UnknownTopicOrPartition;
        // A node whose storage failed stops; its records are there after the restart.
        let will_pass = is_not_yet_known || error.code() == ErrorCode::StorageFailed;
        if error.fault() == Fault::Retriable || will_pass {
            assignment.retry_at = now + delay;
            assignment.attempts += 1;
            self.due.add_at(now + delay, sent.partition);
            return Some(sent.partition);
        }
        let error = match error {
            ClientError::Refused { code, message, .. } => {
                let (topic, index, offset) = (&assignment.topic, sent.partition.index, sent.offset);
                let message = match code {
                    ErrorCode::OffsetOutOfRange => format!("{topic}/{index} does not hold offset {offset}"),
                    ErrorCode::PartitionDamaged => format!(
                        "{topic}/{index} is damaged at offset {offset}: the broker's log says where; records further on \
                         may be readable from their own offset"
                    ),
                    _ => message,
                };
                ClientError::refused(code, message).with_topic_name(topic)
            }
            other => other,
        };
        // This error means that the cached topic metadata is stale.
        let is_unknown = error.code() == ErrorCode::UnknownTopicOrPartition;
        self.fail(sent.partition, error);
        is_unknown.then_some(sent.partition)
    }

    /// Returns the assignment that a fetch was made for, unless it has since been replaced.
    pub(super) fn current(&mut self, sent: SentFetch) -> Option<&mut Assignment> {
        self.assignments
            .get_mut(&sent.partition)
            .filter(|assignment| assignment.generation == sent.generation)
    }

    /// Stops fetching a partition. The error is reported after the records already fetched.
    fn fail(&mut self, partition: PartitionId, error: ClientError) {
        self.failures.entry(partition).or_insert(error);
    }
}
