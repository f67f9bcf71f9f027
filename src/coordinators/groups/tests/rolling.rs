//! Tests of groups with members of both protocols, as during a rolling restart that switches the protocol.

use std::time::Duration;

use super::assignment::{decode, encode, subscription, subscription_with};
use super::consumers::{beat, join, world};
use super::world::{GROUP, TOPIC, World, caller, consumer, static_consumer};
use crate::groups::{
    Caller, ConsumerHeartbeat, GroupError, GroupReply, GroupState, GroupType, JoinGroup, Joined, LeaveGroup,
    Leaving, Protocol, Request, SyncGroup,
};

const HEARTBEAT_EVERY: Duration = Duration::from_secs(5);

/// Builds the join request of a cooperative consumer that owns the partitions `has`.
fn cooperative(has: &[u32]) -> JoinGroup {
    let metadata = subscription_with(has.iter().copied());
    let protocols = vec![Protocol { name: "range".to_owned(), metadata }];
    JoinGroup { protocols, ..consumer("old") }
}

/// Builds the protocol list for these assignors.
fn by(names: &[&str]) -> Vec<Protocol> {
    let metadata = subscription(&[TOPIC]);
    names.iter().map(|&name| Protocol { name: name.to_owned(), metadata: metadata.clone() }).collect()
}

/// Has the group leader assign these partitions to itself.
fn lead(world: &mut World, joined: &Joined, has: &[u32]) {
    let assignments = vec![(joined.member.to_string(), encode(has.iter().copied()))];
    let sync = SyncGroup { from: caller(joined), assignments, ..SyncGroup::default() };
    let ticket = world.send_request(Request::Sync(sync));
    world.synced(ticket).unwrap();
}

/// Creates a stable classic group with one member.
fn settle(world: &mut World, join: JoinGroup, has: &[u32]) -> Joined {
    let ticket = world.join(join);
    let joined = world.joined(ticket).unwrap();
    lead(world, &joined, has);
    joined
}

/// Joins or rejoins a classic member, and returns the assignment that the coordinator gives it.
fn take_part(world: &mut World, member: &str, join: JoinGroup) -> (Joined, Vec<u32>) {
    let ticket = world.join(JoinGroup { member: member.to_owned(), ..join });
    let joined = world.joined(ticket).unwrap();
    assert!(joined.leader.is_empty() && joined.members.is_empty());
    let ticket = world.sync(&joined, &[]);
    let has = decode(&world.synced(ticket).unwrap().assignment);
    (joined, has.into_iter().collect())
}

fn heartbeat(world: &mut World, from: Caller) -> Result<(), GroupError> {
    match world.response_to(Request::Heartbeat(from)) {
        GroupReply::Heartbeat(result) => result,
        other => panic!("{other:?}"),
    }
}

#[test]
fn group_upgrades_with_its_first_new_protocol_member_and_downgrades_after_its_last() {
    let mut world = world(&[(TOPIC, 4)]);
    let old = settle(&mut world, consumer("old"), &[0, 1, 2, 3]);
    world.commit(caller(&old), 0, 5).unwrap();
    assert_eq!(world.reported(join("a")), (3, Some(0)), "the other one has them all");
    assert_eq!(heartbeat(&mut world, caller(&old)), Err(GroupError::Rebalancing));
    assert_eq!(world.reported(beat("a", 3)), (3, None));
    let (old, has) = take_part(&mut world, &old.member, consumer("old"));
    assert_eq!((old.generation, has), (3, vec![2, 3]));
    assert_eq!(world.reported(beat("a", 3)), (3, Some(2)));
    assert_eq!((heartbeat(&mut world, caller(&old)), world.state()), (Ok(()), GroupState::Stable));
    assert_eq!(world.commit(caller(&old), 2, 7), Ok(()));
    let late = Caller { generation: 1, ..caller(&old) };
    assert_eq!(world.commit(late.clone(), 2, 8), Ok(()), "it has had that since then");
    assert_eq!(world.commit(late, 0, 8), Err(GroupError::StaleGeneration));
    world.restart();
    assert_eq!((heartbeat(&mut world, caller(&old)), world.reported(beat("a", 3))), (Ok(()), (3, None)));

    world.reported(beat("a", -1));
    assert_eq!(heartbeat(&mut world, caller(&old)), Err(GroupError::Rebalancing));
    let ticket = world.join(JoinGroup { member: old.member.to_string(), ..consumer("old") });
    let alone = world.joined(ticket).unwrap();
    assert_eq!((alone.generation, &alone.leader, alone.members.len()), (4, &old.member, 1));
    lead(&mut world, &alone, &[0, 1, 2, 3]);
    world.restart();
    assert_eq!(heartbeat(&mut world, caller(&alone)), Ok(()));
    let kinds = world.coordinator.list("", None).map(|group| group.kind);
    assert!(kinds.eq([GroupType::Classic]));
    assert_eq!((world.committed(0), world.committed(2)), (Some(5), Some(8)));
}

