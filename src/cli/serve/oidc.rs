//! The settings for an OpenID Connect provider.

use ringmain_access::tokens::TokenRules;
use ringmain_client::Tls;
use ringmain_commands::failure::Failure;
use ringmain_commands::password;
use ringmain_oidc::{ConsoleClient, Settings};
use ringmain_wire::native::impersonation::Hidden;

use super::logins::check_auth_enabled;
use crate::cli::config::{Values, keys};

/// Returns the provider's settings, if one is configured. Reads the files that they name.
pub(super) fn of(values: &Values) -> Result<Option<Settings>, Failure> {
    let text = |name: &str| values.text(name);
    let row = |name: &str| keys::find(name).expect("these are settings");
    for (name, needed) in [
        (keys::OIDC_ISSUER.name, keys::OIDC_AUDIENCE.name),
        (keys::OIDC_AUDIENCE.name, keys::OIDC_ISSUER.name),
        (keys::OIDC_JWKS.name, keys::OIDC_ISSUER.name),
        (keys::OIDC_CA.name, keys::OIDC_ISSUER.name),
        (keys::OIDC_TOKEN_FILE.name, keys::OIDC_ISSUER.name),
        (keys::OIDC_CLIENT_ID.name, keys::OIDC_ISSUER.name),
        (keys::OIDC_CLIENT_SECRET_FILE.name, keys::OIDC_CLIENT_ID.name),
    ] {
        if text(name).is_some() && text(needed).is_none() {
            let message = format!("{} needs {}", values.spoken(name), row(needed).flag);
            return Err(Failure::usage(message).hint(format!("that is {}", row(needed).what)));
        }
    }
    if text(keys::OIDC_ISSUER.name).is_none() {
        return Ok(None);
    }
    check_auth_enabled(values, keys::OIDC_ISSUER.name)?;
    let [issuer, audience, user_claim, roles_claim] = [
        keys::OIDC_ISSUER.name,
        keys::OIDC_AUDIENCE.name,
        keys::OIDC_USER_CLAIM.name,
        keys::OIDC_ROLES_CLAIM.name,
    ]
    .map(|name| text(name).unwrap_or(row(name).default).to_owned());
    let wrong = |name: &str, problem: String| Failure::usage(format!("{}: {problem}", values.spoken(name)));
    // It would find no roles, so their deny ACLs would not apply.
    if roles_claim.starts_with("$.")
        || roles_claim.strip_suffix(".*").unwrap_or(&roles_claim).contains([',', '*'])
    {
        return Err(wrong(
            keys::OIDC_ROLES_CLAIM.name,
            "name one claim, with dots between nested names, as in realm_access.roles".to_owned(),
        ));
    }
    let blamed =
        if text(keys::OIDC_JWKS.name).is_some() { keys::OIDC_JWKS.name } else { keys::OIDC_ISSUER.name };
    let exceptions = values.get(keys::OIDC_ACCEPT)?;
    let roles_delimiter = values.get(keys::OIDC_ROLES_DELIMITER)?;
    let settings = Settings::new(
        TokenRules { issuer, audience, user_claim, roles_claim, roles_delimiter, exceptions },
        text(keys::OIDC_JWKS.name),
    );
    let mut settings = settings.map_err(|problem| wrong(blamed, problem))?;
    settings.token_file = text(keys::OIDC_TOKEN_FILE.name).map(Into::into);
    settings.tls = text(keys::OIDC_CA.name)
        .map(Tls::trusting_file)
        .transpose()
        .map_err(|error| wrong(keys::OIDC_CA.name, error.to_string()))?;
    let secret = text(keys::OIDC_CLIENT_SECRET_FILE.name)
        .map(password::read)
        .transpose()?
        .map(|secret| Hidden(secret.into()));
    settings.console = text(keys::OIDC_CLIENT_ID.name).map(|id| ConsoleClient { id: id.to_owned(), secret });
    Ok(Some(settings))
}
