//! Requests the start and end offsets of many partitions in one request to the shard that owns them.

use core::time::Duration;
use std::collections::VecDeque;

use bytes::Bytes;
use ringmain_wire::collections::SortedMap;
use ringmain_wire::ids::{Offset, PartitionId, ShardId};
use ringmain_wire::native::errors::ErrorCode;
use ringmain_wire::native::frame::{self, Api};
use ringmain_wire::native::messages::{
    ListOffsetsPart, ListOffsetsRequest, ListOffsetsResponse, TIMESTAMP_END, TIMESTAMP_START,
};

use super::connection::Connection;
use super::{Purpose, RequestId};
use crate::error::ClientError;

/// Maximum partitions per request: the broker looks up 256 offsets at once, and each partition needs two.
pub(crate) const PARTITIONS_MAX: usize = 128;

/// The start and end offsets of a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct PartitionEnds {
    /// The first offset that is stored.
    pub start: Offset,
    /// The end offset for readers: the first record of an open transaction, or else `stored_end`.
    pub end: Offset,
    /// The offset after the last durably stored record, including records in open transactions.
    pub stored_end: Offset,
}

impl PartitionEnds {
    /// Creates a value for use in tests of application code.
    pub const fn new(start: Offset, end: Offset) -> Self {
        Self { start, end, stored_end: end }
    }
}

/// The offsets of the requested partitions in request order, with an error for each lookup that failed.
pub(crate) type Ends = Vec<Result<PartitionEnds, ErrorCode>>;

/// The pending offset requests of one client.
#[derive(Debug, Default)]
pub(super) struct OffsetRequests {
    pending: SortedMap<RequestId, Pending>,
    responses: VecDeque<(RequestId, Result<Ends, ClientError>)>,
}

#[derive(Debug)]
struct Pending {
    shard: ShardId,
    partitions: Vec<PartitionId>,
    deadline: Duration,
    sent: bool,
}

impl OffsetRequests {
    /// Queues a request for at most [`PARTITIONS_MAX`] partitions of one shard. It times out at `deadline`.
    pub(super) fn submit(
        &mut self,
        id: RequestId,
        shard: ShardId,
        partitions: Vec<PartitionId>,
        deadline: Duration,
    ) {
        self.pending.insert(id, Pending { shard, partitions, deadline, sent: false });
    }

    /// Discards a request whose response is no longer needed.
    pub(super) fn forget(&mut self, id: RequestId) {
        self.pending.remove(&id);
        self.responses.retain(|(responded, _)| *responded != id);
    }

    /// Returns the requests that are ready to send, each with its shard.
    pub(super) fn due(&self) -> Vec<(RequestId, ShardId)> {
        let due = self.pending.iter().filter(|(_, pending)| !pending.sent);
        due.map(|(&id, pending)| (id, pending.shard)).collect()
    }

    /// Sends the request `id`.
    pub(super) fn send(&mut self, id: RequestId, connection: &mut Connection, deadline: Duration) {
        let Some(pending) = self.pending.get_mut(&id) else { return };
        pending.sent = true;
        let part = |partition: &PartitionId, timestamp| ListOffsetsPart {
            topic: partition.topic,
            partition: partition.index,
            timestamp,
        };
        let both = |partition| [TIMESTAMP_START, TIMESTAMP_END].map(|timestamp| part(partition, timestamp));
        let body = ListOffsetsRequest { parts: pending.partitions.iter().flat_map(both).collect() };
        connection.send(Api::ListOffsets, &body, Vec::new(), deadline, Purpose::Ends(id));
    }

    /// Handles the broker's response.
    ///
    /// # Errors
    /// Returns an error if the response does not match its request. The connection must then be closed.
    pub(super) fn handle_response(
        &mut self,
        id: RequestId,
        body: Result<Bytes, ClientError>,
    ) -> Result<(), ClientError> {
        let Some(pending) = self.pending.get_mut(&id) else { return Ok(()) };
        let outcome = match body {
            Ok(body) => match decode(&body, pending.partitions.len()) {
                Ok(ends) => Ok(ends),
                Err(violation) => {
                    pending.sent = false;
                    return Err(violation);
                }
            },
            Err(error) => Err(error),
        };
        self.finish(id, outcome);
        Ok(())
    }

