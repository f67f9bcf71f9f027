//! Compares the index with a search of the whole log.

use proptest::prelude::*;
use ringmain_metadata::config::keyed::{Conditions, KeySettings};
use ringmain_wire::batch::{BatchBuilder, BatchHeader, Codec, RecordReader, blank, stamp};
use ringmain_wire::conditions::{DELIVER_AT, DELIVER_KEY, EXPECT_KEY_OFFSET, EXPECT_OFFSET, EXPECT_PREVIOUS};
use ringmain_wire::ids::{
    LeaderEpoch, Offset, PartitionIndex, ProducerEpoch, ProducerId, ProducerSequence, TimestampMs,
};

use super::*;

const SETTINGS: KeySettings =
    KeySettings { conditions: Conditions::Optional, has_index: true, has_schedules: false };
const RULES: Rules = Rules { settings: SETTINGS, partition: PartitionIndex(0), partitions: 1, secret: 7 };

/// A key, whether the record has a value, and its header.
type TestRecord<'a> = (&'a str, bool, Option<(&'a str, &'a str)>);

/// A batch of one record, or a marker.
struct Stored {
    batch: Vec<u8>,
    key: Option<(String, bool)>,
    producer: Option<ProducerId>,
    outcome: Outcome,
}

#[derive(Default)]
struct TestLog {
    records: Vec<Stored>,
    start: Offset,
    committed: Offset,
}

impl Log for TestLog {
    fn start(&self) -> Offset {
        self.start
    }

    fn high_watermark(&self) -> Offset {
        self.committed
    }

    fn end(&self) -> Offset {
        Offset(self.records.len() as i64)
    }

    fn outcome(&self, _: ProducerId, offset: Offset) -> Outcome {
        self.records[offset.get() as usize].outcome
    }
}

impl TestLog {
    fn write(&mut self, index: &mut Index, producer: Option<ProducerId>, key: &str, has_value: bool) {
        let (base, mut batch) = (self.end(), batch(producer, &[(key, has_value, None)]));
        let (header, scan) = (BatchHeader::parse(&batch).unwrap(), scan(RULES, &batch).unwrap());
        stamp(&mut batch, base, LeaderEpoch(1));
        let outcome = if producer.is_some() { Outcome::Open } else { Outcome::Committed };
        self.records.push(Stored { batch, key: Some((key.to_owned(), has_value)), producer, outcome });
        index.handle_appended(base, Some((&header, &scan)), self);
    }

    fn mark(&mut self, index: &mut Index, producer: ProducerId, outcome: Outcome) {
        let base = self.end();
        let open =
            self.records.iter_mut().filter(|it| it.producer == Some(producer) && it.outcome == Outcome::Open);
        open.for_each(|it| it.outcome = outcome);
        self.records.push(Stored {
            batch: blank(base, base.plus(1), LeaderEpoch(1)).into(),
            key: None,
            producer: None,
            outcome,
        });
        index.handle_appended(base, None, self);
    }

    fn load(&self, index: &mut Index, batches: usize) {
        index.advance(self);
        let readable =
            self.records.iter().take(self.committed.get() as usize).skip(index.next().get() as usize);
        index.load(readable.take(batches).map(|it| &*it.batch), self).unwrap();
    }

    fn latest(&self, key: &str) -> Option<Offset> {
        let counts =
            |it: &Stored| it.outcome == Outcome::Committed && it.key.as_ref().is_some_and(|it| it.0 == key);
        let latest = self.records.iter().rposition(counts)?;
        Some(Offset(latest as i64))
            .filter(|&it| it >= self.start && self.records[latest].key.as_ref().unwrap().1)
    }
}

