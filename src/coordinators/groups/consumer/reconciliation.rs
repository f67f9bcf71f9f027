//! Moves a member from its current to its target assignment: it first releases the partitions that others should get, then receives those
//! that no member holds.

use ringmain_wire::collections::SortedMap;
use ringmain_wire::ids::PartitionId;

use super::assignor::Assignor;
use super::{ConsumerGroup, Member, Partitions, Step};
use crate::groups::Name;
use crate::groups::context::Context;

impl ConsumerGroup {
    /// Returns the assignor that most members request.
    pub(super) fn assignor(&self) -> Assignor {
        let mut votes: SortedMap<Assignor, usize> = SortedMap::new();
        let wanted =
            self.members.values().filter_map(|member| Assignor::of(member.about.assignor.as_deref()?));
        wanted.for_each(|assignor| *votes.entry(assignor).or_default() += 1);
        // On a tie, the first assignor wins.
        let most = votes.into_iter().rev().max_by_key(|&(_, votes)| votes);
        most.map(|(assignor, _)| assignor).unwrap_or_default()
    }

    /// Advances a member towards its target. `reported` has the partitions that it reports as owned, if it does.
    pub(super) fn reconcile(&mut self, cx: &mut Context<'_>, id: &Name, reported: Option<&Partitions>) {
        let Some(member) = self.members.get_mut(id) else { return };
        let has_any = |partitions: &Partitions| reported.is_none_or(|has| !has.is_disjoint(partitions));
        let epoch = match member.step {
            Step::Stable if member.epoch == self.target_epoch => return,
            Step::Revoking if has_any(&member.revoking) => return,
            // The member has released its revoked partitions, which advances it by one epoch.
            Step::Revoking => (member.epoch + 1).min(self.target_epoch),
            Step::Stable | Step::Waiting => member.epoch,
        };
        let before = member.current();
        for partition in core::mem::take(&mut member.revoking) {
            self.holders.remove(&partition);
            // The member may get the partition again, but then holds it from the new epoch.
            member.held_since.remove(&partition);
        }
        let kept: Partitions = member.assigned.intersection(&member.target).copied().collect();
        let revoked: Partitions = member.assigned.difference(&kept).copied().collect();
        if !revoked.is_empty() && has_any(&revoked) {
            member.enter(epoch);
            (member.step, member.assigned, member.revoking) = (Step::Revoking, kept, revoked);
        } else {
            for partition in &revoked {
                self.holders.remove(partition);
            }
            let is_held =
                |partition: &PartitionId| self.holders.get(partition).is_some_and(|holder| holder != id);
            let (held, free): (Partitions, Partitions) =
                member.target.difference(&kept).copied().partition(is_held);
            for &partition in &free {
                self.holders.insert(partition, id.clone());
            }
            member.enter(self.target_epoch);
            member.step = if held.is_empty() { Step::Stable } else { Step::Waiting };
            member.assigned = kept.into_iter().chain(free).collect();
        }
        member.update_held_since();
        if before == member.current() {
            return;
        }
        self.unlogged.member(id).current = true;
        let (is_revoking, timeout) = (member.step == Step::Revoking, member.about.rebalance_timeout);
        let revocation = self.revocation(id);
        if is_revoking {
            cx.out.timers.set(revocation, cx.now.mono + timeout);
        } else {
            cx.out.timers.clear(revocation);
            self.complete_if_reconciled(cx);
        }
    }

    /// Marks the last rebalance as complete once all members have reached their targets.
    fn complete_if_reconciled(&mut self, cx: &Context<'_>) {
        let Some(last) = self.rebalances.back_mut().filter(|last| last.ended.is_none()) else { return };
        let target_epoch = self.target_epoch;
        if self.epoch == target_epoch && self.members.values().all(|member| member.is_at(target_epoch)) {
            last.ended = Some(cx.now.wall);
        }
    }
}

impl Member {
    /// Moves the member to `epoch`.
    fn enter(&mut self, epoch: i32) {
        if self.epoch != epoch {
            (self.epoch_before, self.epoch) = (self.epoch, epoch);
        }
    }

    /// Updates `held_since`: newly held partitions are held since the current epoch.
    pub(super) fn update_held_since(&mut self) {
        let Self { epoch, assigned, revoking, held_since, .. } = self;
        held_since.retain(|partition, _| assigned.contains(partition) || revoking.contains(partition));
        for &partition in assigned.iter().chain(revoking.iter()) {
            held_since.entry(partition).or_insert(*epoch);
        }
    }

    pub(super) fn is_at(&self, epoch: i32) -> bool {
        self.step == Step::Stable && self.epoch == epoch
    }
}
