//! Ways in which other replicated logs lost what they had acknowledged, played with this one. What a scene leaves open, such as who
//! leads and how long things take, the seed decides.

use super::plan::{Fault, Plan};
use super::{NODES, SimEvent, World, judge};
use crate::sim::{MILLISECOND, SECOND};

/// Longer than any run.
const HOUR: u64 = 3_600 * SECOND;
/// A scene lasts until the cluster has gone on without lost disks.
const UNTIL_RECOVERED: u64 = u64::MAX;

/// Things that go wrong in a given order.
#[derive(Debug)]
pub struct Scenario {
    /// What `--scenario` calls it.
    pub name: &'static str,
    scenes: &'static [Scene],
}

#[derive(Debug)]
struct Scene {
    /// How long the next one waits, in milliseconds, and up to half as much again.
    lasts: u64,
    play: fn(&mut World, Cast),
}

/// Nodes in their roles, as they were when the scenario began.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Cast {
    leader: usize,
    one: usize,
    other: usize,
}

/// All of them.
pub const SCENARIOS: &[Scenario] = &[
    // NATS #7549: a bit rotted on one node of several, which went on without all that lay behind it and came to lead: half of what was
    // acknowledged was gone. Here the only other node that has the newest records is down when the rotten one is asked who is to lead.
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
    // The same of the node that leads.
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
    // NATS #7545: members changed while the network was cut and nodes were killed, and a majority of the new ones lacked what one of the
    // former ones had acknowledged. Here a node comes back with nothing, to one that has missed the newest records.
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
    // NATS #7567: one host lost power while others stood still; those that were left agreed on a log without the newest records. What is
    // written to that host takes long before, so that whoever acknowledges what is not durable there has much to lose.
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
    // A node is rolled back to a snapshot while the one other that has the newest records is down. The third one has missed them, but has
    // heard of changes behind the snapshot.
    Scenario {
        name: "older-disk",
        scenes: &[
            Scene { lasts: 800, play: |world, cast| world.copy_disk(cast.one, HOUR) },
            Scene { lasts: 1_000, play: |world, cast| world.freeze(cast.other, 2_500) },
            Scene { lasts: 5, play: |world, _| world.put_back(20 * MILLISECOND) },
            Scene { lasts: 3_000, play: |world, cast| world.kill(cast.leader, 2_500) },
        ],
    },
    // NATS #6888: processes were killed and started again, nothing else, and streams were gone.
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
    // Two copies that were given up are a majority of the voters that they know, and would only have to hear the epoch of the one that went
    // on to outvote it.
    Scenario {
        name: "lost-disks-come-back",
        scenes: &[
            Scene { lasts: 1_500, play: |_, _| {} },
            Scene { lasts: 900, play: |world, _| world.choose_survivor() },
            Scene { lasts: 10, play: |world, _| world.lose_most_disks() },
            Scene { lasts: 2_000, play: |world, _| world.write_off() },
            Scene { lasts: UNTIL_RECOVERED, play: |world, _| world.accept_loss() },
            // Until no node accepts a further loss any more.
            Scene { lasts: 6_000, play: |_, _| {} },
            Scene { lasts: 1_000, play: |world, _| world.bring_back_lost_disks() },
            Scene { lasts: 2_500, play: |world, _| world.trouble_survivor() },
            Scene { lasts: 500, play: |world, _| world.put_away_lost_disks() },
        ],
    },
];

impl Plan {
    /// Nothing goes wrong by itself.
    pub(super) fn calm(&mut self, scenario: &Scenario) {
        // Topics may be lost with the metadata.
        self.topics_pass &= scenario.scenes.iter().all(|scene| scene.lasts != UNTIL_RECOVERED);
        self.faults.clear();
        (self.loss, self.cuts, self.retention_bytes) = (0, 0, None);
        self.wish_gap_max = self.wish_gap_max.min(60 * MILLISECOND);
    }
}

impl World {
    /// The scene of that number, and then the next one.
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

    /// Whoever leads the first partition has the main part.
    fn choose_cast(&mut self) -> Cast {
        let first = judge::partitions(&self.nodes).and_then(|partitions| partitions.first().copied());
        let mut copies = first.into_iter().flat_map(|id| judge::copies_of(&self.nodes, id));
        let leader = copies.find(|(_, copy)| copy.is_leading()).map_or(0, |(node, _)| node);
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

    /// A bit of a node's log flips, and it is started again.
    fn rot(&mut self, node: usize) {
        self.strike(Fault::RotInLog, node, node, 100 * MILLISECOND);
    }
}
