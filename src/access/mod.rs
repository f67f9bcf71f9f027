//! Who may come in, and what they may do there. No IO.

pub mod certificates;
pub mod login;
pub mod permissions;
pub mod plain;
pub mod quotas;
pub mod scram;
pub mod users;

pub(crate) mod failure_log;
pub(crate) mod internal_topics;
pub(crate) mod seats;
pub(crate) mod session;
pub(crate) mod throttle;
pub(crate) mod vouching;

mod distinguished_name;
mod java_pattern;
mod name_rule;
