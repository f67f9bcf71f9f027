//! The Ringmain broker as a library: its command line, and the released parts of a node.
//!
//! The crates under `src/` are internal, and free to change. Everything that this one exports apart from [`cli`] is defined or listed in
//! `src/compat/`, and stays as it was released.

pub mod cli;
mod compat;

pub use compat::{access, boot, groups, host, kafka, metadata, peer, serve, tls, transactions};
