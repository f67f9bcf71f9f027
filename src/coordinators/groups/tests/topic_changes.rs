//! Tests of offset fetches while the records of a topic change are not durable. A stale response would make a consumer skip records.

use core::time::Duration;

use ringmain_wire::batch::{CoordinatorPosition, Marker};
use ringmain_wire::ids::{Offset, PartitionIndex, TopicId};
use ringmain_wire::native::transactions::Incarnation;

use super::world::{GROUP, TOPIC, World, caller, commit, consumer, nobody};
use crate::groups::{
    CommitOffset, CommitOffsets, Enrolment, FetchOffsets, GroupError, GroupReply, Request, Ticket,
    TopicChange, TopicShape,
};

const ID: TopicId = TopicId([7; 16]);

/// Returns each change with the offsets of the first two partitions after it.
fn changes() -> [(TopicChange, Vec<Option<i64>>); 2] {
    [
        (TopicChange::Deleted { topic: TOPIC.into(), id: Some(ID), at: None }, vec![None, None]),
        (TopicChange::Grown { topic: TOPIC.into(), id: ID, partitions: 1..2 }, vec![Some(7), Some(0)]),
    ]
}

fn with_commit() -> World {
    let mut world = World::quick();
    let joined = world.flush_alone(consumer("a"));
    world.commit(caller(&joined), 0, 7).unwrap();
    world
}

fn with_change_in_flight(change: TopicChange) -> World {
    let mut world = with_commit();
    world.coordinator.handle_topic(world.now, change);
    world.set_slow(true);
    world
}

fn fetch(world: &mut World, group: &str) -> Ticket {
    let topics = Some(vec![(TOPIC.into(), vec![PartitionIndex(0), PartitionIndex(1)])]);
    let fetch = FetchOffsets { group: group.into(), topics, member: None, wants_stable: false };
    world.send_request(Request::FetchOffsets(fetch))
}

fn fetched(world: &mut World, ticket: Ticket) -> Result<Vec<Option<i64>>, GroupError> {
    let Some(GroupReply::FetchOffsets(topics)) = world.take(ticket) else { panic!("no response") };
    Ok(topics?[0].partitions.iter().map(|(_, it)| Some(it.as_ref()?.offset.get())).collect())
}

#[test]
fn a_fetch_waits_for_a_change_of_its_own_group() {
    for (change, expected) in changes() {
        let mut world = with_change_in_flight(change);
        let [own, other] = [GROUP, "other"].map(|group| fetch(&mut world, group));
        assert_eq!(fetched(&mut world, other), Ok(vec![None, None]));
        world.set_slow(false);
        assert_eq!(fetched(&mut world, own), Ok(expected));
    }
}

#[test]
fn a_fetch_fails_until_the_change_can_be_logged() {
    for (change, expected) in changes() {
        let mut world = with_change_in_flight(change);
        for _ in 0..2 {
            let ticket = fetch(&mut world, GROUP);
            world.write_some(0, true);
            assert_eq!(fetched(&mut world, ticket), Err(GroupError::Unavailable));
        }
        world.set_slow(false);
        let ticket = fetch(&mut world, GROUP);
        assert_eq!(fetched(&mut world, ticket), Ok(expected));
    }
}

#[test]
fn a_new_coordinator_moves_the_offsets_of_a_topic_that_has_lost_its_name() {
    let mut world = with_commit();
    world.topics.0.insert(TOPIC.into(), TopicShape { id: TopicId([8; 16]), partitions: 2 });
    world.topics.2.insert(ID, "renamed".into());
    world.restart();
    assert_eq!(world.committed(0), None);
    let all = FetchOffsets { group: GROUP.into(), topics: None, member: None, wants_stable: false };
    let GroupReply::FetchOffsets(Ok(topics)) = world.response_to(Request::FetchOffsets(all)) else {
        panic!("no offsets")
    };
    assert_eq!(Vec::from_iter(topics.iter().map(|it| &*it.topic)), ["renamed"]);
}

#[test]
fn a_new_coordinator_returns_the_offsets_of_an_undeleted_topic() {
    const OTHER: TopicId = TopicId([8; 16]);
    let mut world = World::quick();
    let joined = world.flush_alone(consumer("a"));
    world.commit(caller(&joined), 0, 7).unwrap();
    let give_name = |world: &mut World, id, (loser, reserved): (TopicId, &str)| {
        world.topics.0.insert(TOPIC.into(), TopicShape { id, partitions: 2 });
        world.topics.2 = [(id, TOPIC.into()), (loser, reserved.into())].into();
        world.restart();
    };
    give_name(&mut world, OTHER, (ID, "__first"));
    assert_eq!(world.committed(0), None);
    world.commit(caller(&joined), 0, 3).unwrap();
    give_name(&mut world, ID, (OTHER, "__second"));
    assert_eq!(world.committed(0), Some(7));
    give_name(&mut world, OTHER, (ID, "__first"));
    assert_eq!(world.committed(0), Some(3));
}

