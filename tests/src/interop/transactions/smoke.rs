//! Runs the Kafka Streams smoke test. Its own driver writes the input and verifies all outputs, while its application is killed
//! periodically.

use std::time::Duration;

use ringmain_tests::interop::error::InteropError;
use ringmain_tests::interop::install::Package;
use ringmain_tests::interop::process::Process;
use tempfile::TempDir;

use crate::interop::clients::java;
use crate::interop::program::Programs;

/// Allows for JVM startup and topic creation.
const READY_WITHIN: Duration = Duration::from_secs(120);

pub(super) struct Smoke<'a> {
    programs: &'a Programs,
    brokers: String,
    state: TempDir,
    driver: Process,
    worker: Process,
    verdict: Option<String>,
    /// Number of times that the application was killed, and that it exited with a failure.
    kills: usize,
    failures: usize,
}

impl<'a> Smoke<'a> {
    /// Starts the smoke test, with its input spread over the given duration.
    pub(super) fn start(
        programs: &'a Programs,
        brokers: String,
        lasts: Duration,
    ) -> Result<Self, InteropError> {
        let driver = start(programs, "smoke-driver", ["drive", &brokers, &lasts.as_secs().to_string()])?;
        driver.hear_of("READY", READY_WITHIN)?;
        let state = tempfile::tempdir().map_err(InteropError::io("making a folder for the state"))?;
        let worker = start_worker(programs, &brokers, &state)?;
        Ok(Self { programs, brokers, state, driver, worker, verdict: None, kills: 0, failures: 0 })
    }

    /// Restarts the application if it has exited, and collects the driver's verdict if there is one.
    pub(super) fn tend(&mut self) -> Result<(), InteropError> {
        let has_ended = self.driver.ended().is_some();
        let wait = if has_ended { READY_WITHIN } else { Duration::ZERO };
        self.verdict = self.verdict.take().or_else(|| self.driver.hear(wait));
        if has_ended && self.verdict.is_none() {
            return Err(self.driver.problem("has ended without a verdict"));
        }
        if self.worker.ended().is_some() {
            self.failures += 1;
            self.worker = start_worker(self.programs, &self.brokers, &self.state)?;
        }
        Ok(())
    }

    /// Kills the application with SIGKILL, and starts it again.
    pub(super) fn kill_worker(&mut self) -> Result<(), InteropError> {
        self.worker.kill();
        self.worker = start_worker(self.programs, &self.brokers, &self.state)?;
        self.kills += 1;
        Ok(())
    }

    pub(super) const fn is_evaluated(&self) -> bool {
        self.verdict.is_some()
    }

    pub(super) fn finish(self) -> Result<String, InteropError> {
        let Self { driver, verdict, kills, failures, .. } = self;
        let verdict = verdict.ok_or_else(|| driver.problem("comes to no verdict"))?;
        let records = verdict.strip_prefix("PASSED ").ok_or_else(|| driver.problem("finds wrong output"))?;
        Ok(format!(
            "transactions: the smoke test of Streams passes with {records} records; it was killed {kills} times, and gave up {failures} times"
        ))
    }
}

fn start_worker(programs: &Programs, brokers: &str, state: &TempDir) -> Result<Process, InteropError> {
    start(programs, "smoke-worker", ["work", brokers, &state.path().to_string_lossy()])
}

fn start(programs: &Programs, name: &'static str, words: [&str; 3]) -> Result<Process, InteropError> {
    Process::start(name, java(&programs.packages, &[&Package::SMOKE], "Smoke").args(words), &programs.logs)
}
