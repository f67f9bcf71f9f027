//! A group, as people and tools see it.

use core::fmt;
use std::collections::BTreeSet;

use ringmain_shard::time::Mono;
use ringmain_wire::consumer_protocol::{PROTOCOL_TYPE, decode_subscription};

use super::member::{Member, Waiting};
use super::{Membership, Phase};
use crate::groups::offsets::Retention;
use crate::groups::{GroupDescription, GroupSummary, MemberDescription, Name};

/// How a group is, by Kafka's names.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum GroupState {
    /// Without members.
    Empty,
    /// Members join the next generation.
    PreparingRebalance,
    /// The leader assigns.
    CompletingRebalance,
    /// Everybody has an assignment.
    Stable,
    /// In the consumer protocol: who is to read what has to be worked out anew.
    Assigning,
    /// In the consumer protocol: members give back what others are to have.
    Reconciling,
}

/// Which protocol the members of a group speak.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum GroupType {
    /// They join, and one of them assigns.
    Classic,
    /// The coordinator assigns (KIP-848).
    Consumer,
}

impl GroupType {
    /// Its name, as Kafka has it.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Classic => "classic",
            Self::Consumer => "consumer",
        }
    }
}

impl GroupState {
    /// Its name, as Kafka has it.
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

/// How far a member is on its way into a generation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MemberStep {
    /// It is to join the next generation and has not.
    ToJoin,
    /// It waits for the next generation to begin.
    Joined,
    /// It is to ask for its assignment and has not.
    ToSync,
    /// It waits for its assignment.
    Synced,
    /// It has its assignment.
    Assigned,
    /// It is to give partitions back and has not.
    ToRelease,
    /// It waits for partitions that others are to give back.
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
            silent_for: now.since(member.heard),
            metadata: self.protocol.as_deref().map(|protocol| member.metadata(protocol)).unwrap_or_default(),
            assignment: member.assignment.clone(),
        }
    }

    /// Whether members speak Kafka's consumer protocol.
    pub(in crate::groups) fn has_consumers(&self) -> bool {
        self.protocol_type.as_deref() == Some(PROTOCOL_TYPE)
    }

    /// The topics that members read, as far as they tell; none if one of them does not.
    pub(in crate::groups) fn topics(&self) -> Option<BTreeSet<&str>> {
        if !self.has_consumers() {
            return None;
        }
        let mut topics = BTreeSet::new();
        for member in self.members.values() {
            // While members join there may be no protocol common to all: any that a member knows says the same of topics.
            let chosen =
                member.protocols.iter().find(|protocol| Some(&protocol.name) == self.protocol.as_ref());
            let protocol = chosen.or(member.protocols.first())?;
            topics.extend(decode_subscription(&protocol.metadata)?);
        }
        Some(topics)
    }

    /// Which offsets it may do without.
    pub(in crate::groups) fn retention(&self) -> Retention {
        match self.phase {
            _ if self.protocol_type.is_none() => Retention::SinceCommit,
            Phase::Empty => Retention::Since(self.since),
            Phase::Stable { .. } if self.has_consumers() => Retention::SinceCommit,
            _ => Retention::Keep,
        }
    }
}
