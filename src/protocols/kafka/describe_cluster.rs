//! DescribeCluster: lists the brokers and the controller.

use ringmain_node::host::protocol::Flow;
use ringmain_node::host::views::RequestContext;
use ringmain_wire::kafka::ErrorCode as KafkaError;
use ringmain_wire::kafka::describe_cluster::{
    DescribeClusterBroker, DescribeClusterRequest, DescribeClusterResponse,
};

use super::brokers::Broker;
use super::brokers::brokers;
use super::brokers::controller_id;
use super::client_authorizer::client_authorizer;
use super::respond;
use super::settings::kafka_cluster_id;
use super::{Closing, IncomingRequest};

/// The endpoint type for brokers, as opposed to controllers.
const BROKERS: i8 = 1;

pub(super) fn kafka_describe_cluster(
    context: &mut RequestContext<'_>,
    incoming: &IncomingRequest<'_>,
) -> Result<Flow, Closing> {
    let request: DescribeClusterRequest = incoming.decode()?;
    if request.endpoint_type != BROKERS {
        let message = "The request was sent to an endpoint of type BROKER, but we wanted an endpoint of type CONTROLLER";
        let response = DescribeClusterResponse {
            error_code: KafkaError::MismatchedEndpointType,
            error_message: Some(message.into()),
            endpoint_type: BROKERS,
            ..Default::default()
        };
        return Ok(respond(context.clients, incoming, &response));
    }
    let brokers = brokers(context.state, context.kafka, incoming.from);
    let broker = |broker: &Broker| DescribeClusterBroker {
        broker_id: broker.id,
        host: broker.host.clone(),
        port: broker.port,
        rack: broker.rack.clone(),
        ..Default::default()
    };
    let is_requested = request.include_cluster_authorized_operations;
    let operations =
        is_requested.then(|| client_authorizer(context.authorizer(), incoming.from).cluster_operations());
    let response = DescribeClusterResponse {
        endpoint_type: BROKERS,
        cluster_id: kafka_cluster_id(context.state).into(),
        controller_id: controller_id(context.state, &brokers),
        brokers: brokers.iter().map(broker).collect(),
        cluster_authorized_operations: operations.unwrap_or(i32::MIN),
        ..Default::default()
    };
    Ok(respond(context.clients, incoming, &response))
}
