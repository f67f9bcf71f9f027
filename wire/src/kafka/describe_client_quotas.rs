//! Describes the quotas of users, clients and addresses.

use std::borrow::Cow;

use super::ErrorCode;
use super::codec::table;

table! {
    DescribeClientQuotas => DescribeClientQuotasRequest<'a>, DescribeClientQuotasResponse<'a>;

    /// The request.
    pub struct DescribeClientQuotasRequest<'a> {
        components: Vec<ComponentData<'a>>,
        /// Whether entities of other types are left out.
        strict: bool,
    }

    /// An element of [`DescribeClientQuotasRequest::components`].
    pub struct ComponentData<'a> {
        entity_type: &'a str,
        /// 0: exactly `match`. 1: the default. 2: any.
        match_type: i8,
        r#match: Option<&'a str>,
    }

    /// The response.
    pub struct DescribeClientQuotasResponse<'a> {
        /// How long the client is throttled for exceeding a quota.
        throttle_time_ms: i32,
        error_code: ErrorCode,
        error_message: Option<Cow<'a, str>>,
        entries: Option<Vec<EntryData<'a>>>,
    }

    /// An element of [`DescribeClientQuotasResponse::entries`].
    pub struct EntryData<'a> {
        entity: Vec<EntityData<'a>>,
        values: Vec<ValueData<'a>>,
    }

    /// An element of [`EntryData::entity`].
    pub struct EntityData<'a> {
        entity_type: Cow<'a, str>,
        entity_name: Option<Cow<'a, str>>,
    }

    /// An element of [`EntryData::values`].
    pub struct ValueData<'a> {
        key: Cow<'a, str>,
        value: f64,
    }
}
