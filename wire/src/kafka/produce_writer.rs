//! Encodes a [`ProduceResponse`](super::produce::ProduceResponse) one partition at a time, without building it first.

use super::Api;
use super::codec::{Field, Writer};
use super::message::begin_response;
use super::produce::{NodeEndpoint, PartitionProduceResponse};
use crate::ids::TopicId;

/// A response whose topics are being added.
#[derive(Debug)]
pub struct ProduceResponseWriter(Writer);

impl ProduceResponseWriter {
    /// Begins a response with this many topics, in the memory of `buffer`.
    #[inline]
    pub fn new(buffer: Vec<u8>, correlation_id: i32, version: i16, topics: usize) -> Self {
        let mut writer = begin_response(buffer, Api::Produce, correlation_id, version);
        writer.length(Some(topics));
        Self(writer)
    }

    /// Adds a topic, to which `add` adds this many partitions.
    #[inline]
    pub fn topic(&mut self, name: &str, id: TopicId, partitions: usize, add: impl FnOnce(&mut Self)) {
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
    pub fn partition(&mut self, partition: &PartitionProduceResponse<'_>) {
        partition.write(&mut self.0);
    }

    /// Ends the response with the endpoints of the leaders that it has named, and returns its frame.
    #[inline]
    pub fn finish(mut self, throttle_time_ms: i32, endpoints: Vec<NodeEndpoint<'_>>) -> Vec<u8> {
        throttle_time_ms.write(&mut self.0);
        if let Some(count_at) = self.0.begin_tagged_fields()
            && self.0.version() >= 10
            && !endpoints.is_empty()
        {
            self.0.tagged_field(count_at, 0, |writer| endpoints.write(writer));
        }
        self.0.into_frame()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kafka::Response;
    use crate::kafka::produce::{ProduceResponse, TopicProduceResponse};

    #[test]
    fn the_bytes_are_those_of_the_table_in_every_version() {
        for (version, has_moved) in Api::Produce.versions().flat_map(|it| [(it, false), (it, true)]) {
            let partition = PartitionProduceResponse { index: 3, base_offset: 9, ..Default::default() };
            let (topic_id, node_endpoints) =
                (TopicId([1; 16]), Vec::from_iter(has_moved.then(NodeEndpoint::default)));
            let mut writer = ProduceResponseWriter::new(b"an earlier response".to_vec(), 7, version, 1);
            writer.topic("orders", topic_id, 2, |writer| (0..2).for_each(|_| writer.partition(&partition)));
            let written = writer.finish(5, node_endpoints.clone());
            let partition_responses = vec![partition; 2];
            let responses =
                vec![TopicProduceResponse { name: "orders".into(), topic_id, partition_responses }];
            let response = ProduceResponse { responses, throttle_time_ms: 5, node_endpoints };
            assert_eq!(written, response.encode(7, version).into_bytes(), "version {version}");
        }
    }
}
