//! Tracks the partitions that a shard writes most, in constant space regardless of their number.

use core::time::Duration;

use ringmain_base::time::Mono;
use ringmain_wire::ids::PartitionId;
use ringmain_wire::native::hot::HOT_KEY_LIMIT;

use super::keys::{FrequentKeys, Sample};
use super::watch::{Limit, SUSPICION_HOT, SUSPICION_MAX};
use super::{BATCH_WORK, work_of};

/// The number of partitions tracked. Every partition with more than `1 / LOADS_MAX` of the work is among them.
const LOADS_MAX: usize = 16;
/// The half-lives of the decaying counts, in seconds.
const RATES_HALF_LIFE: f64 = 1.0;
const KEYS_HALF_LIFE: f64 = 3.0;
const USUAL_HALF_LIFE: f64 = 60.0;
/// A rate observed for fewer seconds than this counts only partially as the usual rate.
const USUAL_AFTER: f64 = 10.0;
/// A partition that has not been written for this long is no longer tracked.
const IDLE_TIMEOUT: Duration = Duration::from_secs(10);

/// From this many records per second, a partition with a dominant key is hot even if its shard keeps up: only one consumer of a group can
/// read them. Well below a flash sale's 100,000, so that uneven arrival does not hide one.
const HOT_KEY_RECORDS_MIN: f64 = 50_000.0;

/// The properties of a batch that are counted.
#[derive(Clone, Copy, Debug)]
pub struct Batch {
    /// The number of records.
    pub records: u32,
    /// The size of the batch.
    pub bytes: usize,
    /// The batch was forwarded to another node, which leads its partition.
    pub is_sent_on: bool,
}

/// Counts of written data.
#[derive(Clone, Copy, Debug, Default)]
pub struct Counts {
    /// The number of records.
    pub records: f64,
    /// The number of batches.
    pub batches: f64,
    /// Their total size.
    pub bytes: f64,
}

impl Counts {
    /// Returns the cost of these batches to a shard, in bytes.
    pub fn work(&self) -> f64 {
        self.bytes + self.batches * BATCH_WORK as f64
    }
}

/// The write load of one partition.
#[derive(Clone, Debug)]
pub struct Load {
    /// The partition.
    pub partition: PartitionId,
    /// The partition's work plus that of the partitions it has evicted.
    rank: f64,
    /// The counts since the last sample.
    pub(super) fresh: Counts,
    /// How many of those batches found a queue ahead of them.
    pub(super) behind: u64,
    /// The decayed counts of earlier samples; `seconds` is the equally decayed time that they cover.
    pub past: Counts,
    /// The time that the counts cover.
    pub seconds: f64,
    /// The work of the whole shard in those seconds.
    pub all_work: f64,
    /// The partition's work while it was not suspected, and the seconds covered. Both decay slowly.
    baseline: (f64, f64),
    /// Its most frequent keys.
    pub keys: FrequentKeys,
    pub(super) written: Mono,
    /// Rises with each sample in which this partition is why its shard falls behind, and falls with every other sample.
    pub(super) suspicion: u8,
    /// The partition was not suspected when it was last written.
    pub(super) was_unsuspected: bool,
    /// Its last batch was forwarded to another node, which leads it.
    pub is_sent_on: bool,
    /// If the partition is hot: since when, and which resource is saturated.
    pub heat: Option<(Mono, Limit)>,
    /// Like `suspicion` and `heat`, for a high rate with a dominant key. That is only reported, and throttles nobody.
    key_suspicion: u8,
    hot_key_since: Option<Mono>,
}

impl Load {
    /// If the partition is reported as hot, returns since when, and the name of its limit.
    pub fn reported_heat(&self) -> Option<(Mono, &'static str)> {
        let saturated = self.heat.map(|(since, limit)| (since, limit.name()));
        saturated.or(self.hot_key_since.map(|since| (since, HOT_KEY_LIMIT)))
    }

    /// Ends a sampling interval that had `rate` records per second and was as long as `samples` usual ones.
    fn look_for_hot_key(&mut self, now: Mono, rate: f64, samples: u8) {
        // The interval's own rate shows a spike at once, and the decayed one bridges the gaps between bursts.
        let is_fast = rate.max(self.past.records / self.seconds) >= HOT_KEY_RECORDS_MIN;
        if is_fast && !self.is_sent_on && self.keys.has_dominant_key() {
            self.key_suspicion = (self.key_suspicion + 1).min(SUSPICION_MAX);
            if self.key_suspicion >= SUSPICION_HOT && self.hot_key_since.is_none() {
                (self.hot_key_since, self.key_suspicion) = (Some(now), SUSPICION_MAX);
            }
        } else {
            self.key_suspicion = self.key_suspicion.saturating_sub(samples);
            self.hot_key_since = self.hot_key_since.filter(|_| self.key_suspicion > 0);
        }
    }

