//! Validates the handshake: what must match before shards of two nodes exchange frames.

use core::fmt;

use ringmain_wire::ids::NodeId;
use ringmain_wire::peer::{Hello, Introduction, Peer, Reason, Refusal, VERSION, VERSION_MIN, Welcome};
use uuid::Uuid;

/// Ends a refusal for a node's version. It is sent along, because the other node may be too old to know it.
pub(super) const UPGRADE_PATH: &str = "; upgrade the node with the older release, one release at a time: this release works beside 0.4.0 \
     only, and only until the upgrade is final; see docs/upgrades.md";

/// Returns the shard that an introduction describes.
pub(super) const fn peer_of(introduction: &Introduction) -> Peer {
    Peer { node: introduction.node, shard: introduction.shard }
}

/// Validates a hello. Returns the protocol version to use, at least `version_min`, or the refusal. `is_known` says which nodes are peers.
pub(super) fn validate_hello(
    this: &Introduction,
    version_min: u16,
    hello: &Hello,
    is_known: impl Fn(NodeId) -> bool,
) -> Result<u16, Refusal> {
    let (here, from) = (peer_of(this), peer_of(&hello.from));
    let wanted = Peer { node: hello.node, shard: hello.shard };
    // Nodes without a configured ID all have the same one, and look for their peers at each other's addresses.
    if from.node == here.node && (wanted == here || hello.from.disk != this.disk) {
        return refuse(Reason::SameNode, format_args!("two nodes have the id {}", here.node));
    }
    if wanted != here {
        return refuse(
            Reason::SomebodyElse,
            format_args!("{from} expected {wanted} at this address and found {here}"),
        );
    }
    if !is_known(from.node) {
        let message = format_args!("node {} is not among the peers of node {}", from.node, here.node);
        return refuse(Reason::UnknownNode, message);
    }
    let version = hello.version_max.min(VERSION);
    if version < hello.version_min.max(version_min) {
        let message = format_args!(
            "node {} speaks versions {} to {} of the protocol between nodes, node {} speaks {version_min} to {VERSION}{UPGRADE_PATH}",
            from.node, hello.version_min, hello.version_max, here.node
        );
        return refuse(Reason::Version, message);
    }
    check_cluster(this, &hello.from)?;
    Ok(version)
}

/// Checks that a welcome comes from the expected peer and is compatible.
pub(super) fn validate_welcome(this: &Introduction, to: Peer, welcome: &Welcome) -> Result<(), Refusal> {
    let found = peer_of(&welcome.from);
    if found != to {
        return refuse(
            Reason::SomebodyElse,
            format_args!("{to} was expected at this address and {found} answered"),
        );
    }
    if !(VERSION_MIN..=VERSION).contains(&welcome.version) {
        let message =
            format_args!("node {} chose version {}, which was not offered", to.node, welcome.version);
        return refuse(Reason::Version, message);
    }
    check_cluster(this, &welcome.from)
}

/// Checks that both nodes are in the same cluster. A node without a cluster accepts any peer, which is how it joins one.
fn check_cluster(this: &Introduction, other: &Introduction) -> Result<(), Refusal> {
    match (this.cluster, other.cluster) {
        (Some(here), Some(there)) if here != there => {
            let (here, there) = (Uuid::from_bytes(here), Uuid::from_bytes(there));
            let message = format_args!(
                "node {} belongs to cluster {there}, node {} to cluster {here}",
                other.node, this.node
            );
            refuse(Reason::Cluster, message)
        }
        _ => Ok(()),
    }
}

fn refuse<T>(reason: Reason, message: fmt::Arguments<'_>) -> Result<T, Refusal> {
    Err(Refusal { reason: reason.number(), message: message.to_string() })
}

/// Returns the message of a refusal, with advice for the log.
pub(super) fn with_remedy(Refusal { reason, message }: &Refusal) -> String {
    let remedy = remedy(*reason);
    format!("{}{remedy}", message.strip_suffix(remedy).unwrap_or(message))
}

fn remedy(reason: u16) -> &'static str {
    match Reason::from_number(reason) {
        Some(Reason::Version) => UPGRADE_PATH,
        Some(Reason::Cluster) => {
            "; one of them has the wrong --data-dir or the wrong --peers, or has started on a new disk or from a backup. If both sides \
             serve, neither gets the other's records: stop the side that clients should not use"
        }
        Some(Reason::SomebodyElse) => "; give all nodes the same --peers",
        Some(Reason::UnknownNode) => "; give all nodes the same --peers, and start further ones with --join",
        Some(Reason::SameNode) => "; start one of them with another --node-id",
        Some(Reason::Duplicate) => {
            "; stop the copy, and restart the original if that is the one that was refused. To test a backup, start all copies with \
             --peers that name only each other"
        }
        Some(Reason::Outdated | Reason::Unproven | Reason::Dismissed | Reason::NotYet) | None => "",
    }
}

