//! One load on one target, and all that its figures have to be read with.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::EncodedHistogram;
use crate::host::Host;
use crate::latency::{Latencies, LatencySummary};

/// A scenario as it was given, defaults filled in, seed included: the keys of a scenario file and their values.
///
/// It is kept as data, not as the type that the generator runs, so that scenarios of every version can be read.
pub type Scenario = serde_json::Map<String, serde_json::Value>;

/// One load on one target. Counts and figures are of the measured window unless they say otherwise.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Run {
    /// What measured.
    pub generator: Generator,
    /// The machine that measured, and the disk of the directory that it was told of.
    pub host: Host,
    /// When the run began, in milliseconds since the Unix epoch.
    pub started_unix_ms: i64,
    /// What to type to repeat it.
    pub command: String,
    /// What was to be done.
    pub scenario: Scenario,
    /// What was measured.
    pub target: MeasuredTarget,
    /// Time before the figures begin.
    pub warm_up_seconds: f64,
    /// Time that the figures are of.
    pub measured_seconds: f64,
    /// The schedule of an open loop; `None` where requests left as soon as there was room for them.
    pub offered_records_per_second: Option<f64>,
    /// What became of the requests, warm-up included.
    pub requests: Requests,
    /// Connections of producers that were lost with a node of a cluster; `None` where none was.
    #[serde(default)]
    pub outages: Option<Outages>,
    /// What was acknowledged.
    pub produced: Throughput,
    /// What consumers received, all of them together; `None` without consumers.
    pub consumed: Option<Throughput>,
    /// From when a record was due to when its acknowledgement was read; to the end of the run where none came.
    pub send_to_ack: LatencyResult,
    /// From when a record was due to when a consumer had it, to the end of the run where none had; `None` without consumers.
    pub end_to_end: Option<LatencyResult>,
    /// How late the generator itself sent what was due: part of both latencies. Empty where there was no schedule.
    pub lateness: LatencyResult,
    /// How long produce requests spent in each stage within the broker, all of its clients together; `None` where it was
    /// not asked.
    #[serde(default)]
    pub stages: Option<Vec<Stage>>,
    /// The measured window, second by second.
    pub seconds: Vec<Second>,
    /// How much of a core the hypervisor gave to others.
    pub stolen_cores: f64,
    /// What the broker's processes used; `None` where they are not on this machine.
    pub broker: Option<ProcessUsage>,
    /// What was acknowledged against what was found; `None` where nobody looked.
    pub integrity: Option<Integrity>,
    /// The generator was later than half of the median latency, or busy for more than nine tenths of the time: the figures
    /// are more its own than the target's.
    pub generator_bound: bool,
    /// Which part of the time the generator had something to do, from 0 to 1; `None` where nobody looked.
    #[serde(default)]
    pub generator_busy: Option<f64>,
    /// The run was told to stop before its time.
    pub interrupted: bool,
    /// What a reader should know besides.
    pub notes: Vec<String>,
}

/// The build of the load generator.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Generator {
    /// The version of the kind.
    pub version: String,
    /// The commit that it was built from, where that is known.
    pub commit: Option<String>,
}

/// What was measured.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MeasuredTarget {
    /// The name that it goes by in tables and charts.
    pub name: String,
    /// Where it was reached, as `scheme://HOST:PORT?…`.
    pub url: String,
    /// Its version, as it says itself.
    pub version: Option<String>,
    /// What its acknowledgements mean.
    pub acknowledgement: Acknowledgement,
}

/// What an acknowledgement means: no latency can be compared without it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Acknowledgement {
    /// What a record survives once it is acknowledged.
    pub durability: Durability,
    /// The same in the target's own terms, such as `acks=all, flush.messages=1`.
    pub words: String,
    /// Who says so.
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
    /// Given to the operating system: survives the end of the broker's process, not a loss of power.
    Written,
    /// In the broker's memory: survives nothing.
    Memory,
    /// Stored nowhere: a target that costs nothing, to measure the generator with.
    Discarded,
    /// Nobody can tell.
    Unknown,
}

