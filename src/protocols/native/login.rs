//! The Login API: authenticates native clients.

use ringmain_access::login::{Demand, Login, Step, Way};
use ringmain_access::scram::Refusal;
use ringmain_access::users::mechanism_of;
use ringmain_node::host::connection::Connection;
use ringmain_node::host::protocol::Flow;
use ringmain_node::host::requester::Requester;
use ringmain_node::host::token_logins::TokenStep;
use ringmain_node::host::views::RequestContext;
use ringmain_shard::time::Now;
use ringmain_wire::native::errors::ErrorCode;
use ringmain_wire::native::frame::Frame;
use ringmain_wire::native::users::{LoginRequest, LoginResponse, OAUTHBEARER};

use super::decode;
use super::refuse;
use super::registry::apis;
use super::reply;

apis! {
    Login => Nothing, ReadOnly, |host, call| native_login(&mut host.context(), call.now, call.from, call.frame);
}

fn native_login(context: &mut RequestContext<'_>, now: Now, from: &Requester, frame: &Frame<'_>) -> Flow {
    let Some(LoginRequest { mechanism, message }) = decode(context.clients, from, frame) else {
        return Flow::Next;
    };
    let header = frame.header;
    if context.access.login_manager.logins.demand == Demand::Off {
        // Without authentication the client may do everything, so this error need not be fatal for it.
        let problem = "nobody logs in to this broker; it is started without --auth";
        refuse(context.clients, from, header.api, header.correlation, ErrorCode::UnsupportedVersion, problem);
        return Flow::Next;
    }
    if mechanism == OAUTHBEARER {
        return log_in_with_token(context, now, from, frame, &message);
    }
    if let Some(mechanism) = mechanism_of(mechanism) {
        // The first message starts the login, and the second continues it.
        context.clients.begin_login(now.mono, from, Way::Scram(mechanism));
    }
    match context.continue_login(now.mono, from, &message) {
        Ok(Step::Challenge(message) | Step::Known(_, message)) => {
            reply(context.clients, from, frame, &LoginResponse { message: message.into_bytes() })
        }
        Ok(Step::Check(_)) => unreachable!("nobody shows his password here"),
        Err(refusal) => {
            let reason = context.state.out_of_service_reason();
            let (code, problem) =
                reason.as_deref().map_or(login_error(refusal), |reason| (ErrorCode::NotLeader, reason));
            refuse(context.clients, from, header.api, header.correlation, code, problem);
            context.clients.connections.entry(from.connection).and_modify(Connection::close);
            Flow::Next
        }
    }
}

fn log_in_with_token(
    context: &mut RequestContext<'_>,
    now: Now,
    from: &Requester,
    frame: &Frame<'_>,
    message: &[u8],
) -> Flow {
    context.clients.begin_login(now.mono, from, Way::Token);
    let (code, problem) = match context.continue_token_login(now, from, message) {
        Some(TokenStep::Accepted) => return reply(context.clients, from, frame, &LoginResponse::default()),
        Some(TokenStep::AwaitingKeys) => return Flow::Wait,
        Some(TokenStep::Refused(error) | TokenStep::Acknowledged(error)) => (
            if error.is_transient() { ErrorCode::NotLeader } else { ErrorCode::InvalidRequest },
            error.message(),
        ),
        None => (
            ErrorCode::InvalidRequest,
            "the broker takes tokens only with --oidc-issuer, and only over TLS or from its own host",
        ),
    };
    refuse(context.clients, from, frame.header.api, frame.header.correlation, code, problem);
    if let Some(connection) = context.clients.connections.get_mut(&from.connection) {
        // After a refused renewal, the session lasts as long as its own token.
        connection.admission.login = Login::None;
        if connection.admission.session.is_none() {
            connection.close();
        }
    }
    Flow::Next
}

/// Returns the error code and message for a rejected login.
pub(super) const fn login_error(refusal: Refusal) -> (ErrorCode, &'static str) {
    match refusal {
        Refusal::NotNow => (
            ErrorCode::NotLeader,
            "this node cannot check the login now: too many have failed, or it does not know its users yet",
        ),
        _ => (ErrorCode::InvalidRequest, "the login has failed: the user or the password is wrong"),
    }
}

#[cfg(test)]
mod tests {
    use ringmain_access::login::Logins;
    use ringmain_access::scram::Credentials;
    use ringmain_access::users::{Secret, User};
    use ringmain_metadata::catalog::Record;
    use ringmain_node::host::testing::{TestNode, request};
    use ringmain_shard::event::ConnectionId;
    use ringmain_wire::native::frame::{self, Api, Body, FRAME_BYTES_MAX_DEFAULT};
    use ringmain_wire::native::messages::ListTopicsRequest;
    use ringmain_wire::scram::{AwaitsChallenge, Mechanism};

