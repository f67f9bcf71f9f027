//! Converts between group requests and responses and their native frames, which clients send and nodes forward to each other.

use core::time::Duration;

use bytes::Bytes;
use ringmain_wire::ids::{LeaderEpoch, Offset, PartitionIndex};
use ringmain_wire::native::frame::{self, Api, FrameError, NativeHeader};
use ringmain_wire::native::groups::{
    AcknowledgeLossesRequest, CommitOffsetsRequest, CommittedOffsetsRequest, CommittedOffsetsResponse,
    DeleteGroupRequest, DeleteOffsetsRequest, DescribeGroupRequest, DescribeGroupResponse, GroupCaller,
    GroupHeartbeatRequest, GroupListing, GroupLossesResponse, GroupMemberDescription, GroupOffset,
    GroupPartition, GroupRebalance, GroupResponse, GroupResults, JoinGroupRequest, JoinGroupResponse,
    JoinedGroupMember, LeaveGroupRequest, ListGroupsRequest, ListGroupsResponse, SyncGroupRequest,
    SyncGroupResponse,
};
use ringmain_wire::native::transactions::TransactionErrorCode;
use ringmain_wire::peer::EnrolledCommit;

use super::{
    AcknowledgeLosses, Caller, CommitOffset, CommitOffsets, Committed, DeleteOffsets, Enrolment,
    FetchOffsets, GroupDescription, GroupError, GroupReply, GroupSummary, JoinGroup, Joined, LeaveGroup,
    Leaving, ListGroups, MemberDescription, MemberStep, Protocol, Rebalance, Request, SyncGroup, Synced,
    TopicOffsets,
};

/// Decodes a group request. Returns `None` if `api` is not a group API.
///
/// # Errors
/// Returns an error if the body is malformed.
pub fn decode_request(api: Api, body: &[u8]) -> Result<Option<Request>, FrameError> {
    Ok(Some(match api {
        Api::JoinGroup => join(frame::decode(body)?),
        Api::SyncGroup => sync(frame::decode(body)?),
        Api::GroupHeartbeat => Request::Heartbeat(caller(frame::decode::<GroupHeartbeatRequest>(body)?.from)),
        Api::LeaveGroup => leave(frame::decode(body)?),
        Api::CommitOffsets => Request::Commit(commit(frame::decode(body)?)),
        // Only other nodes send this, after checking with the transaction's coordinator.
        Api::CommitInTransaction => {
            let EnrolledCommit { holder, enrolled, commit: offsets } = frame::decode(body)?;
            Request::CommitInTransaction(Enrolment { holder, enrolled }, commit(offsets))
        }
        Api::CommittedOffsets => fetch(frame::decode(body)?),
        Api::DeleteOffsets => {
            let DeleteOffsetsRequest { group, partitions } = frame::decode(body)?;
            let partitions = partitions.into_iter().map(partition).collect();
            Request::DeleteOffsets(DeleteOffsets { group, partitions })
        }
        Api::DescribeGroup => Request::Describe(frame::decode::<DescribeGroupRequest>(body)?.group),
        Api::DeleteGroup => Request::Delete(frame::decode::<DeleteGroupRequest>(body)?.group),
        Api::GroupLosses => Request::DescribeLosses(frame::decode::<DescribeGroupRequest>(body)?.group),
        Api::AcknowledgeLosses => {
            let AcknowledgeLossesRequest { group, partitions } = frame::decode(body)?;
            let partitions = partitions.into_iter().map(partition).collect();
            Request::AcknowledgeLosses(AcknowledgeLosses { group, partitions })
        }
        Api::ListGroups | Api::ListOvertakenGroups => {
            let ListGroupsRequest { prefix } = frame::decode(body)?;
            Request::List(ListGroups {
                prefix,
                after: None,
                only_overtaken: api == Api::ListOvertakenGroups,
                skips_damaged: false,
            })
        }
        _ => return Ok(None),
    }))
}

/// Encodes a list of groups, sorted by name. With [`GroupError::Damaged`], those are the groups of the intact logs.
pub fn encode_listing(header: NativeHeader, groups: Vec<GroupListing>, error: Option<&GroupError>) -> Bytes {
    header.encode(&ListGroupsResponse { error: error.map_or(0, code), groups })
}

