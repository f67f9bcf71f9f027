//! Starts segment reads for fetches, and routes completed reads to the requests that wait for them.

use bytes::Bytes;
use ringmain_shard::effect::Effects;
use ringmain_shard::partition::with_records;
use ringmain_shard::store::{Found, Read, ReadCompletion, Store};
use ringmain_shard::time::Mono;
use ringmain_wire::collections::SortedMap;
use ringmain_wire::ids::Offset;

use super::FetchPart;
use crate::host::ShardHost;
use crate::host::components::ShardState;
use crate::host::mail::{Mail, RequestNumber};
use crate::host::requests::{FetchReading, LocalFetch, Waiting, split_ticket, ticket};

/// The minimum memory reserved for a read, which returns a whole batch however little is requested.
const READ_RESERVATION_BYTES_MIN: usize = 1024 * 1024;

/// A part of a fetch whose read found only batches without records.
struct Gap {
    number: RequestNumber,
    position: usize,
    /// The part, advanced past those batches.
    part: FetchPart,
    batches: Bytes,
    room: usize,
}

impl FetchReading {
    /// Returns the borrowable memory to reserve until the size of the result is known.
    fn reservation_bytes(&self) -> usize {
        self.here.bytes_max.max(READ_RESERVATION_BYTES_MIN)
    }
}

impl ShardHost {
    /// Reads the given parts of a sub-fetch from segments, dividing `room` bytes among them.
    pub(crate) fn read_segments(
        &mut self,
        here: LocalFetch,
        indexes: &[usize],
        room: usize,
        effects: &mut Effects<Mail>,
    ) {
        let room = room / indexes.len();
        let wanted: Vec<(usize, FetchPart)> =
            indexes.iter().map(|&index| (index, here.parts[index].1)).collect();
        let discarded_aborts =
            wanted.iter().map(|(index, part)| (*index, last_forgotten(&self.state.store, part))).collect();
        let reading = FetchReading { here, found: SortedMap::new(), discarded_aborts, missing: 0, room };
        self.data.lending.acquire(reading.reservation_bytes());
        let number = self.requests.insert(Waiting::FetchReading(Box::new(reading)));
        for (index, part) in wanted {
            self.read_segment_for(number, index, part, room, effects);
        }
        // If no read was started, no completion will follow.
        if let Some(reading) = self.take_read(number) {
            self.deliver_sub_fetch(&reading.here, &reading.found, effects);
        }
    }

    fn read_segment_for(
        &mut self,
        number: RequestNumber,
        index: usize,
        part: FetchPart,
        room: usize,
        effects: &mut Effects<Mail>,
    ) {
        let bytes_max = room.min(part.bytes_max as usize);
        let FetchPart { partition, offset, .. } = part;
        let started =
            self.state.store.read_segment(ticket(number, index), partition, offset, bytes_max, effects);
        if let Some(Waiting::FetchReading(reading)) = self.requests.get_mut(number) {
            match started {
                Ok(()) => reading.missing += 1,
                Err(code) => drop(reading.found.insert(index, Err(code))),
            }
        }
    }

    /// Handles a completed segment read.
    pub(crate) fn handle_segment_read(
        &mut self,
        now: Mono,
        read: ReadCompletion,
        effects: &mut Effects<Mail>,
    ) {
        let ReadCompletion { ticket, base, result } = read;
        let (number, position) = split_ticket(ticket);
        match self.requests.get_mut(number) {
            Some(Waiting::FetchReading(reading)) => {
                reading.missing -= 1;
                let part = &mut reading.here.parts[position].1;
                match result {
                    Ok(Found::Batches(batches)) => {
                        let (shown, end) = with_records(batches.clone(), part.offset);
                        if shown.is_empty() && end > part.offset {
                            part.offset = end;
                            let gap = Gap { number, position, part: *part, batches, room: reading.room };
                            self.read_after_gap(gap, effects);
                        } else {
                            reading.found.insert(position, Ok(shown));
                        }
                    }
                    // The offset is validated again before the response is sent.
                    Ok(Found::Moved) => drop(reading.found.insert(position, Ok(Bytes::new()))),
                    Ok(other) => unreachable!("wanted batches and found {other:?}"),
                    Err(code) => drop(reading.found.insert(position, Err(code))),
                }
                self.finish_fetch_reading(now, number, effects);
            }
            Some(Waiting::TimeSearch(_)) => self.handle_time_found(number, base, result, effects),
            Some(Waiting::UploadRead(_)) => crate::services::handle_read(self, number, result),
            Some(Waiting::Truncation { .. }) => self.handle_batch_found(number, result, effects),
            Some(&mut Waiting::GroupsRead(partition)) => {
                self.requests.remove(number);
                self.groups.handle_groups_read(partition, result);
            }
            Some(Waiting::ForTransaction(_)) => self.handle_read_for_transaction(number, result),
            other => unreachable!("a read ended that nobody waits for: {other:?}"),
        }
    }

