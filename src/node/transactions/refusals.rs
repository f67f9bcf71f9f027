//! Holds back rejections that are fatal to a transaction or its producer until this node has confirmed that it is still the leader. A
//! leader that has just been replaced lacks the producer's newest epoch, partitions and batches, and would reject valid requests.

use ringmain_shard::effect::Effects;
use ringmain_shard::reason::Reason;
use ringmain_shard::store::Ticket;
use ringmain_shard::time::{Mono, Now};
use ringmain_wire::ids::PartitionId;
use ringmain_wire::native::transactions::TransactionErrorCode as Code;
use ringmain_wire::peer::TransactionReply;

use crate::cluster::leader_confirmation::Released;
use crate::data::produce::Begun;
use crate::data::{Acks, Order, PartError, Within};
use crate::host::ShardHost;
use crate::host::mail::Mail;

/// A rejection that is being held.
#[derive(Debug)]
pub(super) enum Refusal {
    /// A coordinator's rejection, for the requester that waits under this number.
    ByCoordinator(u64, TransactionReply),
    /// A partition's rejection of a batch.
    OfBatch(Ticket, Reason),
}

impl ShardHost {
    /// Handles a response of the coordinator whose ids are stored in `log`.
    pub(super) fn respond_for_coordinator(
        &mut self,
        now: Mono,
        log: PartitionId,
        number: u64,
        response: TransactionReply,
    ) {
        if !matches!(&response, TransactionReply::Refused(code, _) if !code.may_pass()) {
            return self.transactions.respond_by_number(number, response);
        }
        if let Some(Released { response: Refusal::ByCoordinator(number, response), holds }) =
            self.hold_refusal(now, log, Refusal::ByCoordinator(number, response))
        {
            self.transactions
                .respond_by_number(number, if holds { response } else { Code::NotLeader.into() });
        }
    }

    /// Appends a batch of a transaction to a partition of this shard.
    pub(super) fn produce_in_transaction(
        &mut self,
        now: Now,
        partition: PartitionId,
        (order, within): (Order, Within),
        batch: &[u8],
        ticket: Ticket,
    ) -> Begun {
        // Regardless of the producer's acks, a transaction may commit only records that are themselves committed.
        let begun = self.produce_in_order(now, partition, (Acks::All, order, within), batch, ticket);
        let Some(Err(PartError {
            reason: reason @ (Reason::OutOfOrderSequence | Reason::UnknownProducer),
            ..
        })) = begun.result
        else {
            return begun;
        };
        match self.hold_refusal(now.mono, partition, Refusal::OfBatch(ticket, reason)) {
            Some(Released { holds: true, .. }) => begun,
            released => Begun { result: released.map(|_| Err(Reason::NotLeader.into())), ..begun },
        }
    }

    fn hold_refusal(&mut self, now: Mono, id: PartitionId, refusal: Refusal) -> Option<Released<Refusal>> {
        self.transactions.refusals.hold(now, self.state.cluster.as_mut(), &self.state.store, id, refusal)
    }

    /// Sends the held rejections whose wait is over.
    pub(super) fn poll_transaction_refusals(&mut self, now: Mono, effects: &mut Effects<Mail>) {
        let is_closing = self.transactions.is_closing;
        for Released { response, holds } in self.transactions.refusals.release(
            now,
            self.state.cluster.as_ref(),
            &self.state.store,
            is_closing,
        ) {
            match response {
                Refusal::ByCoordinator(number, response) => {
                    self.transactions
                        .respond_by_number(number, if holds { response } else { Code::NotLeader.into() });
                }
                Refusal::OfBatch(ticket, reason) => {
                    self.complete(
                        now,
                        ticket,
                        Err(if holds { reason } else { Reason::NotLeader }.into()),
                        effects,
                    );
                }
            }
        }
    }
}
