//! How much users, clients and addresses may take of each node.

use rkyv::{Archive, Deserialize, Serialize};

use super::messages::bodies;

bodies! {
    /// Quotas of somebody. As the request of [`Api::AlterQuota`](super::frame::Api::AlterQuota), those that change; its answer has no body.
    pub struct QuotaEntry {
        /// Whom they concern: a user, a client id, both, or an address.
        pub entity: Vec<QuotaSubject>,
        /// Each key once.
        pub limits: Vec<QuotaLimit>,
    }
    /// A part of whom quotas concern.
    pub struct QuotaSubject {
        /// `user`, `client-id` or `ip`.
        pub kind: String,
        /// None for each one that has no quota of its own.
        pub name: Option<String>,
    }
    /// One quota.
    pub struct QuotaLimit {
        /// Kafka's name of it, such as `producer_byte_rate`.
        pub key: String,
        /// So much a second, as [`f64::to_bits`] gives it; none takes the quota away.
        pub rate_bits: Option<u64>,
    }

    /// Answer to [`Api::ListQuotas`](super::frame::Api::ListQuotas), whose request has no body.
    pub struct QuotasResponse {
        /// By whom they concern.
        pub quotas: Vec<QuotaEntry>,
    }
}
