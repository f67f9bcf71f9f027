//! Consumer groups: the logic of one member, and requests about any group. Uses no sockets or clocks.
//!
//! Reading order: `member` (joining, reading, committing and leaving), `positions` (its positions), `loans` (records being processed),
//! `assignment` (which member reads what), `requests` (requests to the broker). Also `lines` (per-key ordering in a pool of tasks) and
//! `provenance` (headers of dead letters).

mod assignment;
mod lines;
mod loans;
mod member;
mod positions;
mod provenance;
mod requests;

use core::time::Duration;
use std::ops::Range;

use ringmain_wire::ids::{LeaderEpoch, Offset};

use super::{ClientCore, ConsumerKey, Record, RequestId};

pub(crate) use self::lines::{KeyedQueue, Line};
pub(crate) use self::loans::{Lease, LoanStatus};
pub use self::member::LeaveError;
pub(crate) use self::member::{Member, MemberSettings, PartitionCounts, SideTask, Task};
pub use self::positions::Uncommitted;
pub(crate) use self::positions::{Partition, StartOffset};
pub use self::provenance::Provenance;
pub(crate) use self::requests::{
    GroupOutcome, GroupRequests, PendingRequest, RequestWithPayload, TypedRequest,
};

impl ClientCore {
    /// Sends a group request, on the connection of `member` if one is given.
    pub(crate) fn send_group_request(
        &mut self,
        now: Duration,
        member: Option<ConsumerKey>,
        request: Box<dyn PendingRequest>,
        timeout: Duration,
    ) -> RequestId {
        let id = self.requests.next_id();
        self.groups.submit(id, member, request, now.saturating_add(timeout));
        id
    }

    /// Returns a key that gives [`ClientCore::send_group_request`] a separate connection, until [`ClientCore::close_consumer`].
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

    /// Returns the next response to [`ClientCore::send_group_request`].
    pub(crate) fn poll_group_response(&mut self) -> Option<(RequestId, GroupOutcome)> {
        self.groups.poll_response()
    }
}

#[cfg(test)]
mod tests;
