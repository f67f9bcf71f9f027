//! Runs a broker: recovers its data directory, binds its ports, and starts and stops its threads.

pub mod boot;
mod registry;
pub mod serve;
pub mod services;
