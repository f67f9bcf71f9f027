//! The native APIs for shard statistics, latencies and cluster state.

use bytes::Bytes;
use ringmain_access::permissions::{Operation, Resource};
use ringmain_metadata::controller::Refusal;
use ringmain_node::host::ShardHost;
use ringmain_node::host::error_codes::code_of;
use ringmain_node::host::mail::{Mail, ShardQuery};
use ringmain_node::host::protocol::Flow;
use ringmain_node::host::requester::Requester;
use ringmain_node::host::stats::ShardReports;
use ringmain_node::host::views::Authorizer;
use ringmain_shard::effect::Effects;
use ringmain_shard::reason::Reason;
use ringmain_wire::collections::SortedMap;
use ringmain_wire::ids::{PartitionId, ShardId, TopicId};
use ringmain_wire::native::errors::ErrorCode;
use ringmain_wire::native::frame::{Api, Frame};
use ringmain_wire::native::messages::{
    DescribeTopicRequest, StagesResponse, StatsRequest, StatsResponse, TopicSize, TopicSizesResponse,
};

use super::NativeHeader;
use super::decode;
use super::hot::hot_partitions;
use super::permissions::may;
use super::refuse;
use super::registry::apis;
use super::response::response_context;

apis! {
    Stats => Cluster(Describe), ReadOnly, |host, call| native_stats(host, call.from, call.frame, call.effects);
    Stages => Cluster(Describe), ReadOnly, |host, call| native_stats(host, call.from, call.frame, call.effects);
    DescribeCluster => Cluster(Describe), ReadOnly, |host, call| native_query_first_shard(host, call.from, call.frame, ShardQuery::Cluster, call.effects);
    Drivers => Cluster(Describe), ReadOnly, |host, call| native_query_first_shard(host, call.from, call.frame, ShardQuery::Drivers, call.effects);
    DescribeReplicas => Named, ReadOnly, |host, call| native_describe_replicas(host, call.from, call.frame, call.effects);
    TopicSizes => Named, ReadOnly, |host, call| native_topic_sizes(host, call.from, call.frame, call.effects);
}

fn native_stats(
    host: &mut ShardHost,
    from: &Requester,
    frame: &Frame<'_>,
    effects: &mut Effects<Mail>,
) -> Flow {
    let Some(request) = decode::<StatsRequest>(&mut host.clients, from, frame) else { return Flow::Next };
    let all = (0..host.state.identity.shards).map(ShardId);
    let wanted: Vec<ShardId> = match request.shards {
        None => all.collect(),
        Some(shards) => all.filter(|shard| shards.contains(shard)).collect(),
    };
    let header = frame.header;
    if wanted.is_empty() {
        let problem =
            format!("none of the shards asked for is one of this node's {}", host.state.identity.shards);
        refuse(&mut host.clients, from, header.api, header.correlation, ErrorCode::InvalidRequest, &problem);
        return Flow::Next;
    }
    let is_stages = header.api == Api::Stages.number();
    let query = if is_stages { ShardQuery::Stages } else { ShardQuery::Stats };
    host.stats(from, response_context(NativeHeader::of(frame)), query, &wanted, effects)
}

/// Serves a cluster-wide query from the first shard.
pub(super) fn native_query_first_shard(
    host: &mut ShardHost,
    from: &Requester,
    frame: &Frame<'_>,
    request: ShardQuery,
    effects: &mut Effects<Mail>,
) -> Flow {
    host.stats(from, response_context(NativeHeader::of(frame)), request, &[ShardId(0)], effects)
}

/// Serves a query for the disk usage of topics on this node.
fn native_topic_sizes(
    host: &mut ShardHost,
    from: &Requester,
    frame: &Frame<'_>,
    effects: &mut Effects<Mail>,
) -> Flow {
    let all: Vec<ShardId> = (0..host.state.identity.shards).map(ShardId).collect();
    host.stats(from, response_context(NativeHeader::of(frame)), ShardQuery::Sizes, &all, effects)
}

