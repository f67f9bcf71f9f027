//! The cluster simulator: three nodes of one to three shards with their disks and clocks, the network between them, and clients that write
//! and read.
//!
//! The production code runs unmodified, each shard as a `ShardHost`. Faults are injected into the network, disks, processes and clocks.
//! Then everything is healed, and the replicas must converge with all acknowledged records. Reading order: `plan` (the possible faults),
//! this file (the schedule), `faults`, `older`, `node` (processes and their loop iterations), `files`, `wires` (the network), `clients`.
//! `agreement` checks commits as they happen, and `voters` checks voter changes. At the end `evaluation` compares the replicas, and the
//! [history](crate::history) is checked. Some runs create and delete `topics`, `growth` adds and removes nodes and replicas, and
//! `transactions` adds transactional clients. `scenarios` replay known data losses of other systems; one of them needs a `recovery`. A
//! `spike` makes a partition hot. In `identity` runs, addresses change and disks are copied. `probes` query stale nodes for
//! `deleted_topics`, and for `access` that the cluster has forbidden. `queues` adds the workers of a share group. In
//! `unsynced` runs the main topic has `flush.ms`.

mod access;
mod agreement;
mod arrival;
#[expect(missing_docs, reason = "the checks are tests, which their names describe")]
mod broken_link;
pub mod checks;
mod clients;
pub mod command;
mod compactions;
mod deleted_topics;
mod encryption;
mod evaluation;
mod faults;
mod files;
mod full_log;
mod growth;
pub mod identity;
mod joining;
mod mirror;
mod node;
mod older;
mod outage;
mod plan;
mod probes;
mod queues;
mod recovery;
mod replacement;
pub mod scenarios;
mod shards;
#[expect(missing_docs, reason = "the checks are tests, which their names describe")]
mod spike;
mod tier;
mod topics;
mod transactions;
mod unnoticed_rollback;
mod unsynced;
mod voters;
mod wires;

use std::collections::{BTreeMap, BTreeSet};
use std::panic::{AssertUnwindSafe, catch_unwind};

use ringmain_node::host::mail::Mail;
use ringmain_shard::effect::Effects;

use agreement::Agreement;
use clients::Client;
use node::Node;
use older::OlderCopy;
use plan::{Fault, Plan};
use scenarios::{Cast, Scenario};
use topics::{Fate, OPERATOR};
use wires::{Dial, Wire};

use super::checker::Violation;
use super::queue::Queue;
use super::random::Random;
use super::trace::Trace;
use super::{MILLISECOND, SECOND};
use crate::history::{History, Partition, Value};

/// Number of nodes in the cluster.
const NODES: usize = 3;
/// Maximum number of nodes in a cluster that grows.
const NODES_MAX: usize = 5;
/// Number of clients in every run. The last one is the reader.
const CLIENTS: usize = 3;
/// Initial period without faults, in which the nodes find each other and a topic is created.
const QUIET: u64 = 4 * SECOND;
/// How long a disconnected node may still consider itself the leader, with the state that it had then.
const OUTDATED_FOR: u64 = SECOND;
/// Time limit for the cluster to recover after the faults end.
const HEALED_WITHIN: u64 = 60 * SECOND;
/// Clients may have queued more than slow disks can write within the healing limit, so the limit is extended while acknowledgements are at
/// most this far apart.
const ACKNOWLEDGED_WITHIN: u64 = 5 * SECOND;
/// The healing limit is also extended while replicas receive or flush records at most this far apart. A replica that has filled its node's
/// log receives none until all of that is flushed.
const REPLICA_PROGRESS_WITHIN: u64 = 20 * SECOND;
/// Maximum number of events before a run counts as stuck.
const EVENTS_MAX: u64 = 20_000_000;

type Step = Result<(), Violation>;

/// The result of one seed.
#[derive(Debug)]
pub struct ClusterOutcome {
    /// Hash of all events. The same seed always gives the same hash.
    pub trace_hash: u64,
    /// Number of acknowledged records.
    pub acknowledged: u64,
    /// The situations that the run covered, with their counts.
    pub met: BTreeMap<&'static str, u64>,
    /// The violated invariant, and the events before the violation.
    pub failure: Option<(Violation, String)>,
}

