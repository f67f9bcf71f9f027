//! How one connection stands with quotas.

use core::time::Duration;
use std::sync::Arc;

use ringmain_shard::time::Mono;

use super::entity::NAME_BYTES_MAX;
use super::meters::Account;
use super::{Key, Quotas};
use crate::permissions::ANONYMOUS;

/// The keys that clients have, in the order of [`Found::accounts`].
const KEYS: [Key; 3] = [Key::Produce, Key::Consume, Key::Mutations];

/// Kept with the connection.
#[derive(Debug, Default)]
pub struct Standing {
    /// What its client calls itself.
    client: String,
    found: Option<Box<Found>>,
    /// It is not read until then.
    pub muted_until: Option<Mono>,
    /// How long it was to wait for what it has sent last.
    pub wait: Duration,
    /// It has waited for its next fetch, which is served whatever others have taken meanwhile: so each has its turn.
    pub is_due_records: bool,
    /// What it has sent for partitions that are pushed back, since it waited for that last.
    pub hot_work: u64,
}

/// Which quotas hold for it, as long as they and its user are the same.
#[derive(Debug)]
struct Found {
    edition: u64,
    user: Option<Arc<str>>,
    accounts: [Option<Account>; KEYS.len()],
}

impl Standing {
    /// Its client calls itself so.
    pub fn name_client(&mut self, name: &str) {
        // Still longer than each name that has a quota.
        let name = &name[..name.ceil_char_boundary(NAME_BYTES_MAX + 1)];
        if self.client != name {
            name.clone_into(&mut self.client);
            self.found = None;
        }
    }

    /// The quota that holds for it, if one does.
    pub fn account(
        &mut self,
        quotas: &Quotas,
        seed: u64,
        user: Option<&Arc<str>>,
        key: Key,
    ) -> Option<Account> {
        let edition = quotas.edition();
        self.found.take_if(|found| found.edition != edition || found.user.as_ref() != user);
        let found = self.found.get_or_insert_with(|| {
            let (name, client) = (user.map_or(ANONYMOUS, |user| user), self.client.as_str());
            let account =
                |key| Some(Account::new(seed, key, quotas.of_client(key, name, client)?, [name, client, ""]));
            Box::new(Found { edition, user: user.cloned(), accounts: KEYS.map(account) })
        });
        found.accounts[KEYS.iter().position(|known| *known == key)?]
    }
}
