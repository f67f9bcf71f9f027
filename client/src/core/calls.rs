//! The queue of all requests that have one response and one caller: it sends each to its destination, retries it as far as its policy
//! allows, and fails it at its deadline.

use core::fmt;
use core::time::Duration;
use std::collections::VecDeque;

use bytes::Bytes;
use ringmain_wire::collections::SortedMap;
use ringmain_wire::ids::PartitionId;
use ringmain_wire::native::errors::ErrorCode;
use ringmain_wire::native::frame::{Api, Body};

use super::attempts::AttemptTracker;
use super::backoff::Jitter;
use super::connection::Connection;
use super::links::Lane;
use super::routes::{NodeTarget, route, unknown_as_not_leader};
use super::{Answer, ClientCore, Purpose, Request, RequestId};
use crate::error::{ClientError, Fault};
use crate::progress::Failure;

/// The timeout of an [unlimited](Wait::Unlimited) call once it has been sent, which in effect is none.
const UNLIMITED: Duration = Duration::from_secs(365 * 24 * 60 * 60);

/// A request of any API, with its destination and its retry policy.
pub(crate) struct Call {
    pub(super) api: Api,
    /// What errors call it.
    pub(super) name: &'static str,
    pub(super) body: Box<dyn AnyBody>,
    pub(super) payload: Option<Bytes>,
    pub(super) destination: Destination,
    pub(super) retry: Retry,
    pub(super) wait: Wait,
    /// The request changes something, so an unknown outcome is worth reporting.
    pub(super) changes: bool,
    /// Set if the core decodes the response into an [`Answer`]. Otherwise the caller decodes it.
    pub(super) typed: Option<Request>,
}

/// Where a call is sent.
#[derive(Clone, Copy, Debug)]
pub(super) enum Destination {
    /// This connection, which other calls may use too.
    Lane(Lane),
    /// A connection of its own, for a call that waits for an object store or other nodes: responses come in request order.
    Dedicated,
    /// The leader of a partition, if that can be reached.
    Leader(PartitionId),
    /// The owner of the partition that a [`Request::ListOffsets`] names.
    NamedPartition,
}

/// When a call is sent again.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Retry {
    /// It is idempotent: after a lost connection, and after every rejection that may pass.
    Always,
    /// Only after a rejection that may pass and proves that it was not executed.
    IfNotExecuted,
    /// It is sent once.
    Never,
    /// Its caller handles rejections, and may have sent it before. The queue therefore cannot tell how far the operation got.
    ByCaller {
        /// Whether the queue sends it again after a lost connection.
        after_loss: bool,
    },
}

/// How long a response may take before its connection is considered dead.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Wait {
    /// The client's request timeout.
    RequestTimeout,
    /// Until the call's deadline.
    Deadline,
    /// It may take hours. The call's deadline only applies until it is sent.
    Unlimited,
}

/// A body whose type is erased, so that the queue is compiled only once.
pub(super) trait AnyBody: Send {
    fn send(
        &self,
        connection: &mut Connection,
        api: Api,
        payload: Vec<Bytes>,
        deadline: Duration,
        purpose: Purpose,
    );
}

impl<T: Body + Send> AnyBody for T {
    fn send(
        &self,
        connection: &mut Connection,
        api: Api,
        payload: Vec<Bytes>,
        deadline: Duration,
        purpose: Purpose,
    ) {
        connection.send(api, self, payload, deadline, purpose);
    }
}

impl Call {
    /// Creates a call that changes nothing.
    pub(crate) fn query(api: Api, body: impl Body + Send + 'static) -> Self {
        Self {
            api,
            name: api.name(),
            body: Box::new(body),
            payload: None,
            destination: Destination::Lane(Lane::Control),
            retry: Retry::Always,
            wait: Wait::RequestTimeout,
            changes: false,
            typed: None,
        }
    }

    /// Creates a call that changes nothing, for the leader of a partition.
    pub(crate) fn for_leader(partition: PartitionId, api: Api, body: impl Body + Send + 'static) -> Self {
        Self { destination: Destination::Leader(partition), ..Self::query(api, body) }
    }

    /// Creates a call that changes something, and is safe to send twice.
    pub(crate) fn change(api: Api, body: impl Body + Send + 'static) -> Self {
        Self { changes: true, ..Self::query(api, body) }
    }

    /// Has the call fail at its first rejection.
    pub(crate) fn once(self) -> Self {
        Self { retry: Retry::Never, ..self }
    }

    /// Adds the bytes that follow the body.
    pub(crate) fn with_payload(self, payload: Option<Bytes>) -> Self {
        Self { payload, ..self }
    }
}

impl fmt::Debug for Call {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.debug_struct("Call").field("api", &self.api).finish_non_exhaustive()
    }
}

