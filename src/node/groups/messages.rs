//! Cross-shard messages about groups. They are batched in envelopes: members wait for each other, so none of their requests may wait for
//! mailbox capacity.

use ringmain_coordinators::groups::{GroupReply, Request};
use ringmain_scheduling::outbox::MailEnvelope;
use ringmain_shard::effect::{Effect, Effects};
use ringmain_shard::time::Now;
use ringmain_wire::ids::{PartitionIndex, ShardId};

use super::Groups;
use super::RequestSender;
use crate::host::ShardHost;
use crate::host::mail::{Mail, RequestNumber};

/// One message in an envelope between shards.
#[derive(Debug)]
pub enum GroupPost {
    /// A request to the shard of a coordinator.
    Ask {
        /// The sender's request.
        request: RequestNumber,
        /// The position within the sender's request.
        place: u32,
        /// The coordinator's partition, or `None` for all coordinators of the shard.
        partition: Option<PartitionIndex>,
        /// The request for the coordinator.
        ask: Request,
    },
    /// The response from the coordinator's shard.
    Answer {
        /// The request that this responds to.
        request: RequestNumber,
        /// The position within that request.
        place: u32,
        /// The coordinator's response.
        answer: GroupReply,
    },
}

impl Groups {
    /// Sends the queued messages.
    pub(super) fn poll_group_outbox(&mut self, effects: &mut Effects<Mail>) {
        for (to, envelope) in self.group_outbox.poll_envelopes() {
            effects.push(Effect::Mail { to, mail: Mail::Groups { letter: envelope } });
        }
    }
}

impl ShardHost {
    /// Handles an envelope from another shard.
    pub(crate) fn handle_group_messages(
        &mut self,
        now: Now,
        from: ShardId,
        envelope: MailEnvelope<GroupPost>,
        effects: &mut Effects<Mail>,
    ) {
        for message in self.groups.group_outbox.open(from, envelope) {
            match message {
                GroupPost::Ask { request, place: position, partition, ask: operation } => {
                    let sender = RequestSender::Shard { shard: from, request, position };
                    self.send_to_coordinator(now, sender, partition, operation, effects);
                }
                GroupPost::Answer { request, place: position, answer: response } => {
                    self.handle_group_response(request, position, response);
                }
            }
        }
    }
}
