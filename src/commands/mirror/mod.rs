//! `ringmain mirror …`.

pub(crate) mod access;
mod continued;
mod create;
mod fence;
mod gap;
pub(crate) mod groups;
mod kept;
mod members;
pub(crate) mod preconditions;
pub mod promote;
pub(crate) mod read;
mod replace;
pub(crate) mod reverse;
mod reversed;
pub mod source;
mod status;

use clap::Subcommand;
use ringmain_admin::documents::mirror::MirrorDocument;
use ringmain_admin::mirrors::escaped;
use ringmain_client::Client;
use ringmain_wire::native::mirror::{MirrorRequest, MirrorStatus, PAUSED_SCHEDULES, SKIPPED, TopicState};

use crate::common::{BrokerArguments, Format};
use crate::failure::Failure;
use crate::output::{write_document, write_text};
use crate::session::with_long_request;

const NO_GRANTS: &str = "topics that were not promoted keep the source's denials, but not its grants: unless this cluster has its own, only super users can read them; see `ringmain acl list`";

/// The subcommands of `ringmain mirror`.
#[derive(Debug, Subcommand)]
pub enum MirrorVerb {
    /// Copy topics, group offsets, ACLs and quotas from a Kafka or Ringmain cluster, and keep them current.
    Create(Box<create::CreateArguments>),
    /// Show the lag and the problems of mirrors.
    #[command(after_help = "\
Examples:
  ringmain mirror status
  ringmain mirror status old --format json

Exit code 10 means that a mirror or one of its partitions has a problem.")]
    Status {
        /// The mirror [default: all].
        name: Option<String>,
        /// How to reach this cluster.
        #[command(flatten)]
        broker: BrokerArguments,
    },
    /// Accept that the source has deleted offsets before they were copied, so that the cluster is healthy again.
    #[command(after_help = "Example: ringmain mirror acknowledge old")]
    Acknowledge {
        /// The mirror.
        name: String,
        /// How to reach this cluster.
        #[command(flatten)]
        broker: BrokerArguments,
    },
    /// Resume a mirror that the restore of its cluster has paused.
    #[command(after_help = "Example: ringmain mirror resume old")]
    Resume {
        /// The mirror.
        name: String,
        /// How to reach this cluster.
        #[command(flatten)]
        broker: BrokerArguments,
    },
    /// Stop copying, and let the mirrored topics accept producers.
    Promote(promote::PromoteArguments),
    /// Make the old primary a mirror of this promoted cluster, to prepare a failback.
    Reverse(Box<reverse::ReverseArguments>),
    /// Delete a mirror. Its topics stay, and accept producers.
    #[command(after_help = "\
Example:
  ringmain mirror delete old

It does not wait for records that have not been copied; `mirror promote` does. Schedule topics that were not promoted stay \
read-only, and deliver nothing.")]
    Delete {
        /// The mirror.
        name: String,
        /// How to reach this cluster.
        #[command(flatten)]
        broker: BrokerArguments,
    },
}

/// Runs a `mirror` subcommand.
pub fn run(verb: &MirrorVerb, format: Format) -> Result<(), Failure> {
    match verb {
        MirrorVerb::Create(arguments) => create::run(arguments, format),
        MirrorVerb::Status { name, broker } => status::run(name.clone(), broker, format),
        MirrorVerb::Acknowledge { name, broker } => {
            let before = request_once(broker, format, MirrorRequest::Acknowledge(name.clone()))?;
            let has_skipped = before.problems.iter().any(|problem| problem.starts_with(SKIPPED));
            match format {
                Format::Json => write_document(&MirrorDocument::new(&before)),
                Format::Text if has_skipped => {
                    write_text(&format!("acknowledged the skipped offsets of mirror {name}\n"))
                }
                Format::Text => write_text(&format!("mirror {name} has no skipped offsets to acknowledge\n")),
            }
        }
        MirrorVerb::Resume { name, broker } => {
            with_long_request(broker, format, async |client| client.resume_mirror(name).await)?;
            let status = request_once(broker, format, MirrorRequest::Status(Some(name.clone())))?;
            match format {
                Format::Json => write_document(&MirrorDocument::new(&status)),
                Format::Text => write_text(&format!("resumed mirror {name}\n")),
            }
        }
        MirrorVerb::Promote(arguments) => promote::run(arguments, format),
        MirrorVerb::Reverse(arguments) => reverse::run(arguments, format),
        MirrorVerb::Delete { name, broker } => {
            let status = request_once(broker, format, MirrorRequest::Delete(name.clone()))?;
            match format {
                Format::Json => write_document(&MirrorDocument::new(&status)),
                Format::Text => {
                    let mut notes = MirrorDocument::new(&status).notes;
                    notes.retain(|note| note.starts_with(PAUSED_SCHEDULES));
                    let is_followed = status.topics.iter().any(|it| it.state == TopicState::Mirroring);
                    notes.extend((status.copies_access && is_followed).then(|| NO_GRANTS.to_owned()));
                    let notes = labelled("note", &notes);
                    write_text(&format!(
                        "deleted mirror {name}; its topics stay, and accept producers\n{notes}"
                    ))
                }
            }
        }
    }
}

/// Sends a request that concerns one mirror, and returns that mirror's status.
///
/// # Errors
/// Returns the broker's error, with control characters escaped.
pub async fn request(client: &Client, request: MirrorRequest) -> Result<MirrorStatus, Failure> {
    single(client.mirror(request).await.map_err(escaped)?)
}

/// Connects, and sends a request that concerns one mirror and may wait for its source.
fn request_once(
    broker: &BrokerArguments,
    format: Format,
    request: MirrorRequest,
) -> Result<MirrorStatus, Failure> {
    single(with_long_request(broker, format, async |client| client.mirror(request).await.map_err(escaped))?)
}

fn single(mut mirrors: Vec<MirrorStatus>) -> Result<MirrorStatus, Failure> {
    mirrors.pop().ok_or_else(|| Failure::failed("protocol", "the broker's response describes no mirror"))
}

/// Returns one line for each text, after a label.
fn labelled(label: &str, texts: &[String]) -> String {
    texts.iter().flat_map(|text| [label, ": ", text, "\n"]).collect()
}

/// Formats a number that may be unknown.
fn or_dash(number: Option<impl ToString>) -> String {
    number.map_or_else(|| "-".to_owned(), |number| number.to_string())
}
