//! Chooses a random subset of faults and behaviours for each seed, so that they occur in many combinations.

use core::time::Duration;

use ringmain_node::host::LENT_BYTES_MAX_DEFAULT;
use ringmain_shard::disk_space::DiskSpaceGauge;
use ringmain_shard::store::ErasureConfig;
use ringmain_shard::store::SharingConfig;
use ringmain_shard::store::UpkeepConfig;
use ringmain_shard::store::settle::SegmentFlushConfig;

use super::random::Random;
use super::{MICROSECOND, MILLISECOND};

/// The faults and behaviours of one run.
#[derive(Clone, Debug)]
pub(super) struct Plan {
    /// Duration of the faults and the workload, in nanoseconds.
    pub(super) active: u64,
    /// Mean time between two actions of one client.
    pub(super) action_gap: u64,
    /// When and how the node goes down.
    pub(super) endings: Vec<(u64, Ending)>,
    /// Whether the node restarts with different shard counts.
    pub(super) shards_vary: bool,
    /// Whether power may also fail while the node starts.
    pub(super) boot_crashes: bool,
    /// Broken connections per thousand deliveries.
    pub(super) cuts: u64,
    /// Whether some connections are slow or deliver tiny chunks.
    pub(super) slow_links: bool,
    /// Whether some clients stop reading for a while.
    pub(super) slow_clients: bool,
    /// Failures per thousand writes and syncs.
    pub(super) disk_errors: u64,
    /// Write-back failures per thousand kills.
    pub(super) write_back_errors: u64,
    /// Start and end of the period in which the disk is full.
    pub(super) disk_full: Option<(u64, u64)>,
    /// Descriptor shortages per thousand opens of files and directories.
    pub(super) shortages: u64,
    /// Whether bits flip while the node is down. Data loss is then allowed, but must be reported.
    pub(super) rot: bool,
    /// Whether bits flip in segments and index files. Unaffected data must still be served.
    pub(super) segment_rot: bool,
    /// Transient failures per thousand reads of segments and index files.
    pub(super) read_errors: u64,
    /// Maximum latency of an ordinary disk operation.
    pub(super) disk_latency_max: u64,
    /// Latency spikes per thousand disk operations.
    pub(super) disk_spikes: u64,
    /// Whether a shard pauses from time to time.
    pub(super) pauses: bool,
    /// Whether the wall clock jumps.
    pub(super) clock_jumps: bool,
    /// Whether partitions are truncated.
    pub(super) truncations: bool,
    /// Whether log starts are advanced.
    pub(super) log_starts: bool,
    /// Memory for batches, in bytes.
    pub(super) tail_bytes_max: usize,
    /// Memory for batches during replay, in bytes.
    pub(super) boot_tail_bytes_max: usize,
    /// Size of each log.
    pub(super) log_bytes_max: u64,
    /// How batches are flushed to segments.
    pub(super) settle: SegmentFlushConfig,
    /// How often segments are inspected.
    pub(super) upkeep: UpkeepConfig,
    /// Whether clients use the shared port, and so cannot choose their shard.
    pub(super) shared_port: bool,
    /// Whether topics are also deleted.
    pub(super) deletions: bool,
    /// Maximum number of commit groups in flight.
    pub(super) groups_in_flight_max: usize,
    /// Memory that responses may borrow from a shard.
    pub(super) lent_bytes_max: usize,
}

/// How a node goes down.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Ending {
    /// The process is killed. Its writes stay in the disk's cache.
    Kill,
    /// Power fails, so the cache is lost too.
    PowerLoss,
    /// The node is asked to stop.
    Shutdown,
}

/// A batch memory limit that is reached quickly, but not by metadata alone.
const TAIL_BYTES_TIGHT: usize = 512 << 10;
/// A batch memory limit that is large enough not to matter.
const TAIL_BYTES_AMPLE: usize = 64 << 20;

