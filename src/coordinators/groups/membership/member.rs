//! One member of a group.

use core::time::Duration;

use bytes::Bytes;
use ringmain_base::time::Mono;

use crate::groups::record::MemberRecord;
use crate::groups::{JoinGroup, Name, Protocol, Ticket};

/// What a member waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Waiting {
    /// The member waits for the next generation.
    Join(Ticket),
    /// The member waits for its assignment.
    Sync(Ticket),
}

/// The state that a group keeps for a member.
#[derive(Clone, Debug)]
pub(super) struct Member {
    pub(super) instance: Option<String>,
    pub(super) client_id: String,
    pub(super) client_host: String,
    pub(super) session_timeout: Duration,
    pub(super) rebalance_timeout: Duration,
    pub(super) protocols: Vec<Protocol>,
    pub(super) assignment: Bytes,
    pub(super) waiting: Option<Waiting>,
    /// The member has never been told its id, so it cannot send heartbeats.
    pub(super) is_new: bool,
    /// The time of the member's last request.
    pub(super) last_seen: Mono,
}

impl Member {
    pub(super) fn new(now: Mono, join: JoinGroup) -> Self {
        let JoinGroup { instance, client_id, client_host, .. } = join;
        Self {
            instance,
            client_id,
            client_host,
            session_timeout: join.session_timeout,
            rebalance_timeout: join.rebalance_timeout,
            protocols: join.protocols,
            assignment: Bytes::new(),
            waiting: None,
            is_new: true,
            last_seen: now,
        }
    }

    /// Restores a member from its record, which has only the protocol that was chosen at the time.
    pub(super) fn restored(now: Mono, record: MemberRecord, protocol: &str) -> Self {
        Self {
            instance: record.instance,
            client_id: record.client_id,
            client_host: record.client_host,
            session_timeout: record.session_timeout,
            rebalance_timeout: record.rebalance_timeout,
            protocols: vec![Protocol { name: protocol.to_owned(), metadata: record.metadata }],
            assignment: record.assignment,
            waiting: None,
            is_new: false,
            last_seen: now,
        }
    }

    /// Returns the member's record for the log, with this assignment.
    pub(super) fn record(&self, id: &Name, protocol: &str, assignment: Bytes) -> MemberRecord {
        MemberRecord {
            id: id.clone(),
            instance: self.instance.clone(),
            client_id: self.client_id.clone(),
            client_host: self.client_host.clone(),
            rebalance_timeout: self.rebalance_timeout,
            session_timeout: self.session_timeout,
            metadata: self.metadata(protocol),
            assignment,
        }
    }

    /// Returns the member's metadata for a protocol.
    pub(super) fn metadata(&self, protocol: &str) -> Bytes {
        let known = self.protocols.iter().find(|known| known.name == protocol);
        known.map(|known| known.metadata.clone()).unwrap_or_default()
    }

    pub(super) fn waits_for_join(&self) -> bool {
        matches!(self.waiting, Some(Waiting::Join(_)))
    }

    /// Returns the memory used by the member.
    pub(super) fn bytes(&self) -> usize {
        join_bytes(self.instance.as_deref(), &self.client_id, &self.client_host, &self.protocols)
            + self.assignment.len()
    }
}

/// Returns the memory that a joining member will use.
pub(in crate::groups) fn join_bytes(
    instance: Option<&str>,
    client_id: &str,
    client_host: &str,
    protocols: &[Protocol],
) -> usize {
    let protocols = protocols.iter().map(|protocol| protocol.name.len() + protocol.metadata.len() + 64);
    MEMBER_BYTES
        // The table of instances holds the id a second time.
        + 2 * instance.map_or(0, str::len)
        + client_id.len()
        + client_host.len()
        + protocols.sum::<usize>()
}

/// The fixed memory cost of a member: its entries in the group's tables, its timer and its id.
const MEMBER_BYTES: usize = 1024;