/// A scheduled event.
#[derive(Clone, Copy, Debug)]
enum SimEvent {
    /// A node starts.
    Boot { node: usize },
    /// A node that was asked to stop is killed if it is still running.
    StopTimeout { node: usize, start: u64 },
    /// A shard executes a loop iteration, unless it was rescheduled meanwhile.
    Turn { node: usize, start: u64, shard: u16, ticket: u64 },
    /// A disk operation completes.
    DiskDone { node: usize, start: u64, operation: u64 },
    /// The next bytes in flight arrive at one end of a wire.
    Arrive { wire: u64, to: usize },
    /// A connection attempt arrives.
    Dialled { dial: u64 },
    /// A connection attempt times out.
    DialLate { dial: u64 },
    /// A connection breaks.
    Cut { wire: u64 },
    /// A client processes its pending work.
    Wake { client: usize },
    /// A client starts a new action.
    Action { client: usize },
    /// A fault is injected.
    Fault,
    /// A fault is injected into a node in reaction to what it has just done.
    Aimed { fault: Fault, node: usize },
    /// A disk's older copy is checked, or replaces the disk.
    PutBack,
    /// An additional node is started for the first time.
    Birth { node: usize },
    /// A node requests to join the cluster.
    Apply { node: usize },
    /// The operator requests a change to the cluster.
    Change,
    /// An event of the transactional workload.
    Transact(transactions::Happening),
    /// An event of the queue workload.
    Queue(queues::Event),
    /// The next step of an `outage`.
    Outage,
    /// The next step of a `replacement`.
    Replacement,
    /// A probe is sent or completes.
    Probe(probes::Happening),
    /// The scenario continues.
    Scene { number: usize },
    /// The operator checks whether the cluster has recovered, and then the scenario continues.
    Recover { scene: usize },
    /// A timer of the `tier` is due.
    Tier,
    /// The next action of the `tier` workload, or of a `mirror` run.
    TierAction,
    /// All faults end.
    Heal,
    /// Checks whether the cluster has converged.
    Look,
}

/// The phase of a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    Active,
    /// The replicas must converge by this time.
    Healing {
        until: u64,
    },
    /// By this time the tailing reader, and then a reader of everything, must reach the end.
    Reading {
        until: u64,
    },
    Done,
}

/// The highest value of a count seen in the convergence checks, and when it was first reached.
#[derive(Clone, Copy, Debug, Default)]
struct Progress {
    most: u64,
    since: u64,
}

impl Progress {
    fn note(&mut self, now: u64, count: u64) {
        if count > self.most {
            *self = Self { most: count, since: now };
        }
    }
}

/// One run.
#[derive(Debug)]
struct World {
    now: u64,
    phase: Phase,
    random: Random,
    plan: Plan,
    scenario: Option<&'static Scenario>,
    cast: Cast,
    nodes: Vec<Node>,
    wires: BTreeMap<u64, Wire>,
    dials: BTreeMap<u64, Dial>,
    made: u64,
    /// Network partitions with their end times, by sender and receiver. Nodes are numbered before clients.
    severed: BTreeMap<(usize, usize), u64>,
    clients: Vec<Client>,
    /// The short-lived topics.
    topics: Vec<Fate>,
    changes: growth::Changes,
    transactions: transactions::Transactions,
    probes: probes::Probes,
    queues: queues::Queues,
    tier: Option<tier::Tier>,
    history: History,
    agreement: Agreement,
    /// The time from which end offsets are queried.
    queries_ends_from: u64,
    /// The first record sent after the last fault, and the partitions that have accepted a record since.
    healed_from: Value,
    takes: BTreeSet<Partition>,
    /// The effects of the current iteration. Empty between iterations.
    effects: Effects<Mail>,
    /// Progress of acknowledged records.
    acknowledged: Progress,
    /// Progress of records received and flushed, summed over all replicas.
    copied: Progress,
    /// Whether a disk has lost data, so that another disk may hold the only replica of it.
    has_lost: bool,
    /// A saved state that a disk may be rolled back to.
    older: Option<OlderCopy>,
    recovery: recovery::Recovery,
    rollback: unnoticed_rollback::UnnoticedRollback,
    identity: identity::IdentityFaults,
    outage: Option<outage::Outage>,
    replacement: Option<replacement::Replacement>,
    met: BTreeMap<&'static str, u64>,
    queue: Queue<SimEvent>,
    trace: Trace,
    /// The trace without routine events.
    story: Trace,
}

