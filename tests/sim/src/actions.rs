//! Generates the clients' actions from a dedicated random stream, and runs the final client that reads everything.

use core::time::Duration;
use std::collections::BTreeSet;
use std::sync::Arc;

use ringmain_client::core::{Acks, ProduceRecord, ProducerConfig, Request};
use ringmain_wire::batch::Codec;
use ringmain_wire::ids::{Offset, PartitionId, PartitionIndex, TimestampMs};
use ringmain_wire::native::messages::{
    AddPartitionsRequest, ConfigEntry, CreateTopicRequest, DeleteTopicRequest, TIMESTAMP_END, TIMESTAMP_START,
};

use super::MICROSECOND;
use super::checker::Intent;
use super::client::{PendingRequest, READER, Reading, SimClient, SimProducer};
use super::queue::SimEvent;
use super::records::{VALUE_BYTES_MAX, key_of, shared_key_of};
use super::world::{Phase, Step, World};

/// Topic names. There are few, so that topics get recreated.
const TOPICS: &[&str] = &["a", "b", "c", "d", "e"];
/// The topic whose records are timestamped by the broker.
pub(super) const TIMED_TOPIC: &str = "c";
/// The topic whose records are acknowledged once written, without a sync.
pub(super) const RELAXED_TOPIC: &str = "d";
/// A power loss must remove fewer than this many records from a partition of the relaxed topic.
pub(super) const RELAXED_RECORDS: i64 = 20;
/// The compacted topic.
pub(super) const COMPACTED_TOPIC: &str = "e";
/// Maximum number of partitions of a topic.
const PARTITIONS_MAX: u32 = 4;
/// Maximum number of producers of one client.
const PRODUCERS_MAX: usize = 3;

/// Returns the settings for a topic name. They never vary, so the name alone determines them.
fn configs_of(name: &str) -> Vec<ConfigEntry> {
    let config = |key: &str, value: &str| ConfigEntry { key: key.to_owned(), value: value.to_owned() };
    match name {
        TIMED_TOPIC => vec![config("message.timestamp.type", "LogAppendTime")],
        RELAXED_TOPIC => {
            vec![config("flush.messages", &RELAXED_RECORDS.to_string()), config("flush.ms", "20")]
        }
        COMPACTED_TOPIC => vec![
            config("cleanup.policy", "compact"),
            config("min.cleanable.dirty.ratio", "0"),
            config("segment.ms", "10"),
        ],
        _ => Vec::new(),
    }
}

// Client actions.
impl World {
    /// Has a client start a new action.
    pub(super) fn start_action(&mut self, index: usize) -> Step {
        if self.phase != Phase::Active {
            return Ok(());
        }
        match self.random.workload.below(100) {
            0..=59 => self.produce(index),
            60..=74 => self.consume(index),
            75..=84 => self.create_topic(index),
            85..=87 => self.add_partitions(index),
            88..=90 if self.plan.deletions => self.delete_topic(index),
            91..=94 => self.list_offset(index),
            95..=96 => self.close_producer(index),
            97..=98 if self.plan.slow_clients => self.stall_client(index),
            _ => {}
        }
        self.wake_client(index, MICROSECOND);
        let gap = self.random.workload.between(self.plan.action_gap / 4, self.plan.action_gap * 7 / 4);
        self.after(gap, SimEvent::Action { client: index });
        Ok(())
    }

    fn produce(&mut self, index: usize) {
        let now = Duration::from_nanos(self.now);
        let name = *self.random.workload.pick(TOPICS);
        let producer = self.any_producer(index);
        let records = self.random.workload.between(1, 6);
        let large = self.random.workload.chance(60);
        let position = self.random.workload.number();
        let client = &mut self.clients[index];
        let Ok(Some(topic)) = client.core.topic(name) else { return };
        let SimProducer { key, number, idempotent } = client.producers[producer];
        let index_in_topic = PartitionIndex((position % u64::from(topic.partitions())) as u32);
        let partition = PartitionId::new(topic.id, index_in_topic);
        let timestamp = self.wall();
        if name == COMPACTED_TOPIC {
            self.checker.note_compacted(topic.id);
        }
        for _ in 0..records {
            let value_bytes = if large {
                self.random.workload.between(1, VALUE_BYTES_MAX as u64)
            } else {
                self.random.workload.between(1, 600)
            } as usize;
            let tag = self.checker.next_tag();
            let (key_sent, value) = if name == COMPACTED_TOPIC {
                shared_key_of(tag, self.checker.values().of(tag, value_bytes))
            } else {
                (key_of(tag).to_vec(), self.checker.values().of(tag, value_bytes).to_vec())
            };
            let record = ProduceRecord {
                partition: Some(index_in_topic),
                timestamp: Some(timestamp),
                key: Some(&key_sent),
                value: Some(&value),
                headers: &[],
            };
            if self.clients[index].core.append(now, key, name, &record, tag).is_err() {
                return;
            }
            self.checker.handle_sent(Intent { partition, producer: number, idempotent, value_bytes });
        }
    }

