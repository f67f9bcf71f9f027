//! Tests querying any node for the busiest partitions of a cluster.

use ringmain_client::{ProduceRecord, ProducerConfig};
use ringmain_wire::ids::NodeId;
use ringmain_wire::native::hot::{HotRequest, HotResponse};

use super::cluster::{Cluster, create, wait};

#[test]
fn every_node_reports_the_hot_partition_and_key_and_lists_unresponsive_nodes() {
    let mut cluster = Cluster::start_with(3);
    let client = cluster.client(0);
    create(&client, "orders", 100, 3);
    let producer = client.producer(ProducerConfig::default());
    let order = || {
        let record = ProduceRecord::new("an order").key("sale-item-123");
        producer.send("orders", &record).unwrap().wait().unwrap();
    };
    let named = |reported: &HotResponse| {
        let all = reported.shards.iter().flat_map(|shard| &shard.partitions);
        let keys =
            all.filter_map(|busy| Some((busy.index.get(), busy.keys.as_ref()?.first()?.head.clone()?)));
        keys.collect::<Vec<_>>()
    };
    for position in 0..3 {
        let requested = cluster.client(position);
        let request = || {
            (0..30).for_each(|_| order());
            requested.hot_partitions(HotRequest::default()).unwrap()
        };
        let reported = wait(request, |reported| !named(reported).is_empty() && reported.unheard.is_empty());
        assert_eq!((named(&reported), reported.shards.len()), (vec![(38, b"sale-item-123".to_vec())], 9));
    }
    let here = client.hot_partitions(HotRequest { this_node_only: true }).unwrap();
    assert_eq!((here.shards.len(), here.unheard), (3, Vec::new()));
    cluster.stop_node(2);
    wait(
        || client.hot_partitions(HotRequest::default()).unwrap(),
        |reported| reported.unheard == [NodeId(3)],
    );
}
