//! Stores the value seen at each offset of a partition in little more than eight bytes per record, so that runs of several hours can keep
//! all of them.

use std::collections::BTreeMap;

use super::Value;

/// Number of offsets per page. It is small, because there may be thousands of partitions with one record each.
const PAGE: usize = 64;
/// Marks an empty slot. No record has this number.
const NOTHING: u64 = u64::MAX;

/// The records of a partition.
#[derive(Debug, Default)]
pub(super) struct Log {
    pages: BTreeMap<i64, Box<[u64; PAGE]>>,
}

/// Returns the page of an offset and its index within that page.
const fn position_of(offset: i64) -> (i64, usize) {
    (offset.div_euclid(PAGE as i64), offset.rem_euclid(PAGE as i64) as usize)
}

impl Log {
    pub(super) fn get(&self, offset: i64) -> Option<Value> {
        let (page, slot) = position_of(offset);
        self.pages.get(&page).map(|page| page[slot]).filter(|value| *value != NOTHING).map(Value)
    }

    pub(super) fn insert(&mut self, offset: i64, Value(value): Value) {
        let (page, slot) = position_of(offset);
        self.pages.entry(page).or_insert_with(|| Box::new([NOTHING; PAGE]))[slot] = value;
    }

    /// Removes the records from `end` on.
    pub(super) fn truncate(&mut self, end: i64) {
        let (page, slot) = position_of(end);
        self.pages.split_off(&(page + 1));
        if let Some(page) = self.pages.get_mut(&page) {
            page[slot..].fill(NOTHING);
        }
    }

    /// Returns all records in offset order.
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
