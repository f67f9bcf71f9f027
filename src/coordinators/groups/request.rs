//! What a coordinator is asked and what it answers, in terms of no protocol.
//!
//! Names and bytes own their memory: what a request keeps must not hold on to the frame that it came in.

use core::time::Duration;
use std::collections::BTreeSet;

use bytes::Bytes;
use ringmain_wire::batch::{CoordinatorPosition, Marker};
use ringmain_wire::ids::{LeaderEpoch, Offset, PartitionId, PartitionIndex, TimestampMs, TopicId};
use ringmain_wire::native::transactions::Incarnation;

use super::commits::OFFSETS_AT_ONCE;
use super::membership::{MemberStep, Rebalance};
use super::{ConsumerGroupDescription, GroupError, GroupState, GroupType, Name};

/// Names whoever waits for an answer; chosen by who asks.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Ticket(pub u64);

/// Something to ask of the coordinator of a group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Request {
    /// Become a member, or take part in a rebalance.
    Join(JoinGroup),
    /// Get an assignment; the leader brings all of them.
    Sync(SyncGroup),
    /// Tell that a member lives.
    Heartbeat(Caller),
    /// Members go.
    Leave(LeaveGroup),
    /// Keep offsets.
    Commit(CommitOffsets),
    /// The same if a transaction is committed. Answered like that.
    CommitInTransaction(Enrolment, CommitOffsets),
    /// The marker of a producer is committed in the coordinator's partition.
    EndTransaction(Marker),

    /// Tell the offsets that were kept.
    FetchOffsets(FetchOffsets),
    /// Forget offsets of topics that no member reads.
    DeleteOffsets(DeleteOffsets),
    /// A member of the consumer protocol says something.
    ConsumerHeartbeat(ConsumerHeartbeat),
    /// Tell all about a group.
    Describe(String),
    /// The same for a group of the consumer protocol, in its own terms.
    DescribeConsumers(String),
    /// Tell groups by name.
    List(ListGroups),
    /// Forget a group without members, and its offsets.
    Delete(String),
}

/// Answers to requests, each under the name of its own.
#[derive(Clone, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "each answers the request of its name")]
pub enum Answer {
    Join(Result<Joined, GroupError>),
    Sync(Result<Synced, GroupError>),
    Heartbeat(Result<(), GroupError>),
    /// A result for each member that was to go, in the order of the request.
    Leave(Result<Vec<Result<(), GroupError>>, GroupError>),
    /// A result for each offset, in the order of the request.
    Commit(Result<Vec<Result<(), GroupError>>, GroupError>),
    FetchOffsets(Result<Vec<TopicOffsets>, GroupError>),
    /// A result for each partition, in the order of the request.
    DeleteOffsets(Result<Vec<Result<(), GroupError>>, GroupError>),
    ConsumerHeartbeat(Result<ConsumerHeard, GroupError>),
    Describe(Result<GroupDescription, GroupError>),
    DescribeConsumers(Result<ConsumerGroupDescription, GroupError>),
    List(Result<Vec<GroupSummary>, GroupError>),
    Delete(Result<(), GroupError>),
    EndTransaction(Result<(), GroupError>),
}

