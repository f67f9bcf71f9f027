//! The load to run against a target, as one struct shared by scenario files and flags.

mod error;
mod keys;
mod record_bytes;

use std::time::Duration;

use ringmain_wire::batch::Codec;
use serde::{Deserialize, Serialize};

use crate::target::Acks;
pub use crate::traffic::Arrivals;
use crate::traffic::{Load, ThrottleRate};
pub use error::ScenarioError;
pub use keys::Keys;
pub(crate) use keys::{KeyBuffer, KeyChooser};
pub(crate) use record_bytes::LengthChooser;
pub use record_bytes::RecordBytes;

/// Maximum number of tracked record streams. There is one per producer and partition.
const STREAMS_MAX: u64 = 1 << 20;
const CONNECTIONS_MAX: u32 = 10_000;
/// Bytes that each producer keeps in flight to saturate the target.
const SATURATING_BYTES: u64 = 4 << 20;
/// Maximum outstanding requests per producer; the default in an open loop.
const IN_FLIGHT_MAX: u32 = 4096;
/// How long acknowledgements and consumers may take after the last record was due.
const DRAIN: Duration = Duration::from_secs(5);

/// Describes a load: its records, rate and duration. Every key has a default; the defaults are a light load on one partition.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Scenario {
    /// Total records per second, on a fixed schedule that slow responses do not affect; `None` to send whenever a response frees capacity.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rate: Option<f64>,
    /// How scheduled records are spaced in time.
    pub arrivals: Arrivals,
    /// Without a rate, send as much as the target accepts, with up to 4 MiB outstanding per producer. Latencies then reflect queueing.
    pub saturate: bool,
    /// Maximum outstanding requests per producer. Defaults to 1 without a rate and 4,096 with one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub in_flight: Option<u32>,
    /// Length of the records' values.
    pub record_bytes: RecordBytes,
    /// The distribution of record keys.
    pub keys: Keys,
    /// Maximum records per request; without a rate, the exact number.
    pub batch_records: u32,
    /// How long a scheduled record waits to be batched with others, in milliseconds.
    pub linger_ms: f64,
    /// How batches are compressed: `none`, `gzip`, `snappy`, `lz4` or `zstd`.
    #[serde(with = "codec_name")]
    pub compression: Codec,
    /// Gives every record a `traceparent` header and marks this percentage as sampled; `None` for no headers. Ringmain and Kafka only.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub sampled_percent: Option<f64>,
    /// The acknowledgement to wait for. A target's URL may override it.
    pub acks: Acks,
    /// Number of topics created for the run.
    pub topics: u32,
    /// Partitions of each topic.
    pub partitions: u32,
    /// Replication factor; a majority of the replicas must be in sync (`min.insync.replicas`). `None` uses the broker's default.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub replicas: Option<u16>,
    /// Number of producers. Each connects to every address that serves one of its partitions.
    pub producers: u32,
    /// Number of consumers, which split the partitions between them.
    pub consumers: u32,
    /// Records per second that each consumer processes before it fetches more; `None` for no limit. Any backlog at the end is read
    /// immediately and recorded at the time it would have been processed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub consumer_rate: Option<f64>,
    /// Number of consumer sets, each of which reads everything.
    pub fan_out: u32,
    /// Consumers that start reading from the beginning partway through the run, alongside live traffic.
    pub catch_up_readers: u32,
    /// Connections that complete the handshake and then stay idle.
    pub idle_connections: u32,
    /// Length of the warm-up, in seconds.
    pub warm_up_seconds: f64,
    /// Length of the measured window, in seconds.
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
    /// Parses a scenario file.
    ///
    /// # Errors
    /// Fails if `text` is not valid TOML, or has an unknown key or an invalid value.
    pub fn parse(text: &str) -> Result<Self, ScenarioError> {
        let scenario: Self = toml::from_str(text).map_err(|error| ScenarioError::from_toml(&error, text))?;
        scenario.check()?;
        Ok(scenario)
    }

    /// Returns a copy with one key changed. `value` is written as in a file, with or without quotes.
    ///
    /// # Errors
    /// Fails if the key is unknown or the value is invalid.
    pub fn with(&self, key: &str, value: &str) -> Result<Self, ScenarioError> {
        let mut table = toml::Table::try_from(self).expect("a scenario is a table");
        let line = format!("{key} = {value}");
        let parsed = line.parse::<toml::Table>().or_else(|_| format!("{key} = {value:?}").parse());
        table.extend(parsed.map_err(|error| ScenarioError::from_toml(&error, &line))?);
        Self::parse(&table.to_string())
    }

    /// Converts the scenario to the form stored in results.
    pub(crate) fn to_data(&self) -> crate::result::Scenario {
        match serde_json::to_value(self) {
            Ok(serde_json::Value::Object(data)) => data,
            other => unreachable!("a scenario is a table with text for keys: {other:?}"),
        }
    }

    /// Validates the scenario.
    ///
    /// # Errors
    /// Returns an error that names the invalid key and its allowed values.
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
                self.sampled_percent.is_none_or(|percent| (0.0..=100.0).contains(&percent)),
                "sampled_percent",
                "from 0 to 100",
            ),
            ((1..=1_000).contains(&self.topics), "topics", "from 1 to 1,000"),
            ((1..=100_000).contains(&self.partitions), "partitions", "from 1 to 100,000"),
            (self.replicas.is_none_or(|replicas| (1..=100).contains(&replicas)), "replicas", "from 1 to 100"),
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

    /// Checks that records are long enough for readers to identify them.
    ///
    /// # Errors
    /// Returns an error that names the invalid key and its allowed values.
    pub fn check_readable(&self) -> Result<(), ScenarioError> {
        if self.record_bytes.smallest() >= crate::stamp::STAMP_BYTES as u32 {
            return Ok(());
        }
        let wanted = "at least 32 where records are read: each carries where and when it was made";
        Err(ScenarioError::Value { key: "record_bytes", wanted })
    }

    /// Returns the display name of the load mode.
    pub fn mode(&self) -> &'static str {
        match (self.rate, self.saturate) {
            (Some(_), _) => "open loop",
            (None, false) => "closed loop",
            (None, true) => "maximum throughput",
        }
    }

    /// Returns the pacing and duration of the load.
    pub(crate) fn load(&self) -> Load {
        let request_bytes = self.record_bytes.mean() * f64::from(self.batch_records);
        let pace = match self.rate {
            Some(records_per_second) => {
                ThrottleRate::OpenLoop { records_per_second, arrivals: self.arrivals, seed: self.seed }
            }
            None => ThrottleRate::ClosedLoop,
        };
        let outstanding = match (self.rate, self.saturate) {
            (Some(_), _) => self.in_flight.unwrap_or(IN_FLIGHT_MAX),
            (None, false) => self.in_flight.unwrap_or(1),
            (None, true) => {
                let fitting = (SATURATING_BYTES as f64 / request_bytes.max(1.0)) as u32;
                self.in_flight.unwrap_or(fitting.clamp(2, IN_FLIGHT_MAX))
            }
        };
        Load {
            pace,
            outstanding_per_producer: outstanding,
            batch_records: self.batch_records,
            linger: Duration::from_secs_f64(self.linger_ms / 1e3),
            warm_up: Duration::from_secs_f64(self.warm_up_seconds),
            measured: Duration::from_secs_f64(self.duration_seconds),
            drain: DRAIN,
            consumer_rate: self.consumer_rate,
        }
    }
}

/// Serializes a codec by its Kafka name.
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
