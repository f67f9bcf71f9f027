//! Questions to whichever broker answers that have come since [`Request`](super::Request) was first released: programs match that
//! one in full, so it takes no more.

use core::time::Duration;
use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;
use ringmain_wire::ids::{PartitionIndex, TopicId};
use ringmain_wire::native::frame::Api;
use ringmain_wire::native::hot::HotRequest;
use ringmain_wire::native::layout::{DecommissionRequest, LayoutRequest, ReassignRequest, RecoverRequest};
use ringmain_wire::native::messages::{
    ACKS_CHECK_ONLY, DescribeTopicRequest, MetadataRequest, ProducePart, ProduceRequest,
};
use ringmain_wire::native::permissions::AlterAclsRequest;
use ringmain_wire::native::quotas::QuotaEntry;
use ringmain_wire::native::users::AlterUserRequest;
use ringmain_wire::native::vouching::CheckPasswordRequest;

use super::backoff::Jitter;
use super::connection::Connection;
use super::tries::Tries;
use super::{Purpose, RequestId};
use crate::error::{ClientError, Fault};

/// What is asked. Each may be asked twice.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Inquiry {
    /// Which nodes the cluster has.
    Cluster,
    /// How the replicas of this topic stand.
    Replicas(String),
    /// Which topics the node knows that answers.
    Topics,
    /// What carries out the IO of each node.
    Drivers,
    /// Which users there are.
    Users,
    /// What is to become of a user.
    AlterUser(AlterUserRequest),
    /// What topics take on the disks of the node that answers.
    TopicSizes,
    /// Which partitions take most of their shards.
    Hot(HotRequest),
    /// Which permissions there are.
    Acls,
    /// What is to become of permissions.
    AlterAcls(AlterAclsRequest),
    /// Which quotas there are.
    Quotas,
    /// What is to become of some.
    AlterQuota(QuotaEntry),
    /// Where partitions are, and what moves.
    Layout(LayoutRequest),
    /// Where some are to be.
    Reassign(ReassignRequest),
    /// A node is to leave.
    Decommission(DecommissionRequest),
    /// What it costs to go on without lost disks, and whether that is accepted.
    Recover(RecoverRequest),
    /// Whether somebody whom the gateway serves knows a password.
    CheckPassword(CheckPasswordRequest),
    /// Whether this client may write to a topic.
    CheckWrite(TopicId),
}

impl Inquiry {
    const fn changes(&self) -> bool {
        matches!(
            self,
            Self::AlterUser(_)
                | Self::AlterAcls(_)
                | Self::AlterQuota(_)
                | Self::Reassign(_)
                | Self::Decommission(_)
                | Self::Recover(_)
        )
    }

    const fn api(&self) -> Api {
        match self {
            Self::Cluster => Api::DescribeCluster,
            Self::Replicas(_) => Api::DescribeReplicas,
            Self::Topics => Api::Leaders,
            Self::Drivers => Api::Drivers,
            Self::Users => Api::ListUsers,
            Self::AlterUser(_) => Api::AlterUser,
            Self::TopicSizes => Api::TopicSizes,
            Self::Hot(_) => Api::HotPartitions,
            Self::Acls => Api::ListAcls,
            Self::AlterAcls(_) => Api::AlterAcls,
            Self::Quotas => Api::ListQuotas,
            Self::AlterQuota(_) => Api::AlterQuota,
            Self::Layout(_) => Api::Layout,
            Self::Reassign(_) => Api::Reassign,
            Self::Decommission(_) => Api::Decommission,
            Self::Recover(_) => Api::Recover,
            Self::CheckPassword(_) => Api::CheckPassword,
            Self::CheckWrite(_) => Api::Produce,
        }
    }
}

/// The body of the answer, as it came.
type Outcome = Result<Bytes, ClientError>;

/// Questions without an answer. Owned by one client.
#[derive(Debug, Default)]
pub(super) struct Inquiries {
    pending: BTreeMap<RequestId, Pending>,
    answers: VecDeque<(RequestId, Outcome)>,
}

#[derive(Debug)]
struct Pending {
    inquiry: Inquiry,
    deadline: Duration,
    retry_at: Duration,
    attempts: u32,
    sent: bool,
    tries: Tries,
}

impl Inquiries {
    /// Takes a question; it is given up at `deadline`.
    pub(super) fn ask(&mut self, id: RequestId, inquiry: Inquiry, deadline: Duration) {
        let pending = Pending {
            inquiry,
            deadline,
            retry_at: Duration::ZERO,
            attempts: 0,
            sent: false,
            tries: Tries::default(),
        };
        self.pending.insert(id, pending);
    }

    /// Nobody waits for the answer any more.
    pub(super) fn forget(&mut self, id: RequestId) {
        self.pending.remove(&id);
        self.answers.retain(|(answered, _)| *answered != id);
    }

