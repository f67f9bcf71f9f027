//! Requests to a bucket: counts them, pages through listings, and verifies what is read.

use core::fmt;
use core::ops::Range;
use std::rc::Rc;
use std::sync::Arc;

use bytes::Bytes;
use ringmain_service::{Runtime, compute};
use ringmain_wire::ids::{Offset, PartitionId};

use crate::bucket::{Bucket, BucketError, ErrorKind, Page};
use crate::object::{self, Chain, Chunk, ObjectName};
use crate::stats::{Metric, Stats};

/// Why an operation of the service failed.
#[derive(Clone, Debug)]
pub(crate) enum Error {
    /// A request to the store failed.
    Store(BucketError),
    /// An object is missing or corrupt.
    Damaged(String),
    /// The cluster has changed, or a node did not respond. A retry may succeed.
    Retry(String),
    /// The request cannot be carried out.
    Invalid(String),
}

pub(crate) type Result<T, E = Error> = core::result::Result<T, E>;

impl fmt::Display for Error {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Store(error) => error.fmt(out),
            Self::Damaged(message) | Self::Retry(message) | Self::Invalid(message) => out.write_str(message),
        }
    }
}

/// A bucket, as the service uses it.
pub(crate) struct Remote {
    pub(crate) bucket: Arc<dyn Bucket>,
    pub(crate) runtime: Rc<dyn Runtime>,
    pub(crate) stats: Arc<Stats>,
    /// The error of the last write, and that of the last other request, if they failed. A full store fails only writes.
    pub(crate) failures: core::cell::RefCell<[Option<String>; 2]>,
}

impl Remote {
    fn count<T>(&self, requests: &Metric, result: Result<T, BucketError>) -> Result<T> {
        requests.add(1);
        let failure = result.as_ref().err().filter(|error| error.kind != ErrorKind::Missing);
        self.stats.failed_requests.add(usize::from(failure.is_some()));
        let before = self.failure();
        let is_write = core::ptr::eq(requests, &raw const self.stats.puts);
        self.failures.borrow_mut()[usize::from(is_write)] = failure.map(ToString::to_string);
        match (before, self.failure()) {
            (None, Some(error)) => {
                tracing::warn!("a request to {} failed, and is retried: {error}", self.bucket.url());
            }
            (Some(_), None) => tracing::info!("{} is available again", self.bucket.url()),
            _ => {}
        }
        self.stats.unavailable.set(self.failure().is_some());
        result.map_err(Error::Store)
    }

    /// Returns why the store is considered unavailable, if it is.
    pub(crate) fn failure(&self) -> Option<String> {
        self.failures.borrow().iter().flatten().next().cloned()
    }

    pub(crate) async fn put(&self, key: &str, parts: Vec<Bytes>) -> Result<()> {
        self.count(&self.stats.puts, self.bucket.put(key, parts).await)
    }

    pub(crate) async fn get(&self, key: &str, range: Option<Range<u64>>) -> Result<Bytes> {
        match self.count(&self.stats.gets, self.bucket.get(key, range).await) {
            Err(Error::Store(BucketError { kind: ErrorKind::Missing, .. })) => {
                Err(self.damaged(key, "is missing"))
            }
            result => result.inspect(|bytes| self.stats.downloaded_bytes.add(bytes.len())),
        }
    }

    pub(crate) async fn delete(&self, key: &str) -> Result<()> {
        self.count(&self.stats.deletes, self.bucket.delete(key).await)
    }

    pub(crate) async fn list_page(&self, prefix: &str, after: Option<&str>) -> Result<Page> {
        self.count(&self.stats.lists, self.bucket.list(prefix, after).await)
    }

    pub(crate) async fn list(&self, prefix: &str) -> Result<Vec<String>> {
        let mut keys: Vec<String> = Vec::new();
        loop {
            let page = self.list_page(prefix, keys.last().map(String::as_str)).await?;
            keys.extend(page.keys);
            if !page.is_truncated {
                return Ok(keys);
            }
        }
    }

    /// Lists a partition's objects that end after `offset`, by their ends, until `is_enough`. Also returns whether those are all.
    pub(crate) async fn objects(
        &self,
        (partition, chain): (PartitionId, Option<Chain>),
        offset: Offset,
        is_enough: impl Fn(&[ObjectName]) -> bool,
    ) -> Result<(Vec<ObjectName>, bool)> {
        let directory = object::directory(partition, chain);
        let (mut after, mut objects) = (object::key_after(&directory, offset), Vec::new());
        loop {
            let Page { mut keys, is_truncated } = self.list_page(&directory, Some(&after)).await?;
            objects.extend(
                keys.iter().filter_map(|key| ObjectName::parse(key)).filter(|name| name.chain == chain),
            );
            match keys.pop().filter(|_| is_truncated) {
                Some(last) if !is_enough(&objects) => after = last,
                more => return Ok((objects, more.is_none())),
            }
        }
    }

    /// Reads an object's index. A corrupt one is read again, because the corruption may have happened on the way.
    pub(crate) async fn index(&self, name: &ObjectName) -> Result<Vec<Chunk>> {
        for _ in 0..2 {
            let footer = self.get(&name.key(), Some(name.footer())).await?;
            if let Some(index) = object::decode_footer(name, &footer) {
                return Ok(index);
            }
        }
        Err(self.damaged(&name.key(), "has a corrupt footer"))
    }

    /// Reads the batches of a chunk.
    pub(crate) async fn chunk(&self, name: &ObjectName, chunk: &Chunk) -> Result<Bytes> {
        let (stored, chunk) = (self.get(&name.key(), Some(chunk.bytes.clone())).await?, chunk.clone());
        compute(&*self.runtime, move || chunk.decode(stored))
            .await
            .ok_or_else(|| self.damaged(&name.key(), "is corrupt"))
    }

    pub(crate) fn damaged(&self, key: &str, problem: &str) -> Error {
        Error::Damaged(format!("object {key} in {} {problem}", self.bucket.url()))
    }
}
