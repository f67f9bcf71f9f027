//! The quota state of one connection.

use core::time::Duration;
use std::sync::Arc;

use ringmain_base::time::Mono;

use super::entity::NAME_BYTES_MAX;
use super::meters::Account;
use super::{Key, Quotas};
use crate::permissions::ANONYMOUS;

/// The keys that apply to clients, in the order of [`CachedQuotas::accounts`].
const KEYS: [Key; 3] = [Key::Produce, Key::Consume, Key::Mutations];

/// The quota state stored with a connection.
#[derive(Debug, Default)]
pub struct QuotaState {
    /// The client id.
    client: String,
    cached: Option<Box<CachedQuotas>>,
    /// The connection is not read until this time.
    pub muted_until: Option<Mono>,
    /// The throttle time for the connection's last request.
    pub wait: Duration,
    /// Whether the connection has already waited for its next fetch. That fetch is served regardless of what others have used since, so no
    /// connection starves.
    pub has_waited_for_fetch: bool,
    /// Work sent to throttled partitions since the connection was last delayed for it.
    pub hot_work: u64,
}

/// The quotas that apply to the connection, cached until the quotas or the user change.
#[derive(Debug)]
struct CachedQuotas {
    edition: u64,
    user: Option<Arc<str>>,
    accounts: [Option<Account>; KEYS.len()],
}

impl QuotaState {
    /// Sets the client id.
    pub fn set_client_id(&mut self, name: &str) {
        // The truncated name is still longer than any name with a quota.
        let name = &name[..name.ceil_char_boundary(NAME_BYTES_MAX + 1)];
        if self.client != name {
            name.clone_into(&mut self.client);
            self.cached = None;
        }
    }

    /// Returns the quota that applies to the connection, if any.
    pub fn account(
        &mut self,
        quotas: &Quotas,
        seed: u64,
        user: Option<&Arc<str>>,
        key: Key,
    ) -> Option<Account> {
        let edition = quotas.edition();
        self.cached.take_if(|cached| cached.edition != edition || cached.user.as_ref() != user);
        let cached = self.cached.get_or_insert_with(|| {
            let (name, client) = (user.map_or(ANONYMOUS, |user| user), self.client.as_str());
            let account =
                |key| Some(Account::new(seed, key, quotas.of_client(key, name, client)?, [name, client, ""]));
            Box::new(CachedQuotas { edition, user: user.cloned(), accounts: KEYS.map(account) })
        });
        cached.accounts[KEYS.iter().position(|known| *known == key)?]
    }
}
