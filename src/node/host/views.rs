//! Borrowed views of a [`ShardHost`]. A request handler takes the narrowest one that it needs, so its signature shows what it can change.

use super::ShardHost;
use super::components::{AccessControl, Clients, ShardState};
use super::kafka_settings::KafkaSettings;

/// Authorizes requests against the shard's metadata, and records denials in the audit log.
///
/// The ACL checks are in [`permissions`](super::permissions), and the checks for stale metadata in `cluster::fence`.
#[derive(Clone, Copy)]
pub struct Authorizer<'a> {
    /// The shard's partitions and metadata.
    pub state: &'a ShardState,
    /// Authentication, and the audit log.
    pub access: &'a AccessControl,
}

/// What a handler needs to read metadata, to authenticate and authorize a client, and to respond. It cannot change partitions or metadata,
/// or send requests to other shards and nodes.
pub struct RequestContext<'a> {
    /// The shard's partitions and metadata.
    pub state: &'a ShardState,
    /// Authentication, and the audit log.
    pub access: &'a mut AccessControl,
    /// The client connections.
    pub clients: &'a mut Clients,
    /// The settings of the Kafka listener.
    pub kafka: &'a KafkaSettings,
}

impl ShardHost {
    /// Borrows the parts that authorize requests.
    #[inline]
    pub fn authorizer(&self) -> Authorizer<'_> {
        Authorizer { state: &self.state, access: &self.access }
    }

    /// Borrows the parts that a handler needs to respond to a request.
    #[inline]
    pub fn context(&mut self) -> RequestContext<'_> {
        RequestContext {
            state: &self.state,
            access: &mut self.access,
            clients: &mut self.clients,
            kafka: &self.kafka,
        }
    }
}

impl RequestContext<'_> {
    /// Borrows the parts that authorize requests.
    #[inline]
    pub fn authorizer(&self) -> Authorizer<'_> {
        Authorizer { state: self.state, access: self.access }
    }
}
