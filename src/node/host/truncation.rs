//! Truncates a partition, as a follower does for a new leader. If the batch at the truncation offset is only in a segment, it is looked up
//! first.

use ringmain_shard::effect::Effects;
use ringmain_shard::reason::Reason;
use ringmain_shard::store::Found;
use ringmain_wire::ids::{Offset, PartitionId};

use super::ShardHost;
use super::mail::Mail;
use super::mail::RequestNumber;
use super::requests::{Waiting, ticket};

/// The result of an asynchronous truncation: the partition, and its new end offset or an error.
pub type Truncated = (PartitionId, Result<Offset, Reason>);

impl ShardHost {
    /// Truncates a partition of this shard at `offset`, or at the start of the batch that contains it, and returns the new end. Returns
    /// `None` if that must be looked up first; [`poll_truncated`](Self::poll_truncated) then returns the result.
    ///
    /// # Errors
    /// Returns an error if the partition is unknown or the log accepts no more writes.
    pub fn truncate(
        &mut self,
        partition: PartitionId,
        offset: Offset,
        effects: &mut Effects<Mail>,
    ) -> Result<Option<Offset>, Reason> {
        if let Some(end) = self.state.store.cut_at(partition, offset)? {
            self.state.store.truncate(partition, end, None, effects)?;
            return Ok(Some(end));
        }
        let number = self.requests.insert(Waiting::Truncation { partition });
        if let Err(code) = self.state.store.find_batch(ticket(number, 0), partition, offset, effects) {
            self.requests.remove(number);
            return Err(code);
        }
        Ok(None)
    }

    /// Returns the next completed asynchronous truncation.
    pub fn poll_truncated(&mut self) -> Option<Truncated> {
        self.state.truncated.pop_front()
    }

    /// Handles the result of the batch lookup for a truncation.
    pub(crate) fn handle_batch_found(
        &mut self,
        number: RequestNumber,
        result: Result<Found, Reason>,
        effects: &mut Effects<Mail>,
    ) {
        let Some(Waiting::Truncation { partition }) = self.requests.remove(number) else { return };
        let result = match result {
            Ok(Found::Batch(Some(base))) => {
                let log_start =
                    self.state.store.partition(partition).map_or(base, |partition| partition.log_start());
                let end = base.max(log_start);
                self.state.store.truncate(partition, end, None, effects).map(|()| end)
            }
            Ok(_) => Err(Reason::OffsetOutOfRange),
            Err(code) => Err(code),
        };
        self.state.truncated.push_back((partition, result));
    }
}
