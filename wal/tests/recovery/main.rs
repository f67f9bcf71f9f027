//! Tests of recovery on a model disk: whatever a crash or corruption leaves must be replayed, truncated or reported, and nothing else.

#![expect(clippy::unwrap_used, reason = "a failed unwrap fails the test")]

mod crash;
mod files;
mod model;
mod rot;
mod torn;
