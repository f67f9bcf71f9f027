//! The test program's hidden mode in which it is a broker with settings that the command line lacks, such as continuous maintenance.

mod options;
mod parent;

pub use options::{BrokerOptions, MODE, Upkeep};
pub(crate) use parent::end_with;
