//! An exhaustive model of `mirror reverse` (src/commands/mirror/reverse.rs), for one partition on three nodes of the old primary.
//!
//! Nodes apply `read.only` late, leaders change, writes are replicated and acknowledged after they were appended, a transaction may be
//! open, and the command or its host crashes at any step and runs again. Producers use `acks=all`. Retention, compaction and a second
//! operator are not modelled.
//!
//! It needs no other crate: `rustc --edition 2024 -O --test models/failback.rs -o target/failback && target/failback`.

use std::collections::{BTreeSet, HashSet, VecDeque};

const NODES: usize = 3;
/// The record that the mirror had copied when it was promoted.
const COPIED: u8 = 0;
/// The records that producers may still send to the old primary. The second is in a transaction.
const LATE: [u8; 2] = [1, TRANSACTIONAL];
const TRANSACTIONAL: u8 = 2;
/// The first record of a topic that was deleted and created again on the old primary.
const RECREATED: u8 = 7;
/// The log of the new primary, which took one write after its promotion.
const NEW_PRIMARY: [u8; 2] = [COPIED, 9];
const PROMOTED_END: usize = 1;
const ELECTIONS: u8 = 2;

/// A precaution of the command.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Guard {
    /// It leaves a topic alone that the reverse mirror has already.
    Resume,
    /// It looks at the reverse mirror's topics, not only at whether that exists.
    PerTopic,
    /// It waits until every node has `read.only`, not only the leader.
    EveryNode,
    /// It waits until every replica has its leader's whole log.
    EveryReplica,
    /// It waits until no transaction is open.
    NoTransaction,
    /// It compares the records before the promoted end.
    Compare,
    /// It syncs the saved file before it deletes the topic.
    Sync,
    /// It deletes the promoted mirror, which holds the promoted ends, last.
    DeleteLast,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Violation {
    /// An acknowledged record is not on the new primary, not in a synced file, and no longer in its topic.
    RecordLost,
    /// The mirror continues a topic that is not a prefix of its source.
    NotAPrefix,
    /// The command deleted a topic of the reverse mirror.
    CopyDeleted,
    /// Neither mirror has the topic, so the command cannot be run again.
    CannotResume,
}

/// The next step of the command.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
enum Step {
    #[default]
    Start,
    AwaitNode(usize),
    AwaitReplicas,
    ReadEnd,
    /// Reads the end again, and starts over if it has moved.
    ConfirmEnd(usize),
    Save(usize),
    Sync,
    DeleteTopic,
    CreateMirror,
    /// The broker adds the topic to the mirror, which is a separate change.
    Follow,
    DeleteMirror,
    Done,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
struct State {
    logs: [Vec<u8>; NODES],
    leader: usize,
    elections: u8,
    committed: Vec<u8>,
    acknowledged: BTreeSet<u8>,
    sent: BTreeSet<u8>,
    is_transaction_open: bool,
    /// `read.only` is in the metadata log.
    is_read_only: bool,
    /// The nodes that have applied it.
    applied: [bool; NODES],
    is_deleted: bool,
    unsynced_file: Vec<u8>,
    file: Vec<u8>,
    has_reverse_mirror: bool,
    /// The reverse mirror has the topic.
    is_followed: bool,
    has_promoted_mirror: bool,
    step: Step,
}

impl State {
    fn new(first: u8) -> Self {
        Self {
            logs: std::array::from_fn(|_| vec![first]),
            committed: vec![first],
            acknowledged: BTreeSet::from([first]),
            has_promoted_mirror: true,
            ..Self::default()
        }
    }

    fn with(&self, change: impl FnOnce(&mut Self)) -> Self {
        let mut next = self.clone();
        change(&mut next);
        next
    }

    /// Returns the end for `read_committed` consumers.
    fn stable_end(&self) -> usize {
        let open = |record: &u8| self.is_transaction_open && *record == TRANSACTIONAL;
        self.committed.iter().position(open).unwrap_or(self.committed.len())
    }

    /// Returns the states after one event in the old primary, or a crash of the command.
    fn events(&self) -> Vec<Self> {
        let mut next = vec![self.with(|state| {
            state.step = Step::Start;
            state.unsynced_file.clear();
        })];
        // A response may arrive at any time after the commit, even after the topic's deletion.
        for &record in &self.committed {
            next.push(self.with(|state| {
                state.is_transaction_open &= record != TRANSACTIONAL;
                state.acknowledged.insert(record);
            }));
        }
        if self.is_followed && (self.is_deleted || self.committed == NEW_PRIMARY[..PROMOTED_END]) {
            // The mirror catches up, in the adopted topic or a new one.
            next.push(self.with(|state| {
                state.logs = std::array::from_fn(|_| NEW_PRIMARY.to_vec());
                state.committed = NEW_PRIMARY.to_vec();
                (state.is_deleted, state.is_read_only, state.applied) = (false, true, [true; NODES]);
            }));
        }
        if self.is_deleted {
            return next;
        }
        for record in LATE {
            if !self.applied[self.leader] && !self.sent.contains(&record) {
                next.push(self.with(|state| {
                    state.sent.insert(record);
                    state.logs[state.leader].push(record);
                    state.is_transaction_open |= record == TRANSACTIONAL;
                }));
            }
        }
        for node in 0..NODES {
            next.push(self.with(|state| state.applied[node] = state.is_read_only));
            if node == self.leader {
                continue;
            }
            // The leader and one follower are a majority.
            next.push(self.with(|state| {
                state.logs[node] = state.logs[state.leader].clone();
                state.committed = state.logs[node].clone();
            }));
            if self.elections < ELECTIONS && self.logs[node].starts_with(&self.committed) {
                next.push(self.with(|state| (state.leader, state.elections) = (node, state.elections + 1)));
            }
        }
        next
    }

