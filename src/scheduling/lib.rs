//! How a shard divides its time between requests, and measures where the time goes. No IO.

pub mod allowance;
pub mod control_plane;
pub mod outbox;
pub mod stages;
pub mod timers;
pub mod traffic;
pub mod turns;
