//! Breaks the link between the controller and another node while the third is drained, so that no leader can move away from it.

use std::fs::File;
use std::io;
use std::process::Command;
use std::time::Duration;

use super::network::{Host, Network};
use super::nodes::Nodes;
use super::{FailoverError, NODES, PROGRAM, TOPIC, WHOLE_WITHIN, create_topic, wait_for};

const PARTITIONS: u32 = 6;
/// Far less than the 15 minutes after which TCP gives up by default.
const CLOSED_WITHIN: Duration = Duration::from_secs(40);

/// Checks that new clients of every node write and read all partitions, and that the silent connections are replaced.
///
/// # Errors
/// Returns an error if a command fails or misses a record, or the cluster does not recover.
pub fn run(network: &Network) -> Result<(), FailoverError> {
    let mut nodes = Nodes::new(Some(network.clone()))?;
    nodes.shards = [2; NODES];
    nodes.start_all()?;
    let checked = check(&nodes, network);
    nodes.explain(checked, |()| true)
}

fn check(nodes: &Nodes, network: &Network) -> Result<(), FailoverError> {
    let client = nodes.wait_until_healthy(WHOLE_WITHIN)?;
    create_topic(&client, PARTITIONS)?;
    nodes.wait_until_replicas_in_sync(WHOLE_WITHIN)?;
    command(nodes, 0, "cluster drain 3 --wait 30", "")?;
    for (from, to) in [(0, 1), (1, 0)] {
        network.cut(Host::Node(from), to)?;
    }
    let is_retransmitting = || [(0, 1), (1, 0)].map(|(from, to)| network.is_retransmitting(from, to).ok());
    if !wait_for(WHOLE_WITHIN, || is_retransmitting() == [Some(true); 2]) {
        return Err(io::Error::other("the link still works").into());
    }
    let mut written = Vec::new();
    for node in 0..NODES {
        for partition in 0..PARTITIONS {
            let value = format!("{node}-{partition}");
            command(
                nodes,
                node,
                &format!("topic produce {TOPIC} --partition {partition} --timeout 30"),
                &value,
            )?;
            written.push(value);
        }
    }
    for node in 0..NODES {
        let output = command(nodes, node, &format!("topic consume {TOPIC} -e"), "")?;
        let mut read: Vec<_> = output.lines().collect();
        read.sort_unstable();
        if read != written {
            return Err(io::Error::other(format!("a client of node {} has read {read:?}", node + 1)).into());
        }
    }
    if !wait_for(CLOSED_WITHIN, || is_retransmitting() == [Some(false); 2]) {
        return Err(io::Error::other("connections wait for TCP's retransmissions").into());
    }
    network.heal()?;
    nodes.wait_until_replicas_in_sync(WHOLE_WITHIN)
}

/// Runs the command line with one node as its only bootstrap address, and returns its output.
fn command(nodes: &Nodes, node: usize, arguments: &str, input: &str) -> io::Result<String> {
    let path = nodes.scratch().join("input");
    std::fs::write(&path, input)?;
    let output = Command::new(nodes.scratch().join(PROGRAM))
        .args(arguments.split(' '))
        .args(["--broker", &nodes.broker(node)])
        .stdin(File::open(path)?)
        .output()?;
    if !output.status.success() {
        let error = String::from_utf8_lossy(&output.stderr);
        return Err(io::Error::other(format!("`{arguments}` through node {}: {error}", node + 1)));
    }
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}
