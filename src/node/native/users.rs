//! Users: what becomes of one, and which there are.

use std::collections::VecDeque;

use ringmain_access::users::AlterUser;
use ringmain_metadata::controller::Command;
use ringmain_shard::effect::Effects;
use ringmain_wire::native::errors::ErrorCode;
use ringmain_wire::native::frame::Frame;
use ringmain_wire::native::users::{AlterUserRequest, UsersResponse};

use super::Form;
use crate::host::ShardHost;
use crate::host::dispatch::Flow;
use crate::host::mail::Mail;
use crate::host::requester::Requester;

impl ShardHost {
    pub(super) fn native_alter_user(
        &mut self,
        from: &Requester,
        frame: &Frame<'_>,
        effects: &mut Effects<Mail>,
    ) -> Flow {
        let Some(request) = self.decode::<AlterUserRequest>(from, frame) else { return Flow::Next };
        match AlterUser::parse(request) {
            Ok(alter) => {
                let chance = self.login_desk.logins.nonces.draw().into_bytes();
                let commands = VecDeque::from([Command::AlterUser(AlterUser { chance, ..alter })]);
                self.ask_controller(from, Form::of(frame).into(), commands, effects)
            }
            Err(problem) => {
                let header = frame.header;
                self.refuse(from, header.api, header.correlation, ErrorCode::InvalidRequest, &problem);
                Flow::Next
            }
        }
    }

    pub(super) fn native_list_users(&mut self, from: &Requester, frame: &Frame<'_>) -> Flow {
        let users = self.catalog.users().iter().map(|(name, user)| user.describe(name)).collect();
        self.reply(from, frame, &UsersResponse { users })
    }
}
