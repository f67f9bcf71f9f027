//! Describes the settings of topics, brokers and groups.

use std::borrow::Cow;

use super::ErrorCode;
use super::codec::{Elements, table};

table! {
    DescribeConfigs => DescribeConfigsRequest<'a>, DescribeConfigsResponse<'a>;

    /// The request.
    pub struct DescribeConfigsRequest<'a> {
        resources: Vec<DescribeConfigsResource<'a>>,
        include_synonyms: bool,
        include_documentation: bool [3..],
    }

    /// An element of [`DescribeConfigsRequest::resources`].
    pub struct DescribeConfigsResource<'a> {
        /// 2: topic. 4: broker. 8: logger of a broker. 16: client metrics. 32: group.
        resource_type: i8,
        resource_name: &'a str,
        /// None requests all.
        configuration_keys: Option<Vec<&'a str>>,
    }

    /// The response.
    pub struct DescribeConfigsResponse<'a> {
        /// How long the client is throttled for exceeding a quota.
        throttle_time_ms: i32,
        results: Elements<DescribeConfigsResult<'a>>,
    }

    /// An element of [`DescribeConfigsResponse::results`].
    pub struct DescribeConfigsResult<'a> {
        error_code: ErrorCode,
        error_message: Option<Cow<'a, str>>,
        /// 2: topic. 4: broker. 8: logger of a broker. 16: client metrics. 32: group.
        resource_type: i8,
        resource_name: Cow<'a, str>,
        configs: Vec<DescribeConfigsResourceResult<'a>>,
    }

    /// An element of [`DescribeConfigsResult::configs`].
    pub struct DescribeConfigsResourceResult<'a> {
        name: Cow<'a, str>,
        value: Option<Cow<'a, str>>,
        read_only: bool,
        /// 1: topic. 2: this broker. 3: all brokers. 4: the broker's configuration file. 5: default. 8: group.
        config_source: i8 [.., else -1],
        is_sensitive: bool,
        /// The possible sources of the value, in order of precedence.
        synonyms: Vec<DescribeConfigsSynonym<'a>>,
        /// 1: boolean. 2: string. 3: int. 4: short. 5: long. 6: double. 7: list. 8: class. 9: password.
        config_type: i8 [3..],
        documentation: Option<Cow<'a, str>> [3..],
    }

    /// An element of [`DescribeConfigsResourceResult::synonyms`].
    pub struct DescribeConfigsSynonym<'a> {
        name: Cow<'a, str>,
        value: Option<Cow<'a, str>>,
        /// 1: topic. 2: this broker. 3: all brokers. 4: the broker's configuration file. 5: default. 8: group.
        source: i8,
    }
}
