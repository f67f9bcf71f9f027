//! Tests the rule for rollbacks under load: all nodes are upgraded with `--hold-upgrade`, rolled back, and upgraded for good. No record may be
//! lost, and `cluster info` has to tell each state.

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

use ringmain_client::blocking::Client;
use ringmain_client::{AlterTopicRequest, ClientConfig, ClientError, ConfigEntry, CreateTopicRequest};
use ringmain_tests::process::PROGRAM;
use ringmain_tests::wait::wait_until;
use serde_json::{Value, json};

use super::commits::Commits;
use super::follower::wait_until_replicas_in_sync;
use super::load::Load;
use super::nodes::Nodes;
use super::report::{evaluate, is_sound};
use super::{AROUND, FailoverError, NODES, WHOLE_WITHIN, create_topic};
use crate::siege::goals::{Figures, Goal, Reporting};
use crate::siege::latencies::milliseconds;
use ringmain_sim::history::History;

/// One partition for each node to lead.
const PARTITIONS: u32 = NODES as u32;
/// The topic that holds the settings of consumer groups.
const GROUPS_TOPIC: &str = "__consumer_offsets";
/// Longer than the shutdown time that a node states it needs.
const STOPPED_WITHIN: Duration = Duration::from_secs(15);
/// A node that is shutting down transfers its leaderships first.
const GAP_GOAL: Goal = Goal::Below(1_000.0);
/// So few that each build has to read snapshots of the metadata that the other one has taken.
const SNAPSHOT_BYTES: [&str; 2] = ["--metadata-snapshot-bytes", "256"];

/// What a node runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Build<'a> {
    /// This program, of the previous release.
    Previous(&'a Path),
    /// The current build with `--hold-upgrade`.
    Held,
    Current,
}

impl Build<'_> {
    /// Makes a node run this from its next start.
    fn install(self, nodes: &mut Nodes, node: usize) {
        nodes.set_program(
            node,
            if let Self::Previous(program) = self { Some(program.to_owned()) } else { None },
        );
        let arguments = SNAPSHOT_BYTES.into_iter().chain((self == Self::Held).then_some("--hold-upgrade"));
        nodes.set_extra_args(node, arguments.map(str::to_owned).collect());
    }

    /// Returns why a node that runs this holds the upgrade back.
    const fn reason(self) -> Option<&'static str> {
        match self {
            Self::Previous(_) => Some("previous_release"),
            Self::Held => Some("hold_upgrade"),
            Self::Current => None,
        }
    }
}

/// Upgrades nodes that run the program `old`, under a load of `rate` records per second. Without one, nodes of the current build are only
/// restarted to end their hold.
///
/// # Errors
/// Returns an error if a record is lost, a node does not stop, start or catch up, or the nodes end up with different topics.
pub fn run(old: Option<&Path>, rate: u32, reporting: Reporting) -> Result<(), FailoverError> {
    let old = old.map(find).transpose()?;
    let what = if old.is_some() { "an upgrade" } else { "a rolling restart" };
    let mut figures = Figures::of(format!("{what} under {rate} records/s"));
    let mut nodes = Nodes::new(None)?;
    let upgraded = upgrade(&mut nodes, old.as_deref(), rate, &mut figures);
    let history = nodes.explain(upgraded, is_sound)?;
    let evaluated = evaluate(&history);
    figures.finish(reporting)?;
    evaluated
}

fn find(program: &Path) -> std::io::Result<PathBuf> {
    std::fs::canonicalize(program)
        .map_err(|error| std::io::Error::new(error.kind(), format!("{}: {error}", program.display())))
}

fn upgrade(
    nodes: &mut Nodes,
    old: Option<&Path>,
    rate: u32,
    figures: &mut Figures,
) -> Result<History, FailoverError> {
    let (first, rounds) = match old.map(Build::Previous) {
        Some(previous) => (
            previous,
            vec![
                (Build::Held, "without an acknowledgement while a node is upgraded"),
                (previous, "and while one is rolled back"),
                (Build::Current, "and while one is upgraded for good"),
            ],
        ),
        None => (Build::Held, vec![(Build::Current, "without an acknowledgement while a node is restarted")]),
    };
    let mut builds = [first; NODES];
    (0..NODES).for_each(|node| first.install(nodes, node));
    nodes.start_all()?;
    create_topic(&nodes.wait_until_healthy(WHOLE_WITHIN)?, PARTITIONS)?;
    let load = Load::start(nodes, &nodes.brokers(), rate, PARTITIONS)?;
    let commits = Commits::start(nodes.brokers())?;
    load.wait(AROUND);
    for (round, (build, label)) in rounds.into_iter().enumerate() {
        let mut longest_gap = Duration::ZERO;
        for node in 0..NODES {
            load.begin_gap();
            stop(nodes, node)?;
            check_info(nodes, &builds, Some(node))?;
            builds[node] = build;
            start(nodes, node, build, &load)?;
            change_metadata(nodes, round * NODES + node)?;
            longest_gap = longest_gap.max(load.longest_gap());
            check_info(nodes, &builds, None)?;
        }
        figures.add(label, milliseconds(longest_gap), "ms", GAP_GOAL);
    }
    check_no_return(nodes, old, &load)?;
    let mut history = load.finish(nodes)?;
    commits.finish(&nodes.brokers(), &mut history)?;
    compare_topics(nodes)?;
    Ok(history)
}

fn stop(nodes: &mut Nodes, node: usize) -> Result<(), FailoverError> {
    if nodes.end(node, STOPPED_WITHIN)? {
        return Ok(());
    }
    Err(FailoverError::NotHealthy(format!("node {} does not stop when it is asked to", node + 1)))
}

