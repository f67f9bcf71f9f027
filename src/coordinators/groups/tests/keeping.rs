//! Tests of committed offsets: which are retained, which expire, and which are initialized automatically.

use std::collections::BTreeMap;
use std::time::Duration;

use ringmain_metadata::coordinator_settings::GroupSettings;
use ringmain_wire::batch::{CoordinatorPosition, Marker};
use ringmain_wire::ids::{LeaderEpoch, Offset, PartitionIndex, TimestampMs, TopicId};
use ringmain_wire::native::transactions::Incarnation;

use super::assignment::subscription;
use super::world::{GROUP, TOPIC, World, caller, commit, consumer, nobody};
use crate::groups::{
    CommitOffset, CommitOffsets, DeleteOffsets, Enrolment, FetchOffsets, GroupError, GroupReply, JoinGroup,
    Protocol, Request, TopicChange, TopicShape,
};

const DAY: Duration = Duration::from_secs(24 * 60 * 60);

/// The topic's id before it is [replaced](replace_topic).
const ID: TopicId = TopicId([7; 16]);

fn deleted(at: Option<TimestampMs>) -> TopicChange {
    TopicChange::Deleted { topic: TOPIC.into(), id: Some(ID), at }
}

/// Replaces the topic with a new one of the same name.
fn replace_topic(world: &mut World) {
    world.topics.0.insert(TOPIC.into(), TopicShape { id: TopicId([8; 16]), partitions: 5 });
}

fn delete(world: &mut World) -> GroupReply {
    world.response_to(Request::Delete(GROUP.to_owned()))
}

/// Returns the number of groups that a coordinator would load from the log now.
fn groups_in_log(world: &mut World) -> usize {
    world.reload().groups()
}

#[test]
fn commit_is_acknowledged_and_visible_once_durable() {
    let mut world = World::quick();
    world.is_slow = true;
    let first = world.send_request(commit(nobody(), 0, 7));
    let second = world.send_request(commit(nobody(), 0, 8));
    assert_eq!((world.take(first), world.committed(0)), (None, None));
    // The log completes the later commit first.
    let later = world.writing.pop_back().unwrap();
    world.log.push(later.batch);
    world.coordinator.handle_appended(world.now, later.number, Ok(()));
    world.poll();
    assert_eq!((world.take(second), world.committed(0)), (None, None));
    world.write(Err(GroupError::Unavailable));
    world.poll();
    assert_eq!(world.take(first), Some(GroupReply::Commit(Err(GroupError::Unavailable))));
    assert_eq!(world.take(second), Some(GroupReply::Commit(Ok(vec![Ok(())]))));
    assert_eq!(world.committed(0), Some(8));
}

#[test]
fn a_commit_that_has_failed_does_not_come_back_though_the_log_has_it() {
    let mut world = World::quick();
    world.commit(nobody(), 0, 5).unwrap();
    world.is_slow = true;
    for ticket in [0, 1, 2].map(|partition| world.send_request(commit(nobody(), partition, 9))) {
        // As when the disk is full for a while.
        let late = world.writing.pop_front().unwrap();
        world.log.push(late.batch);
        world.coordinator.handle_timed_out(world.now, late.number);
        world.poll();
        assert_eq!(world.take(ticket), Some(GroupReply::Commit(Err(GroupError::Unavailable))));
    }
    let committed = |world: &mut World| [0, 1, 2].map(|partition| world.committed(partition));
    assert_eq!(committed(&mut world), [Some(5), None, None]);
    // Another commit is in flight when that is written to the log.
    world.send_request(commit(nobody(), 2, 7));
    world.wait(Duration::from_secs(10));
    world.set_slow(false);
    world.wait(Duration::from_secs(10));
    world.restart();
    assert_eq!(committed(&mut world), [Some(5), None, Some(7)]);
}

