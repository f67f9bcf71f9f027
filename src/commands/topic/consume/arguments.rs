//! The arguments of `topic consume`.

use clap::Args;
use ringmain_client::Start;
use ringmain_metadata::controller::PARTITIONS_MAX;

use super::position::{From, To};
use super::queue::Ack;
use super::template::Template;
use crate::common::BrokerArguments;
use crate::failure::Failure;
use crate::number::{parse_number, within};

/// The help text for `--timeout`. Unlike a response, a record may take arbitrarily long to arrive.
const TIMEOUT_HELP: &str = "\
     How long to wait for an answer and for the next record, in seconds or with a unit (500ms, 2m) \
     [default: 30, but without -e or --to the next record is waited for as long as it takes]";

#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  ringmain topic consume orders                 # all, then more until Ctrl-C
  ringmain topic consume orders -e              # what is there now
  ringmain topic consume orders --from -10 -e   # the last 10 of each partition
  ringmain topic consume orders --from @-1h -f '%T %p/%o %k: %v\\n'
  ringmain topic consume orders -n 1 --format json
  ringmain topic consume orders --group billing  # as a group member
  ringmain topic consume mails --queue mailers   # as a worker of a queue

Template: %t topic, %p partition, %o offset, %k key, %v or %s value, %T timestamp in milliseconds, %h headers, \
%K and %S lengths of key and value (-1: null), %% percent; \\n \\t \\r \\\\ \\xNN")]
#[command(mut_arg("timeout", |timeout| timeout.help(TIMEOUT_HELP)))]
pub struct ConsumeArguments {
    /// The topic.
    pub(super) topic: String,
    /// Only these partitions; may be repeated or separated by commas [default: all].
    #[arg(short = 'p', long = "partition", value_name = "PARTITION", value_delimiter = ',', value_parser = within(0..=PARTITIONS_MAX - 1))]
    pub(super) partitions: Vec<u32>,
    /// Where to begin in each partition: -N is that many before the end; TIME is milliseconds, seconds as in 1700000000s,
    /// RFC 3339, or an age such as -1h.
    #[arg(
        long,
        value_name = "start|end|OFFSET|-N|@TIME",
        default_value = "start",
        value_parser = From::parse,
        allow_hyphen_values = true
    )]
    pub(super) from: From,
    /// Where to stop in each partition, before that record; end is the end offset when the command starts.
    #[arg(long, value_name = "end|OFFSET|@TIME", value_parser = To::parse)]
    to: Option<To>,
    /// Stop at the end offset as of when the command starts: --to end.
    #[arg(short = 'e', conflicts_with = "to")]
    until_end: bool,
    /// Stop after this many records.
    #[arg(short = 'n', long, value_name = "N", value_parser = parse_number::<u64>)]
    pub(super) count: Option<u64>,
    /// Read as a member of this group: each record goes to one member, and printed records are committed. --from then applies if the group
    /// has no committed offset.
    #[arg(long, value_name = "GROUP", conflicts_with_all = ["partitions", "to"])]
    pub(super) group: Option<String>,
    /// Work on this queue (share group): each record is a job for one worker, and is acknowledged once it is printed. -e then stops when
    /// all jobs are finished.
    #[arg(long, value_name = "GROUP", conflicts_with_all = ["partitions", "from", "to", "group"])]
    pub(super) queue: Option<String>,
    /// How to acknowledge the jobs of --queue [default: accept].
    #[arg(long, value_name = "HOW", requires = "queue", conflicts_with_all = ["partitions", "from", "to", "group"])]
    pub(super) ack: Option<Ack>,
    /// Print keys and values as JSON, by their schemas in the registry.
    #[arg(long)]
    pub(super) decode: bool,
    /// How each record is printed, nothing appended [default: the value and a newline].
    #[arg(short = 'f', long, value_name = "TEMPLATE", value_parser = Template::parse, allow_hyphen_values = true)]
    pub(super) template: Option<Template>,
    #[command(flatten)]
    pub(super) broker: BrokerArguments,
}

impl ConsumeArguments {
    /// # Errors
    /// Returns an error if the requested end is before the start.
    pub(super) fn check_range(&self) -> Result<(), Failure> {
        let is_reversed = match (self.from.0, self.to()) {
            (Start::Offset(from), Some(To::Offset(to))) => from > to,
            (Start::Time(from), Some(To::Time(to))) => from > to,
            _ => false,
        };
        if is_reversed {
            Err(Failure::usage("--to lies before --from: there is nothing between them"))
        } else {
            Ok(())
        }
    }

    /// Returns whether to stop at the end offset as of when the command starts.
    pub(super) const fn until_end(&self) -> bool {
        self.until_end
    }

    /// Returns the position at which to stop.
    pub(super) fn to(&self) -> Option<To> {
        if self.until_end { Some(To::End) } else { self.to }
    }
}
