use proptest::prelude::*;
use proptest::test_runner::RngSeed;

use ringmain_wire::ids::NodeId;

use super::*;

fn segment(base: i64, end: i64) -> SegmentExtent {
    let (created, max_timestamp) = (TimestampMs(1_700_000_000_000), TimestampMs(-1));
    SegmentExtent {
        base: Offset(base),
        end: Offset(end),
        bytes: 77,
        created,
        max_timestamp,
        revision: 0,
        shared: None,
    }
}

fn batch(base: i64, next: i64) -> RecentBatch {
    let (first, last) = (ProducerSequence(i32::MAX), ProducerSequence(3));
    RecentBatch { first, last, base_offset: Offset(base), next_offset: Offset(next) }
}

fn producer(id: i64, batches: Vec<RecentBatch>) -> ProducerSnapshot {
    ProducerSnapshot { producer: ProducerId(id), epoch: ProducerEpoch(2), batches }
}

fn sample() -> PartitionState {
    PartitionState {
        log_start: Offset(10),
        flushed_end: Offset(500),
        end: Offset(600),
        segments: vec![segment(0, 300), segment(300, 450)],
        epochs: vec![(LeaderEpoch(0), Offset(0)), (LeaderEpoch(3), Offset(120))],
        producers: vec![producer(4, vec![batch(0, 5)]), producer(9, vec![batch(5, 10), batch(12, 600)])],
        is_read_only: true,
        compacted_upto: Offset::ZERO,
        replication: None,
        transactions: None,
    }
}

fn replicated() -> PartitionState {
    let voter = |node: u32| ReplicaId { node: NodeId(node), copy: 7 << 40 };
    let voters = Voters(vec![voter(1), voter(2), voter(3)]);
    let replication = ReplicationState {
        vote: Vote { epoch: LeaderEpoch(4), candidate: Some(NodeId(2)) },
        log_start_epoch: LeaderEpoch(3),
        high_watermark: Offset(550),
        voters: vec![(LeaderEpoch(0), voters), (LeaderEpoch(3), Voters::default())],
        forgotten_upto: Offset::ZERO,
    };
    let mut state = PartitionState { replication: Some(replication), ..sample() };
    state.epochs.push((LeaderEpoch(4), Offset(600)));
    state
}

#[test]
fn linked_segments_precede_a_state_that_older_versions_refuse() {
    for bare in [sample(), replicated()] {
        let mut state = bare.clone();
        state.segments[1].shared = Some(LinkedFile { id: 7 << 48 | 9, bytes: 1 << 26 });
        let encoded = state.encode();
        let front = [5, 1, 1, 9, 7 << 16, 1 << 26].map(u32::to_le_bytes).concat();
        assert_eq!(encoded, [front, bare.encode()].concat());
        assert_eq!(entry_kind_of(&encoded), crate::group::EntryKind::LinkedState);
        assert_eq!(PartitionState::decode(&encoded), Ok(state));
        // Corrupt the bytes to name a nonexistent segment, and a table that starts inside a block.
        for index in [9, 20] {
            let mut changed = encoded.clone();
            changed[index] = 1;
            assert_eq!(PartitionState::decode(&changed), Err(StateDamage::Order));
        }
    }
}

#[test]
fn transactions_precede_a_state_that_older_versions_refuse() {
    let (producer, epoch) = (ProducerId(4), ProducerEpoch(2));
    let decided = ringmain_wire::batch::CoordinatorPosition { epoch: LeaderEpoch(3), offset: Offset(77) };
    let transactions = TransactionsState {
        open: vec![OpenTransaction { producer, epoch, first: Offset(400) }],
        markers: vec![LastMarker { producer, epoch, offset: Offset(90), decided }],
        aborted: vec![AbortedTransaction { producer, first: Offset(5), marker: Offset(90) }],
    };
    for bare in [sample(), replicated()] {
        let state = PartitionState { transactions: Some(transactions.clone()), ..bare.clone() };
        let encoded = state.encode();
        assert_eq!(
            encoded.len(),
            16 + TransactionsState::ENCODED_SIZES.iter().sum::<usize>() + bare.encode().len()
        );
        assert!(encoded.ends_with(&bare.encode()));
        assert_eq!(entry_kind_of(&encoded), crate::group::EntryKind::TransactionalState);
        assert_eq!(PartitionState::decode(&encoded), Ok(state));
        assert!((0..encoded.len()).all(|length| PartitionState::decode(&encoded[..length]).is_err()));
    }
}

