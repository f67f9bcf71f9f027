//! Tests of the event loop with real sockets, files and threads.

mod computing;
mod dialling;
mod files;
mod harness;
mod mail;
mod network;
mod start;

/// The driver of all event loops in these tests. `../ring_epoll.rs` runs them with the other driver.
const DRIVER: ringmain_shard::ring::Driver = ringmain_shard::ring::Driver::Uring;
