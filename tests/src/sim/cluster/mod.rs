//! A cluster in the simulator: three nodes of one to three shards with their disks and clocks, the network between them, and
//! clients that write to it and read from it.
//!
//! The product runs as it is, each shard as a `ShardHost`. Network, disks, processes and clocks go wrong; then all is healed and has
//! to become equal again, with everything that was acknowledged. Reading order: `plan` (what may go wrong), this file (what happens
//! when), `faults`, `older`, `node` (processes and their turns), `files`, `wires` (the network), `clients`. `agreement` watches what nodes
//! commit while they do, and `voters` when those change; in the end `judge` compares their copies, and the [history](crate::history) is
//! judged. In some runs `topics` come and go, and with `growth` nodes and copies do. With `transactions` there are clients that have
//! such. `scenarios` are known ways in which others lost data; in one of them a `recovery` is needed. A `rush` makes a
//! partition hot. In `identity` runs, addresses change and disks are copied. `probes` ask stale nodes for `deleted_topics`, and for
//! `access` that the cluster has forbidden.

mod access;
mod agreement;
mod arrival;
mod clients;
pub mod command;
mod deleted_topics;
mod encryption;
mod faults;
mod files;
mod full_log;
mod growth;
pub mod identity;
mod joining;
mod judge;
mod node;
mod older;
mod outage;
mod plan;
mod probes;
mod recovery;
mod replacement;
#[cfg(test)]
mod rush;
pub mod scenarios;
mod shards;
mod topics;
mod transactions;
mod voters;
mod wires;

use std::collections::{BTreeMap, BTreeSet};
use std::panic::{AssertUnwindSafe, catch_unwind};

use ringmain::host::mail::Mail;
use ringmain_shard::effect::Effects;

use agreement::{Agreement, Met};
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

/// Nodes of the cluster.
const NODES: usize = 3;
/// As many as one has that grows.
const NODES_MAX: usize = 5;
/// Programs that use it in every run; the last one reads.
const CLIENTS: usize = 3;
/// Nodes find each other and a topic is made before anything goes wrong.
const QUIET: u64 = 4 * SECOND;
/// Who was cut off may take itself for the leader for so long, and know no more than it did then.
const OUTDATED_FOR: u64 = SECOND;
/// How long everything may take to be well again.
const HEALED_WITHIN: u64 = 60 * SECOND;
/// Clients may have put up more than slow disks take in that time: it is longer while no more than this passes between two
/// acknowledgements.
const ACKNOWLEDGED_WITHIN: u64 = 5 * SECOND;
/// The same between two records that copies get or settle. One that has filled its node's log gets none before all of that is settled.
const COPIED_WITHIN: u64 = 20 * SECOND;
/// Things that may happen before a run counts as stuck.
const EVENTS_MAX: u64 = 20_000_000;

type Step = Result<(), Violation>;

/// What a seed came to.
#[derive(Debug)]
pub struct ClusterOutcome {
    /// Hash over all that happened: the same seed gives the same.
    pub trace_hash: u64,
    /// Records acknowledged.
    pub acknowledged: u64,
    /// What was met, and how often.
    pub met: BTreeMap<&'static str, u64>,
    /// The promise that was broken, and what had happened before.
    pub failure: Option<(Violation, String)>,
}

