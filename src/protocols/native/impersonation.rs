//! Impersonation by this node's HTTP gateway: it declares which caller it acts for, and has callers' passwords checked.

use core::net::{IpAddr, Ipv6Addr};
use std::sync::Arc;

use bytes::Bytes;
use ringmain_access::login::{Demand, Way};
use ringmain_access::scram::Refusal;
use ringmain_access::session::Session;
use ringmain_access::tokens::decode_roles;
use ringmain_node::host::connection::Connection;
use ringmain_node::host::logins::credentials_digest;
use ringmain_node::host::mail::Mail;
use ringmain_node::host::protocol::Flow;
use ringmain_node::host::requester::Requester;
use ringmain_node::host::views::{Authorizer, RequestContext};
use ringmain_shard::effect::Effects;
use ringmain_shard::time::Mono;
use ringmain_wire::native::errors::ErrorCode;
use ringmain_wire::native::frame::{self, Frame};
use ringmain_wire::native::impersonation::{
    CheckPasswordRequest, CheckPasswordResponse, Hidden, ImpersonateRequest, ImpersonatedCaller,
};

use super::NativeHeader;
use super::decode;
use super::login::login_error;
use super::refuse;
use super::registry::apis;
use super::reply;
use super::response::response_context;

apis! {
    Impersonate => Nothing, ReadOnly, |host, call| native_impersonate(&mut host.context(), call.now.mono, call.from, call.frame);
    CheckPassword => Nothing, ReadOnly, |host, call| native_check_password(&mut host.context(), call.now.mono, call.from, call.frame, call.effects);
}

/// The error message for any other client.
const NOT_FOR_CLIENTS: &str = "only the HTTP gateway of this node may act for others";

fn native_impersonate(
    context: &mut RequestContext<'_>,
    now: Mono,
    from: &Requester,
    frame: &Frame<'_>,
) -> Flow {
    let Some(ImpersonateRequest { secret, caller }) = decode(context.clients, from, frame) else {
        return Flow::Next;
    };
    let stamp = context
        .access
        .login_manager
        .logins
        .impersonation
        .as_ref()
        .and_then(|impersonation| impersonation.check_proof(&secret.0));
    let impersonated = if let Some(stamp) = stamp {
        match caller {
            None => Ok((None, None, None, None)),
            Some(ImpersonatedCaller { address, user, has_certificate }) => {
                let user: Option<Arc<str>> = user.map(Arc::from);
                // Certificate authentication does not depend on the stored user record.
                let logged_in = user.clone().filter(|_| !has_certificate);
                let session = logged_in.map(|user| Session::new(user, Way::Plain, now, None));
                let is_known = user.is_some() && has_certificate;
                let known = if is_known {
                    Ok(())
                } else {
                    check_impersonated_user(context.authorizer(), user.as_deref(), stamp)
                };
                // A caller with a token has its roles in place of a stamp.
                let roles = str::from_utf8(stamp).ok().filter(|_| is_known).and_then(decode_roles);
                known.map(|()| (Some(address_of(address)), user, session, roles)).map_err(login_error)
            }
        }
    } else {
        Err((ErrorCode::Unsupported, NOT_FOR_CLIENTS))
    };
    match impersonated {
        Ok((address, user, session, roles)) => {
            let connection = context.clients.connections.entry(from.connection);
            connection.and_modify(|connection| connection.impersonate(address, user, session, roles));
            context.access.login_manager.seating.handle_gateway_verified(from.connection);
            reply(context.clients, from, frame, &())
        }
        Err((code, problem)) => {
            refuse(context.clients, from, frame.header.api, frame.header.correlation, code, problem);
            context.clients.connections.entry(from.connection).and_modify(Connection::close);
            Flow::Next
        }
    }
}

/// Checks that a caller whom the gateway last authenticated as `user` may still be served. `stamp` represents the password that it
/// presented.
fn check_impersonated_user(
    authorizer: Authorizer<'_>,
    user: Option<&str>,
    stamp: &[u8],
) -> Result<(), Refusal> {
    let is_served = match user {
        Some(name) => credentials_digest(authorizer, name).is_some_and(|current| current.0 == stamp),
        None => authorizer.access.login_manager.logins.demand != Demand::Required,
    };
    match is_served {
        true => Ok(()),
        false if authorizer.state.may_lack_topics() => Err(Refusal::NotNow),
        false => Err(Refusal::WrongProof),
    }
}

