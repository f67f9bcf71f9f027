//! The broker process: what each shard does, how a node starts, and the command line.
//!
//! Must never import: io_uring or glommio by name; only `ringmain-shard` knows them. What is logic here (`host`, `data`,
//! `metadata`, `groups`, `hot`, `native`, `kafka`, and `boot` but for `boot::disk`) imports no sockets, files, clocks, randomness or threads
//! either.

pub mod access;
pub mod boot;
pub mod cli;
pub mod groups;
pub mod host;
pub mod kafka;
pub mod metadata;
pub mod peer;
pub mod serve;
pub mod tls;

mod cluster;
mod consumers;
mod data;
mod documents;
mod gateway;
mod hot;
mod native;
mod plural;
mod traces;
pub mod transactions;
mod wrong_port;
