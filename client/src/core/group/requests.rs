//! Pending group and transaction requests, which are resent after a lost connection and fail at their deadline.

use core::fmt;
use core::time::Duration;
use std::collections::VecDeque;

use bytes::Bytes;
use ringmain_wire::collections::SortedMap;
use ringmain_wire::native::frame::{Api, Body};

use crate::core::connection::Connection;
use crate::core::links::Lane;
use crate::core::{ConsumerKey, Purpose, RequestId};
use crate::error::ClientError;

/// The body and payload of a response, or the error.
pub(crate) type GroupOutcome = Result<(Bytes, Bytes), ClientError>;

/// A request waiting to be sent, with the type of its body erased.
pub(crate) trait PendingRequest: fmt::Debug + Send {
    /// Returns the request's API.
    fn api(&self) -> Api;

    /// Sends the request on a connection.
    fn send(&self, connection: &mut Connection, deadline: Duration, purpose: Purpose);
}

/// A request with its body.
#[derive(Debug)]
pub(crate) struct TypedRequest<T> {
    pub(crate) api: Api,
    pub(crate) body: T,
}

impl<T: Body + fmt::Debug + Send> PendingRequest for TypedRequest<T> {
    fn api(&self) -> Api {
        self.api
    }

    fn send(&self, connection: &mut Connection, deadline: Duration, purpose: Purpose) {
        connection.send(self.api, &self.body, Vec::new(), deadline, purpose);
    }
}

/// A request whose body may be followed by a batch.
#[derive(Debug)]
pub(crate) struct RequestWithPayload<T> {
    pub(crate) api: Api,
    pub(crate) body: T,
    pub(crate) payload: Option<Bytes>,
}

impl<T: Body + fmt::Debug + Send> PendingRequest for RequestWithPayload<T> {
    fn api(&self) -> Api {
        self.api
    }

    fn send(&self, connection: &mut Connection, deadline: Duration, purpose: Purpose) {
        connection.send(self.api, &self.body, self.payload.iter().cloned().collect(), deadline, purpose);
    }
}

/// The pending group requests of one client.
#[derive(Debug, Default)]
pub(crate) struct GroupRequests {
    pending: SortedMap<RequestId, Pending>,
    responses: VecDeque<(RequestId, GroupOutcome)>,
}

#[derive(Debug)]
struct Pending {
    pending: Box<dyn PendingRequest>,
    lane: Lane,
    deadline: Duration,
    sent_at: Option<Duration>,
}

impl GroupRequests {
    /// Queues a request. A member's requests use their own connection, because a join can wait for as long as other members take.
    pub(in crate::core) fn submit(
        &mut self,
        id: RequestId,
        member: Option<ConsumerKey>,
        request: Box<dyn PendingRequest>,
        deadline: Duration,
    ) {
        let lane = member.map_or(Lane::Control, Lane::Group);
        self.pending.insert(id, Pending { pending: request, lane, deadline, sent_at: None });
    }

    /// Discards a request whose response is no longer needed.
    pub(in crate::core) fn forget(&mut self, id: RequestId) {
        self.pending.remove(&id);
        self.responses.retain(|(responded, _)| *responded != id);
    }

    /// Returns the requests that are ready to send, each with its lane.
    pub(in crate::core) fn due(&self) -> Vec<(RequestId, Lane)> {
        let due = self.pending.iter().filter(|(_, pending)| pending.sent_at.is_none());
        due.map(|(&id, pending)| (id, pending.lane)).collect()
    }

    /// Sends the request `id`.
    pub(in crate::core) fn send(&mut self, now: Duration, id: RequestId, connection: &mut Connection) {
        if let Some(pending) = self.pending.get_mut(&id) {
            pending.sent_at = Some(now);
            pending.pending.send(connection, pending.deadline, Purpose::Group(id));
        }
    }

    /// Returns when a request was sent, if it is an offset commit.
    pub(in crate::core) fn commit_sent_at(&self, id: RequestId) -> Option<Duration> {
        self.pending.get(&id).filter(|pending| pending.pending.api() == Api::CommitOffsets)?.sent_at
    }

    /// Handles the broker's response.
    pub(in crate::core) fn handle_response(&mut self, id: RequestId, body: GroupOutcome) {
        if self.pending.remove(&id).is_some() {
            self.responses.push_back((id, body));
        }
    }

    /// Handles a connection that was lost before the response arrived, so the request may have been executed. All requests are safe to
    /// resend except a deletion, which would then report that nothing exists, and the end of a transaction, whose producer must be
    /// notified.
    pub(in crate::core) fn handle_lost(&mut self, id: RequestId) {
        let Some(pending) = self.pending.get_mut(&id) else { return };
        let api = pending.pending.api();
        if matches!(api, Api::DeleteGroup | Api::EndTransaction) {
            self.handle_response(id, Err(ClientError::ConnectionLost { request: api.name() }));
        } else {
            pending.sent_at = None;
        }
    }

    /// Fails requests whose deadline has passed.
    pub(in crate::core) fn handle_timeout(&mut self, now: Duration) {
        let overdue = self.pending.iter().filter(|(_, pending)| now >= pending.deadline);
        let overdue: Vec<_> = overdue.map(|(&id, pending)| (id, pending.pending.api())).collect();
        for (id, api) in overdue {
            self.handle_response(id, Err(ClientError::timed_out(api.name().to_owned())));
        }
    }

    /// Returns the next completed request.
    pub(in crate::core) fn poll_response(&mut self) -> Option<(RequestId, GroupOutcome)> {
        self.responses.pop_front()
    }

    /// Returns the earliest deadline.
    pub(in crate::core) fn deadline(&self) -> Option<Duration> {
        self.pending.values().map(|pending| pending.deadline).min()
    }
}

#[cfg(test)]
mod tests {
    use ringmain_wire::native::groups::{DeleteGroupRequest, ListGroupsRequest};

    use super::*;

    #[test]
    fn only_what_may_be_asked_twice_is_asked_again_over_a_lost_connection() {
        let mut requests = GroupRequests::default();
        let list = TypedRequest { api: Api::ListGroups, body: ListGroupsRequest::default() };
        let delete = TypedRequest { api: Api::DeleteGroup, body: DeleteGroupRequest::default() };
        requests.submit(RequestId(1), None, Box::new(list), Duration::from_secs(1));
        requests.submit(RequestId(2), Some(ConsumerKey(7)), Box::new(delete), Duration::from_secs(9));
        assert_eq!(
            requests.due(),
            [(RequestId(1), Lane::Control), (RequestId(2), Lane::Group(ConsumerKey(7)))]
        );
        requests.handle_lost(RequestId(1));
        requests.handle_lost(RequestId(2));
        let lost = ClientError::ConnectionLost { request: "delete_group" };
        assert_eq!(requests.poll_response(), Some((RequestId(2), Err(lost))));
        assert_eq!(requests.due(), [(RequestId(1), Lane::Control)]);
        requests.handle_timeout(Duration::from_secs(1));
        assert!(matches!(requests.poll_response(), Some((RequestId(1), Err(ClientError::TimedOut { .. })))));
        assert_eq!((requests.poll_response(), requests.deadline()), (None, None));
    }
}
