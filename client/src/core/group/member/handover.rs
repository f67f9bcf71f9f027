//! Rebalances in which a member reads on, after KIP-429.
//!
//! It joins at once and says what it keeps. The leader gives that to nobody else. What is missing in its next share it finishes, commits
//! and gives back, and then it joins again: that second rebalance brings those partitions to their next members.

use core::time::Duration;
use std::collections::BTreeSet;

use ringmain_wire::consumer_protocol::{Shares, encode_keeping, encode_subscription};
use ringmain_wire::ids::Offset;

use super::{Member, Phase, Task};
use crate::core::group::places::Partition;

/// So long partitions that can go back wait for those that cannot yet, to save the group a rebalance.
const TOGETHER_FOR: Duration = Duration::from_secs(1);
/// When a leader shares out again what it has withheld, unless somebody else wants that sooner. A member with an id of its own that
/// is started anew while it gives partitions back does not.
const WITHHELD_FOR: Duration = Duration::from_secs(10);
/// So long the program has to hear that a topic is gone, before its partitions go back.
const GONE_FOR: Duration = Duration::from_secs(1);

/// Where a member is in all that.
#[derive(Debug, Default)]
pub(super) struct Handover {
    /// All members of its generation know this way.
    pub(super) is_cooperative: bool,
    /// Its offsets go with transactions, which fail if the generation changes under them: it gives all back before it joins.
    is_transactional: bool,
    /// So it does, once, when a partition is read no further: it begins anew with that one.
    is_broken: bool,
    /// It expects these in its next share.
    pub(super) promised: Vec<Partition>,
    /// They are given out no more, and wait until nobody works on their records.
    going: BTreeSet<Partition>,
    /// The program had records in hand when that was decided, and has not come back since.
    pub(super) awaits_program: bool,
    pub(super) together_until: Option<Duration>,
    /// The program knows that these go, and they wait for their last commit.
    yielded: BTreeSet<Partition>,
    pub(super) join_at: Option<Duration>,
    commits_first: bool,
    /// A commit is on its way while it waits for others.
    pub(super) commits_aside: bool,
    pub(super) aside_at: Duration,
}

impl Handover {
    pub(super) fn gives_back(&self, partition: &Partition) -> bool {
        self.going.contains(partition) || self.yielded.contains(partition)
    }

    /// It has no partitions any more.
    pub(super) fn clear(&mut self) {
        *self = Self { is_transactional: self.is_transactional, ..Self::default() };
    }

    pub(super) fn look_after_withheld(&mut self, now: Duration) {
        self.join_by(now + WITHHELD_FOR);
    }

    fn join_by(&mut self, at: Duration) {
        self.join_at = Some(self.join_at.map_or(at, |before| before.min(at)));
    }
}

impl Member {
    /// Whether it is between two generations, and has partitions all the same.
    pub(crate) fn is_keeping(&self) -> bool {
        self.is_between() && !self.places.is_empty()
    }

    /// Partitions that it is about to give back.
    pub(crate) fn going(&self) -> impl Iterator<Item = &Partition> {
        self.handover.going.iter()
    }

    /// Offsets are about to go with a transaction, as soon as it is not [keeping](Self::is_keeping).
    pub(crate) fn use_transactions(&mut self) {
        self.handover.is_transactional = true;
    }

    /// A partition is read no further, until the next rebalance.
    pub(crate) fn note_failure(&mut self) {
        self.handover.is_broken = true;
    }

    /// The program was told that these go; `commits` is what it says of them in the last moment.
    pub(crate) fn handle_yielded(&mut self, partitions: Vec<Partition>, commits: &[(Partition, Offset)]) {
        for (partition, next) in commits {
            self.places.finish_upto(partition, *next);
        }
        for partition in partitions {
            self.handover.going.remove(&partition);
            self.wants_commit |= self.places.is_behind_in(&partition);
            self.handover.yielded.insert(partition);
        }
    }

    pub(super) const fn is_between(&self) -> bool {
        matches!(self.phase, Phase::Joining | Phase::Counting(..) | Phase::Syncing(_))
    }

    /// Its partitions but those that the program knows to be gone.
    pub(super) fn unyielded(&self) -> Vec<Partition> {
        let mut partitions = self.places.partitions();
        partitions.retain(|partition| !self.handover.yielded.contains(partition));
        partitions
    }