#[test]
fn a_coordinator_whose_metadata_may_be_stale_moves_no_offsets() {
    let mut world = with_commit();
    world.topics.0.insert(TOPIC.into(), TopicShape { id: TopicId([8; 16]), partitions: 2 });
    world.topics.2.insert(ID, "renamed".into());
    world.restart();
    world.coordinator.set_may_lack_topics(true);
    let ticket = fetch(&mut world, GROUP);
    assert_eq!(fetched(&mut world, ticket), Err(GroupError::Loading));
    world.topics.0.insert(TOPIC.into(), TopicShape { id: ID, partitions: 2 });
    world.topics.2.insert(ID, TOPIC.into());
    assert_eq!(world.committed(0), Some(7));
}

#[test]
fn offsets_follow_topics_that_take_each_others_names() {
    let id = |index: u8| TopicId([index + 1; 16]);
    let notices: [fn(&mut World); 3] = [
        |_| {},
        |world| world.coordinator.forget_unknown_topics(world.now),
        |world| {
            let change = TopicChange::Deleted { topic: "a".into(), id: Some(TopicId([1; 16])), at: None };
            world.coordinator.handle_topic(world.now, change);
        },
    ];
    // The new names of the topics a, b and c. An empty one means that the topic is gone.
    for names in [["b", "a", "c"], ["b", "c", "a"], ["b", "c", "d"], ["b", "c", ""], ["c", "", "b"]] {
        for (index, notice) in notices.into_iter().enumerate() {
            let mut world = World::quick();
            for (old, name) in (0..).zip(["a", "b", "c"]) {
                world.topics.0.insert(name.into(), TopicShape { id: id(old), partitions: 1 });
                let offset = CommitOffset {
                    topic: name.into(),
                    offset: Offset(old.into()),
                    ..CommitOffset::default()
                };
                let commit =
                    CommitOffsets { from: nobody(), offsets: vec![offset], ..CommitOffsets::default() };
                world.response_to(Request::Commit(commit));
            }
            world.topics.0.insert("a".into(), TopicShape { id: id(9), partitions: 1 });
            let mut expected = Vec::new();
            for (old, name) in (0..).zip(names).filter(|(_, name)| !name.is_empty()) {
                world.topics.0.insert(name.into(), TopicShape { id: id(old), partitions: 1 });
                world.topics.2.insert(id(old), name.into());
                expected.push((name.to_owned(), Some(i64::from(old))));
            }
            expected.sort();
            world.restart();
            notice(&mut world);
            world.wait(Duration::from_secs(1));
            let all = FetchOffsets { group: GROUP.into(), topics: None, member: None, wants_stable: false };
            let GroupReply::FetchOffsets(Ok(topics)) = world.response_to(Request::FetchOffsets(all)) else {
                panic!("no offsets")
            };
            let offsets = topics
                .iter()
                .map(|it| (it.topic.to_string(), it.partitions[0].1.as_ref().map(|it| it.offset.get())));
            assert_eq!(Vec::from_iter(offsets), expected, "{names:?}, notice {index}");
        }
    }
}

/// Gives the topic `ID` another name, and tells the coordinator.
fn rename(world: &mut World, from: &str, to: &str) {
    world.topics.0.remove(from);
    world.topics.0.insert(to.into(), TopicShape { id: ID, partitions: 2 });
    world.topics.2.insert(ID, to.into());
    let change = TopicChange::Deleted { topic: from.into(), id: Some(ID), at: None };
    world.coordinator.handle_topic(world.now, change);
    world.poll();
}

#[test]
fn offsets_return_to_a_name_while_their_move_from_it_is_in_flight() {
    let mut world = with_commit();
    world.set_slow(true);
    rename(&mut world, TOPIC, "renamed");
    rename(&mut world, "renamed", TOPIC);
    world.set_slow(false);
    assert_eq!(world.committed(0), Some(7));
}

#[test]
fn a_repeated_move_does_not_rely_on_the_first() {
    let mut world = with_commit();
    world.set_slow(true);
    rename(&mut world, TOPIC, "renamed");
    fetch(&mut world, GROUP);
    world.write_some(0, true);
    world.set_slow(false);
    rename(&mut world, "renamed", TOPIC);
    assert_eq!(world.committed(0), Some(7));
}

