//! Tests whole nodes on loopback that join, leave and lose their disks.

use std::time::Duration;

use ringmain_access::login::Demand;
use ringmain_client::blocking::Client;
use ringmain_client::{
    ClientConfig, ConsumerConfig, CreateTopicRequest, Login, PartitionIndex, ProduceRecord, ProducerConfig,
    Security, Start,
};
use ringmain_server::serve::{KafkaSetup, Setup};
use ringmain_tests::cluster::Cluster;
use ringmain_tests::fixture::unpack_fixture;
use ringmain_tests::users::{change, user};
use ringmain_wire::ids::NodeId;
use ringmain_wire::kafka::create_partitions::{
    CreatePartitionsAssignment, CreatePartitionsRequest, CreatePartitionsResponse, CreatePartitionsTopic,
};
use ringmain_wire::kafka::{ErrorCode, Response};
use ringmain_wire::native::layout::{DecommissionRequest, LayoutResponse, PartitionMove, ReassignRequest};
use ringmain_wire::native::settings::SettingOverride;
use serde_json::{Value, json};

use super::cluster::{create, ends, read, wait};
use super::{directory, kafka_request, ringmain};

/// The shards of up to four nodes, of which the first starts alone.
const SHARDS: [u16; 4] = [1, 2, 1, 2];

/// Returns the setup of a node that joins through the first one, with the given id or any.
fn setup_of(nodes: &mut Cluster, node_index: usize, id: Option<u32>) -> Setup {
    nodes.ids[node_index] = NodeId(id.unwrap_or(1));
    let setup = if node_index == 0 { nodes.with_peers(0, []) } else { nodes.joining(node_index, 0) };
    Setup { has_auto_id: id.is_none(), ..setup }
}

fn start_node(nodes: &mut Cluster, node_index: usize, id: Option<u32>) -> NodeId {
    let setup = setup_of(nodes, node_index, id);
    nodes.start_as(node_index, setup).node()
}

/// Runs a command against a node, and returns its JSON output or its error.
fn run(nodes: &Cluster, node_index: usize, line: &str) -> Result<Value, String> {
    let broker = nodes.native(node_index).to_string();
    let output = ringmain(line).args(["--format", "json", "--broker", &broker]).output().unwrap();
    serde_json::from_slice(&output.stdout).map_err(|_| String::from_utf8(output.stderr).unwrap())
}

/// Waits until `members` nodes are voters, including for the metadata, which the first node keeps to itself briefly after they join.
fn wait_until_fault_tolerant(nodes: &Cluster, members: usize) {
    (0..members).for_each(|node_index| nodes.wait_for_voters(node_index, members));
}

/// Waits until a node knows `members` members and no partition is moving.
fn at_rest(nodes: &Cluster, node_index: usize, members: usize) -> LayoutResponse {
    let client = nodes.connect(node_index);
    let is_at_rest = |layout: &LayoutResponse| layout.nodes.len() == members && layout.under_way.is_empty();
    wait(|| client.layout(true).unwrap(), is_at_rest)
}

#[test]
fn a_directory_of_each_release_becomes_the_first_of_three_and_leaves_all_its_records_behind() {
    for name in ["data-directory-1", "data-directory-2"] {
        let mut nodes = Cluster::new(&SHARDS);
        unpack_fixture(name, nodes.directories[0].path()).unwrap();
        let first = start_node(&mut nodes, 0, None);
        let before = ends(&nodes.connect(0));
        assert!(before.iter().any(|(.., start, end)| end > start), "{before:?}");
        assert_eq!(
            [1, 2, 3].map(|node_index| start_node(&mut nodes, node_index, None)),
            [1, 2, 3].map(NodeId)
        );
        at_rest(&nodes, 1, 4);
        nodes.connect(1).decommission(DecommissionRequest { node: first, ..Default::default() }).unwrap();
        let layout = at_rest(&nodes, 1, 3);
        nodes.stop_node(0);
        assert_eq!(layout.former_nodes, [first]);
        let mut placements = layout.topics.iter().flat_map(|topic| &topic.partitions);
        assert!(placements.all(|replicas| replicas.len() == 3 && !replicas.contains(&first)), "{layout:?}");

        // The node finds the others without its seed node.
        nodes.stop_node(2);
        assert_eq!(start_node(&mut nodes, 2, None), NodeId(2));
        let client = nodes.connect(2);
        assert_eq!(ends(&client), before, "{name}");
        for (topic, index, start, end) in &before {
            let consumer = client.consumer(ConsumerConfig::default());
            consumer.assign(topic, *index, Start::Beginning).unwrap();
            let records = consumer.records().take((end - start) as usize);
            assert!(records.map(|record| record.unwrap().offset.get()).eq(*start..*end), "{topic}/{index}");
        }
    }
}

