//! The Kafka protocol layer: converts frames to protocol-independent requests, and results to frames. There is one file per API, as in
//! [`ringmain_wire::kafka`]; `registry` lists the supported APIs and versions.

mod acls;
mod add_offsets_to_txn;
mod add_partitions_to_txn;
mod alter_client_quotas;
mod alter_configs;
mod alter_partition_reassignments;
mod alter_replica_log_dirs;
mod api_versions;
mod assignment;
mod broker_configs;
mod brokers;
pub(crate) mod chunked_produce;
mod client_authorizer;
mod config_changes;
mod consumer_group_describe;
mod consumer_group_heartbeat;
mod create_partitions;
mod create_topics;
#[cfg(test)]
mod crossings_tests;
mod delete_groups;
mod delete_records;
mod delete_topics;
mod describe_client_quotas;
mod describe_cluster;
mod describe_configs;
mod describe_groups;
mod describe_log_dirs;
mod describe_producers;
mod describe_quorum;
mod describe_topic_partitions;
mod describe_transactions;
mod elect_leaders;
mod end_txn;
mod errors;
#[cfg(test)]
mod fairness_tests;
mod fence;
mod fetch;
mod fetch_response;
mod fetch_session;
#[cfg(test)]
mod fetch_session_tests;
mod find_coordinator;
mod follower_fetch;
mod groups;
mod heartbeat;
mod incremental_alter_configs;
mod init_producer_id;
mod join_group;
mod leave_group;
mod list_config_resources;
mod list_groups;
mod list_offsets;
mod list_partition_reassignments;
mod list_transactions;
mod long_lists;
mod metadata;
mod metadata_listing;
mod multi_group;
mod needs;
mod offset_commit;
mod offset_delete;
mod offset_fetch;
mod offset_for_leader_epoch;
mod offset_lookup;
#[cfg(test)]
mod old_topics_tests;
mod produce;
#[cfg(test)]
mod quota_tests;
mod registry;
mod response_context;
mod sasl;
#[cfg(test)]
mod sessionless_fetch_tests;
mod settings;
mod share;
mod sync_group;
#[cfg(test)]
mod testing;
mod throttles;
#[cfg(test)]
mod topic_id_tests;
mod topics;
#[cfg(test)]
mod traffic_tests;
mod transactions;
mod txn_offset_commit;
mod users;
mod write_txn_markers;

use core::fmt;
use core::time::Duration;

use client_authorizer::ClientAuthorizer;
use needs::RequiredAcls;
use response_context::ResponseContext;
use ringmain_access::login::Login;
use ringmain_access::permissions::Resource;
use ringmain_access::wrong_port::{ClientProtocol, PROTOCOL_PREFIX_BYTES};
use ringmain_node::host::ShardHost;
use ringmain_node::host::components::Clients;
use ringmain_node::host::connection::{Connection, Phase};
use ringmain_node::host::mail::Mail;
use ringmain_node::host::protocol::Flow;
use ringmain_node::host::requester::Requester;
use ringmain_scheduling::control_plane::Input;
use ringmain_shard::effect::Effects;
use ringmain_shard::event::Listener;
use ringmain_shard::time::{Mono, Now};
use ringmain_wire::kafka::frame::{self, FrameError};
use ringmain_wire::kafka::{Api, DecodeError, RepairedTexts, Request, RequestHeader, Response};

use crate::kafka::api_versions::refuse_version;
use crate::kafka::fence::fence_kafka;
use crate::kafka::needs::is_permitted;
use crate::kafka::sasl::handle_raw_sasl;

/// A Kafka request that is being processed.
struct IncomingRequest<'a> {
    now: Now,
    from: &'a Requester,
    header: RequestHeader<'a>,
    body: &'a [u8],
    repaired: RepairedTexts,
    needs: RequiredAcls,
}

