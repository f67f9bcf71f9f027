//! The arguments of `topic produce`.

use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, ValueEnum};
use ringmain_admin::time::resolve_due_time;
use ringmain_client::{Acks, Codec, Expect, Offset};
use ringmain_metadata::controller::PARTITIONS_MAX;
use ringmain_wire::conditions::DELIVER_AT;
use ringmain_wire::ids::PartitionIndex;

use super::exported::Lines;
use super::record::{Header, RecordRules};
use crate::common::{BrokerArguments, parse_timeout};
use crate::escapes::unescape;
use crate::number::within;

#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  seq 1 1000000 | ringmain topic produce orders
  echo 'customer-7:two coffees' | ringmain topic produce orders -K :
  ringmain topic produce orders access.log -H source=nginx -z zstd
  ringmain topic produce orders --report < orders.txt   # where each one went
  ringmain topic produce orders day.txt --transactional-id import
  ringmain topic consume orders -e --format json > orders.json
  ringmain topic produce copy --input json < orders.json
  echo '{\"key\": \"a\", \"value\": 7}' | ringmain topic produce orders --input json

Exit code 0 means that every record was acknowledged; with the default --acks all that is: synced to disk. A refused line ends
the input, and the error says exactly which lines are stored.")]
pub struct ProduceArguments {
    /// The topic.
    pub(super) topic: String,
    /// Files to read, - for stdin [default: stdin].
    #[arg(value_name = "FILE")]
    pub(super) files: Vec<PathBuf>,
    /// Separator between key and value; \t, \n, \xNN and so on are understood.
    #[arg(short = 'K', long, value_name = "DELIM", value_parser = parse_delimiter, conflicts_with = "key", allow_hyphen_values = true)]
    key_delimiter: Option<Delimiter>,
    /// The key of every record.
    #[arg(short = 'k', long, value_name = "KEY", allow_hyphen_values = true)]
    key: Option<String>,
    /// The partition of every record [default: by the key; without one, any].
    #[arg(short = 'p', long, value_name = "PARTITION", value_parser = within(0..=PARTITIONS_MAX - 1))]
    pub(super) partition: Option<u32>,
    /// A header of every record; may be repeated.
    #[arg(short = 'H', long = "header", value_name = "NAME=VALUE", value_parser = Header::parse)]
    headers: Vec<Header>,
    /// Send empty values as null.
    #[arg(short = 'Z', long)]
    empty_is_null: bool,
    /// Record separator [default: \n].
    #[arg(short = 'D', long, value_name = "DELIM", value_parser = parse_delimiter, allow_hyphen_values = true)]
    delimiter: Option<Delimiter>,
    /// Which replicas must have the record on stable storage: none, the leader, or a majority.
    #[arg(long, value_enum, default_value_t = AcksArgument::All)]
    acks: AcksArgument,
    /// The compression codec for record batches.
    #[arg(short = 'z', long = "compression", value_name = "CODEC", value_enum, default_value_t = CodecArgument::None)]
    codec: CodecArgument,
    /// Input format: one value per line, or one JSON record per line as `topic consume --format json` prints them; only "value" is required
    /// [default: lines; an export with --format json].
    #[arg(long, value_name = "INPUT", value_enum, conflicts_with_all = ["key_delimiter", "key", "headers", "empty_is_null"])]
    input: Option<InputArgument>,
    /// Print `PARTITION OFFSET VALUE` for each record as soon as it is acknowledged.
    #[arg(long)]
    pub(super) report: bool,
    /// Send all input as one transaction with this id: committed at the end, aborted on an error or Ctrl-C. A previous holder of the id is
    /// fenced.
    #[arg(long, value_name = "ID", conflicts_with = "report")]
    pub(super) transactional_id: Option<String>,
    /// The broker aborts the transaction if it stays open for longer than this; by default it allows 15m [default: 1m].
    #[arg(long, value_name = "SECONDS", value_parser = parse_timeout, requires = "transactional_id")]
    pub(super) transaction_timeout: Option<Duration>,
    /// Store all input or none, and only if its partition ends at this offset.
    #[arg(long, value_name = "OFFSET", value_parser = within(0..=i64::MAX), conflicts_with_all = ["transactional_id", "expect_key_offset", "codec"])]
    expect_offset: Option<i64>,
    /// Store all input or none, and only if the latest record of its first key has this offset; -1 if the key must be absent.
    #[arg(long, value_name = "OFFSET", value_parser = within(-1..=i64::MAX), allow_negative_numbers = true, conflicts_with_all = ["transactional_id", "codec"])]
    expect_key_offset: Option<i64>,
    /// When a topic with schedule.target delivers the records: RFC 3339, milliseconds since 1970, or a delay such as +2h.
    #[arg(long, value_name = "TIME", value_parser = parse_due_time, conflicts_with = "input")]
    deliver_at: Option<Header>,
    #[command(flatten)]
    pub(super) broker: BrokerArguments,
}