fn native_check_password(
    context: &mut RequestContext<'_>,
    now: Mono,
    from: &Requester,
    frame: &Frame<'_>,
    effects: &mut Effects<Mail>,
) -> Flow {
    let header = frame.header;
    if !from.is_node_itself {
        refuse(
            context.clients,
            from,
            header.api,
            header.correlation,
            ErrorCode::Unsupported,
            NOT_FOR_CLIENTS,
        );
        return Flow::Next;
    }
    let Some(CheckPasswordRequest { address, user, password, stamp }) = decode(context.clients, from, frame)
    else {
        return Flow::Next;
    };
    if stamp.is_some() && stamp == credentials_digest(context.authorizer(), &user) {
        return reply(
            context.clients,
            from,
            frame,
            &CheckPasswordResponse { stamp: stamp.unwrap_or_default() },
        );
    }
    if let Some(reason) = context.state.out_of_service_reason() {
        // The gateway has no other node to ask, so it must not retry.
        refuse(context.clients, from, header.api, header.correlation, ErrorCode::Unsupported, &reason);
        return Flow::Next;
    }
    let caller = from.clone().on_behalf_of_address(address_of(address));
    let checked = match str::from_utf8(&password.0) {
        // The caller logged in earlier, and the user's credentials have changed since.
        Ok("") if stamp.is_some() && context.state.may_lack_topics() => Err(Refusal::NotNow),
        Ok("") if stamp.is_some() => Err(Refusal::WrongProof),
        Ok(password) => {
            let saved_context = response_context(NativeHeader::of(frame));
            context.check_callers_password(now, caller, saved_context, (&user, password), effects)
        }
        Err(_) => Err(Refusal::Malformed),
    };
    if let Err(refusal) = checked {
        let (code, problem) = login_error(refusal);
        refuse(context.clients, from, header.api, header.correlation, code, problem);
    }
    Flow::Next
}

/// Encodes the result of a password check for the gateway.
pub(super) fn encode_response(header: NativeHeader, known: Result<Hidden, Refusal>) -> Bytes {
    match known {
        Ok(stamp) => header.encode(&CheckPasswordResponse { stamp }),
        Err(refusal) => {
            let (code, problem) = login_error(refusal);
            frame::encode_error(header.api, header.correlation, code, problem)
        }
    }
}

fn address_of(bytes: [u8; 16]) -> IpAddr {
    IpAddr::from(Ipv6Addr::from(bytes)).to_canonical()
}

#[cfg(test)]
mod tests {
    use ringmain_access::gateway_auth::{ImpersonationAuth, KEYS_TOPIC};
    use ringmain_access::login::Logins;
    use ringmain_access::scram::Credentials;
    use ringmain_access::users::{Secret, User};
    use ringmain_metadata::catalog::Record;
    use ringmain_node::host::testing::{TestNode, request};
    use ringmain_shard::event::ConnectionId;
    use ringmain_wire::native::frame::{Api, Body, FRAME_BYTES_MAX_DEFAULT};
    use ringmain_wire::native::messages::{CreateTopicRequest, ListTopicsRequest};
    use ringmain_wire::native::users::AlterUserRequest;
    use ringmain_wire::scram::Mechanism;

    use super::*;

    const SECRET: [u8; 32] = [9; 32];
    const THERE: [u8; 16] = [0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0xff, 0xff, 10, 1, 2, 3];

    /// Creates a node that requires authentication, with a gateway and one user.
    fn node() -> TestNode {
        let logins =
            || Logins::new(Demand::Required, &[7; 32]).with_impersonation(ImpersonationAuth::new(SECRET));
        let mut node = crate::testing::node(1, |host| host.with_logins(logins()));
        let kept = Credentials::of_password(Mechanism::Sha256, "pencil", b"salt".to_vec(), 4_096).unwrap();
        set(&mut node, User { is_super: true, logins: [(Mechanism::Sha256, kept)].into() });
        node
    }

    fn set(node: &mut TestNode, user: User) {
        node.apply(&Record::SetUser { name: "ann".to_owned(), user, secret: Secret(vec![7; 32]) });
    }

    fn send_request<T: Body>(
        node: &mut TestNode,
        from: ConnectionId,
        api: Api,
        body: &T,
    ) -> Result<(), ErrorCode> {
        node.send(from, &request(api, body, &[]));
        let sent = node.take_sent(from);
        let (response, _) = frame::split(&sent, FRAME_BYTES_MAX_DEFAULT).unwrap().expect("it is answered");
        match response.header.error {
            0 => Ok(()),
            error => Err(ErrorCode::from_number(error).unwrap()),
        }
    }

    /// Opens a connection on behalf of a user.
    fn impersonate(
        node: &mut TestNode,
        secret: [u8; 32],
        caller: Option<Option<&str>>,
    ) -> Result<ConnectionId, ErrorCode> {
        let connection = node.greet(0);
        node.take_sent(connection);
        let stamp = caller
            .flatten()
            .and_then(|user| credentials_digest(node.shard(0).authorizer(), user))
            .unwrap_or_default();
        let has_certificate = caller.flatten().is_some_and(|user| user.starts_with("CN="));
        let caller = caller.map(|user| ImpersonatedCaller {
            address: THERE,
            user: user.map(str::to_owned),
            has_certificate,
        });
        let body = ImpersonateRequest {
            secret: Hidden(ImpersonationAuth::new(secret).proof(Some(&stamp.0))),
            caller,
        };
        send_request(node, connection, Api::Impersonate, &body).map(|()| connection)
    }

