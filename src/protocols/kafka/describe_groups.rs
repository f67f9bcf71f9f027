//! DescribeGroups: describes groups with their members.

use ringmain_coordinators::groups::{GroupDescription, GroupError, GroupState, MemberDescription};
use ringmain_node::host::ShardHost;
use ringmain_node::host::mail::Mail;
use ringmain_node::host::protocol::Flow;
use ringmain_shard::effect::Effects;
use ringmain_wire::kafka::ErrorCode as KafkaError;
use ringmain_wire::kafka::describe_groups::{DescribeGroupsRequest, DescribedGroup, DescribedGroupMember};

use super::groups::code_of;
use super::multi_group::GroupOperation;
use super::multi_group::kafka_query_groups;
use super::{Closing, IncomingRequest};

/// From this version on, an unknown group is an error; before, it is a group without members.
const VERSION_OF_GROUP_NOT_FOUND: i16 = 6;

pub(super) fn kafka_describe_groups(
    host: &mut ShardHost,
    incoming: &IncomingRequest<'_>,
    effects: &mut Effects<Mail>,
) -> Result<Flow, Closing> {
    let request: DescribeGroupsRequest<'_> = incoming.decode()?;
    let groups = request.groups.iter().map(|&group| group.to_owned());
    kafka_query_groups(
        host,
        incoming,
        GroupOperation::Describe,
        request.include_authorized_operations,
        groups,
        effects,
    )
}

/// Builds the response entry for a group, with the client's authorized operations if there is no error.
pub(super) fn described<'a>(
    version: i16,
    name: &'a str,
    described: Result<&'a GroupDescription, &GroupError>,
    operations: impl FnOnce() -> i32,
) -> DescribedGroup<'a> {
    let described = match described {
        Ok(description) => DescribedGroup {
            group_state: state(description.state).name().into(),
            protocol_type: description.protocol_type.as_deref().unwrap_or_default().into(),
            protocol_data: description.protocol.as_deref().unwrap_or_default().into(),
            members: description.members.iter().map(member).collect(),
            ..Default::default()
        },
        Err(error) => refused(version, name, error),
    };
    let is_reported = described.error_code == KafkaError::None;
    let authorized_operations = if is_reported { operations() } else { i32::MIN };
    DescribedGroup { group_id: name.into(), authorized_operations, ..described }
}

/// Maps a group state to the classic protocol, the only one that clients of this API know.
fn state(state: GroupState) -> GroupState {
    match state {
        GroupState::Assigning => GroupState::PreparingRebalance,
        GroupState::Reconciling => GroupState::CompletingRebalance,
        state => state,
    }
}

fn refused(version: i16, name: &str, error: &GroupError) -> DescribedGroup<'static> {
    let is_gone = *error == GroupError::UnknownGroup;
    DescribedGroup {
        error_code: if is_gone && version < VERSION_OF_GROUP_NOT_FOUND {
            KafkaError::None
        } else {
            code_of(error)
        },
        // Uses Kafka's wording, which its tools print.
        error_message: match error {
            GroupError::UnknownGroup => Some(format!("Group {name} not found.").into()),
            GroupError::NotPermitted => None,
            error => Some(error.to_string().into()),
        },
        group_state: if is_gone { "Dead" } else { "" }.into(),
        ..Default::default()
    }
}

fn member(member: &MemberDescription) -> DescribedGroupMember<'_> {
    DescribedGroupMember {
        member_id: (&*member.id).into(),
        group_instance_id: member.instance.as_deref().map(Into::into),
        client_id: member.client_id.as_str().into(),
        client_host: member.client_host.as_str().into(),
        member_metadata: &member.metadata,
        member_assignment: &member.assignment,
    }
}
