//! Whether a shard keeps up with what it is written, and which partition is the reason if it does not.
//!
//! It is judged by what needs no yardstick: a loop that does not sleep, and queues that stand. No timer is set for a look: a shard that
//! has nothing to do stays asleep.

use core::time::Duration;

use ringmain_shard::time::Mono;
use ringmain_wire::ids::PartitionId;

use super::control::{Control, Seen};
use super::keys::Sample;
use super::loads::{Batch, Load, Loads};
use super::pacing::{HOT_MAX, Pace};
use super::work_of;

/// Between two looks.
pub(super) const LOOKED_EVERY: Duration = Duration::from_millis(250);
/// So many looks make a partition hot, and twice as many cool it down.
const SUSPICION_HOT: u8 = 4;
const SUSPICION_MAX: u8 = 2 * SUSPICION_HOT;

/// A loop that works for such a part of the time does not keep up. Nor does one that works for the second part while hardly a batch
/// finds the shard at ease: it has to wait for its disk in between.
const BUSY: f64 = 0.95;
const BUSY_IN_QUEUE: f64 = 0.6;
/// It is at ease while it works no more than so much above what it did before the rush, and never beyond the second part.
const BUSY_MORE_AT_EASE: f64 = 0.25;
const BUSY_AT_EASE_MAX: f64 = 0.8;
/// What most batches find ahead of them on a shard that does not keep up; and few, on one that is at ease.
const BACKLOG: Backlog = Backlog { unwritten: 2 << 20, uncommitted: 4 << 20 };
const BACKLOG_AT_EASE: Backlog = Backlog { unwritten: 64 << 10, uncommitted: 256 << 10 };

/// Few are such a part, and so many times the part of the others' batches that found as much before the rush.
const BEHIND_AT_EASE: f64 = 0.01;
const BEHIND_OF_USUAL: f64 = 1.5;

/// Less work a second is never why a shard does not keep up: 16 MiB, or 4,000 small batches.
const WORK_MIN: f64 = (16 << 20) as f64;
/// One or two partitions are the reason if they make such a part of the work together, and more than a third each.
const SHARE_HOT: f64 = 0.8;
/// One that is pushed back stays hot while it makes such a part.
const SHARE_PUSHED_BACK: f64 = 0.125;

/// What does not keep up.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Limit {
    Processor,
    Disk,
    Copies,
    /// The processor, of a shard that sends the batches on to their leader.
    Forwarding,
}

impl Limit {
    /// What is sent on takes only the processor.
    const fn is_of_all(self) -> bool {
        matches!(self, Self::Processor | Self::Forwarding)
    }

    /// Whether a partition adds to it, and waits for it.
    const fn concerns(self, load: &Load) -> bool {
        self.is_of_all() || !load.is_sent_on
    }

    pub(super) const fn name(self) -> &'static str {
        match self {
            Self::Processor => "processor",
            Self::Disk => "disk",
            Self::Copies => "copies",
            Self::Forwarding => "forwarding",
        }
    }
}

/// Bytes that a batch finds ahead of it.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Backlog {
    /// On their way to the disk.
    pub(super) unwritten: u64,
    /// Those of its own partition that wait for a majority. For one that is sent on, all that wait for an answer of the same shard.
    pub(super) uncommitted: u64,
}

/// What has happened since the last look.
#[derive(Clone, Copy, Debug, Default)]
struct Span {
    busy: Duration,
    work: u64,
    /// The part of it that was not sent on.
    led: u64,
    /// Of that, what found more ahead of it than [`BACKLOG`]; and of all, more than [`BACKLOG_AT_EASE`].
    behind_disk: u64,
    behind_copies: u64,
    behind_any: u64,
    /// All batches, and those that found more than the latter.
    batches: u64,
    batches_behind: u64,
    /// Producers had to wait for room in memory or log.
    lacked_room: bool,
    /// The sum of what the batches led here found ahead of them.
    ahead: Backlog,
}

impl Span {
    /// The work of the partitions that a limit concerns.
    const fn work_at(&self, limit: Limit) -> f64 {
        (if limit.is_of_all() { self.work } else { self.led }) as f64
    }
}

/// One shard's.
#[derive(Clone, Debug)]
pub(super) struct Watch {
    pub(super) loads: Loads,
    /// The percentage of their unhindered rate to which hot partitions may be throttled. With none or 100 they are not.
    pub(super) hot_share: Option<u8>,
    /// How busy the loop was of late while there was no suspicion.
    usual_busy: f64,
    /// What [`Self::others_behind`] was then.
    usual_behind: f64,
    /// How many shards the producers of a hot partition may have come to: those of this node, and of nodes that send its batches on.
    pub(super) senders_max: u32,
    looked: Mono,
    span: Span,
    /// The most work a second that suspected partitions got done.
    capacity: f64,
    control: Option<Control>,
}