/// Runs one seed to completion. Failed assertions in the production code are caught and reported as violations.
#[must_use]
pub fn run(seed: u64) -> ClusterOutcome {
    let mut world = World::new(seed, None);
    world.plan.draw_outage(&mut Random::new(seed, 0x0a7_0009));
    world.plan.draw_stale_nodes(seed);
    world.plan.draw_full_log(seed);
    world.plan.draw_unsynced(seed);
    finish(world)
}

/// Runs one seed on a cluster whose nodes and replicas are added and removed.
#[must_use]
pub fn run_growing(seed: u64) -> ClusterOutcome {
    let mut world = World::of_kind(seed, None, true);
    world.plan.draw_outage(&mut Random::new(seed, 0x0a7_0009));
    world.plan.draw_stale_nodes(seed);
    world.plan.draw_replacement(&mut Random::new(seed, 0x4e9_000a));
    finish(world)
}

/// Runs one seed on a cluster with transactional clients.
#[must_use]
pub fn run_transactions(seed: u64) -> ClusterOutcome {
    run_transactions_of(seed, false)
}

/// Runs one seed with producers whose late requests end later transactions, as Kafka's older protocol allows. The checks must detect that.
#[must_use]
pub fn run_careless_transactions(seed: u64) -> ClusterOutcome {
    run_transactions_of(seed, true)
}

fn run_transactions_of(seed: u64, is_careless: bool) -> ClusterOutcome {
    let mut world = World::new(seed, None);
    world.plan.enable_transactional_workload(&mut Random::new(seed, 0x7a5_0008), is_careless);
    finish(world)
}

/// Runs a scenario. The seed determines everything that the scenario leaves open.
#[must_use]
pub fn run_scenario(scenario: &'static Scenario, seed: u64) -> ClusterOutcome {
    finish(World::new(seed, Some(scenario)))
}

fn finish(mut world: World) -> ClusterOutcome {
    let violation = match catch_unwind(AssertUnwindSafe(|| world.run())) {
        Ok(ended) => ended.err(),
        Err(panic) => {
            let text = panic.downcast_ref::<String>().cloned();
            let text = text.or_else(|| panic.downcast_ref::<&str>().map(|text| (*text).to_owned()));
            let what = text.unwrap_or_else(|| "an assertion failed".to_owned());
            Some(Violation { invariant: "assertion", what })
        }
    };
    let reported = |violation| {
        (violation, format!("  under {:?}\n{}  and at last\n{}", world.plan, world.story, world.trace))
    };
    ClusterOutcome {
        trace_hash: world.trace.hash(),
        acknowledged: world.history.acknowledged(),
        failure: violation.map(reported),
        met: world.met,
    }
}

impl World {
    fn new(seed: u64, scenario: Option<&'static Scenario>) -> Self {
        Self::of_kind(seed, scenario, false)
    }

    fn of_kind(seed: u64, scenario: Option<&'static Scenario>, grows: bool) -> Self {
        let mut topics = Random::new(seed, 0x70b1_c500_0005);
        let mut plan = Plan::draw(&mut Random::new(seed, 0x91a4_0000_0004), &mut topics);
        plan.settle.sharing = super::plan::draw_sharing(seed);
        if let Some(scenario) = scenario {
            plan.calm(scenario);
        }
        plan.encrypts = Random::new(seed, 0x715_0006).chance(250);
        plan.has_trash = Random::new(seed, 0x7ea5_4001).chance(600);
        if grows {
            plan.let_grow(&mut Random::new(seed, 0x940_0007), seed.is_multiple_of(4));
        }
        let mut random = Random::new(seed, 0xc105_7e12);
        let nodes = (0..plan.growth.map_or(NODES, |growth| growth.nodes))
            .map(|_| Node::draw(&mut random, &plan))
            .collect();
        let mut clients: Vec<Client> =
            (0..CLIENTS).map(|index| Client::new(index, random.number())).collect();
        if plan.has_transient_topics || grows {
            clients.push(Client::new(OPERATOR, topics.number()));
        }
        Self {
            now: 0,
            phase: Phase::Active,
            random,
            plan,
            scenario,
            cast: Cast::default(),
            nodes,
            wires: BTreeMap::new(),
            dials: BTreeMap::new(),
            made: 0,
            severed: BTreeMap::new(),
            clients,
            topics: Vec::new(),
            changes: growth::Changes::default(),
            transactions: transactions::Transactions::default(),
            probes: probes::Probes::default(),
            queues: queues::Queues::default(),
            tier: None,
            history: History::default(),
            agreement: Agreement::default(),
            queries_ends_from: u64::MAX,
            healed_from: Value(0),
            takes: BTreeSet::new(),
            effects: Effects::new(),
            acknowledged: Progress::default(),
            copied: Progress::default(),
            has_lost: false,
            older: None,
            recovery: recovery::Recovery::default(),
            rollback: unnoticed_rollback::UnnoticedRollback::default(),
            identity: identity::IdentityFaults::default(),
            outage: None,
            replacement: None,
            met: BTreeMap::new(),
            queue: Queue::default(),
            trace: Trace::default(),
            story: Trace::default(),
        }
    }

