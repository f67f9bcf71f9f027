//! Tiered storage, backups and restores. No IO: the service is a future over a [`Bucket`](bucket::Bucket) and a [`Node`](ringmain_service::Node),
//! which a thread of the server drives in production, and the simulator in tests.
//!
//! Five rules keep records safe:
//!
//! 1. Only committed records below the last stable offset are uploaded, so all leaders upload the same. Where objects overlap, the one from
//!    the latest leader epoch counts; that sorts out records which a partition has lost since.
//! 2. A tiered partition's log start moves only over records whose object has been read back. Everything between its start in the metadata
//!    and its log start is therefore in the bucket, and the replication protocol needs no knowledge of the tier.
//! 3. Only the controller deletes objects, and only while the cluster owns the prefix.
//! 4. A partition that has lost records with its disks takes no new ones until it has continued after those in the bucket.
//! 5. A node serves no clients while its metadata may be behind the bucket.
//!
//! Reading order: `object` and `listing` (what is in the bucket), `port` and `shard` (a shard's side), `service`, `leader` and `upload`,
//! `reader`, `ownership`, then `cut`, `backup`, `lineage`, `restore` and `cleanup`, and last `check`, `repair`, `incomplete`, `findings`,
//! `history`, `choice`, `resume` and `rollback`. On a node without a bucket the service runs only `resume`, and responds to requests.

pub mod bucket;
pub mod cut;
pub mod object;
pub mod port;
pub mod settings;
pub mod shard;
pub mod stats;
pub mod verify;

mod admin;
mod backup;
mod check;
mod choice;
mod cleanup;
mod convert;
mod cut_reader;
mod fill;
mod findings;
mod freeze;
mod history;
mod incomplete;
mod leader;
mod lineage;
mod listing;
mod merge;
mod ownership;
mod reader;
mod remote;
mod repair;
mod restore;
mod resume;
mod rewind;
mod rollback;
mod scrub;
mod service;
mod starts;
mod topic_restore;
mod upload;

pub use service::{Calls, Service, ServicePort};

/// The message for a request that needs a tier on a node without one.
pub const NO_TIER: &str = "this node has no tier; start all nodes with --tier URL";
