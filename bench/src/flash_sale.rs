//! A flash sale: all orders have one key, and so one of 100 partitions. Then each remedy. A light load on another topic runs beside
//! each step, and shows what everybody else sees of it.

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
/// Requests that a producer has unanswered at most.
const IN_FLIGHT: u32 = 64;
/// So many consumers together are as fast as the sale.
const CONSUMERS_NEEDED: f64 = 10.0;
/// Records a second of everybody else.
const OTHERS_RATE: f64 = 1_000.0;
/// A broker has so many seconds to notice; everybody else begins after the first.
const WARM_UP: f64 = 3.0;

/// Where, how hard and how long.
#[derive(Clone, Debug, PartialEq)]
pub struct FlashSale {
    /// The target.
    pub url: String,
    /// A directory on its disk.
    pub directory: PathBuf,
    /// Orders per second.
    pub rate: f64,
    /// How long each step is measured.
    pub seconds: f64,
}

/// What is done.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Step {
    /// Only everybody else.
    NoSale,
    /// One key, each order a request, as many as the broker takes: on any host, that is more than the leader keeps up with.
    OneKeyUnlimited,
    /// That at the rate of the sale, and with one consumer.
    OneKey,
    /// Each producer puts its number behind the key.
    SaltedKey,
    /// That, with 1,000 partitions.
    MorePartitions,
    /// A salted key in batches of up to 32 KB that linger for 10 ms.
    Batches,
    /// That, with 100 consumers.
    MoreConsumers,
}

impl Step {
    /// In their order.
    pub const ALL: [Self; 7] = [
        Self::NoSale,
        Self::OneKeyUnlimited,
        Self::OneKey,
        Self::SaltedKey,
        Self::MorePartitions,
        Self::Batches,
        Self::MoreConsumers,
    ];

    /// As people name it.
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

/// What came of a step.
#[derive(Clone, Debug, PartialEq)]
pub struct Outcome {
    /// Of the orders, if there were any.
    pub sale: Option<Run>,
    /// Of everybody else; none if it was stopped before they began.
    pub others: Option<Run>,
}

impl FlashSale {
    /// The load of the sale in a step.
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

    /// Measures a step. `pulse` hears of it once a second, and must not take long.
    ///
    /// # Errors
    /// Those of [`measure`].
    pub fn measure(
        &self,
        step: Step,
        stop: &Stop,
        pulse: &mut dyn FnMut(Pulse),
    ) -> Result<Outcome, MeasureError> {
        // So many partitions are on every shard.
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
            let mut begin_others = |told: Pulse| {
                let builder = || thread::Builder::new().name("bench-others".to_owned());
                beside.get_or_insert_with(|| builder().spawn_scoped(scope, || self.run(&others, stop, None)));
                pulse(told);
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
            // What no consumer reads is read afterwards, to count what is lost.
            verify: scenario.consumers == 0,
            stages: false,
        };
        let mut target = target::open(self.url.parse()?, &scenario.produce_options())?;
        measure(&mut *target, &measurement, stop, pulse)
    }
}
