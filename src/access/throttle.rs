//! Limits how fast passwords can be guessed on one node, over all of its ports and shards.
//!
//! Each attempt is charged to leaky buckets before its result is revealed, and refunded if the password was right. A wrong password is
//! reported once the buckets have drained, which slows down a client that waits for its response. When a bucket is full, attempts are
//! rejected without a result, which bounds a client that hangs up or opens many connections.
//!
//! | the user has logged in from the address | buckets |
//! |---|---|
//! | before | user and address together |
//! | never | user and address together; the address; the user, once the address has used its spare attempts |
//!
//! So failures at other addresses never keep a user out, and failures under other names do not at an address where the user is known.
//!
//! The buckets are atomic numbers in hash tables of fixed size. Keys that collide share a bucket, which only makes the limit stricter.

use core::fmt;
use core::hash::{Hash, Hasher};
use core::net::{IpAddr, Ipv6Addr};
use core::sync::atomic::AtomicU64;
use core::sync::atomic::Ordering::Relaxed;
use core::time::Duration;
use std::hash::DefaultHasher;
use std::sync::OnceLock;

use ringmain_base::time::Mono;

/// How long a rejection is held back, so that clients which retry at once do not spin.
pub const REJECTION_DELAY: Duration = Duration::from_secs(1);
/// Longest delay of a failure. It is shorter than the 10 s that a connection has to log in.
const DELAY_MAX: Duration = Duration::from_secs(8);
/// The number of consecutive failures that are reported without delay.
const UNDELAYED_FAILURES: u32 = 5;

/// The number of slots in each table.
const SLOTS: usize = 1 << 14;
/// The table with the hashes of users and addresses that have logged in. The tables of the limits come before it.
const KNOWN_TABLE: usize = 5;

/// A user at an address from which it has logged in before.
const KNOWN_PAIR: Limit = Limit { table: 0, interval: Duration::from_millis(250), capacity: 100 };
/// A user at any other address.
const NEW_PAIR: Limit = Limit { table: 1, interval: Duration::from_secs(1), capacity: 50 };
/// An address that tries many users.
const ADDRESS: Limit = Limit { table: 2, interval: Duration::from_millis(200), capacity: 100 };
/// A user that is tried from many addresses.
const USER: Limit = Limit { table: 3, interval: Duration::from_millis(200), capacity: 100 };
/// The attempts of an address that are exempt from [`USER`].
const SPARE: Limit = Limit { table: 4, interval: Duration::from_mins(10), capacity: 2 };

const _: () = assert!(SPARE.capacity <= UNDELAYED_FAILURES, "spare attempts cause no delay");

/// One kind of bucket.
#[derive(Clone, Copy)]
struct Limit {
    table: usize,
    /// The time in which one failure drains.
    interval: Duration,
    /// The number of failures that a bucket holds.
    capacity: u32,
}

/// The buckets. View: one node.
#[derive(Default)]
pub struct LoginThrottle {
    /// Keeps clients from choosing keys that collide.
    seed: u64,
    /// All tables, allocated at the first login. The slot of a bucket holds the time at which it is empty.
    slots: OnceLock<Box<[AtomicU64]>>,
}

/// A login attempt that was admitted. It counts as a failure unless it is refunded.
pub struct Attempt<'a> {
    /// The buckets that were charged, and with how many nanoseconds.
    charges: Vec<(&'a AtomicU64, u64)>,
    delay: Duration,
    /// The hash of user and address, and its slot in [`KNOWN_TABLE`].
    pair: (u64, &'a AtomicU64),
}

impl LoginThrottle {
    /// Creates a throttle. `seed` must be secret.
    pub(crate) const fn new(seed: u64) -> Self {
        Self { seed, slots: OnceLock::new() }
    }

    /// Admits an attempt to log in as `user`. `None` if too many have failed: the client must not learn whether its password is right.
    pub fn admit(&self, now: Mono, user: &str, address: Option<IpAddr>) -> Option<Attempt<'_>> {
        let address = address.map(network_of);
        let pair = self.hash((user, address));
        let known = self.slot(KNOWN_TABLE, pair);
        let mut attempt = Attempt { charges: Vec::new(), delay: Duration::ZERO, pair: (pair, known) };
        let mut charge = |limit: Limit, hash| attempt.charge(now, limit, self.slot(limit.table, hash));
        let is_admitted = if known.load(Relaxed) == pair {
            charge(KNOWN_PAIR, pair)
        } else {
            let address = self.hash(address);
            charge(NEW_PAIR, pair)
                && charge(ADDRESS, address)
                && (charge(SPARE, address) || charge(USER, self.hash(user)))
        };
        if is_admitted {
            return Some(attempt);
        }
        attempt.refund();
        None
    }

    /// Returns whether [`admit`](Self::admit) would succeed now.
    pub fn would_admit(&self, now: Mono, user: &str, address: Option<IpAddr>) -> bool {
        self.admit(now, user, address).map(Attempt::refund).is_some()
    }

    fn hash(&self, key: impl Hash) -> u64 {
        let mut hasher = DefaultHasher::new();
        (self.seed, key).hash(&mut hasher);
        hasher.finish()
    }

    fn slot(&self, table: usize, hash: u64) -> &AtomicU64 {
        let allocate = || (0..(KNOWN_TABLE + 1) * SLOTS).map(|_| AtomicU64::new(0)).collect();
        &self.slots.get_or_init(allocate)[table * SLOTS + hash as usize % SLOTS]
    }
}

