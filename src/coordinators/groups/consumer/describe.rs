//! A group, as people and tools see it.

use std::collections::BTreeMap;

use ringmain_shard::time::Mono;
use ringmain_wire::consumer_protocol::{PROTOCOL_TYPE, encode_assignment, encode_subscription};
use ringmain_wire::ids::{PartitionIndex, TopicId};

use super::{ConsumerGroup, Member, Partitions, Step};
use crate::groups::{
    GroupDescription, GroupState, GroupSummary, GroupType, MemberDescription, MemberStep, Name,
};

/// All about a group of the consumer protocol.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConsumerGroupDescription {
    /// How it is.
    pub state: GroupState,
    /// The epoch of the group,
    pub epoch: i32,
    /// and the one that targets were worked out for.
    pub target_epoch: i32,
    /// Who works them out.
    pub assignor: &'static str,
    /// Its members, by id.
    pub members: Vec<ConsumerMemberDescription>,
}

/// All about a member of such a group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConsumerMemberDescription {
    /// Its id.
    pub id: Name,
    /// The id that it keeps over restarts.
    pub instance: Option<String>,
    /// Where it runs.
    pub rack: Option<String>,
    /// The epoch that it was told last.
    pub epoch: i32,
    /// What the client calls itself.
    pub client_id: String,
    /// From where it speaks.
    pub client_host: String,
    /// The topics that it names.
    pub topics: Vec<String>,
    /// And those that it describes.
    pub pattern: Option<String>,
    /// The protocol that it speaks.
    pub kind: GroupType,
    /// What it has,
    pub assigned: Vec<TopicShare>,
    /// and what it is to have.
    pub target: Vec<TopicShare>,
}

/// Partitions of one topic.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TopicShare {
    /// The topic,
    pub id: TopicId,
    /// and its name.
    pub topic: String,
    /// Which ones.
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

    /// In the terms of the classic protocol, where all kinds of groups are described alike.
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
            assigned: shares(&member.assigned, &names),
            target: shares(&member.target, &names),
        };
        ConsumerGroupDescription {
            state: self.state(),
            epoch: self.epoch,
            target_epoch: self.target_epoch,
            assignor: self.assignor().name(),
            members: self.members.iter().map(member).collect(),
        }
    }

    fn names(&self) -> BTreeMap<TopicId, &str> {
        self.interests.topics().map(|(name, topic)| (topic.id, &**name)).collect()
    }

    fn describe_member(
        &self,
        now: Mono,
        id: &Name,
        member: &Member,
        names: &BTreeMap<TopicId, &str>,
    ) -> MemberDescription {
        let assigned = shares(&member.assigned, names);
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
            silent_for: now.since(member.heard),
            metadata: encode_subscription(self.interests.reads(member.interest).keys().map(|topic| &**topic))
                .into(),
            assignment: encode_assignment(assigned.iter().map(|share| (&*share.topic, &*share.partitions)))
                .into(),
        }
    }
}

/// By topic. Of topics that are gone there are no names to tell.
fn shares(partitions: &Partitions, names: &BTreeMap<TopicId, &str>) -> Vec<TopicShare> {
    let mut shares: Vec<TopicShare> = Vec::new();
    for partition in partitions {
        match shares.last_mut().filter(|share| share.id == partition.topic) {
            Some(share) => share.partitions.push(partition.index),
            None => {
                let Some(topic) = names.get(&partition.topic) else { continue };
                let (id, topic) = (partition.topic, (*topic).to_owned());
                shares.push(TopicShare { id, topic, partitions: vec![partition.index] });
            }
        }
    }
    shares
}
