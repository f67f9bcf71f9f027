//! Tracks quota usage. Each shard has its own meters and reports its usage to the other shards, so every meter shows the usage of the whole
//! node after a short delay.

use core::hash::{Hash, Hasher};
use core::time::Duration;
use std::collections::BTreeMap;
use std::hash::DefaultHasher;

use ringmain_base::time::Mono;

use super::{Entity, Key, Rate};

/// Maximum number of meters for individual users, clients and addresses. Beyond it, all new clients with the same quota share one meter.
const METERS_MAX: usize = 16_384;
/// Maximum throttle time. A client's disconnect goes unnoticed while its connection is not read.
const THROTTLE_TIME_MAX: Duration = Duration::from_secs(600);
/// Minimum interval between usage reports to other shards.
const REPORT_INTERVAL: Duration = Duration::from_millis(20);
/// Minimum interval between sweeps that drop drained meters.
const SWEEP_INTERVAL: Duration = Duration::from_secs(1);

/// A quota, and the meter of the clients that share it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Account {
    /// Hash of the names, which may be long, and of the quota. A client whose quota changes starts with a new meter.
    meter: u64,
    key: Key,
    rate: Rate,
}

impl Account {
    /// Clients share a quota if they have the same names for the subjects of its entity. `seed` is identical on all shards and unknown to
    /// clients.
    pub fn new(seed: u64, key: Key, (entity, rate): (&Entity, Rate), names: [&str; 3]) -> Self {
        let [user, client, address] = names;
        let shared = [(&entity.user, user), (&entity.client, client), (&entity.address, address)];
        let shared = shared.map(|(named, name)| named.is_some().then_some(name));
        Self { meter: digest((seed, key, rate, shared)), key, rate }
    }

    /// Returns the rate per second.
    pub const fn rate(&self) -> f64 {
        self.rate.get()
    }

    /// Returns how long the quota takes to grant `amount`.
    pub fn cost(&self, amount: usize) -> Duration {
        let amount = f64::from(u32::try_from(amount).unwrap_or(u32::MAX));
        Duration::try_from_secs_f64(amount / self.rate.get()).unwrap_or(Duration::MAX)
    }

    /// Returns the burst allowance: an idle client may immediately use this much time's worth of quota.
    pub const fn burst(&self) -> Duration {
        match self.key {
            Key::Produce | Key::Consume | Key::Connections => Duration::from_secs(1),
            // As in Kafka: topics are created rarely, but many at a time.
            Key::Mutations => Duration::from_secs(11),
        }
    }
}

fn digest(of: impl Hash) -> u64 {
    let mut hasher = DefaultHasher::new();
    of.hash(&mut hasher);
    hasher.finish()
}

/// A shard's usage of a quota since its last report.
#[derive(Clone, Copy, Debug)]
pub struct Usage {
    account: Account,
    cost: Duration,
}

/// The meters of one shard. View: node.
#[derive(Debug, Default)]
pub struct Meters {
    /// The time at which each meter drains to zero.
    drained_at: BTreeMap<u64, Mono>,
    unreported: BTreeMap<u64, Usage>,
    report_at: Mono,
    sweep_at: Mono,
}

impl Meters {
    /// Maximum size of the entries in bytes, excluding the shared overflow meters.
    pub const BYTES_MAX: usize = METERS_MAX * (size_of::<(u64, Mono)>() + size_of::<(u64, Usage)>());

    /// Returns the size of the entries in bytes.
    pub fn bytes(&self) -> usize {
        self.drained_at.len() * size_of::<(u64, Mono)>() + self.unreported.len() * size_of::<(u64, Usage)>()
    }

    /// Returns how long the quota takes to pay off the usage so far.
    pub fn owed(&self, now: Mono, account: Account) -> Duration {
        self.drained_at
            .get(&self.meter_of(account))
            .map_or(Duration::ZERO, |drained_at| drained_at.since(now))
    }

    /// Returns the throttle time for the clients that share the account.
    pub fn wait(&self, now: Mono, account: Account) -> Duration {
        self.owed(now, account).saturating_sub(account.burst())
    }

    /// Records usage on this shard and returns the resulting throttle time.
    pub fn charge(&mut self, now: Mono, account: Account, amount: usize) -> Duration {
        let cost = account.cost(amount);
        let account = Account { meter: self.add(now, Usage { account, cost }), ..account };
        let unreported =
            self.unreported.entry(account.meter).or_insert(Usage { account, cost: Duration::ZERO });
        unreported.cost = unreported.cost.saturating_add(cost);
        self.wait(now, account)
    }

    /// Handles a usage report from another shard.
    pub fn handle_usage(&mut self, now: Mono, used: Usage) {
        self.add(now, used);
    }

