//! OffsetCommit: stores the offsets that a group has consumed up to.

use core::time::Duration;

use ringmain_coordinators::groups::{Caller, CommitOffset, CommitOffsets, GroupError, Request};
use ringmain_node::host::ShardHost;
use ringmain_node::host::mail::Mail;
use ringmain_node::host::protocol::Flow;
use ringmain_shard::effect::Effects;
use ringmain_wire::ids::{LeaderEpoch, Offset, PartitionIndex};
use ringmain_wire::kafka::offset_commit::{
    OffsetCommitRequest, OffsetCommitResponse, OffsetCommitResponsePartition, OffsetCommitResponseTopic,
};

use super::groups::kafka_forward_unless_refused;
use super::groups::refuse_group;
use super::groups::{Named, NamedTopic, Results, committed_topic};
use super::respond;
use super::response_context::SavedRequest;
use super::{Closing, IncomingRequest};

pub(super) fn kafka_offset_commit(
    host: &mut ShardHost,
    context: &IncomingRequest<'_>,
    effects: &mut Effects<Mail>,
) -> Result<Flow, Closing> {
    let request: OffsetCommitRequest<'_> = context.decode()?;
    let refusal = refuse_group(host.authorizer(), context, request.group_id);
    let mut named = Named::default();
    let mut offsets = Vec::new();
    for topic in &request.topics {
        let partitions = topic.partitions.iter();
        let id = (context.header.version >= VERSION_OF_TOPIC_IDS).then_some(topic.topic_id);
        // The group's error takes precedence.
        let name = if refusal.is_some() {
            Ok(topic.name)
        } else {
            committed_topic(host.authorizer(), context, topic.name, id)
        };
        named.push(
            topic.name,
            topic.topic_id,
            partitions.clone().map(|part| (part.partition_index, name.err())),
        );
        let Ok(name) = name else { continue };
        offsets.extend(partitions.map(|part| CommitOffset {
            topic: name.to_owned(),
            partition: PartitionIndex(part.partition_index.cast_unsigned()),
            offset: Offset(part.committed_offset),
            leader_epoch: LeaderEpoch(part.committed_leader_epoch),
            metadata: part.committed_metadata.unwrap_or_default().to_owned(),
        }));
    }
    if named.is_refused() {
        return Ok(respond(
            &mut host.clients,
            context,
            &named.committed(context.header.version, &Ok(Vec::new())),
        ));
    }
    let commit = CommitOffsets {
        from: Caller {
            group: request.group_id.to_owned(),
            member: request.member_id.to_owned(),
            instance: request.group_instance_id.map(str::to_owned),
            generation: request.generation_id_or_member_epoch,
        },
        // A negative value selects the broker's retention time.
        retention: u64::try_from(request.retention_time_ms).ok().map(Duration::from_millis),
        offsets,
    };
    kafka_forward_unless_refused(
        host,
        refusal,
        context,
        SavedRequest::OffsetCommit(named),
        Request::Commit(commit),
        effects,
    )
}

/// From this version on, clients handle an unknown group. Older clients rejoin only after a stale generation error.
const VERSION_OF_GROUP_NOT_FOUND: i16 = 9;
/// From this version on, topics are identified by id (KIP-848).
const VERSION_OF_TOPIC_IDS: i16 = 10;

impl Named {
    pub(super) fn committed(&self, version: i16, results: &Results) -> OffsetCommitResponse<'_> {
        let is_over = version < VERSION_OF_GROUP_NOT_FOUND && *results == Err(GroupError::UnknownGroup);
        let results = if is_over { &Err(GroupError::StaleGeneration) } else { results };
        let mut codes = self.codes(results);
        let topic = |(name, topic_id, partitions): &'_ NamedTopic| OffsetCommitResponseTopic {
            name: name.clone().into(),
            topic_id: *topic_id,
            partitions: partitions
                .iter()
                .zip(&mut codes)
                .map(|(&partition_index, error_code)| OffsetCommitResponsePartition {
                    partition_index,
                    error_code,
                })
                .collect(),
        };
        OffsetCommitResponse { topics: self.topics.iter().map(topic).collect(), ..Default::default() }
    }
}
