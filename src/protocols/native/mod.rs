//! The native protocol layer: converts frames to protocol-independent requests, and results to frames. Each file handles one API or a few
//! related ones; their messages are in [`ringmain_wire::native`].

mod fence;
mod fetch;
mod groups;
mod hello;
mod hot;
mod layout;
mod leaders;
mod list_acls;
mod list_offsets;
mod list_topics;
mod login;
mod metadata;
mod permissions;
mod produce;
mod producer;
mod queues;
mod quotas;
mod registry;
mod response;
mod settings;
mod stats;
mod status;
mod storage;
mod topics;
mod transactions;
mod trash;
mod users;
mod vouching;

use bytes::Bytes;
use ringmain_metadata::controller::Refusal;
use ringmain_node::host::ShardHost;
use ringmain_node::host::components::Clients;
use ringmain_node::host::connection::{Connection, Phase};
use ringmain_node::host::error_codes::code_of;
use ringmain_node::host::mail::{Mail, Question};
use ringmain_node::host::protocol::Flow;
use ringmain_node::host::requester::Requester;
use ringmain_shard::effect::Effects;
use ringmain_shard::time::Now;
use ringmain_wire::native::errors::ErrorCode;
use ringmain_wire::native::frame::{self, Api, Body, Frame, FrameError, NativeHeader};

use crate::native::fence::fence_native;
use crate::native::fetch::native_fetch;
use crate::native::groups::native_groups;
use crate::native::hello::{native_hello, reject_foreign_protocol, reject_over_limit};
use crate::native::hot::native_hot;
use crate::native::layout::{
    native_decommission, native_drain, native_layout, native_reassign, native_recover,
};
use crate::native::list_acls::native_list_acls;
use crate::native::list_offsets::native_list_offsets;
use crate::native::list_topics::native_list_topics;
use crate::native::login::native_login;
use crate::native::metadata::native_metadata;
use crate::native::permissions::{is_api_authorized, native_alter_acls, native_authorized_operations};
use crate::native::produce::native_produce;
use crate::native::producer::native_init_producer;
use crate::native::quotas::{native_alter_quota, native_list_quotas};
use crate::native::stats::{
    native_describe_replicas, native_query_first_shard, native_stats, native_topic_sizes,
};
use crate::native::topics::{
    native_add_partitions, native_alter_topic, native_create_topic, native_delete_topic,
    native_describe_topic,
};
use crate::native::transactions::{
    native_abort_transaction, native_commit_in_transaction, native_end_transaction, native_init_transactions,
    native_list_transactions, native_produce_in_transaction,
};
use crate::native::users::{native_alter_user, native_list_users};
use crate::native::vouching::{native_check_password, native_impersonate};

/// Maximum size of a request body: far above any sensible one, but small enough that retaining it is cheap.
const REQUEST_BODY_BYTES_MAX: usize = 1024 * 1024;

/// Handles the native frame at the start of `bytes`. Returns `None` if it is incomplete.
pub(crate) fn take_native_frame(
    host: &mut ShardHost,
    now: Now,
    from: &Requester,
    bytes: &[u8],
    frame_bytes_max: u32,
    effects: &mut Effects<Mail>,
) -> Option<(Flow, usize)> {
    if reject_foreign_protocol(&mut host.clients, now, from, bytes) {
        return None;
    }
    match frame::split(bytes, frame_bytes_max) {
        Ok(Some((frame, length))) => Some((handle_native_frame(host, now, from, &frame, effects), length)),
        Ok(None) => None,
        Err(error) => {
            // The following bytes cannot be trusted to be frames. The correlation is 0 because the header cannot be trusted either.
            refuse(&mut host.clients, from, 0, 0, error.code(), &error.to_string());
            host.clients.connections.entry(from.connection).and_modify(Connection::close);
            None
        }
    }
}

