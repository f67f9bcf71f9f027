//! Members of the classic protocol in a group whose coordinator assigns, as while consumers are restarted one after the other with
//! `group.protocol=consumer`, or back.
//!
//! What such a member says when it joins is taken for a heartbeat that tells all. To another assignment it gets by joining again: the
//! answers to its heartbeats ask for that, and by then it has given back what it says it no longer has.

use std::sync::Arc;

use bytes::Bytes;
use ringmain_wire::consumer_protocol::{
    PROTOCOL_TYPE, Shares, decode_assignment, decode_owned, decode_subscription, encode_assignment,
    has_user_data,
};
use ringmain_wire::ids::{PartitionId, PartitionIndex};

use super::heartbeat::JOINS;
use super::{AWAY, ConsumerGroup, Member, Partitions, Step, Subscriber};
use crate::groups::context::Context;
use crate::groups::journal::Then;
use crate::groups::membership::Membership;
use crate::groups::record::{Generation, MemberRecord, Record};
use crate::groups::{
    Caller, Cause, ClassicMember, ConsumerHeartbeat, GROUP_BYTES_MAX, GroupError, JoinGroup, Name, SyncGroup,
    Synced, Topics,
};

/// Ways of assigning that add to an assignment only what they want to find again, as librdkafka's does: members can do without that.
const STICKY: [&str; 2] = ["sticky", "cooperative-sticky"];

impl ConsumerGroup {
    /// A group whose members have assigned among themselves. They keep what they have; an error where they need more than the names of
    /// their partitions, or where there is no place for who joins with that instance id.
    pub(in crate::groups) fn of_classic(
        cx: &Context<'_>,
        topics: &dyn Topics,
        name: &Name,
        membership: &Membership,
        instance: Option<&str>,
    ) -> Result<Self, GroupError> {
        let generation = membership.hand_over().ok_or(GroupError::OtherProtocol)?;
        let Generation { number, protocol, members, .. } = generation;
        let is_back =
            instance.is_some() && members.iter().any(|member| member.instance.as_deref() == instance);
        if members.len() >= cx.settings.members_max && !is_back {
            return Err(GroupError::Full);
        }
        let protocol = protocol.unwrap_or_default();
        let is_sticky = STICKY.contains(&protocol.as_str());
        let mut group = Self::new(name.clone(), cx.now.wall, number);
        let mut owned: Vec<(Name, Partitions)> = Vec::new();
        for record in members {
            let MemberRecord { id, metadata, assignment, .. } = record;
            // Others may join who know another one of them.
            let protocols = membership.protocols_of(&id);
            let read = decode_subscription(&metadata).zip(decode_owned(&metadata));
            let told = decode_assignment(&assignment).filter(|_| is_sticky || !has_user_data(&assignment));
            let (Some((reads, has)), Some(told)) = (read, told) else {
                return Err(GroupError::OtherProtocol);
            };
            let reads = reads.into_iter().map(str::to_owned).collect();
            let mut assigned = identify(told, topics);
            // Some assignors have given a partition to two members.
            assigned.retain(|partition| !group.holders.contains_key(partition));
            owned.push((id.clone(), identify(has, topics)));
            let about = Subscriber {
                instance: record.instance,
                client_id: record.client_id,
                client_host: record.client_host,
                topics: reads,
                rebalance_timeout: record.rebalance_timeout,
                classic: Some(ClassicMember { session_timeout: record.session_timeout, protocols }),
                ..Subscriber::default()
            };
            let (target, epoch) = (Arc::new(assigned.clone()), number);
            let member = Member { about, epoch, epoch_before: epoch, assigned, target, ..Member::default() };
            group.insert(id, member);
        }
        // Who keeps what need not move may still read what its leader has taken from it, until it joins without that.
        for (id, mut kept) in owned {
            kept.retain(|partition| !group.holders.contains_key(partition));
            group.holders.extend(kept.iter().map(|&partition| (partition, id.clone())));
            if let Some(member) = group.members.get_mut(&id) {
                member.assigned.extend(kept);
                member.note_held();
            }
            group.count(&id);
        }
        // What they have may be of a generation that was about to end, so it is shared out anew in any case.
        group.epoch += i32::from(!group.members.is_empty());
        if group.logged_bytes() > GROUP_BYTES_MAX { Err(GroupError::Full) } else { Ok(group) }
    }

    /// From now on its members are heard of here.
    pub(in crate::groups) fn begin(&mut self, cx: &mut Context<'_>) {
        let ids: Vec<Name> = self.members.keys().cloned().collect();
        ids.iter().for_each(|id| self.hear(cx, id));
        self.forget_log();
    }

    /// Whether no member of the consumer protocol is there. Static ones that have stopped may come back with the other one.
    pub(in crate::groups) fn is_left(&self) -> bool {
        self.members.values().all(|member| member.about.classic.is_some() || member.epoch == AWAY)
    }

