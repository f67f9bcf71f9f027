//! Stops a run early from outside.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use crate::process::ProcessSuspender;

/// A request to end a run early, shared by all clones.
#[derive(Clone, Debug, Default)]
pub struct Stop {
    requested: Arc<AtomicBool>,
    halts: ProcessSuspender,
    topics: Arc<Mutex<Vec<String>>>,
}

impl Stop {
    /// Requests the end of the run. Can be called from any thread.
    pub fn request(&self) {
        // Relaxed ordering suffices, because the flag publishes no other data.
        self.requested.store(true, Ordering::Relaxed);
    }

    /// Prepares for an immediate process exit: requests the stop and resumes brokers that were paused while another one was measured.
    pub fn abandon(&self) {
        self.request();
        self.halts.end();
    }

    /// Returns the topics that the run has created on a broker and not yet deleted. An immediate process exit leaves them behind.
    pub fn topics(&self) -> Vec<String> {
        self.lock_topics().clone()
    }

    /// Records a topic that is about to be created.
    pub(crate) fn note_topic(&self, name: &str) {
        self.lock_topics().push(name.to_owned());
    }

    /// Clears the topic list, after all topics were deleted or the remaining ones were reported.
    pub(crate) fn forget_topics(&self) {
        self.lock_topics().clear();
    }

    fn lock_topics(&self) -> MutexGuard<'_, Vec<String>> {
        // The list is still valid after another thread's panic.
        self.topics.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the brokers that are paused until the run ends.
    pub(crate) fn halts(&self) -> &ProcessSuspender {
        &self.halts
    }

    /// Returns whether a stop was requested.
    pub fn is_requested(&self) -> bool {
        self.requested.load(Ordering::Relaxed)
    }
}
