//! Tests of a member with a scripted coordinator.

use core::time::Duration;
use std::sync::Arc;

use ringmain_wire::collections::SortedMap;
use ringmain_wire::ids::{Offset, PartitionIndex, TimestampMs, TopicId};
use ringmain_wire::native::groups::{
    CommitOffsetsRequest, GroupErrorCode, GroupResponse, GroupResults, JoinGroupResponse, JoinedGroupMember,
    SyncGroupResponse,
};

use super::{Member, MemberSettings, PartitionCounts, Task};
use crate::core::Record;
use crate::core::group::{Partition, StartOffset};
use crate::error::{ClientError, Fault};

const SECOND: Duration = Duration::from_secs(1);

struct Desk {
    member: Member,
    now: Duration,
}

fn partition(index: u32) -> Partition {
    (Arc::from("orders"), PartitionIndex(index))
}

fn counted(partitions: u32) -> PartitionCounts {
    SortedMap::from([("orders".to_owned(), (TopicId([1; 16]), partitions))])
}

fn settings() -> MemberSettings {
    MemberSettings {
        client: "app".to_owned(),
        instance: None,
        commit_every: Some(5 * SECOND),
        session_timeout: 45 * SECOND,
        rebalance_timeout: 300 * SECOND,
        is_eager: false,
    }
}

impl Desk {
    fn new(settings: MemberSettings) -> Self {
        Self { member: Member::new("billing", vec!["orders".to_owned()], settings, 7), now: SECOND }
    }

    fn poll(&mut self) -> Task {
        self.member.poll_task(self.now)
    }

    /// Advances time as the member requests, until it returns a task other than waiting.
    fn next(&mut self) -> Task {
        for _ in 0..1_000 {
            match self.poll() {
                Task::Wait(Some(until)) => self.now = self.now.max(until),
                Task::Heartbeat(_) => self.hear(0),
                task => return task,
            }
        }
        panic!("it waits for ever: {:?}", self.member);
    }

    fn hear(&mut self, error: u16) {
        self.member.handle_heartbeat(self.now, Ok(GroupResponse { error }));
    }

    /// Joins as the sole member and leader, and gets two partitions.
    fn join(&mut self) {
        self.share_out(counted(2));
        assert_eq!(self.next(), Task::Begin(vec![(partition(0), None), (partition(1), None)]));
    }

    /// Joins as the sole member and leader, and assigns the partitions in `counted`.
    fn share_out(&mut self, counted: PartitionCounts) {
        let Task::Join(request) = self.next() else { panic!("it does not join") };
        let metadata = request.protocols[0].metadata.clone();
        let alone = JoinedGroupMember { member: "app-1".into(), instance: None, metadata };
        let joined = JoinGroupResponse {
            generation: 3,
            protocol: Some("range".into()),
            leader: "app-1".into(),
            member: "app-1".into(),
            members: vec![alone],
            ..JoinGroupResponse::default()
        };
        self.member.handle_joined(self.now, Ok(joined));
        let Task::Count(topics) = self.next() else { panic!("a leader shares out") };
        assert!(topics.iter().eq(["orders"]));
        self.member.handle_partition_counts(self.now, Ok(counted));
        let Task::Sync(mut request) = self.next() else { panic!("it does not sync") };
        let assignment = request.assignments.remove(0).assignment;
        self.member.handle_synced(self.now, Ok(SyncGroupResponse { error: 0, assignment }));
    }

    /// Starts reading the given partitions at the committed offset 10.
    fn begin(&mut self, partitions: &[u32]) {
        let begun = partitions.iter().map(|&index| StartOffset {
            partition: partition(index),
            offset: Offset(10),
            committed: Some(Offset(10)),
        });
        self.member.handle_started(self.now, Ok(begun.collect()));
        assert!(self.member.is_reading());
    }

    fn read(&mut self) {
        self.join();
        self.begin(&[0, 1]);
    }

    /// Returns the member's next task, skipping checks for whether its topics have grown.
    fn next_but_count(&mut self) -> Task {
        loop {
            match self.next() {
                Task::Count(_) => self.member.handle_partition_counts(self.now, Ok(counted(2))),
                task => return task,
            }
        }
    }