/// Something that is to happen.
#[derive(Clone, Copy, Debug)]
enum SimEvent {
    /// A node starts.
    Boot { node: usize },
    /// A node that was asked to stop is killed if it has not.
    StopTimeout { node: usize, start: u64 },
    /// A shard takes a turn, unless another was set meanwhile.
    Turn { node: usize, start: u64, shard: u16, ticket: u64 },
    /// An operation on a disk ends.
    DiskDone { node: usize, start: u64, operation: u64 },
    /// The next bytes on their way to an end of a wire arrive.
    Arrive { wire: u64, to: usize },
    /// A connection attempt arrives.
    Dialled { dial: u64 },
    /// Nobody has answered it in time.
    DialLate { dial: u64 },
    /// A connection breaks.
    Cut { wire: u64 },
    /// A client looks at what there is.
    Wake { client: usize },
    /// A client wants something new.
    Wish { client: usize },
    /// Something goes wrong.
    Fault,
    /// Something goes wrong with a node because of what it has just done.
    Aimed { fault: Fault, node: usize },
    /// The copy of a disk is looked at, or takes its place.
    PutBack,
    /// A further node is started for the first time.
    Birth { node: usize },
    /// It asks to be a member.
    Apply { node: usize },
    /// The operator wants the cluster to change.
    Change,
    /// Something happens about transactions.
    Transact(transactions::Happening),
    /// The next step of an `outage`.
    Outage,
    /// The next step of a `replacement`.
    Replacement,
    /// A probe leaves or returns.
    Probe(probes::Happening),
    /// The scenario goes on.
    Scene { number: usize },
    /// People look whether the cluster has recovered; then the scenario goes on.
    Recover { scene: usize },
    /// Nothing goes wrong any more.
    Heal,
    /// It is looked whether all is well.
    Look,
}

/// How far a run has come.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    Active,
    /// All has to be equal by then.
    Healing {
        until: u64,
    },
    /// Who reads all the time comes to the end by then, and after that somebody who reads all there is.
    Reading {
        until: u64,
    },
    Done,
}

/// How many there were of something when it was last looked whether all is well, at most, and since when there have been so many.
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
    /// By sender and receiver, nodes and then clients: nothing gets through until then.
    severed: BTreeMap<(usize, usize), u64>,
    clients: Vec<Client>,
    /// Those that come and go.
    topics: Vec<Fate>,
    changes: growth::Changes,
    transactions: transactions::Transactions,
    probes: probes::Probes,
    history: History,
    agreement: Agreement,
    /// Partitions are asked where they end from then on.
    asks_from: u64,
    /// The first record sent after the last fault, and the partitions that took one since.
    healed_from: Value,
    takes: BTreeSet<Partition>,
    /// What a turn asks for. Empty between turns.
    effects: Effects<Mail>,
    /// Records that were acknowledged.
    acknowledged: Progress,
    /// Records that copies have got and settled, all copies together.
    copied: Progress,
    /// A disk has lost something: another one may hold the only copy of it.
    has_lost: bool,
    /// Of a disk that may be put back to that.
    older: Option<OlderCopy>,
    recovery: recovery::Recovery,
    identity: identity::IdentityFaults,
    outage: Option<outage::Outage>,
    replacement: Option<replacement::Replacement>,
    met: BTreeMap<&'static str, u64>,
    queue: Queue<SimEvent>,
    trace: Trace,
    /// The same without what happens all the time.
    story: Trace,
}

/// Runs one seed to its end. Assertions of the product that fail are caught and count as broken promises.
#[must_use]
pub fn run(seed: u64) -> ClusterOutcome {
    let mut world = World::new(seed, None);
    world.plan.draw_outage(&mut Random::new(seed, 0x0a7_0009));
    world.plan.draw_stale_nodes(seed);
    world.plan.draw_full_log(seed);
    finish(world)
}

/// The same of a cluster whose nodes and copies come and go.
#[must_use]
pub fn run_growing(seed: u64) -> ClusterOutcome {
    let mut world = World::of_kind(seed, None, true);
    world.plan.draw_outage(&mut Random::new(seed, 0x0a7_0009));
    world.plan.draw_stale_nodes(seed);
    world.plan.draw_replacement(&mut Random::new(seed, 0x4e9_000a));
    finish(world)
}

/// The same of a cluster whose clients have transactions.
#[must_use]
pub fn run_transactions(seed: u64) -> ClusterOutcome {
    run_transactions_of(seed, false)
}

