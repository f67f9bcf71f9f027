//! JSON documents for consumer groups.

use ringmain_client::{
    GroupListing, GroupLoss, GroupMemberDescription, GroupRebalance, TimestampMs, assigned_partitions,
};

use super::queue::QueuePartitionDocument;
use super::responses;
use crate::consumers::{ConsumedPartition, Finding, GroupStatus, Move};

responses! {
    /// Consumer groups by name.
    struct GroupsDocument {
        groups: Vec<GroupListingDocument>,
    }

    /// A group in a list.
    struct GroupListingDocument {
        group: String,
        /// Empty, PreparingRebalance, CompletingRebalance or Stable.
        state: String,
        /// "share" for a queue; null if the group has only ever committed offsets.
        protocol_type: Option<String>,
        members: u32,
    }

    /// A group, its members and its progress. A queue has the protocol type "share", and 0 in the times of the group and its members.
    struct GroupDocument {
        group: String,
        /// Empty, PreparingRebalance, CompletingRebalance or Stable.
        state: String,
        since_ms: i64,
        generation: i32,
        protocol_type: Option<String>,
        /// The partition assignment strategy.
        protocol: Option<String>,
        leader: Option<String>,
        /// Records that the group has not read, as far as known.
        lag: i64,
        /// Whether `lag` lacks partitions whose leaders have not responded.
        partial: bool,
        /// Records that were deleted before the group had finished them, since the last acknowledgement.
        lost: u64,
        members: Vec<GroupMemberDocument>,
        partitions: Vec<GroupPartitionDocument>,
        /// The most recent rebalances, oldest first.
        rebalances: Vec<RebalanceDocument>,
    }

    /// A group member.
    struct GroupMemberDocument {
        member: String,
        /// The static instance id, which persists across restarts.
        instance: Option<String>,
        client: String,
        host: String,
        /// The member's step in the rebalance: to_join, joined, to_sync, synced or assigned.
        step: String,
        /// The time since the member was last heard from.
        silent_ms: u64,
        session_timeout_ms: u32,
        rebalance_timeout_ms: u32,
        partitions: Vec<TopicPartitionDocument>,
    }

    /// A partition, identified by topic name and index.
    struct TopicPartitionDocument {
        topic: String,
        partition: u32,
    }

    /// A group's progress in a partition.
    struct GroupPartitionDocument {
        topic: String,
        partition: u32,
        /// The next offset to read; null if the group has not committed one. For a queue, the first unfinished offset.
        committed_offset: Option<i64>,
        committed_at_ms: Option<i64>,
        end_offset: Option<i64>,
        lag: Option<i64>,
        /// Records that were deleted before the group had finished them, since the last acknowledgement.
        lost: u64,
        /// The timestamp of the first record that the group has not read.
        waits_since_ms: Option<i64>,
        /// The member that the partition is assigned to.
        member: Option<String>,
        /// Present if the group is a queue.
        #[serde(skip_serializing_if = "Option::is_none")]
        queue: Option<QueuePartitionDocument>,
    }

    /// A past rebalance.
    struct RebalanceDocument {
        at_ms: i64,
        /// Null if the rebalance has not completed.
        ended_ms: Option<i64>,
        member: String,
        /// The member's action that triggered the rebalance.
        cause: String,
        reason: Option<String>,
    }

    /// A diagnosis of a group's state.
    struct ExplanationDocument {
        group: String,
        state: String,
        /// Whether no action is needed.
        well: bool,
        findings: Vec<FindingDocument>,
    }

    /// One finding of a diagnosis.
    struct FindingDocument {
        /// A stable name.
        code: String,
        /// Whether action is needed.
        trouble: bool,
        what: String,
        advice: String,
    }

    /// The new offsets of a group.
    struct SeekDocument {
        group: String,
        /// Whether the offsets were only computed, not committed.
        dry_run: bool,
        partitions: Vec<MoveDocument>,
        /// The pending dead letters of a queue that are discarded, if there are any.
        #[serde(skip_serializing_if = "Option::is_none")]
        discarded_dead_letters: Option<u32>,
    }

    /// The change of a group's offset in one partition.
    struct MoveDocument {
        topic: String,
        partition: u32,
        /// Null if the group had no committed offset.
        from_offset: Option<i64>,
        to_offset: i64,
    }

    /// The losses that were acknowledged.
    struct AcknowledgedDocument {
        group: String,
        /// The lost records of all partitions.
        lost: u64,
        partitions: Vec<LostRecordsDocument>,
    }

    /// What a group has lost in one partition.
    struct LostRecordsDocument {
        topic: String,
        partition: u32,
        lost: u64,
    }

    /// The deleted groups.
    struct DeletedGroupsDocument {
        groups: Vec<String>,
        /// The pending dead letters of a queue that are discarded, if there are any.
        #[serde(skip_serializing_if = "Option::is_none")]
        discarded_dead_letters: Option<u32>,
    }
}

