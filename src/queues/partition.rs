//! One group's deliveries from one partition during one leader epoch: loads the state, and serves waiting fetches in order.

use std::collections::VecDeque;
use std::time::Duration;

use ringmain_metadata::share_settings::OffsetReset;
use ringmain_shard::time::Mono;
use ringmain_wire::ids::{LeaderEpoch, Offset, TimestampMs};
use ringmain_wire::native::queues::{AcknowledgeType, Acknowledgement, QueueError, QueuePartition};
use ringmain_wire::peer::queues::{Acquire, CoordinatorOperation, ShareReply, ShareSnapshot};

use crate::cache::{Cache, SMALL_READ_BYTES};
use crate::context::{Context, Effect, Event, Handle, ReadResult};
use crate::dead_letters::DeadLetters;
use crate::deliveries::Deliveries;
use crate::writer::Writer;

/// How long a fetch waits beyond its own limit for records that exist, but are still being loaded or read.
const READ_GRACE: Duration = Duration::from_secs(1);
/// The longest wait of a client that fetches from one node at a time while it may have partitions on others.
const SERIAL_WAIT_MAX: Duration = Duration::from_millis(20);
/// How often the token is checked and the cache is dropped.
const MAINTENANCE_INTERVAL: Duration = Duration::from_secs(5);
/// An unused share partition is unloaded after this time.
const IDLE_TIMEOUT: Duration = Duration::from_secs(60);

#[derive(Debug)]
struct Waiter {
    ticket: u64,
    request: Acquire,
    until: Mono,
    /// The round trip to the coordinator that must complete before it is served.
    round_trip: u64,
}

/// Where the group begins if the coordinator has no state.
#[derive(Clone, Copy, Debug)]
enum Start {
    Unknown,
    Searching,
    At(Offset),
}

#[derive(Debug)]
pub(crate) struct SharePartition {
    pub(crate) handle: Handle,
    /// The leader epoch and isolation level. The share partition is closed when either changes.
    terms: (LeaderEpoch, bool),
    /// The end of the log when the first fetch arrived.
    latest: Offset,
    /// Whether the first fetch prefers to begin at the start of the log. Without a fetch, no state is created.
    prefers_earliest: Option<bool>,
    start: Start,
    pub(crate) deliveries: Deliveries,
    writer: Writer,
    pub(crate) cache: Cache,
    dead_letters: DeadLetters,
    waiters: VecDeque<Waiter>,
    spans_nodes: bool,
    used_at: Mono,
    maintenance_at: Mono,
}

impl SharePartition {
    pub(crate) fn new(cx: &Context<'_>, handle: Handle) -> Self {
        Self {
            handle,
            terms: (cx.log.epoch, cx.settings.read_committed),
            latest: cx.log.readable_end,
            prefers_earliest: None,
            start: Start::Unknown,
            deliveries: Deliveries::default(),
            writer: Writer::default(),
            cache: Cache::default(),
            dead_letters: DeadLetters::default(),
            waiters: VecDeque::new(),
            spans_nodes: false,
            used_at: cx.now.mono,
            maintenance_at: cx.now.mono + MAINTENANCE_INTERVAL,
        }
    }

    pub(crate) fn is_current(&self, cx: &Context<'_>) -> bool {
        self.terms == (cx.log.epoch, cx.settings.read_committed)
    }

    /// Returns whether it is unused, and can be dropped without losing anything.
    pub(crate) fn is_idle(&self, now: Mono) -> bool {
        now.since(self.used_at) >= IDLE_TIMEOUT && self.deliveries.is_idle() && self.writer.is_durable()
    }

    pub(crate) fn bytes(&self) -> usize {
        size_of::<Self>() + self.deliveries.bytes() + self.cache.bytes()
    }

    pub(crate) fn stuck_dead_letters(&self) -> usize {
        self.dead_letters.problem.as_ref().map_or(0, |_| self.deliveries.failed_count())
    }

    /// Describes the state, unless the coordinator's `token` shows that it is outdated.
    pub(crate) fn progress(&self, cx: &Context<'_>, token: u64) -> Option<QueuePartition> {
        (self.writer.token == Some(token)).then(|| QueuePartition {
            problem: self.dead_letters.problem.clone(),
            ..self.deliveries.progress(self.handle.key.partition, &cx.log)
        })
    }

