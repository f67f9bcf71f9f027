//! An exhaustive model of snapshots of the metadata (src/metadata/snapshot.rs), on two nodes of a cluster.
//!
//! Replication is assumed to agree on one committed log, so entries are committed as they are appended. Either node appends while it has
//! the whole log, which ends the other's snapshot halfway. Nodes lag, crash, lose their disks, and recover the cluster from their own
//! logs. A snapshot has two parts.
//!
//! It needs no other crate: `rustc --edition 2024 -O --test models/snapshots.rs -o target/snapshots && target/snapshots`.

use std::collections::{HashSet, VecDeque};

const ENTRIES_MAX: usize = 5;

/// A precaution of the nodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Guard {
    /// A log is truncated only to a snapshot that has all its parts.
    Complete,
    /// A node first records in its WAL that those are committed.
    LogCommit,
    /// A follower does not take over its leader's log start.
    OwnStart,
    /// The changes between a snapshot's offset and its last part are applied after it.
    HoldChanges,
    /// A node that lacks its snapshot does not recover the cluster.
    RecoverLoaded,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Violation {
    /// A catalog is not the result of the entries that its node claims to have applied.
    WrongCatalog,
    /// A node that was not reset would start without a catalog.
    CannotBoot,
    /// A node could lead, but could not bring up one with an empty disk.
    NoSnapshot,
}