#[test]
fn cooperative_member_first_revokes_the_partitions_that_move() {
    let mut world = world(&[(TOPIC, 4)]);
    let old = settle(&mut world, cooperative(&[]), &[0, 1, 2, 3]);
    world.reported(join("a"));
    let (reported, keeps) = take_part(&mut world, &old.member, cooperative(&[0, 1, 2, 3]));
    assert_eq!((reported.generation, keeps), (1, vec![2, 3]));
    assert_eq!(world.reported(beat("a", 3)), (3, None), "the other one may still read them");
    assert_eq!(heartbeat(&mut world, caller(&reported)), Err(GroupError::Rebalancing));
    let (reported, keeps) = take_part(&mut world, &old.member, cooperative(&[2, 3]));
    assert_eq!((reported.generation, keeps), (3, vec![2, 3]));
    assert_eq!(world.reported(beat("a", 3)), (3, Some(2)));
}

#[test]
fn partitions_revoked_by_a_leader_are_free_once_the_member_confirms() {
    let mut world = world(&[(TOPIC, 4)]);
    let old = settle(&mut world, cooperative(&[0, 1, 2, 3]), &[2, 3]);
    assert_eq!(world.reported(join("a")), (3, Some(0)));
    let ticket = world.sync(&old, &[]);
    assert_eq!(world.synced(ticket), Err(GroupError::Rebalancing), "that share is over");
    take_part(&mut world, &old.member, cooperative(&[2, 3]));
    assert_eq!(world.reported(beat("a", 3)), (3, Some(2)));
}

#[test]
fn member_that_does_not_rejoin_in_time_is_removed() {
    let mut world = world(&[(TOPIC, 4)]);
    let slow = JoinGroup { rebalance_timeout: 4 * HEARTBEAT_EVERY, ..consumer("old") };
    let old = settle(&mut world, slow, &[0, 1, 2, 3]);
    world.reported(join("a"));
    for _ in 0..3 {
        assert_eq!(heartbeat(&mut world, caller(&old)), Err(GroupError::Rebalancing));
        world.wait(HEARTBEAT_EVERY);
        assert_eq!(world.reported(beat("a", 3)), (3, None));
    }
    world.wait(HEARTBEAT_EVERY);
    assert_eq!(heartbeat(&mut world, caller(&old)), Err(GroupError::UnknownMember));
    assert_eq!(world.reported(beat("a", 3)), (4, Some(4)));
}

#[test]
fn member_waiting_for_the_next_generation_must_rejoin_the_converted_group() {
    let mut world = world(&[(TOPIC, 4)]);
    settle(&mut world, consumer("old"), &[0, 1, 2, 3]);
    let waiting = world.join(consumer("late"));
    assert_eq!(world.take(waiting), None);
    world.reported(join("a"));
    assert_eq!(world.joined(waiting), Err(GroupError::Rebalancing));
    let (_, has) = take_part(&mut world, "", consumer("late"));
    assert!(has.is_empty(), "{has:?} are still with the first member");
}

