//! Detects whether a shard keeps up with its writes, and which partition is the cause if it does not.
//!
//! It uses signals that need no calibration: an event loop that never sleeps, and standing queues. Sampling sets no timer, so an idle shard
//! stays asleep.

use core::time::Duration;

use ringmain_base::time::Mono;
use ringmain_wire::ids::PartitionId;

use super::control::{Control, Measurement};
use super::keys::Sample;
use super::loads::{Batch, Load, Loads};
use super::throttle::{HOT_MAX, ThrottleRate};
use super::work_of;

/// The sampling interval.
pub const HOT_SAMPLE_INTERVAL: Duration = Duration::from_millis(250);
/// This many suspicious samples make a partition hot, and twice as many others cool it down.
pub(super) const SUSPICION_HOT: u8 = 4;
pub(super) const SUSPICION_MAX: u8 = 2 * SUSPICION_HOT;

/// An event loop with a utilization of `BUSY` is overloaded. So is one at `BUSY_IN_QUEUE` if nearly every batch finds a queue, since it
/// waits for its disk in between.
const BUSY: f64 = 0.95;
const BUSY_IN_QUEUE: f64 = 0.6;
/// The loop is uncongested while its utilization is at most this much above its level before the spike, and below `UNCONGESTED_BUSY_MAX`.
const UNCONGESTED_BUSY_MARGIN: f64 = 0.25;
const UNCONGESTED_BUSY_MAX: f64 = 0.8;
/// The backlog that most batches find on an overloaded shard, and the one that few find on an uncongested shard.
const BACKLOG: Backlog = Backlog { unwritten: 2 << 20, uncommitted: 4 << 20 };
const UNCONGESTED_BACKLOG: Backlog = Backlog { unwritten: 64 << 10, uncommitted: 256 << 10 };

/// "Few" is this fraction, plus `USUAL_QUEUED_FACTOR` times the fraction of other partitions' batches that found such a backlog before the
/// spike.
const UNCONGESTED_QUEUED_FRACTION: f64 = 0.01;
const USUAL_QUEUED_FACTOR: f64 = 1.5;

/// Less work per second never counts as the cause of an overload: 16 MiB, or 4,000 small batches.
const WORK_MIN: f64 = (16 << 20) as f64;
/// One or two partitions are the cause if together they make this fraction of the work, and each more than a third.
const HOT_WORK_FRACTION: f64 = 0.8;
/// A throttled partition stays hot while it makes this fraction of the work.
const THROTTLED_WORK_FRACTION: f64 = 0.125;

/// The saturated resource.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Limit {
    /// The shard's core is saturated.
    Processor,
    /// Batches wait for the disk.
    Disk,
    /// Batches wait for followers.
    Replication,
    /// The processor of a shard that forwards the batches to their leader.
    Forwarding,
}

impl Limit {
    /// Whether the limit applies to forwarded batches too, which only use the processor.
    const fn includes_forwarded(self) -> bool {
        matches!(self, Self::Processor | Self::Forwarding)
    }

    /// Whether a partition contributes to this limit and is delayed by it.
    const fn affects(self, load: &Load) -> bool {
        self.includes_forwarded() || !load.is_sent_on
    }

    /// Returns the name used in metrics and responses.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Processor => "processor",
            Self::Disk => "disk",
            Self::Replication => "copies",
            Self::Forwarding => "forwarding",
        }
    }
}

/// The bytes queued ahead of a batch.
#[derive(Clone, Copy, Debug, Default)]
pub struct Backlog {
    /// Bytes not yet written to the disk.
    pub unwritten: u64,
    /// Bytes of the batch's own partition that wait for a majority. For a forwarded batch, all bytes that wait for a response from the same
    /// shard.
    pub uncommitted: u64,
}

/// The measurements since the last sample.
#[derive(Clone, Copy, Debug, Default)]
struct SampleInterval {
    busy: Duration,
    work: u64,
    /// The part of `work` that was not forwarded.
    led: u64,
    /// The `led` work that found more than [`BACKLOG`] ahead of it; `behind_any` is all work that found more than [`UNCONGESTED_BACKLOG`].
    behind_disk: u64,
    behind_replicas: u64,
    behind_any: u64,
    /// The number of batches, and of those counted in `behind_any`.
    batches: u64,
    batches_behind: u64,
    /// Producers had to wait for capacity in memory or in the log.
    lacked_capacity: bool,
    /// The sum of the backlogs that the batches of locally led partitions found.
    ahead: Backlog,
}

impl SampleInterval {
    /// Returns the work of the partitions that a limit applies to.
    const fn work_at(&self, limit: Limit) -> f64 {
        (if limit.includes_forwarded() { self.work } else { self.led }) as f64
    }
}

