//! The requests and responses of a coordinator, independent of any protocol.
//!
//! Names and bytes own their memory, so that a stored request does not keep its frame alive.

use core::time::Duration;
use std::collections::BTreeSet;

use bytes::Bytes;
use ringmain_wire::batch::{CoordinatorPosition, Marker};
use ringmain_wire::ids::{LeaderEpoch, Offset, PartitionId, PartitionIndex, TimestampMs, TopicId};
use ringmain_wire::native::groups::GroupLoss;
use ringmain_wire::native::transactions::Incarnation;

use super::commits::OFFSETS_PER_CHUNK;
use super::membership::{MemberStep, Rebalance};
use super::{ConsumerGroupDescription, GroupError, GroupState, GroupType, Loss, Name};

/// Identifies a request that is waiting for its response. Chosen by the caller.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Ticket(pub u64);

/// A request to the coordinator of a group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Request {
    /// Become a member, or take part in a rebalance.
    Join(JoinGroup),
    /// Get an assignment. The leader supplies the assignments of all members.
    Sync(SyncGroup),
    /// Keep a member's session alive.
    Heartbeat(Caller),
    /// Remove members.
    Leave(LeaveGroup),
    /// Commit offsets.
    Commit(CommitOffsets),
    /// Commit offsets that take effect if a transaction commits. Gets the same response as `Commit`.
    CommitInTransaction(Enrolment, CommitOffsets),
    /// Apply a producer's marker, which is committed in the coordinator's partition.
    EndTransaction(Marker),

    /// Fetch committed offsets.
    FetchOffsets(FetchOffsets),
    /// Delete offsets of topics that no member subscribes to.
    DeleteOffsets(DeleteOffsets),
    /// Return the records that a group or queue has lost.
    DescribeLosses(String),
    /// Clear those. Gets the same response as `Commit`.
    AcknowledgeLosses(AcknowledgeLosses),
    /// A heartbeat of a consumer protocol member.
    ConsumerHeartbeat(ConsumerHeartbeat),
    /// Describe a group.
    Describe(String),
    /// Describe a consumer protocol group in that protocol's terms.
    DescribeConsumers(String),
    /// List groups in name order.
    List(ListGroups),
    /// Delete a group without members, including its offsets.
    Delete(String),
}

/// The responses. Each variant responds to the request of the same name.
#[derive(Clone, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "each answers the request of its name")]
pub enum GroupReply {
    Join(Result<Joined, GroupError>),
    Sync(Result<Synced, GroupError>),
    Heartbeat(Result<(), GroupError>),
    /// A result for each leaving member, in the order of the request.
    Leave(Result<Vec<Result<(), GroupError>>, GroupError>),
    /// A result for each offset, in the order of the request.
    Commit(Result<Vec<Result<(), GroupError>>, GroupError>),
    FetchOffsets(Result<Vec<TopicOffsets>, GroupError>),
    /// A result for each partition, in the order of the request.
    DeleteOffsets(Result<Vec<Result<(), GroupError>>, GroupError>),
    ConsumerHeartbeat(Result<ConsumerHeard, GroupError>),
    Describe(Result<GroupDescription, GroupError>),
    DescribeConsumers(Result<ConsumerGroupDescription, GroupError>),
    DescribeLosses(Result<Vec<GroupLoss>, GroupError>),
    List(Result<Vec<GroupSummary>, GroupError>),
    Delete(Result<(), GroupError>),
    EndTransaction(Result<(), GroupError>),
}

impl Request {
    /// Returns the group that the request is about, or `None` if it is not about a single group.
    pub fn group(&self) -> Option<&str> {
        Some(match self {
            Self::Join(join) => &join.group,
            Self::Sync(sync) => &sync.from.group,
            Self::Heartbeat(from) => &from.group,
            Self::Leave(leave) => &leave.group,
            Self::Commit(commit) | Self::CommitInTransaction(_, commit) => &commit.from.group,
            Self::FetchOffsets(fetch) => &fetch.group,
            Self::DeleteOffsets(delete) => &delete.group,
            Self::ConsumerHeartbeat(beat) => &beat.group,
            Self::DescribeLosses(group) | Self::AcknowledgeLosses(AcknowledgeLosses { group, .. }) => group,
            Self::Describe(group) | Self::DescribeConsumers(group) | Self::Delete(group) => group,
            Self::List(_) | Self::EndTransaction(_) => return None,
        })
    }

    /// Returns whether the request fetches offsets that a consumer will resume from.
    pub const fn wants_stable(&self) -> bool {
        matches!(self, Self::FetchOffsets(FetchOffsets { wants_stable: true, .. }))
    }

