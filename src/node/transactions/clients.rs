//! Handles the transaction requests of this shard's clients. Each leader request is routed separately, and the client gets one response
//! once all have completed.

use bytes::Bytes;
use ringmain_access::internal_topics::{OFFSETS_TOPIC, TRANSACTIONS_TOPIC};
use ringmain_coordinators::groups::{self, CommitOffsets};
use ringmain_coordinators::transactions::coordinator::check_id;
use ringmain_coordinators::transactions::partition_of;
use ringmain_shard::effect::Effects;
use ringmain_shard::reason::Reason;
use ringmain_shard::time::Now;
use ringmain_wire::batch::{CoordinatorPosition, Marker};
use ringmain_wire::ids::{PartitionId, PartitionIndex};
use ringmain_wire::native::frame;
use ringmain_wire::native::groups::CommitOffsetsRequest;
use ringmain_wire::native::transactions::{Incarnation, TransactionErrorCode as Code, TransactionTopic};
use ringmain_wire::peer::{
    EnrolledCommit, TransactionOperation, TransactionReply, TransactionalIdAction as Action,
};

use super::{ForwardScope, LeaderRequest, Origin, Task, audit};
use crate::data::produce::is_too_large;
use crate::groups::OriginalRequest;
use crate::groups::audit::describe_commit;
use crate::host::ShardHost;
use crate::host::audit::{Outcome, PendingChange};
use crate::host::components::ShardState;
use crate::host::mail::{Mail, RequestNumber};
use crate::host::protocol::Flow;
use crate::host::reply::{Reply, Response, ResponseContext};
use crate::host::requester::Requester;
use crate::host::requests::Waiting;

/// A request with its destination, or the response if it need not be sent anywhere.
pub type RoutedRequest = Result<LeaderRequest, TransactionReply>;

/// A request of a client of this shard.
#[derive(Debug)]
pub struct RequestKind {
    reply: Reply,
    /// The responses, in the order of the leader requests.
    responses: Vec<TransactionReply>,
    /// The audit line of each leader request.
    changes: Vec<PendingChange>,
    missing: usize,
    /// The offsets to commit if the single leader request succeeds.
    then: Option<Box<(OffsetsToCommit, PendingChange)>>,
}

/// Offsets that take effect if a transaction commits.
#[derive(Debug)]
pub struct OffsetsToCommit {
    /// The producer that commits them.
    pub holder: Incarnation,
    /// The offsets and their group.
    pub commit: CommitOffsets,
    /// The request as a native client sent it, in case it has to be forwarded to another node.
    pub original: Option<CommitOffsetsRequest>,
}

impl LeaderRequest {
    /// Creates an operator's request to end a transaction in a partition that this node leads.
    pub fn mark(partition: PartitionId, marker: Marker) -> Self {
        Self {
            partition,
            reach: ForwardScope::Node,
            is_epoch_bumped: false,
            operation: TransactionOperation::Mark(marker),
            batch: Bytes::new(),
        }
    }

    /// Makes a [marker](Self::mark) end only a transaction of an earlier producer epoch.
    #[must_use]
    pub fn with_bumped_epoch(self, is_epoch_bumped: bool) -> Self {
        Self { is_epoch_bumped, ..self }
    }

    /// Creates a request to append a batch of the transaction of `id`, wherever its partition is led.
    pub fn append(partition: PartitionId, id: String, batch: &[u8]) -> RoutedRequest {
        // Neither the id nor the batch may exceed what other nodes accept.
        check_id(&id)?;
        if is_too_large(batch) {
            return Err(TransactionReply::Refused(
                Code::BatchRefused,
                Some(Reason::MessageTooLarge.to_string()),
            ));
        }
        Ok(Self {
            partition,
            reach: ForwardScope::Cluster,
            is_epoch_bumped: false,
            operation: TransactionOperation::Append(id),
            batch: Bytes::copy_from_slice(batch),
        })
    }
}

impl ShardHost {
    /// Addresses an action to the coordinator of the transactional id `id`.
    pub fn address(&mut self, reach: ForwardScope, id: &str, action: Action) -> RoutedRequest {
        check_id(id)?;
        let Some(partition) = self.state.coordinator_partition(id) else {
            return Err(match action {
                Action::Init { .. } => self.request_transactions_topic(),
                // The topic may be so new that this node does not know it yet.
                Action::Enrol { .. } | Action::End { .. } if self.state.cluster.is_some() => {
                    Code::NotLeader.into()
                }
                Action::Enrol { .. } | Action::End { .. } => Code::UnknownProducer.into(),
                Action::Abort | Action::AbortOnly(_) | Action::Describe if self.state.may_lack_topics() => {
                    Code::NotLeader.into()
                }
                Action::Abort | Action::AbortOnly(_) | Action::Describe => Code::UnknownId.into(),
            });
        };
        Ok(LeaderRequest {
            partition,
            reach,
            is_epoch_bumped: false,
            operation: TransactionOperation::About(id.to_owned(), action),
            batch: Bytes::new(),
        })
    }

