//! The timer queue of a shard. Background tasks schedule themselves here, so that an iteration in which none is due costs one comparison.

use core::cell::Cell;
use std::rc::Rc;

use ringmain_base::time::Mono;

/// Work that runs only when it has been scheduled. A task may run early or needlessly, so it checks for itself what is due.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Task {
    /// Resumes connections whose quota delay has passed.
    Unmute,
    /// Resumes logins that wait for an identity provider's keys.
    TokenKeys,
    /// Retries the removal of the WAL files of previous runs.
    OldLogRemoval,
    /// Applies topic changes to partitions.
    PartitionUpdates,
    /// Removes the partitions of deleted topics.
    PartitionRemovals,
    /// Starts the time in which clients refresh their metadata after a topic was renamed.
    RefreshStart,
    /// Ends that time.
    RefreshEnd,
    /// Continues large offset lookups.
    OffsetLookups,
    /// Loads key indexes and delivers schedules.
    Keys,
    /// Disconnects clients that do not read their responses.
    SlowClients,
    /// Disconnects clients that were rejected or have not logged in.
    Logins,
    /// Writes audit log lines.
    Audit,
    /// Continues large responses.
    IncrementalResponses,
}

const TASKS: usize = Task::IncrementalResponses as usize + 1;

/// A handle to the queue, which has at most one timer per task. Clones refer to the same queue.
#[derive(Clone, Debug, Default)]
pub struct Timers(Rc<Queue>);

#[derive(Debug, Default)]
struct Queue {
    due: [Cell<Option<Mono>>; TASKS],
    earliest: Cell<Option<Mono>>,
}

impl Timers {
    /// Makes `task` run at `time`, unless it is already scheduled to run earlier.
    pub fn schedule(&self, task: Task, time: Mono) {
        for slot in [&self.0.due[task as usize], &self.0.earliest] {
            slot.set(Some(slot.get().map_or(time, |due| due.min(time))));
        }
    }

    /// Makes `task` run as soon as possible.
    pub fn wake(&self, task: Task) {
        self.schedule(task, Mono(0));
    }

    /// Returns whether `task` is due, and clears its timer if so.
    pub fn take_due(&self, task: Task, now: Mono) -> bool {
        let is_due = self.due(task).is_some_and(|due| due <= now);
        if is_due {
            self.0.due[task as usize].set(None);
            self.0.earliest.set(self.0.due.iter().filter_map(Cell::get).min());
        }
        is_due
    }

    /// Returns when `task` is scheduled to run.
    pub fn due(&self, task: Task) -> Option<Mono> {
        self.0.due[task as usize].get()
    }

    /// Returns when the first task is due.
    pub fn deadline(&self) -> Option<Mono> {
        self.0.earliest.get()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_task_runs_once_at_the_earliest_time_it_was_scheduled_for() {
        let timers = Timers::default();
        timers.schedule(Task::Audit, Mono(20));
        timers.clone().schedule(Task::Audit, Mono(30));
        timers.schedule(Task::Logins, Mono(25));
        assert_eq!((timers.deadline(), timers.take_due(Task::Audit, Mono(19))), (Some(Mono(20)), false));
        assert!(timers.take_due(Task::Audit, Mono(20)));
        assert_eq!((timers.deadline(), timers.take_due(Task::Audit, Mono(30))), (Some(Mono(25)), false));
        assert!(timers.take_due(Task::Logins, Mono(30)));
        assert_eq!(timers.deadline(), None);
    }
}
