//! Tests the tier and backups against a real S3 server.

pub mod minio;
pub mod proxy;

/// The result of a step. Errors are only printed.
pub type Outcome<T = ()> = Result<T, Box<dyn core::error::Error + Send + Sync>>;
