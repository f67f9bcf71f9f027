//! Tests of the classic protocol, case by case.

use std::time::Duration;

use bytes::Bytes;
use ringmain_metadata::coordinator_settings::GroupSettings;

use super::assignment::subscription;
use super::world::{GROUP, World, caller, consumer, nobody, static_consumer};
use crate::groups::{
    Caller, Cause, GroupError, GroupReply, GroupState, JoinGroup, LeaveGroup, Leaving, MemberStep, Protocol,
    Request,
};

const SECOND: Duration = Duration::from_secs(1);

fn heartbeat(world: &mut World, from: Caller) -> Result<(), GroupError> {
    match world.response_to(Request::Heartbeat(from)) {
        GroupReply::Heartbeat(result) => result,
        other => panic!("{other:?}"),
    }
}

fn describe(world: &mut World) -> crate::groups::GroupDescription {
    match world.response_to(Request::Describe(GROUP.to_owned())) {
        GroupReply::Describe(description) => description.unwrap(),
        other => panic!("{other:?}"),
    }
}

#[test]
fn member_first_gets_an_id_and_rejoins_with_it_if_supported() {
    let mut world = World::quick();
    let ticket = world.send_request(Request::Join(consumer("app")));
    let Err(GroupError::MemberIdRequired(id)) = world.joined(ticket) else { panic!("no id") };
    assert!(id.starts_with("app-"));
    let ticket = world.send_request(Request::Join(JoinGroup { member: id.to_string(), ..consumer("app") }));
    let joined = world.joined(ticket).unwrap();
    assert_eq!((joined.generation, &joined.member, &joined.leader), (1, &id, &id));
    assert_eq!(joined.members.len(), 1);

    let old = JoinGroup { takes_member_id: false, ..consumer("old") };
    let ticket = world.send_request(Request::Join(old));
    assert_eq!(
        heartbeat(&mut world, caller(&joined)),
        Err(GroupError::Rebalancing),
        "the newcomer waits for it"
    );
    assert!(world.take(ticket).is_none());
}

#[test]
fn first_generation_waits_until_no_member_has_joined_for_a_while() {
    let mut world =
        World::new(GroupSettings { initial_rebalance_delay: 3 * SECOND, ..GroupSettings::default() });
    let first = world.join(consumer("a"));
    world.wait(2 * SECOND);
    let second = world.join(consumer("b"));
    world.wait(2 * SECOND);
    assert_eq!(describe(&mut world).state, GroupState::PreparingRebalance);
    world.wait(SECOND);
    let (first, second) = (world.joined(first).unwrap(), world.joined(second).unwrap());
    assert_eq!((first.generation, second.generation), (1, 1));
    assert_eq!(first.members.len() + second.members.len(), 2, "only the leader is told");
}

#[test]
fn assignments_are_given_only_when_they_are_durable() {
    let mut world = World::quick();
    let ticket = world.join(consumer("a"));
    let joined = world.joined(ticket).unwrap();
    world.is_slow = true;
    let ticket = world.sync(&joined, &[(&joined.member, b"all")]);
    assert!(world.take(ticket).is_none());
    assert_eq!(describe(&mut world).members[0].step, MemberStep::Synced);
    world.write(Ok(()));
    world.poll();
    assert_eq!(world.synced(ticket).unwrap().assignment, "all");

    let before = world.log.len();
    world.restart();
    assert_eq!(world.log.len(), before);
    assert_eq!(heartbeat(&mut world, caller(&joined)), Ok(()), "the member goes on after a restart");
}

#[test]
fn assignment_refused_by_the_log_is_reported_and_redone() {
    let mut world = World::quick();
    let ticket = world.join(consumer("a"));
    let joined = world.joined(ticket).unwrap();
    world.is_slow = true;
    let ticket = world.sync(&joined, &[(&joined.member, b"all")]);
    world.write(Err(GroupError::Unavailable));
    world.poll();
    assert_eq!(world.synced(ticket), Err(GroupError::Unavailable));
    let ticket = world.join(JoinGroup { member: joined.member.to_string(), ..consumer("a") });
    assert_eq!(world.joined(ticket).unwrap().generation, 2);
    assert_eq!(describe(&mut world).rebalances[1].cause, Cause::NotStored);
}

