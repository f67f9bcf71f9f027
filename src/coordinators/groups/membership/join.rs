//! Handles join requests.

use core::time::Duration;

use ringmain_wire::collections::SortedSet;
use ringmain_wire::consumer_protocol::{PROTOCOL_TYPE, decode_subscription};

use super::member::{Member, Waiting, join_bytes};
use super::rebalance::Cause;
use super::{Membership, Phase};
use crate::groups::context::Context;
use crate::groups::journal::{AppendAction, Replaced};
use crate::groups::timers::Timer;
use crate::groups::{
    GROUP_BYTES_MAX, GroupError, GroupReply, JoinGroup, Joined, JoinedMember, Name, Protocol, Ticket, Topics,
};

/// How long a new member's request may wait. The member does not know its id, so it cannot send heartbeats; if it is alive, it retries.
const NEW_MEMBER_JOIN_TIMEOUT: Duration = Duration::from_secs(5 * 60);

impl Membership {
    /// Handles a join request. The response is sent when the next generation begins, or immediately if there is nothing to wait for.
    pub(in crate::groups) fn join(
        &mut self,
        cx: &mut Context<'_>,
        topics: &dyn Topics,
        ticket: Ticket,
        join: JoinGroup,
    ) {
        if let Err(error) = self.try_join(cx, topics, ticket, join) {
            cx.respond(ticket, GroupReply::Join(Err(error)));
        }
    }

    fn try_join(
        &mut self,
        cx: &mut Context<'_>,
        topics: &dyn Topics,
        ticket: Ticket,
        join: JoinGroup,
    ) -> Result<(), GroupError> {
        if !self.has_capacity_for_join(&join, cx.settings.members_max) {
            return Err(GroupError::Full);
        }
        if !self.supports(&join) {
            return Err(GroupError::InconsistentProtocol);
        }
        if join.member.is_empty() {
            return self.join_without_id(cx, topics, ticket, join);
        }
        let id = Name::from(join.member.as_str());
        if join.instance.is_none() && self.newcomers.remove(&id) {
            self.bytes -= pending_member_bytes(&id);
            self.admit(cx, ticket, id, join);
            return Ok(());
        }
        self.validate(&id, join.instance.as_deref())?;
        self.rejoin(cx, ticket, &id, join);
        Ok(())
    }

    /// Handles the join of a client without a member id.
    fn join_without_id(
        &mut self,
        cx: &mut Context<'_>,
        topics: &dyn Topics,
        ticket: Ticket,
        join: JoinGroup,
    ) -> Result<(), GroupError> {
        let id = cx.ids.make(join.instance.as_deref().unwrap_or(&join.client_id));
        let before = join.instance.as_ref().and_then(|instance| self.instances.get(instance).cloned());
        if let Some(before) = before {
            self.replace(cx, topics, ticket, &before, id, join);
        } else if join.instance.is_none() && join.takes_member_id {
            cx.out.timers.set(self.session(&id), cx.now.mono + join.session_timeout);
            self.bytes += pending_member_bytes(&id);
            self.newcomers.insert(id.clone());
            return Err(GroupError::MemberIdRequired(id));
        } else {
            self.admit(cx, ticket, id, join);
        }
        Ok(())
    }

    /// Adds a new member.
    fn admit(&mut self, cx: &mut Context<'_>, ticket: Ticket, id: Name, join: JoinGroup) {
        if self.members.is_empty() {
            self.protocol_type = Some(join.protocol_type.clone());
        }
        let cause = Cause::Joined;
        let reason = join.reason.clone();
        self.insert(id.clone(), Member::new(cx.now.mono, join));
        self.wait(cx, &id, Waiting::Join(ticket));
        cx.out.timers.set(self.session(&id), cx.now.mono + NEW_MEMBER_JOIN_TIMEOUT);
        if let Phase::Joining { initial_deadline: Some(latest) } = self.phase {
            let quiet_from = cx.now.mono + cx.settings.initial_rebalance_delay;
            cx.out.timers.set(Timer::Join { group: self.group.clone() }, quiet_from.min(latest));
        }
        self.rebalance(cx, &id, cause, reason);
    }