impl Plan {
    /// Draws the plan for a seed. `random` is the stream for process faults.
    pub(super) fn draw(random: &mut Random) -> Self {
        let active = random.between(150, 600) * MILLISECOND;
        let endings = if random.chance(850) { random.between(1, 4) } else { 0 };
        let only_kills = random.chance(250);
        let endings = (0..endings)
            .map(|_| {
                let how = match random.below(10) {
                    0 => Ending::Shutdown,
                    1..=4 => Ending::Kill,
                    _ if only_kills => Ending::Kill,
                    _ => Ending::PowerLoss,
                };
                (random.below(active), how)
            })
            .collect();
        let disk_full = random.chance(150).then(|| {
            let from = random.below(active);
            (from, from + random.between(20, 400) * MILLISECOND)
        });
        let is_tight = random.chance(80);
        let tail_bytes_max = if is_tight { TAIL_BYTES_TIGHT } else { TAIL_BYTES_AMPLE };
        let rot = random.chance(120);
        let action_gap = *random.pick(&[MILLISECOND, 3 * MILLISECOND, 8 * MILLISECOND, 25 * MILLISECOND]);
        Self {
            active,
            action_gap: if is_tight { 3 * MILLISECOND } else { action_gap },
            endings,
            shards_vary: random.chance(300),
            boot_crashes: random.chance(200),
            cuts: if random.chance(300) { random.between(1, 15) } else { 0 },
            slow_links: random.chance(300),
            slow_clients: random.chance(200),
            disk_errors: if random.chance(150) { random.between(1, 8) } else { 0 },
            write_back_errors: if random.chance(150) { 500 } else { 0 },
            disk_full,
            rot,
            disk_latency_max: *random.pick(&[300 * MICROSECOND, MILLISECOND, 5 * MILLISECOND]),
            disk_spikes: if random.chance(300) { 20 } else { 0 },
            pauses: random.chance(200),
            clock_jumps: random.chance(200),
            truncations: random.chance(350),
            log_starts: random.chance(350),
            tail_bytes_max,
            boot_tail_bytes_max: *random.pick(&[16 << 10, 128 << 10, 64 << 20]),
            log_bytes_max: *random.pick(&[768 << 10, 2 << 20, 64 << 20]),
            settle: draw_settling(random, tail_bytes_max),
            upkeep: UpkeepConfig {
                scrub_after: Duration::from_millis(*random.pick(&[1, 20, 60_000])),
                scrub_every: Some(Duration::from_millis(*random.pick(&[10, 200, 60_000]))),
                compaction_every: Duration::from_millis(*random.pick(&[1, 15, 60])),
                compaction_keys_max: *random.pick(&[2, 1_000]),
                ..UpkeepConfig::default()
            },
            shared_port: random.chance(300),
            deletions: random.chance(400),
            groups_in_flight_max: random.between(1, 4) as usize,
            lent_bytes_max: *random.pick(&[1, 16 << 10, 64 << 10, LENT_BYTES_MAX_DEFAULT]),
            shortages: if random.chance(200) { random.between(5, 100) } else { 0 },
            // Not combined with log corruption, whose losses could not be distinguished from these.
            segment_rot: random.chance(150) && !rot,
            read_errors: if random.chance(150) { random.between(20, 400) } else { 0 },
        }
    }

    /// Returns whether files with erased records are replaced within a run.
    pub(super) fn erases_quickly(&self) -> bool {
        self.upkeep.erasure.delay < Duration::from_secs(1)
    }

    /// Returns whether memory for batches is scarce.
    pub(super) fn is_tight(&self) -> bool {
        self.tail_bytes_max < TAIL_BYTES_AMPLE
    }
}

/// Draws flush settings, ranging from flushing every batch to hardly ever flushing.
pub(super) fn draw_settling(random: &mut Random, tail_bytes_max: usize) -> SegmentFlushConfig {
    SegmentFlushConfig {
        start_bytes: *random.pick(&[32 << 10, 96 << 10, 256 << 10, 16 << 20]),
        pressure_bytes: *random.pick(&[0, 32 << 10, 96 << 10, tail_bytes_max / 4 * 3]),
        small_tail_bytes: *random.pick(&[0, 1 << 10, 64 << 10]),
        relogged_bytes_max: *random.pick(&[16 << 10, 64 << 10]),
        run_bytes_max: *random.pick(&[4 << 10, 64 << 10]),
        run_batches_max: *random.pick(&[2, 8_192]),
        jobs_max: random.between(1, 3) as usize,
        bytes_per_second: 64 << 20,
        bytes_per_byte: 2,
        sharing: None,
    }
}

/// Draws how soon files with erased records are replaced.
pub(super) fn draw_erasure(seed: u64) -> ErasureConfig {
    let random = &mut Random::new(seed, 0xe7a5_ed00_0001);
    let delay = Duration::from_millis(*random.pick(&[6, 40, 150, 30_000]));
    ErasureConfig {
        delay,
        delay_max: 2 * delay,
        bytes_per_second: *random.pick(&[1, 1 << 30]),
        ..ErasureConfig::default()
    }
}

/// Draws the settings for linked segments. Simulated commit groups are mostly padding, so a file is linked even if only a small fraction of
/// it is data.
pub(super) fn draw_sharing(seed: u64) -> Option<SharingConfig> {
    let random = &mut Random::new(seed, 0x54a2_ed00_0001);
    random.chance(500).then(|| SharingConfig {
        batch_bytes_min: *random.pick(&[1, 1, 150]),
        part_bytes_min: *random.pick(&[1, 1, 1_000]),
        percent_min: *random.pick(&[0, 1, 1, 3, 10]),
        states_bytes_max: 64 << 10,
        disk: {
            let disk = DiskSpaceGauge::default();
            disk.report(100, *random.pick(&[10, 90, 90]));
            disk
        },
    })
}
