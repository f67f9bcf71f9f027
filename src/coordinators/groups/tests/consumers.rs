//! Tests of the consumer protocol, in which the coordinator assigns: step by step, and under random member, log and coordinator failures.

use std::collections::BTreeSet;
use std::time::Duration;

use proptest::prelude::*;
use ringmain_base::time::Now;
use ringmain_wire::collections::{SortedMap, SortedSet};
use ringmain_wire::ids::{Offset, PartitionId, PartitionIndex, TimestampMs, TopicId};

use super::assigned_client::AssignedClient;
use super::world::{GROUP, TOPIC, World, caller, commit, consumer, nobody, static_consumer};
use crate::groups::{
    Caller, CommitOffset, CommitOffsets, ConsumerHeard, ConsumerHeartbeat, GroupError, GroupReply,
    GroupState, GroupType, LeaveGroup, Leaving, Request, TopicChange, TopicShape,
};

pub(super) const SESSION: Duration = Duration::from_secs(45);
pub(super) const HEARTBEAT_EVERY: Duration = Duration::from_secs(5);

pub(super) fn world(topics: &[(&str, u32)]) -> World {
    let mut world = World::quick();
    for (number, &(topic, partitions)) in (1..).zip(topics) {
        world.topics.0.insert(topic.to_owned(), TopicShape { id: TopicId([number; 16]), partitions });
    }
    world
}

pub(super) fn beat(member: &str, epoch: i32) -> ConsumerHeartbeat {
    ConsumerHeartbeat { group: GROUP.into(), member: member.into(), epoch, ..ConsumerHeartbeat::default() }
}

pub(super) fn join(member: &str) -> ConsumerHeartbeat {
    ConsumerHeartbeat {
        rebalance_timeout: Some(Duration::from_secs(60)),
        topics: Some(vec![TOPIC.into()]),
        partitions: Some(BTreeSet::new()),
        ..beat(member, 0)
    }
}

fn partitions(indexes: impl IntoIterator<Item = u32>) -> BTreeSet<PartitionId> {
    indexes.into_iter().map(|index| PartitionId::new(TopicId([1; 16]), PartitionIndex(index))).collect()
}

impl World {
    fn beat(&mut self, beat: ConsumerHeartbeat) -> Result<ConsumerHeard, GroupError> {
        match self.response_to(Request::ConsumerHeartbeat(beat)) {
            GroupReply::ConsumerHeartbeat(heard) => heard,
            other => panic!("{other:?}"),
        }
    }

    /// Sends a heartbeat. Returns the member epoch and, if the response has an assignment, its partition count.
    pub(super) fn reported(&mut self, beat: ConsumerHeartbeat) -> (i32, Option<usize>) {
        let heard = self.beat(beat).unwrap();
        (heard.epoch, heard.assignment.map(|assignment| assignment.len()))
    }

    pub(super) fn state(&mut self) -> GroupState {
        match self.response_to(Request::Describe(GROUP.into())) {
            GroupReply::Describe(Ok(description)) => description.state,
            other => panic!("{other:?}"),
        }
    }
}

#[test]
fn newcomer_gets_the_partitions_that_others_revoked() {
    let mut world = world(&[(TOPIC, 4)]);
    assert_eq!(world.reported(join("a")), (1, Some(4)));
    assert_eq!(world.reported(join("b")), (2, Some(0)));
    let keeps = world.beat(beat("a", 1)).unwrap();
    assert_eq!((keeps.epoch, keeps.assignment.as_ref().map(BTreeSet::len)), (1, Some(2)));
    assert_eq!((world.reported(beat("b", 2)), world.state()), ((2, None), GroupState::Reconciling));
    let has_it_all = ConsumerHeartbeat { partitions: Some(partitions(0..4)), ..beat("a", 1) };
    assert_eq!(world.reported(has_it_all), (1, None), "it still reads what b is to have");
    assert_eq!(world.reported(ConsumerHeartbeat { partitions: keeps.assignment, ..beat("a", 1) }), (2, None));
    assert_eq!((world.reported(beat("b", 2)), world.state()), ((2, Some(2)), GroupState::Stable));
}