impl<'a> Attempt<'a> {
    /// Records that the password was correct.
    pub fn succeed(self) {
        let (hash, known) = self.pair;
        known.store(hash, Relaxed);
        self.refund();
    }

    /// Records that the password was wrong. Returns how long to delay the response.
    pub fn fail(self) -> Duration {
        self.delay.min(DELAY_MAX)
    }

    /// Refunds an attempt that has revealed nothing about the password.
    pub fn refund(self) {
        for (bucket, nanos) in self.charges {
            bucket.fetch_sub(nanos, Relaxed);
        }
    }

    /// Adds a failure to a bucket. False if the bucket is full.
    fn charge(&mut self, now: Mono, limit: Limit, bucket: &'a AtomicU64) -> bool {
        let backlog = |empty_at: u64| Mono(empty_at).since(now) + limit.interval;
        let add = |empty_at| {
            let backlog = backlog(empty_at);
            (backlog <= limit.interval * limit.capacity).then_some((now + backlog).0)
        };
        let Ok(before) = bucket.fetch_update(Relaxed, Relaxed, add) else { return false };
        self.delay = self.delay.max(backlog(before).saturating_sub(limit.interval * UNDELAYED_FAILURES));
        self.charges.push((bucket, (Mono(0) + limit.interval).0));
        true
    }
}

impl fmt::Debug for LoginThrottle {
    /// Omits the seed and the tables.
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str("LoginThrottle")
    }
}

/// Returns the address that limits apply to: for IPv6 the /64 network, because one host can use all of its addresses.
pub fn network_of(address: IpAddr) -> IpAddr {
    match address.to_canonical() {
        IpAddr::V6(address) => Ipv6Addr::from_bits(address.to_bits() >> 64 << 64).into(),
        address => address,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const START: Mono = Mono(1_000_000_000);

    fn address(number: u32) -> Option<IpAddr> {
        Some(IpAddr::from(number.to_be_bytes()))
    }

    /// Tries a wrong password every millisecond for 100 s, without waiting for responses. Returns how many were checked.
    fn guess(throttle: &LoginThrottle, key: impl Fn(u32) -> (String, Option<IpAddr>)) -> usize {
        let attempt = |number: u32| {
            let (user, address) = key(number);
            throttle.admit(START + Duration::from_millis(number.into()), &user, address).map(Attempt::fail)
        };
        (0..100_000).filter_map(attempt).count()
    }

    /// Returns whether a user can log in at the time of the last guess.
    fn logs_in(throttle: &LoginThrottle, user: &str, address: Option<IpAddr>) -> bool {
        throttle.admit(START + Duration::from_millis(99_999), user, address).map(Attempt::succeed).is_some()
    }

    #[test]
    fn failures_are_delayed_after_the_first_few_and_successes_cost_nothing() {
        let throttle = LoginThrottle::new(7);
        (0..1_000).for_each(|_| throttle.admit(START, "bob", address(1)).unwrap().succeed());
        let fail = |now| throttle.admit(now, "ann", address(1)).unwrap().fail().as_secs();
        assert_eq!([START; 14].map(fail), [0, 0, 0, 0, 0, 1, 2, 3, 4, 5, 6, 7, 8, 8]);
        assert_eq!(fail(START + Duration::from_secs(14)), 0);
    }

    #[test]
    fn one_address_guesses_once_a_second_and_keeps_nobody_else_out() {
        let throttle = LoginThrottle::new(7);
        assert_eq!(guess(&throttle, |_| ("ann".to_owned(), address(1))), 50 + 99);
        assert!(!logs_in(&throttle, "ann", address(1)));
        assert!(logs_in(&throttle, "ann", address(2)) && logs_in(&throttle, "bob", address(1)));
    }

    #[test]
    fn an_address_that_tries_many_users_does_not_keep_out_those_known_there() {
        let throttle = LoginThrottle::new(7);
        throttle.admit(START, "ann", address(1)).unwrap().succeed();
        assert_eq!(guess(&throttle, |number| (number.to_string(), address(1))), 100 + 499);
        assert!(logs_in(&throttle, "ann", address(1)));
    }

    #[test]
    fn many_addresses_share_the_limit_of_a_user_and_do_not_lock_it_out() {
        let throttle = LoginThrottle::new(7);
        let checked = guess(&throttle, |number| ("ann".to_owned(), address(number % 100)));
        assert!(checked <= 2 * 100 + 100 + 499, "{checked}");
        assert!(logs_in(&throttle, "ann", address(1_000)));
    }

    #[test]
    fn an_ipv6_network_counts_as_one_address() {
        let in_network =
            |number: u32| Some(Ipv6Addr::from_bits(0x2001_0db8 << 96 | u128::from(number)).into());
        assert_eq!(guess(&LoginThrottle::new(7), |number| ("ann".to_owned(), in_network(number))), 50 + 99);
    }
}
