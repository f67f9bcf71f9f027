//! Requests about topics and offsets: one question, one answer, repeated where repeating is safe.

use core::time::Duration;
use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;
use ringmain_wire::ids::{PartitionIndex, TimestampMs};
use ringmain_wire::native::errors::ErrorCode;
use ringmain_wire::native::frame::{self, Api};
use ringmain_wire::native::messages::{
    AddPartitionsRequest, AlterTopicRequest, CreateTopicRequest, DeleteTopicRequest, DeleteTopicResponse,
    DescribeTopicRequest, ListOffsetsPart, ListOffsetsRequest, ListOffsetsResponse, ListTopicsRequest,
    ListTopicsResponse, ListedOffset, MetadataRequest, MetadataResponse, StagesResponse, StatsRequest,
    StatsResponse, TopicDescription,
};

use super::backoff::Jitter;
use super::connection::Connection;
use super::tries::Tries;
use super::{ClientCore, Purpose, RequestId};
use crate::error::{ClientError, Fault, words_of};

/// A question to the cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Request {
    /// Answered by [`Answer::Metadata`].
    Metadata(MetadataRequest),
    /// Answered by [`Answer::Topic`].
    CreateTopic(CreateTopicRequest),
    /// Answered by [`Answer::Topics`].
    ListTopics(ListTopicsRequest),
    /// Answered by [`Answer::Stats`].
    Stats(StatsRequest),
    /// Answered by [`Answer::Stages`].
    Stages(StatsRequest),
    /// Answered by [`Answer::Topic`].
    DescribeTopic(DescribeTopicRequest),
    /// Answered by [`Answer::Topic`].
    AlterTopic(AlterTopicRequest),
    /// Answered by [`Answer::Topic`].
    AddPartitions(AddPartitionsRequest),
    /// Answered by [`Answer::Deleted`].
    DeleteTopic(DeleteTopicRequest),
    /// Asks the owner of one partition; answered by [`Answer::Offset`].
    ListOffsets {
        /// The topic.
        topic: String,
        /// The partition.
        partition: PartitionIndex,
        /// The time, or one of the constants for the ends.
        timestamp: TimestampMs,
    },
}

/// The answer to a [`Request`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Answer {
    /// Topics and the owners of their partitions.
    Metadata(MetadataResponse),
    /// A topic as it is now.
    Topic(TopicDescription),
    /// All topics.
    Topics(ListTopicsResponse),
    /// What the node's shards hold and have done.
    Stats(StatsResponse),
    /// How long produce requests spend in each of their stages.
    Stages(StagesResponse),
    /// The topic is gone.
    Deleted(DeleteTopicResponse),
    /// The offset that was looked for.
    Offset(ListedOffset),
}

