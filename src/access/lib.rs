//! Authentication and authorization of clients. No IO.

pub mod certificates;
pub mod login;
pub mod permissions;
pub mod plain;
pub mod published;
pub mod quotas;
pub mod safeguards;
pub mod scram;
pub mod user_export;
pub mod users;

pub mod audit;
pub mod connection_permits;
pub mod failure_log;
pub mod gateway_auth;
pub mod internal_topics;
pub mod session;
pub mod throttle;
pub mod tokens;
pub mod wrong_port;

mod distinguished_name;
mod java_pattern;
mod name_rule;
