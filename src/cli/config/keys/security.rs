//! The settings for revocation lists, the identity provider and encryption at rest.

use super::{Key, check_path};

const fn file(name: &'static str, flag: &'static str, what: &'static str) -> Key {
    Key { name, flag, unit: "path", default: "", what, check: check_path }
}

const fn text(name: &'static str, flag: &'static str, default: &'static str, what: &'static str) -> Key {
    Key { name, flag, unit: "text", default, what, check: |_| Ok(()) }
}

pub(in crate::cli) const TLS_CRL: Key =
    file("listen.tls_crl", "--tls-crl", "revocation lists of the client and node authorities");

pub(in crate::cli) const OIDC_ISSUER: Key = text(
    "oidc.issuer",
    "--oidc-issuer",
    "",
    "the identity provider whose tokens are accepted, exactly as in their iss claim",
);

pub(in crate::cli) const OIDC_AUDIENCE: Key =
    text("oidc.audience", "--oidc-audience", "", "the name that a token's aud claim must contain");

pub(in crate::cli) const OIDC_JWKS: Key =
    text("oidc.jwks", "--oidc-jwks", "", "the provider's keys, if not those in its discovery document");

pub(in crate::cli) const OIDC_CA: Key = file(
    "oidc.ca",
    "--oidc-ca",
    "certificate authorities for the provider's certificate, if not those that the host trusts",
);

pub(in crate::cli) const OIDC_USER_CLAIM: Key = text(
    "oidc.user_claim",
    "--oidc-user-claim",
    "sub",
    "the claim with the user's name; commas separate fallbacks",
);

pub(in crate::cli) const OIDC_ROLES_CLAIM: Key = text(
    "oidc.roles_claim",
    "--oidc-roles-claim",
    "groups",
    "the claim with the user's roles; dots separate nested names",
);

pub(in crate::cli) const OIDC_ROLES_DELIMITER: Key = text(
    "oidc.roles_delimiter",
    "--oidc-roles-delimiter",
    "",
    "what separates the roles if that claim is a string",
);

pub(in crate::cli) const OIDC_ACCEPT: Key = Key {
    check: |text| ringmain_access::tokens::Exceptions::parse(text).map(drop),
    ..text(
        "oidc.accept",
        "--oidc-accept",
        "",
        "doubtful tokens to accept: bound-tokens, id-tokens, unknown-roles, unverified-email",
    )
};

pub(in crate::cli) const OIDC_TOKEN_FILE: Key =
    file("oidc.token_file", "--oidc-token-file", "a bearer token with which the provider's keys are fetched");

pub(in crate::cli) const OIDC_CLIENT_ID: Key = text(
    "oidc.client_id",
    "--oidc-client-id",
    "",
    "the console's client id at the provider, which enables its single sign-on",
);

pub(in crate::cli) const OIDC_CLIENT_SECRET_FILE: Key = file(
    "oidc.client_secret_file",
    "--oidc-client-secret-file",
    "file whose first line is that client's secret, unless it is a public client",
);

pub(in crate::cli) const MASTER_KEY_FILE: Key = file(
    "storage.master_key_file",
    "--master-key-file",
    "the keys for encrypted topics, one per line; the first encrypts",
);
