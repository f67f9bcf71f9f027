//! Consumer groups: the logic of one member, and questions about any group. Knows no sockets and no clocks.
//!
//! Reading order: `member` (when it joins, reads, commits and goes), `places` (how far it is), `assignment` (who reads what),
//! `asking` (questions on their way to the broker).

mod asking;
mod assignment;
mod member;
mod places;

use core::time::Duration;
use std::ops::Range;

use bytes::Bytes;
use ringmain_wire::ids::Offset;

use super::{ClientCore, ConsumerKey, RequestId};
use crate::error::ClientError;

pub(crate) use self::asking::{Asked, GroupRequests, Loaded, Question};
pub(crate) use self::member::{Counted, Member, Task, Terms};
pub(crate) use self::places::{Begun, Partition};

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