    /// Returns the member's next commit, and its offsets by partition.
    fn commit(&mut self) -> (CommitOffsetsRequest, Vec<(u32, i64)>) {
        let task = self.next();
        let Task::Commit(request) = task else { panic!("it wants {task:?}") };
        let offsets = request.offsets.iter().map(|it| (it.partition.get(), it.offset.get())).collect();
        (request, offsets)
    }

    fn committed(&mut self, request: &CommitOffsetsRequest, error: u16) -> Option<Result<(), ClientError>> {
        let results = vec![0; if error == 0 { request.offsets.len() } else { 0 }];
        self.member.handle_committed(self.now, request, Ok(GroupResults { error, results }))
    }
}

#[test]
fn a_member_joins_with_the_id_that_it_is_given() {
    let mut desk = Desk::new(settings());
    assert!(matches!(desk.poll(), Task::Join(request) if request.member.is_empty()));
    let error = GroupErrorCode::MemberIdRequired.number();
    let reported = JoinGroupResponse { error, member: "app-1".into(), ..JoinGroupResponse::default() };
    desk.member.handle_joined(desk.now, Ok(reported));
    assert!(matches!(desk.poll(), Task::Join(request) if request.member == "app-1"));
    desk.read();
}

#[test]
fn delivered_records_count_as_done_at_the_next_poll_and_are_committed_periodically() {
    let mut desk = Desk::new(settings());
    desk.read();
    desk.member.give(desk.now, &partition(1), Offset(15));
    let began = desk.now;
    while desk.now < began + 20 * SECOND {
        match desk.poll() {
            Task::Wait(Some(until)) => desk.now = desk.now.max(until),
            Task::Heartbeat(_) => desk.hear(0),
            Task::Count(_) => {
                desk.member.handle_partition_counts(desk.now, Ok(counted(2)));
            }
            task => panic!("nothing is done yet: {task:?}"),
        }
    }
    assert!(!desk.member.come_back(), "nobody waits for it");
    desk.member.handle_partition_counts(desk.now, Ok(counted(2)));
    let (request, offsets) = desk.commit();
    assert_eq!(offsets, [(1, 15)]);
    assert_eq!(desk.committed(&request, 0), Some(Ok(())));
    assert!(!matches!(desk.poll(), Task::Commit(_)));
}

#[test]
fn initial_position_is_committed_immediately() {
    let mut desk = Desk::new(MemberSettings { commit_every: None, ..settings() });
    desk.read();
    desk.member.mark_out_of_range(partition(0));
    assert_eq!(desk.next(), Task::Begin(vec![(partition(0), Some(Offset(10)))]));
    let begun = StartOffset { partition: partition(0), offset: Offset(90), committed: None };
    desk.member.handle_started(desk.now, Ok(vec![begun]));
    assert_eq!(desk.commit().1, [(0, 90)]);
}

#[test]
fn partition_unknown_to_its_node_is_looked_up_again() {
    let mut desk = Desk::new(settings());
    desk.join();
    assert_eq!(desk.member.pending(), [partition(0), partition(1)]);
    desk.begin(&[0]);
    let began = desk.now;
    for found in [&[][..], &[1]] {
        assert_eq!(desk.member.pending(), [partition(1)], "not all is read that it was given");
        assert_eq!(desk.next_but_count(), Task::Begin(vec![(partition(1), None)]));
        desk.begin(found);
    }
    assert_eq!(desk.member.partitions(), [partition(0), partition(1)]);
    assert!(desk.member.pending().is_empty());
    assert!((SECOND..2 * SECOND).contains(&(desk.now - began)), "not without a pause");
}

#[test]
fn member_waits_for_leaders_and_then_backs_off_its_lookups() {
    let mut desk = Desk::new(settings());
    desk.join();
    let given = desk.now;
    assert!(desk.member.waits_for_leaders(given + 4 * SECOND));
    desk.now = given + 5 * SECOND;
    assert!(!desk.member.waits_for_leaders(desk.now));
    desk.begin(&[0]);
    let began = desk.now;
    assert_eq!(desk.next_but_count(), Task::Begin(vec![(partition(1), None)]));
    assert!(desk.now - began >= 5 * SECOND, "{:?}", desk.now - began);
}

