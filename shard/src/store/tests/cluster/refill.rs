//! Tests of a replica that is damaged or lacks the start of the log: it is reset and refilled by the others, and casts no unsafe vote.

use bytes::Bytes;
use ringmain_wal::state::Vote;
use ringmain_wire::batch::blank;

use super::*;
use crate::replica::message::{Append, AppendResult, Body, Entry, Restart};
use crate::replica::position::Position;

fn is_whole(cluster: &Cluster, node: usize) -> bool {
    cluster.members[node].store.partition(ID).unwrap().vote().epoch < LeaderEpoch(i32::MAX / 2)
}

fn refilled(cluster: &mut Cluster, node: usize) -> bool {
    let before = cluster.members[node].store.partition(ID).unwrap().truncations();
    for _ in 0..40 {
        cluster.settle();
        cluster.pass(100);
    }
    cluster.members[node].store.partition(ID).unwrap().truncations() > before && is_whole(cluster, node)
}

/// Returns the leader and one of its followers.
fn leader_and_follower(cluster: &Cluster) -> (usize, usize) {
    let leader = cluster.members.iter().position(|member| member.replicas.leads(ID)).unwrap();
    (leader, (leader + 1) % NODES)
}

/// Delivers a message from the leader to a follower immediately.
fn report(cluster: &mut Cluster, leader: usize, follower: usize, body: Body) {
    let epoch = cluster.members[leader].replicas.epoch(ID).unwrap();
    report_in(cluster, epoch, leader, follower, body);
}

/// Delivers a message from the leader of `epoch` to a follower immediately.
fn report_in(cluster: &mut Cluster, epoch: LeaderEpoch, leader: usize, follower: usize, body: Body) {
    let message = Message { partition: ID, epoch, from: cluster.members[leader].copy, body };
    let (now, member) = (cluster.now.mono, &mut cluster.members[follower]);
    let mut effects: Effects<()> = Vec::new();
    member.replicas.handle_message(
        now,
        peer(leader),
        &message.as_received(),
        &mut member.store,
        &mut effects,
    );
    cluster.carry(follower, effects);
    cluster.turn(follower);
}

#[test]
fn damaged_replica_is_refilled_while_the_others_are_enough() {
    let mut cluster = Cluster::new(11, NODES);
    cluster.heal();
    (0..3).for_each(|_| cluster.produce(0));
    cluster.heal();
    cluster.members[2].is_cut_off = true;
    cluster.members[1].replicas.handle_damage(ID);
    assert!(!refilled(&mut cluster, 1), "without it there would be no majority that has everything");
    assert_eq!(cluster.members[1].store.partition(ID).unwrap().end(), Offset(3));
    cluster.heal();
    assert!(refilled(&mut cluster, 1));
    assert_eq!(cluster.members[1].replicas.poll_refilled(), Some(ID));
    let replica = cluster.members[1].store.partition(ID).unwrap();
    assert_eq!((replica.end(), replica.high_watermark()), (Offset(3), Offset(3)));
    cluster.check_acknowledged();
}

#[test]
fn replica_due_for_a_reset_continues_if_the_others_are_no_longer_enough() {
    let mut cluster = Cluster::new(31, NODES);
    cluster.heal();
    cluster.produce(0);
    cluster.heal();
    let pass = |cluster: &mut Cluster| {
        for _ in 0..15 {
            cluster.pass(100);
            cluster.settle();
        }
    };
    pass(&mut cluster);
    assert!(cluster.members[0].replicas.leads(ID));
    let truncations = |cluster: &Cluster| cluster.members[1].store.partition(ID).unwrap().truncations();
    let before = truncations(&cluster);
    // The leader cannot send the replica its new start yet.
    cluster.members[0].replicas.note_congested(vec![NodeId(1)]);
    cluster.members[1].replicas.handle_damage(ID);
    pass(&mut cluster);
    cluster.members[2].is_cut_off = true;
    pass(&mut cluster);
    cluster.members[0].replicas.note_congested(Vec::new());
    cluster.produce(0);
    pass(&mut cluster);
    assert_eq!(truncations(&cluster), before, "the leader would have been alone with its records");
    assert_eq!(cluster.members[0].store.partition(ID).unwrap().high_watermark(), Offset(2));
}