#[test]
fn each_offset_of_a_commit_has_a_result_and_all_fields_round_trip() {
    let mut world = World::quick();
    let offset = |topic: &str, metadata: String| CommitOffset {
        topic: topic.into(),
        offset: Offset(1),
        metadata,
        ..CommitOffset::default()
    };
    let offsets =
        vec![offset("a", "note".into()), offset("b", "x".repeat(4_097)), offset("c", String::new())];
    let response =
        world.response_to(Request::Commit(CommitOffsets { from: nobody(), offsets, retention: None }));
    assert_eq!(response, GroupReply::Commit(Ok(vec![Ok(()), Err(GroupError::MetadataTooLarge), Ok(())])));
    world.restart();
    let all = world.response_to(Request::FetchOffsets(FetchOffsets {
        group: GROUP.into(),
        topics: None,
        member: None,
        wants_stable: false,
    }));
    let GroupReply::FetchOffsets(Ok(topics)) = all else { panic!("{all:?}") };
    assert_eq!(topics.iter().map(|topic| topic.topic.as_str()).collect::<Vec<_>>(), ["a", "c"]);
    assert_eq!(topics[0].partitions[0].1.as_ref().unwrap().metadata, "note");
}

#[test]
fn empty_group_is_deleted_with_its_offsets_including_those_in_flight() {
    let mut world = World::quick();
    assert_eq!(delete(&mut world), GroupReply::Delete(Err(GroupError::UnknownGroup)));
    let joined = world.flush_alone(consumer("a"));
    world.commit(caller(&joined), 0, 7).unwrap();
    assert_eq!(delete(&mut world), GroupReply::Delete(Err(GroupError::NotEmpty)));
    world.wait(Duration::from_secs(45));
    world.is_slow = true;
    world.send_request(commit(nobody(), 1, 8));
    let ticket = world.send_request(Request::Delete(GROUP.to_owned()));
    assert_eq!(world.committed(0), Some(7), "nothing is durable yet");
    world.is_slow = false;
    world.poll();
    assert_eq!(world.take(ticket), Some(GroupReply::Delete(Ok(()))));
    assert_eq!((world.coordinator.groups(), world.coordinator.held_bytes()), (0, 0));
    assert_eq!(groups_in_log(&mut world), 0);
}

#[test]
fn offsets_of_topics_that_are_read_are_not_deleted() {
    let mut world = World::quick();
    let joined = world.flush_alone(consumer("a"));
    world.commit(caller(&joined), 0, 7).unwrap();
    let partitions = vec![(TOPIC.to_owned(), PartitionIndex(0)), ("other".to_owned(), PartitionIndex(0))];
    let request = Request::DeleteOffsets(DeleteOffsets { group: GROUP.into(), partitions });
    let response = world.response_to(request.clone());
    assert_eq!(response, GroupReply::DeleteOffsets(Ok(vec![Err(GroupError::Subscribed), Ok(())])));
    world.wait(Duration::from_secs(45));
    assert_eq!(world.response_to(request), GroupReply::DeleteOffsets(Ok(vec![Ok(()), Ok(())])));
    assert_eq!(world.committed(0), None);
}

#[test]
fn group_with_all_offsets_deleted_can_be_deleted_and_expires_automatically() {
    let mut world = World::quick();
    let partitions = vec![(TOPIC.to_owned(), PartitionIndex(0))];
    let request = Request::DeleteOffsets(DeleteOffsets { group: GROUP.into(), partitions });
    for has_moved in [false, true] {
        world.commit(nobody(), 0, 7).unwrap();
        if has_moved {
            world.restart();
        }
        assert_eq!(world.response_to(request.clone()), GroupReply::DeleteOffsets(Ok(vec![Ok(())])));
        assert_eq!(delete(&mut world), GroupReply::Delete(Ok(())));
        assert_eq!(world.coordinator.groups(), 0);
    }
    world.commit(nobody(), 0, 7).unwrap();
    world.response_to(request);
    assert_eq!(world.coordinator.groups(), 1);
    world.wait(Duration::from_secs(11 * 60));
    assert_eq!((world.coordinator.groups(), groups_in_log(&mut world)), (0, 0));
}

