//! Changes which features a cluster uses.

use std::borrow::Cow;

use super::ErrorCode;
use super::codec::table;

table! {
    UpdateFeatures => UpdateFeaturesRequest<'a>, UpdateFeaturesResponse<'a>;

    /// The request.
    pub struct UpdateFeaturesRequest<'a> {
        timeout_ms: i32 [.., else 60_000],
        feature_updates: Vec<FeatureUpdateKey<'a>>,
        /// Whether to validate the request without applying it.
        validate_only: bool [1..],
    }

    /// An element of [`UpdateFeaturesRequest::feature_updates`].
    pub struct FeatureUpdateKey<'a> {
        feature: &'a str,
        max_version_level: i16,
        allow_downgrade: bool [..=0],
        /// 1: upgrade. 2: safe downgrade. 3: downgrade that may lose something.
        upgrade_type: i8 [1.., else 1],
    }

    /// The response.
    pub struct UpdateFeaturesResponse<'a> {
        /// How long the client is throttled because it exceeded a quota.
        throttle_time_ms: i32,
        error_code: ErrorCode,
        error_message: Option<Cow<'a, str>>,
        results: Vec<UpdatableFeatureResult<'a>> [..=1],
    }

    /// An element of [`UpdateFeaturesResponse::results`].
    pub struct UpdatableFeatureResult<'a> {
        feature: Cow<'a, str>,
        error_code: ErrorCode,
        error_message: Option<Cow<'a, str>>,
    }
}
