//! The partition assignors. `uniform` balances the number of partitions per member while moving as few as possible. `range` assigns
//! contiguous ranges of each topic, and the same ranges of topics that are alike.
//!
//! Groups may subscribe to very many partitions, so the assignment is computed incrementally from a snapshot of the subscriptions and
//! previous assignments. Topics with the same subscribers form a class, within which partitions are interchangeable.

use core::ops::Bound;
use std::collections::VecDeque;
use std::sync::Arc;

use ringmain_wire::collections::{SortedMap, SortedSet};
use ringmain_wire::ids::{PartitionId, PartitionIndex, TopicId};

use super::Partitions;
use super::interests::MatchedTopics;
use crate::groups::Name;
use ringmain_scheduling::allowance::Allowance;

/// The number of partitions or topics processed between checks of the allowance.
const ITEMS_PER_CHUNK: usize = 128;
/// The number of partitions or topics whose processing counts as one step.
const ITEMS_PER_STEP: usize = 8;

/// An assignment strategy.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Assignor {
    #[default]
    Uniform,
    Range,
}

impl Assignor {
    pub(super) fn of(name: &str) -> Option<Self> {
        [Self::Uniform, Self::Range].into_iter().find(|assignor| assignor.name() == name)
    }

    pub(super) const fn name(self) -> &'static str {
        match self {
            Self::Uniform => "uniform",
            Self::Range => "range",
        }
    }
}

/// A member, as input to the assignor.
#[derive(Debug)]
pub(super) struct AssignorMember {
    pub(super) id: Name,
    /// The tie-breaker between equal members. It is stable across restarts of a static member.
    pub(super) order: Name,
    /// The index of the member's subscription among the group's interests.
    pub(super) kind: usize,
    /// The member's previous target assignment.
    pub(super) previous_target: Arc<Partitions>,
}

/// An assignment that is being computed.
#[derive(Debug)]
pub(super) struct Assigning {
    assignor: Assignor,
    /// The subscribed topics of each kind of reader.
    kinds: Vec<Arc<MatchedTopics>>,
    readers: Vec<AssignorMember>,
    step: Step,
    /// For each topic: its number of partitions and the kinds that subscribe to it.
    found: SortedMap<TopicId, (u32, Vec<usize>)>,
    /// Sorted by topic id.
    topics: Vec<Topic>,
    classes: Vec<Class>,
    /// The reader of each partition, indexed by the partition's number in this computation.
    owners: Vec<Option<u32>>,
    /// Each reader's new assignment, by class.
    new_assignments: Vec<MemberAssignment>,
    /// The readers of each kind, ordered by their number of partitions.
    loads: Vec<SortedSet<(usize, usize)>>,
    /// The readers whose assignment has changed, with the new assignment.
    changed: Vec<(Name, Arc<Partitions>)>,
}

/// The partitions of one reader.
#[derive(Clone, Debug, Default)]
struct MemberAssignment {
    by_class: SortedMap<usize, VecDeque<usize>>,
    count: usize,
}

#[derive(Debug)]
struct Topic {
    id: TopicId,
    partitions: u32,
    /// The number of the topic's first partition.
    first: usize,
    class: usize,
}

/// Topics that are subscribed to by the same kinds of readers.
#[derive(Debug)]
struct Class {
    kinds: Vec<usize>,
    topics: Vec<usize>,
}

#[derive(Debug)]
enum Step {
    /// Collects the topics, continuing with the topics of `kind` after `after`.
    Gather { kind: usize, after: Option<Name> },
    /// Assigns indexes to the topics and numbers to their partitions.
    Number(SortedMap<Vec<usize>, usize>),
    /// Lets each reader keep its previous partitions for now.
    Keep { reader: usize, after: Option<PartitionId> },
    /// Distributes the unowned partitions, class by class.
    Distribute { order: Vec<usize>, topic: usize, index: u32 },
    /// Moves partitions from readers that have more to readers that have fewer.
    Balance { donors: SortedSet<(usize, usize)>, has_moved: bool },
    /// Divides the topics into ranges for their readers in order, class by class.
    Divide { class: usize, topic: usize, readers: Vec<usize> },
    /// Converts the numbers back to partition ids.
    Collect { reader: usize },
}

