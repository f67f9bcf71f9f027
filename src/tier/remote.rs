//! Requests to a bucket: counts and retries them, pages through listings, and verifies what is read.

use core::fmt;
use core::ops::Range;
use core::time::Duration;
use std::collections::VecDeque;
use std::rc::Rc;
use std::sync::Arc;

use bytes::Bytes;
use ringmain_service::{Runtime, compute};
use ringmain_shard::time::Mono;
use ringmain_wire::ids::{Offset, PartitionId};

use crate::bucket::{Bucket, BucketError, ErrorKind, Page, Pending};
use crate::object::{self, Chain, Chunk, ObjectName};
use crate::ownership::OWNERS;
use crate::stats::Stats;

/// The longest pause before each retry of a request. The shortest is half of it.
const RETRY_PAUSES_MS: [u64; 5] = [100, 200, 400, 800, 1_600];
/// A request that has been failing for this long is reported before its next retry, which is then its last.
const REPORT_AFTER: Duration = Duration::from_secs(10);
/// The failure of an upload of this size is reported for this long, unless one of a similar size succeeds.
const LARGE_BYTES: usize = 64 << 10;
const LARGE_FAILURE_LIFETIME: Duration = Duration::from_secs(30);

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

/// The kinds of requests.
#[derive(Clone, Copy)]
pub(crate) enum Verb {
    List,
    Get,
    /// With its size.
    Put(usize),
    Delete,
}

impl Verb {
    const fn index(self) -> usize {
        match self {
            Self::List => 0,
            Self::Get => 1,
            Self::Put(_) => 2,
            Self::Delete => 3,
        }
    }
}

/// A bucket, as the service uses it.
pub(crate) struct Remote {
    pub(crate) bucket: Arc<dyn Bucket>,
    pub(crate) runtime: Rc<dyn Runtime>,
    pub(crate) stats: Arc<Stats>,
    /// For each [`Verb`], the error of its last request, if that failed. A full store fails only uploads, and permissions differ by verb.
    failures: core::cell::RefCell<[Option<String>; 4]>,
    /// The size of the last large upload that has failed, and when.
    failed_upload: core::cell::Cell<Option<(usize, Mono)>>,
}

impl Remote {
    pub(crate) fn new(bucket: Arc<dyn Bucket>, runtime: Rc<dyn Runtime>, stats: Arc<Stats>) -> Self {
        Self {
            bucket,
            runtime,
            stats,
            failures: core::cell::RefCell::default(),
            failed_upload: core::cell::Cell::default(),
        }
    }

    /// Makes a request, and retries it while the store is unavailable. Once one has failed for good, the next is not retried, which limits
    /// the load on a failing store.
    async fn request<T>(&self, verb: Verb, request: impl Fn() -> Pending<T>) -> Result<T> {
        let requests = match verb {
            Verb::List => &self.stats.lists,
            Verb::Get => &self.stats.gets,
            Verb::Put(_) => &self.stats.puts,
            Verb::Delete => &self.stats.deletes,
        };
        let (began, mut retries) = (self.runtime.now().mono, 0);
        loop {
            requests.add(1);
            let result = request().await;
            let kind =
                result.as_ref().err().map(|error| error.kind).filter(|&kind| kind != ErrorKind::Missing);
            self.stats.failed_requests.add(usize::from(kind.is_some()));
            let may_retry =
                kind == Some(ErrorKind::Unavailable) && self.failures.borrow()[verb.index()].is_none();
            let pause_ms = RETRY_PAUSES_MS.get(retries).filter(|_| may_retry);
            if pause_ms.is_none() || self.runtime.now().mono >= began + REPORT_AFTER {
                self.record(verb, result.as_ref().err().filter(|_| kind.is_some()).map(ToString::to_string));
            }
            let Some(pause_ms) = pause_ms else { return result.map_err(Error::Store) };
            self.runtime
                .sleep(Duration::from_millis(pause_ms - self.runtime.random() % (pause_ms / 2)))
                .await;
            retries += 1;
        }
    }

    /// Records the outcome of a request, for the node's health.
    pub(crate) fn record(&self, verb: Verb, failure: Option<String>) {
        let (before, now) = (self.failure(), self.runtime.now().mono);
        match (verb, &failure, self.failed_upload.get()) {
            (Verb::Put(bytes @ LARGE_BYTES..), Some(_), _) => self.failed_upload.set(Some((bytes, now))),
            // A store that is nearly full still takes small objects.
            (Verb::Put(bytes), None, Some((failed, at)))
                if bytes < failed / 2 && now < at + LARGE_FAILURE_LIFETIME =>
            {
                return;
            }
            (Verb::Put(_), None, _) => self.failed_upload.set(None),
            _ => {}
        }
        self.failures.borrow_mut()[verb.index()] = failure;
        match (before, self.failure()) {
            (None, Some(error)) => {
                tracing::warn!("requests to {} fail: {error}", self.bucket.url());
            }
            (Some(_), None) => tracing::info!("{} is available again", self.bucket.url()),
            _ => {}
        }
        self.stats.unavailable.set(self.failure().is_some());
    }

    /// Returns why the store is considered unavailable, if it is.
    pub(crate) fn failure(&self) -> Option<String> {
        self.failures.borrow().iter().flatten().next().cloned()
    }

    /// Returns whether the last upload has failed.
    pub(crate) fn fails_uploads(&self) -> bool {
        self.failures.borrow()[Verb::Put(0).index()].is_some()
    }

