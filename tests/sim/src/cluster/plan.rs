//! Chooses for each seed a random subset of faults, and the behaviour of the network, disks, clocks and clients.

use core::time::Duration;

use ringmain_shard::store::UpkeepConfig;
use ringmain_shard::store::settle::SegmentFlushConfig;
use ringmain_wire::ids::NodeId;

use super::NODES;
use super::growth::Growth;
use super::transactions::Habits;
use crate::plan::draw_settling;
use crate::random::Random;
use crate::{MICROSECOND, MILLISECOND, SECOND};

/// Memory that a shard has for batches.
pub(super) const MEMORY_BYTES: usize = 64 << 20;

/// A fault. It affects one node unless stated otherwise.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Fault {
    /// The node's process is killed.
    Kill,
    /// All processes are killed.
    KillAll,
    /// The node's host loses power: unsynced data is lost or torn.
    PowerLoss,
    /// All hosts lose power.
    PowerLossEverywhere,
    /// The node is stopped gracefully and restarted.
    Stop,
    /// The node restarts with an empty disk.
    ReplaceDisk,
    /// A bit flips in the node's log, and the node restarts.
    LogCorruption,
    /// The node restarts with an earlier state of its disk.
    OlderDisk,
    /// The node's process pauses.
    Freeze,
    /// One of the node's shards pauses.
    FreezeShard,
    /// The node is partitioned from all other nodes in both directions.
    Isolate,
    /// The node's messages do not reach one other node.
    CutOneWay,
    /// The node and one other node cannot reach each other.
    CutBetween,
    /// Clients cannot reach the node.
    CutFromClients,
    /// A random connection breaks.
    BreakConnection,
    /// The node's disk is slow.
    SlowDisk,
    /// The node's disk hangs for a while.
    HangingDisk,
    /// The node's disk is full.
    FullDisk,
    /// The node's disk fails intermittently.
    FailingDisk,
    /// The node and another one crash, and the node restarts with a log that may be too small for the data that it recovers.
    FullLog,
    /// A topic is deleted while the node is disconnected.
    DeleteBehindCut,
    /// A user is deleted while the node is down or disconnected.
    DeleteUserWhileAway,
    /// The node restarts with an empty disk in a cluster with ACLs, and is slow to reach the others.
    StartEmptyAndCutOff,
    /// The node is started without `--auth` in a cluster with authentication.
    StartWithoutAuth,
    /// The node's wall clock jumps.
    WallClockJump,
    /// The node restarts at another IP address. This fault and the next three belong to `identity`.
    NewAddress,
    /// All nodes restart at other IP addresses.
    NewAddresses,
    /// A copy of the node's disk is started on another host.
    SecondInstance,
    /// The first node of a joined cluster restarts with an empty disk and its old command line.
    FounderLosesDisk,
    /// The node is killed, and a topic is created while it is down. See `outage`.
    CreateWhileDown,
    /// The node restarts with an empty disk while one of its partitions is moving slowly. See `replacement`.
    ReplaceWhileMoving,
}

impl Fault {
    pub(super) const ALL: [Self; 20] = [
        Self::Kill,
        Self::KillAll,
        Self::PowerLoss,
        Self::PowerLossEverywhere,
        Self::Stop,
        Self::ReplaceDisk,
        Self::LogCorruption,
        Self::OlderDisk,
        Self::Freeze,
        Self::FreezeShard,
        Self::Isolate,
        Self::CutOneWay,
        Self::CutBetween,
        Self::CutFromClients,
        Self::BreakConnection,
        Self::SlowDisk,
        Self::HangingDisk,
        Self::FullDisk,
        Self::FailingDisk,
        Self::WallClockJump,
    ];

    /// Returns the name used in traces and counters.
    pub(super) const fn name(self) -> &'static str {
        match self {
            Self::Kill => "node killed",
            Self::KillAll => "all nodes killed",
            Self::PowerLoss => "node without power",
            Self::PowerLossEverywhere => "all nodes without power",
            Self::Stop => "node stopped in order",
            Self::ReplaceDisk => "disk replaced",
            Self::LogCorruption => "log rots",
            Self::OlderDisk => "disk copied",
            Self::Freeze => "node stands still",
            Self::FreezeShard => "shard stands still",
            Self::Isolate => "node cut off",
            Self::CutOneWay => "cut one way",
            Self::CutBetween => "cut both ways",
            Self::CutFromClients => "cut from clients",
            Self::BreakConnection => "connection broken",
            Self::SlowDisk => "disk slow",
            Self::HangingDisk => "disk hangs",
            Self::FullDisk => "disk full",
            Self::FailingDisk => "disk fails",
            Self::FullLog => "restart with a full log",
            Self::DeleteBehindCut => "topic deleted behind a cut",
            Self::DeleteUserWhileAway => "user deleted behind a node's back",
            Self::StartEmptyAndCutOff => "empty node cut off",
            Self::StartWithoutAuth => "node without --auth",
            Self::WallClockJump => "clock jumps",
            Self::NewAddress => "address changes",
            Self::NewAddresses => "all addresses change",
            Self::SecondInstance => "second instance",
            Self::FounderLosesDisk => "first node loses its disk",
            Self::CreateWhileDown => "topic created while a node is down",
            Self::ReplaceWhileMoving => "disk replaced during a move",
        }
    }
}