#[test]
fn offsets_count_in_the_epoch_that_the_member_is_in() {
    let mut world = world(&[(TOPIC, 2)]);
    world.reported(join("a"));
    let from = |epoch| Caller { group: GROUP.into(), member: "a".into(), generation: epoch, instance: None };
    let mut commit = |epoch| match world.response_to(commit(from(epoch), 0, 5)) {
        GroupReply::Commit(result) => result,
        other => panic!("{other:?}"),
    };
    assert_eq!(commit(1), Ok(vec![Ok(())]));
    assert_eq!(commit(0), Err(GroupError::StaleMemberEpoch));
    assert_eq!(commit(-1), Err(GroupError::StaleMemberEpoch));
    assert_eq!(world.beat(beat("a", 7)), Err(GroupError::FencedMemberEpoch));
    assert_eq!(world.beat(beat("b", 1)), Err(GroupError::UnknownMember));
}

#[test]
fn member_with_a_stale_epoch_can_commit_partitions_held_since_that_epoch() {
    let mut world = world(&[(TOPIC, 4)]);
    let from = |epoch| Caller { group: GROUP.into(), member: "a".into(), generation: epoch, instance: None };
    world.reported(join("a"));
    world.reported(join("b"));
    let keeps = world.beat(beat("a", 1)).unwrap().assignment.unwrap();
    let kept = keeps.first().unwrap().index.get();
    let moved = partitions(0..4).difference(&keeps).next().unwrap().index.get();
    assert_eq!(world.reported(ConsumerHeartbeat { partitions: Some(keeps), ..beat("a", 1) }), (2, None));
    let stale = Err(GroupError::StaleMemberEpoch);
    for offset in [5, 6] {
        assert_eq!(world.commit(from(1), kept, offset), Ok(()));
        assert_eq!(world.commit(from(1), moved, offset), stale, "b may have it");
        assert_eq!(world.commit(from(3), kept, offset), stale, "no such epoch was told");
        world.restart();
    }
    world.reported(beat("b", -1));
    let (epoch, has) = world.reported(beat("a", 2));
    assert_eq!(has, Some(4));
    assert_eq!((world.commit(from(2), kept, 7), world.commit(from(2), moved, 7)), (Ok(()), stale));
    assert_eq!(world.commit(from(epoch), moved, 7), Ok(()));
}

#[test]
fn member_that_does_not_revoke_in_time_is_removed() {
    let mut world = world(&[(TOPIC, 2)]);
    world.reported(join("a"));
    world.reported(join("b"));
    world.reported(beat("a", 1));
    let mut epoch = 2;
    for _ in 0..13 {
        world.wait(HEARTBEAT_EVERY);
        epoch = world.beat(beat("b", epoch)).unwrap().epoch;
        let _ = world.beat(ConsumerHeartbeat { partitions: Some(partitions(0..2)), ..beat("a", 1) });
    }
    assert_eq!(world.beat(beat("a", 1)), Err(GroupError::UnknownMember));
    let everything = world.response_to(Request::DescribeConsumers(GROUP.into()));
    let GroupReply::DescribeConsumers(Ok(group)) = everything else { panic!("{everything:?}") };
    assert_eq!(group.members[0].assigned[0].partitions.len(), 2, "b has them now");
}

