//! The commands that talk to a broker over the native client, and the parsers and output that all commands share.

pub mod acl;
pub mod backup;
pub mod clock;
pub mod cluster;
pub mod common;
pub mod dr;
pub mod encryption;
pub mod escapes;
pub mod failure;
pub mod group;
pub mod login;
pub mod mirror;
pub mod number;
pub mod output;
pub mod password;
pub mod plan;
pub mod quota;
pub mod role;
pub mod session;
pub mod size;
pub mod suggest;
pub mod tier;
pub mod time;
pub mod topic;
pub mod txn;
pub mod user;
