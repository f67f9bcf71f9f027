//! Tests a rolling upgrade from another build to the current one, under load. One node is then rolled back, because a bad upgrade must be
//! reversible, and upgraded again. Finally the metadata log gets a record of a kind that only the current build reads.

use std::path::{Path, PathBuf};
use std::time::Duration;

use ringmain_client::blocking::Client;
use ringmain_client::{AlterTopicRequest, ClientConfig, ClientError, ConfigEntry, CreateTopicRequest};
use ringmain_metadata::level::Level;
use ringmain_tests::wait::wait_until;

use super::commits::Commits;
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
/// The topic that holds the settings of consumer groups.
const GROUPS_TOPIC: &str = "__consumer_offsets";
/// Longer than the shutdown time that a node states it needs.
const STOPPED_WITHIN: Duration = Duration::from_secs(15);
/// A node that is shutting down transfers its leaderships first.
const GAP_GOAL: Goal = Goal::Below(1_000.0);
/// Report labels for the longest time without an acknowledgement while each node is replaced.
const NAMES: [&str; NODES] = [
    "without an acknowledgement while node 1 is replaced",
    "without an acknowledgement while node 2 is replaced",
    "without an acknowledgement while node 3 is replaced",
];

/// Upgrades nodes that run the program `old`, or only restarts them if there is none, under a load of `rate` records per second.
///
/// # Errors
/// Returns an error if a record is lost, a node does not stop, start or catch up, or the nodes end up with different topics.
pub fn run(old: Option<&Path>, rate: u32, reporting: Reporting) -> Result<(), FailoverError> {
    let old = old.map(find).transpose()?;
    let what = if old.is_some() { "an upgrade" } else { "a rolling restart" };
    let mut figures = Figures::of(format!("{what} under {rate} records/s"));
    let mut nodes = Nodes::new(None)?;
    (0..NODES).for_each(|node| nodes.set_program(node, old.clone()));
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
    nodes.start_all()?;
    create_topic(&nodes.wait_until_healthy(WHOLE_WITHIN)?, PARTITIONS)?;
    let load = Load::start(nodes, &nodes.brokers(), rate, PARTITIONS)?;
    let commits = Commits::start(nodes.brokers())?;
    load.wait(AROUND);
    for (node, name) in (0..NODES).zip(NAMES) {
        let gap = replace(nodes, node, None, &load, &format!("since-node-{}-is-back", node + 1))?;
        figures.add(name, milliseconds(gap), "ms", GAP_GOAL);
        // Skip this after the last upgrade: a node that is rolled back must not have to read what would be written then.
        if node + 1 < NODES {
            set_for_group(nodes, name)?;
        }
    }
    if let Some(old) = old {
        let node = nodes.leader(TOPIC, 0, WHOLE_WITHIN)?;
        let gap = replace(nodes, node, Some(old), &load, "since-one-went-back")?;
        figures.add("and while one goes back", milliseconds(gap), "ms", GAP_GOAL);
        // The old build leads its own partition again, with newer builds as followers.
        let leader = || nodes.leader(TOPIC, node, Duration::ZERO);
        if !wait_until(WHOLE_WITHIN, || leader().is_ok_and(|leader| leader == node)) {
            let message = format!("node {} leads nothing since it went back", node + 1);
            return Err(FailoverError::NotHealthy(message));
        }
        set_for_group(nodes, "set while one is back")?;
        load.wait(AROUND);
        let gap = replace(nodes, node, None, &load, "since-it-came-again")?;
        figures.add("and while it comes again", milliseconds(gap), "ms", GAP_GOAL);
    }
    write_new_kind(nodes, &load)?;
    let mut history = load.finish(nodes)?;
    commits.finish(&nodes.brokers(), &mut history)?;
    compare_topics(nodes)?;
    Ok(history)
}

/// Stops a node, starts `program` (or the current build) on its data, and waits until it has caught up. Then creates `topic`. Returns the
/// longest time that any partition went without an acknowledgement.
fn replace(
    nodes: &mut Nodes,
    node: usize,
    program: Option<&Path>,
    load: &Load,
    topic: &str,
) -> Result<Duration, FailoverError> {
    load.begin_gap();
    if !nodes.end(node, STOPPED_WITHIN)? {
        return Err(FailoverError::NotHealthy(format!(
            "node {} does not stop when it is asked to",
            node + 1
        )));
    }
    nodes.set_program(node, program.map(Path::to_owned));
    nodes.start(node)?;
    // A node that cannot read its data logs an error and exits.
    wait_until(WHOLE_WITHIN, || nodes.has_ended(node) || nodes.out_of_sync_reason().is_none());
    if nodes.has_ended(node) {
        return Err(FailoverError::Ended(node));
    }
    wait_until_replicas_in_sync(nodes, load)?;
    // Both builds must be able to read what the controller writes, whichever build the controller runs.
    let client = nodes.wait_until_healthy(WHOLE_WITHIN)?;
    client.create_topic(CreateTopicRequest::new(topic, 1))?;
    Ok(load.longest_gap())
}

/// Sets a group-specific session timeout.
fn set_for_group(nodes: &Nodes, group: &str) -> Result<(), FailoverError> {
    let client = nodes.wait_until_healthy(WHOLE_WITHIN)?;
    let key = format!("consumer.session.timeout.ms:{group}");
    let set = vec![ConfigEntry { key, value: "50000".to_owned() }];
    client.alter_topic(AlterTopicRequest { name: GROUPS_TOPIC.to_owned(), set, unset: Vec::new() })?;
    Ok(())
}

/// Once all nodes support the newest kinds of metadata records, writes one and has a starting node read it.
fn write_new_kind(nodes: &mut Nodes, load: &Load) -> Result<(), FailoverError> {
    for node in 0..NODES {
        let stats = Client::connect(&nodes.broker(node), ClientConfig::default())?.stats()?;
        let counters = stats.shards.iter().flat_map(|shard| &shard.counters);
        let levels: Vec<_> = counters.filter(|counter| counter.name.starts_with("metadata_level")).collect();
        if levels.is_empty() || levels.iter().any(|level| level.value != u64::from(Level::NEWEST.get())) {
            let message =
                format!("node {} says of the metadata log, after the upgrade: {levels:?}", node + 1);
            return Err(FailoverError::NotHealthy(message));
        }
    }
    set_for_group(nodes, "set at the end")?;
    replace(nodes, 0, None, load, "since-the-new-kind")?;
    Ok(())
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
