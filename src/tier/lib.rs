//! Tiered storage, backups and restores. No IO.

pub mod bucket;
pub mod settings;
pub mod stats;