#[test]
fn assignments_of_a_generation_that_is_over_are_not_given_to_the_next() {
    let mut world = World::quick();
    let ticket = world.join(consumer("a"));
    let first = world.joined(ticket).unwrap();
    world.is_slow = true;
    world.sync(&first, &[(&first.member, b"all")]);
    let again = JoinGroup { member: first.member.to_string(), ..consumer("a") };
    let newcomer = world.join(consumer("b"));
    let ticket = world.send_request(Request::Join(again));
    let second = world.joined(ticket).unwrap();
    assert!(world.joined(newcomer).is_ok());
    let ticket = world.sync(&second, &[(&second.member, b"half")]);
    world.write(Ok(()));
    world.poll();
    assert!(world.take(ticket).is_none(), "what has become durable is of the first generation");
    world.write(Ok(()));
    world.poll();
    assert_eq!(world.synced(ticket).unwrap().assignment, "half");
}

#[test]
fn a_rebalance_waits_for_a_newcomer_that_has_its_id() {
    let mut world = World::quick();
    let leader = world.flush_alone(consumer("a"));
    let ticket = world.send_request(Request::Join(consumer("b")));
    let Err(GroupError::MemberIdRequired(id)) = world.joined(ticket) else { panic!("no id") };
    let again =
        world.send_request(Request::Join(JoinGroup { member: leader.member.to_string(), ..consumer("a") }));
    assert!(world.take(again).is_none());
    world.send_request(Request::Join(JoinGroup { member: id.to_string(), ..consumer("b") }));
    assert_eq!(world.joined(again).unwrap().members.len(), 2);
}

#[test]
fn waiters_are_notified_on_shutdown_and_pending_writes_complete() {
    let mut world = World::quick();
    let joined = world.flush_alone(consumer("a"));
    world.is_slow = true;
    let committed = world.send_request(super::world::commit(caller(&joined), 0, 7));
    let waits = world.join(consumer("b"));
    world.coordinator.dismiss(world.now);
    world.poll();
    assert_eq!(world.joined(waits), Err(GroupError::NotCoordinator));
    world.write(Ok(()));
    world.poll();
    assert_eq!(world.take(committed), Some(GroupReply::Commit(Ok(vec![Ok(())]))));
}

#[test]
fn request_with_another_generation_is_refused_and_commits_nothing() {
    let mut world = World::quick();
    let joined = world.flush_alone(consumer("a"));
    assert_eq!(world.commit(caller(&joined), 0, 7), Ok(()));
    let stale = Caller { generation: joined.generation - 1, ..caller(&joined) };
    assert_eq!(world.commit(stale.clone(), 0, 3), Err(GroupError::StaleGeneration));
    assert_eq!(heartbeat(&mut world, stale), Err(GroupError::StaleGeneration));
    assert_eq!(world.commit(nobody(), 0, 3), Err(GroupError::UnknownMember));
    let unauthenticated = Caller { member: "stranger".into(), ..caller(&joined) };
    assert_eq!(world.commit(unauthenticated, 0, 3), Err(GroupError::UnknownMember));
    assert_eq!(world.committed(0), Some(7));
}

#[test]
fn a_silent_member_goes_after_its_session_and_the_group_is_empty() {
    let mut world = World::quick();
    let joined = world.flush_alone(consumer("a"));
    world.wait(44 * SECOND);
    assert_eq!(heartbeat(&mut world, caller(&joined)), Ok(()));
    world.wait(44 * SECOND);
    assert_eq!(describe(&mut world).state, GroupState::Stable);
    world.wait(SECOND);
    let description = describe(&mut world);
    assert_eq!((description.state, description.generation), (GroupState::Empty, 2));
    assert_eq!(heartbeat(&mut world, caller(&joined)), Err(GroupError::UnknownMember));
}

