//! ListOffsets: looks up the start or end offset of partitions, or the first record at or after a timestamp.

use ringmain_node::data::list_offsets::Listed;
use ringmain_node::data::{OffsetFound, Position};
use ringmain_node::host::ShardHost;
use ringmain_node::host::mail::Mail;
use ringmain_node::host::protocol::Flow;
use ringmain_shard::effect::Effects;
use ringmain_wire::ids::TimestampMs;
use ringmain_wire::kafka::list_offsets::{
    ListOffsetsPartition, ListOffsetsPartitionResponse, ListOffsetsRequest, ListOffsetsResponse,
    ListOffsetsTopicResponse,
};

use super::errors::code_of;
use super::offset_lookup::look_up_offsets;
use super::offset_lookup::{PartitionLookup, Sought};
use super::response_context::SavedRequest;
use super::topics::{PartitionRejection, Topic, Topics};
use super::{Closing, IncomingRequest};

/// From this version on, a client may ask for the first offset that is not in the tier yet (KIP-1023).
const VERSION_OF_PENDING_UPLOAD: i16 = 11;

pub(super) fn kafka_list_offsets(
    host: &mut ShardHost,
    context: &IncomingRequest<'_>,
    effects: &mut Effects<Mail>,
) -> Result<Flow, Closing> {
    look_up_offsets(host, context, read, SavedRequest::ListOffsets, effects)
}

fn read(context: &IncomingRequest<'_>) -> Result<Sought, Closing> {
    let request: ListOffsetsRequest<'_> = context.decode()?;
    let lookup = |part: ListOffsetsPartition| PartitionLookup {
        partition: part.partition_index,
        leader_epoch: part.current_leader_epoch,
        position: position(context.header.version, part.timestamp),
    };
    let topics = request.topics.into_iter();
    let topics =
        topics.map(|topic| (topic.name.to_owned(), topic.partitions.into_iter().map(lookup).collect()));
    let mut sought = Sought::new(topics.collect(), true);
    sought.isolation = super::fetch::isolation(request.isolation_level);
    Ok(sought)
}

/// Converts a timestamp to a position. Negative timestamps denote special positions.
fn position(version: i16, timestamp: i64) -> Position {
    match timestamp {
        -1 => Position::End,
        -2 => Position::Start,
        -3 => Position::LatestTime,
        -4 => Position::LocalStart,
        -5 => Position::LastUploaded,
        -6 if version >= VERSION_OF_PENDING_UPLOAD => Position::PendingUpload,
        timestamp => Position::Time(TimestampMs(timestamp)),
    }
}

impl Topics {
    pub(super) fn listed<'a>(&'a self, parts: &[Listed]) -> ListOffsetsResponse<'a> {
        let found = |listed: Result<&Listed, PartitionRejection>| match listed {
            Ok(listed) => listed.map_err(code_of),
            Err(refused) => Err(refused.code),
        };
        let partition = |_: &Topic, partition_index, listed| match found(listed) {
            Ok(OffsetFound { offset, timestamp, leader_epoch }) => ListOffsetsPartitionResponse {
                partition_index,
                timestamp: timestamp.get(),
                offset: offset.get(),
                leader_epoch: leader_epoch.get(),
                ..Default::default()
            },
            Err(error_code) => {
                ListOffsetsPartitionResponse { partition_index, error_code, ..Default::default() }
            }
        };
        let topic = |topic: &'a Topic, partitions| ListOffsetsTopicResponse {
            name: topic.response_name(),
            partitions,
        };
        ListOffsetsResponse { topics: self.responses(parts, partition, topic), ..Default::default() }
    }
}

#[cfg(test)]
mod tests {
    use ringmain_wire::kafka::list_offsets::ListOffsetsTopic;

    use super::*;
    use crate::kafka::testing::{Client, batch};

    #[test]
    fn ends_times_and_the_latest_record_are_found() {
        let mut client = Client::new(2);
        client.create("orders", 2);
        for time in [100, 300, 200] {
            client.produce("orders", 1, &batch(time, &["a", "b"]));
        }
        let mut find = |partition_index, current_leader_epoch, timestamp| {
            let part = ListOffsetsPartition { partition_index, current_leader_epoch, timestamp };
            let topic = ListOffsetsTopic { name: "orders", partitions: vec![part] };
            let reply =
                client.send_request(&ListOffsetsRequest { topics: vec![topic], ..Default::default() });
            let response: ListOffsetsResponse<'_> = reply.read();
            let part = response.topics[0].partitions[0].clone();
            (part.error_code.number(), part.offset, part.timestamp, part.leader_epoch)
        };
        assert_eq!(find(1, -1, -1), (0, 6, -1, 3));
        assert_eq!(find(1, 3, -2), (0, 0, -1, 3));
        assert_eq!(find(1, -1, -3), (0, 3, 301, 3));
        assert_eq!(find(1, -1, -5), (0, -1, -1, -1));
        assert_eq!(find(1, -1, -6), (0, -1, -1, -1), "the topic is not tiered");
        assert_eq!(find(1, -1, 101), (0, 1, 101, 3));
        assert_eq!(find(1, -1, 302), (0, -1, -1, -1), "no record is that late");
        assert_eq!(find(0, -1, -3), (0, -1, -1, -1), "nor is there one at all");
        assert_eq!(find(1, 2, -1).0, 74, "an older epoch");
        assert_eq!(find(1, 4, -1).0, 75, "a newer one");
        assert_eq!(find(2, -1, -1).0, 3);
        assert_eq!(find(1, -1, -9).0, 42);
    }

    #[test]
    fn a_partition_that_stands_twice_is_refused_and_the_others_are_reported() {
        let mut client = Client::new(2);
        client.create("orders", 3);
        let part = |partition_index, timestamp| ListOffsetsPartition {
            partition_index,
            current_leader_epoch: -1,
            timestamp,
        };
        let topic = |partitions| ListOffsetsTopic { name: "orders", partitions };
        let topics = vec![topic(vec![part(0, -1), part(1, -1)]), topic(vec![part(1, -2), part(2, -1)])];
        let reply = client.send_request(&ListOffsetsRequest { topics, ..Default::default() });
        let response: ListOffsetsResponse<'_> = reply.read();
        let parts = response.topics.iter().flat_map(|topic| &topic.partitions);
        assert!(parts.map(|part| part.error_code.number()).eq([0, 42, 42, 0]));
    }
}