    /// Addresses a request to the transaction coordinator to add the partition that stores `group` to the transaction, or only to check
    /// that it has been added.
    pub fn address_add_group(
        &mut self,
        reach: ForwardScope,
        (id, holder): (&str, Incarnation),
        group: &str,
        only_checks: bool,
    ) -> RoutedRequest {
        let Some(topic) = self.state.catalog.by_name(OFFSETS_TOPIC) else {
            self.groups.request_topic();
            return Err(Code::Loading.into());
        };
        let partitions = vec![PartitionIndex(groups::partition_of(group, topic.partitions))];
        let topics = vec![TransactionTopic { name: topic.name.clone(), id: topic.id, partitions }];
        self.address(reach, id, Action::Enrol { holder, topics, only_checks })
    }

    /// Sends leader requests for a client of this shard, which gets its response once all have completed. With `then`, there is a single
    /// request, which checks that the group belongs to the transaction; if it does, the group's coordinator responds.
    pub fn send_transaction_requests(
        &mut self,
        from: &Requester,
        context: ResponseContext,
        addressed_requests: Vec<RoutedRequest>,
        then: Option<OffsetsToCommit>,
    ) -> Flow {
        let Some(connection) = self.clients.connections.get_mut(&from.connection) else { return Flow::Next };
        let (reply, missing) =
            (Reply { key: connection.reserve_response(), context }, addressed_requests.len());
        if addressed_requests
            .iter()
            .flatten()
            .any(|leader_request| matches!(leader_request.operation, TransactionOperation::List { .. }))
        {
            // A listing is held in memory in full until it is sent, so allow only one per connection.
            connection.wait_for(reply.key);
        }
        if missing == 0 {
            reply.respond(self, Response::Transactions(Vec::new()));
            return Flow::Next;
        }
        let change = |request: &RoutedRequest| {
            PendingChange::begin(self, from, || audit::describe(&self.state.catalog, request.as_ref().ok()?))
        };
        let with_change = |offsets: OffsetsToCommit| {
            let change = PendingChange::begin(self, from, || describe_commit(&offsets.commit));
            Box::new((offsets, change))
        };
        let request_kind = RequestKind {
            reply,
            responses: vec![Code::Unavailable.into(); missing],
            changes: addressed_requests.iter().map(change).collect(),
            missing,
            then: then.map(with_change),
        };
        let number = self.requests.insert(Waiting::Transactions(request_kind));
        let tasks = addressed_requests.into_iter().enumerate().map(|(position, request)| match request {
            Ok(leader_request) => Task::Request(Origin::Client(number, position), leader_request),
            Err(response) => Task::Response(Origin::Client(number, position), response),
        });
        self.transactions.tasks.extend(tasks);
        Flow::Next
    }

    pub(super) fn handle_response_for_client(
        &mut self,
        now: Now,
        number: RequestNumber,
        position: usize,
        response: TransactionReply,
        effects: &mut Effects<Mail>,
    ) {
        let Some(Waiting::Transactions(request_kind)) = self.requests.get_mut(number) else {
            unreachable!("a question about a transaction was answered twice");
        };
        self.access
            .audit
            .finish(core::mem::take(&mut request_kind.changes[position]), audit::outcome(&response));
        request_kind.responses[position] = response;
        request_kind.missing -= 1;
        if request_kind.missing == 0
            && let Some(Waiting::Transactions(RequestKind { reply, responses, then, .. })) =
                self.requests.remove(number)
        {
            match (then, &responses[..]) {
                (Some(offsets), &[TransactionReply::Enrolled(enrolled)]) => {
                    self.commit_transaction_offsets(now, reply, *offsets, enrolled, effects);
                }
                (then, _) => {
                    if let Some(offsets) = then {
                        self.access.audit.finish(offsets.1, Outcome::Rejected);
                    }
                    reply.respond(self, Response::Transactions(responses));
                }
            }
        }
    }

    fn commit_transaction_offsets(
        &mut self,
        now: Now,
        reply: Reply,
        (offsets, change): (OffsetsToCommit, PendingChange),
        enrolled: CoordinatorPosition,
        effects: &mut Effects<Mail>,
    ) {
        let OffsetsToCommit { holder, commit, original } = offsets;
        let original = match (reply.context.native, original) {
            (Some(header), Some(commit)) => {
                let whole =
                    frame::encode(header.api, false, 0, 0, &EnrolledCommit { holder, enrolled, commit }, 0);
                Some(OriginalRequest { header, body: whole.slice(frame::HEADER_BYTES..) })
            }
            _ => None,
        };
        let request = groups::Request::CommitInTransaction(groups::Enrolment { holder, enrolled }, commit);
        self.send_group_request_for(now, reply, request, original, change, effects);
    }
}

impl ShardState {
    /// Returns the partition whose leader coordinates a transactional id, once the transactions topic exists.
    pub fn coordinator_partition(&self, id: &str) -> Option<PartitionId> {
        let topic = self.catalog.by_name(TRANSACTIONS_TOPIC)?;
        Some(PartitionId::new(topic.id, PartitionIndex(partition_of(id, topic.partitions))))
    }

    /// Addresses a request to each coordinator to list its ids.
    pub fn address_all_coordinators(&self, reach: ForwardScope, only_open: bool) -> Vec<RoutedRequest> {
        let Some(topic) = self.catalog.by_name(TRANSACTIONS_TOPIC) else {
            return self.may_lack_topics().then(|| Err(Code::Loading.into())).into_iter().collect();
        };
        let leader_request = |partition| LeaderRequest {
            partition,
            reach,
            is_epoch_bumped: false,
            operation: TransactionOperation::List { only_open },
            batch: Bytes::new(),
        };
        topic.partition_ids().map(leader_request).map(Ok).collect()
    }
}
