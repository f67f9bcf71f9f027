//! JSON documents for quotas.

use ringmain_access::quotas::{Key, REQUEST_PERCENTAGE, Subject};
use ringmain_wire::native::quotas::QuotaEntry;

use super::responses;

/// The name of the default entity, for each user, client or address without a quota of its own.
pub const DEFAULT: &str = "*";

responses! {
    /// Quotas, ordered by entity.
    struct QuotasDocument {
        quotas: Vec<QuotaDocument>,
    }

    /// The per-second limits on each node for a user, a client id, both, or an address. Null where no such quota is set.
    struct QuotaDocument {
        /// The user; `*` for each user without a quota of its own.
        user: Option<String>,
        /// The client id; `*` for each client without a quota of its own.
        client_id: Option<String>,
        /// The address; `*` for each address without a quota of its own.
        ip: Option<String>,
        /// Bytes of produce requests.
        producer_byte_rate: Option<u64>,
        /// Bytes of fetch responses.
        consumer_byte_rate: Option<u64>,
        /// Partitions that are created or deleted.
        controller_mutation_rate: Option<f64>,
        /// New connections.
        connection_creation_rate: Option<u64>,
        /// Kafka's quota on thread time, which is stored but not enforced. Omitted if it is not set.
        #[serde(skip_serializing_if = "Option::is_none")]
        request_percentage: Option<f64>,
    }
}

impl QuotasDocument {
    /// Builds the list of quotas.
    pub fn new(quotas: &[QuotaEntry]) -> Self {
        Self { quotas: quotas.iter().map(QuotaDocument::new).collect() }
    }
}

impl QuotaDocument {
    fn new(entry: &QuotaEntry) -> Self {
        let name = |subject: Subject| {
            let part = entry.entity.iter().find(|part| part.kind == subject.word())?;
            Some(part.name.as_deref().unwrap_or(DEFAULT).to_owned())
        };
        let rate =
            |key: &str| entry.limits.iter().find(|limit| limit.key == key)?.rate_bits.map(f64::from_bits);
        #[expect(
            clippy::cast_possible_truncation,
            clippy::cast_sign_loss,
            reason = "whole, positive and at most 2^63"
        )]
        let whole = |key: Key| rate(key.word()).map(|rate| rate as u64);
        Self {
            user: name(Subject::User),
            client_id: name(Subject::Client),
            ip: name(Subject::Address),
            producer_byte_rate: whole(Key::Produce),
            consumer_byte_rate: whole(Key::Consume),
            controller_mutation_rate: rate(Key::Mutations.word()),
            connection_creation_rate: whole(Key::Connections),
            request_percentage: rate(REQUEST_PERCENTAGE),
        }
    }
}
