//! The partitions that a shard writes most, in constant room however many it has.

use core::time::Duration;

use ringmain_shard::time::Mono;
use ringmain_wire::ids::PartitionId;

use super::keys::{FrequentKeys, Sample};
use super::watch::Limit;
use super::{BATCH_WORK, work_of};

/// Each partition that takes more than one such part of the work is among those that are counted.
const LOADS_MAX: usize = 16;
/// What was counted so many seconds ago weighs half.
const RATES_HALF_LIFE: f64 = 1.0;
const KEYS_HALF_LIFE: f64 = 3.0;
const USUAL_HALF_LIFE: f64 = 60.0;
/// What has lasted for fewer seconds is not quite usual yet.
const USUAL_AFTER: f64 = 10.0;
/// A partition that was not written for so long is forgotten.
const REMEMBERED_FOR: Duration = Duration::from_secs(10);

/// What is counted of one.
#[derive(Clone, Copy, Debug)]
pub(super) struct Batch {
    pub(super) records: u32,
    pub(super) bytes: usize,
    /// To another node, which leads its partition.
    pub(super) is_sent_on: bool,
}

/// What was written.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Counts {
    pub(super) records: f64,
    pub(super) batches: f64,
    pub(super) bytes: f64,
}

impl Counts {
    pub(super) fn work(&self) -> f64 {
        self.bytes + self.batches * BATCH_WORK as f64
    }
}

/// One partition.
#[derive(Clone, Debug)]
pub(super) struct Load {
    pub(super) partition: PartitionId,
    /// Its work, and that of the partitions whose place it has taken.
    rank: f64,
    /// Since the last look.
    pub(super) fresh: Counts,
    /// Of those batches, so many have found a queue.
    pub(super) behind: u64,
    /// Before that, fading; as do the seconds in which it was counted.
    pub(super) past: Counts,
    pub(super) seconds: f64,
    /// The work of the whole shard in those seconds.
    pub(super) all_work: f64,
    /// Its work while there was no suspicion, and those seconds, fading slowly.
    calm: (f64, f64),
    pub(super) keys: FrequentKeys,
    pub(super) written: Mono,
    /// Rises with each look that finds it the reason why its shard does not keep up, and falls with each other one.
    pub(super) suspicion: u8,
    /// There was no suspicion when it was written last.
    pub(super) is_bystander: bool,
    /// Its last batch went on to another node, which leads it.
    pub(super) is_sent_on: bool,
    /// Since when it is hot, and what does not keep up.
    pub(super) heat: Option<(Mono, Limit)>,
}

impl Load {
    /// The work a second that its shard used to keep up with.
    pub(super) fn usual(&self) -> f64 {
        self.calm.0 / self.calm.1.max(USUAL_AFTER)
    }
}

/// Counted as keys are: a partition that is not among them takes the place of the one with least work.
#[derive(Clone, Debug)]
pub(super) struct Loads(pub(super) Vec<Load>);

impl Default for Loads {
    fn default() -> Self {
        Self(Vec::with_capacity(LOADS_MAX))
    }
}

impl Loads {
    /// A batch was taken, which has found a queue or not.
    pub(super) fn add(
        &mut self,
        now: Mono,
        partition: PartitionId,
        Batch { records, bytes, is_sent_on }: Batch,
        sample: &Sample,
        is_behind: bool,
    ) {
        let load = self.place_of(now, partition);
        load.rank += work_of(bytes) as f64;
        load.fresh.records += f64::from(records);
        load.fresh.batches += 1.0;
        load.fresh.bytes += bytes as f64;
        load.keys.add(sample);
        load.behind += u64::from(is_behind);
        load.written = now;
        if core::mem::replace(&mut load.is_sent_on, is_sent_on) != is_sent_on {
            // It has another leader, and is judged anew.
            (load.heat, load.suspicion) = (None, 0);
        }
    }

    fn place_of(&mut self, now: Mono, partition: PartitionId) -> &mut Load {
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
                calm: (0.0, 0.0),
                keys: FrequentKeys::NONE,
                written: now,
                suspicion: 0,
                is_bystander: true,
                is_sent_on: false,
                heat: None,
            });
        }
        let cool = self.0.iter_mut().filter(|load| load.heat.is_none());
        let least = cool.min_by(|one, other| one.rank.total_cmp(&other.rank)).expect("few are hot at a time");
        (least.partition, least.fresh, least.past) = (partition, Counts::default(), Counts::default());
        (least.seconds, least.all_work, least.suspicion, least.is_bystander) = (0.0, 0.0, 0, true);
        (least.behind, least.calm) = (0, (0.0, 0.0));
        least.keys.clear();
        least
    }

    /// A look is over, at so many seconds in which the shard did so much work.
    pub(super) fn fade(&mut self, now: Mono, seconds: f64, work: f64) {
        let kept = 0.5_f64.powf(seconds / RATES_HALF_LIFE);
        let keys_kept = 0.5_f64.powf(seconds / KEYS_HALF_LIFE);
        let calm_kept = 0.5_f64.powf(seconds / USUAL_HALF_LIFE);
        self.0.retain(|load| load.heat.is_some() || now.since(load.written) < REMEMBERED_FOR);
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
                load.calm = (load.calm.0 * calm_kept + fresh.work(), load.calm.1 * calm_kept + seconds);
            }
            load.behind = 0;
            load.rank *= kept;
            load.keys.fade(keys_kept);
        }
    }
}
