//! The fuzz targets and their seed inputs, by kind of parser.

pub(crate) mod batch;
pub(super) mod bodies;
pub(super) mod checkpoint;
pub(super) mod client;
pub(super) mod codec;
pub(crate) mod frame;
pub(super) mod group;
pub(super) mod kafka;
pub(super) mod log;
pub(super) mod metadata;
pub(super) mod names;
pub(super) mod peer;
mod queues;
pub(super) mod records;
pub(super) mod schemas;
pub(super) mod segment;
pub(super) mod state;
pub(super) mod superblock;
pub(super) mod transactions;