#[test]
fn partition_lost_during_another_lookup_is_looked_up_next() {
    let mut desk = Desk::new(settings());
    desk.read();
    let begun =
        |index| StartOffset { partition: partition(index), offset: Offset(90), committed: Some(Offset(90)) };
    desk.member.mark_out_of_range(partition(0));
    assert_eq!(desk.next(), Task::Begin(vec![(partition(0), Some(Offset(10)))]));
    desk.member.mark_out_of_range(partition(1));
    desk.member.handle_started(desk.now, Ok(vec![begun(0)]));
    assert_eq!(desk.next(), Task::Begin(vec![(partition(1), Some(Offset(10)))]));
    desk.member.handle_started(desk.now, Ok(vec![begun(1)]));
    assert!(!matches!(desk.next(), Task::Begin(_)));
}

#[test]
fn failed_lookup_is_not_resolved_by_the_next_assignment() {
    let mut desk = Desk::new(settings());
    desk.read();
    desk.member.mark_out_of_range(partition(0));
    let search = Task::Begin(vec![(partition(0), Some(Offset(10)))]);
    assert_eq!(desk.next(), search);
    desk.member.handle_started(desk.now, Err(ClientError::ConnectionLost { request: "offsets" }));
    // As after a rebalance that assigns nothing new.
    desk.begin(&[]);
    assert_eq!(desk.next(), search);
}

#[test]
fn commit_refused_for_a_partition_stays_pending() {
    let mut desk = Desk::new(settings());
    desk.read();
    desk.member.give(desk.now, &partition(0), Offset(12));
    desk.member.commit();
    let (request, offsets) = desk.commit();
    let results = GroupResults { error: 0, results: vec![GroupErrorCode::UnknownPartition.number()] };
    assert!(desk.member.handle_committed(desk.now, &request, Ok(results)).unwrap().is_err());
    desk.member.commit();
    assert_eq!(desk.commit().1, offsets);
}

#[test]
fn a_loop_that_repeats_a_commit_while_it_is_retriable_ends() {
    let mut desk = Desk::new(settings());
    desk.read();
    let faults =
        [5, 5, 6].map(|next| desk.member.commit_upto(&partition(7), Offset(next)).unwrap_err().fault());
    assert_eq!(faults, [Fault::Retriable, Fault::Caller, Fault::Retriable]);
}

#[test]
fn queued_record_does_not_count_as_taking_too_long() {
    let mut desk = Desk::new(settings());
    desk.read();
    let (topic, partition) = partition(0);
    let record = Record {
        topic,
        partition,
        offset: Offset(10),
        timestamp: TimestampMs(0),
        key: None,
        value: None,
        headers: Vec::new(),
    };
    let loan = desk.member.lend(desk.now, &record, Offset(11));
    let later = desk.now + 1_000 * SECOND;
    desk.member.set_begun(&loan, None);
    assert!(!desk.member.is_overdue(later));
    desk.member.set_begun(&loan, Some(later));
    assert_eq!([299, 300].map(|seconds| desk.member.is_overdue(later + seconds * SECOND)), [false, true]);
}

#[test]
fn a_rebalance_waits_for_the_program_and_commits_what_it_did() {
    let mut desk = Desk::new(settings());
    desk.read();
    desk.member.give(desk.now, &partition(0), Offset(12));
    desk.hear(GroupErrorCode::Rebalancing.number());
    assert!(!desk.member.is_reading(), "no more is given out");
    assert!(matches!(desk.poll(), Task::Wait(_)));
    assert!(desk.member.come_back(), "the member waits for it");
    assert_eq!(desk.next(), Task::Release { partitions: vec![partition(0), partition(1)], is_lost: false });
    assert!(!desk.member.handle_released(&[(partition(1), Offset(11))]));
    let (request, offsets) = desk.commit();
    assert_eq!(offsets, [(0, 12), (1, 11)]);
    // The coordinator's log is briefly unavailable.
    assert_eq!(desk.committed(&request, GroupErrorCode::Unavailable.number()), None);
    let (request, _) = desk.commit();
    desk.committed(&request, 0);
    assert!(matches!(desk.next(), Task::Join(request) if request.member == "app-1"));
}

