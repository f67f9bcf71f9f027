//! Hands the registry's state from the service that reads it to the shards. No shard ever waits for a lock.

use core::sync::atomic::AtomicU64;
use core::sync::atomic::Ordering::SeqCst;
use std::sync::{Arc, Mutex, PoisonError};

use futures_channel::mpsc;

use crate::SchemaId;
use crate::registry::Registry;

/// Further requests are dropped, and repeated when their producers retry.
const REQUESTS_MAX: usize = 1_024;

/// The ids that shards lack, or need [prepared](Registry::prepare).
pub type Requests = mpsc::Receiver<SchemaId>;

#[derive(Clone, Debug, Default)]
pub(super) struct Snapshot {
    pub(super) registry: Arc<Registry>,
    /// It has all that was committed when this ticket was drawn. Zero before the first snapshot.
    pub(super) ticket: u64,
}

#[derive(Debug, Default)]
struct Shared {
    latest: Mutex<Snapshot>,
    published: AtomicU64,
    drawn: AtomicU64,
}

/// The service's side.
#[derive(Debug)]
pub struct Publisher(Arc<Shared>);

/// A shard's side.
#[derive(Clone, Debug)]
pub struct Subscription {
    shared: Arc<Shared>,
    requests: mpsc::Sender<SchemaId>,
    pub(super) snapshot: Snapshot,
}

impl Publisher {
    /// Creates both sides.
    pub fn new() -> (Self, Requests, Subscription) {
        let (shared, (sender, requests)) = (Arc::<Shared>::default(), mpsc::channel(REQUESTS_MAX));
        (
            Self(Arc::clone(&shared)),
            requests,
            Subscription { shared, requests: sender, snapshot: Snapshot::default() },
        )
    }

    /// Returns the ticket for a read of the topic that is about to begin.
    pub fn draw(&self) -> u64 {
        self.0.drawn.fetch_add(1, SeqCst) + 1
    }

    /// Publishes the result of that read.
    pub fn publish(&self, ticket: u64, registry: Arc<Registry>) {
        *self.0.latest.lock().unwrap_or_else(PoisonError::into_inner) = Snapshot { registry, ticket };
        self.0.published.store(ticket, SeqCst);
    }

    /// Returns the ticket and the state that were published last.
    pub fn latest(&self) -> (u64, Arc<Registry>) {
        let latest = self.0.latest.lock().unwrap_or_else(PoisonError::into_inner);
        (latest.ticket, Arc::clone(&latest.registry))
    }
}

impl Subscription {
    pub(super) fn update(&mut self) {
        if self.shared.published.load(SeqCst) > self.snapshot.ticket
            && let Ok(latest) = self.shared.latest.try_lock()
        {
            self.snapshot = latest.clone();
        }
    }

    /// Requests a snapshot, and returns the least ticket of one that is read from now on.
    pub(super) fn request(&mut self, id: SchemaId) -> u64 {
        let ticket = self.shared.drawn.load(SeqCst) + 1;
        // See `REQUESTS_MAX`.
        let _ = self.requests.try_send(id);
        ticket
    }
}
