//! The flags and settings for an OpenID Connect provider.

use clap::Args;
use ringmain_access::tokens::{Exceptions, TokenRules};
use ringmain_client::Tls;
use ringmain_commands::failure::Failure;
use ringmain_commands::password;
use ringmain_oidc::{ConsoleClient, Settings};
use ringmain_wire::native::impersonation::Hidden;

use super::checked;
use super::logins::check_auth_enabled;
use crate::cli::config::Values;
use crate::cli::config::keys::Key;
use crate::cli::config::keys::security::{
    OIDC_ACCEPT, OIDC_AUDIENCE, OIDC_CA, OIDC_CLIENT_ID, OIDC_CLIENT_SECRET_FILE, OIDC_ISSUER, OIDC_JWKS,
    OIDC_ROLES_CLAIM, OIDC_ROLES_DELIMITER, OIDC_TOKEN_FILE, OIDC_USER_CLAIM,
};

#[derive(Debug, Args)]
#[command(next_help_heading = "Identity provider")]
pub(super) struct OidcArguments {
    /// The identity provider whose tokens are accepted, exactly as in their iss claim.
    #[arg(long, value_name = "URL", value_parser = checked(OIDC_ISSUER.name))]
    oidc_issuer: Option<String>,
    /// The name that a token's aud claim must contain.
    #[arg(long, value_name = "NAME", value_parser = checked(OIDC_AUDIENCE.name))]
    oidc_audience: Option<String>,
    /// The provider's keys, if not those in its discovery document.
    #[arg(long, value_name = "FILE|URL", value_parser = checked(OIDC_JWKS.name))]
    oidc_jwks: Option<String>,
    /// Certificate authorities for the provider's certificate, if not those that the host trusts.
    #[arg(long, value_name = "FILE", value_parser = checked(OIDC_CA.name))]
    oidc_ca: Option<String>,
    /// The claim with the user's name; commas separate fallbacks [default: sub].
    #[arg(long, value_name = "NAME", value_parser = checked(OIDC_USER_CLAIM.name))]
    oidc_user_claim: Option<String>,
    /// The claim with the user's roles; dots separate nested names [default: groups].
    #[arg(long, value_name = "NAME", value_parser = checked(OIDC_ROLES_CLAIM.name))]
    oidc_roles_claim: Option<String>,
    /// What separates the roles if that claim is a string.
    #[arg(long, value_name = "TEXT", value_parser = checked(OIDC_ROLES_DELIMITER.name))]
    oidc_roles_delimiter: Option<String>,
    /// Doubtful tokens to accept: bound-tokens, id-tokens, unknown-roles, unverified-email.
    #[arg(long, value_name = "LIST", value_parser = checked(OIDC_ACCEPT.name))]
    oidc_accept: Option<String>,
    /// File with a bearer token with which the provider's keys are fetched.
    #[arg(long, value_name = "FILE", value_parser = checked(OIDC_TOKEN_FILE.name))]
    oidc_token_file: Option<String>,
    /// The console's client id at the provider, which enables its single sign-on.
    #[arg(long, value_name = "ID", value_parser = checked(OIDC_CLIENT_ID.name))]
    oidc_client_id: Option<String>,
    /// File whose first line is that client's secret, unless it is a public client.
    #[arg(long, value_name = "FILE", value_parser = checked(OIDC_CLIENT_SECRET_FILE.name))]
    oidc_client_secret_file: Option<String>,
}

impl OidcArguments {
    /// Returns the flag values, each with the name of its setting.
    pub(super) const fn flags(&self) -> [(&'static str, &Option<String>); 11] {
        [
            (OIDC_ISSUER.name, &self.oidc_issuer),
            (OIDC_AUDIENCE.name, &self.oidc_audience),
            (OIDC_JWKS.name, &self.oidc_jwks),
            (OIDC_CA.name, &self.oidc_ca),
            (OIDC_USER_CLAIM.name, &self.oidc_user_claim),
            (OIDC_ROLES_CLAIM.name, &self.oidc_roles_claim),
            (OIDC_ROLES_DELIMITER.name, &self.oidc_roles_delimiter),
            (OIDC_ACCEPT.name, &self.oidc_accept),
            (OIDC_TOKEN_FILE.name, &self.oidc_token_file),
            (OIDC_CLIENT_ID.name, &self.oidc_client_id),
            (OIDC_CLIENT_SECRET_FILE.name, &self.oidc_client_secret_file),
        ]
    }
}

/// Returns the provider's settings, if one is configured. Reads the files that they name.
pub(super) fn of(values: &Values) -> Result<Option<Settings>, Failure> {
    let text = |key: Key| values.text(key.name);
    for (key, needed) in [
        (OIDC_ISSUER, OIDC_AUDIENCE),
        (OIDC_AUDIENCE, OIDC_ISSUER),
        (OIDC_JWKS, OIDC_ISSUER),
        (OIDC_CA, OIDC_ISSUER),
        (OIDC_TOKEN_FILE, OIDC_ISSUER),
        (OIDC_CLIENT_ID, OIDC_ISSUER),
        (OIDC_CLIENT_SECRET_FILE, OIDC_CLIENT_ID),
    ] {
        if text(key).is_some() && text(needed).is_none() {
            let message = format!("{} needs {}", values.spoken(key.name), needed.flag);
            return Err(Failure::usage(message).hint(format!("that is {}", needed.what)));
        }
    }
    if text(OIDC_ISSUER).is_none() {
        return Ok(None);
    }
    check_auth_enabled(values, OIDC_ISSUER.name)?;
    let [issuer, audience, user_claim, roles_claim] =
        [OIDC_ISSUER, OIDC_AUDIENCE, OIDC_USER_CLAIM, OIDC_ROLES_CLAIM]
            .map(|key| text(key).unwrap_or(key.default).to_owned());
    let wrong = |key: Key, problem: String| Failure::usage(format!("{}: {problem}", values.spoken(key.name)));
    // It would find no roles, so their deny ACLs would not apply.
    if roles_claim.starts_with("$.")
        || roles_claim.strip_suffix(".*").unwrap_or(&roles_claim).contains([',', '*'])
    {
        return Err(wrong(
            OIDC_ROLES_CLAIM,
            "name one claim, with dots between nested names, as in realm_access.roles".to_owned(),
        ));
    }
    let blamed = if text(OIDC_JWKS).is_some() { OIDC_JWKS } else { OIDC_ISSUER };
    let exceptions = Exceptions::parse(text(OIDC_ACCEPT).unwrap_or_default())
        .map_err(|problem| wrong(OIDC_ACCEPT, problem))?;
    let roles_delimiter =
        text(OIDC_ROLES_DELIMITER).filter(|delimiter| !delimiter.is_empty()).map(str::to_owned);
    let settings = Settings::new(
        TokenRules { issuer, audience, user_claim, roles_claim, roles_delimiter, exceptions },
        text(OIDC_JWKS),
    );
    let mut settings = settings.map_err(|problem| wrong(blamed, problem))?;
    settings.token_file = text(OIDC_TOKEN_FILE).map(Into::into);
    settings.tls = text(OIDC_CA)
        .map(Tls::trusting_file)
        .transpose()
        .map_err(|error| wrong(OIDC_CA, error.to_string()))?;
    let secret =
        text(OIDC_CLIENT_SECRET_FILE).map(password::read).transpose()?.map(|secret| Hidden(secret.into()));
    settings.console = text(OIDC_CLIENT_ID).map(|id| ConsoleClient { id: id.to_owned(), secret });
    Ok(Some(settings))
}