#[test]
fn explicit_position_is_committed_without_waiting_for_the_batch() {
    let mut desk = Desk::new(MemberSettings { commit_every: None, ..settings() });
    desk.read();
    desk.member.give(desk.now, &partition(0), Offset(15));
    desk.hear(GroupErrorCode::Rebalancing.number());
    assert!(matches!(desk.poll(), Task::Wait(_)));
    // The application waits for this commit and cannot poll again until then.
    assert_eq!(desk.member.commit_upto(&partition(0), Offset(12)), Ok(()));
    let (request, offsets) = desk.commit();
    assert_eq!(offsets, [(0, 12)]);
    assert_eq!(desk.committed(&request, 0), Some(Ok(())));
    assert!(matches!(desk.poll(), Task::Wait(_)), "it still works on the others");
    desk.member.come_back();
    assert!(matches!(desk.next(), Task::Release { is_lost: false, .. }));
}

#[test]
fn application_that_batches_before_committing_survives_a_rebalance() {
    let mut desk = Desk::new(MemberSettings { commit_every: None, ..settings() });
    desk.read();
    desk.member.give(desk.now, &partition(0), Offset(15));
    assert_eq!(desk.member.commit_upto(&partition(0), Offset(12)), Ok(()));
    // The application waits for more records before it commits the rest.
    desk.member.come_back();
    desk.hear(GroupErrorCode::Rebalancing.number());
    assert!(matches!(desk.next(), Task::Release { is_lost: false, .. }));
    assert!(!desk.member.handle_released(&[]), "its next commit would be refused");
    assert_eq!(desk.commit().1, [(0, 12)], "others read the rest again");
}

#[test]
fn commit_does_not_rewind_the_progress_of_other_members() {
    let mut desk = Desk::new(MemberSettings { commit_every: None, ..settings() });
    desk.read();
    // A late commit for records from before the partition belonged to other members.
    assert!(desk.member.commit_upto(&partition(0), Offset(7)).is_err());
    desk.member.seek(partition(0), Offset(5));
    assert_eq!(desk.member.commit_upto(&partition(0), Offset(7)), Ok(()), "it is to be read again");
    assert_eq!(desk.commit().1, [(0, 7)]);
}

#[test]
fn rest_of_a_batch_is_not_delivered_after_its_partition_was_revoked() {
    let mut desk = Desk::new(settings());
    desk.read();
    desk.member.give(desk.now, &partition(0), Offset(12));
    assert!(desk.member.may_deliver_remainder());
    // The application holds no record for a while, and the group rebalances.
    desk.member.commit();
    desk.hear(GroupErrorCode::Rebalancing.number());
    assert!(matches!(desk.next(), Task::Release { is_lost: false, .. }));
    desk.member.handle_released(&[]);
    let (request, offsets) = desk.commit();
    assert_eq!(offsets, [(0, 12)]);
    desk.committed(&request, 0);
    desk.read();
    assert!(!desk.member.may_deliver_remainder(), "it is read again from 12 on");
}

#[test]
fn expelled_member_commits_nothing_and_rejoins_with_a_new_id() {
    let mut desk = Desk::new(settings());
    desk.read();
    desk.member.give(desk.now, &partition(0), Offset(12));
    desk.member.come_back();
    desk.hear(GroupErrorCode::UnknownMember.number());
    assert!(matches!(desk.next(), Task::Release { is_lost: true, .. }));
    assert!(desk.member.handle_released(&[]), "others read it again");
    assert!(matches!(desk.next(), Task::Join(request) if request.member.is_empty()));
}

#[test]
fn late_commit_is_reported_as_a_lost_partition_and_not_retried() {
    for code in [GroupErrorCode::StaleGeneration, GroupErrorCode::UnknownMember] {
        let mut desk = Desk::new(settings());
        desk.read();
        desk.member.give(desk.now, &partition(0), Offset(12));
        desk.member.commit();
        let (request, _) = desk.commit();
        assert!(desk.committed(&request, code.number()).unwrap().unwrap_err().is_partition_lost());
        assert!(matches!(desk.next(), Task::Release { is_lost: true, .. }));
    }
}

