//! Validates requests of members: heartbeats and offset commits.

use super::{Membership, Phase};
use crate::groups::context::Context;
use crate::groups::{Caller, GroupError, Name};

impl Membership {
    /// Handles a member's heartbeat.
    pub(in crate::groups) fn heartbeat(
        &mut self,
        cx: &mut Context<'_>,
        from: &Caller,
    ) -> Result<(), GroupError> {
        let id = self.validate_caller(from)?;
        self.record_activity(cx, &id);
        match self.phase {
            Phase::Joining { .. } => Err(GroupError::Rebalancing),
            _ => Ok(()),
        }
    }

    /// Checks that `from` may commit offsets. Members must be in the current generation; an empty group allows any client.
    pub(in crate::groups) fn check_commit(
        &mut self,
        cx: &mut Context<'_>,
        from: &Caller,
    ) -> Result<(), GroupError> {
        if from.generation < 0 && self.phase == Phase::Empty {
            return Ok(());
        }
        let id = self.validate_caller(from)?;
        if matches!(self.phase, Phase::Syncing { .. }) {
            return Err(GroupError::Rebalancing);
        }
        self.record_activity(cx, &id);
        Ok(())
    }

    /// Returns the id of the requesting member, if it is in the current generation.
    pub(super) fn validate_caller(&self, from: &Caller) -> Result<Name, GroupError> {
        let id = Name::from(from.member.as_str());
        self.validate(&id, from.instance.as_deref())?;
        if from.generation != self.generation {
            return Err(GroupError::StaleGeneration);
        }
        Ok(id)
    }

    /// Checks that the member exists and that no other member has taken over its instance id.
    pub(super) fn validate(&self, id: &Name, instance: Option<&str>) -> Result<(), GroupError> {
        if let Some(instance) = instance {
            let current = self.instances.get(instance).ok_or(GroupError::UnknownMember)?;
            if current != id {
                return Err(GroupError::FencedInstance);
            }
        }
        if self.members.contains_key(id) { Ok(()) } else { Err(GroupError::UnknownMember) }
    }
}
