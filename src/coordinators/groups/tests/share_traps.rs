//! Defects that Kafka's share groups have had at the coordinator, and their state in deletions and restores.

use core::time::Duration;

use ringmain_metadata::catalog::{Catalog, Record};
use ringmain_wire::ids::{LeaderEpoch, Offset, PartitionId, PartitionIndex, TopicId};
use ringmain_wire::native::queues::{QueueAction, QueueError, QueueGroupResponse, QueueHeartbeat};
use ringmain_wire::peer::queues::{CoordinatorOperation, ShareReply, ShareSnapshot};

use super::world::{GROUP, TOPIC, World};
use crate::groups::{Request, ShareMetadata, Ticket, record};

const TOPIC_ID: TopicId = TopicId([7; 16]);

fn send(world: &mut World, operation: CoordinatorOperation) -> ShareReply {
    let (mut catalog, name) = (Catalog::default(), TOPIC.to_owned());
    catalog.apply(&Record::CreateTopic {
        id: TOPIC_ID,
        name,
        partitions: 3,
        replication_factor: 1,
        configs: Vec::new(),
        assignment: None,
    });
    let metadata = ShareMetadata { catalog: &catalog, leader: &|_| None, generation: &|_| Some(0) };
    world.requested += 1;
    let reply = world.coordinator.handle_share(
        world.now,
        Ticket(world.requested),
        &GROUP.into(),
        operation,
        &metadata,
    );
    world.poll();
    reply
}

/// Loads a partition as a leader that would begin at `next`, and returns the state unless that fails.
fn load(world: &mut World, index: u32, topic_partitions: u32, next: i64) -> Option<ShareSnapshot> {
    let partition = PartitionId::new(TOPIC_ID, PartitionIndex(index));
    let initial =
        Some(ShareSnapshot { leader_epoch: LeaderEpoch(3), ..ShareSnapshot::starting_at(Offset(next)) });
    match send(world, CoordinatorOperation::Load { partition, initial, topic_partitions }) {
        ShareReply::Stored { state, .. } => state,
        _ => None,
    }
}

#[test]
fn an_added_partition_begins_at_zero() {
    let world = &mut World::quick();
    let starts =
        [(0, 2), (1, 3), (2, 3)].map(|(index, partitions)| load(world, index, partitions, 9).unwrap().next.0);
    assert_eq!(starts, [9, 9, 0]);
}

#[test]
fn an_added_partition_begins_at_zero_after_another_was_reset() {
    let world = &mut World::quick();
    load(world, 0, 1, 9);
    let offsets = vec![(PartitionId::new(TOPIC_ID, PartitionIndex(0)), Offset(4))];
    send(world, CoordinatorOperation::Client(QueueAction::AlterOffsets(offsets)));
    assert_eq!(load(world, 1, 2, 9).unwrap().next, Offset::ZERO);
}

#[test]
fn a_fenced_member_joins_again() {
    let world = &mut World::quick();
    let [.., fenced, joined] = [0, 1, 7, 0].map(|epoch| {
        let topics = Some(vec![TOPIC.to_owned()]);
        let beat = QueueHeartbeat { member: "a".to_owned(), epoch, topics, ..QueueHeartbeat::default() };
        send(world, CoordinatorOperation::Client(QueueAction::Heartbeat(beat)))
    });
    assert_eq!(fenced, QueueError::FencedMemberEpoch.into());
    assert!(
        matches!(joined, ShareReply::Client(QueueGroupResponse::Member { epoch: 2, .. }, _)),
        "{joined:?}"
    );
}

#[test]
fn offsets_are_set_once_all_members_have_missed_a_heartbeat() {
    let world = &mut World::quick();
    let beat = |world: &mut World, member: &str| {
        let topics = Some(vec![TOPIC.to_owned()]);
        let beat = QueueHeartbeat { member: member.to_owned(), topics, ..QueueHeartbeat::default() };
        send(world, CoordinatorOperation::Client(QueueAction::Heartbeat(beat)));
    };
    let is_refused = |world: &mut World| {
        let offsets = vec![(PartitionId::new(TOPIC_ID, PartitionIndex(0)), Offset(7))];
        send(world, CoordinatorOperation::Client(QueueAction::AlterOffsets(offsets)))
            == QueueError::NotEmpty.into()
    };
    for member in ["a", "b"] {
        beat(world, member);
        world.wait(Duration::from_secs(6));
        assert!(is_refused(world));
    }
    world.wait(Duration::from_secs(6));
    assert!(!is_refused(world));
    world.wait(Duration::from_secs(60));
}

#[test]
fn deleting_a_group_without_members_deletes_its_state() {
    let world = &mut World::quick();
    load(world, 0, 2, 9);
    world.response_to(Request::Delete(GROUP.into()));
    world.restart();
    assert_eq!(load(world, 0, 2, 20).unwrap().next, Offset(20));
}

#[test]
fn a_load_does_not_undo_a_deletion_in_flight() {
    let world = &mut World::quick();
    load(world, 0, 2, 9);
    world.is_slow = true;
    send(world, CoordinatorOperation::Client(QueueAction::DeleteOffsets(vec![TOPIC_ID])));
    assert_eq!(load(world, 0, 2, 20), None);
}

#[test]
fn offsets_are_set_before_the_first_use() {
    let world = &mut World::quick();
    let offsets = vec![(PartitionId::new(TOPIC_ID, PartitionIndex(0)), Offset(4))];
    send(world, CoordinatorOperation::Client(QueueAction::AlterOffsets(offsets)));
    assert_eq!(load(world, 0, 2, 9).unwrap().next, Offset(4));
}

#[test]
fn a_restored_state_is_of_the_first_recovery_generation_and_ends_with_its_partition() {
    let world = &mut World::quick();
    load(world, 0, 2, 3);
    load(world, 1, 2, 9);
    for batch in &mut world.log {
        *batch = record::for_restored_cluster(batch, &Catalog::default(), |_| Offset(5)).unwrap().into();
    }
    world.restart();
    assert_eq!(
        [0, 1].map(|index| load(world, index, 2, 0)),
        [3, 5].map(|next| Some(ShareSnapshot::after_seek(Offset(next), 0)))
    );
}
