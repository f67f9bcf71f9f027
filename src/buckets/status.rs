//! Interprets the error responses of the stores.

use hyper::Response;
use ringmain_tier::bucket::BucketError;
use ringmain_tier::bucket::ErrorKind::{Rejected, Unavailable};

use crate::{error, no_such_object, too_short};

/// What differs between the kinds of store, once they are configured.
pub(crate) struct Provider {
    /// The variable with the store's address.
    pub(crate) endpoint: &'static str,
    /// The variables with the addresses of providers of credentials.
    pub(crate) credential_endpoints: &'static [&'static str],
    /// The variable with private certificate authorities.
    pub(crate) authorities: &'static str,
    /// What to check if the credentials are refused.
    pub(crate) keys: &'static str,
    /// The variables whose values must not be repeated.
    pub(crate) secrets: &'static [&'static str],
    /// What to do if access is denied.
    pub(crate) permissions: &'static str,
    /// What to do if the key that encrypts the bucket is refused.
    pub(crate) key_permissions: &'static str,
    /// The start of the root element of a listing.
    pub(crate) listing: &'static str,
    /// Whether a listing may begin before the key that was asked for.
    pub(crate) may_ignore_start: bool,
    /// Returns the rule that removes the old versions below a prefix of a bucket. `None` if uploads do not show whether there are any.
    pub(crate) lifecycle_rule: Option<fn(&str, &str) -> String>,
}

/// Values that must not be repeated from a response.
#[derive(Clone)]
pub(crate) struct Secrets(pub(crate) Vec<String>);

/// Returns the error for a response. Of the body, which may echo credentials, it repeats only the error code and the region.
pub(crate) fn interpret(provider: &Provider, response: &Response<Vec<u8>>, secrets: &Secrets) -> BucketError {
    let Provider { endpoint, keys, permissions, key_permissions, .. } = provider;
    let (status, body) = (response.status().as_u16(), &*String::from_utf8_lossy(response.body()));
    let header = |name| response.headers().get(name).and_then(|value| value.to_str().ok());
    let is_public = |text: &str| !secrets.0.iter().any(|secret| text.contains(secret));
    let code = element(body, "Code")
        .or_else(|| header("x-ms-error-code"))
        .filter(|code| {
            code.len() < 50 && code.bytes().all(|byte| byte.is_ascii_alphanumeric() || b".:".contains(&byte))
        })
        .unwrap_or_default();
    let region = header("x-amz-bucket-region")
        .or_else(|| element(body, "Region"))
        .filter(|region| is_region(region) && is_public(region));
    let message = element(body, "Message").unwrap_or_default();
    let is_about_key = ["KMS", "Kms", "kms:", "KeyVault"].iter().any(|mark| code.contains(mark))
        || [" KMS ", " kms:"].iter().any(|mark| message.contains(mark));
    let (kind, advice) = match (status, code) {
        (404, "NoSuchKey" | "BlobNotFound") => return no_such_object(),
        // Azurite responds to a range that begins at the end with an empty part.
        (416 | 206, _) => return too_short(),
        (_, "NoSuchBucket" | "InvalidBucketName" | "ContainerNotFound") => {
            (Rejected, "the bucket does not exist; create it, or correct the URL")
        }
        (
            _,
            "InvalidAccessKeyId"
            | "SignatureDoesNotMatch"
            | "InvalidToken"
            | "InvalidTokenId"
            | "ExpiredToken"
            | "AuthenticationFailed"
            | "AuthenticationRequired"
            | "InvalidAuthenticationInfo",
        ) => (Rejected, &*format!("the credentials are wrong or expired; check {keys}")),
        (_, "PermanentRedirect" | "TemporaryRedirect" | "AuthorizationHeaderMalformed" | "InvalidRegion")
        | (_, "IllegalLocationConstraintException") => (
            Rejected,
            &*format!(
                "the region is wrong; set AWS_REGION to {}, or RESTORE_AWS_REGION for the source of a restore",
                region.unwrap_or("that of the bucket")
            ),
        ),
        (_, "RequestTimeTooSkewed") => {
            (Rejected, "the clocks differ too much; synchronize this host's clock")
        }
        (507, _) | (_, "QuotaExceeded" | "XMinioAdminBucketQuotaExceeded") => {
            (Unavailable, "the store is full; free space or raise the quota")
        }
        (429 | 503, _) | (_, "KMS.ThrottlingException" | "ThrottlingException") => {
            (Unavailable, "the store is overloaded or starting; try again later")
        }
        (400..500, _) if is_about_key => (
            Rejected,
            &*format!(
                "the key that encrypts the bucket cannot be used; check that it is enabled, and {key_permissions}"
            ),
        ),
        (401 | 403, _) => (Rejected, &*format!("access is denied; {permissions}")),
        (407, _) => (Rejected, "the proxy requires a login; put it into HTTP_PROXY"),
        (501, _) => (Rejected, "the store does not implement this request; use a compatible store"),
        (408 | 409 | 500.., _) | (_, "RequestTimeout" | "IncompleteBody") => {
            (Unavailable, "the store failed; try again later")
        }
        // A proxy whose store is down may respond with anything. Its 404 says nothing about the object.
        (_, "") if status != 400 => (
            Unavailable,
            &*format!("the response is not from an object store; check the store, and {endpoint}"),
        ),
        _ => (Rejected, &*format!("the store refuses the request; check its settings, and {endpoint}")),
    };
    let response = format!("HTTP {status} {}", if is_public(code) { code } else { "" });
    error(kind, format!("{advice} ({})", response.trim_end()))
}

/// Whether `text` has the form of a region's name.
pub(crate) fn is_region(text: &str) -> bool {
    (1..32).contains(&text.len())
        && text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(&byte))
}

fn element<'body>(body: &'body str, name: &str) -> Option<&'body str> {
    Some(body.split_once(&format!("<{name}>"))?.1.split_once('<')?.0)
}
