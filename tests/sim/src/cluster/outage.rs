//! The fault [`Fault::CreateWhileDown`]: a node is killed, and a topic with one or two replicas is created while it is down. No replica
//! may be placed on that node. Then the topic is deleted, because the other checks expect three replicas.

use core::time::Duration;

use ringmain_client::core::Request;
use ringmain_metadata::catalog::Catalog;
use ringmain_metadata::level::Level;
use ringmain_wire::native::messages::{CreateTopicRequest, DeleteTopicRequest};

use super::faults::Ending;
use super::growth::{id_of, newest};
use super::node::Node;
use super::plan::{Fault, Plan};
use super::{NODES, SimEvent, Step, World};
use crate::checker::Violation;
use crate::random::Random;
use crate::{MILLISECOND, SECOND};

const TOPIC: &str = "created-in-an-outage";
/// Coverage label for a completed placement check.
pub(super) const CHECKED: &str = "placement checked in an outage";
/// Maximum time that the node is down.
const DOWN_FOR: u64 = 7 * SECOND;
/// After this long without other faults, the controller knows which nodes are up.
const NOTICED_WITHIN: u64 = 1_500 * MILLISECOND;

/// The state of the outage. A run has at most one.
#[derive(Clone, Copy, Debug)]
pub(super) struct Outage {
    node: usize,
    /// The time since which no member has had another fault.
    calm_since: u64,
    /// When the topic was first requested.
    requested_at: Option<u64>,
    /// No request is repeated before this time.
    next_request_at: u64,
    is_over: bool,
}

impl Plan {
    /// Adds this fault to some runs, and makes them long enough for it.
    pub(super) fn draw_outage(&mut self, random: &mut Random) {
        if random.chance(150) {
            self.faults.push(Fault::CreateWhileDown);
            self.active += DOWN_FOR / 2;
        }
    }
}

/// Returns the sum of a counter over the shards of a node.
pub(super) fn counter(node: &Node, name: &str) -> u64 {
    let counters = node.shards.iter().flat_map(|shard| shard.host.inner().counters());
    counters.filter(|counter| counter.name == name).map(|counter| counter.value).sum()
}

impl World {
    pub(super) fn begin_outage(&mut self, node: usize) {
        let can_spare =
            |catalog: &Catalog| catalog.staying().count() >= NODES && catalog.is_member(id_of(node));
        if self.outage.is_some() || self.nodes[node].is_down() || !newest(&self.nodes).is_some_and(can_spare)
        {
            return;
        }
        self.end(node, Ending::Process, DOWN_FOR);
        self.outage = Some(Outage {
            node,
            calm_since: self.now,
            requested_at: None,
            next_request_at: 0,
            is_over: false,
        });
        self.after(0, SimEvent::Outage);
    }

    /// Returns whether an outage is in progress. No other fault starts meanwhile, because it could mislead the controller about which nodes
    /// are up.
    pub(super) fn is_in_outage(&self) -> bool {
        self.outage.is_some_and(|outage| !outage.is_over)
    }

    /// Creates, checks and deletes the topic as each step becomes due. A late request may recreate it, so this repeats for the rest of the
    /// run.
    pub(super) fn follow_outage(&mut self) -> Step {
        let Some(mut outage) = self.outage else { return Ok(()) };
        let mut catalogs =
            self.nodes.iter().filter_map(|node| Some(node.shards.first()?.host.inner().catalog()));
        let created = catalogs.find(|catalog| catalog.by_name(TOPIC).is_some());
        let id = created.and_then(|catalog| catalog.by_name(TOPIC)).map(|topic| topic.id);
        outage.is_over |= !self.nodes[outage.node].is_down();
        if !outage.is_over && !self.is_calm_without(outage.node) {
            outage.calm_since = self.now;
        }
        if let Some(catalog) = created.filter(|_| !outage.is_over) {
            outage.is_over = true;
            if outage.requested_at.is_some_and(|at| outage.calm_since + NOTICED_WITHIN <= at) {
                check_placement(catalog, outage.node)?;
                self.report(CHECKED, [outage.node as u64 + 1, 0, 0]);
            }
            self.after(0, SimEvent::Boot { node: outage.node });
        }
        let is_noticed = !outage.is_over && self.now >= outage.calm_since + NOTICED_WITHIN;
        if self.now >= outage.next_request_at && (id.is_some() || is_noticed) {
            outage.next_request_at = self.now + SECOND;
            if let Some(id) = id {
                self.agreement.let_go(id);
                self.send_request(0, Request::DeleteTopic(DeleteTopicRequest { name: TOPIC.to_owned() }));
            } else {
                outage.requested_at.get_or_insert(self.now);
                self.request_topic();
            }
            self.wake_client(0, 0);
        }
        self.outage = Some(outage);
        self.after(100 * MILLISECOND, SimEvent::Outage);
        Ok(())
    }

