//! `ringmain quota …`: commands that manage client quotas.

mod change;
mod list;

use clap::{Args, Subcommand};
use ringmain_access::quotas::Subject;
use ringmain_admin::documents::QUOTA_DEFAULT;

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
    /// Returns the entity's parts as type and name. The default entity has no name.
    fn parts(&self) -> impl Iterator<Item = (&str, Option<&str>)> {
        let named = Subject::ALL.into_iter().zip([&self.user, &self.client_id, &self.ip]);
        named.filter_map(|(subject, name)| {
            let name = name.as_deref()?;
            Some((subject.word(), (name != QUOTA_DEFAULT).then_some(name)))
        })
    }
}