/// The overload detector of one shard.
#[derive(Clone, Debug)]
pub struct Watch {
    /// The load of each partition.
    pub loads: Loads,
    /// The percentage of their unthrottled rate to which hot partitions may be throttled. With `None` or 100 they are not throttled.
    pub hot_share: Option<u8>,
    /// The recent utilization of the event loop while no partition was suspected.
    usual_busy: f64,
    /// The recent value of [`Self::others_queued_fraction`] while no partition was suspected.
    usual_queued_fraction: f64,
    /// The number of shards that a hot partition's producers may be connected to: those of this node and of the forwarding nodes.
    pub senders_max: u32,
    sampled_at: Mono,
    span: SampleInterval,
    /// The highest work per second that the suspected partitions reached.
    capacity: f64,
    control: Option<Control>,
}

impl Watch {
    /// Creates the detector for one of `shards` shards.
    pub fn new(shards: u16) -> Self {
        let (loads, span) = (Loads::default(), SampleInterval::default());
        Self {
            loads,
            hot_share: None,
            usual_busy: 0.0,
            usual_queued_fraction: 0.0,
            senders_max: u32::from(shards),
            sampled_at: Mono(0),
            span,
            capacity: 0.0,
            control: None,
        }
    }

    /// Records time that the event loop spent working.
    #[inline]
    pub fn handle_work(&mut self, took: Duration) {
        self.span.busy += took;
    }

    /// Records that a producer had to wait for capacity.
    pub fn handle_capacity_wait(&mut self) {
        self.span.lacked_capacity = true;
    }

    /// Records an accepted batch.
    #[inline(always)]
    pub fn handle_batch(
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
        let (disk, replicas) = above(BACKLOG);
        span.work += work;
        // Only a remote leader can tell whether it keeps up: much may be in flight merely because the latency is high.
        if !batch.is_sent_on {
            span.led += work;
            span.ahead.unwritten += ahead.unwritten;
            span.ahead.uncommitted += ahead.uncommitted;
            span.behind_disk += if disk { work } else { 0 };
            span.behind_replicas += if replicas { work } else { 0 };
        }
        let is_behind = above(UNCONGESTED_BACKLOG) != (false, false);
        span.behind_any += if is_behind { work } else { 0 };
        span.batches += 1;
        span.batches_behind += u64::from(is_behind);
        self.loads.add(now, partition, batch, sample, is_behind);
    }

    /// Returns the work of locally led partitions since the last sample, and the seconds since then.
    pub fn led_work(&self, now: Mono) -> (f64, f64) {
        (self.span.led as f64, now.since(self.sampled_at).as_secs_f64())
    }

    /// Whether the next sample is due.
    pub fn is_due(&self, now: Mono) -> bool {
        now.since(self.sampled_at) >= HOT_SAMPLE_INTERVAL
    }

