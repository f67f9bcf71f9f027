//! A simulated object store, and the timers that it shares with the nodes' tier services.

use core::ops::Range;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard};

use bytes::Bytes;
use futures_util::FutureExt;
use ringmain_tier::bucket::{Bucket, BucketError, ErrorKind, Page, Pending};
use ringmain_tier::cut::CUTS;
use ringmain_tier::object::TOPICS;
use tokio::sync::oneshot;

use crate::random::Random;
use crate::{MILLISECOND, SECOND};

const OWNERS: &str = "owners/";

pub(super) const LATE: &str = "failed request carried out";
pub(super) const SHORT: &str = "response cut short";

/// A change of the store's contents.
pub(super) enum Change {
    Stored(String, Bytes),
    Deleted(String, Bytes),
}

type Action = Box<dyn FnOnce(&mut State) + Send>;

/// The store's contents, and everything that is scheduled.
pub(super) struct State {
    pub(super) now: u64,
    pub(super) random: Random,
    /// Failures per thousand requests.
    pub(super) failures: u64,
    /// No request fails before this time.
    fails_from: u64,
    /// All requests fail until this time.
    pub(super) away_until: u64,
    pub(super) page_keys: usize,
    /// The objects of which a response was cut short. That happens once, because damage that persists is reported to readers.
    shortened: BTreeSet<String>,
    /// The entry in `owners/` of a copy of the cluster.
    rival: Option<String>,
    /// The directories that each node has last listed after the rival's claim. The node must notice that before it deletes there.
    disputed: BTreeSet<(usize, String)>,
    /// The nodes that have renewed their claim since they last listed the objects, unaware of a rival. They may finish deleting what that
    /// listing has shown, although their scrub lists objects meanwhile.
    confirmed: BTreeSet<usize>,
    /// When each node has last renewed its claim, unaware of a rival. It may delete expired cuts until another cleanup can have begun,
    /// although its other tasks list the cuts meanwhile.
    claimed_at: BTreeMap<usize, u64>,
    /// A key that a node has asked to delete nevertheless.
    pub(super) wrongly_deleted: Option<String>,
    /// The changes since the run last looked.
    pub(super) changes: Vec<Change>,
    /// What has happened since the run last looked.
    pub(super) met: Vec<&'static str>,
    /// Actions by due time and sequence number.
    pub(super) timers: BTreeMap<(u64, u64), Action>,
    scheduled: u64,
    pub(super) objects: BTreeMap<String, Bytes>,
}

impl State {
    pub(super) fn after(&mut self, delay: u64, action: impl FnOnce(&mut Self) + Send + 'static) {
        self.scheduled += 1;
        self.timers.insert((self.now.saturating_add(delay), self.scheduled), Box::new(action));
    }

    /// Adds an owner with the cluster's id and an unknown token, as a copy of the cluster does. Returns whether that is new.
    pub(super) fn dispute(&mut self) -> bool {
        let owner = self.objects.keys().find(|key| key.starts_with(OWNERS)).filter(|_| self.rival.is_none());
        let Some((cluster, _)) = owner.and_then(|key| key.rsplit_once('-')) else { return false };
        let key = format!("{cluster}-{}", self.random.number());
        self.objects.insert(key.clone(), Bytes::new());
        self.rival = Some(key);
        true
    }

    /// Ends all faults.
    pub(super) fn heal(&mut self) {
        (self.failures, self.away_until) = (0, 0);
        if let Some(key) = self.rival.take() {
            self.objects.remove(&key);
            self.disputed.clear();
        }
    }

    fn draw_failure(&mut self) -> bool {
        self.now >= self.fails_from && self.random.chance(self.failures)
    }
}

/// A handle to the store, and the node that uses it.
#[derive(Clone)]
pub(super) struct SimBucket(Arc<Mutex<State>>, usize);

impl core::fmt::Debug for SimBucket {
    fn fmt(&self, out: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        out.write_str(self.url())
    }
}

fn error(kind: ErrorKind) -> BucketError {
    BucketError { kind, message: format!("simulated: {kind:?}") }
}

