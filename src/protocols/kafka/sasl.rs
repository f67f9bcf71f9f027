//! SaslHandshake and SaslAuthenticate: authentication of Kafka clients.
//!
//! With version 0 of the handshake, the SASL messages are sent raw, each with a length prefix.

use bytes::{BufMut, Bytes, BytesMut};
use ringmain_access::login::{Demand, Step, Way};
use ringmain_access::scram::Refusal;
use ringmain_access::tokens::sasl::REFUSAL;
use ringmain_node::host::ShardHost;
use ringmain_node::host::components::Clients;
use ringmain_node::host::connection::{Connection, ResponseKey};
use ringmain_node::host::mail::Mail;
use ringmain_node::host::protocol::Flow;
use ringmain_node::host::requester::Requester;
use ringmain_node::host::token_logins::TokenStep;
use ringmain_node::host::views::RequestContext;
use ringmain_shard::effect::Effects;
use ringmain_shard::event::ConnectionId;
use ringmain_shard::time::{Mono, Now};
use ringmain_wire::kafka::sasl_authenticate::{SaslAuthenticateRequest, SaslAuthenticateResponse};
use ringmain_wire::kafka::sasl_handshake::{SaslHandshakeRequest, SaslHandshakeResponse};
use ringmain_wire::kafka::{Api, ErrorCode as KafkaError};

use super::respond;
use super::response_context::{ResponseContext, SavedRequest};
use super::{Closing, IncomingRequest};

/// The message for every failed authentication with a password, whatever the cause.
const FAILED: &str = "Authentication failed: Invalid username or password";

/// Returns whether an API is served to clients that have not authenticated yet.
pub(super) const fn is_allowed_unauthenticated(api: Api) -> bool {
    matches!(api, Api::ApiVersions) || is_sasl_api(api)
}

/// Returns whether an API exists only if authentication is enabled.
pub(super) const fn is_sasl_api(api: Api) -> bool {
    matches!(api, Api::SaslHandshake | Api::SaslAuthenticate)
}

pub(super) fn kafka_sasl_handshake(
    context: &mut RequestContext<'_>,
    incoming: &IncomingRequest<'_>,
) -> Result<Flow, Closing> {
    if context.access.login_manager.logins.demand == Demand::Off {
        return Err(Closing::Unsupported);
    }
    let request: SaslHandshakeRequest<'_> = incoming.decode()?;
    let token = context.token_verifier(incoming.from).map(|_| (Way::Token.name(), Way::Token));
    let offered = || Way::offered(incoming.from.is_encrypted()).chain(token);
    let way = offered().find(|(name, _)| *name == request.mechanism).map(|(_, way)| way);
    let error_code = match way {
        None => KafkaError::UnsupportedSaslMechanism,
        Some(way) if context.clients.begin_login(incoming.now.mono, incoming.from, way) => KafkaError::None,
        Some(_) => KafkaError::IllegalSaslState,
    };
    let mechanisms = offered().map(|(name, _)| name.into()).collect();
    let flow = respond(context.clients, incoming, &SaslHandshakeResponse { error_code, mechanisms });
    if way.is_none() {
        context.dismiss(incoming.now.mono, incoming.from.connection);
    } else if error_code == KafkaError::None
        && incoming.header.version == 0
        && let Some(connection) = context.clients.connections.get_mut(&incoming.from.connection)
    {
        connection.admission.uses_raw_sasl = true;
    }
    Ok(flow)
}

