//! Supports classic protocol members in a group whose coordinator assigns, as during a rolling restart of consumers to or from
//! `group.protocol=consumer`.
//!
//! Such a member's join is treated as a full heartbeat. It gets a new assignment by rejoining, which the responses to its heartbeats
//! request. By then it has released the partitions that it no longer reports as owned.

use std::sync::Arc;

use bytes::Bytes;
use ringmain_wire::consumer_protocol::{
    PROTOCOL_TYPE, Shares, decode_assignment, decode_owned, decode_subscription, encode_assignment,
    has_user_data,
};
use ringmain_wire::ids::{PartitionId, PartitionIndex};

use super::heartbeat::JOIN_EPOCH;
use super::{ConsumerGroup, Member, MemberMetadata, Partitions, STATIC_LEAVE_EPOCH, Step};
use crate::groups::context::Context;
use crate::groups::journal::AppendAction;
use crate::groups::membership::Membership;
use crate::groups::record::{Generation, MemberRecord, Record};
use crate::groups::{
    Caller, Cause, ClassicMember, ConsumerHeartbeat, GROUP_BYTES_MAX, GroupError, JoinGroup, Name, SyncGroup,
    Synced, Topics,
};

/// Assignors whose user data in an assignment is only a hint to themselves, as with librdkafka's. Members can do without it.
const STICKY: [&str; 2] = ["sticky", "cooperative-sticky"];

