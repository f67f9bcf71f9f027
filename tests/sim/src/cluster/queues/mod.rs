//! Tests a queue in a cluster under faults. `workers` take jobs over both protocols, which `protocol` encodes, and `ledger` compares what
//! they observe with what the cluster has committed. A quarter of the runs add `keys`.
//!
//! A run fails with one of these names if what follows it does not hold:
//!
//! - `queue-holders`: No job has two live locks, unless a leader has loaded the state in between. A lock with an acknowledgement in flight
//!   is not live.
//! - `queue-redelivery`: An Accept or Reject is committed before it is confirmed, and no request that is sent afterwards returns that job.
//! - `queue-ranges`: Acquired ranges ascend and keep a strict record limit, and the batches have their committed records. No batch is
//!   empty.
//! - `queue-count`: Delivery counts never exceed the limit. They rise between two loads, and after every confirmed Release.
//! - `queue-letter`: A dead letter is that of a rejected or exhausted job, and has its key and value unless the record was removed.
//! - `queue-skipped`: Every job below the start offset was accepted, has a dead letter, or may have been removed by retention or
//!   compaction. An Accept with an unknown result counts.
//! - `queue-stall`: Once the faults have ended, no fetch waits for seconds while a job is available.
//! - `queue-protocol`: A session lasts as long as its connection, and every acknowledgement has a result.
//! - `liveness`: In the end, the start offset of each partition is its end.

mod keys;
mod ledger;
mod protocol;
mod states;
mod workers;

use bytes::Bytes;
use ringmain_coordinators::groups::OFFSETS_TOPIC;
use ringmain_metadata::group_settings::stored_key;
use ringmain_wire::batch::{BatchBuilder, Codec};
use ringmain_wire::ids::{Offset, PartitionId, TimestampMs};
use ringmain_wire::native::frame::{self, Api};
use ringmain_wire::native::messages::{
    AlterTopicRequest, ConfigEntry, CreateTopicRequest, ProducePart, ProduceRequest,
};
use ringmain_wire::native::queues::{QueueAction, QueueGroupRequest, QueueGroupResponse};

use self::ledger::Ledger;
use self::workers::Worker;
pub(super) use self::workers::is_worker;
use super::node::{CLIENT_PORT, SHARD_PORT, WALL_BEGINS};
use super::probes::Purpose;
use super::tier::workload::{compaction_configs, entry};
use super::transactions::TOPIC;
use super::transactions::native::framed;
use super::{ClusterOutcome, SimEvent, Step, World, finish};
use crate::random::Random;
use crate::{MILLISECOND, SECOND};

const GROUP: &str = "workers";
const DEAD_LETTERS: &str = "failed";
const LOCK_DURATION: u64 = SECOND;

/// The situations that runs must cover, each with the number of seeds within which it must occur.
pub(super) const WANTED: [(&str, u64); 17] = [
    (keys::FOUND, 8),
    (keys::MATCHED, 8),
    (keys::DELIVERED, 8),
    (ledger::ACCEPTED, 8),
    (ledger::RELEASED, 8),
    (ledger::REJECTED, 8),
    (ledger::RENEWED, 8),
    (ledger::REFUSED, 8),
    (ledger::REDELIVERED, 8),
    (ledger::EXHAUSTED, 8),
    (ledger::RELOADED, 8),
    (workers::NATIVE, 8),
    (workers::KAFKA, 8),
    (workers::VANISHED, 8),
    (workers::CLOSED, 8),
    (workers::REPLACED, 8),
    (ledger::OMITTED, 300),
];

/// How the jobs are written.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Kind {
    #[default]
    Plain,
    Compacted,
    /// By the transactional workload. The group reads only committed records.
    Transactional,
}

/// A scheduled event of the queue workload.
#[derive(Clone, Copy, Debug)]
pub(super) enum Event {
    /// The queue is set up, written or described.
    Act,
    /// A worker continues or times out, unless it has set a newer timer.
    Work { index: usize, timer: u64 },
}

/// The queue of one run.
#[derive(Debug, Default)]
pub(super) struct Queues {
    /// The group's settings. Empty if the run has no queue.
    settings: Vec<ConfigEntry>,
    /// Empty until the topics and settings are committed.
    partitions: Vec<PartitionId>,
    workers: Vec<Worker>,
    ledger: Ledger,
    has_keys: bool,
    /// The conditions of the jobs below this offset have been checked.
    checked_end: Offset,
}

impl Queues {
    pub(super) const fn is_enabled(&self) -> bool {
        !self.settings.is_empty()
    }
}