impl GroupsDocument {
    /// Builds the list of consumer groups.
    pub fn new(groups: Vec<GroupListing>) -> Self {
        let listed = |GroupListing { group, state, protocol_type, members }| GroupListingDocument {
            group,
            state,
            protocol_type,
            members,
        };
        Self { groups: groups.into_iter().map(listed).collect() }
    }
}

impl GroupDocument {
    /// Describes a group with its members and offsets.
    pub fn new(status: &GroupStatus) -> Self {
        let GroupStatus { name, group, shares } = status;
        Self {
            group: name.clone(),
            state: group.state.clone(),
            since_ms: group.since.get(),
            generation: group.generation,
            protocol_type: group.protocol_type.clone(),
            protocol: group.protocol.clone(),
            leader: group.leader.clone(),
            lag: shares.iter().filter_map(ConsumedPartition::lag).sum(),
            partial: shares.iter().any(|it| it.is_unavailable() || it.is_unreadable()),
            lost: shares.iter().map(ConsumedPartition::lost).sum(),
            members: group.members.iter().map(GroupMemberDocument::new).collect(),
            partitions: shares.iter().map(GroupPartitionDocument::new).collect(),
            rebalances: group.rebalances.iter().map(RebalanceDocument::new).collect(),
        }
    }
}

impl GroupMemberDocument {
    fn new(member: &GroupMemberDescription) -> Self {
        let position = |(topic, partition): (String, ringmain_client::PartitionIndex)| {
            TopicPartitionDocument { topic, partition: partition.get() }
        };
        Self {
            member: member.member.clone(),
            instance: member.instance.clone(),
            client: member.client.clone(),
            host: member.host.trim_start_matches('/').to_owned(),
            step: member.step.clone(),
            silent_ms: member.silent_ms,
            session_timeout_ms: member.session_timeout_ms,
            rebalance_timeout_ms: member.rebalance_timeout_ms,
            partitions: assigned_partitions(member).unwrap_or_default().into_iter().map(position).collect(),
        }
    }
}

impl GroupPartitionDocument {
    fn new(share: &ConsumedPartition) -> Self {
        Self {
            topic: share.topic.clone(),
            partition: share.partition.get(),
            committed_offset: share.committed.map(|(offset, _)| offset.get()),
            committed_at_ms: share.committed.filter(|_| share.queue.is_none()).map(|(_, at)| at.get()),
            end_offset: share.ends.map(|ends| ends.stored_end.get()),
            lag: share.lag(),
            lost: share.lost(),
            waits_since_ms: share.waits_since.map(TimestampMs::get),
            member: share.member.clone(),
            queue: share.queue.as_ref().map(QueuePartitionDocument::new),
        }
    }
}

impl RebalanceDocument {
    fn new(rebalance: &GroupRebalance) -> Self {
        let GroupRebalance { at, ended, member, cause, reason } = rebalance.clone();
        Self { at_ms: at.get(), ended_ms: ended.map(TimestampMs::get), member, cause, reason }
    }
}

impl ExplanationDocument {
    /// Builds the diagnosis of a group from its findings.
    pub fn new(status: &GroupStatus, findings: Vec<Finding>) -> Self {
        let document = |Finding { code, needs_action, what, advice }| FindingDocument {
            code: String::from(code),
            trouble: needs_action,
            what,
            advice,
        };
        Self {
            group: status.name.clone(),
            state: status.group.state.clone(),
            well: !findings.iter().any(|finding| finding.needs_action),
            findings: findings.into_iter().map(document).collect(),
        }
    }
}

impl SeekDocument {
    /// Describes an offset reset, or what a dry run would change.
    pub fn new(group: &str, dry_run: bool, moves: &[Move], letters: u32) -> Self {
        let document = |one: &Move| MoveDocument {
            topic: one.topic.clone(),
            partition: one.partition.get(),
            from_offset: one.from.map(|from| from.get()),
            to_offset: one.to.get(),
        };
        Self {
            group: group.to_owned(),
            dry_run,
            partitions: moves.iter().map(document).collect(),
            discarded_dead_letters: (letters > 0).then_some(letters),
        }
    }
}

impl AcknowledgedDocument {
    /// Describes the acknowledgement of these losses.
    pub fn new(group: &str, losses: &[GroupLoss]) -> Self {
        let document = |loss: &GroupLoss| LostRecordsDocument {
            topic: loss.topic.clone(),
            partition: loss.partition.get(),
            lost: loss.records,
        };
        Self {
            group: group.to_owned(),
            lost: losses.iter().map(|loss| loss.records).sum(),
            partitions: losses.iter().map(document).collect(),
        }
    }
}

impl DeletedGroupsDocument {
    /// Describes the deletion of groups that had this many pending dead letters.
    pub fn new(groups: Vec<String>, letters: u32) -> Self {
        Self { groups, discarded_dead_letters: (letters > 0).then_some(letters) }
    }
}
