//! Nodes that decline leadership.

use super::*;

#[test]
fn a_degraded_node_leads_only_while_the_others_are_degraded_too() {
    let mut cluster = Cluster::new(5, NODES);
    cluster.heal();
    // Returns the leader after that time, and the number of elections.
    let mut degrade = |degraded: [bool; NODES], milliseconds: u64| {
        let before = cluster.leaders_elected;
        for (member, is_degraded) in cluster.members.iter_mut().zip(degraded) {
            member.replicas.availability.set_degraded(cluster.now.mono, is_degraded);
        }
        for _ in 0..milliseconds / 100 {
            cluster.pass(100);
            cluster.settle();
        }
        (
            cluster.members.iter().position(|member| member.replicas.leads(ID)),
            cluster.leaders_elected - before,
        )
    };
    assert_eq!(degrade([false; NODES], 2_000), (Some(0), 0));
    assert_eq!(degrade([true, false, false], 500), (Some(0), 0), "leases do not expire all at once");
    assert_eq!(degrade([true; NODES], 3_000), (Some(0), 0));
    assert_eq!(degrade([true, true, false], 15_000), (Some(2), 1));
    assert_eq!(degrade([false; NODES], 3_000), (Some(0), 1));
}

#[test]
fn a_drained_node_hands_over_to_a_degraded_one() {
    let mut cluster = Cluster::new(5, NODES);
    cluster.heal();
    for member in &mut cluster.members[1..] {
        member.replicas.availability.set_degraded(cluster.now.mono, true);
    }
    // Returns whether the first node leads after that time, and the number of elections so far.
    let mut drain = |is_drained, seconds| {
        cluster.members[0].replicas.availability.is_drained = is_drained;
        for _ in 0..10 * seconds {
            cluster.pass(100);
            cluster.settle();
        }
        (cluster.members[0].replicas.leads(ID), cluster.leaders_elected)
    };
    assert!(drain(false, 1).0);
    let (leads, elections) = drain(true, 1);
    assert!(!leads);
    assert_eq!(drain(true, 15), (false, elections), "leadership does not circulate");
}
