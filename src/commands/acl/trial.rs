//! `acl trial`.

use clap::{Args, ValueEnum};
use ringmain_admin::documents::TrialDocument;
use ringmain_wire::native::permissions::AlterAclsRequest;

use super::AdminBrokerArguments;
use crate::common::Format;
use crate::failure::Failure;
use crate::output::{write_document, write_text};
use crate::session::with_client;

#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  ringmain acl trial on
  ringmain acl trial off")]
pub struct TrialArguments {
    /// on: nothing is denied, and each would-be denial is logged with the command that allows it. off: ACLs are enforced.
    #[arg(value_enum)]
    trial: Trial,
    #[command(flatten)]
    broker: AdminBrokerArguments,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Trial {
    On,
    Off,
}

/// Turns trial mode on or off on all nodes.
pub(super) fn run(arguments: &TrialArguments, format: Format) -> Result<(), Failure> {
    let is_on = arguments.trial == Trial::On;
    let request = AlterAclsRequest { trial: Some(is_on), ..AlterAclsRequest::default() };
    with_client(&arguments.broker.broker(), async |client| Ok(client.alter_acls(request.clone()).await?))?;
    let message = if is_on {
        "requests that ACLs would deny are logged on each node and executed\n"
    } else {
        "what nobody has permitted is refused, by nodes that take logins\n"
    };
    match format {
        Format::Json => write_document(&TrialDocument { trial: is_on }),
        Format::Text => write_text(message),
    }
}
