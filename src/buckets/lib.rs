//! The object stores behind the tier: S3, Azure Blob Storage, Google Cloud Storage and a local directory.

mod azure;
mod cloud;
mod directory;
mod google;
mod http;
mod s3;
mod status;
mod threads;
mod variables;

use core::str::FromStr;
use std::sync::Arc;

use ringmain_tier::bucket::{Bucket, BucketError, ErrorKind};

use self::cloud::Cloud;
use self::variables::Variables;

/// Where the credentials for a store come from (`tier.credentials`).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Credentials {
    /// Keys in the environment. No host but the endpoint is contacted.
    #[default]
    Keys,
    /// The identity of the virtual machine, from its metadata server.
    Instance,
    /// The identity of the container, from an agent on its host.
    Container,
    /// A role that is assumed with the token in a file.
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

/// Opens `s3://bucket/prefix`, `az://container/prefix`, `gs://bucket/prefix` or `file:///directory`. Makes no request.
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
    let expected = || {
        "expected s3://BUCKET/PREFIX, az://CONTAINER/PREFIX or gs://BUCKET/PREFIX, with names of letters, digits and - _ . =, or \
         file:///DIRECTORY; keys and the store's address go in environment variables"
            .to_owned()
    };
    let (scheme, location) =
        url.split_once("://").filter(|_| !url.contains(['?', '#'])).ok_or_else(expected)?;
    if scheme == "file" && location.starts_with('/') {
        return Ok(Arc::new(directory::Directory::new(location)));
    }
    let location = location.trim_end_matches('/');
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.=".contains(&byte);
    if !location.split('/').all(|name| !matches!(name, "" | "." | "..") && name.bytes().all(is_plain)) {
        return Err(expected());
    }
    let (bucket, prefix) = location
        .split_once('/')
        .map_or((location, String::new()), |(bucket, path)| (bucket, format!("{path}/")));
    let variables = Variables(environment);
    let (provider, stores) = match scheme {
        "s3" => (&s3::S3, s3::open(bucket, variables, credentials)?),
        "az" => (&azure::AZURE, azure::open(bucket, variables, credentials)?),
        "gs" => (&google::GOOGLE, google::open(bucket, variables, credentials)?),
        _ => return Err(expected()),
    };
    Ok(Arc::new(Cloud::new(format!("{scheme}://{location}"), prefix, provider, stores)))
}

/// Like [`open`], for the source of a restore, which may be in another region or account: a variable with `RESTORE_` before its name
/// takes precedence.
///
/// # Errors
/// As for [`open`].
pub fn open_source(
    url: &str,
    environment: &dyn Fn(&str) -> Option<String>,
    credentials: Credentials,
) -> Result<Arc<dyn Bucket>, String> {
    open(url, &|name| Variables(environment).of_source(name), credentials)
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
