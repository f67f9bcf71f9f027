//! Handles requests about several groups: sends one coordinator request per group and encodes one response element per result. There may be
//! thousands of groups, so the work is spread over many event loop iterations.

use core::iter::Enumerate;
use std::collections::VecDeque;
use std::vec::IntoIter;

use ringmain_access::permissions::Resource;
use ringmain_coordinators::groups::{FetchOffsets, GroupError, GroupReply, Request};
use ringmain_node::host::ShardHost;
use ringmain_node::host::connection::Segment;
use ringmain_node::host::mail::Mail;
use ringmain_node::host::permissions::AclEvaluator;
use ringmain_node::host::protocol::Flow;
use ringmain_node::host::requester::Requester;
use ringmain_node::host::views::Authorizer;
use ringmain_shard::effect::Effects;
use ringmain_wire::collections::{SortedMap, SortedSet};
use ringmain_wire::kafka::consumer_group_describe::ConsumerGroupDescribeResponse;
use ringmain_wire::kafka::delete_groups::DeleteGroupsResponse;
use ringmain_wire::kafka::describe_groups::DescribeGroupsResponse;
use ringmain_wire::kafka::offset_fetch::OffsetFetchResponse;
use ringmain_wire::kafka::{Api, Elements, Written};

use super::client_authorizer::ClientAuthorizer;
use super::needs::RequiredAcls;
use super::needs::has_required_acls;
use super::offset_fetch::RequestedIds;
use super::response_context::{ResponseContext, SavedRequest};
use super::{
    Closing, IncomingRequest, consumer_group_describe, delete_groups, describe_groups, offset_fetch,
};

/// The operation requested for each group.
#[derive(Debug)]
pub(super) enum GroupOperation {
    Describe,
    DescribeConsumers,
    Delete,
    /// Fetches all offsets of a group, unless the map, keyed by the group's position in the request, has a more specific request.
    FetchOffsets(SortedMap<usize, (FetchOffsets, RequestedIds)>),
}

/// A request about several groups.
#[derive(Debug)]
pub(super) struct SeveralGroups {
    action: GroupOperation,
    /// The client, the API and the ACLs that the API requires.
    from: Requester,
    api: Api,
    needs: RequiredAcls,
    /// Whether the client requested its authorized operations on each group.
    includes_operations: bool,
    /// The groups not yet queried, with their positions in the request.
    groups: Enumerate<IntoIter<String>>,
    /// The groups queried so far. Duplicates are skipped, because a response entry can be far larger than a request entry.
    queried: SortedSet<String>,
    /// The groups that have been queried but not yet added to the response.
    under_way: VecDeque<InFlightGroup>,
    reported: Written,
}

#[derive(Debug)]
struct InFlightGroup {
    group: String,
    /// The request lists its topics for this group explicitly.
    names_topics: bool,
    ids: RequestedIds,
}

/// Queries the coordinator of each of these groups.
pub(super) fn kafka_query_groups(
    host: &mut ShardHost,
    queried: &IncomingRequest<'_>,
    action: GroupOperation,
    includes_operations: bool,
    groups: impl Iterator<Item = String>,
    effects: &mut Effects<Mail>,
) -> Result<Flow, Closing> {
    let groups = SeveralGroups {
        action,
        from: queried.from.clone(),
        api: queried.header.api,
        needs: queried.needs,
        includes_operations,
        groups: groups.collect::<Vec<_>>().into_iter().enumerate(),
        queried: SortedSet::new(),
        under_way: VecDeque::new(),
        reported: Written::new(queried.header.api, queried.header.version),
    };
    let context = queried.keep(SavedRequest::SeveralGroups(Box::new(groups)));
    Ok(host.begin_multi_group_request(queried.now, queried.from, context, effects))
}