impl Request {
    /// The group that it is about; none if about all.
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
            Self::Describe(group) | Self::DescribeConsumers(group) | Self::Delete(group) => group,
            Self::List(_) | Self::EndTransaction(_) => return None,
        })
    }

    /// Whether it asks for offsets that somebody goes on from.
    pub const fn wants_stable(&self) -> bool {
        matches!(self, Self::FetchOffsets(FetchOffsets { wants_stable: true, .. }))
    }

    /// How much it takes to answer, in steps of about a microsecond.
    pub fn steps(&self) -> usize {
        match self {
            Self::Commit(commit) | Self::CommitInTransaction(_, commit) => {
                10 + 4 * commit.offsets.len().min(OFFSETS_AT_ONCE)
            }
            Self::FetchOffsets(FetchOffsets { topics: Some(topics), .. }) => {
                10 + topics.iter().map(|(_, partitions)| partitions.len()).sum::<usize>()
            }
            Self::DeleteOffsets(delete) => 10 + 4 * delete.partitions.len(),
            Self::Heartbeat(_) => 3,
            Self::Join(_) | Self::ConsumerHeartbeat(_) => 20,
            Self::Describe(_) | Self::DescribeConsumers(_) | Self::EndTransaction(_) => 5,
            Self::Sync(_) | Self::Leave(_) | Self::FetchOffsets(_) | Self::Delete(_) => 20,
            Self::List(_) => 200,
        }
    }

    /// Whether a group may come into being by it.
    pub fn begins_group(&self) -> bool {
        match self {
            Self::Join(_) | Self::Commit(_) => true,
            Self::ConsumerHeartbeat(beat) => beat.epoch == 0,
            _ => false,
        }
    }

    /// The answer that there is none.
    pub fn refuse(&self, error: GroupError) -> Answer {
        match self {
            Self::Join(_) => Answer::Join(Err(error)),
            Self::Sync(_) => Answer::Sync(Err(error)),
            Self::Heartbeat(_) => Answer::Heartbeat(Err(error)),
            Self::Leave(_) => Answer::Leave(Err(error)),
            Self::Commit(_) | Self::CommitInTransaction(..) => Answer::Commit(Err(error)),
            Self::EndTransaction(_) => Answer::EndTransaction(Err(error)),
            Self::FetchOffsets(_) => Answer::FetchOffsets(Err(error)),
            Self::DeleteOffsets(_) => Answer::DeleteOffsets(Err(error)),
            Self::ConsumerHeartbeat(_) => Answer::ConsumerHeartbeat(Err(error)),
            Self::Describe(_) => Answer::Describe(Err(error)),
            Self::DescribeConsumers(_) => Answer::DescribeConsumers(Err(error)),
            Self::List(_) => Answer::List(Err(error)),
            Self::Delete(_) => Answer::Delete(Err(error)),
        }
    }
}

impl Answer {
    /// How much it takes beyond what its question lets expect, in steps.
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

/// Who speaks for a group, and of which generation.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Caller {
    /// The group.
    pub group: String,
    /// The member's id; empty for who is none.
    pub member: String,
    /// The id that a static member keeps over restarts (KIP-345).
    pub instance: Option<String>,
    /// The generation that it knows of; negative for who is no member.
    pub generation: i32,
}

/// A way of assigning partitions that a member knows, with what it has to say about itself.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Protocol {
    /// Its name, such as `range`.
    pub name: String,
    /// For the leader; the coordinator need not understand it.
    pub metadata: Bytes,
}

/// See [`Request::Join`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct JoinGroup {
    /// The group.
    pub group: String,
    /// The member's id; empty if it has none yet.
    pub member: String,
    /// The id that a static member keeps over restarts (KIP-345).
    pub instance: Option<String>,
    /// What the client calls itself.
    pub client_id: String,
    /// From where it speaks.
    pub client_host: String,
    /// What kind of group: `consumer`, `connect`.
    pub protocol_type: String,
    /// What it can do, preferred ones first.
    pub protocols: Vec<Protocol>,
    /// After so much silence it counts as gone.
    pub session_timeout: Duration,
    /// So long it may take to join again.
    pub rebalance_timeout: Duration,
    /// It knows to join again with an id that it is given (KIP-394).
    pub takes_member_id: bool,
    /// As a leader it knows that there may be nothing to assign (KIP-814).
    pub can_skip_assignment: bool,
    /// Why it joins, for people.
    pub reason: Option<String>,
}