#[test]
fn new_added_and_internal_partitions_avoid_a_node_that_is_down() {
    let mut nodes = Cluster::new(&SHARDS);
    for node_index in 0..4 {
        start_node(&mut nodes, node_index, Some(node_index as u32 + 1));
    }
    at_rest(&nodes, 0, 4);
    let client = nodes.connect(0);
    create(&client, "grown", 1, 2);
    nodes.stop_node(2);
    for client in [0, 1, 3].map(|node_index| nodes.connect(node_index)) {
        wait(|| client.describe_cluster().unwrap().nodes[2].reachable, |is_reachable| !is_reachable);
    }

    for replicas in 1..=4 {
        let request = CreateTopicRequest::new(format!("replicas-{replicas}"), 4);
        client
            .create_topic_with_replicas(CreateTopicRequest { replication_factor: replicas, ..request })
            .unwrap();
    }
    client.add_partitions("grown", 5).unwrap();
    let producer = client.producer(ProducerConfig::default());
    producer.send("replicas-4", &ProduceRecord::new("order")).unwrap().wait().unwrap();
    let mut member =
        client.subscribe("billing", &["replicas-4"], ringmain_client::GroupConfig::default()).unwrap();
    member.next_record().unwrap();

    let topics = client.layout(true).unwrap().topics;
    let names: Vec<&str> = topics.iter().map(|topic| topic.name.as_str()).collect();
    assert_eq!(
        names,
        ["__consumer_offsets", "grown", "replicas-1", "replicas-2", "replicas-3", "replicas-4"]
    );
    for topic in &topics[..5] {
        let mut new = topic.partitions.iter().skip(usize::from(topic.name == "grown"));
        assert!(new.all(|replicas| !replicas.contains(&NodeId(3))), "{topic:?}");
    }
}

#[test]
fn a_group_of_a_single_node_goes_on_beside_a_second_one() {
    let mut nodes = Cluster::new(&SHARDS);
    start_node(&mut nodes, 0, None);
    let client = nodes.connect(0);
    create(&client, "orders", 1, 1);
    for offset in 0..2 {
        client
            .producer(ProducerConfig::default())
            .send("orders", &ProduceRecord::new("order"))
            .unwrap()
            .wait()
            .unwrap();
        let mut member =
            client.subscribe("billing", &["orders"], ringmain_client::GroupConfig::default()).unwrap();
        assert_eq!(member.next_record().unwrap().offset.get(), offset);
        member.commit().unwrap();
        member.leave().unwrap();
        if offset == 0 {
            start_node(&mut nodes, 1, None);
            at_rest(&nodes, 0, 2);
        }
    }
}