    fn request_topic(&mut self) {
        // Two replicas need two other nodes that remain members and are continuously reachable.
        let is_steady = self.plan.growth.is_none() && self.plan.loss == 0 && self.plan.cuts == 0;
        let replication_factor = self.random.between(1, 1 + u64::from(is_steady)) as u16;
        let request = CreateTopicRequest { replication_factor, ..CreateTopicRequest::new(TOPIC, 5) };
        self.clients[0].core.create_topic(Duration::from_nanos(self.now), request, Duration::from_secs(2));
    }

    /// Returns whether all other members are running, can reach each other, have disk space, and know that every member reads the newest
    /// metadata.
    fn is_calm_without(&self, down: usize) -> bool {
        let Some(catalog) = newest(&self.nodes) else { return false };
        let mut others = (0..self.nodes.len()).filter(|&node| node != down && catalog.is_member(id_of(node)));
        let is_calm = |node: &Node| {
            let trouble = &node.trouble;
            self.is_running(node)
                && trouble.hangs_until.max(trouble.full_until).max(trouble.fails_until) <= self.now
                && counter(node, "disk_full") == 0
                && counter(node, "metadata_level")
                    == u64::from(Level::NEWEST.get()) * node.shards.len() as u64
        };
        self.severed.values().all(|&until| until <= self.now) && others.all(|node| is_calm(&self.nodes[node]))
    }

    /// Returns whether a node is up and none of its shards is paused.
    pub(super) fn is_running(&self, node: &Node) -> bool {
        !node.is_down()
            && node.paused_until <= self.now
            && node.shards.iter().all(|shard| shard.paused_until <= self.now)
    }
}

fn check_placement(catalog: &Catalog, down: usize) -> Step {
    let mut partitions = catalog.by_name(TOPIC).into_iter().flat_map(|topic| topic.partition_ids());
    match partitions.find(|&id| catalog.has_replica(id_of(down), id)) {
        None => Ok(()),
        Some(id) => Err(Violation {
            invariant: "placement",
            what: format!(
                "{} is on {:?}, and node {} is down",
                catalog.name_of(id),
                catalog.replicas(id),
                down + 1
            ),
        }),
    }
}

#[expect(missing_docs, reason = "the checks are tests, which their names describe")]
pub(super) mod checks {
    use super::*;
    use crate::cluster::{QUIET, finish};

    pub fn new_partitions_avoid_a_node_that_is_down_also_if_no_running_process_has_heard_it() {
        for seed in 0..4 {
            let mut world = World::new(seed, None);
            (world.plan.faults, world.plan.active) = (vec![Fault::CreateWhileDown], DOWN_FOR);
            (world.plan.loss, world.plan.cuts) = (0, 0);
            (world.plan.action_gap_max, world.plan.value_bytes_max) = (200 * MILLISECOND, 8);
            if seed % 2 == 1 {
                world.after(QUIET + 100 * MILLISECOND, SimEvent::Aimed { fault: Fault::KillAll, node: 0 });
            }
            let outcome = finish(world);
            assert_eq!(outcome.failure, None, "seed {seed}");
            assert!(outcome.met.contains_key(CHECKED), "seed {seed}: {:?}", outcome.met);
        }
    }
}