pub(super) fn kafka_sasl_authenticate(
    context: &mut RequestContext<'_>,
    incoming: &IncomingRequest<'_>,
    effects: &mut Effects<Mail>,
) -> Result<Flow, Closing> {
    if context.access.login_manager.logins.demand == Demand::Off {
        return Err(Closing::Unsupported);
    }
    let request: SaslAuthenticateRequest<'_> = incoming.decode()?;
    let has_begun = context
        .clients
        .connections
        .get(&incoming.from.connection)
        .is_some_and(|connection| connection.admission.login.way().is_some());
    if !has_begun {
        let response = SaslAuthenticateResponse {
            error_code: KafkaError::IllegalSaslState,
            error_message: Some(
                "SaslAuthenticate request received after successful authentication, or before SaslHandshake"
                    .into(),
            ),
            ..Default::default()
        };
        return Ok(respond(context.clients, incoming, &response));
    }
    if let Some(step) = context.continue_token_login(incoming.now, incoming.from, request.auth_bytes) {
        return respond_to_token(context, incoming, step);
    }
    match context.continue_login(incoming.now.mono, incoming.from, request.auth_bytes) {
        Ok(Step::Challenge(message)) => {
            let auth_bytes = message.as_bytes();
            Ok(respond(
                context.clients,
                incoming,
                &SaslAuthenticateResponse { auth_bytes, ..Default::default() },
            ))
        }
        Ok(Step::Known(_, message)) => {
            let response =
                authenticated_response(context.clients, incoming.from.connection, message.as_bytes());
            Ok(respond(context.clients, incoming, &response))
        }
        Ok(Step::Check(check)) => {
            context.check_password(
                incoming.from,
                incoming.keep(SavedRequest::Login { is_raw_sasl: false }),
                check,
                effects,
            );
            Ok(Flow::Next)
        }
        // Clients reconnect if they get no response, but fail permanently if they are rejected.
        Err(Refusal::NotNow) => Err(Closing::NotLoggedIn),
        Err(_) => {
            let flow = respond(context.clients, incoming, &refused(FAILED));
            context.dismiss(incoming.now.mono, incoming.from.connection);
            Ok(flow)
        }
    }
}

fn respond_to_token(
    context: &mut RequestContext<'_>,
    incoming: &IncomingRequest<'_>,
    step: TokenStep,
) -> Result<Flow, Closing> {
    let response = match step {
        TokenStep::Accepted => authenticated_response(context.clients, incoming.from.connection, &[]),
        TokenStep::AwaitingKeys => return Ok(Flow::Wait),
        // Clients reconnect if they get no response.
        TokenStep::Refused(error) if error.is_transient() => return Err(Closing::NotLoggedIn),
        TokenStep::Refused(_) => {
            SaslAuthenticateResponse { auth_bytes: REFUSAL.as_bytes(), ..Default::default() }
        }
        TokenStep::Acknowledged(error) => refused(error.message()),
    };
    let flow = respond(context.clients, incoming, &response);
    if let TokenStep::Acknowledged(_) = step {
        context.dismiss(incoming.now.mono, incoming.from.connection);
    }
    Ok(flow)
}

/// Builds the response to a successful authentication, including when the client has to re-authenticate.
fn authenticated_response<'a>(
    clients: &Clients,
    id: ConnectionId,
    auth_bytes: &'a [u8],
) -> SaslAuthenticateResponse<'a> {
    let lifetime =
        clients.connections.get(&id).and_then(|found| found.admission.session.as_ref()?.lifetime());
    let lifetime = lifetime.unwrap_or_default();
    let session_lifetime_ms = i64::try_from(lifetime.as_millis()).unwrap_or(i64::MAX);
    SaslAuthenticateResponse { auth_bytes, session_lifetime_ms, ..Default::default() }
}

/// Handles a raw SASL message that is not wrapped in a Kafka request.
pub(super) fn handle_raw_sasl(
    context: &mut RequestContext<'_>,
    now: Now,
    from: &Requester,
    message: &[u8],
    effects: &mut Effects<Mail>,
) -> Flow {
    let step = match context.continue_token_login(now, from, message) {
        Some(TokenStep::Accepted) => Ok(Step::Challenge(String::new())),
        Some(TokenStep::Refused(error)) if !error.is_transient() => Ok(Step::Challenge(REFUSAL.to_owned())),
        Some(TokenStep::AwaitingKeys) => return Flow::Wait,
        Some(_) => Err(Refusal::WrongProof),
        None => context.continue_login(now.mono, from, message),
    };
    let response = match step {
        Ok(Step::Challenge(response) | Step::Known(_, response)) => length_prefixed(response.as_bytes()),
        Ok(Step::Check(check)) => {
            let saved = SavedRequest::Login { is_raw_sasl: true };
            let response_context = ResponseContext { version: 0, correlation_id: 0, saved };
            context.check_password(from, response_context.into(), check, effects);
            return Flow::Next;
        }
        // Raw SASL has no way to report an error.
        Err(_) => {
            context.clients.connections.entry(from.connection).and_modify(Connection::close);
            return Flow::Next;
        }
    };
    context.clients.respond_immediately(from.connection, response);
    Flow::Next
}

