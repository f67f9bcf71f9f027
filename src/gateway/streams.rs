//! Limits the open event streams, so that they leave connections to other requests and one user cannot take all of them.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use super::connections::ConnectionOwner;
use super::problem::Problem;

/// The streams of all clients.
#[derive(Debug)]
pub(super) struct Streams {
    capacity: usize,
    open: Mutex<BTreeMap<ConnectionOwner, usize>>,
}

/// Counts one stream until it is dropped.
#[derive(Debug)]
pub(super) struct StreamPermit {
    streams: Arc<Streams>,
    party: ConnectionOwner,
}

impl Streams {
    /// Creates the limit: two thirds of the connections may be streams.
    pub(super) fn new(connections_max: usize) -> Arc<Self> {
        Arc::new(Self { capacity: connections_max * 2 / 3, open: Mutex::default() })
    }

    /// Counts another stream of `party`. The last quarter of the capacity is only for parties that have fewer streams than are free.
    ///
    /// # Errors
    /// Returns an error if the party has reached its limit or no stream is free.
    pub(super) fn acquire(self: &Arc<Self>, party: &ConnectionOwner) -> Result<StreamPermit, Problem> {
        let mut open = self.lock();
        let free = self.capacity - open.values().sum::<usize>();
        let own = open.get(party).copied().unwrap_or_default();
        if free <= self.capacity / 4 && own >= free {
            let detail = format!("there are too many open streams, of which this client has {own}");
            return Err(Problem::unavailable(detail));
        }
        open.insert(party.clone(), own + 1);
        Ok(StreamPermit { streams: Arc::clone(self), party: party.clone() })
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<ConnectionOwner, usize>> {
        self.open.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Drop for StreamPermit {
    fn drop(&mut self) {
        let mut open = self.streams.lock();
        if let Some(own) = open.remove(&self.party).filter(|&own| own > 1) {
            open.insert(self.party.clone(), own - 1);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn users_who_take_all_that_they_can_leave_streams_to_the_next() {
        let streams = Streams::new(1_024);
        let take_all = |user: &str| {
            let party = ConnectionOwner::User(user.into());
            core::iter::from_fn(|| streams.acquire(&party).ok()).collect::<Vec<_>>()
        };
        let taken = ["eve", "mallory", "trudy", "ann"].map(take_all);
        assert_eq!(taken.each_ref().map(Vec::len), [512, 85, 43, 21]);
        drop(taken);
        assert!(streams.lock().is_empty());
    }
}