    /// Returns the estimated cost of handling the request, in steps of about a microsecond.
    pub fn steps(&self) -> usize {
        match self {
            Self::Commit(commit) | Self::CommitInTransaction(_, commit) => {
                10 + 4 * commit.offsets.len().min(OFFSETS_PER_CHUNK)
            }
            Self::FetchOffsets(FetchOffsets { topics: Some(topics), .. }) => {
                10 + topics.iter().map(|(_, partitions)| partitions.len()).sum::<usize>()
            }
            Self::DeleteOffsets(delete) => 10 + 4 * delete.partitions.len(),
            Self::Heartbeat(_) => 3,
            Self::Join(_) | Self::ConsumerHeartbeat(_) => 20,
            Self::Describe(_) | Self::DescribeConsumers(_) | Self::EndTransaction(_) => 5,
            Self::Sync(_) | Self::Leave(_) | Self::FetchOffsets(_) | Self::Delete(_) => 20,
            Self::List(_) | Self::DescribeLosses(_) | Self::AcknowledgeLosses(_) => 200,
        }
    }

    /// Returns whether the request may create a group.
    pub fn begins_group(&self) -> bool {
        match self {
            Self::Join(_) | Self::Commit(_) => true,
            Self::ConsumerHeartbeat(beat) => beat.epoch == 0,
            _ => false,
        }
    }

    /// Returns the response that rejects this request with `error`.
    pub fn refuse(&self, error: GroupError) -> GroupReply {
        match self {
            Self::Join(_) => GroupReply::Join(Err(error)),
            Self::Sync(_) => GroupReply::Sync(Err(error)),
            Self::Heartbeat(_) => GroupReply::Heartbeat(Err(error)),
            Self::Leave(_) => GroupReply::Leave(Err(error)),
            Self::Commit(_) | Self::CommitInTransaction(..) | Self::AcknowledgeLosses(_) => {
                GroupReply::Commit(Err(error))
            }
            Self::DescribeLosses(_) => GroupReply::DescribeLosses(Err(error)),
            Self::EndTransaction(_) => GroupReply::EndTransaction(Err(error)),
            Self::FetchOffsets(_) => GroupReply::FetchOffsets(Err(error)),
            Self::DeleteOffsets(_) => GroupReply::DeleteOffsets(Err(error)),
            Self::ConsumerHeartbeat(_) => GroupReply::ConsumerHeartbeat(Err(error)),
            Self::Describe(_) => GroupReply::Describe(Err(error)),
            Self::DescribeConsumers(_) => GroupReply::DescribeConsumers(Err(error)),
            Self::List(_) => GroupReply::List(Err(error)),
            Self::Delete(_) => GroupReply::Delete(Err(error)),
        }
    }
}

impl GroupReply {
    /// Returns the cost of the response beyond the estimate for its request, in steps.
    pub fn steps(&self) -> usize {
        match self {
            Self::Describe(Ok(group)) => group.members.len(),
            Self::DescribeConsumers(Ok(group)) => 2 * group.members.len(),
            Self::FetchOffsets(Ok(topics)) => {
                topics.iter().map(|topic| topic.partitions.len()).sum::<usize>() / 4
            }
            _ => 0,
        }
    }
}

/// Identifies the sender of a group request and its generation.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Caller {
    /// The group.
    pub group: String,
    /// The member's id; empty for a non-member.
    pub member: String,
    /// The id that a static member keeps across restarts (KIP-345).
    pub instance: Option<String>,
    /// The generation that the member knows; negative for a non-member.
    pub generation: i32,
}

/// An assignment strategy that a member supports, with the member's metadata for it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Protocol {
    /// The strategy's name, such as `range`.
    pub name: String,
    /// Metadata for the leader. The coordinator need not understand it.
    pub metadata: Bytes,
}

/// See [`Request::Join`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct JoinGroup {
    /// The group.
    pub group: String,
    /// The member's id; empty if it has none yet.
    pub member: String,
    /// The id that a static member keeps across restarts (KIP-345).
    pub instance: Option<String>,
    /// The client id.
    pub client_id: String,
    /// The client's address.
    pub client_host: String,
    /// The protocol type, such as `consumer` or `connect`.
    pub protocol_type: String,
    /// The supported protocols, in order of preference.
    pub protocols: Vec<Protocol>,
    /// The time without heartbeats after which the member is removed.
    pub session_timeout: Duration,
    /// The time that the member may take to rejoin.
    pub rebalance_timeout: Duration,
    /// The client supports rejoining with an id assigned by the coordinator (KIP-394).
    pub takes_member_id: bool,
    /// The client supports skipping the assignment as the leader (KIP-814).
    pub can_skip_assignment: bool,
    /// A human-readable reason for joining.
    pub reason: Option<String>,
}