/// A response that its caller decodes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Response {
    pub(crate) body: Bytes,
    pub(crate) payload: Bytes,
}

/// The calls of one client, from their submission until their outcomes are taken.
#[derive(Debug, Default)]
pub(super) struct Calls {
    pending: SortedMap<RequestId, Pending>,
    /// The outcomes of typed calls.
    answers: VecDeque<(RequestId, Result<Answer, ClientError>)>,
    /// The outcomes of all other calls.
    responses: VecDeque<(RequestId, Result<Response, ClientError>)>,
    /// The completed or discarded calls whose dedicated connections have to be closed.
    unused_lanes: Vec<RequestId>,
    next: u64,
}

/// A call without an outcome.
#[derive(Debug)]
pub(super) struct Pending {
    pub(super) call: Call,
    pub(super) last_error: Option<ClientError>,
    deadline: Duration,
    retry_at: Duration,
    /// How often it has backed off.
    retries: u32,
    /// When the attempt in flight was sent.
    sent_at: Option<Duration>,
    attempts: AttemptTracker,
}

impl Pending {
    /// Returns whether the policy has the call sent again after this rejection.
    pub(super) fn may_retry(&self, error: &ClientError) -> bool {
        error.fault() == Fault::Retriable
            && match self.call.retry {
                Retry::Always => true,
                // A timeout is the only rejection after which the request may still have been executed.
                Retry::IfNotExecuted => error.code() != ErrorCode::TimedOut,
                Retry::Never | Retry::ByCaller { .. } => false,
            }
    }

    /// Schedules another attempt.
    pub(super) fn back_off(&mut self, now: Duration, error: ClientError, jitter: &mut Jitter) {
        self.sent_at = None;
        self.retry_at = now + jitter.delay(self.retries);
        self.retries += 1;
        self.last_error = Some(error);
    }
}

impl Calls {
    /// Queues a call. It times out at `deadline`.
    pub(super) fn submit(&mut self, call: Call, deadline: Duration) -> RequestId {
        let id = RequestId(self.next);
        self.next += 1;
        let pending = Pending {
            call,
            last_error: None,
            deadline,
            retry_at: Duration::ZERO,
            retries: 0,
            sent_at: None,
            attempts: AttemptTracker::default(),
        };
        self.pending.insert(id, pending);
        id
    }

    /// Discards a call whose response is no longer needed. If it was already sent, it is still executed.
    pub(super) fn forget(&mut self, id: RequestId) {
        self.remove(id);
        self.answers.retain(|(answered, _)| *answered != id);
        self.responses.retain(|(responded, _)| *responded != id);
    }

    /// Returns a call that has no outcome yet.
    pub(super) fn get_mut(&mut self, id: RequestId) -> Option<&mut Pending> {
        self.pending.get_mut(&id)
    }

    /// Returns the next deadline or retry time after `now`.
    pub(super) fn deadline(&self, now: Duration) -> Option<Duration> {
        let times = self.pending.values().flat_map(|pending| [pending.deadline, pending.retry_at]);
        times.filter(|&at| at > now).min()
    }

    /// Handles a connection that was lost before the response arrived, so the request may have been executed.
    pub(super) fn handle_lost(&mut self, id: RequestId) {
        let Some(pending) = self.pending.get_mut(&id) else { return };
        let error = ClientError::ConnectionLost { request: pending.call.name };
        if !matches!(pending.call.retry, Retry::Always | Retry::ByCaller { after_loss: true }) {
            return self.fail(id, error.into());
        }
        pending.sent_at = None;
        // The last error of a typed call chooses its next route, and a rejection by the lost node must not.
        if pending.call.typed.is_some() {
            pending.last_error = Some(error);
        }
    }

    /// Fails the calls whose deadline has passed.
    pub(super) fn handle_timeout(&mut self, now: Duration) {
        let overdue = self.pending.iter().filter(|(_, pending)| now >= pending.deadline);
        let timeout = |(&id, pending): (&RequestId, &Pending)| {
            (
                id,
                Failure::Timeout {
                    waited_for: pending.call.name.to_owned(),
                    last_error: pending.last_error.clone(),
                },
            )
        };
        for (id, failure) in overdue.map(timeout).collect::<Vec<_>>() {
            self.fail(id, failure);
        }
    }

    /// Completes a typed call.
    pub(super) fn answer(&mut self, id: RequestId, answer: Answer) {
        self.remove(id);
        self.answers.push_back((id, Ok(answer)));
    }

    /// Fails a call, including one that could not be sent.
    pub(super) fn fail(&mut self, id: RequestId, failure: Failure) {
        let Some(Pending { call, attempts, .. }) = self.remove(id) else { return };
        let error = match (call.retry, failure) {
            (Retry::ByCaller { .. }, Failure::Error(error)) => error,
            (Retry::ByCaller { .. }, Failure::Timeout { waited_for, .. }) => {
                ClientError::timed_out(waited_for)
            }
            (_, failure) => attempts.explain(failure, call.changes),
        };
        if call.typed.is_some() {
            self.answers.push_back((id, Err(error)));
        } else {
            self.responses.push_back((id, Err(error)));
        }
    }

