//! Runs that set up one situation, and panic if it ends wrongly. They need the simulator's internals, and `tests/seeds.rs` calls them.

pub use super::access::checks::*;
pub use super::broken_link::*;
pub use super::clients::checks::*;
pub use super::deleted_topics::checks::*;
pub use super::outage::checks::*;
pub use super::replacement::checks::*;
pub use super::spike::*;
pub use super::topics::checks::*;
