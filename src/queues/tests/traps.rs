//! Defects that other implementations of share groups have had. `tests/sim/mutations/queues/` has patches that introduce them.

use ringmain_base::connection::ConnectionId;
use ringmain_metadata::share_settings::OffsetReset;
use ringmain_wire::batch::{Marker, blanks, stamp};
use ringmain_wire::ids::ShardId;
use ringmain_wire::native::queues::AcknowledgeType::{Accept, Reject, Release};
use ringmain_wire::native::queues::{QueueFetchRequest, STATE_NOT_STORED, dead_letter};

use super::*;
use crate::cache::DECOMPRESSED_BYTES_MAX;
use crate::{ClientFetch, ClientId, FetchEffect, Fetches, SessionRequest};

const LONG_WAIT_MS: u32 = 30_000;

fn with_records(records: u32) -> World {
    let mut world = World::without_backoff();
    world.log.settings.dead_letter_topic = Some("failed".to_owned());
    world.produce(records);
    world
}

fn append(world: &mut World, mut batch: Vec<u8>) {
    stamp(&mut batch, world.log.end, world.log.epoch);
    world.log.end = BatchHeader::parse(&batch).unwrap().next_offset();
    world.log.batches.push(batch.into());
}

#[test]
fn a_reload_within_a_batch_delivers_each_unfinished_record_once() {
    let mut world = with_records(6);
    world.fetch("a", 4);
    world.acknowledge("a", &[0, 2], Accept);
    world.elect_without_locks();
    assert_eq!(world.fetch("b", 9), [(1, 1), (3, 1), (4, 1), (5, 1)]);
}

#[test]
fn a_member_that_leaves_releases_its_records_between_those_of_others() {
    let mut world = with_records(3);
    for member in ["a", "b", "a"] {
        world.fetch(member, 1);
    }
    world.send(LeaderOperation::Acknowledge { member: "a".to_owned(), ranges: Vec::new(), is_last: true });
    assert_eq!(world.fetch("c", 9), [(0, 2), (2, 2)]);
}

#[test]
fn locks_outlast_a_long_time_without_requests() {
    let mut world = with_records(1);
    world.log.settings.lock_duration = Duration::from_secs(3_600);
    world.fetch("a", 1);
    world.pass(Duration::from_secs(3_000));
    assert_eq!(world.acknowledge("a", &[0], Accept), Some(ShareReply::Done));
}

#[test]
fn a_waiting_fetch_wakes_on_accept_release_expiry_and_the_end_of_a_delay() {
    let (mut world, second) = (with_records(2), Duration::from_secs(1));
    (world.log.settings.locks_max, world.log.settings.lock_duration) = (1, second);
    world.fetch("a", 1);
    let [b, c, d, e] = ["b", "c", "d", "e"].map(|member| world.start_fetch(member, 1, LONG_WAIT_MS));
    world.acknowledge("a", &[0], Accept);
    assert_eq!(world.acquired(b), [(1, 1)]);
    world.acknowledge("b", &[1], Release);
    assert_eq!(world.acquired(c), [(1, 2)]);
    world.pass(second);
    assert_eq!(world.acquired(d), [(1, 3)]);
    (world.log.settings.backoff, world.log.settings.backoff_delay) = (BackoffMode::Fixed, second / 2);
    world.acknowledge("d", &[1], Release);
    assert_eq!(world.replies.get(&e), None);
    world.pass(second * 3 / 4);
    assert_eq!(world.acquired(e), [(1, 4)]);
}

#[test]
fn a_loaded_state_that_fills_the_limit_is_delivered() {
    let mut world = with_records(5);
    world.log.settings.locks_max = 2;
    world.fetch("a", 9);
    world.acknowledge("a", &[0], Release);
    world.elect_without_locks();
    assert_eq!(world.fetch("b", 9), [(0, 2), (1, 1)]);
}

#[test]
fn no_fetch_waits_at_a_former_leader() {
    let mut world = World::default();
    let ticket = world.start_fetch("a", 1, LONG_WAIT_MS);
    world.log.is_follower = true;
    world.leader.handle_leadership_change(&world.log);
    world.pass(Duration::ZERO);
    assert_eq!(world.replies.get(&ticket), Some(&QueueError::NotLeader.into()));
}

#[test]
fn released_records_that_compaction_removes_are_finished() {
    let mut world = with_records(2);
    world.fetch("a", 2);
    world.acknowledge("a", &[0, 1], Release);
    world.produce(1);
    world.log.batches.remove(0);
    world.log.is_compacted = true;
    world.elect();
    assert_eq!(world.fetch("a", 9), [(2, 1)]);
    assert_eq!(world.stored.map(|stored| (stored.start(), stored.expired)), Some((Offset(2), 2)));
}