    /// Continues a part of a fetch after a range in which compaction left no records.
    fn read_after_gap(&mut self, gap: Gap, effects: &mut Effects<Mail>) {
        let Gap { number, position, part, batches, room } = gap;
        if self.state.is_only_in_segment(&part) {
            return self.read_segment_for(number, position, part, room, effects);
        }
        let is_at_end = self.state.readable(&part).is_ok_and(|partition| part.bytes_in(partition, 1) == 0);
        // Native clients advance past such batches and so learn that they are at the end. Kafka clients would fetch again, or reread what
        // they had.
        if is_at_end
            && !part.from_leader
            && let Some(Waiting::FetchReading(reading)) = self.requests.get_mut(number)
        {
            reading.found.insert(position, Ok(batches));
        }
    }

    fn finish_fetch_reading(&mut self, now: Mono, number: RequestNumber, effects: &mut Effects<Mail>) {
        let Some(FetchReading { here, found, .. }) = self.take_read(number) else { return };
        if !found.is_empty() {
            self.deliver_sub_fetch(&here, &found, effects);
        } else if here.is_wait_cancelled() {
            self.serve_without_waiting(here, effects);
        } else {
            // The records after the gaps are in memory or not yet written.
            self.fetch_local(now, here, effects);
        }
    }

    /// Removes and returns a sub-fetch if all its reads have completed.
    fn take_read(&mut self, number: RequestNumber) -> Option<FetchReading> {
        let is_over = matches!(self.requests.get_mut(number), Some(Waiting::FetchReading(reading)) if reading.missing == 0);
        let Some(Waiting::FetchReading(mut reading)) =
            is_over.then(|| self.requests.remove(number)).flatten()
        else {
            return None;
        };
        self.data.lending.give_back(reading.reservation_bytes());
        for (position, discarded_aborts) in &reading.discarded_aborts {
            // The result may contain records that are no longer known to be aborted. Drop it; the reader fetches again.
            if last_forgotten(&self.state.store, &reading.here.parts[*position].1) != *discarded_aborts
                && let Some(Ok(batches)) = reading.found.get_mut(position)
            {
                batches.clear();
            }
        }
        Some(*reading)
    }
}

impl ShardState {
    /// Whether the next records for a part of a fetch are only in a segment.
    pub(crate) fn is_only_in_segment(&self, part: &FetchPart) -> bool {
        self.readable(part).is_ok_and(|partition| part.offset < partition.end_for(part.isolation))
            && self.store.read(part.partition, part.offset, 0, false, &mut Vec::new()) == Ok(Read::InSegment)
    }
}