#[test]
fn a_static_member_that_is_back_in_time_disturbs_nobody() {
    let mut world = world(&[(TOPIC, 4)]);
    let join = |id, instance: &str| ConsumerHeartbeat { instance: Some(instance.into()), ..join(id) };
    let mine = world.beat(join("a", "1")).unwrap().assignment;
    assert_eq!(world.beat(join("b", "1")), Err(GroupError::UnreleasedInstance));
    let away = ConsumerHeartbeat { instance: Some("1".into()), ..beat("a", -2) };
    assert_eq!(world.reported(away), (-2, None));
    world.wait(SESSION / 2);
    let back = world.beat(join("b", "1")).unwrap();
    assert_eq!((back.epoch, back.assignment), (1, mine));
    let late = ConsumerHeartbeat { instance: Some("1".into()), ..beat("a", 1) };
    assert_eq!(world.beat(late), Err(GroupError::FencedInstance));
    world.wait(SESSION);
    assert_eq!(world.state(), GroupState::Empty);
}

#[test]
fn both_protocols_take_a_group_over_once_nobody_is_in_it() {
    let mut world = world(&[(TOPIC, 2)]);
    let classic = world.flush_alone(consumer("old"));
    assert_eq!(world.beat(join("a")), Err(GroupError::OtherProtocol), "its leader assigns no partitions");
    world.wait(SESSION);
    let (epoch, has) = world.reported(join("a"));
    assert!(epoch > classic.generation && has == Some(2));
    world.restart();
    assert_eq!(world.reported(beat("a", epoch)), (epoch, None));
    world.reported(beat("a", -1));
    let again = world.flush_alone(consumer("old"));
    assert!(again.generation > epoch);
    world.restart();
    let listed: Vec<_> = world.coordinator.list("", None).collect();
    assert_eq!((listed.len(), listed[0].kind, listed[0].members), (1, GroupType::Classic, 1));
}

#[test]
fn failed_join_leaves_the_group_to_the_other_protocol() {
    let mut world = world(&[(TOPIC, 2)]);
    world.flush_alone(consumer("old"));
    world.wait(SESSION);
    let wrong = ConsumerHeartbeat { pattern: Some("(".into()), ..join("a") };
    assert_eq!(world.beat(wrong), Err(GroupError::InvalidPattern));
    let kinds: Vec<_> = world.coordinator.list("", None).map(|group| group.kind).collect();
    assert_eq!(kinds, [GroupType::Classic]);
}

#[test]
fn static_members_that_have_stopped_can_start_with_the_other_protocol() {
    let mut world = world(&[(TOPIC, 2)]);
    let one = |beat: ConsumerHeartbeat| ConsumerHeartbeat { instance: Some("1".into()), ..beat };
    world.reported(one(join("a")));
    world.reported(one(beat("a", -2)));
    let joined = world.flush_alone(static_consumer("1"));
    world.restart();
    assert_eq!(world.commit(caller(&joined), 0, 5), Ok(()));
}

#[test]
fn offsets_stay_for_a_week_after_the_last_member_also_under_the_other_protocol() {
    const DAY: Duration = Duration::from_secs(24 * 60 * 60);
    let mut world = world(&[(TOPIC, 2)]);
    world.coordinator.settings.consumer_session_timeout = 30 * DAY;
    world.reported(join("a"));
    let from = Caller { group: GROUP.into(), member: "a".into(), generation: 1, instance: None };
    world.commit(from, 0, 5).unwrap();
    world.wait(8 * DAY);
    world.reported(beat("a", -1));
    // A classic member requests an id and then dies.
    world.send_request(Request::Join(consumer("old")));
    world.wait(DAY);
    world.restart();
    world.wait(DAY);
    assert_eq!(world.committed(0), Some(5));
}

#[test]
fn a_group_has_one_kind_also_where_the_log_refused_the_end_of_the_other() {
    let mut world = world(&[(TOPIC, 2)]);
    world.reported(join("a"));
    world.reported(beat("a", -1));
    world.is_slow = true;
    let ticket = world.join(consumer("old"));
    world.write(Err(GroupError::Unavailable));
    world.is_slow = false;
    let joined = world.joined(ticket).unwrap();
    let ticket = world.sync(&joined, &[(&joined.member, b"all")]);
    world.synced(ticket).unwrap();
    world.restart();
    assert_eq!(world.commit(caller(&joined), 0, 5), Ok(()));
}

