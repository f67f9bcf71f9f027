//! Proofs that need the whole broker: simulator, kill -9, fuzzing, rotten bits, and what says that a test could not run.
//!
//! Must never import: glommio, io_uring; anything of the product but its public interface.

pub mod broker;
pub mod commands;
pub mod container;
pub mod crash;
pub mod ended_spans;
pub mod failover;
pub mod fixture;
pub mod fulldisk;
pub mod fuzz;
pub mod history;
pub mod http_client;
pub mod interop;
pub mod rot;
pub mod siege;
pub mod sim;
pub mod skip;
pub mod users;
