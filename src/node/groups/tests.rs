//! Tests of a shard and its coordinators: which work is deferred to another iteration, and when coordinators start.

use core::time::Duration;

use ringmain_access::internal_topics::OFFSETS_TOPIC;
use ringmain_coordinators::groups::record::{Generation, Record};
use ringmain_coordinators::groups::{AppendNumber, Committed};
use ringmain_metadata::catalog::Record as MetadataRecord;
use ringmain_metadata::controller::{Decided, Refusal};
use ringmain_peer::Introduction;
use ringmain_shard::event::Event;
use ringmain_shard::host::Host;
use ringmain_shard::reason::Reason;
use ringmain_shard::replica::LeaderChange;
use ringmain_shard::store::ProduceOutcome;
use ringmain_shard::time::{Mono, Now};
use ringmain_wal::state::ReplicaId;
use ringmain_wire::batch::{BatchBuilder, BatchHeader, Codec};
use ringmain_wire::ids::{
    LeaderEpoch, NodeId, Offset, PartitionId, PartitionIndex, ShardId, TimestampMs, TopicId,
};

use super::slot::{GroupState, Slot};
use crate::cluster::Cluster;
use crate::coordinator_runtime::SlotId;
use crate::host::{ShardHost, testing};

/// Returns the change that creates a topic with one partition.
fn create(id: u8, name: &str) -> MetadataRecord {
    MetadataRecord::CreateTopic {
        id: TopicId([id; 16]),
        name: name.to_owned(),
        partitions: 1,
        replication_factor: 1,
        configs: Vec::new(),
        assignment: None,
    }
}

/// Sets up a shard that is about to coordinate groups, with `record` still being written to the log.
fn begin(mut host: ShardHost, record: &Record) -> ShardHost {
    host.apply(&create(1, OFFSETS_TOPIC), None, &mut Vec::new());
    write(&mut host, record);
    host
}

fn write(host: &mut ShardHost, record: &Record) {
    let (key, value) = record.encode();
    let mut builder = BatchBuilder::new(Codec::None);
    builder.append(TimestampMs(1), Some(&key), value.as_deref(), &[]);
    let batch = builder.finish().unwrap();
    let header = BatchHeader::parse(&batch).unwrap();
    let id = PartitionId::new(TopicId([1; 16]), PartitionIndex(0));
    assert_eq!(host.state.store.produce(id, &header, &batch, None, None), ProduceOutcome::Waiting);
}

#[test]
fn events_after_the_group_phase_trigger_another_iteration() {
    let mut host = ShardHost::new(testing::config(ShardId(0), 1));
    let now = Now { mono: Mono(1_000_000_000), wall: TimestampMs(1_800_000_000_000) };
    let finish_turn = |host: &mut ShardHost| {
        host.finish_turn(now, &mut Vec::new());
        assert_eq!(host.groups.deadline(), None);
    };
    finish_turn(&mut host);
    // As when this node's disk completes a majority, which is detected after the groups' phase of the iteration.
    let slot = SlotId { partition: PartitionIndex(0), number: 1 };
    host.groups.note_appended(slot, AppendNumber(0), Err(Reason::NotLeader));
    assert_eq!(host.groups.deadline(), Some(Mono(0)));
    finish_turn(&mut host);
    // As when two shards request the topic concurrently: the second learns that it already exists.
    host.handle_offsets_topic(&Ok(Decided::Valid));
    assert_eq!(host.groups.deadline(), Some(Mono(0)));
    finish_turn(&mut host);
    // As when a loading coordinator's segment read is served from the read-ahead window.
    host.groups.handle_groups_read(slot, Err(Reason::NotLeader));
    assert_eq!(host.groups.deadline(), Some(Mono(0)));
    finish_turn(&mut host);
}

#[test]
fn no_warning_when_another_shard_created_the_topic_first() {
    let mut host = ShardHost::new(testing::config(ShardId(0), 1));
    let refusal = Refusal { reason: Reason::TopicExists, message: "it exists".to_owned() };
    let decision = Err(refusal);
    assert_eq!(host.groups.slots.end_topic_creation(&host.state, &decision).as_deref(), Some("it exists"));
    host.state.catalog.apply(&create(1, OFFSETS_TOPIC));
    assert_eq!(host.groups.slots.end_topic_creation(&host.state, &decision).as_deref(), None);
}