#[test]
fn member_that_narrows_its_subscription_after_a_coordinator_move_releases_the_rest() {
    let mut world = world(&[(TOPIC, 2), ("bills", 2)]);
    let join = |id| ConsumerHeartbeat { topics: Some(vec![TOPIC.into(), "bills".into()]), ..join(id) };
    world.reported(join("a"));
    world.reported(join("b"));
    let keeps = world.beat(beat("a", 1)).unwrap().assignment;
    assert_eq!(world.reported(ConsumerHeartbeat { partitions: keeps, ..beat("a", 1) }), (2, None));
    assert_eq!((world.reported(beat("b", 2)), world.state()), ((2, Some(2)), GroupState::Stable));
    world.restart();
    // Of the two topics, the member is assigned the second.
    let less = ConsumerHeartbeat { topics: Some(vec![TOPIC.into()]), ..beat("a", 2) };
    assert_eq!((world.reported(less), world.state()), ((2, Some(0)), GroupState::Reconciling));
}

#[test]
fn member_that_widens_its_subscription_after_a_coordinator_move_gets_an_assignment() {
    let mut world = world(&[(TOPIC, 1), ("bills", 3)]);
    let both = |beat: ConsumerHeartbeat| ConsumerHeartbeat {
        topics: Some(vec![TOPIC.into(), "bills".into()]),
        ..beat
    };
    assert_eq!(world.reported(join("a")), (1, Some(1)));
    assert_eq!(world.reported(both(join("b"))), (2, Some(3)));
    assert_eq!((world.reported(beat("a", 1)), world.state()), ((2, None), GroupState::Stable));
    world.restart();
    assert_eq!(world.reported(both(beat("a", 2))), (3, None));
    assert_eq!(world.reported(beat("b", 2)), (2, Some(2)), "one of them is a's from now on");
}

#[test]
fn existing_member_cannot_grow_the_group_beyond_its_size_limit() {
    let mut world = world(&[(TOPIC, 1)]);
    world.reported(join("a"));
    let topics = (0..200_000).map(|number| format!("topic-{number}")).collect();
    let large = ConsumerHeartbeat { topics: Some(topics), ..beat("a", 1) };
    assert_eq!(world.beat(large), Err(GroupError::Full));
    assert_eq!(world.reported(beat("a", 1)), (1, None));
}

#[test]
fn members_of_a_group_that_reads_very_many_partitions_can_commit_and_others_can_join() {
    let mut world = world(&[(TOPIC, 50_000)]);
    assert_eq!(world.reported(join("a")), (1, Some(50_000)));
    let from = Caller { group: GROUP.into(), member: "a".into(), generation: 1, instance: None };
    assert_eq!(world.commit(from, 49_999, 7), Ok(()));
    assert_eq!(world.reported(join("b")), (2, Some(0)));
}

#[test]
fn heartbeat_response_waits_until_the_state_it_depends_on_is_durable() {
    let mut world = world(&[(TOPIC, 2)]);
    world.is_slow = true;
    // The client retries, as after a lost connection. Only the first batch contains the data it joined with.
    let tickets = [(); 2].map(|()| world.send_request(Request::ConsumerHeartbeat(join("a"))));
    world.write(Err(GroupError::Unavailable));
    world.write(Ok(()));
    world.is_slow = false;
    world.poll();
    let refused = Some(GroupReply::ConsumerHeartbeat(Err(GroupError::Unavailable)));
    assert_eq!(tickets.map(|ticket| world.take(ticket)), [refused.clone(), refused]);
    assert_eq!(world.reported(join("a")), (1, Some(2)));
    world.restart();
    assert_eq!(world.reported(beat("a", 1)), (1, None));
}

