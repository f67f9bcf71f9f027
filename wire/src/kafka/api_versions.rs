//! Lists the APIs and versions that a broker supports; the first request of a connection.

use core::ops::RangeInclusive;
use std::borrow::Cow;

use super::codec::table;
use super::{Api, ErrorCode};

table! {
    ApiVersions => ApiVersionsRequest<'a>, ApiVersionsResponse<'a>;

    /// The request.
    pub struct ApiVersionsRequest<'a> {
        /// Letters, digits, dots and hyphens.
        client_software_name: &'a str [3..],
        /// Letters, digits, dots and hyphens.
        client_software_version: &'a str [3..],
        /// The cluster that the client intends to reach (KIP-1242).
        cluster_id: Option<&'a str> [5..],
        /// The node that the client intends to reach; -1 for any (KIP-1242).
        node_id: i32 [5.., else -1],
    }

    /// The response.
    pub struct ApiVersionsResponse<'a> {
        error_code: ErrorCode,
        api_keys: Vec<ApiVersion>,
        /// How long the client is throttled for exceeding a quota.
        throttle_time_ms: i32 [1..],
        supported_features: Vec<SupportedFeatureKey<'a>> [3.., tag 0],
        /// -1 if unknown, in which case the finalized features are invalid.
        finalized_features_epoch: i64 [3.., tag 1, else -1],
        finalized_features: Vec<FinalizedFeatureKey<'a>> [3.., tag 2],
        zk_migration_ready: bool [3.., tag 3],
    }

    /// An element of [`ApiVersionsResponse::api_keys`].
    pub struct ApiVersion {
        api_key: i16,
        min_version: i16,
        max_version: i16,
    }

    /// An element of [`ApiVersionsResponse::supported_features`].
    pub struct SupportedFeatureKey<'a> {
        name: Cow<'a, str>,
        min_version: i16,
        max_version: i16,
    }

    /// An element of [`ApiVersionsResponse::finalized_features`].
    pub struct FinalizedFeatureKey<'a> {
        name: Cow<'a, str>,
        max_version_level: i16,
        min_version_level: i16,
    }
}

impl ApiVersion {
    /// Returns the entry advertised to clients for an API that is served in `versions`.
    ///
    /// Produce is advertised from version 0 although none below 3 is served, because librdkafka up to 2.10 compresses only then.
    pub fn reported(api: Api, versions: &RangeInclusive<i16>) -> Self {
        let min_version = if api == Api::Produce { 0 } else { *versions.start() };
        Self { api_key: api.key(), min_version, max_version: *versions.end() }
    }
}

impl ApiVersionsResponse<'_> {
    /// Returns the response to a request version outside `versions`. It must be encoded as version 0, which every client reads. It lists
    /// only this API, and the client retries.
    pub fn unsupported(versions: &RangeInclusive<i16>) -> Self {
        Self {
            error_code: ErrorCode::UnsupportedVersion,
            api_keys: vec![ApiVersion::reported(Api::ApiVersions, versions)],
            ..Self::default()
        }
    }
}
