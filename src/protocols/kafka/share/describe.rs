//! ShareGroupDescribe and DescribeShareGroupOffsets: the members and the progress of share groups.

use std::collections::VecDeque;

use ringmain_access::permissions::Resource;
use ringmain_coordinators::groups::Allowance;
use ringmain_metadata::catalog::Catalog;
use ringmain_node::host::ShardHost;
use ringmain_node::host::mail::Mail;
use ringmain_node::host::protocol::Flow;
use ringmain_node::host::requester::Requester;
use ringmain_node::queues;
use ringmain_shard::effect::Effects;
use ringmain_wire::collections::SortedSet;
use ringmain_wire::kafka::consumer_group_describe::{Assignment, TopicPartitions};
use ringmain_wire::kafka::describe_share_group_offsets::{
    DescribeShareGroupOffsetsRequest, DescribeShareGroupOffsetsResponse, RequestTopic, ResponseGroup,
    ResponsePartition, ResponseTopic,
};
use ringmain_wire::kafka::share_group_describe::{
    DescribedGroup, Member, ShareGroupDescribeRequest, ShareGroupDescribeResponse,
};
use ringmain_wire::kafka::{Elements, ErrorCode as KafkaError, Written};
use ringmain_wire::native::queues::{
    QueueAction, QueueDescription, QueueError, QueueGroupRequest, QueueGroupResponse, QueueMember,
    QueuePartition,
};

use super::by_topic;
use super::errors::{OK, Status, status};
use crate::kafka::client_authorizer::{ClientAuthorizer, client_authorizer};
use crate::kafka::long_lists::{LongList, PARTITIONS_PER_STEP};
use crate::kafka::needs::is_permitted;
use crate::kafka::response_context::SavedRequest;
use crate::kafka::topics::{Topic, requested_topic};
use crate::kafka::{Closing, IncomingRequest};

/// The groups that remain to be encoded.
#[derive(Debug)]
pub(super) struct Groups {
    from: Requester,
    requested: VecDeque<RequestedGroup>,
    /// One for each group that the client may describe.
    pub(super) responses: VecDeque<QueueGroupResponse>,
}

#[derive(Debug)]
struct RequestedGroup {
    name: String,
    is_permitted: bool,
    /// `None` means all.
    topics: Option<Vec<Topic>>,
}

impl Groups {
    /// A group that is listed twice gets one entry, because an entry is far larger than its request.
    fn new<'a>(
        host: &ShardHost,
        incoming: &IncomingRequest<'_>,
        groups: impl Iterator<Item = (&'a str, Option<Vec<RequestTopic<'a>>>)>,
    ) -> Self {
        let mut seen = SortedSet::new();
        let topic = |topic: RequestTopic<'_>| {
            requested_topic(host.authorizer(), incoming, topic.topic_name, topic.partitions.into())
        };
        let requested = groups.filter(|&(name, _)| seen.insert(name)).map(|(name, topics)| {
            let is_permitted = is_permitted(host.authorizer(), incoming, Resource::group(name));
            let topics =
                topics.filter(|_| is_permitted).map(|topics| topics.into_iter().map(topic).collect());
            RequestedGroup { name: name.to_owned(), is_permitted, topics }
        });
        Self { from: incoming.from.clone(), requested: requested.collect(), responses: VecDeque::new() }
    }

    fn requests(&self) -> Vec<QueueGroupRequest> {
        let permitted = self.requested.iter().filter(|group| group.is_permitted);
        permitted
            .map(|group| QueueGroupRequest { group: group.name.clone(), action: QueueAction::Describe })
            .collect()
    }

    fn pop(
        &mut self,
        left: &mut Allowance,
    ) -> Option<(RequestedGroup, Result<QueueDescription, QueueError>)> {
        let group = self.requested.pop_front()?;
        left.spend(1);
        if !group.is_permitted {
            return Some((group, Err(QueueError::GroupNotPermitted)));
        }
        match self.responses.pop_front() {
            Some(QueueGroupResponse::Described(description)) => {
                left.spend(description.members.len() + description.partitions.len() / PARTITIONS_PER_STEP);
                Some((group, Ok(description)))
            }
            Some(QueueGroupResponse::Failed(error)) => Some((group, Err(error))),
            other => unreachable!("{other:?} is not a description"),
        }
    }
}