impl SimBucket {
    pub(super) fn new(mut random: Random, fails_from: u64, failures: u64) -> Self {
        let (met, timers, objects, shortened, disputed, confirmed, changes) = Default::default();
        let state = State {
            now: 0,
            page_keys: *random.pick(&[3, 50, 50]),
            random,
            failures,
            fails_from,
            away_until: 0,
            shortened,
            rival: None,
            disputed,
            confirmed,
            claimed_at: BTreeMap::new(),
            wrongly_deleted: None,
            changes,
            met,
            timers,
            scheduled: 0,
            objects,
        };
        Self(Arc::new(Mutex::new(state)), 0)
    }

    pub(super) fn for_node(&self, node: usize) -> Self {
        Self(Arc::clone(&self.0), node)
    }

    pub(super) fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().expect("a run ends at its first panic")
    }

    /// Carries out `work` after a delay, even if the sender has crashed. Half of the failed requests are carried out later.
    fn request<T: Send + 'static>(
        &self,
        work: impl FnOnce(&mut State) -> Result<T, BucketError> + Send + 'static,
    ) -> Pending<T> {
        let (reply, response) = oneshot::channel();
        let mut state = self.state();
        let delay = state.random.between(1, 40) * MILLISECOND;
        state.after(delay, move |state| {
            if state.now >= state.away_until && !state.draw_failure() {
                return drop(reply.send(work(state)));
            }
            state.met.push("bucket request fails");
            if state.random.chance(500) {
                let delay = state.random.below(3 * SECOND);
                state.after(delay, move |state| {
                    state.met.push(LATE);
                    drop(work(state));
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
        if key.starts_with(OWNERS) && !self.state().disputed.contains(&(self.1, OWNERS.to_owned())) {
            let state = &mut *self.state();
            state.confirmed.insert(self.1);
            state.claimed_at.insert(self.1, state.now);
        }
        let (key, bytes) = (key.to_owned(), Bytes::from(parts.concat()));
        self.request(move |state| {
            state.objects.insert(key.clone(), bytes.clone());
            state.changes.push(Change::Stored(key, bytes));
            Ok(())
        })
    }

    fn get(&self, key: &str, range: Option<Range<u64>>) -> Pending<Bytes> {
        let key = key.to_owned();
        self.request(move |state| {
            let object = state.objects.get(&key).ok_or_else(|| error(ErrorKind::Missing))?;
            let range = range.map_or(0..object.len(), |range| range.start as usize..range.end as usize);
            let body = (range.end <= object.len()).then(|| object.slice(range));
            let mut body = body.ok_or_else(|| error(ErrorKind::Missing))?;
            if key.starts_with(TOPICS) && state.draw_failure() && state.shortened.insert(key) {
                state.met.push(SHORT);
                body.truncate(state.random.below(body.len() as u64) as usize);
            }
            Ok(body)
        })
    }

    fn list(&self, prefix: &str, after: Option<&str>) -> Pending<Page> {
        let (prefix, after) = (prefix.to_owned(), after.unwrap_or_default().to_owned());
        if self.state().rival.is_some() {
            self.state().disputed.insert((self.1, prefix.clone()));
        } else if prefix == TOPICS {
            self.state().confirmed.remove(&self.1);
        }
        self.request(move |state| {
            let keys = state.objects.range(prefix.clone().max(after.clone())..).map(|(key, _)| key);
            let mut found = keys.skip_while(|key| **key == after).take_while(|key| key.starts_with(&prefix));
            let keys = found.by_ref().take(state.page_keys).cloned().collect();
            Ok(Page { keys, is_truncated: found.next().is_some() })
        })
    }

    fn delete(&self, key: &str) -> Pending<()> {
        let directory = [CUTS, TOPICS].into_iter().find(|directory| key.starts_with(directory));
        let is_confirmed = if directory == Some(TOPICS) {
            self.state().confirmed.contains(&self.1)
        } else {
            let state = self.state();
            state.claimed_at.get(&self.1).is_some_and(|at| state.now < at + SECOND)
        };
        if !is_confirmed
            && directory
                .is_some_and(|directory| self.state().disputed.contains(&(self.1, directory.to_owned())))
        {
            self.state().wrongly_deleted = Some(key.to_owned());
        }
        let key = key.to_owned();
        self.request(move |state| {
            state.changes.extend(state.objects.remove(&key).map(|bytes| Change::Deleted(key, bytes)));
            Ok(())
        })
    }
}