#[test]
fn static_member_returning_with_the_other_protocol_keeps_its_assignment() {
    let mut world = world(&[(TOPIC, 4)]);
    let old = settle(&mut world, static_consumer("1"), &[0, 1, 2, 3]);
    let back = ConsumerHeartbeat { instance: Some("1".into()), ..join("a") };
    assert_eq!(world.reported(back), (2, Some(4)));
    let late = Caller { instance: Some("1".into()), ..caller(&old) };
    assert_eq!(heartbeat(&mut world, late), Err(GroupError::FencedInstance));

    let ticket = world.join(static_consumer("1"));
    let joined = world.joined(ticket).unwrap();
    let ticket = world.sync(&joined, &[]);
    assert_eq!(world.synced(ticket), Err(GroupError::Rebalancing), "nobody is left to be assigned for");
    let ticket = world.join(JoinGroup { member: joined.member.to_string(), ..static_consumer("1") });
    let leads = world.joined(ticket).unwrap();
    assert_eq!((leads.generation, &leads.leader), (3, &joined.member));
}

#[test]
fn members_are_asked_to_reassign_even_after_a_coordinator_move() {
    let mut world = world(&[(TOPIC, 4)]);
    let old = settle(&mut world, consumer("old"), &[0, 1, 2, 3]);
    world.reported(join("a"));
    let (old, _) = take_part(&mut world, &old.member, consumer("old"));
    world.reported(beat("a", -1));
    let ticket = world.join(JoinGroup { member: old.member.to_string(), ..consumer("old") });
    world.joined(ticket).unwrap();
    world.restart();
    assert_eq!(heartbeat(&mut world, caller(&old)), Err(GroupError::Rebalancing));
}

#[test]
fn member_assigned_by_another_protocol_must_rejoin() {
    let mut world = world(&[(TOPIC, 4)]);
    let ticket = world.join(JoinGroup { protocols: by(&["range", "roundrobin"]), ..consumer("old") });
    let old = world.joined(ticket).unwrap();
    world.join(JoinGroup { protocols: by(&["roundrobin"]), ..consumer("late") });
    world.reported(join("a"));
    let sync = SyncGroup { from: caller(&old), protocol: old.protocol.clone(), ..SyncGroup::default() };
    let ticket = world.send_request(Request::Sync(sync));
    assert_eq!(world.synced(ticket), Err(GroupError::Rebalancing));
}

#[test]
fn sticky_assignor_user_data_does_not_prevent_the_upgrade() {
    let mut world = world(&[(TOPIC, 4)]);
    let protocols = vec![Protocol { name: "cooperative-sticky".into(), metadata: subscription(&[TOPIC]) }];
    let ticket = world.join(JoinGroup { protocols, ..consumer("old") });
    let old = world.joined(ticket).unwrap();
    let plain = encode(0..4);
    let noted = [&plain[..plain.len() - 4], &b"\0\0\0\x01x"[..]].concat();
    let assignments = vec![(old.member.to_string(), noted.into())];
    let sync = SyncGroup { from: caller(&old), assignments, ..SyncGroup::default() };
    let ticket = world.send_request(Request::Sync(sync));
    world.synced(ticket).unwrap();
    assert_eq!(world.reported(join("a")), (3, Some(0)));
}

#[test]
fn members_stay_in_their_group_until_its_replacement_is_fully_logged() {
    let mut world = world(&[(TOPIC, 4)]);
    settle(&mut world, consumer("old"), &[0, 1, 2, 3]);
    world.is_slow = true;
    for member in ["a", "b"] {
        world.send_request(Request::ConsumerHeartbeat(join(member)));
    }
    world.write(Err(GroupError::Unavailable));
    world.write(Ok(()));
    world.restart();
    world.is_slow = false;
    assert_eq!(world.reported(join("b")), (3, Some(0)), "the first one reads them all");
}

