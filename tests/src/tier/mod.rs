//! Tests the tier and backups against a real S3 server.

pub mod azurite;
pub mod backup;
pub mod faults;
pub mod measure;
pub mod minio;
pub mod mock;
mod objects;
pub mod proxy;
pub(crate) mod records;
pub(crate) mod server;

use std::time::Duration;

use crate::failover::wait_for;

/// The result of a step. Errors are only printed.
pub type Outcome<T = ()> = Result<T, Box<dyn core::error::Error + Send + Sync>>;

/// The limit for every wait. Local retention runs every 30 s.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(90);

pub(crate) fn ensure(holds: bool, problem: impl FnOnce() -> String) -> Outcome {
    if holds { Ok(()) } else { Err(problem().into()) }
}

/// Polls `condition` until it holds or fails.
pub(crate) fn wait_until(what: &str, mut condition: impl FnMut() -> Outcome<bool>) -> Outcome {
    let mut last = Ok(false);
    wait_for(TIMEOUT, || {
        last = condition();
        !matches!(last, Ok(false))
    });
    ensure(last.map_err(|error| format!("waiting for {what}: {error}"))?, || {
        format!("timed out waiting for {what}")
    })
}
