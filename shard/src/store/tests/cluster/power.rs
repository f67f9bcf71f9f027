//! Tests of replicas that acknowledge records before they have synced them.

use ringmain_wal::commit::FlushBound;

use super::*;

/// Returns a cluster whose first node leads, and has an acknowledged record that the second has not synced and the third lacks.
fn with_unsynced_record(seed: u64) -> Cluster {
    let mut cluster = Cluster::new(seed, NODES);
    let flush = Some(FlushBound { records: 1_000, within_ns: 3_600_000_000_000 });
    for member in &mut cluster.members {
        member.store.set_limits(ID, PartitionLimits { flush, ..PartitionLimits::default() });
    }
    cluster.heal();
    cluster.produce(0);
    cluster.heal();
    cluster.members[2].is_cut_off = true;
    cluster.produce(0);
    cluster.settle();
    assert_eq!(cluster.sent[&1], Some(Offset(1)));
    cluster
}

/// Lets three seconds pass, and returns the node that leads then.
fn elect(cluster: &mut Cluster) -> Option<usize> {
    for _ in 0..60 {
        cluster.settle();
        cluster.pass(50);
    }
    cluster.members.iter().position(|member| member.replicas.leads(ID))
}

fn replica(cluster: &Cluster, node: usize) -> &Partition {
    cluster.members[node].store.partition(ID).unwrap()
}

#[test]
fn a_replica_that_lost_power_elects_no_leader_without_its_records() {
    let mut cluster = with_unsynced_record(70);
    (cluster.members[0].is_cut_off, cluster.members[2].is_cut_off) = (true, false);
    // The second restart must not end the doubt.
    for _ in 0..2 {
        cluster.crash(1, true);
        assert_eq!(replica(&cluster, 1).end(), Offset(1));
        assert_eq!(elect(&mut cluster), None);
    }
    cluster.heal();
    assert!((0..NODES).all(|node| replica(&cluster, node).end() == Offset(2)));

    cluster.members[0].is_cut_off = true;
    assert!(elect(&mut cluster).is_some(), "it has caught up, so its vote counts again");
}

#[test]
fn replicas_that_all_lost_power_elect_a_leader_once_they_are_back() {
    let mut cluster = with_unsynced_record(71);
    (0..NODES).for_each(|node| cluster.crash(node, true));
    assert!((0..NODES).all(|node| replica(&cluster, node).is_in_doubt()));
    assert_eq!(elect(&mut cluster), None);
    cluster.members[2].is_cut_off = false;
    assert!(elect(&mut cluster).is_some());
    assert!(!(0..NODES).any(|node| replica(&cluster, node).is_in_doubt()));
}

#[test]
fn the_last_leader_is_elected_again_with_a_vote_in_doubt() {
    let mut cluster = with_unsynced_record(72);
    assert_eq!(elect(&mut cluster), Some(0));
    cluster.crash(1, true);
    assert!(replica(&cluster, 1).is_in_doubt() && !cluster.members[0].replicas.leads(ID));
    assert_eq!(elect(&mut cluster), Some(0));
    assert_eq!(replica(&cluster, 1).end(), Offset(2));
}

#[test]
fn a_replica_that_was_shut_down_is_not_in_doubt() {
    let mut cluster = with_unsynced_record(73);
    cluster.members[1].store.close();
    cluster.turn(1);
    cluster.settle();
    (cluster.members[0].is_cut_off, cluster.members[2].is_cut_off) = (true, false);
    cluster.crash(1, true);
    assert_eq!(elect(&mut cluster), Some(1));
    assert_eq!(replica(&cluster, 2).end(), Offset(2));
}

#[test]
fn replicas_in_doubt_continue_without_a_lost_one_only_after_a_recovery() {
    let mut cluster = with_unsynced_record(74);
    (0..2).for_each(|node| cluster.crash(node, false));
    cluster.members[2].is_cut_off = false;
    cluster.replace_disk(2);
    assert_eq!(elect(&mut cluster), None);
    let (now, heirs) = (cluster.now.mono, cluster.wanted());
    for member in &mut cluster.members {
        member.replicas.inherit(now, ID, heirs.clone(), LeaderEpoch(0), &member.store);
    }
    cluster.heal();
    assert_eq!(replica(&cluster, 2).end(), Offset(2));
}

#[test]
fn replicas_in_doubt_continue_beside_a_damaged_one_only_after_a_recovery() {
    let mut cluster = with_unsynced_record(75);
    cluster.members[2].is_cut_off = false;
    cluster.lose_log(1);
    cluster.crash(0, false);
    assert_eq!(elect(&mut cluster), None);
    let (now, heirs) = (cluster.now.mono, cluster.wanted());
    for member in &mut cluster.members {
        member.replicas.inherit(now, ID, heirs.clone(), LeaderEpoch(0), &member.store);
    }
    assert_eq!(elect(&mut cluster), Some(0));
    cluster.heal();
    assert_eq!(replica(&cluster, 1).end(), Offset(2));
    assert!(
        replica(&cluster, 1).leader_epoch().recovery_generation() > 0,
        "groups go back if records were lost"
    );
}
