//! Tests transactions in a cluster under faults. Producers write records to several partitions of a dedicated topic together with group
//! offsets, and readers query any node for committed data.
//!
//! A run checks that:
//!
//! - Responses, markers and offsets agree on each transaction's outcome, and a committed transaction has all its records exactly once.
//! - A transaction commits only if its producer requested that before being fenced.
//! - An operator's abort ends only the transaction that the operator looked up.
//! - Every fetch returns exactly the committed records in its offset range.
//! - The last stable offset of a running replica never decreases, and never passes a record whose marker is uncommitted.
//! - A group's stable offsets are never older than an acknowledged commit, and only fenced producers get fatal errors.
//! - After the faults end, every producer commits again, no transaction stays open, and all replicas list the same aborted transactions.
//!
//! Reading order: this file (how a run begins and ends), `producers`, `readers`, `operator`, `calls` (how a request reaches a node,
//! possibly late or twice), `native` and `kafka` (its encoding). `ledger` tracks each transaction's outcome and checks all observations
//! against it. `replica_states` reports the partitions' commits to the ledger and checks their last stable offsets.

mod calls;
pub(super) mod kafka;
mod ledger;
pub(super) mod native;
mod operator;
mod producers;
mod readers;
mod replica_states;

use ringmain_coordinators::groups::OFFSETS_TOPIC;
use ringmain_coordinators::transactions::TRANSACTIONS_TOPIC;
use ringmain_metadata::catalog::Topic;
use ringmain_metadata::controller::Command;
use ringmain_node::host::mail::Mail;
use ringmain_wire::ids::{PartitionId, PartitionIndex, TopicId};

use calls::{Call, Caller, Calls, Dialect, Holder, Operation};
use ledger::Ledger;
use producers::Producer;
use readers::Readers;
use replica_states::ReplicaStates;

pub(super) use calls::{KAFKA_PORT, is_call};

use super::node::SHARD_PORT;
use super::plan::Plan;
use super::{SimEvent, Step, World};
use crate::checker::Violation;
use crate::random::Random;
use crate::{MILLISECOND, SECOND};

/// The topic that transactions write to, and that the workers of a queue read.
pub(super) const TOPIC: &str = "payments";
/// The situations that runs must cover.
pub(super) const WANTED: [&str; 13] = [
    "operator aborts",
    "operator's abort confirmed",
    "late abort refused",
    "transaction committed",
    "transaction aborted",
    "transaction left open",
    "transaction committed without its producer's knowledge",
    "producer replaced",
    "zombie fenced",
    "request sent again late",
    "committed records read",
    "aborted records passed over",
    "stable offsets read",
];

/// The parameters of one run's transactions.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Habits {
    partitions: u32,
    /// Number of partitions of each internal topic.
    internal_partitions: u32,
    /// Initial number of producers.
    producers: usize,
    /// The longest pause of a producer.
    pause_max: u64,
    /// Requests per thousand of which a duplicate arrives late.
    echoes: u64,
    /// Whether all producers use Kafka's older protocol and let any request arrive late. That breaks atomicity whatever the broker does.
    is_careless: bool,
}

/// A scheduled event of the transactional workload.
#[derive(Clone, Copy, Debug)]
pub(super) enum Happening {
    /// Checks whether the topics exist.
    Prepare,
    /// A request is sent.
    Leave { call: u64 },
    /// A request gets its response or times out.
    Return { call: u64 },
}

/// The transactional state of one run.
#[derive(Debug, Default)]
pub(super) struct Transactions {
    habits: Habits,
    /// Set once all topics exist.
    topic: Option<TopicId>,
    calls: Calls,
    producers: Vec<Producer>,
    /// Transactional ids are numbered from 1 to this value.
    ids: usize,
    readers: Readers,
    ledger: Ledger,
    replica_states: ReplicaStates,
}

impl Plan {
    /// Enables transactions for this run, with little other activity.
    pub(super) fn enable_transactional_workload(&mut self, random: &mut Random, is_careless: bool) {
        self.transactions = Some(Habits {
            partitions: random.between(2, 3) as u32,
            internal_partitions: random.between(1, 2) as u32,
            producers: random.between(2, 3) as usize,
            pause_max: *random.pick(&[20 * MILLISECOND, 80 * MILLISECOND, 250 * MILLISECOND]),
            echoes: *random.pick(&[0, 50, 300]),
            is_careless,
        });
        self.reduce_main_workload();
    }

