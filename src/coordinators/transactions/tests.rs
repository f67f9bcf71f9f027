//! Tests of a transaction coordinator with a failing log, unresponsive partitions and successor coordinators.

use core::time::Duration;

use ringmain_base::time::{Mono, Now};
use ringmain_wire::batch::{BatchBuilder, BatchHeader, Codec, Marker, stamp};
use ringmain_wire::ids::{
    LeaderEpoch, Offset, PartitionIndex, ProducerEpoch, ProducerId, TimestampMs, TopicId,
};
use ringmain_wire::native::transactions::{
    AbortTarget, Incarnation, TransactionErrorCode as Code, TransactionTopic,
};
use ringmain_wire::peer::{TransactionReply, TransactionalIdAction as Action};

use super::coordinator::{Coordinator, Delivery};
use super::rules;
use super::transaction::Transaction;
use super::{State, partition_of, record};

const ID: &str = "payments";
const TIMEOUT: Duration = Duration::from_secs(10);
const INIT: Action = Action::Init { timeout_ms: 10_000, held: None };

struct World {
    coordinator: Coordinator,
    epoch: i32,
    now: Now,
    log: Vec<Vec<u8>>,
    end: Offset,
    /// Whether batches are stored but reported to the coordinator with an unknown outcome.
    is_in_doubt: bool,
    /// Whether partitions accept markers. If not, markers wait in `pending`.
    takes_markers: bool,
    markers: Vec<Marker>,
    pending: Vec<Delivery>,
    responses: Vec<TransactionReply>,
    ids: i64,
}

impl World {
    fn new() -> Self {
        Self {
            coordinator: Coordinator::new(LeaderEpoch(0)),
            epoch: 0,
            now: Now { mono: Mono(1), wall: TimestampMs(1_800_000_000_000) },
            log: Vec::new(),
            end: Offset::ZERO,
            is_in_doubt: false,
            takes_markers: true,
            markers: Vec::new(),
            pending: Vec::new(),
            responses: Vec::new(),
            ids: 0,
        }
    }

    /// Returns a world with an open transaction on one partition, and the producer that holds the id.
    fn ongoing() -> (Self, Incarnation) {
        let mut world = Self::new();
        let holder = world.holder(INIT);
        assert!(matches!(world.send_request(enrol(holder, 0, false)), Some(TransactionReply::Enrolled(_))));
        (world, holder)
    }

    fn store(&mut self, batch: &[u8]) -> Offset {
        let (mut batch, base) = (batch.to_vec(), self.end);
        stamp(&mut batch, base, LeaderEpoch(0));
        self.end = BatchHeader::parse(&batch).unwrap().next_offset();
        self.log.push(batch);
        base
    }

    /// Advances time, running everything that becomes due.
    fn pass(&mut self, span: Duration) {
        let end = self.now.mono + span;
        loop {
            self.coordinator.work(self.now, &mut || {
                self.ids += 1;
                Some(ProducerId(self.ids))
            });
            while let Some(append) = self.coordinator.poll_append() {
                let base = self.store(&append.batch);
                self.coordinator.handle_appended(
                    self.now,
                    append.number,
                    (!self.is_in_doubt).then_some(base),
                );
            }
            while let Some(delivery) = self.coordinator.poll_delivery() {
                self.markers.push(delivery.marker);
                if self.takes_markers {
                    self.coordinator.handle_delivered(self.now.mono, delivery, true);
                } else {
                    self.pending.push(delivery);
                }
            }
            self.responses.extend(
                core::iter::from_fn(|| self.coordinator.poll_response()).map(|(_, response)| response),
            );
            let due = self.coordinator.deadline().filter(|due| *due <= end);
            let next = due.unwrap_or(end).max(self.now.mono);
            self.now.wall.0 += i64::try_from(next.since(self.now.mono).as_millis()).unwrap();
            self.now.mono = next;
            if due.is_none() {
                return;
            }
        }
    }

    /// Sends a request and returns the response, if it is immediate.
    fn send_request(&mut self, action: Action) -> Option<TransactionReply> {
        self.coordinator.handle(self.now, 0, ID, action);
        self.pass(Duration::ZERO);
        self.responses.pop()
    }

    fn holder(&mut self, action: Action) -> Incarnation {
        match self.send_request(action) {
            Some(TransactionReply::Holder(holder)) => holder,
            other => panic!("{other:?}"),
        }
    }

    fn refusal(&mut self, action: Action) -> Code {
        match self.send_request(action) {
            Some(TransactionReply::Refused(code, _)) => code,
            other => panic!("{other:?}"),
        }
    }

    fn state(&self) -> Option<String> {
        self.coordinator.list(self.now.wall, false).pop().map(|reported| reported.state)
    }

    /// Replaces the coordinator with a successor.
    fn replace(&mut self) {
        self.epoch += 1;
        self.coordinator = Coordinator::new(LeaderEpoch(self.epoch));
        self.log
            .iter()
            .for_each(|batch| assert_eq!(self.coordinator.handle_batch(self.now, batch), Ok(true)));
        self.pass(Duration::ZERO);
    }
}

