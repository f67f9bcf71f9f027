//! What was seen at each offset of a partition, in little more than eight bytes a record: runs of hours keep all of it.

use std::collections::BTreeMap;

use super::Value;

/// Offsets that lie together: few, because there may be thousands of partitions with a record each.
const PAGE: usize = 64;
/// No record has this number.
const NOTHING: u64 = u64::MAX;

/// The records of a partition.
#[derive(Debug, Default)]
pub(super) struct Log {
    pages: BTreeMap<i64, Box<[u64; PAGE]>>,
}

/// The page of an offset, and its place there.
const fn place_of(offset: i64) -> (i64, usize) {
    (offset.div_euclid(PAGE as i64), offset.rem_euclid(PAGE as i64) as usize)
}

impl Log {
    pub(super) fn get(&self, offset: i64) -> Option<Value> {
        let (page, slot) = place_of(offset);
        self.pages.get(&page).map(|page| page[slot]).filter(|value| *value != NOTHING).map(Value)
    }

    pub(super) fn insert(&mut self, offset: i64, Value(value): Value) {
        let (page, slot) = place_of(offset);
        self.pages.entry(page).or_insert_with(|| Box::new([NOTHING; PAGE]))[slot] = value;
    }

    /// Forgets those from `end` on.
    pub(super) fn truncate(&mut self, end: i64) {
        let (page, slot) = place_of(end);
        self.pages.split_off(&(page + 1));
        if let Some(page) = self.pages.get_mut(&page) {
            page[slot..].fill(NOTHING);
        }
    }

    /// All of them, by offset.
    pub(super) fn records(&self) -> impl Iterator<Item = (i64, Value)> {
        let pages = self.pages.iter().flat_map(|(page, values)| (page * PAGE as i64..).zip(values.iter()));
        pages.filter(|&(_, value)| *value != NOTHING).map(|(offset, value)| (offset, Value(*value)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn records_are_found_where_they_were_put_and_in_order() {
        let mut log = Log::default();
        let all = [(0, 7), (63, 8), (64, 0), (1_000_000, 9)].map(|(offset, value)| (offset, Value(value)));
        all.iter().rev().for_each(|&(offset, value)| log.insert(offset, value));
        assert_eq!(log.records().collect::<Vec<_>>(), all);
        assert!(all.iter().all(|&(offset, value)| log.get(offset) == Some(value)));
        assert_eq!([1, 65, 999_999, -1].map(|offset| log.get(offset)), [None; 4]);
        log.insert(63, Value(1));
        assert_eq!(log.get(63), Some(Value(1)));
    }
}
