//! Consumer groups: the logic of one member, and questions about any group. Knows no sockets and no clocks.
//!
//! Reading order: `member` (when it joins, reads, commits and goes), `places` (how far it is), `loans` (records that are worked
//! on), `assignment` (who reads what), `asking` (questions on their way to the broker). Beside them `lines` (order by key in a pool of
//! tasks) and `provenance` (headers of dead letters).

mod asking;
mod assignment;
mod lines;
mod loans;
mod member;
mod places;
mod provenance;

use core::time::Duration;
use std::ops::Range;

use bytes::Bytes;
use ringmain_wire::ids::Offset;

use super::{ClientCore, ConsumerKey, RequestId};
use crate::error::ClientError;

pub(crate) use self::asking::{Asked, GroupRequests, Loaded, Question};
pub(crate) use self::lines::{Line, Lines};
pub(crate) use self::loans::{Loan, Standing};
pub use self::member::LeaveError;
pub(crate) use self::member::{Aside, Counted, Member, Task, Terms};
pub use self::places::Uncommitted;
pub(crate) use self::places::{Begun, Partition};
pub use self::provenance::Provenance;

impl ClientCore {
    /// Asks about a group, on the connection of its `member` where it is one.
    pub(crate) fn ask_group(
        &mut self,
        now: Duration,
        member: Option<ConsumerKey>,
        question: Box<dyn Question>,
        timeout: Duration,
    ) -> RequestId {
        let id = self.requests.next_id();
        self.groups.ask(id, member, question, now.saturating_add(timeout));
        id
    }

    /// Offsets without records that a consumer has passed since the last call, such as markers and aborted transactions.
    pub(crate) fn poll_skipped(&mut self, consumer: ConsumerKey) -> Option<(Partition, Range<Offset>)> {
        self.consumers.get_mut(&consumer)?.poll_skipped()
    }

    /// A seed for something that must differ between the clients of a broker.
    pub(crate) const fn draw_seed(&mut self) -> u64 {
        self.jitter.next()
    }

    /// The next answer to [`ClientCore::ask_group`].
    pub(crate) fn poll_group_answer(&mut self) -> Option<(RequestId, Result<Bytes, ClientError>)> {
        self.groups.poll_answer()
    }
}

#[cfg(test)]
mod tests;
