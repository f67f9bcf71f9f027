//! Requests to any broker that were added after [`Request`](super::Request) was first released. Programs match that enum exhaustively, so
//! it cannot gain variants.

use core::time::Duration;
use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;
use ringmain_wire::ids::{PartitionIndex, TopicId};
use ringmain_wire::native::drain::DrainRequest;
use ringmain_wire::native::frame::Api;
use ringmain_wire::native::hot::HotRequest;
use ringmain_wire::native::layout::{DecommissionRequest, LayoutRequest, ReassignRequest, RecoverRequest};
use ringmain_wire::native::messages::{
    ACKS_CHECK_ONLY, DescribeTopicRequest, MetadataRequest, ProducePart, ProduceRequest,
};
use ringmain_wire::native::permissions::{AlterAclsRequest, AuthorizedOperationsRequest};
use ringmain_wire::native::quotas::QuotaEntry;
use ringmain_wire::native::settings::SettingOverride;
use ringmain_wire::native::status::ClusterStatusRequest;
use ringmain_wire::native::storage::StorageRequest;
use ringmain_wire::native::trash::{PurgeTopicRequest, UndeleteTopicRequest};
use ringmain_wire::native::users::AlterUserRequest;
use ringmain_wire::native::vouching::CheckPasswordRequest;

use super::attempts::AttemptTracker;
use super::backoff::Jitter;
use super::connection::Connection;
use super::{Purpose, RequestId};
use crate::error::{ClientError, Fault};

/// The timeout of a long request once it has been sent, which in effect is none.
const LONG_TIMEOUT: Duration = Duration::from_secs(365 * 24 * 60 * 60);

/// A request. Each one is safe to send twice, unless it [is long](Self::is_long).
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Inquiry {
    /// Describes the cluster's nodes.
    Cluster,
    /// Returns the status of a topic's replicas.
    Replicas(String),
    /// Lists the topics that the responding node knows.
    Topics,
    /// Returns the IO driver of each node.
    Drivers,
    /// Lists users.
    Users,
    /// Creates, changes or deletes a user.
    AlterUser(AlterUserRequest),
    /// Returns the disk usage of topics on the responding node.
    TopicSizes,
    /// Returns the partitions that cause most of their shard's load.
    Hot(HotRequest),
    /// What every node stores and leads.
    Status(ClusterStatusRequest),
    /// Lists ACLs.
    Acls,
    /// Changes ACLs.
    AlterAcls(AlterAclsRequest),
    /// Returns the operations that this client may perform.
    AuthorizedOperations(AuthorizedOperationsRequest),
    /// Lists quotas.
    Quotas,
    /// Changes quotas.
    AlterQuota(QuotaEntry),
    /// Lists the runtime settings.
    Settings,
    /// Sets or resets a runtime setting.
    AlterSetting(SettingOverride),
    /// Returns the placement of partitions and the moves in progress.
    Layout(LayoutRequest),
    /// Moves partitions.
    Reassign(ReassignRequest),
    /// Decommissions a node.
    Decommission(DecommissionRequest),
    /// Reports what continuing without lost disks would lose, or accepts that loss.
    Recover(RecoverRequest),
    /// Starts, ends or inspects the drain of a node.
    Drain(DrainRequest),
    /// Verifies the password of a gateway caller.
    CheckPassword(CheckPasswordRequest),
    /// Checks whether this client may write to a topic.
    CheckWrite(TopicId),
    /// A request about the tier or backups.
    Storage(StorageRequest),
    /// Lists the topics in the trash.
    DeletedTopics,
    /// Takes a topic out of the trash.
    Undelete(UndeleteTopicRequest),
    /// Deletes a topic in the trash for good.
    Purge(PurgeTopicRequest),
}

impl Inquiry {
    /// Returns whether the request may take hours. It is then sent only once, and the timeout only applies until then.
    const fn is_long(&self) -> bool {
        matches!(self, Self::Storage(request) if request.alters() || matches!(request, StorageRequest::VerifyBackup { .. }))
    }

