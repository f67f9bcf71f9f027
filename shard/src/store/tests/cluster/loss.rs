//! Tests of a partition that has lost the majority of its disks.

use ringmain_wal::state::Vote;

use super::*;
use crate::replica::message::Body;

/// Advances time and checks that no replica becomes leader.
#[track_caller]
fn pass_in_vain(cluster: &mut Cluster) {
    for _ in 0..30 {
        cluster.settle();
        cluster.pass(100);
    }
    let leader = cluster.members.iter().find(|member| member.replicas.leads(ID));
    assert!(leader.is_none(), "no majority is left: {:?}", leader.map(|leader| &leader.replicas));
}

/// Declares the original disks of all nodes except `last` as lost.
fn give_up_others(cluster: &mut Cluster, last: usize) {
    let others = (0..NODES).filter(|&node| node != last);
    let lost = others.map(|node| ReplicaId { node: NodeId(node as u32), copy: 1 }).collect();
    let (now, last) = (cluster.now.mono, &mut cluster.members[last]);
    last.replicas.remove_lost_voters(now, lost, &mut last.store);
}

/// Notifies `node` that the current replicas of all nodes are the only ones left. Returns whether it accepts that.
fn inherit(cluster: &mut Cluster, node: usize) -> bool {
    let (now, heirs) = (cluster.now.mono, cluster.wanted());
    let member = &mut cluster.members[node];
    member.replicas.inherit(now, ID, heirs, LeaderEpoch(0), &member.store)
}

#[test]
fn replica_that_lost_its_majority_continues_once_all_survivors_vote_for_it() {
    let mut cluster = Cluster::new(61, NODES);
    cluster.heal();
    cluster.produce(0);
    cluster.heal();
    // Isolate the leader, which would otherwise refill the new disks.
    cluster.members[0].is_cut_off = true;
    (1..NODES).for_each(|node| cluster.replace_disk(node));
    pass_in_vain(&mut cluster);
    cluster.members[0].is_cut_off = false;
    pass_in_vain(&mut cluster);
    let epoch = cluster.members[0].replicas.epoch(ID).unwrap();
    assert!(inherit(&mut cluster, 1));
    pass_in_vain(&mut cluster);
    let ahead = |cluster: &mut Cluster| cluster.members[1].replicas.poll_ahead();
    assert_eq!(ahead(&mut cluster), Some((ID, NodeId(0))), "people are told where to go on");
    assert_eq!(ahead(&mut cluster), None, "once is enough");
    cluster.members[2].is_cut_off = true;
    assert!(inherit(&mut cluster, 0), "node 1 lacks what this one has");
    pass_in_vain(&mut cluster);
    cluster.heal();
    for member in &cluster.members {
        assert_eq!(member.store.partition(ID).unwrap().high_watermark(), Offset(1));
        assert!(member.replicas.epoch(ID).unwrap().get() > epoch.get() + 1_000);
    }
    cluster.check_acknowledged();
    // From now on a majority is enough again.
    cluster.members[0].is_cut_off = true;
    for _ in 0..30 {
        cluster.settle();
        cluster.pass(100);
    }
    assert!((1..NODES).any(|node| cluster.members[node].replicas.leads(ID)));
}

#[test]
fn replicas_that_all_recover_at_once_elect_one_leader() {
    for seed in 0..20 {
        let mut cluster = Cluster::new(seed, 1);
        // The only voter is lost and none of the others has any data, so each may lead.
        cluster.replace_disk(0);
        (0..NODES).for_each(|node| assert!(inherit(&mut cluster, node)));
        // Two leaders in one epoch would cause a panic.
        cluster.heal();
    }
}

#[test]
fn replica_with_a_majority_waits_for_it_even_if_loss_is_accepted() {
    let mut cluster = Cluster::new(62, NODES);
    cluster.heal();
    cluster.replace_disk(1);
    cluster.crash(0, false);
    assert!(!inherit(&mut cluster, 0));
}

#[test]
fn last_replica_leads_only_once_the_others_are_declared_lost() {
    let mut cluster = Cluster::new(46, NODES);
    cluster.heal();
    cluster.produce(0);
    cluster.heal();
    (1..NODES).for_each(|node| cluster.replace_disk(node));
    pass_in_vain(&mut cluster);
    let epoch = cluster.members[0].replicas.epoch(ID).unwrap();
    give_up_others(&mut cluster, 0);
    cluster.heal();
    for member in &cluster.members {
        assert_eq!(member.store.partition(ID).unwrap().high_watermark(), Offset(1));
        // The lost replicas may have started further epochs.
        assert!(member.replicas.epoch(ID).unwrap().get() > epoch.get() + 1_000);
    }
    cluster.check_acknowledged();
}

