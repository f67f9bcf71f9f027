//! Health problems of a node: their messages, and the counters in which shards report them.
//!
//! Only the leader of a partition knows which replicas lag, and `cluster health` receives only counters from shards. So each lagging node has
//! a counter of its own, whose name holds the node id and the reason.

use ringmain_base::replicas::{LagReason, NodeBehind};
use ringmain_wire::ids::NodeId;
use ringmain_wire::native::messages::Counter;

/// Begins the problem of a node that serves no clients, because it omits a safeguard or its bucket may have a later history.
pub const CLOSED: &str = "this node is closed";
/// Begins that problem if only an operator can end it.
pub const BEHIND: &str =
    "this node is closed, because its cluster's metadata is behind the history in its bucket";

/// The name prefix of the counter for a coordinator's log whose only replica is damaged. The partition follows.
pub const DAMAGED_LOG_PREFIX: &str = "damaged_log_";

/// Returns the problem of such a partition.
pub fn damaged_log(partition: &str) -> String {
    format!(
        "{partition} is damaged, so the groups, queues or transactions that it stores cannot be loaded; restore its files, or give up \
         what cannot be read with `ringmain cluster recover`"
    )
}

/// The name prefix of the counter for an advertised host that the node's certificate lacks. The host follows.
pub const CERTIFICATE_LACKS_PREFIX: &str = "certificate_lacks_host_";

/// Returns the warning about such a host.
pub fn certificate_lacks(host: &str) -> String {
    format!(
        "Kafka clients with TLS are sent to {host}, which the certificate does not name; add it there, or advertise one of its names \
         with --advertise-tls"
    )
}

/// The prefix of these counter names; the node and the reason follow.
const PREFIX: &str = "partitions_behind_on_node_";
const REASONS: [(LagReason, &str); 4] = [
    (LagReason::Gone, "gone"),
    (LagReason::DiskFull, "disk_full"),
    (LagReason::GivenUp, "given_up"),
    (LagReason::Copying, "copying"),
];

/// Encodes a lagging node as a counter.
pub fn encode_lag_counter(behind: NodeBehind) -> Counter {
    let reason = REASONS.iter().find(|(why, _)| *why == behind.why).map_or("copying", |&(_, name)| name);
    Counter { name: format!("{PREFIX}{}_{reason}", behind.node), value: behind.partitions }
}

/// Decodes the lagging node from a counter; `None` for any other counter.
pub fn decode_lag_counter(counter: &Counter) -> Option<NodeBehind> {
    let (node, reason) = counter.name.strip_prefix(PREFIX)?.split_once('_')?;
    // A newer node may report reasons that are unknown here.
    let why = REASONS.iter().find(|(_, name)| *name == reason).map_or(LagReason::Copying, |(why, _)| *why);
    Some(NodeBehind { node: NodeId(node.parse().ok()?), partitions: counter.value, why })
}

/// Describes why these nodes lag.
fn describe_lag(behind: &[NodeBehind]) -> String {
    if behind.is_empty() {
        return "a node is gone, or has not caught up yet".to_owned();
    }
    let each = behind.iter().map(|NodeBehind { node, why, .. }| match why {
        LagReason::Gone => format!("node {node} is gone"),
        LagReason::DiskFull => format!("the disk of node {node} is full"),
        LagReason::GivenUp => format!("node {node} was started on a data directory that is out of date"),
        LagReason::Copying => format!("node {node} has not caught up yet"),
    });
    each.collect::<Vec<_>>().join(", ")
}

/// Appends how to free the space of topics to a literal. A plain deletion frees none until its time in the trash is over.
macro_rules! with_remedy {
    ($problem:literal) => {
        concat!(
            $problem,
            "; `ringmain topic purge NAME` frees the space of a topic in `ringmain topic list --deleted`, and `ringmain topic delete \
             NAME --now` that of any other"
        )
    };
}

/// What a full disk means for producers, and the remedy.
pub const REFUSED_UNTIL_ROOM: &str = with_remedy!("records are refused until there is room");

/// Returns the message for a full disk; `is_among_others` means that the node belongs to a cluster.
pub const fn full_disk_message(is_among_others: bool) -> &'static str {
    if is_among_others {
        with_remedy!(
            "the disk is full (df -h), or has no inode left for another file (df -i): until there is room, nodes with room lead \
             the partitions of this one; records are refused where those are no majority"
        )
    } else {
        with_remedy!(
            "the disk is full (df -h), or has no inode left for another file (df -i): records are refused until there is room"
        )
    }
}