#[test]
fn offsets_are_forgotten_a_week_after_the_last_member_and_the_group_with_them() {
    let mut world = World::quick();
    let joined = world.flush_alone(consumer("a"));
    world.commit(caller(&joined), 0, 7).unwrap();
    world.wait(6 * DAY);
    // The member's session expired after 45 s.
    assert_eq!(world.committed(0), Some(7));
    world.wait(DAY + Duration::from_secs(11 * 60));
    assert_eq!((world.committed(0), world.coordinator.groups()), (None, 0));
    assert_eq!(groups_in_log(&mut world), 0);
}

#[test]
fn clock_jump_expires_no_offsets_until_the_clock_is_trusted() {
    let mut world = World::quick();
    world.commit(nobody(), 0, 7).unwrap();
    world.clock_ahead = 30 * DAY;
    world.coordinator.set_clock_ahead(30 * DAY);
    world.wait(DAY);
    assert_eq!(world.committed(0), Some(7));
    world.coordinator.set_clock_ahead(Duration::ZERO);
    world.wait(DAY);
    assert_eq!(world.committed(0), None);
}

#[test]
fn a_reader_keeps_its_offsets_however_old_and_loses_those_of_topics_that_it_left() {
    let mut world = World::quick();
    let joined =
        world.flush_alone(JoinGroup { session_timeout: Duration::from_secs(1_800), ..consumer("a") });
    world.commit(caller(&joined), 0, 7).unwrap();
    let other = CommitOffset { topic: "left".into(), offset: Offset(1), ..CommitOffset::default() };
    let request = CommitOffsets { from: caller(&joined), offsets: vec![other], retention: None };
    world.response_to(Request::Commit(request));
    for _ in 0..8 * 24 * 4 {
        world.wait(Duration::from_secs(15 * 60));
        assert_eq!(world.response_to(Request::Heartbeat(caller(&joined))), GroupReply::Heartbeat(Ok(())));
    }
    let all = world.response_to(Request::FetchOffsets(FetchOffsets {
        group: GROUP.into(),
        topics: None,
        member: None,
        wants_stable: false,
    }));
    let GroupReply::FetchOffsets(Ok(topics)) = all else { panic!("{all:?}") };
    assert_eq!(topics.iter().map(|topic| topic.topic.as_str()).collect::<Vec<_>>(), [TOPIC]);
}

#[test]
fn many_offsets_expire_in_steps() {
    let mut world = World::quick();
    for group in 0..30 {
        let from = crate::groups::Caller { group: format!("group-{group:02}"), ..nobody() };
        let offset = |partition| CommitOffset {
            topic: TOPIC.into(),
            partition: PartitionIndex(partition),
            ..CommitOffset::default()
        };
        let offsets = (0..100).map(offset).collect();
        world.response_to(Request::Commit(CommitOffsets { from, offsets, retention: Some(DAY) }));
    }
    world.wait(DAY - Duration::from_secs(1));
    while world.coordinator.groups() == 30 {
        world.wait(Duration::from_millis(1));
    }
    assert_eq!(world.coordinator.groups(), 20, "the shard does other things in between");
    world.wait(Duration::from_millis(50));
    assert_eq!((world.coordinator.groups(), groups_in_log(&mut world)), (0, 0));
}

#[test]
fn offset_being_recommitted_does_not_expire() {
    let mut world = World::quick();
    let old = CommitOffset { topic: TOPIC.into(), offset: Offset(7), ..CommitOffset::default() };
    let old = CommitOffsets { from: nobody(), offsets: vec![old], retention: Some(Duration::from_secs(599)) };
    world.response_to(Request::Commit(old));
    world.wait(Duration::from_secs(599));
    world.is_slow = true;
    world.send_request(commit(nobody(), 0, 8));
    world.wait(Duration::from_secs(2));
    world.is_slow = false;
    world.poll();
    assert_eq!(world.committed(0), Some(8));
}

