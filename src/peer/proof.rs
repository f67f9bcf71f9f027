//! Authenticates the other end of a peer connection. Host names prove nothing, since nodes join, move and share them.

use ringmain_shard::effect::Effects;
use ringmain_shard::event::{ConnectionId, Encryption};
use ringmain_tls::node_of;
use ringmain_wire::ids::NodeId;
use ringmain_wire::peer::{Reason, Refusal};

use super::Links;

/// The identity that the other end has proved.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Proof {
    /// None: the connection is plaintext.
    Plain,
    /// A certificate for this node, or for no node.
    Certificate(Option<NodeId>),
}

impl Proof {
    /// Returns the proof of a connection with this encryption.
    pub fn of(encryption: Option<&Encryption>) -> Self {
        encryption.map_or(Self::Plain, |encryption| {
            Self::Certificate(encryption.certificates.first().and_then(|certificate| node_of(certificate)))
        })
    }

    /// Checks that the other end may be `node`. A plaintext connection may be any node, but only if TLS is not required.
    pub(super) fn check(self, node: NodeId, needs_tls: bool) -> Result<(), Refusal> {
        let message = match self {
            Self::Plain if needs_tls => {
                format!(
                    "node {node} speaks without TLS, and this one needs it (--tls required); start both with --tls-node-ca"
                )
            }
            Self::Certificate(Some(other)) if other != node => {
                format!("the peer that claims to be node {node} has the certificate of node {other}")
            }
            Self::Certificate(None) => {
                format!(
                    "the peer that claims to be node {node} has a certificate that is not a node certificate"
                )
            }
            Self::Plain | Self::Certificate(_) => return Ok(()),
        };
        Err(Refusal { reason: Reason::Unproven.number(), message })
    }
}

impl Links {
    /// Checks that a connection may belong to `node`. While a cluster migrates to TLS, plaintext connections are accepted only for nodes
    /// that have not presented a certificate yet.
    pub(super) fn check_identity(&self, node: NodeId, proof: Proof) -> Result<(), Refusal> {
        proof.check(node, self.needs_tls)?;
        if proof == Proof::Plain && self.certified.contains(&node) {
            let message = format!(
                "a connection without TLS claims to be node {node}, which has used TLS before; start that node with --tls-node-ca, or \
                 stop all nodes to turn TLS off"
            );
            return Err(Refusal { reason: Reason::Unproven.number(), message });
        }
        Ok(())
    }

    /// If this node has a CA for other nodes, rejects plaintext peer connections from now on and closes the existing ones.
    pub fn refuse_plain_peers<M>(&mut self, effects: &mut Effects<M>) {
        if !self.roster.needs_certificate || core::mem::replace(&mut self.needs_tls, true) {
            return;
        }
        let plain = self.incoming.iter().filter(|(_, incoming)| incoming.proof == Proof::Plain);
        let plain: Vec<ConnectionId> = plain.map(|(&connection, _)| connection).collect();
        plain.into_iter().for_each(|connection| self.close_connection(connection, effects));
    }

    /// Remembers that `node` has presented its certificate, and closes the plaintext connections that were accepted in its name.
    pub(super) fn record_certified<M>(&mut self, node: NodeId, proof: Proof, effects: &mut Effects<M>) {
        if proof == Proof::Plain || !self.certified.insert(node) {
            return;
        }
        let plain = self.incoming.iter().filter(|(_, incoming)| {
            incoming.proof == Proof::Plain && incoming.from().is_some_and(|from| from.peer.node == node)
        });
        let plain: Vec<ConnectionId> = plain.map(|(&connection, _)| connection).collect();
        plain.into_iter().for_each(|connection| self.close_connection(connection, effects));
    }
}

#[cfg(test)]
mod tests {
    use ringmain_shard::effect::Effect;
    use ringmain_shard::event::Received;
    use ringmain_shard::time::Mono;
    use ringmain_wire::ids::ShardId;
    use ringmain_wire::peer::{Hello, Introduction, Kind, VERSION, encode};

    use super::*;
    use crate::PeerAddress;

