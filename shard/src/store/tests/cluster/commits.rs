//! Tests of what a majority must have before records count as committed, may be removed, and are permanently deleted.

use ringmain_wal::group::Sequence;

use super::*;
use crate::replica::message::Body;
use crate::replica::position::Position;
use crate::store::pending::PendingKind;

/// Writes all pending log data of a node to its disk.
fn flush(cluster: &mut Cluster, node: usize) {
    for _ in 0..50 {
        cluster.step(node);
    }
}

#[test]
fn records_of_an_earlier_epoch_are_committed_together_with_the_start_of_the_next() {
    let mut cluster = Cluster::new(56, NODES);
    cluster.heal();
    assert!(cluster.members[0].replicas.leads(ID));
    let takes_records = |cluster: &Cluster| cluster.members[0].store.partition(ID).unwrap().is_leading();
    let committed = |cluster: &Cluster| cluster.members[0].store.partition(ID).unwrap().high_watermark();
    cluster.produce(0);
    flush(&mut cluster, 0);
    // No other replica gets the record before its leader is re-elected after a pause.
    cluster.under_way.clear();
    cluster.now.mono = cluster.now.mono + Duration::from_millis(600);
    (0..NODES).for_each(|node| cluster.turn(node));
    assert!(!takes_records(&cluster));
    for _ in 0..200 {
        for node in 0..NODES {
            cluster.step(node);
        }
        cluster.deliver(false);
        if takes_records(&cluster) {
            break;
        }
    }
    assert!(takes_records(&cluster));
    // The leader's disk stalls from now on, and it receives messages from only one of the others.
    cluster.cut.insert((2, 0));
    for _ in 0..200 {
        cluster.step(1);
        cluster.deliver(false);
    }
    let end = Position { epoch: cluster.members[0].replicas.epoch(ID).unwrap(), offset: Offset(1) };
    assert_eq!(cluster.members[1].store.partition(ID).unwrap().durable(), end);
    // After a power loss the leader would forget the new epoch, and could vote for a replica that has led in between and lacks the record.
    assert_eq!(committed(&cluster), Offset(0));
    flush(&mut cluster, 0);
    assert_eq!(committed(&cluster), Offset(1));
    cluster.heal();
    cluster.check_acknowledged();
}

#[test]
fn uncommitted_records_are_never_deleted() {
    let mut cluster = Cluster::new(57, NODES);
    cluster.heal();
    assert!(cluster.members[0].replicas.leads(ID));
    cluster.produce(0);
    cluster.heal();
    (1..NODES).for_each(|node| cluster.members[node].is_cut_off = true);
    cluster.produce(0);
    flush(&mut cluster, 0);
    let leader = &mut cluster.members[0].store;
    assert_eq!(leader.partition(ID).unwrap().end(), Offset(2));
    // The next leader may have a different record at that offset.
    assert_eq!(leader.move_log_start(ID, Offset(2), None), Err(Reason::OffsetOutOfRange));
    assert_eq!(leader.move_log_start(ID, Offset(1), None), Ok(()));
    cluster.turn(0);
    cluster.heal();
    cluster.check_acknowledged();
}

/// Creates three replicas with one record, and then deletes it on the leader.
fn delete_on_leader(seed: u64) -> Cluster {
    let mut cluster = Cluster::new(seed, NODES);
    cluster.heal();
    assert!(cluster.members[0].replicas.leads(ID));
    cluster.produce(0);
    cluster.heal();
    cluster.members[0].store.move_log_start(ID, Offset(1), Some(DELETION)).unwrap();
    cluster.turn(0);
    flush(&mut cluster, 0);
    assert_eq!(log_start(&cluster, 0), Offset(1));
    cluster
}

fn pass(cluster: &mut Cluster, times: usize) {
    for _ in 0..times {
        cluster.settle();
        cluster.pass(10);
    }
}

fn log_start(cluster: &Cluster, node: usize) -> Offset {
    cluster.members[node].store.partition(ID).unwrap().log_start()
}

#[test]
fn deletion_is_acknowledged_only_when_no_later_leader_can_undo_it() {
    let mut cluster = delete_on_leader(58);
    assert_eq!(cluster.deleted_upto, Offset(0), "the others have the record");
    // One follower does not receive the deletion.
    cluster.under_way.retain(|(_, to, _)| *to != 2);
    cluster.cut.insert((0, 2));
    pass(&mut cluster, 40);
    assert_eq!((cluster.deleted_upto, log_start(&cluster, 2)), (Offset(1), Offset(0)));
    cluster.cut.clear();
    cluster.members[0].is_cut_off = true;
    pass(&mut cluster, 200);
    let next = (1..NODES).find(|&node| cluster.members[node].replicas.leads(ID)).unwrap();
    assert_eq!(log_start(&cluster, next), Offset(1));
}

#[test]
fn repeating_a_deletion_at_the_next_leader_triggers_no_new_election() {
    let mut cluster = delete_on_leader(61);
    pass(&mut cluster, 40);
    cluster.members[0].is_cut_off = true;
    pass(&mut cluster, 200);
    let next = (1..NODES).find(|&node| cluster.members[node].replicas.leads(ID)).unwrap();
    assert_eq!(log_start(&cluster, next), Offset(1));
    assert_eq!(cluster.members[next].store.wait_for_deletion(ID, Offset(1), DELETION), Ok(false));
}

#[test]
fn replica_applies_a_deletion_before_the_appends_that_follow_it() {
    let mut cluster = delete_on_leader(59);
    // The followers learn of the deletion only with the next record.
    flush(&mut cluster, 1);
    cluster.under_way.clear();
    cluster.produce(0);
    let has_entries =
        |message: &Message| matches!(&message.body, Body::Append(append) if !append.entries.is_empty());
    let next = cluster.under_way.iter().position(|(_, to, message)| *to == 1 && has_entries(message));
    let (from, to, message) = cluster.under_way.remove(next.unwrap());
    cluster.hear(from, to, message);
    let store = &cluster.members[1].store;
    let groups = store.durable_upto().0 + 1..=store.logged_upto().0;
    let entries = groups.flat_map(|group| store.pending.entries(Sequence(group)));
    let mut kinds: Vec<PendingKind> = entries.map(|entry| entry.kind).collect();
    kinds.retain(|kind| matches!(kind, PendingKind::LogStart { .. } | PendingKind::Append { .. }));
    assert!(
        matches!(kinds[..], [PendingKind::LogStart { .. }, PendingKind::Append { .. }]),
        "without power it could keep the record, lead, and show what was deleted: {kinds:?}"
    );
}

#[test]
fn deletion_does_not_wait_forever_for_a_majority() {
    let mut cluster = delete_on_leader(60);
    cluster.produce(0);
    for _ in 0..110 {
        // The followers are connected but do not respond.
        flush(&mut cluster, 0);
        cluster.under_way.clear();
        cluster.pass(100);
    }
    assert_eq!((cluster.deleted_upto, &cluster.not_deleted[..]), (Offset(0), &[Reason::TimedOut][..]));
}
