//! FindCoordinator: returns the leader of the partition that stores a group or a transactional id. Any shard of that broker forwards
//! requests to the shard that owns the partition.

use ringmain_access::internal_topics::OFFSETS_TOPIC;
use ringmain_access::permissions::Resource;
use ringmain_coordinators::groups::partition_of;
use ringmain_node::host::ShardHost;
use ringmain_node::host::mail::Mail;
use ringmain_node::host::protocol::Flow;
use ringmain_node::host::views::Authorizer;
use ringmain_shard::effect::Effects;
use ringmain_wire::ids::{PartitionId, PartitionIndex};
use ringmain_wire::kafka::ErrorCode as KafkaError;
use ringmain_wire::kafka::find_coordinator::{Coordinator, FindCoordinatorRequest, FindCoordinatorResponse};

use super::brokers::brokers;
use super::brokers::{Broker, Brokers};
use super::needs::is_permitted;
use super::respond;
use super::{Closing, IncomingRequest};

/// From this version on, a request may name several groups.
const VERSION_OF_BATCHING: i16 = 4;
/// Kafka's coordinator key types.
const GROUP: i8 = 0;
const TRANSACTION: i8 = 1;

pub(super) fn kafka_find_coordinator(
    host: &mut ShardHost,
    context: &IncomingRequest<'_>,
    _effects: &mut Effects<Mail>,
) -> Result<Flow, Closing> {
    let request: FindCoordinatorRequest<'_> = context.decode()?;
    let brokers = brokers(&host.state, &host.kafka, context.from);
    let mut is_unknown = false;
    let mut find = |key: &str| match coordinator(host.authorizer(), context, request.key_type, key, &brokers)
    {
        Ok(Broker { id, host, port, .. }) => (*id, host.clone(), *port, KafkaError::None),
        Err(code) => {
            is_unknown |= code == KafkaError::CoordinatorNotAvailable;
            (-1, "".into(), -1, code)
        }
    };
    let response = if context.header.version >= VERSION_OF_BATCHING {
        let coordinator = |key: &&str| {
            let (node_id, host, port, error_code) = find(key);
            let key = (*key).to_owned().into();
            Coordinator { key, node_id, host, port, error_code, error_message: None }
        };
        let coordinators = request.coordinator_keys.iter().map(coordinator).collect();
        FindCoordinatorResponse { coordinators, ..Default::default() }
    } else {
        let (node_id, host, port, error_code) = find(request.key);
        FindCoordinatorResponse { error_code, node_id, host, port, ..Default::default() }
    };
    if is_unknown && request.key_type == GROUP && host.state.cluster.is_some() {
        // The coordinator is only known once the offsets topic exists.
        host.groups.request_topic();
    }
    if is_unknown && request.key_type == TRANSACTION && host.state.coordinator_partition("").is_none() {
        host.request_transactions_topic();
    }
    Ok(respond(&mut host.clients, context, &response))
}

fn coordinator<'a>(
    authorizer: Authorizer<'_>,
    context: &IncomingRequest<'_>,
    key_type: i8,
    key: &str,
    brokers: &'a Brokers,
) -> Result<&'a Broker, KafkaError> {
    let this = || brokers.of(authorizer.state.identity.node).ok_or(KafkaError::CoordinatorNotAvailable);
    match key_type {
        GROUP if !is_permitted(authorizer, context, Resource::group(key)) => {
            Err(KafkaError::GroupAuthorizationFailed)
        }
        TRANSACTION if !is_permitted(authorizer, context, Resource::transactional_id(key)) => {
            Err(KafkaError::TransactionalIdAuthorizationFailed)
        }
        GROUP | TRANSACTION if authorizer.state.cluster.is_none() => this(),
        GROUP => {
            let topic = authorizer.state.catalog.by_name(OFFSETS_TOPIC);
            let leader = topic.and_then(|topic| {
                let index = PartitionIndex(partition_of(key, topic.partitions));
                authorizer.state.known_leader(PartitionId::new(topic.id, index)).0
            });
            leader.and_then(|node| brokers.of(node)).ok_or(KafkaError::CoordinatorNotAvailable)
        }
        TRANSACTION => {
            let leader = authorizer
                .state
                .coordinator_partition(key)
                .and_then(|partition| authorizer.state.known_leader(partition).0);
            leader.and_then(|node| brokers.of(node)).ok_or(KafkaError::CoordinatorNotAvailable)
        }
        _ => Err(KafkaError::InvalidRequest),
    }
}
