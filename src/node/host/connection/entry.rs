//! From hello to the first request: who the client is, and whether that has to be known.

use core::net::IpAddr;
use std::sync::Arc;

use ringmain_access::scram::Refusal;
use ringmain_access::session::Session;

use super::{Connection, Phase, Requester};

impl Connection {
    /// Hello went well.
    pub fn greet(&mut self) {
        self.phase = if self.admission.is_needed { Phase::LoggingIn } else { Phase::Serving };
    }

    /// Its client is served nothing before it has logged in. Said before anything is received.
    pub(crate) fn demand_login(&mut self) {
        self.admission.is_needed = true;
        if self.phase == Phase::Serving {
            self.phase = Phase::LoggingIn;
        }
    }

    /// Its client has proved who it is.
    ///
    /// # Errors
    /// When it was another user before.
    pub(crate) fn begin_session(&mut self, session: Session) -> Result<(), Refusal> {
        let user = Arc::clone(&session.user);
        self.admission.begin(session)?;
        self.log_in(user);
        Ok(())
    }

    /// Its client is this user.
    pub(crate) fn log_in(&mut self, user: Arc<str>) {
        self.client.user = Some(user);
        self.let_in();
    }

    /// The gateway of this node asks on it, for somebody at `address` who may be a user and have logged in, or else for the node itself.
    pub(crate) fn vouch(
        &mut self,
        address: Option<IpAddr>,
        user: Option<Arc<str>>,
        session: Option<Session>,
    ) {
        self.admission.session = session;
        let client = Requester { user, is_node_itself: true, ..self.client.clone() };
        self.client = match address {
            Some(address) => client.asking_for(address),
            None => client,
        };
        self.let_in();
    }

    fn let_in(&mut self) {
        self.admission.is_needed = false;
        if self.phase == Phase::LoggingIn {
            self.phase = Phase::Serving;
        }
    }
}
