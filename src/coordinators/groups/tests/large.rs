//! Tests of groups with very many members or committed offsets.

use ringmain_wire::ids::{Offset, PartitionIndex, TopicId};

use super::consumers::{beat, join, world};
use super::world::{TOPIC, World, commit, nobody};
use crate::groups::{
    Allowance, Caller, CommitOffset, CommitOffsets, Coordinator, FetchOffsets, GroupError, GroupReply,
    Loading, Request, TopicChange,
};

fn offset(topic: &str, partition: u32) -> CommitOffset {
    CommitOffset { topic: topic.to_owned(), partition: PartitionIndex(partition), ..CommitOffset::default() }
}

#[test]
fn each_offset_of_a_commit_has_its_own_result() {
    let mut world = World::quick();
    let topics = ["a", "gone", "a", "b", "b", "gone", "gone", "b"];
    let offsets = topics.iter().zip(0..).map(|(topic, partition)| offset(topic, partition)).collect();
    let response =
        world.response_to(Request::Commit(CommitOffsets { from: nobody(), retention: None, offsets }));
    let expected =
        topics.map(|topic| if topic == "gone" { Err(GroupError::UnknownPartition) } else { Ok(()) });
    assert_eq!(response, GroupReply::Commit(Ok(expected.to_vec())));
}

/// Builds a commit with more offsets than are processed in one step.
fn commit_many(offset_of_all: i64) -> Request {
    let offsets = (0..1_000)
        .map(|partition| CommitOffset { offset: Offset(offset_of_all), ..offset(TOPIC, partition) });
    Request::Commit(CommitOffsets { from: nobody(), retention: None, offsets: offsets.collect() })
}

#[test]
fn very_many_offsets_are_checked_in_chunks_and_stored_together() {
    let mut world = World::quick();
    world.steps = 1;
    let first = world.send_request(commit_many(1));
    let second = world.send_request(commit(nobody(), 7, 2));
    assert_eq!((world.take(first), world.log.len()), (None, 0));
    while world.log.is_empty() {
        world.poll();
    }
    let fetch = FetchOffsets { group: nobody().group, topics: None, member: None, wants_stable: false };
    let seen = world.send_request(Request::FetchOffsets(fetch));
    assert_eq!((world.take(first), world.take(seen)), (None, None), "nobody sees some of them");
    while world.coordinator.has_work() {
        world.poll();
    }
    let Some(GroupReply::FetchOffsets(Ok(topics))) = world.take(seen) else { panic!("no offsets") };
    let mut offsets = topics[0].partitions.iter().filter_map(|(_, committed)| committed.as_ref());
    assert_eq!((topics[0].partitions.len(), offsets.all(|seen| seen.offset > Offset::ZERO)), (1_000, true));
    assert_eq!(world.take(first), Some(GroupReply::Commit(Ok(vec![Ok(()); 1_000]))));
    assert_eq!(world.take(second), Some(GroupReply::Commit(Ok(vec![Ok(())]))));
    assert_eq!([6, 7, 8].map(|partition| world.committed(partition)), [Some(1), Some(2), Some(1)]);
}

#[test]
fn a_long_batch_is_loaded_some_records_at_a_time() {
    let mut world = World::quick();
    world.response_to(commit_many(1));
    let (mut loading, mut pieces) = (Loading::default(), 0);
    for batch in &world.log {
        let mut taken = Some(0);
        while let Some(from) = taken {
            taken = loading.handle_records(batch, from, 300).unwrap();
            pieces += 1;
        }
    }
    assert_eq!((world.log.len(), pieces), (1, 4));
    let loaded = loading.finish(world.now, world.settings.clone(), 2, &world.topics);
    let offsets = loaded.groups.values().map(|group| group.offsets.count_of(TOPIC));
    assert_eq!(offsets.collect::<Vec<_>>(), [1_000]);
}

#[test]
fn a_group_is_restored_one_member_at_a_time() {
    const MEMBERS: usize = 20;
    let mut world = world(&[(TOPIC, 100)]);
    let members: [String; MEMBERS] = core::array::from_fn(|number| format!("member-{number}"));
    let epochs = members.each_ref().map(|member| world.reported(join(member)).0);
    let mut loading = Loading::default();
    world.log.iter().for_each(|batch| loading.handle_batch(batch).unwrap());
    let (mut loaded, mut steps) = (Coordinator::new(world.now, world.settings.clone(), 2), 0);
    while loading.restore_next(world.now, &mut loaded, &world.topics) {
        steps += 1;
    }
    assert_eq!(steps, MEMBERS + 1);
    world.coordinator = loaded;
    for (member, epoch) in members.iter().zip(epochs) {
        assert!(world.reported(beat(member, epoch)).0 >= epoch);
    }
}

#[test]
fn no_offset_is_kept_for_a_topic_deleted_during_the_check() {
    let mut world = World::quick();
    world.steps = 1;
    let ticket = world.send_request(commit_many(1));
    let behind = world.send_request(commit(nobody(), 7, 2));
    world.coordinator.handle_topic(world.now, deleted());
    world.poll();
    assert_eq!(world.take(ticket), Some(GroupReply::Commit(Err(GroupError::Loading))));
    assert_eq!(world.take(behind), Some(GroupReply::Commit(Err(GroupError::Loading))));
    assert_eq!((world.log.len(), world.coordinator.groups()), (0, 0));
}

fn deleted() -> TopicChange {
    TopicChange::Deleted { topic: TOPIC.into(), id: Some(TopicId([7; 16])), at: None }
}

#[test]
fn offsets_of_a_deleted_topic_are_removed_in_chunks() {
    const OFFSETS: u32 = 400;
    let mut world = World::quick();
    for group in 0..20 {
        let from = Caller { group: format!("group-{group}"), ..nobody() };
        let offsets = (0..OFFSETS).map(|partition| offset(TOPIC, partition)).collect();
        world.response_to(Request::Commit(CommitOffsets { from, retention: None, offsets }));
    }
    world.coordinator.handle_topic(world.now, deleted());
    let mut pieces = 0;
    while world.coordinator.has_work() {
        world.coordinator.work(world.now, &world.topics, &mut Allowance::new(1));
        let written = world.coordinator.out.journal.unapplied_count();
        assert!(written <= 2 * OFFSETS as usize, "{written} at once");
        world.poll_log();
        pieces += 1;
    }
    assert!(pieces >= 10, "{pieces}");
    assert!(world.coordinator.groups.values().all(|group| group.offsets.is_empty()));
}
