//! Turns a client's fetch into requests to the leaders of its partitions, and combines their responses.
//!
//! A fetch first tries one of its partitions, which is enough while there is a backlog. Otherwise it waits at all of them. The first records
//! end the wait, and whatever exceeds the client's limits is returned without counting as a delivery.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use ringmain_base::time::{Mono, earliest};
use ringmain_wire::collections::{SortedMap, SortedSet};
use ringmain_wire::ids::{PartitionId, ShardId};
use ringmain_wire::native::queues::{
    AcknowledgeType, Acknowledgement, AcquiredRange, JobFailure, QueueError, QueueFetchRequest,
    QueueFetchResult,
};
use ringmain_wire::peer::queues::{Acquire, LeaderOperation, ShareReply};

use crate::context::Key;
use crate::sessions::{ClientId, SESSION_PARTITIONS_MAX, SessionRequest, Sessions};

const WAIT_MS_MAX: u32 = 30_000;
const REACHED_MAX: usize = 1_000;
/// How long a fetch goes on waiting for its other partitions before the client is told to try a partition's new leader.
const WAIT_AFTER_ERROR: Duration = Duration::from_millis(100);
/// How often, and at what interval, records are offered back to a partition whose leader is changing. After that, their locks expire.
const RETURN_ATTEMPTS_MAX: u32 = 100;
const RETURN_RETRY_DELAY: Duration = Duration::from_millis(100);

/// A client's request.
#[derive(Debug)]
pub struct ClientFetch {
    /// Its connection.
    pub client: ClientId,
    /// Identifies it in the whole cluster.
    pub ticket: u64,
    /// The request.
    pub request: QueueFetchRequest,
    /// Set for a Kafka client.
    pub session: Option<SessionRequest>,
    /// Applies to the records that it releases or rejects.
    pub failure: Option<JobFailure>,
}

/// The result of a fetch for each partition, with its batches.
pub type Fetched = Result<Vec<(QueueFetchResult, Vec<Bytes>)>, QueueError>;

/// Identifies a fetch's request to a leader.
#[derive(Clone, Copy, Debug)]
pub struct FetchStep {
    id: u64,
    partition: PartitionId,
    kind: StepKind,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum StepKind {
    Acquire,
    Acknowledge,
    /// Returns records that the client does not get, for the given time.
    Return(u32),
}

/// An operation for the shard.
#[derive(Debug)]
pub enum FetchEffect {
    /// Sends a request to a leader. Requests for one partition must arrive in order.
    Send {
        /// What to pass to [`Fetches::handle_reply`], if the response matters.
        step: Option<FetchStep>,
        /// The share partition.
        key: Key,
        /// The request.
        operation: LeaderOperation,
        /// Whether the leader may be on another node. Kafka clients connect to leaders themselves.
        may_forward: bool,
    },
    /// Responds to the fetch with this ticket on this shard.
    Respond(ShardId, u64, Fetched),
}

#[derive(Debug)]
struct Fetch {
    /// `None` once the client has its response.
    client: Option<ClientId>,
    is_native: bool,
    group: Arc<str>,
    /// The request to the leaders. Its limits fall as records arrive.
    acquire: Acquire,
    /// The partitions to wait at if the first one has no records.
    untried: Vec<PartitionId>,
    acquiring: SortedSet<PartitionId>,
    acknowledging: usize,
    /// The records that are being returned.
    returning: SortedMap<PartitionId, Vec<Acknowledgement>>,
    is_waiting: bool,
    has_records: bool,
    results: SortedMap<PartitionId, (QueueFetchResult, Vec<Bytes>)>,
}

impl Fetch {
    fn request(
        &self,
        partition: PartitionId,
        operation: LeaderOperation,
        kind: Option<StepKind>,
    ) -> FetchEffect {
        let step = kind.map(|kind| FetchStep { id: self.acquire.id, partition, kind });
        FetchEffect::Send {
            step,
            key: Key { partition, group: self.group.clone() },
            operation,
            may_forward: self.is_native,
        }
    }