/// See [`Request::Join`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Joined {
    /// The generation that begins.
    pub generation: i32,
    /// What kind of group it is.
    pub protocol_type: Option<String>,
    /// The protocol that all members know.
    pub protocol: Option<String>,
    /// Who assigns.
    pub leader: Name,
    /// Who was asking.
    pub member: Name,
    /// The assignment stands, although the member leads (KIP-814).
    pub skip_assignment: bool,
    /// For the leader: everybody.
    pub members: Vec<JoinedMember>,
}

/// A member, as the leader sees it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct JoinedMember {
    /// Its id.
    pub id: Name,
    /// The id that it keeps over restarts.
    pub instance: Option<String>,
    /// What it said about itself under the protocol chosen.
    pub metadata: Bytes,
}

/// See [`Request::Sync`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SyncGroup {
    /// Who asks.
    pub from: Caller,
    /// What the member takes the group's kind for, if it says so.
    pub protocol_type: Option<String>,
    /// And the protocol.
    pub protocol: Option<String>,
    /// From the leader: what each member gets, by its id.
    pub assignments: Vec<(String, Bytes)>,
}

/// See [`Request::Sync`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Synced {
    /// What kind of group it is.
    pub protocol_type: Option<String>,
    /// The protocol chosen.
    pub protocol: Option<String>,
    /// What the member gets.
    pub assignment: Bytes,
}

/// See [`Request::Leave`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LeaveGroup {
    /// The group.
    pub group: String,
    /// Who is to go.
    pub members: Vec<Leaving>,
}

/// A member that is to go.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Leaving {
    /// Its id; empty where the instance says it all.
    pub member: String,
    /// The id that it keeps over restarts.
    pub instance: Option<String>,
}

/// See [`Request::Commit`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CommitOffsets {
    /// Who asks.
    pub from: Caller,
    /// How long to keep them; the broker's own time if nothing is said.
    pub retention: Option<Duration>,
    /// The offsets.
    pub offsets: Vec<CommitOffset>,
}

/// An offset to be kept.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CommitOffset {
    /// The topic.
    pub topic: String,
    /// Its partition.
    pub partition: PartitionIndex,
    /// The next record to be read.
    pub offset: Offset,
    /// The epoch of the last record read, -1 if unknown (KIP-320).
    pub leader_epoch: LeaderEpoch,
    /// Whatever the client wants to find again.
    pub metadata: String,
}

/// See [`Request::FetchOffsets`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct FetchOffsets {
    /// The group.
    pub group: String,
    /// Which ones; all if nothing is said.
    pub topics: Option<Vec<(String, Vec<PartitionIndex>)>>,
    /// The member that asks, and its epoch, in the consumer protocol.
    pub member: Option<(String, i32)>,
    /// Who asks goes on from them, and wants to know where a transaction may yet commit others.
    pub wants_stable: bool,
}

/// See [`Request::ConsumerHeartbeat`]. What is not said is as before.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ConsumerHeartbeat {
    /// The group.
    pub group: String,
    /// The member's id, which it has chosen itself.
    pub member: String,
    /// The epoch that it was told last; 0 to join, -1 to leave, -2 for a static member that will be back.
    pub epoch: i32,
    /// The id that it keeps over restarts.
    pub instance: Option<String>,
    /// Where it runs.
    pub rack: Option<String>,
    /// What the client calls itself.
    pub client_id: String,
    /// From where it speaks.
    pub client_host: String,
    /// The user that it has logged in as, if it has: a pattern means only topics that the user may know of.
    pub user: Option<Name>,
    /// So long it may take to give partitions back.
    pub rebalance_timeout: Option<Duration>,
    /// Topics that it reads,
    pub topics: Option<Vec<String>>,
    /// and a pattern of further ones; an empty one for none.
    pub pattern: Option<String>,
    /// Who is to assign.
    pub assignor: Option<String>,
    /// What it has.
    pub partitions: Option<BTreeSet<PartitionId>>,
    /// For a member of the classic protocol, which says all this when it joins: what it says besides.
    pub classic: Option<ClassicMember>,
}