fn last_forgotten(store: &Store, part: &FetchPart) -> Option<Offset> {
    store.partition(part.partition)?.transactions().last_forgotten()
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use ringmain_metadata::catalog::Record;
    use ringmain_metadata::placement::owner;
    use ringmain_shard::event::{ConnectionId, Listener};
    use ringmain_shard::partition::Partition;
    use ringmain_shard::partition::tail::LogPosition;
    use ringmain_wal::group::{Generation, Sequence};
    use ringmain_wal::names::segment_file_name;
    use ringmain_wal::state::SegmentExtent;
    use ringmain_wire::batch::{BatchBuilder, BatchHeader, Batches, Codec, blank, stamp};
    use ringmain_wire::ids::{
        LeaderEpoch, Offset, PartitionId, PartitionIndex, ShardId, TimestampMs, TopicId,
    };
    use ringmain_wire::kafka::fetch::{
        FetchPartition, FetchRequest as KafkaRequest, FetchResponse as KafkaResponse, FetchTopic,
        PartitionData,
    };
    use ringmain_wire::kafka::produce::{PartitionProduceData, ProduceRequest, TopicProduceData};
    use ringmain_wire::kafka::{Records, Request, Response, frame as kafka_frame};
    use ringmain_wire::native::frame::{self, Api, FRAME_BYTES_MAX_DEFAULT};
    use ringmain_wire::native::messages::{FetchPart as NativePart, FetchRequest, FetchResponse};

    use super::*;
    use crate::host::testing::{TestNode, config, request};

    const TOPIC: TopicId = TopicId([1; 16]);
    const EPOCH: LeaderEpoch = LeaderEpoch(1);

    fn record(offset: i64) -> Vec<u8> {
        let mut builder = BatchBuilder::new(Codec::None);
        builder.append(TimestampMs(1_000), Some(b"key"), Some(b"value"), &[]);
        let mut batch = builder.finish().unwrap().to_vec();
        stamp(&mut batch, Offset(offset), EPOCH);
        batch
    }

    fn gap(base: i64, end: i64) -> Vec<u8> {
        blank(Offset(base), Offset(end), EPOCH).to_vec()
    }

    /// Creates a node with one partition that consists of `segments`.
    fn node(segments: &[&[Vec<u8>]]) -> TestNode {
        node_of((1, 1), segments)
    }

    /// Creates a node with the given numbers of shards and partitions. The first partition consists of `segments`.
    fn node_of((shards, partitions): (u16, u32), segments: &[&[Vec<u8>]]) -> TestNode {
        let id = PartitionId::new(TOPIC, PartitionIndex(0));
        let mut partition = Partition::new(id, EPOCH);
        let position = LogPosition { generation: Generation(1), sequence: Sequence(1) };
        let mut files = SortedMap::new();
        for batches in segments {
            let base = partition.end();
            for batch in *batches {
                partition.appended(&BatchHeader::parse(batch).unwrap(), position);
                partition.frozen(batch.clone().into(), None, batch.len(), TimestampMs(0));
            }
            partition.advance(partition.end());
            let contents = batches.concat();
            partition.close_segment();
            partition.settled(SegmentExtent {
                base,
                end: partition.end(),
                bytes: contents.len() as u64,
                created: TimestampMs(0),
                max_timestamp: TimestampMs(0),
                revision: 0,
                shared: None,
            });
            files.insert(segment_file_name(id, base), contents);
        }
        partition.state_logging(position);
        partition.state_logged(position, partition.end(), 0);
        partition.evict(position);
        let mut of_shards: Vec<_> = (0..shards).map(|shard| config(ShardId(shard), shards)).collect();
        of_shards[usize::from(owner(id, shards).get())].partitions.push(partition);
        let mut node = TestNode::of(of_shards.into_iter().map(ShardHost::new).collect());
        node.files = files;
        node.apply(&Record::CreateTopic {
            id: TOPIC,
            name: "orders".to_owned(),
            partitions,
            replication_factor: 1,
            configs: Vec::new(),
            assignment: None,
        });
        node
    }

    /// Returns the offset range and record count of each batch.
    fn reported(batches: &[u8]) -> Vec<(i64, i64, u32)> {
        let headers = Batches::new(batches).map(|batch| batch.unwrap().0);
        headers.map(|header| (header.base_offset.get(), header.next_offset().get(), header.records)).collect()
    }

    fn call_kafka(node: &mut TestNode, fetch_offset: i64) -> ConnectionId {
        call_kafka_for(node, 0, &[(0, fetch_offset)])
    }

    /// Sends a shard a Kafka fetch for the given partitions and offsets.
    fn call_kafka_for(node: &mut TestNode, shard: usize, wanted: &[(i32, i64)]) -> ConnectionId {
        let connection = node.connect(shard, Listener::Kafka);
        let part = |&(partition, fetch_offset): &(i32, i64)| FetchPartition {
            partition,
            fetch_offset,
            partition_max_bytes: 1 << 20,
            ..Default::default()
        };
        let partitions = wanted.iter().map(part).collect();
        let topic = FetchTopic { topic: "orders", partitions, ..Default::default() };
        let wanted =
            KafkaRequest { max_wait_ms: 500, min_bytes: 1, topics: vec![topic], ..Default::default() };
        node.send(connection, &wanted.encode(7, "test", 12).into_bytes());
        connection
    }

    fn kafka_response(node: &mut TestNode, connection: ConnectionId) -> Option<Vec<(i64, i64, u32)>> {
        let sent = node.take_sent(connection);
        let response = sent.get(kafka_frame::SIZE_BYTES..)?;
        let (_, response) = KafkaResponse::decode(response, 12).unwrap();
        let report_of = |part: &PartitionData<'_>| match part.records {
            Records::Within(records) => reported(records),
            Records::Apart(_) => panic!("{part:?}"),
        };
        Some(response.responses[0].partitions.iter().flat_map(report_of).collect())
    }

    fn call_native(node: &mut TestNode, offset: i64) -> Vec<(i64, i64, u32)> {
        let connection = node.greet(0);
        node.take_sent(connection);
        let part = NativePart {
            topic: TOPIC,
            partition: PartitionIndex(0),
            offset: Offset(offset),
            bytes_max: 1 << 20,
            leader_epoch: LeaderEpoch(-1),
        };
        let wanted = FetchRequest { wait_ms_max: 500, bytes_min: 1, bytes_max: 1 << 20, parts: vec![part] };
        node.send(connection, &request(Api::Fetch, &wanted, &[]));
        let sent = node.take_sent(connection);
        let (reply, _) = frame::split(&sent, FRAME_BYTES_MAX_DEFAULT).unwrap().expect("an answer at once");
        let response: FetchResponse = frame::decode(reply.body).unwrap();
        assert_eq!(response.parts[0].error, 0);
        reported(reply.payload)
    }

    #[test]
    fn readers_get_the_next_records_after_a_gap_of_any_length() {
        let mut node = node(&[
            &[record(0), gap(1, 5)],
            &[gap(5, 6), gap(6, 9)],
            &[gap(9, 12)],
            &[gap(12, 13), record(13), gap(14, 15), record(15), gap(16, 20)],
            &[record(20)],
        ]);
        for (offset, expected) in [
            (0, vec![(0, 1, 1)]),
            (1, vec![(13, 14, 1), (15, 16, 1)]),
            (7, vec![(13, 14, 1), (15, 16, 1)]),
            (14, vec![(15, 16, 1)]),
            (16, vec![(20, 21, 1)]),
        ] {
            let connection = call_kafka(&mut node, offset);
            assert_eq!(kafka_response(&mut node, connection), Some(expected.clone()), "Kafka from {offset}");
            assert_eq!(call_native(&mut node, offset), expected, "from {offset}");
        }
    }

    #[test]
    fn in_a_gap_at_the_end_a_fetch_waits_for_the_next_record() {
        let mut node = node(&[&[record(0), gap(1, 5)], &[gap(5, 8)]]);
        assert_eq!(call_native(&mut node, 1), [(5, 8, 0)], "this client counts on from there");
        let connection = call_kafka(&mut node, 1);
        node.pass(Duration::from_millis(499));
        assert_eq!(kafka_response(&mut node, connection), None);
        node.pass(Duration::from_millis(1));
        assert_eq!(kafka_response(&mut node, connection), Some(Vec::new()));
    }
    #[test]
    fn a_gap_at_the_end_keeps_no_records_of_other_shards_waiting() {
        let other = |index: &i32| owner(PartitionId::new(TOPIC, PartitionIndex(*index as u32)), 2);
        for shard in 0..2 {
            let mut node = node_of((2, 8), &[&[record(0), gap(1, 5)], &[gap(5, 8)]]);
            let index = (1..8).find(|index| other(index) != other(&0)).expect("both shards have some");
            let batch = record(0);
            let part = PartitionProduceData { index, records: Records::Within(&batch) };
            let topic =
                TopicProduceData { name: "orders", partition_data: part.into(), ..Default::default() };
            let produce =
                ProduceRequest { acks: 1, timeout_ms: 1_000, topic_data: topic.into(), ..Default::default() };
            let producer = node.connect(0, Listener::Kafka);
            node.send(producer, &produce.encode(7, "test", 11).into_bytes());
            let connection = call_kafka_for(&mut node, shard, &[(0, 1), (index, 0)]);
            assert_eq!(kafka_response(&mut node, connection), Some(vec![(0, 1, 1)]), "asked shard {shard}");
        }
    }

    #[test]
    fn a_partition_in_memory_and_one_in_segments_take_turns_under_a_cap() {
        let records: Vec<_> = (0..30).map(record).collect();
        let mut node = node_of((1, 2), &[&records]);
        let (batch, connection) = (record(0), node.connect(0, Listener::Kafka));
        let part = PartitionProduceData { index: 1, records: Records::Within(&batch) };
        let topic = TopicProduceData { name: "orders", partition_data: part.into(), ..Default::default() };
        let produce = ProduceRequest { acks: 1, topic_data: topic.into(), ..Default::default() };
        (0..30).for_each(|_| node.send(connection, &produce.encode(7, "test", 11).into_bytes()));
        node.take_sent(connection);
        let part =
            |partition| FetchPartition { partition, partition_max_bytes: 1 << 20, ..Default::default() };
        let topic = FetchTopic { topic: "orders", partitions: vec![part(0), part(1)], ..Default::default() };
        let max_bytes = i32::try_from(10 * batch.len()).unwrap();
        let fetch = KafkaRequest { max_bytes, topics: vec![topic], ..Default::default() };
        for expected in [[10, 0], [0, 10], [10, 0]] {
            node.send(connection, &fetch.encode(7, "test", 12).into_bytes());
            let sent = node.take_sent(connection);
            let (_, response) = KafkaResponse::decode(&sent[kafka_frame::SIZE_BYTES..], 12).unwrap();
            let batches = |part: &PartitionData<'_>| match part.records {
                Records::Within(records) => reported(records).len(),
                Records::Apart(_) => panic!("{part:?}"),
            };
            assert_eq!(response.responses[0].partitions.iter().map(batches).collect::<Vec<_>>(), expected);
        }
    }
}