impl Assigning {
    /// Starts a new computation.
    pub(super) fn new(
        assignor: Assignor,
        kinds: Vec<Arc<MatchedTopics>>,
        readers: Vec<AssignorMember>,
    ) -> Self {
        Self {
            assignor,
            step: Step::Gather { kind: 0, after: None },
            found: SortedMap::new(),
            topics: Vec::new(),
            classes: Vec::new(),
            owners: Vec::new(),
            new_assignments: vec![MemberAssignment::default(); readers.len()],
            loads: vec![SortedSet::new(); kinds.len()],
            changed: Vec::new(),
            kinds,
            readers,
        }
    }

    /// Renames a static member that has rejoined under a new id.
    pub(super) fn rename(&mut self, before: &Name, id: &Name) {
        let readers = self.readers.iter_mut().map(|reader| &mut reader.id);
        let known = readers.chain(self.changed.iter_mut().map(|(id, _)| id));
        known.filter(|known| *known == before).for_each(|known| known.clone_from(id));
    }

    /// Continues the computation. When it is done, returns the members whose assignment has changed, with their new assignments.
    pub(super) fn resume(&mut self, left: &mut Allowance) -> Option<Vec<(Name, Arc<Partitions>)>> {
        while left.is_left() {
            let step = core::mem::replace(&mut self.step, Step::Collect { reader: 0 });
            self.step = match step {
                Step::Gather { kind, after } => self.gather(kind, after, left),
                Step::Number(classes) => self.number(classes, left),
                Step::Keep { reader, after } => self.keep(reader, after, left),
                Step::Distribute { order, topic, index } => self.distribute(order, topic, index, left),
                Step::Balance { donors, has_moved } => self.balance(donors, has_moved, left),
                Step::Divide { class, topic, readers } => self.divide(class, topic, readers, left),
                Step::Collect { reader } if reader == self.readers.len() => {
                    return Some(core::mem::take(&mut self.changed));
                }
                Step::Collect { reader } => self.collect(reader, left),
            };
        }
        None
    }

    fn gather(&mut self, kind: usize, after: Option<Name>, left: &mut Allowance) -> Step {
        let Some(reads) = self.kinds.get(kind) else { return Step::Number(SortedMap::new()) };
        let after = after.map_or(Bound::Unbounded, Bound::Excluded);
        let mut last = None;
        for (name, topic) in reads.range::<Name, _>((after, Bound::Unbounded)).take(ITEMS_PER_CHUNK) {
            let (_, kinds) = self.found.entry(topic.id).or_insert((topic.partitions, Vec::new()));
            kinds.push(kind);
            last = Some(name.clone());
        }
        left.spend(ITEMS_PER_CHUNK / ITEMS_PER_STEP);
        match last {
            Some(last) => Step::Gather { kind, after: Some(last) },
            None => Step::Gather { kind: kind + 1, after: None },
        }
    }

    fn number(&mut self, mut classes: SortedMap<Vec<usize>, usize>, left: &mut Allowance) -> Step {
        for _ in 0..ITEMS_PER_CHUNK {
            let Some((id, (partitions, kinds))) = self.found.pop_first() else {
                let last = self.topics.last();
                self.owners = vec![None; last.map_or(0, |topic| topic.first + topic.partitions as usize)];
                return match self.assignor {
                    Assignor::Uniform => Step::Keep { reader: 0, after: None },
                    Assignor::Range => Step::Divide { class: 0, topic: 0, readers: self.members_of(0) },
                };
            };
            let class = *classes.entry(kinds).or_insert_with_key(|kinds| {
                self.classes.push(Class { kinds: kinds.clone(), topics: Vec::new() });
                self.classes.len() - 1
            });
            self.classes[class].topics.push(self.topics.len());
            let first = self.topics.last().map_or(0, |last| last.first + last.partitions as usize);
            self.topics.push(Topic { id, partitions, first, class });
        }
        left.spend(ITEMS_PER_CHUNK / ITEMS_PER_STEP);
        Step::Number(classes)
    }