#[test]
fn coordinator_starts_once_all_records_of_its_predecessors_are_committed() {
    // As when a partition's voters change while its leader is writing a group record.
    let record = Record::Group { group: "readers".into(), generation: Some(Generation::default()) };
    let mut node = testing::TestNode::new(1, |host| begin(host, &record));
    node.pass(Duration::from_secs(1));
    assert_eq!(node.shard(0).groups.count(), 1);
}

/// Returns the record of an offset committed for the topic "orders".
fn offset() -> Record {
    let committed = Committed {
        offset: Offset(5),
        leader_epoch: LeaderEpoch(-1),
        metadata: String::new(),
        at: TimestampMs(1),
        expires: None,
        topic_id: None,
        loss: ringmain_coordinators::groups::Loss::default(),
    };
    let (group, topic) = ("readers".into(), "orders".to_owned());
    Record::Offset { group, topic, partition: PartitionIndex(0), committed: Some(committed) }
}

/// Returns the number of committed offsets in the node's groups.
fn committed(node: &testing::TestNode) -> usize {
    let coordinator = node.shard(0).groups.slots.open[&PartitionIndex(0)].serving().unwrap();
    coordinator.groups.values().map(|group| group.offsets.iter().count()).sum()
}

#[test]
fn offsets_of_a_topic_deleted_during_loading_do_not_apply_to_its_successor() {
    let record = offset();
    let mut node = testing::TestNode::new(1, |host| {
        let mut host = begin(host, &record);
        host.state.catalog.apply(&create(2, "orders"));
        for change in [MetadataRecord::DeleteTopic { id: TopicId([2; 16]) }, create(3, "orders")] {
            host.notify_groups(&change, None);
            host.state.catalog.apply(&change);
        }
        host
    });
    node.pass(Duration::from_secs(1));
    assert_eq!(committed(&node), 0);
}

#[test]
fn offsets_of_a_topic_deleted_before_the_coordinator_started_do_not_apply_to_its_successor() {
    // The offsets were committed at timestamp 1.
    for (deleted_at, kept) in [(0, 1), (1, 0)] {
        let record = offset();
        let mut node = testing::TestNode::new(1, |mut host| {
            host.state.catalog.apply(&create(2, "orders"));
            for change in [MetadataRecord::DeleteTopic { id: TopicId([2; 16]) }, create(3, "orders")] {
                host.notify_groups(&change, None);
                host.state.catalog.apply(&change);
            }
            // Another node was the coordinator until now.
            host.deliver_to_coordinators(Now { mono: Mono(1), wall: TimestampMs(deleted_at) });
            begin(host, &record)
        });
        node.pass(Duration::from_secs(1));
        assert_eq!(committed(&node), kept, "deleted at {deleted_at}");
    }
}

#[test]
fn all_topics_of_a_name_that_were_deleted_are_remembered() {
    let mut host = ShardHost::new(testing::config(ShardId(0), 1));
    let now = Now { mono: Mono(1), wall: TimestampMs(1_800_000_000_000) };
    for id in 2..4 {
        for change in [create(id, "orders"), MetadataRecord::DeleteTopic { id: TopicId([id; 16]) }] {
            host.notify_groups(&change, None);
            host.state.catalog.apply(&change);
        }
    }
    host.deliver_to_coordinators(now);
    let ids = vec![TopicId([2; 16]), TopicId([3; 16])];
    assert_eq!(host.groups.deletions["orders"], (ids, now.wall));
}

#[test]
fn offsets_are_kept_if_the_deletion_time_of_a_same_named_topic_is_unknown() {
    let record = offset();
    let mut node = testing::TestNode::new(1, |mut host| {
        host.state.catalog.apply(&create(2, "orders"));
        // As when a node joins a cluster whose founding node predates cluster support.
        for change in [MetadataRecord::DeleteTopic { id: TopicId([2; 16]) }, create(3, "orders")] {
            host.apply(&change, Some(TimestampMs(0)), &mut Vec::new());
        }
        host.deliver_to_coordinators(Now { mono: Mono(1), wall: TimestampMs(1_800_000_000_000) });
        begin(host, &record)
    });
    node.pass(Duration::from_secs(1));
    assert_eq!(node.shard(0).groups.count(), 1);
}