#[test]
fn a_member_that_does_not_join_again_is_left_behind_and_another_leads() {
    let mut world = World::quick();
    let slow = JoinGroup { rebalance_timeout: 20 * SECOND, ..consumer("slow") };
    let leader = world.flush_alone(slow.clone());
    let other = world.join(JoinGroup { rebalance_timeout: 20 * SECOND, ..consumer("other") });
    for _ in 0..19 {
        world.wait(SECOND);
        assert_eq!(heartbeat(&mut world, caller(&leader)), Err(GroupError::Rebalancing));
    }
    assert!(world.take(other).is_none());
    world.wait(SECOND);
    let joined = world.joined(other).unwrap();
    assert_eq!((joined.leader, joined.members.len()), (joined.member, 1));
    assert_eq!(heartbeat(&mut world, caller(&leader)), Err(GroupError::UnknownMember));
}

#[test]
fn members_that_never_sync_are_removed() {
    let mut world = World::quick();
    let join = JoinGroup { rebalance_timeout: 20 * SECOND, ..consumer("a") };
    let ticket = world.join(join);
    let joined = world.joined(ticket).unwrap();
    for _ in 0..20 {
        assert_eq!(heartbeat(&mut world, caller(&joined)), Ok(()));
        world.wait(SECOND);
    }
    assert_eq!(heartbeat(&mut world, caller(&joined)), Err(GroupError::UnknownMember));
    assert_eq!(describe(&mut world).state, GroupState::Empty);
}

#[test]
fn returning_static_member_keeps_its_assignment_and_its_old_instance_is_fenced() {
    let mut world = World::quick();
    let joined = world.flush_alone(static_consumer("one"));
    world.wait(30 * SECOND);
    world.is_slow = true;
    let ticket = world.send_request(Request::Join(static_consumer("one")));
    assert!(world.take(ticket).is_none(), "the new id is not durable yet");
    world.is_slow = false;
    world.write(Ok(()));
    world.poll();
    let again = world.joined(ticket).unwrap();
    assert_eq!((again.generation, again.skip_assignment), (joined.generation, true));
    assert_eq!((&again.leader, again.members.len()), (&again.member, 1));
    assert_ne!(again.member, joined.member);
    let ticket = world.sync(&again, &[]);
    assert_eq!(world.synced(ticket).unwrap().assignment, "all");

    let zombie = Caller { instance: Some("one".into()), ..caller(&joined) };
    assert_eq!(heartbeat(&mut world, zombie), Err(GroupError::FencedInstance));

    let older = JoinGroup { can_skip_assignment: false, ..static_consumer("one") };
    let ticket = world.send_request(Request::Join(older));
    let older = world.joined(ticket).unwrap();
    assert_ne!(older.leader, older.member, "a client that cannot skip assigning is not asked to");
}

#[test]
fn a_static_member_that_comes_back_for_other_topics_has_them_assigned() {
    let mut world = World::quick();
    world.flush_alone(static_consumer("one"));
    let protocols = vec![Protocol { name: "range".into(), metadata: subscription(&["payments"]) }];
    let ticket = world.send_request(Request::Join(JoinGroup { protocols, ..static_consumer("one") }));
    let joined = world.joined(ticket).unwrap();
    assert_eq!((joined.generation, joined.skip_assignment), (2, false));
}

#[test]
fn members_leave_together_and_operators_name_them_by_instance() {
    let mut world = World::quick();
    world.flush_alone(static_consumer("one"));
    let leaving = |member: &str, instance: Option<&str>| Leaving {
        member: member.into(),
        instance: instance.map(str::to_owned),
    };
    let members = vec![
        leaving("", Some("one")),
        leaving("", Some("two")),
        leaving("stranger", None),
        leaving("", None),
    ];
    let left = world.response_to(Request::Leave(LeaveGroup { group: GROUP.into(), members }));
    let unknown = || Err(GroupError::UnknownMember);
    assert_eq!(left, GroupReply::Leave(Ok(vec![Ok(()), unknown(), unknown(), unknown()])));
    assert_eq!(describe(&mut world).state, GroupState::Empty);
}