#[test]
fn replica_that_producers_wait_for_is_refilled_at_full_speed() {
    let mut cluster = Cluster::new(34, NODES);
    cluster.heal();
    let pass = |cluster: &mut Cluster, times: usize| {
        for _ in 0..times {
            cluster.pass(100);
            cluster.settle();
        }
    };
    pass(&mut cluster, 15);
    cluster.members[2].is_cut_off = true;
    for _ in 0..60 {
        (0..10).for_each(|_| cluster.produce(0));
        pass(&mut cluster, 1);
    }
    // At this rate one chunk is sent, and the next one not for a very long time.
    cluster.members[0].replicas.set_catch_up_rate(1);
    pass(&mut cluster, 30);
    let is_even = |cluster: &Cluster| {
        let [leader, follower] =
            [0, 2].map(|node: usize| cluster.members[node].store.partition(ID).unwrap().end());
        leader == follower
    };
    cluster.members[2].is_cut_off = false;
    pass(&mut cluster, 20);
    assert!(!is_even(&cluster), "the others are enough without it");
    cluster.members[1].is_cut_off = true;
    let is_filled = (0..200).any(|_| {
        pass(&mut cluster, 1);
        is_even(&cluster)
    });
    assert!(is_filled && cluster.members[0].replicas.leads(ID));
}

#[test]
fn a_leader_that_is_damaged_lets_another_one_lead_first() {
    let mut cluster = Cluster::new(12, NODES);
    cluster.heal();
    cluster.produce(0);
    cluster.heal();
    cluster.members[0].replicas.handle_damage(ID);
    assert!(refilled(&mut cluster, 0));
    assert!(!cluster.members[0].replicas.leads(ID));
    cluster.check_acknowledged();
}

#[test]
fn replica_being_refilled_does_not_vote_even_after_a_crash() {
    let mut cluster = Cluster::new(13, NODES);
    cluster.heal();
    (0..3).for_each(|_| cluster.produce(0));
    cluster.heal();
    (0..20).for_each(|_| cluster.pass(100));
    cluster.members[1].replicas.handle_damage(ID);
    // The leader is lost as soon as the replica has been reset.
    for _ in 0..2_000 {
        if !is_whole(&cluster, 1) {
            break;
        }
        for node in 0..NODES {
            cluster.step(node);
        }
        if !cluster.deliver(false) {
            cluster.pass(10);
        }
    }
    assert!(!is_whole(&cluster, 1));
    for _ in 0..50 {
        cluster.step(1);
    }
    let known = cluster.members[1].replicas.epoch(ID);
    cluster.members[0].is_cut_off = true;
    cluster.under_way.clear();
    cluster.crash(1, true);
    assert!(!is_whole(&cluster, 1), "the log knows");
    assert!(cluster.members[1].replicas.epoch(ID) >= known, "nor does it follow an older leader");
    for _ in 0..40 {
        cluster.settle();
        cluster.pass(100);
    }
    assert!(
        cluster.members[1..].iter().all(|member| !member.replicas.leads(ID)),
        "it takes two who can vote"
    );
    cluster.heal();
    assert!(is_whole(&cluster, 1));
    cluster.check_acknowledged();
}

#[test]
fn replicas_that_cannot_lead_do_not_query_each_other_endlessly() {
    let mut cluster = Cluster::new(18, NODES);
    cluster.heal();
    cluster.produce(0);
    cluster.heal();
    cluster.members[0].is_cut_off = true;
    for member in &mut cluster.members[1..] {
        let is_refill_vote = Vote { epoch: LeaderEpoch(i32::MAX), candidate: None };
        member.store.vote(ID, is_refill_vote).unwrap();
    }
    (0..10).for_each(|_| cluster.pass(100));
    assert!(!cluster.under_way.is_empty(), "they ask");
    cluster.settle();
    assert!(cluster.under_way.is_empty(), "and have their answers: {:?}", cluster.under_way);
}