    /// Returns whether the request waits for an object store or other nodes, and so needs its own connection: responses come in request order.
    const fn is_dedicated(&self) -> bool {
        self.is_long()
            || matches!(self, Self::Storage(StorageRequest::ListBackups | StorageRequest::Mirror(_)))
    }

    const fn changes(&self) -> bool {
        if let Self::Storage(request) = self {
            return request.alters();
        }
        matches!(
            self,
            Self::AlterUser(_)
                | Self::AlterAcls(_)
                | Self::AlterQuota(_)
                | Self::AlterSetting(_)
                | Self::Reassign(_)
                | Self::Undelete(_)
                | Self::Purge(_)
                | Self::Decommission(_)
                | Self::Recover(_)
                | Self::Drain(DrainRequest { is_drained: Some(_), .. })
        )
    }

    const fn api(&self) -> Api {
        match self {
            Self::Cluster => Api::DescribeCluster,
            Self::Replicas(_) => Api::DescribeReplicas,
            Self::Topics => Api::Leaders,
            Self::Drivers => Api::Drivers,
            Self::DeletedTopics => Api::ListDeletedTopics,
            Self::Undelete(_) => Api::UndeleteTopic,
            Self::Purge(_) => Api::PurgeTopic,
            Self::Users => Api::ListUsers,
            Self::AlterUser(_) => Api::AlterUser,
            Self::TopicSizes => Api::TopicSizes,
            Self::Hot(_) => Api::HotPartitions,
            Self::Status(_) => Api::ClusterStatus,
            Self::Acls => Api::ListAcls,
            Self::AlterAcls(_) => Api::AlterAcls,
            Self::AuthorizedOperations(_) => Api::AuthorizedOperations,
            Self::Quotas => Api::ListQuotas,
            Self::AlterQuota(_) => Api::AlterQuota,
            Self::Settings => Api::DescribeSettings,
            Self::AlterSetting(_) => Api::AlterSettings,
            Self::Layout(_) => Api::Layout,
            Self::Reassign(_) => Api::Reassign,
            Self::Decommission(_) => Api::Decommission,
            Self::Recover(_) => Api::Recover,
            Self::Drain(_) => Api::Drain,
            Self::CheckPassword(_) => Api::CheckPassword,
            Self::CheckWrite(_) => Api::Produce,
            Self::Storage(request) if request.alters() => Api::AlterStorage,
            Self::Storage(_) => Api::DescribeStorage,
        }
    }
}

/// The raw response body, or an error.
type Outcome = Result<Bytes, ClientError>;

/// The pending inquiries of one client.
#[derive(Debug, Default)]
pub(super) struct AdminRequests {
    pending: BTreeMap<RequestId, Pending>,
    responses: VecDeque<(RequestId, Outcome)>,
    /// The completed or discarded requests whose dedicated connections have to be closed.
    unused_lanes: Vec<RequestId>,
}

#[derive(Debug)]
struct Pending {
    inquiry: Inquiry,
    deadline: Duration,
    retry_at: Duration,
    attempts: u32,
    sent: bool,
    tries: AttemptTracker,
}

impl Pending {
    fn is_due(&self, now: Duration) -> bool {
        !self.sent && now >= self.retry_at
    }

