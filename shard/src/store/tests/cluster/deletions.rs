//! Tests of replicas that are reset while the others have removed tombstones, or are about to.

use super::*;

/// Returns the offset below which, according to a node's log, tombstones may have been removed.
fn forgotten_upto(cluster: &Cluster, node: usize) -> Offset {
    cluster.members[node].store.partition(ID).unwrap().forgotten_upto()
}

#[test]
fn replica_that_may_have_missed_a_tombstone_is_reset() {
    let mut cluster = Cluster::new(17, NODES);
    cluster.heal();
    (0..3).for_each(|_| cluster.produce(0));
    cluster.heal();
    // The third replica has caught up this far when the leader changes.
    cluster.members[2].is_cut_off = true;
    for _ in 0..3 {
        cluster.produce(0);
        // Send the batches one by one: a replica that receives a batch before its predecessor is probed again only after a second, and it
        // cannot lead until it has all of them.
        cluster.settle();
    }
    // The next leader has compacted: the tombstone at offset 4 is gone, and so is the record that it deleted.
    cluster.members[1].store.note_forgotten(ID, Offset(5)).unwrap();
    cluster.leave(0);
    cluster.settle();
    assert!(cluster.members[1].replicas.leads(ID));
    cluster.under_way.clear();
    let replica = cluster.members[2].store.partition(ID).unwrap();
    let (end, truncations) = (replica.end(), replica.truncations());
    assert_eq!(end, Offset(3));
    cluster.heal();
    let replica = cluster.members[2].store.partition(ID).unwrap();
    assert!(replica.truncations() > truncations, "it has kept what was deleted");
    assert_eq!((replica.end(), replica.high_watermark()), (Offset(6), Offset(6)));
    assert_eq!(forgotten_upto(&cluster, 0), Offset::ZERO, "who had it all stays as it is");
    assert_eq!(forgotten_upto(&cluster, 2), Offset(5), "it lacks the same");
    cluster.crash(2, true);
    assert_eq!(forgotten_upto(&cluster, 2), Offset(5), "and its log knows");
    cluster.heal();
    cluster.check_acknowledged();
}

#[test]
fn empty_replica_takes_the_existing_records_and_knows_what_they_lack() {
    let mut cluster = Cluster::new(18, NODES);
    cluster.heal();
    (0..3).for_each(|_| cluster.produce(0));
    cluster.heal();
    cluster.members[0].store.note_forgotten(ID, Offset(2)).unwrap();
    cluster.replace_disk(2);
    cluster.heal();
    assert_eq!(forgotten_upto(&cluster, 2), Offset(2));
    cluster.crash(2, true);
    assert_eq!(forgotten_upto(&cluster, 2), Offset(2));
    cluster.heal();
    cluster.check_acknowledged();
}

#[test]
fn no_more_tombstones_are_removed_once_a_replica_is_reset() {
    let mut cluster = Cluster::new(19, NODES);
    cluster.heal();
    (0..3).for_each(|_| cluster.produce(0));
    cluster.heal();
    let pass = |cluster: &mut Cluster| {
        for _ in 0..30 {
            cluster.pass(100);
            cluster.settle();
        }
    };
    let fully_replicated_upto = |cluster: &Cluster| {
        let mut partition_entries = cluster.members[0].store.partition_entries.iter().flatten();
        partition_entries.find(|here| here.partition.id() == ID).unwrap().fully_replicated_upto
    };
    pass(&mut cluster);
    assert!(cluster.members[0].replicas.leads(ID));
    cluster.members[0].store.note_fully_replicated(ID, Offset(3));
    pass(&mut cluster);
    assert_eq!(fully_replicated_upto(&cluster), Offset(3), "all have it");
    let truncations = |cluster: &Cluster| cluster.members[1].store.partition(ID).unwrap().truncations();
    let before = truncations(&cluster);
    cluster.members[1].replicas.handle_damage(ID);
    pass(&mut cluster);
    assert!(truncations(&cluster) > before, "it has begun anew");
    assert_eq!(fully_replicated_upto(&cluster), Offset::ZERO, "until it is asked again who has what");
}