/// Starts `build` on a node's data, and waits until the node has caught up.
fn start(nodes: &mut Nodes, node: usize, build: Build<'_>, load: &Load) -> Result<(), FailoverError> {
    build.install(nodes, node);
    nodes.start(node)?;
    // A node that cannot read its data logs an error and exits.
    wait_until(WHOLE_WITHIN, || nodes.has_ended(node) || nodes.out_of_sync_reason().is_none());
    if nodes.has_ended(node) {
        return Err(FailoverError::Ended(node));
    }
    wait_until_replicas_in_sync(nodes, load).map(drop)
}

/// Changes the metadata, also through every node. Both builds must understand each other, whichever the controller runs.
fn change_metadata(nodes: &Nodes, step: usize) -> Result<(), FailoverError> {
    let client = nodes.wait_until_healthy(WHOLE_WITHIN)?;
    client.create_topic(CreateTopicRequest::new(format!("since-step-{step}"), 1))?;
    let key = format!("consumer.session.timeout.ms:group-{step}");
    let set = vec![ConfigEntry { key, value: "50000".to_owned() }];
    client.alter_topic(AlterTopicRequest { name: GROUPS_TOPIC.to_owned(), set, unset: Vec::new() })?;
    for node in 0..NODES {
        let rate = format!("{}MiB", 1 + step * NODES + node);
        ask(nodes, node, &["cluster", "config", "set", "storage.scrub_rate", &rate])?;
    }
    Ok(())
}

/// Runs a command of the current build against a node, and returns its output.
fn ask(nodes: &Nodes, node: usize, arguments: &[&str]) -> Result<Vec<u8>, FailoverError> {
    let mut command = Command::new(nodes.scratch().join(PROGRAM));
    let output =
        command.args(arguments).args(["--broker", &nodes.broker(node)]).stdin(Stdio::null()).output()?;
    if output.status.success() {
        return Ok(output.stdout);
    }
    let error = String::from_utf8_lossy(&output.stderr);
    Err(FailoverError::NotHealthy(format!("node {} fails `{}`: {error}", node + 1, arguments.join(" "))))
}

/// Checks what each running node says about the upgrade, while the nodes run `builds` and one may be `down`.
fn check_info(nodes: &Nodes, builds: &[Build<'_>; NODES], down: Option<usize>) -> Result<(), FailoverError> {
    let reason = |node| if down == Some(node) { Some("unreachable") } else { builds[node].reason() };
    let holders = (0..NODES).filter_map(|node| Some(json!({"node": node + 1, "reason": reason(node)?})));
    let holders = Vec::from_iter(holders);
    let state = if holders.is_empty() { "final" } else { "reversible" };
    (0..NODES).filter(|&node| down != Some(node)).try_for_each(|node| match builds[node] {
        Build::Previous(_) => expect_upgrade(nodes, node, "unknown", &[], &[]),
        _ => expect_upgrade(nodes, node, state, &holders, &[]),
    })
}

/// Waits until a node's `cluster info` describes the upgrade like this.
fn expect_upgrade(
    nodes: &Nodes,
    node: usize,
    state: &str,
    holders: &[Value],
    late: &[usize],
) -> Result<(), FailoverError> {
    let expected = json!({"state": state, "held_back_by": holders, "held_too_late_by": late});
    let mut said = String::new();
    let is_said = wait_until(WHOLE_WITHIN, || {
        let info =
            ask(nodes, node, &["cluster", "info", "--format", "json"]).map_err(|error| error.to_string());
        let info =
            info.and_then(|info| serde_json::from_slice::<Value>(&info).map_err(|error| error.to_string()));
        said = info.as_ref().map_or_else(String::clone, |info| info["upgrade"].to_string());
        info.is_ok_and(|info| info["upgrade"] == expected)
    });
    let problem = || format!("node {} says of the upgrade {said}, and not {expected}", node + 1);
    if is_said { Ok(()) } else { Err(FailoverError::NotHealthy(problem())) }
}

/// Checks that the program `old` refuses a data directory once the upgrade is final, and that `--hold-upgrade` then changes nothing.
fn check_no_return(nodes: &mut Nodes, old: Option<&Path>, load: &Load) -> Result<(), FailoverError> {
    stop(nodes, 0)?;
    if let Some(old) = old {
        Build::Previous(old).install(nodes, 0);
        nodes.start(0)?;
        let has_ended = wait_until(WHOLE_WITHIN, || nodes.has_ended(0));
        if !has_ended || !std::fs::read_to_string(nodes.log(0))?.contains("only a later release reads") {
            let message = "the previous release does not refuse the data of a final upgrade".to_owned();
            return Err(FailoverError::NotHealthy(message));
        }
    }
    start(nodes, 0, Build::Held, load)?;
    (0..NODES).try_for_each(|node| expect_upgrade(nodes, node, "final", &[], &[1]))
}

/// Checks that all nodes end up with the same topics and group settings.
fn compare_topics(nodes: &Nodes) -> Result<(), FailoverError> {
    let topics = |node| {
        let client = Client::connect(&nodes.broker(node), ClientConfig::default())?;
        Ok::<_, ClientError>((client.list_topics(true)?, client.describe_topic(GROUPS_TOPIC)?.configs))
    };
    let first = topics(0)?;
    for node in 1..NODES {
        let others = topics(node)?;
        if others != first {
            let message = format!("node 1 knows the topics {first:?}, and node {} {others:?}", node + 1);
            return Err(FailoverError::NotHealthy(message));
        }
    }
    Ok(())
}
