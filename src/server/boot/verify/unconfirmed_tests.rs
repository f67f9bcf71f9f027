//! Tests of replicas of topics whose creation, according to this node's log, the cluster has not confirmed yet.

use ringmain_wal::commit::PartitionChange;

use super::*;

#[test]
fn replica_of_an_unconfirmed_topic_keeps_its_records() {
    let mut memory = sample_of_cluster(2);
    memory.write(&log_path(), 0, &[0; 16 * BLOCK_BYTES]).unwrap();
    let create = Record::CreateTopic {
        id: TOPIC,
        name: "orders".to_owned(),
        partitions: 1,
        replication_factor: 2,
        configs: Vec::new(),
        assignment: None,
    };
    let mut commit = GroupCommit::new(GroupCommitConfig::new(Generation(1), LogId(0), SALT));
    for (id, value) in [(PartitionId::METADATA, create.encode()), (partition(0), b"in the log".to_vec())] {
        // A replica that has voted is one of several, and its log says nothing about what the others have.
        commit.append_entry(id, PartitionChange::Vote { epoch: EPOCH, candidate: None }).unwrap();
        commit.append_batch(id, EPOCH, Offset(0), 1, &batch(0, 1, &value)).unwrap();
    }
    while let Some(file) = commit.poll_prepare() {
        commit.file_ready(file.number, file.bytes);
    }
    while let Some(group) = commit.poll_group(0) {
        memory.write(&log_path(), group.position, &group.bytes).unwrap();
        commit.handle_written(group.sequence);
    }
    let booted = boot(&mut memory, BootOptions { shards: 2, ..OPTIONS }, &mut |_| ()).unwrap();
    assert!(booted.catalog.by_id(TOPIC).is_none(), "the others may not know of it");
    let replica = booted.partitions.iter().flatten().find(|replica| replica.id() == partition(0));
    assert_eq!(replica.map(Partition::end), Some(Offset(1)), "they may, and count on this copy");
}