#[test]
fn damaged_replica_continues_with_what_it_has_once_the_others_are_declared_lost() {
    let mut cluster = Cluster::new(56, NODES);
    cluster.heal();
    (0..2).for_each(|_| cluster.produce(0));
    cluster.heal();
    (1..NODES).for_each(|node| cluster.replace_disk(node));
    let mut found = cluster.recover(0, true);
    found.mark_damaged();
    cluster.start(0, vec![found]);
    pass_in_vain(&mut cluster);
    // By now, only the log of that run holds any of the replica's data.
    let found = cluster.recover(0, true);
    assert_eq!((found.is_damaged(), found.end()), (true, Offset(2)));
    cluster.start(0, vec![found]);
    pass_in_vain(&mut cluster);
    give_up_others(&mut cluster, 0);
    cluster.heal();
    cluster.crash(0, true);
    cluster.heal();
    for member in &cluster.members {
        assert_eq!(member.store.partition(ID).unwrap().high_watermark(), Offset(2));
    }
    cluster.check_acknowledged();
}

#[test]
fn last_replica_without_any_data_continues_empty() {
    let mut cluster = Cluster::new(57, NODES);
    cluster.heal();
    cluster.produce(0);
    cluster.heal();
    (1..NODES).for_each(|node| cluster.replace_disk(node));
    cluster.lose_log(0);
    pass_in_vain(&mut cluster);
    give_up_others(&mut cluster, 0);
    cluster.heal();
    assert_eq!(cluster.members[0].store.partition(ID).unwrap().end(), Offset(0));
}

#[test]
fn last_replica_that_was_being_refilled_continues_with_what_it_has() {
    let mut cluster = Cluster::new(58, NODES);
    cluster.heal();
    cluster.produce(0);
    cluster.heal();
    (1..NODES).for_each(|node| cluster.replace_disk(node));
    pass_in_vain(&mut cluster);
    let is_refill_vote = Vote { epoch: LeaderEpoch(i32::MAX - 1), candidate: None };
    cluster.members[0].store.vote(ID, is_refill_vote).unwrap();
    pass_in_vain(&mut cluster);
    give_up_others(&mut cluster, 0);
    cluster.heal();
    assert_eq!(cluster.members[0].store.partition(ID).unwrap().high_watermark(), Offset(1));
}

#[test]
fn last_replica_that_was_still_a_learner_leads() {
    let mut cluster = Cluster::new(59, 1);
    (0..2).for_each(|node| cluster.replace_disk(node));
    pass_in_vain(&mut cluster);
    give_up_others(&mut cluster, 2);
    cluster.heal();
}

#[test]
fn last_replica_with_missing_files_is_read_only() {
    let mut cluster = Cluster::new(60, NODES);
    cluster.heal();
    cluster.produce(0);
    cluster.heal();
    (1..NODES).for_each(|node| cluster.replace_disk(node));
    let mut found = cluster.recover(0, true);
    found.mark_incomplete();
    cluster.start(0, vec![found]);
    pass_in_vain(&mut cluster);
    (1..NODES).for_each(|node| cluster.members[node].is_cut_off = true);
    give_up_others(&mut cluster, 0);
    for _ in 0..10 {
        cluster.settle();
        cluster.pass(100);
    }
    assert!(cluster.members[0].replicas.leads(ID));
    let sent = cluster.sent.len();
    cluster.produce(0);
    assert_eq!(cluster.sent.len(), sent, "a start may find them again");
}

#[test]
fn disks_found_again_after_being_declared_lost_count_as_before() {
    let mut cluster = Cluster::new(55, NODES);
    cluster.heal();
    (1..NODES).for_each(|node| cluster.replace_disk(node));
    give_up_others(&mut cluster, 0);
    cluster.heal();
    for node in 1..NODES {
        // The next replica gets the same id as the first one had.
        cluster.members[node].copy.copy = 0;
        cluster.replace_disk(node);
        cluster.heal();
    }
    (1..NODES).for_each(|node| cluster.members[node].is_cut_off = true);
    pass_in_vain(&mut cluster);
}

#[test]
fn replicas_declared_lost_start_no_election_in_a_recovery_generation_they_only_heard_of() {
    let leaders_after_a_while = |cluster: &mut Cluster| {
        for _ in 0..30 {
            cluster.settle();
            cluster.pass(100);
        }
        (0..NODES).filter(|&node| cluster.members[node].replicas.leads(ID)).collect::<Vec<_>>()
    };
    let mut cluster = Cluster::new(63, NODES);
    cluster.heal();
    cluster.members[0].is_cut_off = true;
    give_up_others(&mut cluster, 0);
    assert_eq!(leaders_after_a_while(&mut cluster).len(), 2, "the others are a majority of those they know");
    // All they receive from the surviving replica is a refused vote, with its epoch.
    let (from, epoch) = (cluster.members[0].copy, cluster.members[0].replicas.epoch(ID).unwrap());
    for node in 1..NODES {
        let body = Body::Voted { granted: false, is_real: false };
        cluster.hear(0, node, Message { partition: ID, epoch, from, body });
    }
    assert_eq!(leaders_after_a_while(&mut cluster), [0], "a later epoch of theirs would replace its log");
}
