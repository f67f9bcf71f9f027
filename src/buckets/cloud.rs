//! A prefix in a remote store, accessed through `object_store`.

use core::error::Error;
use core::ops::Range;
use core::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use core::{fmt, iter};
use std::sync::Arc;

use bytes::Bytes;
use object_store::list::{PaginatedListOptions, PaginatedListStore};
use object_store::path::Path;
use object_store::{GetOptions, ObjectStore, ObjectStoreExt, PutPayload, RetryConfig};
use ringmain_tier::bucket::{Bucket, BucketError, ErrorKind, Page, Pending};

use crate::status::Provider;
use crate::threads::Threads;
use crate::{check_key, check_prefix, error, too_short};

pub(crate) trait Store: ObjectStore + PaginatedListStore {}

impl<T: ObjectStore + PaginatedListStore> Store for T {}

/// One or more clients of a bucket, which differ in how they upload. If the store rejects an upload, the others are tried.
pub(crate) type Stores = Vec<Box<dyn Store>>;

/// The tier retries requests itself, so that the simulator covers that too.
pub(crate) fn no_retries() -> RetryConfig {
    RetryConfig { max_retries: 0, ..RetryConfig::default() }
}

pub(crate) struct Cloud {
    url: String,
    client: Arc<Client>,
    threads: Arc<Threads>,
}

struct Client {
    provider: &'static Provider,
    stores: Stores,
    /// The index of the client whose upload was last accepted.
    uploader: AtomicUsize,
    /// Empty, or ends with a slash.
    prefix: String,
    /// Whether the store gave the last upload a version.
    is_versioned: AtomicBool,
}

impl Cloud {
    pub(crate) fn new(url: String, prefix: String, provider: &'static Provider, stores: Stores) -> Self {
        let (uploader, is_versioned) = Default::default();
        Self {
            url,
            client: Arc::new(Client { provider, stores, uploader, prefix, is_versioned }),
            threads: Threads::new(),
        }
    }

    fn run<T: Send + 'static, F: Future<Output = Result<T, BucketError>> + Send + 'static>(
        &self,
        verb: &str,
        key: &str,
        work: impl FnOnce(Arc<Client>, String) -> F,
    ) -> Pending<T> {
        self.threads.run(format!("{verb} {}/{key}", self.url), work(Arc::clone(&self.client), key.to_owned()))
    }
}

impl Client {
    /// Extracts the transport's error. The messages of `object_store` are never used: they quote URLs and responses.
    fn explain(&self, failure: &object_store::Error) -> BucketError {
        let mut causes = iter::successors(Some(failure as &dyn Error), |&cause| cause.source());
        causes.find_map(|cause| cause.downcast_ref::<BucketError>().cloned()).unwrap_or_else(|| {
            let endpoint = self.provider.endpoint;
            let message = format!(
                "the response is not valid; check {endpoint}, tier.credentials, and that the store supports ranged GET and listings"
            );
            error(ErrorKind::Rejected, message)
        })
    }

    fn path(&self, key: &str) -> Result<Path, BucketError> {
        check_key(key)?;
        Ok(Path::parse([&self.prefix, key].concat()).expect("prefix and key were checked"))
    }

    async fn put(&self, key: &str, payload: PutPayload) -> Result<(), BucketError> {
        let (path, first, mut rejection) = (self.path(key)?, self.uploader.load(Ordering::Relaxed), None);
        for index in (first..self.stores.len()).chain(0..first) {
            match self.stores[index].put(&path, payload.clone()).await.map_err(|cause| self.explain(&cause)) {
                Ok(stored) => {
                    self.uploader.store(index, Ordering::Relaxed);
                    let is_versioned = stored.version.is_some_and(|version| version != "null");
                    self.is_versioned.store(is_versioned, Ordering::Relaxed);
                    return Ok(());
                }
                Err(cause) if cause.kind == ErrorKind::Rejected => rejection = rejection.or(Some(cause)),
                Err(cause) => return Err(cause),
            }
        }
        Err(rejection.expect("there is a client"))
    }

    /// Azure deletes in batches, whose failures are reported within a successful response.
    async fn delete(&self, key: &str) -> Result<(), BucketError> {
        let failure = match self.stores[0].delete(&self.path(key)?).await {
            Ok(()) | Err(object_store::Error::NotFound { .. }) => return Ok(()),
            Err(failure) if failure.to_string().contains("(code: 5") => {
                error(ErrorKind::Unavailable, "the store failed")
            }
            Err(failure) if failure.to_string().contains("(code: 4") => error(
                ErrorKind::Rejected,
                format!("the object is protected, or access is denied; {}", self.provider.permissions),
            ),
            Err(failure) => self.explain(&failure),
        };
        if failure.kind == ErrorKind::Missing { Ok(()) } else { Err(failure) }
    }