#[test]
fn a_newcomer_that_never_joins_disturbs_nobody_and_leaves_nothing() {
    let mut world = World::quick();
    let joined = world.flush_alone(consumer("a"));
    world.send_request(Request::Join(consumer("newcomer")));
    for _ in 0..50 {
        world.wait(SECOND);
        assert_eq!(heartbeat(&mut world, caller(&joined)), Ok(()));
    }
    assert_eq!(describe(&mut world).newcomers, 0);

    let mut world = World::quick();
    world.send_request(Request::Join(consumer("newcomer")));
    assert_eq!(world.coordinator.groups(), 1);
    world.wait(45 * SECOND);
    assert_eq!((world.coordinator.groups(), world.coordinator.held_bytes()), (0, 0));
}

#[test]
fn the_protocol_is_one_that_all_know_and_most_prefer() {
    let protocols = |names: &[&str]| {
        names.iter().map(|&name| Protocol { name: name.into(), metadata: Bytes::new() }).collect::<Vec<_>>()
    };
    let mut world = World::new(GroupSettings { initial_rebalance_delay: SECOND, ..GroupSettings::default() });
    let join = |names| JoinGroup { protocols: protocols(names), ..consumer("a") };
    world.join(join(&["sticky", "range"]));
    world.join(join(&["range", "sticky", "own"]));
    let last = world.join(join(&["range", "sticky"]));
    let unauthenticated = world.join(join(&["own"]));
    assert_eq!(world.joined(unauthenticated), Err(GroupError::InconsistentProtocol));
    let connect = world.join(JoinGroup { protocol_type: "connect".into(), ..join(&["range"]) });
    assert_eq!(world.joined(connect), Err(GroupError::InconsistentProtocol));
    world.wait(SECOND);
    assert_eq!(world.joined(last).unwrap().protocol.as_deref(), Some("range"));
}

#[test]
fn out_of_range_values_are_refused_with_a_reason() {
    let mut world = World::new(GroupSettings {
        members_max: 1,
        initial_rebalance_delay: Duration::ZERO,
        ..GroupSettings::default()
    });
    let mut refusal = |join: JoinGroup| {
        let ticket = world.join(join);
        world.joined(ticket).unwrap_err()
    };
    assert_eq!(refusal(JoinGroup { group: String::new(), ..consumer("a") }), GroupError::InvalidName);
    assert_eq!(refusal(JoinGroup { client_id: "a".repeat(40_000), ..consumer("a") }), GroupError::TooLarge);
    assert_eq!(refusal(JoinGroup { member: "unknown".into(), ..consumer("a") }), GroupError::UnknownMember);
    assert_eq!(
        refusal(JoinGroup { protocols: Vec::new(), ..consumer("a") }),
        GroupError::InconsistentProtocol
    );
    let hasty = JoinGroup { session_timeout: SECOND, ..consumer("a") };
    assert_eq!(refusal(hasty), GroupError::InvalidSessionTimeout);
    let large = vec![Protocol { name: "range".into(), metadata: vec![0; 13 << 20].into() }];
    assert_eq!(refusal(JoinGroup { protocols: large, ..consumer("a") }), GroupError::Full);
    assert_eq!(world.coordinator.held_bytes(), 0);

    let first = world.flush_alone(consumer("a"));
    let ticket = world.join(consumer("b"));
    assert_eq!(world.joined(ticket), Err(GroupError::Full));
    assert_eq!(heartbeat(&mut world, caller(&first)), Ok(()));
    world.coordinator.set_room(0);
    let ticket = world.join(JoinGroup { group: "another".into(), ..consumer("a") });
    assert_eq!(world.joined(ticket), Err(GroupError::Full));
}

#[test]
fn rebalance_history_records_the_trigger_and_reason() {
    let mut world = World::quick();
    let joined = world.flush_alone(consumer("a"));
    let reason = Some("need to revoke partitions".to_owned());
    world.join(JoinGroup { member: joined.member.to_string(), reason: reason.clone(), ..consumer("a") });
    let rebalances = describe(&mut world).rebalances;
    assert_eq!(rebalances.iter().map(|it| it.cause).collect::<Vec<_>>(), [Cause::Joined, Cause::Asked]);
    assert!(rebalances[0].ended.is_some() && rebalances[1].ended.is_none());
    assert_eq!((&rebalances[1].member, &rebalances[1].reason), (&joined.member, &reason));
}
