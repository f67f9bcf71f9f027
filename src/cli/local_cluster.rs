//! Adds `cluster detach`, which works on a data directory, to the `cluster` commands that talk to a broker.

use std::path::PathBuf;

use clap::{Args, Subcommand};
use ringmain_commands::cluster;
use ringmain_commands::common::Format;
use ringmain_commands::failure::Failure;
use ringmain_commands::output::{write_document, write_text};
use ringmain_server::boot::Claim;
use ringmain_server::boot::disk::{DataDirectory, stored_node};
use ringmain_server::serve::ServeError;
use serde::Serialize;

#[derive(Debug, Subcommand)]
pub(super) enum ClusterVerb {
    #[command(flatten)]
    Remote(Box<cluster::ClusterVerb>),
    /// Let a stopped node run alone although a cluster has claimed it as a member.
    Detach(DetachArguments),
}

pub(super) fn run(verb: &ClusterVerb, format: Format) -> Result<(), Failure> {
    match verb {
        ClusterVerb::Remote(verb) => cluster::run(verb, format),
        ClusterVerb::Detach(arguments) => detach(arguments, format),
    }
}

#[derive(Debug, Args)]
#[command(after_help = "\
Example: ringmain cluster detach --data-dir /var/lib/ringmain

A node that starts alone on a new data directory refuses to serve once a cluster has claimed it as a member. After this
command it runs as a single node, and that cluster never sees its records. The broker must be stopped.")]
pub(in crate::cli) struct DetachArguments {
    /// The data directory of the claimed node.
    #[arg(long, value_name = "DIR")]
    data_dir: PathBuf,
}

#[derive(Serialize)]
struct Detached {
    node: u32,
    /// Whether a cluster's claim was lifted.
    detached: bool,
}

/// Lifts a cluster's claim on a data directory.
fn detach(arguments: &DetachArguments, format: Format) -> Result<(), Failure> {
    let path = &arguments.data_dir;
    let Some(node) = stored_node(path) else {
        let message = format!("{} is not a data directory, or cannot be read", path.display());
        let hint =
            "name the one given to serve as --data-dir, and run this as the user that the broker runs as";
        return Err(Failure::failed("not_a_data_directory", message).hint(hint));
    };
    let failed = |message: String| Failure::failed("detach_failed", message);
    let mut directory =
        DataDirectory::lock(path).map_err(|error| failed(ServeError::locking(path, error).to_string()))?;
    let detached = Claim::mark_detached(&mut directory).map_err(|error| failed(error.to_string()))?;
    match format {
        Format::Json => write_document(&Detached { node: node.get(), detached }),
        Format::Text if detached => write_text(&format!(
            "node {node} runs apart from the cluster that claimed it, from its next start\n"
        )),
        Format::Text => write_text(&format!("nothing to do: node {node} is not refused\n")),
    }
}
