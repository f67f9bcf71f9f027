//! What happens only in runs with a tier: a compacted topic is written, records are deleted, the bucket has outages, and a copy of the
//! cluster claims the prefix.

use bytes::Bytes;
use ringmain_wire::batch::{BatchBuilder, Codec};
use ringmain_wire::ids::{Offset, PartitionId, PartitionIndex, TimestampMs, TopicId};
use ringmain_wire::kafka::Request;
use ringmain_wire::kafka::delete_records::{
    DeleteRecordsPartition, DeleteRecordsRequest, DeleteRecordsTopic,
};
use ringmain_wire::native::frame::{self, Api};
use ringmain_wire::native::messages::{ConfigEntry, CreateTopicRequest, ProducePart, ProduceRequest};

use super::super::node::{CLIENT_PORT, WALL_BEGINS};
use super::super::transactions::KAFKA_PORT;
use super::super::{QUIET, SimEvent, World, evaluation};
use crate::random::Random;
use crate::{MILLISECOND, SECOND};

/// The compacted topic. It has one partition.
pub(super) const COMPACTED: &str = "balances";
pub(super) const OUTAGE: &str = "bucket has an outage";
pub(super) const DISPUTED: &str = "copy of the cluster claims the prefix";
/// The number of keys in use at a time. Two are replaced every second, so that no later write hides a lost tombstone.
const KEYS: u64 = 6;

/// The parameters of one run. The rates are per thousand actions.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Workload {
    /// `retention.bytes` of the tiered topics.
    retention_bytes: Option<u64>,
    /// No fault is injected before this time. Most runs let the cluster claim the prefix and make a backup first.
    pub(super) faults_from: u64,
    deletions: u64,
    outages: u64,
    disputes: u64,
}

impl Workload {
    pub(super) fn draw(random: &mut Random) -> Self {
        Self {
            retention_bytes: *random.pick(&[None, None, Some(4 << 10), Some(16 << 10)]),
            faults_from: *random.pick(&[QUIET, 2 * QUIET, 2 * QUIET]),
            deletions: *random.pick(&[0, 30, 100]),
            outages: *random.pick(&[0, 0, 15]),
            disputes: *random.pick(&[0, 0, 30]),
        }
    }
}

pub(in super::super) fn entry(key: &str, value: impl ToString) -> ConfigEntry {
    ConfigEntry { key: key.to_owned(), value: value.to_string() }
}

impl World {
    /// Returns the settings of the main topic and of that for transactions that limit their size.
    pub(in super::super) fn retention_configs(&self) -> Vec<ConfigEntry> {
        let limit = |key, bytes: Option<u64>| bytes.map(|bytes| entry(key, bytes));
        let Some(tier) = self.tier.as_ref().filter(|tier| tier.mirror.is_none()) else {
            return limit("retention.bytes", self.plan.retention_bytes).into_iter().collect();
        };
        let local = limit("local.retention.bytes", self.plan.retention_bytes);
        let total = limit("retention.bytes", tier.workload.retention_bytes);
        local.into_iter().chain(total).chain([entry("remote.storage.enable", true)]).collect()
    }

    /// Returns whether the run has a tier, and its faults have not begun.
    pub(in super::super) fn spares_tier(&self) -> bool {
        self.tier.as_ref().is_some_and(|tier| self.now < tier.workload.faults_from)
    }

    /// Performs an action and schedules the next one.
    pub(in super::super) fn act_on_tier(&mut self) {
        if self.tier.as_ref().is_some_and(|tier| tier.mirror.is_some()) {
            return self.act_on_mirror();
        }
        let Some(tier) = self.tier.as_ref().filter(|_| self.is_active()) else { return };
        let (workload, bucket) = (tier.workload, tier.bucket.clone());
        let request = match tier.checks.logs.catalog.by_name(COMPACTED).map(|topic| topic.id) {
            Some(topic) => self.write_compacted(topic),
            None => vec![create_compacted()],
        };
        let node = self.random.below(self.nodes.len() as u64) as usize;
        self.send_and_forget((node, CLIENT_PORT), request);
        if !self.spares_tier() {
            if self.random.chance(workload.deletions) {
                self.delete_records();
            }
            if self.random.chance(workload.outages) {
                let time = self.random.between(200, 3_000);
                bucket.state().away_until = self.now + time * MILLISECOND;
                self.report(OUTAGE, [time, 0, 0]);
            }
            if self.random.chance(workload.disputes) && bucket.state().dispute() {
                self.report(DISPUTED, [0; 3]);
            }
        }
        let gap = self.random.between(10, 150) * MILLISECOND;
        self.after(gap, SimEvent::TierAction);
    }

    fn write_compacted(&mut self, topic: TopicId) -> Vec<Bytes> {
        let mut builder = BatchBuilder::new(Codec::None);
        let time = TimestampMs(WALL_BEGINS + (self.now / MILLISECOND) as i64);
        for _ in 0..self.random.between(1, 3) {
            let key = [(self.now / SECOND * 2 + self.random.below(KEYS)) as u8];
            let value = self.random.chance(600).then(|| self.random.number().to_be_bytes());
            builder.append(time, Some(&key), value.as_ref().map(|value| &value[..]), &[]);
        }
        let batch = builder.finish().expect("it is small");
        let length = batch.len() as u32;
        let parts = vec![ProducePart { topic, partition: PartitionIndex(0), length }];
        let request = ProduceRequest { acks: -1, timeout_ms: 1_000, parts };
        vec![frame::encode(Api::Produce.number(), false, 0, 0, &request, length), batch]
    }

    /// Asks a leader of a tiered partition to delete records.
    fn delete_records(&mut self) {
        let Some(checks) = self.tier.as_mut().map(|tier| &mut tier.checks) else { return };
        let tiered: Vec<PartitionId> = checks.starts.keys().copied().collect();
        if tiered.is_empty() {
            return;
        }
        let id = *self.random.pick(&tiered);
        let leader = evaluation::replica_statuses(&self.nodes, id).find(|(_, replica)| replica.is_led_here());
        let Some(((node, replica), topic)) = leader.zip(checks.logs.catalog.topic_of(id)) else { return };
        let offset = self.random.between(0, replica.high_watermark().get() as u64) as i64;
        let deletable = checks.deletable.entry(id).or_default();
        *deletable = Offset(offset).max(*deletable);
        let partitions =
            vec![DeleteRecordsPartition { partition_index: id.index.get().cast_signed(), offset }];
        let topics = vec![DeleteRecordsTopic { name: &topic.name, partitions }];
        let request =
            DeleteRecordsRequest { topics, timeout_ms: 1_000 }.encode(0, "simulated", 2).into_bytes();
        self.report("deletion of records asked for", [node as u64 + 1, id.index.get().into(), offset as u64]);
        self.send_and_forget((node, KAFKA_PORT), vec![request]);
    }
}

/// Returns the settings of a topic that is compacted as early as possible.
pub(in super::super) fn compaction_configs() -> Vec<ConfigEntry> {
    vec![
        entry("cleanup.policy", "compact"),
        entry("segment.ms", 100),
        entry("delete.retention.ms", 0),
        entry("min.cleanable.dirty.ratio", 0),
    ]
}

fn create_compacted() -> Bytes {
    let request =
        CreateTopicRequest { configs: compaction_configs(), ..CreateTopicRequest::new(COMPACTED, 1) };
    frame::encode(Api::CreateTopic.number(), false, 0, 0, &request, 0)
}
