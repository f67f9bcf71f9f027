//! Tests what service managers and operators rely on: unattended first starts, readiness, and `cluster drain`.

use std::os::unix::net::UnixDatagram;
use std::process::{Command, Output, Stdio};
use std::time::Duration;

use ringmain_client::blocking::Client;
use ringmain_client::{ClientConfig, PartitionIndex};
use ringmain_shard::ring::CONNECTIONS_MAX;
use ringmain_wire::ids::NodeId;
use ringmain_wire::native::drain::DrainRequest;
use ringmain_wire::native::messages::CreateTopicRequest;
use rustix::process::{Resource, getrlimit};
use serde_json::{Value, json};

use super::cluster::{Cluster, create, wait};
use super::served::Served;
use super::{directory, ringmain};

/// Runs `cluster drain` against the first node, and returns its document or its error.
fn drain(cluster: &Cluster, arguments: &str) -> Result<Value, Value> {
    let line = format!("cluster drain {arguments} --format json --broker {}", cluster.native(0));
    let Output { status, stdout, stderr } = ringmain(&line).output().unwrap();
    let last_line =
        |bytes| serde_json::from_str(str::from_utf8(bytes).unwrap().lines().last().unwrap()).unwrap();
    if status.success() { Ok(serde_json::from_slice(&stdout).unwrap()) } else { Err(last_line(&stderr)) }
}

/// Returns the partitions of `orders` that a node leads.
fn led_by(client: &Client, node: u32) -> Vec<PartitionIndex> {
    let partitions =
        wait(|| client.describe_replicas("orders"), Result::is_ok).unwrap().partitions.into_iter();
    partitions.filter(|partition| partition.leader == NodeId(node)).map(|partition| partition.index).collect()
}

#[test]
fn a_drained_node_leads_nothing_and_no_second_node_may_stop() {
    let mut cluster = Cluster::start();
    let client = cluster.client(0);
    create(&client, "orders", 6, 3);
    wait(|| (1..=3).map(|node| led_by(&client, node).len()).sum::<usize>(), |led| *led == 6);

    assert_eq!(drain(&cluster, "2 --wait 30").unwrap()["drained"], true);
    wait(|| led_by(&client, 2), Vec::is_empty);
    let problems = || client.describe_cluster().unwrap().problems;
    wait(problems, |problems| problems.iter().any(|problem| problem.starts_with("node 2 is drained")));
    assert_eq!(drain(&cluster, "3").unwrap_err()["code"], "node_needed", "node 2 counts as stopped");

    cluster.stop_node(1);
    assert_eq!(drain(&cluster, "3").unwrap_err()["code"], "node_needed");
    assert_eq!(drain(&cluster, "9").unwrap_err()["code"], "unknown_node");

    cluster.start_node(1);
    assert_eq!(drain(&cluster, "3 --wait 30").unwrap()["drained"], true, "a restart ends a drain");
    assert_eq!(drain(&cluster, "3 --cancel").unwrap()["drained"], false);
    wait(problems, Vec::is_empty);
}

#[test]
fn a_node_with_the_only_replica_of_a_partition_is_drained_only_by_force() {
    let cluster = Cluster::start();
    let client = cluster.client(0);
    create(&client, "orders", 3, 3);
    let single = CreateTopicRequest { replication_factor: 1, ..CreateTopicRequest::new("single", 1) };
    client.create_topic_with_replicas(single).unwrap();
    let node = client.describe_replicas("single").unwrap().partitions[0].replicas[0].node.get();
    // The other partitions need the node too, until their replicas have caught up.
    let needed_by = || drain(&cluster, &format!("{node} --force")).unwrap()["needed_by"].take();
    wait(needed_by, |names| *names == json!(["single/0"]));
    wait(|| led_by(&client, node), Vec::is_empty);
    assert_eq!(drain(&cluster, &node.to_string()).unwrap_err()["code"], "node_needed");

    client.delete_topic("single").unwrap();
    assert_eq!(client.list_deleted_topics().unwrap().len(), 1);
    assert_eq!(needed_by(), json!([]), "a topic in the trash accepts no writes anyway");
}

#[test]
fn a_partition_in_the_trash_does_not_hold_up_a_drain() {
    let cluster = Cluster::start();
    let client = cluster.client(0);
    create(&client, "orders", 1, 3);
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    let needed = |(node, follower): (usize, u32)| {
        let response = runtime.block_on(async {
            let address = cluster.native(node).to_string();
            let client = ringmain_client::Client::connect(&address, ClientConfig::default()).await.unwrap();
            client.drain(DrainRequest { node: NodeId(follower), is_drained: None }).await.unwrap()
        });
        response.partitions.iter().find(|it| it.name.starts_with("orders")).map(|it| it.needed)
    };
    let reports = || Vec::from_iter([(0, 2), (1, 3), (2, 1)].into_iter().filter_map(needed));
    wait(reports, |needed| *needed == [2]);
    client.delete_topic("orders").unwrap();
    wait(reports, |needed| needed.is_empty());
}