#[test]
fn the_last_of_three_continues_after_accepted_loss_and_partitions_move_again() {
    let mut nodes = Cluster::new(&SHARDS);
    assert_eq!(
        [0, 1, 2].map(|node_index| start_node(&mut nodes, node_index, Some(node_index as u32 + 1))),
        [1, 2, 3].map(NodeId)
    );
    at_rest(&nodes, 0, 3);
    let client = nodes.connect(0);
    create(&client, "orders", 1, 3);
    let write = |value: &str| {
        let producer = client.producer(ProducerConfig::default());
        producer.send("orders", &ProduceRecord::new(value)).unwrap().wait().unwrap();
    };
    write("before");
    wait(
        || client.describe_replicas("orders").unwrap(),
        |topic| topic.partitions[0].replicas.iter().all(|replica| replica.in_sync && replica.lag == 0),
    );

    for node_index in [1, 2] {
        nodes.stop_node(node_index);
        nodes.directories[node_index] = directory();
    }
    let loss = wait(|| client.recover(None).unwrap(), |loss| loss.away.len() == 2);
    assert!(client.recover(Some(loss.cluster_id)).is_err(), "they may come back with their records");
    for node_index in [1, 2] {
        start_node(&mut nodes, node_index, Some(node_index as u32 + 1));
    }
    let loss =
        wait(|| client.recover(None).unwrap(), |loss| loss.away.is_empty() && !loss.partitions.is_empty());
    assert_eq!(loss.partitions[0].end.map(ringmain_wire::ids::Offset::get), Some(1));
    assert!(client.recover(Some([7; 16])).is_err(), "it is another cluster");
    client.recover(Some(loss.cluster_id)).unwrap();
    wait(|| client.recover(None).unwrap(), |loss| loss.has_controller && loss.partitions.is_empty());
    write("after");
    wait(|| client.layout(false).unwrap(), |layout| !layout.recoveries.is_empty());

    for target in [vec![NodeId(2)], vec![NodeId(1), NodeId(3)]] {
        let wanted = PartitionMove {
            topic: "orders".to_owned(),
            index: PartitionIndex(0),
            nodes: Some(target.clone()),
        };
        client.reassign(ReassignRequest { moves: vec![wanted], throttle: None }).unwrap();
        assert_eq!(at_rest(&nodes, 0, 3).topics[0].partitions, [target]);
        assert_eq!(read(&client, "orders", 0, 2), [(0, "before".to_owned()), (1, "after".to_owned())]);
    }
}

#[test]
fn partitions_whose_only_replicas_are_lost_are_listed_by_a_node_of_several_shards() {
    let mut nodes = Cluster::new(&SHARDS);
    assert_eq!(
        [0, 1, 2].map(|node_index| start_node(&mut nodes, node_index, Some(node_index as u32 + 1))),
        [1, 2, 3].map(NodeId)
    );
    at_rest(&nodes, 0, 3);
    wait_until_fault_tolerant(&nodes, 3);
    let client = nodes.connect(1);
    client.create_topic_with_replicas(CreateTopicRequest::new("clicks", 12)).unwrap();
    let placements =
        wait(|| client.layout(true).unwrap().topics, |topics| !topics.is_empty()).remove(0).partitions;
    let lost = (0..).zip(&placements).filter(|(_, replicas)| **replicas != [NodeId(2)]);
    let lost: Vec<u32> = lost.map(|(index, _)| index).collect();
    assert_eq!(lost.len(), 8, "{placements:?}");

    [0, 2].into_iter().for_each(|node_index| nodes.stop_node(node_index));
    for node_index in [0, 2] {
        nodes.directories[node_index] = directory();
        let join = vec![("127.0.0.1".to_owned(), nodes.rpc[1].port())];
        let mut setup = setup_of(&mut nodes, node_index, Some(node_index as u32 + 1));
        setup.cluster.as_mut().unwrap().join = join;
        nodes.start_as(node_index, setup);
    }
    let loss = wait(|| client.recover(None).unwrap(), |loss| loss.emptied.len() == 2);
    let mut listed: Vec<u32> = loss.partitions.iter().map(|orphan| orphan.index.get()).collect();
    listed.sort_unstable();
    assert_eq!(listed, lost);
}

