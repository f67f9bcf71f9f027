//! Tests nodes with four shards, most of which have no direct connection to each other.

use std::collections::BTreeSet;

use ringmain_client::blocking::Client;
use ringmain_client::{ClientConfig, GroupConfig, PartitionIndex, ProduceRecord, ProducerConfig};
use ringmain_wire::native::cluster::NO_NODE;

use super::cluster::{Cluster, create, read, wait};

#[test]
fn any_shard_answers_for_all_shards_of_other_nodes() {
    const PARTITIONS: u32 = 12;
    let cluster = Cluster::start_with(4);
    create(&cluster.client(0), "orders", PARTITIONS, 1);
    // The kernel gives each connection to one of the shards.
    let clients = (0..12).map(|_| Client::connect(&cluster.native(0).to_string(), ClientConfig::default()));
    for (round, client) in clients.map(|client| client.unwrap().through_one_node()).enumerate() {
        let leaders = || {
            client.describe_replicas("orders").unwrap().partitions.into_iter().map(|it| it.leader).collect()
        };
        wait(leaders, |leaders: &BTreeSet<_>| leaders.len() == 3 && !leaders.contains(&NO_NODE));
        let producer = client.producer(ProducerConfig::default());
        for index in (0..PARTITIONS).map(PartitionIndex) {
            producer.post("orders", &ProduceRecord::new("an order").partition(index)).unwrap();
        }
        producer.close().unwrap();
        assert_eq!(read(&client, "orders", round as u32, round + 1).len(), round + 1);
        let config = GroupConfig::default().commit_by_hand();
        let mut member = client.subscribe(&format!("group-{round}"), &["orders"], config).unwrap();
        member.next_record().unwrap();
        member.commit().unwrap();
        member.leave().unwrap();
    }
}
