//! The work that a coordinator does incrementally, so that the shard can serve other clients in between.

use core::ops::Bound;

use ringmain_base::time::Now;
use ringmain_wire::collections::SortedSet;

use super::consumer::{Heard, Next};
use super::coordinator::Coordinator;
use super::timers::Timer;
use super::{Name, Topics};
use ringmain_scheduling::allowance::Allowance;

/// The cost, in steps, of handling one chunk of expired timers.
const EXPIRY_STEPS: usize = 1_000;

/// Groups with pending work, which are served round-robin.
#[derive(Debug, Default)]
pub(super) struct Busy {
    groups: SortedSet<Name>,
    last: Option<Name>,
}

impl Busy {
    pub(super) fn insert(&mut self, group: Name) {
        self.groups.insert(group);
    }

    /// Removes and returns the group after the one served last.
    fn take_next(&mut self) -> Option<Name> {
        let last = self.last.take();
        let behind = last.as_ref().map_or(Bound::Unbounded, Bound::Excluded);
        let next = self.groups.range::<Name, _>((behind, Bound::Unbounded)).next();
        let next = next.or_else(|| self.groups.first())?.clone();
        self.groups.remove(&next);
        self.last = Some(next.clone());
        Some(next)
    }
}

impl Coordinator {
    /// Returns whether [`work`](Self::work) has anything to do.
    pub fn has_work(&self) -> bool {
        let is_in_progress = !self.walks.is_empty() || !self.commits.is_empty() || self.losses.has_work();
        self.has_overdue_timers
            || !self.busy.groups.is_empty()
            || is_in_progress
            || self.end_lookups.has_work()
            || self.out.journal.is_partly_applied()
    }

    /// Continues long-running work as far as the allowance permits. `topics` is as for [`handle`](Self::handle).
    pub fn work(&mut self, now: Now, topics: &dyn Topics, left: &mut Allowance) {
        self.continue_applying_append(now, topics, left);
        while left.is_left() && self.has_overdue_timers {
            left.spend(EXPIRY_STEPS);
            self.handle_time(now);
        }
        while left.is_left() && !(self.commits.is_empty() && self.walks.is_empty()) {
            self.continue_commit(now, topics, left);
            self.walk(now, topics, left);
        }
        while left.is_left()
            && let Some(name) = self.busy.take_next()
        {
            let mut heard = Vec::new();
            let next = self.with_group(now, &name, |group, cx| {
                let consumers = group.consumers.as_mut()?;
                Some(consumers.work(cx, topics, left, &mut heard))
            });
            match next.flatten() {
                Some(Next::AtOnce) => self.busy.insert(name),
                Some(Next::At(time)) => self.out.timers.set(Timer::Round { group: name }, time),
                Some(Next::OnNextHeartbeat) | None => {}
            }
            self.respond_when_durable(now, heard);
        }
        self.scan_losses(topics, left);
        self.look_up_ends(now, topics, left);
        self.settle(now);
    }

    /// Responds to heartbeats once all the state that the responses depend on is durable.
    pub(super) fn respond_when_durable(&mut self, now: Now, heard: impl IntoIterator<Item = Heard>) {
        for (waiter, heard) in heard {
            match heard {
                Ok(heard) => {
                    let failure_count = self.out.journal.failure_count();
                    self.after_appends(now, waiter.then(heard, failure_count));
                }
                Err(error) => {
                    let (ticket, response) = waiter.refuse(error);
                    self.respond(ticket, response);
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn groups_take_turns() {
        let mut busy = Busy::default();
        ["b", "a", "c"].into_iter().for_each(|group| busy.insert(group.into()));
        let mut next = || {
            let group = busy.take_next()?;
            busy.insert(group.clone());
            Some(group.to_string())
        };
        let groups: Vec<String> = (0..4).filter_map(|_| next()).collect();
        assert_eq!(groups, ["a", "b", "c", "a"]);
    }
}
