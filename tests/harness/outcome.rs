//! Checks that return an error instead of panicking, for scenarios that report their nodes' logs when they fail.

use std::time::Duration;

use crate::wait::wait_until;

/// The result of a step. Errors are only printed.
pub type Outcome<T = ()> = Result<T, Box<dyn core::error::Error + Send + Sync>>;

/// The limit for every wait. Local retention runs every 30 s.
pub const TIMEOUT: Duration = Duration::from_secs(90);

/// Fails with `problem` unless the check `holds`.
pub fn ensure(holds: bool, problem: impl FnOnce() -> String) -> Outcome {
    if holds { Ok(()) } else { Err(problem().into()) }
}

/// Fails unless `condition` holds within [`TIMEOUT`], and as soon as it returns an error.
pub fn ensure_eventually(what: &str, mut condition: impl FnMut() -> Outcome<bool>) -> Outcome {
    let mut last = Ok(false);
    wait_until(TIMEOUT, || {
        last = condition();
        !matches!(last, Ok(false))
    });
    ensure(last.map_err(|error| format!("waiting for {what}: {error}"))?, || {
        format!("timed out waiting for {what}")
    })
}