#[cfg(test)]
mod tests {
    use ringmain_wire::ids::ShardId;

    use super::*;

    fn introduction(node: u32, cluster: Option<u8>) -> Introduction {
        let cluster = cluster.map(|fill| [fill; 16]);
        Introduction {
            cluster,
            node: NodeId(node),
            shard: ShardId(0),
            ports: vec![1],
            ..Introduction::default()
        }
    }

    fn hello(node: u32, cluster: Option<u8>) -> Hello {
        let from = introduction(node, cluster);
        Hello { version_min: 1, version_max: VERSION_MIN, node: NodeId(1), shard: ShardId(0), from }
    }

    fn evaluate(hello: &Hello) -> Result<u16, (Option<Reason>, String)> {
        let evaluated = validate_hello(&introduction(1, Some(7)), VERSION_MIN, hello, |node| node.get() < 4);
        evaluated.map_err(|Refusal { reason, message }| (Reason::from_number(reason), message))
    }

    #[test]
    fn peers_of_the_same_cluster_or_of_none_are_welcome() {
        assert_eq!(evaluate(&hello(2, Some(7))), Ok(VERSION_MIN));
        assert_eq!(evaluate(&hello(3, None)), Ok(VERSION_MIN));
        assert_eq!(
            evaluate(&Hello { version_max: VERSION + 1, ..hello(2, None) }),
            Ok(VERSION),
            "the newest that both speak"
        );
    }

    #[test]
    fn everybody_else_is_reported_what_does_not_fit() {
        let refused = |hello: &Hello| evaluate(hello).unwrap_err();
        let text = |reason, text: &str| (Some(reason), text.to_owned());
        assert_eq!(refused(&hello(1, None)), text(Reason::SameNode, "two nodes have the id 1"));
        let other_disk = Introduction { disk: [2; 16], ..introduction(1, None) };
        let without_id = Hello { node: NodeId(2), from: other_disk, ..hello(1, None) };
        assert_eq!(refused(&without_id), text(Reason::SameNode, "two nodes have the id 1"));
        let itself = Hello { node: NodeId(2), ..hello(1, None) };
        assert_eq!(refused(&itself).0, Some(Reason::SomebodyElse), "another node's address leads here");
        assert_eq!(
            refused(&hello(4, None)),
            text(Reason::UnknownNode, "node 4 is not among the peers of node 1")
        );
        let (reason, message) = refused(&hello(2, Some(8)));
        assert_eq!(reason, Some(Reason::Cluster));
        assert!(message.starts_with("node 2 belongs to cluster 08080808-"), "{message}");
        let newer = Hello { version_min: VERSION + 1, version_max: VERSION + 2, ..hello(2, None) };
        assert_eq!(refused(&newer).0, Some(Reason::Version));
        let older =
            validate_hello(&introduction(1, Some(7)), VERSION, &hello(2, None), |_| true).unwrap_err();
        assert_eq!(
            Reason::from_number(older.reason),
            Some(Reason::Version),
            "it could not read the metadata"
        );
        let lost = Hello { shard: ShardId(3), ..hello(2, None) };
        assert_eq!(
            refused(&lost),
            text(
                Reason::SomebodyElse,
                "node 2, shard 0 expected node 1, shard 3 at this address and found node 1, shard 0"
            )
        );
    }

    #[test]
    fn a_node_before_the_previous_release_is_told_the_upgrade_path() {
        let (reason, message) =
            evaluate(&Hello { version_max: VERSION_MIN - 1, ..hello(2, Some(7)) }).unwrap_err();
        assert_eq!(reason, Some(Reason::Version));
        assert!(
            message.starts_with("node 2 speaks versions 1 to 19") && message.ends_with(UPGRADE_PATH),
            "{message}"
        );
        let logged = |message: &str| {
            with_remedy(&Refusal { reason: Reason::Version.number(), message: message.to_owned() })
        };
        assert_eq!(logged(&message), message, "the path is named once");
        assert_eq!(logged("its own refusal"), format!("its own refusal{UPGRADE_PATH}"));
    }

    #[test]
    fn who_answers_has_to_be_who_was_looked_for() {
        let this = introduction(1, Some(7));
        let welcome = |node, cluster, version| Welcome { version, from: introduction(node, cluster) };
        let to = Peer { node: NodeId(2), shard: ShardId(0) };
        let evaluator = |welcome: &Welcome| {
            validate_welcome(&this, to, welcome)
                .map_err(|refusal| Reason::from_number(refusal.reason).unwrap())
        };
        assert_eq!(evaluator(&welcome(2, None, VERSION_MIN)), Ok(()));
        assert_eq!(evaluator(&welcome(3, None, VERSION_MIN)), Err(Reason::SomebodyElse));
        assert_eq!(evaluator(&welcome(2, Some(9), VERSION_MIN)), Err(Reason::Cluster));
        assert_eq!(evaluator(&welcome(2, None, VERSION + 1)), Err(Reason::Version));
    }
}