#[test]
fn a_program_that_takes_too_long_leaves_its_partitions_to_others_until_it_is_back() {
    let mut desk = Desk::new(MemberSettings { rebalance_timeout: 20 * SECOND, ..settings() });
    desk.read();
    let began = desk.now;
    desk.member.give(began, &partition(0), Offset(12));
    let task = loop {
        match desk.next() {
            Task::Count(_) => {
                desk.member.handle_partition_counts(desk.now, Ok(counted(2)));
            }
            task => break task,
        }
    };
    assert!(matches!(task, Task::Release { is_lost: true, .. }), "{task:?}");
    assert_eq!(desk.now, began + 20 * SECOND);
    desk.member.handle_released(&[]);
    assert!(matches!(desk.next(), Task::Leave(_)));
    desk.member.handle_left(desk.now, None);
    assert_eq!(desk.poll(), Task::Wait(None));
    assert!(desk.member.come_back());
    assert!(matches!(desk.next(), Task::Join(_)));
}

#[test]
fn leader_reassigns_when_a_topic_has_grown() {
    let mut desk = Desk::new(settings());
    desk.read();
    let Task::Count(_) = desk.next() else { panic!("it does not look") };
    desk.member.handle_partition_counts(desk.now, Ok(counted(3)));
    assert!(matches!(desk.next(), Task::Release { is_lost: false, .. }));
    desk.member.handle_released(&[]);
    assert!(matches!(desk.next(), Task::Join(request) if request.reason.is_some()));
}

#[test]
fn leader_reassigns_when_a_topic_was_recreated() {
    let mut desk = Desk::new(settings());
    desk.read();
    let Task::Count(_) = desk.next() else { panic!("it does not look") };
    let again = SortedMap::from([("orders".to_owned(), (TopicId([2; 16]), 2))]);
    desk.member.handle_partition_counts(desk.now, Ok(again));
    assert!(matches!(desk.next(), Task::Release { is_lost: false, .. }));
}

#[test]
fn a_leader_that_has_lost_a_topic_reads_the_next_one_of_that_name_within_a_second() {
    let mut desk = Desk::new(settings());
    desk.read();
    let began = desk.now;
    desk.member.handle_topic_deleted(began, &partition(0));
    // The queried node learns of the topic's deletion slightly later.
    for found in [counted(2), PartitionCounts::new()] {
        let Task::Count(_) = desk.next() else { panic!("it does not look") };
        desk.member.handle_partition_counts(desk.now, Ok(found));
    }
    assert!(matches!(desk.next(), Task::Release { is_lost: false, .. }));
    assert!(desk.now - began <= SECOND, "{:?}", desk.now - began);
    desk.member.handle_released(&[]);

    desk.share_out(PartitionCounts::new());
    assert_eq!(desk.next(), Task::Begin(Vec::new()));
    desk.begin(&[]);
    let created = desk.now;
    let Task::Count(_) = desk.next() else { panic!("it does not look") };
    desk.member.handle_partition_counts(desk.now, Ok(counted(2)));
    assert!(matches!(desk.next(), Task::Release { is_lost: false, .. }));
    assert!(desk.now - created <= SECOND, "{:?}", desk.now - created);
    desk.member.handle_released(&[]);

    // Once all topics exist, the member checks at the normal interval again.
    desk.read();
    let began = desk.now;
    let Task::Count(_) = desk.next() else { panic!("it does not look") };
    assert!(desk.now - began > 4 * SECOND);
}

#[test]
fn nothing_is_committed_of_a_topic_that_is_gone() {
    let mut desk = Desk::new(settings());
    desk.read();
    for (index, next) in [(0, 12), (1, 13)] {
        desk.member.give(desk.now, &partition(index), Offset(next));
    }
    desk.member.handle_topic_deleted(desk.now, &partition(0));
    desk.member.commit();
    let (request, offsets) = desk.commit();
    assert_eq!(offsets, [(1, 13)], "the next topic of that name would be read from there on");
    desk.committed(&request, 0);
    desk.hear(GroupErrorCode::Rebalancing.number());
    assert!(matches!(desk.next(), Task::Release { is_lost: false, .. }));
    desk.member.handle_released(&[]);
    assert!(matches!(desk.next(), Task::Join(_)), "nor in the last moment");
}

