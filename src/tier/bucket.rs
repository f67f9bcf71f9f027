//! The interface to an object store.

use core::fmt;
use core::ops::Range;

use bytes::Bytes;
use futures_util::future::BoxFuture;

/// The pending result of one request. The store may carry out a request even if the future is dropped or fails.
pub type Pending<T> = BoxFuture<'static, Result<T, BucketError>>;

/// A prefix in an object store. Keys are relative to it, and consist of ASCII letters, digits, `-` and `/`.
///
/// Each method makes one request, which has a timeout and is not retried.
pub trait Bucket: fmt::Debug + Send + Sync {
    /// Returns the URL, which has no secrets.
    fn url(&self) -> &str;

    /// Stores the concatenation of `parts`, atomically and durably.
    fn put(&self, key: &str, parts: Vec<Bytes>) -> Pending<()>;

    /// Returns an object, or exactly the given range of it.
    fn get(&self, key: &str, range: Option<Range<u64>>) -> Pending<Bytes>;

    /// Returns the next keys that begin with `prefix`, which ends with `/`, and sort after `after`. Includes keys with further slashes.
    fn list(&self, prefix: &str, after: Option<&str>) -> Pending<Page>;

    /// Deletes an object. Also succeeds if it does not exist.
    fn delete(&self, key: &str) -> Pending<()>;

    /// If an upload has shown that the store keeps deleted objects as old versions, returns a rule for the store that removes those.
    fn lifecycle_rule(&self) -> Option<String> {
        None
    }
}

/// A part of a listing.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Page {
    /// The keys, in byte order.
    pub keys: Vec<String>,
    /// More keys follow. `keys` is then not empty.
    pub is_truncated: bool,
}

/// A failed request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BucketError {
    /// Whether a retry can help.
    pub kind: ErrorKind,
    /// What failed and what to do about it. Has no secrets.
    pub message: String,
}

/// The kinds of [`BucketError`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ErrorKind {
    /// The store says that the object does not exist, or is shorter than the range.
    Missing,
    /// An operator has to act: the credentials are wrong, the bucket does not exist, or the store lacks a feature.
    Rejected,
    /// The store is unreachable, slow, overloaded or full, or its response was cut short.
    Unavailable,
}

impl fmt::Display for BucketError {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(&self.message)
    }
}

impl core::error::Error for BucketError {}