    /// Queues a request again after its connection was lost.
    pub(super) fn handle_lost(&mut self, id: RequestId) {
        if let Some(pending) = self.pending.get_mut(&id) {
            pending.sent = false;
        }
    }

    /// Fails requests whose deadline has passed.
    pub(super) fn handle_timeout(&mut self, now: Duration) {
        let overdue = self.pending.iter().filter(|(_, pending)| now >= pending.deadline);
        for id in overdue.map(|(&id, _)| id).collect::<Vec<_>>() {
            self.finish(id, Err(ClientError::timed_out("the ends of partitions")));
        }
    }

    /// Returns the next completed request.
    pub(super) fn poll_response(&mut self) -> Option<(RequestId, Result<Ends, ClientError>)> {
        self.responses.pop_front()
    }

    /// Returns the earliest deadline.
    pub(super) fn deadline(&self) -> Option<Duration> {
        self.pending.values().map(|pending| pending.deadline).min()
    }

    fn finish(&mut self, id: RequestId, outcome: Result<Ends, ClientError>) {
        if self.pending.remove(&id).is_some() {
            self.responses.push_back((id, outcome));
        }
    }
}

fn decode(body: &[u8], partitions: usize) -> Result<Ends, ClientError> {
    let response: ListOffsetsResponse = frame::decode(body)?;
    if response.parts.len() != 2 * partitions {
        return Err(ClientError::Protocol { violation: "offsets of other partitions than asked for" });
    }
    let ends = response.parts.chunks_exact(2).map(|ends| match ends.iter().find(|found| found.error != 0) {
        None => {
            Ok(PartitionEnds { start: ends[0].offset, end: ends[1].offset, stored_end: ends[1].stored_end() })
        }
        Some(failed) => Err(ErrorCode::from_number(failed.error).unwrap_or(ErrorCode::Internal)),
    });
    Ok(ends.collect())
}

#[cfg(test)]
mod tests {
    use ringmain_wire::native::messages::ListedOffset;

    use super::*;

    fn listed(error: u16, offset: i64) -> ListedOffset {
        ListedOffset { error, offset: Offset(offset), ..ListedOffset::default() }
    }

    fn decoded(parts: Vec<ListedOffset>, partitions: usize) -> Result<Ends, ClientError> {
        let response = ListOffsetsResponse { parts };
        let frame = frame::encode(Api::ListOffsets.number(), true, 0, 0, &response, 0);
        decode(&frame[frame::HEADER_BYTES..], partitions)
    }

    #[test]
    fn each_partition_has_both_ends_or_the_error_of_either() {
        let unknown = ErrorCode::UnknownTopicOrPartition;
        let parts = vec![listed(0, 3), listed(0, 9), listed(0, 0), listed(unknown.number(), -1)];
        let ends = PartitionEnds::new(Offset(3), Offset(9));
        assert_eq!(decoded(parts.clone(), 2), Ok(vec![Ok(ends), Err(unknown)]));
        assert!(decoded(parts, 3).is_err(), "an answer about two partitions to a question about three");
    }

    #[test]
    fn a_question_without_an_answer_in_time_is_given_up_once() {
        let mut requests = OffsetRequests::default();
        requests.submit(RequestId(1), ShardId(0), Vec::new(), Duration::from_secs(1));
        assert_eq!(requests.due(), [(RequestId(1), ShardId(0))]);
        requests.handle_timeout(Duration::from_millis(999));
        assert_eq!(requests.poll_response(), None);
        requests.handle_timeout(Duration::from_secs(1));
        assert!(matches!(requests.poll_response(), Some((RequestId(1), Err(ClientError::TimedOut { .. })))));
        requests.handle_timeout(Duration::from_secs(2));
        assert_eq!((requests.poll_response(), requests.deadline()), (None, None));
    }
}
