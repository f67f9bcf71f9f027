//! Groups and transactions that depend on records which a recovery gives up.

use std::time::Duration;

use ringmain_client::{ProduceRecord, ProducerConfig};

use super::cluster::{Cluster, wait};
use super::restores::run;
use super::resumes::{create, empty_disk, recover};
use super::tier::write;

#[test]
fn a_recovery_sets_groups_back_in_a_deleted_topic_and_not_in_its_namesake() {
    let mut cluster = Cluster::start_configured(|setup| setup);
    let command = |cluster: &Cluster, line: &str| {
        let outcome = run(Some(cluster.native(0)), line);
        assert!(outcome.0, "{line}: {outcome:?}");
    };
    for (group, nodes) in [("lost", "2:3"), ("intact", "1")] {
        create(&cluster, "orders", nodes, "");
        write(&cluster.client(0), "orders", 0..3);
        command(&cluster, &format!("group seek {group} --topic orders --to 3"));
        if group == "lost" {
            command(&cluster, "topic delete orders");
        }
    }
    (0..3).for_each(|node| cluster.wait_for(node));
    (1..3).for_each(|node| cluster.stop_node(node));
    (1..3).for_each(|node| empty_disk(&cluster, node));
    (1..3).for_each(|node| cluster.start_node(node));
    recover(&cluster);
    command(&cluster, "topic undelete orders --as earlier");
    write(&cluster.client(0), "earlier", 0..5);
    let committed = |group| cluster.client(0).group_lag(group).unwrap().first().map(|it| it.offset.get());
    wait(|| [committed("lost"), committed("intact")], |offsets| *offsets == [Some(0), Some(3)]);
}

#[test]
fn a_transaction_that_is_open_in_a_recovered_partition_does_not_hold_up_its_readers() {
    let mut cluster = Cluster::start_with(1);
    create(&cluster, "orders", "1:2:3", "");
    let client = cluster.client(0);
    let mut producer =
        client.transactional_producer("t", Duration::from_secs(900), ProducerConfig::default()).unwrap();
    let mut transaction = producer.begin().unwrap();
    transaction.send("orders", &ProduceRecord::new("undecided")).unwrap();
    transaction.flush().unwrap();
    (0..3).for_each(|node| cluster.wait_for(node));
    (1..3).for_each(|node| cluster.stop_node(node));
    wait(|| run(Some(cluster.native(0)), "cluster recover").1.to_string(), |loss| loss.contains("orders"));
    (1..3).for_each(|node| empty_disk(&cluster, node));
    (1..3).for_each(|node| cluster.start_node(node));
    recover(&cluster);
    client
        .producer(ProducerConfig::default())
        .send("orders", &ProduceRecord::new("later"))
        .unwrap()
        .wait()
        .unwrap();
    let read = || super::mirror::read(&client, "orders");
    wait(read, |read| matches!(read.as_deref(), Some([only]) if only.contains("later")));
    assert!(transaction.commit().is_err(), "its other partitions would commit without this one");
}
