//! Finds host settings that increase a broker's latency, changes them, and reverts the changes.
//!
//! Must never import another workspace member: this crate knows hosts, not brokers. Checks are functions of a [`capture::Capture`], and
//! changes go through a [`change::Host`]; only `live` accesses a real host.

pub mod capture;
pub mod change;
pub mod check;
pub mod disk;
pub mod live;