impl Watch {
    /// Of one of so many shards.
    pub(super) fn new(shards: u16) -> Self {
        let (loads, span) = (Loads::default(), Span::default());
        Self {
            loads,
            hot_share: None,
            usual_busy: 0.0,
            usual_behind: 0.0,
            senders_max: u32::from(shards),
            looked: Mono(0),
            span,
            capacity: 0.0,
            control: None,
        }
    }

    /// The loop has worked for so long.
    pub(super) fn handle_work(&mut self, took: Duration) {
        self.span.busy += took;
    }

    /// A producer waits for room.
    pub(super) fn handle_no_room(&mut self) {
        self.span.lacked_room = true;
    }

    /// A batch was taken.
    pub(super) fn handle_batch(
        &mut self,
        now: Mono,
        partition: PartitionId,
        batch: Batch,
        sample: &Sample,
        ahead: Backlog,
    ) {
        let (work, span) = (work_of(batch.bytes), &mut self.span);
        let above =
            |limit: Backlog| (ahead.unwritten > limit.unwritten, ahead.uncommitted > limit.uncommitted);
        let (disk, copies) = above(BACKLOG);
        span.work += work;
        // Whether a leader elsewhere keeps up is for it to say: much may be on its way merely because that is long.
        if !batch.is_sent_on {
            span.led += work;
            span.ahead.unwritten += ahead.unwritten;
            span.ahead.uncommitted += ahead.uncommitted;
            span.behind_disk += if disk { work } else { 0 };
            span.behind_copies += if copies { work } else { 0 };
        }
        let is_behind = above(BACKLOG_AT_EASE) != (false, false);
        span.behind_any += if is_behind { work } else { 0 };
        span.batches += 1;
        span.batches_behind += u64::from(is_behind);
        self.loads.add(now, partition, batch, sample, is_behind);
    }

    /// The work of the partitions led here since the last look, and the seconds since then.
    pub(super) fn led_work(&self, now: Mono) -> (f64, f64) {
        (self.span.led as f64, now.since(self.looked).as_secs_f64())
    }

    pub(super) fn is_due(&self, now: Mono) -> bool {
        now.since(self.looked) >= LOOKED_EVERY
    }

