//! The targets of a comparison, and suspending and resuming their processes.

use std::time::Duration;

use crate::clock::Stopwatch;
use crate::generator::MeasureError;
use crate::process::{ProcessSuspender, listening_at_any};
use crate::scenario::Scenario;
use crate::target::{self, Target, TargetError, TargetUrl};

/// How long a broker may take to serve again after being suspended; the nodes of a cluster have to reconnect.
const AWAKE_TIMEOUT: Duration = Duration::from_secs(60);
const POLLED_EVERY: Duration = Duration::from_millis(200);

/// A target and its display name.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Contender {
    /// The name shown in tables and charts.
    pub name: String,
    /// The target's URL.
    pub url: String,
    /// The target's process IDs. If empty, the local processes listening on its address are used.
    pub pids: Vec<u32>,
}

/// The processes of all contenders. Until this is dropped, all are suspended except those of the contender being measured.
#[derive(Debug)]
pub(super) struct Halted {
    pids: Vec<Vec<u32>>,
    halts: ProcessSuspender,
}

impl Halted {
    /// Finds the processes and suspends them.
    pub(super) fn find(
        contenders: &[Contender],
        scenario: &Scenario,
        halts: &ProcessSuspender,
    ) -> Result<Self, MeasureError> {
        let mut pids = Vec::with_capacity(contenders.len());
        for contender in contenders {
            let url: TargetUrl = contender.url.parse()?;
            let addresses = target::open(url, &scenario.produce_options())?.addresses();
            pids.push(match contender.pids.as_slice() {
                [] => listening_at_any(&addresses),
                pids => pids.to_vec(),
            });
        }
        let halted = Self { pids, halts: halts.clone() };
        halted.pids.iter().try_for_each(|pids| halts.halt(pids)).map_err(|error| MeasureError::Io {
            during: "stopping the brokers that are not measured",
            error: error.into(),
        })?;
        Ok(halted)
    }

    /// Returns the process IDs of the contender at the given index.
    pub(super) fn pids(&self, index: usize) -> &[u32] {
        &self.pids[index]
    }

    /// Resumes one contender's processes until the returned guard is dropped.
    pub(super) fn run(&self, index: usize) -> Running<'_> {
        self.halts.resume(&self.pids[index]);
        Running { pids: &self.pids[index], halts: &self.halts }
    }
}

impl Drop for Halted {
    fn drop(&mut self) {
        self.pids.iter().for_each(|pids| self.halts.resume(pids));
    }
}

/// Guard that keeps a contender's processes running for one slot.
#[derive(Debug)]
pub(super) struct Running<'a> {
    pids: &'a [u32],
    halts: &'a ProcessSuspender,
}

impl Drop for Running<'_> {
    fn drop(&mut self) {
        // If the broker has exited, that is detected when its next slot begins.
        let _ = self.halts.halt(self.pids);
    }
}

/// Opens a target that was just resumed. A broker may reject topic creation until it learns that it is considered alive again.
#[expect(
    clippy::disallowed_methods,
    reason = "asks a broker that stood still again and again until it serves"
)]
pub(super) fn open_awake(url: &TargetUrl, scenario: &Scenario) -> Result<Box<dyn Target>, TargetError> {
    let began = Stopwatch::start();
    loop {
        let mut target = target::open(url.clone(), &scenario.produce_options())?;
        // Use a new name for each attempt: an abandoned creation may still succeed.
        let name = format!("bench-{}-{}-awake", std::process::id(), crate::clock::unix_milliseconds());
        let created = target.create_topic(&name, 1);
        let deleted = target.delete_topic(&name);
        match created {
            Ok(_) => {
                deleted?;
                // Topics are numbered per target, so the run gets a fresh target with no topics.
                return target::open(url.clone(), &scenario.produce_options());
            }
            Err(error) if began.elapsed() > AWAKE_TIMEOUT => return Err(error),
            Err(_) => std::thread::sleep(POLLED_EVERY),
        }
    }
}
