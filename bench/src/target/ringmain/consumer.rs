//! Consumes with one fetch at a time, covering all partitions of a connection. In a fetch session, a request names only those whose
//! position has changed.

use ringmain_wire::batch::{self, Batches, RecordReader};
use ringmain_wire::ids::{LeaderEpoch, Offset, PartitionId, PartitionIndex, TopicId};
use ringmain_wire::native::fetch_session::{IncrementalFetchRequest, IncrementalFetchResponse};
use ringmain_wire::native::frame::{self, Api, FRAME_BYTES_MAX_DEFAULT};
use ringmain_wire::native::messages::{FetchPart, FetchRequest, FetchResponse, FetchedPart};

use super::{damaged, error_name, has_moved, refusal, take_response};
use crate::target::{Consumer, FULL_FETCH_PARTITIONS_MAX, Partition, ProtocolError};

/// How long the broker may wait for records.
const WAIT_MS: u32 = 500;
const RESPONSE_BYTES_MAX: u32 = 8 << 20;
const PARTITION_BYTES_MAX: u32 = 1 << 20;

const _: () = assert!(RESPONSE_BYTES_MAX < FRAME_BYTES_MAX_DEFAULT);

pub(super) struct FetchConsumer {
    /// Each partition with its position, sorted by ID.
    positions: Vec<(Partition, FetchPart)>,
    /// The latest fetch. Without sessions, only its `fetch` is sent.
    request: IncrementalFetchRequest,
    api: Api,
    correlation: u32,
}

impl FetchConsumer {
    pub(super) fn new(topics: &[TopicId], partitions: &[Partition]) -> Self {
        let part = |partition: &Partition| FetchPart {
            topic: topics[partition.topic as usize],
            partition: PartitionIndex(partition.index),
            offset: Offset::ZERO,
            bytes_max: PARTITION_BYTES_MAX,
            leader_epoch: LeaderEpoch(-1),
        };
        let mut positions: Vec<_> =
            partitions.iter().map(|partition| (*partition, part(partition))).collect();
        positions.sort_by_key(|(_, part)| id_of(part));
        let fetch = FetchRequest {
            wait_ms_max: WAIT_MS,
            bytes_min: 1,
            bytes_max: RESPONSE_BYTES_MAX,
            parts: Vec::new(),
        };
        let request = IncrementalFetchRequest { fetch, ..IncrementalFetchRequest::default() };
        let api =
            if partitions.len() > FULL_FETCH_PARTITIONS_MAX { Api::IncrementalFetch } else { Api::Fetch };
        Self { positions, request, api, correlation: 0 }
    }

    fn fetch(&mut self, has_session: bool, out: &mut Vec<u8>) {
        self.request.is_first = !has_session;
        if !has_session {
            let parts = &mut self.request.fetch.parts;
            parts.clear();
            parts.extend(self.positions.iter().map(|(_, part)| part.clone()));
            // Rotate the partitions: the broker fills a response in request order, and not all may fit.
            parts.rotate_left(self.correlation as usize % self.positions.len());
        }
        self.correlation = self.correlation.wrapping_add(1);
        out.extend_from_slice(&match self.api {
            Api::Fetch => {
                frame::encode(self.api.number(), false, 0, self.correlation, &self.request.fetch, 0)
            }
            api => frame::encode(api.number(), false, 0, self.correlation, &self.request, 0),
        });
    }

    /// Decodes a response. That to a full fetch is like one that ends a session.
    fn decode(&self, body: &[u8]) -> Result<IncrementalFetchResponse, ProtocolError> {
        if self.api == Api::IncrementalFetch {
            return frame::decode(body).map_err(damaged);
        }
        let FetchResponse { parts } = frame::decode(body).map_err(damaged)?;
        if parts.len() != self.positions.len() {
            return Err(unrequested());
        }
        let parts = self.request.fetch.parts.iter().map(id_of).zip(parts).collect();
        Ok(IncrementalFetchResponse { has_session: false, parts })
    }
}

fn id_of(part: &FetchPart) -> PartitionId {
    PartitionId::new(part.topic, part.partition)
}

fn unrequested() -> ProtocolError {
    ProtocolError::new("a fetch answer with parts that were not asked for")
}