    async fn list(&self, prefix: &str, after: Option<String>) -> Result<Page, BucketError> {
        check_prefix(prefix)?;
        let prefix = [&self.prefix, prefix].concat();
        let after = after.map(|key| [self.prefix.as_str(), &key].concat());
        let mut page_token = None;
        // S3 may return an empty page that is not the last.
        loop {
            let options = PaginatedListOptions {
                offset: after.clone(),
                page_token: page_token.clone(),
                ..Default::default()
            };
            let page = self.stores[0]
                .list_paginated(Some(&prefix), options)
                .await
                .map_err(|cause| self.explain(&cause))?;
            // Tools create folder markers and other files; neither are keys of ours.
            let names = page.result.objects.iter().map(|object| object.location.as_ref());
            let names: Vec<&str> = names
                .filter(|name| name.starts_with(&prefix) && check_key(&name[self.prefix.len()..]).is_ok())
                .skip_while(|name| self.provider.may_ignore_start && Some(*name) <= after.as_deref())
                .collect();
            if !after.as_deref().iter().chain(&names).is_sorted_by(|earlier, later| earlier < later) {
                let message = "the listing is not sorted, or ignores start-after; use a general purpose bucket, \
                               not a directory bucket";
                return Err(error(ErrorKind::Rejected, message));
            }
            // Some stores end a listing with an empty token. Only a listing after the last key shows whether it has ended.
            let keys: Vec<_> = names.iter().map(|name| name[self.prefix.len()..].to_owned()).collect();
            let is_truncated = page.page_token.is_some() && !keys.is_empty();
            match page.page_token.filter(|token| !token.is_empty() && keys.is_empty()) {
                None => return Ok(Page { keys, is_truncated }),
                next if next == page_token => {
                    return Err(error(ErrorKind::Rejected, "the listing does not advance"));
                }
                next => page_token = next,
            }
        }
    }

    async fn get(&self, key: &str, range: Option<Range<u64>>) -> Result<Bytes, BucketError> {
        // HTTP has no empty ranges, so those ask for the preceding byte, or for the whole object.
        let requested = range
            .clone()
            .filter(|range| range.end > 0)
            .map(|range| range.start.min(range.end - 1)..range.end);
        let options = GetOptions { range: requested.map(Into::into), ..GetOptions::default() };
        let response =
            self.stores[0].get_opts(&self.path(key)?, options).await.map_err(|cause| self.explain(&cause))?;
        let (size, sent) = (response.meta.size, response.range.clone());
        let bytes = response.bytes().await.map_err(|cause| self.explain(&cause))?;
        match range {
            Some(range) if range.end > size => Err(too_short()),
            Some(range) if range.is_empty() => Ok(Bytes::new()),
            _ if bytes.len() as u64 == sent.end - sent.start => Ok(bytes),
            _ => Err(error(
                ErrorKind::Unavailable,
                format!("the response was cut short after {} bytes", bytes.len()),
            )),
        }
    }
}

impl Bucket for Cloud {
    fn url(&self) -> &str {
        &self.url
    }

    fn put(&self, key: &str, parts: Vec<Bytes>) -> Pending<()> {
        self.run("PUT", key, |client, key| async move { client.put(&key, parts.into_iter().collect()).await })
    }

    fn get(&self, key: &str, range: Option<Range<u64>>) -> Pending<Bytes> {
        self.run("GET", key, |client, key| async move { client.get(&key, range).await })
    }

    fn list(&self, prefix: &str, after: Option<&str>) -> Pending<Page> {
        let after = after.map(str::to_owned);
        self.run("LIST", prefix, |client, prefix| async move { client.list(&prefix, after).await })
    }

    fn delete(&self, key: &str) -> Pending<()> {
        self.run("DELETE", key, |client, key| async move { client.delete(&key).await })
    }

    fn lifecycle_rule(&self) -> Option<String> {
        let Client { provider, prefix, is_versioned, .. } = &*self.client;
        let bucket = self.url.split('/').nth(2)?;
        provider
            .lifecycle_rule
            .filter(|_| is_versioned.load(Ordering::Relaxed))
            .map(|rule| rule(bucket, prefix))
    }
}

impl fmt::Debug for Cloud {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(&self.url)
    }
}