impl IncomingRequest<'_> {
    fn decode<'a, T: Request<'a>>(&'a self) -> Result<T, Closing> {
        T::decode_repaired(self.body, self.header.version, &self.repaired).map_err(Closing::Malformed)
    }
}

/// Why a connection is closed: its client uses another protocol, or requests something unsupported. Kafka closes such connections too.
#[derive(Debug)]
enum Closing {
    /// The following bytes cannot be trusted to be frames.
    Frame(FrameError),
    /// Only a produce request may be this large.
    TooLarge { api: Api, bytes: usize, bytes_max: u32 },
    /// The request cannot be decoded.
    Malformed(DecodeError),
    /// An API, or a version of one, that is not advertised.
    Unsupported,
    /// A request that needs authentication, before the client has logged in.
    NotLoggedIn,
    /// A request that needs authentication, after the client's session has expired.
    SessionExpired,
    /// This node lacks the current metadata, and cannot authorize the request.
    Fenced,
}

/// Handles the Kafka frame at the start of `bytes`. Returns `None` if it is incomplete or the connection is being closed.
pub(crate) fn take_kafka_frame(
    host: &mut ShardHost,
    now: Now,
    from: &Requester,
    bytes: &[u8],
    frame_bytes_max: u32,
    effects: &mut Effects<Mail>,
) -> Option<(Flow, usize)> {
    if from.listener == Listener::KafkaTls && from.encryption.is_none() {
        reject_plaintext(&mut host.clients, now, from, bytes);
        return None;
    }
    let taken = match frame::split(bytes, frame_bytes_max) {
        Ok(None) => return None,
        Ok(Some((frame, length))) => {
            handle_kafka_frame(host, now, from, frame, effects).map(|flow| (flow, length))
        }
        Err(error) => Err(Closing::Frame(error)),
    };
    taken
        .inspect_err(|problem| {
            // The first bytes of other protocols are not a valid request length.
            let spoken = if matches!(problem, Closing::Frame(_)) { ClientProtocol::of(bytes) } else { None };
            match spoken {
                Some(spoken) => {
                    host.clients.wrong_ports.report(
                        Duration::from_nanos(now.mono.0),
                        ClientProtocol::Kafka,
                        spoken,
                    );
                }
                None => log_closing(&mut host.clients, now.mono, from, problem),
            }
            host.clients.connections.entry(from.connection).and_modify(Connection::close);
        })
        .ok()
}

/// Closes a plaintext connection to the TLS port. No response is sent, because the client would read its first bytes as a length.
fn reject_plaintext(clients: &mut Clients, now: Now, from: &Requester, bytes: &[u8]) {
    if bytes.len() >= PROTOCOL_PREFIX_BYTES {
        if let Some(spoken) = ClientProtocol::of(bytes) {
            clients.wrong_ports.report(Duration::from_nanos(now.mono.0), ClientProtocol::Tls, spoken);
        }
        clients.connections.entry(from.connection).and_modify(Connection::close);
    }
}

/// Logs why a connection is closed. An oversized request gets a warning, because its client keeps retrying without learning the reason.
fn log_closing(clients: &mut Clients, now: Mono, from: &Requester, problem: &Closing) {
    if !problem.is_too_large() {
        tracing::debug!(connection = ?from.connection, "a Kafka connection is closed: {problem}");
    } else if let Some(unreported) = clients.slow_clients.handle_too_large(now) {
        let client = settings::client_host(from);
        tracing::warn!(
            %client,
            untold = unreported,
            "a Kafka connection is closed: {problem}; let the client send less at once (Java: max.request.size, librdkafka: \
             message.max.bytes, franz-go: BrokerMaxWriteBytes)"
        );
    }
}

