//! Keeps committed records that the leader lacks. Raft rules that out, but a voter whose disk was rolled back can elect such a leader.
//!
//! A replica never drops records that it knows to be committed, unless an operator has accepted a loss since they were written. It stops
//! following instead, and has *diverged* until an operator gives its records up. Two precautions let it notice: it logs its commit offset
//! when it stops and while another voter is behind, and the first election after a start skips epochs that a forgotten history may have used.
//! `models/elections.rs` checks these rules.

use core::time::Duration;
use std::collections::VecDeque;

use ringmain_wal::state::Voters;
use ringmain_wire::collections::{SortedMap, SortedSet};
use ringmain_wire::ids::{LeaderEpoch, Offset, PartitionId};

use crate::partition::Partition;
use crate::store::Store;
use crate::time::Mono;

use super::Replicas;
use super::message::{Body, Message};
use super::position::Position;
use super::replica_state::{LocalReplica, Role};

/// The interval at which commit offsets are checked for whether they must be logged.
const COMMIT_LOG_INTERVAL: Duration = Duration::from_millis(250);
/// The number of commit offsets that one periodic check logs. Each takes the whole state of its partition.
const COMMITS_LOGGED_MAX: usize = 64;
/// The first election after a start skips at least this many epochs, and fewer than this many more.
const EPOCHS_SKIPPED_MIN: i32 = 16;
const EPOCHS_SKIPPED_SPAN: u64 = 240;

/// The local replicas that have committed records which their leaders lack.
#[derive(Debug, Default)]
pub(super) struct Divergences {
    replicas: SortedMap<PartitionId, Divergence>,
    unreported: VecDeque<PartitionId>,
    /// Replicas whose commit offset is to be logged.
    unlogged: SortedSet<PartitionId>,
    /// Those that are being logged. The others wait until all of these are, so that busy replicas cannot starve any.
    logging: SortedSet<PartitionId>,
    checked_at: Mono,
}

#[derive(Clone, Copy, Debug)]
struct Divergence {
    /// The epoch of the leader that lacks the records.
    epoch: LeaderEpoch,
    /// The first of those records.
    offset: Offset,
    is_given_up: bool,
}

impl Divergences {
    pub(super) fn remove(&mut self, id: PartitionId) {
        self.replicas.remove(&id);
    }
}

impl Replicas {
    /// Returns the offset from which a local replica has committed records that its leader lacks, if it has any.
    #[inline]
    pub fn diverged_at(&self, id: PartitionId) -> Option<Offset> {
        self.divergences.replicas.get(&id).filter(|it| !it.is_given_up).map(|it| it.offset)
    }

    /// Returns the number of such replicas.
    pub fn diverged(&self) -> u64 {
        self.divergences.replicas.values().filter(|it| !it.is_given_up).count() as u64
    }

    /// Returns the next replica that has newly diverged.
    pub fn poll_diverged(&mut self) -> Option<PartitionId> {
        self.divergences.unreported.pop_front()
    }

    /// Lets the replicas that have diverged follow their leaders, which drops their records. Returns them with the first such offset.
    pub fn give_up_diverged(&mut self) -> Vec<(PartitionId, Offset)> {
        let kept = self.divergences.replicas.iter_mut().filter(|(_, it)| !it.is_given_up);
        kept.map(|(&id, divergence)| {
            divergence.is_given_up = true;
            (id, divergence.offset)
        })
        .collect()
    }

    /// Returns whether an append after `previous` needs the check of [`keeps_committed`](Self::keeps_committed).
    #[inline(always)]
    pub(super) fn may_diverge(&self, previous: Position, partition: &Partition) -> bool {
        previous.offset < partition.high_watermark() || !self.divergences.replicas.is_empty()
    }

    /// Returns whether a leader's message is ignored, because that leader lacks records that are committed here.
    #[inline(never)]
    pub(super) fn keeps_committed(&mut self, now: Mono, message: &Message<&[u8]>, store: &mut Store) -> bool {
        let (id, epoch) = (message.partition, message.epoch);
        if let Some(known) = self.divergences.replicas.get(&id).filter(|known| epoch <= known.epoch) {
            return !known.is_given_up;
        }
        self.divergences.remove(id);
        let is_refill = matches!(&message.body, Body::Restart(restart) if restart.replaces);
        let is_kept = !is_refill && store.partition(id).is_some_and(|it| keeps_records_in(it, epoch));
        let Some(offset) = self.first_truncated_commit(message, store).filter(|_| is_kept) else {
            return false;
        };
        self.divergences.replicas.insert(id, Divergence { epoch, offset, is_given_up: false });
        self.divergences.unreported.push_back(id);
        self.observe_epoch(now, id, epoch, store);
        self.step_down(now, id, store);
        true
    }

    /// Logs the commit offsets of replicas whose records may be on a bare majority, so that they are known after a crash. With `is_due`, the
    /// active replicas are checked at once, because they are about to become idle.
    pub(super) fn log_commit_offsets(&mut self, now: Mono, is_due: bool, store: &mut Store) {
        if is_due || now >= self.divergences.checked_at + COMMIT_LOG_INTERVAL {
            let is_exposed = |&(id, replica): &(PartitionId, &LocalReplica)| {
                store
                    .partition(id)
                    .is_some_and(|it| it.has_unlogged_commit() && self.has_voter_behind(replica, it))
            };
            let exposed: Vec<PartitionId> =
                self.local_replicas.active().filter(is_exposed).map(|(id, _)| id).collect();
            self.divergences.unlogged.extend(exposed);
            self.divergences.checked_at = now;
        }
        let Divergences { unlogged, logging, .. } = &mut self.divergences;
        if logging.is_empty() {
            core::mem::swap(logging, unlogged);
        }
        if logging.is_empty() || self.is_stalled || store.lacks_disk_space() {
            return;
        }
        for id in core::iter::from_fn(|| logging.pop_first()).take(COMMITS_LOGGED_MAX) {
            store.log_committed(id);
        }
    }

    /// Returns whether another voter is unreachable or, as far as a leader knows, lacks more than what is in flight.
    fn has_voter_behind(&self, replica: &LocalReplica, partition: &Partition) -> bool {
        let Voters(voters) = partition.voters().unwrap_or(&replica.initial);
        voters.iter().filter(|voter| **voter != replica.me).any(|voter| {
            !self.is_heard(voter.node)
                || matches!(&replica.role, Role::Leader(leading) if !leading.is_whole(*voter, self.checked_at, partition.end()))
        })
    }

    /// Returns how many epochs a replica skips in the election that it starts now. Two logs with the same position count as equal, so a
    /// replica must not lead an epoch that a rolled-back voter has forgotten.
    pub(super) fn epochs_to_skip(&mut self, id: PartitionId, Voters(voters): &Voters) -> i32 {
        let replica = self.local_replicas.get_mut(&id);
        let is_first = replica.is_some_and(|replica| core::mem::take(&mut replica.has_restarted));
        // With fewer voters, each of them takes part in every election.
        if is_first && voters.len() > 2 {
            EPOCHS_SKIPPED_MIN + (self.next_random() % EPOCHS_SKIPPED_SPAN) as i32
        } else {
            0
        }
    }
}

/// Returns whether an intact replica has committed records, and no loss was accepted between the last of them and `epoch`.
fn keeps_records_in(partition: &Partition, epoch: LeaderEpoch) -> bool {
    let committed = partition.high_watermark();
    let last = partition.epochs().at(Offset(committed.get() - 1)).unwrap_or_default();
    !partition.is_damaged()
        && partition.log_start() < committed
        && epoch.recovery_generation() <= last.recovery_generation()
}
