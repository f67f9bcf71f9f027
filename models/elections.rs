//! An exhaustive model of elections and truncation among three replicas whose disks may forget (shard/src/replica/quorum.rs and
//! divergence.rs).
//!
//! An election is one step, in which a candidate gets the votes of some replicas. A leader sends one entry at a time, and commits in a
//! later step. Records are acknowledged before they are synced, and the start of an epoch afterwards. Replicas stop, crash and lose power,
//! or one is rolled back to an earlier state. As in the product, two logs with the same position count as equal.
//!
//! It needs no other crate: `rustc --edition 2024 -O --test models/elections.rs -o target/elections && target/elections`.

use std::collections::{HashSet, VecDeque};

const REPLICAS: usize = 3;
const ELECTIONS_MAX: u8 = 2;
const RECORDS_MAX: u8 = 1;
const RESTARTS_MAX: u8 = 2;

/// A precaution of the replicas.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Guard {
    /// A vote in doubt counts only if all replicas vote.
    Unanimity,
    /// The doubt survives a controlled shutdown.
    KeepDoubt,
    /// The doubt ends only once the replica has all that its leader has committed.
    CatchUp,
    /// A leader discards the uncommitted acknowledgements of a replica that restarts.
    DiscardAcks,
    /// A replica truncates nothing that it knows to be committed.
    KeepCommitted,
    /// After a rollback, no epoch is used again.
    SkipEpochs,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Violation {
    /// The newest leader lacks a committed record.
    LeaderLacksRecord,
    /// A replica has truncated a record that it knew to be committed.
    CommittedTruncated,
    /// A replica has acknowledged a record in whose place it has another.
    Confused,
}

/// What the disks do.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Faults {
    /// One replica at a time loses power: none does while another is in doubt.
    OnePowerFailure,
    /// All lose power together.
    Blackout,
    /// The first replica is rolled back once, and all restart.
    Rollback,
}

/// The start of an epoch if `record` is 0.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct Entry {
    epoch: u8,
    record: u8,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
struct Replica {
    /// The newest epoch in which it has voted or followed.
    epoch: u8,
    log: Vec<Entry>,
    /// The numbers of entries that are synced, and that it knows to be committed.
    synced: usize,
    committed: usize,
    is_in_doubt: bool,
    /// It has led the last epoch of its log since it started.
    has_led: bool,
    /// While it leads: how many entries each replica has acknowledged.
    matched: Option<[usize; REPLICAS]>,
}

impl Replica {
    fn position(&self) -> (u8, usize) {
        (self.log.last().map_or(0, |entry| entry.epoch), self.log.len())
    }

