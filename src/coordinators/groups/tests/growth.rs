//! Tests of topics that gain partitions while a static member is the group leader.

use std::time::Duration;

use bytes::Bytes;
use ringmain_wire::consumer_protocol::encode_assignment;
use ringmain_wire::ids::{PartitionIndex, TopicId};

use super::world::{TOPIC, World, caller, static_consumer};
use crate::groups::{GroupError, GroupReply, JoinGroup, Joined, Request, SyncGroup, TopicChange, TopicShape};

const ID: TopicId = TopicId([7; 16]);

/// Sets the topic's partition count.
fn grow(world: &mut World, partitions: u32) {
    let before = world.topics.0.insert(TOPIC.into(), TopicShape { id: ID, partitions });
    if let Some(before) = before {
        let partitions = before.partitions..partitions;
        let grown = TopicChange::Grown { topic: TOPIC.into(), id: ID, partitions };
        world.coordinator.handle_topic(world.now, grown);
        world.poll();
    }
}

/// Joins the member and, if it has to compute the assignment, assigns `partitions` partitions.
fn start(world: &mut World, join: JoinGroup, partitions: u32) -> Joined {
    let ticket = world.send_request(Request::Join(join));
    let joined = world.joined(ticket).unwrap();
    let all: Vec<PartitionIndex> = (0..partitions).map(PartitionIndex).collect();
    let assignment = Bytes::from(encode_assignment([(TOPIC, &all[..])].into_iter()));
    let leads = joined.leader == joined.member && !joined.skip_assignment;
    let assignments = if leads { vec![(joined.member.to_string(), assignment)] } else { Vec::new() };
    let ticket = world.send_request(Request::Sync(SyncGroup {
        from: caller(&joined),
        assignments,
        ..SyncGroup::default()
    }));
    world.synced(ticket).unwrap();
    joined
}

fn heartbeat(world: &mut World, joined: &Joined) -> Result<(), GroupError> {
    match world.response_to(Request::Heartbeat(caller(joined))) {
        GroupReply::Heartbeat(result) => result,
        other => panic!("{other:?}"),
    }
}

#[test]
fn leader_returning_to_a_grown_topic_reassigns() {
    let mut world = World::quick();
    grow(&mut world, 2);
    start(&mut world, static_consumer("one"), 2);
    let back = start(&mut world, static_consumer("one"), 2);
    assert_eq!((back.generation, back.skip_assignment), (1, true), "all is as it was");
    grow(&mut world, 3);
    world.restart();
    let back = start(&mut world, static_consumer("one"), 3);
    assert_eq!((back.generation, back.skip_assignment), (2, false));
}

#[test]
fn returned_leader_is_notified_when_a_topic_grows() {
    for can_skip_assignment in [true, false] {
        let mut world = World::quick();
        let member = JoinGroup { can_skip_assignment, ..static_consumer("one") };
        grow(&mut world, 2);
        let first = start(&mut world, member.clone(), 2);
        grow(&mut world, 3);
        assert_eq!(heartbeat(&mut world, &first), Ok(()), "it sees that for itself");
        start(&mut world, member.clone(), 3);
        let back = start(&mut world, member.clone(), 3);
        assert_eq!(heartbeat(&mut world, &back), Ok(()));
        world.wait(Duration::from_secs(10));
        grow(&mut world, 4);
        assert_eq!(heartbeat(&mut world, &back), Err(GroupError::Rebalancing));
        let again = JoinGroup { member: back.member.to_string(), ..member };
        assert_eq!(start(&mut world, again, 4).leader, back.member);
    }
}