/// The state of a ShareGroupDescribe response.
#[derive(Debug)]
pub(in crate::kafka) struct MemberList {
    pub(super) groups: Groups,
    includes_operations: bool,
}

pub(in crate::kafka) fn kafka_share_group_describe(
    host: &mut ShardHost,
    incoming: &IncomingRequest<'_>,
    _effects: &mut Effects<Mail>,
) -> Result<Flow, Closing> {
    let request: ShareGroupDescribeRequest<'_> = incoming.decode()?;
    let groups = Groups::new(host, incoming, request.group_ids.iter().map(|&name| (name, None)));
    let requests = groups.requests();
    let list = MemberList { groups, includes_operations: request.include_authorized_operations };
    Ok(queues::group_requests(
        host,
        incoming.from,
        incoming.keep(SavedRequest::ShareDescribe(Box::new(list))),
        requests,
    ))
}

impl LongList for MemberList {
    type Response<'a> = ShareGroupDescribeResponse<'a>;

    fn encode_next(&mut self, host: &ShardHost, encoded: &mut Written, left: &mut Allowance) -> bool {
        let Some((RequestedGroup { name, .. }, description)) = self.groups.pop(left) else { return false };
        let acls = client_authorizer(host.authorizer(), &self.groups.from);
        let group = description.map_err(|error| status(&name, error)).and_then(|description| {
            let members = description.members.into_iter().map(|it| member(&host.state.catalog, acls, it));
            let members: Vec<_> = members.collect::<Result<_, _>>()?;
            Ok(DescribedGroup {
                group_state: if members.is_empty() { "Empty" } else { "Stable" }.into(),
                group_epoch: description.epoch,
                assignment_epoch: description.epoch,
                assignor_name: "simple".into(),
                members,
                authorized_operations: if self.includes_operations {
                    acls.operations(Resource::group(&name))
                } else {
                    i32::MIN
                },
                ..Default::default()
            })
        });
        let group = group.unwrap_or_else(|(error_code, error_message)| DescribedGroup {
            error_code,
            error_message,
            ..Default::default()
        });
        encoded.push(&DescribedGroup { group_id: name.into(), ..group });
        true
    }

    fn response<'a>(&self, _host: &'a ShardHost, encoded: Written) -> Self::Response<'a> {
        ShareGroupDescribeResponse { groups: Elements::Written(encoded), ..Default::default() }
    }
}

fn member<'a>(
    catalog: &'a Catalog,
    acls: ClientAuthorizer<'_>,
    QueueMember { heartbeat, assignment }: QueueMember,
) -> Result<Member<'a>, Status> {
    let topic = |(topic_id, partitions)| {
        Some(TopicPartitions {
            topic_id,
            topic_name: catalog.visible(topic_id)?.name.as_str().into(),
            partitions,
        })
    };
    let topic_partitions: Vec<_> = by_topic(&assignment).filter_map(topic).collect();
    if !topic_partitions.iter().all(|topic| acls.is_topic_visible(&topic.topic_name)) {
        let message = "The group has described topic(s) that the client is not authorized to describe.";
        return Err((KafkaError::TopicAuthorizationFailed, Some(message.into())));
    }
    let subscribed = heartbeat.topics.into_iter().flatten().filter(|name| acls.is_topic_visible(name));
    Ok(Member {
        member_id: heartbeat.member.into(),
        rack_id: heartbeat.rack.map(Into::into),
        member_epoch: heartbeat.epoch,
        client_id: heartbeat.client_id.into(),
        client_host: heartbeat.client_host.into(),
        subscribed_topic_names: subscribed.map(Into::into).collect(),
        assignment: Assignment { topic_partitions },
    })
}