#[test]
fn replica_with_part_of_a_compacted_range_gets_the_rest_and_truncates_nothing() {
    let mut cluster = Cluster::new(16, NODES);
    cluster.heal();
    let (leader, follower) = leader_and_follower(&cluster);
    (0..2).for_each(|_| cluster.produce(leader));
    cluster.heal();
    let epoch = cluster.members[leader].replicas.epoch(ID).unwrap();
    let emptied = Bytes::copy_from_slice(&blank(Offset(0), Offset(5), epoch));
    let append = Append {
        round: 0,
        previous: Position { epoch, offset: Offset(0) },
        entries: vec![Entry::Batch(emptied)].into(),
        high_watermark: Offset(2),
        log_start: Offset(0),
        forgotten_upto: Offset(0),
    };
    let before = cluster.members[follower].store.partition(ID).unwrap().truncations();
    report(&mut cluster, leader, follower, Body::Append(append));
    let replica = cluster.members[follower].store.partition(ID).unwrap();
    assert_eq!(replica.truncations(), before);
    let batches: Vec<_> =
        replica.tail().batches().map(|batch| (batch.base_offset, batch.next_offset)).collect();
    assert_eq!(batches, [(Offset(0), Offset(1)), (Offset(1), Offset(2)), (Offset(2), Offset(5))]);
}

/// Returns whether the third replica continues with the log of the leader on `node`, in which tombstones below offset 3 may be gone.
fn goes_on(
    cluster: &mut Cluster,
    (node, epoch): (usize, LeaderEpoch),
    previous: Position,
    entries: Vec<Entry>,
) -> bool {
    let append = Append {
        round: 0,
        previous,
        entries: entries.into(),
        high_watermark: Offset(0),
        log_start: Offset(0),
        forgotten_upto: Offset(3),
    };
    let message =
        Message { partition: ID, epoch, from: cluster.members[node].copy, body: Body::Append(append) };
    let (now, replica) = (cluster.now.mono, &mut cluster.members[2]);
    let mut effects: Effects<()> = Vec::new();
    replica.replicas.handle_message(
        now,
        peer(node),
        &message.as_received(),
        &mut replica.store,
        &mut effects,
    );
    let mut responses = core::iter::from_fn(|| replica.replicas.poll_message(&replica.store));
    !responses
        .any(|(_, message)| matches!(message.body, Body::Appended { response: AppendResult::Damaged, .. }))
}

#[test]
fn refill_continues_when_the_leader_is_reelected() {
    let mut cluster = Cluster::new(24, NODES);
    cluster.heal();
    assert!(cluster.members[0].replicas.leads(ID));
    let epoch = cluster.members[0].replicas.epoch(ID).unwrap();
    let later = |epochs| LeaderEpoch(epoch.get() + epochs);
    let first = Entry::Batch(Bytes::copy_from_slice(&blank(Offset(0), Offset(2), epoch)));
    assert!(goes_on(&mut cluster, (0, epoch), Position { epoch, offset: Offset(0) }, vec![first]));
    let end = Position { epoch, offset: Offset(2) };
    assert_eq!(cluster.members[2].store.partition(ID).unwrap().end(), end.offset);
    assert!(
        goes_on(&mut cluster, (0, later(1)), end, Vec::new()),
        "its voters have changed, or it stood still"
    );
    assert!(!goes_on(&mut cluster, (1, later(2)), end, Vec::new()), "that one has forgotten others");
    assert!(!goes_on(&mut cluster, (0, later(3)), end, Vec::new()), "somebody else has led since");
}

#[test]
fn refill_continues_when_the_leader_needed_several_elections() {
    let mut cluster = Cluster::new(25, NODES);
    cluster.heal();
    assert!(cluster.members[0].replicas.leads(ID));
    let epoch = cluster.members[0].replicas.epoch(ID).unwrap();
    let later = |epochs: i32| LeaderEpoch(epoch.get() + epochs);
    let first = Entry::Batch(Bytes::copy_from_slice(&blank(Offset(0), Offset(2), epoch)));
    assert!(goes_on(&mut cluster, (0, epoch), Position { epoch, offset: Offset(0) }, vec![first]));
    let end = Position { epoch, offset: Offset(2) };
    // The leader's log ends at a later offset, where the new epoch starts.
    let mut begin = |epochs, before| {
        let start = Entry::EpochStart { epoch: later(epochs), voters: Voters::default() };
        let previous = Position { epoch: later(before), offset: Offset(9) };
        assert!(goes_on(&mut cluster, (0, later(epochs)), previous, vec![start]), "it says what it lacks");
        goes_on(&mut cluster, (0, later(epochs)), end, Vec::new())
    };
    assert!(begin(3, 0), "nobody has led in between");
    assert!(!begin(6, 5), "somebody has");
}

