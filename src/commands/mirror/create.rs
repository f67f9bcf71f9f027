//! `mirror create`.

use clap::Args;
use ringmain_admin::documents::mirror::MirrorDocument;
use ringmain_client::Client;
use ringmain_wire::native::mirror::{CreateMirrorRequest, MirrorOptions, MirrorSpec, MirrorStart};
use ringmain_wire::plural::counted;
use serde::Serialize;

use super::source::{Brokers, SourceArguments, parse_brokers};
use super::status::check_problems;
use super::{escaped, labelled, single, with_long_request};
use crate::common::{BrokerArguments, Format};
use crate::failure::Failure;
use crate::output::{Table, write_document, write_text};
use crate::size::parse_byte_rate;
use crate::time::parse_backup_time;

/// The arguments of `ringmain mirror create`.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  ringmain mirror create old --from kafka://kafka-1:9092 --dry-run
  ringmain mirror create old --from kafka://kafka-1:9093 --source-ca ca.pem \\
    --source-user mirror --source-password-file password --topics 'orders.*'

Run it on the cluster that receives the copy. Running it again replaces all options of the mirror.")]
pub struct CreateArguments {
    /// A name for the mirror.
    name: String,
    /// The source's Kafka listeners.
    #[arg(long, value_name = "kafka://HOST:PORT,…", value_parser = parse_brokers)]
    from: Brokers,
    /// The topics to copy with their dead letters, including later ones: regular expressions, separated by commas.
    #[arg(long, value_name = "PATTERN", default_value = "*")]
    topics: String,
    /// Leave out these topics, unless --topics spells out their names.
    #[arg(long, value_name = "PATTERN")]
    exclude_topics: Option<String>,
    /// Put this before the names of the copies, as in `east.`.
    #[arg(long, value_name = "TEXT", conflicts_with = "all_acls")]
    prefix: Option<String>,
    /// Begin at `latest`, or at a time such as 2026-01-31T12:00 (UTC) or -1h [default: the first records]. Compacted and later topics are copied in full.
    #[arg(long, value_name = "latest|TIME", allow_hyphen_values = true, value_parser = parse_start)]
    start: Option<MirrorStart>,
    /// The groups whose offsets and settings to copy [default: all].
    #[arg(long, value_name = "PATTERN")]
    groups: Option<String>,
    /// Leave out these groups, unless --groups spells out their names.
    #[arg(long, value_name = "PATTERN")]
    exclude_groups: Option<String>,
    /// Copy these users of a Ringmain source with their credentials. Super users are copied only if their names are spelled out.
    #[arg(long, value_name = "PATTERN")]
    users: Option<String>,
    /// Limit what each node copies, as in 50MB/s.
    #[arg(long, value_name = "RATE", value_parser = parse_throttle)]
    throttle: Option<u64>,
    /// Do not copy ACLs and quotas.
    #[arg(long)]
    no_access: bool,
    /// At the promotion, import all ACLs of the source, also those beyond --topics. Its administrators become this cluster's.
    #[arg(long, conflicts_with = "no_access")]
    all_acls: bool,
    /// Only show what would be copied and what would not.
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    source: SourceArguments,
    #[command(flatten)]
    broker: BrokerArguments,
}

fn parse_start(text: &str) -> Result<MirrorStart, String> {
    if text == "latest" {
        Ok(MirrorStart::Latest)
    } else {
        parse_backup_time(text.trim_start_matches('@')).map(MirrorStart::Time)
    }
}

fn parse_throttle(text: &str) -> Result<u64, String> {
    match parse_byte_rate(text)? {
        0 => Err("nothing would be copied at 0".to_owned()),
        rate => Ok(rate),
    }
}

/// Fields may only be added: programs read them.
#[derive(Serialize)]
struct CreatedDocument {
    #[serde(flatten)]
    mirror: MirrorDocument,
    dry_run: bool,
}

pub(super) fn run(arguments: &CreateArguments, format: Format) -> Result<(), Failure> {
    let spec = MirrorSpec {
        name: arguments.name.clone(),
        source: arguments.source.read(arguments.from.0.clone())?,
        topics: arguments.topics.clone(),
        throttle: arguments.throttle,
        copies_access: !arguments.no_access,
    };
    let options = MirrorOptions {
        copies_all_acls: arguments.all_acls,
        adopts_acls: false,
        is_on_origin: false,
        suspended: None,
        prefix: arguments.prefix.clone().unwrap_or_default(),
        excluded_topics: arguments.exclude_topics.clone().unwrap_or_default(),
        groups: arguments.groups.clone(),
        excluded_groups: arguments.exclude_groups.clone().unwrap_or_default(),
        users: arguments.users.clone(),
        start: arguments.start,
        token_endpoint: arguments.source.token_endpoint()?,
    };
    let request = CreateMirrorRequest { spec, options, is_dry_run: arguments.dry_run, ..Default::default() };
    let create = async |client: &Client| client.create_mirror(request).await.map_err(escaped);
    let mirror = MirrorDocument::new(&single(with_long_request(&arguments.broker, format, create)?)?);
    let created = CreatedDocument { mirror, dry_run: arguments.dry_run };
    let written = match format {
        Format::Json => write_document(&created),
        Format::Text => write_text(&created.text()),
    };
    // The partitions have not had time to try the new options.
    check_problems(created.mirror.problems.len()).and(written)
}

impl CreatedDocument {
    fn text(&self) -> String {
        let MirrorDocument { name, source, topics, notes, .. } = &self.mirror;
        let mut table = Table::new(&["TOPIC", ">PARTITIONS"]);
        for topic in topics {
            table.row(vec![topic.name.clone(), topic.partitions.len().to_string()]);
        }
        let (verb, next) = if self.dry_run {
            ("would copy", "dry run: nothing was changed".to_owned())
        } else {
            ("copies", format!("`ringmain mirror status {name}` shows the progress"))
        };
        format!(
            "mirror {name} {verb} {} from {source}\n{}{}{}{next}\n",
            counted(topics.len(), "topic"),
            if topics.is_empty() { String::new() } else { table.render() },
            labelled("note", notes),
            labelled("problem", &self.mirror.all_problems()),
        )
    }
}
