//! The executor abstraction for the background thread's tasks. One implementation needs io_uring, and the other has no requirements.

use core::time::Duration;

/// A kind of task. At most one of each kind runs at a time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum WorkKind {
    Seal,
    Scrub,
    Compaction,
}

impl WorkKind {
    pub(super) const ALL: [Self; 3] = [Self::Seal, Self::Scrub, Self::Compaction];

    pub(super) const fn name(self) -> &'static str {
        match self {
            Self::Seal => "seal",
            Self::Scrub => "scrub",
            Self::Compaction => "compaction",
        }
    }

    /// Returns this kind's relative weight in the CPU time that the event loop leaves free.
    pub(super) const fn shares(self) -> u32 {
        match self {
            // A reader may be waiting for the index.
            Self::Seal => 400,
            // No reader waits for compaction, but the disk may fill up without it.
            Self::Scrub | Self::Compaction => 100,
        }
    }
}

/// Runs tasks cooperatively on the calling thread, giving each kind its share of the time.
pub(super) trait Executor {
    type Waiting: Waiting;

    /// Runs until `main` completes. All tasks that it spawned must have completed by then.
    fn run(&self, main: impl Future<Output = ()>);

    /// Spawns a task. Called from the future that was passed to [`run`](Self::run).
    fn spawn(&self, work: WorkKind, task: impl Future<Output = ()> + 'static);

    /// Returns the handle through which tasks wait.
    fn waiting(&self) -> Self::Waiting;
}

/// The only ways in which a task may wait.
pub(super) trait Waiting: Clone + 'static {
    /// Sleeps for `span`.
    fn sleep(&self, span: Duration) -> impl Future<Output = ()>;

    /// Yields to other tasks that are due to run.
    fn give_way(&self) -> impl Future<Output = ()>;

    /// Runs a blocking system call and waits for its result.
    fn call<T: Send + 'static>(&self, call: impl FnOnce() -> T + Send + 'static) -> impl Future<Output = T>;
}
