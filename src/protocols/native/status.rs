//! The native API for the status of the whole cluster: merges the reports of all shards of all nodes with the catalog.

use core::cmp::Reverse;

use ringmain_access::permissions::Resource;
use ringmain_node::cluster::shard_status::is_up;
use ringmain_node::host::ShardHost;
use ringmain_node::host::components::ShardState;
use ringmain_node::host::mail::{Mail, ShardQuery};
use ringmain_node::host::protocol::Flow;
use ringmain_node::host::requester::Requester;
use ringmain_node::host::views::Authorizer;
use ringmain_shard::effect::Effects;
use ringmain_shard::replica::drain::is_drained;
use ringmain_wire::collections::SortedMap;
use ringmain_wire::ids::{NodeId, ShardId};
use ringmain_wire::native::frame::Frame;
use ringmain_wire::native::status::{
    ClusterStatusRequest, ClusterStatusResponse, NodeStatus, PartitionSizes, UnhealthyPartition,
};
use ringmain_wire::peer::ShardStatus;

use super::registry::apis;
use super::response::response_context;
use super::{NativeHeader, decode};

apis! {
    ClusterStatus => Cluster(Describe), ReadOnly, |host, call| native_cluster_status(host, call.from, call.frame, call.effects);
}

/// The most unhealthy partitions that a response lists.
const LISTED_MAX: usize = 1_000;

fn native_cluster_status(
    host: &mut ShardHost,
    from: &Requester,
    frame: &Frame<'_>,
    effects: &mut Effects<Mail>,
) -> Flow {
    let Some(ClusterStatusRequest { all_sizes }) = decode(&mut host.clients, from, frame) else {
        return Flow::Next;
    };
    let all: Vec<ShardId> = (0..host.state.identity.shards).map(ShardId).collect();
    host.stats(
        from,
        response_context(NativeHeader::of(frame)),
        ShardQuery::Status { all_sizes },
        &all,
        effects,
    )
}

/// Builds the response. As in Kafka, sizes need only the right to describe the cluster, and leaders that to describe their topic.
pub(super) fn merge(
    authorizer: Authorizer<'_>,
    from: &Requester,
    all_sizes: bool,
    shards: &[ShardStatus],
) -> ClusterStatusResponse {
    let state = authorizer.state;
    // A node whose ACLs may be outdated names no topics.
    let names_topics = authorizer.refuse_while_fenced(from).is_none();
    let mut nodes = nodes(state, shards);
    let silent: Vec<NodeId> = nodes
        .values()
        .filter(|node| node.stored_bytes.is_none() && is_up(state, node.node))
        .map(|node| node.node)
        .collect();
    // If two nodes claim to lead a partition, the newer epoch wins.
    let mut claims: Vec<_> =
        shards.iter().flat_map(|shard| shard.led.iter().map(|led| (shard.node, led))).collect();
    claims.sort_by_key(|(_, led)| (led.id, Reverse(led.epoch)));
    claims.dedup_by_key(|(_, led)| led.id);

    let mut response = ClusterStatusResponse { address: own_address(state, shards), ..Default::default() };
    let (mut leaderless, mut under_replicated) = (Vec::new(), Vec::new());
    for topic in state.catalog.topics() {
        let mut claims =
            claims[claims.partition_point(|(_, led)| led.id.topic < topic.id)..].iter().peekable();
        let is_shown = names_topics && authorizer.evaluator().shows(from, Resource::topic(&topic.name));
        let mut bytes = Vec::new();
        response.partitions += u64::from(topic.partitions);
        for id in topic.partition_ids() {
            let mut replicas = topic.replicas(id.index);
            if replicas.is_empty() {
                replicas.push(state.identity.node);
            }
            let (claimant, led) = claims.next_if(|(_, led)| led.id == id).copied().unzip();
            let leader = claimant.or_else(|| state.known_leader(id).0.filter(|node| silent.contains(node)));
            for &node in &replicas {
                nodes.entry(node).and_modify(|status| {
                    status.replicas += 1;
                    status.leaders += u64::from(leader == Some(node));
                });
            }
            if names_topics && (all_sizes || state.catalog.layout().moving().contains(&id)) {
                bytes.extend(led.map(|led| (id.index, led.bytes)));
            }
            response.unreported += u64::from(leader != claimant);
            let (count, list, in_sync) = match (leader, led.and_then(|led| led.in_sync.as_deref())) {
                (None, _) => (&mut response.leaderless, &mut leaderless, &[][..]),
                (Some(_), Some(in_sync)) => (&mut response.under_replicated, &mut under_replicated, in_sync),
                (Some(_), None) => continue,
            };
            *count += 1;
            if is_shown && list.len() < LISTED_MAX {
                list.push(UnhealthyPartition {
                    topic: topic.name.clone(),
                    index: id.index,
                    leader,
                    replicas,
                    in_sync: in_sync.to_vec(),
                });
            }
        }
        if !bytes.is_empty() {
            response.sizes.push(PartitionSizes { topic: topic.name.clone(), bytes });
        }
    }
    response.unhealthy = leaderless.into_iter().chain(under_replicated).take(LISTED_MAX).collect();
    response.nodes = nodes.into_values().collect();
    response
}

/// Returns the members with their disks. Their partitions are yet to be counted.
fn nodes(state: &ShardState, shards: &[ShardStatus]) -> SortedMap<NodeId, NodeStatus> {
    let status = |node| {
        let reports = || shards.iter().filter(|shard| shard.node == node);
        let expected = state.links.as_ref().and_then(|links| links.shards(node)).unwrap_or(1).max(1);
        let is_complete = reports().count() >= usize::from(expected);
        NodeStatus {
            node,
            is_drained: state.cluster.as_ref().is_some_and(|cluster| is_drained(&cluster.replicas, node)),
            stored_bytes: is_complete
                .then(|| reports().map(|shard| shard.stored_bytes).fold(0, u64::saturating_add)),
            disk: reports().find_map(|shard| shard.disk.clone()),
            ..NodeStatus::default()
        }
    };
    let members = state.catalog.members().iter().map(|member| member.node);
    members.chain([state.identity.node]).map(|node| (node, status(node))).collect()
}

/// Returns where other nodes reach this one. A node that listens on all interfaces learns its host from them.
fn own_address(state: &ShardState, shards: &[ShardStatus]) -> Option<String> {
    let site = Some(&state.growth.site).filter(|site| site.port != 0)?;
    let reported = shards.iter().filter_map(|shard| shard.requester_host.as_ref()).min();
    let recorded = state.catalog.layout().site(state.identity.node).map(|site| &site.host);
    let host = [reported, recorded, Some(&site.host)].into_iter().flatten().find(|host| !host.is_empty())?;
    Some(format!("{host}:{}", site.port))
}
