//! What the integration tests and the test programs share: it starts nodes, object stores and third-party programs, and waits for them.
//!
//! Every edit of the broker rebuilds this crate before a node test can run. It therefore depends on neither the simulator nor the test
//! programs.

pub mod administered;
pub mod clock;
pub mod cluster;
pub mod container;
pub mod ended_spans;
pub mod fixture;
pub mod http_client;
pub mod interop;
pub mod outcome;
pub mod process;
pub mod queues;
pub mod skip;
pub mod tier;
pub mod users;
pub mod wait;