    /// Returns the next outcome of a typed call.
    pub(super) fn poll_answer(&mut self) -> Option<(RequestId, Result<Answer, ClientError>)> {
        self.answers.pop_front()
    }

    /// Returns the next outcome of a call whose caller decodes the response.
    pub(super) fn poll_response(&mut self) -> Option<(RequestId, Result<Response, ClientError>)> {
        self.responses.pop_front()
    }

    /// Returns the calls that are ready to send, in the order of their submission.
    fn due(&self, now: Duration) -> Vec<(RequestId, Destination)> {
        let due =
            self.pending.iter().filter(|(_, pending)| pending.sent_at.is_none() && now >= pending.retry_at);
        due.map(|(&id, pending)| (id, pending.call.destination)).collect()
    }

    fn send(&mut self, now: Duration, id: RequestId, connection: &mut Connection, request_timeout: Duration) {
        let Some(Pending { call, deadline, sent_at, attempts, .. }) = self.pending.get_mut(&id) else {
            return;
        };
        *sent_at = Some(now);
        attempts.handle_sent();
        let response_deadline = match call.wait {
            Wait::RequestTimeout => now.saturating_add(request_timeout),
            Wait::Deadline => *deadline,
            Wait::Unlimited => {
                *deadline = now.saturating_add(UNLIMITED);
                *deadline
            }
        };
        let purpose = Purpose::Call { id, is_typed: call.typed.is_some() };
        call.body.send(
            connection,
            call.api,
            call.payload.iter().cloned().collect(),
            response_deadline,
            purpose,
        );
    }

    /// Completes a call that is not typed, or schedules another attempt.
    fn handle_response(
        &mut self,
        now: Duration,
        id: RequestId,
        outcome: Result<Response, ClientError>,
        jitter: &mut Jitter,
    ) {
        let Some(pending) = self.pending.get_mut(&id) else { return };
        match outcome {
            Ok(response) => {
                self.remove(id);
                self.responses.push_back((id, Ok(response)));
            }
            Err(error) if pending.may_retry(&error) => pending.back_off(now, error, jitter),
            Err(error) => self.fail(id, error.into()),
        }
    }

    fn remove(&mut self, id: RequestId) -> Option<Pending> {
        let pending = self.pending.remove(&id)?;
        self.unused_lanes.extend(matches!(pending.call.destination, Destination::Dedicated).then_some(id));
        Some(pending)
    }
}

impl ClientCore {
    /// Submits a call. [`ClientCore::poll_response`] returns its outcome within `timeout`.
    pub(crate) fn call(&mut self, now: Duration, call: Call, timeout: Duration) -> RequestId {
        self.calls.submit(call, now.saturating_add(timeout))
    }

    /// Sends the calls that are due, and opens the connections that they need.
    pub(super) fn send_calls(&mut self, now: Duration) {
        while let Some(id) = self.calls.unused_lanes.pop() {
            self.remove_link(Lane::Dedicated(id));
        }
        for (id, destination) in self.calls.due(now) {
            let lane = match destination {
                Destination::Lane(lane) => lane,
                Destination::Dedicated => Lane::Dedicated(id),
                Destination::Leader(partition) => {
                    // Without a route, the home node says what has become of the topic.
                    let route = route(now, &mut self.cluster, &mut self.links, partition, Lane::Lookups);
                    route.map_or(Lane::Control, |route| Lane::Lookups(route.shard))
                }
                Destination::NamedPartition => match self.resolve_offset_lookup(now, id) {
                    Some(lane) => lane,
                    None => continue,
                },
            };
            self.links.want(now, lane);
            if let Some((_, connection)) = self.links.ready(lane) {
                self.calls.send(now, id, connection, self.config.request_timeout);
            }
        }
    }

