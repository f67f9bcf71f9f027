//! The context that a coordinator passes to its groups.

use std::collections::VecDeque;

use ringmain_base::time::Now;
use ringmain_metadata::coordinator_settings::GroupSettings;

use super::journal::Journal;
use super::member_ids::MemberIds;
use super::timers::Timers;
use super::topic_log::TopicLog;
use super::{GroupReply, Ticket};

/// The current time and the parts of the coordinator that a group may use.
#[derive(Debug)]
pub(super) struct Context<'a> {
    pub(super) now: Now,
    pub(super) settings: &'a GroupSettings,
    pub(super) ids: &'a mut MemberIds,
    pub(super) out: &'a mut Outbox,
    pub(super) topic_log: &'a TopicLog,
}

impl Context<'_> {
    pub(super) fn respond(&mut self, ticket: Ticket, response: GroupReply) {
        self.out.responses.push_back((ticket, response));
    }
}

/// The pending outputs of a coordinator.
#[derive(Debug, Default)]
pub(super) struct Outbox {
    pub(super) timers: Timers,
    pub(super) journal: Journal,
    pub(super) responses: VecDeque<(Ticket, GroupReply)>,
}