/// See [`Request::Join`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Joined {
    /// The new generation.
    pub generation: i32,
    /// The group's protocol type.
    pub protocol_type: Option<String>,
    /// The chosen protocol, which all members support.
    pub protocol: Option<String>,
    /// The member that computes the assignment.
    pub leader: Name,
    /// The id of the requesting member.
    pub member: Name,
    /// The existing assignment remains valid, although the member is the leader (KIP-814).
    pub skip_assignment: bool,
    /// All members. Only filled in for the leader.
    pub members: Vec<JoinedMember>,
}

/// A member, as the leader sees it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct JoinedMember {
    /// The member's id.
    pub id: Name,
    /// The id that a static member keeps across restarts.
    pub instance: Option<String>,
    /// The member's metadata for the chosen protocol.
    pub metadata: Bytes,
}

/// See [`Request::Sync`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SyncGroup {
    /// The requesting member.
    pub from: Caller,
    /// The protocol type that the member expects, if it states one.
    pub protocol_type: Option<String>,
    /// The protocol that the member expects, if it states one.
    pub protocol: Option<String>,
    /// From the leader: each member's assignment, by member id.
    pub assignments: Vec<(String, Bytes)>,
}

/// See [`Request::Sync`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Synced {
    /// The group's protocol type.
    pub protocol_type: Option<String>,
    /// The protocol chosen.
    pub protocol: Option<String>,
    /// The member's assignment.
    pub assignment: Bytes,
}

/// See [`Request::Leave`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LeaveGroup {
    /// The group.
    pub group: String,
    /// The members to remove.
    pub members: Vec<Leaving>,
}

/// A member to remove.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Leaving {
    /// The member's id; empty if the instance id identifies it.
    pub member: String,
    /// The id that a static member keeps across restarts.
    pub instance: Option<String>,
}

/// See [`Request::Commit`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CommitOffsets {
    /// The committing client.
    pub from: Caller,
    /// How long to keep the offsets. `None` selects the broker's retention time.
    pub retention: Option<Duration>,
    /// The offsets.
    pub offsets: Vec<CommitOffset>,
}

/// An offset to commit.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CommitOffset {
    /// The topic.
    pub topic: String,
    /// The partition.
    pub partition: PartitionIndex,
    /// The next record to be read.
    pub offset: Offset,
    /// The epoch of the last record read, -1 if unknown (KIP-320).
    pub leader_epoch: LeaderEpoch,
    /// Arbitrary client metadata that is stored with the offset.
    pub metadata: String,
}

/// See [`Request::FetchOffsets`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct FetchOffsets {
    /// The group.
    pub group: String,
    /// The partitions to fetch, by topic. `None` selects all.
    pub topics: Option<Vec<(String, Vec<PartitionIndex>)>>,
    /// In the consumer protocol: the requesting member and its epoch.
    pub member: Option<(String, i32)>,
    /// The client will resume from the offsets and needs to know which ones a transaction may still overwrite.
    pub wants_stable: bool,
}

/// See [`Request::ConsumerHeartbeat`]. Fields that are `None` are unchanged.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ConsumerHeartbeat {
    /// The group.
    pub group: String,
    /// The member's id, chosen by the member itself.
    pub member: String,
    /// The last epoch that the member was given; 0 to join, -1 to leave, -2 for a static member that will return.
    pub epoch: i32,
    /// The id that a static member keeps across restarts.
    pub instance: Option<String>,
    /// The member's rack.
    pub rack: Option<String>,
    /// The client id.
    pub client_id: String,
    /// The client's address.
    pub client_host: String,
    /// The authenticated user, if any. A pattern matches only topics that this user may describe.
    pub user: Option<Name>,
    /// The time that the member may take to release partitions.
    pub rebalance_timeout: Option<Duration>,
    /// The subscribed topics.
    pub topics: Option<Vec<String>>,
    /// A pattern for further subscribed topics; empty for none.
    pub pattern: Option<String>,
    /// The requested assignor.
    pub assignor: Option<String>,
    /// The partitions that the member currently owns.
    pub partitions: Option<BTreeSet<PartitionId>>,
    /// The additional fields of a classic protocol member, whose join is translated into this heartbeat.
    pub classic: Option<ClassicMember>,
}

/// The fields that only classic protocol members have.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ClassicMember {
    /// The time without heartbeats after which the member is removed.
    pub session_timeout: Duration,
    /// The supported protocols, in order of preference.
    pub protocols: Vec<Protocol>,
}

