//! Asks leaders where partitions end, for groups that have not committed there.

use bytes::Bytes;
use ringmain_queues::Key;
use ringmain_shard::time::Now;
use ringmain_wire::ids::{Offset, PartitionIndex};
use ringmain_wire::peer::queues::{LeaderOperation, ShareOperation, ShareReply, ShareSnapshot};

use super::slot::Slot;
use crate::host::ShardHost;
use crate::host::permissions::AclEvaluator;
use crate::queues::{Origin, Queues};

/// Sends a lookup for the coordinator of this partition of the offsets topic.
pub(super) fn send(queues: &mut Queues, coordinator: PartitionIndex, key: Key) {
    // As for a queue's seek, the leader lowers the offset to its high watermark.
    let describe = LeaderOperation::Describe(0, ShareSnapshot::starting_at(Offset(i64::MAX)));
    let (partition, operation) = (key.partition, ShareOperation::Leader(describe));
    queues.send_without_group(Origin::EndLookup(coordinator, key), partition, operation, Bytes::new());
}

/// Passes a leader's reply to the coordinator, if that is still on this shard.
pub(crate) fn handle_end(
    host: &mut ShardHost,
    now: Now,
    index: PartitionIndex,
    key: &Key,
    reply: ShareReply,
) {
    let Some(coordinator) = host.groups.slots.open.get_mut(&index).and_then(Slot::coordinator) else {
        return;
    };
    let end = if let ShareReply::Progress(progress) = reply { Some(progress.start) } else { None };
    let topics = AclEvaluator::new(&host.state.catalog, host.access.login_manager.logins.demand);
    coordinator.handle_end(now, &key.group, (key.partition, end), &topics);
    host.groups.touched.insert(index);
}
