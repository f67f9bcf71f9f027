//! The scenarios of the test program, such as `kill -9`, failovers, fuzzing and bit corruption.
//!
//! Must never import glommio or io_uring.

pub mod broker;
pub mod commands;
pub mod crash;
pub mod deploy;
pub mod failover;
pub mod fixture;
pub mod fulldisk;
pub mod fuzz;
pub mod interop;
pub mod mirror;
pub mod rot;
pub mod siege;
pub mod tier;
