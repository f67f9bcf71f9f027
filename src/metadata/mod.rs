//! Topics and producer ids: what is known of them on every shard, and how shard 0 decides on changes.
//!
//! Reading order: `catalog` (what there is), `controller` (what is decided), `topics` (how that reaches every shard), `post` (what
//! shards tell each other of it), `level` (what the log may say while nodes of several releases read it). Consumer groups have settings,
//! too: `group_settings`. Where nodes and partitions are: `layout`.

pub mod catalog;
pub mod config;
pub mod controller;
pub mod layout;
pub mod level;
pub mod placement;

pub(crate) mod adjusting;
pub(crate) mod auth;
pub(crate) mod change;
pub(crate) mod group_settings;
pub(crate) mod leaving;
pub(crate) mod permissions;
pub(crate) mod post;
pub(crate) mod producer_ids;
pub(crate) mod quotas;
pub(crate) mod revocation;
pub(crate) mod topics;
pub(crate) mod users;
pub(crate) mod walk;
pub(crate) mod words;