    /// Judges what has happened since the last look.
    pub(super) fn look(&mut self, now: Mono) {
        let since = now.since(core::mem::replace(&mut self.looked, now));
        let (span, seconds) = (core::mem::take(&mut self.span), since.as_secs_f64());
        let (work, busy) = (span.work as f64, span.busy.as_secs_f64() / seconds);
        let lacks_time = busy >= BUSY || (busy >= BUSY_IN_QUEUE && span.behind_any * 10 > span.work * 9);
        let waited_for =
            if span.ahead.uncommitted > 2 * span.ahead.unwritten { Limit::Copies } else { Limit::Disk };
        let limits = [
            (Limit::Disk, span.behind_disk * 2 > span.led),
            (Limit::Copies, span.behind_copies * 2 > span.led),
            (Limit::Processor, lacks_time),
            (waited_for, span.lacked_room),
        ];
        let is_heavy = |load: &Load, limit: Limit| {
            limit.concerns(load) && load.fresh.work() > (span.work_at(limit) / 3.0).max(WORK_MIN * seconds)
        };
        // The first that is reached because of one or two partitions, and their work.
        let reached = limits.into_iter().filter(|&(_, is_reached)| is_reached).find_map(|(limit, _)| {
            let heavy = self.loads.0.iter().filter(|load| is_heavy(load, limit));
            let heavy: f64 = heavy.map(|load| load.fresh.work()).sum();
            (heavy > 0.0 && heavy >= SHARE_HOT * span.work_at(limit)).then_some((limit, heavy))
        });
        let limit = reached.map(|(limit, _)| limit);
        // A shard that has slept has missed looks.
        let looks = u8::try_from(since.as_millis() / LOOKED_EVERY.as_millis()).unwrap_or(u8::MAX);
        let mut hot = self.hot().count();
        for load in &mut self.loads.0 {
            let held_at = load.heat.filter(|_| self.control.is_some() && looks < SUSPICION_MAX);
            if let Some(limit) = limit.filter(|&limit| is_heavy(load, limit)) {
                load.suspicion = (load.suspicion + 1).min(SUSPICION_MAX);
                if load.suspicion >= SUSPICION_HOT && load.heat.is_none() && hot < HOT_MAX {
                    let limit = if load.is_sent_on { Limit::Forwarding } else { limit };
                    (load.heat, load.suspicion, hot) = (Some((now, limit)), SUSPICION_MAX, hot + 1);
                }
            } else if held_at.is_some_and(|(_, at)| load.fresh.work() > SHARE_PUSHED_BACK * span.work_at(at))
            {
                load.suspicion = SUSPICION_MAX;
            } else {
                load.suspicion = load.suspicion.saturating_sub(looks);
                load.heat = load.heat.filter(|_| load.suspicion > 0);
            }
            if load.fresh.batches > 0.0 {
                load.is_bystander = load.suspicion == 0;
            }
        }
        let behind = self.others_behind(&span);
        if let Some((_, heavy)) = reached {
            self.capacity = self.capacity.max(heavy / seconds);
        } else if self.loads.0.iter().all(|load| load.suspicion == 0) {
            self.capacity = 0.0;
            let weight = (f64::from(looks) / 16.0).min(1.0);
            self.usual_busy += (busy - self.usual_busy) * weight;
            self.usual_behind += behind.map_or(0.0, |behind| behind - self.usual_behind) * weight;
        }
        let hot_work: f64 = self.hot().map(|load| load.fresh.work()).sum();
        let has_time = busy < (self.usual_busy + BUSY_MORE_AT_EASE).min(BUSY_AT_EASE_MAX);
        let behind_max = BEHIND_AT_EASE + BEHIND_OF_USUAL * self.usual_behind;
        let has_no_queue = span.behind_any as f64 <= behind_max * work && behind.unwrap_or(0.0) <= behind_max;
        let is_at_ease = has_time && has_no_queue && !span.lacked_room;
        let all = self.limits().map(|limit| span.work_at(limit)).fold(0.0, f64::max);
        let seen =
            Seen { hot: hot_work / seconds, all: all / seconds, is_at_ease, senders_max: self.senders_max };
        self.loads.fade(now, seconds, work);
        self.steer(seen, limit.is_some());
    }

    /// The part of their batches that found a queue, of partitions that neither are hot nor make a third of the work; none if they had no
    /// batch. Large batches that keep to a pace never find each other, so only this tells how much they are in the way.
    fn others_behind(&self, span: &Span) -> Option<f64> {
        let is_large = |load: &&Load| load.heat.is_some() || load.fresh.work() > span.work as f64 / 3.0;
        let large = || self.loads.0.iter().filter(is_large);
        let batches = span.batches as f64 - large().map(|load| load.fresh.batches).sum::<f64>();
        let behind = span.batches_behind - large().map(|load| load.behind).sum::<u64>();
        (batches > 0.0).then(|| behind as f64 / batches)
    }

    /// Begins to push back, goes on with it, or ends it. With nobody else on its shard a hot partition has all of it.
    fn steer(&mut self, seen: Seen, is_overloaded: bool) {
        let suffers = |load: &Load| self.limits().any(|limit| limit.concerns(load));
        let has_bystanders =
            self.loads.0.iter().any(|load| load.is_bystander && load.suspicion == 0 && suffers(load));
        let hot_share = self.hot_share.unwrap_or(100);
        self.control = match self.control {
            _ if hot_share >= 100 || !has_bystanders || self.hot().next().is_none() => None,
            Some(control) => control.next(seen),
            None => is_overloaded.then(|| {
                let usual = self.hot().map(Load::usual).sum();
                Control::new(self.capacity, usual, f64::from(hot_share) / 100.0)
            }),
        };
    }

    pub(super) fn hot(&self) -> impl Iterator<Item = &Load> {
        self.loads.0.iter().filter(|load| load.heat.is_some())
    }

    /// Those that hot partitions have reached.
    fn limits(&self) -> impl Iterator<Item = Limit> {
        self.loads.0.iter().filter_map(|load| Some(load.heat?.1))
    }

    /// What each shard may let through for the hot partitions of this one, while they are pushed back.
    pub(super) fn pace(&self) -> Option<Pace> {
        let work_per_second = self.control?.for_each_shard();
        let mut hot = self.hot().map(|load| load.partition);
        Some(Pace { partitions: core::array::from_fn(|_| hot.next()), work_per_second, set_by: None })
    }
}