    fn acquire_from(&mut self, partition: PartitionId, wait_ms: u32) -> FetchEffect {
        self.acquiring.insert(partition);
        self.request(
            partition,
            LeaderOperation::Acquire(Acquire { wait_ms, ..self.acquire.clone() }),
            Some(StepKind::Acquire),
        )
    }

    /// Returns records that the client does not get. A native client's locks outlast their leader, and the next one does not know the fetch.
    fn give_back(&mut self, partition: PartitionId, ranges: &[AcquiredRange]) -> FetchEffect {
        if !self.is_native {
            return self.request(partition, LeaderOperation::GiveBack(self.acquire.id), None);
        }
        let undelivered = |&AcquiredRange { first, last, .. }: &_| Acknowledgement {
            first,
            last,
            kind: AcknowledgeType::Undelivered,
        };
        self.returning.insert(partition, ranges.iter().map(undelivered).collect());
        self.attempt_return(partition, 1)
    }

    fn attempt_return(&self, partition: PartitionId, attempt: u32) -> FetchEffect {
        let (member, ranges) = (self.acquire.member.clone(), self.returning[&partition].clone());
        let operation = LeaderOperation::Return(Box::new((self.acquire.id, member, ranges)));
        self.request(partition, operation, Some(StepKind::Return(attempt)))
    }

    fn stop_waiting(&mut self, effects: &mut VecDeque<FetchEffect>) {
        if core::mem::take(&mut self.is_waiting) {
            effects.extend(
                self.acquiring.iter().map(|&partition| {
                    self.request(partition, LeaderOperation::Cancel(self.acquire.id), None)
                }),
            );
        }
    }

    /// Adds records to the response if they fit. Redeliveries are not combined, so that a record's last attempt stays alone.
    fn add_records(&mut self, partition: PartitionId, ranges: &[AcquiredRange], batches: Vec<Bytes>) -> bool {
        let records = ranges.iter().map(|range| range.records()).sum::<u64>() as u32;
        let length = batches.iter().map(Bytes::len).sum::<usize>() as u32;
        let is_redelivery = ranges.iter().any(|range| range.delivery_count > 1);
        let Acquire { records_max, bytes_max, .. } = &mut self.acquire;
        let fits = !self.has_records || !is_redelivery && records <= *records_max && length <= *bytes_max;
        if !fits || *records_max == 0 || self.client.is_none() {
            return false;
        }
        *records_max = if is_redelivery { 0 } else { records_max.saturating_sub(records) };
        *bytes_max = bytes_max.saturating_sub(length);
        self.has_records = true;
        let (result, stored) = self.result(partition);
        (result.acquired, result.length, result.fetch_error, *stored) =
            (ranges.to_vec(), length, None, batches);
        true
    }

