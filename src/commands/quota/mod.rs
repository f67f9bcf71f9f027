//! `ringmain quota …`: commands that manage client quotas.

mod change;
mod list;

use clap::{Args, Subcommand};
use ringmain_access::quotas::Entity;
use ringmain_admin::quotas;

use self::change::{RemoveArguments, SetArguments};
use self::list::ListArguments;
use super::failure::Failure;
use crate::common::Format;

/// The subcommands of `ringmain quota`.
#[derive(Debug, Subcommand)]
pub enum QuotaVerb {
    /// Set per-node quotas for a user, a client or an address.
    Set(SetArguments),
    /// Remove quotas.
    Remove(RemoveArguments),
    /// List quotas.
    List(ListArguments),
}

/// Runs a `quota` subcommand.
pub fn run(verb: &QuotaVerb, format: Format) -> Result<(), Failure> {
    match verb {
        QuotaVerb::Set(arguments) => change::set(arguments, format),
        QuotaVerb::Remove(arguments) => change::remove(arguments, format),
        QuotaVerb::List(arguments) => list::run(arguments, format),
    }
}

/// The entity that quotas apply to.
#[derive(Debug, Args)]
struct EntityArguments {
    /// The user; '*' means each user without its own quotas, ANONYMOUS means unauthenticated clients.
    #[arg(long, value_name = "NAME")]
    user: Option<String>,
    /// The client id, restricted to one user if --user is given; '*' means each id without its own quotas.
    #[arg(long, value_name = "ID")]
    client_id: Option<String>,
    /// The IP address; '*' means each address without its own quota.
    #[arg(long, value_name = "ADDRESS", conflicts_with_all = ["user", "client_id"])]
    ip: Option<String>,
}

impl EntityArguments {
    const fn is_empty(&self) -> bool {
        self.user.is_none() && self.client_id.is_none() && self.ip.is_none()
    }

    fn entity(&self) -> Result<Entity, Failure> {
        quotas::entity(self.user.as_deref(), self.client_id.as_deref(), self.ip.as_deref())
            .map_err(Failure::usage)
    }
}
