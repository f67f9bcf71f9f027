//! Consumes with one fetch at a time, covering all partitions of a connection.

use ringmain_wire::batch::{self, Batches, RecordReader};
use ringmain_wire::ids::{LeaderEpoch, Offset, PartitionIndex, TopicId};
use ringmain_wire::native::frame::{self, Api, FRAME_BYTES_MAX_DEFAULT};
use ringmain_wire::native::messages::{FetchPart, FetchRequest, FetchResponse};

use super::{damaged, error_name, has_moved, refusal, take_response};
use crate::target::{Consumer, Partition, ProtocolError};

/// How long the broker may wait for records.
const WAIT_MS: u32 = 500;
const RESPONSE_BYTES_MAX: u32 = 8 << 20;
const PARTITION_BYTES_MAX: u32 = 1 << 20;

const _: () = assert!(RESPONSE_BYTES_MAX < FRAME_BYTES_MAX_DEFAULT);

pub(super) struct FetchConsumer {
    partitions: Vec<Partition>,
    /// The next fetch, whose parts hold the positions in the order of `partitions`.
    request: FetchRequest,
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
        let parts = partitions.iter().map(part).collect();
        let request =
            FetchRequest { wait_ms_max: WAIT_MS, bytes_min: 1, bytes_max: RESPONSE_BYTES_MAX, parts };
        Self { partitions: partitions.to_vec(), request, correlation: 0 }
    }

    fn fetch(&mut self, out: &mut Vec<u8>) {
        self.correlation = self.correlation.wrapping_add(1);
        out.extend_from_slice(&frame::encode(
            Api::Fetch.number(),
            false,
            0,
            self.correlation,
            &self.request,
            0,
        ));
    }
}

fn refused_with(error: u16, message: String) -> ProtocolError {
    if has_moved(error) { ProtocolError::moved(message) } else { ProtocolError::new(message) }
}

impl Consumer for FetchConsumer {
    fn start(&mut self, out: &mut Vec<u8>) {
        self.fetch(out);
    }

    fn parse(
        &mut self,
        bytes: &[u8],
        out: &mut Vec<u8>,
        take: &mut dyn FnMut(Partition, &[u8]),
    ) -> Result<usize, ProtocolError> {
        let Some((response, length)) = take_response(bytes, Api::Fetch)? else { return Ok(0) };
        if let Some(refused) = refusal(&response) {
            return Err(refused_with(response.header.error, format!("a fetch was refused with {refused}")));
        }
        let body = frame::access::<FetchResponse>(response.body).map_err(damaged)?;
        if body.parts.len() != self.partitions.len() {
            return Err(ProtocolError::new("a fetch answer with parts that were not asked for"));
        }
        let mut payload = response.payload;
        for ((part, &partition), wanted) in
            body.parts.iter().zip(&self.partitions).zip(&mut self.request.parts)
        {
            if part.error != 0 {
                let error = part.error.to_native();
                let message = format!("partition {} cannot be read: {}", partition.index, error_name(error));
                return Err(refused_with(error, message));
            }
            let split = payload.split_at_checked(part.length.to_native() as usize);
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
                        take(partition, record.value.unwrap_or_default());
                    }
                }
                wanted.offset = header.base_offset.plus(header.last_offset_delta.cast_unsigned() + 1);
            }
        }
        // Rotate the partitions: the broker fills a response in request order, and not all may fit.
        self.partitions.rotate_left(1);
        self.request.parts.rotate_left(1);
        self.fetch(out);
        Ok(length)
    }
}
