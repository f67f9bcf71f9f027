//! Holds outgoing messages until the state that they report is durable.

use std::collections::VecDeque;

use ringmain_wal::group::Sequence;
use ringmain_wire::ids::NodeId;

use super::message::Message;

/// A shard's outgoing messages, to other nodes and to itself.
#[derive(Debug, Default)]
pub(super) struct Outbox {
    ready: VecDeque<(NodeId, Message)>,
    /// Messages ordered by the commit group that they wait for.
    waiting: VecDeque<(Sequence, NodeId, Message)>,
    /// Waiting messages from a replica to itself, in the same order.
    own: VecDeque<(Sequence, Message)>,
}

impl Outbox {
    /// Sends a message immediately.
    #[inline(always)]
    pub(super) fn send(&mut self, to: NodeId, message: Message) {
        self.ready.push_back((to, message));
    }

    /// Sends a message once commit group `sequence` is durable.
    pub(super) fn send_after(&mut self, sequence: Sequence, to: NodeId, message: Message) {
        self.waiting.push_back((sequence, to, message));
    }

    /// Delivers a message to its own sender once commit group `sequence` is durable.
    pub(super) fn send_to_self_after(&mut self, sequence: Sequence, message: Message) {
        self.own.push_back((sequence, message));
    }

    /// Returns whether there are messages for other nodes.
    pub(super) fn has_messages(&self) -> bool {
        !self.ready.is_empty() || !self.waiting.is_empty()
    }

    /// Returns the next message for another node, given that everything up to `durable` is durable.
    #[inline(always)]
    pub(super) fn poll(&mut self, durable: Sequence) -> Option<(NodeId, Message)> {
        let due = self.waiting.pop_front_if(|(sequence, ..)| *sequence <= durable);
        due.map(|(_, to, message)| (to, message)).or_else(|| self.ready.pop_front())
    }

    /// Returns the next message for this shard itself.
    #[inline]
    pub(super) fn poll_own(&mut self, durable: Sequence) -> Option<Message> {
        self.own.pop_front_if(|(sequence, _)| *sequence <= durable).map(|(_, message)| message)
    }
}
