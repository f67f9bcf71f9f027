//! Tests of batches against a model, other implementations, and arbitrary bytes.

mod append_time;
mod fixtures;
pub(super) mod generated;
mod hostile;
mod oracle;
mod produced;
mod round_trip;
