//! Changes quotas of users, clients and addresses.

use std::borrow::Cow;

use super::ErrorCode;
use super::codec::table;

table! {
    AlterClientQuotas => AlterClientQuotasRequest<'a>, AlterClientQuotasResponse<'a>;

    /// The request.
    pub struct AlterClientQuotasRequest<'a> {
        entries: Vec<AlteredEntry<'a>>,
        /// Whether to validate the request without applying it.
        validate_only: bool,
    }

    /// An element of [`AlterClientQuotasRequest::entries`].
    pub struct AlteredEntry<'a> {
        entity: Vec<EntityData<'a>>,
        ops: Vec<OpData<'a>>,
    }

    /// An element of [`AlteredEntry::entity`].
    pub struct EntityData<'a> {
        entity_type: &'a str,
        entity_name: Option<&'a str>,
    }

    /// An element of [`AlteredEntry::ops`].
    pub struct OpData<'a> {
        key: &'a str,
        value: f64,
        /// Whether the value is removed instead of set.
        remove: bool,
    }

    /// The response.
    pub struct AlterClientQuotasResponse<'a> {
        /// How long the client is throttled for exceeding a quota.
        throttle_time_ms: i32,
        entries: Vec<EntryData<'a>>,
    }

    /// An element of [`AlterClientQuotasResponse::entries`].
    pub struct EntryData<'a> {
        error_code: ErrorCode,
        error_message: Option<Cow<'a, str>>,
        entity: Vec<AlteredEntity<'a>>,
    }

    /// An element of [`EntryData::entity`].
    pub struct AlteredEntity<'a> {
        entity_type: Cow<'a, str>,
        entity_name: Option<Cow<'a, str>>,
    }
}