fn enrol(holder: Incarnation, index: u32, only_checks: bool) -> Action {
    let topic = TransactionTopic {
        name: "orders".to_owned(),
        id: TopicId([1; 16]),
        partitions: vec![PartitionIndex(index)],
    };
    Action::Enrol { holder, topics: vec![topic], only_checks }
}

const fn end(holder: Incarnation, commits: bool, raises_epoch: bool) -> Action {
    Action::End { holder, commits, raises_epoch }
}

fn next(holder: Incarnation) -> Incarnation {
    Incarnation { epoch: ProducerEpoch(holder.epoch.get() + 1), ..holder }
}

#[test]
fn ids_map_to_the_same_partitions_as_in_kafka() {
    // Java's hash codes are 97 for the first id, -2^31 for the second, and negative for the third.
    assert_eq!(["a", "polygenelubricants", "payments-10"].map(|id| partition_of(id, 50)), [47, 0, 41]);
}

#[test]
fn repeated_end_gets_the_same_response_and_cannot_change_the_outcome() {
    for raises_epoch in [false, true] {
        let (mut world, holder) = World::ongoing();
        let then = if raises_epoch { next(holder) } else { holder };
        assert_eq!(world.holder(end(holder, true, raises_epoch)), then);
        assert_eq!(
            world.markers.iter().map(|it| (it.commits, it.epoch)).collect::<Vec<_>>(),
            [(true, then.epoch)]
        );
        world.pass(Duration::from_secs(1));
        world.replace();
        assert_eq!(world.holder(end(holder, true, raises_epoch)), then);
        assert_eq!(world.refusal(end(holder, false, raises_epoch)), Code::InvalidState);
        assert_eq!(world.markers.len(), 1);
    }
}

#[test]
fn a_late_end_does_not_end_the_next_transaction_in_the_newer_protocol() {
    let (mut world, holder) = World::ongoing();
    let then = world.holder(end(holder, false, true));
    world.send_request(enrol(then, 0, false));
    assert_eq!(world.refusal(end(holder, false, true)), Code::Fenced);
    assert_eq!(world.refusal(enrol(holder, 0, false)), Code::Fenced);
    assert_eq!(world.refusal(enrol(then, 1, true)), Code::NotEnrolled);
    assert_eq!(world.state().as_deref(), Some("Ongoing"));
}

#[test]
fn the_next_transaction_waits_for_the_markers_which_a_successor_sends_again() {
    let (mut world, holder) = World::ongoing();
    world.takes_markers = false;
    let then = world.holder(end(holder, true, true));
    assert_eq!(world.send_request(enrol(then, 1, false)), None);
    let refused = world.pending.remove(0);
    world.coordinator.handle_delivered(world.now.mono, refused, false);
    world.pass(Duration::from_secs(4));
    assert_eq!((world.responses.pop(), world.markers.len()), (Some(Code::Busy.into()), 2));
    world.takes_markers = true;
    world.replace();
    let Some(TransactionReply::Enrolled(enrolled)) = world.send_request(enrol(then, 1, false)) else {
        panic!()
    };
    let [first, .., last] = &world.markers[..] else { panic!() };
    assert!(last.commits && first.position() < last.position() && last.position() < Some(enrolled));
}

#[test]
fn a_time_out_counts_from_the_logged_start_and_its_producer_can_abort_and_go_on() {
    let (mut world, holder) = World::ongoing();
    world.pass(TIMEOUT / 2);
    world.send_request(enrol(holder, 1, false));
    world.replace();
    world.pass(TIMEOUT / 2 - Duration::from_millis(1));
    assert!(world.markers.is_empty());
    world.pass(Duration::from_millis(1));
    assert_eq!(world.markers.iter().filter(|it| !it.commits && it.epoch == next(holder).epoch).count(), 2);
    assert_eq!(world.refusal(end(holder, true, true)), Code::Fenced);
    assert_eq!(world.refusal(end(holder, true, false)), Code::Fenced);
    assert_eq!(world.holder(end(holder, false, true)), next(holder));
}

#[test]
fn taking_over_an_id_aborts_and_fences_the_previous_producer() {
    let (mut world, zombie) = World::ongoing();
    let holder = world.holder(INIT);
    assert!(
        holder.epoch > world.markers[0].epoch
            && world.markers[0].epoch > zombie.epoch
            && !world.markers[0].commits
    );
    let again = Action::Init { timeout_ms: 10_000, held: Some(zombie) };
    for action in [enrol(zombie, 0, false), end(zombie, true, true), end(zombie, false, true), again] {
        assert_eq!(world.refusal(action), Code::Fenced);
    }
    let goes_on = Action::Init { timeout_ms: 10_000, held: Some(holder) };
    assert_eq!([world.holder(goes_on.clone()), world.holder(goes_on)], [next(holder); 2]);
}

