//! The cluster's metadata, and the controller that decides on changes to it. No IO, and no knowledge of shards or connections.
//!
//! Start with `catalog` (topics, users, ACLs and quotas), then `controller` (validates commands and turns them into changes), `layout` (members
//! and replica assignments) and `upgrade` (what may be written while a rollback is possible).

pub mod catalog;
pub mod config;
pub mod controller;
pub mod layout;
pub mod level;
pub mod placement;
pub mod upgrade;

pub mod acl_import;
pub mod acl_sets;
pub mod adoption;
pub mod audit_text;
pub mod auth;
pub mod authorization;
pub mod closed_topics;
pub mod codec;
pub mod config_descriptions;
pub mod coordinator_settings;
mod decision;
mod deleted_copies;
mod difference;
mod encrypted_copies;
pub mod group_settings;
pub mod health;
pub mod history;
pub mod inherited_acls;
pub mod keys;
pub mod log_starts;
pub mod master_keys;
pub mod mirror;
pub mod mirror_acls;
pub mod mirror_pattern;
pub mod mirror_secrets;
pub mod mirror_skips;
pub mod mirror_updates;
pub mod offsets_topic;
mod old_copies;
pub mod permissions;
pub mod quotas;
pub mod record;
pub mod restores;
pub mod runtime_settings;
pub mod schedules;
mod schemas;
pub mod share_settings;
mod share_values;
pub mod snapshot;
mod snapshot_format;
pub mod snapshot_schedule;
pub mod storage;
pub mod timestamps;
pub mod topic_parts;
pub mod trash;
pub mod users;
pub mod walk;
