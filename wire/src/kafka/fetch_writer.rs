//! Encodes a [`FetchResponse`](super::fetch::FetchResponse) one partition at a time, without building it first.

use super::codec::{Field, Writer};
use super::fetch::{NodeEndpoint, PartitionData};
use super::message::begin_response;
use super::{Api, Encoded, ErrorCode};
use crate::ids::TopicId;

/// The largest size of a partition without records, aborted transactions or tagged fields.
const EMPTY_BYTES_MAX: usize = 42;

/// A response without an error or a throttle time, whose topics are being added.
#[derive(Debug)]
pub struct FetchResponseWriter(Writer);

/// An encoded partition without records or an error. Copying it is several times cheaper than encoding another.
#[derive(Debug)]
pub struct EmptyPartition {
    bytes: [u8; EMPTY_BYTES_MAX],
    length: usize,
}

impl EmptyPartition {
    /// Encodes one for a consumer that needs the list of aborted transactions, or does not.
    pub fn new(version: i16, committed_only: bool) -> Self {
        let mut writer = Writer::new(version);
        writer.set_flexible(Api::Fetch.is_flexible(version));
        PartitionData { aborted_transactions: committed_only.then(Vec::new), ..Default::default() }
            .write(&mut writer);
        let (mut bytes, length) = ([0; EMPTY_BYTES_MAX], writer.written().len());
        bytes[..length].copy_from_slice(writer.written());
        Self { bytes, length }
    }
}

impl FetchResponseWriter {
    /// Begins a response with this many topics.
    pub fn new(correlation_id: i32, version: i16, session_id: i32, topics: usize) -> Self {
        let mut writer = begin_response(Vec::new(), Api::Fetch, correlation_id, version);
        0_i32.write(&mut writer);
        if version >= 7 {
            ErrorCode::None.write(&mut writer);
            session_id.write(&mut writer);
        }
        writer.length(Some(topics));
        Self(writer)
    }

    /// Adds a topic, to which `add` adds this many partitions.
    #[inline]
    pub fn topic(&mut self, name: &str, id: TopicId, partitions: usize, add: impl FnOnce(&mut Self)) {
        self.0.reserve(name.len() + (partitions + 2) * EMPTY_BYTES_MAX);
        if self.0.version() >= 13 {
            id.write(&mut self.0);
        } else {
            name.write(&mut self.0);
        }
        self.0.length(Some(partitions));
        add(self);
        self.0.begin_tagged_fields();
    }

    /// Adds a partition.
    pub fn partition(&mut self, partition: &PartitionData<'_>) {
        partition.write(&mut self.0);
    }

    /// Adds a partition that differs from `empty` only in its index and offsets.
    #[inline]
    pub fn empty_partition(
        &mut self,
        empty: &EmptyPartition,
        index: i32,
        [high_watermark, last_stable, log_start]: [i64; 3],
    ) {
        let has_log_start = self.0.version() >= 5;
        let bytes = self.0.put_prefix(&empty.bytes, empty.length);
        bytes[14..22].copy_from_slice(&last_stable.to_be_bytes());
        bytes[6..14].copy_from_slice(&high_watermark.to_be_bytes());
        bytes[..4].copy_from_slice(&index.to_be_bytes());
        if has_log_start {
            bytes[22..30].copy_from_slice(&log_start.to_be_bytes());
        }
    }

    /// Ends the response with the endpoints of the leaders that it has named.
    pub fn finish(mut self, endpoints: Vec<NodeEndpoint<'_>>) -> Encoded {
        if let Some(count_at) = self.0.begin_tagged_fields()
            && self.0.version() >= 16
            && !endpoints.is_empty()
        {
            self.0.tagged_field(count_at, 0, |writer| endpoints.write(writer));
        }
        self.0.finish()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kafka::Response;
    use crate::kafka::fetch::{FetchResponse, FetchableTopicResponse};

    #[test]
    fn the_bytes_are_those_of_the_table_in_every_version() {
        for (version, committed_only) in Api::Fetch.versions().flat_map(|it| [(it, false), (it, true)]) {
            let partition = PartitionData {
                partition_index: 3,
                high_watermark: 9,
                last_stable_offset: 8,
                log_start_offset: 2,
                aborted_transactions: committed_only.then(Vec::new),
                ..Default::default()
            };
            let (topic_id, node_endpoints) =
                (TopicId([1; 16]), Vec::from_iter(committed_only.then(NodeEndpoint::default)));
            let mut writer = FetchResponseWriter::new(7, version, 5, 1);
            writer.topic("orders", topic_id, 2, |writer| {
                writer.empty_partition(&EmptyPartition::new(version, committed_only), 3, [9, 8, 2]);
                writer.partition(&partition);
            });
            let written = writer.finish(node_endpoints.clone());
            let responses = vec![FetchableTopicResponse {
                topic: "orders".into(),
                topic_id,
                partitions: vec![partition; 2],
            }];
            let response = FetchResponse { session_id: 5, responses, node_endpoints, ..Default::default() };
            assert_eq!(written, response.encode(7, version), "version {version}");
        }
    }
}
