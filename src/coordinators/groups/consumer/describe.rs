//! Describes consumer protocol groups for users and tools.

use ringmain_base::time::Mono;
use ringmain_wire::collections::SortedMap;
use ringmain_wire::consumer_protocol::{PROTOCOL_TYPE, encode_assignment, encode_subscription};
use ringmain_wire::ids::{PartitionIndex, TopicId};

use super::{ConsumerGroup, Member, Partitions, Step};
use crate::groups::{
    GroupDescription, GroupState, GroupSummary, GroupType, MemberDescription, MemberStep, Name,
};

/// A full description of a consumer protocol group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConsumerGroupDescription {
    /// The group's state.
    pub state: GroupState,
    /// The group epoch.
    pub epoch: i32,
    /// The epoch for which the targets were computed.
    pub target_epoch: i32,
    /// The assignor that computes the targets.
    pub assignor: &'static str,
    /// The members, sorted by id.
    pub members: Vec<ConsumerMemberDescription>,
}

/// A full description of a member of a consumer protocol group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConsumerMemberDescription {
    /// The member's id.
    pub id: Name,
    /// The id that a static member keeps across restarts.
    pub instance: Option<String>,
    /// The member's rack.
    pub rack: Option<String>,
    /// The last epoch that the member was given.
    pub epoch: i32,
    /// The client id.
    pub client_id: String,
    /// The client's address.
    pub client_host: String,
    /// The topics that the member subscribes to by name.
    pub topics: Vec<String>,
    /// The pattern that the member subscribes to.
    pub pattern: Option<String>,
    /// The protocol that the member uses.
    pub kind: GroupType,
    /// The current assignment.
    pub assigned: Vec<TopicShare>,
    /// The target assignment.
    pub target: Vec<TopicShare>,
}

/// Partitions of one topic.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TopicShare {
    /// The topic's id.
    pub id: TopicId,
    /// The topic's name.
    pub topic: String,
    /// The partition indexes.
    pub partitions: Vec<PartitionIndex>,
}

impl ConsumerGroup {
    fn state(&self) -> GroupState {
        if self.members.is_empty() {
            GroupState::Empty
        } else if self.epoch > self.target_epoch {
            GroupState::Assigning
        } else if self.members.values().all(|member| member.is_at(self.target_epoch)) {
            GroupState::Stable
        } else {
            GroupState::Reconciling
        }
    }

    pub(in crate::groups) fn summary(&self) -> GroupSummary {
        GroupSummary {
            group: self.name.clone(),
            state: self.state(),
            kind: GroupType::Consumer,
            protocol_type: Some(PROTOCOL_TYPE.to_owned()),
            members: self.members.len(),
        }
    }

    /// Describes the group in the terms of the classic protocol, which is the common format for all kinds of groups.
    pub(in crate::groups) fn describe(&self, now: Mono) -> GroupDescription {
        let names = self.names();
        let last = self.rebalances.back();
        GroupDescription {
            state: self.state(),
            kind: GroupType::Consumer,
            since: last.map_or(self.since, |last| last.ended.unwrap_or(last.at)),
            generation: self.epoch,
            protocol_type: Some(PROTOCOL_TYPE.to_owned()),
            protocol: Some(self.assignor().name().to_owned()),
            leader: None,
            members: self
                .members
                .iter()
                .map(|(id, member)| self.describe_member(now, id, member, &names))
                .collect(),
            newcomers: 0,
            rebalances: self.rebalances.iter().cloned().collect(),
        }
    }

    pub(in crate::groups) fn describe_in_full(&self) -> ConsumerGroupDescription {
        let names = self.names();
        let member = |(id, member): (&Name, &Member)| ConsumerMemberDescription {
            id: id.clone(),
            instance: member.about.instance.clone(),
            rack: member.about.rack.clone(),
            epoch: member.epoch,
            client_id: member.about.client_id.clone(),
            client_host: member.about.client_host.clone(),
            topics: member.about.topics.iter().cloned().collect(),
            pattern: member.about.pattern.clone(),
            kind: if member.about.classic.is_some() { GroupType::Classic } else { GroupType::Consumer },
            assigned: group_by_topic(&member.assigned, &names),
            target: group_by_topic(&member.target, &names),
        };
        ConsumerGroupDescription {
            state: self.state(),
            epoch: self.epoch,
            target_epoch: self.target_epoch,
            assignor: self.assignor().name(),
            members: self.members.iter().map(member).collect(),
        }
    }

    fn names(&self) -> SortedMap<TopicId, &str> {
        self.interests.topics().map(|(name, topic)| (topic.id, &**name)).collect()
    }

    fn describe_member(
        &self,
        now: Mono,
        id: &Name,
        member: &Member,
        names: &SortedMap<TopicId, &str>,
    ) -> MemberDescription {
        let assigned = group_by_topic(&member.assigned, names);
        MemberDescription {
            id: id.clone(),
            instance: member.about.instance.clone(),
            client_id: member.about.client_id.clone(),
            client_host: member.about.client_host.clone(),
            session_timeout: member.session_timeout,
            rebalance_timeout: member.about.rebalance_timeout,
            step: match member.step {
                Step::Revoking => MemberStep::ToRelease,
                Step::Waiting => MemberStep::AwaitsRelease,
                Step::Stable => MemberStep::Assigned,
            },
            silent_for: now.since(member.last_heartbeat),
            metadata: encode_subscription(
                self.interests
                    .reads(member.interest)
                    .keys()
                    .map(|topic| &**topic)
                    .collect::<Vec<_>>()
                    .into_iter(),
            )
            .into(),
            assignment: encode_assignment(assigned.iter().map(|share| (&*share.topic, &*share.partitions)))
                .into(),
        }
    }
}

/// Groups partitions by topic. Deleted topics are omitted, because their names are unknown.
fn group_by_topic(partitions: &Partitions, names: &SortedMap<TopicId, &str>) -> Vec<TopicShare> {
    let mut group_by_topic: Vec<TopicShare> = Vec::new();
    for partition in partitions {
        match group_by_topic.last_mut().filter(|share| share.id == partition.topic) {
            Some(share) => share.partitions.push(partition.index),
            None => {
                let Some(topic) = names.get(&partition.topic) else { continue };
                let (id, topic) = (partition.topic, (*topic).to_owned());
                group_by_topic.push(TopicShare { id, topic, partitions: vec![partition.index] });
            }
        }
    }
    group_by_topic
}
