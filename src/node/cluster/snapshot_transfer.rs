//! Delays the reset of the metadata log until the snapshot that replaces it has arrived in full. A node that loses its leader meanwhile still
//! has its earlier metadata, so it can start, and a recovery can continue from it.
//!
//! Replication allows any message to be delayed or lost. The leader sends the metadata log without waiting for acknowledgements.

use bytes::Bytes;
use ringmain_shard::replica::message::{Body, Entry, Message};
use ringmain_wal::state::PartitionState;
use ringmain_wire::batch::BatchHeader;
use ringmain_wire::ids::Offset;

/// A leader's restart message for the metadata log, and the appends that have followed it.
#[derive(Debug, Default)]
pub(super) struct SnapshotTransfer {
    held: Vec<Message>,
    /// The end of their records.
    end: Offset,
}

impl SnapshotTransfer {
    /// Takes a message about the metadata log. Returns the earlier messages to deliver before it, or `None` if it is held back.
    pub(super) fn handle(&mut self, message: &Message<&[u8]>) -> Option<Vec<Message>> {
        match &message.body {
            Body::Restart(restart) => {
                self.held.clear();
                // A damaged replica is sent nothing more until it has restarted.
                let state = PartitionState::decode(&restart.state).ok().filter(|_| !restart.replaces);
                let Some(state) = state else { return Some(Vec::new()) };
                self.end = state.flushed_end;
            }
            Body::Append(append) => {
                let has_begun = self.held.first().is_some_and(|restart| restart.epoch == message.epoch);
                if !has_begun || append.previous.offset != self.end {
                    // If the replica lacks this position, its leader begins again.
                    self.held.clear();
                    return Some(Vec::new());
                }
                for entry in &append.entries {
                    if let Entry::Batch(batch) = entry {
                        self.end = BatchHeader::parse(batch).map_or(self.end, |header| header.next_offset());
                    }
                }
                // A log begins with a snapshot only once all of that is committed.
                if self.end >= append.high_watermark {
                    return Some(core::mem::take(&mut self.held));
                }
            }
            _ => return Some(Vec::new()),
        }
        self.held.push(message.map(Bytes::copy_from_slice));
        None
    }
}

#[cfg(test)]
mod tests {
    use ringmain_shard::partition::Partition;
    use ringmain_shard::replica::message::Restart;
    use ringmain_shard::replica::position::Position;
    use ringmain_wire::batch::stamp;
    use ringmain_wire::ids::{LeaderEpoch, PartitionId};

    use super::*;
    use crate::cluster::testing::{follower, hear, orders_entry, report};
    use crate::host::testing::TestNode;

    #[test]
    fn a_node_keeps_its_metadata_log_until_all_that_replaces_it_has_arrived() {
        let (id, epoch, (mut node, voters)) = (PartitionId::METADATA, LeaderEpoch(4), follower());
        let entries = vec![Entry::EpochStart { epoch, voters }, orders_entry()];
        hear(&mut node, 4, Position::default(), entries, Offset(1));
        let (_, mut state) = node.shard(0).store().partition(id).unwrap().beginning(Offset(1));
        [state.log_start, state.flushed_end, state.end] = [Offset(7); 3];
        state.replication.as_mut().unwrap().high_watermark = Offset(7);
        let restart = Body::Restart(Restart { round: 0, state: state.encode().into(), replaces: false });
        let append = |node: &mut TestNode, offset| {
            let Entry::Batch(batch) = orders_entry() else { unreachable!() };
            let (mut batch, offset) = (batch.to_vec(), Offset(offset));
            stamp(&mut batch, offset, epoch);
            hear(node, 4, Position { epoch, offset }, vec![Entry::Batch(batch.into())], Offset(10));
            node.shard(0).store().partition(id).map(Partition::end).unwrap().get()
        };
        report(&mut node, id, 4, restart.clone());
        assert_eq!([7, 9].map(|offset| append(&mut node, offset)), [1, 1], "an append was lost");
        report(&mut node, id, 4, restart);
        assert_eq!([7, 8, 9].map(|offset| append(&mut node, offset)), [1, 1, 10]);
    }
}