/// The faults and behaviours of one run.
#[derive(Clone, Debug)]
pub(super) struct Plan {
    /// Whether nodes use TLS with each other.
    pub(super) encrypts: bool,
    /// The faults that may be injected.
    pub(super) faults: Vec<Fault>,
    /// How long faults are injected.
    pub(super) active: u64,
    /// Maximum time between two faults.
    pub(super) fault_gap_max: u64,
    /// Maximum time between two actions of a client.
    pub(super) action_gap_max: u64,
    /// Number of partitions of the main topic.
    pub(super) partitions: u32,
    /// Maximum size of a record value.
    pub(super) value_bytes_max: usize,
    /// Maximum network delay, and retransmissions per thousand packets.
    pub(super) delay_max: u64,
    pub(super) loss: u64,
    /// Connections broken mid-send per thousand sends.
    pub(super) cuts: u64,
    pub(super) disk_latency_max: u64,
    /// The shard count of each node, and whether it changes at every start.
    pub(super) shards: [u16; NODES],
    pub(super) shards_vary: bool,
    /// Maximum drift of the monotonic clocks, in thousandths.
    pub(super) drift_max: u64,
    pub(super) log_bytes_max: u64,
    /// Size of a log file. It also bounds the data that may wait for a majority.
    pub(super) file_bytes: u64,
    pub(super) settle: SegmentFlushConfig,
    pub(super) retention_bytes: Option<u64>,
    /// The initial `min.insync.replicas` of the main topic.
    pub(super) in_sync_min: u64,
    /// Whether the main topic acknowledges records before they are synced.
    pub(super) defers_sync: bool,
    /// Whether other topics are created and deleted.
    pub(super) has_transient_topics: bool,
    /// Whether deleted topics go to the trash, from which the operator takes some back.
    pub(super) has_trash: bool,
    /// Whether compactions run. Otherwise they are reported as unavailable.
    pub(super) compacts: bool,
    /// How nodes and replicas are added and removed, if they are.
    pub(super) growth: Option<Growth>,
    /// The only node that throttles hot partitions; the others just report them. Without one, all have the default settings.
    pub(super) throttling: Option<NodeId>,
    /// The node that is started without `--auth`, once that has happened.
    pub(super) without_auth: Option<NodeId>,
    /// The behaviour of transactional clients, if there are any.
    pub(super) transactions: Option<Habits>,
}

impl Plan {
    /// Draws the plan for a seed. Choices about topics use a separate stream, so that adding them did not change anything else for existing
    /// seeds.
    pub(super) fn draw(random: &mut Random, topics: &mut Random) -> Self {
        let kinds = *random.pick(&[1, 2, 2, 3, 4, Fault::ALL.len()]);
        let mut faults = Fault::ALL.to_vec();
        while faults.len() > kinds {
            let index = random.below(faults.len() as u64) as usize;
            faults.swap_remove(index);
        }
        let retains_all = random.chance(750);
        Self {
            encrypts: false,
            faults,
            active: random.between(1_000, 6_000) * MILLISECOND,
            fault_gap_max: *random.pick(&[300 * MILLISECOND, SECOND, 2 * SECOND]),
            action_gap_max: *random.pick(&[10 * MILLISECOND, 60 * MILLISECOND, 200 * MILLISECOND]),
            partitions: random.between(1, 3) as u32,
            value_bytes_max: *random.pick(&[8, 8, 300, 8_000]),
            delay_max: *random.pick(&[
                500 * MICROSECOND,
                500 * MICROSECOND,
                5 * MILLISECOND,
                40 * MILLISECOND,
            ]),
            loss: if random.chance(300) { random.between(5, 100) } else { 0 },
            cuts: if random.chance(250) { random.between(1, 10) } else { 0 },
            disk_latency_max: *random.pick(&[300 * MICROSECOND, 1_500 * MICROSECOND, 12 * MILLISECOND]),
            shards: core::array::from_fn(|_| random.between(1, 3) as u16),
            shards_vary: random.chance(500),
            drift_max: if random.chance(250) { 50 } else { 0 },
            log_bytes_max: *random.pick(&[2 << 20, 64 << 20]),
            file_bytes: 256 << 10,
            settle: draw_settling(random, MEMORY_BYTES),
            retention_bytes: (!retains_all).then(|| *random.pick(&[1, 4 << 10, 64 << 10])),
            in_sync_min: *topics.pick(&[1, 1, 2]),
            has_transient_topics: topics.chance(300),
            defers_sync: false,
            has_trash: false,
            compacts: false,
            growth: None,
            throttling: None,
            without_auth: None,
            transactions: None,
        }
    }

    /// Returns the number of nodes that found the cluster together.
    pub(super) fn founders(&self) -> usize {
        self.growth.map_or(NODES, |growth| growth.founders)
    }

    /// Returns whether every partition always has at least three replicas.
    pub(super) fn keeps_three(&self) -> bool {
        self.growth.is_none_or(|growth| growth.keeps_three)
    }

    /// Returns the maintenance settings. Retention is checked often if there are records to delete.
    pub(super) fn upkeep(&self) -> UpkeepConfig {
        let retention_every =
            Duration::from_millis(if self.retention_bytes.is_some() { 200 } else { 30_000 });
        let usual = UpkeepConfig::default();
        let compaction_every =
            if self.compacts { Duration::from_millis(100) } else { usual.compaction_every };
        UpkeepConfig { retention_every, compaction_every, ..usual }
    }
}