#[test]
fn every_node_describes_assigned_partitions_their_moves_and_a_node_that_is_down() {
    let mut nodes = Cluster::new(&SHARDS);
    for node_index in 0..4 {
        start_node(&mut nodes, node_index, Some(node_index as u32 + 1));
    }
    at_rest(&nodes, 0, 4);
    wait(|| run(&nodes, 1, "topic create orders --replica-assignment 2:1:4,1:2:3"), Result::is_ok).unwrap();
    wait(|| run(&nodes, 1, "topic create single --replica-assignment 4"), Result::is_ok).unwrap();
    assert!(run(&nodes, 1, "topic create other --replica-assignment 9").unwrap_err().contains("no node 9"));
    assert!(nodes.connect(1).add_partitions("single/4", 2).is_err());
    let producer = nodes.connect(0).producer(ProducerConfig::default());
    producer.send("single", &ProduceRecord::new("order")).unwrap().wait().unwrap();

    let status =
        |nodes: &Cluster, node_index| run(nodes, node_index, "cluster info").unwrap()["status"].take();
    let column = |status: &Value, name: &str| {
        (0..4).map(|node| status["nodes"][node][name].clone()).collect::<Value>()
    };
    let addresses: Value = (0..4).map(|node_index| nodes.rpc[node_index].to_string()).collect();
    for node_index in 0..4 {
        let is_healthy = |status: &Value| {
            let last = &status["nodes"][3];
            ["leaderless", "under_replicated", "unreported"].iter().all(|name| status[name] == 0)
                && column(status, "replicas") == json!([2, 2, 1, 2])
                && last["stored_bytes"].as_u64() > Some(0)
                && last["disk_free_bytes"].as_u64() > Some(0)
        };
        assert_eq!(column(&wait(|| status(&nodes, node_index), is_healthy), "address"), addresses);
    }

    nodes.stop_node(3);
    let expected = json!([
        {"topic": "single", "partition": 0, "leader": null, "replicas": [4], "in_sync": []},
        {"topic": "orders", "partition": 0, "leader": 2, "replicas": [2, 1, 4], "in_sync": [1, 2]},
    ]);
    // The partitions and the states come from separate requests, and a stalled node is briefly down too.
    let is_degraded = |status: &Value| {
        status["unhealthy_partitions"] == expected
            && column(status, "state") == json!(["up", "up", "up", "down"])
    };
    let degraded = wait(|| status(&nodes, 2), is_degraded);
    assert_eq!(degraded["nodes"][3]["stored_bytes"], Value::Null);
    assert!(run(&nodes, 2, "topic create other --replica-assignment 4").unwrap_err().contains("are down"));

    let target = Some([1, 2, 4].map(NodeId).to_vec());
    let moves = vec![PartitionMove { topic: "orders".to_owned(), index: PartitionIndex(1), nodes: target }];
    nodes.connect(0).reassign(ReassignRequest { moves, throttle: None }).unwrap();
    wait(
        || status(&nodes, 2)["moves"][0].clone(),
        |moving| moving["waits_for"] == json!([4]) && moving["bytes_total"] == 0,
    );
}

#[test]
fn partitions_added_through_kafka_keep_their_assignment_after_a_restart() {
    let mut nodes = Cluster::new(&SHARDS);
    start_node(&mut nodes, 0, Some(1));
    let setup =
        Setup { kafka: Some(KafkaSetup::at(([127, 0, 0, 1], 0).into())), ..setup_of(&mut nodes, 1, Some(2)) };
    nodes.start_as(1, setup);
    at_rest(&nodes, 1, 2);
    wait(|| run(&nodes, 1, "topic create orders --replica-assignment 2"), Result::is_ok).unwrap();
    let add = |brokers: &[&[i32]]| {
        let assignments = brokers.iter().map(|ids| CreatePartitionsAssignment { broker_ids: ids.to_vec() });
        let topics = vec![CreatePartitionsTopic {
            name: "orders",
            count: 4,
            assignments: Some(assignments.collect()),
        }];
        let request = CreatePartitionsRequest { topics, timeout_ms: 30_000, validate_only: false };
        let response = kafka_request(nodes.node(1), 3, &request);
        CreatePartitionsResponse::decode(&response, 3).unwrap().1.results[0].error_code
    };
    assert_eq!(add(&[&[2], &[2]]), ErrorCode::InvalidReplicaAssignment);
    assert_eq!(add(&[&[2], &[2], &[9]]), ErrorCode::InvalidReplicaAssignment);
    assert_eq!(add(&[&[2], &[2], &[1, 2]]), ErrorCode::InvalidReplicaAssignment);
    assert_eq!(add(&[&[2], &[2], &[1]]), ErrorCode::None);

    nodes.stop_node(1);
    start_node(&mut nodes, 1, Some(2));
    // A restarted node applies its last metadata records only once it hears that they are committed.
    let has_grown = |layout: &LayoutResponse| {
        layout.topics.iter().any(|topic| topic.name == "orders" && topic.partitions.len() == 4)
    };
    for node_index in 0..2 {
        let layout =
            wait(|| nodes.connect(node_index).layout(true), |it| it.as_ref().is_ok_and(has_grown)).unwrap();
        let orders = layout.topics.iter().find(|topic| topic.name == "orders").unwrap();
        assert_eq!(orders.partitions, [2, 2, 2, 1].map(|node| vec![NodeId(node)]));
    }
}