#[test]
fn refill_continues_after_a_restart() {
    let mut cluster = Cluster::new(26, NODES);
    cluster.heal();
    cluster.produce(0);
    cluster.heal();
    // As if the third replica had caught up this far, and the leader had long ago removed a tombstone after that point.
    cluster.members[0].store.note_forgotten(ID, Offset(3)).unwrap();
    cluster.crash(2, true);
    let truncations = |cluster: &Cluster| cluster.members[2].store.partition(ID).unwrap().truncations();
    let before = truncations(&cluster);
    (0..3).for_each(|_| cluster.produce(0));
    for _ in 0..30 {
        cluster.settle();
        cluster.pass(100);
    }
    assert_eq!(cluster.members[2].store.partition(ID).unwrap().end(), Offset(4));
    assert_eq!(truncations(&cluster), before, "it has not begun anew");
}

#[test]
fn late_reset_message_takes_nothing_from_a_replica_that_has_more() {
    let mut cluster = Cluster::new(20, NODES);
    cluster.heal();
    let (leader, follower) = leader_and_follower(&cluster);
    (0..4).for_each(|_| cluster.produce(leader));
    cluster.heal();
    cluster.members[leader].store.move_log_start(ID, Offset(2), None).unwrap();
    for _ in 0..20 {
        cluster.pass(10);
        cluster.settle();
    }
    let held = |cluster: &Cluster| {
        let replica = cluster.members[follower].store.partition(ID).unwrap();
        (replica.log_start(), replica.end(), replica.truncations())
    };
    let before = held(&cluster);
    assert_eq!((before.0, before.1), (Offset(2), Offset(4)));
    // One offset before the replica's own log start, and one after it.
    for offset in [1, 3] {
        let (_, state) = cluster.members[leader].store.partition(ID).unwrap().beginning(Offset(offset));
        let restart = Restart { round: 0, state: Bytes::from(state.encode()), replaces: false };
        report(&mut cluster, leader, follower, Body::Restart(restart));
        assert_eq!(held(&cluster), before, "as of {offset}");
    }
}

#[test]
fn reset_replica_does_not_vote_twice_in_an_epoch() {
    let mut cluster = Cluster::new(21, NODES);
    cluster.heal();
    let (leader, follower) = leader_and_follower(&cluster);
    let truncations =
        |cluster: &Cluster| cluster.members[follower].store.partition(ID).unwrap().truncations();
    let before = truncations(&cluster);
    // The follower misses the records that its leader deletes.
    cluster.members[follower].is_cut_off = true;
    for _ in 0..3 {
        cluster.produce(leader);
        cluster.settle();
    }
    cluster.members[leader].store.move_log_start(ID, Offset(3), None).unwrap();
    cluster.turn(leader);
    cluster.settle();
    let epoch = cluster.members[leader].replicas.epoch(ID).unwrap();
    cluster.heal();
    assert!(truncations(&cluster) > before, "it has begun anew");
    assert!(cluster.members[follower].store.partition(ID).unwrap().vote().epoch >= epoch);
}

