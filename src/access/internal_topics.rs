//! Permissions on the broker's own topics. Their records and settings belong to all groups, transactional ids and topics, so an ACL that
//! is meant for ordinary topics must not open them.

use super::permissions::{Acl, Kind, Operation, Resource};
use super::vouching::KEYS_TOPIC;

/// The internal topic that groups are kept in.
pub const OFFSETS_TOPIC: &str = "__consumer_offsets";

/// The internal topic that transactional ids are kept in.
pub const TRANSACTIONS_TOPIC: &str = "__transaction_state";

/// Names of topics that keep what the broker itself has to remember.
const INTERNAL_TOPICS: &[&str] = &[OFFSETS_TOPIC, TRANSACTIONS_TOPIC, "__share_group_state"];

/// Whether the broker keeps something of its own under this name.
pub fn is_internal(topic: &str) -> bool {
    INTERNAL_TOPICS.contains(&topic)
}

/// Which ACLs can grant an operation on a resource. Super users need none.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum GrantedBy {
    /// Any that matches.
    Any,
    /// Only one that names the topic in full: no wildcard, no prefix, no ACL on the cluster.
    Literal,
    /// No ACL grants the operation.
    Nothing,
}

impl GrantedBy {
    /// Returns which ACLs can grant `operation` on `resource`.
    pub fn of(operation: Operation, resource: Resource<'_>) -> Self {
        match (resource.kind, operation) {
            // Hidden from wildcards, so that a consumer of all topics does not subscribe to one that it cannot read.
            (Kind::Topic, Operation::Describe | Operation::DescribeConfigs)
                if resource.name == KEYS_TOPIC =>
            {
                Self::Literal
            }
            // A reader would see the keys of all users and topics, and a writer could mark their requests as done.
            (Kind::Topic, _) if resource.name == KEYS_TOPIC => Self::Nothing,
            // Lag monitors read `__consumer_offsets`, so an administrator can permit that. No client can change these topics.
            (Kind::Topic, Operation::Read) if is_internal(resource.name) => Self::Literal,
            _ => Self::Any,
        }
    }

    /// Whether `acl`, the most specific one that allows the operation, is enough.
    pub fn accepts(self, acl: &Acl, resource: Resource<'_>) -> bool {
        match self {
            Self::Any => true,
            Self::Literal => !acl.is_prefix && acl.name == resource.name,
            Self::Nothing => false,
        }
    }
}
