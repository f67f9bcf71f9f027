//! Allocates producer ids. Each shard hands them out from a block that the controller has reserved for it.

use std::collections::VecDeque;
use std::ops::Range;

use ringmain_metadata::controller::{Command, Decided, Decision};
use ringmain_shard::effect::Effects;
use ringmain_wire::ids::{ProducerId, ShardId};

use crate::host::ShardHost;
use crate::host::mail::Mail;
use crate::host::peers::RequestKind;
use crate::host::protocol::Flow;
use crate::host::reply::{Reply, Response, ResponseContext};
use crate::host::requester::Requester;
use crate::host::requests::Waiting;

/// The number of ids requested at a time. Ids left in a block when a shard stops are never used.
const ID_BLOCK_SIZE: u32 = 1_000;

/// The producer ids available to one shard.
#[derive(Debug, Default)]
pub(crate) struct ProducerIds {
    left: Range<i64>,
    /// A request for a block is in flight.
    is_requested: bool,
    /// The clients that are waiting for the block.
    waiting: VecDeque<Reply>,
}

impl ShardHost {
    /// Responds to a client with a unique producer id.
    pub fn init_producer(
        &mut self,
        from: &Requester,
        context: ResponseContext,
        effects: &mut Effects<Mail>,
    ) -> Flow {
        let needs_block =
            self.metadata_work.producer_ids.left.is_empty() && !self.metadata_work.producer_ids.is_requested;
        let is_elsewhere = self.state.identity.shard != ShardId(0);
        if needs_block && is_elsewhere && !self.peers.has_room(ShardId(0), RequestKind::Request) {
            self.peers.stall(ShardId(0), RequestKind::Request, from.connection);
            return Flow::Wait;
        }
        let Some(connection) = self.clients.connections.get_mut(&from.connection) else { return Flow::Next };
        let key = connection.reserve_response();
        self.metadata_work.producer_ids.waiting.push_back(Reply { key, context });
        if needs_block {
            self.request_producer_id_block(effects);
        }
        self.serve_waiting_clients();
        Flow::Next
    }

    /// Returns a unique producer id if one is available. Otherwise requests a new block.
    pub(crate) fn take_producer_id(&mut self, effects: &mut Effects<Mail>) -> Option<ProducerId> {
        let id = self.metadata_work.producer_ids.left.next().map(ProducerId);
        let has_room =
            self.state.identity.shard == ShardId(0) || self.peers.has_room(ShardId(0), RequestKind::Request);
        if id.is_none() && !self.metadata_work.producer_ids.is_requested && has_room {
            self.request_producer_id_block(effects);
        }
        id
    }

    fn request_producer_id_block(&mut self, effects: &mut Effects<Mail>) {
        self.metadata_work.producer_ids.is_requested = true;
        let number = self.requests.insert(Waiting::ProducerIds);
        self.send_command(number, Command::ProducerIds { count: ID_BLOCK_SIZE }, effects);
    }

    /// Handles the controller's response to a request for a block.
    pub(crate) fn handle_producer_ids(&mut self, decision: Decision, effects: &mut Effects<Mail>) {
        self.metadata_work.producer_ids.is_requested = false;
        match decision {
            Ok(Decided::ProducerIds(block)) => {
                self.metadata_work.producer_ids.left = block;
                self.serve_waiting_clients();
                if !self.metadata_work.producer_ids.waiting.is_empty() {
                    // The response that delivered this block has freed the capacity for another request.
                    self.request_producer_id_block(effects);
                }
            }
            Ok(other) => unreachable!("asked for producer ids, got {other:?}"),
            Err(refusal) => {
                for reply in core::mem::take(&mut self.metadata_work.producer_ids.waiting) {
                    reply.respond(self, Response::ProducerId(Err(&refusal)));
                }
            }
        }
    }

    fn serve_waiting_clients(&mut self) {
        while !self.metadata_work.producer_ids.waiting.is_empty()
            && let Some(id) = self.metadata_work.producer_ids.left.next()
            && let Some(reply) = self.metadata_work.producer_ids.waiting.pop_front()
        {
            reply.respond(self, Response::ProducerId(Ok(ProducerId(id))));
        }
    }
}
