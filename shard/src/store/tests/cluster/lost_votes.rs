//! Tests of a replica that lost its log and therefore no longer knows whom it voted for.

use super::*;

/// Advances time while delaying all messages except those between the two nodes in `pair`.
fn pass_between(cluster: &mut Cluster, pair: [usize; 2], milliseconds: u64) {
    for _ in 0..milliseconds / 10 {
        for _ in 0..200 {
            let mut has_stepped = false;
            for node in 0..NODES {
                has_stepped |= cluster.step(node);
            }
            let is_heard = |(from, to, _): &(usize, usize, Message)| pair.contains(from) && pair.contains(to);
            if let Some(position) = cluster.under_way.iter().position(is_heard) {
                let (from, to, message) = cluster.under_way.remove(position);
                cluster.hear(from, to, message);
            } else if !has_stepped {
                break;
            }
        }
        cluster.pass(10);
    }
}

#[test]
fn replica_that_forgot_its_vote_does_not_support_the_previous_leader() {
    let mut cluster = Cluster::new(52, NODES);
    cluster.heal();
    cluster.produce(0);
    cluster.heal();
    // The other two no longer receive from their leader. It sees that they are alive, but not that they have elected a new leader.
    cluster.cut.extend([(0, 1), (0, 2)]);
    pass_between(&mut cluster, [1, 2], 2_000);
    let next = if cluster.members[1].replicas.leads(ID) { 1 } else { 2 };
    assert!(cluster.members[0].replicas.leads(ID) && cluster.members[next].replicas.leads(ID));
    cluster.cut.clear();
    cluster.pass(100);
    let forgetful = NODES - next;
    cluster.lose_log(forgetful);
    pass_between(&mut cluster, [0, forgetful], 4_000);
    assert!(cluster.members[0].replicas.leads(ID));
    cluster.produce(0);
    pass_between(&mut cluster, [0, forgetful], 500);
    cluster.heal();
    let leader = cluster.members.iter().position(|member| member.replicas.leads(ID)).unwrap();
    cluster.produce(leader);
    cluster.heal();
    cluster.check_acknowledged();
    assert_eq!(cluster.sent[&1], None, "only the leader of before had it");
}

#[test]
fn replicas_with_lost_logs_do_not_wait_for_each_other() {
    let mut cluster = Cluster::new(53, NODES);
    cluster.heal();
    cluster.produce(0);
    cluster.heal();
    assert!(cluster.members[0].replicas.leads(ID));
    (1..NODES).for_each(|node| cluster.lose_log(node));
    for _ in 0..100 {
        cluster.settle();
        cluster.pass(100);
    }
    let is_damaged = |member: &Member| member.store.partition(ID).unwrap().is_damaged();
    assert!(!cluster.members.iter().any(is_damaged));
    cluster.heal();
    cluster.check_acknowledged();
}