    /// Ends the group: its members of the classic protocol go on as this generation, which is at least that number.
    pub(in crate::groups) fn hand_over(
        &mut self,
        cx: &mut Context<'_>,
        topics: &dyn Topics,
        number: i32,
    ) -> Generation {
        let mut known = self.members.values().filter_map(|member| member.about.classic.as_ref());
        let protocols = known.next().into_iter().flat_map(|classic| &classic.protocols);
        let protocol =
            protocols.map(|protocol| &protocol.name).find(|name| self.is_common(name, None)).cloned();
        let name = protocol.as_deref().unwrap_or_default();
        let members =
            self.members.iter().filter_map(|(id, member)| member.record(id, name, topics)).collect();
        // They go on speaking of the last epoch that they were told.
        let epochs = self.members.values().map(|member| member.epoch).chain([self.target_epoch]);
        let number = epochs.fold(number, i32::max);
        let ids: Vec<Name> = self.members.keys().cloned().collect();
        for id in &ids {
            self.take(cx, id);
            self.since = cx.now.wall;
        }
        // They join again, as members of that generation.
        self.refuse_all(cx, &GroupError::Rebalancing);
        let generation = Generation {
            protocol_type: Some(PROTOCOL_TYPE.to_owned()),
            number,
            protocol,
            leader: None,
            since: Some(self.since),
            members,
        };
        let record = Record::Group { group: self.name.clone(), generation: Some(generation.clone()) };
        let records = self.tombstones().chain([record]).collect();
        cx.out.journal.push(cx.now.wall, records, Then::Nothing);
        generation
    }

    /// A request to join as the heartbeat that says the same.
    pub(in crate::groups) fn translate(
        &self,
        cx: &mut Context<'_>,
        topics: &dyn Topics,
        join: JoinGroup,
    ) -> Result<ConsumerHeartbeat, GroupError> {
        let JoinGroup { group, member, instance, client_id, client_host, protocol_type, protocols, .. } =
            join;
        let metadata = protocols.first().map(|protocol| &protocol.metadata);
        let told = metadata.and_then(|told| decode_subscription(told).zip(decode_owned(told)));
        // What a static member knew before it came back does not count.
        let before = instance.as_ref().and_then(|instance| self.instances.get(instance));
        let is_common = protocols.iter().any(|protocol| self.is_common(&protocol.name, before));
        let Some((reads, has)) = told.filter(|_| protocol_type == PROTOCOL_TYPE && is_common) else {
            return Err(GroupError::InconsistentProtocol);
        };
        let reads = reads.into_iter().map(str::to_owned).collect();
        let known = match member.as_str() {
            "" => None,
            // Whose instance id somebody else has by now does not get it back.
            id if instance.is_some() => Some(self.find(id, instance.as_deref())?),
            id => self.members.get_key_value(id).map(|(id, _)| id.clone()),
        };
        let epoch = match known.map(|id| &self.members[&id]) {
            Some(known) if known.about.classic.is_none() => return Err(GroupError::UnknownMember),
            Some(known) => known.epoch,
            None => JOINS,
        };
        let member = if member.is_empty() {
            let id = cx.ids.make(instance.as_deref().unwrap_or(&client_id));
            if instance.is_none() && join.takes_member_id {
                return Err(GroupError::MemberIdRequired(id));
            }
            id.to_string()
        } else {
            member
        };
        Ok(ConsumerHeartbeat {
            group,
            member,
            epoch,
            instance,
            rack: None,
            client_id,
            client_host,
            // It names its topics.
            user: None,
            rebalance_timeout: Some(join.rebalance_timeout),
            topics: Some(reads),
            pattern: Some(String::new()),
            assignor: None,
            partitions: Some(if epoch == JOINS { Partitions::new() } else { identify(has, topics) }),
            classic: Some(ClassicMember { session_timeout: join.session_timeout, protocols }),
        })
    }

    /// A member has joined, and is to ask for its assignment in time.
    pub(super) fn await_sync(&mut self, cx: &mut Context<'_>, id: &Name) {
        let timeout = self.members[id].about.rebalance_timeout;
        cx.out.timers.set(self.revocation(id), cx.now.mono + timeout);
        if self.is_left() {
            // It has the place of the last one of the consumer protocol: all join again, and assign among themselves.
            self.rebalance(cx.now, id, Cause::Changed);
        }
    }

