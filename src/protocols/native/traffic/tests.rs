use ringmain_node::host::testing::request;
use ringmain_wire::ids::{PartitionIndex, TopicId};
use ringmain_wire::native::frame::{self, FRAME_BYTES_MAX_DEFAULT};
use ringmain_wire::native::messages::{ProducePart, ProduceRequest};

use super::*;

#[test]
fn the_requests_and_failed_produces_of_all_shards_are_summed() {
    let mut node = crate::testing::node(2, |host| host);
    let unknown = ProducePart { topic: TopicId([1; 16]), partition: PartitionIndex(0), length: 1 };
    let produce = ProduceRequest { acks: -1, timeout_ms: 1_000, parts: vec![unknown] };
    // The first fails in its batch, the second as a whole.
    for (shard, payload) in [(0, &[7][..]), (1, &[][..])] {
        let connection = node.greet(shard);
        node.send(connection, &request(Api::Produce, &produce, payload));
    }
    let connection = node.greet(0);
    node.take_sent(connection);
    node.send(connection, &request(Api::Traffic, &TrafficRequest { this_node_only: true }, &[]));
    let sent = node.take_sent(connection);
    let (response, _) = frame::split(&sent, FRAME_BYTES_MAX_DEFAULT).unwrap().unwrap();
    let TrafficResponse { nodes, unheard } = frame::decode(response.body).unwrap();
    assert_eq!((nodes.len(), nodes[0].failed_produces, unheard), (1, 2, Vec::new()));
    let apis = nodes[0]
        .apis
        .iter()
        .map(|api| (api.protocol.as_str(), api.api.as_str(), api.requests, api.latency.count()));
    assert_eq!(apis.take(2).collect::<Vec<_>>(), [("native", "hello", 3, 3), ("native", "produce", 2, 2)]);
}