/// Sums the sizes by topic, for the topics that the client may see.
fn topic_sizes(
    authorizer: Authorizer<'_>,
    from: &Requester,
    sizes: Vec<(PartitionId, u64)>,
) -> TopicSizesResponse {
    let mut by_topic: SortedMap<TopicId, u64> = SortedMap::new();
    for (partition, bytes) in sizes {
        *by_topic.entry(partition.topic).or_default() += bytes;
    }
    let is_shown = |id: &TopicId| {
        let topic = authorizer.state.catalog.visible(*id);
        topic.is_some_and(|topic| authorizer.evaluator().shows(from, Resource::topic(&topic.name)))
    };
    let shown = by_topic.into_iter().filter(|(id, _)| is_shown(id));
    TopicSizesResponse { topics: shown.map(|(id, bytes)| TopicSize { id, bytes }).collect() }
}

/// Serves a query for the state of a topic's replicas.
fn native_describe_replicas(
    host: &mut ShardHost,
    from: &Requester,
    frame: &Frame<'_>,
    effects: &mut Effects<Mail>,
) -> Flow {
    let Some(DescribeTopicRequest { name }) = decode(&mut host.clients, from, frame) else {
        return Flow::Next;
    };
    if !may(&mut host.context(), from, frame, Operation::Describe, Resource::topic(&name)) {
        return Flow::Next;
    }
    let Some(topic) = host.state.topic_named_for(from, &name).map(|topic| topic.id) else {
        let Refusal { reason, message } = host.state.refuse_unknown_topic(&name);
        refuse(
            &mut host.clients,
            from,
            frame.header.api,
            frame.header.correlation,
            code_of(reason),
            &message,
        );
        return Flow::Next;
    };
    let all: Vec<ShardId> = (0..host.state.identity.shards).map(ShardId).collect();
    host.stats(from, response_context(NativeHeader::of(frame)), ShardQuery::Replicas(topic), &all, effects)
}

pub(crate) fn native_reports(
    authorizer: Authorizer<'_>,
    from: &Requester,
    header: NativeHeader,
    request: ShardQuery,
    reports: ShardReports,
) -> Bytes {
    match request {
        ShardQuery::Cluster => header.encode(&reports.cluster),
        ShardQuery::Drivers => header.encode(&reports.drivers),
        ShardQuery::Layout { .. } => header.encode(&*reports.layout),
        ShardQuery::Drain { .. } => header.encode(&*reports.drain),
        ShardQuery::Loss { .. } => header.encode(&reports.loss.response()),
        ShardQuery::Replicas(topic) => match authorizer.state.catalog.visible(topic) {
            Some(topic) => header.encode(&authorizer.state.topic_replicas(topic, reports.replicas)),
            None => {
                let message = "the topic was deleted meanwhile".to_owned();
                super::encode_refusal(header, &Refusal { reason: Reason::UnknownTopicOrPartition, message })
            }
        },
        ShardQuery::Stats => header.encode(&StatsResponse {
            cluster_id: authorizer.state.cluster_id(),
            node: authorizer.state.identity.node,
            broker_version: env!("CARGO_PKG_VERSION").to_owned(),
            shards: reports.stats,
        }),
        ShardQuery::Stages => header.encode(&StagesResponse { shards: reports.stages }),
        ShardQuery::Sizes => header.encode(&topic_sizes(authorizer, from, reports.sizes)),
        ShardQuery::Heat { this_node_only } => {
            header.encode(&hot_partitions(authorizer, from, this_node_only, reports.heat))
        }
        ShardQuery::Status { all_sizes } => {
            header.encode(&super::status::merge(authorizer, from, all_sizes, &reports.status))
        }
        ShardQuery::Traffic { this_node_only } => {
            header.encode(&super::traffic::merge(authorizer, this_node_only, reports.traffic))
        }
        ShardQuery::Quorum => unreachable!("no native client asks for that"),
    }
}
