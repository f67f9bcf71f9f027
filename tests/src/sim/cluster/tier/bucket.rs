//! A simulated object store, and the timers that it shares with the nodes' tier services.

use core::ops::Range;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard};

use bytes::Bytes;
use futures_util::FutureExt;
use ringmain_tier::bucket::{Bucket, BucketError, ErrorKind, Page, Pending};
use tokio::sync::oneshot;

use crate::sim::cluster::QUIET;
use crate::sim::random::Random;
use crate::sim::{MILLISECOND, SECOND};

const PAGE_KEYS: usize = 3;

type Action = Box<dyn FnOnce(&mut State) + Send>;

/// The store's contents, and everything that is scheduled.
pub(super) struct State {
    pub(super) now: u64,
    pub(super) random: Random,
    /// Failures per thousand requests.
    pub(super) failures: u64,
    /// What has happened since the run last looked.
    pub(super) met: Vec<&'static str>,
    /// Actions by due time and sequence number.
    pub(super) timers: BTreeMap<(u64, u64), Action>,
    scheduled: u64,
    objects: BTreeMap<String, Bytes>,
}

impl State {
    pub(super) fn after(&mut self, delay: u64, action: impl FnOnce(&mut Self) + Send + 'static) {
        self.scheduled += 1;
        self.timers.insert((self.now.saturating_add(delay), self.scheduled), Box::new(action));
    }
}

/// A handle to the store.
#[derive(Clone)]
pub(super) struct SimBucket(Arc<Mutex<State>>);

impl core::fmt::Debug for SimBucket {
    fn fmt(&self, out: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        out.write_str(self.url())
    }
}

fn error(kind: ErrorKind) -> BucketError {
    BucketError { kind, message: format!("simulated: {kind:?}") }
}

impl SimBucket {
    pub(super) fn new(random: Random) -> Self {
        let (met, timers, objects) = Default::default();
        Self(Arc::new(Mutex::new(State { now: 0, random, failures: 0, met, timers, scheduled: 0, objects })))
    }

    pub(super) fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().expect("a run ends at its first panic")
    }

    /// Carries out `work` after a delay, even if the sender has crashed. Half of the failed requests are carried out later.
    fn request<T: Send + 'static>(
        &self,
        what: &'static str,
        work: impl FnOnce(&mut BTreeMap<String, Bytes>) -> Result<T, BucketError> + Send + 'static,
    ) -> Pending<T> {
        let (reply, response) = oneshot::channel();
        let mut state = self.state();
        let delay = state.random.between(1, 40) * MILLISECOND;
        state.after(delay, move |state| {
            if state.now < QUIET || !state.random.chance(state.failures) {
                state.met.push(what);
                return drop(reply.send(work(&mut state.objects)));
            }
            state.met.push("bucket request fails");
            if state.random.chance(500) {
                let delay = state.random.below(3 * SECOND);
                state.after(delay, move |state| {
                    state.met.push("failed request carried out");
                    drop(work(&mut state.objects));
                });
            }
        });
        response.map(|response| response.unwrap_or_else(|_| Err(error(ErrorKind::Unavailable)))).boxed()
    }
}

impl Bucket for SimBucket {
    fn url(&self) -> &'static str {
        "sim://tier"
    }

    fn put(&self, key: &str, parts: Vec<Bytes>) -> Pending<()> {
        let what = if key.starts_with("cuts/") { "cut stored" } else { "object stored" };
        let key = key.to_owned();
        self.request(what, move |objects| {
            objects.insert(key, parts.concat().into());
            Ok(())
        })
    }

    fn get(&self, key: &str, range: Option<Range<u64>>) -> Pending<Bytes> {
        let key = key.to_owned();
        self.request("object read", move |objects| {
            let object = objects.get(&key).ok_or_else(|| error(ErrorKind::Missing))?;
            let range = range.map_or(0..object.len(), |range| range.start as usize..range.end as usize);
            (range.end <= object.len()).then(|| object.slice(range)).ok_or_else(|| error(ErrorKind::Missing))
        })
    }

    fn list(&self, prefix: &str, after: Option<&str>) -> Pending<Page> {
        let (prefix, after) = (prefix.to_owned(), after.unwrap_or_default().to_owned());
        self.request("objects listed", move |objects| {
            let mut found = objects.keys().filter(|key| key.starts_with(&prefix) && **key > after);
            let keys = found.by_ref().take(PAGE_KEYS).cloned().collect();
            Ok(Page { keys, is_truncated: found.next().is_some() })
        })
    }

    fn delete(&self, key: &str) -> Pending<()> {
        let what = if key.starts_with("cuts/") { "cut deleted" } else { "object deleted" };
        let key = key.to_owned();
        self.request(what, move |objects| {
            objects.remove(&key);
            Ok(())
        })
    }
}
