//! ListGroups: all groups of this node.

use ringmain_coordinators::groups::{GroupError, GroupSummary, ListGroups, Request};
use ringmain_shard::effect::Effects;
use ringmain_wire::kafka::list_groups::{ListGroupsRequest, ListGroupsResponse, ListedGroup};
use ringmain_wire::kafka::{Elements, Written};

use super::form::{Form, Kept};
use super::groups::code;
use super::groups::kafka_ask_group;
use super::{Asked, Closing};
use crate::host::ShardHost;
use crate::host::connection::Segment;
use crate::host::dispatch::Flow;
use crate::host::mail::Mail;

/// Which groups a client wants to know of, and what it is told of them so far.
#[derive(Debug)]
pub(super) struct Filter {
    /// In any case of letters; empty for all.
    states: Vec<String>,
    types: Vec<String>,
    told: Written,
}

pub(super) fn kafka_list_groups(
    host: &mut ShardHost,
    asked: &Asked<'_>,
    effects: &mut Effects<Mail>,
) -> Result<Flow, Closing> {
    let request: ListGroupsRequest<'_> = asked.decode()?;
    let own = |names: &[&str]| names.iter().map(|&name| name.to_owned()).collect();
    let filter = Filter {
        states: own(&request.states_filter),
        types: own(&request.types_filter),
        told: Written::new(asked.header.api, asked.header.version),
    };
    let all = Request::List(ListGroups::default());
    kafka_ask_group(host, asked, Kept::ListGroups(filter), all, effects)
}

impl Form {
    /// The next group by name is known.
    pub(crate) fn list(&mut self, group: &GroupSummary) {
        let Kept::ListGroups(Filter { states, types, told }) = &mut self.kept else {
            unreachable!("groups are listed for a list")
        };
        let has = |wanted: &[String], name: &str| {
            wanted.is_empty() || wanted.iter().any(|wanted| wanted.eq_ignore_ascii_case(name))
        };
        if has(types, group.kind.name()) && has(states, group.state.name()) {
            told.push(&ListedGroup {
                group_id: (&*group.group).into(),
                protocol_type: group.protocol_type.as_deref().unwrap_or_default().into(),
                group_state: group.state.name().into(),
                group_type: group.kind.name().into(),
            });
        }
    }

    /// All groups are known, or why they are not.
    pub(crate) fn listing(mut self, result: Result<(), GroupError>) -> Vec<Segment> {
        let groups = match self.take_kept() {
            Kept::ListGroups(Filter { told, .. }) if result.is_ok() => Elements::Written(told),
            _ => Elements::default(),
        };
        self.encode_long(&ListGroupsResponse { error_code: code(&result), groups, ..Default::default() })
    }
}
