//! Tests that uncommitted batches leave enough log space and memory for everything else.

use ringmain_wal::state::{Vote, Voters};
use ringmain_wire::batch::{BatchBuilder, BatchHeader, Codec, stamp};
use ringmain_wire::ids::TimestampMs;

use super::*;

const WAITS: PartitionId = PartitionId::new(TopicId([5; 16]), PartitionIndex(0));

fn batch_of(value_bytes: usize) -> (BatchHeader, Vec<u8>) {
    let mut builder = BatchBuilder::new(Codec::None);
    builder.append(TimestampMs(1), None, Some(&vec![7; value_bytes]), &[]);
    let batch = builder.finish().unwrap().to_vec();
    (BatchHeader::parse(&batch).unwrap(), batch)
}

/// Makes the node the leader of a partition that no other replica follows.
fn lead(node: &mut Node, id: PartitionId) {
    node.store.create_replica(id);
    node.store.begin_epoch(id, LeaderEpoch(1), Voters::default(), true).unwrap();
}

/// Finishes the store's iteration, as direct callers of the store must, and runs until everything is written and flushed.
fn go_to_rest(node: &mut Node) {
    node.pass(1);
    node.rest(1);
}

/// Appends until the store accepts nothing more, regardless of what is flushed. Returns the bytes accepted.
fn fill_uncommitted(node: &mut Node, id: PartitionId) -> usize {
    let (header, batch) = batch_of(1_000);
    let mut bytes = 0;
    for _ in 0..1_000 {
        let is_refused = |node: &mut Node| {
            let outcome = node.store.produce(id, &header, &batch, None, None);
            outcome == ProduceOutcome::Refused(Reason::OverBudget)
        };
        if is_refused(node) {
            go_to_rest(node);
            if is_refused(node) {
                return bytes;
            }
        }
        bytes += batch.len();
    }
    panic!("there is no end to it");
}

/// Appends several times the log's capacity to another partition.
fn go_on(node: &mut Node) {
    for batch in 0..400 {
        let is_taken = (0..20).any(|_| {
            let taken = node.produce(partition_id(0, 0), 2, 1_000);
            taken.inspect_err(|_| node.rest(1)).is_ok()
        });
        assert!(is_taken, "batch {batch}: {:?}", node.store.counters());
    }
    node.rest(1);
}

#[test]
fn uncommitted_batches_use_only_part_of_the_log_and_others_continue() {
    let mut node = Node::new(flush_config(), 41);
    lead(&mut node, WAITS);
    let one = fill_uncommitted(&mut node, WAITS);
    let other = PartitionId::new(WAITS.topic, PartitionIndex(1));
    lead(&mut node, other);
    let both = one + fill_uncommitted(&mut node, other);
    let file_bytes = 32 << 10;
    assert!((file_bytes / 3..=file_bytes / 2).contains(&one), "{one}");
    assert!((file_bytes / 2..=file_bytes / 4 * 3).contains(&both), "{both}");
    go_on(&mut node);
    assert!(node.store.log_bytes() <= node.store.log_bytes_max());
    let end = node.store.partition(WAITS).unwrap().end();
    node.store.commit_as_leader(WAITS, end, end);
    assert!(fill_uncommitted(&mut node, WAITS) > file_bytes / 4, "what is committed takes no part of it");
    node.store.step_down(WAITS);
    node.store.remove(other, &mut Effects::<()>::new());
    assert_eq!(node.store.uncommitted_bytes, 0);
}

#[test]
fn partition_with_responsive_replicas_continues_beside_several_stalled_ones() {
    let mut node = Node::new(flush_config(), 44);
    let id = |index| PartitionId::new(WAITS.topic, PartitionIndex(index));
    for index in 0..6 {
        lead(&mut node, id(index));
        assert!(fill_uncommitted(&mut node, id(index)) > 0, "partition {index}");
    }
    lead(&mut node, id(6));
    let (header, batch) = batch_of(1_000);
    for number in 0..100 {
        let is_taken = (0..20).any(|_| {
            let outcome = node.store.produce(id(6), &header, &batch, None, None);
            go_to_rest(&mut node);
            outcome == ProduceOutcome::Waiting
        });
        assert!(is_taken, "batch {number}: {:?}", node.store.counters());
        let end = node.store.partition(id(6)).unwrap().end();
        node.store.commit_as_leader(id(6), end, end);
    }
    assert!(node.store.counters().log_files_recycled > 0, "it has gone round the log");
}

