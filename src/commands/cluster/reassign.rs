//! `cluster reassign`.

use std::collections::BTreeMap;
use std::path::PathBuf;

use clap::{ArgGroup, Args};
use ringmain_admin::documents::LayoutDocument;
use ringmain_client::Client;
use ringmain_wire::native::layout::{MoveProgress, PartitionMove};
use ringmain_wire::plural::counted;
use serde::Serialize;

use super::moves::{self, MoveArguments, is_idle};
use super::plan::{Entry, Plan};
use crate::common::{BrokerArguments, Format};
use crate::failure::{Failure, note};
use crate::output::{write_document, write_text};
use crate::session::with_client;

#[derive(Debug, Args)]
#[command(group(ArgGroup::new("what").args(["plan", "status", "cancel", "throttle"]).multiple(true).required(true)))]
#[command(after_help = r#"Examples:
  ringmain cluster reassign --plan plan.json --throttle 50MiB
  ringmain cluster reassign --status --wait 600
  ringmain cluster reassign --throttle 200MiB   # for what is moving
  ringmain cluster reassign --cancel

A plan is the JSON of kafka-reassign-partitions; the first node of a partition is to lead it:
  {"partitions": [{"topic": "orders", "partition": 0, "replicas": [4, 1, 2]}]}
New replicas catch up before old ones go, so a move never lowers redundancy."#)]
pub struct ReassignArguments {
    /// Move partitions to the nodes that this file names; - is stdin.
    #[arg(long, value_name = "FILE")]
    plan: Option<PathBuf>,
    /// Show what is moving, how much is left, and what it waits for.
    #[arg(long, conflicts_with_all = ["plan", "cancel", "throttle"])]
    status: bool,
    /// Cancel the moves in progress; with --plan only those of its partitions.
    #[arg(long)]
    cancel: bool,
    #[command(flatten)]
    moves: MoveArguments,
    #[command(flatten)]
    broker: BrokerArguments,
}

/// Fields may only be added: programs read them.
#[derive(Serialize)]
struct Document {
    /// The previous placement of the plan's partitions.
    #[serde(skip_serializing_if = "Option::is_none")]
    before: Option<Plan>,
    /// The number of cancelled moves.
    #[serde(skip_serializing_if = "Option::is_none")]
    cancelled: Option<usize>,
    #[serde(flatten)]
    layout: LayoutDocument,
}

/// Starts, cancels or only shows moves.
pub(super) fn run(arguments: &ReassignArguments, format: Format) -> Result<(), Failure> {
    let plan = arguments.plan.as_deref().map(Plan::read).transpose()?;
    let throttle = arguments.moves.throttle;
    with_client(&arguments.broker, async |client| {
        let (mut before, mut cancelled) = (None, None);
        if arguments.cancel {
            cancelled = Some(cancel(&client, plan.as_ref(), throttle).await?);
        } else if let Some(plan) = &plan {
            before = Some(begin(&client, plan, throttle, format).await?);
        } else if throttle.is_some() {
            moves::request_moves(&client, &[], throttle).await?;
            if throttle != Some(0) && is_idle(&client.layout(false).await?) {
                note(
                    format,
                    "no_throttle",
                    "no throttle is set while nothing moves; give it together with --plan",
                );
            }
        }
        if format == Format::Text {
            // Print this before waiting: a user who interrupts the wait may want to roll back.
            before.iter().try_for_each(print_rollback_plan)?;
            cancelled
                .iter()
                .try_for_each(|count| write_text(&format!("{} taken back\n", counted(*count, "move"))))?;
        }
        let layout = arguments.moves.layout(&client, format, is_idle).await?;
        match format {
            Format::Json => {
                write_document(&Document { before, cancelled, layout: LayoutDocument::new(&layout) })?;
            }
            Format::Text => write_text(&moves::status(&layout))?,
        }
        arguments.moves.check_waited(is_idle(&layout))
    })
}

fn print_rollback_plan(before: &Plan) -> Result<(), Failure> {
    write_text(&format!("to go back, use this plan:\n{}\n", before.json()))
}

/// Starts a plan and returns the previous placement. For a partition that is already moving, that is its placement before that move.
async fn begin(client: &Client, plan: &Plan, throttle: Option<u64>, format: Format) -> Result<Plan, Failure> {
    let layout = client.layout(true).await?;
    let topics: BTreeMap<&str, _> =
        layout.topics.iter().map(|topic| (topic.name.as_str(), &topic.partitions)).collect();
    let moving: BTreeMap<(&str, u32), _> = layout
        .moves
        .iter()
        .map(|moving| ((moving.topic.as_str(), moving.index.get()), &moving.from))
        .collect();
    let before = |Entry { topic, partition, .. }: &Entry| {
        let from = moving.get(&(topic.as_str(), *partition)).copied();
        let nodes = from.or_else(|| topics.get(topic.as_str())?.get(*partition as usize))?;
        Some(Entry::new(topic, *partition, nodes))
    };
    let before = Plan::of(plan.partitions.iter().filter_map(before).collect());
    let to_move: Vec<PartitionMove> = plan.partitions.iter().map(Entry::to_move).collect();
    let outcome = moves::request_moves(client, &to_move, throttle).await;
    if outcome.is_err() && to_move.len() > moves::MOVES_PER_REQUEST && format == Format::Text {
        // The first partitions may already be moving.
        print_rollback_plan(&before)?;
    }
    outcome.map(|()| before)
}

/// Cancels moves and returns how many.
async fn cancel(client: &Client, plan: Option<&Plan>, throttle: Option<u64>) -> Result<usize, Failure> {
    let layout = client.layout(false).await?;
    if let Some(leaving) = layout.nodes.iter().find(|node| node.is_leaving).filter(|_| plan.is_none()) {
        let message =
            format!("node {} is being decommissioned, and its partitions would move again", leaving.node);
        let hint = format!("run `ringmain cluster decommission {} --cancel` first", leaving.node);
        return Err(Failure::failed("decommissioning", message).hint(hint));
    }
    let is_meant = |moving: &&MoveProgress| {
        let is_it = |entry: &Entry| entry.topic == moving.topic && entry.partition == moving.index.get();
        plan.is_none_or(|plan| plan.partitions.iter().any(is_it))
    };
    let back = |moving: &MoveProgress| PartitionMove {
        topic: moving.topic.clone(),
        index: moving.index,
        nodes: None,
    };
    let moves: Vec<PartitionMove> = layout.moves.iter().filter(is_meant).map(back).collect();
    moves::request_moves(client, &moves, throttle).await?;
    Ok(moves.len())
}
