//! Requests about topics and offsets, each with one response, retried where that is safe.

use core::time::Duration;
use std::collections::VecDeque;

use bytes::Bytes;
use ringmain_wire::collections::SortedMap;
use ringmain_wire::ids::{PartitionIndex, TimestampMs};
use ringmain_wire::native::errors::ErrorCode;
use ringmain_wire::native::frame::{self, Api};
use ringmain_wire::native::messages::{
    AddPartitionsRequest, AlterTopicRequest, CreateTopicRequest, DeleteTopicRequest, DeleteTopicResponse,
    DescribeTopicRequest, ListOffsetsPart, ListOffsetsRequest, ListOffsetsResponse, ListTopicsRequest,
    ListTopicsResponse, ListedOffset, MetadataRequest, MetadataResponse, StagesResponse, StatsRequest,
    StatsResponse, TopicDescription,
};

use super::attempts::AttemptTracker;
use super::backoff::Jitter;
use super::connection::Connection;
use super::routes::NodeTarget;
use super::{ClientCore, Purpose, RequestId};
use crate::error::{ClientError, Fault, message_of};
use crate::progress::Failure;

/// A request to the cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Request {
    /// The response is [`Answer::Metadata`].
    Metadata(MetadataRequest),
    /// The response is [`Answer::Topic`].
    CreateTopic(CreateTopicRequest),
    /// The response is [`Answer::Topics`].
    ListTopics(ListTopicsRequest),
    /// The response is [`Answer::Stats`].
    Stats(StatsRequest),
    /// The response is [`Answer::Stages`].
    Stages(StatsRequest),
    /// The response is [`Answer::Topic`].
    DescribeTopic(DescribeTopicRequest),
    /// The response is [`Answer::Topic`].
    AlterTopic(AlterTopicRequest),
    /// The response is [`Answer::Topic`].
    AddPartitions(AddPartitionsRequest),
    /// The response is [`Answer::Deleted`].
    DeleteTopic(DeleteTopicRequest),
    /// Sent to the owner of one partition. The response is [`Answer::Offset`].
    ListOffsets {
        /// The topic.
        topic: String,
        /// The partition.
        partition: PartitionIndex,
        /// The timestamp to look up, or one of the constants for the start or end.
        timestamp: TimestampMs,
    },
}

/// The response to a [`Request`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Answer {
    /// Topics and the owners of their partitions.
    Metadata(MetadataResponse),
    /// A topic as it is now.
    Topic(TopicDescription),
    /// All topics.
    Topics(ListTopicsResponse),
    /// The memory use and counters of the node's shards.
    Stats(StatsResponse),
    /// How long produce requests spend in each of their stages.
    Stages(StagesResponse),
    /// The topic was deleted.
    Deleted(DeleteTopicResponse),
    /// The result of an offset lookup.
    Offset(ListedOffset),
}

impl Request {
    pub(crate) const fn wire_api(&self) -> Api {
        match self {
            Self::Metadata(_) => Api::Metadata,
            Self::CreateTopic(_) => Api::CreateTopic,
            Self::ListTopics(_) => Api::ListTopics,
            Self::Stats(_) => Api::Stats,
            Self::Stages(_) => Api::Stages,
            Self::DescribeTopic(_) => Api::DescribeTopic,
            Self::AlterTopic(_) => Api::AlterTopic,
            Self::AddPartitions(_) => Api::AddPartitions,
            Self::DeleteTopic(_) => Api::DeleteTopic,
            Self::ListOffsets { .. } => Api::ListOffsets,
        }
    }

    /// Returns the topic whose cached metadata this request makes stale.
    fn changes(&self) -> Option<&str> {
        match self {
            Self::CreateTopic(request) => Some(&request.name),
            Self::AddPartitions(request) => Some(&request.name),
            Self::DeleteTopic(request) => Some(&request.name),
            _ => None,
        }
    }

    /// Returns whether the request creates or deletes a topic, which changes what its name refers to.
    pub(super) const fn creates_or_deletes(&self) -> bool {
        matches!(self, Self::CreateTopic(_) | Self::DeleteTopic(_))
    }