#[test]
fn members_are_removed_when_that_is_durable() {
    let mut world = world(&[(TOPIC, 2)]);
    world.reported(join("a"));
    world.is_slow = true;
    let members = vec![Leaving { member: "a".into(), instance: None }];
    let remove = Request::Leave(LeaveGroup { group: GROUP.into(), members });
    let ticket = world.send_request(remove.clone());
    assert_eq!(world.take(ticket), None);
    world.write(Err(GroupError::Unavailable));
    world.poll();
    assert_eq!(world.take(ticket), Some(GroupReply::Leave(Err(GroupError::Unavailable))));
    world.is_slow = false;
    assert_eq!(world.response_to(remove), GroupReply::Leave(Ok(vec![Err(GroupError::UnknownMember)])));
    world.restart();
    assert_eq!(world.beat(beat("a", 1)), Err(GroupError::UnknownMember));
}

#[test]
fn deleted_group_leaves_no_member_in_the_log() {
    let mut world = world(&[(TOPIC, 2)]);
    world.reported(join("a"));
    world.is_slow = true;
    world.send_request(Request::ConsumerHeartbeat(beat("a", -1)));
    world.write(Err(GroupError::Unavailable));
    world.is_slow = false;
    assert_eq!(world.response_to(Request::Delete(GROUP.into())), GroupReply::Delete(Ok(())));
    assert_eq!(world.reported(join("b")), (1, Some(2)));
    world.restart();
    assert_eq!(world.reported(beat("b", 1)), (1, None), "it shares them with nobody");
}

#[test]
fn instance_id_belongs_to_the_member_that_had_it_last() {
    let mut world = world(&[(TOPIC, 2)]);
    let one = |beat: ConsumerHeartbeat| ConsumerHeartbeat { instance: Some("1".into()), ..beat };
    world.reported(one(join("a")));
    world.is_slow = true;
    world.send_request(Request::ConsumerHeartbeat(one(beat("a", -1))));
    let ticket = world.send_request(Request::ConsumerHeartbeat(one(join("b"))));
    world.write(Err(GroupError::Unavailable));
    world.write(Ok(()));
    world.is_slow = false;
    world.poll();
    let refused = GroupReply::ConsumerHeartbeat(Err(GroupError::Unavailable));
    assert_eq!(world.take(ticket), Some(refused), "that a is gone is not written down");
    world.restart();
    assert_eq!(world.reported(one(join("b"))), (3, Some(2)));
}

#[test]
fn pattern_subscription_matches_existing_and_later_topics() {
    let mut world = world(&[("orders-eu", 1), ("bills", 7)]);
    let pattern = ConsumerHeartbeat { topics: None, pattern: Some("orders-.*".into()), ..join("a") };
    assert_eq!(world.reported(pattern), (1, Some(1)));
    world.topics.0.insert("orders-us".into(), TopicShape { id: TopicId([9; 16]), partitions: 3 });
    world.coordinator.handle_topic(world.now, TopicChange::Created { topic: "orders-us".into() });
    assert_eq!(world.reported(beat("a", 1)), (2, Some(4)));
    assert_eq!(world.reported(beat("a", 2)), (2, None));
}

#[test]
fn offsets_do_not_expire_before_patterns_are_resolved() {
    let mut world = world(&[(TOPIC, 1)]);
    let offset = CommitOffset { topic: TOPIC.into(), offset: Offset(7), ..CommitOffset::default() };
    let retention = Some(Duration::from_secs(590));
    world.response_to(Request::Commit(CommitOffsets { from: nobody(), offsets: vec![offset], retention }));
    world.wait(Duration::from_secs(595));
    // The coordinator has no time for anything but requests.
    world.steps = 0;
    world.send_request(Request::ConsumerHeartbeat(ConsumerHeartbeat {
        topics: None,
        pattern: Some("ord.*".into()),
        ..join("a")
    }));
    let span = Duration::from_secs(10);
    world.now = Now { mono: world.now.mono + span, wall: TimestampMs(world.now.wall.get() + 10_000) };
    world.coordinator.handle_time(world.now);
    world.poll();
    assert_eq!(world.committed(0), Some(7));
}

