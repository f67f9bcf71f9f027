//! ConsumerGroupDescribe: describes groups of the consumer protocol with their members (KIP-848). Tools try this first for any group, and
//! fall back to DescribeGroups for groups of other types.

use ringmain_coordinators::groups::{
    ConsumerGroupDescription, ConsumerMemberDescription, GroupError, GroupType, TopicShare,
};
use ringmain_node::host::ShardHost;
use ringmain_node::host::mail::Mail;
use ringmain_node::host::protocol::Flow;
use ringmain_shard::effect::Effects;
use ringmain_wire::collections::SortedSet;
use ringmain_wire::kafka::consumer_group_describe::{
    Assignment, ConsumerGroupDescribeRequest, DescribedGroup, Member, TopicPartitions,
};

use super::client_authorizer::ClientAuthorizer;
use super::groups::code_of;
use super::multi_group::GroupOperation;
use super::multi_group::kafka_query_groups;
use super::{Closing, IncomingRequest};

pub(super) fn kafka_consumer_group_describe(
    host: &mut ShardHost,
    incoming: &IncomingRequest<'_>,
    effects: &mut Effects<Mail>,
) -> Result<Flow, Closing> {
    let request: ConsumerGroupDescribeRequest<'_> = incoming.decode()?;
    let groups = request.group_ids.iter().map(|&group| group.to_owned());
    let operations = request.include_authorized_operations;
    kafka_query_groups(host, incoming, GroupOperation::DescribeConsumers, operations, groups, effects)
}

/// Returns a group's description unless its members read a topic that is hidden from the client.
pub(super) fn seen<'a>(
    description: &'a ConsumerGroupDescription,
    authorizer: ClientAuthorizer<'_>,
) -> Result<&'a ConsumerGroupDescription, GroupError> {
    let assignments =
        description.members.iter().flat_map(|member| member.assigned.iter().chain(&member.target));
    let topics: SortedSet<&str> = assignments.map(|assigned_topic| &*assigned_topic.topic).collect();
    let is_seen = topics.into_iter().all(|topic| authorizer.is_topic_visible(topic));
    if is_seen { Ok(description) } else { Err(GroupError::HiddenTopic) }
}

/// Builds the response entry for a group.
pub(super) fn described<'a>(
    name: &'a str,
    described: Result<&'a ConsumerGroupDescription, GroupError>,
    operations: impl FnOnce() -> i32,
) -> DescribedGroup<'a> {
    let authorized_operations = if described.is_ok() { operations() } else { i32::MIN };
    let described = match described {
        Ok(description) => DescribedGroup {
            group_state: description.state.name().into(),
            group_epoch: description.epoch,
            assignment_epoch: description.target_epoch,
            assignor_name: description.assignor.into(),
            members: description.members.iter().map(member).collect(),
            ..Default::default()
        },
        Err(error) => DescribedGroup {
            error_code: code_of(&error),
            // Uses Kafka's wording, which its tools print.
            error_message: match error {
                GroupError::UnknownGroup => Some(format!("Group {name} not found.").into()),
                GroupError::NotPermitted => None,
                error => Some(error.to_string().into()),
            },
            ..Default::default()
        },
    };
    DescribedGroup { group_id: name.into(), authorized_operations, ..described }
}

fn member(member: &ConsumerMemberDescription) -> Member<'_> {
    Member {
        member_id: (&*member.id).into(),
        instance_id: member.instance.as_deref().map(Into::into),
        rack_id: member.rack.as_deref().map(Into::into),
        member_epoch: member.epoch,
        client_id: member.client_id.as_str().into(),
        client_host: member.client_host.as_str().into(),
        subscribed_topic_names: member.topics.iter().map(|topic| topic.as_str().into()).collect(),
        subscribed_topic_regex: member.pattern.as_deref().map(Into::into),
        assignment: assignment(&member.assigned),
        target_assignment: assignment(&member.target),
        member_type: match member.kind {
            GroupType::Classic => 0,
            GroupType::Consumer => 1,
        },
    }
}

fn assignment(assignments: &[TopicShare]) -> Assignment<'_> {
    let topic = |assigned_topic: &'_ TopicShare| TopicPartitions {
        topic_id: assigned_topic.id,
        topic_name: assigned_topic.topic.clone().into(),
        partitions: assigned_topic.partitions.iter().map(|partition| partition.get().cast_signed()).collect(),
    };
    Assignment { topic_partitions: assignments.iter().map(topic).collect() }
}