#[test]
fn the_lag_is_known_after_a_reset() {
    let mut world = with_records(5);
    let ticket = world.send(LeaderOperation::Describe(2, ShareSnapshot::starting_at(Offset(2))));
    assert!(matches!(&world.replies[&ticket], ShareReply::Progress(progress) if progress.lag == Some(3)));
    let ticket = world.send(LeaderOperation::Describe(2, ShareSnapshot::starting_at(Offset(9))));
    assert!(matches!(&world.replies[&ticket], ShareReply::Truncated(_)));
}

#[test]
fn a_seek_stops_at_the_committed_records_once_the_leader_knows_them() {
    let mut world = with_records(5);
    world.log.uncommitted = 2;
    let seek = || LeaderOperation::Describe(0, ShareSnapshot::starting_at(Offset(9)));
    let ticket = world.send(seek());
    assert!(matches!(&world.replies[&ticket], ShareReply::Progress(it) if it.start == Offset(3)));
    world.elect();
    let ticket = world.send(seek());
    assert_eq!(world.replies[&ticket], QueueError::Loading.into());
}

#[test]
fn a_transfer_waits_until_the_newest_locks_are_stored_and_none_are_added() {
    let mut world = with_records(2);
    assert_eq!(world.fetch("a", 1), [(0, 1)]);
    let prepare = |world: &mut World| {
        let is_ready = world.leader.prepare_transfer(world.now(), &world.log, PartitionId::default());
        world.pass(Duration::from_millis(25));
        is_ready
    };
    (world.log.is_transferring, world.is_coordinator_down) = (true, true);
    let waiting = world.start_fetch("b", 1, 0);
    assert!(!prepare(&mut world));
    world.is_coordinator_down = false;
    assert!(!prepare(&mut world) && prepare(&mut world));
    let stored = Vec::from_iter(world.timers.iter().map(|it| (it.first, it.records, it.holder.as_deref())));
    assert_eq!((stored, world.replies.get(&waiting)), (vec![(Offset(0), 1, Some("a"))], None));

    assert_eq!(world.acknowledge("a", &[0], Accept), None);
    assert_eq!(world.timers.len(), 1, "the next leader gets the acknowledgement");

    // The transfer is given up.
    world.log.is_transferring = false;
    world.pass(Duration::from_millis(25));
    assert_eq!(world.acquired(waiting), [(1, 1)]);
    assert_eq!(world.replies[&world.last_ticket], ShareReply::Done);
}

#[test]
fn a_leader_that_changes_its_replicas_keeps_its_locks_and_acknowledgements() {
    let mut world = with_records(3);
    assert_eq!(world.fetch("a", 2), [(0, 1), (1, 1)]);
    world.is_coordinator_down = true;
    assert_eq!(world.acknowledge("a", &[0], Accept), None);
    let accepted = world.last_ticket;
    world.begin_epoch();
    world.is_coordinator_down = false;
    world.pass(Duration::from_millis(50));
    assert_eq!(world.replies[&accepted], ShareReply::Done);
    assert_eq!(world.fetch("b", 9), [(2, 1)]);
}

#[test]
fn a_fetch_whose_records_are_not_read_in_time_fails() {
    let mut world = with_records(1);
    world.read_failure = Some(|| ReadResult::Unavailable);
    let ticket = world.start_fetch("a", 1, 0);
    world.pass(Duration::from_secs(2));
    assert_eq!(world.replies[&ticket], QueueError::Unavailable.into());
}

#[test]
fn a_failed_acknowledgement_changes_nothing() {
    let mut world = with_records(2);
    world.fetch("a", 1);
    world.fetch("b", 1);
    assert_eq!(world.acknowledge("a", &[0, 1], Accept), Some(QueueError::LockNotHeld.into()));
    world.pass(world.log.settings.lock_duration);
    assert_eq!(world.fetch("c", 9), [(0, 2), (1, 2)]);
}

#[test]
fn an_acknowledgement_is_not_confirmed_before_it_is_stored() {
    let mut world = with_records(1);
    world.fetch("a", 1);
    world.is_coordinator_down = true;
    assert_eq!(world.acknowledge("a", &[0], Accept), None);
    world.is_coordinator_down = false;
    world.pass(Duration::from_secs(1));
    assert_eq!(world.replies[&world.last_ticket], ShareReply::Done);
    assert_eq!(world.stored.unwrap().start(), Offset(1));
}

