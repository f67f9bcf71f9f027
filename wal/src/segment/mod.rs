//! Segment files, which hold record batches back to back exactly as produced, and the sparse index of a sealed segment.
//!
//! The partition's state records how many bytes of a segment are valid. Anything after them is void.

mod index;
mod scan;
pub mod shared;

pub use index::{
    FORMAT_VERSION, INDEX_FILE_BYTES_MAX, Index, IndexBuilder, IndexDamage, IndexEntry, IndexFooter,
};
pub use scan::{Scan, ScanEnd, ScannedBatch, SegmentDamage};
