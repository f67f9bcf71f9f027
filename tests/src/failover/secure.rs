//! Nodes without TLS turn to it one after the other, under load. Then the clients do, and after that the nodes refuse everything else.

use std::path::Path;
use std::process::{Command, Stdio};

use ringmain_client::Tls;

use super::follower::wait_until_replicas_in_sync;
use super::load::Load;
use super::nodes::Nodes;
use super::report::{is_sound, judge};
use super::{AROUND, FailoverError, NODES, PROGRAM, TOPIC, WHOLE_WITHIN, create_topic};
use crate::history::History;
use crate::siege::goals::{Figures, Goal, Judgement};
use crate::siege::latencies::milliseconds;

/// Each node is to lead one.
const PARTITIONS: u32 = NODES as u32;
/// A node that is asked to stop lets others lead first.
const GAP_GOAL: Goal = Goal::Below(1_000.0);
/// Whoever sends a record hears that it is there.
const GIVEN_UP_GOAL: Goal = Goal::Below(1.0);

/// Turns a cluster to TLS under so many records a second.
///
/// # Errors
/// When a record is lost, or a node does not come back.
pub fn run(rate: u32, judgement: Judgement) -> Result<(), FailoverError> {
    let mut figures = Figures::of(format!("from plain to TLS under {rate} records/s"));
    let mut nodes = Nodes::new(None)?;
    let certificates = nodes.place().join("certificates");
    generate(&nodes.place().join(PROGRAM), &certificates)?;
    nodes.start_all()?;
    for is_required in [false, true] {
        let turned = turn(&mut nodes, &certificates, is_required, rate, &mut figures);
        let history = nodes.explain(turned, is_sound)?;
        judge(&history)?;
        // From now on they could do without plain connections.
        nodes.set_security(Tls::trusting_file(certificates.join("ca.pem"))?.into());
    }
    figures.finish(judgement)?;
    Ok(())
}

/// Certificates of one authority for all nodes.
fn generate(program: &Path, directory: &Path) -> Result<(), FailoverError> {
    for node in 1..=NODES {
        let mut command = Command::new(program);
        command.args(["generate", "certificates", "--names", "127.0.0.1", "--node", &node.to_string()]);
        let ended = command.arg("--out").arg(directory).stdout(Stdio::null()).status()?;
        if !ended.success() {
            return Err(std::io::Error::other(format!("no certificate for node {node}: {ended}")).into());
        }
    }
    Ok(())
}

/// Starts one node after the other with a certificate, and in the end without anything else.
fn turn(
    nodes: &mut Nodes,
    certificates: &Path,
    is_required: bool,
    rate: u32,
    figures: &mut Figures,
) -> Result<History, FailoverError> {
    let client = nodes.wait_until_healthy(WHOLE_WITHIN)?;
    if is_required {
        // What these clients read is judged from its first record on.
        client.delete_topic(TOPIC)?;
    }
    create_topic(&client, PARTITIONS)?;
    let load = Load::start(nodes, &nodes.brokers(), rate, PARTITIONS)?;
    load.wait(AROUND);
    load.begin_gap();
    for node in 0..NODES {
        nodes.end(node, WHOLE_WITHIN)?;
        nodes.set_extra_args(node, settings(certificates, node, is_required));
        nodes.start(node)?;
        wait_until_replicas_in_sync(nodes, &load)?;
    }
    let words = if is_required {
        "without an acknowledgement while nodes refuse plain connections"
    } else {
        "without an acknowledgement while nodes turn to TLS"
    };
    figures.add(words, milliseconds(load.longest_gap()), "ms", GAP_GOAL);
    let history = load.finish(nodes)?;
    let given_up = history.sent() - history.acknowledged();
    figures.add("records given up meanwhile", given_up as f64, "", GIVEN_UP_GOAL);
    Ok(history)
}

fn settings(certificates: &Path, node: usize, is_required: bool) -> Vec<String> {
    let file = |name: String| certificates.join(name).display().to_string();
    let number = node + 1;
    let mut settings = vec![
        "--tls-cert".to_owned(),
        file(format!("node-{number}.pem")),
        "--tls-key".to_owned(),
        file(format!("node-{number}.key")),
        "--tls-node-ca".to_owned(),
        file("ca.pem".to_owned()),
        "--kafka-tls".to_owned(),
        "off".to_owned(),
    ];
    if is_required {
        settings.extend(["--tls", "required"].map(str::to_owned));
    }
    settings
}