/// The response to a consumer protocol heartbeat.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConsumerHeard {
    /// The member's id.
    pub member: Name,
    /// The member's epoch from now on.
    pub epoch: i32,
    /// The heartbeat interval.
    pub heartbeat_every: Duration,
    /// The member's assignment, or `None` if it is unchanged.
    pub assignment: Option<BTreeSet<PartitionId>>,
}

/// The offsets of one topic.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TopicOffsets {
    /// The topic's name.
    pub topic: String,
    /// The offset of each partition, or `None` if none was committed.
    pub partitions: Vec<(PartitionIndex, Option<Committed>)>,
    /// The partitions whose offsets a transaction may still overwrite, if that was requested.
    pub unstable: BTreeSet<PartitionIndex>,
}

/// Confirms that a group's partition of the offsets topic has been added to a transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Enrolment {
    /// The producer of the transaction.
    pub holder: Incarnation,
    /// The position at which the transaction coordinator added the partition.
    pub enrolled: CoordinatorPosition,
}

/// A committed offset.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Committed {
    /// The next record to be read.
    pub offset: Offset,
    /// The epoch of the last record read, -1 if unknown.
    pub leader_epoch: LeaderEpoch,
    /// The client's metadata for the offset.
    pub metadata: String,
    /// The commit time.
    pub at: TimestampMs,
    /// The expiry time, if the client has set one.
    pub expires: Option<TimestampMs>,
    /// The topic's id, if known for certain, because another topic may reuse the name later. Earlier versions did not log it.
    pub topic_id: Option<TopicId>,
    /// The records that were deleted before the group had committed them.
    pub loss: Loss,
}

impl Committed {
    /// Returns the epoch for clients, which know only -1 for none.
    pub fn visible_epoch(&self) -> LeaderEpoch {
        self.leader_epoch.max(LeaderEpoch(-1))
    }
}

/// See [`Request::DeleteOffsets`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DeleteOffsets {
    /// The group.
    pub group: String,
    /// The partitions whose offsets to delete.
    pub partitions: Vec<(String, PartitionIndex)>,
}

/// See [`Request::AcknowledgeLosses`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AcknowledgeLosses {
    /// The group or queue.
    pub group: String,
    /// The partitions whose losses to clear.
    pub partitions: Vec<(String, PartitionIndex)>,
}

/// See [`Request::List`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ListGroups {
    /// List only groups whose names begin with this prefix.
    pub prefix: String,
    /// List only groups whose names sort after this one.
    pub after: Option<Name>,
    /// List only groups that have lost records.
    pub only_overtaken: bool,
    /// Leave out the groups whose log is damaged, instead of failing.
    pub skips_damaged: bool,
}

/// A group in a list.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupSummary {
    /// The group's name.
    pub group: Name,
    /// The group's state.
    pub state: GroupState,
    /// The protocol that the members use.
    pub kind: GroupType,
    /// The protocol type; `None` if the group was only ever used to commit offsets.
    pub protocol_type: Option<String>,
    /// The number of members.
    pub members: usize,
}

/// A full description of a group, except for its offsets.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupDescription {
    /// The group's state.
    pub state: GroupState,
    /// The protocol that the members use.
    pub kind: GroupType,
    /// When the group entered its state.
    pub since: TimestampMs,
    /// The group's generation.
    pub generation: i32,
    /// The protocol type; `None` if the group was only ever used to commit offsets.
    pub protocol_type: Option<String>,
    /// The protocol chosen.
    pub protocol: Option<String>,
    /// The member that computes the assignment.
    pub leader: Option<Name>,
    /// The members, sorted by id.
    pub members: Vec<MemberDescription>,
    /// The number of pending members, which were given an id and have not joined with it yet.
    pub newcomers: usize,
    /// The most recent rebalances, oldest first.
    pub rebalances: Vec<Rebalance>,
}

/// A full description of a member.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MemberDescription {
    /// The member's id.
    pub id: Name,
    /// The id that a static member keeps across restarts.
    pub instance: Option<String>,
    /// The client id.
    pub client_id: String,
    /// The client's address.
    pub client_host: String,
    /// The time without heartbeats after which the member is removed.
    pub session_timeout: Duration,
    /// The time that the member may take to rejoin.
    pub rebalance_timeout: Duration,
    /// The member's progress in the current rebalance.
    pub step: MemberStep,
    /// The time since the member's last request.
    pub silent_for: Duration,
    /// The member's metadata for the chosen protocol.
    pub metadata: Bytes,
    /// The member's assignment.
    pub assignment: Bytes,
}