#[test]
fn new_partition_is_read_from_its_first_record_even_before_a_pattern_is_resolved() {
    let mut world = world(&[(TOPIC, 1)]);
    world.reported(ConsumerHeartbeat { topics: None, pattern: Some("ord.*".into()), ..join("a") });
    world.restart();
    let id = world.topics.0[TOPIC].id;
    let grown = TopicChange::Grown { topic: TOPIC.into(), id, partitions: 1..2 };
    world.coordinator.handle_topic(world.now, grown);
    world.poll();
    assert_eq!(world.committed(1), Some(0));
}

#[test]
fn members_joining_during_target_computation_share_the_next_round() {
    let mut world = world(&[(TOPIC, 1_000)]);
    world.steps = 1;
    let members: Vec<String> = (0..100).map(|number| format!("{number:02}")).collect();
    let tickets: Vec<_> =
        members.iter().map(|member| world.send_request(Request::ConsumerHeartbeat(join(member)))).collect();
    assert_eq!(world.take(tickets[99]), None);
    world.steps = usize::MAX;
    world.poll();
    let mut rounds = SortedSet::new();
    for ticket in tickets {
        let Some(GroupReply::ConsumerHeartbeat(Ok(heard))) = world.take(ticket) else { panic!("not heard") };
        rounds.insert(heard.epoch);
    }
    assert!(rounds.len() < 5 && rounds.contains(&100), "{rounds:?}");
}

#[test]
fn member_waiting_for_a_target_always_gets_a_response() {
    let mut world = world(&[(TOPIC, 1_000)]);
    world.steps = 1;
    let [gone, stays] = ["a", "b"].map(|member| world.send_request(Request::ConsumerHeartbeat(join(member))));
    world.send_request(Request::ConsumerHeartbeat(beat("a", -1)));
    world.steps = usize::MAX;
    world.poll();
    assert_eq!(world.take(gone), Some(GroupReply::ConsumerHeartbeat(Err(GroupError::UnknownMember))));
    let Some(GroupReply::ConsumerHeartbeat(Ok(heard))) = world.take(stays) else { panic!("not heard") };
    assert_eq!(
        world.reported(beat("b", heard.epoch)),
        (3, Some(1_000)),
        "also what the other one was to have"
    );
    world.steps = 1;
    let waits = world.send_request(Request::ConsumerHeartbeat(join("c")));
    world.restart();
    assert_eq!(world.take(waits), Some(GroupReply::ConsumerHeartbeat(Err(GroupError::NotCoordinator))));
}

#[derive(Clone, Debug)]
enum Step {
    Start(usize),
    Stop(usize),
    Crash(usize),
    /// Number of rounds in which all clients act, and the time that passes after each, in ms.
    Turns(u8, u16),
    /// The log completes this many batches, and optionally rejects the next one.
    Write(u8, bool),
    /// Sets whether log writes are delayed.
    Slow(bool),
    /// The coordinator moves.
    Restart,
    /// The topic gains a partition.
    Grow,
}

const CLIENTS: usize = 5;

fn step() -> impl Strategy<Value = Step> {
    prop_oneof![
        4 => (0..CLIENTS).prop_map(Step::Start),
        1 => (0..CLIENTS).prop_map(Step::Stop),
        1 => (0..CLIENTS).prop_map(Step::Crash),
        8 => (1..8_u8, prop_oneof![1..900_u16, 1..9_000_u16]).prop_map(|(turns, ms)| Step::Turns(turns, ms)),
        3 => (0..4_u8, prop::bool::weighted(0.3)).prop_map(|(batches, fails)| Step::Write(batches, fails)),
        1 => any::<bool>().prop_map(Step::Slow),
        1 => Just(Step::Restart),
        1 => Just(Step::Grow),
    ]
}

