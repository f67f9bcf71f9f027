//! The native APIs for partition placement, reassignment, decommissioning and recovery from lost disks.

use ringmain_metadata::controller::{Command, Refusal};
use ringmain_metadata::layout::{LayoutChange, Move};
use ringmain_node::host::ShardHost;
use ringmain_node::host::audit::log_change;
use ringmain_node::host::mail::{Mail, ShardQuery};
use ringmain_node::host::protocol::Flow;
use ringmain_node::host::requester::Requester;
use ringmain_node::host::views::RequestContext;
use ringmain_shard::effect::Effects;
use ringmain_shard::reason::Reason;
use ringmain_wire::ids::{PartitionId, ShardId};
use ringmain_wire::native::drain::DrainRequest;
use ringmain_wire::native::frame::Frame;
use ringmain_wire::native::layout::{
    DecommissionRequest, HostsResponse, LayoutRequest, PartitionMove, ReassignRequest, RecoverRequest,
};

use super::registry::apis;
use super::response::response_context;
use super::stats::native_query_first_shard;
use super::topics::is_topic_list_incomplete;
use super::{NativeHeader, decode, reply};

apis! {
    Layout => Cluster(Describe), ReadOnly, |host, call| native_layout(host, call.from, call.frame, call.effects);
    Hosts => Cluster(Describe), ReadOnly, |host, call| native_hosts(&mut host.context(), call.from, call.frame);
    Reassign => Cluster(Alter), Audited, |host, call| native_reassign(host, call.from, call.frame, call.effects);
    Decommission => Cluster(Alter), Audited, |host, call| native_decommission(host, call.from, call.frame, call.effects);
    Drain => Cluster(Alter), Audited, |host, call| native_drain(host, call.from, call.frame, call.effects);
    Recover => Cluster(Alter), Audited, |host, call| native_recover(host, call.from, call.frame, call.effects);
}

fn invalid(message: String) -> Refusal {
    Refusal { reason: Reason::InvalidRequest, message }
}

fn native_layout(
    host: &mut ShardHost,
    from: &Requester,
    frame: &Frame<'_>,
    effects: &mut Effects<Mail>,
) -> Flow {
    let Some(LayoutRequest { with_topics }) = decode(&mut host.clients, from, frame) else {
        return Flow::Next;
    };
    if with_topics && is_topic_list_incomplete(&mut host.context(), from, frame) {
        return Flow::Next;
    }
    native_query_first_shard(host, from, frame, ShardQuery::Layout { with_topics }, effects)
}

/// Responds with the hosts in the metadata. A node that runs alone records none, and responds with its own.
fn native_hosts(context: &mut RequestContext<'_>, from: &Requester, frame: &Frame<'_>) -> Flow {
    let state = &context.state;
    let members =
        state.catalog.members().iter().map(|member| (member.node, state.catalog.layout().host(member.node)));
    let alone =
        state.catalog.cluster().is_none().then_some((state.identity.node, state.growth.hosts.own.as_deref()));
    let hosts = members.chain(alone).filter_map(|(node, host)| Some((node, host?.to_owned()))).collect();
    reply(context.clients, from, frame, &HostsResponse { hosts })
}

fn native_reassign(
    host: &mut ShardHost,
    from: &Requester,
    frame: &Frame<'_>,
    effects: &mut Effects<Mail>,
) -> Flow {
    let Some(ReassignRequest { moves, throttle }) = decode(&mut host.clients, from, frame) else {
        return Flow::Next;
    };
    let wanted = |PartitionMove { topic, index, nodes }| {
        let known = host.state.topic_named(&topic).ok_or_else(|| host.state.refuse_unknown_topic(&topic))?;
        if index.get() >= known.partitions {
            return Err(invalid(format!(
                "topic {topic:?} has no partition {index}; its last is {}",
                known.partitions - 1
            )));
        }
        Ok(Move {
            partition: PartitionId::new(known.id, index),
            nodes: nodes.filter(|nodes| !host.state.is_standalone_only(nodes)),
        })
    };
    let moves = moves.into_iter().map(wanted).collect::<Result<_, _>>();
    change_layout(
        host,
        from,
        frame,
        moves.map(|moves| LayoutChange::Move { moves, throttle, is_planned: false }),
        effects,
    )
}

fn native_decommission(
    host: &mut ShardHost,
    from: &Requester,
    frame: &Frame<'_>,
    effects: &mut Effects<Mail>,
) -> Flow {
    let Some(DecommissionRequest { node, stays, throttle }) = decode(&mut host.clients, from, frame) else {
        return Flow::Next;
    };
    let change = match host.state.refuse_decommission(node).filter(|_| !stays) {
        Some(message) => Err(host.state.refuse_if_metadata_stale().unwrap_or_else(|| invalid(message))),
        None if host.state.is_standalone_only(&[node]) => {
            Err(invalid(format!("node {node} runs alone, and has no cluster to leave")))
        }
        None => Ok(LayoutChange::Leave { node, is_leaving: !stays, throttle }),
    };
    change_layout(host, from, frame, change, effects)
}

fn native_recover(
    host: &mut ShardHost,
    from: &Requester,
    frame: &Frame<'_>,
    effects: &mut Effects<Mail>,
) -> Flow {
    let Some(RecoverRequest { cluster_id }) = decode(&mut host.clients, from, frame) else {
        return Flow::Next;
    };
    match cluster_id.map(|cluster_id| host.accept_loss(cluster_id)) {
        Some(Err(message)) => {
            host.clients.respond_immediately(
                from.connection,
                super::encode_refusal(NativeHeader::of(frame), &invalid(message)),
            );
            return Flow::Next;
        }
        Some(Ok(())) => log_change(host.authorizer().evaluator(), from, "loss of replaced disks accepted"),
        None => {}
    }
    let all: Vec<ShardId> = (0..host.state.identity.shards).map(ShardId).collect();
    let query = ShardQuery::Loss { is_accepted: cluster_id.is_some() };
    host.stats(from, response_context(NativeHeader::of(frame)), query, &all, effects)
}

fn native_drain(
    host: &mut ShardHost,
    from: &Requester,
    frame: &Frame<'_>,
    effects: &mut Effects<Mail>,
) -> Flow {
    let Some(DrainRequest { node, is_drained }) = decode(&mut host.clients, from, frame) else {
        return Flow::Next;
    };
    let all: Vec<ShardId> = (0..host.state.identity.shards).map(ShardId).collect();
    let flow = host.stats(
        from,
        response_context(NativeHeader::of(frame)),
        ShardQuery::Drain { node, is_drained },
        &all,
        effects,
    );
    if let Some(is_drained) =
        is_drained.filter(|_| node == host.state.identity.node && matches!(flow, Flow::Next))
    {
        log_change(
            host.authorizer().evaluator(),
            from,
            &format!("drain of node {node} {}", if is_drained { "started" } else { "canceled" }),
        );
    }
    flow
}

fn change_layout(
    host: &mut ShardHost,
    from: &Requester,
    frame: &Frame<'_>,
    change: Result<LayoutChange, Refusal>,
    effects: &mut Effects<Mail>,
) -> Flow {
    match change {
        Ok(change) => host.submit_to_controller(
            from,
            response_context(NativeHeader::of(frame)),
            [Command::Layout(change)].into(),
            effects,
        ),
        Err(refusal) => {
            host.clients.respond_immediately(
                from.connection,
                super::encode_refusal(NativeHeader::of(frame), &refusal),
            );
            Flow::Next
        }
    }
}
