//! Runs a scheduler against a log in memory.

use ringmain_keys::{Index, Log, Outcome, Rules};
use ringmain_metadata::config::keyed::KeySettings;
use ringmain_shard::time::{Mono, Now};
use ringmain_wire::batch::{BatchBuilder, BatchHeader, Codec, RecordReader, stamp};
use ringmain_wire::conditions::DELIVER_AT;
use ringmain_wire::ids::{
    LeaderEpoch, Offset, PartitionIndex, ProducerEpoch, ProducerId, ProducerSequence, TimestampMs, TopicId,
};

use super::*;

/// The wall clock at the start of a test.
const START: i64 = 1_800_000_000_000;
const ROUTE: Route<'_> = Route {
    source: "later",
    source_partition: PartitionIndex(0),
    source_bytes_max: 1_000,
    requires_conditions: false,
    target: TopicId([1; 16]),
    target_partitions: 1,
    target_bytes_max: 1_000,
};

/// The batch of each offset, and the outcome of all transactions.
struct TestLog(Vec<Vec<u8>>, Outcome);

impl Log for TestLog {
    fn start(&self) -> Offset {
        Offset::ZERO
    }

    fn high_watermark(&self) -> Offset {
        self.end()
    }

    fn end(&self) -> Offset {
        Offset(self.0.len() as i64)
    }

    fn outcome(&self, _: ProducerId, _: Offset) -> Outcome {
        self.1
    }
}

struct Leader {
    log: TestLog,
    index: Index,
    scheduler: Scheduler,
    is_confirmed: bool,
    is_full: bool,
}

impl Leader {
    fn new() -> Self {
        let settings = KeySettings { has_index: true, has_schedules: true, ..KeySettings::default() };
        let index = Index::new(Rules { settings, ..Rules::default() }, Offset::ZERO);
        Self {
            log: TestLog(Vec::new(), Outcome::Open),
            index,
            scheduler: Scheduler::default(),
            is_confirmed: true,
            is_full: false,
        }
    }

    fn append(&mut self, mut batch: Vec<u8>) {
        stamp(&mut batch, self.log.end(), LeaderEpoch(1));
        self.log.0.extend(vec![batch.clone(); BatchHeader::parse(&batch).unwrap().records as usize]);
        self.index.load([&*batch].into_iter(), &self.log).unwrap();
    }

    /// Without a time, it cancels.
    fn schedule(&mut self, key: &str, at: Option<i64>, is_transactional: bool) {
        let (mut batch, at) = (BatchBuilder::new(Codec::None), at.map(|at| (START + at).to_string()));
        if is_transactional {
            batch.set_producer(ProducerId(1), ProducerEpoch(0), ProducerSequence(0));
            batch.set_transactional();
        }
        let at = at.as_ref().map(String::as_bytes);
        batch.append(TimestampMs(0), Some(key.as_bytes()), at, &[(DELIVER_AT.as_bytes(), at)]);
        self.append(batch.finish().unwrap().into());
    }

    /// Returns the keys that are delivered at this time. `before` sees each effect before it is executed.
    fn run_with(&mut self, ms: u64, mut before: impl FnMut(&mut Self, &Effect)) -> String {
        let (now, mut keys) =
            (Now { mono: Mono(ms * 1_000_000), wall: TimestampMs(START + ms as i64) }, String::new());
        loop {
            self.index.advance(&self.log);
            self.index.take_changes().into_iter().for_each(|change| self.scheduler.handle_change(change));
            let mut effects = Vec::new();
            self.scheduler.poll(
                &Context { now, index: &self.index, log: &self.log, route: ROUTE, has_room: true },
                &mut effects,
            );
            if effects.is_empty() {
                return keys;
            }
            for effect in effects {
                before(self, &effect);
                match effect {
                    Effect::Read(offset) => {
                        self.scheduler.handle_read(now, Ok(&self.log.0[offset.get() as usize]));
                    }
                    Effect::Confirm(_) => self.scheduler.handle_confirmed(now.mono, self.is_confirmed),
                    Effect::Deliver(number, _, batch) if batch.len() > ROUTE.target_bytes_max => {
                        self.scheduler.handle_delivered(now.mono, number, Err("too large".to_owned()));
                    }
                    Effect::Deliver(number, _, batch) => {
                        let reader = RecordReader::new(&batch, 0).unwrap();
                        keys.extend(
                            reader.records().map(|it| str::from_utf8(it.unwrap().key.unwrap()).unwrap()),
                        );
                        self.scheduler.handle_delivered(now.mono, number, Ok(()));
                    }
                    Effect::Tombstones(_) if self.is_full => {
                        self.scheduler.handle_tombstones_refused(now.mono, "full");
                    }
                    Effect::Tombstones(batch) => self.append(batch.into()),
                }
            }
        }
    }