#[test]
fn a_drained_node_leads_while_no_other_node_can() {
    let mut cluster = Cluster::start();
    let client = cluster.client(0);
    create(&client, "orders", 3, 3);
    drain(&cluster, "1 --wait 30").unwrap();
    drain(&cluster, "2 --force").unwrap();
    cluster.stop_node(2);
    wait(|| led_by(&client, 1).len() + led_by(&client, 2).len(), |led| *led == 3);
}

#[test]
fn the_first_user_is_created_once_and_the_service_manager_is_notified() {
    let files = directory();
    let socket = UnixDatagram::bind(files.path().join("notify")).unwrap();
    socket.set_read_timeout(Some(Duration::from_secs(30))).unwrap();
    let ports = ringmain_server::serve::LoopbackPorts::reserve(1).unwrap();
    let native = ports.addresses().next().unwrap();
    let run =
        |line: &str| ringmain(&format!("{line} --broker {native}")).current_dir(&files).output().unwrap();
    for password in ["first", "second"] {
        std::fs::write(files.path().join(password), password).unwrap();
        let line = format!(
            "serve --native {native} --kafka off --http off --shards 1 --memory 32MiB --auth required --super-user admin \
             --super-user-password-file {password} --ends-with {}",
            std::process::id()
        );
        let mut serve = ringmain(&line);
        serve.current_dir(&files).env("NOTIFY_SOCKET", "notify").stdout(Stdio::null());
        let mut broker = serve.spawn().unwrap();
        let mut message = [0; 64];
        let length = socket.recv(&mut message).unwrap();
        assert_eq!(&message[..length], b"READY=1");

        wait(|| run("user list --user admin --password-file first"), |listed| listed.status.success());
        assert!(!run("user list").status.success());
        assert_eq!(
            run(&format!("user list --user admin --password-file {password}")).status.success(),
            password == "first"
        );
        broker.kill().unwrap();
        broker.wait().unwrap();
    }
}

#[test]
fn a_bundle_goes_to_stdout_and_its_list_to_stderr() {
    let files = directory();
    let line = "debug bundle --out - --format json --data-dir . --broker 127.0.0.1:1";
    let Output { status, stdout, stderr } = ringmain(line).current_dir(&files).output().unwrap();
    let stderr = String::from_utf8(stderr).unwrap();
    assert!(status.success(), "{stderr}");
    let list: Value = serde_json::from_str(stderr.lines().last().unwrap()).unwrap();
    assert_eq!([&list["path"], &list["bytes"]], [&json!("-"), &json!(stdout.len())]);
    assert_eq!(std::fs::read_dir(&files).unwrap().count(), 0, "a container's filesystem may be read-only");
    std::fs::write(files.path().join("bundle.tar.gz"), stdout).unwrap();
    let tar = Command::new("tar").args(["tzf", "bundle.tar.gz"]).current_dir(&files).output().unwrap();
    assert!(
        tar.status.success() && str::from_utf8(&tar.stdout).unwrap().contains("/contents.json"),
        "{tar:?}"
    );
}

#[test]
fn a_node_counts_only_running_nodes_among_those_with_disk_space() {
    let mut cluster = Cluster::start();
    let client = cluster.client(0);
    let with_space = || {
        let counters = client.stats().unwrap().shards.swap_remove(0).counters;
        let nodes = counters.iter().filter_map(|counter| counter.name.strip_prefix("disk_space_on_node_"));
        nodes.collect::<String>()
    };
    wait(with_space, |nodes| nodes == "23");
    cluster.stop_node(2);
    wait(with_space, |nodes| nodes == "2");
}

#[test]
fn a_node_is_ready_without_one_of_three_but_not_without_two() {
    let mut cluster = Cluster::start();
    let native = cluster.native(0);
    let exit = |flags: &str| {
        ringmain(&format!("cluster health{flags} --broker {native}")).output().unwrap().status.code()
    };
    wait(|| exit(""), |code| *code == Some(0));
    cluster.stop_node(2);
    wait(|| [exit(""), exit(" --ready")], |codes| *codes == [Some(10), Some(0)]);
    cluster.stop_node(1);
    wait(|| exit(" --ready"), |code| *code == Some(10));
}

#[test]
fn the_descriptor_table_has_its_full_size_before_clients_connect() {
    let node = Served::start("");
    let status =
        std::fs::read_to_string(format!("/proc/{}/status", node.broker().process_id().as_raw_nonzero()))
            .unwrap();
    let size = status.lines().find_map(|line| line.strip_prefix("FDSize:")).unwrap().trim();
    let limit = getrlimit(Resource::Nofile).maximum.unwrap_or(u64::MAX);
    assert!(size.parse::<u64>().unwrap() >= limit.min(CONNECTIONS_MAX as u64), "{size} of {limit}");
}
