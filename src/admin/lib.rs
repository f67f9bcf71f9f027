//! Administrative operations and their JSON documents, over the native client. Shared by the command line and the HTTP API.

pub mod acls;
pub mod consumers;
pub mod documents;
pub mod error;
pub mod mirrors;
pub mod queues;
pub mod quotas;
pub mod raw_json;
pub mod readiness;
pub mod record_input;
pub mod schemas;
pub mod time;
pub mod transactions;
pub mod users;