    fn run(&mut self, ms: u64) -> String {
        self.run_with(ms, |_, _| {})
    }

    fn assert_empty(&self) {
        assert_eq!([self.index.keys(), self.scheduler.pending(), self.scheduler.in_flight_bytes()], [0; 3]);
    }
}

#[test]
fn schedules_are_delivered_once_when_they_are_due_unless_they_are_replaced_or_cancelled() {
    let mut leader = Leader::new();
    for (key, at) in
        [("a", Some(30)), ("b", Some(20)), ("c", Some(10)), ("d", Some(10)), ("c", Some(40)), ("d", None)]
    {
        leader.schedule(key, at, false);
    }
    assert_eq!([19, 39, 40, 9_000].map(|ms| leader.run(ms)), ["", "ba", "c", ""]);
    leader.assert_empty();
}

#[test]
fn a_schedule_that_is_replaced_during_its_delivery_gets_no_tombstone() {
    for is_transactional in [false, true] {
        let mut leader = Leader::new();
        leader.schedule("a", Some(10), false);
        let replace = |leader: &mut Leader, effect: &Effect| {
            if matches!(effect, Effect::Deliver(..)) {
                leader.schedule("a", Some(5_000), is_transactional);
            }
        };
        assert_eq!(leader.run_with(10, replace), "a");
        leader.log.1 = Outcome::Committed;
        assert_eq!([4_999, 5_000].map(|ms| leader.run(ms)), ["", "a"]);
        leader.assert_empty();
    }
}

#[test]
fn a_due_schedule_waits_for_the_transaction_that_cancels_it() {
    for (outcome, delivered) in [(Outcome::Committed, "b"), (Outcome::Aborted, "a")] {
        let mut leader = Leader::new();
        leader.schedule("a", Some(10), false);
        leader.schedule("a", None, true);
        leader.schedule("b", Some(10), true);
        assert_eq!(leader.run(10), "");
        leader.log.1 = outcome;
        assert_eq!(leader.run(1_000), delivered);
        leader.assert_empty();
    }
}

#[test]
fn a_rejected_schedule_stays_pending_and_is_reported_while_others_pass_it() {
    let (mut leader, large) = (Leader::new(), "x".repeat(1_000));
    ["a", &large, "b"].into_iter().for_each(|key| leader.schedule(key, Some(10), false));
    assert_eq!([10, 6_000].map(|ms| leader.run(ms)), ["ab", ""]);
    assert!(leader.scheduler.problem(TimestampMs(START + 6_000)).unwrap().ends_with("offset 1: too large"));
    leader.schedule(&large, None, false);
    leader.run(7_000);
    assert_eq!(leader.scheduler.problem(TimestampMs(START + 7_000)), None);
    leader.assert_empty();
}

#[test]
fn an_unconfirmed_leader_delivers_nothing_and_one_with_a_full_disk_nothing_twice() {
    let mut leader = Leader { is_confirmed: false, is_full: true, ..Leader::new() };
    leader.schedule("a", Some(10), false);
    assert_eq!(leader.run(10), "");
    leader.is_confirmed = true;
    assert_eq!([1_000, 2_000].map(|ms| leader.run(ms)), ["a", ""]);
    leader.is_full = false;
    assert_eq!(leader.run(3_000), "");
    leader.assert_empty();
}
