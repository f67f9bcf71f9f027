//! Handles members that leave and members whose session expires.

use super::join::pending_member_bytes;
use super::rebalance::Cause;
use super::{Membership, Phase};
use crate::groups::context::Context;
use crate::groups::{GroupError, LeaveGroup, Leaving, Name};

impl Membership {
    /// Removes members, at their own or an operator's request, and returns a result for each.
    pub(in crate::groups) fn leave(
        &mut self,
        cx: &mut Context<'_>,
        leave: LeaveGroup,
    ) -> Vec<Result<(), GroupError>> {
        let mut last = None;
        let mut results = Vec::with_capacity(leave.members.len());
        for leaving in &leave.members {
            results.push(self.resolve(leaving).map(|id| {
                if self.forget(cx, &id) {
                    last = Some(id);
                }
            }));
        }
        match last {
            Some(last) => self.continue_after_removal(cx, &last, Cause::Left),
            None => self.complete_if_all_joined(cx),
        }
        results
    }

    /// Handles the session expiry of a member, or of a pending member that never joined.
    pub(in crate::groups) fn expire_session(&mut self, cx: &mut Context<'_>, id: &Name) {
        tracing::info!(group = %self.group, member = %id, "session is over");
        if self.forget(cx, id) {
            self.continue_after_removal(cx, id, Cause::Silent);
        } else {
            self.complete_if_all_joined(cx);
        }
    }

    fn resolve(&self, leaving: &Leaving) -> Result<Name, GroupError> {
        let Leaving { member, instance } = leaving;
        if member.is_empty() {
            let instance = instance.as_ref().ok_or(GroupError::UnknownMember)?;
            return self.instances.get(instance).cloned().ok_or(GroupError::UnknownMember);
        }
        let id = Name::from(member.as_str());
        if !self.newcomers.contains(&id) {
            self.validate(&id, instance.as_deref())?;
        }
        Ok(id)
    }

    /// Removes a member or pending member. Returns whether it was a full member.
    fn forget(&mut self, cx: &mut Context<'_>, id: &Name) -> bool {
        if self.newcomers.remove(id) {
            self.bytes -= pending_member_bytes(id);
            cx.out.timers.clear(self.session(id));
            return false;
        }
        self.remove(cx, id);
        true
    }

    /// Continues after a member's removal: the others stop waiting for it and take over its partitions.
    fn continue_after_removal(&mut self, cx: &mut Context<'_>, id: &Name, cause: Cause) {
        if !self.members.is_empty() {
            self.rebalance(cx, id, cause, None);
        } else if self.phase != Phase::Empty {
            self.become_empty(cx);
        }
    }
}
