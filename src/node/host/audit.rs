//! The audit log: denied requests (this file) and changes made by clients (`changes`). Repeats are counted instead of logged.

mod changes;
pub mod queues;
#[cfg(any(test, feature = "testing"))]
#[expect(clippy::unwrap_used, reason = "a test fixture")]
pub mod testing;

use core::cell::{Cell, RefCell};
use core::net::IpAddr;
use core::time::Duration;
use std::sync::Arc;

use ringmain_scheduling::timers::{Task, Timers};
use ringmain_shard::time::Mono;
use ringmain_wire::collections::SortedMap;

pub use self::changes::{Impact, Outcome, PendingChange, log_change, quoted};
use ringmain_access::permissions::{ANONYMOUS, Action};

/// Minimum interval between two log lines about the same denial.
const LOG_INTERVAL: Duration = Duration::from_secs(60);
/// Maximum number of denials tracked for deduplication.
const TRACKED_MAX: usize = 1_024;
/// Maximum number of denials tracked per user, so that one user cannot crowd out the others.
const TRACKED_PER_USER_MAX: usize = 128;
/// Maximum number of denials logged per iteration; the rest are only counted.
const PENDING_MAX: usize = 64;

/// An action that a client was not authorized to perform.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Refused {
    pub(crate) action: Action,
    /// The client's name in the log.
    pub(crate) user: Option<Arc<str>>,
    pub(crate) address: Option<IpAddr>,
    /// The API of the request.
    pub(crate) api: String,
    /// The deny rule that applied; `None` if no rule allowed the action.
    pub(crate) by: Option<String>,
    /// Trial mode: the action is performed anyway.
    pub(crate) is_trial: bool,
}

/// The audit log state of one shard.
#[derive(Debug, Default)]
pub struct Audit {
    /// The denials of this iteration. In a `RefCell` because authorization only has a shared reference to the shard.
    pending: RefCell<Vec<Refused>>,
    refused: Cell<u64>,
    /// When each denial was last logged, and how often it has occurred since.
    reported: SortedMap<Refused, (Mono, u64)>,
    throttle: changes::Throttle,
    timers: Timers,
}

impl Audit {
    pub(crate) fn new(timers: Timers) -> Self {
        Self { timers, ..Self::default() }
    }

    /// Records a denial.
    pub(crate) fn note(&self, refused: impl FnOnce() -> Refused) {
        self.refused.set(self.refused.get() + 1);
        let mut pending = self.pending.borrow_mut();
        if pending.len() < PENDING_MAX {
            pending.push(refused());
            self.timers.wake(Task::Audit);
        }
    }

    /// Returns the number of denials since startup, including those in trial mode.
    pub fn refused(&self) -> u64 {
        self.refused.get()
    }

    /// Returns when the next throttled line is due.
    pub(crate) const fn deadline(&self) -> Option<Mono> {
        self.throttle.deadline()
    }

    /// Logs the denials recorded since the last call.
    pub(crate) fn report(&mut self, now: Mono) {
        self.throttle.poll(now);
        for refused in self.pending.take() {
            if let Some(repeats) = self.count(now, &refused) {
                write(&refused, repeats);
            }
        }
    }

    /// Returns how often the denial has occurred since it was last logged, or `None` if it is not to be logged now.
    fn count(&mut self, now: Mono, refused: &Refused) -> Option<u64> {
        if let Some((reported, repeats)) = self.reported.get_mut(refused) {
            if now.since(*reported) < LOG_INTERVAL {
                *repeats += 1;
                return None;
            }
            *reported = now;
            return Some(core::mem::take(repeats));
        }
        if self.reported.len() >= TRACKED_PER_USER_MAX {
            self.reported.retain(|_, (reported, _)| now.since(*reported) < LOG_INTERVAL);
            let own = self.reported.keys().filter(|known| known.action.user == refused.action.user);
            if self.reported.len() >= TRACKED_MAX || own.count() >= TRACKED_PER_USER_MAX {
                return None;
            }
        }
        self.reported.insert(refused.clone(), (now, 0));
        Some(0)
    }
}

fn write(refused: &Refused, repeats: u64) {
    let Refused { action, user, address, api, by, is_trial } = refused;
    let user = user.as_deref().unwrap_or(ANONYMOUS);
    let client = address_of(*address);
    let (operation, kind, name) = (action.operation, action.kind, action.name.as_str());
    let by = by.as_deref().unwrap_or("no permission");
    if *is_trial {
        let remedy = match action.command() {
            Some(command) => format!("permit it with: {command}"),
            None => "let this client log in as a user who may do that".to_owned(),
        };
        tracing::warn!(target: "ringmain::audit", user, %client, api, %operation, %kind, name, by, repeats, "would be refused; {remedy}");
    } else {
        tracing::warn!(target: "ringmain::audit", user, %client, api, %operation, %kind, name, by, repeats, "refused");
    }
}

fn address_of(address: Option<IpAddr>) -> String {
    address.map_or_else(|| "-".to_owned(), |address| address.to_string())
}

#[cfg(test)]
mod tests {
    use ringmain_access::permissions::{Operation, Resource};

    use super::*;

    fn refused(topic: &str) -> Refused {
        let action = Action::new(Some("ann"), Operation::Read, Resource::topic(topic));
        Refused { action, user: None, address: None, api: "Fetch".to_owned(), by: None, is_trial: false }
    }

    #[test]
    fn the_same_is_reported_once_a_minute_and_counted_meanwhile() {
        let mut audit = Audit::default();
        let (first, soon, later) = (Mono(0), Mono(0) + LOG_INTERVAL / 2, Mono(0) + LOG_INTERVAL);
        assert_eq!(audit.count(first, &refused("a")), Some(0));
        assert_eq!(audit.count(first, &refused("b")), Some(0));
        assert_eq!((audit.count(soon, &refused("a")), audit.count(soon, &refused("a"))), (None, None));
        assert_eq!(
            (audit.count(later, &refused("a")), audit.count(later, &refused("b"))),
            (Some(2), Some(0))
        );
    }

    #[test]
    fn whoever_tries_everything_fills_neither_memory_nor_log() {
        let mut audit = Audit::default();
        for number in 0..2 * TRACKED_MAX {
            audit.note(|| refused(&number.to_string()));
        }
        assert_eq!((audit.pending.borrow().len(), audit.refused()), (PENDING_MAX, 2 * TRACKED_MAX as u64));
        let reported = (0..2 * TRACKED_MAX)
            .filter(|number| audit.count(Mono(0), &refused(&number.to_string())).is_some());
        assert_eq!(reported.count(), TRACKED_PER_USER_MAX);
        assert_eq!(audit.count(Mono(0) + LOG_INTERVAL, &refused("new")), Some(0));
    }
}
