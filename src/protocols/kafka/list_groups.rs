//! ListGroups: lists all groups of this node.

use ringmain_coordinators::groups::{GroupError, GroupSummary, GroupType, ListGroups, Request};
use ringmain_node::host::ShardHost;
use ringmain_node::host::connection::Segment;
use ringmain_node::host::mail::Mail;
use ringmain_node::host::protocol::Flow;
use ringmain_shard::effect::Effects;
use ringmain_wire::kafka::list_groups::{ListGroupsRequest, ListGroupsResponse, ListedGroup};
use ringmain_wire::kafka::{Elements, Written};
use ringmain_wire::native::queues::SHARE_PROTOCOL_TYPE;

use super::groups::code;
use super::groups::kafka_forward_to_group;
use super::response_context::{ResponseContext, SavedRequest};
use super::{Closing, IncomingRequest};

/// The request's filters and the groups encoded so far.
#[derive(Debug)]
pub(super) struct Filter {
    /// Matched case-insensitively. Empty matches all.
    states: Vec<String>,
    types: Vec<String>,
    encoded: Written,
}

pub(super) fn kafka_list_groups(
    host: &mut ShardHost,
    context: &IncomingRequest<'_>,
    effects: &mut Effects<Mail>,
) -> Result<Flow, Closing> {
    let request: ListGroupsRequest<'_> = context.decode()?;
    let own = |names: &[&str]| names.iter().map(|&name| name.to_owned()).collect();
    let filter = Filter {
        states: own(&request.states_filter),
        types: own(&request.types_filter),
        encoded: Written::new(context.header.api, context.header.version),
    };
    let all = Request::List(ListGroups::default());
    kafka_forward_to_group(host, context, SavedRequest::ListGroups(filter), all, effects)
}

impl ResponseContext {
    /// Adds the next group, in name order, to the response if it passes the filters.
    pub(crate) fn list(&mut self, group: &GroupSummary) {
        let SavedRequest::ListGroups(Filter { states, types, encoded }) = &mut self.saved else {
            unreachable!("groups are listed for a list")
        };
        let has = |wanted: &[String], name: &str| {
            wanted.is_empty() || wanted.iter().any(|wanted| wanted.eq_ignore_ascii_case(name))
        };
        let kind = match (group.kind, group.protocol_type.as_deref()) {
            (GroupType::Consumer, Some(SHARE_PROTOCOL_TYPE)) => "share",
            (kind, _) => kind.name(),
        };
        if has(types, kind) && has(states, group.state.name()) {
            encoded.push(&ListedGroup {
                group_id: (&*group.group).into(),
                protocol_type: group.protocol_type.as_deref().unwrap_or_default().into(),
                group_state: group.state.name().into(),
                group_type: kind.into(),
            });
        }
    }

    /// Encodes the response once all groups have been listed or the listing has failed.
    pub(crate) fn listing(mut self, result: Result<(), GroupError>) -> Vec<Segment> {
        let groups = match self.take_saved_request() {
            SavedRequest::ListGroups(Filter { encoded, .. })
                if matches!(result, Ok(()) | Err(GroupError::Damaged)) =>
            {
                Elements::Written(encoded)
            }
            _ => Elements::default(),
        };
        self.encode_long(&ListGroupsResponse { error_code: code(&result), groups, ..Default::default() })
    }
}