#[test]
fn offsets_of_topics_deleted_before_startup_are_dropped() {
    let mut world = World::quick();
    world.commit(nobody(), 0, 7).unwrap();
    world.coordinator.forget_unknown_topics(world.now);
    world.poll();
    assert_eq!(world.committed(0), Some(7));
    replace_topic(&mut world);
    world.coordinator.forget_unknown_topics(world.now);
    world.poll();
    assert_eq!(world.committed(0), None);
    world.commit(nobody(), 0, 7).unwrap();
    let other = world.topics.0.remove(TOPIC).unwrap();
    world.topics.0.insert("other".into(), other);
    world.coordinator.forget_unknown_topics(world.now);
    world.poll();
    assert_eq!(world.committed(0), None);
}

#[test]
fn pending_transactional_offsets_of_deleted_topics_are_dropped() {
    for is_replaced in [false, true] {
        let mut world = World::quick();
        let Request::Commit(offsets) = commit(nobody(), 0, 7) else { unreachable!() };
        let (holder, enrolled) = (Incarnation::default(), CoordinatorPosition::NONE);
        world.response_to(Request::CommitInTransaction(Enrolment { holder, enrolled }, offsets));
        if is_replaced {
            replace_topic(&mut world);
        }
        world.restart();
        world.coordinator.forget_unknown_topics(world.now);
        world.poll();
        let Incarnation { producer, epoch } = holder;
        let marker = Marker {
            producer,
            epoch,
            commits: true,
            coordinator_epoch: LeaderEpoch(0),
            decided_at: None,
            first: None,
        };
        world.response_to(Request::EndTransaction(marker));
        assert_eq!(world.committed(0), (!is_replaced).then_some(7));
    }
}

#[test]
fn offsets_belong_to_their_topic_regardless_of_clock_skew() {
    let mut world = World::quick();
    let hour_ms = 3_600_000;
    let [earlier, later] = [-hour_ms, hour_ms].map(|ms| TimestampMs(world.now.wall.get() + ms));
    world.commit(nobody(), 0, 7).unwrap();
    // The coordinator's clock is an hour ahead of the clock of the node that deletes the topic.
    world.coordinator.handle_topic(world.now, deleted(Some(earlier)));
    world.poll();
    assert_eq!(world.committed(0), None);
    // Now it is an hour behind, and the next coordinator finds the offsets committed since the deletion.
    replace_topic(&mut world);
    world.commit(nobody(), 0, 3).unwrap();
    world.restart();
    let mut deletions = BTreeMap::from([(TOPIC.to_owned(), (vec![ID], later))]);
    world.coordinator.forget_deleted_topics(world.now, &deletions);
    world.poll();
    assert_eq!(world.committed(0), Some(3));
    // That topic was deleted too, and so was its successor.
    deletions.insert(TOPIC.into(), (vec![ID, world.topics.0[TOPIC].id, TopicId([9; 16])], earlier));
    world.coordinator.forget_deleted_topics(world.now, &deletions);
    world.poll();
    assert_eq!(world.committed(0), None);
}

#[test]
fn recreated_topic_starts_without_offsets_even_if_the_log_was_full() {
    let mut world = World::quick();
    world.commit(nobody(), 0, 7).unwrap();
    world.is_slow = true;
    world.coordinator.handle_topic(world.now, deleted(None));
    world.poll();
    world.write(Err(GroupError::Unavailable));
    world.is_slow = false;
    world.poll();
    world.wait(Duration::from_millis(500));
    // The recreated topic is already being read.
    replace_topic(&mut world);
    world.commit(nobody(), 1, 3).unwrap();
    world.wait(Duration::from_millis(500));
    assert_eq!((world.committed(0), world.committed(1)), (None, Some(3)));
}

#[test]
fn offset_fetch_reflects_topic_changes_however_busy_the_coordinator_is() {
    let mut world = World::quick();
    let joined = world.flush_alone(consumer("a"));
    world.commit(caller(&joined), 0, 7).unwrap();
    // The coordinator has no time for anything but requests.
    world.steps = 0;
    let grown = TopicChange::Grown { topic: TOPIC.into(), id: ID, partitions: 1..2 };
    world.coordinator.handle_topic(world.now, grown);
    assert_eq!(world.committed(1), Some(0));
    world.coordinator.handle_topic(world.now, deleted(None));
    assert_eq!((world.committed(0), world.committed(1)), (None, None));
}

