//! Decodes the committed states of share partitions from the records of the offsets topic, without the coordinator's code.

use std::collections::BTreeMap;

use bytes::Buf;
use ringmain_wire::batch::Record;
use ringmain_wire::ids::{Offset, PartitionId, PartitionIndex, TopicId};

const WHOLE_KEY: i16 = 1001;
const CHANGES_KEY: i16 = 1002;

#[derive(Clone, Debug, Default)]
struct State {
    next: i64,
    token: u64,
    sequence: u64,
    /// By first offset: the number of records, and whether they have failed.
    ranges: BTreeMap<i64, (i64, bool)>,
}

impl State {
    fn read(value: &mut &[u8]) -> Self {
        let (_version, next, _epoch, _expired) =
            (value.get_i16(), value.get_i64(), value.get_i32(), value.get_u64());
        let (token, sequence, _partitions) = (value.get_u64(), value.get_u64(), value.get_u32());
        let mut ranges = BTreeMap::new();
        for _ in 0..value.get_i32() {
            let (first, records, _count) = (value.get_i64(), value.get_i32(), value.get_i8());
            ranges.insert(first, (records.into(), value.get_i8() != 0));
        }
        Self { next, token, sequence, ranges }
    }
}

/// The last whole record of each partition, and its state with the changes since.
#[derive(Debug, Default)]
pub(super) struct States(BTreeMap<PartitionId, (State, State)>);

impl States {
    /// Returns the partition and the fencing token, if the record has a state.
    pub(super) fn apply(&mut self, record: &Record<'_>) -> Option<(PartitionId, u64)> {
        let (mut key, mut value) = record.key.zip(record.value)?;
        let kind = Some(key.get_i16()).filter(|kind| [WHOLE_KEY, CHANGES_KEY].contains(kind))?;
        let id = PartitionId::new(TopicId(key.get_u128().to_be_bytes()), PartitionIndex(key.get_u32()));
        let mut state = State::read(&mut value);
        let token = state.token;
        if kind == WHOLE_KEY {
            self.0.insert(id, (state.clone(), state));
            return Some((id, token));
        }
        for _ in 0..value.get_i32() {
            let (_first, _records, _until) = (value.get_i64(), value.get_i32(), value.get_i64());
            let _span_ms = value.get_i32();
            let holder_bytes = value.get_i16().try_into().unwrap_or(0);
            value.advance(holder_bytes);
        }
        let (whole, current) = self.0.get_mut(&id)?;
        assert_eq!(
            (whole.token, whole.sequence),
            (token, value.get_u64()),
            "changes follow a committed record"
        );
        let mut ranges = whole.ranges.clone();
        for _ in 0..value.get_i32() {
            ranges.remove(&value.get_i64());
        }
        ranges.append(&mut state.ranges);
        *current = State { ranges, ..state };
        Some((id, token))
    }

    /// Returns whether a leader that loads the partition's state delivers the record at `offset`.
    pub(super) fn is_deliverable(&self, id: PartitionId, Offset(offset): Offset) -> bool {
        self.0.get(&id).is_none_or(|(_, State { next, ranges, .. })| {
            let range = ranges.range(..=offset).next_back();
            offset >= *next
                || range
                    .is_some_and(|(first, &(records, has_failed))| offset < first + records && !has_failed)
        })
    }
}
