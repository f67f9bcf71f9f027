//! The hello handshake: both sides agree on a version, and the client learns where each shard listens. A client that starts with anything
//! else is rejected.

use core::time::Duration;

use ringmain_access::gateway_auth::GATEWAY_NAME;
use ringmain_access::wrong_port::{ClientProtocol, PROTOCOL_PREFIX_BYTES};
use ringmain_node::host::components::Clients;
use ringmain_node::host::connection::{Connection, Phase};
use ringmain_node::host::protocol::Flow;
use ringmain_node::host::requester::Requester;
use ringmain_node::host::views::RequestContext;
use ringmain_shard::time::Now;
use ringmain_wire::native::errors::ErrorCode;
use ringmain_wire::native::frame::{FIRST_BYTES, Frame, PROTOCOL_VERSION};
use ringmain_wire::native::messages::{HelloRequest, HelloResponse};

use super::decode;
use super::refuse;
use super::registry::apis;
use super::reply;

apis! {
    Hello => Nothing, ReadOnly, |host, call| native_hello(&mut host.context(), call.now, call.from, call.frame);
}

/// Closes a connection whose client uses another protocol. No response is sent: a Kafka client would read its first bytes as a length of
/// over a gigabyte, and allocate that much.
pub(super) fn reject_foreign_protocol(
    clients: &mut Clients,
    now: Now,
    from: &Requester,
    bytes: &[u8],
) -> bool {
    if bytes.len() < PROTOCOL_PREFIX_BYTES || bytes.starts_with(&FIRST_BYTES) {
        return false;
    }
    let Some(connection) = clients.connections.get_mut(&from.connection) else { return false };
    if connection.phase() != Phase::Greeting {
        return false;
    }
    connection.close();
    match ClientProtocol::of(bytes) {
        Some(spoken) => {
            clients.wrong_ports.report(Duration::from_nanos(now.mono.0), ClientProtocol::Native, spoken);
        }
        None => {
            let connection = from.connection;
            tracing::debug!(?connection, "a native connection is closed: it begins with something else");
        }
    }
    true
}

/// If a connection is over a limit, tells the client which limit and closes it. Returns whether it was.
pub(super) fn reject_over_limit(
    context: &mut RequestContext<'_>,
    now: Now,
    from: &Requester,
    frame: &Frame<'_>,
) -> bool {
    let Some(full) = context.access.login_manager.seating.refusal_reason(now.mono, from) else {
        return false;
    };
    refuse(
        context.clients,
        from,
        frame.header.api,
        frame.header.correlation,
        ErrorCode::OverBudget,
        &full.to_string(),
    );
    context.clients.connections.entry(from.connection).and_modify(Connection::close);
    true
}

fn native_hello(context: &mut RequestContext<'_>, now: Now, from: &Requester, frame: &Frame<'_>) -> Flow {
    let Some(request) = decode::<HelloRequest>(context.clients, from, frame) else { return Flow::Next };
    let HelloRequest { version_min, version_max, client_name, client_version } = request;
    if !(version_min..=version_max).contains(&PROTOCOL_VERSION) {
        let problem = format!(
            "the client speaks protocol versions {version_min} to {version_max}, this broker {PROTOCOL_VERSION}"
        );
        let correlation = frame.header.correlation;
        refuse(context.clients, from, frame.header.api, correlation, ErrorCode::UnsupportedVersion, &problem);
        context.clients.connections.entry(from.connection).and_modify(Connection::close);
        return Flow::Next;
    }
    if from.encryption.is_none() && context.clients.wrong_ports.needs_tls() {
        let problem =
            "this broker takes encrypted connections alone; give the authority of its certificate with --ca";
        let correlation = frame.header.correlation;
        refuse(context.clients, from, frame.header.api, correlation, ErrorCode::Unsupported, problem);
        context.clients.connections.entry(from.connection).and_modify(Connection::close);
        return Flow::Next;
    }
    let may_be_gateway = client_name == GATEWAY_NAME && from.is_local();
    if !may_be_gateway && reject_over_limit(context, now, from, frame) {
        return Flow::Next;
    }
    let response = HelloResponse {
        version: PROTOCOL_VERSION,
        cluster_id: context.state.cluster_id(),
        node: context.state.identity.node,
        shard: context.state.identity.shard,
        shards: context.state.identity.endpoints.clone(),
        frame_bytes_max: context.state.identity.frame_bytes_max,
        broker_version: env!("CARGO_PKG_VERSION").to_owned(),
    };
    context.clients.connections.entry(from.connection).and_modify(Connection::greet);
    // Strip the version, so that the client's quota survives an upgrade.
    let name = client_name.strip_suffix(&client_version).and_then(|name| name.strip_suffix('/'));
    context.clients.set_client_id(from.connection, name.unwrap_or(&client_name));
    reply(context.clients, from, frame, &response)
}

#[cfg(test)]
mod tests {
    use ringmain_node::host::testing::request;
    use ringmain_shard::event::Listener;
    use ringmain_wire::native::frame::{self, Api, FRAME_BYTES_MAX_DEFAULT};

    use super::*;

    fn hello(version: u8) -> Vec<u8> {
        let hello = HelloRequest { version_min: version, version_max: version, ..HelloRequest::default() };
        request(Api::Hello, &hello, &[])
    }

    #[test]
    fn client_of_another_protocol_is_disconnected_without_a_response() {
        let mut node = crate::testing::node(1, |host| host);
        let (native, http) = (hello(PROTOCOL_VERSION), b"GET / HTTP/1.1\r\n\r\n");
        // Shorter than the header of a native frame.
        let kafkajs = b"\0\0\0\x11\0\x12\0\x02\0\0\0\0\0\x07kafkajs";
        let unknown_clients: [(Listener, &[u8], ClientProtocol, ClientProtocol); 5] = [
            (Listener::Native, kafkajs, ClientProtocol::Native, ClientProtocol::Kafka),
            (Listener::Native, http, ClientProtocol::Native, ClientProtocol::Http),
            (Listener::Kafka, &native, ClientProtocol::Kafka, ClientProtocol::Native),
            (Listener::Kafka, http, ClientProtocol::Kafka, ClientProtocol::Http),
            (Listener::KafkaTls, kafkajs, ClientProtocol::Tls, ClientProtocol::Kafka),
        ];
        for (listener, first, served, spoken) in unknown_clients {
            let connection = node.accept(0, listener, None);
            node.send(connection, first);
            assert!(node.take_sent(connection).is_empty(), "{spoken:?}");
            assert!(node.is_closed(connection), "{spoken:?}");
            assert!(node.shard(0).clients.wrong_ports.reported.contains_key(&(served, spoken)), "{spoken:?}");
        }
    }

    #[test]
    fn native_client_of_another_version_gets_a_version_error() {
        let mut node = crate::testing::node(1, |host| host);
        let connection = node.connect(0, Listener::Native);
        node.send(connection, &hello(PROTOCOL_VERSION + 1));
        let sent = node.take_sent(connection);
        let (response, _) = frame::split(&sent, FRAME_BYTES_MAX_DEFAULT).unwrap().unwrap();
        assert_eq!(response.header.error, ErrorCode::UnsupportedVersion.number());
        assert!(node.is_closed(connection) && node.shard(0).clients.wrong_ports.reported.is_empty());
    }
}
