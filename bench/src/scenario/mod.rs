//! What is to be done to a target: one struct, whether it comes from a file or from flags.

mod error;
mod keys;
mod record_bytes;

use std::time::Duration;

use ringmain_wire::batch::Codec;
use serde::{Deserialize, Serialize};

use crate::target::Acks;
pub use crate::traffic::Arrivals;
use crate::traffic::{Load, Pace};
pub use error::ScenarioError;
pub use keys::Keys;
pub(crate) use keys::{KeyChooser, KeyRoom};
pub(crate) use record_bytes::LengthChooser;
pub use record_bytes::RecordBytes;

/// Streams of records, one a producer and partition, that are told apart.
const STREAMS_MAX: u64 = 1 << 20;
const CONNECTIONS_MAX: u32 = 10_000;
/// What one producer keeps in flight where it shall saturate its target.
const SATURATING_BYTES: u64 = 4 << 20;
/// Unanswered requests of a producer where a schedule says when they leave.
const IN_FLIGHT_MAX: u32 = 4096;
/// How long acknowledgements and consumers may take after the last record was due.
const DRAIN: Duration = Duration::from_secs(5);

/// A load: how much of what, for how long. Every key has a default; together they are a light load on one partition.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Scenario {
    /// Records a second, all producers together, on a schedule that no slow answer moves; `None`: whenever an answer
    /// makes room.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rate: Option<f64>,
    /// How records of a schedule follow one another.
    pub arrivals: Arrivals,
    /// Without a rate: send as much as the target takes, with up to 4 MiB of each producer unanswered. Latencies are then
    /// those of a queue.
    pub saturate: bool,
    /// Requests that each producer keeps unanswered at most; 1 without a rate, and 4,096 with one, unless given.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub in_flight: Option<u32>,
    /// Length of the records' values.
    pub record_bytes: RecordBytes,
    /// Which keys the records have.
    pub keys: Keys,
    /// Records of one request at most; without a rate, exactly.
    pub batch_records: u32,
    /// How long a record of a schedule waits for others to share its request, in milliseconds.
    pub linger_ms: f64,
    /// How batches are compressed: `none`, `gzip`, `snappy`, `lz4` or `zstd`.
    #[serde(with = "codec_name")]
    pub compression: Codec,
    /// Every record has a header `traceparent`, and so many in a hundred are sampled; `None`: no headers. Ringmain and Kafka only.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub sampled_percent: Option<f64>,
    /// Which acknowledgement is waited for; a target's URL may say otherwise.
    pub acks: Acks,
    /// Topics of the run's own.
    pub topics: u32,
    /// Partitions of each topic.
    pub partitions: u32,
    /// Copies of each record, on as many nodes of a cluster, of which more than half have to keep up (`min.insync.replicas`);
    /// `None`: as many as the broker keeps by itself.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub replicas: Option<u16>,
    /// Producers, each with a connection to every address that its partitions have.
    pub producers: u32,
    /// Consumers that share the partitions between them.
    pub consumers: u32,
    /// Records a second that each of them works off: it asks for more only then. `None`: as fast as they come. What is left when the
    /// time is over is read at once, and booked for when it would have been done.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub consumer_rate: Option<f64>,
    /// How many times as many consumers there are: each such set reads everything.
    pub fan_out: u32,
    /// Consumers that begin to read from the start in the middle of the run, beside live traffic.
    pub catch_up_readers: u32,
    /// Connections that are greeted and then left alone.
    pub idle_connections: u32,
    /// Time before anything is measured, in seconds.
    pub warm_up_seconds: f64,
    /// Time that is measured, in seconds.
    pub duration_seconds: f64,
    /// Makes sizes, keys and random arrivals repeatable.
    pub seed: u64,
}

impl Default for Scenario {
    fn default() -> Self {
        Self {
            rate: None,
            arrivals: Arrivals::default(),
            saturate: false,
            in_flight: None,
            record_bytes: RecordBytes::default(),
            keys: Keys::default(),
            batch_records: 1,
            linger_ms: 0.0,
            compression: Codec::None,
            sampled_percent: None,
            acks: Acks::default(),
            topics: 1,
            partitions: 1,
            replicas: None,
            producers: 1,
            consumers: 0,
            consumer_rate: None,
            fan_out: 1,
            catch_up_readers: 0,
            idle_connections: 0,
            warm_up_seconds: 2.0,
            duration_seconds: 10.0,
            seed: 1,
        }
    }
}

impl Scenario {
    /// Reads a scenario file.
    ///
    /// # Errors
    /// When `text` is no TOML, has a key that there is not, or a value that makes no sense.
    pub fn parse(text: &str) -> Result<Self, ScenarioError> {
        let scenario: Self = toml::from_str(text).map_err(|error| ScenarioError::from_toml(&error, text))?;
        scenario.check()?;
        Ok(scenario)
    }

    /// The same scenario with one key changed; `value` as it would stand in a file, with or without quotes.
    ///
    /// # Errors
    /// When there is no such key, or the value makes no sense.
    pub fn with(&self, key: &str, value: &str) -> Result<Self, ScenarioError> {
        let mut table = toml::Table::try_from(self).expect("a scenario is a table");
        let line = format!("{key} = {value}");
        let parsed = line.parse::<toml::Table>().or_else(|_| format!("{key} = {value:?}").parse());
        table.extend(parsed.map_err(|error| ScenarioError::from_toml(&error, &line))?);
        Self::parse(&table.to_string())
    }

    /// The scenario as results keep it.
    pub(crate) fn to_data(&self) -> crate::result::Scenario {
        match serde_json::to_value(self) {
            Ok(serde_json::Value::Object(data)) => data,
            other => unreachable!("a scenario is a table with text for keys: {other:?}"),
        }
    }