#[test]
fn unhealthy_partitions_are_all_counted_but_listed_only_for_visible_topics() {
    let mut nodes = Cluster::new(&SHARDS);
    let [first, _] = [0, 1].map(|index| {
        let setup = Setup { logins: Demand::Optional, ..setup_of(&mut nodes, index, Some(index as u32 + 1)) };
        nodes.start_as(index, setup).native()
    });
    at_rest(&nodes, 0, 2);
    change(first, &Security::default(), [user("ann", Some("pencil"))]).unwrap();
    for line in [
        "topic create visible --replica-assignment 2",
        "topic create hidden --replica-assignment 2",
        "acl allow --user ANONYMOUS --operation describe --cluster",
        "acl allow --user ANONYMOUS --operation describe --topic visible",
        "acl trial off",
    ] {
        wait(|| run(&nodes, 0, line), Result::is_ok).unwrap();
    }
    nodes.stop_node(1);
    let status = || run(&nodes, 0, "cluster info").unwrap()["status"].take();
    // While a node has no lease, it counts partitions but names none.
    let is_listed = |status: &Value| status["leaderless"] == 2 && status["unhealthy_partitions"] != json!([]);
    assert_eq!(
        wait(status, is_listed)["unhealthy_partitions"],
        json!([{"topic": "visible", "partition": 0, "leader": null, "replicas": [2], "in_sync": []}])
    );
}

#[test]
fn balance_separates_the_large_partitions_of_a_quiet_cluster_and_then_moves_nothing() {
    let mut nodes = Cluster::new(&SHARDS);
    start_node(&mut nodes, 0, Some(1));
    start_node(&mut nodes, 1, Some(2));
    at_rest(&nodes, 0, 2);
    for (topic, node) in [("a", 1), ("b", 1), ("c", 2), ("d", 2)] {
        wait(|| run(&nodes, 0, &format!("topic create {topic} --replica-assignment {node}")), Result::is_ok)
            .unwrap();
    }
    let (producer, value) = (nodes.connect(0).producer(ProducerConfig::default()), "x".repeat(500_000));
    for topic in ["a", "b"].repeat(3) {
        producer.send(topic, &ProduceRecord::new(&value)).unwrap().wait().unwrap();
    }
    let balance = || {
        let is_even = |result: &Result<Value, String>| {
            result.as_ref().is_ok_and(|report| report["caveats"] == json!([]))
        };
        wait(|| run(&nodes, 1, "cluster balance --measure 0 --wait 30"), is_even).unwrap()
    };
    assert_eq!(balance()["plan"]["partitions"].as_array().unwrap().len(), 2);
    let again = balance();
    assert_eq!(again["plan"]["partitions"], json!([]));
    assert!(again["nodes"][1]["before"]["stored_bytes"].as_u64() > Some(1_500_000), "{again}");
}

#[test]
fn a_decommissioned_node_reports_its_users_so() {
    let mut nodes = Cluster::new(&SHARDS);
    let [first, second] = [0, 1].map(|index| {
        let setup = Setup { logins: Demand::Optional, ..setup_of(&mut nodes, index, Some(index as u32 + 1)) };
        nodes.start_as(index, setup).native()
    });
    at_rest(&nodes, 1, 2);
    change(first, &Security::default(), [user("ann", Some("pencil"))]).unwrap();
    nodes.connect(0).decommission(DecommissionRequest { node: NodeId(2), ..Default::default() }).unwrap();
    for security in [Security::default(), Security::default().with_login(Login::new("ann", "pencil"))] {
        let error = || {
            let config =
                ClientConfig { request_timeout: Duration::from_millis(500), ..ClientConfig::default() };
            let client = Client::connect_with(&second.to_string(), config, security.clone());
            format!("{:?}", client.and_then(|client| client.through_one_node().list_topics(false)).err())
        };
        wait(error, |error| error.contains("has been decommissioned"));
    }
}

