//! Tests of offsets used by consumers that are not members of the group.

use std::time::Duration;

use ringmain_wire::ids::PartitionIndex;

use super::world::{GROUP, TOPIC, World, caller, commit, consumer, nobody};
use crate::groups::{FetchOffsets, Request};

const DAY: Duration = Duration::from_secs(86_400);

/// Fetches the committed offset, as a consumer does that assigned itself this partition.
fn go_on(world: &mut World, partition: u32) {
    let topics = Some(vec![(TOPIC.to_owned(), vec![PartitionIndex(partition)])]);
    world.response_to(Request::FetchOffsets(FetchOffsets {
        group: GROUP.into(),
        topics,
        member: None,
        wants_stable: false,
    }));
}

#[test]
fn offset_is_kept_as_long_as_a_consumer_resumes_from_it() {
    let mut world = World::quick();
    for partition in [0, 1] {
        world.commit(nobody(), partition, 7).unwrap();
    }
    for _ in 0..10 {
        world.wait(3 * DAY);
        go_on(&mut world, 0);
    }
    assert_eq!((world.committed(0), world.committed(1)), (Some(7), None), "each partition counts by itself");
    world.restart();
    world.wait(6 * DAY);
    assert_eq!(world.committed(0), Some(7), "another coordinator knows of it, too");
    world.wait(2 * DAY);
    assert_eq!((world.committed(0), world.coordinator.groups()), (None, 0));
}

#[test]
fn offset_without_a_topic_id_is_kept() {
    let mut world = World::quick();
    // Earlier versions wrote all offsets this way.
    world.coordinator.set_may_lack_topics(true);
    world.commit(nobody(), 0, 7).unwrap();
    world.coordinator.set_may_lack_topics(false);
    for _ in 0..5 {
        world.wait(3 * DAY);
        go_on(&mut world, 0);
    }
    assert_eq!(world.committed(0), Some(7));
}

#[test]
fn group_without_members_expires_although_monitoring_fetches_its_offsets() {
    let mut world = World::quick();
    let joined = world.flush_alone(consumer("a"));
    world.commit(caller(&joined), 0, 7).unwrap();
    for _ in 0..8 {
        world.wait(DAY);
        go_on(&mut world, 0);
    }
    assert_eq!((world.committed(0), world.coordinator.groups()), (None, 0));
}

#[test]
fn readers_cost_the_log_no_more_than_a_record_a_day() {
    let mut world = World::quick();
    world.commit(nobody(), 0, 7).unwrap();
    let before = world.log.len();
    for _ in 0..24 * 4 {
        world.wait(DAY / 24);
        (0..10).for_each(|_| go_on(&mut world, 0));
    }
    let written = world.log.len() - before;
    assert!((3..=4).contains(&written), "{written}");
}

#[test]
fn commit_concurrent_with_an_offset_fetch_is_not_reverted() {
    let mut world = World::quick();
    world.commit(nobody(), 0, 7).unwrap();
    world.wait(3 * DAY);
    world.is_slow = true;
    world.send_request(commit(nobody(), 0, 8));
    go_on(&mut world, 0);
    world.is_slow = false;
    world.poll();
    assert_eq!(world.committed(0), Some(8));
}

#[test]
fn offset_committed_without_members_outlives_the_previous_members() {
    let mut world = World::quick();
    let joined = world.flush_alone(consumer("a"));
    for partition in [0, 1] {
        world.commit(caller(&joined), partition, 7).unwrap();
    }
    world.wait(5 * DAY);
    world.commit(nobody(), 0, 9).unwrap();
    world.wait(5 * DAY);
    assert_eq!((world.committed(0), world.committed(1)), (Some(9), None));
    world.wait(3 * DAY);
    assert_eq!(world.committed(0), None);
}