/// A non-empty byte sequence.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Delimiter(Vec<u8>);

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum InputArgument {
    Lines,
    Json,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum AcksArgument {
    #[value(name = "0")]
    None,
    #[value(name = "1")]
    Leader,
    #[value(name = "all")]
    All,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum CodecArgument {
    None,
    Gzip,
    Snappy,
    Lz4,
    Zstd,
}

impl ProduceArguments {
    /// Returns the acknowledgement level.
    pub(super) const fn acks(&self) -> Acks {
        match self.acks {
            AcksArgument::None => Acks::None,
            AcksArgument::Leader => Acks::Leader,
            AcksArgument::All => Acks::All,
        }
    }

    /// Returns the condition for the whole input.
    pub(super) fn expect(&self) -> Option<Expect> {
        let key = self.expect_key_offset.map(|offset| Expect::KeyOffset(Offset(offset)));
        key.or(self.expect_offset.map(|offset| Expect::Offset(Offset(offset))))
    }

    /// Returns the compression codec.
    pub(super) const fn codec(&self) -> Codec {
        match self.codec {
            CodecArgument::None => Codec::None,
            CodecArgument::Gzip => Codec::Gzip,
            CodecArgument::Snappy => Codec::Snappy,
            CodecArgument::Lz4 => Codec::Lz4,
            CodecArgument::Zstd => Codec::Zstd,
        }
    }

    /// Returns the record separator.
    pub(super) fn delimiter(&self) -> Vec<u8> {
        self.delimiter.as_ref().map_or_else(|| b"\n".to_vec(), |delimiter| delimiter.0.clone())
    }

    /// Returns the input format, as far as the flags determine it.
    pub(super) fn lines(&self) -> Lines {
        let has_rules = self.key_delimiter.is_some()
            || self.key.is_some()
            || !self.headers.is_empty()
            || self.deliver_at.is_some()
            || self.empty_is_null;
        match self.input {
            Some(InputArgument::Json) => Lines::Records,
            Some(InputArgument::Lines) => Lines::Plain,
            None if has_rules => Lines::Plain,
            None => Lines::Undetected,
        }
    }

    /// Returns the rules for converting lines to records.
    pub(super) fn rules(&self) -> RecordRules {
        RecordRules {
            key_delimiter: self.key_delimiter.as_ref().map(|delimiter| delimiter.0.clone()),
            key: self.key.as_ref().map(|key| key.clone().into_bytes()),
            partition: self.partition.map(PartitionIndex),
            headers: self.headers.iter().chain(&self.deliver_at).cloned().collect(),
            empty_is_null: self.empty_is_null,
        }
    }
}

fn parse_due_time(text: &str) -> Result<Header, String> {
    Header::parse(&format!("{DELIVER_AT}={}", resolve_due_time(text, crate::clock::now())?))
}

fn parse_delimiter(text: &str) -> Result<Delimiter, String> {
    match unescape(text)? {
        bytes if bytes.is_empty() => Err("must not be empty".to_owned()),
        bytes => Ok(Delimiter(bytes)),
    }
}