impl SeveralGroups {
    fn next_request(&mut self) -> Option<Request> {
        loop {
            let (position, group) = self.groups.next()?;
            let mut ids = RequestedIds::default();
            let request = match &mut self.action {
                GroupOperation::Describe => Request::Describe(group.clone()),
                GroupOperation::DescribeConsumers => Request::DescribeConsumers(group.clone()),
                GroupOperation::Delete => Request::Delete(group.clone()),
                GroupOperation::FetchOffsets(fetches) => {
                    let all = || {
                        (
                            FetchOffsets { group: group.clone(), ..FetchOffsets::default() },
                            RequestedIds::default(),
                        )
                    };
                    let fetch;
                    (fetch, ids) = fetches.remove(&position).unwrap_or_else(all);
                    Request::FetchOffsets(fetch)
                }
            };
            if self.queried.insert(group.clone()) {
                let names_topics =
                    matches!(request, Request::FetchOffsets(FetchOffsets { topics: Some(_), .. }));
                self.under_way.push_back(InFlightGroup { group, names_topics, ids });
                return Some(request);
            }
        }
    }

    fn report(&mut self, version: i16, response: &GroupReply, evaluator: AclEvaluator<'_>) {
        let queried = self.under_way.pop_front().expect("only what was asked is answered");
        let InFlightGroup { group, names_topics, ids } = queried;
        let authorizer = ClientAuthorizer::new(evaluator, &self.from);
        let operations = || {
            if self.includes_operations { authorizer.operations(Resource::group(&group)) } else { i32::MIN }
        };
        match response {
            GroupReply::Describe(described) => {
                self.reported.push(&describe_groups::described(
                    version,
                    &group,
                    described.as_ref(),
                    operations,
                ));
            }
            GroupReply::DescribeConsumers(described) => {
                let described = described.as_ref().map_err(Clone::clone);
                let described =
                    described.and_then(|described| consumer_group_describe::seen(described, authorizer));
                self.reported.push(&consumer_group_describe::described(&group, described, operations));
            }
            GroupReply::Delete(result) => self.reported.push(&delete_groups::deleted(&group, result)),
            GroupReply::FetchOffsets(topics) => {
                let seen = offset_fetch::Seen { authorizer, names_topics };
                self.reported.push(&offset_fetch::group(version, &group, topics.as_ref(), seen, &ids));
            }
            other => unreachable!("{other:?} answers no question about several groups"),
        }
    }
}

impl ResponseContext {
    fn multi_group_request(&mut self) -> &mut SeveralGroups {
        match &mut self.saved {
            SavedRequest::SeveralGroups(groups) => groups,
            saved => unreachable!("{saved:?} is not about several groups"),
        }
    }

    /// Returns the coordinator request for the next group, if any.
    pub(crate) fn poll_group_request(&mut self) -> Option<Request> {
        self.multi_group_request().next_request()
    }

    /// Returns an error if the client is not authorized for this coordinator request.
    pub(crate) fn authorize_group_request(
        &self,
        authorizer: Authorizer<'_>,
        request: &Request,
    ) -> Option<GroupError> {
        let (SavedRequest::SeveralGroups(groups), Some(group)) = (&self.saved, request.group()) else {
            return None;
        };
        let SeveralGroups { from, api, needs, .. } = &**groups;
        (!has_required_acls(authorizer, *needs, from, api, Resource::group(group)))
            .then_some(GroupError::NotPermitted)
    }

    /// Adds the next group's result to the response.
    pub(crate) fn encode_next_group(&mut self, response: &GroupReply, evaluator: AclEvaluator<'_>) {
        let version = self.version;
        self.multi_group_request().report(version, response, evaluator);
    }

    /// Encodes the response once all groups have been added.
    pub(crate) fn finish_group_responses(mut self) -> Vec<Segment> {
        let SavedRequest::SeveralGroups(groups) = self.take_saved_request() else {
            unreachable!("only those are told of one by one")
        };
        let SeveralGroups { action, reported: encoded, .. } = *groups;
        match action {
            GroupOperation::Describe => self.encode_long(&DescribeGroupsResponse {
                groups: Elements::Written(encoded),
                ..Default::default()
            }),
            GroupOperation::DescribeConsumers => self.encode_long(&ConsumerGroupDescribeResponse {
                groups: Elements::Written(encoded),
                ..Default::default()
            }),
            GroupOperation::Delete => self.encode_long(&DeleteGroupsResponse {
                results: Elements::Written(encoded),
                ..Default::default()
            }),
            GroupOperation::FetchOffsets(_) => self.encode_long(&OffsetFetchResponse {
                groups: Elements::Written(encoded),
                ..Default::default()
            }),
        }
    }
}

#[cfg(test)]
mod tests;