impl Request {
    /// Its API.
    pub const fn api(&self) -> Api {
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

    /// The topic that it changes so that metadata known before is outdated.
    fn changes(&self) -> Option<&str> {
        match self {
            Self::CreateTopic(request) => Some(&request.name),
            Self::AddPartitions(request) => Some(&request.name),
            Self::DeleteTopic(request) => Some(&request.name),
            _ => None,
        }
    }

    /// Whether its topic is another one after it, or none.
    pub(super) const fn renews(&self) -> bool {
        matches!(self, Self::CreateTopic(_) | Self::DeleteTopic(_))
    }

    /// Whether asking twice does the same as asking once, and gives the same answer.
    const fn is_repeatable(&self) -> bool {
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

/// Requests without an answer. Owned by one client.
#[derive(Debug, Default)]
pub(super) struct Requests {
    pending: BTreeMap<RequestId, Pending>,
    answers: VecDeque<(RequestId, Result<Answer, ClientError>)>,
    next: u64,
}

#[derive(Debug)]
struct Pending {
    request: Request,
    /// A topic is created under the number that tells one replica from the default.
    counts_replicas: bool,
    deadline: Duration,
    retry_at: Duration,
    attempts: u32,
    sent: bool,
    tries: Tries,
    last_error: Option<ClientError>,
}

impl Requests {
    /// Takes a question; it is given up at `deadline`.
    pub(super) fn ask(&mut self, request: Request, deadline: Duration) -> RequestId {
        self.take(request, false, deadline)
    }

    fn take(&mut self, request: Request, counts_replicas: bool, deadline: Duration) -> RequestId {
        let id = self.next_id();
        let pending = Pending {
            request,
            counts_replicas,
            deadline,
            retry_at: Duration::ZERO,
            attempts: 0,
            sent: false,
            tries: Tries::default(),
            last_error: None,
        };
        self.pending.insert(id, pending);
        id
    }

    /// A name that no question has had.
    pub(super) const fn next_id(&mut self) -> RequestId {
        let id = RequestId(self.next);
        self.next += 1;
        id
    }

    /// Nobody waits for the answer any more. What was sent is still carried out.
    pub(super) fn forget(&mut self, id: RequestId) {
        self.pending.remove(&id);
        self.answers.retain(|(answered, _)| *answered != id);
    }

    /// What may be sent now.
    pub(super) fn due(&self, now: Duration) -> Vec<RequestId> {
        let due = |pending: &Pending| !pending.sent && now >= pending.retry_at;
        self.pending.iter().filter(|(_, pending)| due(pending)).map(|(&id, _)| id).collect()
    }

    /// The question behind an id that [`Requests::due`] gave.
    pub(super) fn request(&self, id: RequestId) -> Option<&Request> {
        self.pending.get(&id).map(|pending| &pending.request)
    }

    /// Whether its last answer was that somebody is missing who leads.
    pub(super) fn met_no_leader(&self, id: RequestId) -> bool {
        let last = self.pending.get(&id).and_then(|pending| pending.last_error.as_ref());
        last.is_some_and(|error| error.code() == ErrorCode::NotLeader)
    }

    /// Sends one; `offsets` places a [`Request::ListOffsets`].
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
        let api = if pending.counts_replicas { Api::CreateTopicWithReplicas } else { pending.request.api() };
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

    /// The broker answered. Returns a topic of which what is known is outdated.
    ///
    /// # Errors
    /// When the answer does not fit its request; the connection has to be closed.
    pub(super) fn handle_answer(
        &mut self,
        now: Duration,
        id: RequestId,
        body: Result<Bytes, ClientError>,
        jitter: &mut Jitter,
    ) -> Result<Option<String>, ClientError> {
        if let (Some(pending), Err(error)) = (self.pending.get_mut(&id), &body) {
            pending.tries.handle_refusal_of_question(error);
        }
        if body.as_ref().is_err_and(|error| error.code() == ErrorCode::UnsupportedVersion)
            && self.ask_as_before(id)
        {
            return Ok(None);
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
            Err(error) if self.may_repeat(id, &error) => Ok(self.repeat(now, id, error, jitter)),
            outcome => {
                let changed = match (&outcome, &pending.request) {
                    (Ok(_), request) => request.changes().map(str::to_owned),
                    // It was there when the owner was looked up.
                    (Err(error), Request::ListOffsets { topic, .. })
                        if error.code() == ErrorCode::UnknownTopicOrPartition =>
                    {
                        Some(topic.clone())
                    }
                    (Err(_), _) => None,
                };
                self.finish(id, outcome);
                Ok(changed)
            }
        }
    }

    /// The broker does not know the number under which a topic was to be created: it is asked under the former one, where 1 is the
    /// default. Whether that is so.
    fn ask_as_before(&mut self, id: RequestId) -> bool {
        let Some(pending) = self.pending.get_mut(&id).filter(|pending| pending.counts_replicas) else {
            return false;
        };
        if let Request::CreateTopic(request) = &mut pending.request {
            request.replication_factor = request.replication_factor.max(1);
        }
        (pending.counts_replicas, pending.sent) = (false, false);
        true
    }

    /// The connection was lost before the answer.
    pub(super) fn handle_lost(&mut self, now: Duration, id: RequestId) {
        let Some(pending) = self.pending.get_mut(&id) else { return };
        let error = ClientError::ConnectionLost { request: pending.request.api().name() };
        if pending.request.is_repeatable() {
            pending.sent = false;
            pending.retry_at = now;
            pending.last_error = Some(error);
        } else {
            self.finish(id, Err(error));
        }
    }

    /// It cannot even be sent.
    pub(super) fn finish(&mut self, id: RequestId, outcome: Result<Answer, ClientError>) {
        if let Some(Pending { request, tries, .. }) = self.pending.remove(&id) {
            let changes = request.changes().is_some() || matches!(request, Request::AlterTopic(_));
            self.answers.push_back((id, outcome.map_err(|error| tries.explain(error, changes))));
        }
    }

    /// Time passed: what is beyond its deadline is given up.
    pub(super) fn handle_timeout(&mut self, now: Duration) {
        let expired: Vec<_> =
            self.pending.iter().filter(|(_, pending)| now >= pending.deadline).map(|(&id, _)| id).collect();
        for id in expired {
            let pending = &self.pending[&id];
            let last = pending.last_error.as_ref().map(|error| format!(" (last error: {error})"));
            let waited_for = format!("{}{}", pending.request.api(), last.unwrap_or_default());
            self.finish(id, Err(ClientError::TimedOut { waited_for }));
        }
    }

    /// The next answer.
    pub(super) fn poll_answer(&mut self) -> Option<(RequestId, Result<Answer, ClientError>)> {
        self.answers.pop_front()
    }

    /// When time alone changes something after `now`.
    pub(super) fn deadline(&self, now: Duration) -> Option<Duration> {
        let times = self.pending.values().flat_map(|pending| [pending.deadline, pending.retry_at]);
        times.filter(|&at| at > now).min()
    }

    fn may_repeat(&self, id: RequestId, error: &ClientError) -> bool {
        let repeatable = self.pending.get(&id).is_some_and(|pending| pending.request.is_repeatable());
        // A time-out is the one refusal that may have been carried out all the same.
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
    /// Creates a topic with as many replicas as `request` says, be it one; 0 asks for the default of the cluster. Under
    /// [`Request::CreateTopic`] 1 does, too, and so it does where the broker does not know the difference yet.
    pub fn create_topic(
        &mut self,
        now: Duration,
        request: CreateTopicRequest,
        timeout: Duration,
    ) -> RequestId {
        self.requests.take(Request::CreateTopic(request), true, now.saturating_add(timeout))
    }
}

/// The outcome that a body tells; the outer error says that the body does not fit the request.
fn decode(request: &Request, body: &[u8]) -> Result<Result<Answer, ClientError>, ClientError> {
    let answer = match request {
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
                let words = code.map_or_else(|| "unknown error".to_owned(), words_of);
                return Ok(Err(ClientError::refused(
                    found.error,
                    format!("offsets of {topic}/{partition}: {words}"),
                )));
            }
            Answer::Offset(found)
        }
    };
    Ok(Ok(answer))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn who_asks_for_offsets_that_no_leader_tells_is_sent_to_the_health_of_the_cluster() {
        let (topic, partition) = ("orders".to_owned(), PartitionIndex(3));
        let request = Request::ListOffsets { topic, partition, timestamp: TimestampMs(0) };
        let part = ListedOffset { error: ErrorCode::NotLeader.number(), ..ListedOffset::default() };
        let answer = ListOffsetsResponse { parts: vec![part] };
        let frame = frame::encode(Api::ListOffsets.number(), true, 0, 0, &answer, 0);
        let told = decode(&request, &frame[frame::HEADER_BYTES..]).unwrap().unwrap_err().to_string();
        assert!(
            told.starts_with("offsets of orders/3: no leader can be reached; `ringmain cluster health`"),
            "{told}"
        );
    }
}
