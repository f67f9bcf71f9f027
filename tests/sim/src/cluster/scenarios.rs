//! Replays situations in which other replicated logs lost acknowledged data. The seed determines what a scene leaves open, such as the
//! leader and the timing.

use super::plan::{Fault, Plan};
use super::{NODES, SimEvent, World, evaluation, unsynced};
use crate::{MILLISECOND, SECOND};

/// Longer than any run.
const HOUR: u64 = 3_600 * SECOND;
/// Marks a scene that lasts until the cluster has recovered from its lost disks.
const UNTIL_RECOVERED: u64 = u64::MAX;

/// A fixed sequence of faults.
#[derive(Debug)]
pub struct Scenario {
    /// The name for `--scenario`.
    pub name: &'static str,
    scenes: &'static [Scene],
}

#[derive(Debug)]
struct Scene {
    /// Delay before the next scene, in milliseconds. Up to 50% is added at random.
    lasts: u64,
    play: fn(&mut World, Cast),
}

/// The nodes' roles at the start of the scenario.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Cast {
    leader: usize,
    one: usize,
    other: usize,
}

/// All scenarios.
pub const SCENARIOS: &[Scenario] = &[
    // NATS #7549: a bit flipped on one of several nodes, which dropped everything after it and became leader. Half of the acknowledged data
    // was lost. Here the only other node with the newest records is down when the corrupt node is asked to vote.
    Scenario {
        name: "rot-on-one-node",
        scenes: &[
            Scene { lasts: 1_000, play: |_, _| {} },
            Scene { lasts: 500, play: |world, cast| world.freeze(cast.other, 1_000) },
            Scene { lasts: 20, play: |world, cast| world.rot(cast.one) },
            Scene { lasts: 2_500, play: |world, cast| world.kill(cast.leader, 1_800) },
            Scene { lasts: 1_500, play: |world, cast| world.kill(cast.other, 500) },
        ],
    },
    // As above, but the bit flips on the leader.
    Scenario {
        name: "rot-on-the-leader",
        scenes: &[
            Scene { lasts: 1_000, play: |_, _| {} },
            Scene { lasts: 500, play: |world, cast| world.freeze(cast.other, 1_000) },
            Scene { lasts: 20, play: |world, cast| world.rot(cast.leader) },
            Scene { lasts: 2_500, play: |world, cast| world.kill(cast.one, 1_800) },
            Scene { lasts: 1_500, play: |world, cast| world.kill(cast.other, 500) },
        ],
    },
    // NATS #7545: membership changed during a network partition and node kills, and a majority of the new members lacked data that a
    // previous member had acknowledged. Here a node restarts empty and meets one that has missed the newest records.
    Scenario {
        name: "members-change-while-cut",
        scenes: &[
            Scene { lasts: 300, play: |world, cast| world.part(cast.leader, cast.other, 1_500) },
            Scene {
                lasts: 20,
                play: |world, cast| world.strike(Fault::ReplaceDisk, cast.one, cast.one, SECOND / 5),
            },
            Scene {
                lasts: 1_600,
                play: |world, cast| world.strike(Fault::Isolate, cast.leader, cast.one, 3 * SECOND / 2),
            },
            Scene { lasts: 500, play: |world, cast| world.kill(cast.other, 300) },
            Scene { lasts: 1_000, play: |world, cast| world.part(cast.one, cast.other, 800) },
            Scene { lasts: 1_000, play: |world, cast| world.kill(cast.leader, 300) },
        ],
    },
    // NATS #7567: one host lost power while others were paused, and the remaining ones agreed on a log without the newest records. Here
    // that host's writes are slow beforehand, so acknowledging data that is not durable there would lose a lot.
    Scenario {
        name: "power-lost-while-others-stand-still",
        scenes: &[
            Scene { lasts: 400, play: |world, cast| world.freeze(cast.one, 1_500) },
            Scene {
                lasts: 300,
                play: |world, cast| world.strike(Fault::HangingDisk, cast.other, cast.one, 3 * SECOND / 5),
            },
            Scene {
                lasts: 200,
                play: |world, cast| world.strike(Fault::PowerLoss, cast.other, cast.one, 2 * SECOND / 5),
            },
            Scene { lasts: 300, play: |world, cast| world.freeze(cast.leader, 2_500) },
            Scene { lasts: 3_000, play: |_, _| {} },
            Scene {
                lasts: 300,
                play: |world, cast| world.strike(Fault::PowerLoss, cast.one, cast.one, SECOND / 4),
            },
            Scene { lasts: 1_000, play: |world, cast| world.freeze(cast.other, 1_000) },
        ],
    },
    // A node is rolled back to a snapshot while the only other node with the newest records is down. The third node has missed them, but
    // knows of changes after the snapshot.
    Scenario {
        name: "older-disk",
        scenes: &[
            Scene { lasts: 800, play: |world, cast| world.copy_disk(cast.one, HOUR) },
            Scene { lasts: 1_000, play: |world, cast| world.freeze(cast.other, 2_500) },
            Scene { lasts: 5, play: |world, _| world.put_back(20 * MILLISECOND) },
            Scene { lasts: 3_000, play: |world, cast| world.kill(cast.leader, 2_500) },
        ],
    },
    // A follower loses power with records that it has acknowledged and not synced, and returns to a node that never got them, while the
    // leader is away. Later all nodes crash, and must come back by themselves.
    Scenario {
        name: unsynced::SCENARIO,
        scenes: &[
            Scene { lasts: 500, play: |_, _| {} },
            Scene { lasts: 300, play: |world, cast| world.part(cast.leader, cast.other, 4_000) },
            Scene {
                lasts: 400,
                play: |world, cast| {
                    world.strike(Fault::PowerLoss, cast.one, cast.one, SECOND / 10);
                    world.strike(Fault::Isolate, cast.leader, cast.one, 3 * SECOND);
                },
            },
            Scene { lasts: 4_500, play: |world, _| world.count_last_replicas() },
            Scene { lasts: 500, play: |world, _| world.kill_all(100) },
        ],
    },
    // A node is rolled back while all are down, so that nobody notices, and continues with one that is behind.
    Scenario {
        name: "older-disk-unnoticed",
        scenes: &[
            Scene { lasts: 1_000, play: |_, _| {} },
            Scene { lasts: 100, play: |world, cast| world.take_snapshot(cast.one) },
            Scene { lasts: 2_000, play: |world, cast| world.kill(cast.other, HOUR / MILLISECOND) },
            Scene { lasts: 600, play: |world, cast| world.note_committed(cast.leader) },
            Scene { lasts: 500, play: |world, _| world.kill_all(HOUR / MILLISECOND) },
            Scene { lasts: 3_000, play: |world, cast| world.roll_back(cast.one, cast.other) },
            Scene { lasts: 3_000, play: |world, cast| world.start_intact(cast.leader) },
            Scene { lasts: 100, play: |world, cast| world.check_intact(cast.leader) },
        ],
    },
    // NATS #6888: streams disappeared after processes were merely killed and restarted.
    Scenario {
        name: "killed-again-and-again",
        scenes: &[
            Scene { lasts: 500, play: |world, _| world.kill_all(50) },
            Scene { lasts: 120, play: |world, _| world.kill_all(20) },
            Scene { lasts: 60, play: |world, _| world.kill_all(20) },
            Scene { lasts: 700, play: |world, _| world.kill_all(20) },
            Scene { lasts: 900, play: |world, cast| world.kill(cast.leader, 10) },
            Scene { lasts: 200, play: |world, _| world.kill_all(100) },
            Scene { lasts: 400, play: |world, cast| world.kill(cast.other, 10) },
            Scene { lasts: 400, play: |world, _| world.kill_all(10) },
        ],
    },
    // A node restarts with its log full of a partition whose other replica stays down. The other partitions need that node.
    Scenario {
        name: "restart-with-a-full-log",
        scenes: &[
            Scene { lasts: 2_000, play: |world, _| world.enlarge_logs() },
            Scene { lasts: 1_000, play: |world, _| world.create_pair() },
            Scene { lasts: 200, play: |world, _| world.look_up_topics() },
            Scene { lasts: 2_000, play: |world, _| world.load_pair() },
            Scene { lasts: 5_000, play: |world, _| world.strand_pair() },
            Scene { lasts: 10, play: |world, _| world.check_beside_pair() },
        ],
    },
    // Two abandoned replicas are a majority of the voters that they know. They would only need to learn the survivor's epoch to outvote it.
    Scenario {
        name: "lost-disks-come-back",
        scenes: &[
            Scene { lasts: 1_500, play: |_, _| {} },
            Scene { lasts: 900, play: |world, _| world.choose_survivor() },
            Scene { lasts: 10, play: |world, _| world.lose_most_disks() },
            Scene { lasts: 2_000, play: |world, _| world.write_off() },
            Scene { lasts: UNTIL_RECOVERED, play: |world, _| world.accept_loss() },
            // Wait until no node accepts a further loss.
            Scene { lasts: 6_000, play: |_, _| {} },
            Scene { lasts: 1_000, play: |world, _| world.bring_back_lost_disks() },
            Scene { lasts: 2_500, play: |world, _| world.disrupt_survivor() },
            Scene { lasts: 500, play: |world, _| world.put_away_lost_disks() },
        ],
    },
];

