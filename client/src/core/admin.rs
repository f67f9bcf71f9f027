//! Administrative requests, which go to any broker or to the leader of a partition, and whose responses the caller decodes.

use core::fmt;
use core::time::Duration;
use std::collections::VecDeque;

use bytes::Bytes;
use ringmain_wire::collections::SortedMap;
use ringmain_wire::ids::PartitionId;
use ringmain_wire::native::backups::BackupRequest;
use ringmain_wire::native::errors::ErrorCode;
use ringmain_wire::native::frame::{Api, Body};
use ringmain_wire::native::layout::{DecommissionRequest, ReassignRequest, RecoverRequest};
use ringmain_wire::native::mirror::CreateMirrorRequest;
use ringmain_wire::native::storage::StorageRequest;

use super::attempts::AttemptTracker;
use super::backoff::Jitter;
use super::connection::Connection;
use super::links::Lane;
use super::routes::{NodeTarget, route, unknown_as_not_leader};
use super::{Purpose, RequestId};
use crate::error::{ClientError, Fault};
use crate::progress::Failure;

/// The timeout of a long request once it has been sent, which in effect is none.
const LONG_TIMEOUT: Duration = Duration::from_secs(365 * 24 * 60 * 60);

/// A request of any API. It must be safe to send twice, unless it is long.
pub(crate) struct AdminRequest {
    api: Api,
    body: Box<dyn AnyBody>,
    /// The request changes something, so an unknown outcome is worth reporting.
    changes: bool,
    /// The request waits for an object store or other nodes, and so needs its own connection: responses come in request order.
    is_dedicated: bool,
    /// The request may take hours. It is then sent only once, and the timeout only applies until then.
    is_long: bool,
    /// The partition whose leader gets the request, if that can be reached.
    partition: Option<PartitionId>,
}

trait AnyBody: Send + Sync {
    fn send(&self, connection: &mut Connection, api: Api, deadline: Duration, purpose: Purpose);
}

impl<T: Body + Send + Sync> AnyBody for T {
    fn send(&self, connection: &mut Connection, api: Api, deadline: Duration, purpose: Purpose) {
        connection.send(api, self, Vec::new(), deadline, purpose);
    }
}

impl AdminRequest {
    /// Creates a request that changes nothing.
    pub(crate) fn query(api: Api, body: impl Body + Send + Sync + 'static) -> Self {
        Self {
            api,
            body: Box::new(body),
            changes: false,
            is_dedicated: false,
            is_long: false,
            partition: None,
        }
    }

    /// Creates a request that changes nothing, for the leader of a partition.
    pub(crate) fn for_leader(
        partition: PartitionId,
        api: Api,
        body: impl Body + Send + Sync + 'static,
    ) -> Self {
        Self { partition: Some(partition), ..Self::query(api, body) }
    }

    /// Creates a request that changes something.
    pub(crate) fn change(api: Api, body: impl Body + Send + Sync + 'static) -> Self {
        Self { changes: true, ..Self::query(api, body) }
    }

    /// Creates a request about the tier, backups or mirrors.
    pub(crate) fn storage(request: StorageRequest) -> Self {
        let changes = request.alters();
        let is_long = changes || matches!(request, StorageRequest::VerifyBackup { .. });
        let is_dedicated =
            is_long || matches!(request, StorageRequest::ListBackups | StorageRequest::Mirror(_));
        let api = if changes { Api::AlterStorage } else { Api::DescribeStorage };
        Self { changes, is_dedicated, is_long, ..Self::query(api, request) }
    }

    /// Creates a request for a mirror with further options.
    pub(crate) fn create_mirror(request: CreateMirrorRequest) -> Self {
        Self { changes: true, is_dedicated: true, is_long: true, ..Self::query(Api::CreateMirror, request) }
    }

    /// Creates a request about full backups, gaps or lost partitions.
    pub(crate) fn backup(request: BackupRequest) -> Self {
        let (changes, is_long) = (
            request.alters(),
            !matches!(
                request,
                BackupRequest::ListGaps(_)
                    | BackupRequest::ListBackups
                    | BackupRequest::DescribeMirror(_)
                    | BackupRequest::ListFormerNames
                    | BackupRequest::ListMirrorDenials
            ),
        );
        let api = if changes { Api::AlterBackups } else { Api::DescribeBackups };
        Self { changes, is_dedicated: is_long, is_long, ..Self::query(api, request) }
    }
}

impl fmt::Debug for AdminRequest {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.debug_struct("AdminRequest").field("api", &self.api).finish_non_exhaustive()
    }
}

/// The raw response body, or an error.
type Outcome = Result<Bytes, ClientError>;