    /// Sends what may be sent now.
    pub(super) fn send(&mut self, now: Duration, connection: &mut Connection, deadline: Duration) {
        for (&id, pending) in &mut self.pending {
            if pending.sent || now < pending.retry_at {
                continue;
            }
            pending.sent = true;
            pending.tries.handle_sent();
            let (api, purpose) = (pending.inquiry.api(), Purpose::Inquiry(id));
            match &pending.inquiry {
                Inquiry::Cluster
                | Inquiry::Drivers
                | Inquiry::Users
                | Inquiry::Acls
                | Inquiry::Quotas
                | Inquiry::TopicSizes => {
                    connection.send(api, &(), Vec::new(), deadline, purpose);
                }
                Inquiry::Replicas(name) => {
                    let body = DescribeTopicRequest { name: name.clone() };
                    connection.send(api, &body, Vec::new(), deadline, purpose);
                }
                Inquiry::Hot(body) => {
                    connection.send(api, body, Vec::new(), deadline, purpose);
                }
                Inquiry::AlterUser(body) => {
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
                Inquiry::Topics => {
                    let body = MetadataRequest { topics: None };
                    connection.send(api, &body, Vec::new(), deadline, purpose);
                }
            }
        }
    }

    /// The broker answered.
    pub(super) fn handle_answer(&mut self, now: Duration, id: RequestId, body: Outcome, jitter: &mut Jitter) {
        let Some(pending) = self.pending.get_mut(&id) else { return };
        if let Err(error) = &body {
            pending.tries.handle_refusal_of_question(error);
        }
        if body.as_ref().is_err_and(|error| error.fault() == Fault::Retriable) {
            pending.sent = false;
            pending.retry_at = now + jitter.delay(pending.attempts);
            pending.attempts += 1;
        } else {
            self.finish(id, body);
        }
    }

    /// The connection was lost before the answer: it is asked again.
    pub(super) fn handle_lost(&mut self, id: RequestId) {
        if let Some(pending) = self.pending.get_mut(&id) {
            pending.sent = false;
        }
    }

    /// Time passed: what is beyond its deadline is given up.
    pub(super) fn handle_timeout(&mut self, now: Duration) {
        let overdue = self.pending.iter().filter(|(_, pending)| now >= pending.deadline);
        for (id, api) in overdue.map(|(&id, pending)| (id, pending.inquiry.api())).collect::<Vec<_>>() {
            self.finish(id, Err(ClientError::TimedOut { waited_for: api.to_string() }));
        }
    }

    /// The next answer.
    pub(super) fn poll_answer(&mut self) -> Option<(RequestId, Outcome)> {
        self.answers.pop_front()
    }

    /// When time alone changes something after `now`.
    pub(super) fn deadline(&self, now: Duration) -> Option<Duration> {
        let times = self.pending.values().flat_map(|pending| [pending.deadline, pending.retry_at]);
        times.filter(|&at| at > now).min()
    }

    fn finish(&mut self, id: RequestId, outcome: Outcome) {
        if let Some(Pending { inquiry, tries, .. }) = self.pending.remove(&id) {
            self.answers.push_back((id, outcome.map_err(|error| tries.explain(error, inquiry.changes()))));
        }
    }
}

impl super::ClientCore {
    /// Asks for moves, for a driver that sees by itself what comes of them.
    pub fn reassign(&mut self, now: Duration, request: ReassignRequest, timeout: Duration) -> RequestId {
        self.inquire(now, Inquiry::Reassign(request), timeout)
    }

    /// The same for a node that is to leave.
    pub fn decommission(
        &mut self,
        now: Duration,
        request: DecommissionRequest,
        timeout: Duration,
    ) -> RequestId {
        self.inquire(now, Inquiry::Decommission(request), timeout)
    }

    /// The same for a cluster that is to go on without lost disks.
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
        let (mut inquiries, mut jitter) = (Inquiries::default(), Jitter::new(1));
        let refused = |code: ErrorCode| Err(ClientError::refused(code.number(), String::new()));
        inquiries.ask(RequestId(1), Inquiry::Cluster, Duration::from_secs(1));
        inquiries.handle_answer(Duration::ZERO, RequestId(1), refused(ErrorCode::NotLeader), &mut jitter);
        assert_eq!(inquiries.poll_answer(), None);
        assert!(inquiries.deadline(Duration::ZERO).is_some_and(|at| at < Duration::from_secs(1)));
        inquiries.handle_timeout(Duration::from_secs(1));
        assert!(matches!(inquiries.poll_answer(), Some((_, Err(ClientError::TimedOut { .. })))));

        inquiries.ask(RequestId(2), Inquiry::Cluster, Duration::from_secs(9));
        let unsupported = refused(ErrorCode::UnsupportedVersion);
        inquiries.handle_answer(Duration::ZERO, RequestId(2), unsupported.clone(), &mut jitter);
        assert_eq!(inquiries.poll_answer(), Some((RequestId(2), unsupported)));
    }
}