    /// The group waits for it to join.
    pub(super) fn follow_rebalance(&mut self, now: Duration) {
        let may_keep = self.may_keep();
        match &mut self.phase {
            Phase::Reading if may_keep => {
                // If the next leader knows nothing of keeping, others begin at what is committed.
                self.handover.commits_first |= self.handover.join_at.is_none_or(|at| at > now);
                self.handover.join_by(now);
            }
            Phase::Beginning(partitions) if may_keep => {
                self.handover.promised.append(partitions);
                self.phase = Phase::Joining;
            }
            _ => self.phase = Phase::Ending { is_lost: false },
        }
    }

    /// What a member that reads has to do for a rebalance.
    pub(super) fn poll_handover(&mut self, now: Duration) -> Option<Task> {
        if let Some(partitions) = self.poll_yield(now) {
            return Some(Task::Yield(partitions));
        }
        self.handover.join_at.filter(|&at| now >= at)?;
        if !self.may_keep() {
            self.phase = Phase::Ending { is_lost: false };
            return Some(self.poll_task(now));
        }
        if core::mem::take(&mut self.handover.commits_first) && self.places.is_behind() {
            return Some(Task::Commit(self.commit_request()));
        }
        self.phase = Phase::Joining;
        Some(Task::Join(self.join_request()))
    }

    /// Partitions that can go back now.
    pub(super) fn poll_yield(&mut self, now: Duration) -> Option<Vec<Partition>> {
        self.drop_yielded(now, false);
        self.wants_commit |= !self.handover.yielded.is_empty();
        let Handover { going, awaits_program, together_until, .. } = &self.handover;
        let ready: Vec<Partition> =
            going.iter().filter(|it| !self.awaits_loans_of(now, it)).cloned().collect();
        let waits = ready.len() < going.len() && together_until.is_some_and(|until| now < until);
        (!ready.is_empty() && !waits && !awaits_program).then_some(ready)
    }

    /// Partitions whose last commit is made are gone; all of them where that is `in_vain`.
    pub(super) fn drop_yielded(&mut self, now: Duration, in_vain: bool) {
        for partition in core::mem::take(&mut self.handover.yielded) {
            if self.places.is_behind_in(&partition) && !in_vain {
                self.handover.yielded.insert(partition);
                continue;
            }
            self.places.remove(&partition);
            self.given_last.take_if(|last| *last == partition);
            self.handover.join_by(now);
        }
    }

    /// What it says of itself when it joins. Partitions that it has not begun to read are anybody's again.
    pub(super) fn claim(&mut self) -> Vec<u8> {
        self.handover.join_at = None;
        self.handover.promised.append(&mut self.unheard_of);
        let mut kept = Shares::new();
        for (topic, index) in self.places.partitions() {
            kept.entry(topic.to_string()).or_default().push(index);
        }
        let topics = self.topics.iter().map(String::as_str);
        if kept.is_empty() { encode_subscription(topics) } else { encode_keeping(topics, &kept) }
    }

    /// It gives back what is not in its share. Returns what is new. What is on its way back goes on, also if it is in there again.
    pub(super) fn take_share(&mut self, now: Duration, mut share: Vec<Partition>) -> Vec<Partition> {
        let stays: BTreeSet<&Partition> = share.iter().collect();
        let mut going = self.partitions();
        going.retain(|partition| !stays.contains(partition));
        if !going.is_empty() {
            self.handover.together_until = Some(now + TOGETHER_FOR);
            self.give_back(going);
        }
        if self.handover.is_broken {
            self.handover.join_by(now + GONE_FOR);
        }
        share.retain(|partition| !self.places.has(partition));
        share
    }

    pub(super) fn give_back(&mut self, partitions: Vec<Partition>) {
        self.handover.going.extend(partitions);
        self.handover.awaits_program = self.busy_since.is_some();
        self.astray.retain(|partition| !self.handover.going.contains(partition));
    }

    /// The topic of a partition is gone. The rebalance for that may be over already, and have left the partition with this member.
    pub(super) fn begin_anew_soon(&mut self, now: Duration, partition: &Partition) {
        if self.handover.is_cooperative && self.places.has(partition) {
            self.note_failure();
            self.handover.join_by(now + GONE_FOR);
        }
    }

    const fn may_keep(&self) -> bool {
        self.handover.is_cooperative && !self.handover.is_transactional && !self.handover.is_broken
    }
}
