//! `ringmain quota …`.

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
    /// Limit what a user, a client or an address may take of each node.
    Set(SetArguments),
    /// Take quotas away.
    Remove(RemoveArguments),
    /// List quotas.
    List(ListArguments),
}

/// Runs one of them.
pub fn run(verb: &QuotaVerb, format: Format) -> Result<(), Failure> {
    match verb {
        QuotaVerb::Set(arguments) => change::set(arguments, format),
        QuotaVerb::Remove(arguments) => change::remove(arguments, format),
        QuotaVerb::List(arguments) => list::run(arguments, format),
    }
}

/// Whom quotas concern.
#[derive(Debug, Args)]
struct Whom {
    /// Of this user; '*' is each one without quotas of its own, ANONYMOUS whoever has not logged in.
    #[arg(long, value_name = "NAME")]
    user: Option<String>,
    /// Of clients that call themselves so, with --user only of that user; '*' is each id without quotas of its own.
    #[arg(long, value_name = "ID")]
    client_id: Option<String>,
    /// Of this IP address; '*' is each one without a quota of its own.
    #[arg(long, value_name = "ADDRESS", conflicts_with_all = ["user", "client_id"])]
    ip: Option<String>,
}

impl Whom {
    /// Kinds and names; the default has no name.
    fn parts(&self) -> impl Iterator<Item = (&str, Option<&str>)> {
        let named = Subject::ALL.into_iter().zip([&self.user, &self.client_id, &self.ip]);
        named.filter_map(|(subject, name)| {
            let name = name.as_deref()?;
            Some((subject.word(), (name != QUOTA_DEFAULT).then_some(name)))
        })
    }
}
