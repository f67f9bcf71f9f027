//! DescribeQuorum: reports the state of the metadata log's replicas, for `kafka-metadata-quorum`.

use std::borrow::Cow;

use ringmain_node::host::ShardHost;
use ringmain_node::host::components::ShardState;
use ringmain_node::host::mail::{Mail, MetadataLog, ShardQuery};
use ringmain_node::host::protocol::Flow;
use ringmain_shard::effect::Effects;
use ringmain_wire::ids::{PartitionId, ShardId};
use ringmain_wire::kafka::ErrorCode as KafkaError;
use ringmain_wire::kafka::describe_quorum::{
    DescribeQuorumRequest, DescribeQuorumResponse, Listener, Node, PartitionData, ReplicaState, TopicData,
};
use ringmain_wire::native::cluster::ReplicaStatus;

use super::brokers::brokers;
use super::brokers::{Broker, Brokers, broker_id};
use super::respond;
use super::response_context::SavedRequest;
use super::{Closing, IncomingRequest};

/// Kafka's name for the metadata log.
const METADATA_TOPIC: &str = "__cluster_metadata";

pub(super) fn kafka_describe_quorum(
    host: &mut ShardHost,
    context: &IncomingRequest<'_>,
    effects: &mut Effects<Mail>,
) -> Result<Flow, Closing> {
    let request: DescribeQuorumRequest<'_> = context.decode()?;
    let is_wanted = matches!(&request.topics[..], [topic] if topic.topic_name == METADATA_TOPIC
        && matches!(&topic.partitions[..], [partition] if partition.partition_index == 0));
    if !is_wanted {
        let response = DescribeQuorumResponse {
            error_code: KafkaError::InvalidRequest,
            error_message: Some(
                format!("there is one quorum: that of partition 0 of {METADATA_TOPIC}").into(),
            ),
            ..Default::default()
        };
        return Ok(respond(&mut host.clients, context, &response));
    }
    let response_context =
        context.keep(SavedRequest::Quorum(brokers(&host.state, &host.kafka, context.from)));
    Ok(host.stats(context.from, response_context, ShardQuery::Quorum, &[ShardId(0)], effects))
}

/// Builds the response from the log state reported by shard 0 and the other nodes.
pub(super) fn quorum(
    state: &ShardState,
    brokers: &Brokers,
    log: &MetadataLog,
) -> DescribeQuorumResponse<'static> {
    let members = state.replica_nodes(PartitionId::METADATA);
    let (leader, epoch) = state.leader_among(PartitionId::METADATA, &members);
    // Without a cluster or without a leader, only the replicas' node ids are reported.
    let unknown_status = |node| ReplicaStatus { node, in_sync: false, lag: -1 };
    let known = log.replicas.iter().max_by_key(|replicas| replicas.leader_epoch);
    let replicas = match known {
        Some(known) => known.replicas.clone(),
        None => members.iter().copied().map(unknown_status).collect(),
    };
    let replica_state = |replica: &ReplicaStatus| ReplicaState {
        replica_id: broker_id(replica.node),
        log_end_offset: if replica.lag < 0 { -1 } else { (log.end.get() - replica.lag).max(0) },
        last_fetch_timestamp: -1,
        last_caught_up_timestamp: -1,
        ..Default::default()
    };
    let votes = |replica: &&ReplicaStatus| {
        members.is_empty() || state.catalog.voters().any(|voter| voter.node == replica.node)
    };
    let partition = PartitionData {
        leader_id: leader.map_or(-1, broker_id),
        leader_epoch: known.map_or(epoch, |known| known.leader_epoch).get(),
        high_watermark: log.high_watermark.get(),
        current_voters: replicas.iter().filter(votes).map(replica_state).collect(),
        observers: replicas.iter().filter(|replica| !votes(replica)).map(replica_state).collect(),
        ..Default::default()
    };
    let listener = |broker: &Broker| Listener {
        name: Cow::Borrowed("PLAINTEXT"),
        host: Cow::Owned(broker.host.clone().into_owned()),
        port: u16::try_from(broker.port).unwrap_or_default(),
    };
    let node = |broker: &Broker| Node { node_id: broker.id, listeners: vec![listener(broker)] };
    DescribeQuorumResponse {
        topics: vec![TopicData { topic_name: METADATA_TOPIC.into(), partitions: vec![partition] }],
        nodes: brokers.iter().map(node).collect(),
        ..Default::default()
    }
}

#[cfg(test)]
mod tests {
    use ringmain_wire::kafka::describe_quorum::{RequestedPartition, RequestedTopic};

    use super::*;
    use crate::kafka::testing::Client;

    fn request(topic: &str, partition_index: i32) -> DescribeQuorumRequest<'_> {
        let partitions = vec![RequestedPartition { partition_index }];
        DescribeQuorumRequest { topics: vec![RequestedTopic { topic_name: topic, partitions }] }
    }

    #[test]
    fn a_node_alone_is_its_own_quorum_and_there_is_no_other_one() {
        let mut client = Client::new(2);
        let reply = client.query_shard(1, 2, &request(METADATA_TOPIC, 0));
        let response: DescribeQuorumResponse<'_> = reply.read();
        let partition = &response.topics[0].partitions[0];
        assert_eq!((response.error_code, partition.leader_id), (KafkaError::None, 1));
        let ends: Vec<_> =
            partition.current_voters.iter().map(|voter| (voter.replica_id, voter.log_end_offset)).collect();
        assert_eq!(ends, [(1, partition.high_watermark)]);
        assert_eq!(response.nodes[0].node_id, 1);
        for other in [request("orders", 0), request(METADATA_TOPIC, 1)] {
            let reply = client.query_shard(0, 2, &other);
            assert_eq!(reply.read::<DescribeQuorumResponse<'_>>().error_code, KafkaError::InvalidRequest);
        }
    }
}
