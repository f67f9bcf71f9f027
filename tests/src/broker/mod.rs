//! Runs the broker as a separate, killable process. Every test program starts, monitors and stops it through this module.
//!
//! The test binaries double as the broker in a hidden mode ([`MODE`]), so no other binary has to be built or located.

mod error;
mod options;
mod parent;
mod running;

pub use error::{BrokerError, BrokerProblem};
pub use options::{BrokerOptions, MODE, Upkeep};
pub(crate) use parent::end_with;
pub(crate) use running::Broker;