    /// Returns whether the request is idempotent: sending it twice has the same effect and response as sending it once.
    const fn is_idempotent(&self) -> bool {
        match self {
            Self::Metadata(_)
            | Self::ListTopics(_)
            | Self::Stats(_)
            | Self::Stages(_)
            | Self::DescribeTopic(_)
            | Self::AlterTopic(_)
            | Self::ListOffsets { .. } => true,
            Self::CreateTopic(_) | Self::AddPartitions(_) | Self::DeleteTopic(_) => false,
        }
    }
}

/// The pending requests of one client.
#[derive(Debug, Default)]
pub(super) struct Requests {
    pending: SortedMap<RequestId, Pending>,
    responses: VecDeque<(RequestId, Result<Answer, ClientError>)>,
    next: u64,
}

#[derive(Debug)]
struct Pending {
    request: Request,
    /// Whether to create the topic with the API that distinguishes a replication factor of 1 from the default.
    has_explicit_replication: bool,
    deadline: Duration,
    retry_at: Duration,
    attempts: u32,
    sent: bool,
    tries: AttemptTracker,
    last_error: Option<ClientError>,
}

impl Requests {
    /// Queues a request. It times out at `deadline`.
    pub(super) fn submit(&mut self, request: Request, deadline: Duration) -> RequestId {
        self.take(request, false, deadline)
    }

    fn take(&mut self, request: Request, has_explicit_replication: bool, deadline: Duration) -> RequestId {
        let id = self.next_id();
        let pending = Pending {
            request,
            has_explicit_replication,
            deadline,
            retry_at: Duration::ZERO,
            attempts: 0,
            sent: false,
            tries: AttemptTracker::default(),
            last_error: None,
        };
        self.pending.insert(id, pending);
        id
    }

    /// Returns a new request ID.
    pub(super) const fn next_id(&mut self) -> RequestId {
        let id = RequestId(self.next);
        self.next += 1;
        id
    }

    /// Discards a request whose response is no longer needed. If it was already sent, it is still executed.
    pub(super) fn forget(&mut self, id: RequestId) {
        self.pending.remove(&id);
        self.responses.retain(|(responded, _)| *responded != id);
    }

    /// Returns the requests that are ready to send.
    pub(super) fn due(&self, now: Duration) -> Vec<RequestId> {
        let due = |pending: &Pending| !pending.sent && now >= pending.retry_at;
        self.pending.iter().filter(|(_, pending)| due(pending)).map(|(&id, _)| id).collect()
    }

    /// Returns the request for an ID from [`Requests::due`].
    pub(super) fn request(&self, id: RequestId) -> Option<&Request> {
        self.pending.get(&id).map(|pending| &pending.request)
    }

    /// Returns whether the request's last error was a missing leader.
    pub(super) fn last_error_is_no_leader(&self, id: RequestId) -> bool {
        let last = self.pending.get(&id).and_then(|pending| pending.last_error.as_ref());
        last.is_some_and(|error| error.code() == ErrorCode::NotLeader)
    }

    /// Sends the request `id`. `offsets` is the resolved partition of a [`Request::ListOffsets`].
    pub(super) fn send(
        &mut self,
        id: RequestId,
        connection: &mut Connection,
        deadline: Duration,
        offsets: Option<ListOffsetsPart>,
    ) {
        let Some(pending) = self.pending.get_mut(&id) else { return };
        pending.sent = true;
        pending.tries.handle_sent();
        let api = if pending.has_explicit_replication {
            Api::CreateTopicWithReplicas
        } else {
            pending.request.wire_api()
        };
        let purpose = Purpose::Request(id);
        match &pending.request {
            Request::Metadata(body) => connection.send(api, body, Vec::new(), deadline, purpose),
            Request::CreateTopic(body) => connection.send(api, body, Vec::new(), deadline, purpose),
            Request::ListTopics(body) => connection.send(api, body, Vec::new(), deadline, purpose),
            Request::Stats(body) | Request::Stages(body) => {
                connection.send(api, body, Vec::new(), deadline, purpose);
            }
            Request::DescribeTopic(body) => connection.send(api, body, Vec::new(), deadline, purpose),
            Request::AlterTopic(body) => connection.send(api, body, Vec::new(), deadline, purpose),
            Request::AddPartitions(body) => connection.send(api, body, Vec::new(), deadline, purpose),
            Request::DeleteTopic(body) => connection.send(api, body, Vec::new(), deadline, purpose),
            Request::ListOffsets { .. } => {
                let body = ListOffsetsRequest { parts: offsets.into_iter().collect() };
                connection.send(api, &body, Vec::new(), deadline, purpose);
            }
        }
    }

