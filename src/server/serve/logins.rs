//! Builds the shards' client authentication from the broker's settings.

use std::io;

use ring::rand::{SecureRandom, SystemRandom};
use ringmain_access::certificates::UserRules;
use ringmain_access::gateway_auth::ImpersonationAuth;
use ringmain_access::login::{Demand, Logins};
use ringmain_metadata::catalog::Catalog;
use ringmain_metadata::runtime_settings::AUDIT_TARGET;
use ringmain_tls::Tls;
use tracing::warn;

use super::ports::Ports;
use super::{ServeError, Setup};
use crate::boot::BootError;

/// Returns the settings of a node, with the mode of its data in place of a missing `--auth`. The members of a cluster follow its recorded
/// mode by themselves.
///
/// # Errors
/// Returns an error if the node omits a stored safeguard, or nodes that cannot prove who they are would get protected data.
pub(super) fn with_stored_mode(
    setup: &Setup,
    catalog: &Catalog,
    ports: &mut Ports,
) -> Result<Setup, ServeError> {
    setup.safeguards.check(catalog.safeguards()).map_err(|it| ServeError::Boot(BootError::Identity(it)))?;
    let (mut setup, mode) = (setup.clone(), catalog.auth_mode());
    let has_flag = setup.logins != Demand::Off || setup.is_open_by_choice;
    let keeps_mode =
        !has_flag && mode != Demand::Off && (catalog.cluster().is_none() || catalog.may_lack_auth_mode());
    let why = if catalog.may_lack_auth_mode() {
        "an earlier release has stored users, ACLs or a mirror's credentials"
    } else {
        "that mode is stored with the data"
    };
    let lacks_client_ca = catalog.needs_certificates() && requires_certificates(&setup).is_none();
    if keeps_mode {
        setup.logins = mode;
        warn!(target: AUDIT_TARGET, "this node enforces --auth {}: {why}; only an explicit --auth lowers it", mode.name());
    } else if !lacks_client_ca {
        return Ok(setup);
    }
    if setup.tls.as_ref().is_some_and(|tls| tls.is_required && tls.node_authorities.is_some()) {
        return Ok(setup);
    }
    if catalog.cluster().is_none() && !seeks_peers(&setup) {
        // Whoever joined would get all records.
        setup.cluster = None;
        ports.close_rpc();
    } else if lacks_client_ca {
        return Err(ServeError::Boot(BootError::Identity(
            "the data needs client certificates, and other nodes could connect without saying who they are; add --tls-client-ca and \
             --tls-node-ca, or lower that need with --tls optional"
                .to_owned(),
        )));
    } else if mode == Demand::Required {
        return Err(ServeError::Boot(BootError::Identity(format!(
            "clients have to log in, because {why}, and other nodes could connect without saying who they are; add --tls required and \
             --tls-node-ca, or lower the mode with --auth optional or --auth off"
        ))));
    }
    Ok(setup)
}

/// Returns whether clients may log in by this node's mode or its cluster's. A node that has yet to join does not know the latter.
pub(super) fn may_have_logins(setup: &Setup, catalog: &Catalog) -> bool {
    setup.logins != Demand::Off
        || match catalog.cluster() {
            Some(_) => catalog.auth_mode() != Demand::Off,
            None => seeks_peers(setup) && !setup.is_open_by_choice,
        }
}

/// Returns whether the node requires client certificates, or `None` if it neither does nor was told not to.
pub(super) fn requires_certificates(setup: &Setup) -> Option<bool> {
    let tls = setup.tls.as_ref().filter(|tls| tls.client_authorities.is_some());
    tls.map(|tls| tls.is_required).or(setup.is_tls_optional_by_choice.then_some(false))
}

/// Returns the authentication state of one shard, with its own secret. The holder of `impersonation` may impersonate users.
pub(super) fn shard_auth(demand: Demand, impersonation: &ImpersonationAuth) -> Result<Logins, ServeError> {
    Ok(Logins::new(demand, &random_bytes()?).with_impersonation(impersonation.clone()))
}

/// Returns the rules that map client certificates to users, if clients are asked for certificates.
pub(super) fn user_rules(setup: &Setup, tls: Option<&Tls>) -> Option<UserRules> {
    tls.filter(|tls| tls.requires_client_certificate()).map(|_| setup.user_rules.clone())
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

/// Warns if changes of rights leave no trace.
pub(super) fn warn_if_unaudited() {
    if !tracing::enabled!(target: AUDIT_TARGET, tracing::Level::INFO) {
        warn!("the audit log omits changes at this log level; add {AUDIT_TARGET}=info to --log");
    }
}

/// Warns if a single node locks out all clients.
pub(super) fn warn_if_locked_out(setup: &Setup, catalog: &Catalog) {
    if is_locked_out(setup, catalog) {
        warn!(
            "nobody can log in, for there is no user: name the first with --super-user and --super-user-password-file"
        );
    }
}

/// A node that has or seeks peers may still learn of users from them.
fn is_locked_out(setup: &Setup, catalog: &Catalog) -> bool {
    let has_users = catalog.users().count() > 0 || setup.first_user.is_some() || setup.oidc.is_some();
    setup.logins == Demand::Required && !has_users && !seeks_peers(setup) && catalog.cluster().is_none()
}

fn seeks_peers(setup: &Setup) -> bool {
    setup.cluster.as_ref().is_some_and(|cluster| !cluster.peers.is_empty() || !cluster.join.is_empty())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::serve::ClusterSetup;

    #[test]
    fn a_joining_node_is_not_locked_out() {
        let joining = |join| Setup {
            logins: Demand::Required,
            cluster: Some(ClusterSetup { join, ..ClusterSetup::new(([127, 0, 0, 1], 0).into(), Vec::new()) }),
            ..Setup::small("data".into(), 1)
        };
        assert!(is_locked_out(&joining(Vec::new()), &Catalog::default()));
        assert!(!is_locked_out(&joining(vec![("127.0.0.1".to_owned(), 1)]), &Catalog::default()));
    }
}
