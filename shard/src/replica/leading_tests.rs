//! Tests of how a leader handles the responses of one follower.

use ringmain_wal::state::Voters;
use ringmain_wire::ids::{LeaderEpoch, PartitionIndex, TopicId};

use super::*;
use crate::replica::follower::*;
use crate::replica::message::*;
use crate::replica::replica_state::LocalReplica;
use crate::replica::testing::{ID, follower, replica_on, store};

#[test]
fn reads_for_a_replica_on_a_slow_disk_do_not_outpace_its_writes() {
    let at = |offset| Position { epoch: LeaderEpoch(1), offset: Offset(offset) };
    let mut follower = Follower::new(ReplicaId { node: NodeId(2), copy: 1 }, at(0), Mono(0));
    for piece in 1..=8 {
        assert!(follower.can_read_more_chunks(PartitionId::default()), "piece {piece}");
        follower.handle_sent(Mono(0), at(piece), 128 << 10);
    }
    assert!(!follower.can_read_more_chunks(PartitionId::default()));
    follower.handle_durable(Mono(0), LeaderEpoch(1), at(1), Offset(100));
    assert!(follower.can_read_more_chunks(PartitionId::default()));
}

#[test]
fn full_follower_gets_a_resend_only_after_a_new_probe() {
    let at = |offset| Position { epoch: LeaderEpoch(1), offset: Offset(offset) };
    let mut follower = Follower::new(ReplicaId { node: NodeId(2), copy: 1 }, at(0), Mono(0));
    follower.handle_sent(Mono(0), at(1), 1);
    follower.requested = ProbeState::Yes;
    assert!(!follower.has_no_room(at(0)));
    follower.handle_durable(Mono(0), LeaderEpoch(1), at(1), Offset(2));
    follower.handle_sent(Mono(0), at(2), 1);
    assert!(follower.has_no_room(at(1)), "it was asked for what came before");
}

#[test]
fn full_follower_is_probed_soon_and_then_with_backoff() {
    let at = |offset| Position { epoch: LeaderEpoch(1), offset: Offset(offset) };
    let mut follower = Follower::new(ReplicaId { node: NodeId(2), copy: 1 }, at(0), Mono(0));
    follower.handle_sent(Mono(0), at(1), 1);
    let mut now = Mono(0);
    assert!(!follower.is_overdue(now + RESPONSE_TIMEOUT), "its answer may be on its way");
    for within in [50, 100, 200, 400, 800, 1_000, 1_000] {
        follower.lacks_capacity = true;
        now = now + Duration::from_millis(within);
        assert!(!follower.is_overdue(now), "{within} ms");
        now = now + Duration::from_nanos(1);
        assert!(follower.is_overdue(now), "{within} ms");
        follower.probe_overdue(now);
    }
    follower.handle_durable(now, LeaderEpoch(1), at(1), Offset(1));
    follower.handle_sent(now, at(2), 1);
    follower.lacks_capacity = true;
    assert!(follower.is_overdue(now + 2 * CAPACITY_PROBE_DELAY), "it has found room since");
}

#[test]
fn follower_missing_sent_data_gets_an_immediate_resend_and_an_early_probe() {
    let (mut store, mut replicas) = (store(8 << 20), Replicas::new(NodeId(1), 1));
    let [me, other] = [1, 2].map(|node| ReplicaId { node: NodeId(node), copy: 1 });
    let (id, epoch) = (PartitionId::new(TopicId([1; 16]), PartitionIndex(0)), LeaderEpoch(1));
    let voters = Voters(vec![me, other]);
    store.create_replica(id);
    store.begin_epoch(id, epoch, voters.clone(), true).unwrap();
    let mut leading = LeaderState::new([other].into_iter(), Position::default(), Mono(1));
    leading.followers[0].handle_sent(Mono(1), Position { epoch, offset: Offset::ZERO }, 1);
    let mut replica = LocalReplica::new(me, voters, epoch);
    replica.role = Role::Leader(leading);
    replicas.local_replicas.insert(id, replica);
    let lacks = AppendResult::Lacks(Position::default());
    for (round, requested) in [(0, ProbeState::No), (1, ProbeState::Soon)] {
        replicas.handle_response(Mono(1), (id, epoch, other), round, lacks, &mut store);
        replicas.check_overdue_responses(Mono(1) + 2 * CAPACITY_PROBE_DELAY, &store);
        let Role::Leader(leading) = &mut replicas.local_replicas.get_mut(&id).unwrap().role else {
            panic!("it leads")
        };
        let follower = &mut leading.followers[0];
        assert_eq!((follower.round, follower.requested), (1, requested));
        follower.handle_sent(Mono(1), Position { epoch, offset: Offset::ZERO }, 1);
    }
}