/// Runs one seed on a cluster with a queue.
pub(super) fn run(seed: u64) -> ClusterOutcome {
    let mut random = Random::new(seed, 0x90e0_000e);
    let mut world = World::new(seed, None);
    let kind = [Kind::Plain, Kind::Compacted, Kind::Plain, Kind::Transactional][seed as usize % 4];
    let plan = &mut world.plan;
    plan.reduce_main_workload();
    plan.active += 2 * SECOND;
    plan.compacts = kind == Kind::Compacted;
    if kind == Kind::Transactional {
        plan.enable_transactional_workload(&mut random, false);
    }
    let limit: u16 = *random.pick(&[2, 3, 5]);
    let isolation = if kind == Kind::Transactional { "read_committed" } else { "read_uncommitted" };
    let settings = [
        entry("share.auto.offset.reset", "earliest"),
        entry("share.isolation.level", isolation),
        entry("share.record.lock.duration.ms", LOCK_DURATION / MILLISECOND),
        entry("share.delivery.count.limit", limit),
        entry("share.ordering", if limit.is_multiple_of(2) { "key" } else { "none" }),
        entry("share.partition.max.record.locks", 100),
        entry("share.release.backoff.mode", random.pick(&["off", "off", "fixed", "exponential"])),
        entry("share.release.backoff.ms", 100),
        entry("errors.deadletterqueue.topic.name", DEAD_LETTERS),
    ];
    world.queues.settings = settings.map(|it| entry(&stored_key(&it.key, GROUP), it.value)).into();
    world.queues.has_keys = [0, 1].contains(&(seed % 8));
    world.queues.ledger = Ledger::new(kind, limit, limit.is_multiple_of(2));
    world.after(2 * SECOND, SimEvent::Queue(Event::Act));
    finish(world)
}

fn produce_request(id: PartitionId, batch: BatchBuilder) -> Vec<Bytes> {
    let batch = batch.finish().expect("it is small");
    let length = batch.len() as u32;
    let parts = vec![ProducePart { topic: id.topic, partition: id.index, length }];
    let request = ProduceRequest { acks: -1, timeout_ms: 1_000, parts };
    vec![frame::encode(Api::Produce.number(), false, 0, 0, &request, length), batch]
}

impl World {
    pub(super) fn handle_queue_event(&mut self, event: Event) -> Step {
        if let Event::Work { index, timer } = event {
            return self.work(index, timer);
        }
        if self.queues.partitions.is_empty() {
            self.set_up_queue();
        } else {
            let node = self.random.below(self.nodes.len() as u64) as usize;
            if self.is_active() && self.queues.ledger.kind != Kind::Transactional {
                let request = self.produce_jobs();
                self.send_and_forget((node, CLIENT_PORT), request);
                self.use_keys(node);
                self.compact_jobs(node);
            }
            if self.random.chance(200) {
                let request = QueueGroupRequest { group: GROUP.to_owned(), action: QueueAction::Describe };
                self.probe(0, (node, None), (Api::QueueGroup, &request), Purpose::Queue);
            }
        }
        let gap = self.random.between(10, 150) * MILLISECOND;
        self.after(gap, SimEvent::Queue(Event::Act));
        Ok(())
    }

