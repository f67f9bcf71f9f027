//! The native APIs that alter and list users.

use std::collections::VecDeque;

use ringmain_access::users::AlterUser;
use ringmain_metadata::controller::Command;
use ringmain_node::host::ShardHost;
use ringmain_node::host::mail::Mail;
use ringmain_node::host::protocol::Flow;
use ringmain_node::host::requester::Requester;
use ringmain_node::host::views::RequestContext;
use ringmain_shard::effect::Effects;
use ringmain_wire::native::errors::ErrorCode;
use ringmain_wire::native::frame::Frame;
use ringmain_wire::native::users::{AlterUserRequest, DeleteUserRequest, UsersResponse};

use super::NativeHeader;
use super::decode;
use super::refuse;
use super::registry::apis;
use super::reply;
use super::response::response_context;

apis! {
    AlterUser => Cluster(Alter), Audited, |host, call| native_alter_user(host, call.from, call.frame, call.effects);
    DeleteUser => Cluster(Alter), Audited, |host, call| native_delete_user(host, call.from, call.frame, call.effects);
    ListUsers => Cluster(Describe), ReadOnly, |host, call| native_list_users(&mut host.context(), call.from, call.frame);
}

fn native_alter_user(
    host: &mut ShardHost,
    from: &Requester,
    frame: &Frame<'_>,
    effects: &mut Effects<Mail>,
) -> Flow {
    let Some(request) = decode::<AlterUserRequest>(&mut host.clients, from, frame) else { return Flow::Next };
    match AlterUser::parse(request) {
        Ok(alter) => {
            let chance = host.access.login_manager.logins.nonces.draw().into_bytes();
            let commands = VecDeque::from([Command::AlterUser(AlterUser { chance, ..alter })]);
            host.submit_to_controller(from, response_context(NativeHeader::of(frame)), commands, effects)
        }
        Err(problem) => {
            let header = frame.header;
            refuse(
                &mut host.clients,
                from,
                header.api,
                header.correlation,
                ErrorCode::InvalidRequest,
                &problem,
            );
            Flow::Next
        }
    }
}

fn native_delete_user(
    host: &mut ShardHost,
    from: &Requester,
    frame: &Frame<'_>,
    effects: &mut Effects<Mail>,
) -> Flow {
    let Some(request) = decode::<DeleteUserRequest>(&mut host.clients, from, frame) else {
        return Flow::Next;
    };
    let commands = VecDeque::from([Command::DeleteUser(request)]);
    host.submit_to_controller(from, response_context(NativeHeader::of(frame)), commands, effects)
}

fn native_list_users(context: &mut RequestContext<'_>, from: &Requester, frame: &Frame<'_>) -> Flow {
    let users = context.state.catalog.users().iter().map(|(name, user)| user.describe(name)).collect();
    reply(context.clients, from, frame, &UsersResponse { users })
}
