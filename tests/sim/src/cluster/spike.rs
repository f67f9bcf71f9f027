//! Tests a traffic spike on one partition, sent through a node that does not lead it, while the usual clients write a little to all
//! partitions.
//!
//! The disks cannot keep up with the spike. CPU work takes no time in the simulator, so the forwarding node is given the cost that the
//! spike would have.

use core::ops::Range;
use core::time::Duration;

use ringmain_shard::host::Host;
use ringmain_shard::store::settle::SegmentFlushConfig;

use super::clients::{Client, TOPIC};
use super::plan::{Fault, MEMORY_BYTES};
use super::scenarios::SCENARIOS;
use super::{CLIENTS, Phase, QUIET, World, evaluation};
use crate::history::Partition;
use crate::{MICROSECOND, MILLISECOND, SECOND};

const LEADER: usize = 0;
const FORWARDER: usize = 1;
/// Indexes of the clients that cause the spike. They follow all other clients.
const BUYERS: Range<usize> = CLIENTS + 1..CLIENTS + 13;
const VALUE_BYTES: usize = 120 << 10;
/// Bytes that each of those clients has in flight.
const BUFFER_BYTES: usize = 6 * VALUE_BYTES;
/// The forwarding node's cost per record. It saturates that node when the disks are saturated.
const RECORD_TAKES: Duration = Duration::from_millis(3);
/// Longer than a run takes.
const ACTIVE: u64 = 120 * SECOND;

struct Spike {
    world: World,
    partition: Partition,
}

impl Spike {
    /// Sets up a cluster in which only the node `strict` throttles to protect itself. Without one, all nodes have the default settings.
    fn begin(seed: u64, strict: Option<usize>) -> Self {
        let mut world = World::new(seed, None);
        let plan = &mut world.plan;
        plan.calm(&SCENARIOS[0]);
        (plan.faults, plan.active) = (vec![Fault::WallClockJump], ACTIVE);
        // Each node leads some partitions, and producers connect to shards that do not own theirs.
        (plan.partitions, plan.shards, plan.shards_vary) = (12, [2, 3, 1], false);
        (plan.delay_max, plan.disk_latency_max) = (500 * MICROSECOND, 12 * MILLISECOND);
        (plan.log_bytes_max, plan.settle) = (256 << 20, SegmentFlushConfig::within(MEMORY_BYTES, 256 << 20));
        (plan.value_bytes_max, plan.action_gap_max) = (8, 10 * MILLISECOND);
        (plan.has_transient_topics, plan.encrypts, plan.throttling) =
            (false, false, strict.map(|node| ringmain_wire::ids::NodeId(node as u32 + 1)));
        plan.file_bytes = 32 << 20;
        world.clients.truncate(CLIENTS);
        world.begin();
        let through = |index| Client::through_node(index, FORWARDER, seed + index as u64, BUFFER_BYTES);
        world.clients.extend((CLIENTS..BUYERS.end).map(through));
        let mut spike = Self { world, partition: 0 };
        spike.pass(QUIET);
        for buyer in BUYERS {
            spike.world.clients[buyer].core.refresh_topic(TOPIC);
            spike.world.wake_client(buyer, 0);
        }
        while [LEADER, FORWARDER].iter().any(|&node| spike.led_by(node).len() < 4) {
            assert!(spike.world.now < ACTIVE / 2, "the nodes do not come to lead a third each");
            spike.pass(SECOND / 10);
        }
        spike.pass(SECOND / 2);
        spike.partition = spike.led_by(LEADER)[0];
        spike
    }

    fn led_by(&self, node: usize) -> Vec<Partition> {
        let nodes = &self.world.nodes;
        let leads = |id| {
            evaluation::replica_statuses(nodes, id).any(|(at, replica)| at == node && replica.is_leading())
        };
        let partitions = (0..).zip(evaluation::partitions(nodes).unwrap_or_default());
        partitions.filter(|&(_, id)| leads(id)).map(|(partition, _)| partition).collect()
    }