#[test]
fn a_state_that_cannot_be_stored_or_loaded_is_reported_with_its_durable_lag() {
    let describe = |world: &mut World| {
        let ticket = world.send(LeaderOperation::Describe(1, world.stored.clone().unwrap()));
        let ShareReply::Progress(it) = &world.replies[&ticket] else { panic!("no progress") };
        (it.start, it.lag, it.problem.as_ref().is_some_and(|it| it.starts_with(STATE_NOT_STORED)))
    };
    let mut world = with_records(3);
    world.fetch("a", 3);
    world.acknowledge("a", &[0], Accept);
    world.is_coordinator_down = true;
    world.acknowledge("a", &[1, 2], Accept);
    world.pass(Duration::from_secs(3));
    assert_eq!(describe(&mut world), (Offset(1), Some(2), true));
    world.elect();
    let ticket = world.start_fetch("a", 1, 0);
    world.pass(Duration::from_secs(3));
    assert_eq!(world.replies[&ticket], QueueError::Unavailable.into());
    assert_eq!(describe(&mut world), (Offset(1), Some(2), true));
    world.is_coordinator_down = false;
    world.pass(Duration::from_secs(1));
    assert_eq!(describe(&mut world), (Offset(1), Some(2), false));
}

#[test]
fn a_record_that_is_redriven_for_another_queue_is_skipped_also_in_a_copy_without_its_transaction() {
    for codec in [Codec::None, Codec::Gzip] {
        let mut world = with_records(1);
        let mut builder = BatchBuilder::new(codec);
        for only in ["jobs/others", "jobs/workers"] {
            builder.append(
                TimestampMs(0),
                None,
                Some(b"job"),
                &[(dead_letter::ONLY_GROUP.as_bytes(), Some(only.as_bytes()))],
            );
        }
        append(&mut world, builder.finish().unwrap().to_vec());
        assert_eq!(world.fetch("a", 9), [(0, 1), (2, 1)]);
    }
}

#[test]
fn offsets_of_a_lost_tail_are_delivered_when_they_are_used_again() {
    let mut world = with_records(1);
    world.produce(1);
    world.fetch("a", 2);
    world.acknowledge("a", &[0, 1], Accept);
    world.log.batches.pop();
    world.log.end = Offset(1);
    world.elect();
    world.produce(2);
    assert_eq!(world.fetch("a", 9), [(1, 1), (2, 1)]);
}

#[test]
fn a_record_beyond_the_decompression_limit_gets_a_letter_without_a_copy() {
    let (mut world, mut builder) = (with_records(1), BatchBuilder::new(Codec::Zstd));
    builder.append(TimestampMs(0), None, Some(&vec![0; DECOMPRESSED_BYTES_MAX + 1]), &[]);
    append(&mut world, builder.finish().unwrap().to_vec());
    world.fetch("a", 2);
    world.acknowledge("a", &[0, 1], Reject);
    let reader = RecordReader::new(&world.letters[0], 4096).unwrap();
    let omitted = reader
        .records()
        .map(|it| it.unwrap().headers.any(|(name, _)| name == dead_letter::OMITTED.as_bytes()));
    assert_eq!(omitted.collect::<Vec<_>>(), [false, true]);
    assert_eq!(world.leader.counters().dropped, 1);
}

#[test]
fn batches_of_dead_letters_fit_their_topic() {
    let mut world = with_records(100);
    let (_, bytes_max) =
        world.log.dead_letter_target(PartitionId::default(), Some("failed")).unwrap().unwrap();
    world.fetch("a", 100);
    world.acknowledge("a", &Vec::from_iter(0..100), Reject);
    let letters =
        world.letters.iter().map(|batch| RecordReader::new(batch, bytes_max).unwrap().header().records);
    assert_eq!(letters.sum::<u32>(), 100);
}

#[test]
fn markers_and_empty_batches_are_finished_without_a_delivery() {
    let mut world = with_records(1);
    append(&mut world, blanks(Offset(1)..Offset(100_000)));
    append(&mut world, Marker::OF_NO_TRANSACTION.encode(TimestampMs(0)).to_vec());
    assert_eq!(world.fetch("a", 9), [(0, 1)]);
    assert_eq!(world.stored.unwrap().next, world.log.end);
}

#[test]
fn a_first_start_waits_for_current_settings() {
    let mut world = with_records(1);
    (world.log.has_stale_metadata, world.log.settings.offset_reset) = (true, OffsetReset::Latest);
    let ticket = world.start_fetch("a", 1, LONG_WAIT_MS);
    (world.log.has_stale_metadata, world.log.settings.offset_reset) = (false, OffsetReset::Earliest);
    world.pass(Duration::from_secs(1));
    assert_eq!(world.acquired(ticket), [(0, 1)]);
}