    /// Returns one of the client's producers, or creates a new one.
    fn any_producer(&mut self, index: usize) -> usize {
        let count = self.clients[index].producers.len();
        if count > 0 && (count == PRODUCERS_MAX || self.random.workload.chance(950)) {
            return self.random.workload.below(count as u64) as usize;
        }
        let acks = *self.random.workload.pick(&[Acks::All, Acks::All, Acks::All, Acks::Leader, Acks::None]);
        let idempotent = acks != Acks::None && self.random.workload.chance(800);
        let codecs = [Codec::None, Codec::None, Codec::None, Codec::Lz4, Codec::Zstd];
        let config = ProducerConfig {
            acks,
            codec: *self.random.workload.pick(&codecs),
            linger: Duration::from_micros(self.random.workload.below(3) * 500),
            batch_bytes: *self.random.workload.pick(&[500, 4_000, 16_000]),
            idempotent,
            buffer_bytes_max: 512 << 10,
            ..ProducerConfig::default()
        };
        let client = &mut self.clients[index];
        let key = client.core.open_producer(config);
        client.producers_made += 1;
        let number = client.producers_made << 8 | index as u64;
        client.producers.push(SimProducer { key, number, idempotent });
        count
    }

    fn close_producer(&mut self, index: usize) {
        let client = &mut self.clients[index];
        if client.producers.len() == PRODUCERS_MAX {
            let producer = client.producers.remove(0);
            client.core.close_producer(producer.key);
        }
    }

    fn consume(&mut self, index: usize) {
        let name = *self.random.workload.pick(TOPICS);
        let position = self.random.workload.number();
        let Ok(Some(topic)) = self.clients[index].core.topic(name) else { return };
        let partition = PartitionIndex((position % u64::from(topic.partitions())) as u32);
        let end =
            self.node.partition(PartitionId::new(topic.id, partition)).map_or(0, |found| found.end().get());
        let offset = Offset(self.random.workload.below(end as u64 + 2) as i64);
        self.read_from(index, name, partition, offset);
    }

    pub(super) fn read_from(&mut self, index: usize, name: &str, partition: PartitionIndex, offset: Offset) {
        let since = self.now;
        let client = &mut self.clients[index];
        let Ok(Some(topic)) = client.core.topic(name) else { return };
        if client.core.assign(client.consumer, &topic, partition, offset).is_ok() {
            let reading = Reading { partition: PartitionId::new(topic.id, partition), next: offset, since };
            client.reading.insert((Arc::clone(&topic.name), partition), reading);
        }
    }

    fn create_topic(&mut self, index: usize) {
        let name = (*self.random.workload.pick(TOPICS)).to_owned();
        let partitions = self.random.workload.between(1, 3) as u32;
        let request = CreateTopicRequest {
            name: name.clone(),
            partitions,
            replication_factor: 1,
            configs: configs_of(&name),
            ..Default::default()
        };
        self.send_request(index, Request::CreateTopic(request), PendingRequest::Create(name));
    }

    fn add_partitions(&mut self, index: usize) {
        let name = (*self.random.workload.pick(TOPICS)).to_owned();
        let partitions = self.random.workload.between(2, u64::from(PARTITIONS_MAX)) as u32;
        let request = AddPartitionsRequest { name, partitions };
        self.send_request(index, Request::AddPartitions(request), PendingRequest::AddPartitions);
    }