impl ConsumerGroup {
    /// Converts a classic group. Its members keep their partitions. Returns an error if their assignments contain more than partition
    /// names, or if there is no capacity for the member that joins with `instance`.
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
            // Keep all protocols, because members that join later may support a different one of them.
            let protocols = membership.protocols_of(&id);
            let read = decode_subscription(&metadata).zip(decode_owned(&metadata));
            let given = decode_assignment(&assignment).filter(|_| is_sticky || !has_user_data(&assignment));
            let (Some((reads, owned_partitions)), Some(given)) = (read, given) else {
                return Err(GroupError::OtherProtocol);
            };
            let reads = reads.into_iter().map(str::to_owned).collect();
            let mut assigned = resolve_topic_ids(given, topics);
            // Some assignors give a partition to two members.
            assigned.retain(|partition| !group.holders.contains_key(partition));
            owned.push((id.clone(), resolve_topic_ids(owned_partitions, topics)));
            let about = MemberMetadata {
                instance: record.instance,
                client_id: record.client_id,
                client_host: record.client_host,
                topics: reads,
                rebalance_timeout: record.rebalance_timeout,
                classic: Some(ClassicMember { session_timeout: record.session_timeout, protocols }),
                ..MemberMetadata::default()
            };
            let (target, epoch) = (Arc::new(assigned.clone()), number);
            let member = Member { about, epoch, epoch_before: epoch, assigned, target, ..Member::default() };
            group.insert(id, member);
        }
        // A member that rebalances cooperatively may still read partitions that its leader has revoked, until it rejoins without them.
        for (id, mut kept) in owned {
            kept.retain(|partition| !group.holders.contains_key(partition));
            group.holders.extend(kept.iter().map(|&partition| (partition, id.clone())));
            if let Some(member) = group.members.get_mut(&id) {
                member.assigned.extend(kept);
                member.update_held_since();
            }
            group.count(&id);
        }
        // The assignments may come from a generation that was about to end, so always reassign.
        group.epoch += i32::from(!group.members.is_empty());
        if group.logged_bytes() > GROUP_BYTES_MAX { Err(GroupError::Full) } else { Ok(group) }
    }

    /// Starts the sessions of the converted members.
    pub(in crate::groups) fn begin(&mut self, cx: &mut Context<'_>) {
        let ids: Vec<Name> = self.members.keys().cloned().collect();
        ids.iter().for_each(|id| self.record_heartbeat(cx, id));
        self.forget_log();
    }

    /// Returns whether no consumer protocol member is present. Static members that have stopped may return with the classic protocol.
    pub(in crate::groups) fn is_left(&self) -> bool {
        self.members
            .values()
            .all(|member| member.about.classic.is_some() || member.epoch == STATIC_LEAVE_EPOCH)
    }

    /// Converts the group back: its classic members continue in the returned generation, whose number is at least `number`.
    pub(in crate::groups) fn hand_over(
        &mut self,
        cx: &mut Context<'_>,
        topics: &dyn Topics,
        number: i32,
    ) -> Generation {
        let mut known = self.members.values().filter_map(|member| member.about.classic.as_ref());
        let protocols = known.next().into_iter().flat_map(|classic| &classic.protocols);
        let protocol = protocols
            .map(|protocol| &protocol.name)
            .find(|name| self.is_supported_by_all(name, None))
            .cloned();
        let name = protocol.as_deref().unwrap_or_default();
        let members =
            self.members.iter().filter_map(|(id, member)| member.record(id, name, topics)).collect();
        // The members keep using the last epoch that they were given.
        let epochs = self.members.values().map(|member| member.epoch).chain([self.target_epoch]);
        let number = epochs.fold(number, i32::max);
        let ids: Vec<Name> = self.members.keys().cloned().collect();
        for id in &ids {
            self.take(cx, id);
            self.since = cx.now.wall;
        }
        // Waiting members rejoin as members of the new generation.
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
        cx.out.journal.push(cx.now.wall, records, AppendAction::Nothing);
        generation
    }

    /// Translates a join request into the equivalent heartbeat.
    pub(in crate::groups) fn translate(
        &self,
        cx: &mut Context<'_>,
        topics: &dyn Topics,
        join: JoinGroup,
    ) -> Result<ConsumerHeartbeat, GroupError> {
        let JoinGroup { group, member, instance, client_id, client_host, protocol_type, protocols, .. } =
            join;
        let metadata = protocols.first().map(|protocol| &protocol.metadata);
        let given = metadata.and_then(|given| decode_subscription(given).zip(decode_owned(given)));
        // Ignore the protocols that a static member supported before it returned.
        let before = instance.as_ref().and_then(|instance| self.instances.get(instance));
        let is_supported_by_all =
            protocols.iter().any(|protocol| self.is_supported_by_all(&protocol.name, before));
        let Some((reads, owned_partitions)) =
            given.filter(|_| protocol_type == PROTOCOL_TYPE && is_supported_by_all)
        else {
            return Err(GroupError::InconsistentProtocol);
        };
        let reads = reads.into_iter().map(str::to_owned).collect();
        let known = match member.as_str() {
            "" => None,
            // A member whose instance id has been taken over does not get it back.
            id if instance.is_some() => Some(self.find(id, instance.as_deref())?),
            id => self.members.get_key_value(id).map(|(id, _)| id.clone()),
        };
        let epoch = match known.map(|id| &self.members[&id]) {
            Some(known) if known.about.classic.is_none() => return Err(GroupError::UnknownMember),
            Some(known) => known.epoch,
            None => JOIN_EPOCH,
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
            // A classic member lists its topics, so it has no pattern that needs a user.
            user: None,
            rebalance_timeout: Some(join.rebalance_timeout),
            topics: Some(reads),
            pattern: Some(String::new()),
            assignor: None,
            partitions: Some(if epoch == JOIN_EPOCH {
                Partitions::new()
            } else {
                resolve_topic_ids(owned_partitions, topics)
            }),
            classic: Some(ClassicMember { session_timeout: join.session_timeout, protocols }),
        })
    }

    /// Starts the timer within which a member that has joined must request its assignment.
    pub(super) fn await_sync(&mut self, cx: &mut Context<'_>, id: &Name) {
        let timeout = self.members[id].about.rebalance_timeout;
        cx.out.timers.set(self.revocation(id), cx.now.mono + timeout);
        if self.is_left() {
            // This member has replaced the last consumer protocol member, so all rejoin and assign among themselves.
            self.rebalance(cx.now, id, Cause::Changed);
        }
    }

    /// Handles a classic member's request for its assignment.
    pub(in crate::groups) fn sync(
        &mut self,
        cx: &mut Context<'_>,
        topics: &dyn Topics,
        sync: &SyncGroup,
    ) -> Result<Synced, GroupError> {
        let id = self.find_classic(&sync.from)?;
        let member = &self.members[&id];
        // A member that has to release partitions is told which ones it keeps.
        if member.epoch < self.epoch && member.step != Step::Revoking {
            return Err(GroupError::Rebalancing);
        }
        let protocol = member.about.classic.as_ref().map_or("", ClassicMember::protocol);
        let differs =
            |given: &Option<String>, known: &str| given.as_ref().is_some_and(|given| given != known);
        if differs(&sync.protocol_type, PROTOCOL_TYPE) || differs(&sync.protocol, protocol) {
            return Err(GroupError::InconsistentProtocol);
        }
        let synced = Synced {
            protocol_type: Some(PROTOCOL_TYPE.to_owned()),
            protocol: Some(protocol.to_owned()),
            assignment: member.assignment(topics),
        };
        cx.out.timers.clear(self.revocation(&id));
        self.record_heartbeat(cx, &id);
        Ok(synced)
    }

    /// Handles a classic member's heartbeat. Tells it to rejoin if that brings it closer to its target.
    pub(in crate::groups) fn handle_classic_heartbeat(
        &mut self,
        cx: &mut Context<'_>,
        from: &Caller,
    ) -> Result<(), GroupError> {
        let id = self.find_classic(from)?;
        self.record_heartbeat(cx, &id);
        let member = &self.members[&id];
        let is_free = |partition: &PartitionId| !self.holders.contains_key(partition);
        let can_progress = match member.step {
            _ if member.epoch < self.epoch => true,
            Step::Stable => false,
            Step::Revoking => true,
            Step::Waiting => member.target.difference(&member.assigned).any(is_free),
        };
        if !can_progress {
            return Ok(());
        }
        cx.out.timers.set_if_absent(self.revocation(&id), cx.now.mono + member.about.rebalance_timeout);
        Err(GroupError::Rebalancing)
    }

    /// Looks up the classic member that sent a request and checks its epoch.
    fn find_classic(&self, from: &Caller) -> Result<Name, GroupError> {
        let id = self.find(&from.member, from.instance.as_deref())?;
        match &self.members[&id] {
            member if member.about.classic.is_none() => Err(GroupError::UnknownMember),
            member if member.epoch != from.generation => Err(GroupError::StaleGeneration),
            _ => Ok(id),
        }
    }

    /// Returns whether all classic members, except `except`, support this assignment protocol. None is used now, but one is needed once
    /// only classic members remain.
    fn is_supported_by_all(&self, protocol: &str, except: Option<&Name>) -> bool {
        let members = self.members.iter().filter(|(id, _)| Some(*id) != except);
        let mut members = members.filter_map(|(_, member)| member.about.classic.as_ref());
        members.all(|classic| classic.protocols.iter().any(|known| known.name == protocol))
    }
}

impl ClassicMember {
    /// Returns the protocol that is reported to the member as its group's.
    pub(in crate::groups) fn protocol(&self) -> &str {
        self.protocols.first().map_or("", |protocol| &protocol.name)
    }
}

impl Member {
    /// Encodes the member's assignment for the classic protocol, which identifies topics by name.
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

    /// Returns the member's record for a classic generation, or `None` if it uses the consumer protocol.
    fn record(&self, id: &Name, protocol: &str, topics: &dyn Topics) -> Option<MemberRecord> {
        let MemberMetadata { instance, client_id, client_host, rebalance_timeout, classic, .. } = &self.about;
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

/// Resolves topic names to ids, skipping partitions that do not exist.
fn resolve_topic_ids(shares: Shares, topics: &dyn Topics) -> Partitions {
    let known = shares.into_iter().filter_map(|(topic, indexes)| Some((topics.find(&topic)?, indexes)));
    let partitions = known.flat_map(|(topic, indexes)| {
        let indexes = indexes.into_iter().filter(move |index| index.get() < topic.partitions);
        indexes.map(move |index| PartitionId::new(topic.id, index))
    });
    partitions.collect()
}
