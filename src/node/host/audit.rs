//! The audit log: what clients were refused (this file), and what they have changed (`changes`). Repeats are counted, not repeated.

mod changes;
#[cfg(test)]
pub(crate) mod testing;

use core::cell::{Cell, RefCell};
use core::net::IpAddr;
use core::time::Duration;
use std::collections::BTreeMap;

use ringmain_shard::time::Mono;

pub(crate) use self::changes::{Impact, Outcome, PendingChange, quoted, tell_changed};
use ringmain_access::permissions::{ANONYMOUS, Wish};

/// Between two lines about the same refusal.
const REPEAT_EVERY: Duration = Duration::from_secs(60);
/// Refusals that are remembered for that.
const REMEMBERED_MAX: usize = 1_024;
/// Those of one user: whoever tries everything hides nobody else.
const REMEMBERED_EACH: usize = 128;
/// What one turn writes down at most: the rest is counted.
const NOTED_MAX: usize = 64;

/// Somebody may not do what he wants to.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Refused {
    pub(crate) wish: Wish,
    pub(crate) address: Option<IpAddr>,
    /// What he has asked with.
    pub(crate) api: String,
    /// The ban that decided; none where nobody has permitted it.
    pub(crate) by: Option<String>,
    /// It is done all the same.
    pub(crate) is_trial: bool,
}

/// What one shard has to tell.
#[derive(Debug, Default)]
pub(crate) struct Audit {
    /// Those of this turn. Whoever asks for permission only looks at the shard.
    noted: RefCell<Vec<Refused>>,
    refused: Cell<u64>,
    /// When each was told, and how often it has happened since.
    told: BTreeMap<Refused, (Mono, u64)>,
    throttle: changes::Throttle,
}

impl Audit {
    /// Somebody is refused something.
    pub(crate) fn note(&self, refused: impl FnOnce() -> Refused) {
        self.refused.set(self.refused.get() + 1);
        let mut noted = self.noted.borrow_mut();
        if noted.len() < NOTED_MAX {
            noted.push(refused());
        }
    }

    /// Refusals since the start, those of trials included.
    pub(crate) fn refused(&self) -> u64 {
        self.refused.get()
    }

    /// When a throttled line is due.
    pub(crate) const fn deadline(&self) -> Option<Mono> {
        self.throttle.deadline()
    }

    /// Writes down what is new.
    pub(crate) fn tell(&mut self, now: Mono) {
        self.throttle.poll(now);
        for refused in self.noted.take() {
            if let Some(repeats) = self.count(now, &refused) {
                write(&refused, repeats);
            }
        }
    }

    /// How often it has happened since it was told; none if it is too early to tell it again.
    fn count(&mut self, now: Mono, refused: &Refused) -> Option<u64> {
        if let Some((told, repeats)) = self.told.get_mut(refused) {
            if now.since(*told) < REPEAT_EVERY {
                *repeats += 1;
                return None;
            }
            *told = now;
            return Some(core::mem::take(repeats));
        }
        if self.told.len() >= REMEMBERED_EACH {
            self.told.retain(|_, (told, _)| now.since(*told) < REPEAT_EVERY);
            let own = self.told.keys().filter(|known| known.wish.user == refused.wish.user);
            if self.told.len() >= REMEMBERED_MAX || own.count() >= REMEMBERED_EACH {
                return None;
            }
        }
        self.told.insert(refused.clone(), (now, 0));
        Some(0)
    }
}

fn write(refused: &Refused, repeats: u64) {
    let Refused { wish, address, api, by, is_trial } = refused;
    let user = wish.user.as_deref().unwrap_or(ANONYMOUS);
    let client = address_of(*address);
    let (operation, kind, name) = (wish.operation, wish.kind, wish.name.as_str());
    let by = by.as_deref().unwrap_or("no permission");
    if *is_trial {
        let remedy = match wish.command() {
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
        let wish = Wish::new(Some("ann"), Operation::Read, Resource::topic(topic));
        Refused { wish, address: None, api: "Fetch".to_owned(), by: None, is_trial: false }
    }

    #[test]
    fn the_same_is_told_once_a_minute_and_counted_meanwhile() {
        let mut audit = Audit::default();
        let (first, soon, later) = (Mono(0), Mono(0) + REPEAT_EVERY / 2, Mono(0) + REPEAT_EVERY);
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
        for number in 0..2 * REMEMBERED_MAX {
            audit.note(|| refused(&number.to_string()));
        }
        assert_eq!((audit.noted.borrow().len(), audit.refused()), (NOTED_MAX, 2 * REMEMBERED_MAX as u64));
        let told = (0..2 * REMEMBERED_MAX)
            .filter(|number| audit.count(Mono(0), &refused(&number.to_string())).is_some());
        assert_eq!(told.count(), REMEMBERED_EACH);
        assert_eq!(audit.count(Mono(0) + REPEAT_EVERY, &refused("new")), Some(0));
    }
}