#[test]
fn replica_that_may_have_lost_a_vote_casts_no_other_after_a_reset_for_a_missing_log_start() {
    let mut cluster = Cluster::new(44, NODES);
    cluster.heal();
    let (leader, follower) = leader_and_follower(&cluster);
    (0..3).for_each(|_| cluster.produce(leader));
    cluster.heal();
    cluster.lose_log(follower);

    let epoch = cluster.members[leader].replicas.epoch(ID).unwrap();
    let (_, state) = cluster.members[leader].store.partition(ID).unwrap().beginning(Offset(2));
    let mut restart = Restart { round: 1, state: Bytes::from(state.encode()), replaces: false };
    report(&mut cluster, leader, follower, Body::Restart(restart.clone()));
    let position = Position { epoch, offset: Offset(3) };
    let next = LeaderEpoch(epoch.get() + 1);
    let candidate = NODES - leader - follower;
    report_in(&mut cluster, next, candidate, follower, Body::RequestVote { position, is_real: true });
    let replica = |cluster: &Cluster| {
        let replica = cluster.members[follower].store.partition(ID).unwrap();
        (replica.is_damaged(), replica.vote().candidate)
    };
    assert_eq!(replica(&cluster), (true, None), "it may have voted for the other one in that epoch");
    restart.replaces = true;
    report(&mut cluster, leader, follower, Body::Restart(restart));
    assert_eq!(replica(&cluster), (false, None));
    assert!(!is_whole(&cluster, follower), "it votes when it has everything");
}

#[test]
fn replica_neither_resets_for_a_previous_leader_nor_follows_one_after_a_crash() {
    let mut cluster = Cluster::new(42, NODES);
    cluster.heal();
    let (leader, follower) = leader_and_follower(&cluster);
    cluster.members[follower].is_cut_off = true;
    for _ in 0..3 {
        cluster.produce(leader);
        cluster.settle();
    }
    let (_, state) = cluster.members[leader].store.partition(ID).unwrap().beginning(Offset(3));
    let restart = Restart { round: 0, state: Bytes::from(state.encode()), replaces: false };
    let epoch = cluster.members[leader].replicas.epoch(ID).unwrap().get();
    let end = |cluster: &Cluster| cluster.members[follower].store.partition(ID).unwrap().end();
    let before = LeaderEpoch(epoch - 1);
    report_in(&mut cluster, before, leader, follower, Body::Restart(restart.clone()));
    assert_eq!(end(&cluster), Offset(0));
    // Nothing in the state belongs to that epoch.
    let next = LeaderEpoch(epoch + 1);
    report_in(&mut cluster, next, leader, follower, Body::Restart(restart));
    assert_eq!(end(&cluster), Offset(3));
    for _ in 0..50 {
        cluster.step(follower);
    }
    cluster.crash(follower, true);
    assert_eq!(end(&cluster), Offset(3));
    assert!(cluster.members[follower].replicas.epoch(ID) >= Some(next));
}

#[test]
fn replica_on_a_slow_disk_resets_once_however_often_it_is_requested() {
    let mut cluster = Cluster::new(32, NODES);
    cluster.heal();
    let (leader, follower) = leader_and_follower(&cluster);
    (0..3).for_each(|_| cluster.produce(leader));
    cluster.heal();
    cluster.under_way.clear();
    let truncations =
        |cluster: &Cluster| cluster.members[follower].store.partition(ID).unwrap().truncations();
    let before = truncations(&cluster);
    let (position, state) = cluster.members[leader].store.partition(ID).unwrap().beginning(Offset(2));
    // Nothing becomes durable in between, so the leader gets no response and repeats its request.
    for round in [1_000, 1_001] {
        let restart = Restart { round, state: Bytes::from(state.encode()), replaces: true };
        report(&mut cluster, leader, follower, Body::Restart(restart));
    }
    assert_eq!(truncations(&cluster), before + 1);
    for _ in 0..50 {
        cluster.step(follower);
    }
    let response = Body::Appended { round: 1_001, response: AppendResult::Durable(position) };
    assert!(
        cluster.under_way.iter().any(|(_, _, message)| message.body == response),
        "{:?}",
        cluster.under_way
    );
}