    pub(crate) fn acquire(&mut self, now: Mono, ticket: u64, request: Acquire) {
        let wait = Duration::from_millis(request.wait_ms.into());
        let wait = if request.is_serial && self.spans_nodes { wait.min(SERIAL_WAIT_MAX) } else { wait };
        let round_trip = if request.is_first { self.writer.request_round_trip() } else { 0 };
        self.used_at = now;
        self.prefers_earliest.get_or_insert(request.prefers_earliest);
        self.waiters.push_back(Waiter { ticket, request, until: now + wait, round_trip });
    }

    pub(crate) fn cancel(&mut self, effects: &mut VecDeque<Effect>, id: u64) {
        let index = self.waiters.iter().position(|waiter| waiter.request.id == id);
        effects.extend(index.and_then(|index| self.waiters.remove(index)).map(|waiter| no_records(&waiter)));
    }

    pub(crate) fn acknowledge(
        &mut self,
        cx: &mut Context<'_>,
        ticket: u64,
        member: &str,
        ranges: &[Acknowledgement],
        is_last: bool,
    ) {
        self.used_at = cx.now.mono;
        let result = match self.writer.token {
            Some(_) => self.deliveries.acknowledge(cx, member, ranges),
            None => Err(QueueError::LockNotHeld),
        };
        if is_last {
            self.deliveries.release_all(cx, member);
        }
        let only_changes_lock = |range: &Acknowledgement| {
            matches!(range.kind, AcknowledgeType::Renew | AcknowledgeType::Undelivered)
        };
        match result {
            Ok(()) if ranges.iter().all(only_changes_lock) => {
                cx.effects.push_back(Effect::Respond(ticket, ShareReply::Done));
            }
            Ok(()) => self.writer.confirm_when_durable(cx.now.mono, ticket),
            Err(error) => cx.effects.push_back(Effect::Respond(ticket, error.into())),
        }
    }

    /// Handles the result of an effect. After an error, the share partition must be closed.
    pub(crate) fn handle(&mut self, cx: &mut Context<'_>, event: Event) -> Result<(), QueueError> {
        match event {
            Event::Stored(ShareReply::Stored { token, state, spans_nodes }) => {
                if let Some(state) = state {
                    self.deliveries = Deliveries::restore(&state, &cx.log);
                }
                self.spans_nodes = spans_nodes;
                self.writer.handle_success(token);
            }
            Event::Stored(ShareReply::Failed(error)) if error.is_retriable() => {
                self.writer.handle_failure(cx.now.mono);
            }
            // There is no state, and the load could not say where to begin.
            Event::Stored(ShareReply::Failed(QueueError::UnknownGroup))
                if self.prefers_earliest.is_some() =>
            {
                self.writer.handle_failure(cx.now.mono);
            }
            Event::Stored(ShareReply::Failed(error)) | Event::FoundTime(Err(error)) => return Err(error),
            Event::Stored(_) => return Err(QueueError::LockNotHeld),
            Event::FoundTime(Ok(found)) => self.start = Start::At(found.unwrap_or(self.latest)),
            Event::Read(from, result) => {
                if matches!(result, ReadResult::Unreadable) {
                    cx.effects.extend(
                        self.waiters
                            .drain(..)
                            .map(|it| Effect::Respond(it.ticket, QueueError::Unreadable.into())),
                    );
                }
                self.cache.handle_read(cx, from, result);
            }
            Event::Appended(reply) => self.dead_letters.handle_appended(cx, &mut self.deliveries, reply),
        }
        Ok(())
    }

