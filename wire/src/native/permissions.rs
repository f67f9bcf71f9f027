//! Messages that change and list ACLs.

use rkyv::{Archive, Deserialize, Serialize};

use super::messages::bodies;

bodies! {
    /// Changes ACLs atomically. The response has no body.
    pub struct AlterAclsRequest {
        /// ACLs to add, unless they already exist.
        pub add: Vec<AclEntry>,
        /// ACLs to remove, if they exist.
        pub remove: Vec<AclEntry>,
        /// Sets trial mode, in which denials are reported but not enforced; `None` leaves it unchanged.
        pub trial: Option<bool>,
    }
    /// An ACL: allows or denies a principal an operation on a resource.
    pub struct AclEntry {
        /// `User:` followed by a name, or `User:*` for all users.
        pub principal: String,
        /// Kafka's resource type: 2 is a topic, 3 a group, 4 the cluster, 5 a transactional ID.
        pub kind: u8,
        /// The resource name; `*` for all.
        pub name: String,
        /// Whether `name` is a prefix that matches all resources starting with it.
        pub is_prefix: bool,
        /// Kafka's operation code: 2 is all, 3 read, 4 write.
        pub operation: u8,
        /// Whether the operation is allowed or denied.
        pub is_allowed: bool,
        /// The client address that the ACL applies to; `*` for all.
        pub host: String,
    }

    /// Response to [`Api::ListAcls`](super::frame::Api::ListAcls), whose request has no body.
    pub struct AclsResponse {
        /// The ACLs, ordered by principal.
        pub acls: Vec<AclEntry>,
        /// Whether denials are only reported; `None` if this was never set.
        pub trial: Option<bool>,
        /// How the responding node enforces ACLs: 0 not at all, 1 it reports what it would deny, 2 it denies.
        pub force: u8,
    }
}
