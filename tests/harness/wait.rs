//! Waits for a condition that nothing signals, by polling it with a deadline.

use std::fmt::Debug;
use std::time::Duration;

use crate::clock::Stopwatch;

/// Only a failure makes a node test wait longer.
const TIMEOUT: Duration = Duration::from_secs(30);
const PAUSE: Duration = Duration::from_millis(20);

/// Polls `is_true` until it holds or `limit` has passed. Returns whether it held.
pub fn wait_until(limit: Duration, is_true: impl FnMut() -> bool) -> bool {
    poll(limit, PAUSE, is_true)
}

/// Like [`wait_until`], in a task that must let others run on its thread. It also gives up on a check that hangs.
pub async fn wait_until_async(limit: Duration, mut is_true: impl AsyncFnMut() -> bool) -> bool {
    let polling = async {
        while !is_true().await {
            tokio::time::sleep(PAUSE).await;
        }
    };
    tokio::time::timeout(limit, polling).await.is_ok()
}

/// Repeats `request` until its result satisfies `is_right`, and returns that result.
///
/// # Panics
/// Panics with the last result after 30 s.
#[track_caller]
pub fn wait<T: Debug>(mut request: impl FnMut() -> T, is_right: impl Fn(&T) -> bool) -> T {
    let mut last = None;
    // A request may start several processes, and would take a core from the nodes for as long as they wait for a timer.
    let has_held = poll(TIMEOUT, 20 * PAUSE, || is_right(last.insert(request())));
    let last = last.expect("it is polled at least once");
    assert!(has_held, "it stays {last:?}");
    last
}

/// Repeats `request` until it returns a value.
///
/// # Panics
/// Panics after 30 s.
#[track_caller]
pub fn wait_for<T>(what: &str, mut request: impl FnMut() -> Option<T>) -> T {
    let mut found = None;
    wait_until(TIMEOUT, || {
        found = request();
        found.is_some()
    });
    found.unwrap_or_else(|| panic!("{what}: not within {TIMEOUT:?}"))
}

/// The pauses grow with the time that has passed, up to `pause_max`.
fn poll(limit: Duration, pause_max: Duration, mut is_true: impl FnMut() -> bool) -> bool {
    let watch = Stopwatch::start();
    while !is_true() {
        if watch.left_of(limit).is_none() {
            return false;
        }
        std::thread::park_timeout((watch.elapsed() / 8).clamp(PAUSE, pause_max));
    }
    true
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_wait_ends_with_the_first_right_result() {
        let mut numbers = 0..;
        assert_eq!(wait(|| numbers.next(), |number| *number > Some(1)), Some(2));
        assert_eq!(wait_for("a larger number", || numbers.next().filter(|&number| number > 4)), 5);
    }

    #[tokio::test]
    async fn a_condition_that_never_holds_is_reported_after_the_limit() {
        let watch = Stopwatch::start();
        assert!(!wait_until(3 * PAUSE, || false));
        assert!(!wait_until_async(3 * PAUSE, async || false).await);
        assert!(watch.elapsed() >= 6 * PAUSE);
    }
}
