//! OffsetForLeaderEpoch: returns the end offset of a leader epoch, so that consumers can detect log truncation (KIP-320).

use ringmain_node::data::list_offsets::Listed;
use ringmain_node::data::{OffsetFound, Position};
use ringmain_node::host::ShardHost;
use ringmain_node::host::mail::Mail;
use ringmain_node::host::protocol::Flow;
use ringmain_shard::effect::Effects;
use ringmain_wire::ids::LeaderEpoch;
use ringmain_wire::kafka::offset_for_leader_epoch::{
    EpochEndOffset, OffsetForLeaderEpochRequest, OffsetForLeaderEpochResponse, OffsetForLeaderPartition,
    OffsetForLeaderTopicResult,
};

use super::errors::code_of;
use super::offset_lookup::look_up_offsets;
use super::offset_lookup::{PartitionLookup, Sought};
use super::response_context::SavedRequest;
use super::topics::{PartitionRejection, Topic, Topics};
use super::{Closing, IncomingRequest};

pub(super) fn kafka_offset_for_leader_epoch(
    host: &mut ShardHost,
    context: &IncomingRequest<'_>,
    effects: &mut Effects<Mail>,
) -> Result<Flow, Closing> {
    look_up_offsets(host, context, read, SavedRequest::EpochEnds, effects)
}

fn read(context: &IncomingRequest<'_>) -> Result<Sought, Closing> {
    let request: OffsetForLeaderEpochRequest<'_> = context.decode()?;
    let lookup = |part: OffsetForLeaderPartition| PartitionLookup {
        partition: part.partition,
        leader_epoch: part.current_leader_epoch,
        position: Position::EpochEnd(LeaderEpoch(part.leader_epoch)),
    };
    let topics = request.topics.into_iter();
    let topics =
        topics.map(|topic| (topic.topic.to_owned(), topic.partitions.into_iter().map(lookup).collect()));
    Ok(Sought::new(topics.collect(), false))
}

impl Topics {
    pub(super) fn epoch_ends<'a>(&'a self, parts: &[Listed]) -> OffsetForLeaderEpochResponse<'a> {
        let found = |listed: Result<&Listed, PartitionRejection>| match listed {
            Ok(listed) => listed.map_err(code_of),
            Err(refused) => Err(refused.code),
        };
        let partition = |_: &Topic, partition, listed| match found(listed) {
            Ok(OffsetFound { offset, leader_epoch, .. }) => EpochEndOffset {
                partition,
                leader_epoch: leader_epoch.get(),
                end_offset: offset.get(),
                ..Default::default()
            },
            Err(error_code) => EpochEndOffset { partition, error_code, ..Default::default() },
        };
        let topic = |topic: &'a Topic, partitions| OffsetForLeaderTopicResult {
            topic: topic.response_name(),
            partitions,
        };
        OffsetForLeaderEpochResponse { topics: self.responses(parts, partition, topic), ..Default::default() }
    }
}

#[cfg(test)]
mod tests {
    use ringmain_wire::kafka::offset_for_leader_epoch::OffsetForLeaderTopic;

    use super::*;
    use crate::kafka::testing::{Client, batch};

    #[test]
    fn an_epoch_ends_where_the_next_begins_or_at_the_end() {
        let mut client = Client::new(2);
        client.create("orders", 1);
        client.produce("orders", 0, &batch(1, &["a", "b"]));
        let mut end = |current_leader_epoch, leader_epoch| {
            let part = OffsetForLeaderPartition { partition: 0, current_leader_epoch, leader_epoch };
            let topic = OffsetForLeaderTopic { topic: "orders", partitions: vec![part] };
            let reply = client
                .send_request(&OffsetForLeaderEpochRequest { topics: vec![topic], ..Default::default() });
            let response: OffsetForLeaderEpochResponse<'_> = reply.read();
            let part = &response.topics[0].partitions[0];
            (part.error_code.number(), part.leader_epoch, part.end_offset)
        };
        assert_eq!(end(3, 3), (0, 3, 2));
        assert_eq!(end(-1, 2), (0, 2, 0), "nothing of it is left");
        assert_eq!(end(-1, 4), (0, -1, -1), "nobody has led under it");
        assert_eq!(end(2, 2).0, 74);
    }
}