/// Encodes a coordinator's response. Every native request maps to exactly one group request.
pub fn encode_response(header: NativeHeader, response: GroupReply) -> Bytes {
    match response {
        GroupReply::Join(joined) => header.encode(&joined_body(joined)),
        GroupReply::Sync(synced) => {
            let (error, assignment) = split(synced.map(|Synced { assignment, .. }| assignment));
            header.encode(&SyncGroupResponse { error, assignment: assignment.to_vec() })
        }
        GroupReply::Heartbeat(result) | GroupReply::Delete(result) => {
            header.encode(&GroupResponse { error: number(&result) })
        }
        GroupReply::Leave(results) | GroupReply::Commit(results) | GroupReply::DeleteOffsets(results) => {
            let (error, results) = split(results);
            header.encode(&GroupResults { error, results: results.iter().map(number).collect() })
        }
        GroupReply::FetchOffsets(topics) => {
            // Released clients know this code, and retry.
            let is_stable = |topics: &[TopicOffsets]| topics.iter().all(|topic| topic.unstable.is_empty());
            let (error, topics) =
                split(topics.and_then(|topics| {
                    if is_stable(&topics) { Ok(topics) } else { Err(GroupError::Loading) }
                }));
            let offsets = topics.into_iter().flat_map(offsets).collect();
            header.encode(&CommittedOffsetsResponse { error, offsets })
        }
        GroupReply::DescribeLosses(losses) => {
            let (error, losses) = split(losses);
            header.encode(&GroupLossesResponse { error, losses })
        }
        GroupReply::ConsumerHeartbeat(_) | GroupReply::DescribeConsumers(_) => {
            unreachable!("native clients speak the classic protocol")
        }
        GroupReply::Describe(description) => match description {
            Ok(description) => header.encode(&described(description)),
            Err(error) => header.encode(&DescribeGroupResponse { error: code(&error), ..Default::default() }),
        },
        GroupReply::EndTransaction(_) => unreachable!("no client writes markers"),
        GroupReply::List(_) => unreachable!("a list is made of several answers"),
    }
}

/// Decodes another node's groups, sorted by name, from the frame that it encoded for a client. Also returns whether damage hides
/// some.
pub fn listings(frame: &[u8]) -> Result<(Vec<GroupListing>, bool), GroupError> {
    let decoded = frame::split(frame, u32::MAX).ok().flatten();
    let decoded = decoded.and_then(|(frame, _)| frame::decode::<ListGroupsResponse>(frame.body).ok());
    let ListGroupsResponse { error, mut groups } = decoded.ok_or(GroupError::Unavailable)?;
    let is_damaged = error == code(&GroupError::Damaged);
    if error != 0 && !is_damaged {
        let known = [GroupError::Loading, GroupError::NotCoordinator];
        return Err(known.into_iter().find(|known| code(known) == error).unwrap_or(GroupError::Unavailable));
    }
    groups.sort_by(|one, other| one.group.cmp(&other.group));
    Ok((groups, is_damaged))
}

fn join(request: JoinGroupRequest) -> Request {
    let protocols = request.protocols.into_iter();
    Request::Join(JoinGroup {
        group: request.group,
        member: request.member,
        instance: request.instance,
        client_id: request.client,
        client_host: String::new(),
        protocol_type: request.protocol_type,
        protocols: protocols
            .map(|protocol| Protocol { name: protocol.name, metadata: protocol.metadata.into() })
            .collect(),
        session_timeout: Duration::from_millis(request.session_timeout_ms.into()),
        rebalance_timeout: Duration::from_millis(request.rebalance_timeout_ms.into()),
        takes_member_id: true,
        can_skip_assignment: true,
        reason: request.reason,
    })
}

fn sync(request: SyncGroupRequest) -> Request {
    let assignments = request.assignments.into_iter().map(|it| (it.member, it.assignment.into()));
    Request::Sync(SyncGroup {
        from: caller(request.from),
        protocol_type: None,
        protocol: None,
        assignments: assignments.collect(),
    })
}

fn leave(request: LeaveGroupRequest) -> Request {
    let members = request.members.into_iter();
    let members = members.map(|leaving| Leaving { member: leaving.member, instance: leaving.instance });
    Request::Leave(LeaveGroup { group: request.group, members: members.collect() })
}

/// Converts the body of an offset commit.
pub fn commit(request: CommitOffsetsRequest) -> CommitOffsets {
    let offset = |offset: GroupOffset| CommitOffset {
        topic: offset.topic,
        partition: offset.partition,
        offset: offset.offset,
        leader_epoch: offset.leader_epoch,
        metadata: offset.metadata,
    };
    let offsets = request.offsets.into_iter().map(offset).collect();
    CommitOffsets { from: caller(request.from), retention: None, offsets }
}

fn fetch(request: CommittedOffsetsRequest) -> Request {
    let topics = request.partitions.map(|partitions| {
        partitions.into_iter().map(|partition| (partition.topic, vec![partition.partition])).collect()
    });
    // A client that requests all offsets is a tool rather than a consumer.
    let wants_stable = topics.is_some();
    Request::FetchOffsets(FetchOffsets { group: request.group, topics, member: None, wants_stable })
}

fn partition(partition: GroupPartition) -> (String, PartitionIndex) {
    (partition.topic, partition.partition)
}

