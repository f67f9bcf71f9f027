//! `cluster balance`.

mod spreading;

use std::collections::BTreeMap;
use std::time::Duration;

use clap::Args;
use ringmain_admin::documents::{HealthDocument, LayoutDocument};
use ringmain_client::Client;
use ringmain_wire::ids::{NodeId, PartitionId, PartitionIndex};
use ringmain_wire::native::cluster::ClusterDescription;
use ringmain_wire::native::layout::LayoutResponse;
use serde::Serialize;

use self::spreading::{Partition, spread};
use super::moves::{self, MoveArguments, is_idle};
use super::plan::{Entry, Plan};
use crate::common::{BrokerArguments, Format};
use crate::failure::{Failure, note};
use crate::output::{Table, write_document, write_text};
use crate::session::with_client;
use crate::time::parse_duration;

/// The default throttle in bytes per second. Balancing is not urgent.
const THROTTLE_DEFAULT: u64 = 32 << 20;

#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  ringmain cluster balance
  ringmain cluster balance --dry-run > plan.json   # for `cluster reassign`

It spreads replicas over racks first. Half of what a partition weighs is that it is there, half is its part of the records
that come while it is measured. The throttle is 32MiB unless it is given. Nothing is begun while something is wrong, or
is moving already.")]
pub struct BalanceArguments {
    /// Print the plan, and move nothing.
    #[arg(long, conflicts_with_all = ["throttle", "wait"])]
    dry_run: bool,
    /// How long to measure the load of partitions; 0 balances by count alone.
    #[arg(long, value_name = "SECONDS", default_value = "5", value_parser = parse_measure)]
    measure: Duration,
    #[command(flatten)]
    moves: MoveArguments,
    #[command(flatten)]
    broker: BrokerArguments,
}

fn parse_measure(text: &str) -> Result<Duration, String> {
    if text == "0" { Ok(Duration::ZERO) } else { parse_duration(text) }
}

/// Fields may only be added: programs read them.
#[derive(Serialize)]
struct Document {
    plan: Plan,
    #[serde(flatten)]
    layout: LayoutDocument,
}

/// Plans the moves and starts them.
pub(super) fn run(arguments: &BalanceArguments, format: Format) -> Result<(), Failure> {
    with_client(&arguments.broker, async |client| {
        let loads = measure(&client, arguments.measure).await?;
        let layout = client.layout(true).await?;
        let cluster = client.describe_cluster().await?;
        match check_healthy_and_idle(&client, &cluster, &layout).await {
            Err(_) if arguments.dry_run => note(
                format,
                "not_calm",
                "something is wrong or moving; this plan only leaves out nodes that are down or leaving; see `ringmain cluster health`",
            ),
            calm => calm?,
        }
        let placements = layout
            .topics
            .iter()
            .flat_map(|topic| (0..).zip(&topic.partitions).map(|placement| (topic.name.as_str(), placement)));
        let placements: Vec<(&str, (u32, &Vec<NodeId>))> = placements.collect();
        let load = |topic: &str, index: u32| {
            loads.get(topic).and_then(|loads| loads.get(index as usize)).copied().unwrap_or(0)
        };
        let partition = |&(topic, (index, nodes)): &(&str, (u32, &Vec<NodeId>))| Partition {
            nodes: nodes.clone(),
            load: load(topic, index),
        };
        let before: Vec<Partition> = placements.iter().map(partition).collect();
        let is_down = |node| cluster.nodes.iter().any(|other| other.node == node && !other.reachable);
        let usable = layout.nodes.iter().filter(|node| !node.is_leaving && !is_down(node.node));
        let after =
            spread(&usable.map(|node| (node.node, node.rack.as_deref())).collect::<Vec<_>>(), before.clone());
        let changed = placements.iter().zip(&after).filter(|((_, (_, nodes)), after)| **nodes != after.nodes);
        let plan = Plan::of(
            changed.map(|(&(topic, (index, _)), after)| Entry::new(topic, index, &after.nodes)).collect(),
        );
        if arguments.dry_run {
            return write_text(&format!("{}\n", plan.json()));
        }
        let moves: Vec<_> = plan.partitions.iter().map(Entry::to_move).collect();
        moves::request_moves(&client, &moves, arguments.moves.throttle.or(Some(THROTTLE_DEFAULT))).await?;
        if format == Format::Text {
            write_text(&table(&layout, &before, &after))?;
        }
        let layout = arguments.moves.layout(&client, format, is_idle).await?;
        match format {
            Format::Json => write_document(&Document { plan, layout: LayoutDocument::new(&layout) })?,
            Format::Text if moves.is_empty() => write_text("the cluster is balanced\n")?,
            Format::Text => write_text(&moves::status(&layout))?,
        }
        arguments.moves.check_waited(is_idle(&layout))
    })
}

/// Checks that the cluster is healthy and idle, because moves would add to any problem.
async fn check_healthy_and_idle(
    client: &Client,
    cluster: &ClusterDescription,
    layout: &LayoutResponse,
) -> Result<(), Failure> {
    let health = HealthDocument::new(&client.stats().await?, Some(cluster));
    let Some(problem) = health.problems.first().or(layout.under_way.first()) else { return Ok(()) };
    let problem = problem.split("; ").next().unwrap_or(problem);
    Err(Failure::failed("not_calm", format!("nothing is balanced now: {problem}"))
        .hint("see `ringmain cluster health`"))
}

/// Returns the number of records that each partition receives within `span`, by topic and index.
async fn measure(client: &Client, span: Duration) -> Result<BTreeMap<String, Vec<u64>>, Failure> {
    if span.is_zero() {
        return Ok(BTreeMap::new());
    }
    let topics = client.metadata(None).await?;
    let before = client.ends(&topics).await?;
    tokio::time::sleep(span).await;
    let after = client.ends(&topics).await?;
    let records =
        |id| Some(u64::try_from(after.get(&id)?.end.get() - before.get(&id)?.end.get()).unwrap_or(0));
    let of_topic = |topic: &ringmain_wire::native::messages::TopicMetadata| {
        let ids =
            (0..).take(topic.partitions.len()).map(|index| PartitionId::new(topic.id, PartitionIndex(index)));
        (topic.name.clone(), ids.map(|id| records(id).unwrap_or(0)).collect())
    };
    Ok(topics.iter().map(of_topic).collect())
}

/// Renders each node's replicas, leaders and load before and after the moves.
fn table(layout: &LayoutResponse, before: &[Partition], after: &[Partition]) -> String {
    let mut table = Table::new(&[">NODE", "RACK", ">COPIES", ">LEADS", ">OF THE LOAD"]);
    let all: u64 = before.iter().map(|partition| partition.load * partition.nodes.len() as u64).sum();
    for member in &layout.nodes {
        let figures = |partitions: &[Partition]| {
            let here = || partitions.iter().filter(|partition| partition.nodes.contains(&member.node));
            let leads = here().filter(|partition| partition.nodes[0] == member.node).count();
            let percent = (100 * here().map(|partition| partition.load).sum::<u64>()).checked_div(all);
            [
                here().count().to_string(),
                leads.to_string(),
                percent.map_or_else(|| "-".to_owned(), |percent| format!("{percent} %")),
            ]
        };
        let cells = figures(before).into_iter().zip(figures(after));
        let cells =
            cells.map(|(before, after)| if before == after { after } else { format!("{before} -> {after}") });
        let rack = member.rack.clone().unwrap_or_else(|| "-".to_owned());
        table.row([member.node.to_string(), rack].into_iter().chain(cells).collect());
    }
    table.render()
}
