//! A FIFO queue of jobs that an event loop hands to its worker threads.

use std::collections::VecDeque;
use std::sync::{Condvar, Mutex, MutexGuard, PoisonError};

/// A job queue shared by an event loop and its worker threads.
#[derive(Debug)]
pub(super) struct WorkQueue<J> {
    state: Mutex<State<J>>,
    changed: Condvar,
}

#[derive(Debug)]
struct State<J> {
    jobs: VecDeque<J>,
    /// Number of threads waiting for a job.
    idle: usize,
    closed: bool,
}

impl<J> Default for WorkQueue<J> {
    fn default() -> Self {
        let state = State { jobs: VecDeque::new(), idle: 0, closed: false };
        Self { state: Mutex::new(state), changed: Condvar::new() }
    }
}

impl<J> WorkQueue<J> {
    fn lock(&self) -> MutexGuard<'_, State<J>> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Enqueues `job`. Returns whether there are now more jobs than idle threads.
    pub(super) fn push(&self, job: J) -> bool {
        let mut state = self.lock();
        state.jobs.push_back(job);
        let (jobs, idle) = (state.jobs.len(), state.idle);
        drop(state);
        if idle > 0 {
            self.changed.notify_one();
        }
        jobs > idle
    }

    /// Blocks until the next job is available. Returns `None` once the queue is closed.
    pub(super) fn next(&self) -> Option<J> {
        let mut state = self.lock();
        loop {
            if let Some(job) = state.jobs.pop_front() {
                return Some(job);
            }
            if state.closed {
                return None;
            }
            state.idle += 1;
            state = self.changed.wait(state).unwrap_or_else(PoisonError::into_inner);
            state.idle -= 1;
        }
    }

    /// Discards the jobs that have not started and lets the threads exit.
    pub(super) fn close(&self) {
        let mut state = self.lock();
        state.closed = true;
        state.jobs.clear();
        drop(state);
        self.changed.notify_all();
    }
}
