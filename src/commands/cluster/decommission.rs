//! `cluster decommission`.

use clap::Args;
use ringmain_admin::documents::LayoutDocument;
use ringmain_wire::ids::NodeId;
use ringmain_wire::native::layout::{DecommissionRequest, LayoutResponse};

use super::moves::{self, MoveArguments};
use crate::common::{BrokerArguments, Format};
use crate::failure::Failure;
use crate::number::parse_node;
use crate::output::{write_document, write_text};
use crate::session::with_client;

#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  ringmain cluster decommission 1 --throttle 100MiB --wait 3600
  ringmain cluster decommission 4 5 --wait 3600
  ringmain cluster decommission 1 --cancel

Nothing new goes to the node, its partitions move to others, and then it is no member any more: stop it. A node that is
dead goes without its help. If some partitions have nowhere to go, they are named and nothing moves.")]
pub struct DecommissionArguments {
    /// The ids of the nodes.
    #[arg(value_name = "NODE", required = true, value_parser = parse_node)]
    nodes: Vec<NodeId>,
    /// Keep the node after all. Moves that have begun continue; `cluster reassign --cancel` reverts them.
    #[arg(long, conflicts_with_all = ["throttle", "wait"])]
    cancel: bool,
    #[command(flatten)]
    moves: MoveArguments,
    #[command(flatten)]
    broker: BrokerArguments,
}

/// Starts or cancels the decommissioning of nodes.
pub(super) fn run(arguments: &DecommissionArguments, format: Format) -> Result<(), Failure> {
    let (nodes, stays) = (&arguments.nodes, arguments.cancel);
    let has_left = |layout: &LayoutResponse| nodes.iter().all(|node| layout.former_nodes.contains(node));
    let layout = with_client(&arguments.broker, async |client| {
        for (accepted, &node) in nodes.iter().enumerate() {
            let request = DecommissionRequest { node, stays, throttle: arguments.moves.throttle };
            client.decommission(request).await.map_err(|error| match accepted {
                0 => Failure::from(error),
                _ => Failure::from(error)
                    .followed_by(&format!(" (accepted before: {})", moves::list(&nodes[..accepted]))),
            })?;
        }
        arguments.moves.layout(&client, format, has_left).await
    })?;
    match format {
        Format::Json => write_document(&LayoutDocument::new(&layout))?,
        Format::Text if stays => {
            nodes.iter().try_for_each(|node| write_text(&format!("node {node} stays\n")))?;
        }
        Format::Text if has_left(&layout) => {
            nodes
                .iter()
                .try_for_each(|node| write_text(&format!("node {node} has left the cluster: stop it\n")))?;
        }
        Format::Text => write_text(&moves::status(&layout))?,
    }
    arguments.moves.check_waited(has_left(&layout))
}
