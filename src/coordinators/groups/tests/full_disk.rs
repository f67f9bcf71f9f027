//! Tests of members that join while the log has no disk space.

use super::consumers::{self, SESSION, beat, join};
use super::world::{GROUP, TOPIC, World, caller, consumer, static_consumer};
use crate::groups::{Caller, GroupError};

#[test]
fn a_member_gets_partitions_and_commits_once_its_generation_is_stored() {
    let mut world = World::quick();
    let former = world.flush_alone(consumer("former"));
    world.commit(caller(&former), 0, 3).unwrap();
    world.is_disk_full = true;
    world.wait(SESSION * 2);
    let next = world.flush_alone(consumer("next"));
    assert_eq!(world.commit(caller(&next), 0, 9), Err(GroupError::Unavailable));
    assert_eq!(world.committed(0), Some(3));

    world.is_disk_full = false;
    assert_eq!(world.commit(caller(&next), 0, 9), Ok(()));
    world.restart();
    assert_eq!(world.commit(caller(&former), 0, 4), Err(GroupError::UnknownMember));
    assert_eq!(world.commit(caller(&next), 0, 10), Ok(()));
}

#[test]
fn a_static_member_returns_and_its_former_self_stays_fenced() {
    let mut world = World::quick();
    let former = world.flush_alone(static_consumer("one"));
    world.is_disk_full = true;
    let ticket = world.join(static_consumer("one"));
    let next = world.joined(ticket).unwrap();
    world.is_disk_full = false;
    assert_eq!(world.commit(caller(&next), 0, 9), Ok(()));
    world.restart();
    assert_eq!(world.commit(caller(&former), 0, 4), Err(GroupError::UnknownMember));
}

#[test]
fn a_member_of_the_consumer_protocol_gets_partitions_and_commits_once_its_epoch_is_stored() {
    let mut world = consumers::world(&[(TOPIC, 2)]);
    world.is_disk_full = true;
    assert_eq!(world.reported(join("a")), (1, Some(2)));
    assert_eq!(world.reported(beat("a", 1)), (1, None));
    let from = || Caller { group: GROUP.into(), member: "a".into(), generation: 1, instance: None };
    assert_eq!(world.commit(from(), 0, 9), Err(GroupError::Unavailable));
    assert_eq!(world.committed(0), None);

    world.is_disk_full = false;
    assert_eq!(world.commit(from(), 0, 9), Ok(()));
    world.restart();
    assert_eq!(world.commit(from(), 0, 10), Ok(()));
}
