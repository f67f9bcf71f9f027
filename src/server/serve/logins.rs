//! Builds the shards' client authentication from the broker's settings.

use std::io;

use ring::rand::{SecureRandom, SystemRandom};
use ringmain_access::certificates::UserRules;
use ringmain_access::gateway_auth::ImpersonationAuth;
use ringmain_access::login::{Demand, Logins};
use ringmain_metadata::catalog::Catalog;
use ringmain_tls::Tls;
use tracing::warn;

use super::{ServeError, Setup};

/// Returns the authentication state of one shard, with its own secret. The holder of `voucher` may impersonate users.
pub(super) fn shard_auth(demand: Demand, voucher: &ImpersonationAuth) -> Result<Logins, ServeError> {
    Ok(Logins::new(demand, &random_bytes()?).with_impersonation(voucher.clone()))
}

/// Returns the rules that map client certificates to users, if clients are asked for certificates.
pub(super) fn user_rules(setup: &Setup, tls: Option<&Tls>) -> Option<UserRules> {
    tls.filter(|tls| tls.requires_client_certificate()).map(|_| setup.user_rules.clone().unwrap_or_default())
}

/// Generates the secret that only the node's gateway and shards share.
pub(super) fn generate_gateway_auth() -> Result<ImpersonationAuth, ServeError> {
    random_bytes().map(ImpersonationAuth::new)
}

pub(super) fn random_bytes() -> Result<[u8; 32], ServeError> {
    let mut secret = [0; 32];
    let drawn = SystemRandom::new().fill(&mut secret);
    drawn.map_err(|_| ServeError::Runtime(io::Error::other("the kernel gives no random numbers")))?;
    Ok(secret)
}

/// Warns if a single node locks out all clients. A cluster member may still learn of users from other nodes.
pub(super) fn warn_if_locked_out(demand: Demand, catalog: &Catalog) {
    if demand == Demand::Required && catalog.cluster().is_none() && catalog.users().count() == 0 {
        warn!(
            "nobody can log in, for there is no user: name the first with --super-user and --super-user-password-file"
        );
    }
}
