//! DescribeCluster: lists the brokers and the controller.

use ringmain_shard::effect::Effects;
use ringmain_wire::kafka::ErrorCode as KafkaError;
use ringmain_wire::kafka::describe_cluster::{
    DescribeClusterBroker, DescribeClusterRequest, DescribeClusterResponse,
};

use super::brokers::Broker;
use super::brokers::brokers;
use super::brokers::controller_id;
use super::respond;
use super::settings::kafka_cluster_id;
use super::sight::sight;
use super::{Asked, Closing};
use crate::host::ShardHost;
use crate::host::dispatch::Flow;
use crate::host::mail::Mail;

/// The endpoint type for brokers, as opposed to controllers.
const BROKERS: i8 = 1;

pub(super) fn kafka_describe_cluster(
    shard_host: &mut ShardHost,
    asked: &Asked<'_>,
    _effects: &mut Effects<Mail>,
) -> Result<Flow, Closing> {
    let request: DescribeClusterRequest = asked.decode()?;
    if request.endpoint_type != BROKERS {
        let message = "The request was sent to an endpoint of type BROKER, but we wanted an endpoint of type CONTROLLER";
        let response = DescribeClusterResponse {
            error_code: KafkaError::MismatchedEndpointType,
            error_message: Some(message.into()),
            endpoint_type: BROKERS,
            ..Default::default()
        };
        return Ok(respond(&mut shard_host.clients, asked, &response));
    }
    let brokers = brokers(shard_host, asked.from);
    let broker = |broker: &Broker| DescribeClusterBroker {
        broker_id: broker.id,
        host: broker.host.clone(),
        port: broker.port,
        rack: broker.rack.clone(),
        ..Default::default()
    };
    let is_asked = request.include_cluster_authorized_operations;
    let operations = is_asked.then(|| sight(shard_host, asked.from).cluster_operations());
    let response = DescribeClusterResponse {
        endpoint_type: BROKERS,
        cluster_id: kafka_cluster_id(&shard_host.state).into(),
        controller_id: controller_id(&shard_host.state, &brokers),
        brokers: brokers.iter().map(broker).collect(),
        cluster_authorized_operations: operations.unwrap_or(i32::MIN),
        ..Default::default()
    };
    Ok(respond(&mut shard_host.clients, asked, &response))
}
