//! Handles joins, heartbeats and departures of members, for both protocols.

use ringmain_base::time::Now;

use super::consumer::{Waiter, check_heartbeat, heartbeat_bytes};
use super::coordinator::Coordinator;
use super::group::{GROUP_BYTES, Group};
use super::journal::AppendAction;
use super::membership::join_bytes;
use super::record::TEXT_BYTES_MAX;
use super::{
    ConsumerHeartbeat, GROUP_BYTES_MAX, GroupError, GroupReply, JoinGroup, LeaveGroup, Ticket, Topics,
};

impl Coordinator {
    pub(super) fn join(
        &mut self,
        now: Now,
        ticket: Ticket,
        join: JoinGroup,
        topics: &dyn Topics,
    ) -> Result<(), GroupError> {
        self.check_join(&join)?;
        let name = join.group.clone();
        let beat = self.with_any_group(now, &name, |group, cx| {
            group.convert_to_classic_protocol(cx, topics, &name);
            match &group.consumers {
                Some(consumers) => Some(consumers.translate(cx, topics, join)),
                None => {
                    group.membership.join(cx, topics, ticket, join);
                    None
                }
            }
        });
        let Some(beat) = beat.transpose()? else { return Ok(()) };
        let protocol = beat.classic.as_ref().map(|classic| classic.protocol().to_owned());
        self.handle_consumer_heartbeat(now, beat, topics, Waiter::Join(ticket, protocol))
    }

    pub(super) fn consumer_heartbeat(
        &mut self,
        now: Now,
        ticket: Ticket,
        beat: ConsumerHeartbeat,
        topics: &dyn Topics,
    ) -> Result<(), GroupError> {
        self.handle_consumer_heartbeat(now, beat, topics, Waiter::Heartbeat(ticket))
    }

    /// Handles a heartbeat for a group in which the coordinator assigns.
    fn handle_consumer_heartbeat(
        &mut self,
        now: Now,
        beat: ConsumerHeartbeat,
        topics: &dyn Topics,
        waiter: Waiter,
    ) -> Result<(), GroupError> {
        let name = beat.group.clone();
        check_heartbeat(&beat)?;
        let group = self.groups.get(name.as_str());
        if beat.epoch != 0 {
            group.ok_or(GroupError::UnknownGroup)?;
        }
        let known = group.map_or(0, |group| group.consumer_bytes(&beat.member));
        let growth = heartbeat_bytes(&beat).saturating_sub(known);
        // An existing member may always stay or rejoin, even from another address, but may not keep growing its subscription.
        let is_growing = if known > 0 { beat.epoch >= 0 && growth > GROUP_BYTES } else { beat.epoch == 0 };
        let held = group.map_or(GROUP_BYTES, Group::logged_bytes);
        if is_growing && (growth + GROUP_BYTES > self.free_bytes || held + growth > GROUP_BYTES_MAX) {
            return Err(GroupError::Full);
        }
        let heard = self.with_any_group(now, &name, |group, cx| {
            if group.consumers.is_none() && beat.epoch != 0 {
                // The classic protocol members have continued without this member. It can rejoin them.
                return Err(GroupError::UnknownMember);
            }
            group.convert_to_consumer_protocol(cx, topics, &beat)?.heartbeat(cx, topics, beat, waiter)
        })?;
        if heard.is_none() {
            self.busy.insert(name.as_str().into());
        }
        self.respond_when_durable(now, heard);
        Ok(())
    }

    fn check_join(&self, join: &JoinGroup) -> Result<(), GroupError> {
        let JoinGroup { group, member, instance, client_id, client_host, protocol_type, protocols, .. } =
            join;
        check_name(group)?;
        let texts = [member, client_id, client_host, protocol_type].into_iter().chain(instance);
        let mut texts = texts.chain(protocols.iter().map(|protocol| &protocol.name));
        if texts.any(|text| text.len() > TEXT_BYTES_MAX) {
            return Err(GroupError::TooLarge);
        }
        let settings = &self.settings;
        if !(settings.session_timeout_min..=settings.session_timeout_max).contains(&join.session_timeout) {
            return Err(GroupError::InvalidSessionTimeout);
        }
        let is_known = self.groups.contains_key(group.as_str());
        if !is_known && !member.is_empty() {
            return Err(GroupError::UnknownMember);
        }
        let bytes = join_bytes(instance.as_deref(), client_id, client_host, protocols) + group.len();
        // An existing member may always rejoin, because a group that could not rebalance would stall.
        if member.is_empty() && bytes + GROUP_BYTES > self.free_bytes {
            Err(GroupError::Full)
        } else {
            Ok(())
        }
    }

    pub(super) fn leave(&mut self, now: Now, ticket: Ticket, leave: LeaveGroup) {
        let group = leave.group.clone();
        let members = leave.members.len();
        let left =
            self.with_group(now, &group, |group, cx| (group.leave(cx, leave), group.consumers.is_some()));
        let (results, is_written) =
            left.unwrap_or_else(|| (vec![Err(GroupError::UnknownMember); members], false));
        if is_written {
            let failure_count = self.out.journal.failure_count();
            self.after_appends(now, AppendAction::Removed(ticket, results, failure_count));
        } else {
            // In the classic protocol nothing is logged: a member that is still in the log expires after its session timeout.
            self.respond(ticket, GroupReply::Leave(Ok(results)));
        }
    }
}

fn check_name(group: &str) -> Result<(), GroupError> {
    if (1..=TEXT_BYTES_MAX).contains(&group.len()) { Ok(()) } else { Err(GroupError::InvalidName) }
}
