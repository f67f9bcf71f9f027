//! The native API for hot partitions. Keys are user data, so they are shown only to clients that may read the topic.

use ringmain_access::permissions::{Operation, Resource};
use ringmain_node::host::ShardHost;
use ringmain_node::host::mail::{Mail, ShardQuery};
use ringmain_node::host::protocol::Flow;
use ringmain_node::host::requester::Requester;
use ringmain_node::host::views::Authorizer;
use ringmain_shard::effect::Effects;
use ringmain_wire::ids::ShardId;
use ringmain_wire::native::frame::Frame;
use ringmain_wire::native::hot::{HotRequest, HotResponse, ShardHeat};

use super::NativeHeader;
use super::decode;
use super::registry::apis;
use super::response::response_context;

apis! {
    HotPartitions => Named, ReadOnly, |host, call| native_hot(host, call.from, call.frame, call.effects);
}

fn native_hot(
    host: &mut ShardHost,
    from: &Requester,
    frame: &Frame<'_>,
    effects: &mut Effects<Mail>,
) -> Flow {
    let Some(HotRequest { this_node_only }) = decode(&mut host.clients, from, frame) else {
        return Flow::Next;
    };
    let all: Vec<ShardId> = (0..host.state.identity.shards).map(ShardId).collect();
    host.stats(
        from,
        response_context(NativeHeader::of(frame)),
        ShardQuery::Heat { this_node_only },
        &all,
        effects,
    )
}

/// Builds the response from the shards' reports, filtered to what the client may see.
pub(super) fn hot_partitions(
    authorizer: Authorizer<'_>,
    from: &Requester,
    this_node_only: bool,
    mut shards: Vec<ShardHeat>,
) -> HotResponse {
    let evaluator = authorizer.evaluator();
    shards.sort_by_key(|heat| (heat.node, heat.shard));
    for heat in &mut shards {
        heat.partitions.retain(|busy| evaluator.shows(from, Resource::topic(&busy.topic)));
        for busy in &mut heat.partitions {
            let may_read = evaluator.grants(from, Operation::Read, Resource::topic(&busy.topic));
            busy.keys.take_if(|_| !may_read);
        }
    }
    let unheard = if this_node_only { Vec::new() } else { authorizer.state.unreported_nodes(&shards) };
    HotResponse { shards, unheard }
}