/// The pending administrative requests of one client.
#[derive(Debug, Default)]
pub(super) struct AdminRequests {
    pending: SortedMap<RequestId, Pending>,
    responses: VecDeque<(RequestId, Outcome)>,
    /// The completed or discarded requests whose dedicated connections have to be closed.
    unused_lanes: Vec<RequestId>,
}

#[derive(Debug)]
struct Pending {
    request: AdminRequest,
    deadline: Duration,
    retry_at: Duration,
    attempts: u32,
    sent: bool,
    tries: AttemptTracker,
    last_error: Option<ClientError>,
}

impl Pending {
    fn is_due(&self, now: Duration) -> bool {
        !self.sent && now >= self.retry_at
    }

    fn send(&mut self, id: RequestId, connection: &mut Connection, deadline: Duration) {
        self.sent = true;
        self.tries.handle_sent();
        self.request.body.send(connection, self.request.api, deadline, Purpose::Admin(id));
    }
}

impl AdminRequests {
    /// Queues a request. It times out at `deadline`.
    pub(super) fn submit(&mut self, id: RequestId, request: AdminRequest, deadline: Duration) {
        let pending = Pending {
            request,
            deadline,
            retry_at: Duration::ZERO,
            attempts: 0,
            sent: false,
            tries: AttemptTracker::default(),
            last_error: None,
        };
        self.pending.insert(id, pending);
    }

    /// Discards a request whose response is no longer needed.
    pub(super) fn forget(&mut self, id: RequestId) {
        self.remove(id);
        self.responses.retain(|(responded, _)| *responded != id);
    }

    /// Sends all requests that are due on the control connection.
    pub(super) fn send(&mut self, now: Duration, connection: &mut Connection, deadline: Duration) {
        for (&id, pending) in &mut self.pending {
            if pending.is_due(now) && !pending.request.is_dedicated && pending.request.partition.is_none() {
                pending.send(id, connection, deadline);
            }
        }
    }

    /// Returns the requests that are due on dedicated connections.
    pub(super) fn due_dedicated(&self, now: Duration) -> Vec<RequestId> {
        let due =
            self.pending.iter().filter(|(_, pending)| pending.is_due(now) && pending.request.is_dedicated);
        due.map(|(&id, _)| id).collect()
    }

    /// Sends a request from [`Self::due_dedicated`].
    pub(super) fn send_dedicated(&mut self, now: Duration, id: RequestId, connection: &mut Connection) {
        let Some(pending) = self.pending.get_mut(&id) else { return };
        if pending.request.is_long {
            pending.deadline = now.saturating_add(LONG_TIMEOUT);
        }
        pending.send(id, connection, pending.deadline);
    }

    /// Returns a request whose dedicated connection is no longer needed.
    pub(super) fn poll_unused_lane(&mut self) -> Option<RequestId> {
        self.unused_lanes.pop()
    }

    /// Handles the broker's response.
    pub(super) fn handle_response(
        &mut self,
        now: Duration,
        id: RequestId,
        body: Outcome,
        jitter: &mut Jitter,
    ) {
        let Some(pending) = self.pending.get_mut(&id) else { return };
        if let Err(error) = &body {
            pending.tries.handle_request_error(error);
        }
        if !pending.request.is_long && body.as_ref().is_err_and(|error| error.fault() == Fault::Retriable) {
            pending.sent = false;
            pending.retry_at = now + jitter.delay(pending.attempts);
            pending.attempts += 1;
            pending.last_error = body.err();
        } else {
            self.finish(id, body.map_err(Failure::from));
        }
    }

    /// Queues a request again after its connection was lost, or fails it if it is long.
    pub(super) fn handle_lost(&mut self, id: RequestId) {
        let Some(pending) = self.pending.get_mut(&id) else { return };
        pending.sent = false;
        if pending.request.is_long {
            let request = pending.request.api.name();
            self.finish(id, Err(ClientError::ConnectionLost { request }.into()));
        }
    }

    /// Fails requests whose deadline has passed.
    pub(super) fn handle_timeout(&mut self, now: Duration) {
        let overdue = self.pending.iter().filter(|(_, pending)| now >= pending.deadline);
        for (id, api) in overdue.map(|(&id, pending)| (id, pending.request.api)).collect::<Vec<_>>() {
            let last_error = self.pending.get_mut(&id).and_then(|pending| pending.last_error.take());
            self.finish(id, Err(Failure::Timeout { waited_for: api.to_string(), last_error }));
        }
    }

    /// Returns the next completed request.
    pub(super) fn poll_response(&mut self) -> Option<(RequestId, Outcome)> {
        self.responses.pop_front()
    }