#[test]
fn partitions_with_responsive_replicas_continue_beside_very_many_stalled_ones() {
    let mut node = Node::new(flush_config(), 45);
    let id = |index| PartitionId::new(WAITS.topic, PartitionIndex(index));
    (0..=40).for_each(|index| lead(&mut node, id(index)));
    let (header, batch) = batch_of(1_000);
    let is_taken = |node: &mut Node, index| {
        (0..20).any(|_| {
            let outcome = node.store.produce(id(index), &header, &batch, None, None);
            go_to_rest(node);
            outcome == ProduceOutcome::Waiting
        })
    };
    let mut refused = 0;
    for silent in 1..=40 {
        refused += u32::from(!is_taken(&mut node, silent));
        assert!(is_taken(&mut node, 0), "beside {silent}: {:?}", node.store.counters());
        let end = node.store.partition(id(0)).unwrap().end();
        node.store.commit_as_leader(id(0), end, end);
    }
    assert!((5..40).contains(&refused), "{refused} of those whose copies do not answer have found no room");
}

/// Returns a node that restarted with `batches` uncommitted batches in its log.
fn start_with_uncommitted(batches: i64) -> Node {
    let (header, batch) = batch_of(1_000);
    let log_position = |sequence| LogPosition { generation: Generation(1), sequence: Sequence(sequence) };
    let mut found = Partition::new_replica(WAITS);
    found.replayed_epoch_start(LeaderEpoch(1), Offset(0), Voters::default(), log_position(1));
    for number in 0..batches {
        let mut bytes = batch.clone();
        stamp(&mut bytes, Offset(number), LeaderEpoch(1));
        found.replayed(&header, LeaderEpoch(1), bytes.into(), 1_100, log_position(2 + number as u64));
    }
    let mut node = Node::new(flush_config(), 42);
    node.store = Store::new(store_config(Generation(2), &flush_config()), vec![found]);
    node
}

#[test]
fn restart_with_more_than_the_log_limit_exceeds_it_until_that_is_committed() {
    let mut node = start_with_uncommitted(400);
    go_to_rest(&mut node);
    node.store.flushing.note_refusal(true);
    node.rest(5);
    assert!(!node.store.needs_previous_logs(), "{:?}", node.store.counters());
    assert!(node.store.log_bytes() > node.store.log_bytes_max());
    // Other replicas hold elections until one of them has led long enough to commit the batches.
    for epoch in 2..40 {
        node.store.vote(WAITS, Vote { epoch: LeaderEpoch(epoch), candidate: None }).unwrap();
        node.pass(1);
        node.rest(1);
        assert_eq!(node.store.durable_upto(), node.store.logged_upto(), "epoch {epoch}");
    }
    node.store.commit(WAITS, Offset(400));
    go_on(&mut node);
    assert!(node.store.log_bytes() <= node.store.log_bytes_max(), "{}", node.store.log_bytes());
}

#[test]
fn log_full_of_uncommitted_batches_accepts_metadata_and_shrinks_once_the_replica_is_removed() {
    let mut node = start_with_uncommitted(400);
    node.store.create_replica(PartitionId::METADATA);
    node.store.begin_epoch(PartitionId::METADATA, LeaderEpoch(1), Voters::default(), false).unwrap();
    node.pass(1);
    node.rest(1);
    node.store.flushing.note_refusal(true);
    node.rest(5);
    let (_, mut change) = batch_of(100);
    stamp(&mut change, Offset(0), LeaderEpoch(1));
    let header = BatchHeader::parse(&change).unwrap();
    assert_eq!(node.store.append_as_follower(PartitionId::METADATA, &header, &change), Ok(()));
    go_to_rest(&mut node);
    assert_eq!(node.store.durable_upto(), node.store.logged_upto());
    node.store.remove_local_replica(WAITS, &mut Effects::<()>::new());
    go_on(&mut node);
    assert!(node.store.log_bytes() <= node.store.log_bytes_max(), "{}", node.store.log_bytes());
}

