//! The difference between a share partition's state and its last whole record. With many unfinished records, most writes store only that.
//! Each has all changes since that record, so compaction needs to keep just the latest.

use ringmain_wire::ids::Offset;
use ringmain_wire::peer::queues::{ShareSnapshot, ShareTimer, UnfinishedRange};

use super::UnreadableRecord;
use super::fields::Reader;
use super::share::StoredPartition;

/// An entry of a list that is ordered by offset.
trait Entry: Clone + PartialEq {
    fn first(&self) -> Offset;
}

impl Entry for UnfinishedRange {
    fn first(&self) -> Offset {
        self.first
    }
}

impl Entry for ShareTimer {
    fn first(&self) -> Offset {
        self.first
    }
}

/// Returns the entries that only `these` have.
fn difference<'a, T: Entry>(these: &'a [T], others: &'a [T]) -> impl Iterator<Item = &'a T> {
    let mut others = others.iter().peekable();
    these.iter().filter(move |entry| {
        while others.next_if(|other| other.first() < entry.first()).is_some() {}
        others.peek() != Some(entry)
    })
}

fn merge<T: Entry>(base: &[T], removed: &[Offset], added: &[T]) -> Vec<T> {
    let kept = base.iter().filter(|entry| removed.binary_search(&entry.first()).is_err());
    let mut merged: Vec<T> = kept.chain(added).cloned().collect();
    merged.sort_by_key(T::first);
    merged
}

/// The changes since the whole record with the same token and `base_sequence`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PartitionChanges {
    pub(in crate::groups) base_sequence: u64,
    /// The current state, with only the ranges and timers that the whole record lacks.
    pub(in crate::groups) added: StoredPartition,
    /// The first offsets of the ranges and of the timers that only the whole record has.
    removed: [Vec<Offset>; 2],
}

impl PartitionChanges {
    pub(in crate::groups) fn between(base: &StoredPartition, current: &StoredPartition) -> Self {
        let unfinished = difference(&current.state.unfinished, &base.state.unfinished).copied().collect();
        let timers = difference(&current.timers, &base.timers).cloned().collect();
        Self {
            base_sequence: base.sequence,
            added: StoredPartition {
                state: ShareSnapshot { unfinished, ..current.state },
                timers,
                ..*current
            },
            removed: [
                difference(&base.state.unfinished, &current.state.unfinished).map(Entry::first).collect(),
                difference(&base.timers, &current.timers).map(Entry::first).collect(),
            ],
        }
    }

    /// Returns the current state, unless `base` is another record than these changes follow.
    pub(in crate::groups) fn apply_to(&self, base: &StoredPartition) -> Option<StoredPartition> {
        let Self { base_sequence, added, removed: [ranges, timers] } = self;
        ((base.token, base.sequence) == (added.token, *base_sequence)).then(|| {
            let unfinished = merge(&base.state.unfinished, ranges, &added.state.unfinished);
            let timers = merge(&base.timers, timers, &added.timers);
            StoredPartition { state: ShareSnapshot { unfinished, ..added.state }, timers, ..*added }
        })
    }

    pub(in crate::groups) fn entries(&self) -> usize {
        self.added.entries() + self.removed.iter().map(Vec::len).sum::<usize>()
    }

    pub(super) fn encode(&self) -> Vec<u8> {
        let mut value = self.added.writer();
        self.added.write_timers(&mut value);
        value.i64(self.base_sequence.cast_signed());
        for offsets in &self.removed {
            value.count(offsets.len());
            offsets.iter().for_each(|offset| value.i64(offset.0));
        }
        value.finish()
    }

    pub(super) fn decode(value: &[u8]) -> Result<Self, UnreadableRecord> {
        let (added, mut value) = StoredPartition::decode(value)?;
        let base_sequence = value.i64()?.cast_unsigned();
        let offsets = |value: &mut Reader<'_>| -> Result<Vec<Offset>, UnreadableRecord> {
            (0..value.count()?).map(|_| value.i64().map(Offset)).collect()
        };
        Ok(Self { base_sequence, added, removed: [offsets(&mut value)?, offsets(&mut value)?] })
    }
}
