//! Compares the collections with those of the standard library.

use core::ops::Bound;
use std::collections::{BTreeMap, BTreeSet};

use proptest::collection::{btree_set, vec};
use proptest::prelude::*;

use super::*;

/// Large, so that a chunk has eight entries.
type Value = [u64; 64];

fn key() -> impl Strategy<Value = u8> {
    0..120_u8
}

fn range() -> impl Strategy<Value = (Bound<u8>, Bound<u8>)> {
    let bound = |kind, key| [Bound::Included(key), Bound::Excluded(key), Bound::Unbounded][kind];
    (0..3_usize, key(), 0..3_usize, 1..60_u8)
        .prop_map(move |(start, key, end, span)| (bound(start, key), bound(end, key + span)))
}

/// Takes items from both ends, as the bits of `ends` say.
fn from_both_ends<T>(mut items: impl DoubleEndedIterator<Item = T>, mut ends: u64) -> Vec<T> {
    let next = || {
        ends = ends.rotate_right(1);
        if ends & 1 == 0 { items.next() } else { items.next_back() }
    };
    core::iter::from_fn(next).collect()
}

#[test]
fn memory_follows_the_entries_that_are_left() {
    let full: SortedMap<u64, u64> = (0..100_000).map(|key| (key, key)).collect();
    let (mut removed, mut retained) = (full.clone(), full);
    (0..100_000).filter(|key| key % 200 != 0).for_each(|key| assert!(removed.remove(&key).is_some()));
    retained.retain(|key, _| key % 200 == 0);
    for map in [removed, retained] {
        assert_eq!(map.len(), 500);
        assert!(map.capacity() <= 8 * map.len(), "{}", map.capacity());
    }
}

proptest! {
    #[test]
    fn a_map_does_what_a_b_tree_does(steps in vec((0..32_u8, key(), range(), any::<u64>()), 0..400)) {
        let (mut map, mut tree) = (SortedMap::<u8, Value>::new(), BTreeMap::<u8, Value>::new());
        macro_rules! both {
            (|$it:ident| $step:expr) => {
                prop_assert_eq!({ let $it = &mut map; $step }, { let $it = &mut tree; $step })
            };
        }
        for (step, key, range, number) in steps {
            let value = [number; 64];
            let is_chosen = |key: &u8| number >> (key % 64) & 3 == 0;
            match step {
                0..=9 => both!(|it| it.insert(key, value)),
                10..=13 => both!(|it| *it.entry(key).and_modify(|value| value[0] ^= 1).or_insert(value)),
                14..=15 => both!(|it| it.extend((key..key + 20).map(|key| (key, value)))),
                16..=21 => both!(|it| it.remove(&key)),
                22 => both!(|it| it.pop_first()),
                23 => both!(|it| it.pop_last()),
                24 => both!(|it| it.retain(|key, _| !is_chosen(key))),
                25 => both!(|it| it.extract_if(range, |key, _| is_chosen(key)).collect::<Vec<_>>()),
                26 => both!(|it| it.extract_if(range, |_, _| true).take(key.into()).collect::<Vec<_>>()),
                27 => both!(|it| from_both_ends(it.split_off(&key).into_iter(), number)),
                28 => both!(|it| { *it = it.split_off(&key); it.len() }),
                29 => both!(|it| from_both_ends(it.range_mut(range), number)),
                _ => both!(|it| from_both_ends(it.iter_mut(), number)),
            }
            both!(|it| (it.len(), it.get(&key), it.first_key_value(), it.last_key_value()));
            both!(|it| from_both_ends(it.range(range).map(|(key, _)| key), number));
            both!(|it| it.keys().collect::<Vec<_>>());
            let (at_least, at_most) = map.iter().size_hint();
            prop_assert!((at_least..=at_most.unwrap_or(usize::MAX)).contains(&map.len()));
        }
        prop_assert_eq!(&map, &tree.into_iter().collect());
    }

    #[test]
    fn sets_compare_as_b_trees_do(one in btree_set(0..9_u8, 0..9), other in btree_set(0..9_u8, 0..9)) {
        let sorted = |tree: &BTreeSet<u8>| tree.iter().rev().copied().collect::<SortedSet<_>>();
        let (first, second) = (sorted(&one), sorted(&other));
        prop_assert!(first.difference(&second).eq(one.difference(&other)));
        prop_assert!(first.intersection(&second).eq(one.intersection(&other)));
        prop_assert_eq!((first.is_subset(&second), first.cmp(&second)), (one.is_subset(&other), one.cmp(&other)));
        prop_assert_eq!(format!("{first:?}"), format!("{one:?}"));
    }
}
