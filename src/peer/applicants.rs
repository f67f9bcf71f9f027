//! Handles requests to join the cluster, each on a connection with one request and one response. The cluster decides on admission; this
//! module only checks that the node is compatible.

use core::net::IpAddr;

use ringmain_shard::effect::{Effect, Effects};
use ringmain_shard::event::ConnectionId;
use ringmain_wire::ids::{NodeId, ShardId};
use ringmain_wire::native::frame;
use ringmain_wire::peer::{Admission, Application, Kind, Reason, Refusal, encode};

use super::greeting::UPGRADE_PATH;
use super::{Links, Proof};

/// A node that is waiting for the response to its join request.
#[derive(Debug)]
pub struct Applicant {
    /// The connection that it waits on.
    pub connection: ConnectionId,
    /// Its request; the host is filled in from the connection if it named none.
    pub application: Application,
    /// The host at which it reached this node.
    pub reached_at: String,
}

/// Formats an IP address as the host part of `host:port`.
pub fn host_of(address: IpAddr) -> String {
    match address.to_canonical() {
        IpAddr::V4(address) => address.to_string(),
        IpAddr::V6(address) => format!("[{address}]"),
    }
}

impl Links {
    /// Handles a join request.
    pub(super) fn handle_join_request<M>(
        &mut self,
        connection: ConnectionId,
        body: &[u8],
        effects: &mut Effects<M>,
    ) {
        match self.read_join_request(connection, body) {
            Ok(applicant) => self.applicants.push_back(applicant),
            Err(message) => {
                tracing::info!("a node that asks to join is refused: {message}");
                self.turn_down(connection, Reason::UnknownNode, message, effects);
            }
        }
    }

    fn read_join_request(&mut self, connection: ConnectionId, body: &[u8]) -> Result<Applicant, String> {
        let mut application: Application = frame::decode(body).map_err(|error| error.to_string())?;
        let incoming = self.incoming.get_mut(&connection).ok_or("its connection has ended")?;
        if core::mem::replace(&mut incoming.is_join_request, true) || self.this.shard != ShardId(0) {
            return Err("it has to ask once, at the address of --rpc".to_owned());
        }
        let (proof, ends) = (incoming.proof, incoming.ends.ok_or("its connection has ended")?);
        let needed = self.version_min;
        if application.version_max < needed {
            return Err(format!(
                "it runs an older release than its cluster needs, without version {needed} of the protocol{UPGRADE_PATH}"
            ));
        }
        match (proof, application.node) {
            (Proof::Plain, _) if self.roster.needs_certificate || self.needs_tls => {
                return Err("only nodes with a certificate join this cluster; start it with --tls-cert and --tls-node-ca".to_owned());
            }
            (Proof::Plain, _) => {}
            (_, node) => {
                proof.check(node.unwrap_or(NodeId(u32::MAX)), true).map_err(|refusal| refusal.message)?;
            }
        }
        if application.site.host.is_empty() {
            application.site.host = host_of(ends.remote.ip());
        }
        Ok(Applicant { connection, application, reached_at: host_of(ends.local.ip()) })
    }

    /// Returns the next waiting applicant.
    pub fn poll_applicant(&mut self) -> Option<Applicant> {
        self.applicants.pop_front()
    }

    /// Notifies an applicant that it is admitted, unless it has disconnected.
    pub fn admit<M>(&mut self, connection: ConnectionId, admission: &Admission, effects: &mut Effects<M>) {
        self.respond_to_join(connection, encode(Kind::Admitted, admission, []), effects);
    }

    /// Notifies an applicant that it is rejected.
    pub fn turn_down<M>(
        &mut self,
        connection: ConnectionId,
        reason: Reason,
        message: String,
        effects: &mut Effects<M>,
    ) {
        let refusal = Refusal { reason: reason.number(), message };
        self.respond_to_join(connection, encode(Kind::Refusal, &refusal, []), effects);
    }

    fn respond_to_join<M>(
        &mut self,
        connection: ConnectionId,
        segments: Vec<bytes::Bytes>,
        effects: &mut Effects<M>,
    ) {
        if self.incoming.contains_key(&connection) {
            effects.push(Effect::Send { connection, segments });
            self.close_connection(connection, effects);
        }
    }
}
