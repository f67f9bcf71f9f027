//! Finds the [safeguards](ringmain_access::safeguards) among a node's settings.

use ringmain_access::login::Demand;
use ringmain_access::safeguards::{NodeSafeguards, Safeguard};
use ringmain_commands::failure::Failure;

use crate::cli::config::{Values, keys};

/// Parses a value of `--give-up`.
pub(super) fn parse(name: &str) -> Result<Safeguard, String> {
    let found = Safeguard::ALL.into_iter().find(|it| it.name() == name);
    found.ok_or_else(|| format!("expected {}", Safeguard::ALL.map(Safeguard::name).join(", ")))
}

/// Returns the node's safeguards. A default counts as omitted even if it is spelled out, because `config print` spells out all.
///
/// # Errors
/// Returns an error if one is both set and given up.
pub(super) fn of(values: &Values, given_up: &[Safeguard]) -> Result<NodeSafeguards, Failure> {
    let is_used = |safeguard| values.is_changed(setting(safeguard));
    if let Some(&both) = given_up.iter().find(|&&it| is_used(it)) {
        let message = format!("--give-up {}: {} is set", both.name(), values.spoken(setting(both)));
        return Err(Failure::usage(message).hint("remove one of them"));
    }
    let all = Safeguard::ALL.into_iter();
    Ok(NodeSafeguards {
        used: all.clone().filter(|&it| is_used(it)).collect(),
        given_up: given_up.iter().copied().collect(),
        omitted: all.filter(|&it| !is_used(it) && !given_up.contains(&it) && applies(values, it)).collect(),
    })
}

const fn setting(safeguard: Safeguard) -> &'static str {
    match safeguard {
        Safeguard::UserRules => keys::TLS_USER_RULES.name,
        Safeguard::RevocationLists => keys::TLS_CRL.name,
        Safeguard::NodeAuthorities => keys::TLS_NODE_CA.name,
        Safeguard::UserClaim => keys::OIDC_USER_CLAIM.name,
        Safeguard::RolesClaim => keys::OIDC_ROLES_CLAIM.name,
        Safeguard::RolesDelimiter => keys::OIDC_ROLES_DELIMITER.name,
        Safeguard::Tier => keys::TIER.name,
    }
}

/// Returns whether the node accepts what a safeguard is about.
fn applies(values: &Values, safeguard: Safeguard) -> bool {
    let has = |name| values.text(name).is_some();
    match safeguard {
        Safeguard::UserRules => {
            has(keys::TLS_CLIENT_CA.name) && values.text(keys::AUTH.name) != Some(Demand::Off.name())
        }
        Safeguard::RevocationLists => has(keys::TLS_CLIENT_CA.name) || has(keys::TLS_NODE_CA.name),
        Safeguard::NodeAuthorities => values.text(keys::RPC.name) != Some("off"),
        Safeguard::UserClaim | Safeguard::RolesClaim | Safeguard::RolesDelimiter => {
            has(keys::OIDC_ISSUER.name)
        }
        Safeguard::Tier => true,
    }
}
