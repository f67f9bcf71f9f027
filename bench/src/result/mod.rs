//! The result file format: one document per file, complete enough to redraw every chart years later.
//!
//! [`Run`] is one load on one target. [`Comparison`] holds alternating runs of several targets, and [`Sweep`] repeats them along one
//! parameter. Fields are only ever added, with `#[serde(default)]`; a document of each kind is kept in `bench/tests/fixtures/` and must
//! stay readable. Derived values (medians, ratios) are written for other programs, and recomputed on reading so that they cannot disagree
//! with the runs.

mod comparison;
mod document;
mod histogram;
mod interval_log;
mod run;
mod sweep;

pub use comparison::{Comparison, Figure, Ratio, Slot, Spread, TargetFigures};
pub use document::{Content, Document, DocumentError, SCHEMA_VERSION};
pub use histogram::{DamagedHistogram, EncodedHistogram};
pub use interval_log::{read_interval_log, write_interval_log};
pub use run::{
    Acknowledgement, Durability, Generator, Integrity, LatencyResult, MeasuredTarget, Outages, ProcessUsage,
    Requests, Run, Scenario, Second, Stage, StatedBy, Throughput,
};
pub use sweep::{Point, Sweep};

#[cfg(test)]
mod tests;
