//! Distributes assignments: the leader supplies them, they are logged, and then each member gets its own.

use bytes::Bytes;
use ringmain_wire::collections::SortedMap;

use super::member::Waiting;
use super::rebalance::Cause;
use super::{Membership, Phase};
use crate::groups::context::Context;
use crate::groups::journal::AppendAction;
use crate::groups::timers::Timer;
use crate::groups::{GroupError, GroupReply, Name, SyncGroup, Synced, Ticket};

impl Membership {
    /// Handles a member's request for its assignment. The leader's request carries all assignments.
    pub(in crate::groups) fn sync(&mut self, cx: &mut Context<'_>, ticket: Ticket, sync: SyncGroup) {
        if let Err(error) = self.try_sync(cx, ticket, sync) {
            cx.respond(ticket, GroupReply::Sync(Err(error)));
        }
    }

    fn try_sync(&mut self, cx: &mut Context<'_>, ticket: Ticket, sync: SyncGroup) -> Result<(), GroupError> {
        let SyncGroup { from, protocol_type, protocol, assignments } = sync;
        let id = self.validate_caller(&from)?;
        let differs = |given: &Option<String>, known: &Option<String>| given.is_some() && given != known;
        if differs(&protocol_type, &self.protocol_type) || differs(&protocol, &self.protocol) {
            return Err(GroupError::InconsistentProtocol);
        }
        match self.phase {
            Phase::Empty => return Err(GroupError::UnknownMember),
            Phase::Joining { .. } => return Err(GroupError::Rebalancing),
            Phase::Syncing { is_storing, .. } => {
                self.wait(cx, &id, Waiting::Sync(ticket));
                if !is_storing && self.leader.as_ref() == Some(&id) {
                    self.store(cx, assignments);
                }
            }
            Phase::Stable { .. } => {
                self.record_activity(cx, &id);
                let synced = self.synced(&id);
                cx.respond(ticket, GroupReply::Sync(Ok(synced)));
            }
        }
        self.note_synced(cx, &id);
        Ok(())
    }

    /// Logs the leader's assignments. A member that is missing from them gets an empty one.
    fn store(&mut self, cx: &mut Context<'_>, assignments: Vec<(String, Bytes)>) {
        if let Phase::Syncing { is_storing, .. } = &mut self.phase {
            *is_storing = true;
        }
        let assignments: SortedMap<Name, Bytes> =
            assignments.into_iter().map(|(id, assignment)| (id.into(), assignment)).collect();
        let assignment = |id: &Name| assignments.get(id).cloned().unwrap_or_default();
        let record = self.record(cx.now.wall, assignment);
        let generation = (self.generation, self.leader.clone());
        let then = AppendAction::Assign { group: self.group.clone(), generation, assignments };
        cx.out.journal.push(cx.now.wall, vec![record], then);
    }

    /// Handles the result of logging a generation's assignments.
    pub(in crate::groups) fn handle_assigned(
        &mut self,
        cx: &mut Context<'_>,
        generation: (i32, Option<Name>),
        mut assignments: SortedMap<Name, Bytes>,
        result: Result<(), GroupError>,
    ) {
        let Phase::Syncing { is_storing: true, missing } = &self.phase else { return };
        if generation != (self.generation, self.leader.clone()) {
            return;
        }
        if let Err(error) = result {
            self.refuse_syncs(cx, &error);
            let leader = self.leader.clone().unwrap_or_default();
            self.rebalance(cx, &leader, Cause::NotStored, Some(error.to_string()));
            return;
        }
        let missing = missing.clone();
        self.enter(cx, Phase::Stable { missing });
        self.mark_rebalance_ended(cx.now.wall);
        let ids: Vec<Name> = self.members.keys().cloned().collect();
        for id in ids {
            self.assign(&id, assignments.remove(&id).unwrap_or_default());
            if let Some(Waiting::Sync(ticket)) = self.stop_waiting(&id) {
                self.record_activity(cx, &id);
                let synced = self.synced(&id);
                cx.respond(ticket, GroupReply::Sync(Ok(synced)));
            }
        }
    }

    /// Removes the members that joined but never requested their assignment.
    pub(in crate::groups) fn expire_syncs(&mut self, cx: &mut Context<'_>) {
        let (Phase::Syncing { missing, .. } | Phase::Stable { missing }) = &self.phase else { return };
        let missing: Vec<Name> = missing.iter().cloned().collect();
        let Some(first) = missing.first().cloned() else { return };
        for id in &missing {
            self.remove(cx, id);
        }
        self.rebalance(cx, &first, Cause::NeverSynced, None);
    }

    /// Fails all requests that are waiting for an assignment.
    pub(super) fn refuse_syncs(&mut self, cx: &mut Context<'_>, error: &GroupError) {
        if !matches!(self.phase, Phase::Syncing { .. }) {
            return;
        }
        let ids: Vec<Name> = self.members.keys().cloned().collect();
        for id in ids {
            if self.members.get(&id).is_some_and(|member| matches!(member.waiting, Some(Waiting::Sync(_)))) {
                self.fail_wait(cx, &id, error.clone());
                self.record_activity(cx, &id);
            }
        }
    }

    fn note_synced(&mut self, cx: &mut Context<'_>, id: &Name) {
        if let Phase::Syncing { missing, .. } | Phase::Stable { missing } = &mut self.phase
            && missing.remove(id)
            && missing.is_empty()
        {
            cx.out.timers.clear(Timer::Sync { group: self.group.clone() });
        }
    }

    fn assign(&mut self, id: &Name, assignment: Bytes) {
        if let Some(member) = self.members.get_mut(id) {
            self.bytes += assignment.len();
            self.bytes -= member.assignment.len();
            member.assignment = assignment;
        }
    }

    fn synced(&self, id: &Name) -> Synced {
        Synced {
            protocol_type: self.protocol_type.clone(),
            protocol: self.protocol.clone(),
            assignment: self.members.get(id).map(|member| member.assignment.clone()).unwrap_or_default(),
        }
    }
}
