//! `cluster balance`.

mod report;
mod spreading;

use std::collections::BTreeMap;
use std::time::Duration;

use clap::Args;
use ringmain_admin::documents::{HealthDocument, LayoutDocument};
use ringmain_client::Client;
use ringmain_metadata::layout::spread::Location;
use ringmain_wire::ids::{PartitionId, PartitionIndex};
use ringmain_wire::native::cluster::ClusterDescription;
use ringmain_wire::native::layout::LayoutResponse;
use serde::Serialize;

use self::report::Report;
use self::spreading::{Partition, spread};
use super::moves::{self, MoveArguments, is_idle};
use super::plan::{Entry, Plan};
use crate::common::{BrokerArguments, Format};
use crate::failure::{Failure, note};
use crate::output::{write_document, write_text};
use crate::session::with_client;
use crate::time::parse_duration;

/// The default throttle in bytes per second. Balancing is not urgent.
const THROTTLE_DEFAULT: u64 = 32 << 20;

#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  ringmain cluster balance
  ringmain cluster balance --dry-run > plan.json   # for `cluster reassign`

It spreads each partition over the racks and hosts, then each topic over the nodes, and then evens out the nodes' numbers
of partitions, stored bytes and load. It reports what stays uneven. The default throttle is 32MiB. It starts nothing while
the cluster has a problem or partitions are moving.")]
pub struct BalanceArguments {
    /// Print the plan, and move nothing.
    #[arg(long, conflicts_with_all = ["throttle", "wait"])]
    dry_run: bool,
    /// How long to measure the load of partitions; 0 balances by count and stored bytes alone.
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
    report: Report,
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
        let status = client.cluster_status(true).await?;
        let (mut names, mut before) = (Vec::new(), Vec::new());
        for (number, topic) in layout.topics.iter().enumerate() {
            for (index, nodes) in (0_u32..).zip(&topic.partitions) {
                let load =
                    loads.get(&topic.name).and_then(|loads| loads.get(index as usize)).copied().unwrap_or(0);
                names.push((topic.name.as_str(), index));
                before.push(Partition { topic: number, nodes: nodes.clone(), bytes: 0, load });
            }
        }
        // With only some of the sizes, the nodes that have not reported would look empty.
        let sizes: Option<Vec<u64>> =
            names.iter().map(|&(topic, index)| status.size_of(topic, PartitionIndex(index))).collect();
        before.iter_mut().zip(sizes.iter().flatten()).for_each(|(partition, &bytes)| partition.bytes = bytes);
        let hosts = client.hosts().await?;
        let is_down = |node| cluster.nodes.iter().any(|other| other.node == node && !other.reachable);
        let usable = layout.nodes.iter().filter(|node| !node.is_leaving && !is_down(node.node));
        let usable: Vec<_> = usable
            .map(|it| Location { node: it.node, rack: it.rack.as_deref(), host: hosts.of(it.node) })
            .collect();
        let after = spread(&usable, before.clone());
        let changed =
            names.iter().zip(before.iter().zip(&after)).filter(|(_, (before, after))| before != after);
        let plan = Plan::of(
            changed.map(|(&(topic, index), (_, after))| Entry::new(topic, index, &after.nodes)).collect(),
        );
        let report = Report::new(&usable, &before, &after, sizes.is_some());
        if arguments.dry_run {
            report.caveats.iter().for_each(|caveat| note(format, "uneven", caveat));
            return write_text(&format!("{}\n", plan.json()));
        }
        let moves: Vec<_> = plan.partitions.iter().map(Entry::to_move).collect();
        moves::request_moves(&client, &moves, arguments.moves.throttle.or(Some(THROTTLE_DEFAULT))).await?;
        if format == Format::Text {
            write_text(&report.text())?;
        }
        let layout = arguments.moves.layout(&client, format, is_idle).await?;
        match format {
            Format::Json => write_document(&Document { plan, report, layout: LayoutDocument::new(&layout) })?,
            Format::Text if !moves.is_empty() && is_idle(&layout) => {
                write_text("all replicas are in place; new preferred leaders take over in about 10 s\n")?;
            }
            Format::Text if !moves.is_empty() => write_text(&moves::status(&layout))?,
            Format::Text if report.caveats.is_empty() => write_text("the cluster is balanced\n")?,
            Format::Text => write_text("no move was found that improves the balance\n")?,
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
