//! A group whose members assign goes over to a coordinator that does.

use super::{Membership, Phase};
use crate::groups::context::Context;
use crate::groups::record::Generation;
use crate::groups::timers::Timer;
use crate::groups::{GroupError, Name, Protocol};

impl Membership {
    /// The group as the log would have it now, without members that have never had an assignment. None where they do not speak Kafka's
    /// consumer protocol.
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

    /// All ways of assigning that a member knows: a generation has the one that was chosen.
    pub(in crate::groups) fn protocols_of(&self, id: &str) -> Vec<Protocol> {
        self.members.get(id).map(|member| member.protocols.clone()).unwrap_or_default()
    }

    /// Nobody is in it any longer: who waits is told to join again.
    pub(in crate::groups) fn dissolve(&mut self, cx: &mut Context<'_>) {
        let ids: Vec<Name> = self.members.keys().chain(&self.newcomers).cloned().collect();
        for id in ids {
            self.end_wait(cx, &id, GroupError::Rebalancing);
            cx.out.timers.clear(self.session(&id));
        }
        for timer in [Timer::Join { group: self.group.clone() }, Timer::Sync { group: self.group.clone() }] {
            cx.out.timers.clear(timer);
        }
    }
}