#[test]
fn offset_in_flight_during_topic_deletion_does_not_apply_to_the_recreated_topic() {
    let mut world = World::quick();
    world.is_slow = true;
    let ticket = world.send_request(commit(nobody(), 0, 7));
    world.coordinator.handle_topic(world.now, deleted(None));
    world.is_slow = false;
    world.poll();
    assert_eq!(world.take(ticket), Some(GroupReply::Commit(Ok(vec![Ok(())]))));
    assert_eq!(world.committed(0), None);
}

#[test]
fn late_deletion_notice_keeps_the_offsets_of_the_recreated_topic() {
    let mut world = World::quick();
    world.commit(nobody(), 0, 7).unwrap();
    world.commit(nobody(), 2, 7).unwrap();
    let at = Some(world.now.wall);
    // The coordinator has no contact with a controller and cannot distinguish the two topics.
    world.coordinator.set_may_lack_topics(true);
    world.wait(Duration::from_secs(30));
    world.commit(nobody(), 1, 3).unwrap();
    world.is_slow = true;
    world.send_request(commit(nobody(), 2, 5));
    world.coordinator.handle_topic(world.now, deleted(at));
    world.is_slow = false;
    world.poll();
    assert_eq!([0, 1, 2].map(|partition| world.committed(partition)), [None, Some(3), Some(5)]);
}

#[test]
fn subscribed_groups_read_a_new_partition_from_its_first_record() {
    let mut world = World::quick();
    world.flush_alone(consumer("a"));
    let elsewhere = vec![Protocol { name: "range".into(), metadata: subscription(&["payments"]) }];
    let another = JoinGroup { group: "elsewhere".into(), protocols: elsewhere, ..consumer("b") };
    world.join(another);
    let grown = TopicChange::Grown { topic: TOPIC.into(), id: ID, partitions: 2..4 };
    world.coordinator.handle_topic(world.now, grown.clone());
    world.poll();
    let committed =
        |world: &mut World| (0..5).map(|partition| world.committed(partition)).collect::<Vec<_>>();
    assert_eq!(committed(&mut world), [None, None, Some(0), Some(0), None]);
    let all = world.response_to(Request::FetchOffsets(FetchOffsets {
        group: "elsewhere".into(),
        topics: None,
        member: None,
        wants_stable: false,
    }));
    assert_eq!(all, GroupReply::FetchOffsets(Ok(Vec::new())));

    // A repeated notification does not reset the offset.
    world.wait(Duration::from_secs(45));
    world.commit(nobody(), 2, 9).unwrap();
    world.join(consumer("a"));
    world.coordinator.handle_topic(world.now, grown);
    world.poll();
    assert_eq!(world.committed(2), Some(9));
}

#[test]
fn group_with_absent_consumers_gets_offsets_for_new_partitions_but_a_tools_group_does_not() {
    let mut world = World::quick();
    let joined = world.flush_alone(consumer("a"));
    world.commit(caller(&joined), 0, 7).unwrap();
    world.wait(Duration::from_secs(45));
    let tool = crate::groups::Caller { group: "tool".into(), ..nobody() };
    world.commit(tool, 0, 1).unwrap();
    let grown = TopicChange::Grown { topic: TOPIC.into(), id: ID, partitions: 2..3 };
    world.coordinator.handle_topic(world.now, grown);
    world.poll();
    assert_eq!(world.committed(2), Some(0));
    let all = world.response_to(Request::FetchOffsets(FetchOffsets {
        group: "tool".into(),
        topics: None,
        member: None,
        wants_stable: false,
    }));
    let GroupReply::FetchOffsets(Ok(topics)) = all else { panic!("{all:?}") };
    assert_eq!(topics[0].partitions.len(), 1);
}

