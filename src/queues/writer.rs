//! Stores a share partition's state with its coordinator. One write is in flight at a time, and the changes that arrive meanwhile share the
//! next. A failed write is repeated with the current state; nothing is rolled back.

use std::collections::VecDeque;
use std::time::Duration;

use ringmain_base::time::Mono;
use ringmain_wire::ids::LeaderEpoch;
use ringmain_wire::native::queues::{QueueError, STATE_NOT_STORED};
use ringmain_wire::peer::queues::{CoordinatorOperation, SaveState, ShareReply};

use crate::context::{Context, Effect, Handle};
use crate::deliveries::Deliveries;

const RETRY_DELAY: Duration = Duration::from_millis(50);
/// How long an acknowledgement waits to become durable.
pub(crate) const ACKNOWLEDGE_TIMEOUT: Duration = Duration::from_secs(5);
/// A write that takes longer than this is reported, which an election does not.
const REPORT_AFTER: Duration = Duration::from_secs(2);

#[derive(Debug, Default)]
pub(crate) struct Writer {
    /// The fencing token, once the state is loaded.
    pub(crate) token: Option<u64>,
    /// The sequence numbers of the last operation that was sent, that has succeeded, and that anything waits for.
    sent: u64,
    succeeded: u64,
    wanted: u64,
    /// The sequence number of the last write with a snapshot.
    last_snapshot: u64,
    is_in_flight: bool,
    retry_at: Option<Mono>,
    /// When the first operation since the last success was sent.
    waits_since: Option<Mono>,
    unconfirmed: VecDeque<Unconfirmed>,
}

/// An acknowledgement that is applied but not yet durable.
#[derive(Debug)]
struct Unconfirmed {
    ticket: u64,
    sequence: u64,
    until: Mono,
}

impl Writer {
    /// Requests a round trip to the coordinator, which checks the token. Returns its sequence number.
    pub(crate) const fn request_round_trip(&mut self) -> u64 {
        self.wanted = self.sent + 1;
        self.wanted
    }

    pub(crate) const fn has_completed(&self, sequence: u64) -> bool {
        self.succeeded >= sequence
    }

    /// Responds to `ticket` when the current state is durable.
    pub(crate) fn confirm_when_durable(&mut self, now: Mono, ticket: u64) {
        let sequence = self.request_round_trip();
        self.unconfirmed.push_back(Unconfirmed { ticket, sequence, until: now + ACKNOWLEDGE_TIMEOUT });
    }

    pub(crate) fn may_send(&self, now: Mono) -> bool {
        !self.is_in_flight && self.retry_at.is_none_or(|due| due <= now)
    }

    pub(crate) fn send(&mut self, cx: &mut Context<'_>, handle: &Handle, operation: CoordinatorOperation) {
        (self.sent, self.is_in_flight) = (self.sent + 1, true);
        self.waits_since.get_or_insert(cx.now.mono);
        cx.effects.push_back(Effect::Store(handle.clone(), operation));
    }

    pub(crate) const fn handle_success(&mut self, token: u64) {
        (self.token, self.succeeded, self.is_in_flight) = (Some(token), self.sent, false);
        self.waits_since = None;
    }

    /// Says for how long no load or write has succeeded, if that is too long.
    pub(crate) fn problem(&self, now: Mono) -> Option<String> {
        let waited = now.since(self.waits_since?);
        (waited > REPORT_AFTER).then(|| format!("{STATE_NOT_STORED} for {} s", waited.as_secs()))
    }

    pub(crate) fn handle_failure(&mut self, now: Mono) {
        (self.retry_at, self.is_in_flight) = (Some(now + RETRY_DELAY), false);
    }

    /// Responds to acknowledgements, and starts the next write.
    pub(crate) fn poll(
        &mut self,
        cx: &mut Context<'_>,
        handle: &Handle,
        deliveries: &mut Deliveries,
        backlog: Duration,
    ) {
        let (now, succeeded) = (cx.now.mono, self.succeeded);
        while let Some(done) = self.unconfirmed.pop_front_if(|it| it.sequence <= succeeded || it.until <= now)
        {
            let reply =
                if done.sequence <= succeeded { ShareReply::Done } else { QueueError::Unavailable.into() };
            cx.effects.push_back(Effect::Respond(done.ticket, reply));
        }
        let locks_due = if cx.log.is_transferring { Mono(u64::MAX) } else { now };
        let has_changes =
            deliveries.is_dirty || deliveries.save_at.is_some_and(|at| at <= locks_due) || !self.is_durable();
        if let Some(token) = self.token
            && self.may_send(now)
            && (has_changes || !self.has_completed(self.wanted))
        {
            let (partition, sequence) = (handle.key.partition, self.sent + 1);
            let state = has_changes.then(|| deliveries.snapshot(cx.log.epoch));
            let mut timers = Vec::new();
            if has_changes {
                self.last_snapshot = sequence;
                deliveries.handle_snapshot();
                timers = deliveries.take_timers(locks_due);
            }

            let backlog_ms = backlog.as_millis().try_into().unwrap_or(u32::MAX);
            let save = SaveState { partition, token, sequence, state, timers, backlog_ms };
            self.send(cx, handle, CoordinatorOperation::SaveState(Box::new(save)));
        }
    }

    /// Returns a last write with the locks that are not stored yet. It is fenced if the next leader has already loaded the state.
    pub(crate) fn hand_over(
        &self,
        handle: &Handle,
        epoch: LeaderEpoch,
        deliveries: &mut Deliveries,
    ) -> Option<Effect> {
        let token = self.token.filter(|_| deliveries.save_at.is_some())?;
        let (state, timers) = (Some(deliveries.snapshot(epoch)), deliveries.take_timers(Mono(u64::MAX)));
        let (partition, sequence) = (handle.key.partition, self.sent + 1);
        let save = SaveState { partition, token, sequence, state, timers, backlog_ms: 0 };
        Some(Effect::Store(handle.clone(), CoordinatorOperation::SaveState(Box::new(save))))
    }

    /// Returns whether the last snapshot is durable.
    pub(crate) const fn is_durable(&self) -> bool {
        self.has_completed(self.last_snapshot)
    }

    /// Returns whether, in addition, no acknowledgement waits.
    pub(crate) fn is_idle(&self) -> bool {
        self.is_durable() && self.unconfirmed.is_empty()
    }

    pub(crate) fn deadlines(&self) -> [Option<Mono>; 2] {
        [self.retry_at, self.unconfirmed.front().map(|it| it.until)]
    }

    /// Returns the tickets of the acknowledgements that are still waiting.
    pub(crate) fn into_unconfirmed(self) -> impl Iterator<Item = u64> {
        self.unconfirmed.into_iter().map(|it| it.ticket)
    }
}