    /// Takes a sample: evaluates the measurements since the last one.
    pub fn look(&mut self, now: Mono) {
        let since = now.since(core::mem::replace(&mut self.sampled_at, now));
        let (span, seconds) = (core::mem::take(&mut self.span), since.as_secs_f64());
        let (work, busy) = (span.work as f64, span.busy.as_secs_f64() / seconds);
        let lacks_time = busy >= BUSY || (busy >= BUSY_IN_QUEUE && span.behind_any * 10 > span.work * 9);
        let waited_for =
            if span.ahead.uncommitted > 2 * span.ahead.unwritten { Limit::Replication } else { Limit::Disk };
        let limits = [
            (Limit::Disk, span.behind_disk * 2 > span.led),
            (Limit::Replication, span.behind_replicas * 2 > span.led),
            (Limit::Processor, lacks_time),
            (waited_for, span.lacked_capacity),
        ];
        let is_heavy = |load: &Load, limit: Limit| {
            limit.affects(load) && load.fresh.work() > (span.work_at(limit) / 3.0).max(WORK_MIN * seconds)
        };
        // The first limit that is reached because of one or two partitions, and their work.
        let reached = limits.into_iter().filter(|&(_, is_reached)| is_reached).find_map(|(limit, _)| {
            let heavy = self.loads.0.iter().filter(|load| is_heavy(load, limit));
            let heavy: f64 = heavy.map(|load| load.fresh.work()).sum();
            (heavy > 0.0 && heavy >= HOT_WORK_FRACTION * span.work_at(limit)).then_some((limit, heavy))
        });
        let limit = reached.map(|(limit, _)| limit);
        // A shard that was asleep has missed samples.
        let samples = u8::try_from(since.as_millis() / HOT_SAMPLE_INTERVAL.as_millis()).unwrap_or(u8::MAX);
        let mut hot = self.hot().count();
        for load in &mut self.loads.0 {
            let held_at = load.heat.filter(|_| self.control.is_some() && samples < SUSPICION_MAX);
            if let Some(limit) = limit.filter(|&limit| is_heavy(load, limit)) {
                load.suspicion = (load.suspicion + 1).min(SUSPICION_MAX);
                if load.suspicion >= SUSPICION_HOT && load.heat.is_none() && hot < HOT_MAX {
                    let limit = if load.is_sent_on { Limit::Forwarding } else { limit };
                    (load.heat, load.suspicion, hot) = (Some((now, limit)), SUSPICION_MAX, hot + 1);
                }
            } else if held_at
                .is_some_and(|(_, at)| load.fresh.work() > THROTTLED_WORK_FRACTION * span.work_at(at))
            {
                load.suspicion = SUSPICION_MAX;
            } else {
                load.suspicion = load.suspicion.saturating_sub(samples);
                load.heat = load.heat.filter(|_| load.suspicion > 0);
            }
            if load.fresh.batches > 0.0 {
                load.was_unsuspected = load.suspicion == 0;
            }
        }
        let behind = self.others_queued_fraction(&span);
        if let Some((_, heavy)) = reached {
            self.capacity = self.capacity.max(heavy / seconds);
        } else if self.loads.0.iter().all(|load| load.suspicion == 0) {
            self.capacity = 0.0;
            let weight = (f64::from(samples) / 16.0).min(1.0);
            self.usual_busy += (busy - self.usual_busy) * weight;
            self.usual_queued_fraction +=
                behind.map_or(0.0, |behind| behind - self.usual_queued_fraction) * weight;
        }
        let hot_work: f64 = self.hot().map(|load| load.fresh.work()).sum();
        let has_time = busy < (self.usual_busy + UNCONGESTED_BUSY_MARGIN).min(UNCONGESTED_BUSY_MAX);
        let behind_max = UNCONGESTED_QUEUED_FRACTION + USUAL_QUEUED_FACTOR * self.usual_queued_fraction;
        let has_no_queue = span.behind_any as f64 <= behind_max * work && behind.unwrap_or(0.0) <= behind_max;
        let is_uncongested = has_time && has_no_queue && !span.lacked_capacity;
        let all = self.limits().map(|limit| span.work_at(limit)).fold(0.0, f64::max);
        let seen = Measurement {
            hot: hot_work / seconds,
            all: all / seconds,
            is_uncongested,
            senders_max: self.senders_max,
        };
        self.loads.fade(now, seconds, samples, work);
        self.update_throttle(seen, limit.is_some());
    }

    /// Returns the fraction of batches that found a queue, among partitions that are neither hot nor make a third of the work; `None` if
    /// they had no batch. Large throttled batches never queue behind each other, so only this shows how much they delay others.
    fn others_queued_fraction(&self, span: &SampleInterval) -> Option<f64> {
        let is_large = |load: &&Load| load.heat.is_some() || load.fresh.work() > span.work as f64 / 3.0;
        let large = || self.loads.0.iter().filter(is_large);
        let batches = span.batches as f64 - large().map(|load| load.fresh.batches).sum::<f64>();
        let behind = span.batches_behind - large().map(|load| load.behind).sum::<u64>();
        (batches > 0.0).then(|| behind as f64 / batches)
    }

    /// Starts, continues or ends throttling. A hot partition that is alone on its shard is not throttled.
    fn update_throttle(&mut self, seen: Measurement, is_overloaded: bool) {
        let suffers = |load: &Load| self.limits().any(|limit| limit.affects(load));
        let has_bystanders =
            self.loads.0.iter().any(|load| load.was_unsuspected && load.suspicion == 0 && suffers(load));
        let hot_share = self.hot_share.unwrap_or(100);
        self.control = match self.control {
            _ if hot_share >= 100 || !has_bystanders || self.hot().next().is_none() => None,
            Some(control) => control.next(seen),
            None => is_overloaded.then(|| {
                let usual_rate = self.hot().map(Load::usual_rate).sum();
                Control::new(self.capacity, usual_rate, f64::from(hot_share) / 100.0)
            }),
        };
    }

    /// Returns the loads of the hot partitions.
    pub fn hot(&self) -> impl Iterator<Item = &Load> {
        self.loads.0.iter().filter(|load| load.heat.is_some())
    }

    /// Returns the limits that hot partitions have reached.
    fn limits(&self) -> impl Iterator<Item = Limit> {
        self.loads.0.iter().filter_map(|load| Some(load.heat?.1))
    }

    /// Returns the rate that each shard may admit for this shard's hot partitions, while they are throttled.
    pub fn pace(&self) -> Option<ThrottleRate> {
        let work_per_second = self.control?.rate_per_shard();
        let mut hot = self.hot().map(|load| load.partition);
        Some(ThrottleRate { partitions: core::array::from_fn(|_| hot.next()), work_per_second, set_by: None })
    }
}
