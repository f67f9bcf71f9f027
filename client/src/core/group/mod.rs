//! Consumer groups: the logic of one member, and requests about any group. Uses no sockets or clocks.
//!
//! Reading order: `member` (joining, reading, committing and leaving), `positions` (its positions), `loans` (records being processed),
//! `assignment` (which member reads what). Also `lines` (per-key ordering in a pool of tasks), `transacted` (the input of
//! transactions) and `provenance` (headers of dead letters).

mod assignment;
mod lines;
mod loans;
mod member;
mod positions;
mod provenance;
mod transacted;

use std::ops::Range;

use ringmain_wire::ids::{LeaderEpoch, Offset};
use ringmain_wire::native::frame::{Api, Body};

use super::calls::{Call, Destination, Retry, Wait};
use super::links::Lane;
use super::{ClientCore, ConsumerKey, Record};

pub(crate) use self::lines::{KeyedQueue, Line};
pub(crate) use self::loans::{Lease, LoanStatus};
pub use self::member::LeaveError;
pub(crate) use self::member::{Member, MemberSettings, PartitionCounts, SideTask, Task};
pub use self::positions::Uncommitted;
pub(crate) use self::positions::{Partition, StartOffset};
pub use self::provenance::Provenance;
pub(crate) use self::transacted::TransactionOutcome;

impl Call {
    /// Creates a call about a group, a queue or a transaction. All are safe to resend except a deletion, which would then report that
    /// nothing exists, and the end of a transaction, whose producer must be notified.
    pub(crate) fn coordinator(api: Api, body: impl Body + Send + 'static) -> Self {
        let after_loss = !matches!(api, Api::DeleteGroup | Api::EndTransaction);
        Self { retry: Retry::ByCaller { after_loss }, wait: Wait::Deadline, ..Self::query(api, body) }
    }

    /// Sends the call on a member's own connection, because a join can wait for as long as other members take.
    pub(crate) fn on_connection_of(self, member: ConsumerKey) -> Self {
        Self { destination: Destination::Lane(Lane::Group(member)), ..self }
    }
}

impl ClientCore {
    /// Returns a key that gives [`Call::on_connection_of`] a separate connection, until [`ClientCore::close_consumer`].
    pub(crate) const fn new_group_lane(&mut self) -> ConsumerKey {
        ConsumerKey(self.next_key())
    }

    /// Returns offsets without records, such as markers and aborted transactions, that a consumer has skipped since the last call.
    pub(crate) fn poll_skipped(&mut self, consumer: ConsumerKey) -> Option<(Partition, Range<Offset>)> {
        self.consumers.get_mut(&consumer)?.poll_skipped()
    }

    /// Returns a partition that a consumer reads again from an earlier offset, because it has lost records.
    pub(crate) fn poll_rewound(&mut self, consumer: ConsumerKey) -> Option<(Partition, Offset)> {
        self.consumers.get_mut(&consumer)?.poll_rewound()
    }

    /// Returns the leader epoch of the last batch that a consumer has fetched from a record's partition.
    pub(crate) fn fetched_epoch(&self, consumer: ConsumerKey, record: &Record) -> Option<LeaderEpoch> {
        Some(self.consumers.get(&consumer)?.epoch(self.partition(&record.topic, record.partition)?))
    }

    /// Returns a seed for a value that must differ between the clients of a broker.
    pub(crate) const fn next_seed(&mut self) -> u64 {
        self.jitter.next()
    }
}

#[cfg(test)]
mod tests;
