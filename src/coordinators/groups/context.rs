//! What a group is given to work with.

use std::collections::VecDeque;

use ringmain_metadata::coordinator_settings::GroupSettings;
use ringmain_shard::time::Now;

use super::journal::Journal;
use super::member_ids::MemberIds;
use super::timers::Timers;
use super::topic_log::TopicLog;
use super::{Answer, Ticket};

/// One moment of a coordinator's life, as its groups see it.
#[derive(Debug)]
pub(super) struct Context<'a> {
    pub(super) now: Now,
    pub(super) settings: &'a GroupSettings,
    pub(super) ids: &'a mut MemberIds,
    pub(super) out: &'a mut Outbox,
    pub(super) topic_log: &'a TopicLog,
}

impl Context<'_> {
    pub(super) fn answer(&mut self, ticket: Ticket, answer: Answer) {
        self.out.answers.push_back((ticket, answer));
    }
}

/// What a coordinator wants done.
#[derive(Debug, Default)]
pub(super) struct Outbox {
    pub(super) timers: Timers,
    pub(super) journal: Journal,
    pub(super) answers: VecDeque<(Ticket, Answer)>,
}
