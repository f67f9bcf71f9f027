//! Tests that need the whole broker (kill -9, fuzzing, bit corruption), and the reporting of skipped tests.
//!
//! Must never import glommio or io_uring.

pub mod administered;
pub mod broker;
pub mod commands;
pub mod container;
pub mod crash;
pub mod deploy;
pub mod ended_spans;
pub mod failover;
pub mod fixture;
pub mod fulldisk;
pub mod fuzz;
pub mod http_client;
pub mod interop;
pub mod mirror;
pub mod rot;
pub mod siege;
pub mod skip;
pub mod tier;
pub mod users;