#[test]
fn a_classic_group_whose_end_the_log_has_refused_does_not_come_back() {
    let mut world = world(&[(TOPIC, 4)]);
    let old = settle(&mut world, consumer("old"), &[0, 1, 2, 3]);
    world.is_slow = true;
    world.send_request(Request::ConsumerHeartbeat(join("a")));
    world.write(Err(GroupError::Unavailable));
    world.is_slow = false;
    world.reported(join("a"));
    world.reported(beat("a", -1));
    let members = vec![Leaving { member: old.member.to_string(), instance: None }];
    let leave = Request::Leave(LeaveGroup { group: GROUP.into(), members });
    assert_eq!(world.response_to(leave), GroupReply::Leave(Ok(vec![Ok(())])));
    assert_eq!(world.response_to(Request::Delete(GROUP.into())), GroupReply::Delete(Ok(())));
    world.compact();
    assert_eq!(world.reload().groups(), 0);
}

#[test]
fn member_regains_partitions_revoked_for_a_join_that_the_log_refused() {
    let mut world = world(&[(TOPIC, 4)]);
    let old = settle(&mut world, consumer("old"), &[0, 1, 2, 3]);
    world.reported(ConsumerHeartbeat { assignor: Some("range".into()), ..join("a") });
    let (old, has) = take_part(&mut world, &old.member, consumer("old"));
    assert_eq!(has, [2, 3]);
    world.reported(beat("a", 3));
    world.is_slow = true;
    world.send_request(Request::ConsumerHeartbeat(join("b")));
    world.join(JoinGroup { member: old.member.to_string(), ..consumer("old") });
    world.write(Err(GroupError::Unavailable));
    world.write(Ok(()));
    world.restart();
    world.is_slow = false;
    let (_, has) = take_part(&mut world, &old.member, consumer("old"));
    assert_eq!(has, [2, 3]);
}

#[test]
fn static_member_can_switch_protocol_even_in_a_full_group() {
    let mut world = world(&[(TOPIC, 4)]);
    world.coordinator.settings.members_max = 1;
    settle(&mut world, static_consumer("1"), &[0, 1, 2, 3]);
    let refused = GroupReply::ConsumerHeartbeat(Err(GroupError::Full));
    assert_eq!(world.response_to(Request::ConsumerHeartbeat(join("a"))), refused);
    let back = ConsumerHeartbeat { instance: Some("1".into()), ..join("a") };
    assert_eq!(world.reported(back), (2, Some(4)));
}

#[test]
fn member_that_could_join_before_the_upgrade_can_join_after_it() {
    let mut world = world(&[(TOPIC, 4)]);
    settle(
        &mut world,
        JoinGroup { protocols: by(&["range", "roundrobin"]), ..consumer("old") },
        &[0, 1, 2, 3],
    );
    world.reported(join("a"));
    let (late, _) =
        take_part(&mut world, "", JoinGroup { protocols: by(&["roundrobin"]), ..consumer("late") });
    assert_eq!(late.protocol.as_deref(), Some("roundrobin"));
}

#[test]
fn a_static_member_may_come_back_with_another_assignor() {
    let mut world = world(&[(TOPIC, 4)]);
    settle(&mut world, static_consumer("1"), &[0, 1, 2, 3]);
    let back = |name| JoinGroup { protocols: by(&[name]), ..static_consumer("1") };
    let ticket = world.join(back("roundrobin"));
    let joined = world.joined(ticket).unwrap();
    assert_eq!((joined.generation, joined.protocol.as_deref()), (2, Some("roundrobin")));
    lead(&mut world, &joined, &[0, 1, 2, 3]);
    // Repeat in a group where the coordinator assigns.
    world.reported(join("a"));
    let (joined, _) = take_part(&mut world, "", back("range"));
    assert_eq!(joined.protocol.as_deref(), Some("range"));
}
