//! Tests of leadership changes not caused by a crash, and of which replicas producers wait for.

use ringmain_wire::ids::{ProducerEpoch, ProducerId, ProducerSequence};

use super::*;
use crate::replica::message::Body;
use crate::replica::position::Position;

#[test]
fn a_node_that_leaves_hands_its_leadership_over_before_it_goes() {
    let mut cluster = Cluster::new(5, NODES);
    cluster.heal();
    cluster.produce(0);
    cluster.produce(0);
    let began = cluster.now.mono;
    cluster.leave(0);
    let member = &cluster.members[0];
    assert!(!member.replicas.has_left() && !member.store.partition(ID).unwrap().is_leading());
    cluster.settle();
    assert_eq!(cluster.now.mono, began, "nobody has waited");
    assert!(cluster.members[0].replicas.has_left());
    let leads = |node: usize| cluster.members[node].replicas.leads(ID);
    assert!(leads(1) || leads(2), "whoever had everything first leads");
    assert_eq!(cluster.sent.values().flatten().count(), 2, "what was taken is answered");
    // Another node that is about to stop does not take over the leadership either.
    cluster.leave(2);
    cluster.leave(1);
    cluster.settle();
    for member in &cluster.members {
        assert!(member.replicas.has_left() && !member.replicas.leads(ID), "{:?}", member.replicas);
    }
    cluster.check_acknowledged();
}

#[test]
fn a_node_that_leaves_while_its_voters_change_hands_over_all_the_same() {
    let mut cluster = Cluster::new(54, NODES);
    cluster.heal();
    stand_for_other_voters(&mut cluster);
    cluster.leave(0);
    assert!(!cluster.members[0].replicas.has_left(), "the others follow it");
    for _ in 0..20 {
        cluster.settle();
        cluster.pass(50);
    }
    assert!(cluster.members[0].replicas.has_left());
    assert!(cluster.members[1].replicas.leads(ID));
}

#[test]
fn a_leader_whose_log_hangs_lets_others_lead_and_follows_them_later() {
    let mut cluster = Cluster::new(8, NODES);
    cluster.heal();
    cluster.produce(0);
    let (mut elected_after, began) = (None, cluster.now.mono);
    for _ in 0..200 {
        // The leader's disk stalls, while the network works.
        for node in 1..NODES {
            cluster.step(node);
            cluster.deliver(false);
        }
        cluster.pass(10);
        let leads = |node: usize| cluster.members[node].replicas.leads(ID);
        if elected_after.is_none() && (leads(1) || leads(2)) {
            elected_after = Some(cluster.now.mono.since(began).as_millis());
        }
    }
    assert!(elected_after.is_some_and(|elapsed| (1_000..1_500).contains(&elapsed)), "{elected_after:?}");
    assert!(!cluster.members[0].replicas.leads(ID));
    assert_eq!(cluster.sent[&0], Some(Offset(0)), "the others have it");
    cluster.heal();
    assert!(!cluster.members[0].replicas.leads(ID), "it follows");
    let leader = if cluster.members[1].replicas.leads(ID) { 1 } else { 2 };
    cluster.produce(leader);
    cluster.heal();
    cluster.check_acknowledged();
}

/// Pauses the host of all nodes for `milliseconds`.
fn stand_still(cluster: &mut Cluster, milliseconds: u64) {
    cluster.now.mono = cluster.now.mono + Duration::from_millis(milliseconds);
    (0..NODES).for_each(|node| cluster.turn(node));
}

#[test]
fn paused_leader_suspects_no_peer_and_resumes_once_the_others_agree() {
    let mut cluster = Cluster::new(19, NODES);
    cluster.heal();
    cluster.produce(0);
    stand_still(&mut cluster, 5_000);
    assert!(!cluster.members[0].replicas.leads(ID), "another one may lead by now");
    cluster.settle();
    assert!(cluster.members[0].replicas.leads(ID), "nobody has waited");
    assert_eq!((cluster.sent[&0], cluster.failed.len()), (Some(Offset(0)), 0));
    cluster.heal();
    assert!(cluster.members[0].replicas.leads(ID), "nobody else stands");
}

