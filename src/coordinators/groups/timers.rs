//! Everything of a coordinator that can expire.

use std::collections::{BTreeMap, BTreeSet};

use ringmain_shard::time::Mono;

use super::Name;

/// What happens when its time has come.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Timer {
    /// Nothing was heard of a member for too long.
    Session {
        /// Its group.
        group: Name,
        /// Its id.
        member: Name,
    },
    /// Whoever has not given partitions back by now, or joined again for that, is removed.
    Revocation {
        /// Its group.
        group: Name,
        /// Its id.
        member: Name,
    },
    /// Whoever has not joined the next generation by now is left behind.
    Join {
        /// The group.
        group: Name,
    },
    /// Whoever has not asked for its assignment by now is removed.
    Sync {
        /// The group.
        group: Name,
    },
    /// It is worked out again what everybody is to read.
    Round {
        /// The group.
        group: Name,
    },
    /// Offsets that nobody needs are looked for.
    Retention,
    /// What topics have gone through is written down again, after the log refused it.
    Topics,
    /// What members are told of offsets is written down again, where the log may have something else.
    Doubts,
}

/// The timers that are set, each once.
#[derive(Debug, Default)]
pub(super) struct Timers {
    deadlines: BTreeMap<Timer, Mono>,
    queue: BTreeSet<(Mono, Timer)>,
}

impl Timers {
    /// Sets a timer, or sets it anew.
    pub(super) fn set(&mut self, timer: Timer, deadline: Mono) {
        if let Some(before) = self.deadlines.insert(timer.clone(), deadline) {
            let entry = (before, timer);
            self.queue.remove(&entry);
            self.queue.insert((deadline, entry.1));
        } else {
            self.queue.insert((deadline, timer));
        }
    }

    /// Sets a timer, unless it is set.
    pub(super) fn set_once(&mut self, timer: Timer, deadline: Mono) {
        if !self.deadlines.contains_key(&timer) {
            self.set(timer, deadline);
        }
    }

    /// Takes a timer back.
    pub(super) fn clear(&mut self, timer: Timer) {
        if let Some(deadline) = self.deadlines.remove(&timer) {
            self.queue.remove(&(deadline, timer));
        }
    }

    /// When the next one is due.
    pub(super) fn next(&self) -> Option<Mono> {
        self.queue.first().map(|&(deadline, _)| deadline)
    }

    /// One that is due.
    pub(super) fn pop_due(&mut self, now: Mono) -> Option<Timer> {
        if self.next()? > now {
            return None;
        }
        let (_, timer) = self.queue.pop_first()?;
        self.deadlines.remove(&timer);
        Some(timer)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_timer_that_is_set_anew_is_due_once_and_one_taken_back_never() {
        let mut timers = Timers::default();
        timers.set(Timer::Retention, Mono(5));
        timers.set(Timer::Topics, Mono(6));
        timers.set(Timer::Join { group: "a".into() }, Mono(1));
        timers.set(Timer::Retention, Mono(9));
        timers.clear(Timer::Join { group: "a".into() });
        timers.set_once(Timer::Retention, Mono(2));
        assert_eq!(timers.next(), Some(Mono(6)));
        assert_eq!(timers.pop_due(Mono(5)), None);
        assert_eq!(timers.pop_due(Mono(9)), Some(Timer::Topics));
        assert_eq!(timers.pop_due(Mono(9)), Some(Timer::Retention));
        assert_eq!((timers.pop_due(Mono(99)), timers.next()), (None, None));
    }
}
