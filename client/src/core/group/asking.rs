//! Questions about groups and transactions on their way: asked again when a connection is lost, given up when their time is over.

use core::fmt;
use core::time::Duration;
use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;
use ringmain_wire::native::frame::{Api, Body};

use crate::core::connection::Connection;
use crate::core::links::Lane;
use crate::core::{ConsumerKey, Purpose, RequestId};
use crate::error::ClientError;

/// A request that waits to be sent, whatever its body.
pub(crate) trait Question: fmt::Debug + Send {
    /// What it asks for.
    fn api(&self) -> Api;

    /// Puts it on a connection.
    fn send(&self, connection: &mut Connection, deadline: Duration, purpose: Purpose);
}

/// A question with its body.
#[derive(Debug)]
pub(crate) struct Asked<T> {
    pub(crate) api: Api,
    pub(crate) body: T,
}

impl<T: Body + fmt::Debug + Send> Question for Asked<T> {
    fn api(&self) -> Api {
        self.api
    }

    fn send(&self, connection: &mut Connection, deadline: Duration, purpose: Purpose) {
        connection.send(self.api, &self.body, Vec::new(), deadline, purpose);
    }
}

/// A question behind whose body a batch may follow.
#[derive(Debug)]
pub(crate) struct Loaded<T> {
    pub(crate) api: Api,
    pub(crate) body: T,
    pub(crate) payload: Option<Bytes>,
}

impl<T: Body + fmt::Debug + Send> Question for Loaded<T> {
    fn api(&self) -> Api {
        self.api
    }

    fn send(&self, connection: &mut Connection, deadline: Duration, purpose: Purpose) {
        connection.send(self.api, &self.body, self.payload.iter().cloned().collect(), deadline, purpose);
    }
}

/// Questions without an answer. Owned by one client.
#[derive(Debug, Default)]
pub(crate) struct GroupRequests {
    pending: BTreeMap<RequestId, Pending>,
    answers: VecDeque<(RequestId, Result<Bytes, ClientError>)>,
}

#[derive(Debug)]
struct Pending {
    question: Box<dyn Question>,
    lane: Lane,
    deadline: Duration,
    sent_at: Option<Duration>,
}

impl GroupRequests {
    /// Takes a question. Those of a member have a connection of their own: to join may take as long as others do.
    pub(in crate::core) fn ask(
        &mut self,
        id: RequestId,
        member: Option<ConsumerKey>,
        question: Box<dyn Question>,
        deadline: Duration,
    ) {
        let lane = member.map_or(Lane::Control, Lane::Group);
        self.pending.insert(id, Pending { question, lane, deadline, sent_at: None });
    }

    /// Nobody waits for the answer any more.
    pub(in crate::core) fn forget(&mut self, id: RequestId) {
        self.pending.remove(&id);
        self.answers.retain(|(answered, _)| *answered != id);
    }

    /// What may be sent now, and which way.
    pub(in crate::core) fn due(&self) -> Vec<(RequestId, Lane)> {
        let due = self.pending.iter().filter(|(_, pending)| pending.sent_at.is_none());
        due.map(|(&id, pending)| (id, pending.lane)).collect()
    }

    /// Sends one.
    pub(in crate::core) fn send(&mut self, now: Duration, id: RequestId, connection: &mut Connection) {
        if let Some(pending) = self.pending.get_mut(&id) {
            pending.sent_at = Some(now);
            pending.question.send(connection, pending.deadline, Purpose::Group(id));
        }
    }

    /// When a question was sent, if it is a commit of offsets.
    pub(in crate::core) fn commit_sent_at(&self, id: RequestId) -> Option<Duration> {
        self.pending.get(&id).filter(|pending| pending.question.api() == Api::CommitOffsets)?.sent_at
    }

    /// The broker answered.
    pub(in crate::core) fn handle_answer(&mut self, id: RequestId, body: Result<Bytes, ClientError>) {
        if self.pending.remove(&id).is_some() {
            self.answers.push_back((id, body));
        }
    }

    /// The connection was lost before the answer. What was asked may have been done: all of it may be asked twice, but for
    /// deleting, which says then that nothing is there, and for the end of a transaction, whose producer has to know of it.
    pub(in crate::core) fn handle_lost(&mut self, id: RequestId) {
        let Some(pending) = self.pending.get_mut(&id) else { return };
        let api = pending.question.api();
        if matches!(api, Api::DeleteGroup | Api::EndTransaction) {
            self.handle_answer(id, Err(ClientError::ConnectionLost { request: api.name() }));
        } else {
            pending.sent_at = None;
        }
    }

    /// Time passed: what is beyond its deadline is given up.
    pub(in crate::core) fn handle_timeout(&mut self, now: Duration) {
        let overdue = self.pending.iter().filter(|(_, pending)| now >= pending.deadline);
        let overdue: Vec<_> = overdue.map(|(&id, pending)| (id, pending.question.api())).collect();
        for (id, api) in overdue {
            self.handle_answer(id, Err(ClientError::TimedOut { waited_for: api.name().to_owned() }));
        }
    }

    /// The next answer.
    pub(in crate::core) fn poll_answer(&mut self) -> Option<(RequestId, Result<Bytes, ClientError>)> {
        self.answers.pop_front()
    }

    /// When time alone changes something.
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
        let list = Asked { api: Api::ListGroups, body: ListGroupsRequest::default() };
        let delete = Asked { api: Api::DeleteGroup, body: DeleteGroupRequest::default() };
        requests.ask(RequestId(1), None, Box::new(list), Duration::from_secs(1));
        requests.ask(RequestId(2), Some(ConsumerKey(7)), Box::new(delete), Duration::from_secs(9));
        assert_eq!(
            requests.due(),
            [(RequestId(1), Lane::Control), (RequestId(2), Lane::Group(ConsumerKey(7)))]
        );
        requests.handle_lost(RequestId(1));
        requests.handle_lost(RequestId(2));
        let lost = ClientError::ConnectionLost { request: "delete_group" };
        assert_eq!(requests.poll_answer(), Some((RequestId(2), Err(lost))));
        assert_eq!(requests.due(), [(RequestId(1), Lane::Control)]);
        requests.handle_timeout(Duration::from_secs(1));
        assert!(matches!(requests.poll_answer(), Some((RequestId(1), Err(ClientError::TimedOut { .. })))));
        assert_eq!((requests.poll_answer(), requests.deadline()), (None, None));
    }
}