fn batch(producer: Option<ProducerId>, records: &[TestRecord<'_>]) -> Vec<u8> {
    let mut builder = BatchBuilder::new(Codec::None);
    if let Some(producer) = producer {
        builder.set_producer(producer, ProducerEpoch(0), ProducerSequence(0));
        builder.set_transactional();
    }
    for &(key, has_value, header) in records {
        let header = header.map(|(name, value)| (name.as_bytes(), Some(value.as_bytes())));
        builder.append(
            TimestampMs(1),
            Some(key.as_bytes()),
            has_value.then_some(b"value"),
            header.as_slice(),
        );
    }
    builder.finish().unwrap().into()
}

fn scan(rules: Rules, batch: &[u8]) -> Result<Scan, Invalid> {
    let mut scan = Scan::default();
    scan.begin(rules);
    let reader = RecordReader::new(batch, 0).unwrap();
    (0..).zip(reader.records()).try_for_each(|(position, record)| scan.add(position, &record.unwrap()))?;
    Ok(scan)
}

proptest! {
    #[test]
    fn it_has_the_latest_committed_records_however_it_has_learned_of_them(steps in prop::collection::vec((0..12_u8, 0..3_i64, 0..3_u8, any::<bool>()), 0..120)) {
        let (mut log, mut index) = (TestLog::default(), Index::new(RULES, Offset::ZERO));
        for (step, producer, key, flag) in steps {
            match step {
                0..5 => log.write(&mut index, (producer > 0).then_some(ProducerId(producer)), &key.to_string(), flag),
                5 | 6 => log.mark(&mut index, ProducerId(producer), if flag { Outcome::Committed } else { Outcome::Aborted }),
                7 => log.committed = log.committed.plus(9).min(log.end()),
                8 if flag => (log.committed, index) = (log.end(), Index::new(RULES, log.start)),
                9 => log.start = log.start.plus(1).min(log.committed),
                10 => log.load(&mut index, 2),
                _ => {
                    log.load(&mut index, usize::MAX);
                    index.sweep(&log);
                    prop_assert!(index.covers(log.end()), "uncommitted batches hold up no load");
                }
            }
            for key in ["0", "1", "2"].into_iter().filter(|_| index.covers(log.end())) {
                prop_assert_eq!(index.get(key.as_bytes(), &log).map(|it| it.offset), log.latest(key));
            }
        }
    }
}

#[test]
fn a_condition_sees_its_batch_and_its_transaction_and_fails_on_that_of_another() {
    let (mut log, mut index) = (TestLog::default(), Index::new(RULES, Offset::ZERO));
    let own = Some(ProducerId(1));
    log.write(&mut index, None, "a", true);
    log.write(&mut index, own, "b", true);
    let check = |producer, records: &[(&str, bool, &str)]| {
        let batch = batch(
            producer,
            &Vec::from_iter(records.iter().map(|it| (it.0, it.1, Some((EXPECT_KEY_OFFSET, it.2))))),
        );
        let mismatch =
            index.find_mismatch(&scan(RULES, &batch).unwrap(), &BatchHeader::parse(&batch).unwrap(), &log);
        mismatch.map(|it| (it.position, it.current.get()))
    };
    assert_eq!(check(None, &[("a", true, "0"), ("a", false, "2"), ("a", true, "-1")]), None);
    assert_eq!(check(None, &[("a", true, "0"), ("a", true, "0")]), Some((1, 0)));
    assert_eq!(check(own, &[("b", true, "1")]), None);
    assert_eq!([check(None, &[("b", true, "-1")]), check(None, &[("b", true, "1")])], [Some((0, -1)); 2]);
}

#[test]
fn a_result_is_visible_once_its_record_its_marker_or_its_tombstone_is_committed() {
    let (mut log, mut index) = (TestLog::default(), Index::new(RULES, Offset::ZERO));
    let visible_at = |index: &Index, log: &TestLog| index.visible_at(index.get(b"a", log)).get();
    log.write(&mut index, None, "a", true);
    log.write(&mut index, Some(ProducerId(1)), "a", true);
    assert_eq!(visible_at(&index, &log), 1);
    log.mark(&mut index, ProducerId(1), Outcome::Committed);
    assert_eq!(visible_at(&index, &log), 3);
    log.write(&mut index, None, "a", false);
    assert_eq!(visible_at(&index, &log), 4);
}

#[test]
fn a_large_transaction_is_applied_in_steps_and_expired_keys_are_freed() {
    let (mut log, mut index) = (TestLog::default(), Index::new(RULES, Offset::ZERO));
    (0..5_000).for_each(|key| log.write(&mut index, Some(ProducerId(1)), &key.to_string(), true));
    log.mark(&mut index, ProducerId(1), Outcome::Committed);
    assert!(!index.covers(log.end()));
    (0..5).for_each(|_| index.advance(&log));
    assert!((0..5_000).all(|key| index.get(key.to_string().as_bytes(), &log).unwrap().offset == Offset(key)));
    log.start = Offset(4_990);
    while index.sweep(&log) {}
    assert_eq!(index.bytes(), 10 * KEY_BYTES);
}

#[test]
fn malformed_headers_and_misplaced_keys_are_rejected() {
    let check =
        |settings, header| scan(Rules { settings, ..RULES }, &batch(None, &[("a", true, header)])).err();
    assert_eq!(check(SETTINGS, Some(("ringmain.expect.ofset", "1"))), Some(Invalid::UnknownCondition));
    for text in ["", "-1", "1.0", " 1", "99999999999999999999"] {
        assert_eq!(check(SETTINGS, Some((EXPECT_OFFSET, text))), Some(Invalid::Offset));
        assert_eq!(
            check(KeySettings { conditions: Conditions::Off, ..SETTINGS }, Some((EXPECT_OFFSET, text))),
            None
        );
    }
    assert_eq!(check(SETTINGS, Some((EXPECT_PREVIOUS, ""))), Some(Invalid::NoPrevious));
    assert_eq!(
        check(KeySettings { conditions: Conditions::Required, ..SETTINGS }, None),
        Some(Invalid::NoCondition)
    );
    assert_eq!(
        check(KeySettings { has_index: false, ..SETTINGS }, Some((EXPECT_KEY_OFFSET, "1"))),
        Some(Invalid::NoIndex)
    );
    for text in ["soon", "+7200", "1800000000", "1800000000000000", "-5", "2027-01-05T09:00:00"] {
        assert_eq!(
            check(KeySettings { has_schedules: true, ..SETTINGS }, Some((DELIVER_AT, text))),
            Some(Invalid::Time)
        );
    }
    let rules = Rules { settings: KeySettings { has_schedules: true, ..SETTINGS }, ..RULES };
    let tombstone = batch(None, &[("a", false, Some((DELIVER_AT, "0")))]);
    assert_eq!(scan(rules, &tombstone).err(), Some(Invalid::ScheduledTombstone));
    let batch = batch(None, &[("a", true, Some((DELIVER_AT, "1970-01-01T01:00:01.0001+01:00")))]);
    assert_eq!(
        due_time(&RecordReader::new(&batch, 0).unwrap().next().unwrap().unwrap()),
        Some(TimestampMs(1_001))
    );
    let takes = |&index: &u32| {
        scan(Rules { partition: PartitionIndex(index), partitions: 4, ..RULES }, &batch).is_ok()
    };
    assert_eq!((0..4).filter(takes).count(), 1);
}

#[test]
fn a_topic_without_the_setting_takes_only_the_stored_form_of_a_header() {
    let ignored = |batch: &[u8]| {
        find_ignored(KeySettings::default(), &RecordReader::new(batch, 0).unwrap().next().unwrap().unwrap())
    };
    let schedules = KeySettings { has_schedules: true, ..SETTINGS };
    for (settings, name, invalid) in [
        (SETTINGS, EXPECT_OFFSET, Invalid::ConditionsOff),
        (SETTINGS, EXPECT_KEY_OFFSET, Invalid::ConditionsOff),
        (schedules, DELIVER_AT, Invalid::SchedulesOff),
    ] {
        let sent = batch(Some(ProducerId(3)), &[("a", true, Some((name, "0")))]);
        assert!(scan(Rules { settings, ..RULES }, &sent).unwrap().needs_rewrite());
        let (header, stored) = to_stored(settings, &sent).unwrap();
        assert_eq!((ignored(&sent), ignored(&stored)), (Some(invalid), None));
        assert!(header.is_transactional() && header.producer == ProducerId(3));
        let forwarded = |conditions| {
            let scan = scan(Rules { settings: KeySettings { conditions, ..settings }, ..RULES }, &stored);
            scan.is_ok_and(|it| it.has_conditions())
        };
        assert_eq!([Conditions::Optional, Conditions::Required].map(forwarded), [false, name != DELIVER_AT]);
    }
    assert_eq!(ignored(&batch(None, &[("a", true, Some((DELIVER_KEY, "b")))])), Some(Invalid::SchedulesOff));
}

#[test]
fn misplaced_records_count_until_they_are_deleted_unless_they_are_aborted() {
    let (mut log, mut writer) = (TestLog::default(), Index::new(RULES, Offset::ZERO));
    log.write(&mut writer, None, "a", true);
    log.write(&mut writer, Some(ProducerId(1)), "a", true);
    log.mark(&mut writer, ProducerId(1), Outcome::Aborted);
    log.committed = log.end();
    let partition = PartitionIndex(1 - ringmain_wire::partitioner::partition_for_key(b"a", 2).get());
    let mut index = Index::new(Rules { partition, partitions: 2, ..RULES }, Offset::ZERO);
    log.load(&mut index, usize::MAX);
    assert!(index.has_misplaced());
    log.start = Offset(1);
    index.advance(&log);
    assert!(!index.has_misplaced());
}
