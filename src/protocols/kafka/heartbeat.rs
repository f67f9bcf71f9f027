//! Heartbeat: keeps a member's session alive and tells it whether to rejoin.

use ringmain_coordinators::groups::{Caller, GroupError, Request};
use ringmain_node::host::ShardHost;
use ringmain_node::host::mail::Mail;
use ringmain_node::host::protocol::Flow;
use ringmain_shard::effect::Effects;
use ringmain_wire::kafka::heartbeat::{HeartbeatRequest, HeartbeatResponse};

use super::groups::code;
use super::groups::kafka_forward_to_group;
use super::response_context::SavedRequest;
use super::{Closing, IncomingRequest};

pub(super) fn kafka_heartbeat(
    host: &mut ShardHost,
    context: &IncomingRequest<'_>,
    effects: &mut Effects<Mail>,
) -> Result<Flow, Closing> {
    let request: HeartbeatRequest<'_> = context.decode()?;
    let caller = Caller {
        group: request.group_id.to_owned(),
        member: request.member_id.to_owned(),
        instance: request.group_instance_id.map(str::to_owned),
        generation: request.generation_id,
    };
    kafka_forward_to_group(host, context, SavedRequest::Member, Request::Heartbeat(caller), effects)
}

pub(super) fn response(result: &Result<(), GroupError>) -> HeartbeatResponse {
    HeartbeatResponse { error_code: code(result), ..Default::default() }
}