#[test]
fn paused_leader_does_not_act_as_leader_until_the_others_agree() {
    let mut cluster = Cluster::new(22, NODES);
    cluster.heal();
    cluster.pass(100);
    let acts = |cluster: &Cluster| cluster.members[0].store.partition(ID).unwrap().is_leading();
    assert!(acts(&cluster));
    cluster.now.mono = cluster.now.mono + Duration::from_millis(600);
    // Client requests that arrived during the pause are handled before the iteration ends.
    let (now, leader) = (cluster.now.mono, &mut cluster.members[0]);
    leader.replicas.handle_time(now, &mut leader.store);
    assert!(!acts(&cluster), "another one may lead by now");
    (0..NODES).for_each(|node| cluster.turn(node));
    cluster.settle();
    assert!(acts(&cluster));
}

#[test]
fn leader_paused_during_a_voter_change_accepts_no_records_either() {
    let mut cluster = Cluster::new(27, NODES);
    cluster.heal();
    stand_for_other_voters(&mut cluster);
    let acts = |cluster: &Cluster| cluster.members[0].store.partition(ID).unwrap().is_leading();
    assert!(acts(&cluster), "it goes on as leader");
    cluster.now.mono = cluster.now.mono + Duration::from_millis(600);
    let (now, leader) = (cluster.now.mono, &mut cluster.members[0]);
    leader.replicas.handle_time(now, &mut leader.store);
    assert!(!acts(&cluster), "another one may lead by now");
}

#[test]
fn paused_leader_that_can_no_longer_write_lets_others_lead() {
    let mut cluster = Cluster::new(28, NODES);
    cluster.heal();
    stand_still(&mut cluster, 600);
    let leads = |cluster: &Cluster| cluster.members[1..].iter().any(|member| member.replicas.leads(ID));
    for _ in 0..500 {
        // The leader's disk stalls, while the network works.
        for node in 1..NODES {
            cluster.step(node);
            cluster.deliver(false);
        }
        cluster.pass(10);
        if leads(&cluster) {
            return;
        }
    }
    panic!("they follow it without end: {:?}", cluster.members[1].replicas);
}

#[test]
fn followers_of_a_resigning_leader_do_not_start_elections_at_the_same_moment() {
    let mut cluster = Cluster::new(29, NODES);
    cluster.heal();
    assert!(cluster.members[0].replicas.leads(ID));
    cluster.under_way.clear();
    let (from, epoch) = (cluster.members[0].copy, cluster.members[0].replicas.epoch(ID).unwrap());
    for node in 1..NODES {
        let body = Body::RequestVote { position: Position::default(), is_real: false };
        let message = Message { partition: ID, epoch: LeaderEpoch(epoch.get() + 1), from, body };
        let (now, member) = (cluster.now.mono, &mut cluster.members[node]);
        let mut effects: Effects<()> = Vec::new();
        member.replicas.handle_message(now, peer(0), &message.as_received(), &mut member.store, &mut effects);
        cluster.turn(node);
    }
    let requests = |message: &Message| matches!(message.body, Body::RequestVote { .. });
    let requesting =
        cluster.under_way.iter().filter(|(_, _, message)| requests(message)).map(|(node, ..)| *node);
    assert_eq!(requesting.collect::<SortedSet<usize>>(), SortedSet::from([1]));
}

#[test]
fn leader_paused_during_shutdown_hands_over_before_it_stops() {
    let mut cluster = Cluster::new(23, NODES);
    cluster.heal();
    cluster.produce(0);
    cluster.leave(0);
    stand_still(&mut cluster, 600);
    assert!(!cluster.members[0].replicas.has_left(), "nobody else leads");
    for _ in 0..60 {
        cluster.settle();
        cluster.pass(50);
    }
    assert!(cluster.members[0].replicas.has_left());
    assert!(cluster.members[1..].iter().any(|member| member.replicas.leads(ID)));
}