    /// Handles the rejoin of a known member: it was told to rejoin, its metadata has changed, or it missed the response.
    fn rejoin(&mut self, cx: &mut Context<'_>, ticket: Ticket, id: &Name, join: JoinGroup) {
        let has_changed = self.members.get(id).is_some_and(|member| member.protocols != join.protocols);
        let is_leader = self.leader.as_ref() == Some(id);
        let is_current = match self.phase {
            Phase::Syncing { .. } => !has_changed,
            // A leader that rejoins wants to reassign, e.g. because it has seen new partitions.
            Phase::Stable { .. } => !has_changed && !is_leader,
            Phase::Empty | Phase::Joining { .. } => false,
        };
        if is_current {
            self.record_activity(cx, id);
            let joined = self.joined(id, is_leader);
            cx.respond(ticket, GroupReply::Join(Ok(joined)));
            return;
        }
        let cause = if has_changed { Cause::Changed } else { Cause::Asked };
        let reason = join.reason.clone();
        self.update(cx, id, join);
        self.wait(cx, id, Waiting::Join(ticket));
        self.rebalance(cx, id, cause, reason);
    }

    /// Handles a static member that has returned under a new id. It keeps its assignment (KIP-345).
    fn replace(
        &mut self,
        cx: &mut Context<'_>,
        topics: &dyn Topics,
        ticket: Ticket,
        before: &Name,
        id: Name,
        join: JoinGroup,
    ) {
        let Some(old) = self.take(cx, before) else { return };
        super::refuse(cx, old.waiting, GroupError::FencedInstance);
        let previous_leader = self.leader.clone();
        let leads = previous_leader.as_ref() == Some(before);
        if leads {
            self.leader = Some(id.clone());
            self.leader_rejoined = true;
        }
        let has_same_subscription = self.has_same_subscription(&old.protocols, &join.protocols);
        let can_skip_assignment = join.can_skip_assignment;
        let reason = join.reason.clone();
        let member = Member { assignment: old.assignment, is_new: false, ..Member::new(cx.now.mono, join) };
        self.insert(id.clone(), member);
        self.wait(cx, &id, Waiting::Join(ticket));
        let is_stable = matches!(self.phase, Phase::Stable { .. });
        if leads && is_stable && has_same_subscription && self.has_unassigned_partition(topics) {
            self.rebalance(cx, &id, Cause::NewPartitions, reason);
        } else if is_stable && has_same_subscription && self.choose_protocol() == self.protocol {
            let replaced = Replaced { member: id, previous_leader, can_skip_assignment };
            let then = AppendAction::Replace { group: self.group.clone(), replaced };
            let assignment = |member: &Name| self.members[member].assignment.clone();
            let record = self.record(cx.now.wall, assignment);
            cx.out.journal.push(cx.now.wall, vec![record], then);
        } else {
            self.rebalance(cx, &id, Cause::Changed, reason);
        }
    }

    /// Handles the result of logging a static member's new id.
    pub(in crate::groups) fn handle_replaced(
        &mut self,
        cx: &mut Context<'_>,
        replaced: Replaced,
        result: Result<(), GroupError>,
    ) {
        let Replaced { member: id, previous_leader, can_skip_assignment } = replaced;
        let waits = self.members.get(&id).is_some_and(Member::waits_for_join);
        if !waits || !matches!(self.phase, Phase::Stable { .. }) {
            // A rebalance has begun in the meantime and includes the member.
            return;
        }
        let Some(Waiting::Join(ticket)) = self.stop_waiting(&id) else { return };
        self.record_activity(cx, &id);
        let joined = result.map(|()| {
            let skip_assignment = can_skip_assignment && self.leader.as_ref() == Some(&id);
            let joined = self.joined(&id, skip_assignment);
            // A client that cannot skip the assignment is not told that it is the leader.
            let leader = if can_skip_assignment { None } else { previous_leader };
            let leader = leader.unwrap_or_else(|| joined.leader.clone());
            Joined { leader, skip_assignment, ..joined }
        });
        cx.respond(ticket, GroupReply::Join(joined));
    }