/// The same with producers whose late requests end later transactions, as Kafka's older protocol lets them: that has to be noticed.
#[must_use]
pub fn run_careless_transactions(seed: u64) -> ClusterOutcome {
    run_transactions_of(seed, true)
}

fn run_transactions_of(seed: u64, is_careless: bool) -> ClusterOutcome {
    let mut world = World::new(seed, None);
    world.plan.let_transact(&mut Random::new(seed, 0x7a5_0008), is_careless);
    finish(world)
}

/// Runs a scenario with a seed for all that it leaves open.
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
    let told = |violation| {
        (violation, format!("  under {:?}\n{}  and at last\n{}", world.plan, world.story, world.trace))
    };
    ClusterOutcome {
        trace_hash: world.trace.hash(),
        acknowledged: world.history.acknowledged(),
        failure: violation.map(told),
        met: world.met,
    }
}

/// What runs have to meet, and within how many seeds.
pub fn wanted() -> impl Iterator<Item = (&'static str, u64)> {
    // Every fault happens in one of ten seeds or more.
    let often = Fault::ALL.iter().map(|fault| fault.name());
    let often = often.chain(["leader elected", Met::StepDownWithWaiting.name()]);
    let often = often.chain(["topic created", "topic deleted", outage::CHECKED]);
    let often = often.chain([deleted_topics::CHECKED, access::REFUSED, access::USER_REFUSED]);
    let consequences = [Met::Cut, Met::CutOfMany, Met::Anew, Met::LeaderWhileFilling].map(Met::name);
    let seldom = consequences.into_iter().chain([
        "node has stopped",
        "comes back empty",
        "bits flip",
        "older copy refused",
    ]);
    often.map(|what| (what, 300)).chain(seldom.map(|what| (what, 1_000)))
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
        if grows {
            plan.let_grow(&mut Random::new(seed, 0x940_0007), seed.is_multiple_of(4));
        }
        let mut random = Random::new(seed, 0xc105_7e12);
        let nodes = (0..plan.growth.map_or(NODES, |growth| growth.nodes))
            .map(|_| Node::draw(&mut random, &plan))
            .collect();
        let mut clients: Vec<Client> =
            (0..CLIENTS).map(|index| Client::new(index, random.number())).collect();
        if plan.topics_pass || grows {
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
            history: History::default(),
            agreement: Agreement::default(),
            asks_from: u64::MAX,
            healed_from: Value(0),
            takes: BTreeSet::new(),
            effects: Effects::new(),
            acknowledged: Progress::default(),
            copied: Progress::default(),
            has_lost: false,
            older: None,
            recovery: recovery::Recovery::default(),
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
        self.begin();
        while self.phase != Phase::Done {
            self.go_on()?;
        }
        Ok(())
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
            self.after(2 * SECOND, SimEvent::Wish { client });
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

    /// Lets the next thing happen.
    fn go_on(&mut self) -> Step {
        let Some((at, happening)) = self.queue.pop() else {
            return Err(stuck("nothing happens any more".to_owned()));
        };
        self.now = self.now.max(at);
        self.happen(happening)?;
        if let Some(finding) = self.history.findings().first() {
            return Err(Violation { invariant: "history", what: finding.to_string() });
        }
        if self.queue.pushed() > EVENTS_MAX {
            return Err(stuck("it never comes to rest".to_owned()));
        }
        Ok(())
    }

    /// Lets something happen in a while; what happens at the same time does so in random order.
    fn after(&mut self, delay: u64, happening: SimEvent) {
        let tie = self.random.number();
        self.queue.push(self.now + delay, tie, happening);
    }

    fn note(&mut self, what: &'static str, numbers: [u64; 3]) {
        self.trace.note(self.now, what, numbers);
    }

    /// Takes note of something that does not happen all the time, and counts it.
    fn tell(&mut self, what: &'static str, numbers: [u64; 3]) {
        self.trace.note(self.now, what, numbers);
        self.story.note(self.now, what, numbers);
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
            SimEvent::Wish { client } => return self.wish(client),
            SimEvent::Fault => self.fault(),
            SimEvent::Aimed { fault, node } => self.hit(fault, node),
            SimEvent::Birth { node } => self.birth(node),
            SimEvent::Apply { node } => self.request_to_join(node),
            SimEvent::Change => self.change(),
            SimEvent::Transact(happening) => return self.transact(happening),
            SimEvent::Probe(happening) => return self.handle_probe(happening),
            SimEvent::PutBack => self.put_back_if_noticed(),
            SimEvent::Scene { number } => self.play(number),
            SimEvent::Recover { scene } => return self.wait_for_recovery(scene),
            SimEvent::Outage => return self.follow_outage(),
            SimEvent::Replacement => return self.follow_replacement(),
            SimEvent::Heal => self.heal(),
            SimEvent::Look => return self.look(),
        }
        Ok(())
    }

    fn is_active(&self) -> bool {
        self.phase == Phase::Active
    }

    /// Whether all is well again; then somebody reads all there is, and it is judged.
    fn look(&mut self) -> Step {
        self.clear_away();
        let (until, left) = match self.phase {
            Phase::Healing { until } => (until, self.what_is_left()),
            Phase::Reading { until } => (until, self.what_is_unread()),
            Phase::Active | Phase::Done => return Ok(()),
        };
        let left = left.or_else(|| self.what_transactions_lack());
        self.acknowledged.note(self.now, self.history.acknowledged());
        self.copied.note(self.now, judge::records_copied(&self.nodes));
        match left {
            Some(left) if self.is_stuck(until) => {
                return Err(stuck(format!("60 s after the last fault, and nothing gets on: {left}")));
            }
            Some(_) => self.after(100 * MILLISECOND, SimEvent::Look),
            None if matches!(self.phase, Phase::Healing { .. }) => {
                judge::compare(&self.nodes)?;
                self.compare_transactions()?;
                self.tell("all is equal", [0; 3]);
                self.phase = Phase::Reading { until: self.now + HEALED_WITHIN };
                self.after(0, SimEvent::Look);
            }
            None if self.is_following() => {
                self.phase = Phase::Reading { until: self.now + HEALED_WITHIN };
                self.read_all();
                self.after(10 * MILLISECOND, SimEvent::Look);
            }
            None => {
                self.judge_history();
                self.judge_transactions()?;
                self.phase = Phase::Done;
            }
        }
        Ok(())
    }

    /// Whether all should be well by now, and nothing gets on.
    fn is_stuck(&self, until: u64) -> bool {
        let acknowledging_until = self.acknowledged.since + ACKNOWLEDGED_WITHIN;
        let copying_until = self.copied.since + COPIED_WITHIN;
        self.now > until.max(acknowledging_until).max(copying_until)
    }

    fn what_is_left(&self) -> Option<String> {
        if let Some(node) = self.nodes.iter().position(|node| node.is_down() && !node.is_given_up) {
            return Some(format!("node {} is down", node + 1));
        }
        if let Some(client) = self.clients.iter().position(|client| !client.is_drained()) {
            let differs = self.what_is_under_way().or_else(|| self.difference()).unwrap_or_default();
            return Some(format!("client {client} has records without an outcome; {differs}"));
        }
        if let Some(partition) = (0..self.plan.partitions).find(|partition| !self.takes.contains(partition)) {
            return Some(format!("partition {partition} takes no records; {:?}", self.what_is_under_way()));
        }
        self.what_topics_lack().or_else(|| self.what_is_under_way()).or_else(|| self.difference())
    }

    fn difference(&self) -> Option<String> {
        // What has rotted on a node that runs is filled again. Where copies move, it is seen apart that each is there.
        let running = self.nodes.iter().filter(|node| !node.is_given_up).count();
        judge::difference(&self.nodes, if self.plan.growth.is_some() { 1 } else { running })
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
