//! Runs nodes as processes, which a test can kill.

mod broker;
mod error;

pub use broker::Broker;
pub use error::{BrokerError, BrokerProblem};

/// The name under which a test's binary is the command line.
pub const PROGRAM: &str = "ringmain";
