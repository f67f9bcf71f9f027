//! Requests about topics and offsets, whose responses the core decodes because they affect its metadata and routes.

use core::time::Duration;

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

use super::calls::{Call, Destination, Retry};
use super::links::Lane;
use super::liveness::LeaderNeed;
use super::routes::{NodeTarget, route, route_home};
use super::{ClientCore, RequestId};
use crate::error::{ClientError, Fault, message_of};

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
    pub(super) fn into_call(self) -> Call {
        // A second attempt would find the first one's change, and fail.
        let once = |call| Call { retry: Retry::IfNotExecuted, ..call };
        let call = match self.clone() {
            Self::Metadata(body) => Call::query(Api::Metadata, body),
            Self::ListTopics(body) => Call::query(Api::ListTopics, body),
            Self::Stats(body) => Call::query(Api::Stats, body),
            Self::Stages(body) => Call::query(Api::Stages, body),
            Self::DescribeTopic(body) => Call::query(Api::DescribeTopic, body),
            Self::AlterTopic(body) => Call::change(Api::AlterTopic, body),
            Self::CreateTopic(body) => once(Call::change(Api::CreateTopic, body)),
            Self::AddPartitions(body) => once(Call::change(Api::AddPartitions, body)),
            Self::DeleteTopic(body) => once(Call::change(Api::DeleteTopic, body)),
            // It gets its body once the topic's ID is known.
            Self::ListOffsets { .. } => {
                Call { destination: Destination::NamedPartition, ..Call::query(Api::ListOffsets, ()) }
            }
        };
        Call { typed: Some(self), ..call }
    }
}

impl ClientCore {
    /// Submits a request. Its outcome is reported as [`Event::Answered`](super::Event::Answered) within `timeout`.
    pub fn ask(&mut self, now: Duration, request: Request, timeout: Duration) -> RequestId {
        self.call(now, request.into_call(), timeout)
    }

    /// Creates a topic with exactly the replication factor in `request`, even if that is 1; 0 selects the cluster's default. With
    /// [`Request::CreateTopic`], 1 also selects the default.
    pub fn create_topic(
        &mut self,
        now: Duration,
        request: CreateTopicRequest,
        timeout: Duration,
    ) -> RequestId {
        self.call(
            now,
            Call { api: Api::CreateTopicWithReplicas, ..Request::CreateTopic(request).into_call() },
            timeout,
        )
    }

    /// Gives a [`Request::ListOffsets`] its body and returns its lane. Returns `None` if it has to wait for metadata, or has failed.
    pub(super) fn resolve_offset_lookup(&mut self, now: Duration, id: RequestId) -> Option<Lane> {
        let pending = self.calls.get_mut(id)?;
        let Some(Request::ListOffsets { topic, partition, timestamp }) = &pending.call.typed else {
            unreachable!("no other call names a partition")
        };
        let found = self.cluster.want(topic).transpose()?.and_then(|topic| topic.partition(*partition));
        let partition = match found {
            Ok(partition) => partition,
            Err(error) => {
                // The topic may have gained partitions since its metadata was fetched.
                self.cluster.mark_stale(topic);
                self.calls.fail(id, error.into());
                return None;
            }
        };
        // The client may reach a leader that its home node cannot.
        let route = if pending.last_error.as_ref().is_some_and(is_no_leader) {
            route(now, &mut self.cluster, &mut self.links, partition, Lane::Requests)
        } else {
            route_home(&self.cluster, partition)
        }?;
        let part =
            ListOffsetsPart { topic: partition.topic, partition: partition.index, timestamp: *timestamp };
        pending.call.body = Box::new(ListOffsetsRequest { parts: vec![part] });
        Some(Lane::Requests(route.shard))
    }

    /// Handles the broker's response to a [`Request`].
    ///
    /// # Errors
    /// Returns an error if the response does not match its request. The connection must then be closed.
    pub(super) fn handle_typed_response(
        &mut self,
        now: Duration,
        way: NodeTarget,
        id: RequestId,
        body: Result<Bytes, ClientError>,
    ) -> Result<(), ClientError> {
        // This counts even if the caller has given up.
        if body.as_ref().is_err_and(is_no_leader) {
            self.leaders.handle_missing(now, LeaderNeed::ControlRequests);
        }
        let Some(pending) = self.calls.get_mut(id) else { return Ok(()) };
        let request = pending.call.typed.as_ref().expect("the call is typed");
        if !body.as_ref().is_err_and(|error| error.fault() == Fault::Retriable)
            && pending.last_error.as_ref().is_some_and(is_no_leader)
        {
            self.leaders.handle_found(LeaderNeed::ControlRequests);
        }
        let error = match body.map_or_else(|error| Ok(Err(error)), |body| decode(request, &body)) {
            Ok(Ok(answer)) => {
                match request {
                    Request::CreateTopic(CreateTopicRequest { name, .. })
                    | Request::DeleteTopic(DeleteTopicRequest { name, .. }) => {
                        self.cluster.handle_created_or_deleted(name);
                    }
                    Request::AddPartitions(request) => self.cluster.mark_stale(&request.name),
                    _ => {}
                }
                self.calls.answer(id, answer);
                return Ok(());
            }
            Ok(Err(error)) => error,
            Err(violation) => {
                self.calls.handle_lost(id);
                return Err(violation);
            }
        };
        let is_unknown = error.code() == ErrorCode::UnknownTopicOrPartition;
        // The leader may not know the topic yet. The home node gets the next attempt.
        let is_retried = pending.may_retry(&error) || is_unknown && way != NodeTarget::Home;
        // The partition existed, and had this owner, when its metadata was fetched.
        if let Request::ListOffsets { topic, .. } = request
            && (is_retried || is_unknown)
        {
            self.cluster.mark_stale(topic);
        }
        if is_retried {
            pending.back_off(now, error, &mut self.jitter);
        } else {
            self.calls.fail(id, error.into());
        }
        Ok(())
    }
}

fn is_no_leader(error: &ClientError) -> bool {
    error.code() == ErrorCode::NotLeader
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
