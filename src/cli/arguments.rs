//! The top-level command line, without the arguments of individual commands.

use std::ffi::OsString;

use clap::{Args, Parser, Subcommand};
use ringmain_commands::acl::AclVerb;
use ringmain_commands::apply::{ApplyArguments, ExportArguments};
use ringmain_commands::backup::BackupVerb;
use ringmain_commands::common::Format;
use ringmain_commands::dr::DrVerb;
use ringmain_commands::group::GroupVerb;
use ringmain_commands::mirror::MirrorVerb;
use ringmain_commands::plan::PlanVerb;
use ringmain_commands::quota::QuotaVerb;
use ringmain_commands::role::RoleVerb;
use ringmain_commands::schema::SchemaVerb;
use ringmain_commands::tier::TierVerb;
use ringmain_commands::topic::TopicVerb;
use ringmain_commands::txn::TxnVerb;
use ringmain_commands::user::UserVerb;
use tracing_subscriber::filter::Targets;

use super::bench::BenchVerb;
use super::completions::CompletionsArguments;
use super::config::ConfigVerb;
use super::debug::DebugVerb;
use super::demo::DemoArguments;
use super::generate::GenerateVerb;
use super::local_cluster::ClusterVerb;
use super::serve::ServeArguments;
use super::tune::TuneVerb;

/// A durable message broker with one shard per core: every acknowledged record is on stable storage.
#[derive(Debug, Parser)]
#[command(name = "ringmain", version = env!("RINGMAIN_VERSION"), propagate_version = true, arg_required_else_help = true)]
pub(super) struct Arguments {
    #[command(flatten)]
    pub(super) output: OutputArguments,
    #[command(subcommand)]
    pub(super) command: Command,
}

/// The output options of every command.
#[derive(Clone, Debug, Args)]
pub(super) struct OutputArguments {
    /// How results and errors are printed.
    #[arg(long, global = true, value_enum, default_value_t = Format::Text, help_heading = "Output")]
    pub(super) format: Format,
    /// What is logged to stderr: error, warn, info, debug or trace [default: info for serve, else error].
    #[arg(long, global = true, value_name = "LEVEL", value_parser = check_log_level, help_heading = "Output")]
    pub(super) log: Option<String>,
    /// How log lines are printed.
    #[arg(long, global = true, value_enum, default_value_t = Format::Text, help_heading = "Output")]
    pub(super) log_format: Format,
}

#[derive(Debug, Subcommand)]
pub(super) enum Command {
    /// Run a broker.
    Serve(Box<ServeArguments>),
    /// Run a demo with a broker, live orders and their latencies, until Ctrl-C.
    Demo(DemoArguments),
    /// Topics and their records.
    #[command(arg_required_else_help = true)]
    Topic {
        #[command(subcommand)]
        verb: TopicVerb,
    },
    /// Consumer groups and queues: their assignments and progress.
    #[command(arg_required_else_help = true)]
    Group {
        #[command(subcommand)]
        verb: GroupVerb,
    },
    /// Transactions: list open ones and their producers, or abort one.
    #[command(arg_required_else_help = true)]
    Txn {
        #[command(subcommand)]
        verb: TxnVerb,
    },
    /// Users and their credentials.
    #[command(arg_required_else_help = true)]
    User {
        #[command(subcommand)]
        verb: UserVerb,
    },
    /// Roles: groups of users that ACLs can name.
    #[command(arg_required_else_help = true)]
    Role {
        #[command(subcommand)]
        verb: RoleVerb,
    },
    /// ACLs: who may do what.
    #[command(arg_required_else_help = true)]
    Acl {
        #[command(subcommand)]
        verb: AclVerb,
    },
    /// Subjects and versions of the schema registry.
    #[command(arg_required_else_help = true)]
    Schema {
        #[command(subcommand)]
        verb: SchemaVerb,
    },
    /// Quotas for users, clients and addresses.
    #[command(arg_required_else_help = true)]
    Quota {
        #[command(subcommand)]
        verb: QuotaVerb,
    },
    /// Make topics, settings, ACLs and quotas match a file, or show how they differ.
    Apply(ApplyArguments),
    /// Print topics, settings, ACLs and quotas as a file for `apply`.
    Export(ExportArguments),
    /// Backups in the object store: make, list or verify them, or restore a topic.
    #[command(arg_required_else_help = true)]
    Backup {
        #[command(subcommand)]
        verb: BackupVerb,
    },
    /// Tiered storage: the state of uploads to the object store.
    #[command(arg_required_else_help = true)]
    Tier {
        #[command(subcommand)]
        verb: TierVerb,
    },
    /// Mirrors: copy another Kafka or Ringmain cluster with the same offsets, and take over from it.
    #[command(arg_required_else_help = true)]
    Mirror {
        #[command(subcommand)]
        verb: MirrorVerb,
    },
    /// Disaster recovery: rehearse a failover to a mirror.
    #[command(arg_required_else_help = true)]
    Dr {
        #[command(subcommand)]
        verb: DrVerb,
    },
    /// Benchmark a broker, or the best that this host could do.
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
    /// Inspect the files of a data directory, or write a bundle for a bug report.
    #[command(arg_required_else_help = true)]
    Debug {
        #[command(subcommand)]
        verb: DebugVerb,
    },
    /// Estimate the disks and network that a load needs, and their cost.
    #[command(arg_required_else_help = true)]
    Plan {
        #[command(subcommand)]
        verb: PlanVerb,
    },
    /// Find and change the host settings that add latency.
    #[command(arg_required_else_help = true)]
    Tune {
        #[command(subcommand)]
        verb: TuneVerb,
    },
    /// Generate a dashboard, alerting rules, a scrape configuration, certificates or man pages.
    #[command(arg_required_else_help = true)]
    Generate {
        #[command(subcommand)]
        verb: GenerateVerb,
    },
    /// Print a shell completion script for commands and flags.
    Completions(CompletionsArguments),
}

/// Returns whether usage errors must be JSON. Works on arguments that could not be parsed.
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

fn check_log_level(text: &str) -> Result<String, String> {
    parse_log_level(text).map(|_| text.to_owned())
}

/// Parses a level, or directives such as `info,ringmain=debug`. A bare word that is not a level is rejected, because it would silence
/// everything.
pub(super) fn parse_log_level(text: &str) -> Result<Targets, String> {
    const LEVELS: &[&str] = &["error", "warn", "info", "debug", "trace"];
    let is_directive =
        |part: &str| part.contains('=') || LEVELS.contains(&part.to_ascii_lowercase().as_str());
    match text.parse() {
        Ok(targets) if text.split(',').all(is_directive) => Ok(targets),
        _ => Err("expected error, warn, info, debug or trace".to_owned()),
    }
}