#[test]
fn stopped_leader_is_replaced_within_a_second_even_by_paused_followers() {
    for milliseconds in [0, 3_000] {
        let mut cluster = Cluster::new(20, NODES);
        cluster.heal();
        cluster.members[0].is_cut_off = true;
        stand_still(&mut cluster, milliseconds);
        let began = cluster.now.mono;
        while !cluster.members[1..].iter().any(|member| member.replicas.leads(ID)) {
            cluster.settle();
            cluster.pass(10);
            let elapsed = cluster.now.mono.since(began);
            assert!(elapsed < Duration::from_secs(1), "they stood still for {milliseconds} ms");
        }
    }
}

#[test]
fn preferred_replica_leads_again_once_caught_up_and_stays_leader() {
    let mut cluster = Cluster::new(9, NODES);
    cluster.heal();
    cluster.members[0].is_cut_off = true;
    for _ in 0..100 {
        cluster.settle();
        cluster.pass(20);
    }
    let leader = if cluster.members[1].replicas.leads(ID) { 1 } else { 2 };
    cluster.produce(leader);
    cluster.heal();
    assert!(cluster.members[leader].replicas.leads(ID), "not as soon as it is back");
    for _ in 0..130 {
        cluster.settle();
        cluster.pass(100);
    }
    assert!(cluster.members[0].replicas.leads(ID));
    cluster.check_acknowledged();
}

#[test]
fn acks_1_waits_only_for_the_leaders_disk() {
    let mut cluster = Cluster::new(6, NODES);
    cluster.heal();
    cluster.members[1].is_cut_off = true;
    cluster.members[2].is_cut_off = true;
    cluster.produce_until(0, Until::Stable);
    assert_eq!(cluster.sent[&0], None, "not before the disk has it");
    cluster.settle();
    assert_eq!(cluster.sent[&0], Some(Offset(0)));
    cluster.produce(0);
    cluster.settle();
    assert_eq!(cluster.sent[&1], None, "a majority does not have it");
    assert_eq!(
        cluster.members[0].store.partition(ID).unwrap().high_watermark(),
        Offset(0),
        "nor is it shown"
    );
    // This node never learns the outcome of records that are not on its disk when it steps down.
    cluster.produce_until(0, Until::Stable);
    (0..8).for_each(|_| cluster.pass(100));
    assert_eq!(cluster.failed, [(1, Reason::NotLeader), (2, Reason::NotLeader)]);
}

#[test]
fn leader_isolated_during_a_voter_change_is_no_longer_reported_as_leader() {
    let mut cluster = Cluster::new(21, NODES);
    cluster.heal();
    assert_eq!(cluster.members[0].reported, Some(NodeId(0)));
    (1..NODES).for_each(|node| cluster.members[node].is_cut_off = true);
    // As if a disk had just been replaced.
    cluster.members[2].copy.copy += 1;
    let (now, wanted) = (cluster.now.mono, cluster.wanted());
    let leader = &mut cluster.members[0];
    leader.replicas.want(now, ID, wanted, &leader.store);
    for _ in 0..20 {
        cluster.pass(100);
        cluster.settle();
    }
    assert!(!cluster.members[0].replicas.leads(ID));
    assert_eq!(cluster.members[0].reported, None);
}

#[test]
fn silent_or_congested_replica_gets_the_records_it_missed() {
    for is_silent in [true, false] {
        let mut cluster = Cluster::new(14, NODES);
        cluster.heal();
        let there = |cluster: &Cluster| cluster.members[2].store.partition(ID).unwrap().high_watermark();
        let (now, leader) = (cluster.now.mono, &mut cluster.members[0]);
        // The replica keeps receiving from its leader, so it requests nothing.
        if is_silent {
            leader.replicas.handle_lost(now, peer(2), &mut leader.store);
        } else {
            leader.replicas.note_congested(vec![NodeId(2)]);
        }
        cluster.produce(0);
        cluster.settle();
        assert_eq!(there(&cluster), Offset(0), "it is sent nothing");
        cluster.members[0].replicas.note_congested(Vec::new());
        for _ in 0..5 {
            cluster.pass(100);
            cluster.settle();
        }
        assert_eq!(there(&cluster), Offset(1), "silent: {is_silent}");
    }
}

