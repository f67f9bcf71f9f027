//! Messages for the per-node quotas of users, clients and addresses.

use rkyv::{Archive, Deserialize, Serialize};

use super::messages::bodies;

bodies! {
    /// The quotas of one entity. As the request of [`Api::AlterQuota`](super::frame::Api::AlterQuota), whose response has no body, it lists
    /// the quotas to change.
    pub struct QuotaEntry {
        /// The entity: a user, a client ID, both, or an address.
        pub entity: Vec<QuotaSubject>,
        /// The quotas, at most one per key.
        pub limits: Vec<QuotaLimit>,
    }
    /// One component of a quota entity.
    pub struct QuotaSubject {
        /// `user`, `client-id` or `ip`.
        pub kind: String,
        /// The name; `None` for the default, which applies to each one without its own quota.
        pub name: Option<String>,
    }
    /// One quota.
    pub struct QuotaLimit {
        /// The quota's name in Kafka, such as `producer_byte_rate`.
        pub key: String,
        /// The rate per second, encoded with [`f64::to_bits`]; `None` removes the quota.
        pub rate_bits: Option<u64>,
    }

    /// Response to [`Api::ListQuotas`](super::frame::Api::ListQuotas), whose request has no body.
    pub struct QuotasResponse {
        /// The quotas, ordered by entity.
        pub quotas: Vec<QuotaEntry>,
    }
}