/// Returns the message for partitions without a leader. The remedy depends on whether any node is unreachable.
pub fn leaderless_message(count: u64, unreachable_nodes: u64) -> String {
    let (partitions, have, take, their) = format_partition_count(count);
    let remedy = if unreachable_nodes > 0 {
        "start the nodes that cannot be reached"
    } else {
        "all nodes are connected, so if this lasts, some hang or their disks are full or lost; for lost disks, see `cluster recover`"
    };
    format!(
        "{partitions} {have} no leader and {take} no records; more than half of {their} replicas must be available, or with flush.* all \
         of them after a crash: {remedy}"
    )
}

/// What an operator can do about replicas that keep committed records which their leaders lack.
pub const DIVERGED_REMEDY: &str = "`ringmain cluster recover` lists those records and gives them up; to keep them, see docs/cluster.md#snapshots-and-restored-nodes";

/// Returns the message for such replicas.
pub fn diverged_message(count: u64) -> String {
    let (partitions, have, ..) = format_partition_count(count);
    format!(
        "{partitions} {have} committed records here that the leader lacks, because another node was rolled back; {DIVERGED_REMEDY}"
    )
}

/// Returns the message for partitions that are under-replicated because of these nodes.
pub fn under_replicated_message(count: u64, behind: &[NodeBehind]) -> String {
    let (partitions, have, _, their) = format_partition_count(count);
    let may_be_down = behind.is_empty() || behind.iter().any(|node| node.why == LagReason::Gone);
    let remedy = if may_be_down { format!("; all of {their} nodes have to be up") } else { String::new() };
    format!(
        "{partitions} led here {have} fewer replicas in sync than there should be: {}{remedy}",
        describe_lag(behind)
    )
}

/// Returns the message for partitions whose local replicas are catching up.
pub fn catching_up_message(count: u64) -> String {
    let (partitions, have, ..) = format_partition_count(count);
    format!(
        "{partitions} {have} fewer records here than on other nodes: this node is catching up, or cannot reach the leader; stop no \
         other node before it has them"
    )
}

/// Formats a partition count, and returns the words that must agree with it.
fn format_partition_count(count: u64) -> (String, &'static str, &'static str, &'static str) {
    match count {
        1 => ("1 partition".to_owned(), "has", "takes", "its"),
        _ => (format!("{count} partitions"), "have", "take", "their"),
    }
}

/// What `cluster health` reports for a node that hears from a controller but has no lease.
pub const NO_LEASE: &str = "the controller has not confirmed that this node's metadata is current, so the node refuses clients; if \
                                   that lasts, check its disk, and the network in both directions";

/// A shard has a counter of this name, followed by the node's id, for each node that keeps a rollout from going on.
pub const ROLLOUT_PREFIX: &str = "rollout_waits_for_node_";

/// The node that a rollout counter names; none for any other counter.
pub fn rollout_waits_for(counter: &Counter) -> Option<NodeId> {
    counter.name.strip_prefix(ROLLOUT_PREFIX)?.parse().ok().map(NodeId)
}

/// Shard 0 has a counter of this name, followed by the node's id, for each other node that is up and has disk space.
pub const DISK_SPACE_PREFIX: &str = "disk_space_on_node_";

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_report_all_that_is_known_of_a_node() {
        for (node, (why, _)) in (1..).zip(REASONS) {
            let behind = NodeBehind { node: NodeId(node), partitions: 7, why };
            assert_eq!(decode_lag_counter(&encode_lag_counter(behind)), Some(behind));
        }
        let other = |name: &str| decode_lag_counter(&Counter { name: name.to_owned(), value: 7 });
        assert_eq!(other("partitions_under_replicated"), None);
        let newer = other("partitions_behind_on_node_3_out_of_patience").unwrap();
        assert_eq!((newer.node, newer.why), (NodeId(3), LagReason::Copying));
    }

    #[test]
    fn a_majority_is_not_said_to_suffice_for_every_partition() {
        assert_eq!(
            leaderless_message(1, 1),
            "1 partition has no leader and takes no records; more than half of its replicas must be available, or with flush.* all of \
             them after a crash: start the nodes that cannot be reached"
        );
    }

    #[test]
    fn each_node_is_named_with_what_keeps_it_back() {
        let behind = |node, why| NodeBehind { node: NodeId(node), partitions: 1, why };
        let reported = describe_lag(&[behind(1, LagReason::GivenUp), behind(2, LagReason::DiskFull)]);
        assert_eq!(
            reported,
            "node 1 was started on a data directory that is out of date, the disk of node 2 is full"
        );
        assert_eq!(describe_lag(&[behind(3, LagReason::Gone)]), "node 3 is gone");
        assert!(describe_lag(&[]).starts_with("a node is gone"));
    }
}