#[test]
fn partitions_that_were_added_just_before_their_coordinator_began_are_read_from_their_first_record() {
    let now = Now { mono: Mono(1), wall: TimestampMs(1_800_000_000_000) };
    let generation = Generation { protocol_type: Some("consumer".to_owned()), ..Generation::default() };
    let group = Record::Group { group: "readers".into(), generation: Some(generation) };
    // A partition added long ago already has a starting offset, or is read from wherever the members choose.
    for (minutes_ago, begun) in [(0, Some(Offset::ZERO)), (2, None)] {
        let at = TimestampMs(now.wall.get() - minutes_ago * 60_000);
        let mut node = testing::TestNode::new(1, |mut host| {
            host.state.catalog.apply(&create(2, "orders"));
            let grown = MetadataRecord::AddPartitions { id: TopicId([2; 16]), partitions: 2 };
            host.notify_groups(&grown, Some(at));
            host.state.catalog.apply(&grown);
            // Another node was the coordinator until now.
            host.deliver_to_coordinators(now);
            let mut host = begin(host, &group);
            write(&mut host, &offset());
            host
        });
        node.pass(Duration::from_secs(1));
        let coordinator = node.shard(0).groups.slots.open[&PartitionIndex(0)].serving().unwrap();
        let offsets = &coordinator.groups["readers"].offsets;
        let [old, new] = [0, 1].map(|partition| {
            offsets.get("orders", PartitionIndex(partition)).map(|committed| committed.offset)
        });
        assert_eq!((old, new), (Some(Offset(5)), begun), "added {minutes_ago} minutes ago");
    }
}

#[test]
fn isolated_node_keeps_offsets_of_topics_it_does_not_know() {
    let this = Introduction { node: NodeId(1), ..Introduction::default() };
    let mut node = testing::TestNode::new(1, |host| {
        let cluster = Cluster::new(&this, [NodeId(2)].into_iter(), 1);
        begin(host.in_cluster(cluster), &offset())
    });
    let members = [1, 2].map(|node| ReplicaId { node: NodeId(node), copy: 0 }).to_vec();
    let members = MetadataRecord::Members { cluster: [1; 16], founder: NodeId(1), members };
    let pass_minutes = |node: &mut testing::TestNode| {
        for _ in 0..4 {
            node.now.mono = node.now.mono + Duration::from_secs(61);
            node.apply(&members);
        }
    };
    pass_minutes(&mut node);
    assert_eq!(node.shard(0).groups.count(), 1);
    let (partition, epoch) = (PartitionId::METADATA, LeaderEpoch(4));
    node.shard_mut(0).note_leaders(&[LeaderChange { partition, epoch, leader: Some(NodeId(2)) }]);
    pass_minutes(&mut node);
    assert_eq!(node.shard(0).groups.count(), 1, "it has yet to learn what that one knows");
    node.shard_mut(0).note_current(&mut Vec::new());
    pass_minutes(&mut node);
    assert_eq!(node.shard(0).groups.count(), 0);
}

#[test]
fn a_shard_that_stops_does_not_wait_for_what_is_due_to_its_groups() {
    let mut node = testing::TestNode::new(1, |host| begin(host, &offset()));
    node.pass(Duration::from_secs(1));
    let host = node.shard_mut(0);
    let due = host.groups.deadline().expect("offsets expire some time");
    let now = Now { mono: due, wall: TimestampMs(1_900_000_000_000) };
    host.handle(now, Event::Shutdown, &mut Vec::new());
    host.finish_turn(now, &mut Vec::new());
    assert_eq!(host.groups.deadline(), None);
}

#[test]
fn loading_groups_is_retried_after_running_out_of_descriptors() {
    let mut host = ShardHost::new(testing::config(ShardId(0), 1));
    let id = SlotId { partition: PartitionIndex(0), number: 1 };
    let partition = PartitionId::new(TopicId([1; 16]), id.partition);
    let mut read = |code| {
        let slot = Slot::new(id.number, partition, LeaderEpoch(3), GroupState::default(), None);
        host.groups.slots.open.insert(id.partition, slot);
        host.groups.handle_groups_read(id, Err(code));
        host.groups.slots.open[&id.partition].is_loading()
    };
    assert!(read(Reason::OverBudget));
    assert!(!read(Reason::PartitionDamaged));
}
