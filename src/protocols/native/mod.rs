//! The native protocol layer: converts frames to protocol-independent requests, and results to frames. Each file handles one API or a few
//! related ones, and declares them with `apis!`; their messages are in [`ringmain_wire::native`].

mod fence;
mod fetch;
mod groups;
mod hello;
mod hot;
mod impersonation;
mod keys;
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
mod retention;
mod schemas;
mod settings;
mod stats;
mod status;
mod storage;
mod topics;
mod traffic;
mod transactions;
mod trash;
mod users;

use bytes::Bytes;
use ringmain_metadata::controller::Refusal;
use ringmain_node::host::ShardHost;
use ringmain_node::host::components::Clients;
use ringmain_node::host::connection::{Connection, Phase};
use ringmain_node::host::error_codes::code_of;
use ringmain_node::host::mail::Mail;
use ringmain_node::host::protocol::Flow;
use ringmain_node::host::requester::Requester;
use ringmain_scheduling::control_plane::Input;
use ringmain_shard::effect::Effects;
use ringmain_shard::time::Now;
use ringmain_wire::native::errors::ErrorCode;
use ringmain_wire::native::frame::{self, Api, Body, Frame, FrameError, NativeHeader};

use self::fence::fence_native;
use self::hello::{reject_foreign_protocol, reject_over_limit};
use self::permissions::is_api_authorized;
use self::registry::Call;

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
    if !matches!(api, Some(Api::Produce | Api::ProduceToLeader | Api::Fetch | Api::IncrementalFetch)) {
        host.clients.turns.control.note(Input::Control);
    }
    let Some(connection) = host.clients.connections.get_mut(&from.connection) else { return Flow::Next };
    if connection
        .is_session_over(now.mono, matches!(api, Some(Api::Produce | Api::ProduceToLeader | Api::Login)))
    {
        // Its token has expired without being replaced. The client learns that when it reconnects.
        connection.close();
        return Flow::Next;
    }
    let (greeting, is_unauthenticated) =
        (connection.phase() == Phase::Greeting, connection.phase() == Phase::LoggingIn);
    if header.is_response || greeting != (api == Some(Api::Hello)) {
        let problem = if greeting {
            "a connection begins with hello"
        } else {
            "a client sends hello once, and never a response"
        };
        refuse(&mut host.clients, from, header.api, header.correlation, ErrorCode::MalformedRequest, problem);
        host.clients.connections.entry(from.connection).and_modify(Connection::close);
        return Flow::Next;
    }
    if is_unauthenticated
        && api != Some(Api::Impersonate)
        && reject_over_limit(&mut host.context(), now, from, frame)
    {
        return Flow::Next;
    }
    if is_unauthenticated && !matches!(api, Some(Api::Hello | Api::Login | Api::Impersonate)) {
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
    let has_records = takes_batches || matches!(api, Some(Api::Fetch | Api::IncrementalFetch));
    if !has_records && !host.clients.turns.admit_request(from.connection, frame.body.len()) {
        return Flow::Wait;
    }
    let Some(api) = api else {
        let problem = format!("this broker has no API {}; upgrade it to the client's release", header.api);
        refuse(
            &mut host.clients,
            from,
            header.api,
            header.correlation,
            ErrorCode::UnsupportedVersion,
            &problem,
        );
        return Flow::Next;
    };
    (registry::row(api).handle)(host, Call { now, from, frame, api, effects })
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
    traffic::count_refusal(clients, api);
    clients.respond_immediately(from.connection, frame::encode_error(api, correlation, code, message));
}

fn encode_refusal(header: NativeHeader, refusal: &Refusal) -> Bytes {
    frame::encode_error(header.api, header.correlation, code_of(refusal.reason), refusal.message.as_str())
}