    fn delete_topic(&mut self, index: usize) {
        let name = (*self.random.workload.pick(TOPICS)).to_owned();
        self.checker.handle_deletion_requested(&name);
        self.send_request(
            index,
            Request::DeleteTopic(DeleteTopicRequest { name: name.clone() }),
            PendingRequest::Delete(name),
        );
    }

    fn list_offset(&mut self, index: usize) {
        let topic = (*self.random.workload.pick(TOPICS)).to_owned();
        let partition = PartitionIndex(self.random.workload.below(u64::from(PARTITIONS_MAX)) as u32);
        let sometime = TimestampMs(self.wall().get() - self.random.workload.below(300) as i64);
        let timestamp = *self.random.workload.pick(&[TIMESTAMP_START, TIMESTAMP_END, sometime]);
        self.send_request(
            index,
            Request::ListOffsets { topic, partition, timestamp },
            PendingRequest::Offset,
        );
    }

    fn send_request(&mut self, index: usize, request: Request, pending: PendingRequest) {
        let client = &mut self.clients[index];
        let id = client.core.ask(Duration::from_nanos(self.now), request, Duration::from_secs(20));
        client.pending_requests.insert(id, pending);
    }
}

// The final phase.
impl World {
    /// Reads every partition from its log start.
    pub(super) fn read_everything(&mut self, index: usize) {
        for &name in TOPICS {
            let client = &mut self.clients[index];
            let Ok(Some(topic)) = client.core.topic(name) else { continue };
            for partition in (0..topic.partitions()).map(PartitionIndex) {
                let client = &mut self.clients[index];
                let is_requested = client
                    .pending_requests
                    .values()
                    .any(|pending| matches!(pending, PendingRequest::Begin(requested, of) if (*requested, *of) == (name, partition)));
                let is_read = client
                    .reading
                    .get(&(Arc::clone(&topic.name), partition))
                    .is_some_and(|reading| reading.partition.topic == topic.id);
                if !is_requested && !is_read {
                    let request = Request::ListOffsets {
                        topic: name.to_owned(),
                        partition,
                        timestamp: TIMESTAMP_START,
                    };
                    self.send_request(index, request, PendingRequest::Begin(name, partition));
                }
            }
        }
    }

    /// Returns whether every produced record has an outcome and the final reader, which starts when the others are done, has read every
    /// partition to its end.
    pub(super) fn clients_are_done(&mut self) -> bool {
        let drained = self.clients.iter().all(SimClient::is_drained);
        if self.clients.len() == READER {
            if drained && self.clients.iter().all(SimClient::has_response) {
                let seed = self.random.workload.number();
                self.clients.push(SimClient::new(READER, seed));
            }
            return false;
        }
        self.wake_client(READER, MICROSECOND);
        drained && self.node.is_serving() && self.unread().is_empty()
    }

    /// Describes what keeps a run from becoming quiescent.
    pub(super) fn describe_remaining_work(&self) -> String {
        let undrained: Vec<usize> =
            (0..self.clients.len()).filter(|&index| !self.clients[index].is_drained()).collect();
        format!(
            "60 s after the last fault: serving {}, clients with records that have no outcome {undrained:?}, partitions \
             not read to their end {:?}",
            self.node.is_serving(),
            self.unread()
        )
    }

    fn unread(&self) -> BTreeSet<String> {
        let Some(SimClient { reading, core, consumer, .. }) = self.clients.get(READER) else {
            return BTreeSet::new();
        };
        // The last batches of a compacted topic may no longer contain any records.
        let has_passed =
            |id, end| core.position(*consumer, id).is_some_and(|position| position.offset >= end);
        let is_read = |id: PartitionId, end: Offset| {
            has_passed(id, end)
                || reading.values().any(|reading| reading.partition == id && reading.next >= end)
        };
        let partitions = self.node.shards().iter().flat_map(|shard| shard.host.store().partitions());
        partitions
            .filter(|partition| partition.id() != PartitionId::METADATA && !partition.is_damaged())
            .filter(|partition| !is_read(partition.id(), partition.high_watermark()))
            .map(|partition| {
                let (id, start, end) = (partition.id(), partition.log_start(), partition.high_watermark());
                let next =
                    reading.values().find(|reading| reading.partition == id).map(|reading| reading.next);
                format!("{id} from {start} to {end}: read to {next:?}")
            })
            .collect()
    }
}
