//! Bounds the queue of each bulk partition, so that other partitions of its shard do not wait behind it.
//!
//! A partition is *bulk* while it makes a large part of its shard's writes. It may have a window of unacknowledged batches that is large
//! enough to keep disk and followers busy; further requests wait until some are acknowledged. No rate is imposed, so the shard never idles
//! while a producer has data for it. Without other writes on the shard there are no windows.

use core::time::Duration;
use std::collections::VecDeque;

use ringmain_base::time::Mono;
use ringmain_wire::ids::{Offset, PartitionId};

use super::loads::Load;
use super::{whole, work_of};

/// The smallest window, in units of [`work_of`]. It keeps a local disk busy.
const WINDOW_MIN: u64 = 1 << 20;
/// If followers or the disk have a high latency, the window is this multiple of the bandwidth-delay product.
const WINDOW_GAIN: f64 = 1.5;
/// The lowest latency is taken over one to two such periods, so that a stall of the disk does not widen the window.
const LATENCY_PERIOD: Duration = Duration::from_secs(5);
/// Probes are at least this many latencies apart: each leaves storage idle for about one.
const PROBE_EVERY: u32 = 32;
/// A batch that is unacknowledged for this long leaves the window: its partition is stalled, and the store's own limits apply.
const STALLED_AFTER: Duration = Duration::from_secs(1);
/// The fraction of the shard's work from which a partition is bulk.
const BULK_FRACTION: f64 = 1.0 / 16.0;
/// The fraction that all bulk partitions must reach together. It bounds the writes that overtake them.
const BULK_FRACTION_TOTAL: f64 = 0.8;
/// The minimum work per second of a bulk partition.
const BULK_RATE_MIN: f64 = (8 << 20) as f64;
/// Windows stay for this long after the last write to another partition.
const NEIGHBOUR_TIMEOUT: Duration = Duration::from_secs(10);

/// How a produce request is admitted to the store.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Priority {
    /// The shard has no bulk partition: first come, first served.
    Normal,
    /// The request writes to no bulk partition, and overtakes the waiting requests.
    High,
    /// The request writes to this bulk partition, and waits while its window is full.
    Bulk(PartitionId),
}

/// The windows of the bulk partitions that one shard leads.
#[derive(Debug, Default)]
pub struct BulkWindows {
    windows: Vec<Window>,
    /// The store's count of appended batches at the last update.
    batches_before: u64,
    neighbour_written: Option<Mono>,
}

#[derive(Debug)]
struct Window {
    partition: PartitionId,
    limit: u64,
    /// The total work of `batches`.
    queued: u64,
    /// Appended and not yet acknowledged, oldest first.
    batches: VecDeque<Queued>,
    latency: MinLatency,
    /// The next batch is alone in the window, to measure the latency without a queue, as BBR's ProbeRTT does.
    is_draining: bool,
    probed: Mono,
}

#[derive(Debug)]
struct Queued {
    end: Offset,
    work: u64,
    appended: Mono,
    /// Its window was empty, so its latency is that of disk and network, not of a queue.
    is_probe: bool,
}

/// The lowest latency of the current period and of the one before.
#[derive(Debug, Default)]
struct MinLatency {
    current: Option<(Mono, Duration)>,
    previous: Option<Duration>,
}

