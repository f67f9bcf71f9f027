//! The response context: the parts of a request that are saved to build its response.

use bytes::Bytes;
use ringmain_coordinators::groups::{self, GroupError, GroupSummary, Leaving};
use ringmain_metadata::controller::{Decision, Refusal};
use ringmain_node::data::list_offsets::Listed;
use ringmain_node::data::partition_tasks::TaskResult;
use ringmain_node::host::ShardHost;
use ringmain_node::host::audit::PendingChange;
use ringmain_node::host::connection::{ResponseKey, Segment};
use ringmain_node::host::permissions::AclEvaluator;
use ringmain_node::host::reply::{self, ResponseEncoder, send_fetch_response};
use ringmain_node::host::stats::ShardReports;
use ringmain_node::host::views::Authorizer;
use ringmain_wire::ids::ProducerId;
use ringmain_wire::kafka::Response;
use ringmain_wire::kafka::create_partitions::CreatePartitionsResponse;
use ringmain_wire::kafka::delete_topics::DeleteTopicsResponse;
use ringmain_wire::native::frame::NativeHeader;

use super::ClientAuthorizer;
use super::alter_partition_reassignments::Reassignments;
use super::brokers::Brokers;
use super::config_changes::Changing;
use super::create_partitions::PartitionIncreases;
use super::create_topics::Creating;
use super::delete_topics::Deleting;
use super::describe_log_dirs::respond_with_sizes;
use super::describe_quorum::quorum;
use super::fetch_session::SessionUse;
use super::groups::Named;
use super::list_groups::Filter;
use super::long_lists::complete_with_list;
use super::multi_group::SeveralGroups;
use super::sasl::complete_kafka_login;
use super::topics::Topics;
use super::{
    IncomingRequest, acls, alter_client_quotas, alter_configs, describe_log_dirs, incremental_alter_configs,
    list_transactions, metadata_listing, share, users, write_txn_markers,
};

/// The parts of a Kafka request that its response depends on.
#[derive(Debug)]
pub(crate) struct ResponseContext {
    pub(super) version: i16,
    pub(super) correlation_id: i32,
    pub(super) saved: SavedRequest,
}

/// The saved request state, by request type.
#[derive(Debug)]
pub(super) enum SavedRequest {
    Produce(Topics),
    Fetch {
        topics: Topics,
        /// The client needs the list of aborted transactions.
        committed_only: bool,
        session: SessionUse,
    },
    ListOffsets(Topics),
    EpochEnds(Topics),
    ProducerId,
    /// A Metadata request that waits for its topics to be auto-created.
    Metadata(Box<metadata_listing::Wanted>),
    CreateTopics(Creating),
    DeleteTopics(Deleting),
    CreatePartitions(PartitionIncreases),
    AlterConfigs(Changing),
    IncrementalAlterConfigs(Changing),
    Reassign(Reassignments),
    AlterUsers(users::Changing),
    AlterQuotas(alter_client_quotas::Changing),
    CreateAcls(acls::Creating),
    DeleteAcls(acls::Deleting),
    /// A password is being verified. The result is sent either as raw bytes or inside a Kafka response.
    Login {
        is_raw_sasl: bool,
    },
    DeleteRecords(Topics),
    DescribeProducers(Topics),
    LogDirs(describe_log_dirs::Wanted),
    /// The brokers, with the addresses at which this client reaches them.
    Quorum(Brokers),
    /// A group member's request about its own membership.
    Member,
    LeaveGroup(Vec<Leaving>),
    OffsetCommit(Named),
    OffsetDelete(Named),
    /// Saves the requested partitions for clients that only see per-partition errors.
    OffsetFetch {
        named: Named,
        /// The request lists its topics explicitly.
        names_topics: bool,
    },
    ListGroups(Filter),
    SeveralGroups(Box<SeveralGroups>),
    AddPartitions(Topics),
    AddOffsets,
    EndTxn,
    TxnOffsetCommit(Named),
    Markers(write_txn_markers::Markers),
    DescribeTransactions(Vec<String>),
    ListTransactions(Box<list_transactions::Filter>),
    ShareFetch(share::fetch::SavedFetch),
    ShareHeartbeat {
        group: String,
        member: String,
    },
    ShareDescribe(Box<share::describe::MemberList>),
    ShareOffsets(Box<share::describe::OffsetList>),
    /// The group, the results if the change succeeds, and its audit line.
    ShareAlterOffsets(String, Vec<share::offsets::AlteredTopic>, PendingChange),
    ShareDeleteOffsets(String, Vec<share::offsets::DeletedTopic>, PendingChange),
    /// No state, or the state has been taken out to build the response.
    Nothing,
}