    fn keep(&mut self, reader: usize, after: Option<PartitionId>, left: &mut Allowance) -> Step {
        let Some(AssignorMember { kind, previous_target, .. }) = self.readers.get(reader) else {
            let mut order: Vec<usize> = (0..self.classes.len()).collect();
            // Distribute the classes with the fewest readers first. `order` is consumed from its end.
            let readers = |&class: &usize| {
                let kinds = self.classes[class].kinds.iter();
                core::cmp::Reverse((kinds.map(|&kind| self.loads[kind].len()).sum::<usize>(), class))
            };
            order.sort_by_cached_key(readers);
            return Step::Distribute { order, topic: 0, index: 0 };
        };
        let after = after.map_or(Bound::Unbounded, Bound::Excluded);
        let (mut topic, mut last) = (None::<usize>, None);
        let assignment = &mut self.new_assignments[reader];
        for &partition in previous_target.range((after, Bound::Unbounded)).take(ITEMS_PER_CHUNK) {
            last = Some(partition);
            if topic.is_none_or(|topic| self.topics[topic].id != partition.topic) {
                topic = self.topics.binary_search_by_key(&partition.topic, |topic| topic.id).ok();
            }
            let Some(topic) = topic.map(|topic| &self.topics[topic]) else { continue };
            let is_read = self.classes[topic.class].kinds.binary_search(kind).is_ok();
            if is_read && partition.index.get() < topic.partitions {
                let number = topic.first + partition.index.get() as usize;
                if self.owners[number].is_none() {
                    self.owners[number] = Some(reader as u32);
                    assignment.by_class.entry(topic.class).or_default().push_back(number);
                    assignment.count += 1;
                }
            }
        }
        left.spend(ITEMS_PER_CHUNK / ITEMS_PER_STEP);
        if last.is_some() {
            return Step::Keep { reader, after: last };
        }
        self.loads[*kind].insert((assignment.count, reader));
        Step::Keep { reader: reader + 1, after: None }
    }

    fn distribute(&mut self, mut order: Vec<usize>, topic: usize, index: u32, left: &mut Allowance) -> Step {
        let Some(&class) = order.last() else {
            return Step::Balance { donors: self.donors(), has_moved: false };
        };
        let Some(&position) = self.classes[class].topics.get(topic) else {
            order.pop();
            return Step::Distribute { order, topic: 0, index: 0 };
        };
        let Topic { partitions, first, .. } = self.topics[position];
        left.spend(ITEMS_PER_CHUNK / ITEMS_PER_STEP);
        let end = partitions.min(index + ITEMS_PER_CHUNK as u32);
        for index in index..end {
            let number = first + index as usize;
            if self.owners[number].is_none()
                && let Some((_, reader)) = self.least_loaded(class, left)
            {
                self.owners[number] = Some(reader as u32);
                self.change(reader, class, |assignment| assignment.push_back(number));
                if !left.is_left() {
                    return Step::Distribute { order, topic, index: index + 1 };
                }
            }
        }
        if end < partitions {
            Step::Distribute { order, topic, index: end }
        } else {
            Step::Distribute { order, topic: topic + 1, index: 0 }
        }
    }

    /// Balances the assignment. The reader with the most partitions gives first, so that none gives what it would get back. Each move
    /// reduces the imbalance, so this terminates.
    fn balance(
        &mut self,
        mut donors: SortedSet<(usize, usize)>,
        mut has_moved: bool,
        left: &mut Allowance,
    ) -> Step {
        while left.is_left() {
            left.spend(1);
            let Some((load_before, from)) = donors.pop_last() else {
                if !has_moved {
                    return Step::Collect { reader: 0 };
                }
                has_moved = false;
                donors = self.donors();
                left.spend(self.readers.len() / ITEMS_PER_STEP);
                continue;
            };
            let Some((class, to)) = self.surplus(from, left) else { continue };
            let its_load = self.new_assignments[to].count;
            let mut moved = None;
            self.change(from, class, |assignment| moved = assignment.pop_front());
            self.change(to, class, |assignment| assignment.extend(moved));
            donors.insert((load_before - 1, from));
            if donors.remove(&(its_load, to)) {
                donors.insert((its_load + 1, to));
            }
            has_moved = true;
        }
        Step::Balance { donors, has_moved }
    }