/// Who says what an acknowledgement means.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum StatedBy {
    /// The broker, asked for its configuration.
    Broker,
    /// Whoever gave the target's URL: the broker cannot be asked.
    Url,
}

/// What became of the requests, each of one batch of records; warm-up included.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Requests {
    /// Sent.
    pub sent: u64,
    /// Answered with yes.
    pub acknowledged: u64,
    /// Answered with no.
    pub refused: u64,
    /// Without an answer when the run was over.
    pub unanswered: u64,
    /// Due and never sent, because too many had no answer.
    pub unsent: u64,
    /// How often each error was answered.
    pub errors: BTreeMap<String, u64>,
}

/// Connections of producers that were lost and made again, warm-up included.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Outages {
    /// How often one was lost.
    pub count: u64,
    /// The longest time in which nothing was acknowledged on one of them.
    pub longest_seconds: f64,
}

/// Records that went one way.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Throughput {
    /// Within the measured window.
    pub records: u64,
    /// Their keys and values.
    pub bytes: u64,
    /// The first of these a second.
    pub records_per_second: f64,
    /// The second of these a second, in millions.
    pub megabytes_per_second: f64,
}

/// Latencies of one kind.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct LatencyResult {
    /// The figures that there are enough samples for.
    #[serde(flatten)]
    pub summary: LatencySummary,
    /// All of them, in nanoseconds.
    pub histogram: EncodedHistogram,
}

/// What a broker does with a produce request on the way to its acknowledgement, by its own count.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Stage {
    /// Its name, such as `write`; `total` is all of them together.
    pub stage: String,
    /// Of those that ended within the measured window.
    #[serde(flatten)]
    pub latency: LatencyResult,
}

/// One second of the measured window.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Second {
    /// When it ended, in seconds since the window began; the last one may be shorter than the others.
    pub ended_at: f64,
    /// Records acknowledged.
    pub produced_records: u64,
    /// Records that consumers received.
    pub consumed_records: u64,
    /// Of the records due in this second.
    pub send_to_ack: LatencySummary,
    /// Of the records due in this second.
    pub end_to_end: LatencySummary,
    /// Of the requests due in this second.
    pub lateness: LatencySummary,
    /// How much of a core the hypervisor gave to others.
    pub stolen_cores: f64,
    /// What the broker's processes used, in cores; `None` where they are not on this machine.
    pub broker_cores: Option<f64>,
}

/// What the broker's processes used, from `/proc`.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct ProcessUsage {
    /// The processes.
    pub pids: Vec<u32>,
    /// Processor time, in seconds.
    pub cpu_seconds: f64,
    /// Resident memory at its largest.
    pub resident_bytes: u64,
    /// How often a thread slept or waited.
    pub context_switches_voluntary: u64,
    /// How often a thread was made to give way.
    pub context_switches_involuntary: u64,
    /// Bytes that went to disks on their behalf.
    pub disk_write_bytes: u64,
}

/// What was acknowledged against what was found.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Integrity {
    /// Records acknowledged, warm-up included.
    pub acknowledged_records: u64,
    /// How many readers were to find each of them; 0 where nobody noted it.
    #[serde(default)]
    pub readers: u64,
    /// Records found, by consumers or by reading all back. This and the counts below are of all readers together.
    pub found_records: u64,
    /// Records that were acknowledged but not found.
    pub lost_records: u64,
    /// Acknowledged, and not reached when the run was over: readers were still on their way.
    #[serde(default)]
    pub unread_records: u64,
    /// Acknowledged, and not handed out to a reader that waited for them at the end: lost, or the broker paused.
    #[serde(default)]
    pub withheld_records: u64,
    /// Found more often than they were sent.
    pub duplicated_records: u64,
    /// Found behind a later one of the same producer and partition.
    pub out_of_order_records: u64,
}

impl Integrity {
    /// Whether every acknowledgement was true.
    pub fn holds(&self) -> bool {
        self.lost_records == 0 && self.duplicated_records == 0 && self.out_of_order_records == 0
    }
}

impl Throughput {
    /// What `records` of `bytes` together are over `seconds`; nothing a second where those are 0.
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