/// The offsets of changes, as bits.
type Catalog = u8;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Entry {
    Change,
    Part { offset: u8, catalog: Catalog, is_last: bool },
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
struct Node {
    start: u8,
    end: u8,
    /// What its WAL records as committed.
    committed: u8,
    /// Its log was reset, and its WAL does not record the snapshot as committed yet.
    is_reset: bool,
    // A crash loses the rest.
    applied: u8,
    catalog: Catalog,
    /// The snapshot of which it has appended the first part.
    writing: Option<(u8, Catalog)>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
struct State {
    log: Vec<Entry>,
    nodes: [Node; 2],
}

impl State {
    fn changes(&self, from: u8, upto: u8) -> Catalog {
        (from..upto).filter(|&at| self.log[usize::from(at)] == Entry::Change).map(|at| 1 << at).sum()
    }

    /// Returns the snapshot of `offset` and the end of its parts, if those follow each other below `upto`.
    fn snapshot(&self, offset: u8, upto: u8) -> Option<(Catalog, u8)> {
        let mut has_first = false;
        (offset..upto).find_map(|at| match self.log[usize::from(at)] {
            Entry::Part { offset: of, catalog, is_last } if of == offset => {
                has_first |= !is_last;
                (has_first && is_last).then_some((catalog, at + 1))
            }
            _ => None,
        })
    }

    /// Returns the catalog that the entries from `start` to `upto` yield, if any.
    fn load(&self, start: u8, upto: u8, dropped: Option<Guard>) -> Option<Catalog> {
        let (snapshot, end) = if start == 0 { (0, 0) } else { self.snapshot(start, upto)? };
        Some(snapshot | self.changes(if dropped == Some(Guard::HoldChanges) { end } else { start }, upto))
    }

    /// Returns the state in which a node is replaced, and has applied all that it can.
    fn with(mut self, index: usize, mut node: Node, dropped: Option<Guard>) -> Self {
        if node.applied >= node.start {
            (node.applied, node.catalog) = (node.end, node.catalog | self.changes(node.applied, node.end));
        } else if let Some(catalog) = self.load(node.start, node.end, dropped) {
            (node.applied, node.catalog) = (node.end, catalog);
        }
        self.nodes[index] = node;
        self.nodes.sort_unstable();
        self
    }

    fn steps(&self, index: usize, dropped: Option<Guard>) -> Vec<Self> {
        let (node, other, length) = (self.nodes[index], self.nodes[1 - index], self.log.len() as u8);
        let is_loading = node.applied < node.start;
        let boot = self.load(node.start, node.committed, dropped).map(|catalog| (node.committed, catalog));
        let (applied, catalog) = boot.unwrap_or_default();
        let mut changed = vec![Node::default(), Node { applied, catalog, writing: None, ..node }];
        if other.end == length && node.end < length {
            changed.push(if node.end < other.start {
                Node { start: other.start, end: other.start, committed: other.start, is_reset: true, ..node }
            } else {
                Node { end: node.end + 1, ..node }
            });
        }
        if dropped == Some(Guard::OwnStart) && node.start < other.start && other.start <= node.applied {
            changed.push(Node { start: other.start, committed: node.applied, ..node });
        }
        if !is_loading {
            changed.push(Node { committed: node.applied, is_reset: false, ..node });
            let committed = if dropped == Some(Guard::LogCommit) { node.committed } else { node.applied };
            for entry in &self.log[..usize::from(node.applied)] {
                if let Entry::Part { offset: start, .. } = *entry
                    && start > node.start
                    && (dropped == Some(Guard::Complete) || self.snapshot(start, node.applied).is_some())
                {
                    changed.push(Node { start, committed: committed.max(start), ..node });
                }
            }
        }
        let mut steps =
            Vec::from_iter(changed.into_iter().map(|node| self.clone().with(index, node, dropped)));
        if node.end == length && !is_loading && self.log.len() < ENTRIES_MAX {
            let (offset, catalog) = node.writing.unwrap_or((node.applied, node.catalog));
            let is_last = node.writing.is_some();
            let part = (Entry::Part { offset, catalog, is_last }, (!is_last).then_some((offset, catalog)));
            for (entry, writing) in [(Entry::Change, node.writing), part] {
                let mut next = self.clone();
                next.log.push(entry);
                next.nodes[1 - index].writing = None;
                steps.push(next.with(index, Node { end: length + 1, writing, ..node }, dropped));
            }
        }
        if !is_loading || dropped == Some(Guard::RecoverLoaded) {
            let mut recovered = self.clone().with(1 - index, Node::default(), dropped);
            recovered.log.truncate(usize::from(node.end));
            steps.push(recovered);
        }
        steps
    }

    fn check(&self) -> Result<(), Violation> {
        for node in &self.nodes {
            if node.catalog != self.changes(0, node.applied) {
                return Err(Violation::WrongCatalog);
            } else if usize::from(node.end) == self.log.len()
                && self.load(node.start, node.end, None).is_none()
            {
                return Err(Violation::NoSnapshot);
            } else if !node.is_reset && self.load(node.start, node.committed, None).is_none() {
                return Err(Violation::CannotBoot);
            }
        }
        Ok(())
    }
}

/// Returns all reachable states, or the violation that takes the fewest steps.
fn explore(dropped: Option<Guard>) -> Result<HashSet<State>, Violation> {
    let mut queue = VecDeque::from([State::default()]);
    let mut seen: HashSet<State> = queue.iter().cloned().collect();
    while let Some(state) = queue.pop_front() {
        state.check()?;
        for next in [0, 1].into_iter().flat_map(|index| state.steps(index, dropped)) {
            if !seen.contains(&next) {
                seen.insert(next.clone());
                queue.push_back(next);
            }
        }
    }
    Ok(seen)
}

#[test]
fn every_node_gets_the_catalog_of_the_whole_log() {
    let states = explore(None).expect("no violation");
    println!("{} states", states.len());
    let has = |wanted: fn(&Node) -> bool| states.iter().any(|state| state.nodes.iter().any(wanted));
    assert!(has(|node| node.applied > 0 && node.applied < node.start), "a lagging node is reset");
    assert!(has(|node| node.is_reset && node.catalog > 1 << node.start), "it loads a snapshot and a change");
}

#[test]
fn each_guard_is_needed() {
    for (guard, violation) in [
        (Guard::Complete, Violation::NoSnapshot),
        (Guard::LogCommit, Violation::CannotBoot),
        (Guard::OwnStart, Violation::CannotBoot),
        (Guard::HoldChanges, Violation::WrongCatalog),
        (Guard::RecoverLoaded, Violation::NoSnapshot),
    ] {
        assert_eq!(explore(Some(guard)).err(), Some(violation), "without {guard:?}");
    }
}