    fn send(&mut self, id: RequestId, connection: &mut Connection, deadline: Duration) {
        self.sent = true;
        self.tries.handle_sent();
        let (api, purpose) = (self.inquiry.api(), Purpose::Inquiry(id));
        match &self.inquiry {
            Inquiry::Cluster
            | Inquiry::Drivers
            | Inquiry::Users
            | Inquiry::DeletedTopics
            | Inquiry::Acls
            | Inquiry::Quotas
            | Inquiry::Settings
            | Inquiry::TopicSizes => {
                connection.send(api, &(), Vec::new(), deadline, purpose);
            }
            Inquiry::Replicas(name) => {
                let body = DescribeTopicRequest { name: name.clone() };
                connection.send(api, &body, Vec::new(), deadline, purpose);
            }
            Inquiry::Status(body) => {
                connection.send(api, body, Vec::new(), deadline, purpose);
            }
            Inquiry::Hot(body) => {
                connection.send(api, body, Vec::new(), deadline, purpose);
            }
            Inquiry::Undelete(body) => {
                connection.send(api, body, Vec::new(), deadline, purpose);
            }
            Inquiry::Purge(body) => {
                connection.send(api, body, Vec::new(), deadline, purpose);
            }
            Inquiry::AlterUser(body) => {
                connection.send(api, body, Vec::new(), deadline, purpose);
            }
            Inquiry::AuthorizedOperations(body) => {
                connection.send(api, body, Vec::new(), deadline, purpose);
            }
            Inquiry::AlterAcls(body) => {
                connection.send(api, body, Vec::new(), deadline, purpose);
            }
            Inquiry::Layout(body) => {
                connection.send(api, body, Vec::new(), deadline, purpose);
            }
            Inquiry::Reassign(body) => {
                connection.send(api, body, Vec::new(), deadline, purpose);
            }
            Inquiry::Decommission(body) => {
                connection.send(api, body, Vec::new(), deadline, purpose);
            }
            Inquiry::Recover(body) => {
                connection.send(api, body, Vec::new(), deadline, purpose);
            }
            Inquiry::Drain(body) => {
                connection.send(api, body, Vec::new(), deadline, purpose);
            }
            Inquiry::AlterSetting(body) => {
                connection.send(api, body, Vec::new(), deadline, purpose);
            }
            Inquiry::AlterQuota(body) => {
                connection.send(api, body, Vec::new(), deadline, purpose);
            }
            Inquiry::CheckPassword(body) => {
                connection.send(api, body, Vec::new(), deadline, purpose);
            }
            &Inquiry::CheckWrite(topic) => {
                let parts = vec![ProducePart { topic, partition: PartitionIndex(0), length: 0 }];
                let body = ProduceRequest { acks: ACKS_CHECK_ONLY, timeout_ms: 0, parts };
                connection.send(api, &body, Vec::new(), deadline, purpose);
            }
            Inquiry::Storage(body) => {
                connection.send(api, body, Vec::new(), deadline, purpose);
            }
            Inquiry::Topics => {
                let body = MetadataRequest { topics: None };
                connection.send(api, &body, Vec::new(), deadline, purpose);
            }
        }
    }
}

impl AdminRequests {
    /// Queues a request. It times out at `deadline`.
    pub(super) fn ask(&mut self, id: RequestId, inquiry: Inquiry, deadline: Duration) {
        let pending = Pending {
            inquiry,
            deadline,
            retry_at: Duration::ZERO,
            attempts: 0,
            sent: false,
            tries: AttemptTracker::default(),
        };
        self.pending.insert(id, pending);
    }

    /// Discards a request whose response is no longer needed.
    pub(super) fn forget(&mut self, id: RequestId) {
        self.remove(id);
        self.responses.retain(|(answered, _)| *answered != id);
    }

    /// Sends all requests that are due on the control connection.
    pub(super) fn send(&mut self, now: Duration, connection: &mut Connection, deadline: Duration) {
        for (&id, pending) in &mut self.pending {
            if pending.is_due(now) && !pending.inquiry.is_dedicated() {
                pending.send(id, connection, deadline);
            }
        }
    }

    /// Returns the requests that are due on dedicated connections.
    pub(super) fn due_dedicated(&self, now: Duration) -> Vec<RequestId> {
        let due =
            self.pending.iter().filter(|(_, pending)| pending.is_due(now) && pending.inquiry.is_dedicated());
        due.map(|(&id, _)| id).collect()
    }

