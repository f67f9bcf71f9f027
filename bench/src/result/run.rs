//! The result of one load on one target, with the context needed to interpret its figures.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::EncodedHistogram;
use crate::host::Host;
use crate::latency::{Latencies, LatencySummary};

/// The keys and values of a scenario, including defaults and the seed.
///
/// It is stored as untyped data, rather than as the generator's type, so that scenarios of every version can be read.
pub type Scenario = serde_json::Map<String, serde_json::Value>;

/// The result of one load on one target. Counts and figures cover the measured window unless stated otherwise.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Run {
    /// The load generator's build.
    pub generator: Generator,
    /// The generator's machine, and the disk of the directory that it was given.
    pub host: Host,
    /// When the run began, in milliseconds since the Unix epoch.
    pub started_unix_ms: i64,
    /// The command line that repeats the run.
    pub command: String,
    /// The scenario that was run.
    pub scenario: Scenario,
    /// The target that was measured.
    pub target: MeasuredTarget,
    /// Length of the warm-up.
    pub warm_up_seconds: f64,
    /// Length of the measured window.
    pub measured_seconds: f64,
    /// The scheduled rate of an open loop; `None` if requests were sent as fast as the in-flight limit allowed.
    pub offered_records_per_second: Option<f64>,
    /// Request outcomes, including the warm-up.
    pub requests: Requests,
    /// Producer connections lost because a cluster node failed; `None` if there were none.
    #[serde(default)]
    pub outages: Option<Outages>,
    /// Throughput of acknowledged records.
    pub produced: Throughput,
    /// Total throughput of all consumers; `None` without consumers.
    pub consumed: Option<Throughput>,
    /// Time from when a record was due until its acknowledgement was read, or until the end of the run if none arrived.
    pub send_to_ack: LatencyResult,
    /// Time from when a record was due until a consumer received it, or until the end of the run if none did; `None` without consumers.
    pub end_to_end: Option<LatencyResult>,
    /// The generator's own delay in sending due records, which is included in both latencies. Empty without a schedule.
    pub lateness: LatencyResult,
    /// Time that produce requests from all clients spent in each broker stage; `None` if not requested.
    #[serde(default)]
    pub stages: Option<Vec<Stage>>,
    /// The measured window, second by second.
    pub seconds: Vec<Second>,
    /// How much of a core the hypervisor gave to others.
    pub stolen_cores: f64,
    /// Resource usage of the broker's processes; `None` if they are not on this machine.
    pub broker: Option<ProcessUsage>,
    /// Comparison of the acknowledged records with those found; `None` if not checked.
    pub integrity: Option<Integrity>,
    /// The generator's delay exceeded half of the median latency, or it was busy more than 90% of the time: the figures reflect the
    /// generator more than the target.
    pub generator_bound: bool,
    /// Fraction of the time that the generator was busy, from 0 to 1; `None` if not recorded.
    #[serde(default)]
    pub generator_busy: Option<f64>,
    /// The run was stopped early.
    pub interrupted: bool,
    /// Additional notes for the reader.
    pub notes: Vec<String>,
}

/// The build of the load generator.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Generator {
    /// The load generator's version.
    pub version: String,
    /// The commit that it was built from, if known.
    pub commit: Option<String>,
}

/// The target of a run.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MeasuredTarget {
    /// The target's name in tables and charts.
    pub name: String,
    /// The target's URL, as `scheme://HOST:PORT?…`.
    pub url: String,
    /// The version that the target reports.
    pub version: Option<String>,
    /// What the target's acknowledgements guarantee.
    pub acknowledgement: Acknowledgement,
}

/// What an acknowledgement guarantees. Latencies cannot be compared without it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Acknowledgement {
    /// What a record survives once it is acknowledged.
    pub durability: Durability,
    /// The guarantee in the target's own terms, such as `acks=all, flush.messages=1`.
    pub words: String,
    /// The source of this information.
    pub stated_by: StatedBy,
}

/// What a record survives once it is acknowledged.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Durability {
    /// On stable storage: survives a loss of power.
    Synced,
    /// In the memory of several nodes: survives the loss of one.
    Replicated,
    /// Passed to the operating system: survives a broker crash, but not a loss of power.
    Written,
    /// In the broker's memory: survives nothing.
    Memory,
    /// Not stored: a zero-cost target for measuring the generator itself.
    Discarded,
    /// The durability is unknown.
    Unknown,
}

/// The source of an acknowledgement's description.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum StatedBy {
    /// The configuration reported by the broker.
    Broker,
    /// The target's URL, because the broker cannot be queried.
    Url,
}

