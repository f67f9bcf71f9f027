//! Breaks single links and blocks single ports between running nodes, and checks what new clients can do.

use std::fs::File;
use std::io;
use std::process::Command;
use std::time::Duration;

use ringmain_tests::process::PROGRAM;
use ringmain_tests::wait::wait_until;

use super::network::{Host, Network};
use super::nodes::Nodes;
use super::{FailoverError, NODES, TOPIC, WHOLE_WITHIN, create_topic};
use crate::interop::raw::listed_brokers;

const PARTITIONS: u32 = 6;
/// A topic with one replica of each partition.
const UNREPLICATED: &str = "unreplicated";
/// The default ports at which the two shards of a node accept other nodes.
const RPC_PORTS: [u16; 2] = [33092, 33101];
/// Far less than the 15 minutes after which TCP gives up by default.
const CLOSED_WITHIN: Duration = Duration::from_secs(40);

/// Runs each fault on a new cluster, which must recover afterwards.
///
/// # Errors
/// Returns an error if a command fails or misses a record, or the cluster does not recover.
pub fn run(network: &Network) -> Result<(), FailoverError> {
    for fault in [break_link, block_second_port, block_first_port] {
        let mut nodes = Nodes::new(Some(network.clone()))?;
        nodes.shards = [2; NODES];
        nodes.start_all()?;
        let check = || {
            create_topic(&nodes.wait_until_healthy(WHOLE_WITHIN)?, PARTITIONS)?;
            nodes.wait_until_replicas_in_sync(WHOLE_WITHIN)?;
            fault(&nodes, network)?;
            network.heal()?;
            nodes.wait_until_replicas_in_sync(WHOLE_WITHIN)
        };
        let checked = check();
        nodes.explain(checked, |()| true)?;
    }
    Ok(())
}

/// Breaks the link between the controller and another node while the third is drained, so that no leader can move away from it.
fn break_link(nodes: &Nodes, network: &Network) -> io::Result<()> {
    command(nodes, &[0], "cluster drain 3 --wait 30", "")?;
    command(nodes, &[0], &format!("topic create {UNREPLICATED} --replica-assignment 1,2,1,2,1,2"), "")?;
    let unreplicated = write_through_all(nodes, UNREPLICATED)?;
    for (from, to) in [(0, 1), (1, 0)] {
        network.cut(Host::Node(from), to)?;
    }
    let is_retransmitting = || [(0, 1), (1, 0)].map(|(from, to)| network.is_retransmitting(from, to).ok());
    expect("the link breaks", WHOLE_WITHIN, || is_retransmitting() == [Some(true); 2])?;
    let written = write_through_all(nodes, TOPIC)?;
    for node in 0..NODES {
        read(nodes, &[node], &format!("{TOPIC} -e"), &written)?;
        read(nodes, &[node], &format!("{UNREPLICATED} -e"), &unreplicated)?;
    }
    expect(
        "each partition has a replica that is behind, and only the metadata log is offline",
        WHOLE_WITHIN,
        || {
            ["partitions_catching_up", "partitions_without_leader"].map(|name| total(nodes, name))
                == [Some(PARTITIONS.into()), Some(1)]
        },
    )?;
    expect("silent connections are closed", CLOSED_WITHIN, || is_retransmitting() == [Some(false); 2])?;
    // Now only node 3 has a way to all leaders, so a client of node 2 must move there.
    network.cut(Host::Clients, 0)?;
    read(nodes, &[1, 2], &format!("{TOPIC} -n {}", written.len()), &written)
}

/// Blocks the port of a node's second shard. The coordinators there must move, because other nodes forward requests to them.
fn block_second_port(nodes: &Nodes, network: &Network) -> io::Result<()> {
    let written = write_through_all(nodes, TOPIC)?;
    let read_in_group = |node, group| read(nodes, &[node], &format!("{TOPIC} -e --group {group}"), &written);
    read_in_group(0, "first".to_owned())?;
    network.block_port(1, RPC_PORTS[1])?;
    for node in 0..NODES {
        expect("groups can be listed", CLOSED_WITHIN, || command(nodes, &[node], "group list", "").is_ok())?;
        (0..4).try_for_each(|group| read_in_group(node, format!("{node}-{group}")))?;
    }
    Ok(())
}

/// Blocks the port of a node's first shard. The node loses its lease, although its other shard still hears from the cluster.
fn block_first_port(nodes: &Nodes, network: &Network) -> io::Result<()> {
    network.block_port(2, RPC_PORTS[0])?;
    let brokers = nodes.kafka_brokers();
    let broker = brokers.rsplit(',').next().unwrap_or_default().parse().map_err(io::Error::other)?;
    expect("every shard sends Kafka clients to the other nodes", CLOSED_WITHIN, || {
        (0..20).all(|_| listed_brokers(broker, TOPIC) == Some(vec![1, 2]))
    })
}

fn expect(what: &str, limit: Duration, is_true: impl FnMut() -> bool) -> io::Result<()> {
    if wait_until(limit, is_true) {
        Ok(())
    } else {
        Err(io::Error::other(format!("not within {limit:?}: {what}")))
    }
}

/// Sums a counter over all shards of all nodes.
fn total(nodes: &Nodes, name: &str) -> Option<u64> {
    let of_node = |node| {
        let stats = nodes.connect(&nodes.broker(node)).ok()?.stats().ok()?;
        let counters = stats.shards.iter().flat_map(|shard| &shard.counters);
        Some(counters.filter(|counter| counter.name == name).map(|counter| counter.value).sum::<u64>())
    };
    (0..NODES).map(of_node).sum()
}

/// Writes a record to each partition through each node. Returns their values in ascending order.
fn write_through_all(nodes: &Nodes, topic: &str) -> io::Result<Vec<String>> {
    let mut written = Vec::new();
    for node in 0..NODES {
        for partition in 0..PARTITIONS {
            let value = format!("{node}-{partition}");
            command(
                nodes,
                &[node],
                &format!("topic produce {topic} --partition {partition} --timeout 30"),
                &value,
            )?;
            written.push(value);
        }
    }
    Ok(written)
}

/// Checks that `topic consume` prints the written values.
fn read(nodes: &Nodes, bootstrap: &[usize], arguments: &str, written: &[String]) -> io::Result<()> {
    let output = command(nodes, bootstrap, &format!("topic consume {arguments}"), "")?;
    let mut read: Vec<_> = output.lines().collect();
    read.sort_unstable();
    if read != written {
        return Err(io::Error::other(format!("`{arguments}` through {bootstrap:?} has read {read:?}")));
    }
    Ok(())
}

/// Runs the command line with these nodes as its bootstrap addresses, and returns its output.
fn command(nodes: &Nodes, bootstrap: &[usize], arguments: &str, input: &str) -> io::Result<String> {
    let brokers = bootstrap.iter().map(|&node| nodes.broker(node)).collect::<Vec<_>>().join(",");
    let path = nodes.scratch().join("input");
    std::fs::write(&path, input)?;
    let output = Command::new("timeout")
        .arg("60")
        .arg(nodes.scratch().join(PROGRAM))
        .args(arguments.split(' '))
        .args(["--broker", &brokers])
        .stdin(File::open(path)?)
        .output()?;
    if !output.status.success() {
        let error = String::from_utf8_lossy(&output.stderr);
        return Err(io::Error::other(format!("`{arguments}` through {brokers}, {}: {error}", output.status)));
    }
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}
