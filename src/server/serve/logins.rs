//! How the clients of shards log in, by the settings of a broker.

use std::io;

use ring::rand::{SecureRandom, SystemRandom};
use ringmain_access::certificates::UserRules;
use ringmain_access::login::{Demand, Logins};
use ringmain_access::vouching::Voucher;
use ringmain_metadata::catalog::Catalog;
use ringmain_tls::Tls;
use tracing::warn;

use super::{ServeError, Setup};

/// Those of one shard: each has a secret of its own. Whoever has `voucher` speaks for others.
pub(super) fn of_shard(demand: Demand, voucher: &Voucher) -> Result<Logins, ServeError> {
    Ok(Logins::new(demand, &draw()?).with_voucher(voucher.clone()))
}

/// Who clients are by their certificates: only who is asked for one shows it.
pub(super) fn user_rules(setup: &Setup, tls: Option<&Tls>) -> Option<UserRules> {
    tls.filter(|tls| tls.asks_clients()).map(|_| setup.user_rules.clone().unwrap_or_default())
}

/// What the gateway of a node has in common with its shards, and with nobody else.
pub(super) fn draw_voucher() -> Result<Voucher, ServeError> {
    draw().map(Voucher::new)
}

fn draw() -> Result<[u8; 32], ServeError> {
    let mut secret = [0; 32];
    let drawn = SystemRandom::new().fill(&mut secret);
    drawn.map_err(|_| ServeError::Runtime(io::Error::other("the kernel gives no random numbers")))?;
    Ok(secret)
}

/// A node alone that shuts everybody out says so. One among others may hear of users from them.
pub(super) fn warn_if_shut(demand: Demand, catalog: &Catalog) {
    if demand == Demand::Required && catalog.cluster().is_none() && catalog.users().count() == 0 {
        warn!(
            "nobody can log in, for there is no user: start with --auth optional, and make one with `ringmain user create`"
        );
    }
}