#[test]
fn commit_to_a_new_partition_is_not_reverted_when_the_coordinator_learns_of_it() {
    let mut world = World::quick();
    let joined = world.flush_alone(consumer("a"));
    world.is_slow = true;
    world.send_request(commit(caller(&joined), 2, 5));
    world
        .coordinator
        .handle_topic(world.now, TopicChange::Grown { topic: TOPIC.into(), id: ID, partitions: 2..4 });
    world.is_slow = false;
    world.poll();
    assert_eq!((world.committed(2), world.committed(3)), (Some(5), Some(0)));
}

#[test]
fn names_and_rebalance_history_count_as_memory() {
    let mut world = World::quick();
    let name = "n".repeat(30_000);
    world.send_request(Request::Join(JoinGroup { group: name, ..consumer("a") }));
    assert!(world.coordinator.held_bytes() > 30_000);
    world.coordinator.set_room(30_000);
    let ticket = world.send_request(Request::Join(JoinGroup { group: "m".repeat(30_000), ..consumer("a") }));
    assert_eq!(world.joined(ticket), Err(GroupError::Full));

    let joined = world.flush_alone(consumer("a"));
    let again = JoinGroup { member: joined.member.to_string(), ..consumer("a") };
    let held = world.coordinator.held_bytes();
    for _ in 0..20 {
        let ticket =
            world.send_request(Request::Join(JoinGroup { reason: Some("r".repeat(255)), ..again.clone() }));
        let joined = world.joined(ticket).unwrap();
        let ticket = world.sync(&joined, &[(&joined.member, b"all")]);
        world.synced(ticket).unwrap();
    }
    let more = world.coordinator.held_bytes() - held;
    assert!((9 * 255..9 * 1_024).contains(&more), "ten are remembered, not {more} bytes");
}

#[test]
fn more_offsets_than_a_group_may_hold_are_refused() {
    let mut world =
        World::new(GroupSettings { offset_metadata_bytes_max: 30_000, ..GroupSettings::default() });
    let request = |partitions: core::ops::Range<u32>| {
        let offset = |partition| CommitOffset {
            topic: TOPIC.into(),
            partition: PartitionIndex(partition),
            metadata: "x".repeat(30_000),
            ..CommitOffset::default()
        };
        let offsets = partitions.map(offset).collect();
        Request::Commit(CommitOffsets { from: nobody(), offsets, retention: None })
    };
    assert!(matches!(world.response_to(request(0..400)), GroupReply::Commit(Ok(_))));
    assert_eq!(world.response_to(request(400..500)), GroupReply::Commit(Err(GroupError::TooLarge)));
    world.coordinator.set_room(0);
    let passing = world.response_to(request(400..401));
    assert_eq!(passing, GroupReply::Commit(Err(GroupError::Full)), "other groups may go");
    assert!(
        matches!(world.response_to(request(0..400)), GroupReply::Commit(Ok(_))),
        "those that are there may change"
    );
    assert_eq!(delete(&mut world), GroupReply::Delete(Ok(())));
}

#[test]
fn metadata_is_measured_in_characters() {
    let mut world = World::new(GroupSettings::default());
    let mut commit = |metadata: String| {
        let offset = CommitOffset { topic: TOPIC.into(), metadata, ..CommitOffset::default() };
        let commit = CommitOffsets { from: nobody(), offsets: vec![offset], retention: None };
        let GroupReply::Commit(Ok(results)) = world.response_to(Request::Commit(commit)) else {
            panic!("refused")
        };
        results
    };
    assert_eq!(commit("\u{e9}".repeat(4_096)), [Ok(())]);
    assert_eq!(commit("\u{e9}".repeat(4_097)), [Err(GroupError::MetadataTooLarge)]);
    // Java counts each of these as two characters.
    assert_eq!(commit("\u{1f600}".repeat(2_048)), [Ok(())]);
    assert_eq!(commit("\u{1f600}".repeat(2_049)), [Err(GroupError::MetadataTooLarge)]);
}