    /// Requests the missing topics and settings. Once all are committed, starts the workers.
    fn set_up_queue(&mut self) {
        let Queues { settings, has_keys, ledger: Ledger { logs, kind, .. }, .. } = &self.queues;
        let create = |name, partitions, configs| {
            framed(
                Api::CreateTopic,
                &CreateTopicRequest { configs, ..CreateTopicRequest::new(name, partitions) },
            )
        };
        let (jobs, mut requests) = (logs.catalog.by_name(TOPIC), Vec::new());
        if jobs.is_none() && *kind != Kind::Transactional {
            let mut configs =
                if *kind == Kind::Compacted { compaction_configs() } else { self.retention_configs() };
            // See `compact_jobs`.
            configs.retain(|it| *kind != Kind::Compacted || it.key != "cleanup.policy");
            configs.extend(
                has_keys
                    .then(|| [entry("key.index", true), entry("append.conditions", "optional")])
                    .into_iter()
                    .flatten(),
            );
            requests.push(create(
                TOPIC,
                if *has_keys { 1 } else { self.random.between(1, 3) as u32 },
                configs,
            ));
        }
        if *has_keys && logs.catalog.by_name(keys::SCHEDULES).is_none() {
            requests.push(create(keys::SCHEDULES, 1, vec![entry("schedule.target", TOPIC)]));
        }
        if logs.catalog.by_name(DEAD_LETTERS).is_none() {
            requests.push(create(DEAD_LETTERS, 1, vec![entry("errors.deadletterqueue.group.enable", true)]));
        }
        if logs.catalog.by_name(OFFSETS_TOPIC).is_none() {
            // Setting the group's settings would create it too, but out of reach of `lessen_partitions`.
            let action = QueueAction::AlterOffsets(Vec::new());
            requests.push(framed(Api::QueueGroup, &QueueGroupRequest { group: "first".to_owned(), action }));
        } else if !logs.catalog.groups_with_settings().contains(GROUP) {
            let request = AlterTopicRequest {
                name: OFFSETS_TOPIC.to_owned(),
                set: settings.clone(),
                unset: Vec::new(),
            };
            requests.push(framed(Api::AlterTopic, &request));
        }
        let mut catalogs =
            self.nodes.iter().flat_map(|node| &node.shards).map(|shard| shard.host.inner().catalog());
        let is_known = catalogs.all(|catalog| catalog.groups_with_settings().contains(GROUP));
        if let Some(jobs) = jobs.filter(|_| requests.is_empty() && is_known) {
            self.agreement.set_apart(jobs.id);
            let compacted = logs
                .catalog
                .topics()
                .filter(|it| self.plan.compacts && it.settings_in_force().is_compacted());
            self.agreement.compacted.extend(compacted.map(|topic| topic.id));
            self.agreement.compacted.extend(self.plan.compacts.then_some(jobs.id));
            self.queues.partitions = jobs.partition_ids().collect();
            return self.start_workers();
        }
        let second = self.nodes.iter().position(|node| node.shards.len() > 1);
        let any = self.random.below(self.nodes.len() as u64) as usize;
        for request in requests {
            self.send_and_forget(
                second.map_or((any, CLIENT_PORT), |node| (node, SHARD_PORT + 1)),
                vec![request],
            );
        }
    }

    /// Turns compaction on once the queue has begun, which it could not afterwards.
    fn compact_jobs(&mut self, node: usize) {
        let ledger = &self.queues.ledger;
        let is_compacted =
            ledger.logs.catalog.by_name(TOPIC).is_some_and(|it| it.settings_in_force().is_compacted());
        if ledger.kind == Kind::Compacted && ledger.has_begun() && !is_compacted {
            let request =
                AlterTopicRequest { name: TOPIC.to_owned(), set: compaction_configs(), unset: Vec::new() };
            self.send_and_forget((node, CLIENT_PORT), vec![framed(Api::AlterTopic, &request)]);
        }
    }

    fn produce_jobs(&mut self) -> Vec<Bytes> {
        let mut builder = BatchBuilder::new(Codec::None);
        let time = TimestampMs(WALL_BEGINS + (self.now / MILLISECOND) as i64);
        // A few batches exceed the limit on unfinished records.
        let records = if self.random.chance(15) { 120 } else { self.random.between(1, 6) };
        for _ in 0..records {
            let (key, value) = ([self.random.below(40) as u8], self.random.number().to_be_bytes());
            builder.append(time, Some(&key), Some(&value), &[]);
        }
        produce_request(*self.random.pick(&self.queues.partitions), builder)
    }

    /// Records what a shard has committed in its iteration.
    pub(super) fn watch_queue(&mut self, node: usize, shard_index: usize) -> Step {
        if !self.queues.is_enabled() {
            return Ok(());
        }
        let replicas = self.nodes[node].shards[shard_index].host.inner().store().partitions();
        for replica in replicas.filter(|replica| !replica.is_damaged()) {
            self.queues.ledger.watch(self.now, replica)?;
        }
        core::mem::take(&mut self.queues.ledger.met).into_iter().for_each(|what| self.count(what));
        self.check_conditions()
    }

    pub(super) fn check_queue_description(&mut self, response: Option<&[u8]>) -> Step {
        match response.map(|body| frame::decode(body).expect("nodes send valid responses")) {
            Some(QueueGroupResponse::Described(group)) => group.partitions.iter().try_for_each(|it| {
                self.queues.ledger.problems.insert(it.partition, it.problem.clone());
                self.queues.ledger.check_start(it.partition, it.start)
            }),
            _ => Ok(()),
        }
    }

    /// Describes the jobs that are still unfinished, if the run has a queue.
    pub(super) fn describe_unfinished_jobs(&self) -> Option<String> {
        let Queues { partitions, ledger, .. } = &self.queues;
        if self.queues.is_enabled() && partitions.is_empty() {
            return Some("the queue is not set up".to_owned());
        }
        partitions
            .iter()
            .find_map(|&id| ledger.describe_lag(id))
            .or_else(|| self.describe_undelivered_schedule())
    }
}
