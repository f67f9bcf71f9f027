//! LeaveGroup: removes members from a group, at their own request or that of an admin tool.

use ringmain_coordinators::groups::{GroupError, LeaveGroup, Leaving, Request};
use ringmain_node::host::ShardHost;
use ringmain_node::host::mail::Mail;
use ringmain_node::host::protocol::Flow;
use ringmain_shard::effect::Effects;
use ringmain_wire::kafka::leave_group::{LeaveGroupRequest, LeaveGroupResponse, MemberResponse};

use super::groups::kafka_forward_to_group;
use super::groups::{code, codes};
use super::response_context::SavedRequest;
use super::{Closing, IncomingRequest};

/// From this version on, a request may name several members.
const VERSION_OF_BATCHING: i16 = 3;

pub(super) fn kafka_leave_group(
    host: &mut ShardHost,
    context: &IncomingRequest<'_>,
    effects: &mut Effects<Mail>,
) -> Result<Flow, Closing> {
    let request: LeaveGroupRequest<'_> = context.decode()?;
    let members: Vec<Leaving> = if context.header.version < VERSION_OF_BATCHING {
        vec![Leaving { member: request.member_id.to_owned(), instance: None }]
    } else {
        let members = request.members.iter();
        let leaving = members.map(|member| Leaving {
            member: member.member_id.to_owned(),
            instance: member.group_instance_id.map(str::to_owned),
        });
        leaving.collect()
    };
    let leave = LeaveGroup { group: request.group_id.to_owned(), members: members.clone() };
    kafka_forward_to_group(host, context, SavedRequest::LeaveGroup(members), Request::Leave(leave), effects)
}

pub(super) fn response<'a>(
    version: i16,
    leaving: &'a [Leaving],
    results: &Result<Vec<Result<(), GroupError>>, GroupError>,
) -> LeaveGroupResponse<'a> {
    if version < VERSION_OF_BATCHING {
        let error_code = codes(results).next().unwrap_or_default();
        return LeaveGroupResponse { error_code, ..Default::default() };
    }
    let member = |(leaving, error_code): (&'a Leaving, _)| MemberResponse {
        member_id: leaving.member.as_str().into(),
        group_instance_id: leaving.instance.as_deref().map(Into::into),
        error_code,
    };
    if *results == Err(GroupError::NotPermitted) {
        return LeaveGroupResponse { error_code: code(results), ..Default::default() };
    }
    LeaveGroupResponse {
        error_code: code(results),
        members: leaving.iter().zip(codes(results)).map(member).collect(),
        ..Default::default()
    }
}
