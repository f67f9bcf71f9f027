//! Changes individual settings of topics, brokers and groups.

use super::alter_configs::AlterConfigsResourceResponse;
use super::codec::table;

table! {
    IncrementalAlterConfigs => IncrementalAlterConfigsRequest<'a>, IncrementalAlterConfigsResponse<'a>;

    /// The request.
    pub struct IncrementalAlterConfigsRequest<'a> {
        resources: Vec<AlterConfigsResource<'a>>,
        /// Whether to validate the request without applying it.
        validate_only: bool,
    }

    /// An element of [`IncrementalAlterConfigsRequest::resources`].
    pub struct AlterConfigsResource<'a> {
        /// 2: topic. 4: broker. 8: logger of a broker. 16: client metrics. 32: group.
        resource_type: i8,
        resource_name: &'a str,
        configs: Vec<AlterableConfig<'a>>,
    }

    /// An element of [`AlterConfigsResource::configs`].
    pub struct AlterableConfig<'a> {
        name: &'a str,
        /// 0: set. 1: reset to the default. 2: append to a list. 3: remove from a list.
        config_operation: i8,
        value: Option<&'a str>,
    }

    /// The response.
    pub struct IncrementalAlterConfigsResponse<'a> {
        /// How long the client is throttled because it exceeded a quota.
        throttle_time_ms: i32,
        responses: Vec<AlterConfigsResourceResponse<'a>>,
    }
}