    fn pass(&mut self, time: u64) {
        let until = self.world.now + time;
        while self.world.now < until {
            assert_eq!(self.world.go_on(), Ok(()));
        }
    }

    /// Has the spike's clients send as fast as they can for `time`. Returns the rate in records per second.
    fn buy(&mut self, time: u64) -> u64 {
        let (began, mut records) = (self.world.now, 0);
        while self.world.now < began + time {
            for buyer in BUYERS {
                while self.world.write_of(buyer, self.partition, VALUE_BYTES) {
                    records += 1;
                    let shards = &mut self.world.nodes[FORWARDER].shards;
                    shards.iter_mut().for_each(|shard| shard.host.handle_work(RECORD_TAKES));
                }
                self.world.wake_client(buyer, 0);
            }
            self.pass(5 * MILLISECOND);
        }
        records * SECOND / time
    }

    /// Checks that the spike's clients are throttled after a second and stay throttled. Returns their earlier rate.
    fn push_back(&mut self) -> u64 {
        // A shard throttles only if it has recently written other partitions too.
        for (buyer, partition) in BUYERS.zip(0..self.world.plan.partitions) {
            while !self.world.write_of(buyer, partition, 8) {
                assert!(self.world.now < ACTIVE, "client {buyer} accepts no record");
                self.world.wake_client(buyer, 0);
                self.pass(5 * MILLISECOND);
            }
        }
        // Let their buffers fill.
        self.buy(SECOND / 4);
        let unhindered = self.buy(SECOND / 2);
        assert!(unhindered * VALUE_BYTES as u64 > 32 << 20, "{unhindered} a second are no rush");
        self.buy(SECOND * 3 / 4);
        for second in 0..3 {
            let hindered = self.buy(SECOND);
            let slowed = unhindered / 50..unhindered / 4;
            assert!(slowed.contains(&hindered), "{hindered} of {unhindered} in second {second}");
        }
        unhindered
    }

    /// Heals the cluster and checks that all acknowledged records exist.
    fn evaluate(mut self) {
        self.world.heal();
        while self.world.phase != Phase::Done {
            assert_eq!(self.world.go_on(), Ok(()));
        }
    }
}

pub fn a_leader_slows_down_the_producers_of_another_node_until_it_is_killed_and_nothing_is_lost() {
    let mut spike = Spike::begin(0, Some(LEADER));
    let unhindered = spike.push_back();
    spike.world.strike(Fault::Kill, LEADER, LEADER, ACTIVE);
    spike.buy(6 * SECOND);
    let later = spike.buy(SECOND / 2);
    assert!(later > unhindered / 2, "{later} of {unhindered}: its pace has outlived it");
    spike.evaluate();
}

pub fn a_forwarding_node_throttles_a_spike_and_nothing_is_lost_when_it_is_killed() {
    let mut spike = Spike::begin(1, Some(FORWARDER));
    spike.push_back();
    spike.world.strike(Fault::Kill, FORWARDER, FORWARDER, SECOND / 2);
    spike.buy(SECOND / 2);
    spike.evaluate();
}

pub fn by_default_a_bulk_load_keeps_its_rate_and_nothing_is_lost_when_its_leader_is_killed() {
    let rates = [Some(LEADER), None].map(|strict| {
        let mut spike = Spike::begin(2, strict);
        spike.buy(SECOND / 4);
        // Throttling begins after a second, windows after a quarter of one.
        if strict.is_some() {
            return spike.buy(SECOND / 2);
        }
        spike.buy(2 * SECOND);
        let rate = spike.buy(SECOND);
        spike.world.strike(Fault::Kill, LEADER, LEADER, SECOND / 2);
        spike.buy(SECOND / 2);
        spike.evaluate();
        rate
    });
    assert!(10 * rates[1] >= 7 * rates[0], "{rates:?}");
}
