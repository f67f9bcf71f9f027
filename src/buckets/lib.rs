//! The object stores behind the tier: S3 and a local directory.

mod directory;
mod http;
mod s3;
mod status;
mod threads;

use core::str::FromStr;
use std::sync::Arc;

use ringmain_tier::bucket::{Bucket, BucketError, ErrorKind};

/// Where the credentials for S3 come from (`tier.credentials`).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Credentials {
    /// `AWS_ACCESS_KEY_ID`, `AWS_SECRET_ACCESS_KEY` and optionally `AWS_SESSION_TOKEN`. No host but the endpoint is contacted.
    #[default]
    Keys,
    /// The role of the EC2 instance.
    Instance,
    /// The role of the ECS task, or EKS Pod Identity.
    Container,
    /// `AWS_ROLE_ARN`, assumed with the token in `AWS_WEB_IDENTITY_TOKEN_FILE`.
    WebIdentity,
}

impl FromStr for Credentials {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        match text {
            "keys" => Ok(Self::Keys),
            "instance" => Ok(Self::Instance),
            "container" => Ok(Self::Container),
            "web-identity" => Ok(Self::WebIdentity),
            // The text is not repeated: it could be a key.
            _ => Err("expected keys, instance, container or web-identity".to_owned()),
        }
    }
}

/// Opens `s3://bucket/prefix` or `file:///directory`. Makes no request.
///
/// The work is done on the bucket's own threads, which start on first use and may run on the same cores as the caller of `open`. The
/// futures can be polled from any executor.
///
/// # Errors
/// Returns a message, without secrets, if the URL or a variable in `environment` is invalid or missing.
pub fn open(
    url: &str,
    environment: &dyn Fn(&str) -> Option<String>,
    credentials: Credentials,
) -> Result<Arc<dyn Bucket>, String> {
    let has_parameters = url.contains(['?', '#']);
    match url.split_once("://") {
        Some(("file", path)) if path.starts_with('/') && !has_parameters => {
            Ok(Arc::new(directory::Directory::new(path)))
        }
        Some(("s3", location)) if !location.contains(['@', ':']) && !has_parameters => {
            let environment = |name: &str| environment(name).filter(|value| !value.is_empty());
            Ok(Arc::new(s3::S3::new(location, &environment, credentials)?))
        }
        _ => Err(
            "expected s3://BUCKET/PREFIX or file:///DIRECTORY, without a user, port or query; keys go in \
                  AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, and the store's address in AWS_ENDPOINT_URL"
                .to_owned(),
        ),
    }
}

fn error(kind: ErrorKind, message: impl ToString) -> BucketError {
    BucketError { kind, message: message.to_string() }
}

/// Whether `name` can stand between two slashes of a key.
fn is_key_segment(name: &str) -> bool {
    !name.is_empty() && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-')
}

fn check_key(key: &str) -> Result<(), BucketError> {
    if key.split('/').all(is_key_segment) { Ok(()) } else { Err(error(ErrorKind::Rejected, "invalid key")) }
}

fn check_prefix(prefix: &str) -> Result<(), BucketError> {
    check_key(prefix.strip_suffix('/').unwrap_or_default())
}

fn too_short() -> BucketError {
    error(ErrorKind::Missing, "the object is shorter than the requested range")
}

fn no_such_object() -> BucketError {
    error(ErrorKind::Missing, "the object does not exist")
}