#[test]
fn a_compacted_partition_has_a_format_of_its_own() {
    for state in [sample(), replicated()] {
        let segments = vec![segment(0, 300), SegmentExtent { revision: 7, ..segment(300, 450) }];
        let compacted = PartitionState { segments, compacted_upto: Offset(400), ..state.clone() };
        let encoded = compacted.encode();
        assert_eq!(encoded.len(), state.encode().len() + 2 * 4 + 8);
        assert_eq!(encoded[..4], [3, 0, 0, 0]);
        assert_eq!(PartitionState::decode(&encoded), Ok(compacted));
    }
}

#[test]
fn replica_remembers_up_to_where_tombstones_may_be_gone() {
    let mut state = replicated();
    state.replication.as_mut().unwrap().forgotten_upto = Offset(700);
    let encoded = state.encode();
    assert_eq!(encoded[..8], [3, 0, 0, 0, 7, 0, 0, 0]);
    assert_eq!(PartitionState::decode(&encoded), Ok(state));
    let none = [&encoded[..encoded.len() - 8], &[0; 8]].concat();
    assert_eq!(PartitionState::decode(&none), Err(StateDamage::Order), "that has another format");
    for length in 0..encoded.len() {
        assert!(PartitionState::decode(&encoded[..length]).is_err(), "{length} bytes");
    }
}

#[test]
fn the_layout_is_pinned() {
    let encoded = sample().encode();
    assert_eq!(encoded.len(), 32 + (4 + 2 * 40) + (4 + 2 * 12) + (4 + 2 * 14 + 3 * 24));
    assert_eq!(encoded[..12], [1, 0, 0, 0, 1, 0, 0, 0, 10, 0, 0, 0]);
    assert_eq!(encoded[16..36], [0xf4, 1, 0, 0, 0, 0, 0, 0, 0x58, 2, 0, 0, 0, 0, 0, 0, 2, 0, 0, 0]);
    assert_eq!(encoded[44..60], [0x2c, 1, 0, 0, 0, 0, 0, 0, 77, 0, 0, 0, 0, 0, 0, 0]);
    assert_eq!(encoded[68..76], [0xff; 8]);
    assert_eq!(encoded[116..132], [2, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0]);
    assert_eq!(encoded[144..166], [2, 0, 0, 0, 4, 0, 0, 0, 0, 0, 0, 0, 2, 0, 1, 0, 0, 0, 255, 255, 255, 127]);
}

#[test]
fn a_replica_remembers_its_vote_the_voters_and_epochs_without_records() {
    let encoded = replicated().encode();
    assert_eq!(encoded[..4], [2, 0, 0, 0]);
    assert_eq!(PartitionState::decode(&encoded), Ok(replicated()));
    let nobody = |state: &mut PartitionState| {
        let replication = state.replication.as_mut().unwrap();
        replication.vote.candidate = None;
    };
    let mut state = replicated();
    nobody(&mut state);
    assert_eq!(PartitionState::decode(&state.encode()), Ok(state));
    for length in 0..encoded.len() {
        assert!(PartitionState::decode(&encoded[..length]).is_err(), "{length} bytes");
    }
    let mut beyond = replicated();
    beyond.replication.as_mut().unwrap().high_watermark = Offset(601);
    assert_eq!(PartitionState::decode(&codec::encode(&beyond)), Err(StateDamage::Order));
}

#[test]
fn state_with_nothing_flushed_is_valid() {
    let nothing = PartitionState::default();
    assert_eq!(PartitionState::decode(&nothing.encode()), Ok(nothing));
    let deleted = PartitionState { log_start: Offset(7), ..PartitionState::default() };
    assert_eq!(PartitionState::decode(&deleted.encode()), Ok(deleted));
}

#[test]
fn other_versions_flags_and_lengths_are_refused() {
    let encoded = sample().encode();
    let with = |index: usize, value: u8| {
        let mut changed = encoded.clone();
        changed[index] = value;
        PartitionState::decode(&changed)
    };
    assert_eq!(with(0, 6), Err(StateDamage::FormatVersion { found: 6 }));
    assert_eq!(with(0, 2), Err(StateDamage::Bounds), "what only a replicated partition has is missing");
    assert_eq!(with(4, 2), Err(StateDamage::Bounds));
    for count in [32, 116, 144, 158] {
        assert_eq!(with(count + 3, 0x80), Err(StateDamage::Bounds), "a count beyond the bytes at {count}");
    }
    for length in 0..encoded.len() {
        assert_eq!(PartitionState::decode(&encoded[..length]), Err(StateDamage::Bounds), "{length} bytes");
    }
    let longer = [encoded.as_slice(), &[0]].concat();
    assert_eq!(PartitionState::decode(&longer), Err(StateDamage::Bounds));
}