fn handle_native_frame(
    host: &mut ShardHost,
    now: Now,
    from: &Requester,
    frame: &Frame<'_>,
    effects: &mut Effects<Mail>,
) -> Flow {
    let header = frame.header;
    let api = Api::from_number(header.api);
    let Some(connection) = host.clients.connections.get_mut(&from.connection) else { return Flow::Next };
    if connection.admission.is_over(connection.arrived()) {
        // Its token has expired without being replaced. The client learns that when it reconnects.
        connection.close();
        return Flow::Next;
    }
    let greeting = connection.phase() == Phase::Greeting;
    if header.answer || greeting != (api == Some(Api::Hello)) {
        let problem = if greeting {
            "a connection begins with hello"
        } else {
            "a client sends hello once, and never a response"
        };
        refuse(&mut host.clients, from, header.api, header.correlation, ErrorCode::MalformedRequest, problem);
        host.clients.connections.entry(from.connection).and_modify(Connection::close);
        return Flow::Next;
    }
    let is_unauthenticated = host.clients.is_unauthenticated(from);
    if is_unauthenticated
        && api != Some(Api::Vouch)
        && reject_over_limit(&mut host.context(), now, from, frame)
    {
        return Flow::Next;
    }
    if is_unauthenticated && !matches!(api, Some(Api::Hello | Api::Login | Api::Vouch)) {
        host.access.log_missing_login(now.mono, from);
        let problem =
            "this broker serves nobody who has not logged in; give a user with --user and --password-file";
        refuse(&mut host.clients, from, header.api, header.correlation, ErrorCode::Unsupported, problem);
        return Flow::Next;
    }
    let takes_batches = matches!(api, Some(Api::Produce | Api::ProduceToLeader | Api::ProduceInTransaction));
    if !takes_batches && api != Some(Api::AbortTransaction) && !frame.payload.is_empty() {
        let problem = "only a produce request carries batches";
        refuse(&mut host.clients, from, header.api, header.correlation, ErrorCode::MalformedRequest, problem);
        return Flow::Next;
    }
    if frame.body.len() > REQUEST_BODY_BYTES_MAX {
        let problem = format!("a request's body has at most {REQUEST_BODY_BYTES_MAX} bytes");
        refuse(&mut host.clients, from, header.api, header.correlation, ErrorCode::MessageTooLarge, &problem);
        return Flow::Next;
    }
    if let Some(api) = api
        && (fence_native(host, now.mono, from, frame, api)
            || !is_api_authorized(&mut host.context(), from, frame, api))
    {
        return Flow::Next;
    }
    let has_records = takes_batches || api == Some(Api::Fetch);
    if !has_records && !host.clients.turns.admit_request(from.connection, frame.body.len()) {
        return Flow::Wait;
    }
    match api {
        Some(Api::Hello) => native_hello(&mut host.context(), now, from, frame),
        Some(Api::Produce | Api::ProduceToLeader) => native_produce(host, now, from, frame, effects),
        Some(Api::Fetch) => native_fetch(host, now.mono, from, frame, effects),
        Some(Api::QueueFetch) => queues::native_queue_fetch(host, now.mono, from, frame),
        Some(Api::QueueGroup) => queues::native_queue_group(host, from, frame),
        Some(Api::ListOffsets) => native_list_offsets(host, from, frame, effects),
        Some(Api::Stats | Api::Stages) => native_stats(host, from, frame, effects),
        Some(Api::DescribeCluster) => native_query_first_shard(host, from, frame, Question::Cluster, effects),
        Some(Api::Drivers) => native_query_first_shard(host, from, frame, Question::Drivers, effects),
        Some(Api::DescribeReplicas) => native_describe_replicas(host, from, frame, effects),
        Some(Api::TopicSizes) => native_topic_sizes(host, from, frame, effects),
        Some(Api::ClusterStatus) => status::native_cluster_status(host, from, frame, effects),
        Some(Api::HotPartitions) => native_hot(host, from, frame, effects),
        Some(Api::Metadata | Api::Leaders) => native_metadata(host, from, frame),
        Some(Api::ListTopics) => native_list_topics(host, from, frame),
        Some(Api::DescribeTopic) => native_describe_topic(&mut host.context(), from, frame),
        Some(Api::CreateTopic | Api::CreateTopicWithReplicas) => {
            native_create_topic(host, now.mono, from, frame, effects)
        }
        Some(Api::AlterTopic) => native_alter_topic(host, from, frame, effects),
        Some(Api::AddPartitions) => native_add_partitions(host, now.mono, from, frame, effects),
        Some(Api::DeleteTopic) => native_delete_topic(host, now.mono, from, frame, effects),
        Some(Api::ListDeletedTopics) => trash::native_list_deleted(&mut host.context(), from, frame),
        Some(Api::UndeleteTopic) => trash::native_undelete(host, from, frame, effects),
        Some(Api::PurgeTopic) => trash::native_purge(host, from, frame, effects),
        Some(Api::Login) => native_login(&mut host.context(), now, from, frame),
        Some(Api::Vouch) => native_impersonate(&mut host.context(), now.mono, from, frame),
        Some(Api::CheckPassword) => {
            native_check_password(&mut host.context(), now.mono, from, frame, effects)
        }
        Some(Api::AlterUser) => native_alter_user(host, from, frame, effects),
        Some(Api::ListUsers) => native_list_users(&mut host.context(), from, frame),
        Some(Api::AlterAcls) => native_alter_acls(host, from, frame, effects),
        Some(Api::ListAcls) => native_list_acls(host, from, frame),
        Some(Api::AlterQuota) => native_alter_quota(host, from, frame, effects),
        Some(Api::Layout) => native_layout(host, from, frame, effects),
        Some(Api::Reassign) => native_reassign(host, from, frame, effects),
        Some(Api::Decommission) => native_decommission(host, from, frame, effects),
        Some(Api::Drain) => native_drain(host, from, frame, effects),
        Some(Api::Recover) => native_recover(host, from, frame, effects),
        Some(Api::AuthorizedOperations) => native_authorized_operations(&mut host.context(), from, frame),
        Some(Api::DescribeSettings) => settings::describe(&mut host.context(), from, frame),
        Some(Api::AlterSettings) => settings::alter(host, from, frame, effects),
        Some(Api::ListQuotas) => native_list_quotas(host, from, frame),
        Some(Api::InitTransactions) => native_init_transactions(host, from, frame),
        Some(Api::ProduceInTransaction) => native_produce_in_transaction(host, now.mono, from, frame),
        Some(Api::CommitInTransaction) => native_commit_in_transaction(host, from, frame),
        Some(Api::EndTransaction) => native_end_transaction(host, from, frame),
        Some(Api::AbortTransaction) => native_abort_transaction(host, from, frame),
        Some(Api::ListTransactions) => native_list_transactions(host, from, frame),
        Some(Api::InitProducer) => native_init_producer(host, from, frame, effects),
        Some(
            api @ (Api::JoinGroup
            | Api::SyncGroup
            | Api::GroupHeartbeat
            | Api::LeaveGroup
            | Api::CommitOffsets
            | Api::CommittedOffsets
            | Api::DeleteOffsets
            | Api::ListGroups
            | Api::DescribeGroup
            | Api::DeleteGroup),
        ) => native_groups(host, now, from, frame, api, effects),
        Some(api @ (Api::DescribeStorage | Api::AlterStorage)) => {
            storage::native_storage(host, from, frame, api)
        }
        None => {
            let problem =
                format!("this broker has no API {}; upgrade it to the client's release", header.api);
            refuse(
                &mut host.clients,
                from,
                header.api,
                header.correlation,
                ErrorCode::UnsupportedVersion,
                &problem,
            );
            Flow::Next
        }
    }
}