    /// Returns the state after the command's next step, which is the same state while it waits.
    fn command(&self, dropped: Option<Guard>) -> Result<Self, Violation> {
        let has = |guard| dropped != Some(guard);
        let mut next = self.clone();
        next.step = match self.step {
            Step::Start if !self.has_promoted_mirror => Step::Done,
            Step::Start if self.is_followed && has(Guard::Resume) => Step::DeleteMirror,
            Step::Start if self.has_reverse_mirror && !has(Guard::PerTopic) => Step::DeleteMirror,
            Step::Start if self.is_deleted => Step::CreateMirror,
            Step::Start => {
                next.is_read_only = true;
                next.has_promoted_mirror = has(Guard::DeleteLast);
                Step::AwaitNode(0)
            }
            Step::AwaitNode(NODES) => Step::AwaitReplicas,
            Step::AwaitNode(node) => {
                let requested = if has(Guard::EveryNode) { node } else { self.leader };
                Step::AwaitNode(node + usize::from(self.applied[requested]))
            }
            Step::AwaitReplicas => {
                let differs = self.logs.iter().any(|log| *log != self.logs[self.leader]);
                if differs && has(Guard::EveryReplica) { self.step } else { Step::ReadEnd }
            }
            Step::ReadEnd if self.stable_end() < self.committed.len() && has(Guard::NoTransaction) => {
                self.step
            }
            Step::ReadEnd => Step::ConfirmEnd(self.stable_end()),
            Step::ConfirmEnd(end) if end == self.stable_end() => Step::Save(end),
            Step::ConfirmEnd(_) => Step::AwaitReplicas,
            Step::Save(end) => {
                let differs = self.committed[..PROMOTED_END] != NEW_PRIMARY[..PROMOTED_END];
                let from = if differs && has(Guard::Compare) { 0 } else { PROMOTED_END };
                next.unsynced_file = self.committed[from..end].to_vec();
                if from == end { Step::CreateMirror } else { Step::Sync }
            }
            Step::Sync => {
                if has(Guard::Sync) {
                    next.file = std::mem::take(&mut next.unsynced_file);
                }
                Step::DeleteTopic
            }
            Step::DeleteTopic if self.is_followed => return Err(Violation::CopyDeleted),
            Step::DeleteTopic => {
                next.is_deleted = true;
                Step::CreateMirror
            }
            Step::CreateMirror => {
                next.has_reverse_mirror = true;
                Step::Follow
            }
            Step::Follow => {
                next.is_followed = true;
                Step::DeleteMirror
            }
            Step::DeleteMirror | Step::Done => {
                next.has_promoted_mirror = false;
                Step::Done
            }
        };
        Ok(next)
    }

    fn check(&self) -> Result<(), Violation> {
        // Records in the cache of the command's host count until it crashes.
        let is_kept = |record: &u8| {
            NEW_PRIMARY.contains(record) || self.file.contains(record) || self.unsynced_file.contains(record)
        };
        if self.is_deleted && !self.acknowledged.iter().all(is_kept) {
            Err(Violation::RecordLost)
        } else if self.is_followed && !self.is_deleted && !NEW_PRIMARY.starts_with(&self.committed) {
            Err(Violation::NotAPrefix)
        } else if self.is_followed && !self.acknowledged.iter().all(is_kept) {
            Err(Violation::RecordLost)
        } else if !self.is_followed && !self.has_promoted_mirror {
            Err(Violation::CannotResume)
        } else {
            Ok(())
        }
    }
}

/// Returns all reachable states, or the violation that takes the fewest steps.
fn explore(dropped: Option<Guard>) -> Result<HashSet<State>, Violation> {
    let mut queue = VecDeque::from([State::new(COPIED), State::new(RECREATED)]);
    let mut seen: HashSet<State> = queue.iter().cloned().collect();
    while let Some(state) = queue.pop_front() {
        state.check()?;
        for next in state.events().into_iter().chain([state.command(dropped)?]) {
            if !seen.contains(&next) {
                seen.insert(next.clone());
                queue.push_back(next);
            }
        }
    }
    Ok(seen)
}

#[test]
fn failback_loses_nothing_and_adopts_only_prefixes() {
    let states = explore(None).expect("no violation");
    println!("{} states", states.len());
    let ends_with = |wanted: fn(&State) -> bool| states.iter().any(|it| it.step == Step::Done && wanted(it));
    assert!(ends_with(|state| !state.is_deleted), "a topic is adopted");
    assert!(ends_with(|state| state.file == LATE), "a gap is saved");
    assert!(ends_with(|state| state.file == [RECREATED]), "a diverged topic is saved");
}

#[test]
fn each_guard_is_needed() {
    for (guard, violation) in [
        (Guard::Resume, Violation::CopyDeleted),
        (Guard::PerTopic, Violation::CannotResume),
        (Guard::EveryNode, Violation::NotAPrefix),
        (Guard::EveryReplica, Violation::NotAPrefix),
        (Guard::NoTransaction, Violation::NotAPrefix),
        (Guard::Compare, Violation::NotAPrefix),
        (Guard::Sync, Violation::RecordLost),
        (Guard::DeleteLast, Violation::CannotResume),
    ] {
        assert_eq!(explore(Some(guard)).err(), Some(violation), "without {guard:?}");
    }
}