    /// Sends a request from [`Self::due_dedicated`].
    pub(super) fn send_dedicated(&mut self, now: Duration, id: RequestId, connection: &mut Connection) {
        let Some(pending) = self.pending.get_mut(&id) else { return };
        if pending.inquiry.is_long() {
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
        if !pending.inquiry.is_long() && body.as_ref().is_err_and(|error| error.fault() == Fault::Retriable) {
            pending.sent = false;
            pending.retry_at = now + jitter.delay(pending.attempts);
            pending.attempts += 1;
        } else {
            self.finish(id, body);
        }
    }

    /// Queues a request again after its connection was lost, or fails it if it is long.
    pub(super) fn handle_lost(&mut self, id: RequestId) {
        let Some(pending) = self.pending.get_mut(&id) else { return };
        pending.sent = false;
        if pending.inquiry.is_long() {
            let request = pending.inquiry.api().name();
            self.finish(id, Err(ClientError::ConnectionLost { request }));
        }
    }

    /// Fails requests whose deadline has passed.
    pub(super) fn handle_timeout(&mut self, now: Duration) {
        let overdue = self.pending.iter().filter(|(_, pending)| now >= pending.deadline);
        for (id, api) in overdue.map(|(&id, pending)| (id, pending.inquiry.api())).collect::<Vec<_>>() {
            self.finish(id, Err(ClientError::TimedOut { waited_for: api.to_string() }));
        }
    }

    /// Returns the next completed request.
    pub(super) fn poll_answer(&mut self) -> Option<(RequestId, Outcome)> {
        self.responses.pop_front()
    }

    /// Returns the next deadline or retry time after `now`.
    pub(super) fn deadline(&self, now: Duration) -> Option<Duration> {
        let times = self.pending.values().flat_map(|pending| [pending.deadline, pending.retry_at]);
        times.filter(|&at| at > now).min()
    }

    fn remove(&mut self, id: RequestId) -> Option<Pending> {
        let pending = self.pending.remove(&id)?;
        self.unused_lanes.extend(pending.inquiry.is_dedicated().then_some(id));
        Some(pending)
    }

    fn finish(&mut self, id: RequestId, outcome: Outcome) {
        if let Some(Pending { inquiry, tries, .. }) = self.remove(id) {
            self.responses.push_back((id, outcome.map_err(|error| tries.explain(error, inquiry.changes()))));
        }
    }
}

impl super::ClientCore {
    /// Discards what is known about the name that an undeleted topic has taken.
    pub(crate) fn handle_undeleted(&mut self, name: &str) {
        self.cluster.handle_created_or_deleted(name);
    }

    /// Requests partition moves, for drivers that observe the result themselves.
    pub fn reassign(&mut self, now: Duration, request: ReassignRequest, timeout: Duration) -> RequestId {
        self.inquire(now, Inquiry::Reassign(request), timeout)
    }

    /// Requests the decommissioning of a node, for drivers that observe the result themselves.
    pub fn decommission(
        &mut self,
        now: Duration,
        request: DecommissionRequest,
        timeout: Duration,
    ) -> RequestId {
        self.inquire(now, Inquiry::Decommission(request), timeout)
    }

    /// Requests that the cluster continue without lost disks, for drivers that observe the result themselves.
    pub fn recover(&mut self, now: Duration, request: RecoverRequest, timeout: Duration) -> RequestId {
        self.inquire(now, Inquiry::Recover(request), timeout)
    }
}

#[cfg(test)]
mod tests {
    use ringmain_wire::native::errors::ErrorCode;

    use super::*;

    #[test]
    fn a_refusal_that_passes_is_asked_again_until_the_time_is_over() {
        let (mut inquiries, mut jitter) = (AdminRequests::default(), Jitter::new(1));
        let refused = |code: ErrorCode| Err(ClientError::refused(code.number(), String::new()));
        inquiries.ask(RequestId(1), Inquiry::Cluster, Duration::from_secs(1));
        inquiries.handle_response(Duration::ZERO, RequestId(1), refused(ErrorCode::NotLeader), &mut jitter);
        assert_eq!(inquiries.poll_answer(), None);
        assert!(inquiries.deadline(Duration::ZERO).is_some_and(|at| at < Duration::from_secs(1)));
        inquiries.handle_timeout(Duration::from_secs(1));
        assert!(matches!(inquiries.poll_answer(), Some((_, Err(ClientError::TimedOut { .. })))));

        inquiries.ask(RequestId(2), Inquiry::Cluster, Duration::from_secs(9));
        let unsupported = refused(ErrorCode::UnsupportedVersion);
        inquiries.handle_response(Duration::ZERO, RequestId(2), unsupported.clone(), &mut jitter);
        assert_eq!(inquiries.poll_answer(), Some((RequestId(2), unsupported)));
    }
}