    pub(crate) async fn put(&self, key: &str, parts: Vec<Bytes>) -> Result<()> {
        self.request(Verb::Put(parts.iter().map(Bytes::len).sum()), || self.bucket.put(key, parts.clone()))
            .await
    }

    pub(crate) async fn get(&self, key: &str, range: Option<Range<u64>>) -> Result<Bytes> {
        match self.request(Verb::Get, || self.bucket.get(key, range.clone())).await {
            Err(Error::Store(BucketError { kind: ErrorKind::Missing, .. })) => {
                Err(self.damaged(key, "is missing"))
            }
            result => result.inspect(|bytes| self.stats.downloaded_bytes.add(bytes.len())),
        }
    }

    /// Returns whether an object exists.
    pub(crate) async fn has(&self, key: &str) -> Result<bool> {
        match self.get(key, None).await {
            Err(Error::Damaged(_)) => Ok(false),
            read => read.map(|_| true),
        }
    }

    pub(crate) async fn delete(&self, key: &str) -> Result<()> {
        self.request(Verb::Delete, || self.bucket.delete(key)).await
    }

    pub(crate) async fn list_page(&self, prefix: &str, after: Option<&str>) -> Result<Page> {
        self.request(Verb::List, || self.bucket.list(prefix, after)).await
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

    /// Reads the batches of a chunk. A corrupt one is read again too.
    pub(crate) async fn chunk(&self, name: &ObjectName, chunk: &Chunk) -> Result<Bytes> {
        for _ in 0..2 {
            let (stored, chunk) = (self.get(&name.key(), Some(chunk.bytes.clone())).await?, chunk.clone());
            if let Some(batches) = compute(&*self.runtime, move || chunk.decode(stored)).await {
                return Ok(batches);
            }
        }
        Err(self.damaged(&name.key(), "is corrupt"))
    }

    /// Reads all batches of a [small](ObjectName::is_small) object with one request.
    pub(crate) async fn batches(&self, name: &ObjectName) -> Result<Bytes> {
        for _ in 0..2 {
            let (stored, name) = (self.get(&name.key(), None).await?, name.clone());
            if let Some(batches) = compute(&*self.runtime, move || object::decode(&name, &stored)).await {
                return Ok(batches);
            }
        }
        Err(self.damaged(&name.key(), "is corrupt"))
    }

    /// Returns whether the store fails to read this object for at least `span`, while it reads another before and after each attempt.
    pub(crate) async fn fails_alone(&self, name: &ObjectName, span: Duration) -> bool {
        // The entry of the owner changes with each claim.
        let reads_another =
            async || match self.list_page(OWNERS, None).await.ok().and_then(|mut page| page.keys.pop()) {
                Some(other) => self.has(&other).await.is_ok(),
                None => false,
            };
        let (until, mut has_failed) = (self.runtime.now().mono + span, false);
        while reads_another().await {
            if has_failed && self.runtime.now().mono >= until {
                return true;
            }
            self.runtime.sleep(span / 8).await;
            has_failed = matches!(self.get(&name.key(), Some(name.footer())).await, Err(Error::Store(_)));
            if !has_failed {
                break;
            }
        }
        false
    }

    /// Reads a whole object. Returns whether it can be read and its checksums match.
    pub(crate) async fn is_intact(&self, name: &ObjectName) -> Result<bool> {
        let read = async {
            if name.is_small() {
                return self.batches(name).await.map(drop);
            }
            for chunk in self.index(name).await? {
                self.chunk(name, &chunk).await?;
            }
            Ok(())
        };
        match read.await {
            Err(Error::Damaged(_)) => Ok(false),
            Err(Error::Store(_)) if self.fails_alone(name, Duration::ZERO).await => Ok(false),
            read => read.map(|()| true),
        }
    }

    pub(crate) fn damaged(&self, key: &str, problem: &str) -> Error {
        Error::Damaged(format!("object {key} in {} {problem}", self.bucket.url()))
    }
}

/// Lists the objects below a directory, one partition at a time.
pub(crate) struct Partitions<'a> {
    remote: &'a Remote,
    directory: String,
    listed: VecDeque<ObjectName>,
    /// The last key of the last page.
    after: Option<String>,
    is_truncated: bool,
}

impl<'a> Partitions<'a> {
    pub(crate) fn new(remote: &'a Remote, directory: &str) -> Self {
        Self {
            remote,
            directory: directory.to_owned(),
            listed: VecDeque::new(),
            after: None,
            is_truncated: true,
        }
    }

    /// Returns the next partition, with the objects of all its chains.
    pub(crate) async fn next(&mut self) -> Result<Option<(PartitionId, Vec<ObjectName>)>> {
        let partition_of = |object: Option<&ObjectName>| object.map(|object| object.partition);
        while self.is_truncated && partition_of(self.listed.front()) == partition_of(self.listed.back()) {
            let mut page = self.remote.list_page(&self.directory, self.after.as_deref()).await?;
            self.listed.extend(page.keys.iter().filter_map(|key| ObjectName::parse(key)));
            (self.after, self.is_truncated) = (page.keys.pop(), page.is_truncated);
        }
        let Some(id) = partition_of(self.listed.front()) else { return Ok(None) };
        let count = self.listed.iter().take_while(|object| object.partition == id).count();
        Ok(Some((id, self.listed.drain(..count).collect())))
    }
}