    fn result(&mut self, partition: PartitionId) -> &mut (QueueFetchResult, Vec<Bytes>) {
        let empty = QueueFetchResult {
            partition,
            acknowledge_error: None,
            fetch_error: None,
            acquired: Vec::new(),
            length: 0,
        };
        self.results.entry(partition).or_insert((empty, Vec::new()))
    }
}

/// The fetches in progress on a shard, and its share sessions.
#[derive(Debug, Default)]
pub struct Fetches {
    open: SortedMap<u64, Fetch>,
    /// The fetches that may be able to proceed.
    touched: SortedSet<u64>,
    sessions: Sessions,
    /// The groups for which a first fetch has gone to all partitions, with the first of those and their number.
    reached: SortedSet<(Arc<str>, Option<PartitionId>, usize)>,
    /// The fetches that stop waiting because a leader has changed, and when.
    cut_short: VecDeque<(Mono, u64)>,
    /// The returns that have failed, and when to send them again.
    retries: VecDeque<(Mono, FetchEffect)>,
    effects: VecDeque<FetchEffect>,
}

impl Fetches {
    /// Starts a fetch. It gets exactly one response.
    pub fn handle_fetch(
        &mut self,
        ClientFetch { client, ticket, mut request, session, failure }: ClientFetch,
    ) {
        let named: SortedSet<PartitionId> =
            request.partitions.iter().map(|&(partition, _)| partition).collect();
        let partitions = match &session {
            Some(session) => self.sessions.advance(client, &mut request, session),
            None => Ok(named.iter().copied().collect()),
        };
        let partitions = match partitions {
            Ok(partitions)
                if named.len() == request.partitions.len() && named.len() <= SESSION_PARTITIONS_MAX =>
            {
                partitions
            }
            result => {
                let error = result.err().unwrap_or(QueueError::InvalidRequest);
                return self.effects.push_back(FetchEffect::Respond(client.0, ticket, Err(error)));
            }
        };
        let QueueFetchRequest { group, member, records_max, bytes_max, is_first, is_last, .. } = request;
        if is_last || session.as_ref().is_some_and(|session| session.epoch == 0) {
            self.abort(|fetch| *fetch.group == *group && fetch.acquire.member == member);
        }

        let (id, is_native, wait_ms) = (ticket, session.is_none(), request.wait_ms.min(WAIT_MS_MAX));
        let SessionRequest { whole_batches, is_serial, .. } = session.unwrap_or_default();
        let mut fetch = Fetch {
            client: Some(client),
            is_native,
            group: group.into(),
            acquire: Acquire {
                id,
                member,
                records_max,
                whole_batches,
                bytes_max,
                wait_ms,
                is_first,
                is_serial,
                prefers_earliest: is_native,
            },
            returning: SortedMap::new(),
            untried: partitions,
            acquiring: SortedSet::new(),
            acknowledging: 0,
            is_waiting: records_max > 0 && !is_last,
            has_records: false,
            results: SortedMap::new(),
        };
        for (partition, ranges) in request.partitions.into_iter().filter(|(_, ranges)| !ranges.is_empty()) {
            let member = fetch.acquire.member.clone();
            let operation = match &failure {
                Some(failure) => LeaderOperation::Fail(Box::new((member, ranges, failure.clone()))),
                None => LeaderOperation::Acknowledge { member, ranges, is_last },
            };
            fetch.acknowledging += 1;
            self.effects.push_back(fetch.request(partition, operation, Some(StepKind::Acknowledge)));
        }
        if is_last {
            self.release_all(&fetch.group, &fetch.acquire.member, &fetch.untried, is_native);
        } else if fetch.is_waiting && fetch.untried.len() > 1 {
            let first = crate::spread(id, fetch.untried.len());
            fetch.untried.rotate_left(first);
            // A member's first fetch reaches every partition, so that `latest` means the same time in all of them.
            // Each HTTP request is a member of its own, so among native ones that is needed only once.
            let partitions = (fetch.group.clone(), named.first().copied(), named.len());
            if !is_first || is_native && !self.reached.insert(partitions) {
                self.effects.push_back(fetch.acquire_from(fetch.untried[0], 0));
            }
        }
        if self.reached.len() > REACHED_MAX {
            self.reached.clear();
        }
        self.open.insert(id, fetch);
        self.touched.insert(id);
    }

    /// Handles a leader's response.
    pub fn handle_reply(
        &mut self,
        now: Mono,
        FetchStep { id, partition, kind }: FetchStep,
        reply: ShareReply,
        batches: Vec<Bytes>,
    ) {
        let fetch = self.open.get_mut(&id).expect("a fetch is kept until all its responses have arrived");
        self.touched.insert(id);
        if let StepKind::Return(attempt) = kind {
            if attempt < RETURN_ATTEMPTS_MAX
                && matches!(reply, ShareReply::Failed(error) if error.is_retriable())
            {
                self.retries
                    .push_back((now + RETURN_RETRY_DELAY, fetch.attempt_return(partition, attempt + 1)));
            } else {
                fetch.returning.remove(&partition);
            }
            return;
        }
        if kind == StepKind::Acknowledge {
            fetch.acknowledging -= 1;
            fetch.result(partition).0.acknowledge_error = match reply {
                ShareReply::Done => None,
                ShareReply::Failed(error) => Some(error),
                _ => Some(QueueError::Unavailable),
            };
            return;
        }
        fetch.acquiring.remove(&partition);
        match reply {
            ShareReply::Acquired(ranges) if !ranges.is_empty() => {
                fetch.stop_waiting(&mut self.effects);
                if !fetch.add_records(partition, &ranges, batches) {
                    self.effects.push_back(fetch.give_back(partition, &ranges));
                }
            }
            ShareReply::Failed(error) => {
                fetch.result(partition).0.fetch_error = Some(error);
                // A forwarded request that was abandoned may still wait at the leader, or have acquired records for nobody.
                if fetch.is_native && error == QueueError::NotLeader {
                    let undo = [LeaderOperation::Cancel(id), LeaderOperation::GiveBack(id)];
                    self.effects.extend(undo.map(|operation| fetch.request(partition, operation, None)));
                }
                if error.is_retriable() && fetch.untried.is_empty() {
                    self.cut_short.push_back((now + WAIT_AFTER_ERROR, id));
                }
            }
            _ => {}
        }
    }