    /// Handles the broker's response. Returns a topic whose cached metadata is now stale.
    ///
    /// # Errors
    /// Returns an error if the response does not match its request. The connection must then be closed.
    pub(super) fn handle_response(
        &mut self,
        now: Duration,
        id: RequestId,
        way: NodeTarget,
        body: Result<Bytes, ClientError>,
        jitter: &mut Jitter,
    ) -> Result<Option<String>, ClientError> {
        if let (Some(pending), Err(error)) = (self.pending.get_mut(&id), &body) {
            pending.tries.handle_request_error(error);
        }
        let Some(pending) = self.pending.get(&id) else { return Ok(None) };
        let outcome = match body {
            Ok(body) => match decode(&pending.request, &body) {
                Ok(outcome) => outcome,
                Err(violation) => {
                    self.handle_lost(now, id);
                    return Err(violation);
                }
            },
            Err(error) => Err(error),
        };
        match outcome {
            Err(error) if self.may_retry(id, &error) => Ok(self.repeat(now, id, error, jitter)),
            // The leader may not know the topic yet. The home node gets the next attempt.
            Err(error) if way != NodeTarget::Home && error.code() == ErrorCode::UnknownTopicOrPartition => {
                Ok(self.repeat(now, id, error, jitter))
            }
            outcome => {
                let changed = match (&outcome, &pending.request) {
                    (Ok(_), request) => request.changes().map(str::to_owned),
                    // The partition existed when its owner was looked up.
                    (Err(error), Request::ListOffsets { topic, .. })
                        if error.code() == ErrorCode::UnknownTopicOrPartition =>
                    {
                        Some(topic.clone())
                    }
                    (Err(_), _) => None,
                };
                self.finish(id, outcome.map_err(Failure::from));
                Ok(changed)
            }
        }
    }

    /// Handles a connection that was lost before the response arrived.
    pub(super) fn handle_lost(&mut self, now: Duration, id: RequestId) {
        let Some(pending) = self.pending.get_mut(&id) else { return };
        let error = ClientError::ConnectionLost { request: pending.request.wire_api().name() };
        if pending.request.is_idempotent() {
            pending.sent = false;
            pending.retry_at = now;
            pending.last_error = Some(error);
        } else {
            self.finish(id, Err(error.into()));
        }
    }

    /// Completes a request, including one that could not be sent.
    pub(super) fn finish(&mut self, id: RequestId, outcome: Result<Answer, Failure>) {
        if let Some(Pending { request, tries, .. }) = self.pending.remove(&id) {
            let changes = request.changes().is_some() || matches!(request, Request::AlterTopic(_));
            self.responses.push_back((id, outcome.map_err(|failure| tries.explain(failure, changes))));
        }
    }

    /// Fails requests whose deadline has passed.
    pub(super) fn handle_timeout(&mut self, now: Duration) {
        let expired: Vec<_> =
            self.pending.iter().filter(|(_, pending)| now >= pending.deadline).map(|(&id, _)| id).collect();
        for id in expired {
            let pending = &self.pending[&id];
            let (waited_for, last_error) =
                (pending.request.wire_api().to_string(), pending.last_error.clone());
            self.finish(id, Err(Failure::Timeout { waited_for, last_error }));
        }
    }

