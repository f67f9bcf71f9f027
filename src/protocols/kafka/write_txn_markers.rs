//! WriteTxnMarkers: lets an operator end a hanging transaction, unknown to any coordinator, directly in its partitions (`kafka-transactions
//! abort`).

use ringmain_access::permissions::{Operation, Resource};
use ringmain_node::host::ShardHost;
use ringmain_node::host::mail::Mail;
use ringmain_node::host::protocol::Flow;
use ringmain_node::transactions::LeaderRequest;
use ringmain_shard::effect::Effects;
use ringmain_wire::batch::Marker;
use ringmain_wire::ids::{LeaderEpoch, ProducerEpoch, ProducerId};
use ringmain_wire::kafka::ErrorCode as KafkaError;
use ringmain_wire::kafka::write_txn_markers::{
    WritableTxnMarkerPartitionResult, WritableTxnMarkerResult, WritableTxnMarkerTopicResult,
    WriteTxnMarkersRequest, WriteTxnMarkersResponse,
};
use ringmain_wire::native::transactions::TransactionErrorCode as Code;
use ringmain_wire::peer::TransactionReply;

use super::api_versions::TRANSACTIONS_WITH_EPOCHS;
use super::needs::is_permitted;
use super::response_context::SavedRequest;
use super::topics::{NO_TOPIC, PartitionRejection, Topic, Topics};
use super::transactions::code_of;
use super::{Closing, IncomingRequest};

/// The producer id and the partitions of each marker.
pub(super) type Markers = Vec<(i64, Topics)>;

pub(super) fn kafka_write_txn_markers(
    host: &mut ShardHost,
    context: &IncomingRequest<'_>,
    _effects: &mut Effects<Mail>,
) -> Result<Flow, Closing> {
    let request: WriteTxnMarkersRequest<'_> = context.decode()?;
    let is_permitted =
        host.authorizer().evaluator().allows(context.from, Operation::ClusterAction, Resource::CLUSTER)
            || is_permitted(host.authorizer(), context, Resource::CLUSTER);
    let (mut markers, mut leader_requests) = (Markers::new(), Vec::new());
    for wanted in request.markers {
        let marker = Marker {
            producer: ProducerId(wanted.producer_id),
            epoch: ProducerEpoch(wanted.producer_epoch),
            commits: wanted.transaction_result,
            coordinator_epoch: LeaderEpoch(wanted.coordinator_epoch),
            decided_at: None,
            first: None,
        };
        let is_epoch_bumped = i16::from(wanted.transaction_version) >= TRANSACTIONS_WITH_EPOCHS;
        let mut topics = Topics::new(wanted.topics.into_iter().map(|topic| Topic {
            id: host.state.catalog.by_name(topic.name).map_or(NO_TOPIC, |known| known.id),
            ..Topic::unknown(topic.name, topic.partition_indexes)
        }));
        let all: Vec<_> = topics
            .iter()
            .flat_map(|topic| topic.partitions.iter().map(|&index| topic.partition(index)))
            .collect();
        for (position, partition) in all.into_iter().enumerate() {
            if !is_permitted {
                topics.refuse(position, KafkaError::ClusterAuthorizationFailed);
            } else if host.state.catalog.topic_of(partition).is_none() {
                topics.refuse(position, KafkaError::UnknownTopicOrPartition);
            } else {
                leader_requests
                    .push(Ok(LeaderRequest::mark(partition, marker).with_bumped_epoch(is_epoch_bumped)));
            }
        }
        markers.push((wanted.producer_id, topics));
    }
    Ok(host.send_transaction_requests(
        context.from,
        context.keep(SavedRequest::Markers(markers)),
        leader_requests,
        None,
    ))
}

pub(super) fn response<'a>(
    markers: &'a Markers,
    responses: &[TransactionReply],
) -> WriteTxnMarkersResponse<'a> {
    let partition = |_: &Topic, partition_index, response: Result<&TransactionReply, PartitionRejection>| {
        let error_code = match response {
            Ok(TransactionReply::Refused(Code::NotLeader, _)) => KafkaError::NotLeaderOrFollower,
            Ok(TransactionReply::Refused(code, _)) if code.may_pass() => KafkaError::RequestTimedOut,
            Ok(response) => code_of(response, false),
            Err(refused) => refused.code,
        };
        WritableTxnMarkerPartitionResult { partition_index, error_code }
    };
    let topic = |topic: &'a Topic, partitions| WritableTxnMarkerTopicResult {
        name: topic.response_name(),
        partitions,
    };
    let mut responses = responses.iter();
    let marker = |(producer_id, topics): &'a (i64, Topics)| WritableTxnMarkerResult {
        producer_id: *producer_id,
        topics: topics.responses(&mut responses, partition, topic),
    };
    WriteTxnMarkersResponse { markers: markers.iter().map(marker).collect() }
}