#[test]
fn inconsistent_state_is_neither_read_nor_written() {
    let wrongs: [fn(&mut PartitionState); 15] = [
        |state| state.log_start = Offset(-1),
        |state| state.flushed_end = Offset(449),
        |state| state.end = Offset(499),
        |state| state.segments[0].base = Offset(-1),
        |state| state.segments[0].end = Offset(0),
        |state| state.segments[1].base = Offset(299),
        |state| state.segments.swap(0, 1),
        |state| state.epochs[1].0 = LeaderEpoch(0),
        |state| state.epochs[0].1 = Offset(121),
        |state| state.epochs[1].1 = Offset(501),
        |state| state.producers.swap(0, 1),
        |state| state.producers[0].batches.clear(),
        |state| state.producers[0].batches = (0..6).map(|position| batch(position, position + 1)).collect(),
        |state| state.producers[1].batches[1].base_offset = Offset(9),
        |state| state.producers[1].batches[1].next_offset = Offset(12),
    ];
    for (which, wrong) in wrongs.into_iter().enumerate() {
        let mut state = sample();
        wrong(&mut state);
        let encoded = codec::encode(&state);
        assert_eq!(PartitionState::decode(&encoded), Err(StateDamage::Order), "wrong {which}");
        assert!(std::panic::catch_unwind(|| state.encode()).is_err(), "wrong {which}");
    }
}

/// Generates states with sorted lists of any length.
fn states() -> impl Strategy<Value = PartitionState> {
    let steps = || prop::collection::vec((1..1000_i64, 0..1000_i64, any::<i64>()), 0..8);
    let producers = prop::collection::vec(prop::collection::vec(1..1000_i64, 1..=5), 0..5);
    (steps(), steps(), producers, 0..10_000_i64, any::<bool>()).prop_map(
        |(segments, epochs, producers, log_start, is_read_only)| {
            let is_compacted = log_start % 2 == 1;
            let mut offset = 0;
            let mut extent = |(records, gap, timestamp): (i64, i64, i64)| {
                let base = Offset(offset + gap);
                offset = base.0 + records;
                let bytes = timestamp.cast_unsigned();
                let timestamp = TimestampMs(timestamp);
                SegmentExtent {
                    base,
                    end: Offset(offset),
                    bytes,
                    created: timestamp,
                    max_timestamp: timestamp,
                    revision: if is_compacted { timestamp.0 as u32 } else { 0 },
                    shared: None,
                }
            };
            let segments = segments.into_iter().map(&mut extent).collect();
            let (mut epoch, mut start) = (-1, 0);
            let mut reign = |(epochs, records, _): (i64, i64, i64)| {
                epoch += epochs as i32;
                start += records;
                (LeaderEpoch(epoch), Offset(start))
            };
            let epochs = epochs.into_iter().map(&mut reign).collect();
            let remembered = |(id, lengths): (usize, Vec<i64>)| {
                let batches = lengths.iter().scan(0, |base, length| {
                    *base += length;
                    Some(batch(*base - length, *base))
                });
                producer(id as i64, batches.collect())
            };
            PartitionState {
                log_start: Offset(log_start),
                flushed_end: Offset(offset.max(start)),
                end: Offset(offset.max(start) + 3),
                segments,
                epochs,
                producers: producers.into_iter().enumerate().map(remembered).collect(),
                is_read_only,
                compacted_upto: Offset(if is_compacted { offset } else { 0 }),
                replication: None,
                transactions: None,
            }
        },
    )
}

proptest! {
    #![proptest_config(ProptestConfig {
        cases: 500,
        rng_seed: RngSeed::Fixed(4),
        failure_persistence: None,
        ..ProptestConfig::default()
    })]

    #[test]
    fn every_state_round_trips(state in states()) {
        prop_assert_eq!(PartitionState::decode(&state.encode()), Ok(state));
    }

    #[test]
    fn whatever_is_decoded_is_encoded_to_the_same_bytes(
        hits in prop::collection::vec((any::<prop::sample::Index>(), any::<u8>()), 0..4),
        state in states(),
    ) {
        let mut bytes = state.encode();
        for (index, value) in hits {
            let index = index.index(bytes.len());
            bytes[index] = value;
        }
        if let Ok(decoded) = PartitionState::decode(&bytes) {
            prop_assert_eq!(decoded.encode(), bytes);
        }
    }
}
