//! `ringmain acl …`.

mod change;
mod list;
mod trial;

use core::time::Duration;

use clap::{Args, Subcommand};
use ringmain_access::permissions::{ROLE, USER};

use self::change::{Change, ChangeArguments};
use self::list::ListArguments;
use self::trial::TrialArguments;
use super::encryption::TlsArguments;
use super::failure::Failure;
use super::login::{LoginArguments, TokenArguments};
use crate::common::{BrokerArguments, Format, parse_brokers, parse_timeout};

/// The subcommands of `ringmain acl`.
#[derive(Debug, Subcommand)]
pub enum AclVerb {
    /// Allow a user or a role an operation.
    #[command(after_help = "\
Examples:
  ringmain acl allow --user billing --operation read --topic orders
  ringmain acl allow --user billing --operation read --group billing- --prefix
  ringmain acl allow --role ops --operation all --cluster")]
    Allow(ChangeArguments),
    /// Deny a user or a role an operation, overriding any ACL that allows it.
    #[command(after_help = "\
Examples:
  ringmain acl deny --user '*' --operation all --topic salaries
  ringmain acl deny --user billing --operation write,delete --topic '*'")]
    Deny(ChangeArguments),
    /// Remove allow and deny ACLs.
    #[command(after_help = "\
Examples:
  ringmain acl remove --user billing --operation read --topic orders")]
    Remove(ChangeArguments),
    /// List allow and deny ACLs.
    List(ListArguments),
    /// Only log what ACLs would deny, or enforce them.
    Trial(TrialArguments),
}

/// Runs an `acl` subcommand.
pub fn run(verb: &AclVerb, format: Format) -> Result<(), Failure> {
    match verb {
        AclVerb::Allow(arguments) => change::run(arguments, Change::Allow, format),
        AclVerb::Deny(arguments) => change::run(arguments, Change::Deny, format),
        AclVerb::Remove(arguments) => change::run(arguments, Change::Remove, format),
        AclVerb::List(arguments) => list::run(arguments, format),
        AclVerb::Trial(arguments) => trial::run(arguments, format),
    }
}

/// Returns the principal of a user or a role. It accepts the prefix too, as Kafka's tools list it.
fn principal(user: Option<&str>, role: Option<&str>) -> Option<String> {
    let (prefix, name) = user.map(|user| (USER, user)).or(role.map(|role| (ROLE, role)))?;
    Some(format!("{prefix}{}", name.strip_prefix(prefix).unwrap_or(name)))
}

/// The connection flags of commands whose `--user` is their subject rather than the caller.
#[derive(Debug, Args)]
pub(crate) struct AdminBrokerArguments {
    /// Native address of the broker, or several separated by commas.
    #[arg(long, env = "RINGMAIN_BROKER", default_value = "127.0.0.1:7092", value_name = "ADDR[,ADDR…]", value_parser = parse_brokers)]
    broker: String,
    /// How long to wait for anything, in seconds or with a unit (500ms, 2m) [default: 30].
    #[arg(long, value_name = "SECONDS", value_parser = parse_timeout)]
    timeout: Option<Duration>,
    #[command(flatten)]
    tls: TlsArguments,
    /// The user to log in as, if the broker requires it; --user is the subject of the command.
    #[arg(long = "as", env = "RINGMAIN_USER", value_name = "NAME", help_heading = "Login")]
    login: Option<String>,
    /// The file whose first line is the password of the user who logs in; - reads it from stdin.
    #[arg(long, env = "RINGMAIN_PASSWORD_FILE", value_name = "FILE", help_heading = "Login")]
    password_file: Option<String>,
    #[command(flatten)]
    token: TokenArguments,
}

impl AdminBrokerArguments {
    pub(crate) fn broker(&self) -> BrokerArguments {
        let login = LoginArguments {
            user: self.login.clone(),
            password_file: self.password_file.clone(),
            token: self.token.clone(),
        };
        BrokerArguments { broker: self.broker.clone(), timeout: self.timeout, tls: self.tls.clone(), login }
    }
}