#[test]
fn replicas_stay_in_sync_while_the_voters_change() {
    let mut cluster = Cluster::new(22, NODES);
    cluster.heal();
    cluster.produce(0);
    cluster.heal();
    let epoch = cluster.members[0].replicas.epoch(ID);
    stand_for_other_voters(&mut cluster);
    for _ in 0..200 {
        let leader = &cluster.members[0];
        assert!(
            leader.replicas.in_sync(cluster.now.mono, ID, &leader.store, NODES) >= 2,
            "{:?}",
            leader.replicas
        );
        for node in 0..NODES {
            cluster.step(node);
        }
        cluster.deliver(false);
    }
    let leader = &cluster.members[0];
    assert!(leader.replicas.leads(ID) && leader.replicas.epoch(ID) > epoch);
}

#[test]
fn replicas_stay_in_sync_while_their_leader_is_reelected_after_a_pause() {
    for changes_voters in [false, true] {
        let mut cluster = Cluster::new(43, NODES);
        cluster.heal();
        cluster.produce(0);
        cluster.heal();
        let epoch = cluster.members[0].replicas.epoch(ID);
        if changes_voters {
            stand_for_other_voters(&mut cluster);
        }
        stand_still(&mut cluster, 7_000);
        for _ in 0..200 {
            let leader = &cluster.members[0];
            assert!(
                leader.replicas.in_sync(cluster.now.mono, ID, &leader.store, NODES) >= 2,
                "{changes_voters}"
            );
            for node in 0..NODES {
                cluster.step(node);
            }
            cluster.deliver(false);
        }
        let leader = &cluster.members[0];
        assert!(changes_voters || leader.replicas.leads(ID) && leader.replicas.epoch(ID) > epoch);
    }
}

fn want_in_sync(cluster: &mut Cluster, node: usize, replicas: u32) {
    let member = &mut cluster.members[node];
    member.replicas.set_in_sync_min(ID, replicas, &mut member.store);
}

#[test]
fn resent_batch_is_acknowledged_once_enough_replicas_have_it() {
    let mut cluster = Cluster::new(15, NODES);
    cluster.heal();
    let mut builder = BatchBuilder::new(Codec::None);
    builder.append(cluster.now.wall, None, Some(&[7; 8]), &[]);
    builder.set_producer(ProducerId(7), ProducerEpoch(0), ProducerSequence(0));
    let batch = builder.finish().unwrap();
    let header = BatchHeader::parse(&batch).unwrap();
    let send = |cluster: &mut Cluster, node: usize| {
        let outcome = cluster.members[node].store.produce(ID, &header, &batch, None, None);
        cluster.turn(node);
        outcome
    };
    let lacks_replicas = ProduceOutcome::Refused(Reason::TimedOut);
    let has_response =
        |outcome| matches!(outcome, ProduceOutcome::Duplicate(Appended { duplicate: true, .. }));
    (0..NODES).for_each(|node| want_in_sync(&mut cluster, node, 3));
    cluster.members[2].is_cut_off = true;
    assert_eq!(send(&mut cluster, 0), ProduceOutcome::Waiting);
    cluster.settle();
    assert_eq!(
        cluster.members[0].store.partition(ID).unwrap().high_watermark(),
        Offset(1),
        "a majority has it"
    );
    assert_eq!(send(&mut cluster, 0), lacks_replicas);
    want_in_sync(&mut cluster, 0, 2);
    assert!(has_response(send(&mut cluster, 0)), "no more are wanted now");
    // The next leader knows that the batch is committed, but not how many replicas have it.
    cluster.pass(100);
    cluster.settle();
    cluster.leave(0);
    cluster.settle();
    assert!(cluster.members[1].replicas.leads(ID));
    assert_eq!(send(&mut cluster, 1), lacks_replicas);
    cluster.heal();
    assert!(has_response(send(&mut cluster, 1)));
}