    /// A member wants its assignment.
    pub(in crate::groups) fn sync(
        &mut self,
        cx: &mut Context<'_>,
        topics: &dyn Topics,
        sync: &SyncGroup,
    ) -> Result<Synced, GroupError> {
        let id = self.find_classic(&sync.from)?;
        let member = &self.members[&id];
        // Who is to give something back is told what it keeps.
        if member.epoch < self.epoch && member.step != Step::Revoking {
            return Err(GroupError::Rebalancing);
        }
        let protocol = member.about.classic.as_ref().map_or("", ClassicMember::protocol);
        let differs = |told: &Option<String>, known: &str| told.as_ref().is_some_and(|told| told != known);
        if differs(&sync.protocol_type, PROTOCOL_TYPE) || differs(&sync.protocol, protocol) {
            return Err(GroupError::InconsistentProtocol);
        }
        let synced = Synced {
            protocol_type: Some(PROTOCOL_TYPE.to_owned()),
            protocol: Some(protocol.to_owned()),
            assignment: member.assignment(topics),
        };
        cx.out.timers.clear(self.revocation(&id));
        self.hear(cx, &id);
        Ok(synced)
    }

    /// A member lives. It is to join again where that gets it further.
    pub(in crate::groups) fn hear_classic(
        &mut self,
        cx: &mut Context<'_>,
        from: &Caller,
    ) -> Result<(), GroupError> {
        let id = self.find_classic(from)?;
        self.hear(cx, &id);
        let member = &self.members[&id];
        let is_free = |partition: &PartitionId| !self.holders.contains_key(partition);
        let gets_further = match member.step {
            _ if member.epoch < self.epoch => true,
            Step::Stable => false,
            Step::Revoking => true,
            Step::Waiting => member.target.difference(&member.assigned).any(is_free),
        };
        if !gets_further {
            return Ok(());
        }
        cx.out.timers.set_once(self.revocation(&id), cx.now.mono + member.about.rebalance_timeout);
        Err(GroupError::Rebalancing)
    }

    /// The member of the classic protocol who speaks, if it knows its epoch.
    fn find_classic(&self, from: &Caller) -> Result<Name, GroupError> {
        let id = self.find(&from.member, from.instance.as_deref())?;
        match &self.members[&id] {
            member if member.about.classic.is_none() => Err(GroupError::UnknownMember),
            member if member.epoch != from.generation => Err(GroupError::StaleGeneration),
            _ => Ok(id),
        }
    }

    /// Whether all members of the classic protocol know this way of assigning, but for one perhaps. None is used, but one is once they
    /// are among themselves.
    fn is_common(&self, protocol: &str, but_for: Option<&Name>) -> bool {
        let members = self.members.iter().filter(|(id, _)| Some(*id) != but_for);
        let mut members = members.filter_map(|(_, member)| member.about.classic.as_ref());
        members.all(|classic| classic.protocols.iter().any(|known| known.name == protocol))
    }
}

impl ClassicMember {
    /// What the member is told to be its group's way of assigning.
    pub(in crate::groups) fn protocol(&self) -> &str {
        self.protocols.first().map_or("", |protocol| &protocol.name)
    }
}

impl Member {
    /// What it has, for those who know topics by their names.
    fn assignment(&self, topics: &dyn Topics) -> Bytes {
        let shares = self.about.topics.iter().filter_map(|topic| {
            let id = topics.find(topic)?.id;
            let all =
                PartitionId::new(id, PartitionIndex(0))..=PartitionId::new(id, PartitionIndex(u32::MAX));
            let indexes: Vec<PartitionIndex> =
                self.assigned.range(all).map(|partition| partition.index).collect();
            (!indexes.is_empty()).then_some((topic.as_str(), indexes))
        });
        let shares: Vec<(&str, Vec<PartitionIndex>)> = shares.collect();
        encode_assignment(shares.iter().map(|(topic, indexes)| (*topic, indexes.as_slice()))).into()
    }

    /// As a generation of the classic protocol has it; none if it speaks the other one.
    fn record(&self, id: &Name, protocol: &str, topics: &dyn Topics) -> Option<MemberRecord> {
        let Subscriber { instance, client_id, client_host, rebalance_timeout, classic, .. } = &self.about;
        let ClassicMember { session_timeout, protocols } = classic.as_ref()?;
        let known = protocols.iter().find(|known| known.name == protocol)?;
        Some(MemberRecord {
            id: id.clone(),
            instance: instance.clone(),
            client_id: client_id.clone(),
            client_host: client_host.clone(),
            rebalance_timeout: *rebalance_timeout,
            session_timeout: *session_timeout,
            metadata: known.metadata.clone(),
            assignment: self.assignment(topics),
        })
    }
}

/// Partitions by the ids of their topics, as far as they are there.
fn identify(shares: Shares, topics: &dyn Topics) -> Partitions {
    let known = shares.into_iter().filter_map(|(topic, indexes)| Some((topics.find(&topic)?, indexes)));
    let partitions = known.flat_map(|(topic, indexes)| {
        let indexes = indexes.into_iter().filter(move |index| index.get() < topic.partitions);
        indexes.map(move |index| PartitionId::new(topic.id, index))
    });
    partitions.collect()
}