#[test]
fn other_partitions_continue_however_many_uncommitted_batches_a_restart_finds() {
    // From a fraction of one log file to several times the capacity of log and memory.
    for batches in [5, 20, 100, 170, 250, 400, 1_000] {
        let mut node = start_with_uncommitted(batches);
        go_on(&mut node);
        go_on(&mut node);
        let StoreCounters { carried, group_bytes, .. } = node.store.counters();
        let rewritten_bytes = 1_000 * carried.saturating_sub(batches as u64);
        assert!(
            rewritten_bytes <= group_bytes / 2,
            "{batches} batches: {rewritten_bytes} of {group_bytes} bytes"
        );
        let bound = node.store.log_bytes_max() + 4 * 1_100 * batches as u64 + (64 << 10);
        assert!(node.store.log_bytes() <= bound, "{batches} batches: {}", node.store.log_bytes());
        assert_eq!(node.store.partition(WAITS).unwrap().tail().batches().count() as i64, batches);
        node.store.commit(WAITS, Offset(batches));
        go_on(&mut node);
        assert!(
            node.store.partition(WAITS).unwrap().unsettled().count() < 3,
            "all but a small tail is flushed"
        );
        assert!(node.store.log_bytes() <= node.store.log_bytes_max(), "{batches} batches");
    }
}

#[test]
fn closing_log_reports_that_a_restart_will_not_know_the_commit_point() {
    let mut node = Node::new(flush_config(), 49);
    node.store.create_replica(WAITS);
    assert!(node.store.log_committed(WAITS));
    node.store.commit.close();
    assert!(!node.store.log_committed(WAITS));
}

#[test]
fn restart_with_a_nearly_full_log_continues_once_that_is_committed() {
    let log_bytes_max = start_with_uncommitted(0).store.log_bytes_max();
    let most = i64::try_from(log_bytes_max / 1_000).unwrap();
    for batches in most * 3 / 4..=most {
        let mut node = start_with_uncommitted(batches);
        go_to_rest(&mut node);
        node.store.flushing.note_refusal(true);
        node.rest(5);
        node.store.commit(WAITS, Offset(batches));
        let finds_room = (0..20).any(|_| {
            go_to_rest(&mut node);
            node.store.request_capacity_as_follower(WAITS, 1_000)
        });
        assert!(finds_room, "{batches} batches: {:?}", node.store.counters());
    }
}

#[test]
fn replication_is_accepted_when_producers_are_refused() {
    let mut node = Node::new(flush_config(), 43);
    // Nothing is flushed, so log and memory fill up.
    let is_logs = |(token, _): &(FileToken, FileOperation)| {
        matches!(
            StoreToken::decode(*token),
            StoreToken::Group(_) | StoreToken::Prepare | StoreToken::ZeroFill | StoreToken::Cleanup
        )
    };
    let is_full = (0..1_000).any(|_| {
        let is_refused = node.produce(partition_id(0, 0), 2, 1_000).is_err();
        while let Some(position) = node.disk.under_way().iter().position(is_logs) {
            node.complete(position);
        }
        is_refused && node.store.commit.buffered_bytes() == 0
    });
    assert!(is_full);
    assert_eq!(node.produce(partition_id(0, 0), 2, 1_000), Err(Reason::OverBudget));
    node.store.create_replica(WAITS);
    let (header, batch) = batch_of(1_000);
    assert_eq!(node.store.append_as_follower(WAITS, &header, &batch), Ok(()));
    let replicas = (1..100).take_while(|&offset| {
        let header = BatchHeader { base_offset: Offset(offset), ..header };
        node.store.append_as_follower(WAITS, &header, &batch).is_ok()
    });
    assert!(replicas.count() < 99, "there is an end to that too");
}

#[test]
fn follower_accepts_a_batch_that_only_its_leader_has_the_memory_for() {
    let mut node = Node::new(flush_config(), 48);
    node.store.config.gathered_bytes_max = 8 << 10;
    node.store.create_replica(WAITS);
    let (header, batch) = batch_of(20_000);
    assert_eq!(node.store.append_as_follower(WAITS, &header, &batch), Ok(()));
}