    /// Returns the next deadline or retry time after `now`.
    pub(super) fn deadline(&self, now: Duration) -> Option<Duration> {
        let times = self.pending.values().flat_map(|pending| [pending.deadline, pending.retry_at]);
        times.filter(|&at| at > now).min()
    }

    fn remove(&mut self, id: RequestId) -> Option<Pending> {
        let pending = self.pending.remove(&id)?;
        self.unused_lanes.extend(pending.request.is_dedicated.then_some(id));
        Some(pending)
    }

    fn finish(&mut self, id: RequestId, outcome: Result<Bytes, Failure>) {
        if let Some(Pending { request, tries, .. }) = self.remove(id) {
            self.responses
                .push_back((id, outcome.map_err(|failure| tries.explain(failure, request.changes))));
        }
    }
}

impl super::ClientCore {
    /// Sends the requests for partition leaders that are due.
    pub(super) fn send_to_leaders(&mut self, now: Duration) {
        for (&id, pending) in &mut self.admin_requests.pending {
            let Some(partition) = pending.request.partition.filter(|_| pending.is_due(now)) else { continue };
            // Without a route, the home node says what has become of the topic.
            let route = route(now, &mut self.cluster, &mut self.links, partition, Lane::Lookups);
            let lane = route.map_or(Lane::Control, |route| Lane::Lookups(route.shard));
            self.links.want(now, lane);
            if let Some((_, connection)) = self.links.ready(lane) {
                pending.send(id, connection, now.saturating_add(self.config.request_timeout));
            }
        }
    }

    pub(super) fn handle_admin_response(
        &mut self,
        now: Duration,
        lane: Lane,
        id: RequestId,
        mut body: Outcome,
    ) {
        if let Some(partition) = self.admin_requests.pending.get(&id).and_then(|it| it.request.partition) {
            let not_leader = ErrorCode::NotLeader.number();
            let is_moved = body.as_ref().is_err_and(|it| {
                unknown_as_not_leader(&self.cluster, lane.way(), it.code().number()) == not_leader
            });
            if lane.way() == NodeTarget::Home {
                self.leaders.handle_produced(now, is_moved);
            }
            if is_moved {
                body = Err(ClientError::from_response(not_leader, ""));
                self.handle_moved(now, lane, &[partition]);
            }
        }
        self.admin_requests.handle_response(now, id, body, &mut self.jitter);
    }

    /// Discards what is known about the name that an undeleted topic has taken.
    pub(crate) fn handle_undeleted(&mut self, name: &str) {
        self.cluster.handle_created_or_deleted(name);
    }

    /// Requests partition moves, for drivers that observe the result themselves.
    pub fn reassign(&mut self, now: Duration, request: ReassignRequest, timeout: Duration) -> RequestId {
        self.send_admin(now, AdminRequest::change(Api::Reassign, request), timeout)
    }

    /// Requests the decommissioning of a node, for drivers that observe the result themselves.
    pub fn decommission(
        &mut self,
        now: Duration,
        request: DecommissionRequest,
        timeout: Duration,
    ) -> RequestId {
        self.send_admin(now, AdminRequest::change(Api::Decommission, request), timeout)
    }

    /// Requests that the cluster continue without lost disks, for drivers that observe the result themselves.
    pub fn recover(&mut self, now: Duration, request: RecoverRequest, timeout: Duration) -> RequestId {
        self.send_admin(now, AdminRequest::change(Api::Recover, request), timeout)
    }
}

#[cfg(test)]
mod tests {
    use ringmain_wire::native::errors::ErrorCode;

    use super::*;

    #[test]
    fn a_refusal_that_passes_is_asked_again_until_the_time_is_over() {
        let (mut requests, mut jitter) = (AdminRequests::default(), Jitter::new(1));
        let refused = |code: ErrorCode| Err(ClientError::from_response(code.number(), String::new()));
        requests.submit(RequestId(1), AdminRequest::query(Api::DescribeCluster, ()), Duration::from_secs(1));
        requests.handle_response(Duration::ZERO, RequestId(1), refused(ErrorCode::NotLeader), &mut jitter);
        assert_eq!(requests.poll_response(), None);
        assert!(requests.deadline(Duration::ZERO).is_some_and(|at| at < Duration::from_secs(1)));
        requests.handle_timeout(Duration::from_secs(1));
        assert!(matches!(requests.poll_response(), Some((_, Err(ClientError::TimedOut { .. })))));

        requests.submit(RequestId(2), AdminRequest::query(Api::DescribeCluster, ()), Duration::from_secs(9));
        let unsupported = refused(ErrorCode::UnsupportedVersion);
        requests.handle_response(Duration::ZERO, RequestId(2), unsupported.clone(), &mut jitter);
        assert_eq!(requests.poll_response(), Some((RequestId(2), unsupported)));
    }
}
