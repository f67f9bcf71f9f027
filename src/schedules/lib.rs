//! Delivers the records of a schedule topic when they are due, without IO.
//!
//! The topic is the only durable state. A partition's leader learns the pending schedules from its [key index](ringmain_keys), and repeats:
//!
//! 1. Read the records that are due.
//! 2. Confirm that this node still leads, and that they are committed.
//! 3. Append them to the target.
//! 4. Write a tombstone for each one that is still the latest record of its key.
//!
//! A leader that is lost between the last two steps makes its successor deliver those records again.

mod batches;
mod scheduler;
#[cfg(test)]
mod tests;

pub use batches::Route;
pub use scheduler::{Context, Effect, Scheduler};