    /// Returns the next completed request.
    pub(super) fn poll_response(&mut self) -> Option<(RequestId, Result<Answer, ClientError>)> {
        self.responses.pop_front()
    }

    /// Returns the next deadline or retry time after `now`.
    pub(super) fn deadline(&self, now: Duration) -> Option<Duration> {
        let times = self.pending.values().flat_map(|pending| [pending.deadline, pending.retry_at]);
        times.filter(|&at| at > now).min()
    }

    fn may_retry(&self, id: RequestId, error: &ClientError) -> bool {
        let repeatable = self.pending.get(&id).is_some_and(|pending| pending.request.is_idempotent());
        // A timeout is the only rejection after which the request may still have been executed.
        error.fault() == Fault::Retriable && (repeatable || error.code() != ErrorCode::TimedOut)
    }

    fn repeat(
        &mut self,
        now: Duration,
        id: RequestId,
        error: ClientError,
        jitter: &mut Jitter,
    ) -> Option<String> {
        let pending = self.pending.get_mut(&id)?;
        pending.sent = false;
        pending.retry_at = now + jitter.delay(pending.attempts);
        pending.attempts += 1;
        pending.last_error = Some(error);
        match &pending.request {
            Request::ListOffsets { topic, .. } => Some(topic.clone()),
            _ => None,
        }
    }
}

impl ClientCore {
    /// Creates a topic with exactly the replication factor in `request`, even if that is 1; 0 selects the cluster's default. With
    /// [`Request::CreateTopic`], 1 also selects the default.
    pub fn create_topic(
        &mut self,
        now: Duration,
        request: CreateTopicRequest,
        timeout: Duration,
    ) -> RequestId {
        self.requests.take(Request::CreateTopic(request), true, now.saturating_add(timeout))
    }
}

/// Decodes the outcome from a response body. The outer error means that the body does not match the request.
fn decode(request: &Request, body: &[u8]) -> Result<Result<Answer, ClientError>, ClientError> {
    let response = match request {
        Request::Metadata(_) => Answer::Metadata(frame::decode(body)?),
        Request::ListTopics(_) => Answer::Topics(frame::decode(body)?),
        Request::Stats(_) => Answer::Stats(frame::decode(body)?),
        Request::Stages(_) => Answer::Stages(frame::decode(body)?),
        Request::DeleteTopic(_) => Answer::Deleted(frame::decode(body)?),
        Request::CreateTopic(_)
        | Request::DescribeTopic(_)
        | Request::AlterTopic(_)
        | Request::AddPartitions(_) => Answer::Topic(frame::decode(body)?),
        Request::ListOffsets { topic, partition, .. } => {
            let mut body: ListOffsetsResponse = frame::decode(body)?;
            let Some(found) = body.parts.pop().filter(|_| body.parts.is_empty()) else {
                return Err(ClientError::Protocol {
                    violation: "offsets of other partitions than asked for",
                });
            };
            if found.error != 0 {
                let code = ErrorCode::from_number(found.error);
                let description = code.map_or_else(|| "unknown error".to_owned(), message_of);
                return Ok(Err(ClientError::from_response(
                    found.error,
                    format!("offsets of {topic}/{partition}: {description}"),
                )));
            }
            Answer::Offset(found)
        }
    };
    Ok(Ok(response))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn who_asks_for_offsets_that_no_leader_reports_is_sent_to_the_health_of_the_cluster() {
        let (topic, partition) = ("orders".to_owned(), PartitionIndex(3));
        let request = Request::ListOffsets { topic, partition, timestamp: TimestampMs(0) };
        let part = ListedOffset { error: ErrorCode::NotLeader.number(), ..ListedOffset::default() };
        let response = ListOffsetsResponse { parts: vec![part] };
        let frame = frame::encode(Api::ListOffsets.number(), true, 0, 0, &response, 0);
        let reported = decode(&request, &frame[frame::HEADER_BYTES..]).unwrap().unwrap_err().to_string();
        assert!(
            reported.starts_with("offsets of orders/3: no leader can be reached; `ringmain cluster health`"),
            "{reported}"
        );
    }
}