    fn divide(&mut self, class: usize, topic: usize, readers: Vec<usize>, left: &mut Allowance) -> Step {
        let Some(of) = self.classes.get(class) else { return Step::Collect { reader: 0 } };
        let Some(&position) = of.topics.get(topic) else {
            left.spend(self.readers.len() / ITEMS_PER_STEP);
            return Step::Divide { class: class + 1, topic: 0, readers: self.members_of(class + 1) };
        };
        let Topic { partitions, first, .. } = self.topics[position];
        let count = readers.len().max(1) as u32;
        let begin = |position: u32| position * (partitions / count) + position.min(partitions % count);
        for (position, &reader) in (0..partitions.min(count)).zip(&readers) {
            let assignment = (begin(position)..begin(position + 1)).map(|index| first + index as usize);
            self.new_assignments[reader].by_class.entry(class).or_default().extend(assignment);
        }
        left.spend(1 + partitions as usize / ITEMS_PER_STEP);
        Step::Divide { class, topic: topic + 1, readers }
    }

    fn collect(&mut self, reader: usize, left: &mut Allowance) -> Step {
        let mut numbers: Vec<usize> =
            core::mem::take(&mut self.new_assignments[reader]).by_class.into_values().flatten().collect();
        numbers.sort_unstable();
        left.spend(1 + numbers.len() / ITEMS_PER_STEP);
        let mut topic = 0;
        let partitions = numbers.into_iter().map(|number| {
            let is_in = |topic: &Topic| number < topic.first + topic.partitions as usize;
            if !is_in(&self.topics[topic]) {
                topic = self.topics.partition_point(|topic| !is_in(topic));
            }
            let Topic { id, first, .. } = self.topics[topic];
            PartitionId::new(id, PartitionIndex((number - first) as u32))
        });
        let partitions: Partitions = partitions.collect();
        let AssignorMember { id, previous_target, .. } = &self.readers[reader];
        if **previous_target != partitions {
            self.changed.push((id.clone(), Arc::new(partitions)));
        }
        Step::Collect { reader: reader + 1 }
    }

    /// Returns the readers of a class of topics, in their order.
    fn members_of(&self, class: usize) -> Vec<usize> {
        let Some(class) = self.classes.get(class) else { return Vec::new() };
        let reads = |&reader: &usize| class.kinds.binary_search(&self.readers[reader].kind).is_ok();
        let mut readers: Vec<usize> = (0..self.readers.len()).filter(reads).collect();
        readers.sort_by_key(|&reader| &self.readers[reader].order);
        readers
    }

    /// Returns the partition count and index of the least loaded reader of a class. The cost grows with the number of kinds in the class.
    fn least_loaded(&self, class: usize, left: &mut Allowance) -> Option<(usize, usize)> {
        let kinds = self.classes[class].kinds.iter();
        left.spend(1 + kinds.len() / ITEMS_PER_STEP);
        kinds.filter_map(|&kind| self.loads[kind].first().copied()).min()
    }

    /// Returns a class from which `reader` should give a partition to a less loaded reader, and that reader.
    fn surplus(&self, reader: usize, left: &mut Allowance) -> Option<(usize, usize)> {
        let assignment = &self.new_assignments[reader];
        let (mut fewest, mut found) = (assignment.count, None);
        for (&class, _) in assignment.by_class.iter().filter(|(_, numbers)| !numbers.is_empty()) {
            if let Some((load, to)) = self.least_loaded(class, left).filter(|(load, _)| load + 1 < fewest) {
                (fewest, found) = (load + 1, Some((class, to)));
            }
        }
        found
    }

