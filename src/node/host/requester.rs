//! Identifies the client that sent a request.

use core::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use ringmain_access::tokens::encode_roles;
use ringmain_shard::event::{ConnectionId, Encryption, Ends, Listener};

/// A client as request handlers see it. Created on the shard that owns its connection and passed to everything that acts on its behalf.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Requester {
    /// The connection that receives the responses.
    pub connection: ConnectionId,
    /// The listener that accepted the connection.
    pub listener: Listener,
    /// The connection's addresses, if known.
    pub ends: Option<Ends>,
    /// The connection's encryption; `None` for plaintext.
    pub encryption: Option<Arc<Encryption>>,
    /// The user, authenticated by password or certificate.
    pub user: Option<Arc<str>>,
    /// The roles that the user's token lists. `None` without a token.
    pub roles: Option<Arc<[String]>>,
    /// The request comes from this node's gateway on behalf of the node itself.
    pub is_node_itself: bool,
}

impl Requester {
    /// Returns the client's address. An IPv4 client gets its IPv4 address, whatever the socket type.
    pub fn address(&self) -> Option<IpAddr> {
        self.ends.map(|ends| ends.remote.ip().to_canonical())
    }

    /// Returns the user's name, followed by its token's encoded roles. A group stores this for a member that subscribes to a pattern.
    pub fn user_and_roles(&self) -> Option<Arc<str>> {
        // Only a name from a certificate can have line breaks, and no ACL can name it.
        let user = self.user.as_ref()?.replace('\n', "\r");
        Some((user + &self.roles.as_deref().map(encode_roles).unwrap_or_default()).into())
    }

    /// Whether the client runs on this broker's host, as the gateway does.
    pub fn is_local(&self) -> bool {
        self.address().is_some_and(|address| address.is_loopback() || self.broker_address() == Some(address))
    }

    /// Returns the client's certificate, in DER.
    pub(crate) fn certificate(&self) -> Option<&[u8]> {
        self.encryption.as_ref()?.certificates.first().map(AsRef::as_ref)
    }

    /// Returns this requester as the gateway acting on behalf of a client at `address`.
    pub fn on_behalf_of_address(self, address: IpAddr) -> Self {
        let remote = SocketAddr::new(address, 0);
        let local = self.ends.map_or(remote, |ends| ends.local);
        Self { ends: Some(Ends { local, remote }), is_node_itself: false, ..self }
    }

    /// Whether the connection is encrypted.
    pub fn is_encrypted(&self) -> bool {
        self.encryption.is_some()
    }

    /// Returns the address of this broker that the client connected to.
    pub fn broker_address(&self) -> Option<IpAddr> {
        self.ends.map(|ends| ends.local.ip().to_canonical())
    }
}
