//! Describes the cluster's brokers and controller.

use std::borrow::Cow;

use super::ErrorCode;
use super::codec::table;

table! {
    DescribeCluster => DescribeClusterRequest, DescribeClusterResponse<'a>;

    /// The request.
    pub struct DescribeClusterRequest {
        include_cluster_authorized_operations: bool,
        /// 1: brokers. 2: controllers.
        endpoint_type: i8 [1.., else 1],
        include_fenced_brokers: bool [2..],
    }

    /// The response.
    pub struct DescribeClusterResponse<'a> {
        /// How long the client is throttled for exceeding a quota.
        throttle_time_ms: i32,
        error_code: ErrorCode,
        error_message: Option<Cow<'a, str>>,
        /// 1: brokers. 2: controllers.
        endpoint_type: i8 [1.., else 1],
        cluster_id: Cow<'a, str>,
        controller_id: i32 [.., else -1],
        brokers: Vec<DescribeClusterBroker<'a>>,
        /// One bit per authorized operation; `i32::MIN` unless requested.
        cluster_authorized_operations: i32 [.., else i32::MIN],
    }

    /// An element of [`DescribeClusterResponse::brokers`].
    pub struct DescribeClusterBroker<'a> {
        broker_id: i32,
        host: Cow<'a, str>,
        port: i32,
        rack: Option<Cow<'a, str>>,
        is_fenced: bool [2..],
    }
}