impl Plan {
    /// Disables random faults.
    pub(super) fn calm(&mut self, scenario: &Scenario) {
        if scenario.scenes.iter().any(|scene| scene.lasts == UNTIL_RECOVERED) {
            // Topics may be lost with the metadata.
            self.has_transient_topics = false;
            // Replicas must catch up under load. If a log file holds less than a leader sends ahead, which no broker allows, they drop
            // most large batches, and resending those saturates a slow link.
            if self.value_bytes_max > 1_000 {
                (self.file_bytes, self.log_bytes_max) = (4 << 20, 64 << 20);
            }
        }
        self.defers_sync = scenario.name == unsynced::SCENARIO;
        self.faults.clear();
        (self.loss, self.cuts, self.retention_bytes) = (0, 0, None);
        self.action_gap_max = self.action_gap_max.min(60 * MILLISECOND);
    }
}

impl World {
    /// Plays scene `number` and schedules the next one.
    pub(super) fn play(&mut self, number: usize) {
        let Some(scenario) = self.scenario else { return };
        if number == 0 {
            self.cast = self.choose_cast();
        }
        let Some(scene) = scenario.scenes.get(number) else { return self.heal() };
        (scene.play)(self, self.cast);
        if scene.lasts == UNTIL_RECOVERED {
            return self.after(0, SimEvent::Recover { scene: number + 1 });
        }
        let lasts = self.random.between(scene.lasts, scene.lasts * 3 / 2) * MILLISECOND;
        self.after(lasts, SimEvent::Scene { number: number + 1 });
    }