    /// Leaves most of the run to another workload, and provides the second shard that `lessen_partitions` needs.
    pub(super) fn reduce_main_workload(&mut self) {
        (self.partitions, self.action_gap_max, self.has_transient_topics) = (1, 400 * MILLISECOND, false);
        self.shards[0] = self.shards[0].max(2);
    }
}

fn id_name(id: usize) -> String {
    format!("copier-{id}")
}

/// Returns the group whose offsets the holders of a transactional id commit.
fn group_name(id: usize) -> String {
    format!("group-{id}")
}

fn broken(what: String) -> Violation {
    Violation { invariant: "transactions", what }
}

impl World {
    pub(super) fn begin_transactions(&mut self) {
        if let Some(habits) = self.plan.transactions {
            self.transactions.habits = habits;
            self.after(2 * SECOND, SimEvent::Transact(Happening::Prepare));
        }
    }

    pub(super) fn transact(&mut self, happening: Happening) -> Step {
        match happening {
            Happening::Prepare => self.prepare_transactions(),
            Happening::Leave { call } => self.let_leave(call),
            Happening::Return { call } => return self.let_return(call),
        }
        Ok(())
    }

    /// Requests the missing topics. Once all exist, starts the producers and readers.
    fn prepare_transactions(&mut self) {
        let needs = [
            (TOPIC, Operation::CreateTopic(self.retention_configs())),
            (TRANSACTIONS_TOPIC, Operation::Init { id: 0, timeout_ms: 1_000, held: None }),
            (OFFSETS_TOPIC, Operation::Offsets { by: Holder::default(), transaction: 0 }),
        ];
        let missing: Vec<Operation> = needs
            .into_iter()
            .filter(|(name, _)| self.topic_named(name).is_none())
            .map(|(_, request)| request)
            .collect();
        if let Some(id) = self.topic_named(TOPIC).map(|topic| topic.id).filter(|_| missing.is_empty()) {
            self.transactions.topic = Some(id);
            self.agreement.set_apart(id);
            (0..self.transactions.habits.producers).for_each(|_| self.add_producer(None));
            return self.begin_reading();
        }
        // Use a second shard, which forwards the request to the first by cross-shard message. See `lessen_partitions`.
        let second =
            self.nodes.iter().position(|node| node.shards.len() > 1).map(|node| (node, SHARD_PORT + 1));
        for request in missing {
            self.call(0, Call { at: second, ..Call::new(Caller::Nobody, Dialect::Native, request) });
        }
        self.after(100 * MILLISECOND, SimEvent::Transact(Happening::Prepare));
    }

    /// Reduces the partition count of internal topics. Their 50 partitions each would take most of a run's time, and no client can create
    /// them, so the count is changed in the cross-shard request. It stays at 50 in the few runs that start with one shard on every node.
    pub(super) fn lessen_partitions(&self, mail: &mut Mail) {
        let partitions = self.plan.transactions.map(|habits| habits.internal_partitions);
        if let (Some(partitions), Mail::Command { command, .. }) =
            (partitions.or(self.queues.is_enabled().then_some(1)), mail)
            && let Command::Create(topic) = &mut **command
            && [TRANSACTIONS_TOPIC, OFFSETS_TOPIC].contains(&topic.name.as_str())
        {
            topic.partitions = partitions;
        }
    }

    /// Returns the topic called `name`, as known to any node.
    fn topic_named(&self, name: &str) -> Option<&Topic> {
        let mut first_shards = self.nodes.iter().filter_map(|node| node.shards.first());
        first_shards.find_map(|shard| shard.host.inner().catalog().by_name(name))
    }

    /// Describes the work that is still outstanding after the faults have ended.
    pub(super) fn describe_pending_transactions(&self) -> Option<String> {
        self.plan.transactions?;
        if self.transactions.topic.is_none() {
            return Some("there are no topics for transactions".to_owned());
        }
        self.describe_unfinished_producer()
            .or_else(|| self.describe_unstable_replica())
            .or_else(|| self.what_readers_lack())
    }

    /// Runs the final checks, once the cluster is quiescent and everything has been read.
    pub(super) fn check_transaction_outcomes(&mut self) -> Step {
        if self.plan.transactions.is_none() {
            return Ok(());
        }
        let unknown = self.transactions.ledger.check_whole_partition()?;
        (0..unknown).for_each(|_| self.count("transaction committed without its producer's knowledge"));
        Ok(())
    }
}

impl Transactions {
    fn partition(&self, index: u32) -> PartitionId {
        PartitionId::new(
            self.topic.expect("nobody writes or reads before it is there"),
            PartitionIndex(index),
        )
    }
}