#[test]
fn full_replica_regains_capacity_once_its_records_are_committed() {
    let mut node = Node::new(flush_config(), 47);
    let (epoch, (_, batch)) = (LeaderEpoch(1), batch_of(1_000));
    node.store.create_replica(WAITS);
    node.store.begin_epoch(WAITS, epoch, Voters::default(), false).unwrap();
    let is_full = (0..1_000).any(|_| {
        let mut batch = batch.clone();
        stamp(&mut batch, node.store.partition(WAITS).unwrap().end(), epoch);
        let header = BatchHeader::parse(&batch).unwrap();
        let is_refused = node.store.append_as_follower(WAITS, &header, &batch).is_err();
        go_to_rest(&mut node);
        is_refused && !node.store.has_capacity_as_follower(WAITS, batch.len())
    });
    assert!(is_full, "nothing of it can be settled");
    let end = node.store.partition(WAITS).unwrap().end();
    node.store.commit(WAITS, end);
    let finds_room = (0..20).any(|_| {
        go_to_rest(&mut node);
        node.store.request_capacity_as_follower(WAITS, batch.len())
    });
    assert!(finds_room, "{:?}", node.store.counters());
}

#[test]
fn no_request_waits_long_for_a_majority_when_the_disk_is_full() {
    let mut node = Node::new(flush_config(), 46);
    node.disk.bytes_max = 0;
    lead(&mut node, WAITS);
    let (header, batch) = batch_of(1_000);
    let outcome = node.store.produce(WAITS, &header, &batch, None, Some(Ticket(0)));
    assert_eq!(outcome, ProduceOutcome::Waiting);
    node.pass(1);
    node.rest(3);
    assert_eq!((node.store.is_log_stalled(), node.timed_out), (true, 0));
    node.rest(3);
    assert_eq!(node.timed_out, 1);
    node.disk.bytes_max = usize::MAX;
    node.rest(5);
    node.store.commit_as_leader(WAITS, Offset(1), Offset(1));
    assert_eq!(node.store.partition(WAITS).unwrap().high_watermark(), Offset(1), "it is stored");
    assert!(node.store.poll_completion().is_none(), "each is answered once");
}

#[test]
fn batch_that_never_fits_in_memory_is_too_large() {
    let mut node = Node::new(flush_config(), 44);
    let bytes_max = node.store.config.gathered_bytes_max;
    assert_eq!(node.produce(partition_id(0, 0), 1, bytes_max), Err(Reason::MessageTooLarge));
    assert_eq!(node.produce(partition_id(0, 0), 1, 1_000), Ok(()));
}

#[test]
fn restart_on_a_full_disk_leaves_log_space_for_votes_and_deletions() {
    for (batches, free_files) in [(20, 0), (400, 0), (400, 1), (400, 5)] {
        let mut node = start_with_uncommitted(batches);
        node.disk.bytes_max = (20 + 32 * free_files) << 10;
        go_to_rest(&mut node);
        node.store.vote(WAITS, Vote { epoch: LeaderEpoch(2), candidate: None }).unwrap();
        go_to_rest(&mut node);
        assert_eq!(node.store.durable_upto(), node.store.logged_upto(), "{batches}, {free_files}");
        assert!(node.store.needs_previous_logs(), "only they have the batches");
        node.store.remove(WAITS, &mut Effects::<()>::new());
        go_to_rest(&mut node);
        assert!(!node.store.needs_previous_logs(), "{batches}, {free_files}");
    }
}

#[test]
fn follower_leaves_log_space_for_deletions_until_the_next_file_is_ready() {
    let mut node = Node::new(flush_config(), 50);
    go_to_rest(&mut node);
    node.disk.bytes_max = node.disk.used_bytes();
    node.store.create_replica(WAITS);
    node.store.begin_epoch(WAITS, LeaderEpoch(1), Voters::default(), false).unwrap();
    let appended = (0..30).take_while(|&offset| {
        let (_, mut batch) = batch_of(1_000);
        stamp(&mut batch, Offset(offset), LeaderEpoch(1));
        node.store.append_as_follower(WAITS, &BatchHeader::parse(&batch).unwrap(), &batch).is_ok()
    });
    assert!(appended.count() > 0);
    go_to_rest(&mut node);
    assert_eq!((node.store.is_disk_full(), node.store.is_log_stalled()), (true, false));
}