#[test]
fn runtime_settings_reach_a_joining_node_and_can_be_changed_through_it() {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    let mut nodes = Cluster::new(&SHARDS);
    let mut expected = Vec::new();
    for (index, node) in [None, Some(NodeId(1))].into_iter().enumerate() {
        start_node(&mut nodes, index, Some(index as u32 + 1));
        let address = nodes.node(index).native().to_string();
        let rate = SettingOverride {
            node,
            key: "cluster.catch_up_rate".to_owned(),
            value: Some("70000".to_owned()),
        };
        expected.push(rate.clone());
        runtime.block_on(async {
            let client = ringmain_client::Client::connect(&address, ClientConfig::default()).await.unwrap();
            client.alter_broker_setting(rate).await.unwrap();
            assert_eq!(client.broker_settings().await.unwrap().overrides, expected);
        });
    }
}

#[test]
fn groups_and_queues_skip_no_record_after_the_disk_of_a_sole_replica_is_replaced() {
    let mut nodes = Cluster::new(&SHARDS);
    (0..3).for_each(|node_index| _ = start_node(&mut nodes, node_index, Some(node_index as u32 + 1)));
    at_rest(&nodes, 0, 3);
    wait_until_fault_tolerant(&nodes, 3);
    wait(|| run(&nodes, 0, "topic create jobs --replica-assignment 3"), Result::is_ok).unwrap();
    let client = nodes.connect(0);
    let produce = |count| {
        let producer = client.producer(ProducerConfig::default());
        (0..count)
            .for_each(|_| _ = producer.send("jobs", &ProduceRecord::new("job")).unwrap().wait().unwrap());
    };
    produce(2);
    for seek in
        ["group seek readers --topic jobs --to end", "group seek workers --queue --topic jobs --to end"]
    {
        wait(|| run(&nodes, 0, seek), Result::is_ok).unwrap();
    }
    wait_until_fault_tolerant(&nodes, 3);
    for lag in [3, 5] {
        nodes.stop_node(2);
        nodes.directories[2] = directory();
        start_node(&mut nodes, 2, Some(3));
        super::resumes::give_up_disk(&nodes);
        produce(lag);
        wait_until_fault_tolerant(&nodes, 3);
        for (group, kind) in [("readers", ""), ("workers", " --queue")] {
            let describe = || run(&nodes, 0, &format!("group describe {group}"));
            wait(describe, |it| it.as_ref().is_ok_and(|it| it["lag"] == lag)).unwrap();
            wait(
                || run(&nodes, 0, &format!("group seek {group}{kind} --topic jobs --to end")),
                Result::is_ok,
            )
            .unwrap();
        }
    }
}

#[test]
fn nodes_of_one_host_share_no_partition_and_commands_name_their_hosts() {
    let (mut nodes, hosts) = (Cluster::new(&SHARDS), ["x", "x", "x", "y"]);
    for (node_index, host) in hosts.into_iter().enumerate() {
        let setup = Setup {
            host: Some(host.to_owned()),
            ..setup_of(&mut nodes, node_index, Some(node_index as u32 + 1))
        };
        nodes.start_as(node_index, setup);
    }
    let hosts_in = |nodes: &Value| -> Value {
        nodes.as_array().into_iter().flatten().map(|node| node["host"].clone()).collect()
    };
    let info = || run(&nodes, 0, "cluster info").map(|info| hosts_in(&info["status"]["nodes"]));
    wait(info, |listed| *listed == Ok(json!(hosts))).unwrap();
    // The metadata's voters have followed: node 4 has replaced one of the first three.
    assert!(at_rest(&nodes, 0, 4).nodes[3].votes);

    let client = nodes.connect(0);
    create(&client, "orders", 4, 2);
    let placed = client.layout(true).unwrap().topics.remove(0).partitions;
    assert!(placed.iter().all(|replicas| replicas.contains(&NodeId(4))), "{placed:?}");
    let balance = wait(|| run(&nodes, 0, "cluster balance --measure 0"), Result::is_ok).unwrap();
    assert_eq!(hosts_in(&balance["nodes"]), json!(hosts));

    let warnings =
        || wait(|| run(&nodes, 0, "cluster health"), Result::is_ok).unwrap()["warnings"].to_string();
    assert_eq!(warnings(), "null");
    run(&nodes, 0, "topic create crowded --replica-assignment 1:2,1:4").unwrap();
    assert!(warnings().contains("replicas share a host in 1 partition;"));
}
