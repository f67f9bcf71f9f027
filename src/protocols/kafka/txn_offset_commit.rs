//! TxnOffsetCommit: stores group offsets that take effect if a transaction commits. The transaction coordinator is consulted first.

use ringmain_coordinators::groups::{Caller, CommitOffset, CommitOffsets, GroupError};
use ringmain_node::host::ShardHost;
use ringmain_node::host::mail::Mail;
use ringmain_node::host::protocol::Flow;
use ringmain_node::transactions::{ForwardScope, OffsetsToCommit};
use ringmain_shard::effect::Effects;
use ringmain_wire::ids::{LeaderEpoch, Offset, PartitionIndex};
use ringmain_wire::kafka::ErrorCode as KafkaError;
use ringmain_wire::kafka::txn_offset_commit::{
    TxnOffsetCommitRequest, TxnOffsetCommitResponse, TxnOffsetCommitResponsePartition,
    TxnOffsetCommitResponseTopic,
};
use ringmain_wire::native::transactions::TransactionErrorCode as Code;
use ringmain_wire::peer::TransactionReply;

use super::groups::refuse_group;
use super::groups::{Named, NamedTopic, Results, committed_topic};
use super::respond;
use super::response_context::SavedRequest;
use super::transactions::is_transactional_id_authorized;
use super::transactions::{ID_DENIED, code_of, incarnation};
use super::{Closing, IncomingRequest};

/// From this version on, a client can be told to abort its transaction and continue.
const ABORTABLE_VERSION_MIN: i16 = 4;
/// From this version on, the request implicitly adds its group to the transaction (KIP-890).
const VERSION_OF_ENROLLING: i16 = 5;
/// From this version on, topics are identified by id, and clients handle an unknown group and a stale member epoch (KIP-1319).
const VERSION_OF_TOPIC_IDS: i16 = 6;

pub(super) fn kafka_txn_offset_commit(
    host: &mut ShardHost,
    context: &IncomingRequest<'_>,
    _effects: &mut Effects<Mail>,
) -> Result<Flow, Closing> {
    let request: TxnOffsetCommitRequest<'_> = context.decode()?;
    let denied = if is_transactional_id_authorized(host.authorizer(), context, request.transactional_id) {
        refuse_group(host.authorizer(), context, request.group_id)
            .map(|_| KafkaError::GroupAuthorizationFailed)
    } else {
        Some(ID_DENIED)
    };
    let version = context.header.version;
    let (mut named, mut offsets) = (Named::default(), Vec::new());
    for topic in &request.topics {
        let id = (version >= VERSION_OF_TOPIC_IDS).then_some(topic.topic_id);
        let name = denied.map_or_else(|| committed_topic(host.authorizer(), context, topic.name, id), Err);
        named.push(
            topic.name,
            topic.topic_id,
            topic.partitions.iter().map(|part| (part.partition_index, name.err())),
        );
        let Ok(name) = name else { continue };
        offsets.extend(topic.partitions.iter().map(|part| CommitOffset {
            topic: name.to_owned(),
            partition: PartitionIndex(part.partition_index.cast_unsigned()),
            offset: Offset(part.committed_offset),
            leader_epoch: LeaderEpoch(part.committed_leader_epoch),
            metadata: part.committed_metadata.unwrap_or_default().to_owned(),
        }));
    }
    if offsets.is_empty() {
        return Ok(respond(
            &mut host.clients,
            context,
            &named.encode_txn_committed(version, &Ok(Vec::new())),
        ));
    }
    let from = Caller {
        group: request.group_id.to_owned(),
        member: request.member_id.to_owned(),
        instance: request.group_instance_id.map(str::to_owned),
        generation: request.generation_id,
    };
    let holder = incarnation(request.producer_id, request.producer_epoch);
    let only_checks = version < VERSION_OF_ENROLLING;
    let routed = host.address_add_group(
        ForwardScope::Cluster,
        (request.transactional_id, holder),
        request.group_id,
        only_checks,
    );
    let then =
        OffsetsToCommit { holder, commit: CommitOffsets { from, retention: None, offsets }, original: None };
    Ok(host.send_transaction_requests(
        context.from,
        context.keep(SavedRequest::TxnOffsetCommit(named)),
        vec![routed],
        Some(then),
    ))
}

impl Named {
    /// Builds the response from the group coordinator's results.
    pub(super) fn encode_txn_committed(
        &self,
        version: i16,
        results: &Results,
    ) -> TxnOffsetCommitResponse<'_> {
        // Older producers recognize only one error code for an outdated consumer.
        let is_over = version < VERSION_OF_TOPIC_IDS
            && matches!(results, Err(GroupError::UnknownGroup | GroupError::StaleMemberEpoch));
        self.txn_commit_response(self.codes(if is_over {
            &Err(GroupError::StaleGeneration)
        } else {
            results
        }))
    }

    /// Builds the response for a request that the transaction coordinator has not approved.
    pub(super) fn encode_txn_rejected(
        &self,
        version: i16,
        response: &TransactionReply,
    ) -> TxnOffsetCommitResponse<'_> {
        let code = match response {
            TransactionReply::Refused(Code::NotEnrolled, _) if version < ABORTABLE_VERSION_MIN => {
                KafkaError::InvalidTxnState
            }
            TransactionReply::Refused(code, _) if !code.may_pass() => code_of(response, false),
            // The client has reached the right node and only needs to retry.
            _ => KafkaError::CoordinatorLoadInProgress,
        };
        self.txn_commit_response(self.codes_or(code))
    }

    fn txn_commit_response(
        &self,
        mut codes: impl Iterator<Item = KafkaError>,
    ) -> TxnOffsetCommitResponse<'_> {
        let partition =
            |(partition_index, error_code)| TxnOffsetCommitResponsePartition { partition_index, error_code };
        let topic = |(name, topic_id, partitions): &'_ NamedTopic| TxnOffsetCommitResponseTopic {
            name: name.clone().into(),
            topic_id: *topic_id,
            partitions: partitions.iter().copied().zip(&mut codes).map(partition).collect(),
        };
        TxnOffsetCommitResponse { topics: self.topics.iter().map(topic).collect(), ..Default::default() }
    }
}