    /// Refuses what makes no sense.
    ///
    /// # Errors
    /// Names the key and what it has to be.
    pub fn check(&self) -> Result<(), ScenarioError> {
        let streams = u64::from(self.producers) * u64::from(self.partitions) * u64::from(self.topics);
        let request_bytes = u64::from(self.record_bytes.largest()) * u64::from(self.batch_records);
        let connections =
            [self.producers, self.consumers.saturating_mul(self.fan_out), self.idle_connections];
        let has_consumers = self.consumers + self.catch_up_readers > 0;
        let checks = [
            (self.rate.is_none_or(|rate| (0.1..=1e8).contains(&rate)), "rate", "from 0.1 to 100,000,000"),
            (self.rate.is_none() || !self.saturate, "saturate", "left out where there is a rate"),
            (
                self.in_flight.is_none_or(|count| (1..=IN_FLIGHT_MAX).contains(&count)),
                "in_flight",
                "from 1 to 4,096",
            ),
            (self.batch_records > 0, "batch_records", "at least 1"),
            (request_bytes <= 16 << 20, "batch_records", "such that a request has at most 16 MiB"),
            ((0.0..=60_000.0).contains(&self.linger_ms), "linger_ms", "from 0 to 60,000"),
            (
                self.sampled_percent.is_none_or(|share| (0.0..=100.0).contains(&share)),
                "sampled_percent",
                "from 0 to 100",
            ),
            ((1..=1_000).contains(&self.topics), "topics", "from 1 to 1,000"),
            ((1..=100_000).contains(&self.partitions), "partitions", "from 1 to 100,000"),
            (self.replicas.is_none_or(|copies| (1..=100).contains(&copies)), "replicas", "from 1 to 100"),
            (self.producers > 0, "producers", "at least 1"),
            (
                connections.iter().all(|&count| count <= CONNECTIONS_MAX),
                "producers, consumers and idle_connections",
                "at most 10,000",
            ),
            (
                self.keys == Keys::None || streams <= STREAMS_MAX,
                "producers times partitions",
                "at most 1,048,576 where records have keys",
            ),
            (
                self.consumer_rate.is_none_or(|rate| (1.0..=1e8).contains(&rate)),
                "consumer_rate",
                "from 1 to 100,000,000",
            ),
            (self.fan_out > 0, "fan_out", "at least 1"),
            (self.fan_out == 1 || self.consumers > 0, "fan_out", "left out where there are no consumers"),
            ((0.0..=3_600.0).contains(&self.warm_up_seconds), "warm_up_seconds", "from 0 to 3,600"),
            ((0.01..=86_400.0).contains(&self.duration_seconds), "duration_seconds", "from 0.01 to 86,400"),
        ];
        match checks.into_iter().find(|(holds, ..)| !holds) {
            Some((_, key, wanted)) => Err(ScenarioError::Value { key, wanted }),
            None if has_consumers => self.check_readable(),
            None => Ok(()),
        }
    }

    /// Refuses records that are too short to be told apart by whoever reads them.
    ///
    /// # Errors
    /// Names the key and what it has to be.
    pub fn check_readable(&self) -> Result<(), ScenarioError> {
        if self.record_bytes.smallest() >= crate::stamp::STAMP_BYTES as u32 {
            return Ok(());
        }
        let wanted = "at least 32 where records are read: each carries where and when it was made";
        Err(ScenarioError::Value { key: "record_bytes", wanted })
    }

    /// The mode, as people name it.
    pub fn mode(&self) -> &'static str {
        match (self.rate, self.saturate) {
            (Some(_), _) => "open loop",
            (None, false) => "closed loop",
            (None, true) => "maximum throughput",
        }
    }

    /// When requests leave, and for how long.
    pub(crate) fn load(&self) -> Load {
        let request_bytes = self.record_bytes.mean() * f64::from(self.batch_records);
        let pace = match self.rate {
            Some(records_per_second) => {
                Pace::OpenLoop { records_per_second, arrivals: self.arrivals, seed: self.seed }
            }
            None => Pace::ClosedLoop,
        };
        let unanswered = match (self.rate, self.saturate) {
            (Some(_), _) => self.in_flight.unwrap_or(IN_FLIGHT_MAX),
            (None, false) => self.in_flight.unwrap_or(1),
            (None, true) => {
                let fitting = (SATURATING_BYTES as f64 / request_bytes.max(1.0)) as u32;
                self.in_flight.unwrap_or(fitting.clamp(2, IN_FLIGHT_MAX))
            }
        };
        Load {
            pace,
            unanswered_per_producer: unanswered,
            batch_records: self.batch_records,
            linger: Duration::from_secs_f64(self.linger_ms / 1e3),
            warm_up: Duration::from_secs_f64(self.warm_up_seconds),
            measured: Duration::from_secs_f64(self.duration_seconds),
            drain: DRAIN,
            consumer_rate: self.consumer_rate,
        }
    }
}

/// A codec in a file goes by the name that Kafka gives it.
mod codec_name {
    use ringmain_wire::batch::Codec;
    use serde::de::Error;
    use serde::{Deserialize, Deserializer, Serializer};

    #[expect(clippy::trivially_copy_pass_by_ref, reason = "serde hands out references")]
    pub(super) fn serialize<S: Serializer>(codec: &Codec, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(codec.name())
    }

    pub(super) fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Codec, D::Error> {
        let name = String::deserialize(deserializer)?;
        name.parse()
            .map_err(|_| D::Error::custom(format!("{name:?}: expected none, gzip, snappy, lz4 or zstd")))
    }
}

#[cfg(test)]
mod tests;