/// What only members of the classic protocol say.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ClassicMember {
    /// After so much silence it counts as gone.
    pub session_timeout: Duration,
    /// What it can do, preferred ones first.
    pub protocols: Vec<Protocol>,
}

/// What such a member is told.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConsumerHeard {
    /// Its id.
    pub member: Name,
    /// Its epoch from now on.
    pub epoch: i32,
    /// When it is to be heard again.
    pub heartbeat_every: Duration,
    /// What it is to read; none if that is as before.
    pub assignment: Option<BTreeSet<PartitionId>>,
}

/// The offsets of one topic.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TopicOffsets {
    /// Its name.
    pub topic: String,
    /// By partition; none where nothing was kept.
    pub partitions: Vec<(PartitionIndex, Option<Committed>)>,
    /// Those for which a transaction may yet commit others, if that was asked.
    pub unstable: BTreeSet<PartitionIndex>,
}

/// That the partition of a group belongs to a transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Enrolment {
    /// Whose it is.
    pub holder: Incarnation,
    /// Where its coordinator has said so.
    pub enrolled: CoordinatorPosition,
}

/// An offset that was kept.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Committed {
    /// The next record to be read.
    pub offset: Offset,
    /// The epoch of the last record read, -1 if unknown.
    pub leader_epoch: LeaderEpoch,
    /// What the client said with it.
    pub metadata: String,
    /// When.
    pub at: TimestampMs,
    /// Up to when it is kept, if the client decided on that.
    pub expires: Option<TimestampMs>,
    /// Of which topic it is, if that is sure: another one may have its name later. Earlier versions did not write it down.
    pub topic_id: Option<TopicId>,
}

/// See [`Request::DeleteOffsets`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DeleteOffsets {
    /// The group.
    pub group: String,
    /// Of which partitions.
    pub partitions: Vec<(String, PartitionIndex)>,
}

/// See [`Request::List`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ListGroups {
    /// Only those whose names begin so,
    pub prefix: String,
    /// and only those behind this one.
    pub after: Option<Name>,
}

/// A group in a list.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupSummary {
    /// Its name.
    pub group: Name,
    /// How it is.
    pub state: GroupState,
    /// Which protocol its members speak.
    pub kind: GroupType,
    /// What kind of group; none where only offsets were ever committed.
    pub protocol_type: Option<String>,
    /// Members.
    pub members: usize,
}

/// All about a group but its offsets.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupDescription {
    /// How it is.
    pub state: GroupState,
    /// Which protocol its members speak.
    pub kind: GroupType,
    /// Since when.
    pub since: TimestampMs,
    /// Its generation.
    pub generation: i32,
    /// What kind of group; none where only offsets were ever committed.
    pub protocol_type: Option<String>,
    /// The protocol chosen.
    pub protocol: Option<String>,
    /// Who assigns.
    pub leader: Option<Name>,
    /// Its members, by id.
    pub members: Vec<MemberDescription>,
    /// Newcomers that were given an id and have not joined with it yet.
    pub newcomers: usize,
    /// Its last rebalances, oldest first.
    pub rebalances: Vec<Rebalance>,
}

/// All about a member.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MemberDescription {
    /// Its id.
    pub id: Name,
    /// The id that it keeps over restarts.
    pub instance: Option<String>,
    /// What the client calls itself.
    pub client_id: String,
    /// From where it speaks.
    pub client_host: String,
    /// After so much silence it counts as gone.
    pub session_timeout: Duration,
    /// So long it may take to join again.
    pub rebalance_timeout: Duration,
    /// How far it is in the generation that begins.
    pub step: MemberStep,
    /// Since when nothing was heard of it.
    pub silent_for: Duration,
    /// What it said about itself under the protocol chosen.
    pub metadata: Bytes,
    /// What it has been assigned.
    pub assignment: Bytes,
}
