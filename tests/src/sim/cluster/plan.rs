//! What a seed may do: a random few of the faults there are, and the habits of network, disks, clocks and clients.

use core::time::Duration;

use ringmain_shard::store::UpkeepConfig;
use ringmain_shard::store::settle::SegmentFlushConfig;
use ringmain_wire::ids::NodeId;

use super::NODES;
use super::growth::Growth;
use super::transactions::Habits;
use crate::sim::plan::draw_settling;
use crate::sim::random::Random;
use crate::sim::{MICROSECOND, MILLISECOND, SECOND};

/// Memory that a shard has for batches.
pub(super) const MEMORY_BYTES: usize = 64 << 20;

/// Something that goes wrong, with a node unless it says more.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Fault {
    /// Its process is killed.
    Kill,
    /// All processes are.
    KillAll,
    /// Its host has no power: what was not synced is gone, or torn.
    PowerLoss,
    /// None has.
    PowerLossEverywhere,
    /// It is asked to stop, and started again.
    Stop,
    /// It comes back with an empty disk.
    ReplaceDisk,
    /// A bit flips in what its log holds, and its process is started again.
    RotInLog,
    /// It comes back with what its disk held some time ago.
    OlderDisk,
    /// Its process stands still.
    Freeze,
    /// One of its shards does.
    FreezeShard,
    /// It hears no other node, and none hears it.
    Isolate,
    /// Another node does not hear it.
    CutOneWay,
    /// It and another node do not hear each other.
    CutBetween,
    /// It hears no client.
    CutFromClients,
    /// Some connection breaks.
    BreakConnection,
    /// Its disk takes long.
    SlowDisk,
    /// Its disk does nothing for a while.
    HangingDisk,
    /// Its disk has no room.
    FullDisk,
    /// Its disk fails now and then.
    FailingDisk,
    /// It and another node crash, and it restarts with a log that may be too small for what it finds there.
    FullLog,
    /// A topic is deleted while it is cut off.
    DeleteBehindCut,
    /// A user is deleted while it is down or cut off.
    DeleteUserWhileAway,
    /// It comes back with an empty disk in a cluster with permissions, and is slow to reach the others.
    StartEmptyAndCutOff,
    /// It is started without `--auth` in a cluster with logins.
    StartWithoutAuth,
    /// Its wall clock jumps.
    JumpOfClock,
    /// It comes back at another IP address. This and the next three are faults of `identity`.
    NewAddress,
    /// All do.
    NewAddresses,
    /// A copy of its disk is started on another host.
    SecondInstance,
    /// The first node of a joined cluster comes back with an empty disk and its old command line.
    FounderLosesDisk,
    /// It is killed, and a topic is created meanwhile. See `outage`.
    CreateWhileDown,
    /// It comes back with an empty disk while one of its partitions moves slowly. See `replacement`.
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
        Self::RotInLog,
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
        Self::JumpOfClock,
    ];

    /// What traces and counts call it.
    pub(super) const fn name(self) -> &'static str {
        match self {
            Self::Kill => "node killed",
            Self::KillAll => "all nodes killed",
            Self::PowerLoss => "node without power",
            Self::PowerLossEverywhere => "all nodes without power",
            Self::Stop => "node stopped in order",
            Self::ReplaceDisk => "disk replaced",
            Self::RotInLog => "log rots",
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
            Self::JumpOfClock => "clock jumps",
            Self::NewAddress => "address changes",
            Self::NewAddresses => "all addresses change",
            Self::SecondInstance => "second instance",
            Self::FounderLosesDisk => "first node loses its disk",
            Self::CreateWhileDown => "topic created while a node is down",
            Self::ReplaceWhileMoving => "disk replaced during a move",
        }
    }
}

/// The faults and habits of one run.
#[derive(Clone, Debug)]
pub(super) struct Plan {
    /// Nodes encrypt what they tell each other.
    pub(super) encrypts: bool,
    /// What may go wrong.
    pub(super) faults: Vec<Fault>,
    /// How long.
    pub(super) active: u64,
    /// The longest time between two faults.
    pub(super) fault_gap_max: u64,
    /// The longest time between two wishes of a client.
    pub(super) wish_gap_max: u64,
    /// Partitions of the topic.
    pub(super) partitions: u32,
    /// The largest value of a record.
    pub(super) value_bytes_max: usize,
    /// The longest way of a parcel, and how many in a thousand have to be sent again.
    pub(super) delay_max: u64,
    pub(super) loss: u64,
    /// Per thousand sends: the connection breaks in the middle.
    pub(super) cuts: u64,
    pub(super) disk_latency_max: u64,
    /// Shards of each node, and whether every start has others.
    pub(super) shards: [u16; NODES],
    pub(super) shards_vary: bool,
    /// In parts of a thousand by which steady clocks may be fast or slow.
    pub(super) drift_max: u64,
    pub(super) log_bytes_max: u64,
    /// Of a log file. No more than that may wait for a majority.
    pub(super) file_bytes: u64,
    pub(super) settle: SegmentFlushConfig,
    pub(super) retention_bytes: Option<u64>,
    /// `min.insync.replicas` of the topic at first.
    pub(super) in_sync_min: u64,
    /// Other topics come and go.
    pub(super) topics_pass: bool,
    /// Nodes and copies do.
    pub(super) growth: Option<Growth>,
    /// The only node that throttles hot partitions; the others just report them. Without one, all have the default settings.
    pub(super) throttling: Option<NodeId>,
    /// The node that is started without `--auth`, once that has happened.
    pub(super) without_auth: Option<NodeId>,
    /// Clients have transactions.
    pub(super) transactions: Option<Habits>,
}

impl Plan {
    /// What is about topics has a stream of its own: all else is the same for a seed as before there was any of that.
    pub(super) fn draw(random: &mut Random, topics: &mut Random) -> Self {
        let kinds = *random.pick(&[1, 2, 2, 3, 4, Fault::ALL.len()]);
        let mut faults = Fault::ALL.to_vec();
        while faults.len() > kinds {
            let place = random.below(faults.len() as u64) as usize;
            faults.swap_remove(place);
        }
        let retains_all = random.chance(750);
        Self {
            encrypts: false,
            faults,
            active: random.between(1_000, 6_000) * MILLISECOND,
            fault_gap_max: *random.pick(&[300 * MILLISECOND, SECOND, 2 * SECOND]),
            wish_gap_max: *random.pick(&[10 * MILLISECOND, 60 * MILLISECOND, 200 * MILLISECOND]),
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
            topics_pass: topics.chance(300),
            growth: None,
            throttling: None,
            without_auth: None,
            transactions: None,
        }
    }

    /// Nodes that begin the cluster together.
    pub(super) fn founders(&self) -> usize {
        self.growth.map_or(NODES, |growth| growth.founders)
    }

    /// Whether every partition has three copies or more all the time.
    pub(super) fn keeps_three(&self) -> bool {
        self.growth.is_none_or(|growth| growth.keeps_three)
    }

    /// Retention is looked for often where there is something to be let go.
    pub(super) fn upkeep(&self) -> UpkeepConfig {
        let retention_every =
            Duration::from_millis(if self.retention_bytes.is_some() { 200 } else { 30_000 });
        UpkeepConfig { retention_every, ..UpkeepConfig::default() }
    }
}