struct Run {
    world: World,
    clients: Vec<AssignedClient>,
}

impl Run {
    fn take(&mut self, step: &Step) {
        match *step {
            Step::Start(client) => self.clients[client].begin(),
            Step::Stop(client) => self.clients[client].stop(&mut self.world),
            Step::Crash(client) => self.clients[client].end(),
            Step::Turns(turns, ms) => {
                for _ in 0..turns {
                    self.turn();
                    self.world.wait(Duration::from_millis(ms.into()));
                }
            }
            Step::Write(batches, fails) => self.world.write_some(batches, fails),
            Step::Slow(is_slow) => self.world.set_slow(is_slow),
            Step::Restart => self.world.restart(),
            Step::Grow => {
                let topic = self.world.topics.0.get_mut(TOPIC).unwrap();
                let partitions = topic.partitions..topic.partitions + 1;
                topic.partitions += 1;
                let change = TopicChange::Grown { topic: TOPIC.into(), id: topic.id, partitions };
                self.world.coordinator.handle_topic(self.world.now, change);
                self.world.poll();
            }
        }
        self.check();
    }

    fn turn(&mut self) {
        for client in 0..CLIENTS {
            self.clients[client].turn(&mut self.world);
            self.check();
        }
    }

    /// Checks that no partition has two readers, and returns how many partitions are being read.
    fn check(&self) -> usize {
        let mut readers: SortedMap<PartitionId, usize> = SortedMap::new();
        for (index, client) in self.clients.iter().enumerate() {
            for partition in client.reads(self.world.now.mono) {
                let other = readers.insert(partition, index);
                assert_eq!(other, None, "two read {partition}: {:?}", self.clients);
            }
        }
        readers.len()
    }

    /// Ends all faults, then checks that every partition is soon read and that the log matches the coordinator's state.
    fn heal(&mut self) {
        self.world.is_slow = false;
        self.world.steps = usize::MAX;
        self.world.poll();
        self.clients[0].begin();
        let mut rounds = 0;
        loop {
            self.turn();
            let running = self.clients.iter().filter(|client| client.is_running);
            let epochs: SortedSet<i32> = running.map(|client| client.epoch).collect();
            let partitions = self.world.topics.0[TOPIC].partitions as usize;
            if self.check() == partitions && epochs.len() == 1 && self.world.state() == GroupState::Stable {
                break;
            }
            rounds += 1;
            assert!(rounds < 1_000, "after 500 s without faults: {:?}", self.clients);
            self.world.wait(Duration::from_millis(500));
        }
        let described = |world: &mut World| match world.response_to(Request::DescribeConsumers(GROUP.into()))
        {
            GroupReply::DescribeConsumers(Ok(group)) => group
                .members
                .into_iter()
                .map(|member| (member.id, member.epoch, member.topics))
                .collect::<Vec<_>>(),
            other => panic!("{other:?}"),
        };
        let before = described(&mut self.world);
        self.world.restart();
        assert_eq!(described(&mut self.world), before);
        for _ in 0..20 {
            self.turn();
            self.world.wait(Duration::from_secs(1));
        }
        assert_eq!(self.world.state(), GroupState::Stable);
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(500))]

    #[test]
    fn no_partition_has_two_readers_each_has_one_in_the_end_and_epochs_only_rise(
        steps in prop::collection::vec(step(), 1..100),
        // Steps of long-running work done at a time.
        pace in prop_oneof![Just(usize::MAX), 1..60_usize],
    ) {
        let clients = (0..CLIENTS).map(AssignedClient::new).collect();
        let mut run = Run { world: world(&[(TOPIC, 6)]), clients };
        run.world.steps = pace;
        steps.iter().for_each(|step| run.take(step));
        run.heal();
    }
}
