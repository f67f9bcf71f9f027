//! Replication messages that have not been handed to their connections yet.

use std::collections::VecDeque;

use ringmain_peer::Peer;
use ringmain_shard::replica::message::Message;

use super::replication_frames::FrameBuilder;

/// An empty queue is reused unless it has grown beyond this many messages.
const SPARE_CAPACITY_MAX: usize = 64;

/// A queue for each peer that has messages. Most are emptied in the iteration that filled them, so their memory is reused.
#[derive(Debug, Default)]
pub(super) struct Backlog {
    pub(super) queues: Vec<(Peer, VecDeque<Message>)>,
    spares: Vec<VecDeque<Message>>,
    pub(super) frame: FrameBuilder,
}

impl Backlog {
    /// Returns a peer's queue, which is added if it has none.
    pub(super) fn queue(&mut self, peer: Peer) -> &mut VecDeque<Message> {
        let index = self.queues.binary_search_by_key(&peer, |(peer, _)| *peer).unwrap_or_else(|index| {
            self.queues.insert(index, (peer, self.spares.pop().unwrap_or_default()));
            index
        });
        &mut self.queues[index].1
    }

    /// Removes the empty queues, and those of the peers for which `keep` does not hold.
    pub(super) fn retain(&mut self, keep: impl Fn(Peer) -> bool) {
        self.queues.retain_mut(|(peer, messages)| {
            if messages.is_empty() && messages.capacity() <= SPARE_CAPACITY_MAX {
                self.spares.push(core::mem::take(messages));
            }
            !messages.is_empty() && keep(*peer)
        });
    }
}