impl BulkWindows {
    /// Decides which partitions are bulk and sizes their windows. `loads` still include the interval of `seconds` that ends now, in which
    /// the shard appended `led_work` as a leader. `batches` is the store's counter, which includes batches appended as a follower.
    pub fn update(&mut self, now: Mono, loads: &[Load], (led_work, seconds): (f64, f64), batches: u64) {
        let rate = |load: &Load| (load.past.work() + load.fresh.work()) / (load.seconds + seconds);
        let led = || loads.iter().filter(|load| !load.is_sent_on);
        let total: f64 = led().map(rate).sum();
        let bulk = || led().filter(|load| rate(load) >= BULK_RATE_MIN.max(BULK_FRACTION * total));
        let appended = batches - core::mem::replace(&mut self.batches_before, batches);
        if appended > whole(bulk().map(|load| load.fresh.batches).sum()) {
            self.neighbour_written = Some(now);
        }
        let has_neighbours = self.neighbour_written.is_some_and(|at| now.since(at) < NEIGHBOUR_TIMEOUT);
        let others = led_work - bulk().map(|load| load.fresh.work()).sum::<f64>();
        let is_dominant = bulk().map(rate).sum::<f64>() * (1.0 - BULK_FRACTION_TOTAL)
            >= BULK_FRACTION_TOTAL * others / seconds;
        let mut before = core::mem::take(&mut self.windows);
        for load in bulk().filter(|_| has_neighbours && is_dominant) {
            let known = before.iter().position(|window| window.partition == load.partition);
            let mut window =
                known.map_or_else(|| Window::new(load.partition), |index| before.swap_remove(index));
            window.is_draining =
                known.is_some() && now.since(window.probed) >= PROBE_EVERY * window.latency.get();
            let product = rate(load) * window.latency.get().as_secs_f64();
            window.limit = WINDOW_MIN.max(whole(WINDOW_GAIN * product));
            self.windows.push(window);
        }
    }

    /// Records the append of a batch that ends at `end`.
    pub fn handle_append(&mut self, now: Mono, partition: PartitionId, end: Offset, bytes: usize) {
        if let Some(window) = self.windows.iter_mut().find(|window| window.partition == partition) {
            let (work, is_probe) = (work_of(bytes), window.is_draining && window.batches.is_empty());
            window.queued += work;
            window.batches.push_back(Queued { end, work, appended: now, is_probe });
        }
    }

    /// Takes the batches below each partition's high watermark out of its window.
    pub fn handle_progress(&mut self, now: Mono, high_watermark: impl Fn(PartitionId) -> Option<Offset>) {
        for window in &mut self.windows {
            let committed = high_watermark(window.partition).unwrap_or(Offset(i64::MAX));
            let is_over =
                |batch: &mut Queued| batch.end <= committed || now >= batch.appended + STALLED_AFTER;
            while let Some(batch) = window.batches.pop_front_if(is_over) {
                window.queued -= batch.work;
                if batch.is_probe && batch.end <= committed {
                    (window.is_draining, window.probed) = (false, now);
                    window.latency.record(now, now.since(batch.appended));
                }
            }
        }
    }

    /// Whether any partition has a window.
    pub fn is_active(&self) -> bool {
        !self.windows.is_empty()
    }

    /// Returns the priority of a request that writes to `partitions`.
    pub fn priority(&self, partitions: impl Iterator<Item = PartitionId>) -> Priority {
        if !self.is_active() {
            return Priority::Normal;
        }
        let windows = partitions.filter_map(|partition| self.window(partition));
        let fullest = windows.min_by_key(|window| window.limit.saturating_sub(window.queued));
        fullest.map_or(Priority::High, |window| Priority::Bulk(window.partition))
    }

    /// Whether the next batch of `partition` has to wait. A batch of any size fits a window that is not full.
    pub fn is_full(&self, partition: PartitionId) -> bool {
        self.window(partition)
            .is_some_and(|window| window.queued >= if window.is_draining { 1 } else { window.limit })
    }

    fn window(&self, partition: PartitionId) -> Option<&Window> {
        self.windows.iter().find(|window| window.partition == partition)
    }
}

impl Window {
    fn new(partition: PartitionId) -> Self {
        Self {
            partition,
            limit: WINDOW_MIN,
            queued: 0,
            batches: VecDeque::new(),
            latency: MinLatency::default(),
            is_draining: false,
            probed: Mono(0),
        }
    }
}

impl MinLatency {
    fn record(&mut self, now: Mono, latency: Duration) {
        match &mut self.current {
            Some((began, lowest)) if now.since(*began) < LATENCY_PERIOD => *lowest = latency.min(*lowest),
            current => self.previous = current.replace((now, latency)).map(|(_, lowest)| lowest),
        }
    }

