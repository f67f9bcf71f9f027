//! Administrative operations and their JSON documents, over the native client. Shared by the command line and the HTTP API.

pub mod consumers;
pub mod documents;
pub mod queues;