#[test]
fn producer_requiring_more_than_a_majority_waits_while_such_replicas_exist() {
    let mut cluster = Cluster::new(7, NODES);
    cluster.heal();
    let in_sync = |cluster: &Cluster| {
        let leader = &cluster.members[0];
        leader.replicas.in_sync(cluster.now.mono, ID, &leader.store, NODES)
    };
    want_in_sync(&mut cluster, 0, 3);
    cluster.produce(0);
    cluster.settle();
    assert_eq!((cluster.sent[&0], in_sync(&cluster)), (Some(Offset(0)), 3));
    cluster.members[2].is_cut_off = true;
    cluster.produce(0);
    cluster.settle();
    assert_eq!(
        cluster.members[0].store.partition(ID).unwrap().high_watermark(),
        Offset(2),
        "it is committed"
    );
    assert_eq!((cluster.sent[&1], cluster.failed.len()), (None, 0));
    (0..8).for_each(|_| cluster.pass(100));
    assert_eq!((in_sync(&cluster), &cluster.failed[..]), (2, &[(1, Reason::TimedOut)][..]));
}

#[test]
fn producer_keeps_waiting_for_more_replicas_during_a_reelection() {
    let mut cluster = Cluster::new(25, NODES);
    cluster.heal();
    want_in_sync(&mut cluster, 0, 3);
    cluster.members[2].is_cut_off = true;
    cluster.produce(0);
    cluster.settle();
    assert_eq!(cluster.members[0].store.partition(ID).unwrap().high_watermark(), Offset(1));
    stand_still(&mut cluster, 600);
    cluster.settle();
    cluster.pass(100);
    assert!(cluster.members[0].replicas.leads(ID));
    assert_eq!((cluster.sent[&0], cluster.failed.len()), (None, 0));
    cluster.heal();
    assert_eq!(cluster.sent[&0], Some(Offset(0)));
}

#[test]
fn replicas_that_were_long_caught_up_are_in_sync_when_new_records_arrive() {
    let mut cluster = Cluster::new(21, NODES);
    cluster.heal();
    cluster.produce(0);
    for _ in 0..70 {
        cluster.settle();
        cluster.pass(100);
    }
    let mut builder = BatchBuilder::new(Codec::None);
    builder.append(cluster.now.wall, None, Some(&[7; 8]), &[]);
    let batch = builder.finish().unwrap();
    let header = BatchHeader::parse(&batch).unwrap();
    let leader = &mut cluster.members[0];
    assert_eq!(leader.store.produce(ID, &header, &batch, None, None), ProduceOutcome::Waiting);
    // Checked before anything is sent to the followers.
    assert_eq!(leader.replicas.in_sync(cluster.now.mono, ID, &leader.store, NODES), NODES);
}

#[test]
fn returned_replica_is_not_in_sync_until_it_has_the_missed_records() {
    let mut cluster = Cluster::new(45, NODES);
    cluster.heal();
    cluster.produce(0);
    cluster.heal();
    let pass = |cluster: &mut Cluster, times: usize| {
        for _ in 0..times {
            cluster.settle();
            cluster.pass(100);
        }
    };
    let in_sync = |cluster: &Cluster| {
        let leader = &cluster.members[0];
        leader.replicas.in_sync(cluster.now.mono, ID, &leader.store, NODES)
    };
    cluster.members[2].is_cut_off = true;
    cluster.produce(0);
    pass(&mut cluster, 80);
    cluster.members[2].is_cut_off = false;
    // The replica is in contact again, and is sent the records it lacks.
    cluster.pass(100);
    assert!(cluster.members[0].replicas.is_heard(NodeId(2)));
    assert_eq!(in_sync(&cluster), 2);
    pass(&mut cluster, 5);
    assert_eq!(in_sync(&cluster), 3);
}

/// Makes the first node, the leader, start an election to change its voters, as if a disk had just been replaced.
fn stand_for_other_voters(cluster: &mut Cluster) {
    cluster.members[2].copy.copy += 1;
    let (now, wanted) = (cluster.now.mono, cluster.wanted());
    let leader = &mut cluster.members[0];
    leader.replicas.want(now, ID, wanted, &leader.store);
    cluster.pass(100);
    assert!(!cluster.members[0].replicas.leads(ID), "it stands again");
}

