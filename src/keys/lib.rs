//! Conditional appends and lookups by key, without IO.
//!
//! A [`Scan`] collects the keys and conditions of a batch. The leader of a partition checks them against its [`Index`] immediately before it
//! appends the batch. The index is only in memory, and each new leader loads it from the log.

mod headers;
mod index;
mod log;
mod records;
mod scan;
mod survey;
mod table;
#[cfg(test)]
mod tests;

pub use headers::{find_ignored, to_stored};
pub use index::{Change, Index, KEY_BYTES, Mismatch};
pub use log::{Log, Outcome};
pub use records::{due_time, extract};
pub use scan::{Invalid, Rules, Scan};
pub use survey::{Placement, Survey};
pub use table::Entry;
