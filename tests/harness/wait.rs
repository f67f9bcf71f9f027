//! Waits for a condition that nothing signals, by polling it with a deadline.

use std::time::Duration;

use crate::clock::Stopwatch;

/// Polls `is_true` until it holds or `limit` has passed. Returns whether it held.
pub fn wait_until(limit: Duration, mut is_true: impl FnMut() -> bool) -> bool {
    let watch = Stopwatch::start();
    while !is_true() {
        if watch.left_of(limit).is_none() {
            return false;
        }
        std::thread::park_timeout(Duration::from_millis(20));
    }
    true
}