impl IncomingRequest<'_> {
    /// Returns the response context for this request, with `saved` as its saved state.
    pub(super) fn keep(&self, saved: SavedRequest) -> reply::ResponseContext {
        self.context(saved).into()
    }

    pub(super) fn context(&self, saved: SavedRequest) -> ResponseContext {
        ResponseContext { version: self.header.version, correlation_id: self.header.correlation_id, saved }
    }
}

impl ResponseContext {
    pub(super) fn encode<'a, T: Response<'a>>(&self, response: &T) -> Bytes {
        response.encode(self.correlation_id, self.version).into_bytes()
    }

    /// Encodes a response with a long array, which is sent without being copied.
    pub(super) fn encode_long<'a, T: Response<'a>>(&self, response: &T) -> Vec<Segment> {
        let pieces = response.encode(self.correlation_id, self.version).into_pieces();
        pieces.into_iter().map(Segment::made).collect()
    }

    /// Takes the saved request state, leaving none.
    pub(super) fn take_saved_request(&mut self) -> SavedRequest {
        core::mem::replace(&mut self.saved, SavedRequest::Nothing)
    }

    pub(crate) fn offsets(self, parts: Vec<Listed>) -> Bytes {
        match &self.saved {
            SavedRequest::ListOffsets(topics) => self.encode(&topics.listed(&parts)),
            SavedRequest::EpochEnds(topics) => self.encode(&topics.epoch_ends(&parts)),
            saved => unreachable!("offsets are not looked for by {saved:?}"),
        }
    }

    pub(crate) fn tasks(self, results: Vec<TaskResult>) -> Bytes {
        match &self.saved {
            SavedRequest::DeleteRecords(topics) => self.encode(&topics.deleted(results)),
            SavedRequest::DescribeProducers(topics) => self.encode(&topics.producers(results)),
            saved => unreachable!("partitions have nothing to do for {saved:?}"),
        }
    }

    pub(crate) fn producer(self, producer: Result<ProducerId, &Refusal>) -> Bytes {
        self.encode(&super::init_producer_id::response(producer))
    }
}

impl From<ResponseContext> for reply::ResponseContext {
    fn from(context: ResponseContext) -> Self {
        Self { native: None, encoder: Box::new(context) }
    }
}

impl ResponseEncoder for ResponseContext {
    fn has_refused_batches(&self) -> bool {
        matches!(&self.saved, SavedRequest::Produce(topics) if topics.has_refused())
    }

    fn respond(
        self: Box<Self>,
        host: &mut ShardHost,
        key: ResponseKey,
        _: Option<NativeHeader>,
        response: reply::Response<'_>,
    ) {
        use reply::Response;
        let bytes = match response {
            Response::Produced(parts, times) => {
                let SavedRequest::Produce(topics) = &self.saved else {
                    unreachable!("batches are settled for a produce")
                };
                let (buffer, header) =
                    (host.requests.spares.buffers.take(), (self.correlation_id, self.version));
                let bytes = topics.produced(buffer, header, parts, host.throttle_time_ms(key.connection));
                return host.clients.respond_timed(key, bytes, times);
            }
            Response::Fetched(parts) => {
                let segments = self.fetched(parts, host.clients.fetch_session(key.connection));
                let buffer = host.requests.spares.buffers.take();
                return send_fetch_response(host, key, buffer, segments);
            }
            Response::Decisions(decisions) => {
                return respond_with_kafka_decisions(host, key, *self, decisions);
            }
            Response::Reports(_, reports) => return respond_with_kafka_reports(host, key, *self, *reports),
            Response::Password(now, user) => {
                return complete_kafka_login(host, now, key, *self, user.map(drop));
            }
            Response::GroupList(_, error) => {
                return host.respond(key, self.listing(error.map_or(Ok(()), Err)));
            }
            Response::MultiGroupDone => return host.respond(key, self.finish_group_responses()),
            Response::QueueFetch(fetched, batches) => {
                return share::fetch::complete(host, key, *self, fetched, batches);
            }
            Response::QueueGroups(responses) => return share::complete(host, key, *self, responses),
            Response::Offsets(parts) => self.offsets(parts),
            Response::Tasks(results) => self.tasks(results),
            Response::ProducerId(producer) => self.producer(producer),
            Response::Transactions(replies) => self.transactions(replies),
            Response::Group(response) => {
                // The client may have disconnected.
                let Some(from) = host.clients.requester(key.connection) else { return };
                self.encode_group_response(
                    response,
                    ClientAuthorizer::new(host.authorizer().evaluator(), from),
                )
            }
            Response::Lookup(_) | Response::KeyStatus(_) => unreachable!("Kafka has no such request"),
            Response::GroupFrame(_) => unreachable!("Kafka requests are not forwarded to other nodes"),
        };
        host.clients.respond_owned(key, bytes);
    }

