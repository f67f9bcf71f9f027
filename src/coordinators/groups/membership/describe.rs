//! Describes classic protocol groups for users and tools.

use core::fmt;

use ringmain_base::time::Mono;
use ringmain_wire::collections::SortedSet;
use ringmain_wire::consumer_protocol::{PROTOCOL_TYPE, decode_subscription};

use super::member::{Member, Waiting};
use super::{Membership, Phase};
use crate::groups::offsets::Retention;
use crate::groups::{GroupDescription, GroupSummary, MemberDescription, Name};

/// The state of a group, with Kafka's names.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum GroupState {
    /// The group has no members.
    Empty,
    /// Members are joining the next generation.
    PreparingRebalance,
    /// The leader is computing the assignment.
    CompletingRebalance,
    /// Every member has an assignment.
    Stable,
    /// In the consumer protocol: the target assignment has to be recomputed.
    Assigning,
    /// In the consumer protocol: members are releasing partitions that others should get.
    Reconciling,
}

/// The protocol that the members of a group use.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum GroupType {
    /// Members join, and one of them computes the assignment.
    Classic,
    /// The coordinator assigns (KIP-848).
    Consumer,
}

impl GroupType {
    /// Returns Kafka's name for the type.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Classic => "classic",
            Self::Consumer => "consumer",
        }
    }
}

impl GroupState {
    /// Returns Kafka's name for the state.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Empty => "Empty",
            Self::PreparingRebalance => "PreparingRebalance",
            Self::CompletingRebalance => "CompletingRebalance",
            Self::Stable => "Stable",
            Self::Assigning => "Assigning",
            Self::Reconciling => "Reconciling",
        }
    }
}

impl fmt::Display for GroupType {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(self.name())
    }
}

impl fmt::Display for GroupState {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(self.name())
    }
}

/// A member's progress in a rebalance.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MemberStep {
    /// The member has not joined the next generation yet.
    ToJoin,
    /// The member is waiting for the next generation to begin.
    Joined,
    /// The member has not requested its assignment yet.
    ToSync,
    /// The member is waiting for its assignment.
    Synced,
    /// The member has its assignment.
    Assigned,
    /// The member has not released its revoked partitions yet.
    ToRelease,
    /// The member is waiting for other members to release partitions.
    AwaitsRelease,
}

impl Membership {
    pub(super) fn state(&self) -> GroupState {
        match self.phase {
            Phase::Empty => GroupState::Empty,
            Phase::Joining { .. } => GroupState::PreparingRebalance,
            Phase::Syncing { .. } => GroupState::CompletingRebalance,
            Phase::Stable { .. } => GroupState::Stable,
        }
    }

    pub(in crate::groups) fn summary(&self) -> GroupSummary {
        GroupSummary {
            group: self.group.clone(),
            state: self.state(),
            kind: GroupType::Classic,
            protocol_type: self.protocol_type.clone(),
            members: self.members.len(),
        }
    }

    pub(in crate::groups) fn describe(&self, now: Mono) -> GroupDescription {
        GroupDescription {
            state: self.state(),
            kind: GroupType::Classic,
            since: self.since,
            generation: self.generation,
            protocol_type: self.protocol_type.clone(),
            protocol: self.protocol.clone(),
            leader: self.leader.clone(),
            members: self.members.iter().map(|(id, member)| self.describe_member(now, id, member)).collect(),
            newcomers: self.newcomers.len(),
            rebalances: self.rebalances.iter().cloned().collect(),
        }
    }

    fn describe_member(&self, now: Mono, id: &Name, member: &Member) -> MemberDescription {
        let step = match (&self.phase, member.waiting) {
            (_, Some(Waiting::Join(_))) => MemberStep::Joined,
            (_, Some(Waiting::Sync(_))) => MemberStep::Synced,
            (Phase::Joining { .. }, None) => MemberStep::ToJoin,
            (Phase::Stable { missing }, None) if !missing.contains(id) => MemberStep::Assigned,
            (_, None) => MemberStep::ToSync,
        };
        MemberDescription {
            id: id.clone(),
            instance: member.instance.clone(),
            client_id: member.client_id.clone(),
            client_host: member.client_host.clone(),
            session_timeout: member.session_timeout,
            rebalance_timeout: member.rebalance_timeout,
            step,
            silent_for: now.since(member.last_seen),
            metadata: self.protocol.as_deref().map(|protocol| member.metadata(protocol)).unwrap_or_default(),
            assignment: member.assignment.clone(),
        }
    }

    /// Returns whether the members are consumers, i.e. use Kafka's `consumer` protocol type.
    pub(in crate::groups) fn has_consumers(&self) -> bool {
        self.protocol_type.as_deref() == Some(PROTOCOL_TYPE)
    }

    /// Returns the topics that the members subscribe to, or `None` if any member's subscription is unknown.
    pub(in crate::groups) fn topics(&self) -> Option<SortedSet<&str>> {
        if !self.has_consumers() {
            return None;
        }
        let mut topics = SortedSet::new();
        for member in self.members.values() {
            // During a rebalance there may be no common protocol, but all of a member's protocols list the same topics.
            let chosen =
                member.protocols.iter().find(|protocol| Some(&protocol.name) == self.protocol.as_ref());
            let protocol = chosen.or(member.protocols.first())?;
            topics.extend(decode_subscription(&protocol.metadata)?);
        }
        Some(topics)
    }

    /// Returns the rule by which the group's offsets expire.
    pub(in crate::groups) fn retention(&self) -> Retention {
        match self.phase {
            _ if self.protocol_type.is_none() => Retention::SinceCommit,
            Phase::Empty => Retention::Since(self.since),
            Phase::Stable { .. } if self.has_consumers() => Retention::SinceCommit,
            _ => Retention::Keep,
        }
    }
}