    /// Ends the fetches and sessions of a connection that is closing, and releases the sessions' records.
    pub fn handle_disconnect(&mut self, client: ClientId) {
        self.abort(|fetch| fetch.client == Some(client));
        for key in self.sessions.opened_by(client) {
            let partitions = self.sessions.remove(&key).unwrap_or_default();
            self.release_all(&key.0.into(), &key.1, &partitions, false);
        }
    }

    /// Makes fetches respond without records, and gives back those that they have acquired.
    fn abort(&mut self, is_aborted: impl Fn(&Fetch) -> bool) {
        for (&id, fetch) in self.open.iter_mut().filter(|(_, fetch)| is_aborted(fetch)) {
            fetch.stop_waiting(&mut self.effects);
            fetch.acquire.records_max = 0;
            for (partition, (result, _)) in core::mem::take(&mut fetch.results) {
                if !result.acquired.is_empty() {
                    self.effects.push_back(fetch.give_back(partition, &result.acquired));
                }
                fetch.result(partition).0.acknowledge_error = result.acknowledge_error;
            }
            self.touched.insert(id);
        }
    }

    fn release_all(&mut self, group: &Arc<str>, member: &str, partitions: &[PartitionId], may_forward: bool) {
        self.effects.extend(partitions.iter().map(|&partition| FetchEffect::Send {
            step: None,
            key: Key { partition, group: group.clone() },
            operation: LeaderOperation::Acknowledge {
                member: member.to_owned(),
                ranges: Vec::new(),
                is_last: true,
            },
            may_forward,
        }));
    }

    /// Returns the next operation for the shard. Pass in all available responses first, so that they are combined.
    pub fn poll_effect(&mut self, now: Mono) -> Option<FetchEffect> {
        while let Some((_, id)) = self.cut_short.pop_front_if(|(due, _)| *due <= now) {
            self.open.entry(id).and_modify(|fetch| fetch.stop_waiting(&mut self.effects));
            self.touched.insert(id);
        }
        self.effects.extend(self.retries.pop_front_if(|(due, _)| *due <= now).map(|(_, request)| request));
        while self.effects.is_empty()
            && let Some(id) = self.touched.pop_first()
        {
            self.advance(id);
        }
        self.effects.pop_front()
    }

    fn advance(&mut self, id: u64) {
        let Some(fetch) = self.open.get_mut(&id) else { return };
        if fetch.is_waiting && fetch.acquiring.is_empty() {
            fetch.is_waiting = !fetch.untried.is_empty();
            for partition in core::mem::take(&mut fetch.untried) {
                self.effects.push_back(fetch.acquire_from(partition, fetch.acquire.wait_ms));
            }
        }
        if fetch.is_waiting || fetch.acknowledging > 0 {
            return;
        }
        if let Some(client) = fetch.client.take() {
            self.effects.push_back(FetchEffect::Respond(
                client.0,
                id,
                Ok(core::mem::take(&mut fetch.results).into_values().collect()),
            ));
        }
        if fetch.acquiring.is_empty() && fetch.returning.is_empty() {
            self.open.remove(&id);
        }
    }

    /// Returns when [`poll_effect`](Self::poll_effect) has work.
    #[inline]
    pub fn deadline(&self) -> Option<Mono> {
        if self.effects.is_empty() && self.touched.is_empty() {
            earliest([self.cut_short.front().map(|&(due, _)| due), self.retries.front().map(|&(due, _)| due)])
        } else {
            Some(Mono(0))
        }
    }
}