/// Delivers a message to the first node from `voter`, whose epoch differs from the node's own by `epochs`.
fn hear(cluster: &mut Cluster, voter: usize, epochs: i32, body: Body) {
    let leader = &mut cluster.members[0];
    let epoch = LeaderEpoch(leader.replicas.epoch(ID).unwrap().get() + epochs);
    let from = ReplicaId { node: NodeId(voter as u32), copy: 1 };
    let message = Message { partition: ID, epoch, from, body };
    let mut effects: Effects<()> = Vec::new();
    let now = cluster.now.mono;
    leader.replicas.handle_message(now, peer(voter), &message.as_received(), &mut leader.store, &mut effects);
}

#[test]
fn votes_from_before_a_pause_elect_nobody_after_it() {
    for pauses in [false, true] {
        let mut cluster = Cluster::new(36, NODES);
        cluster.heal();
        stand_for_other_voters(&mut cluster);
        if pauses {
            cluster.now.mono = cluster.now.mono + Duration::from_millis(600);
        }
        let (now, leader) = (cluster.now.mono, &mut cluster.members[0]);
        leader.replicas.handle_time(now, &mut leader.store);
        for voter in 1..NODES {
            hear(&mut cluster, voter, 0, Body::Voted { granted: true, is_real: true });
        }
        let acts = cluster.members[0].store.partition(ID).unwrap().is_leading();
        assert_eq!(acts, !pauses, "another one may lead by now");
    }
}

#[test]
fn election_continues_although_a_lagging_replica_requests_votes_again() {
    let mut cluster = Cluster::new(37, NODES);
    cluster.heal();
    stand_for_other_voters(&mut cluster);
    let epoch = cluster.members[0].replicas.epoch(ID);
    hear(&mut cluster, 1, 1, Body::RequestVote { position: Position::default(), is_real: false });
    cluster.pass(50);
    assert_eq!(cluster.members[0].replicas.epoch(ID), epoch);
    assert!(cluster.members[0].store.partition(ID).unwrap().is_led_here(), "it waits for votes as before");
}

#[test]
fn a_candidate_asks_for_votes_when_its_own_is_durable() {
    let mut cluster = Cluster::new(38, NODES);
    cluster.heal();
    cluster.settle();
    cluster.under_way.clear();
    let epoch = cluster.members[1].replicas.epoch(ID);
    cluster.leave(0);
    while cluster.members[1].replicas.epoch(ID) == epoch {
        assert!(cluster.deliver(false), "the next one is to stand");
    }
    let requested = |cluster: &Cluster| {
        let requests = |message: &Message| matches!(message.body, Body::RequestVote { is_real: true, .. });
        cluster.under_way.iter().filter(|(_, _, message)| requests(message)).count()
    };
    assert_eq!(requested(&cluster), 0, "a crash could take its vote back, and it would give another one");
    for _ in 0..50 {
        cluster.step(1);
    }
    assert_eq!(requested(&cluster), NODES - 1);
}

#[test]
fn second_designated_candidate_does_not_disturb_the_first() {
    let mut cluster = Cluster::new(38, NODES);
    cluster.heal();
    cluster.settle();
    cluster.under_way.clear();
    let epoch = cluster.members[0].replicas.epoch(ID).unwrap();
    cluster.leave(0);
    assert!(cluster.deliver(false), "the next one is to stand");
    for _ in 0..50 {
        cluster.step(1);
    }
    while cluster.deliver(false) {}
    assert!(
        cluster.members[0].replicas.epoch(ID) > Some(epoch),
        "it is asked for its vote, which its disk delays"
    );
    (0..5).for_each(|_| cluster.pass(100));
    let reported = cluster.under_way.iter().filter(|(_, _, message)| message.body == Body::TimeoutNow);
    let reported: Vec<(usize, LeaderEpoch)> = reported.map(|(_, to, message)| (*to, message.epoch)).collect();
    assert_eq!(reported.first(), Some(&(2, epoch)), "it may have voted in a newer one");
}
