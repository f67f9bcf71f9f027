//! Decides in which iterations a shard runs its control plane: all but the work of producing, replicating and fetching records.

use core::time::Duration;

use ringmain_base::time::{Mono, earliest};

/// The control plane runs at the latest this long after an iteration without it, for the checks that have no deadline of their own.
const SKIP_TIME_MAX: Duration = Duration::from_millis(100);

/// What an iteration has handled. Each includes the ones before it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Input {
    /// Nothing, so a timer or another thread has woken the shard.
    #[default]
    Nothing,
    /// Acknowledgements of records that were committed already, and zeroes written to the next log file. A request that waits for that
    /// file keeps the control plane running.
    Progress,
    /// Completed sends.
    Sent,
    /// Produce and fetch requests, appends between replicas, and completed writes of the log.
    Records,
    /// Anything else.
    Control,
}

/// When a shard's control plane has to run.
#[derive(Debug, Default)]
pub struct ControlSchedule {
    input: Input,
    /// The input that the data path has not acted on yet.
    unpolled: Input,
    /// The last run has left work that records may advance.
    is_busy: bool,
    due: Option<Mono>,
    /// The shard's deadline, while nothing has happened since an iteration without the control plane.
    deadline: Option<Mono>,
}

impl ControlSchedule {
    /// Records what is being handled.
    #[inline]
    pub fn note(&mut self, input: Input) {
        (self.input, self.unpolled, self.deadline) = (self.input.max(input), self.unpolled.max(input), None);
    }

    /// Like `note(Input::Progress)`, but leaves the data path nothing to act on, and the deadline as it is.
    #[inline]
    pub fn note_progress(&mut self) {
        self.input = self.input.max(Input::Progress);
    }

    /// Returns what has been handled since the last call.
    #[inline]
    pub fn take_unpolled(&mut self) -> Input {
        core::mem::take(&mut self.unpolled)
    }

    /// Returns whether [`take_unpolled`](Self::take_unpolled) would return anything.
    #[inline]
    pub fn has_unpolled(&self) -> bool {
        self.unpolled != Input::Nothing
    }

    /// Returns whether the data path alone has had input in this iteration.
    #[inline]
    pub const fn may_skip(&self) -> bool {
        matches!(self.input, Input::Progress | Input::Sent | Input::Records) && !self.is_busy
    }

    /// Returns whether the control plane's next run has been given a time.
    #[inline]
    pub const fn is_scheduled(&self) -> bool {
        self.due.is_some()
    }

    /// Gives it one, which is no later than the deadline of its `background` work.
    pub fn schedule(&mut self, now: Mono, background: Option<Mono>) {
        self.due = earliest([Some(now + SKIP_TIME_MAX), background]);
    }

    /// Returns false if the next run has been given a time after `deadline`.
    pub fn runs_by(&self, deadline: Option<Mono>) -> bool {
        self.due.zip(deadline).is_none_or(|(due, deadline)| due <= deadline)
    }

    /// Ends an iteration without the control plane, unless that is due or the shard's `deadline` has come. Returns whether it has.
    #[inline]
    pub fn try_skip(&mut self, now: Mono, deadline: Option<Mono>) -> bool {
        let due = self.due.unwrap_or(now);
        let deadline = deadline.map_or(due, |deadline| deadline.min(due));
        if !self.may_skip() || deadline <= now {
            return false;
        }
        (self.input, self.deadline) = (Input::Nothing, Some(deadline));
        true
    }

    /// Ends an iteration that has changed nothing, unless the deadline has come or another thread `has_work`. Returns whether it has.
    #[inline]
    pub fn try_skip_all(&mut self, now: Mono, has_work: impl FnOnce() -> bool) -> bool {
        let is_idle = self.input == Input::Progress
            && self.deadline.is_some_and(|deadline| now < deadline)
            && !has_work();
        if is_idle {
            self.input = Input::Nothing;
        }
        is_idle
    }

    /// Ends an iteration in which the control plane has run.
    pub fn handle_run(&mut self, is_busy: bool) {
        *self = Self { is_busy, ..Self::default() };
    }

    /// Returns the shard's deadline, if it is known.
    #[inline]
    pub const fn deadline(&self) -> Option<Mono> {
        self.deadline
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn skips(schedule: &mut ControlSchedule, inputs: &[Input], now: Mono, deadline: Option<Mono>) -> bool {
        inputs.iter().for_each(|&input| schedule.note(input));
        if !schedule.is_scheduled() {
            schedule.schedule(now, None);
        }
        schedule.try_skip(now, deadline)
    }

    #[test]
    fn only_an_iteration_of_records_alone_is_skipped() {
        let is_skipped = |inputs: &[Input]| skips(&mut ControlSchedule::default(), inputs, Mono(1), None);
        assert!(is_skipped(&[Input::Sent]) && is_skipped(&[Input::Records, Input::Sent]));
        assert!(!is_skipped(&[]) && !is_skipped(&[Input::Control, Input::Records]));
    }

    #[test]
    fn steady_records_do_not_starve_the_control_plane() {
        let (mut schedule, latest) = (ControlSchedule::default(), Mono(1) + SKIP_TIME_MAX);
        assert!(skips(&mut schedule, &[Input::Records], Mono(1), None));
        assert!(skips(&mut schedule, &[Input::Records], Mono(latest.0 - 1), Some(Mono(u64::MAX))));
        assert_eq!(schedule.deadline(), Some(latest));
        assert!(!skips(&mut schedule, &[Input::Records], latest, None));
        schedule.handle_run(false);
        assert_eq!(schedule.deadline(), None);
        assert!(skips(&mut schedule, &[Input::Records], latest, None));
    }

    #[test]
    fn background_work_is_due_although_later_iterations_do_not_ask_for_it() {
        let mut schedule = ControlSchedule::default();
        schedule.schedule(Mono(1), Some(Mono(5)));
        assert!(skips(&mut schedule, &[Input::Records], Mono(4), None));
        assert_eq!(schedule.deadline(), Some(Mono(5)));
        assert!(!skips(&mut schedule, &[Input::Records], Mono(5), None));
    }

    #[test]
    fn late_acknowledgements_end_an_iteration_only_if_nothing_else_has_happened() {
        let ends = |inputs: &[Input], now, has_work| {
            let mut schedule = ControlSchedule::default();
            assert!(skips(&mut schedule, &[Input::Records], Mono(1), Some(Mono(5))));
            inputs.iter().for_each(|&input| schedule.note(input));
            schedule.note_progress();
            schedule.try_skip_all(Mono(now), || has_work)
        };
        assert!(ends(&[], 4, false));
        assert!(!ends(&[], 5, false) && !ends(&[], 4, true) && !ends(&[Input::Sent], 4, false));
    }

    #[test]
    fn a_deadline_or_unfinished_work_makes_it_run() {
        let mut schedule = ControlSchedule::default();
        assert!(!skips(&mut schedule, &[Input::Records], Mono(5), Some(Mono(5))));
        schedule.handle_run(true);
        assert!(!skips(&mut schedule, &[Input::Records], Mono(6), None));
    }
}
