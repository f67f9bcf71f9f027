//! Lists the resources that have settings.

use std::borrow::Cow;

use super::ErrorCode;
use super::codec::{Elements, table};

table! {
    ListConfigResources => ListConfigResourcesRequest, ListConfigResourcesResponse<'a>;

    /// The request.
    pub struct ListConfigResourcesRequest {
        resource_types: Vec<i8> [1..],
    }

    /// The response.
    pub struct ListConfigResourcesResponse<'a> {
        /// How long the client is throttled because it exceeded a quota.
        throttle_time_ms: i32,
        error_code: ErrorCode,
        config_resources: Elements<ConfigResource<'a>>,
    }

    /// An element of [`ListConfigResourcesResponse::config_resources`].
    pub struct ConfigResource<'a> {
        resource_name: Cow<'a, str>,
        /// 2: topic. 4: broker. 8: logger of a broker. 16: client metrics. 32: group.
        resource_type: i8 [1.., else 16],
    }
}
