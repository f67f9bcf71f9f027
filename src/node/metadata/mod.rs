//! Runs the controller on shard 0, and applies its changes on every shard.
//!
//! `topics` drives commands through the metadata log, `messages` has the messages between shards, and `partition_updates` creates and removes partitions.

pub mod assignment;
pub(crate) mod first_user;
pub(crate) mod levels;
pub(crate) mod messages;
pub(crate) mod partition_removal;
pub(crate) mod partition_updates;
pub(crate) mod producer_ids;
pub(crate) mod renames;
mod revocation;
pub(crate) mod runtime_settings;
pub(crate) mod topics;
pub(crate) mod trash;
