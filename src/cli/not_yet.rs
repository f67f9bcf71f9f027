//! Commands of later versions, listed by name so that they are not reported as typos.

use clap::Subcommand;
use ringmain_commands::common::Ignored;

use super::arguments::Command;

/// Nouns of later versions.
#[derive(Debug, Subcommand)]
pub(super) enum NotYet {
    #[command(hide = true)]
    Dr(Ignored),
}

/// Returns the name of the command if this version does not support it.
pub(super) fn find(command: &Command) -> Option<String> {
    let name = match command {
        Command::NotYet(noun) => noun.name(),
        Command::Serve(_)
        | Command::Demo(_)
        | Command::Config { .. }
        | Command::Completions(_)
        | Command::Generate { .. }
        | Command::Plan { .. }
        | Command::Tune { .. }
        | Command::Topic { .. }
        | Command::Cluster { .. }
        | Command::Group { .. }
        | Command::Txn { .. }
        | Command::User { .. }
        | Command::Acl { .. }
        | Command::Quota { .. }
        | Command::Backup { .. }
        | Command::Tier { .. }
        | Command::Mirror { .. }
        | Command::Bench { .. }
        | Command::Debug { .. } => return None,
    };
    Some(format!("`{name}`"))
}

impl NotYet {
    const fn name(&self) -> &'static str {
        match self {
            Self::Dr(_) => "dr",
        }
    }
}
