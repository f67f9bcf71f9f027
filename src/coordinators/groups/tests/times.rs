//! Tests of heartbeat intervals and session timeouts in the consumer protocol.

use std::collections::BTreeSet;
use std::time::Duration;

use ringmain_metadata::coordinator_settings::OwnTimes;
use ringmain_wire::ids::TopicId;

use super::world::{GROUP, TOPIC, World};
use crate::groups::{ConsumerHeartbeat, GroupReply, Request, TopicShape};

/// Sends a heartbeat (the first one joins) and returns the heartbeat interval.
fn beat(world: &mut World, epoch: i32) -> Duration {
    let beat = ConsumerHeartbeat {
        group: GROUP.into(),
        member: "a".into(),
        epoch,
        rebalance_timeout: Some(Duration::from_secs(60)),
        topics: Some(vec![TOPIC.into()]),
        partitions: (epoch == 0).then(BTreeSet::new),
        ..ConsumerHeartbeat::default()
    };
    match world.response_to(Request::ConsumerHeartbeat(beat)) {
        GroupReply::ConsumerHeartbeat(Ok(heard)) => heard.heartbeat_every,
        other => panic!("{other:?}"),
    }
}

/// Returns the session timeouts of all members.
fn described(world: &mut World) -> Vec<Duration> {
    match world.response_to(Request::Describe(GROUP.into())) {
        GroupReply::Describe(Ok(group)) => {
            group.members.iter().map(|member| member.session_timeout).collect()
        }
        other => panic!("{other:?}"),
    }
}

#[test]
fn group_uses_the_default_timeouts_until_it_has_its_own() {
    let seconds = Duration::from_secs;
    let mut world = World::quick();
    world.topics.0.insert(TOPIC.to_owned(), TopicShape { id: TopicId([1; 16]), partitions: 1 });
    assert_eq!((beat(&mut world, 0), described(&mut world)), (seconds(5), vec![seconds(45)]));
    world.topics.1 = OwnTimes { heartbeat_every: Some(seconds(15)), session_timeout: Some(seconds(60)) };
    assert_eq!((beat(&mut world, 1), described(&mut world)), (seconds(15), vec![seconds(60)]));
    world.wait(seconds(59));
    assert_eq!(described(&mut world).len(), 1);
    world.wait(seconds(2));
    assert!(described(&mut world).is_empty());
}

#[test]
fn group_keeps_its_own_timeouts_when_its_coordinator_moves() {
    let seconds = Duration::from_secs;
    let mut world = World::quick();
    world.topics.0.insert(TOPIC.to_owned(), TopicShape { id: TopicId([1; 16]), partitions: 1 });
    world.topics.1 = OwnTimes { heartbeat_every: Some(seconds(15)), session_timeout: Some(seconds(60)) };
    world.settings.consumer_session_timeout = seconds(6);
    assert_eq!(beat(&mut world, 0), seconds(15));
    world.restart();
    world.wait(seconds(15));
    assert_eq!(described(&mut world), [seconds(60)]);
}

#[test]
fn heartbeats_fit_the_session_even_if_the_group_overrides_only_one_setting() {
    let mut world = World::quick();
    world.topics.0.insert(TOPIC.to_owned(), TopicShape { id: TopicId([1; 16]), partitions: 1 });
    world.coordinator.settings.consumer_session_timeout = Duration::from_secs(6);
    world.topics.1.heartbeat_every = Some(Duration::from_secs(15));
    assert_eq!(beat(&mut world, 0), Duration::from_secs(2));
}