    fn introduction(node: u32) -> Introduction {
        Introduction { node: NodeId(node), ports: vec![1], ..Introduction::default() }
    }

    /// Node 1, whose peers are nodes 2 and 3.
    fn links() -> Links {
        let peer = |node| PeerAddress { node: NodeId(node), host: "host".to_owned(), port: 1 };
        Links::new(introduction(1), vec![peer(2), peer(3)])
    }

    /// Connects to `links` as `node`, and returns the connection.
    fn greet(links: &mut Links, slot: u32, node: u32, proof: Proof) -> ConnectionId {
        let (connection, mut effects) = (ConnectionId { slot, generation: 0 }, Effects::<()>::new());
        links.handle_accepted(Mono(0), connection, (proof, None), &mut effects);
        let from = introduction(node);
        let hello = Hello { version_min: 1, version_max: VERSION, node: NodeId(1), shard: ShardId(0), from };
        let hello = encode(Kind::Hello, &hello, []).concat();
        links.handle_received(Mono(0), connection, Received::Lent(&hello), &mut effects);
        connection
    }

    #[test]
    fn a_plain_connection_cannot_claim_to_be_a_node_that_has_connected_with_tls() {
        let mut links = links();
        let real = greet(&mut links, 0, 2, Proof::Certificate(Some(NodeId(2))));
        let plain = greet(&mut links, 1, 2, Proof::Plain);
        let not_migrated = greet(&mut links, 2, 3, Proof::Plain);
        assert_eq!([real, plain, not_migrated].map(|it| links.has(it)), [true, false, true]);
    }

    #[test]
    fn plain_connections_in_the_name_of_a_node_end_when_it_is_reached_with_tls() {
        let (mut links, mut effects) = (links(), Effects::<()>::new());
        let early = greet(&mut links, 0, 2, Proof::Plain);
        assert!(links.has(early));
        links.poll(Mono(0), &mut effects);
        let Some(&Effect::Connect { dial, .. }) = effects.first() else { panic!("{effects:?}") };
        let dial_counter = ConnectionId { slot: 1, generation: 0 };
        links.handle_connected(
            Mono(0),
            dial,
            dial_counter,
            Proof::Certificate(Some(NodeId(2))),
            &mut effects,
        );
        let late = greet(&mut links, 2, 2, Proof::Plain);
        assert_eq!([dial_counter, early, late].map(|it| links.has(it)), [true, false, false]);
    }

    #[test]
    fn a_node_with_an_authority_can_stop_accepting_plain_peers() {
        let mut links = links().with_certificates_needed(true);
        let early = greet(&mut links, 0, 2, Proof::Plain);
        assert!(links.has(early));
        links.refuse_plain_peers(&mut Effects::<()>::new());
        let late = greet(&mut links, 1, 3, Proof::Plain);
        let real = greet(&mut links, 2, 3, Proof::Certificate(Some(NodeId(3))));
        assert_eq!([early, late, real].map(|it| links.has(it)), [false, false, true]);
    }

    #[test]
    fn peer_identity_comes_from_its_certificate() {
        let evaluator =
            |proof: Proof, needs_tls| proof.check(NodeId(2), needs_tls).map_err(|refusal| refusal.message);
        assert_eq!(evaluator(Proof::Certificate(Some(NodeId(2))), true), Ok(()));
        assert_eq!(evaluator(Proof::Plain, false), Ok(()));
        for (proof, message) in [
            (Proof::Plain, "node 2 speaks without TLS"),
            (
                Proof::Certificate(Some(NodeId(3))),
                "the peer that claims to be node 2 has the certificate of node 3",
            ),
            (
                Proof::Certificate(None),
                "the peer that claims to be node 2 has a certificate that is not a node certificate",
            ),
        ] {
            let refused = evaluator(proof, true).unwrap_err();
            assert!(refused.starts_with(message), "{refused}");
        }
        let no_certificate = Encryption::default();
        assert_eq!(Proof::of(Some(&no_certificate)), Proof::Certificate(None));
        assert_eq!(Proof::of(None), Proof::Plain);
    }
}