/// The state of a DescribeShareGroupOffsets response.
#[derive(Debug)]
pub(in crate::kafka) struct OffsetList(pub(super) Groups);

pub(in crate::kafka) fn kafka_describe_share_group_offsets(
    host: &mut ShardHost,
    incoming: &IncomingRequest<'_>,
    _effects: &mut Effects<Mail>,
) -> Result<Flow, Closing> {
    let request: DescribeShareGroupOffsetsRequest<'_> = incoming.decode()?;
    let groups =
        Groups::new(host, incoming, request.groups.into_iter().map(|group| (group.group_id, group.topics)));
    let requests = groups.requests();
    let context = incoming.keep(SavedRequest::ShareOffsets(Box::new(OffsetList(groups))));
    Ok(queues::group_requests(host, incoming.from, context, requests))
}

impl LongList for OffsetList {
    type Response<'a> = DescribeShareGroupOffsetsResponse<'a>;

    fn encode_next(&mut self, host: &ShardHost, encoded: &mut Written, left: &mut Allowance) -> bool {
        let Some((RequestedGroup { name, topics, .. }, description)) = self.0.pop(left) else { return false };
        let (topics, (error_code, error_message)) = match description {
            Ok(description) => (offsets(host, &self.0.from, topics, &description.partitions), OK),
            // As in Kafka, such a group merely has no offsets.
            Err(QueueError::UnknownGroup | QueueError::NotShareGroup) => {
                (offsets(host, &self.0.from, topics, &[]), OK)
            }
            Err(error) => (Vec::new(), status(&name, error)),
        };
        encoded.push(&ResponseGroup { group_id: name.into(), topics, error_code, error_message });
        true
    }

    fn response<'a>(&self, _host: &'a ShardHost, encoded: Written) -> Self::Response<'a> {
        DescribeShareGroupOffsetsResponse { groups: Elements::Written(encoded), ..Default::default() }
    }
}

/// Returns the offsets of the requested topics, or else of all that the client may describe.
fn offsets(
    host: &ShardHost,
    from: &Requester,
    requested: Option<Vec<Topic>>,
    stored: &[QueuePartition],
) -> Vec<ResponseTopic<'static>> {
    let partition = |progress: &QueuePartition| ResponsePartition {
        partition_index: progress.partition.index.get().cast_signed(),
        start_offset: progress.start.get(),
        leader_epoch: host.state.known_leader(progress.partition).1.get(),
        lag: progress.lag.map_or(-1, u64::cast_signed),
        lost: progress.expired.cast_signed(),
        ..Default::default()
    };
    let Some(requested) = requested else {
        let topics = stored.chunk_by(|one, other| one.partition.topic == other.partition.topic);
        let topics = topics
            .filter(|topic| client_authorizer(host.authorizer(), from).is_topic_visible(&topic[0].topic));
        let topics = topics.map(|topic| ResponseTopic {
            topic_name: topic[0].topic.clone().into(),
            topic_id: topic[0].partition.topic,
            partitions: topic.iter().map(partition).collect(),
        });
        return topics.collect();
    };
    let topics = requested.into_iter().map(|topic| {
        let partitions = topic.partitions.iter().map(|&partition_index| {
            // A denied topic has no id, so it is never found.
            if let Ok(position) =
                stored.binary_search_by_key(&topic.partition(partition_index), |it| it.partition)
            {
                return partition(&stored[position]);
            }
            let (error_code, error_message) =
                if topic.is_denied { status("", QueueError::TopicNotPermitted) } else { OK };
            ResponsePartition {
                partition_index,
                start_offset: -1,
                error_code,
                error_message,
                ..Default::default()
            }
        });
        ResponseTopic { partitions: partitions.collect(), topic_id: topic.id, topic_name: topic.name.into() }
    });
    topics.collect()
}