    /// Builds a member's join response for the current generation. `with_members` includes all members, for the member that assigns.
    pub(super) fn joined(&self, id: &Name, with_members: bool) -> Joined {
        let protocol = self.protocol.as_deref().unwrap_or_default();
        let member = |(id, member): (&Name, &Member)| JoinedMember {
            id: id.clone(),
            instance: member.instance.clone(),
            metadata: member.metadata(protocol),
        };
        Joined {
            generation: self.generation,
            protocol_type: self.protocol_type.clone(),
            protocol: self.protocol.clone(),
            leader: self.leader.clone().unwrap_or_default(),
            member: id.clone(),
            skip_assignment: false,
            members: if with_members { self.members.iter().map(member).collect() } else { Vec::new() },
        }
    }

    /// Chooses, among the protocols that all members support, the one that most of them prefer.
    pub(super) fn choose_protocol(&self) -> Option<String> {
        let is_common = |name: &str| self.protocols.get(name) == Some(&self.members.len());
        let mut votes: Vec<(&str, usize)> = Vec::new();
        for member in self.members.values() {
            let names = member.protocols.iter().map(|protocol| protocol.name.as_str());
            let Some(vote) = names.into_iter().find(|name| is_common(name)) else { continue };
            match votes.iter_mut().find(|(name, _)| *name == vote) {
                Some((_, count)) => *count += 1,
                None => votes.push((vote, 1)),
            }
        }
        // On a tie, the first one wins. The order of members is stable.
        votes.into_iter().rev().max_by_key(|&(_, count)| count).map(|(name, _)| name.to_owned())
    }

    /// Returns whether the joining member supports a protocol that all others do. The protocols that a static member supported before it
    /// returned are ignored.
    fn supports(&self, join: &JoinGroup) -> bool {
        let JoinGroup { instance, protocol_type, protocols, .. } = join;
        if self.members.is_empty() {
            return !protocol_type.is_empty() && !protocols.is_empty();
        }
        let before = instance.as_ref().and_then(|instance| self.members.get(self.instances.get(instance)?));
        let others = self.members.len() - usize::from(before.is_some());
        let is_common = |protocol: &Protocol| {
            let knew = before.iter().flat_map(|before| &before.protocols);
            let knew = knew.filter(|known| known.name == protocol.name).count();
            self.protocols.get(&protocol.name).map_or(0, |known| known - knew) == others
        };
        self.protocol_type.as_ref() == Some(protocol_type) && protocols.iter().any(is_common)
    }

    /// Returns whether the group has capacity for a join. Existing members may stay; a new generation admits members in the order in which
    /// they join.
    fn has_capacity_for_join(&self, join: &JoinGroup, members_max: usize) -> bool {
        let JoinGroup { instance, client_id, client_host, protocols, .. } = join;
        let bytes = join_bytes(instance.as_deref(), client_id, client_host, protocols);
        let member = self.members.get(join.member.as_str());
        let held = member.map_or(0, Member::bytes);
        let members = match self.phase {
            Phase::Joining { .. } => self.joined,
            _ => self.members.len(),
        };
        let is_in = match self.phase {
            Phase::Joining { .. } => member.is_some_and(Member::waits_for_join),
            _ => member.is_some(),
        };
        let replaces = instance.as_ref().is_some_and(|instance| self.instances.contains_key(instance));
        (is_in || replaces || members < members_max)
            && self.bytes + bytes - held.min(bytes) <= GROUP_BYTES_MAX
    }

    fn update(&mut self, cx: &mut Context<'_>, id: &Name, join: JoinGroup) {
        let Some(mut member) = self.take(cx, id) else { return };
        member.protocols = join.protocols;
        member.session_timeout = join.session_timeout;
        member.rebalance_timeout = join.rebalance_timeout;
        self.insert(id.clone(), member);
    }

    /// Returns whether a returning member subscribes to the same topics as before. The rest of its metadata changes with every restart.
    fn has_same_subscription(&self, before: &[Protocol], after: &[Protocol]) -> bool {
        let topics = |protocols: &'_ [Protocol]| {
            let chosen = protocols.iter().find(|protocol| Some(&protocol.name) == self.protocol.as_ref())?;
            let topics = decode_subscription(&chosen.metadata)?;
            Some(topics.into_iter().map(str::to_owned).collect::<SortedSet<_>>())
        };
        self.protocol_type.as_deref() != Some(PROTOCOL_TYPE) || topics(before) == topics(after)
    }
}

/// Returns the memory cost of a pending member id.
pub(super) fn pending_member_bytes(id: &str) -> usize {
    256 + id.len()
}