#[test]
fn after_a_session_without_coordinator_contact_others_may_own_the_partitions() {
    let mut desk = Desk::new(settings());
    desk.read();
    let began = desk.now;
    let lost = || ClientError::timed_out("group_heartbeat");
    let task = loop {
        match desk.poll() {
            Task::Wait(Some(until)) => desk.now = desk.now.max(until),
            Task::Heartbeat(_) => desk.member.handle_heartbeat(desk.now, Err(lost())),
            Task::Count(_) => desk.member.handle_partition_counts(desk.now, Err(lost())),
            task => break task,
        }
    };
    assert!(matches!(task, Task::Release { is_lost: true, .. }), "{task:?}");
    assert!((44 * SECOND..47 * SECOND).contains(&(desk.now - began)), "{:?}", desk.now - began);
}

#[test]
fn leaving_member_commits_first_and_a_static_member_only_stops() {
    for (instance, leaves) in [(None, true), (Some("one".to_owned()), false)] {
        let mut desk = Desk::new(MemberSettings { instance, ..settings() });
        desk.read();
        desk.member.give(desk.now, &partition(0), Offset(12));
        desk.member.come_back();
        desk.member.leave();
        assert!(matches!(desk.next(), Task::Release { is_lost: false, .. }));
        desk.member.handle_released(&[]);
        let (request, offsets) = desk.commit();
        assert_eq!(offsets, [(0, 12)]);
        desk.committed(&request, 0);
        if leaves {
            assert!(matches!(desk.next(), Task::Leave(_)));
            desk.member.handle_left(desk.now, None);
        }
        assert_eq!(desk.next(), Task::End);
        assert_eq!(desk.member.failure(), None);
    }
}

#[test]
fn leaving_member_retries_its_commit_as_usual_while_the_coordinator_is_away() {
    let mut desk = Desk::new(settings());
    desk.read();
    desk.member.give(desk.now, &partition(0), Offset(12));
    desk.member.come_back();
    for _ in 0..5 {
        desk.hear(GroupErrorCode::NotCoordinator.number());
    }
    desk.member.leave();
    assert!(matches!(desk.poll(), Task::Release { is_lost: false, .. }));
    desk.member.handle_released(&[]);
    let (request, offsets) = desk.commit();
    assert_eq!(offsets, [(0, 12)]);
    assert_eq!(desk.committed(&request, GroupErrorCode::NotCoordinator.number()), None, "it is tried again");
}

#[test]
fn leaving_member_stops_retrying_its_commit_when_its_session_ends() {
    let mut desk = Desk::new(settings());
    desk.read();
    desk.member.give(desk.now, &partition(0), Offset(12));
    desk.member.come_back();
    desk.member.leave();
    assert!(matches!(desk.next(), Task::Release { is_lost: false, .. }));
    desk.member.handle_released(&[]);
    for is_given_up in [false, true] {
        let (request, _) = desk.commit();
        desk.now += 30 * SECOND;
        let lost = ClientError::timed_out("commit_offsets");
        let reported = desk.member.handle_committed(desk.now, &request, Err(lost));
        assert_eq!(reported.is_some(), is_given_up);
    }
    assert!(matches!(desk.next(), Task::Leave(_)));
}

#[test]
fn fatal_error_ends_the_member_with_the_reason() {
    let mut desk = Desk::new(settings());
    let Task::Join(_) = desk.poll() else { panic!("it does not join") };
    let error = GroupErrorCode::InconsistentProtocol.number();
    desk.member.handle_joined(desk.now, Ok(JoinGroupResponse { error, ..JoinGroupResponse::default() }));
    assert_eq!(desk.next(), Task::End);
    assert!(desk.member.failure().is_some_and(|error| error.to_string().contains("roundrobin")));
}
