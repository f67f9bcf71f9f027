//! What stands on the command line, apart from the arguments of single commands.

use std::ffi::OsString;
use std::time::Duration;

use clap::{Args, Parser, Subcommand, ValueEnum};
use ringmain_client::driver::PORT_DEFAULT;
use ringmain_client::{Endpoint, Security};
use tracing_subscriber::filter::Targets;

use super::acl::AclVerb;
use super::bench::BenchVerb;
use super::cluster::ClusterVerb;
use super::completions::CompletionsArguments;
use super::config::ConfigVerb;
use super::debug::DebugVerb;
use super::demo::DemoArguments;
use super::encryption::TlsArguments;
use super::failure::Failure;
use super::generate::GenerateVerb;
use super::group::GroupVerb;
use super::login::LoginArguments;
use super::not_yet::NotYet;
use super::plan::PlanVerb;
use super::quota::QuotaVerb;
use super::serve::ServeArguments;
use super::time::parse_duration;
use super::topic::TopicVerb;
use super::tune::TuneVerb;
use super::txn::TxnVerb;
use super::user::UserVerb;

/// A durable message broker with one shard per core: every acknowledged record is on stable storage.
#[derive(Debug, Parser)]
#[command(name = "ringmain", version = env!("RINGMAIN_VERSION"), propagate_version = true, arg_required_else_help = true)]
pub(super) struct Arguments {
    #[command(flatten)]
    pub(super) output: OutputArguments,
    #[command(subcommand)]
    pub(super) command: Command,
}

/// How every command speaks.
#[derive(Clone, Debug, Args)]
pub(super) struct OutputArguments {
    /// How results and errors are printed.
    #[arg(long, global = true, value_enum, default_value_t = Format::Text, help_heading = "Output")]
    pub(super) format: Format,
    /// What is logged to stderr: error, warn, info, debug or trace [default: info for serve, else error].
    #[arg(long, global = true, value_name = "LEVEL", value_parser = parse_log_level, help_heading = "Output")]
    pub(super) log: Option<Targets>,
    /// How it is logged.
    #[arg(long, global = true, value_enum, default_value_t = Format::Text, help_heading = "Output")]
    pub(super) log_format: Format,
}

/// The forms of results, errors and logs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(super) enum Format {
    /// For people.
    Text,
    /// For programs: one document, or one object a line.
    Json,
}

#[derive(Debug, Subcommand)]
pub(super) enum Command {
    /// Run a broker.
    Serve(Box<ServeArguments>),
    /// See it work: a broker, live orders, and their latencies, until Ctrl-C.
    Demo(DemoArguments),
    /// Topics and their records.
    #[command(arg_required_else_help = true)]
    Topic {
        #[command(subcommand)]
        verb: TopicVerb,
    },
    /// Consumer groups: who reads which partitions, and how far they are.
    #[command(arg_required_else_help = true)]
    Group {
        #[command(subcommand)]
        verb: GroupVerb,
    },
    /// Transactions: which are open, whose they are, and ending one.
    #[command(arg_required_else_help = true)]
    Txn {
        #[command(subcommand)]
        verb: TxnVerb,
    },
    /// Users: who can log in.
    #[command(arg_required_else_help = true)]
    User {
        #[command(subcommand)]
        verb: UserVerb,
    },
    /// Permissions: who may do what.
    #[command(arg_required_else_help = true)]
    Acl {
        #[command(subcommand)]
        verb: AclVerb,
    },
    /// Quotas: who may take how much.
    #[command(arg_required_else_help = true)]
    Quota {
        #[command(subcommand)]
        verb: QuotaVerb,
    },
    /// Measure a broker, or what this host could do at best.
    #[command(arg_required_else_help = true)]
    Bench {
        #[command(subcommand)]
        verb: BenchVerb,
    },
    /// The cluster, its nodes and their shards.
    #[command(arg_required_else_help = true)]
    Cluster {
        #[command(subcommand)]
        verb: ClusterVerb,
    },
    /// The settings of a broker, and where each comes from.
    #[command(arg_required_else_help = true)]
    Config {
        #[command(subcommand)]
        verb: ConfigVerb,
    },
    /// Look into the files of a data directory, or write a bundle for a bug report.
    #[command(arg_required_else_help = true)]
    Debug {
        #[command(subcommand)]
        verb: DebugVerb,
    },
    /// What a load needs of disks and network, and what that costs.
    #[command(arg_required_else_help = true)]
    Plan {
        #[command(subcommand)]
        verb: PlanVerb,
    },
    /// What on this host costs latency, and changing it.
    #[command(arg_required_else_help = true)]
    Tune {
        #[command(subcommand)]
        verb: TuneVerb,
    },
    /// Print a dashboard, alerting rules or a scrape configuration for the tools around a broker.
    #[command(arg_required_else_help = true)]
    Generate {
        #[command(subcommand)]
        verb: GenerateVerb,
    },
    /// Print what a shell needs to complete commands and flags.
    Completions(CompletionsArguments),
    #[command(flatten)]
    NotYet(NotYet),
}