fn refused_with(error: u16, message: String) -> ProtocolError {
    if has_moved(error) { ProtocolError::moved(message) } else { ProtocolError::new(message) }
}

impl Consumer for FetchConsumer {
    fn start(&mut self, out: &mut Vec<u8>) {
        self.fetch(false, out);
    }

    fn parse(
        &mut self,
        bytes: &[u8],
        out: &mut Vec<u8>,
        take: &mut dyn FnMut(Partition, &[u8]),
    ) -> Result<usize, ProtocolError> {
        let Some((response, length)) = take_response(bytes, self.api)? else { return Ok(0) };
        if let Some(refused) = refusal(&response) {
            return Err(refused_with(response.header.error, format!("a fetch was refused with {refused}")));
        }
        let IncrementalFetchResponse { has_session, parts } = self.decode(response.body)?;
        self.request.fetch.parts.clear();
        let mut payload = response.payload;
        for (id, FetchedPart { error, length, .. }) in parts {
            if error == 0 && length == 0 {
                continue;
            }
            let slot = self.positions.binary_search_by_key(&id, |(_, part)| id_of(part));
            let (partition, wanted) = &mut self.positions[slot.map_err(|_| unrequested())?];
            if error != 0 {
                let message = format!("partition {} cannot be read: {}", partition.index, error_name(error));
                return Err(refused_with(error, message));
            }
            let split = payload.split_at_checked(length as usize);
            let (batches, rest) =
                split.ok_or_else(|| ProtocolError::new("a fetch answer without its batches"))?;
            payload = rest;
            for batch in Batches::new(batches) {
                let (_, batch) = batch.map_err(damaged)?;
                // Verify the checksum, as every client does: it is part of the cost of consuming.
                let header = batch::check(batch).map_err(damaged)?;
                let mut records =
                    RecordReader::new(batch, RESPONSE_BYTES_MAX as usize * 8).map_err(damaged)?;
                while let Some(record) = records.next() {
                    let record = record.map_err(damaged)?;
                    // The broker returns the whole batch even if the requested offset is inside it.
                    if record.offset >= wanted.offset {
                        take(*partition, record.value.unwrap_or_default());
                    }
                }
                wanted.offset = header.base_offset.plus(header.last_offset_delta.cast_unsigned() + 1);
            }
            self.request.fetch.parts.push(wanted.clone());
        }
        self.fetch(has_session, out);
        Ok(length)
    }
}

#[cfg(test)]
mod tests {
    use ringmain_wire::batch::{BatchBuilder, Codec};
    use ringmain_wire::ids::TimestampMs;

    use super::*;

    const TOPIC: TopicId = TopicId([1; 16]);

    /// Returns what a consumer of 100 partitions requests after its first response.
    fn next_request(response: &[u8]) -> Vec<u8> {
        let partitions: Vec<_> = (0..100).map(|index| Partition { topic: 0, index }).collect();
        let (mut consumer, mut out) = (FetchConsumer::new(&[TOPIC], &partitions), Vec::new());
        consumer.start(&mut Vec::new());
        consumer.parse(response, &mut out, &mut |partition, _| assert_eq!(partition.index, 42)).unwrap();
        out
    }

    #[test]
    fn a_fetch_session_names_only_changed_positions_until_it_ends() {
        let mut batch = BatchBuilder::new(Codec::None);
        batch.append(TimestampMs(0), None, Some(b"v"), &[]);
        let batch = batch.finish().unwrap();
        let (id, length) = (PartitionId::new(TOPIC, PartitionIndex(42)), batch.len().try_into().unwrap());
        for (has_session, named) in [(true, 1), (false, 100)] {
            let parts = vec![(id, FetchedPart { length, ..FetchedPart::default() })];
            let body = IncrementalFetchResponse { has_session, parts };
            let head = frame::encode(Api::IncrementalFetch.number(), true, 0, 1, &body, length);
            let next = next_request(&[&head[..], &batch].concat());
            let (next, _) = frame::split(&next, FRAME_BYTES_MAX_DEFAULT).unwrap().unwrap();
            let IncrementalFetchRequest { is_first, fetch, .. } = frame::decode(next.body).unwrap();
            assert_eq!((is_first, fetch.parts.len()), (!has_session, named));
            assert!(fetch.parts.iter().any(|part| (id_of(part), part.offset) == (id, Offset(1))));
        }
    }
}
