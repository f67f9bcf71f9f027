//! Rate-limits the logging of failed logins: the first failure of each user and address in a period is logged, and a count of the rest at
//! its end.

use core::net::IpAddr;
use core::time::Duration;
use std::collections::BTreeMap;

use ringmain_base::time::Mono;

const PERIOD: Duration = Duration::from_secs(10);
/// The maximum number of sources that get their own log lines in one period.
const SOURCES_MAX: usize = 256;
/// The maximum number of user names per address that get their own lines, so that a client that tries many names cannot hide other clients.
const USERS_PER_ADDRESS_MAX: usize = 16;
/// Longer user names are truncated, because the client chooses them.
const USER_BYTES_MAX: usize = 256;

/// The source of failed logins. A field is `None` if it is unknown or stands for all sources beyond a limit.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Source {
    /// The client's IP address.
    pub address: Option<IpAddr>,
    /// The user name that the client gave.
    pub user: Option<String>,
    /// Why its token was refused. Each reason gets a line of its own.
    reason: String,
}

/// The failures of the current period. Owned by one shard.
#[derive(Debug, Default)]
pub struct FailureLog {
    /// Failures that have not been logged.
    repeats: BTreeMap<Source, u64>,
    period_ends: Option<Mono>,
}

impl FailureLog {
    /// Records a failed login. Returns its source if it should be logged now.
    pub fn handle_failure(
        &mut self,
        now: Mono,
        address: Option<IpAddr>,
        user: Option<&str>,
    ) -> Option<Source> {
        self.handle_token_failure(now, address, user, "")
    }

    /// Like [`handle_failure`](Self::handle_failure), for failures that are logged separately for each `reason`.
    pub fn handle_token_failure(
        &mut self,
        now: Mono,
        address: Option<IpAddr>,
        user: Option<&str>,
        reason: &str,
    ) -> Option<Source> {
        self.period_ends.get_or_insert(now + PERIOD);
        let user = user.map(|user| user[..user.floor_char_boundary(USER_BYTES_MAX)].to_owned());
        let mut source = Source { address, user, reason: reason.to_owned() };
        if !self.repeats.contains_key(&source) {
            let whole_address = Source { address, ..Source::default() };
            let of_address = self.repeats.range(&whole_address..).take_while(|(it, _)| it.address == address);
            if of_address.count() >= USERS_PER_ADDRESS_MAX {
                source = whole_address;
            } else if self.repeats.len() >= SOURCES_MAX {
                source = Source::default();
            } else {
                self.repeats.insert(source.clone(), 0);
                return Some(source);
            }
        }
        *self.repeats.entry(source).or_default() += 1;
        None
    }

    /// Returns when [`poll_repeats`](Self::poll_repeats) is due.
    pub const fn deadline(&self) -> Option<Mono> {
        self.period_ends
    }

    /// At the end of a period, returns how many failures of each source were not logged.
    pub fn poll_repeats(&mut self, now: Mono) -> Vec<(Source, u64)> {
        if self.period_ends.take_if(|ends| *ends <= now).is_none() {
            return Vec::new();
        }
        core::mem::take(&mut self.repeats).into_iter().filter(|&(_, repeats)| repeats > 0).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn address(number: u32) -> Option<IpAddr> {
        Some(IpAddr::from(number.to_be_bytes()))
    }

    #[test]
    fn each_user_and_address_is_logged_once_a_period_and_the_rest_is_counted() {
        let mut log = FailureLog::default();
        let failures = [(1, "ann"), (1, "ann"), (1, "bob"), (2, "ann"), (1, "ann")];
        let logged = failures.map(|(from, user)| log.handle_failure(Mono(0), address(from), Some(user)));
        assert_eq!(logged.each_ref().map(Option::is_some), [true, false, true, true, false]);
        assert_eq!(log.poll_repeats(Mono(1)), []);
        let ann = Source { address: address(1), user: Some("ann".to_owned()), ..Source::default() };
        assert_eq!(log.poll_repeats(Mono(0) + PERIOD), [(ann.clone(), 2)]);
        assert_eq!(log.deadline(), None);
        assert_eq!(log.handle_failure(Mono(0) + PERIOD, address(1), Some("ann")), Some(ann));
    }

    #[test]
    fn many_names_and_addresses_fill_neither_memory_nor_log_and_all_are_counted() {
        let mut log = FailureLog::default();
        let mut fail = |from, user: &str| log.handle_failure(Mono(0), address(from), Some(user));
        let of_one = (0..1_000).filter_map(|user: u32| fail(0, &user.to_string())).count();
        assert_eq!(of_one, USERS_PER_ADDRESS_MAX);
        assert_eq!(fail(1, &"ä".repeat(1_000)).unwrap().user.unwrap().len(), USER_BYTES_MAX);
        let of_many = (2..1_001).filter_map(|from| fail(from, "ann")).count();
        assert!(of_many < SOURCES_MAX);
        let repeats: u64 = log.poll_repeats(Mono(0) + PERIOD).iter().map(|(_, repeats)| repeats).sum();
        assert_eq!((of_one + 1 + of_many) as u64 + repeats, 2_000);
    }
}
