//! The flash sale benchmark: all orders have the same key, and so go to one of 100 partitions. Further steps apply each remedy. During
//! every step, a light load on another topic shows the effect on other clients.

use std::path::PathBuf;
use std::thread;

use serde::Serialize;

use crate::client_loop::{Pulse, Stop};
use crate::generator::{MeasureError, Measurement, measure};
use crate::result::Run;
use crate::scenario::{Keys, Scenario};
use crate::target;

const PARTITIONS: u32 = 100;
const PRODUCERS: u32 = 100;
const RECORD_BYTES: u32 = 200;
/// Maximum number of requests in flight per producer.
const IN_FLIGHT: u32 = 64;
/// Number of consumers needed to keep up with the sale.
const CONSUMERS_NEEDED: f64 = 10.0;
/// Records per second of the other clients.
const OTHERS_RATE: f64 = 1_000.0;
/// Warm-up seconds, in which a broker can detect the load. The other clients start after the first second.
const WARM_UP: f64 = 3.0;

/// The target, rate and duration of a flash sale.
#[derive(Clone, Debug, PartialEq)]
pub struct FlashSale {
    /// The URL of the target.
    pub url: String,
    /// A directory on the target's disk.
    pub directory: PathBuf,
    /// Orders per second.
    pub rate: f64,
    /// How long each step is measured.
    pub seconds: f64,
}

/// A step of the benchmark.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Step {
    /// Only the other clients run.
    NoSale,
    /// One key and one order per request, at an unlimited rate. On any host, this is more than the leader can keep up with.
    OneKeyUnlimited,
    /// One key at the rate of the sale, with one consumer.
    OneKey,
    /// Each producer appends its number to the key.
    SaltedKey,
    /// A salted key, with 1,000 partitions.
    MorePartitions,
    /// A salted key in batches of up to 32 KB that linger for 10 ms.
    Batches,
    /// A salted key in batches, with 100 consumers.
    MoreConsumers,
}

impl Step {
    /// All steps, in the order in which they run.
    pub const ALL: [Self; 7] = [
        Self::NoSale,
        Self::OneKeyUnlimited,
        Self::OneKey,
        Self::SaltedKey,
        Self::MorePartitions,
        Self::Batches,
        Self::MoreConsumers,
    ];

    /// Returns the step's display name.
    pub const fn name(self) -> &'static str {
        match self {
            Self::NoSale => "no sale",
            Self::OneKeyUnlimited => "one key, no limit",
            Self::OneKey => "one key",
            Self::SaltedKey => "salted key",
            Self::MorePartitions => "salted, 1,000 partitions",
            Self::Batches => "salted, batches",
            Self::MoreConsumers => "salted, batches, 100 consumers",
        }
    }
}

/// The results of a step.
#[derive(Clone, Debug, PartialEq)]
pub struct Outcome {
    /// The run of the orders, if the step has any.
    pub sale: Option<Run>,
    /// The run of the other clients; `None` if the step was stopped before they started.
    pub others: Option<Run>,
}

impl FlashSale {
    /// Returns the sale's load in `step`.
    pub fn scenario(&self, step: Step) -> Option<Scenario> {
        let one_key = Scenario {
            rate: Some(self.rate),
            in_flight: Some(IN_FLIGHT),
            record_bytes: RECORD_BYTES.to_string().parse().expect("a length"),
            keys: Keys::Item,
            partitions: PARTITIONS,
            producers: PRODUCERS,
            consumers: 1,
            consumer_rate: Some(self.rate / CONSUMERS_NEEDED),
            warm_up_seconds: WARM_UP,
            duration_seconds: self.seconds,
            ..Scenario::default()
        };
        let salted = Scenario { keys: Keys::SaltedItem, ..one_key.clone() };
        let batches =
            Scenario { batch_records: (32 << 10) / RECORD_BYTES, linger_ms: 10.0, ..salted.clone() };
        match step {
            Step::NoSale => None,
            Step::OneKeyUnlimited => {
                Some(Scenario { rate: None, consumers: 0, consumer_rate: None, ..one_key })
            }
            Step::OneKey => Some(one_key),
            Step::SaltedKey => Some(salted),
            Step::MorePartitions => Some(Scenario { partitions: 10 * PARTITIONS, ..salted }),
            Step::Batches => Some(batches),
            Step::MoreConsumers => Some(Scenario { consumers: PARTITIONS, ..batches }),
        }
    }

    /// Measures a step. `pulse` receives a progress report once per second, and must return quickly.
    ///
    /// # Errors
    /// Returns the errors of [`measure`].
    pub fn measure(
        &self,
        step: Step,
        stop: &Stop,
        pulse: &mut dyn FnMut(Pulse),
    ) -> Result<Outcome, MeasureError> {
        // With this many partitions, every shard has some.
        let others = Scenario {
            rate: Some(OTHERS_RATE),
            record_bytes: RECORD_BYTES.to_string().parse().expect("a length"),
            partitions: PARTITIONS,
            warm_up_seconds: WARM_UP - 1.0,
            duration_seconds: self.seconds,
            ..Scenario::default()
        };
        let Some(sale) = self.scenario(step) else {
            return Ok(Outcome { sale: None, others: Some(self.run(&others, stop, Some(pulse))?) });
        };
        thread::scope(|scope| {
            let mut beside = None;
            let mut begin_others = |progress: Pulse| {
                let builder = || thread::Builder::new().name("bench-others".to_owned());
                beside.get_or_insert_with(|| builder().spawn_scoped(scope, || self.run(&others, stop, None)));
                pulse(progress);
            };
            let sale = self.run(&sale, stop, Some(&mut begin_others))?;
            let beside = beside
                .transpose()
                .map_err(|error| MeasureError::Io { during: "starting a thread", error })?;
            let join = |beside: thread::ScopedJoinHandle<'_, _>| {
                beside.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))
            };
            Ok(Outcome { sale: Some(sale), others: beside.map(join).transpose()? })
        })
    }

    fn run(
        &self,
        scenario: &Scenario,
        stop: &Stop,
        pulse: Option<&mut dyn FnMut(Pulse)>,
    ) -> Result<Run, MeasureError> {
        let measurement = Measurement {
            scenario: scenario.clone(),
            name: "flash-sale".to_owned(),
            url: self.url.clone(),
            command: "ringmain bench flash-sale".to_owned(),
            directory: self.directory.clone(),
            pids: Vec::new(),
            // Without consumers, the records are read back afterwards to count losses.
            verify: scenario.consumers == 0,
            stages: false,
            cpu: None,
        };
        let mut target = target::open(self.url.parse()?, &scenario.produce_options())?;
        measure(&mut *target, &measurement, stop, pulse)
    }
}
