//! Object stores on the loopback interface, for tests of the tier and backups.

pub mod azurite;
pub mod minio;
pub mod mock;
pub mod proxy;