#[test]
fn messages_from_before_a_reset_neither_truncate_the_replica_nor_let_it_vote() {
    let mut cluster = Cluster::new(46, NODES);
    cluster.heal();
    let (leader, follower) = leader_and_follower(&cluster);
    (0..3).for_each(|_| cluster.produce(leader));
    cluster.heal();
    let truncations =
        |cluster: &Cluster| cluster.members[follower].store.partition(ID).unwrap().truncations();
    let (position, state) = cluster.members[leader].store.partition(ID).unwrap().beginning(Offset(2));
    let restart =
        |round| Body::Restart(Restart { round, state: Bytes::from(state.encode()), replaces: true });
    let append = |round, entries: Vec<Entry>| {
        let (high_watermark, log_start, forgotten_upto) = (Offset(2), Offset(0), Offset(0));
        Body::Append(Append {
            round,
            previous: position,
            entries: entries.into(),
            high_watermark,
            log_start,
            forgotten_upto,
        })
    };
    report(&mut cluster, leader, follower, restart(1_000));
    for _ in 0..50 {
        cluster.step(follower);
    }
    report(&mut cluster, leader, follower, append(998, Vec::new()));
    assert!(!is_whole(&cluster, follower), "more may have been committed with its help");
    let next = Bytes::copy_from_slice(&blank(Offset(2), Offset(3), position.epoch));
    report(&mut cluster, leader, follower, append(1_000, vec![Entry::Batch(next)]));
    assert!(is_whole(&cluster, follower));
    let before = truncations(&cluster);
    report(&mut cluster, leader, follower, append(998, Vec::new()));
    report(&mut cluster, leader, follower, restart(999));
    assert_eq!(truncations(&cluster), before, "its leader counts on what it has said since");
}

#[test]
fn replica_that_starts_beyond_its_leaders_log_is_refilled_once_its_records_are_given_up() {
    let mut cluster = Cluster::new(40, NODES);
    cluster.heal();
    (0..2).for_each(|_| cluster.produce(0));
    cluster.heal();
    let flushed = [0, 1].map(|node: usize| cluster.members[node].disk.clone());
    (0..3).for_each(|_| cluster.produce(0));
    cluster.heal();
    cluster.members[0].store.move_log_start(ID, Offset(4), None).unwrap();
    for _ in 0..20 {
        cluster.pass(10);
        cluster.settle();
    }
    assert_eq!(cluster.members[2].store.partition(ID).unwrap().log_start(), Offset(4));
    // Two disks are rolled back to before the last three records.
    cluster.members[2].is_cut_off = true;
    cluster.committed.clear();
    for (node, disk) in flushed.into_iter().enumerate() {
        cluster.members[node].disk = disk;
        cluster.crash(node, true);
    }
    for _ in 0..30 {
        cluster.pass(100);
        cluster.settle();
    }
    let leader = cluster.members.iter().position(|member| member.replicas.leads(ID)).unwrap();
    cluster.produce(leader);
    cluster.members[2].is_cut_off = false;
    for _ in 0..30 {
        cluster.pass(100);
        cluster.settle();
    }
    assert_eq!(cluster.members[2].store.partition(ID).unwrap().end(), Offset(5));
    assert_eq!(cluster.members[2].replicas.give_up_diverged(), [(ID, Offset(2))]);
    cluster.heal();
    let replica = cluster.members[2].store.partition(ID).unwrap();
    assert_eq!((replica.log_start(), replica.end()), (Offset(0), Offset(3)));
}

#[test]
fn damaged_replica_does_not_lead_while_another_one_can() {
    let mut cluster = Cluster::new(33, NODES);
    cluster.heal();
    cluster.produce(0);
    cluster.heal();
    assert!(cluster.members[0].replicas.leads(ID));
    // The others are not enough without this replica, so it stays damaged.
    cluster.members[2].is_cut_off = true;
    cluster.members[0].replicas.handle_damage(ID);
    let pass = |cluster: &mut Cluster, seconds: usize| {
        for _ in 0..10 * seconds {
            cluster.pass(100);
            cluster.settle();
        }
    };
    pass(&mut cluster, 5);
    let led =
        |cluster: &Cluster| (cluster.members[1].replicas.leads(ID), cluster.members[1].replicas.epoch(ID));
    let before = led(&cluster);
    assert!(before.0, "a copy that lacks what is damaged could be filled by nobody");
    // It is the preferred replica, and is up the whole time.
    pass(&mut cluster, 25);
    assert_eq!(led(&cluster), before, "it is asked to lead in vain, and nobody does meanwhile");
}