    fn add_group(&mut self, group: &GroupSummary) -> bool {
        self.list(group);
        true
    }

    fn next_group_request(&mut self) -> Option<groups::Request> {
        self.poll_group_request()
    }

    fn reject_group_request(
        &self,
        authorizer: Authorizer<'_>,
        request: &groups::Request,
    ) -> Option<GroupError> {
        self.authorize_group_request(authorizer, request)
    }

    fn record_group_response(&mut self, response: &groups::GroupReply, acls: AclEvaluator<'_>) {
        self.encode_next_group(response, acls);
    }
}

/// Responds to a request once the shards have sent the reports it needs.
fn respond_with_kafka_reports(
    host: &mut ShardHost,
    key: ResponseKey,
    mut context: ResponseContext,
    reports: ShardReports,
) {
    match context.take_saved_request() {
        SavedRequest::LogDirs(wanted) => {
            respond_with_sizes(host, key, (context.version, context.correlation_id), wanted, reports.sizes);
        }
        SavedRequest::Quorum(brokers) => {
            let mut log = reports.metadata;
            log.replicas.extend(reports.replicas);
            let bytes = context.encode(&quorum(&host.state, &brokers, &log));
            host.clients.respond_owned(key, bytes);
        }
        saved => unreachable!("shards have nothing to tell for {saved:?}"),
    }
}

/// Responds once the controller has decided on all commands of a request and every shard knows the result.
fn respond_with_kafka_decisions(
    host: &mut ShardHost,
    key: ResponseKey,
    context: ResponseContext,
    decisions: Vec<Decision>,
) {
    let ResponseContext { version, correlation_id, saved } = context;
    let saved = match saved {
        SavedRequest::Metadata(wanted) => {
            let reported =
                metadata_listing::PartialResponse::new(&host.state, &host.kafka, *wanted, decisions);
            return complete_with_list(host, key, version, correlation_id, reported);
        }
        SavedRequest::CreateTopics(creating) => {
            return complete_with_list(
                host,
                key,
                version,
                correlation_id,
                creating.response_builder(decisions),
            );
        }
        saved => saved,
    };
    let context = ResponseContext { version, correlation_id, saved };
    let throttle_time_ms = host.throttle_time_ms(key.connection);
    let bytes = match &context.saved {
        SavedRequest::DeleteTopics(deleting) => {
            context.encode(&DeleteTopicsResponse { throttle_time_ms, ..deleting.response(decisions) })
        }
        SavedRequest::CreatePartitions(raising) => {
            context.encode(&CreatePartitionsResponse { throttle_time_ms, ..raising.response(decisions) })
        }
        SavedRequest::AlterConfigs(changing) => context.encode(&alter_configs::response(changing, decisions)),
        SavedRequest::IncrementalAlterConfigs(changing) => {
            context.encode(&incremental_alter_configs::response(changing, decisions))
        }
        SavedRequest::Reassign(reassigning) => context.encode(&reassigning.response(&decisions)),
        SavedRequest::AlterUsers(changing) => context.encode(&changing.response(decisions)),
        SavedRequest::AlterQuotas(changing) => context.encode(&changing.response(decisions)),
        SavedRequest::CreateAcls(creating) => context.encode(&creating.response(&decisions)),
        SavedRequest::DeleteAcls(deleting) => context.encode(&deleting.response(&decisions)),
        saved => unreachable!("no decision is asked for by {saved:?}"),
    };
    host.clients.respond_owned(key, bytes);
}