    fn change(&mut self, reader: usize, class: usize, change: impl FnOnce(&mut VecDeque<usize>)) {
        let assignment = &mut self.new_assignments[reader];
        let loads = &mut self.loads[self.readers[reader].kind];
        loads.remove(&(assignment.count, reader));
        let numbers = assignment.by_class.entry(class).or_default();
        let before = numbers.len();
        change(numbers);
        assignment.count = assignment.count + numbers.len() - before;
        loads.insert((assignment.count, reader));
    }

    /// Returns all readers, ordered by their number of partitions.
    fn donors(&self) -> SortedSet<(usize, usize)> {
        self.new_assignments
            .iter()
            .enumerate()
            .map(|(reader, assignment)| (assignment.count, reader))
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use proptest::prelude::*;

    use super::*;
    use crate::groups::TopicShape;

    fn topic(number: u8) -> TopicId {
        TopicId([number; 16])
    }

    fn assign(
        assignor: Assignor,
        read: &[&[u8]],
        previous_target: &[Partitions],
        topics: &[u32],
    ) -> Vec<Partitions> {
        let mut kinds: Vec<&[u8]> = read.to_vec();
        kinds.sort_unstable();
        kinds.dedup();
        let readers =
            read.iter().zip(previous_target).enumerate().map(|(reader, (read, previous_target))| {
                let id = Name::from(format!("{reader:03}"));
                let kind = kinds.binary_search(read).unwrap();
                AssignorMember {
                    order: id.clone(),
                    id,
                    kind,
                    previous_target: Arc::new(previous_target.clone()),
                }
            });
        let readers: Vec<AssignorMember> = readers.collect();
        let reads = |kind: &&[u8]| {
            let shape =
                |&number: &u8| TopicShape { id: topic(number), partitions: topics[usize::from(number)] };
            let reads: MatchedTopics =
                kind.iter().map(|number| (number.to_string().into(), shape(number))).collect();
            Arc::new(reads)
        };
        let mut assigning = Assigning::new(assignor, kinds.iter().map(reads).collect(), readers);
        let changed = loop {
            if let Some(changed) = assigning.resume(&mut Allowance::new(1)) {
                break changed;
            }
        };
        let mut assignments = previous_target[..read.len()].to_vec();
        for (id, assignment) in changed {
            assignments[id.parse::<usize>().unwrap()] = Partitions::clone(&assignment);
        }
        assignments
    }

    #[test]
    fn ranges_are_neighbours_and_alike_for_topics_that_are_alike() {
        let nothing = vec![Partitions::new(); 3];
        let assignments = assign(Assignor::Range, &[&[0, 1], &[0, 1], &[0]], &nothing, &[7, 4]);
        let indexes = |assignment: &Partitions, number| {
            let assignment = assignment.iter().filter(|partition| partition.topic == topic(number));
            assignment.map(|partition| partition.index.get()).collect::<Vec<_>>()
        };
        let first: Vec<_> = assignments.iter().map(|assignment| indexes(assignment, 0)).collect();
        assert_eq!(first, [vec![0, 1, 2], vec![3, 4], vec![5, 6]]);
        let second: Vec<_> = assignments.iter().map(|assignment| indexes(assignment, 1)).collect();
        assert_eq!(second, [vec![0, 1], vec![2, 3], vec![]]);
    }

    #[test]
    fn a_newcomer_gets_its_part_and_nobody_else_notices() {
        let before = assign(Assignor::Uniform, &[&[0], &[0], &[0]], &vec![Partitions::new(); 3], &[10]);
        assert_eq!(before.iter().map(BTreeSet::len).collect::<Vec<_>>(), [4, 3, 3]);
        let previous_target = [before.clone(), vec![Partitions::new()]].concat();
        let after = assign(Assignor::Uniform, &[&[0], &[0], &[0], &[0]], &previous_target, &[10]);
        let mut counts: Vec<usize> = after.iter().map(BTreeSet::len).collect();
        assert!(before.iter().zip(&after).all(|(before, after)| after.is_subset(before)), "{after:?}");
        counts.sort_unstable();
        assert_eq!(counts, [2, 2, 3, 3]);
    }

    #[test]
    fn the_more_kinds_of_readers_there_are_the_fewer_partitions_are_given_out_at_once() {
        let given_at_once = |kinds: usize| {
            let reads = |_| {
                Arc::new(MatchedTopics::from([(
                    "orders".into(),
                    TopicShape { id: topic(0), partitions: 100 },
                )]))
            };
            let reader = |kind: usize| {
                let id = Name::from(format!("{kind:04}"));
                AssignorMember { order: id.clone(), id, kind, previous_target: Arc::new(Partitions::new()) }
            };
            let readers = (0..kinds).map(reader).collect();
            let mut assigning = Assigning::new(Assignor::Uniform, (0..kinds).map(reads).collect(), readers);
            while !matches!(assigning.step, Step::Distribute { .. }) {
                assigning.resume(&mut Allowance::new(1));
            }
            assigning.resume(&mut Allowance::new(100));
            assigning.owners.iter().flatten().count()
        };
        let [few, many] = [2, 2_000].map(given_at_once);
        assert!(few > 50 && many < 5, "{few} {many}");
    }

    #[test]
    fn who_has_the_most_gives_first() {
        let of = |indexes: &[u32]| -> Partitions {
            indexes.iter().map(|&index| PartitionId::new(topic(0), PartitionIndex(index))).collect()
        };
        let before = [of(&[6, 7, 8, 9]), of(&[2, 3, 4]), of(&[0, 1, 5]), of(&[])];
        let after = assign(Assignor::Uniform, &[&[0], &[0], &[0], &[0]], &before, &[10]);
        let kept: usize =
            before.iter().zip(&after).map(|(before, after)| before.intersection(after).count()).sum();
        assert_eq!((kept, after[3].len()), (8, 2), "{after:?}");
    }

    proptest! {
        #[test]
        fn everything_is_read_once_and_by_as_few_as_must_be_more_than_others(
            read in prop::collection::vec(prop::collection::btree_set(0..4_u8, 1..4), 1..8),
            previous_target in prop::collection::vec(prop::collection::btree_set((0..5_u8, 0..12_u32), 0..12), 8),
            topics in prop::collection::vec(1..10_u32, 4),
            is_range: bool,
        ) {
            let read: Vec<Vec<u8>> = read.into_iter().map(|read| read.into_iter().collect()).collect();
            let read: Vec<&[u8]> = read.iter().map(Vec::as_slice).collect();
            let previous_target = previous_target.into_iter().map(|previous_target| {
                previous_target.into_iter().map(|(number, index)| PartitionId::new(topic(number), PartitionIndex(index))).collect()
            });
            let previous_target: Vec<Partitions> = previous_target.take(read.len()).collect();
            let assignor = if is_range { Assignor::Range } else { Assignor::Uniform };
            let assignments = assign(assignor, &read, &previous_target, &topics);
            let mut all = Partitions::new();
            for (assignment, read) in assignments.iter().zip(&read) {
                for partition in assignment {
                    prop_assert!(all.insert(*partition), "{partition} has two readers");
                    prop_assert!(read.contains(&partition.topic.0[0]));
                }
            }
            let wanted = (0..4_u8).filter(|number| read.iter().any(|read| read.contains(number)));
            prop_assert_eq!(all.len() as u32, wanted.map(|number| topics[usize::from(number)]).sum::<u32>());
            if !is_range {
                for (assignment, _) in assignments.iter().zip(&read) {
                    for partition in assignment {
                        let others = assignments.iter().zip(&read).filter(|(_, read)| read.contains(&partition.topic.0[0]));
                        let least_loaded = others.map(|(assignment, _)| assignment.len()).min();
                        prop_assert!(Some(assignment.len()) <= least_loaded.map(|least_loaded| least_loaded + 1), "{assignments:?}");
                    }
                }
            }
        }
    }
}