    /// Assigns the roles. The leader of the first partition gets the main one.
    fn choose_cast(&mut self) -> Cast {
        let first = evaluation::partitions(&self.nodes).and_then(|partitions| partitions.first().copied());
        let mut replicas = first.into_iter().flat_map(|id| evaluation::replica_statuses(&self.nodes, id));
        let leader = replicas.find(|(_, replica)| replica.is_leading()).map_or(0, |(node, _)| node);
        let step = self.random.between(1, NODES as u64 - 1) as usize;
        Cast { leader, one: (leader + step) % NODES, other: (leader + NODES - step) % NODES }
    }

    fn kill(&mut self, node: usize, down: u64) {
        self.strike(Fault::Kill, node, node, down * MILLISECOND);
    }

    fn kill_all(&mut self, down: u64) {
        self.strike(Fault::KillAll, 0, 0, down * MILLISECOND);
    }

    fn freeze(&mut self, node: usize, time: u64) {
        self.strike(Fault::Freeze, node, node, time * MILLISECOND);
    }

    fn part(&mut self, one: usize, other: usize, time: u64) {
        self.strike(Fault::CutBetween, one, other, time * MILLISECOND);
    }

    /// Flips a bit in a node's log and restarts the node.
    fn rot(&mut self, node: usize) {
        self.strike(Fault::LogCorruption, node, node, 100 * MILLISECOND);
    }
}