/// Decodes a request body. On failure, responds with an error and returns `None`.
fn decode<T: Body>(clients: &mut Clients, from: &Requester, frame: &Frame<'_>) -> Option<T> {
    match frame::decode::<T>(frame.body) {
        Ok(request) => Some(request),
        Err(error) => {
            refuse_body(clients, from, frame, error);
            None
        }
    }
}

/// Rejects a request whose body cannot be parsed.
fn refuse_body(clients: &mut Clients, from: &Requester, frame: &Frame<'_>, error: FrameError) {
    refuse(clients, from, frame.header.api, frame.header.correlation, error.code(), &error.to_string());
}

/// Responds to a request immediately.
fn reply<T: Body>(clients: &mut Clients, from: &Requester, frame: &Frame<'_>, response: &T) -> Flow {
    let bytes = NativeHeader::of(frame).encode(response);
    clients.respond_immediately(from.connection, bytes);
    Flow::Next
}

/// Responds to a request with an error.
fn refuse(
    clients: &mut Clients,
    from: &Requester,
    api: u16,
    correlation: u32,
    code: ErrorCode,
    message: &str,
) {
    clients.respond_immediately(from.connection, frame::encode_error(api, correlation, code, message));
}

fn encode_refusal(header: NativeHeader, refusal: &Refusal) -> Bytes {
    frame::encode_error(header.api, header.correlation, code_of(refusal.reason), refusal.message.as_str())
}
