//! Tests of links that are slow or carry messages in one direction only.

use super::*;
use crate::replica::message::{Body, Entry};
use crate::replica::position::Position;

/// Cuts the directed links `ways` while the first node leads and has unreplicated records. Checks that another node takes over in time.
fn is_followed_in_time(ways: [(usize, usize); 2]) {
    let mut cluster = Cluster::new(42, NODES);
    cluster.heal();
    assert!(cluster.members[0].replicas.leads(ID));
    cluster.cut.extend(ways);
    (0..3).for_each(|_| cluster.produce(0));
    let began = cluster.now.mono;
    let takes_records = |member: &Member| member.store.partition(ID).unwrap().is_leading();
    while takes_records(&cluster.members[0])
        || !cluster.members[1..].iter().any(|member| member.replicas.leads(ID))
    {
        cluster.settle();
        cluster.pass(10);
        let elapsed = cluster.now.mono.since(began);
        assert!(elapsed < Duration::from_secs(2), "{:?}", cluster.members[0].replicas);
    }
}

#[test]
fn leader_that_can_receive_but_not_send_is_replaced_within_two_seconds() {
    is_followed_in_time([(0, 1), (0, 2)]);
}

#[test]
fn leader_that_can_send_but_not_receive_is_replaced_within_two_seconds() {
    is_followed_in_time([(1, 0), (2, 0)]);
}

#[test]
fn replica_starting_inside_a_batch_gets_the_rest_although_its_responses_were_lost() {
    let mut cluster = Cluster::new(64, NODES);
    cluster.heal();
    assert!(cluster.members[0].replicas.leads(ID));
    cluster.cut.insert((2, 0));
    let mut builder = BatchBuilder::new(Codec::None);
    for _ in 0..3 {
        builder.append(cluster.now.wall, None, Some(&[7; 8]), &[]);
    }
    let batch = builder.finish().unwrap();
    let header = BatchHeader::parse(&batch).unwrap();
    let outcome = cluster.members[0].store.produce(ID, &header, &batch, None, None);
    assert_eq!(outcome, ProduceOutcome::Waiting);
    cluster.turn(0);
    cluster.settle();
    cluster.members[0].store.move_log_start(ID, Offset(1), None).unwrap();
    cluster.turn(0);
    cluster.settle();
    let replica = cluster.members[2].store.partition(ID).unwrap();
    assert_eq!((replica.log_start(), replica.end()), (Offset(1), Offset(3)));
    // The leader resumes from this replica's last known position, which is before that batch.
    cluster.heal();
    cluster.produce(0);
    cluster.heal();
    cluster.check_acknowledged();
}

#[test]
fn replica_that_skipped_its_leaders_messages_gets_them_on_request() {
    let mut cluster = Cluster::new(42, NODES);
    cluster.heal();
    assert!(cluster.members[0].replicas.leads(ID));
    cluster.cut.insert((0, 2));
    cluster.produce(0);
    cluster.settle();
    cluster.cut.clear();
    cluster.settle();
    let end = |cluster: &Cluster| cluster.members[2].store.partition(ID).unwrap().end();
    assert_eq!(end(&cluster), Offset::ZERO, "its leader still waits for an answer");
    cluster.members[2].replicas.prompt_leader_resend(ID, NodeId(0));
    cluster.turn(2);
    cluster.settle();
    assert_eq!(end(&cluster), Offset(1));
}

/// Returns how many messages with batches are in flight to `node`.
fn batches_under_way(cluster: &Cluster, node: usize) -> usize {
    let to_it = cluster.under_way.iter().filter(|(_, to, _)| *to == node);
    let batches = to_it.map(|(_, _, message)| match &message.body {
        Body::Append(append) => {
            append.entries.iter().filter(|entry| matches!(entry, Entry::Batch(_))).count()
        }
        _ => 0,
    });
    batches.sum()
}

#[test]
fn long_delayed_batches_are_resent_only_to_replicas_that_lack_them() {
    let mut cluster = Cluster::new(39, NODES);
    cluster.heal();
    cluster.settle();
    assert!(cluster.members[0].replicas.leads(ID));
    cluster.produce(0);
    for _ in 0..25 {
        for _ in 0..50 {
            cluster.step(0);
        }
        cluster.pass(100);
    }
    assert_eq!(batches_under_way(&cluster, 1), 1);
    // The leader's heartbeats are delayed too, so the other node starts a pre-vote.
    let epoch = LeaderEpoch(cluster.members[0].replicas.epoch(ID).unwrap().get() + 1);
    let body = Body::RequestVote { position: Position::default(), is_real: false };
    let message = Message { partition: ID, epoch, from: cluster.members[1].copy, body };
    let (now, leader) = (cluster.now.mono, &mut cluster.members[0]);
    let mut effects: Effects<()> = Vec::new();
    leader.replicas.handle_message(now, peer(1), &message.as_received(), &mut leader.store, &mut effects);
    cluster.turn(0);
    assert_eq!(batches_under_way(&cluster, 1), 1);
    cluster.under_way.clear();
    for _ in 0..25 {
        cluster.pass(100);
        cluster.settle();
    }
    assert_eq!(cluster.members[1].store.partition(ID).unwrap().end(), Offset(1), "it was lost");
}