    /// Returns the usage to report to the other shards now.
    pub fn poll_unreported(&mut self, now: Mono) -> impl Iterator<Item = Usage> + use<> {
        let mut unreported = BTreeMap::new();
        if self.deadline().is_some_and(|deadline| deadline <= now) {
            self.report_at = now + REPORT_INTERVAL;
            unreported = core::mem::take(&mut self.unreported);
        }
        unreported.into_values()
    }

    /// Returns when the next report is due.
    #[inline]
    pub fn deadline(&self) -> Option<Mono> {
        (!self.unreported.is_empty()).then_some(self.report_at)
    }

    /// Adds usage and returns the meter that counted it.
    fn add(&mut self, now: Mono, Usage { account, cost }: Usage) -> u64 {
        if self.sweep_at <= now {
            self.sweep_at = now + SWEEP_INTERVAL;
            self.drained_at.retain(|_, drained_at| *drained_at > now);
            self.unreported.retain(|meter, _| self.drained_at.contains_key(meter));
        }
        let meter = self.meter_of(account);
        let drained_at = self.drained_at.entry(meter).or_default();
        *drained_at = ((*drained_at).max(now) + cost).min(now + account.burst() + THROTTLE_TIME_MAX);
        meter
    }

    fn meter_of(&self, account: Account) -> u64 {
        let has_own = self.drained_at.len() < METERS_MAX || self.drained_at.contains_key(&account.meter);
        if has_own { account.meter } else { digest((account.key, account.rate)) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::quotas::testing::change;

    const SECOND: Duration = Duration::from_secs(1);

    fn account(entity: &str, user: &str, client: &str) -> Account {
        let entity = change(entity, "producer_byte_rate", None).unwrap().entity;
        Account::new(7, Key::Produce, (&entity, Rate::new(Key::Produce, 1e3).unwrap()), [user, client, ""])
    }

    #[test]
    fn who_takes_more_than_a_second_gives_waits_for_the_rest() {
        let (mut meters, ann) = (Meters::default(), account("user", "ann", "a"));
        assert_eq!(meters.charge(Mono(0), ann, 1_000), Duration::ZERO);
        assert_eq!(meters.charge(Mono(0), ann, 3_000), 3 * SECOND);
        assert_eq!(meters.wait(Mono(0) + 2 * SECOND, ann), SECOND);
        assert_eq!(meters.charge(Mono(0) + 100 * SECOND, ann, 2_000), SECOND, "nothing is saved up");
        assert_eq!(meters.charge(Mono(0) + 100 * SECOND, ann, usize::MAX), THROTTLE_TIME_MAX);
    }

    #[test]
    fn those_share_a_quota_who_have_the_names_that_it_goes_by() {
        let shares = |entity| {
            let others = [("ann", "b"), ("bob", "a")];
            others.map(|(user, client)| account(entity, user, client) == account(entity, "ann", "a"))
        };
        let expected = [[true, false], [false, true], [false, false]];
        assert_eq!(["user", "client-id", "user client-id"].map(shares), expected);
    }

    #[test]
    fn other_shards_are_reported_each_use_once() {
        let (mut here, mut there, ann) = (Meters::default(), Meters::default(), account("user", "ann", "a"));
        for now in [Mono(0), Mono(0), Mono(0), Mono(0) + REPORT_INTERVAL] {
            here.charge(now, ann, 1_000);
            here.poll_unreported(now).for_each(|used| there.handle_usage(now, used));
        }
        assert_eq!([&here, &there].map(|meters| meters.wait(Mono(0), ann)), [3 * SECOND; 2]);
        assert_eq!((here.deadline(), there.deadline()), (None, None));
    }

    #[test]
    fn who_makes_names_up_fills_no_memory_and_is_limited_all_the_same() {
        let mut meters = Meters::default();
        let entity = change("client-id", "producer_byte_rate", None).unwrap().entity;
        let rate = Rate::new(Key::Produce, 1e3).unwrap();
        let of =
            |number: usize| Account::new(7, Key::Produce, (&entity, rate), ["", &number.to_string(), ""]);
        let waits: Vec<_> =
            (0..METERS_MAX + 3).map(|number| meters.charge(Mono(0), of(number), 1_000)).collect();
        assert_eq!(waits[METERS_MAX - 1..], [0, 0, 1, 2].map(Duration::from_secs));
        assert_eq!((meters.drained_at.len(), meters.unreported.len()), (METERS_MAX + 1, METERS_MAX + 1));
        meters.charge(Mono(0) + 10 * SECOND, of(0), 1);
        assert_eq!((meters.drained_at.len(), meters.unreported.len()), (1, 1));
    }
}
