//! Who sent a request.

use core::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use ringmain_shard::event::{ConnectionId, Encryption, Ends, Listener};

/// A client, as those know it who deal with its requests: made where its connection is, and handed on to all that acts for it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Requester {
    /// Where its answers go.
    pub(crate) connection: ConnectionId,
    /// Where that has come in.
    pub(crate) listener: Listener,
    /// Its addresses, where they are known.
    pub(crate) ends: Option<Ends>,
    /// How it is encrypted; none if it is plain.
    pub(crate) encryption: Option<Arc<Encryption>>,
    /// The user that it has proved to be, by a password or its certificate.
    pub(crate) user: Option<Arc<str>>,
    /// The gateway of this node asks, and for nobody else than the node itself.
    pub(crate) is_node_itself: bool,
}

impl Requester {
    /// The client's address. One that has come over IPv4 has that one, whatever the socket is.
    pub(crate) fn address(&self) -> Option<IpAddr> {
        self.ends.map(|ends| ends.remote.ip().to_canonical())
    }

    /// Whether it runs on the host of this broker, as the gateway does.
    pub(crate) fn is_of_this_host(&self) -> bool {
        self.address().is_some_and(|address| address.is_loopback() || self.dialled() == Some(address))
    }

    /// The certificate that it has shown, in DER.
    pub(crate) fn certificate(&self) -> Option<&[u8]> {
        self.encryption.as_ref()?.certificates.first().map(AsRef::as_ref)
    }

    /// The same where the gateway of this node asks for somebody at that address.
    pub(crate) fn asking_for(self, address: IpAddr) -> Self {
        let remote = SocketAddr::new(address, 0);
        let local = self.ends.map_or(remote, |ends| ends.local);
        Self { ends: Some(Ends { local, remote }), is_node_itself: false, ..self }
    }

    /// Whether nobody else can read what it sends.
    pub(crate) fn is_encrypted(&self) -> bool {
        self.encryption.is_some()
    }

    /// The address of this broker that the client has dialled.
    pub(crate) fn dialled(&self) -> Option<IpAddr> {
        self.ends.map(|ends| ends.local.ip().to_canonical())
    }
}
