//! AddOffsetsToTxn: a group belongs to a transaction before that commits offsets for it, in the older protocol.

use ringmain_shard::effect::Effects;
use ringmain_wire::kafka::ErrorCode as KafkaError;
use ringmain_wire::kafka::add_offsets_to_txn::{AddOffsetsToTxnRequest, AddOffsetsToTxnResponse};

use super::form::Kept;
use super::transactions::{ID_DENIED, incarnation};
use super::{Asked, Closing};
use crate::host::ShardHost;
use crate::host::dispatch::Flow;
use crate::host::mail::Mail;
use crate::transactions::Reach;

impl ShardHost {
    pub(super) fn kafka_add_offsets_to_txn(
        &mut self,
        asked: &Asked<'_>,
        _effects: &mut Effects<Mail>,
    ) -> Result<Flow, Closing> {
        let AddOffsetsToTxnRequest { transactional_id: id, producer_id, producer_epoch, group_id } =
            asked.decode()?;
        let denied = if self.may_transact(asked, id) {
            self.refuse_group(asked, group_id).map(|_| KafkaError::GroupAuthorizationFailed)
        } else {
            Some(ID_DENIED)
        };
        if let Some(error_code) = denied {
            return Ok(self.respond(asked, &AddOffsetsToTxnResponse { error_code, ..Default::default() }));
        }
        let question =
            self.address_group(Reach::Node, (id, incarnation(producer_id, producer_epoch)), group_id, false);
        Ok(self.kafka_ask_transaction(asked, Kept::AddOffsets, question))
    }
}
