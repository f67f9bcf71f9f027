//! Connections between nodes.

mod kind;

use std::collections::BTreeMap;

use bytes::Bytes;
use delegate::delegate;
use ref_cast::{RefCastCustom, ref_cast_custom};
pub use ringmain_peer::{
    Applicant, Introduction, LinkEvent, Loss, Peer, PeerAddress, PeerStatus, Proof, QUEUE_BYTES_MAX, Sender,
    Unsent, host_of, replica_id_of as copy_of,
};
use ringmain_shard::effect::{DialToken, Effects};
use ringmain_shard::event::{ConnectionId, DialError, Ends, Received};
use ringmain_shard::time::Mono;
use ringmain_wire::ids::{NodeId, ShardId};
use ringmain_wire::native::frame::Body;
use ringmain_wire::peer::{Admission, Reason};

pub use self::kind::Kind;

/// Encodes a frame with `body`, followed by `payload`: batches or slices of batches, which are not copied.
///
/// # Panics
/// Panics if the payload is 4 GiB or more, far above what any receiver accepts.
pub fn encode<T: Body>(kind: Kind, body: &T, payload: impl IntoIterator<Item = Bytes>) -> Vec<Bytes> {
    ringmain_peer::encode(kind.internal(), body, payload)
}

/// A frame from another node, borrowed from the receive buffer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PeerFrame<'a> {
    /// The sender.
    pub from: Sender,
    /// The message kind.
    pub kind: Kind,
    /// Its archived body, not yet validated.
    pub body: &'a [u8],
    /// The batches, unmodified.
    pub payload: &'a [u8],
    internal: ringmain_peer::PeerFrame<'a>,
}

impl PeerFrame<'_> {
    /// Returns an owned slice of the payload. Only data from small frames is copied.
    pub fn keep(&self, part: &[u8]) -> Bytes {
        self.internal.keep(part)
    }
}

/// The data received on one connection. Call [`next_frame`](Self::next_frame) until no frame is left, then pass this to
/// [`Links::give_back`], which continues receiving.
#[derive(Debug)]
pub struct Arrived<'a>(ringmain_peer::Arrived<'a>);

impl Arrived<'_> {
    /// Returns the next complete frame. Kinds that [`Kind`] does not list are skipped.
    pub fn next_frame(&mut self) -> Option<PeerFrame<'_>> {
        let internal = self.0.next_frame_if(|kind| Kind::from_number(kind.number()).is_some())?;
        let kind = Kind::from_number(internal.kind.number())?;
        Some(PeerFrame {
            from: internal.from,
            kind,
            body: internal.body,
            payload: internal.payload,
            internal,
        })
    }
}

/// The peer connections of one shard. Owned by the shard, which has its own view of the other nodes.
#[derive(Debug, RefCastCustom)]
#[repr(transparent)]
pub struct Links(pub(crate) ringmain_peer::Links);

impl Links {
    #[ref_cast_custom]
    pub(crate) const fn of(links: &ringmain_peer::Links) -> &Self;

    /// Creates the links of the shard that `this` describes, to the nodes at `peers`.
    pub fn new(this: Introduction, peers: Vec<PeerAddress>) -> Self {
        Self(ringmain_peer::Links::new(this, peers))
    }

