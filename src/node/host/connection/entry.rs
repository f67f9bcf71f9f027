//! The start of a connection, from hello to the first request: authentication, and whether it is required.

use core::net::IpAddr;
use std::sync::Arc;

use ringmain_access::scram::Refusal;
use ringmain_access::session::Session;
use ringmain_shard::time::Mono;

use super::{Connection, Phase, Requester};

impl Connection {
    /// Records a successful hello.
    pub fn greet(&mut self) {
        self.phase = if self.admission.is_needed { Phase::LoggingIn } else { Phase::Serving };
    }

    /// Requires the client to log in before it is served. Call this before anything is received.
    pub(crate) fn require_login(&mut self) {
        self.admission.is_needed = true;
        if self.phase == Phase::Serving {
            self.phase = Phase::LoggingIn;
        }
    }

    /// Starts the session of a client that has authenticated, with the roles that its token lists.
    ///
    /// # Errors
    /// Returns an error if the client was previously authenticated as another user.
    pub(crate) fn begin_session(
        &mut self,
        session: Session,
        roles: Option<Arc<[String]>>,
    ) -> Result<(), Refusal> {
        let user = Arc::clone(&session.user);
        self.admission.begin(session)?;
        self.admission.is_fetch_revoked |= self.fetch().is_some() && self.client.roles != roles;
        self.client.roles = roles;
        self.log_in(user);
        Ok(())
    }

    /// Returns whether the next request comes too late for the session. One that `only_writes` need only have arrived in time. Any other
    /// would return what the broker has now, however early it was sent.
    pub fn is_session_over(&self, now: Mono, only_writes: bool) -> bool {
        self.admission.is_over(if only_writes { self.arrived() } else { now })
    }

    /// Marks the client as authenticated as `user`.
    pub fn log_in(&mut self, user: Arc<str>) {
        self.client.user = Some(user);
        self.start_serving();
    }

    /// Marks the connection as this node's gateway, acting for a client at `address` (with its user, session and roles, if any), or for the node
    /// itself if there is no address.
    pub fn impersonate(
        &mut self,
        address: Option<IpAddr>,
        user: Option<Arc<str>>,
        session: Option<Session>,
        roles: Option<Arc<[String]>>,
    ) {
        self.admission.session = session;
        let client = Requester { user, roles, is_node_itself: true, ..self.client.clone() };
        self.client = match address {
            Some(address) => client.on_behalf_of_address(address),
            None => client,
        };
        self.start_serving();
    }

    fn start_serving(&mut self) {
        self.admission.is_needed = false;
        if self.phase == Phase::LoggingIn {
            self.phase = Phase::Serving;
        }
    }
}
