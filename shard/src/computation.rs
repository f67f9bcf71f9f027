//! CPU-bound work that would stall the event loop, such as a TLS handshake or hashing a password. Logic requests it with
//! [`Effect::Compute`](crate::effect::Effect::Compute) and receives the outcome as an event.

use core::any::Any;
use core::fmt;
use core::panic::AssertUnwindSafe;
use std::panic::catch_unwind;

use crate::event::ConnectionId;

/// The maximum number of concurrent computations per shard. Further ones are rejected.
pub const COMPUTATIONS_MAX: usize = 1024;

/// A token chosen by logic and returned with the outcome of [`Effect::Compute`](crate::effect::Effect::Compute).
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum ComputationToken {
    /// A step of a connection's handshake. Only the TLS layer uses these.
    Handshake(ConnectionId),
    /// Any other computation.
    Other(u64),
}

/// The result of a computation. Use `downcast` to get the type that its closure returned.
pub type Outcome = Box<dyn Any + Send>;

/// A self-contained unit of CPU-bound work.
pub struct Computation(Box<dyn FnOnce() -> Outcome + Send>);

impl Computation {
    /// Wraps `compute`, which must not block.
    pub fn new<T: Send + 'static>(compute: impl FnOnce() -> T + Send + 'static) -> Self {
        Self(Box::new(|| Box::new(compute())))
    }

    /// Runs the computation on the calling thread.
    ///
    /// # Errors
    /// Returns an error if the computation panics, which is a bug.
    pub fn carry_out(self) -> Result<Outcome, ComputationError> {
        // Any state that a panic leaves inconsistent is dropped with the closure.
        catch_unwind(AssertUnwindSafe(self.0)).map_err(|_| ComputationError::Panicked)
    }
}

impl fmt::Debug for Computation {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.debug_struct("Computation").finish_non_exhaustive()
    }
}

/// The reason why a computation produced no outcome.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ComputationError {
    /// The concurrency limit is reached or no thread is available. A retry may succeed.
    Busy,
    /// The computation panicked because of a bug.
    Panicked,
}
