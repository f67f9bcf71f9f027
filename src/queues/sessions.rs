//! Kafka's share sessions. A session belongs to a member of a group, holds its partitions on this node, and ends with the connection that
//! opened it. Idle sessions are never evicted, because their members may hold locks.

use ringmain_base::connection::ConnectionId;
use ringmain_wire::collections::{SortedMap, SortedSet};
use ringmain_wire::ids::{PartitionId, ShardId};
use ringmain_wire::native::queues::{QueueError, QueueFetchRequest};

/// The most sessions of a shard, and the most partitions in all of them and in one.
const SESSIONS_MAX: usize = 4_000;
const PARTITIONS_MAX: usize = 1_000_000;
pub(crate) const SESSION_PARTITIONS_MAX: usize = 20_000;
const OPENING_EPOCH: i32 = 0;
const CLOSING_EPOCH: i32 = -1;

/// A client's connection, and the shard that owns it.
pub type ClientId = (ShardId, ConnectionId);

/// The parts of a Kafka request that a native one lacks.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SessionRequest {
    /// The session epoch: 0 opens the session, and -1 closes it.
    pub epoch: i32,
    /// The partitions to remove from the session.
    pub forgotten: Vec<PartitionId>,
    /// Whether it is a `ShareFetch` rather than a `ShareAcknowledge`.
    pub is_fetch: bool,
    /// Whether the limit on records is rounded up to the end of a batch.
    pub whole_batches: bool,
    /// The client fetches from one node at a time.
    pub is_serial: bool,
}

#[derive(Debug)]
struct Session {
    client: ClientId,
    next_epoch: i32,
    partitions: SortedSet<PartitionId>,
    /// Partitions were added since the last fetch that could acquire records.
    has_new_partitions: bool,
}

/// The sessions of a shard, by group and member.
#[derive(Debug, Default)]
pub(crate) struct Sessions {
    open: SortedMap<(String, String), Session>,
    partitions: usize,
}

impl Sessions {
    /// Advances a request's session, and sets the request's `is_first` and `is_last`. Returns the session's partitions.
    pub(crate) fn advance(
        &mut self,
        client: ClientId,
        request: &mut QueueFetchRequest,
        update: &SessionRequest,
    ) -> Result<Vec<PartitionId>, QueueError> {
        let key = (request.group.clone(), request.member.clone());
        request.is_last = update.epoch == CLOSING_EPOCH;
        if request.is_last {
            return self.remove(&key).ok_or(QueueError::SessionNotFound);
        }
        if update.epoch == OPENING_EPOCH {
            if !update.is_fetch {
                return Err(QueueError::InvalidSessionEpoch);
            }
            if request.partitions.iter().any(|(_, acknowledgements)| !acknowledgements.is_empty()) {
                return Err(QueueError::InvalidRequest);
            }
            self.remove(&key);
            let session = Session {
                client,
                next_epoch: OPENING_EPOCH,
                partitions: SortedSet::new(),
                has_new_partitions: false,
            };
            self.open.insert(key.clone(), session);
        }
        let sessions = self.open.len();
        let session = self.open.get_mut(&key).ok_or(QueueError::SessionNotFound)?;
        if update.epoch != session.next_epoch {
            return Err(QueueError::InvalidSessionEpoch);
        }
        session.next_epoch = update.epoch.checked_add(1).unwrap_or(1);
        if !update.is_fetch {
            return Ok(Vec::new());
        }
        let added =
            request.partitions.iter().filter(|&&(partition, _)| session.partitions.insert(partition)).count();
        let removed =
            update.forgotten.iter().filter(|partition| session.partitions.remove(partition)).count();
        self.partitions = self.partitions + added - removed;
        if sessions > SESSIONS_MAX
            || self.partitions > PARTITIONS_MAX
            || session.partitions.len() > SESSION_PARTITIONS_MAX
        {
            self.remove(&key);
            return Err(QueueError::SessionLimitReached);
        }
        request.is_first = session.has_new_partitions || added > 0;
        session.has_new_partitions = request.is_first && request.records_max == 0;
        Ok(session.partitions.iter().copied().collect())
    }

    /// Returns the groups and members of the sessions that a connection has opened.
    pub(crate) fn opened_by(&self, client: ClientId) -> Vec<(String, String)> {
        self.open.iter().filter(|(_, session)| session.client == client).map(|(key, _)| key.clone()).collect()
    }

    /// Ends a session, and returns its partitions.
    pub(crate) fn remove(&mut self, key: &(String, String)) -> Option<Vec<PartitionId>> {
        let session = self.open.remove(key)?;
        self.partitions -= session.partitions.len();
        Some(session.partitions.into_iter().collect())
    }
}
