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

    /// Asks which operations the client itself may perform. Nothing is audited as denied.
    pub struct AuthorizedOperationsRequest {
        /// The topic to report on, which need not exist; `None` for what is allowed on at least one.
        pub topic: Option<String>,
        /// The group to report on, likewise.
        pub group: Option<String>,
    }
    /// Response to [`AuthorizedOperationsRequest`]. Operations are named as on the command line.
    pub struct AuthorizedOperationsResponse {
        /// Whether ACLs apply to the client, so that lists may omit resources.
        pub is_restricted: bool,
        /// The operations allowed on the cluster.
        pub cluster: Vec<String>,
        /// The operations allowed on the topic.
        pub topic: Vec<String>,
        /// The operations allowed on the group.
        pub group: Vec<String>,
        /// The operations allowed on at least one transactional id.
        pub transactional_id: Vec<String>,
    }
}
