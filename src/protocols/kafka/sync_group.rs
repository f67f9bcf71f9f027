//! SyncGroup: distributes the assignments to the members of a group.

use bytes::Bytes;
use ringmain_coordinators::groups::{Caller, GroupError, Request, SyncGroup, Synced};
use ringmain_node::host::ShardHost;
use ringmain_node::host::mail::Mail;
use ringmain_node::host::protocol::Flow;
use ringmain_shard::effect::Effects;
use ringmain_wire::kafka::sync_group::{SyncGroupRequest, SyncGroupResponse};

use super::groups::code_of;
use super::groups::kafka_forward_to_group;
use super::response_context::SavedRequest;
use super::{Closing, IncomingRequest};

pub(super) fn kafka_sync_group(
    host: &mut ShardHost,
    context: &IncomingRequest<'_>,
    effects: &mut Effects<Mail>,
) -> Result<Flow, Closing> {
    let request: SyncGroupRequest<'_> = context.decode()?;
    let assignments = request.assignments.iter();
    let sync = SyncGroup {
        from: Caller {
            group: request.group_id.to_owned(),
            member: request.member_id.to_owned(),
            instance: request.group_instance_id.map(str::to_owned),
            generation: request.generation_id,
        },
        protocol_type: request.protocol_type.map(str::to_owned),
        protocol: request.protocol_name.map(str::to_owned),
        assignments: assignments
            .map(|given| (given.member_id.to_owned(), Bytes::copy_from_slice(given.assignment)))
            .collect(),
    };
    kafka_forward_to_group(host, context, SavedRequest::Member, Request::Sync(sync), effects)
}

pub(super) fn response<'a>(synced: Result<&'a Synced, &'a GroupError>) -> SyncGroupResponse<'a> {
    match synced {
        Ok(synced) => SyncGroupResponse {
            protocol_type: synced.protocol_type.as_deref().map(Into::into),
            protocol_name: synced.protocol.as_deref().map(Into::into),
            assignment: &synced.assignment,
            ..Default::default()
        },
        Err(error) => SyncGroupResponse { error_code: code_of(error), ..Default::default() },
    }
}
