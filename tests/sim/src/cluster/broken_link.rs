//! A lasting network partition between the controller and one other node, both of which reach the third.

use ringmain_node::host::components::ShardState;
use ringmain_wire::ids::PartitionId;

use super::growth::id_of;
use super::plan::Fault;
use super::{NODES, QUIET, World, evaluation};
use crate::{MILLISECOND, SECOND};

const LASTS: u64 = 20 * SECOND;

impl World {
    fn run_for(&mut self, time: u64) {
        let until = self.now + time;
        while self.now < until {
            assert_eq!(self.go_on(), Ok(()));
        }
    }

    fn metadata_leader(&self) -> (usize, i32) {
        let mut replicas = evaluation::replica_statuses(&self.nodes, PartitionId::METADATA);
        let (node, log) = replicas.find(|(_, log)| log.is_leading()).expect("there is a controller");
        (node, log.leader_epoch().get())
    }
}

pub fn leaders_move_once_to_the_node_that_reaches_all() {
    for seed in 0..6 {
        let mut world = World::new(seed, None);
        let plan = &mut world.plan;
        (plan.faults, plan.active, plan.loss, plan.cuts) = (vec![Fault::CutFromClients], 2 * LASTS, 0, 0);
        (plan.action_gap_max, plan.value_bytes_max) = (SECOND, 8);
        world.begin();
        world.run_for(2 * QUIET);
        let (controller, _) = world.metadata_leader();
        let [cut_off, between] = [1, 2].map(|step| (controller + step) % NODES);
        match seed % 3 {
            0 => world.strike(Fault::CutBetween, controller, cut_off, LASTS),
            1 => world.strike(Fault::CutOneWay, controller, cut_off, LASTS),
            _ => world.strike(Fault::CutOneWay, cut_off, controller, LASTS),
        }
        if seed % 2 == 0 {
            world.strike(Fault::Kill, cut_off, cut_off, 100 * MILLISECOND);
        }
        world.run_for(LASTS / 2);
        let moved = world.metadata_leader();
        assert_eq!(moved.0, between, "seed {seed}");
        world.run_for(LASTS / 3);
        assert_eq!(world.metadata_leader(), moved, "seed {seed}");
        for id in evaluation::partitions(&world.nodes).expect("there is a topic") {
            for node in &world.nodes {
                let (leader, _) = node.shards[0].host.inner().state.known_leader(id);
                assert_eq!(leader, Some(id_of(between)), "seed {seed}, {id}");
            }
        }
        let shards = world.nodes.iter().flat_map(|node| &node.shards);
        assert!(
            !shards.map(|shard| &shard.host.inner().state).any(ShardState::may_lack_topics),
            "seed {seed}"
        );
    }
}