/// The share sessions of one member, in front of a leader.
struct Member {
    world: World,
    fetches: Fetches,
}

const fn client(slot: u32) -> ClientId {
    (ShardId(0), ConnectionId { slot, generation: 0 })
}

impl Member {
    /// Opens a session on connection 1, and acquires offset 0 of three.
    fn with_session() -> Self {
        let mut member = Self { world: with_records(3), fetches: Fetches::default() };
        assert_eq!(member.fetch(1, 0, None), Ok(Some(0)));
        member
    }

    /// Sends a `ShareFetch` for one record, and returns its offset.
    fn fetch(
        &mut self,
        connection: u32,
        epoch: i32,
        accepted: Option<i64>,
    ) -> Result<Option<i64>, QueueError> {
        let accepted = accepted.map(Offset).map(|first| Acknowledgement { first, last: first, kind: Accept });
        let request = QueueFetchRequest {
            member: "a".to_owned(),
            partitions: vec![(PartitionId::default(), Vec::from_iter(accepted))],
            records_max: 1,
            ..QueueFetchRequest::default()
        };
        let session = Some(SessionRequest { epoch, is_fetch: true, ..SessionRequest::default() });
        self.fetches.handle_fetch(ClientFetch {
            client: client(connection),
            ticket: self.world.last_ticket,
            request,
            session,
            failure: None,
        });
        Ok(self.run().unwrap()?.first().and_then(|(result, _)| Some(result.acquired.first()?.first.0)))
    }

    fn disconnect(&mut self, connection: u32) {
        self.fetches.handle_disconnect(client(connection));
        self.run();
    }

    fn run(&mut self) -> Option<crate::Fetched> {
        let (now, mut response) = (self.world.time, None);
        while let Some(effect) = self.fetches.poll_effect(now) {
            match effect {
                FetchEffect::Send { step, operation, .. } => {
                    let ticket = self.world.send(operation);
                    if let Some(step) = step {
                        self.fetches.handle_reply(now, step, self.world.replies[&ticket].clone(), Vec::new());
                    }
                }
                FetchEffect::Respond(.., fetched) => response = Some(fetched),
            }
        }
        response
    }
}

/// Returns a native member whose connection has closed while a record was on its way. The lock is stored.
fn with_undelivered_record() -> Member {
    let mut member = Member { world: with_records(1), fetches: Fetches::default() };
    let partitions = vec![(PartitionId::default(), Vec::new())];
    let request = QueueFetchRequest {
        member: "a".to_owned(),
        partitions,
        records_max: 1,
        ..QueueFetchRequest::default()
    };
    member.fetches.handle_fetch(ClientFetch {
        client: client(1),
        ticket: 1,
        request,
        session: None,
        failure: None,
    });
    let Some(FetchEffect::Send { step: Some(step), operation, .. }) = member.fetches.poll_effect(Mono(0))
    else {
        panic!("it acquires")
    };
    let ticket = member.world.send(operation);
    member.world.pass(Duration::from_millis(100));
    assert_eq!(member.world.timers.len(), 1);

    member.fetches.handle_disconnect(client(1));
    member.fetches.handle_reply(Mono(0), step, member.world.replies[&ticket].clone(), Vec::new());
    member
}

#[test]
fn a_repeated_return_does_not_unlock_a_later_delivery() {
    let mut member = with_undelivered_record();
    while let Some(FetchEffect::Send { step, operation, .. }) = member.fetches.poll_effect(Mono(0)) {
        member.world.send(operation);
        if let Some(step) = step {
            // The response is lost.
            member.fetches.handle_reply(Mono(0), step, QueueError::NotLeader.into(), Vec::new());
        }
    }
    assert_eq!(member.world.fetch("a", 1), [(0, 1)]);
    member.run();
    assert_eq!(member.world.fetch("b", 1), []);
}

#[test]
fn records_that_no_worker_gets_are_returned_to_the_next_leader() {
    let mut member = with_undelivered_record();
    member.world.log.is_follower = true;
    member.run();
    member.world.log.is_follower = false;
    member.world.pass(Duration::from_millis(100));
    member.run();
    assert_eq!(member.world.fetch("b", 1), [(0, 1)]);
}

#[test]
fn only_its_own_connection_ends_a_session() {
    let mut member = Member::with_session();
    assert_eq!(member.fetch(2, 0, None), Ok(Some(1)));
    member.disconnect(1);
    assert_eq!(member.fetch(2, 1, None), Ok(Some(2)));
    member.disconnect(2);
    assert_eq!(member.world.fetch("b", 9), [(0, 2), (1, 2), (2, 2)]);
}