/// Request outcomes, including the warm-up. Each request carries one batch of records.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Requests {
    /// Requests sent.
    pub sent: u64,
    /// Requests acknowledged.
    pub acknowledged: u64,
    /// Requests rejected.
    pub refused: u64,
    /// Requests without a response at the end of the run.
    pub unanswered: u64,
    /// Due but never sent, because too many requests were outstanding.
    pub unsent: u64,
    /// Number of responses with each error.
    pub errors: BTreeMap<String, u64>,
}

/// Producer connections that were lost and re-established, including during the warm-up.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Outages {
    /// Number of connection losses.
    pub count: u64,
    /// The longest time without an acknowledgement on an affected connection.
    pub longest_seconds: f64,
}

/// The amount and rate of records produced or consumed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Throughput {
    /// Records within the measured window.
    pub records: u64,
    /// Bytes of their keys and values.
    pub bytes: u64,
    /// Records per second.
    pub records_per_second: f64,
    /// Millions of bytes per second.
    pub megabytes_per_second: f64,
}

/// Latencies of one kind.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct LatencyResult {
    /// The figures for which there are enough samples.
    #[serde(flatten)]
    pub summary: LatencySummary,
    /// All samples, in nanoseconds.
    pub histogram: EncodedHistogram,
}

/// One stage in a broker's handling of a produce request, as measured by the broker.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Stage {
    /// The stage's name, such as `write`; `total` covers all stages.
    pub stage: String,
    /// Latencies of the requests that completed within the measured window.
    #[serde(flatten)]
    pub latency: LatencyResult,
}

/// One second of the measured window.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Second {
    /// End of this interval, in seconds since the window began. The last interval may be shorter.
    pub ended_at: f64,
    /// Records acknowledged.
    pub produced_records: u64,
    /// Records that consumers received.
    pub consumed_records: u64,
    /// Acknowledgement latency of the records due in this second.
    pub send_to_ack: LatencySummary,
    /// End-to-end latency of the records due in this second.
    pub end_to_end: LatencySummary,
    /// The generator's delay for the requests due in this second.
    pub lateness: LatencySummary,
    /// How much of a core the hypervisor gave to others.
    pub stolen_cores: f64,
    /// CPU usage of the broker's processes, in cores; `None` if they are not on this machine.
    pub broker_cores: Option<f64>,
}

/// Resource usage of the broker's processes, from `/proc`.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct ProcessUsage {
    /// The process IDs.
    pub pids: Vec<u32>,
    /// Processor time, in seconds.
    pub cpu_seconds: f64,
    /// Peak resident memory.
    pub resident_bytes: u64,
    /// How often a thread slept or waited.
    pub context_switches_voluntary: u64,
    /// How often a thread was preempted.
    pub context_switches_involuntary: u64,
    /// Bytes written to disk by the processes.
    pub disk_write_bytes: u64,
}

/// Comparison of the acknowledged records with those that readers found.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Integrity {
    /// Records acknowledged, warm-up included.
    pub acknowledged_records: u64,
    /// Number of readers expected to find each record; 0 if not recorded.
    #[serde(default)]
    pub readers: u64,
    /// Records found by consumers or by reading back. This and the following counts are totals over all readers.
    pub found_records: u64,
    /// Records that were acknowledged but not found.
    pub lost_records: u64,
    /// Acknowledged but not yet reached, because readers were still reading when the run ended.
    #[serde(default)]
    pub unread_records: u64,
    /// Acknowledged but not delivered to a reader that waited for them at the end: either lost, or the broker paused.
    #[serde(default)]
    pub withheld_records: u64,
    /// Found more often than they were sent.
    pub duplicated_records: u64,
    /// Found after a later record of the same producer and partition.
    pub out_of_order_records: u64,
}

impl Integrity {
    /// Returns whether no record was lost, duplicated or reordered.
    pub fn holds(&self) -> bool {
        self.lost_records == 0 && self.duplicated_records == 0 && self.out_of_order_records == 0
    }
}

impl Throughput {
    /// Computes the throughput of `records` totalling `bytes` over `seconds`. The rates are 0 if `seconds` is 0.
    pub fn new(records: u64, bytes: u64, seconds: f64) -> Self {
        let per_second =
            |count: f64| if seconds > 0.0 { crate::figures::rounded(count / seconds) } else { 0.0 };
        Self {
            records,
            bytes,
            records_per_second: per_second(records as f64),
            megabytes_per_second: per_second(bytes as f64 / 1e6),
        }
    }
}

impl From<&Latencies> for LatencyResult {
    fn from(latencies: &Latencies) -> Self {
        Self { summary: latencies.summary(), histogram: latencies.histogram().into() }
    }
}