    /// Returns the partition's usual work per second, with which its shard kept up.
    pub(super) fn usual_rate(&self) -> f64 {
        self.baseline.0 / self.baseline.1.max(USUAL_AFTER)
    }
}

/// The tracked partitions. As with keys, a new partition evicts the one with the least work.
#[derive(Clone, Debug)]
pub struct Loads(pub Vec<Load>);

impl Default for Loads {
    fn default() -> Self {
        Self(Vec::with_capacity(LOADS_MAX))
    }
}

impl Loads {
    /// Counts an accepted batch; `is_behind` says whether it found a queue ahead of it.
    pub(super) fn add(
        &mut self,
        now: Mono,
        partition: PartitionId,
        Batch { records, bytes, is_sent_on }: Batch,
        sample: &Sample,
        is_behind: bool,
    ) {
        let load = self.index_of(now, partition);
        load.rank += work_of(bytes) as f64;
        load.fresh.records += f64::from(records);
        load.fresh.batches += 1.0;
        load.fresh.bytes += bytes as f64;
        load.keys.add(sample);
        load.behind += u64::from(is_behind);
        load.written = now;
        if core::mem::replace(&mut load.is_sent_on, is_sent_on) != is_sent_on {
            // The partition has a new leader, so it is evaluated from scratch.
            (load.heat, load.suspicion) = (None, 0);
        }
    }

    fn index_of(&mut self, now: Mono, partition: PartitionId) -> &mut Load {
        if let Some(known) = self.0.iter().position(|load| load.partition == partition) {
            return &mut self.0[known];
        }
        if self.0.len() < LOADS_MAX {
            self.0.push(Load {
                partition,
                rank: 0.0,
                fresh: Counts::default(),
                behind: 0,
                past: Counts::default(),
                seconds: 0.0,
                all_work: 0.0,
                baseline: (0.0, 0.0),
                keys: FrequentKeys::NONE,
                written: now,
                suspicion: 0,
                was_unsuspected: true,
                is_sent_on: false,
                heat: None,
                key_suspicion: 0,
                hot_key_since: None,
            });
        }
        let cool = self.0.iter_mut().filter(|load| load.heat.is_none());
        let least = cool.min_by(|one, other| one.rank.total_cmp(&other.rank)).expect("few are hot at a time");
        (least.partition, least.fresh, least.past) = (partition, Counts::default(), Counts::default());
        (least.seconds, least.all_work, least.suspicion, least.was_unsuspected) = (0.0, 0.0, 0, true);
        (least.behind, least.baseline) = (0, (0.0, 0.0));
        (least.key_suspicion, least.hot_key_since) = (0, None);
        least.keys.clear();
        least
    }

    /// Ends a sampling interval of `seconds`, as long as `samples` usual ones, in which the shard did `work`, and decays the counts.
    pub(super) fn fade(&mut self, now: Mono, seconds: f64, samples: u8, work: f64) {
        let kept = 0.5_f64.powf(seconds / RATES_HALF_LIFE);
        let keys_kept = 0.5_f64.powf(seconds / KEYS_HALF_LIFE);
        let calm_kept = 0.5_f64.powf(seconds / USUAL_HALF_LIFE);
        self.0.retain(|load| load.heat.is_some() || now.since(load.written) < IDLE_TIMEOUT);
        for load in &mut self.0 {
            let (past, fresh) = (load.past, core::mem::take(&mut load.fresh));
            load.past = Counts {
                records: past.records * kept + fresh.records,
                batches: past.batches * kept + fresh.batches,
                bytes: past.bytes * kept + fresh.bytes,
            };
            load.seconds = load.seconds * kept + seconds;
            load.all_work = load.all_work * kept + work;
            if load.suspicion == 0 {
                load.baseline =
                    (load.baseline.0 * calm_kept + fresh.work(), load.baseline.1 * calm_kept + seconds);
            }
            load.behind = 0;
            load.rank *= kept;
            load.look_for_hot_key(now, fresh.records / seconds, samples);
            load.keys.fade(keys_kept);
        }
    }
}