fn commit_in_transaction(world: &mut World, offset: i64) {
    let Request::Commit(offsets) = commit(nobody(), 0, offset) else { unreachable!() };
    let enrolment = Enrolment { holder: Incarnation::default(), enrolled: CoordinatorPosition::NONE };
    world.send_request(Request::CommitInTransaction(enrolment, offsets));
}

fn end_transaction(world: &mut World, commits: bool) {
    let marker = Marker { producer: Incarnation::default().producer, commits, ..Marker::OF_NO_TRANSACTION };
    world.response_to(Request::EndTransaction(marker));
}

#[test]
fn a_move_does_not_commit_the_offset_of_an_open_transaction() {
    for is_in_flight in [false, true] {
        let mut world = World::quick();
        world.commit(nobody(), 0, 7).unwrap();
        world.set_slow(is_in_flight);
        commit_in_transaction(&mut world, 20);
        rename(&mut world, TOPIC, "renamed");
        world.set_slow(false);
        rename(&mut world, "renamed", TOPIC);
        assert_eq!(world.committed(0), Some(7));
    }
}

#[test]
fn a_late_move_keeps_the_offset_of_a_transaction_under_the_new_name() {
    for (plain, commits, expected) in
        [(None, true, 20), (None, false, 7), (Some(9), true, 20), (Some(9), false, 9)]
    {
        let mut world = World::quick();
        world.commit(nobody(), 0, 7).unwrap();
        rename(&mut world, TOPIC, "renamed");
        world.set_slow(true);
        rename(&mut world, "renamed", TOPIC);
        world.write_some(0, true);
        world.set_slow(false);
        if let Some(offset) = plain {
            world.commit(nobody(), 0, offset).unwrap();
        }
        commit_in_transaction(&mut world, 20);
        world.wait(Duration::from_secs(2));
        end_transaction(&mut world, commits);
        assert_eq!(world.committed(0), Some(expected), "{plain:?}, {commits}");
    }
}

#[test]
fn an_offset_left_under_a_former_name_does_not_replace_a_later_one() {
    for first_move_fails in [false, true] {
        let mut world = World::quick();
        world.commit(nobody(), 0, 7).unwrap();
        world.wait(Duration::from_millis(1));
        world.set_slow(true);
        rename(&mut world, TOPIC, "renamed");
        world.write_some(0, first_move_fails);
        let Request::Commit(mut reset) = commit(nobody(), 0, 3) else { unreachable!() };
        reset.offsets[0].topic = "renamed".into();
        world.send_request(Request::Commit(reset));
        rename(&mut world, "renamed", TOPIC);
        world.set_slow(false);
        assert_eq!(world.committed(0), Some(3));
    }
}

/// Returns a group with offset 7 of a topic that was created again. The first append of its tombstone has failed.
fn with_offset_of_previous_topic() -> World {
    let mut world = World::quick();
    world.commit(nobody(), 0, 7).unwrap();
    world.topics.0.insert(TOPIC.into(), TopicShape { id: TopicId([8; 16]), partitions: 2 });
    let change = TopicChange::Deleted { topic: TOPIC.into(), id: Some(ID), at: None };
    world.coordinator.handle_topic(world.now, change);
    world.set_slow(true);
    world.write_some(0, true);
    world
}

#[test]
fn a_commit_in_flight_does_not_preserve_the_offset_of_the_previous_topic() {
    for fails in [false, true] {
        let mut world = with_offset_of_previous_topic();
        world.send_request(commit(nobody(), 0, 2));
        world.wait(Duration::from_secs(2));
        let ticket = fetch(&mut world, GROUP);
        world.write_some(0, fails);
        world.set_slow(false);
        let expected = if fails { Err(GroupError::Unavailable) } else { Ok(vec![Some(2), None]) };
        assert_eq!(fetched(&mut world, ticket), expected);
        assert_eq!(world.committed(0), (!fails).then_some(2));
    }
}

#[test]
fn an_open_transaction_does_not_preserve_the_offset_of_the_previous_topic() {
    for commits in [false, true] {
        let mut world = with_offset_of_previous_topic();
        world.set_slow(false);
        commit_in_transaction(&mut world, 2);
        world.wait(Duration::from_secs(2));
        let ticket = fetch(&mut world, GROUP);
        assert_eq!(fetched(&mut world, ticket), Err(GroupError::Loading));
        end_transaction(&mut world, commits);
        assert_eq!(world.committed(0), commits.then_some(2));
    }
}

#[test]
fn refused_fetches_do_not_postpone_the_retry_of_topic_changes() {
    let mut world = with_offset_of_previous_topic();
    world.set_slow(false);
    commit_in_transaction(&mut world, 2);
    let retry = world.coordinator.deadline();
    world.wait(Duration::from_millis(500));
    fetch(&mut world, GROUP);
    assert_eq!(world.coordinator.deadline(), retry);
}