    /// Handles received data. Returns it if it may contain frames for the protocol above.
    pub fn handle_received<'a, M>(
        &mut self,
        now: Mono,
        connection: ConnectionId,
        data: Received<'a>,
        effects: &mut Effects<M>,
    ) -> Option<Arrived<'a>> {
        self.0.handle_received(now, connection, data, effects).map(Arrived)
    }

    /// Continues receiving on a connection whose frames have been handled.
    pub fn give_back<M>(&mut self, now: Mono, arrived: Arrived<'_>, effects: &mut Effects<M>) {
        self.0.give_back(now, arrived.0, effects);
    }

    /// Handles a completed send.
    pub fn handle_sent(&mut self, connection: ConnectionId) {
        self.0.handle_sent(connection, Vec::new());
    }

    delegate! {
        to self.0 {
            /// Returns the next waiting applicant.
            pub fn poll_applicant(&mut self) -> Option<Applicant>;
            /// Notifies an applicant that it is admitted, unless it has disconnected.
            pub fn admit<M>(&mut self, connection: ConnectionId, admission: &Admission, effects: &mut Effects<M>);
            /// Notifies an applicant that it is rejected.
            pub fn turn_down<M>(&mut self, connection: ConnectionId, reason: Reason, message: String, effects: &mut Effects<M>);
            /// Sets whether only nodes with a certificate may become members.
            #[must_use]
            #[expr(Self($))]
            pub fn with_certificates_needed(self, are_needed: bool) -> Self;
            /// Whether a peer has reported that this node was decommissioned.
            pub const fn is_dismissed(&self) -> bool;
            /// Returns the host at which a node is currently connected.
            pub fn working_host(&self, node: NodeId) -> Option<&str>;
            /// Applies the membership from the metadata: the addresses of `members`, and the `removed` nodes that have left.
            pub fn follow<M>(&mut self, now: Mono, members: impl Iterator<Item = PeerAddress>, removed: &BTreeMap<NodeId, u64>, effects:
                &mut Effects<M>);
            /// Returns a cluster's claim since the last call, as `ID@ADDRESS`: the member that it expects here, and where the claiming node
            /// listens.
            pub const fn poll_claim(&mut self) -> Option<String>;
            /// Returns the local shard that sends to `peer` on this one's behalf: this shard itself if they are connected.
            #[call(sending_shard)]
            pub fn carrier_to(&self, peer: Peer) -> ShardId;
            /// Returns the shard of the peer's node whose connection shows this shard whether that node is up.
            pub fn nearest_to(&self, peer: Peer) -> Peer;
            /// Returns this shard's introduction to its peers.
            pub fn introduction(&self) -> &Introduction;
            /// Returns the shards of other nodes whose links are up.
            pub fn connected(&self) -> Vec<Peer>;
            /// Sets this node's cluster. Nodes of other clusters are rejected from now on.
            pub fn set_cluster(&mut self, cluster: [u8; 16]);
            /// Raises the minimum protocol version. Nodes that only support older ones are rejected from now on.
            pub fn set_version_min(&mut self, version: u16);
            /// Sets whether peers must use TLS.
            #[must_use]
            #[expr(Self($))]
            pub fn with_tls_needed(self, needs_tls: bool) -> Self;
            /// Whether a connection belongs to these links.
            pub fn has(&self, connection: ConnectionId) -> bool;
            /// Returns a node's number of shards, once it is known.
            pub fn shards(&self, node: NodeId) -> Option<u16>;
            /// Whether another node did not support this protocol version at last contact.
            pub fn has_older_than(&self, version: u16) -> bool;
            /// Returns the newest protocol version that a node supported at last contact; 0 before first contact.
            pub fn version(&self, node: NodeId) -> u16;
            /// The other nodes.
            pub fn others(&self) -> impl Iterator<Item = NodeId>;
            /// Whether there is a connection to any shard of a node.
            pub fn reaches(&self, node: NodeId) -> bool;
            /// Returns the bytes of frames that a peer's link accepts now; 0 if there is no link.
            pub fn room(&self, to: Peer) -> usize;
            /// Returns the bytes of queued frames and of partially received ones.
            pub fn held_bytes(&self) -> usize;
            /// Returns the status of each other node.
            pub fn status(&self) -> impl Iterator<Item = PeerStatus>;
            /// Describes the problem with an unknown node that is repeatedly rejected. Clients on the wrong port do not count.
            #[call(unknown_node_problem)]
            pub fn stranger(&self, now: Mono) -> Option<String>;
            /// Handles an incoming connection from another node, not yet verified.
            pub fn handle_accepted<M>(&mut self, now: Mono, connection: ConnectionId, peer: (Proof, Option<Ends>), effects: &mut
                Effects<M>);
            /// Handles a successful outgoing connection attempt.
            pub fn handle_connected<M>(&mut self, now: Mono, dial: DialToken, connection: ConnectionId, proof: Proof, effects: &mut
                Effects<M>);
            /// Handles a failed outgoing connection attempt.
            pub fn handle_connect_failed(&mut self, now: Mono, dial: DialToken, error: &DialError);
            /// Handles a closed connection.
            pub fn handle_closed(&mut self, now: Mono, connection: ConnectionId);
            /// Queues a frame, as built by `encode`, for a peer.
            ///
            /// # Errors
            /// Returns an error, and drops the frame, if there is no connection or its queue is full.
            pub fn send(&mut self, to: Peer, frame: Vec<Bytes>) -> Result<(), Unsent>;
            /// Returns the next change in the state of a link.
            pub fn poll_event(&mut self) -> Option<LinkEvent>;
            /// Returns the next peer whose connection to this shard has closed. It has abandoned the requests that it sent on it.
            pub fn poll_hung_up(&mut self) -> Option<Peer>;
            /// Starts the connects and sends that are due, and closes connections whose other end is silent.
            pub fn poll<M>(&mut self, now: Mono, effects: &mut Effects<M>);
            /// Returns when to call `poll` next if no event occurs earlier.
            pub fn deadline(&self) -> Option<Mono>;
            /// Closes all connections permanently.
            pub fn close<M>(&mut self, effects: &mut Effects<M>);
        }
    }
}
