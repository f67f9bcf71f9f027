//! Passes the requests of share groups to the coordinators of this shard.

use ringmain_coordinators::groups::{GroupError, ShareMetadata, Ticket};
use ringmain_queues::Key;
use ringmain_shard::effect::Effects;
use ringmain_shard::time::Now;
use ringmain_wire::peer::queues::{CoordinatorOperation, ShareReply};

use super::slot::Slot;
use super::{GROUPS_BYTES_MAX, RequestSender};
use crate::host::ShardHost;
use crate::host::mail::Mail;

/// Passes an operation to the coordinator of `key`'s partition of the offsets topic. The caller must hold the reply until
/// [`handle_committed`](crate::queues::Queues::handle_committed) is called with `number`.
pub(crate) fn submit_share_operation(
    host: &mut ShardHost,
    now: Now,
    number: u64,
    key: &Key,
    operation: CoordinatorOperation,
    effects: &mut Effects<Mail>,
) -> Result<ShareReply, GroupError> {
    let index = key.partition.index;
    host.reconcile_slots(now);
    if host.groups.slots.open.get(&index).is_some_and(Slot::is_loading) {
        // An empty partition finishes loading immediately.
        host.poll_slot(now, index, effects);
    }
    let ShardHost { groups, state, .. } = host;
    let held = groups.memory().bytes;
    let slot = groups.slots.open.get_mut(&index).ok_or(GroupError::NotCoordinator)?;
    groups.touched.insert(index);
    slot.serving()?;
    let coordinator = slot.coordinator().ok_or(GroupError::Unavailable)?;
    groups.tickets += 1;
    let ticket = Ticket(groups.tickets);
    groups.request_senders.insert(ticket, (RequestSender::Queue(number), false));
    coordinator.set_room(GROUPS_BYTES_MAX.saturating_sub(held));
    coordinator.set_may_lack_topics(state.may_lack_topics());
    let generation = |id| {
        let known = state.cluster.as_ref().and_then(|cluster| cluster.leaders.last_epoch(id));
        let base = state.catalog.restores().epoch_base(id);
        Some(if state.catalog.is_replicated(id) { known?.max(base) } else { base }.recovery_generation())
    };
    let metadata = ShareMetadata {
        catalog: &state.catalog,
        leader: &|id| state.known_leader(id).0,
        generation: &generation,
    };
    Ok(coordinator.handle_share(now, ticket, &key.group, operation, &metadata))
}
