//! Tests when a node lets a revocation be acknowledged.

use futures_channel::oneshot;
use ringmain_metadata::catalog::Record;
use ringmain_metadata::controller::{Command, DeleteTopic, Origin};
use ringmain_shard::reason::Reason;
use ringmain_shard::replica::message::Entry;
use ringmain_shard::replica::position::Position;
use ringmain_wire::ids::{LeaderEpoch, TopicId};

use super::*;
use crate::cluster::grants::LeaseGrants;
use crate::cluster::testing::{entry, follower, grant_lease, hear, orders_entry};
use crate::host::requests::Waiting;
use crate::host::testing::TestNode;

const EPOCH: LeaderEpoch = LeaderEpoch(4);

/// Returns a follower with a lease and the topic `orders`.
fn serving_follower() -> TestNode {
    let (mut node, voters) = follower();
    grant_lease(node.shard_mut(0));
    let entries = vec![Entry::EpochStart { epoch: EPOCH, voters }, orders_entry()];
    hear(&mut node, EPOCH.0, Position::default(), entries, Offset(1));
    assert!(has_requested(&mut node));
    node
}

fn delete_orders(node: &mut TestNode, offset: Offset) {
    let deletion = entry(&Record::DeleteTopic { id: TopicId([1; 16]) }, offset);
    hear(node, EPOCH.0, Position { epoch: EPOCH, offset }, vec![deletion], offset.plus(1));
}

/// Whether the node has requested a lease since the last call.
fn has_requested(node: &mut TestNode) -> bool {
    core::mem::take(&mut node.shard_mut(0).state.cluster.as_mut().unwrap().lease.renewal.is_pending)
}

/// Checks that a queued retry of the deletion learns that the topic is gone only once the other node's lease has expired.
fn assert_retry_waits_for_leases(node: &mut TestNode) {
    for expected in [Reason::NotLeader, Reason::NotLeader, Reason::UnknownTopicOrPartition] {
        let (host, (reply, mut decision)) = (node.shard_mut(0), oneshot::channel());
        let origin =
            Origin { shard: ShardId(0), request: host.requests.insert(Waiting::ServiceDecision(reply)) };
        let retry = Command::Delete(DeleteTopic { name: "orders".to_owned(), id: None });
        host.state.controller.as_mut().unwrap().handle_command(origin, retry);
        node.pass(LEASE_DURATION);
        assert_eq!(decision.try_recv().unwrap().unwrap().unwrap_err().reason, expected);
    }
}

#[test]
fn a_node_reports_a_revocation_once_all_its_shards_have_applied_it() {
    let serves =
        |node: &TestNode| [0, 1].map(|shard| node.shard(shard).state.topic_named("orders").is_some());
    let mut node = serving_follower();
    node.stalled = Some(1);
    delete_orders(&mut node, Offset(1));
    assert_eq!(serves(&node), [false, true]);
    assert!(!has_requested(&mut node), "the controller would acknowledge the deletion");

    node.stalled = None;
    node.settle();
    assert_eq!(serves(&node), [false, false]);
    assert!(has_requested(&mut node), "the deletion must not wait for the next renewal");
}

#[test]
fn a_node_reports_progress_while_a_shard_lags_behind_a_series_of_revocations() {
    let mut node = serving_follower();
    node.stalled = Some(1);
    delete_orders(&mut node, Offset(1));
    delete_orders(&mut node, Offset(2));
    let now = node.now.mono;
    node.shard_mut(0).state.handle_barrier_ack(now);
    assert!(has_requested(&mut node));
    assert_eq!(applied_by_all_shards(node.shard(0).state.cluster.as_ref().unwrap()), Some(Offset(2)));
}

#[test]
fn a_lease_expires_on_a_stalled_shard() {
    let (mut node, _) = follower();
    let (expiry, shard) = (node.now.mono + LEASE_DURATION, &mut node.shard_mut(1).state);
    shard.cluster.as_mut().unwrap().lease.extend(expiry);
    assert!(shard.has_lease());
    shard.note_request_time(expiry);
    assert!(!shard.has_lease(), "a newer controller may have acknowledged a revocation");
}

#[test]
fn a_deposed_controller_does_not_acknowledge_a_retry_early() {
    let mut node = serving_follower();
    delete_orders(&mut node, Offset(1));
    assert_retry_waits_for_leases(&mut node);
}

#[test]
fn a_restarted_controller_does_not_acknowledge_a_retry_early() {
    let mut node = serving_follower();
    delete_orders(&mut node, Offset(1));
    let host = node.shard_mut(0);
    host.state.cluster.as_mut().unwrap().grants = LeaseGrants::default();
    host.initialize_replicas();
    assert_retry_waits_for_leases(&mut node);
}
