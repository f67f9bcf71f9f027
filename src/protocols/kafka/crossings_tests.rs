//! Tests of the cross-shard cost of Kafka requests. A Kafka client has one connection per node, whichever shards own its partitions.

use core::time::Duration;

use ringmain_node::host::testing::Crossings;
use ringmain_wire::kafka::fetch::{FetchPartition, FetchRequest, FetchResponse, FetchTopic};
use ringmain_wire::kafka::produce::{
    PartitionProduceData, ProduceRequest, ProduceResponse, TopicProduceData,
};
use ringmain_wire::kafka::{ErrorCode, Records};

use super::testing::{Client, batch};

const TOPIC: &str = "orders";
const PARTITIONS: i32 = 32;

/// Returns the numbers of messages, receiving shards and copied bytes since the last call.
fn taken(client: &mut Client) -> [usize; 3] {
    let Crossings { messages, receivers, copied_bytes } = core::mem::take(&mut client.node.crossings);
    [messages, receivers.len(), copied_bytes]
}

fn produce(client: &mut Client, indexes: &[i32], batch: &[u8]) -> [usize; 3] {
    let part = |&index: &i32| PartitionProduceData { index, records: Records::Within(batch) };
    let partition_data = indexes.iter().map(part).collect();
    let topic_data = TopicProduceData { name: TOPIC, partition_data, ..Default::default() }.into();
    let reply = client.query_shard(0, 11, &ProduceRequest { acks: -1, topic_data, ..Default::default() });
    let response: ProduceResponse<'_> = reply.read();
    assert!(response.responses[0].partition_responses.iter().all(|part| part.error_code == ErrorCode::None));
    taken(client)
}

fn fetch(client: &mut Client, indexes: &[i32]) -> [usize; 3] {
    let part =
        |&partition: &i32| FetchPartition { partition, partition_max_bytes: 1 << 20, ..Default::default() };
    let topics = vec![FetchTopic {
        topic: TOPIC,
        partitions: indexes.iter().map(part).collect(),
        ..Default::default()
    }];
    let reply = client.query_shard(0, 12, &FetchRequest { topics, ..Default::default() });
    let response: FetchResponse<'_> = reply.read();
    assert!(response.responses[0].partitions.iter().all(|part| part.high_watermark > 0));
    taken(client)
}

#[test]
fn cross_shard_cost_grows_with_the_shards_involved_not_the_shard_count() {
    let (all, batch): (Vec<i32>, _) = ((0..PARTITIONS).collect(), batch(5, &["an order"]));
    for shards in [2, 8, 32] {
        let mut client = Client::new(shards);
        client.create(TOPIC, PARTITIONS);
        taken(&mut client);
        let (shards, others) = (usize::from(shards), usize::from(shards) - 1);

        // At least one of two adjacent partitions is on a different shard than the connection.
        let one = [0, 1].map(|index| produce(&mut client, &[index], &batch));
        assert_eq!(one.into_iter().max(), Some([2, 2, batch.len()]), "{shards} shards");
        let elsewhere = all.len() / shards * others;
        assert_eq!(produce(&mut client, &all, &batch), [2 * others, shards, elsewhere * batch.len()]);

        // Three messages: the request, the response, and the return of the record buffers.
        let one = [0, 1].map(|index| fetch(&mut client, &[index]));
        assert_eq!(one.into_iter().max(), Some([3, 2, 0]), "{shards} shards");
        assert_eq!(fetch(&mut client, &all), [3 * others, shards, 0]);

        client.node.pass(Duration::from_secs(60));
        assert_eq!(taken(&mut client), [0; 3], "{shards} idle shards");
    }
}
