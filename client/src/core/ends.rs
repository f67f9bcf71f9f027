//! Requests the start and end offsets of many partitions in one request to the shard that owns them.

use ringmain_wire::ids::{Offset, PartitionId, ShardId};
use ringmain_wire::native::errors::ErrorCode;
use ringmain_wire::native::frame::{self, Api};
use ringmain_wire::native::messages::{
    ListOffsetsPart, ListOffsetsRequest, ListOffsetsResponse, TIMESTAMP_END, TIMESTAMP_START,
};

use super::calls::{Call, Destination, Retry};
use super::links::Lane;
use super::routes::NodeShard;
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
type Ends = Vec<Result<PartitionEnds, ErrorCode>>;

impl Call {
    /// Creates a call for at most [`PARTITIONS_MAX`] partitions of one shard. [`decode`] reads its response.
    pub(crate) fn ends(shard: ShardId, partitions: &[PartitionId]) -> Self {
        let part = |partition: &PartitionId, timestamp| ListOffsetsPart {
            topic: partition.topic,
            partition: partition.index,
            timestamp,
        };
        let both = |partition| [TIMESTAMP_START, TIMESTAMP_END].map(|timestamp| part(partition, timestamp));
        let body = ListOffsetsRequest { parts: partitions.iter().flat_map(both).collect() };
        Self {
            name: "the ends of partitions",
            destination: Destination::Lane(Lane::Requests(NodeShard::home(shard))),
            retry: Retry::ByCaller { after_loss: true },
            ..Self::query(Api::ListOffsets, body)
        }
    }
}

/// Reads the response to [`Call::ends`] for that many partitions.
pub(crate) fn decode(body: &[u8], partitions: usize) -> Result<Ends, ClientError> {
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
}