/// How to reach a broker.
#[derive(Clone, Debug, Args)]
pub(super) struct BrokerArguments {
    /// Native address of the broker, or several separated by commas.
    #[arg(
        long,
        env = "RINGMAIN_BROKER",
        default_value = "127.0.0.1:7092",
        value_name = "ADDR[,ADDR…]",
        value_parser = parse_brokers
    )]
    pub(super) broker: String,
    /// How long to wait for anything, in seconds or with a unit (500ms, 2m) [default: 30, to produce: 120].
    #[arg(long, value_name = "SECONDS", value_parser = parse_timeout)]
    pub(super) timeout: Option<Duration>,
    #[command(flatten)]
    pub(super) tls: TlsArguments,
    #[command(flatten)]
    pub(super) login: LoginArguments,
}

impl BrokerArguments {
    /// A broker that this command has started itself.
    pub(super) fn own(broker: String) -> Self {
        Self { broker, timeout: None, tls: TlsArguments::default(), login: LoginArguments::default() }
    }

    /// What protects the connections, and who logs in on them.
    ///
    /// # Errors
    /// When a file cannot be read, or is not what it should be.
    pub(super) fn security(&self) -> Result<Security, Failure> {
        self.login.add_to(self.tls.security()?)
    }
}

/// Whether errors about the arguments themselves have to be JSON: asked before they could be parsed.
pub(super) fn wants_json(arguments: &[OsString]) -> bool {
    let own = arguments.iter().take_while(|argument| *argument != "--");
    let mut previous: Option<&OsString> = None;
    for argument in own {
        let follows = previous.is_some_and(|previous| previous == "--format") && argument == "json";
        if follows || argument == "--format=json" {
            return true;
        }
        previous = Some(argument);
    }
    false
}

/// Addresses, also as the URLs that `bench` takes from the same variable.
pub(super) fn parse_brokers(text: &str) -> Result<String, String> {
    let addresses = text.split(',').map(|address| {
        let address = address.trim();
        let address = address
            .strip_prefix("ringmain://")
            .map_or(address, |rest| rest.strip_suffix('/').unwrap_or(rest));
        if address.contains("://") {
            return Err(format!(
                "{address:?} is not the address of a Ringmain broker: expected HOST:PORT or ringmain://HOST:PORT"
            ));
        }
        Endpoint::parse(address, PORT_DEFAULT).map_err(|error| error.to_string())?;
        Ok(address)
    });
    Ok(addresses.collect::<Result<Vec<_>, String>>()?.join(","))
}

pub(super) fn parse_timeout(text: &str) -> Result<Duration, String> {
    parse_duration(text).and_then(|timeout| {
        if timeout.is_zero() { Err("must be more than 0".to_owned()) } else { Ok(timeout) }
    })
}

/// A level, or directives such as `info,ringmain=debug`: a bare word that is no level would silence everything.
fn parse_log_level(text: &str) -> Result<Targets, String> {
    const LEVELS: &[&str] = &["error", "warn", "info", "debug", "trace"];
    let is_directive =
        |part: &str| part.contains('=') || LEVELS.contains(&part.to_ascii_lowercase().as_str());
    match text.parse() {
        Ok(targets) if text.split(',').all(is_directive) => Ok(targets),
        _ => Err("expected error, warn, info, debug or trace".to_owned()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_broker_may_be_named_as_a_url() {
        let brokers = parse_brokers("ringmain://a:1, b:2,ringmain://[::1]:3/");
        assert_eq!(brokers.as_deref(), Ok("a:1,b:2,[::1]:3"));
        assert!(parse_brokers("kafka://a:1").is_err() && parse_brokers("ringmain://").is_err());
    }
}
