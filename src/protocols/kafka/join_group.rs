//! JoinGroup: adds a member to a group. The response is sent when the next generation begins.

use core::time::Duration;

use bytes::Bytes;
use ringmain_coordinators::groups::{GroupError, JoinGroup, Joined, JoinedMember, Protocol, Request};
use ringmain_node::host::ShardHost;
use ringmain_node::host::mail::Mail;
use ringmain_node::host::protocol::Flow;
use ringmain_shard::effect::Effects;
use ringmain_wire::collections::SortedSet;
use ringmain_wire::kafka::join_group::{JoinGroupRequest, JoinGroupResponse, JoinGroupResponseMember};

use super::groups::code_of;
use super::groups::kafka_forward_to_group;
use super::response_context::SavedRequest;
use super::settings::client_host;
use super::{Closing, IncomingRequest};

/// From this version on, clients rejoin with a member id assigned by the broker (KIP-394).
const VERSION_OF_MEMBER_IDS: i16 = 4;
/// From this version on, the protocol name may be null.
const VERSION_OF_NULL_PROTOCOL: i16 = 7;
/// From this version on, a leader may be told to skip the assignment (KIP-814).
const VERSION_OF_SKIP_ASSIGNMENT: i16 = 9;

pub(super) fn kafka_join_group(
    host: &mut ShardHost,
    context: &IncomingRequest<'_>,
    effects: &mut Effects<Mail>,
) -> Result<Flow, Closing> {
    let request: JoinGroupRequest<'_> = context.decode()?;
    let rebalance_timeout_ms = match request.rebalance_timeout_ms {
        // Version 0 has only a session timeout.
        -1 => request.session_timeout_ms,
        given => given,
    };
    // Members are counted per protocol, so remove duplicate protocols.
    let mut named = SortedSet::new();
    let protocols = request.protocols.iter().filter(|protocol| named.insert(protocol.name));
    let protocols = protocols.map(|protocol| Protocol {
        name: protocol.name.to_owned(),
        metadata: Bytes::copy_from_slice(protocol.metadata),
    });
    let version = context.header.version;
    let join = JoinGroup {
        group: request.group_id.to_owned(),
        member: request.member_id.to_owned(),
        instance: request.group_instance_id.map(str::to_owned),
        client_id: context.header.client_id.to_string(),
        client_host: client_host(context.from),
        protocol_type: request.protocol_type.to_owned(),
        protocols: protocols.collect(),
        session_timeout: milliseconds(request.session_timeout_ms),
        rebalance_timeout: milliseconds(rebalance_timeout_ms),
        takes_member_id: version >= VERSION_OF_MEMBER_IDS,
        can_skip_assignment: version >= VERSION_OF_SKIP_ASSIGNMENT,
        reason: request.reason.map(str::to_owned),
    };
    kafka_forward_to_group(host, context, SavedRequest::Member, Request::Join(join), effects)
}

/// Converts a timeout. A negative one becomes zero, which the coordinator rejects.
fn milliseconds(millis: i32) -> Duration {
    Duration::from_millis(u64::try_from(millis).unwrap_or(0))
}

pub(super) fn response<'a>(
    version: i16,
    joined: Result<&'a Joined, &'a GroupError>,
) -> JoinGroupResponse<'a> {
    let no_protocol = (version < VERSION_OF_NULL_PROTOCOL).then_some("");
    match joined {
        Ok(joined) => JoinGroupResponse {
            generation_id: joined.generation,
            protocol_type: joined.protocol_type.as_deref().map(Into::into),
            protocol_name: joined.protocol.as_deref().or(no_protocol).map(Into::into),
            leader: (&*joined.leader).into(),
            skip_assignment: joined.skip_assignment,
            member_id: (&*joined.member).into(),
            members: joined.members.iter().map(member).collect(),
            ..Default::default()
        },
        Err(error) => JoinGroupResponse {
            error_code: code_of(error),
            generation_id: -1,
            protocol_name: no_protocol.map(Into::into),
            member_id: match error {
                GroupError::MemberIdRequired(member) => (&**member).into(),
                _ => "".into(),
            },
            ..Default::default()
        },
    }
}

fn member(member: &JoinedMember) -> JoinGroupResponseMember<'_> {
    JoinGroupResponseMember {
        member_id: (&*member.id).into(),
        group_instance_id: member.instance.as_deref().map(Into::into),
        metadata: &member.metadata,
    }
}