    fn run(&mut self) -> Step {
        if self.has_losses() {
            return self.run_with_losses();
        }
        self.begin();
        while self.phase != Phase::Done {
            self.go_on()?;
        }
        self.check_restore()
    }

    fn begin(&mut self) {
        if !self.begin_identity_faults()
            && let Some(growth) = self.plan.growth
        {
            self.begin_growth(growth);
        }
        for node in 0..self.plan.founders() {
            let delay = self.random.below(300) * MILLISECOND;
            self.after(delay, SimEvent::Boot { node });
        }
        for client in 0..self.clients.len() {
            self.after(2 * SECOND, SimEvent::Action { client });
        }
        self.begin_transactions();
        self.begin_access();
        if self.scenario.is_some() {
            self.after(QUIET, SimEvent::Scene { number: 0 });
        } else {
            self.after(QUIET, SimEvent::Fault);
            self.after(QUIET + self.plan.active, SimEvent::Heal);
        }
    }

    /// Processes the next event.
    fn go_on(&mut self) -> Step {
        let Some((at, happening)) = self.queue.pop() else {
            return Err(stuck("nothing happens any more".to_owned()));
        };
        self.now = self.now.max(at);
        self.happen(happening)?;
        self.drive_tier()?;
        if let Some(finding) = self.history.findings().first() {
            return Err(Violation { invariant: "history", what: finding.to_string() });
        }
        if self.queue.pushed() > EVENTS_MAX {
            return Err(stuck("it never comes to rest".to_owned()));
        }
        Ok(())
    }

    /// Schedules an event after `delay`. Simultaneous events are ordered randomly.
    fn after(&mut self, delay: u64, happening: SimEvent) {
        let tie = self.random.number();
        self.queue.push(self.now + delay, tie, happening);
    }

    fn note(&mut self, what: &'static str, numbers: [u64; 3]) {
        self.trace.note(self.now, what, numbers);
    }

    /// Traces and counts a notable event.
    fn report(&mut self, what: &'static str, numbers: [u64; 3]) {
        self.trace.note(self.now, what, numbers);
        self.story.note(self.now, what, numbers);
        *self.met.entry(what).or_default() += 1;
    }

    /// Counts an event that is too frequent for the trace of notable events.
    fn count(&mut self, what: &'static str) {
        *self.met.entry(what).or_default() += 1;
    }

    fn happen(&mut self, happening: SimEvent) -> Step {
        match happening {
            SimEvent::Boot { node } => return self.boot(node),
            SimEvent::StopTimeout { node, start } => self.stop_timed_out(node, start),
            SimEvent::Turn { node, start, shard, ticket } => return self.turn(node, start, shard, ticket),
            SimEvent::DiskDone { node, start, operation } => return self.disk_done(node, start, operation),
            SimEvent::Arrive { wire, to } => self.arrive(wire, to),
            SimEvent::Dialled { dial } => self.dialled(dial),
            SimEvent::DialLate { dial } => self.dial_late(dial),
            SimEvent::Cut { wire } => self.cut(wire),
            SimEvent::Wake { client } => return self.wake(client),
            SimEvent::Action { client } => return self.start_action(client),
            SimEvent::Fault => self.fault(),
            SimEvent::Aimed { fault, node } => self.hit(fault, node),
            SimEvent::Birth { node } => self.birth(node),
            SimEvent::Apply { node } => self.request_to_join(node),
            SimEvent::Change => self.change(),
            SimEvent::Transact(happening) => return self.transact(happening),
            SimEvent::Probe(happening) => return self.handle_probe(happening),
            SimEvent::Queue(event) => return self.handle_queue_event(event),
            SimEvent::PutBack => self.put_back_if_noticed(),
            SimEvent::Scene { number } => self.play(number),
            SimEvent::Recover { scene } => return self.wait_for_recovery(scene),
            SimEvent::Outage => return self.follow_outage(),
            SimEvent::Replacement => return self.follow_replacement(),
            SimEvent::Tier => {}
            SimEvent::TierAction => self.act_on_tier(),
            SimEvent::Heal => self.heal(),
            SimEvent::Look => return self.look(),
        }
        Ok(())
    }