#[test]
fn known_lag_of_a_catching_up_replica_shrinks() {
    let other = replica_on(2);
    let (mut store, mut replicas) = follower(Mono(1), &Voters(vec![replica_on(1), other]), 9);
    // This replica has since become leader, and the other one has lost all its data.
    let newer = LeaderEpoch(2);
    let replica = replicas.local_replicas.get_mut(&ID).unwrap();
    replica.epoch = newer;
    replica.role = Role::Leader(LeaderState::new([other].into_iter(), Position::default(), Mono(1)));
    let reported = |replicas: &Replicas, store: &Store| {
        let local_replicas = replicas.replica_statuses(store.partition(ID).unwrap());
        let replica = local_replicas.iter().find(|replica| replica.node == other.node).unwrap();
        (replica.lag, replica.lacks)
    };
    assert_eq!(reported(&replicas, &store), (None, None), "it has not answered");
    let has = |offset| AppendResult::Durable(Position { epoch: LeaderEpoch(1), offset: Offset(offset) });
    for (response, lacks) in [(AppendResult::Lacks(Position::default()), 9), (has(4), 5), (has(8), 1)] {
        replicas.handle_response(Mono(1), (ID, newer, other), 0, response, &mut store);
        assert_eq!(reported(&replicas, &store), (None, Some(lacks)), "{response:?}");
    }
}

#[test]
fn replica_removed_by_an_epoch_is_notified_only_after_that_is_committed() {
    let (now, [me, other]) = (Mono(1), [1, 2].map(replica_on));
    let (mut store, mut replicas) = follower(now, &Voters(vec![me, other]), 9);
    let (before, epoch) = (store.partition(ID).unwrap().shape().end_position(), LeaderEpoch(2));
    store.begin_epoch(ID, epoch, Voters(vec![me]), true).unwrap();
    replicas.handle_peer_activity(
        now,
        ringmain_wire::peer::Peer { node: other.node, shard: ringmain_wire::ids::ShardId(0) },
    );
    for is_confirmed in [false, true] {
        let replica = replicas.local_replicas.get_mut(&ID).unwrap();
        replica.epoch = epoch;
        replica.role =
            Role::Leader(LeaderState { is_confirmed, ..LeaderState::new([other].into_iter(), before, now) });
        replicas.send_appends::<()>(now, ID, &mut store, &mut Vec::new());
        let mut sent = core::iter::from_fn(|| replicas.poll_message(&store));
        assert_eq!(sent.any(|(_, message)| matches!(message.body, Body::Append(_))), is_confirmed);
    }
}

#[test]
fn follower_waiting_for_old_records_learns_immediately_that_they_exist() {
    let (mut store, id) = (store(8 << 20), PartitionId::new(TopicId([1; 16]), PartitionIndex(0)));
    store.create_replica(id);
    // No earlier records are in memory.
    let (_, state) = store.partition(id).unwrap().beginning(Offset(5));
    store.restart::<()>(id, state, &mut Vec::new()).unwrap();
    let partition = store.partition(id).unwrap();
    let mut follower = Follower::new(ReplicaId { node: NodeId(2), copy: 1 }, Position::default(), Mono(0));
    let reported = follower.poll_append(Mono(0), partition);
    assert!(matches!(&reported, Some(Body::Append(append)) if append.entries.is_empty()), "{reported:?}");
    assert_eq!(follower.lags, Some(Lag::Segment));
    assert_eq!(follower.poll_append(Mono(0), partition), None, "once is enough");
}