    #[test]
    fn impersonated_client_is_served_with_that_user_and_address() {
        let mut node = node();
        let connection = impersonate(&mut node, SECRET, Some(Some("ann"))).unwrap();
        let client = node.shard(0).clients.connections[&connection].client().clone();
        assert_eq!(client.user.as_deref(), Some("ann"));
        assert_eq!(client.address(), Some("10.1.2.3".parse().unwrap()));
        assert!(!client.is_node_itself);
        assert_eq!(
            send_request(&mut node, connection, Api::ListTopics, &ListTopicsRequest { internal: false }),
            Ok(())
        );
    }

    #[test]
    fn only_the_gateway_may_impersonate_and_only_users_with_a_login() {
        let mut node = node();
        assert_eq!(impersonate(&mut node, [8; 32], None), Err(ErrorCode::Unsupported));
        assert_eq!(impersonate(&mut node, SECRET, Some(None)), Err(ErrorCode::InvalidRequest));
        assert_eq!(impersonate(&mut node, SECRET, Some(Some("bob"))), Err(ErrorCode::InvalidRequest));
        let mut without_gateway = crate::testing::node(1, |host| host);
        assert_eq!(impersonate(&mut without_gateway, [0; 32], None), Err(ErrorCode::Unsupported));
    }

    #[test]
    fn the_node_itself_sees_everything_and_changes_nothing_but_its_own_journal() {
        let mut node = node();
        let of_node = impersonate(&mut node, SECRET, None).unwrap();
        assert_eq!(send_request(&mut node, of_node, Api::DescribeCluster, &()), Ok(()));
        let create =
            |name: &str| CreateTopicRequest { validate_only: true, ..CreateTopicRequest::new(name, 1) };
        assert_eq!(send_request(&mut node, of_node, Api::CreateTopic, &create(KEYS_TOPIC)), Ok(()));
        assert_eq!(
            send_request(&mut node, of_node, Api::CreateTopic, &create("orders")),
            Err(ErrorCode::Unsupported)
        );
        let user = AlterUserRequest { name: "eve".to_owned(), is_super: Some(true), ..Default::default() };
        assert_eq!(send_request(&mut node, of_node, Api::AlterUser, &user), Err(ErrorCode::Unsupported));
    }

    #[test]
    fn deleted_user_is_disconnected_and_cannot_be_impersonated() {
        let mut node = node();
        let (of_ann, of_node) = (
            impersonate(&mut node, SECRET, Some(Some("ann"))).unwrap(),
            impersonate(&mut node, SECRET, None).unwrap(),
        );
        set(&mut node, User::default());
        assert!(node.is_closed(of_ann) && !node.is_closed(of_node));
        assert_eq!(impersonate(&mut node, SECRET, Some(Some("ann"))), Err(ErrorCode::InvalidRequest));
    }

    #[test]
    fn certificate_user_needs_no_user_record() {
        let mut node = node();
        let connection = impersonate(&mut node, SECRET, Some(Some("CN=eve"))).unwrap();
        assert_eq!(node.shard(0).clients.connections[&connection].client().user.as_deref(), Some("CN=eve"));
        let change =
            Record::SetUser { name: "CN=eve".to_owned(), user: User::default(), secret: Secret(vec![7; 32]) };
        node.apply(&change);
        assert!(!node.is_closed(connection));
    }

    #[test]
    fn passwords_are_checked_for_the_node_itself_and_failures_counted() {
        let mut node = node();
        let check = |password: &str| CheckPasswordRequest {
            address: THERE,
            user: "ann".to_owned(),
            password: Hidden(password.as_bytes().to_vec()),
            stamp: None,
        };
        let of_node = impersonate(&mut node, SECRET, None).unwrap();
        assert_eq!(send_request(&mut node, of_node, Api::CheckPassword, &check("pencil")), Ok(()));
        let wrong = Err(ErrorCode::InvalidRequest);
        for password in ["pen", "", "pen\0cil"] {
            assert_eq!(
                send_request(&mut node, of_node, Api::CheckPassword, &check(password)),
                wrong,
                "{password:?}"
            );
        }
        assert_eq!(node.shard(0).access.login_manager.failed(), 3);
        assert!(!node.is_closed(of_node), "others ask there, too");
        let stamp = credentials_digest(node.shard(0).authorizer(), "ann");
        let known = CheckPasswordRequest { stamp, ..check("") };
        assert_eq!(send_request(&mut node, of_node, Api::CheckPassword, &known), Ok(()));
        let of_ann = impersonate(&mut node, SECRET, Some(Some("ann"))).unwrap();
        let refused = Err(ErrorCode::Unsupported);
        assert_eq!(send_request(&mut node, of_ann, Api::CheckPassword, &check("pencil")), refused);
        let kept = Credentials::of_password(Mechanism::Sha256, "pencil", b"other".to_vec(), 4_096).unwrap();
        set(&mut node, User { is_super: true, logins: [(Mechanism::Sha256, kept)].into() });
        assert_eq!(
            send_request(&mut node, of_node, Api::CheckPassword, &known),
            wrong,
            "somebody has set one anew"
        );
        assert_eq!(node.shard(0).access.login_manager.failed(), 3, "that is no guess");
    }
}
