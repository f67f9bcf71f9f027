//! Time, randomness and threads, which the server provides in production and the simulator in tests.

use core::cell::Cell;
use core::time::Duration;

use futures_util::future::LocalBoxFuture;
use ringmain_shard::computation::{Computation, Outcome};
use ringmain_shard::time::Now;

/// Time, randomness and threads for the services.
pub trait Runtime {
    /// Reads the clocks.
    fn now(&self) -> Now;

    /// Completes after `span`.
    fn sleep(&self, span: Duration) -> LocalBoxFuture<'static, ()>;

    /// Runs CPU-bound work on another thread.
    fn compute(&self, computation: Computation) -> LocalBoxFuture<'static, Outcome>;

    /// Returns an unpredictable number.
    fn random(&self) -> u64;
}

/// Runs `work` off the service's thread, which has to respond quickly while shards are frozen.
pub async fn compute<T: Send + 'static>(
    runtime: &dyn Runtime,
    work: impl FnOnce() -> T + Send + 'static,
) -> T {
    *runtime
        .compute(Computation::new(work))
        .await
        .downcast()
        .expect("a computation returns what its closure does")
}

/// Wakes a task early. A notification is remembered until the task waits.
#[derive(Default)]
pub struct Notify {
    is_set: Cell<bool>,
    waker: futures_util::task::AtomicWaker,
}

impl Notify {
    /// Wakes the task.
    pub fn notify(&self) {
        self.is_set.set(true);
        self.waker.wake();
    }

    /// Waits for a notification.
    pub async fn notified(&self) {
        core::future::poll_fn(|context| {
            self.waker.register(context.waker());
            if self.is_set.take() { core::task::Poll::Ready(()) } else { core::task::Poll::Pending }
        })
        .await;
    }
}