fn handle_kafka_frame(
    host: &mut ShardHost,
    now: Now,
    from: &Requester,
    frame: &[u8],
    effects: &mut Effects<Mail>,
) -> Result<Flow, Closing> {
    let connection = host.clients.connections.get(&from.connection);
    if connection.is_some_and(|connection| connection.admission.uses_raw_sasl) {
        return Ok(handle_raw_sasl(&mut host.context(), now, from, frame, effects));
    }
    let is_unauthenticated = connection.is_some_and(|connection| connection.phase() == Phase::LoggingIn);
    let (header, body) = RequestHeader::split(frame).map_err(Closing::Malformed)?;
    if !matches!(header.api, Api::Produce | Api::Fetch) {
        host.clients.turns.control.note(Input::Control);
    }
    let is_over =
        connection.is_some_and(|connection| connection.is_session_over(now.mono, header.api == Api::Produce));
    if is_unauthenticated && !sasl::is_allowed_unauthenticated(header.api) {
        host.access.log_missing_login(now.mono, from);
        return Err(Closing::NotLoggedIn);
    }
    // Some clients take the first step of a token's refusal for success. They must not go on as anonymous.
    let is_refused =
        connection.is_some_and(|connection| matches!(connection.admission.login, Login::TokenRefused(_)));
    if is_refused && header.api != Api::SaslAuthenticate {
        return Err(Closing::NotLoggedIn);
    }
    if is_over && !sasl::is_sasl_api(header.api) {
        return Err(Closing::SessionExpired);
    }
    if fence_kafka(host, now.mono, from, header.api)? {
        return Ok(Flow::Wait);
    }
    let (api, bytes, bytes_max) = (header.api, frame.len(), host.state.identity.frame_bytes_max);
    if api != Api::Produce && bytes > bytes_max as usize {
        return Err(Closing::TooLarge { api, bytes, bytes_max });
    }
    let is_admitted = matches!(api, Api::Produce | Api::Fetch)
        || host.clients.partial_request::<offset_lookup::Sought>(from.connection).is_some();
    if !is_admitted && !host.clients.turns.admit_request(from.connection, bytes) {
        return Ok(Flow::Wait);
    }
    let row = registry::find(header.api).ok_or(Closing::Unsupported)?;
    if host.state.has_quotas() {
        host.clients.set_client_id(from.connection, &header.client_id);
    }
    let requested =
        IncomingRequest { now, from, header, body, repaired: RepairedTexts::default(), needs: row.needs };
    if !row.versions.contains(&requested.header.version) {
        return refuse_version(&mut host.clients, &requested, row);
    }
    match row.needs {
        RequiredAcls::Cluster(_, refuse)
            if !is_permitted(host.authorizer(), &requested, Resource::CLUSTER) =>
        {
            refuse(&mut host.clients, &requested)
        }
        _ => (row.handle)(host, &requested, effects),
    }
}

/// Responds to a request immediately.
fn respond<'a, T: Response<'a>>(clients: &mut Clients, incoming: &IncomingRequest<'_>, response: &T) -> Flow {
    let RequestHeader { correlation_id, version, .. } = incoming.header;
    clients
        .respond_immediately(incoming.from.connection, response.encode(correlation_id, version).into_bytes());
    Flow::Next
}

impl Closing {
    fn is_too_large(&self) -> bool {
        match self {
            Self::Frame(error) => error.is_size(),
            Self::TooLarge { .. } => true,
            Self::Malformed(_)
            | Self::Unsupported
            | Self::NotLoggedIn
            | Self::SessionExpired
            | Self::Fenced => false,
        }
    }
}

impl fmt::Display for Closing {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Frame(error) => error.fmt(out),
            Self::TooLarge { api, bytes, bytes_max } => {
                write!(out, "a request of {bytes} bytes, the limit is {bytes_max} for {api}")
            }
            Self::Malformed(error) => error.fmt(out),
            Self::Fenced => out.write_str("this node does not have the current metadata"),
            Self::Unsupported => out.write_str("it requested an API or version that is not advertised"),
            Self::NotLoggedIn => out.write_str("its client has not logged in"),
            Self::SessionExpired => out.write_str("its client has not logged in again in time"),
        }
    }
}