/// Responds once a plaintext password has been verified.
pub(crate) fn complete_kafka_login(
    host: &mut ShardHost,
    now: Mono,
    key: ResponseKey,
    context: ResponseContext,
    known: Result<(), Refusal>,
) {
    let SavedRequest::Login { is_raw_sasl } = context.saved else {
        unreachable!("only logins wait for that")
    };
    match known {
        Ok(()) if is_raw_sasl => host.clients.respond_owned(key, length_prefixed(&[])),
        Ok(()) => {
            let response = authenticated_response(&host.clients, key.connection, &[]);
            host.clients.respond_owned(key, context.encode(&response));
        }
        Err(refusal) if !is_raw_sasl && refusal != Refusal::NotNow => {
            host.clients.respond_owned(key, context.encode(&refused(FAILED)));
        }
        // Either raw SASL cannot report the error, or the failure is temporary and gets no response.
        Err(_) => host.respond(key, Vec::new()),
    }
    if known.is_err() {
        host.context().dismiss(now, key.connection);
    }
}

fn refused(message: &'static str) -> SaslAuthenticateResponse<'static> {
    SaslAuthenticateResponse {
        error_code: KafkaError::SaslAuthenticationFailed,
        error_message: Some(message.into()),
        ..Default::default()
    }
}

/// Prefixes a message with its length.
fn length_prefixed(message: &[u8]) -> Bytes {
    let mut bytes = BytesMut::with_capacity(4 + message.len());
    bytes.put_u32(u32::try_from(message.len()).expect("messages are short"));
    bytes.put_slice(message);
    bytes.freeze()
}

#[cfg(test)]
mod tests {
    use core::time::Duration;

    use ringmain_access::certificates::UserRules;
    use ringmain_access::gateway_auth::ImpersonationAuth;
    use ringmain_access::login::Logins;
    use ringmain_access::scram::Credentials;
    use ringmain_access::tokens::testing::Signer;
    use ringmain_access::users::{Secret, User};
    use ringmain_metadata::catalog::Record;
    use ringmain_shard::event::{Encryption, Ends, Listener};
    use ringmain_tls::issue::{Authority, Holder};
    use ringmain_wire::ids::TimestampMs;
    use ringmain_wire::kafka::frame;
    use ringmain_wire::kafka::list_groups::ListGroupsRequest;
    use ringmain_wire::scram::{AwaitsChallenge, Mechanism};
    use rustls::pki_types::CertificateDer;
    use rustls::pki_types::pem::PemObject;

    use super::*;
    use crate::kafka::testing::Client;

    /// Returns a client of a node that requires authentication and has one user.
    fn client() -> Client {
        let (mut client, impersonation) = (Client::new(1), ImpersonationAuth::new([9; 32]));
        let logins = || Logins::new(Demand::Required, &[7; 32]).with_impersonation(impersonation.clone());
        client.node = crate::testing::node(2, |host| host.with_logins(logins()));
        let mechanism = Mechanism::Sha512;
        let saved = Credentials::of_password(mechanism, "pencil", b"salt".to_vec(), 4_096).unwrap();
        let user = User { is_super: true, logins: [(mechanism, saved)].into() };
        client.node.apply(&Record::SetUser { name: "ann".to_owned(), user, secret: Secret(vec![7; 32]) });
        client
    }

    fn choose(client: &mut Client, connection: ConnectionId, version: i16, mechanism: &str) -> KafkaError {
        client.send(connection, version, &SaslHandshakeRequest { mechanism });
        let response = client.response(connection, version).expect("it is answered at once");
        response.read::<SaslHandshakeResponse<'_>>().error_code
    }

    fn say(client: &mut Client, connection: ConnectionId, auth_bytes: &[u8]) -> Result<Vec<u8>, KafkaError> {
        client.send(connection, 2, &SaslAuthenticateRequest { auth_bytes });
        let reply = client.response(connection, 2).expect("it is answered at once");
        let response: SaslAuthenticateResponse<'_> = reply.read();
        if response.error_code == KafkaError::None {
            Ok(response.auth_bytes.to_vec())
        } else {
            Err(response.error_code)
        }
    }

    fn scram(
        client: &mut Client,
        connection: ConnectionId,
        user: &str,
        password: &str,
    ) -> Result<(), KafkaError> {
        assert_eq!(choose(client, connection, 1, "SCRAM-SHA-512"), KafkaError::None);
        let begun = AwaitsChallenge::new(Mechanism::Sha512, user, password.as_bytes(), "nonce".to_owned());
        let challenge = say(client, connection, begun.message().as_bytes())?;
        let (begun, proof) = begun.handle_challenge(&challenge).unwrap();
        begun.handle_outcome(&say(client, connection, proof.as_bytes())?).unwrap();
        Ok(())
    }

    fn is_served(client: &mut Client, connection: ConnectionId) -> bool {
        client.send(connection, 4, &ListGroupsRequest::default());
        client.response(connection, 4).is_some()
    }

    #[test]
    fn clients_are_served_once_they_have_logged_in() {
        let mut client = client();
        let unauthenticated = client.node.connect(0, Listener::Kafka);
        assert!(!is_served(&mut client, unauthenticated) && client.node.is_closed(unauthenticated));
        let known = client.node.connect(0, Listener::Kafka);
        assert_eq!(scram(&mut client, known, "ann", "pencil"), Ok(()));
        assert!(is_served(&mut client, known));
        assert_eq!(
            choose(&mut client, known, 1, "SCRAM-SHA-512"),
            KafkaError::IllegalSaslState,
            "once is enough"
        );
        for (user, password) in [("ann", "pen"), ("bob", "pencil")] {
            let other = client.node.connect(0, Listener::Kafka);
            assert_eq!(scram(&mut client, other, user, password), Err(KafkaError::SaslAuthenticationFailed));
            assert!(!client.node.is_closed(other), "it is to hear of it first");
            assert!(!is_served(&mut client, other));
            client.node.pass(Duration::from_millis(100));
            assert!(client.node.is_closed(other));
        }
    }

    /// Sends ann's password from `host` on a new connection, without waiting for the result.
    fn attempt(client: &mut Client, shard: usize, host: u8, mechanism: &str, password: &str) -> ConnectionId {
        let ends = Ends { local: ([127, 0, 0, 1], 9093).into(), remote: ([127, 0, 0, host], 40_000).into() };
        let connection = client.node.accept_at(shard, Listener::KafkaTls, ends, Some(Encryption::default()));
        assert_eq!(choose(client, connection, 1, mechanism), KafkaError::None);
        let message = if mechanism == "PLAIN" {
            format!("\0ann\0{password}")
        } else {
            let begun =
                AwaitsChallenge::new(Mechanism::Sha512, "ann", password.as_bytes(), "nonce".to_owned());
            let challenge = say(client, connection, begun.message().as_bytes()).unwrap();
            begun.handle_challenge(&challenge).unwrap().1
        };
        client.send(connection, 2, &SaslAuthenticateRequest { auth_bytes: message.as_bytes() });
        connection
    }

    fn result(client: &mut Client, connection: ConnectionId) -> Option<KafkaError> {
        client
            .response(connection, 2)
            .map(|response| response.read::<SaslAuthenticateResponse<'_>>().error_code)
    }

    #[test]
    fn parallel_guesses_on_all_shards_share_one_limit_and_lock_no_other_address_out() {
        for mechanism in ["PLAIN", "SCRAM-SHA-512"] {
            let mut client = client();
            let guesses: Vec<_> =
                (0..60).map(|it| attempt(&mut client, it % 2, 2, mechanism, "pen")).collect();
            let lucky = attempt(&mut client, 0, 2, mechanism, "pencil");
            let owner = attempt(&mut client, 0, 3, mechanism, "pencil");
            assert_eq!(result(&mut client, owner), Some(KafkaError::None));
            let refused = |client: &mut Client| guesses.iter().filter_map(|&it| result(client, it)).count();
            assert_eq!(refused(&mut client), 5, "{mechanism}: the first few at once");
            client.node.pass(Duration::from_secs(2));
            assert_eq!(refused(&mut client), 2, "{mechanism}: then one a second");
            client.node.pass(Duration::from_secs(7));
            assert_eq!(refused(&mut client), 43, "{mechanism}: the last ten were not checked");
            assert_eq!(result(&mut client, lucky), None, "{mechanism}: nor was this one");
            assert!(guesses.iter().chain([&lucky]).all(|&it| client.node.is_closed(it)));
            let later = attempt(&mut client, 0, 2, mechanism, "pencil");
            assert_eq!(result(&mut client, later), Some(KafkaError::None));
        }
    }

    #[test]
    fn a_password_change_ends_the_sessions_of_its_user_and_other_changes_do_not() {
        let mut client = client();
        let connection = client.node.connect(1, Listener::Kafka);
        assert_eq!(scram(&mut client, connection, "ann", "pencil"), Ok(()));
        let set = |user| Record::SetUser { name: "ann".to_owned(), user, secret: Secret::default() };
        let ann = client.node.shard(0).state.catalog.users().get("ann").unwrap().clone();
        client.node.apply(&set(User { is_super: false, ..ann }));
        assert!(is_served(&mut client, connection));
        let new = Credentials::of_password(Mechanism::Sha512, "chalk", b"salt".to_vec(), 4_096).unwrap();
        client.node.apply(&set(User { is_super: false, logins: [(Mechanism::Sha512, new)].into() }));
        assert!(client.node.is_closed(connection));
    }

    #[test]
    fn plaintext_passwords_are_accepted_only_on_encrypted_connections() {
        let mut client = client();
        let plain = client.node.connect(0, Listener::Kafka);
        assert_eq!(choose(&mut client, plain, 1, "PLAIN"), KafkaError::UnsupportedSaslMechanism);
        for (password, is_right) in [("pencil", true), ("pen", false)] {
            let encrypted = client.node.connect(0, Listener::KafkaTls);
            assert_eq!(choose(&mut client, encrypted, 1, "PLAIN"), KafkaError::None);
            let message = format!("\0ann\0{password}");
            assert_eq!(say(&mut client, encrypted, message.as_bytes()).is_ok(), is_right);
            assert_eq!(is_served(&mut client, encrypted), is_right);
        }
    }

    #[test]
    fn clients_reauthenticate_in_time_or_are_disconnected() {
        let mut client = client();
        let lifetime = Duration::from_secs(60);
        client.node.shard_mut(0).access.login_manager.logins =
            Logins::new(Demand::Required, &[7; 32]).with_lifetime(Some(lifetime));
        let [renewed, forgetful] = [0; 2].map(|shard| client.node.connect(shard, Listener::Kafka));
        for connection in [renewed, forgetful] {
            assert_eq!(scram(&mut client, connection, "ann", "pencil"), Ok(()));
        }
        let again = choose(&mut client, renewed, 1, "SCRAM-SHA-512");
        assert_eq!(again, KafkaError::IllegalSaslState, "not all the time");
        client.node.pass(Duration::from_secs(50));
        let other = choose(&mut client, renewed, 1, "SCRAM-SHA-256");
        assert_eq!(other, KafkaError::IllegalSaslState, "in the same way");
        assert_eq!(scram(&mut client, renewed, "ann", "pencil"), Ok(()));
        assert!(is_served(&mut client, forgetful));
        client.node.pass(Duration::from_secs(20));
        assert!(is_served(&mut client, renewed));
        assert!(!is_served(&mut client, forgetful) && client.node.is_closed(forgetful));

        client.node.pass(Duration::from_secs(60));
        let late = scram(&mut client, renewed, "ann", "pencil");
        assert_eq!(late, Ok(()), "a client that was silent meanwhile begins with that");
        assert!(is_served(&mut client, renewed));
        client.node.pass(Duration::from_secs(2));
        let other = User {
            logins: client.node.shard(0).state.catalog.users().get("ann").unwrap().logins.clone(),
            ..User::default()
        };
        client.node.apply(&Record::SetUser {
            name: "bob".to_owned(),
            user: other,
            secret: Secret::default(),
        });
        let as_bob = scram(&mut client, renewed, "bob", "pencil");
        assert_eq!(as_bob, Err(KafkaError::SaslAuthenticationFailed), "it is the same user");
    }

    #[test]
    fn authenticated_client_gets_its_session_lifetime() {
        let mut client = client();
        client.node.shard_mut(0).access.login_manager.logins =
            Logins::new(Demand::Required, &[7; 32]).with_lifetime(Some(Duration::from_secs(60)));
        let connection = client.node.connect(0, Listener::KafkaTls);
        assert_eq!(choose(&mut client, connection, 1, "PLAIN"), KafkaError::None);
        client.send(connection, 2, &SaslAuthenticateRequest { auth_bytes: b"\0ann\0pencil" });
        let response = client.response(connection, 2).unwrap();
        assert_eq!(response.read::<SaslAuthenticateResponse<'_>>().session_lifetime_ms, 60_000);
    }

    #[test]
    fn certificate_identifies_a_client_without_sasl() {
        let now = TimestampMs(1_800_000_000_000).into();
        let (authority, _) = Authority::make("test", now);
        let shown = |name: &str| {
            let issued = authority.issue(&Holder::Client { name: name.to_owned() }, now, 1);
            Encryption {
                certificates: vec![
                    CertificateDer::from_pem_slice(issued.certificate.as_bytes()).unwrap().to_vec().into(),
                ],
                server_name: None,
            }
        };
        for demand in [Demand::Optional, Demand::Required] {
            let mut client = client();
            let rules = UserRules::parse("RULE:CN=(b.*)/$1/").unwrap();
            client.node.shard_mut(0).access.login_manager.logins =
                Logins::new(demand, &[7; 32]).with_certificates(Some(rules));
            let [bob, undescribed, without] = [shown("bob"), shown("ann"), Encryption::default()]
                .map(|encryption| client.node.accept(0, Listener::KafkaTls, Some(encryption)));
            let users = [bob, undescribed, without].map(|connection| {
                client.node.shard(0).clients.connections[&connection].client().user.clone()
            });
            assert_eq!(users, [Some("bob".into()), None, None]);

            assert!(is_served(&mut client, bob));
            assert!(!is_served(&mut client, undescribed) && client.node.is_closed(undescribed));
            assert_eq!(client.node.shard(0).access.login_manager.failed(), 1, "it is told why");
            // SASL authentication also works, and takes precedence over a certificate.
            for connection in [without, bob] {
                assert_eq!(scram(&mut client, connection, "ann", "pencil"), Ok(()));
                assert!(is_served(&mut client, connection));
            }
            let gone =
                Record::SetUser { name: "ann".to_owned(), user: User::default(), secret: Secret::default() };
            client.node.apply(&gone);
            client.node.pass(Duration::from_secs(1));
            assert!(client.node.is_closed(bob));
        }
    }

    #[test]
    fn a_login_waits_for_a_rotated_key() {
        let (mut client, new) = (client(), Signer::new("new"));
        let verifier = std::sync::Arc::new(Signer::new("old").verifier(|| {}));
        client.node.shard_mut(0).access.login_manager.logins.tokens = Some(verifier.clone());
        let expires = client.node.now.wall.get() / 1000 + 600;
        let [rotated, unknown] = [&new, &Signer::new("unknown")].map(|signer| {
            let connection = client.node.connect(0, Listener::KafkaTls);
            choose(&mut client, connection, 1, "OAUTHBEARER");
            let message = format!("n,,\x01auth=Bearer {}\x01\x01", signer.token("bob", &[], expires));
            client.send(connection, 2, &SaslAuthenticateRequest { auth_bytes: message.as_bytes() });
            connection
        });
        client.node.pass(Duration::from_secs(5));
        verifier.set_keys(ringmain_access::tokens::KeySet::parse(&new.key_set()).unwrap());
        client.node.pass(Duration::from_secs(2));
        assert!(client.response(rotated, 2).is_some() && is_served(&mut client, rotated));
        assert!(client.response(unknown, 2).is_none());
        assert_eq!(client.node.shard_mut(0).access.login_manager.failed(), 1);
    }

    #[test]
    fn a_token_is_refused_in_two_steps_and_its_session_ends_with_it() {
        let (mut client, signer) = (client(), Signer::new("one"));
        client.node.shard_mut(0).access.login_manager.logins.tokens = Some(signer.verifier(|| {}).into());
        let now = client.node.now.wall.get() / 1000;
        let present = |client: &mut Client, connection, token: String| {
            assert_eq!(choose(client, connection, 1, "OAUTHBEARER"), KafkaError::None);
            let message = format!("n,,\x01auth=Bearer {token}\x01\x01");
            client.send(connection, 2, &SaslAuthenticateRequest { auth_bytes: message.as_bytes() });
            let reply = client.response(connection, 2)?;
            let response: SaslAuthenticateResponse<'_> = reply.read();
            Some((response.auth_bytes.to_vec(), (response.session_lifetime_ms + 999) / 1000))
        };
        let [expired, early, renewed, forgetful] =
            [0; 4].map(|shard| client.node.connect(shard, Listener::KafkaTls));
        assert_eq!(
            present(&mut client, expired, signer.token("bob", &[], now - 31)),
            Some((REFUSAL.into(), 0))
        );
        assert_eq!(say(&mut client, expired, b"\x01"), Err(KafkaError::SaslAuthenticationFailed));
        assert!(!is_served(&mut client, expired));
        assert_eq!(
            present(&mut client, early, Signer::new("two").token("bob", &[], now)),
            None,
            "it retries"
        );
        for connection in [renewed, forgetful] {
            assert_eq!(
                present(&mut client, connection, signer.token("bob", &[], now + 30)),
                Some((Vec::new(), 60))
            );
        }
        client.node.pass(Duration::from_secs(50));
        client.node.now.wall.0 = (now + 50) * 1000;
        assert_eq!(present(&mut client, renewed, signer.token("bob", &[], now + 90)), Some((Vec::new(), 70)));
        client.node.pass(Duration::from_secs(11));
        assert!(is_served(&mut client, renewed) && !is_served(&mut client, forgetful));
        assert_eq!(
            present(&mut client, renewed, signer.token("ann", &[], now + 90)),
            Some((REFUSAL.into(), 0))
        );

        let ends = Ends { local: ([10, 0, 0, 1], 9092).into(), remote: ([10, 0, 0, 2], 40_000).into() };
        let plaintext = client.node.accept_at(0, Listener::Kafka, ends, None);
        assert_eq!(choose(&mut client, plaintext, 1, "OAUTHBEARER"), KafkaError::UnsupportedSaslMechanism);
    }

    #[test]
    fn old_clients_send_unwrapped_sasl_messages() {
        let mut client = client();
        let old = client.node.connect(0, Listener::KafkaTls);
        assert_eq!(choose(&mut client, old, 0, "PLAIN"), KafkaError::None);
        let message = length_prefixed(b"\0ann\0pencil");
        client.node.send(old, &message);
        assert_eq!(client.node.take_sent(old), [0; frame::SIZE_BYTES]);
        assert!(is_served(&mut client, old));
    }

    #[test]
    fn sasl_is_unavailable_when_authentication_is_disabled() {
        let mut client = Client::new(1);
        let connection = client.connection(0);
        client.send(connection, 1, &SaslHandshakeRequest { mechanism: "PLAIN" });
        assert!(client.node.is_closed(connection));
    }
}