#[test]
fn nothing_else_is_decided_while_the_log_may_have_an_outcome() {
    let (mut world, holder) = World::ongoing();
    world.is_in_doubt = true;
    assert_eq!(world.send_request(end(holder, true, true)), None);
    world.pass(2 * TIMEOUT);
    assert_eq!((world.responses.pop(), world.markers.len()), (Some(Code::Unavailable.into()), 0));
    world.is_in_doubt = false;
    world.pass(Duration::from_secs(1));
    assert!(world.markers[0].commits);
    assert_eq!(world.holder(end(holder, true, true)), next(holder), "failed writes use no epochs up");
}

#[test]
fn partitions_added_together_take_one_record() {
    let mut world = World::new();
    let holder = world.holder(INIT);
    (0..9).for_each(|index| world.coordinator.handle(world.now, 0, ID, enrol(holder, index, false)));
    world.pass(Duration::ZERO);
    assert_eq!((world.responses.len(), world.end), (9, Offset(2)));
}

#[test]
fn a_transaction_takes_no_more_topics_than_a_record_holds() {
    let mut world = World::new();
    let holder = world.holder(INIT);
    for number in 0..=rules::TOPICS_MAX as u128 {
        let (name, id) = ("t".repeat(249), TopicId(number.to_be_bytes()));
        let topics = vec![TransactionTopic { name, id, partitions: vec![PartitionIndex(0)] }];
        world.coordinator.handle(world.now, 0, ID, Action::Enrol { holder, topics, only_checks: false });
    }
    world.pass(Duration::ZERO);
    assert_eq!(world.responses.len(), rules::TOPICS_MAX + 1);
    assert_eq!(world.coordinator.list(world.now.wall, true)[0].topics.len(), rules::TOPICS_MAX);
}

#[test]
fn epoch_exhaustion_allocates_a_new_producer_id() {
    let last = Incarnation { producer: ProducerId(77), epoch: ProducerEpoch(i16::MAX - 1) };
    for ends in [true, false] {
        let mut world = World::new();
        let (started, topics) = (world.now.wall, [].into());
        let known = Transaction {
            holder: last,
            before: None,
            timeout_ms: 10_000,
            state: State::Empty,
            topics,
            started,
            updated: started,
        };
        let mut builder = BatchBuilder::new(Codec::None);
        record::append(&mut builder, started, ID, Some(&known));
        world.store(&builder.finish().unwrap());
        world.replace();
        world.send_request(enrol(last, 0, false));
        let holder = world.holder(if ends { end(last, true, true) } else { INIT });
        assert_eq!(holder, Incarnation { producer: ProducerId(1), epoch: ProducerEpoch(0) });
        assert_eq!((world.markers[0].producer, world.markers[0].epoch), (last.producer, next(last).epoch));
        if ends {
            assert_eq!(world.holder(end(last, true, true)), holder);
        }
    }
}

#[test]
fn an_id_that_is_not_used_for_a_week_is_forgotten() {
    let mut world = World::new();
    let holder = world.holder(INIT);
    world.pass(Duration::from_secs(7 * 24 * 3_600));
    assert_eq!((world.state(), world.coordinator.bytes()), (None, 0));
    world.replace();
    assert_eq!(world.refusal(enrol(holder, 0, false)), Code::UnknownProducer);
}

/// Builds an abort of the currently open transaction, as it arrives over the wire.
fn abort_of_open(world: &World) -> Action {
    let target = AbortTarget::of(&world.coordinator.list(world.now.wall, true)[0]).unwrap();
    Action::AbortOnly(AbortTarget::decode(&target.encode()).unwrap())
}

#[test]
fn a_repeated_abort_succeeds_again_and_spares_the_next_producer() {
    let (mut world, holder) = World::ongoing();
    let abort = abort_of_open(&world);
    assert_eq!(world.holder(abort.clone()), next(holder));
    world.replace();
    assert_eq!(world.holder(abort.clone()), next(holder));
    let successor = world.holder(INIT);
    assert!(matches!(world.send_request(enrol(successor, 0, false)), Some(TransactionReply::Enrolled(_))));
    assert_eq!(world.refusal(abort), Code::InvalidState);
    assert_eq!(world.holder(end(successor, true, false)), successor);
}

#[test]
fn a_late_abort_spares_the_next_transaction_of_the_same_producer() {
    for raises_epoch in [false, true] {
        let (mut world, holder) = World::ongoing();
        let abort = abort_of_open(&world);
        let holder = world.holder(end(holder, true, raises_epoch));
        world.pass(Duration::from_millis(1));
        assert!(matches!(world.send_request(enrol(holder, 0, false)), Some(TransactionReply::Enrolled(_))));
        assert_eq!(world.refusal(abort), Code::InvalidState);
        assert_eq!(world.state().as_deref(), Some("Ongoing"));
    }
}