fn caller(from: GroupCaller) -> Caller {
    let GroupCaller { group, member, instance, generation } = from;
    Caller { group, member, instance, generation }
}

/// Splits a result into an error code and a value, which is the default on error.
fn split<T: Default>(result: Result<T, GroupError>) -> (u16, T) {
    match result {
        Ok(value) => (0, value),
        Err(error) => (code(&error), T::default()),
    }
}

fn number(result: &Result<(), GroupError>) -> u16 {
    result.as_ref().map_or_else(code, |()| 0)
}

/// Returns the native code of a group error. The codes are Kafka's, except that there is only one for a fenced producer.
fn code(error: &GroupError) -> u16 {
    match error {
        GroupError::FencedProducer => TransactionErrorCode::Fenced.number(),
        GroupError::Damaged => ringmain_wire::native::groups::GroupErrorCode::Damaged.number(),
        _ => error.kafka_code().cast_unsigned(),
    }
}

fn joined_body(joined: Result<Joined, GroupError>) -> JoinGroupResponse {
    match joined {
        Ok(joined) => JoinGroupResponse {
            error: 0,
            generation: joined.generation,
            protocol: joined.protocol,
            leader: joined.leader.to_string(),
            member: joined.member.to_string(),
            skip_assignment: joined.skip_assignment,
            members: joined
                .members
                .into_iter()
                .map(|member| JoinedGroupMember {
                    member: member.id.to_string(),
                    instance: member.instance,
                    metadata: member.metadata.to_vec(),
                })
                .collect(),
        },
        Err(error) => {
            let member = match &error {
                GroupError::MemberIdRequired(member) => member.to_string(),
                _ => String::new(),
            };
            JoinGroupResponse { error: code(&error), member, ..Default::default() }
        }
    }
}

fn offsets(topic: TopicOffsets) -> impl Iterator<Item = GroupOffset> {
    let TopicOffsets { topic, partitions, .. } = topic;
    partitions.into_iter().map(move |(partition, committed)| match committed {
        Some(committed) => {
            let (leader_epoch, Committed { offset, metadata, at, .. }) =
                (committed.visible_epoch(), committed);
            GroupOffset { topic: topic.clone(), partition, offset, leader_epoch, metadata, committed_at: at }
        }
        None => GroupOffset {
            topic: topic.clone(),
            partition,
            offset: Offset(-1),
            leader_epoch: LeaderEpoch(-1),
            ..Default::default()
        },
    })
}

/// Converts a group summary to an entry of a group list.
/// Converts an entry of a group listing.
pub fn listed(group: GroupSummary) -> GroupListing {
    GroupListing {
        group: group.group.to_string(),
        state: group.state.to_string(),
        protocol_type: group.protocol_type,
        members: count(group.members),
    }
}

fn described(description: GroupDescription) -> DescribeGroupResponse {
    DescribeGroupResponse {
        error: 0,
        state: description.state.to_string(),
        since: description.since,
        generation: description.generation,
        protocol_type: description.protocol_type,
        protocol: description.protocol,
        leader: description.leader.map(|leader| leader.to_string()),
        members: description.members.into_iter().map(described_member).collect(),
        newcomers: count(description.newcomers),
        rebalances: description.rebalances.into_iter().map(rebalance).collect(),
    }
}

fn described_member(member: MemberDescription) -> GroupMemberDescription {
    let step = match member.step {
        MemberStep::ToJoin => "to_join",
        MemberStep::Joined => "joined",
        MemberStep::ToSync => "to_sync",
        MemberStep::Synced => "synced",
        MemberStep::Assigned => "assigned",
        MemberStep::ToRelease => "to_release",
        MemberStep::AwaitsRelease => "awaits_release",
    };
    GroupMemberDescription {
        member: member.id.to_string(),
        instance: member.instance,
        client: member.client_id,
        host: member.client_host,
        session_timeout_ms: milliseconds(member.session_timeout),
        rebalance_timeout_ms: milliseconds(member.rebalance_timeout),
        step: step.to_owned(),
        silent_ms: u64::try_from(member.silent_for.as_millis()).unwrap_or(u64::MAX),
        metadata: member.metadata.to_vec(),
        assignment: member.assignment.to_vec(),
    }
}

fn rebalance(rebalance: Rebalance) -> GroupRebalance {
    let Rebalance { at, ended, cause, member, reason } = rebalance;
    GroupRebalance { at, ended, member: member.to_string(), cause: cause.to_string(), reason }
}

fn count(number: usize) -> u32 {
    u32::try_from(number).unwrap_or(u32::MAX)
}

fn milliseconds(span: Duration) -> u32 {
    u32::try_from(span.as_millis()).unwrap_or(u32::MAX)
}
