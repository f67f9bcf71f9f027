//! Tests a rolling migration to TLS under load: first the nodes switch one by one, then the clients, and finally the nodes reject
//! plaintext.

use std::path::Path;
use std::process::{Command, Stdio};

use ringmain_client::Tls;
use ringmain_tests::process::PROGRAM;

use super::follower::wait_until_replicas_in_sync;
use super::load::Load;
use super::nodes::Nodes;
use super::report::{evaluate, is_sound};
use super::{AROUND, FailoverError, NODES, TOPIC, WHOLE_WITHIN, create_topic};
use crate::siege::goals::{Figures, Goal, Reporting};
use crate::siege::latencies::milliseconds;
use ringmain_sim::history::History;

/// One partition for each node to lead.
const PARTITIONS: u32 = NODES as u32;
/// A node that is shutting down transfers its leaderships first.
const GAP_GOAL: Goal = Goal::Below(1_000.0);
/// Every record that is sent must be acknowledged.
const GIVEN_UP_GOAL: Goal = Goal::Below(1.0);

/// Migrates a cluster to TLS under a load of `rate` records per second.
///
/// # Errors
/// Returns an error if a record is lost or a node does not come back.
pub fn run(rate: u32, reporting: Reporting) -> Result<(), FailoverError> {
    let mut figures = Figures::of(format!("from plain to TLS under {rate} records/s"));
    let mut nodes = Nodes::new(None)?;
    let certificates = nodes.scratch().join("certificates");
    generate(&nodes.scratch().join(PROGRAM), &certificates)?;
    nodes.start_all()?;
    for is_required in [false, true] {
        let turned = turn(&mut nodes, &certificates, is_required, rate, &mut figures);
        let history = nodes.explain(turned, is_sound)?;
        evaluate(&history)?;
        // From here on, clients no longer need plaintext connections.
        nodes.set_security(Tls::trusting_file(certificates.join("ca.pem"))?.into());
    }
    figures.finish(reporting)?;
    Ok(())
}

/// Generates certificates for all nodes, signed by one CA.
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

/// Restarts the nodes one by one with a certificate. In the last round they require TLS.
fn turn(
    nodes: &mut Nodes,
    certificates: &Path,
    is_required: bool,
    rate: u32,
    figures: &mut Figures,
) -> Result<History, FailoverError> {
    let client = nodes.wait_until_healthy(WHOLE_WITHIN)?;
    if is_required {
        // These clients' reads are checked from the topic's first record.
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
    let message = if is_required {
        "without an acknowledgement while nodes refuse plain connections"
    } else {
        "without an acknowledgement while nodes turn to TLS"
    };
    figures.add(message, milliseconds(load.longest_gap()), "ms", GAP_GOAL);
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
