//! Tests of full disks on leaders and followers.

use super::*;

/// Appends on the first node, which is the leader, until the disk of `node` is full.
fn fill_disk(cluster: &mut Cluster, node: usize) {
    assert!(cluster.members[0].replicas.leads(ID));
    cluster.members[node].disk.bytes_max = 0;
    for _ in 0..300 {
        if cluster.members[node].store.lacks_disk_space() {
            return;
        }
        cluster.produce(0);
        cluster.settle();
    }
    panic!("there is always room: {:?}", cluster.members[node].store.counters());
}

fn pass_seconds(cluster: &mut Cluster, seconds: usize) {
    for _ in 0..10 * seconds {
        cluster.settle();
        cluster.pass(100);
    }
}

#[test]
fn replicas_with_free_space_lead_until_the_first_has_had_space_for_a_while() {
    let mut cluster = Cluster::new(50, NODES);
    cluster.heal();
    fill_disk(&mut cluster, 0);
    let began = cluster.now.mono;
    let leader = loop {
        cluster.settle();
        cluster.pass(10);
        if let Some(leader) = (1..NODES).find(|&node| cluster.members[node].replicas.leads(ID)) {
            break leader;
        }
        let elapsed = cluster.now.mono.since(began);
        assert!(elapsed < Duration::from_secs(1), "{:?}", cluster.members[0].replicas);
    };
    let ticket = cluster.sent.len() as u64;
    cluster.produce(leader);
    cluster.settle();
    assert!(cluster.sent[&ticket].is_some(), "the other two are enough");
    pass_seconds(&mut cluster, 20);
    assert!(!cluster.members[0].replicas.leads(ID), "it is heard, and has no room yet");
    cluster.members[0].disk.bytes_max = usize::MAX;
    pass_seconds(&mut cluster, 5);
    cluster.heal();
    pass_seconds(&mut cluster, 40);
    assert!(!cluster.members[0].replicas.leads(ID), "its disk may be full again soon");
    pass_seconds(&mut cluster, 30);
    assert!(cluster.members[0].replicas.leads(ID));
    cluster.check_acknowledged();
}

#[test]
fn replica_whose_disk_was_full_a_while_ago_can_lead() {
    let mut cluster = Cluster::new(54, NODES);
    cluster.heal();
    fill_disk(&mut cluster, 1);
    pass_seconds(&mut cluster, 2);
    cluster.members[1].disk.bytes_max = usize::MAX;
    pass_seconds(&mut cluster, 5);
    cluster.heal();
    pass_seconds(&mut cluster, 5);
    fill_disk(&mut cluster, 0);
    pass_seconds(&mut cluster, 2);
    assert!((1..NODES).any(|node| cluster.members[node].replicas.leads(ID)), "both others have room");
    cluster.check_acknowledged();
}

#[test]
fn leadership_stays_if_replicas_with_free_space_are_no_majority() {
    // Fill the leader's disk last, because afterwards it accepts no records to fill the others with.
    for full in [&[1, 0][..], &[1, 2, 0]] {
        let mut cluster = Cluster::new(51, NODES);
        cluster.heal();
        full.iter().for_each(|&node| fill_disk(&mut cluster, node));
        let epoch = cluster.members[0].replicas.epoch(ID);
        pass_seconds(&mut cluster, 20);
        assert!(cluster.members[0].replicas.leads(ID), "{full:?}");
        assert_eq!(cluster.members[0].replicas.epoch(ID), epoch, "{full:?}");
    }
}

#[test]
fn no_request_waits_long_when_full_follower_disks_leave_no_majority() {
    let mut cluster = Cluster::new(52, NODES);
    cluster.heal();
    fill_disk(&mut cluster, 1);
    pass_seconds(&mut cluster, 2);
    assert!(!cluster.members[0].replicas.is_stuck(ID), "two are enough");
    fill_disk(&mut cluster, 2);
    let is_reported = (0..100).any(|_| {
        (0..10).for_each(|_| cluster.produce(0));
        pass_seconds(&mut cluster, 2);
        cluster.failed.iter().any(|(_, code)| *code == Reason::TimedOut)
    });
    assert!(is_reported && cluster.members[0].replicas.is_stuck(ID), "{:?}", cluster.members[0].replicas);
    for node in [1, 2] {
        cluster.members[node].disk.bytes_max = usize::MAX;
    }
    pass_seconds(&mut cluster, 5);
    cluster.heal();
    pass_seconds(&mut cluster, 2);
    let leader = (0..NODES).find(|&node| cluster.members[node].replicas.leads(ID)).unwrap();
    assert!(!cluster.members[leader].replicas.has_stuck());
    let ticket = cluster.sent.len() as u64;
    cluster.produce(leader);
    cluster.heal();
    assert!(cluster.sent[&ticket].is_some(), "it goes on when they have room");
}

#[test]
fn no_request_waits_long_when_one_follower_is_gone_and_the_other_is_full() {
    let mut cluster = Cluster::new(53, NODES);
    cluster.heal();
    fill_disk(&mut cluster, 1);
    cluster.members[2].is_cut_off = true;
    let is_reported = (0..100).any(|_| {
        (0..10).for_each(|_| cluster.produce(0));
        pass_seconds(&mut cluster, 2);
        cluster.failed.iter().any(|(_, code)| *code == Reason::TimedOut)
    });
    assert!(is_reported && cluster.members[0].replicas.is_stuck(ID), "{:?}", cluster.members[0].replicas);
}