    /// Does everything that is possible now. Returns when to be called again if nothing happens before.
    pub(crate) fn poll(&mut self, cx: &mut Context<'_>) -> Mono {
        let now = cx.now.mono;
        let has_records = if self.writer.token.is_some() {
            self.deliveries.handle_time(cx);
            self.dead_letters.poll(cx, &self.handle, &mut self.deliveries, &mut self.cache);
            self.serve_waiters(cx)
        } else {
            self.load(cx);
            true
        };
        if self.maintenance_at <= now {
            self.maintenance_at = now + MAINTENANCE_INTERVAL;
            self.writer.request_round_trip();
            self.cache.clear();
        }
        self.writer.poll(cx, &self.handle, &mut self.deliveries);
        let mut deadline = self.maintenance_at;
        self.waiters.retain(|waiter| {
            let expects_records = has_records || !self.writer.has_completed(waiter.round_trip);
            let until = if expects_records { waiter.until + READ_GRACE } else { waiter.until };
            if until <= now {
                cx.effects.push_back(no_records(waiter));
            } else {
                deadline = deadline.min(until);
            }
            now < until
        });
        let others = [self.deliveries.deadline(), self.cache.deadline(), self.dead_letters.deadline()];
        others
            .into_iter()
            .chain(self.writer.deadlines())
            .flatten()
            .filter(|&due| now < due)
            .fold(deadline, Mono::min)
    }

    fn load(&mut self, cx: &mut Context<'_>) {
        if let (Start::Unknown, Some(prefers_earliest)) = (self.start, self.prefers_earliest)
            && cx.log.is_metadata_current
        {
            let default = if prefers_earliest { OffsetReset::Earliest } else { OffsetReset::Latest };
            self.start = match cx.settings.offset_reset.unwrap_or(default) {
                OffsetReset::Earliest => Start::At(cx.log.start),
                OffsetReset::Latest => Start::At(self.latest),
                OffsetReset::ByDuration(age) => {
                    let time = cx.now.wall.0.saturating_sub(age.as_millis().try_into().unwrap_or(i64::MAX));
                    cx.effects.push_back(Effect::FindTime(self.handle.clone(), TimestampMs(time.max(0))));
                    Start::Searching
                }
            };
        }
        let initial = match self.start {
            Start::Searching => return,
            Start::Unknown => None,
            Start::At(next) => {
                Some(ShareSnapshot { leader_epoch: cx.log.epoch, ..ShareSnapshot::starting_at(next) })
            }
        };
        if self.writer.may_send(cx.now.mono) {
            let (partition, topic_partitions) = (self.handle.key.partition, cx.log.topic_partitions);
            self.writer.send(
                cx,
                &self.handle,
                CoordinatorOperation::Load { partition, initial, topic_partitions },
            );
        }
    }

    /// Delivers cached records, and reads more if fetches are left. Returns whether the log has records for them.
    fn serve_waiters(&mut self, cx: &mut Context<'_>) -> bool {
        while let Some(index) =
            self.waiters.iter().position(|waiter| self.writer.has_completed(waiter.round_trip))
        {
            let (ranges, batches) = self.deliveries.acquire(cx, &self.cache, &self.waiters[index].request);
            if ranges.is_empty() {
                let Some(next) = self.deliveries.next_to_deliver(&cx.settings) else { return false };
                let bytes =
                    if self.deliveries.is_redelivery(next) { SMALL_READ_BYTES } else { cx.read_bytes };
                self.cache.read(cx, &self.handle, next, bytes);
                return next < cx.log.readable_end;
            }
            let Waiter { ticket, request, .. } = self.waiters.remove(index).expect("it was just found");
            cx.effects.push_back(Effect::Deliver {
                ticket,
                key: self.handle.key.clone(),
                fetch: request.id,
                ranges,
                batches,
            });
        }
        false
    }

    /// Takes the waiting fetches, each with the rest of its wait.
    pub(crate) fn take_waiters(&mut self, now: Mono) -> Vec<(u64, Acquire)> {
        let rest = |waiter: Waiter| {
            (waiter.ticket, Acquire { wait_ms: waiter.until.since(now).as_millis() as u32, ..waiter.request })
        };
        self.waiters.drain(..).map(rest).collect()
    }

    /// Fails all waiting requests.
    pub(crate) fn close(self, effects: &mut VecDeque<Effect>, error: QueueError) {
        let tickets = self.waiters.iter().map(|waiter| waiter.ticket).chain(self.writer.into_unconfirmed());
        effects.extend(tickets.map(|ticket| Effect::Respond(ticket, error.into())));
    }
}

const fn no_records(waiter: &Waiter) -> Effect {
    Effect::Respond(waiter.ticket, ShareReply::Acquired(Vec::new()))
}