    /// Handles the broker's response to a call.
    ///
    /// # Errors
    /// Returns an error if the response does not match its request. The connection must then be closed.
    pub(super) fn handle_call_response(
        &mut self,
        now: Duration,
        lane: Lane,
        id: RequestId,
        is_typed: bool,
        mut outcome: Result<Response, ClientError>,
    ) -> Result<(), ClientError> {
        if let (Some(pending), Err(error)) = (self.calls.get_mut(id), &outcome) {
            pending.attempts.handle_request_error(error);
        }
        if is_typed {
            return self.handle_typed_response(now, lane.way(), id, outcome.map(|response| response.body));
        }
        let Some(pending) = self.calls.get_mut(id) else { return Ok(()) };
        if let (Api::CommitOffsets, Some(sent_at)) = (pending.call.api, pending.sent_at) {
            self.metrics.commits_answered += 1;
            self.metrics.commit_time += now.saturating_sub(sent_at);
        }
        if let Destination::Leader(partition) = pending.call.destination {
            let not_leader = ErrorCode::NotLeader.number();
            let is_moved = outcome.as_ref().is_err_and(|error| {
                unknown_as_not_leader(&self.cluster, lane.way(), error.code().number()) == not_leader
            });
            if lane.way() == NodeTarget::Home {
                self.leaders.handle_produced(now, is_moved);
            }
            if is_moved {
                outcome = Err(ClientError::from_response(not_leader, ""));
                self.handle_moved(now, lane, &[partition]);
            }
        }
        self.calls.handle_response(now, id, outcome, &mut self.jitter);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use ringmain_wire::native::storage::StorageRequest;

    use super::*;
    use crate::Progress;

    const DEADLINE: Duration = Duration::from_secs(9);

    /// Returns whether a call that is in flight is sent again after `event`. If not, it must have failed.
    fn is_retried(call: Call, event: impl FnOnce(&mut Calls, RequestId)) -> bool {
        let mut calls = Calls::default();
        let id = calls.submit(call, DEADLINE);
        calls.get_mut(id).unwrap().sent_at = Some(Duration::ZERO);
        assert!(calls.due(Duration::ZERO).is_empty());
        event(&mut calls, id);
        let is_due = !calls.due(Duration::from_secs(1)).is_empty();
        let has_failed = calls.poll_response().is_some_and(|(_, outcome)| outcome.is_err())
            || calls.poll_answer().is_some_and(|(_, outcome)| outcome.is_err());
        assert_ne!(is_due, has_failed);
        is_due
    }

    fn refusal(code: ErrorCode) -> impl FnOnce(&mut Calls, RequestId) {
        move |calls, id| {
            calls.handle_response(
                Duration::ZERO,
                id,
                Err(ClientError::refused(code, "no")),
                &mut Jitter::new(1),
            );
        }
    }

    #[test]
    fn a_call_is_sent_again_only_where_that_is_safe() {
        fn create() -> Call {
            Request::CreateTopic(crate::CreateTopicRequest::new("orders", 1)).into_call()
        }
        // After a lost connection, a rejection without effect, and a rejection that leaves the effect open.
        let cases: [(fn() -> Call, _); 7] = [
            (|| Call::query(Api::DescribeCluster, ()), [true, true, true]),
            (create, [false, true, false]),
            (|| Call::storage(StorageRequest::BackUp), [false, false, false]),
            (|| Call::ends(crate::ShardId(0), &[]), [true, false, false]),
            (|| Call::coordinator(Api::ListGroups, ()), [true, false, false]),
            (|| Call::coordinator(Api::DeleteGroup, ()), [false, false, false]),
            (|| Call::coordinator(Api::EndTransaction, ()), [false, false, false]),
        ];
        for (call, expected) in cases {
            let retried = [
                is_retried(call(), Calls::handle_lost),
                is_retried(call(), refusal(ErrorCode::NotLeader)),
                is_retried(call(), refusal(ErrorCode::TimedOut)),
            ];
            assert_eq!(retried, expected, "{:?}", call());
            assert!(!is_retried(call(), refusal(ErrorCode::InvalidRequest)), "{:?}", call());
        }
    }

    #[test]
    fn a_retry_waits_and_the_timeout_names_the_last_rejection() {
        let mut calls = Calls::default();
        let id = calls.submit(Call::query(Api::DescribeCluster, ()), DEADLINE);
        refusal(ErrorCode::NotLeader)(&mut calls, id);
        assert!(calls.due(Duration::ZERO).is_empty());
        assert!(calls.deadline(Duration::ZERO).is_some_and(|at| at < DEADLINE));
        calls.handle_timeout(DEADLINE - Duration::from_millis(1));
        assert_eq!(calls.poll_response(), None);
        calls.handle_timeout(DEADLINE);
        let error = calls.poll_response().unwrap().1.unwrap_err();
        assert!(error.to_string().ends_with("(last error: no)"), "{error}");
        calls.handle_timeout(2 * DEADLINE);
        assert_eq!((calls.poll_response(), calls.deadline(Duration::ZERO)), (None, None));
    }

    #[test]
    fn an_unsent_call_may_have_happened_if_its_caller_retries() {
        for (call, progress) in [
            (Call::change(Api::Reassign, ()), Progress::NotSent),
            (Call::coordinator(Api::CommitOffsets, ()), Progress::Unknown),
        ] {
            let mut calls = Calls::default();
            calls.submit(call, DEADLINE);
            calls.handle_timeout(DEADLINE);
            assert_eq!(calls.poll_response().unwrap().1.unwrap_err().progress(), progress);
        }
    }
}
