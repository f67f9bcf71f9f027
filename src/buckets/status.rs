//! Interprets S3's error responses.

use hyper::StatusCode;
use ringmain_tier::bucket::BucketError;
use ringmain_tier::bucket::ErrorKind::{Rejected, Unavailable};

use crate::{error, no_such_object, too_short};

/// Values that must not be repeated from a response.
#[derive(Default)]
pub(crate) struct Secrets(pub(crate) Vec<String>);

impl core::fmt::Debug for Secrets {
    fn fmt(&self, out: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        out.write_str("Secrets")
    }
}

/// Returns the error for a response. Of the body, which may echo credentials, it repeats only the error code and the region.
pub(crate) fn interpret(
    status: StatusCode,
    region_header: Option<&str>,
    body: &str,
    secrets: &Secrets,
) -> BucketError {
    let is_public = |text: &str| !secrets.0.iter().any(|secret| text.contains(secret));
    let code = element(body, "Code")
        .filter(|code| code.len() < 40 && code.bytes().all(|byte| byte.is_ascii_alphabetic()))
        .unwrap_or_default();
    let region = region_header
        .or_else(|| element(body, "Region"))
        .filter(|region| is_region(region) && is_public(region));
    let (kind, advice) = match (status.as_u16(), code) {
        // A bare 404 can come from a proxy, and says nothing about the object.
        (404, "NoSuchKey") => return no_such_object(),
        (416, _) => return too_short(),
        (_, "NoSuchBucket" | "InvalidBucketName") => {
            (Rejected, "the bucket does not exist; create it, or correct the URL")
        }
        (
            _,
            "InvalidAccessKeyId"
            | "SignatureDoesNotMatch"
            | "InvalidToken"
            | "InvalidTokenId"
            | "ExpiredToken",
        ) => (
            Rejected,
            "the credentials are wrong or expired; check AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY and AWS_SESSION_TOKEN",
        ),
        (301 | 307, _)
        | (_, "AuthorizationHeaderMalformed" | "InvalidRegion" | "IllegalLocationConstraintException") => (
            Rejected,
            &*format!("the region is wrong; set AWS_REGION to {}", region.unwrap_or("that of the bucket")),
        ),
        (_, "RequestTimeTooSkewed") => {
            (Rejected, "the clocks differ too much; synchronize this host's clock")
        }
        (507, _) | (_, "QuotaExceeded" | "XMinioAdminBucketQuotaExceeded") => {
            (Unavailable, "the store is full; free space or raise the quota")
        }
        (401 | 403, _) => (
            Rejected,
            "access is denied; allow s3:GetObject, s3:PutObject, s3:DeleteObject and s3:ListBucket",
        ),
        (429 | 503, _) => (Unavailable, "the store is overloaded or starting; try again later"),
        (501, _) => (Rejected, "the store does not implement this request; use an S3-compatible store"),
        (408 | 409 | 500.., _) | (_, "RequestTimeout" | "IncompleteBody") => {
            (Unavailable, "the store failed; try again later")
        }
        _ => (Rejected, "unexpected response; check that AWS_ENDPOINT_URL names an S3 API"),
    };
    let response = format!("HTTP {} {}", status.as_u16(), if is_public(code) { code } else { "" });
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