    use super::*;

    /// Creates a node that requires authentication and has one user.
    fn node() -> TestNode {
        let mut node =
            crate::testing::node(1, |host| host.with_logins(Logins::new(Demand::Required, &[7; 32])));
        let mechanism = Mechanism::Sha256;
        let kept = Credentials::of_password(mechanism, "pencil", b"salt".to_vec(), 4_096).unwrap();
        let user = User { is_super: true, logins: [(mechanism, kept)].into() };
        node.apply(&Record::SetUser { name: "ann".to_owned(), user, secret: Secret(vec![7; 32]) });
        node
    }

    fn send_request<T: Body>(
        node: &mut TestNode,
        connection: ConnectionId,
        api: Api,
        body: &T,
    ) -> Result<Vec<u8>, u16> {
        node.send(connection, &request(api, body, &[]));
        let sent = node.take_sent(connection);
        let (response, _) = frame::split(&sent, FRAME_BYTES_MAX_DEFAULT).unwrap().expect("it is answered");
        if response.header.error == 0 { Ok(response.body.to_vec()) } else { Err(response.header.error) }
    }

    fn log_in(node: &mut TestNode, connection: ConnectionId, password: &str) -> Result<(), u16> {
        let client = AwaitsChallenge::new(Mechanism::Sha256, "ann", password.as_bytes(), "nonce".to_owned());
        let mut say = |message: String| -> Result<Vec<u8>, u16> {
            let body = LoginRequest { mechanism: 1, message: message.into_bytes() };
            let response = send_request(node, connection, Api::Login, &body)?;
            Ok(frame::decode::<LoginResponse>(&response).unwrap().message)
        };
        let challenge = say(client.message())?;
        let (client, proof) = client.handle_challenge(&challenge).unwrap();
        client.handle_outcome(&say(proof)?).unwrap();
        Ok(())
    }

    #[test]
    fn nothing_is_served_before_required_authentication() {
        let mut node = node();
        let connection = node.greet(0);
        node.take_sent(connection);
        let list = ListTopicsRequest { internal: false };
        let unsupported = Err(ErrorCode::Unsupported.number());
        assert_eq!(send_request(&mut node, connection, Api::ListTopics, &list), unsupported);
        assert_eq!(log_in(&mut node, connection, "pencil"), Ok(()));
        assert!(send_request(&mut node, connection, Api::ListTopics, &list).is_ok());

        let other = node.greet(0);
        node.take_sent(other);
        assert_eq!(log_in(&mut node, other, "pen"), Err(ErrorCode::InvalidRequest.number()));
        assert!(node.is_closed(other), "each try costs a connection");
    }

    #[test]
    fn repeated_failures_are_reported_late() {
        let mut node = node();
        let [first @ .., sixth] = [0; 6].map(|shard| node.greet(shard));
        for connection in first {
            node.take_sent(connection);
            assert_eq!(log_in(&mut node, connection, "pen"), Err(ErrorCode::InvalidRequest.number()));
        }
        node.take_sent(sixth);
        let client = AwaitsChallenge::new(Mechanism::Sha256, "ann", b"pen", "nonce".to_owned());
        let login = |message: String| LoginRequest { mechanism: 1, message: message.into_bytes() };
        let challenge = send_request(&mut node, sixth, Api::Login, &login(client.message())).unwrap();
        let challenge = frame::decode::<LoginResponse>(&challenge).unwrap().message;
        node.send(sixth, &request(Api::Login, &login(client.handle_challenge(&challenge).unwrap().1), &[]));
        assert!(node.take_sent(sixth).is_empty() && !node.is_closed(sixth));
        node.pass(core::time::Duration::from_secs(2));
        assert!(!node.take_sent(sixth).is_empty() && node.is_closed(sixth));
    }

    #[test]
    fn unauthenticated_clients_are_disconnected_and_authenticated_ones_stay() {
        let mut node = node();
        let [silent, known] = [0, 0].map(|shard| node.greet(shard));
        node.take_sent(known);
        assert_eq!(log_in(&mut node, known, "pencil"), Ok(()));
        node.pass(core::time::Duration::from_secs(11));
        assert_eq!([silent, known].map(|connection| node.is_closed(connection)), [true, false]);

        let gone =
            Record::SetUser { name: "ann".to_owned(), user: User::default(), secret: Secret::default() };
        node.apply(&gone);
        node.pass(core::time::Duration::from_secs(1));
        assert!(node.is_closed(known), "its user is gone");
    }
}