#[test]
fn closing_a_session_releases_its_records_and_acquires_none() {
    let mut member = Member::with_session();
    assert_eq!(member.fetch(1, -1, None), Ok(None));
    assert_eq!(member.world.fetch("b", 9), [(0, 2), (1, 1), (2, 1)]);
}

#[test]
fn a_fetch_with_acknowledgements_raises_the_epoch_once() {
    let mut member = Member::with_session();
    assert_eq!(member.fetch(1, 1, Some(0)), Ok(Some(1)));
    assert_eq!(member.fetch(1, 2, Some(1)), Ok(Some(2)));
    assert_eq!(member.fetch(1, 2, None), Err(QueueError::InvalidSessionEpoch));
}

#[test]
fn nothing_remains_of_finished_fetches_and_sessions() {
    let mut member = Member::with_session();
    member.disconnect(1);
    assert_eq!(format!("{:?}", member.fetches), format!("{:?}", Fetches::default()));
}

#[test]
fn a_damaged_batch_is_the_partitions_problem_until_it_can_be_read() {
    let problem = |world: &mut World| {
        let ticket = world.send(LeaderOperation::Describe(1, ShareSnapshot::starting_at(Offset::ZERO)));
        let ShareReply::Progress(it) = &world.replies[&ticket] else { panic!("no progress") };
        it.problem.clone()
    };
    let mut world = with_records(2);
    assert_eq!(world.fetch("a", 1), [(0, 1)]);
    world.read_failure = Some(|| ReadResult::Unreadable);
    world.pass(Duration::from_secs(6));
    let ticket = world.start_fetch("a", 1, 0);
    assert_eq!(world.replies[&ticket], QueueError::Unreadable.into());
    assert_eq!(problem(&mut world).unwrap(), "the log cannot be read at offset 1");
    world.read_failure = None;
    world.pass(Duration::from_secs(1));
    assert_eq!((world.fetch("a", 1), problem(&mut world)), (vec![(1, 1)], None));
    world.read_failure = Some(|| ReadResult::Unavailable);
    world.produce(1);
    world.start_fetch("a", 1, 20_000);
    assert_eq!(problem(&mut world), None);
    world.pass(Duration::from_secs(11));
    assert_eq!(problem(&mut world).unwrap(), "the log cannot be read at offset 2");

    let mut world = with_records(2);
    world.log.is_damaged = true;
    assert_eq!(problem(&mut world).unwrap(), "the log cannot be read at offset 2");
}

#[test]
fn the_second_of_two_attempts_is_alone() {
    let mut world = with_records(3);
    world.log.settings.delivery_limit = 2;
    world.fetch("a", 9);
    world.pass(world.log.settings.lock_duration);
    assert_eq!(world.fetch("b", 9), [(0, 2)]);
}

#[test]
fn by_default_the_retries_of_a_job_outlast_an_outage_of_twenty_seconds() {
    let mut world = World::default();
    world.produce(1);
    for _ in 0..200 {
        if !world.fetch("a", 1).is_empty() {
            world.acknowledge("a", &[0], Release);
        }
        world.pass(Duration::from_millis(100));
    }
    assert_eq!(world.leader.counters().failed, 0);
    world.pass(Duration::from_secs(20));
    assert_eq!(world.fetch("a", 1), [(0, 5)]);
}

#[test]
fn a_kafka_client_that_finds_no_state_gets_the_waiting_jobs() {
    let mut world = World::default();
    world.produce(2);
    let fetch = Acquire { member: "a".to_owned(), records_max: 9, bytes_max: u32::MAX, ..Acquire::default() };
    let ticket = world.send(LeaderOperation::Acquire(fetch));
    assert_eq!(world.acquired(ticket), [(0, 1), (1, 1)]);
}

#[test]
fn a_failed_job_stays_unfinished_until_the_default_dead_letter_topic_has_its_letter() {
    let mut world = World { is_controller_down: true, ..World::default() };
    world.produce(1);
    world.fetch("a", 1);
    world.acknowledge("a", &[0], Reject);
    world.pass(Duration::from_secs(1));
    assert_eq!((world.stored.as_ref().unwrap().start(), world.leader.stuck_dead_letters()), (Offset(0), 1));
    world.is_controller_down = false;
    (0..2).for_each(|_| world.pass(Duration::from_secs(1)));
    assert_eq!((world.stored.as_ref().unwrap().start(), world.letters.len()), (Offset(1), 1));
}
