//! DeleteGroups: deletes groups without members, along with their offsets.

use ringmain_coordinators::groups::GroupError;
use ringmain_node::host::ShardHost;
use ringmain_node::host::mail::Mail;
use ringmain_node::host::protocol::Flow;
use ringmain_shard::effect::Effects;
use ringmain_wire::kafka::delete_groups::{DeletableGroupResult, DeleteGroupsRequest};

use super::groups::code;
use super::multi_group::GroupOperation;
use super::multi_group::kafka_query_groups;
use super::{Closing, IncomingRequest};

pub(super) fn kafka_delete_groups(
    host: &mut ShardHost,
    incoming: &IncomingRequest<'_>,
    effects: &mut Effects<Mail>,
) -> Result<Flow, Closing> {
    let request: DeleteGroupsRequest<'_> = incoming.decode()?;
    let groups = request.groups_names.iter().map(|&name| name.to_owned());
    kafka_query_groups(host, incoming, GroupOperation::Delete, false, groups, effects)
}

/// Builds the result for a group.
pub(super) fn deleted<'a>(name: &'a str, result: &Result<(), GroupError>) -> DeletableGroupResult<'a> {
    let error_message = result.as_ref().err().map(|error| error.to_string().into());
    DeletableGroupResult { group_id: name.into(), error_code: code(result), error_message }
}
