//! Replaces all settings of topics and brokers.

use std::borrow::Cow;

use super::ErrorCode;
use super::codec::table;

table! {
    AlterConfigs => AlterConfigsRequest<'a>, AlterConfigsResponse<'a>;

    /// The request.
    pub struct AlterConfigsRequest<'a> {
        resources: Vec<AlterConfigsResource<'a>>,
        /// Whether to validate the request without applying it.
        validate_only: bool,
    }

    /// An element of [`AlterConfigsRequest::resources`].
    pub struct AlterConfigsResource<'a> {
        /// 2: topic. 4: broker. 8: logger of a broker. 16: client metrics. 32: group.
        resource_type: i8,
        resource_name: &'a str,
        configs: Vec<AlterableConfig<'a>>,
    }

    /// An element of [`AlterConfigsResource::configs`].
    pub struct AlterableConfig<'a> {
        name: &'a str,
        value: Option<&'a str>,
    }

    /// The response.
    pub struct AlterConfigsResponse<'a> {
        /// How long the client is throttled for exceeding a quota.
        throttle_time_ms: i32,
        responses: Vec<AlterConfigsResourceResponse<'a>>,
    }

    /// An element of [`AlterConfigsResponse::responses`], and of the response to IncrementalAlterConfigs.
    pub struct AlterConfigsResourceResponse<'a> {
        error_code: ErrorCode,
        error_message: Option<Cow<'a, str>>,
        /// 2: topic. 4: broker. 8: logger of a broker. 16: client metrics. 32: group.
        resource_type: i8,
        resource_name: Cow<'a, str>,
    }
}
