//! Runs the tests of `ring/` on the event loop without io_uring.

#[path = "ring/computing.rs"]
mod computing;
#[path = "ring/dialling.rs"]
mod dialling;
#[path = "ring/files.rs"]
mod files;
#[path = "ring/harness.rs"]
mod harness;
#[path = "ring/mail.rs"]
mod mail;
#[path = "ring/network.rs"]
mod network;
#[path = "ring/old_kernel.rs"]
mod old_kernel;
#[path = "ring/start.rs"]
mod start;

/// The driver of all event loops in these tests.
const DRIVER: ringmain_shard::ring::Driver = ringmain_shard::ring::Driver::Epoll;