    fn is_active(&self) -> bool {
        self.phase == Phase::Active
    }

    /// Checks whether the cluster has converged. Once it has, a reader reads everything and the result is verified.
    fn look(&mut self) -> Step {
        self.clear_away();
        let (until, left) = match self.phase {
            Phase::Healing { until } => (until, self.describe_remaining_work()),
            Phase::Reading { until } => (until, self.describe_unread_records()),
            Phase::Active | Phase::Done => return Ok(()),
        };
        let left = left.or_else(|| evaluation::missing_snapshot(&self.nodes));
        let left = left.or_else(|| self.describe_pending_transactions());
        let left = left.or_else(|| self.describe_mirror_lag()).or_else(|| self.describe_unfinished_jobs());
        self.acknowledged.note(self.now, self.history.acknowledged());
        self.copied.note(self.now, evaluation::records_on_replicas(&self.nodes));
        match left {
            Some(left) if self.is_stuck(until) => {
                return Err(stuck(format!("60 s after the last fault, and nothing gets on: {left}")));
            }
            Some(_) => self.after(100 * MILLISECOND, SimEvent::Look),
            None if matches!(self.phase, Phase::Healing { .. }) => {
                evaluation::compare(&self.nodes, &self.agreement.compacted)?;
                self.compare_transactions()?;
                self.report("all is equal", [0; 3]);
                self.phase = Phase::Reading { until: self.now + HEALED_WITHIN };
                self.after(0, SimEvent::Look);
            }
            None if self.is_following() => {
                self.phase = Phase::Reading { until: self.now + HEALED_WITHIN };
                self.read_all();
                self.after(10 * MILLISECOND, SimEvent::Look);
            }
            None => {
                self.evaluate_history();
                self.check_transaction_outcomes()?;
                self.phase = Phase::Done;
            }
        }
        Ok(())
    }

    /// Returns whether the cluster should have converged by now and is making no progress.
    fn is_stuck(&self, until: u64) -> bool {
        let acknowledging_until = self.acknowledged.since + ACKNOWLEDGED_WITHIN;
        let copying_until = self.copied.since + REPLICA_PROGRESS_WITHIN;
        self.now > until.max(acknowledging_until).max(copying_until)
    }

    fn describe_remaining_work(&self) -> Option<String> {
        if let Some(node) = self.nodes.iter().position(|node| node.is_down() && !node.is_given_up) {
            return Some(format!("node {} is down", node + 1));
        }
        if let Some(client) = self.clients.iter().position(|client| !client.is_drained()) {
            let differs = self.describe_pending_changes().or_else(|| self.difference()).unwrap_or_default();
            return Some(format!("client {client} has records without an outcome; {differs}"));
        }
        if let Some(partition) = (0..self.plan.partitions).find(|partition| !self.takes.contains(partition)) {
            return Some(format!(
                "partition {partition} takes no records; {:?}",
                self.describe_pending_changes()
            ));
        }
        self.describe_topic_mismatch()
            .or_else(|| self.describe_pending_changes())
            .or_else(|| self.difference())
    }

    fn difference(&self) -> Option<String> {
        // A corrupt replica on a running node is refilled. If replicas move, a separate check verifies that each exists.
        let running = self.nodes.iter().filter(|node| !node.is_given_up).count();
        evaluation::difference(&self.nodes, if self.plan.growth.is_some() { 1 } else { running })
    }
}

fn stuck(what: String) -> Violation {
    Violation { invariant: "liveness", what }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_copy_that_a_slow_disk_fills_is_stuck_only_when_it_gets_no_more() {
        let mut world = World::new(0, None);
        let until = 100 * SECOND;
        let mut look = |now, copied| {
            world.now = now;
            world.copied.note(now, copied);
            world.is_stuck(until)
        };
        assert!(!look(until, 10), "there is time");
        assert!(!look(until + 15 * SECOND, 11), "it gets on");
        assert!(!look(until + 30 * SECOND, 12), "and on");
        assert!(!look(until + 45 * SECOND, 3), "it begins anew");
        assert!(look(until + 51 * SECOND, 12), "it has had as much before");
    }
}
