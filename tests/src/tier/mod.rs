//! Tests the tier and backups against a real S3 server.

pub mod backup;
pub mod faults;
pub mod measure;
mod objects;
pub(crate) mod records;
pub(crate) mod server;