    fn append(&mut self, entry: Entry) {
        self.log.push(entry);
        if entry.record == 0 {
            self.synced = self.log.len();
        }
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
struct State {
    replicas: [Replica; REPLICAS],
    /// The longest log that a leader has committed.
    committed: Vec<Entry>,
    /// The state to which the first replica is rolled back.
    older: Option<Replica>,
    newest_epoch: u8,
    elections: u8,
    records: u8,
    restarts: u8,
}

#[derive(Clone, Copy)]
struct Model {
    faults: Faults,
    dropped: Option<Guard>,
}

impl Model {
    fn has(self, guard: Guard) -> bool {
        self.dropped != Some(guard)
    }

    /// Returns the state in which `candidate` has won with the votes of `voters`, itself included, if it can.
    fn elect(self, state: &State, candidate: usize, voters: &[usize]) -> Result<Option<State>, Violation> {
        let (own, votes) = (&state.replicas[candidate], || voters.iter().map(|&it| &state.replicas[it]));
        let counts = |voter: &&Replica| !voter.is_in_doubt || own.has_led || !self.has(Guard::Unanimity);
        let is_quorum = votes().filter(counts).count() * 2 > REPLICAS || voters.len() == REPLICAS;
        if !is_quorum || votes().any(|voter| voter.position() > own.position()) {
            return Ok(None);
        }
        if self.faults == Faults::OnePowerFailure && !own.log.starts_with(&state.committed) {
            return Err(Violation::LeaderLacksRecord);
        }
        let known = votes().map(|voter| voter.epoch).max().unwrap_or(0);
        let epoch = 1 + if self.has(Guard::SkipEpochs) { state.newest_epoch } else { known };
        let mut next = State {
            newest_epoch: epoch.max(state.newest_epoch),
            elections: state.elections + 1,
            ..state.clone()
        };
        for &index in voters {
            let voter = &mut next.replicas[index];
            (voter.epoch, voter.matched, voter.synced) = (epoch, None, voter.log.len());
        }
        let leader = &mut next.replicas[candidate];
        leader.append(Entry { epoch, record: 0 });
        (leader.matched, leader.has_led, leader.is_in_doubt) = (Some([0; REPLICAS]), true, false);
        Ok(Some(next))
    }

    /// Returns the state in which a follower has got its leader's commit offset, and the next entry if `takes` is set.
    fn follow(
        self,
        state: &State,
        (from, to): (usize, usize),
        takes: bool,
    ) -> Result<Option<State>, Violation> {
        let (leader, mut next) = (&state.replicas[from], state.clone());
        let follower = &mut next.replicas[to];
        if follower.epoch > leader.epoch {
            return Ok(None);
        }
        (follower.epoch, follower.matched) = (leader.epoch, None);
        let pairs = follower.log.iter().zip(&leader.log);
        let mut proven = pairs.take_while(|(own, its)| own.epoch == its.epoch).count();
        if follower.log[..proven] != leader.log[..proven] {
            return Err(Violation::Confused);
        }
        if let Some(&entry) = leader.log.get(proven).filter(|_| takes) {
            if proven < follower.committed {
                return if self.has(Guard::KeepCommitted) {
                    Ok(None)
                } else {
                    Err(Violation::CommittedTruncated)
                };
            }
            follower.log.truncate(proven);
            (follower.synced, follower.has_led) = (follower.synced.min(proven), false);
            follower.append(entry);
            proven += 1;
        }
        follower.committed = follower.committed.max(leader.committed.min(proven));
        if leader.log[..proven].last().is_some_and(|last| last.epoch == leader.epoch) {
            follower.is_in_doubt &= proven < leader.committed && self.has(Guard::CatchUp);
            next.replicas[from].matched.iter_mut().for_each(|matched| matched[to] = matched[to].max(proven));
        }
        Ok(Some(next))
    }

    fn restart(self, state: &mut State, index: usize, is_crash: bool, loses_power: bool) {
        let replica = &mut state.replicas[index];
        let has_unsynced = replica.synced < replica.log.len();
        replica.log.truncate(if loses_power { replica.synced } else { usize::MAX });
        replica.is_in_doubt =
            is_crash && has_unsynced || replica.is_in_doubt && (is_crash || self.has(Guard::KeepDoubt));
        (replica.synced, replica.committed) = (replica.log.len(), replica.committed.min(replica.log.len()));
        (replica.matched, replica.has_led) = (None, false);
        for Replica { matched, committed, .. } in
            state.replicas.iter_mut().filter(|_| self.has(Guard::DiscardAcks))
        {
            matched.iter_mut().for_each(|matched| matched[index] = matched[index].min(*committed));
        }
    }

    fn fail(self, state: &State) -> Vec<State> {
        let restarted = |state: &State, indexes: &[usize], is_crash, loses_power| {
            let mut next = State { restarts: state.restarts + 1, ..state.clone() };
            indexes.iter().for_each(|&index| self.restart(&mut next, index, is_crash, loses_power));
            next
        };
        match (self.faults, &state.older) {
            (Faults::OnePowerFailure, _) if state.restarts < RESTARTS_MAX => (0..REPLICAS)
                .flat_map(|index| {
                    let is_alone =
                        (0..REPLICAS).all(|other| other == index || !state.replicas[other].is_in_doubt);
                    [(false, false), (true, false), (true, is_alone)]
                        .map(|(is_crash, loses_power)| restarted(state, &[index], is_crash, loses_power))
                })
                .collect(),
            _ if state.restarts > 0 => Vec::new(),
            (Faults::Rollback, None) => {
                vec![State { older: Some(state.replicas[0].clone()), ..state.clone() }]
            }
            (Faults::Rollback, Some(older)) => {
                let mut next = State { older: None, ..state.clone() };
                next.replicas[0] = older.clone();
                vec![restarted(&next, &[0, 1, 2], false, false)]
            }
            _ => vec![restarted(state, &[0, 1, 2], true, true)],
        }
    }

    fn steps(self, state: &State) -> Result<Vec<State>, Violation> {
        let mut steps = self.fail(state);
        for (index, replica) in state.replicas.iter().enumerate() {
            let others = [(index + 1) % REPLICAS, (index + 2) % REPLICAS];
            if state.elections < ELECTIONS_MAX {
                for voters in [&[index, others[0]][..], &[index, others[1]], &[0, 1, 2]] {
                    steps.extend(self.elect(state, index, voters)?);
                }
            }
            let Some(matched) = replica.matched else { continue };
            for (to, takes) in others.into_iter().flat_map(|to| [(to, false), (to, true)]) {
                steps.extend(self.follow(state, (index, to), takes)?);
            }
            // A rollback allows one more, which takes the place of a forgotten one.
            if state.records < RECORDS_MAX + u8::from(self.faults == Faults::Rollback) * state.restarts {
                let mut next = State { records: state.records + 1, ..state.clone() };
                next.replicas[index].append(Entry { epoch: replica.epoch, record: next.records });
                steps.push(next);
            }
            let committed = matched.into_iter().max().unwrap_or(0);
            if committed > replica.committed && replica.log[committed - 1].epoch == replica.epoch {
                let mut next = state.clone();
                next.replicas[index].committed = committed;
                if self.faults == Faults::OnePowerFailure && committed > state.committed.len() {
                    next.committed = replica.log[..committed].to_vec();
                    let is_later = |other: &&Replica| other.matched.is_some() && other.epoch > replica.epoch;
                    if state
                        .replicas
                        .iter()
                        .filter(is_later)
                        .any(|other| !other.log.starts_with(&next.committed))
                    {
                        return Err(Violation::LeaderLacksRecord);
                    }
                }
                steps.push(next);
            }
        }
        Ok(steps)
    }
}

/// Returns all reachable states, or the violation that takes the fewest steps.
fn explore(faults: Faults, dropped: Option<Guard>) -> Result<HashSet<State>, Violation> {
    let mut queue = VecDeque::from([State::default()]);
    let mut seen: HashSet<State> = queue.iter().cloned().collect();
    while let Some(state) = queue.pop_front() {
        for next in (Model { faults, dropped }).steps(&state)? {
            if !seen.contains(&next) {
                seen.insert(next.clone());
                queue.push_back(next);
            }
        }
    }
    println!("{faults:?}: {} states", seen.len());
    Ok(seen)
}

#[test]
fn committed_records_survive_one_power_failure_at_a_time() {
    let states = explore(Faults::OnePowerFailure, None).expect("no violation");
    let has_lost = |state: &State| {
        state.replicas.iter().any(|it| it.is_in_doubt && it.log.len() < state.committed.len())
    };
    assert!(states.iter().any(has_lost), "a replica loses a committed record");
}

#[test]
fn replicas_that_all_lost_power_can_elect_a_leader() {
    let (model, states) = (
        Model { faults: Faults::Blackout, dropped: None },
        explore(Faults::Blackout, None).expect("no violation"),
    );
    assert!(states.iter().any(|state| state.replicas.iter().all(|it| it.is_in_doubt)));
    for state in &states {
        let wins = |candidate| matches!(model.elect(state, candidate, &[0, 1, 2]), Ok(Some(_)));
        assert!((0..REPLICAS).any(wins), "{state:?}");
    }
}

#[test]
fn no_replica_drops_or_mistakes_committed_records_after_a_rollback() {
    let states = explore(Faults::Rollback, None).expect("no violation");
    let has_diverged = |state: &State| {
        let [_, intact, leader] = &state.replicas;
        leader.matched.is_some()
            && leader.epoch > intact.epoch
            && !leader.log.starts_with(&intact.log[..intact.committed])
    };
    assert!(states.iter().any(has_diverged), "a leader lacks committed records");
}

#[test]
fn each_guard_is_needed() {
    for (faults, guard, violation) in [
        (Faults::OnePowerFailure, Guard::Unanimity, Violation::LeaderLacksRecord),
        (Faults::OnePowerFailure, Guard::KeepDoubt, Violation::LeaderLacksRecord),
        (Faults::OnePowerFailure, Guard::CatchUp, Violation::LeaderLacksRecord),
        (Faults::OnePowerFailure, Guard::DiscardAcks, Violation::LeaderLacksRecord),
        (Faults::Rollback, Guard::KeepCommitted, Violation::CommittedTruncated),
        (Faults::Rollback, Guard::SkipEpochs, Violation::Confused),
    ] {
        assert_eq!(explore(faults, Some(guard)).err(), Some(violation), "without {guard:?}");
    }
}
