//! Hands a classic protocol group over to a coordinator that assigns.

use super::{Membership, Phase};
use crate::groups::context::Context;
use crate::groups::record::Generation;
use crate::groups::timers::Timer;
use crate::groups::{GroupError, Name, Protocol};

impl Membership {
    /// Returns the group's current state as a generation record, without members that have never had an assignment. `None` if the members
    /// are not consumers.
    pub(in crate::groups) fn hand_over(&self) -> Option<Generation> {
        let generation = Generation { number: self.generation, ..Generation::default() };
        if self.phase == Phase::Empty {
            return Some(generation);
        }
        let protocol = self.choose_protocol().filter(|_| self.has_consumers())?;
        let members = self.members.iter().filter(|(_, member)| !member.is_new);
        let members = members.map(|(id, member)| member.record(id, &protocol, member.assignment.clone()));
        let members = members.collect();
        Some(Generation { protocol: Some(protocol), members, ..generation })
    }

    /// Returns all assignment protocols that a member supports. A generation record has only the chosen one.
    pub(in crate::groups) fn protocols_of(&self, id: &str) -> Vec<Protocol> {
        self.members.get(id).map(|member| member.protocols.clone()).unwrap_or_default()
    }

    /// Dissolves the membership: waiting members are told to rejoin.
    pub(in crate::groups) fn dissolve(&mut self, cx: &mut Context<'_>) {
        let ids: Vec<Name> = self.members.keys().chain(&self.newcomers).cloned().collect();
        for id in ids {
            self.fail_wait(cx, &id, GroupError::Rebalancing);
            cx.out.timers.clear(self.session(&id));
        }
        for timer in [Timer::Join { group: self.group.clone() }, Timer::Sync { group: self.group.clone() }] {
            cx.out.timers.clear(timer);
        }
    }
}
