//! Tests of a replica whose leader lacks committed records, because a voter's disk was rolled back.

use super::*;

/// Lets two seconds pass.
fn run(cluster: &mut Cluster) {
    for _ in 0..40 {
        cluster.settle();
        cluster.pass(50);
    }
}

fn leader(cluster: &Cluster, among: [usize; 2]) -> usize {
    among.into_iter().find(|&node| cluster.members[node].replicas.leads(ID)).unwrap()
}

/// Has the first two nodes commit three records after the first. Then all nodes crash, the second returns on an older disk, and it and the
/// third commit another record. With `is_cold`, both histories begin with an election after a start, at the same position.
fn diverge(seed: u64, is_cold: bool) -> Cluster {
    let mut cluster = Cluster::new(seed, NODES);
    cluster.heal();
    cluster.produce(0);
    cluster.heal();
    let older = (cluster.members[1].disk.clone(), cluster.members[1].served.clone());
    cluster.members[2].is_cut_off = true;
    if is_cold {
        (0..2).for_each(|node| cluster.crash(node, true));
    }
    run(&mut cluster);
    let first = leader(&cluster, [0, 1]);
    (0..3).for_each(|_| cluster.produce(first));
    run(&mut cluster);
    (cluster.members[0].is_cut_off, cluster.members[2].is_cut_off) = (true, false);
    (cluster.members[1].disk, cluster.members[1].served) = older;
    cluster.committed.retain(|offset, _| *offset < Offset(1));
    (1..NODES).for_each(|node| cluster.crash(node, true));
    run(&mut cluster);
    cluster.produce(leader(&cluster, [1, 2]));
    run(&mut cluster);
    let kept = cluster.recover(0, true);
    cluster.members[0].is_cut_off = false;
    // The two histories are not compared.
    let committed = core::mem::take(&mut cluster.committed);
    cluster.start(0, vec![kept]);
    cluster.committed = committed;
    run(&mut cluster);
    cluster
}

fn ends(cluster: &Cluster) -> Vec<i64> {
    cluster.members.iter().map(|member| member.store.partition(ID).unwrap().end().get()).collect()
}

#[test]
fn committed_records_that_the_leader_lacks_are_kept_until_they_are_given_up() {
    let mut cluster = diverge(80, false);
    assert_eq!(ends(&cluster), [4, 2, 2]);
    assert_eq!(cluster.members[0].replicas.diverged_at(ID), Some(Offset(1)));
    assert_eq!(cluster.members[0].replicas.give_up_diverged(), [(ID, Offset(1))]);
    cluster.heal();
    assert_eq!((ends(&cluster), cluster.members[0].replicas.diverged()), (vec![2; 3], 0));
}

#[test]
fn histories_that_begin_at_the_same_position_are_told_apart() {
    for seed in 81..85 {
        let cluster = diverge(seed, true);
        assert_eq!(ends(&cluster), [4, 2, 2], "seed {seed}");
        assert!(cluster.members.iter().any(|member| member.replicas.diverged() > 0), "seed {seed}");
    }
}