    /// Returns the lowest latency, or zero before the first sample.
    fn get(&self) -> Duration {
        self.current.map(|(_, lowest)| lowest).into_iter().chain(self.previous).min().unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use ringmain_wire::ids::{PartitionIndex, TopicId};

    use super::*;
    use crate::keys::Sample;
    use crate::loads::{Batch, Loads};
    use crate::watch::HOT_SAMPLE_INTERVAL;

    const BATCH_BYTES: usize = 60 << 10;
    const STEP: Duration = Duration::from_micros(100);

    fn partition(index: u32) -> PartitionId {
        PartitionId::new(TopicId([1; 16]), PartitionIndex(index))
    }

    /// Runs a bulk load for 20 s, with one other write per interval. One batch is stored per `STEP` and acknowledged `latency` later.
    /// Returns the fraction of the last second in which storage was busy, and the longest storage queue in that second, in batches.
    fn saturate(latency: Duration) -> (f64, i64) {
        let (mut windows, mut loads, mut now) = (BulkWindows::default(), Loads::default(), Mono(0));
        let (mut appended, mut stored, mut committed, mut acks) = (0, 0, 0, VecDeque::new());
        let (mut busy_steps, mut longest, mut neighbours) = (0, 0, 0);
        for interval in 0..80 {
            let mut work = 0.0;
            for _ in 0..HOT_SAMPLE_INTERVAL.as_micros() / STEP.as_micros() {
                now = now + STEP;
                committed += i64::from(acks.pop_front_if(|due| *due <= now).is_some());
                windows.handle_progress(now, |_| Some(Offset(committed)));
                while appended - committed < 500 && !windows.is_full(partition(0)) {
                    appended += 1;
                    windows.handle_append(now, partition(0), Offset(appended), BATCH_BYTES);
                    let batch = Batch { records: 1, bytes: BATCH_BYTES, is_sent_on: false };
                    loads.add(now, partition(0), batch, &Sample::default(), false);
                    work += work_of(BATCH_BYTES) as f64;
                }
                if stored < appended {
                    stored += 1;
                    acks.push_back(now + latency);
                    busy_steps += u32::from(interval >= 76);
                }
                longest = if interval >= 76 { longest.max(appended - stored) } else { 0 };
            }
            neighbours += 1;
            let seconds = HOT_SAMPLE_INTERVAL.as_secs_f64();
            windows.update(now, &loads.0, (work, seconds), appended.unsigned_abs() + neighbours);
            loads.fade(now, seconds, 1, work);
        }
        (f64::from(busy_steps) * STEP.as_secs_f64(), longest)
    }

    #[test]
    fn the_window_keeps_storage_busy_with_a_short_queue() {
        let (busy, longest) = saturate(Duration::from_micros(300));
        assert!(busy > 0.99 && longest <= 16, "{busy} {longest}");
    }

    #[test]
    fn window_grows_with_follower_latency() {
        let (busy, longest) = saturate(Duration::from_millis(10));
        assert!(busy > 0.95 && longest <= 210, "{busy} {longest}");
    }

    #[test]
    fn the_window_of_a_stalled_partition_opens_again() {
        let mut windows = BulkWindows { windows: vec![Window::new(partition(0))], ..BulkWindows::default() };
        windows.windows[0].is_draining = true;
        windows.handle_append(Mono(0), partition(0), Offset(1), 2 << 20);
        let is_full = [STALLED_AFTER / 2, STALLED_AFTER].map(|passed| {
            windows.handle_progress(Mono(0) + passed, |_| Some(Offset(0)));
            windows.is_full(partition(0))
        });
        assert_eq!((is_full, windows.windows[0].latency.get()), ([true, false], Duration::ZERO));
    }

    #[test]
    fn an_even_load_over_many_partitions_has_no_windows() {
        let (mut windows, mut loads) = (BulkWindows::default(), Loads::default());
        let batch = Batch { records: 1, bytes: BATCH_BYTES, is_sent_on: false };
        (0..4_000)
            .for_each(|index| loads.add(Mono(0), partition(index % 100), batch, &Sample::default(), false));
        windows.update(Mono(0), &loads.0, (4_000.0 * work_of(BATCH_BYTES) as f64, 0.25), 4_000);
        assert_eq!(windows.priority([partition(0)].into_iter()), Priority::Normal);
    }
}
