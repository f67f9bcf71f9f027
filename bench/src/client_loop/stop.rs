//! How somebody else ends a run early.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use crate::process::ProcessSuspender;

/// A wish that a run end early. Clones share it.
#[derive(Clone, Debug, Default)]
pub struct Stop {
    requested: Arc<AtomicBool>,
    halts: ProcessSuspender,
    topics: Arc<Mutex<Vec<String>>>,
}

impl Stop {
    /// Asks for the end; from any thread.
    pub fn request(&self) {
        // Nothing else is handed over with it.
        self.requested.store(true, Ordering::Relaxed);
    }

    /// For whoever ends this process at once: brokers that stand still because another one is measured go on.
    pub fn abandon(&self) {
        self.request();
        self.halts.end();
    }

    /// Topics that the run has made on a broker and not deleted yet: whoever ends this process at once leaves them there.
    pub fn topics(&self) -> Vec<String> {
        self.lock_topics().clone()
    }

    /// A topic is about to be made.
    pub(crate) fn note_topic(&self, name: &str) {
        self.lock_topics().push(name.to_owned());
    }

    /// All topics were deleted, or it was told which were not.
    pub(crate) fn forget_topics(&self) {
        self.lock_topics().clear();
    }

    fn lock_topics(&self) -> MutexGuard<'_, Vec<String>> {
        // Whoever panicked meanwhile left a list that is still right.
        self.topics.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Who stands still until the end.
    pub(crate) fn halts(&self) -> &ProcessSuspender {
        &self.halts
    }

    /// Whether the end was asked for.
    pub fn is_requested(&self) -> bool {
        self.requested.load(Ordering::Relaxed)
    }
}
