//! The threads on which a bucket does its work.

use std::sync::{Arc, Mutex, PoisonError};

use ringmain_tier::bucket::{BucketError, ErrorKind, Pending};
use rustix::process::setpriority_process;
use rustix::thread::{CpuSet, gettid, sched_getaffinity, sched_setaffinity};
use tokio::runtime::{Builder, Runtime};
use tokio::task::JoinSet;

use crate::error;

const NICE: i32 = 5;
/// Two, so that reads continue while an upload is hashed.
const WORKERS: usize = 2;
/// The limit on threads for file IO and name lookups.
const BLOCKING_THREADS: usize = 8;

/// A runtime that starts on first use.
#[derive(Debug)]
pub(crate) struct Threads {
    /// The cores of the creating thread. Otherwise the threads would inherit the core of the first user, which may be a pinned shard.
    cores: Option<CpuSet>,
    runtime: Mutex<Option<Runtime>>,
}

impl Threads {
    pub(crate) fn new() -> Arc<Self> {
        Arc::new(Self { cores: sched_getaffinity(None).ok(), runtime: Mutex::new(None) })
    }

    /// Starts `work`, which is aborted if the result is dropped. Error messages are prefixed with `request`.
    pub(crate) fn run<T: Send + 'static>(
        self: &Arc<Self>,
        request: String,
        work: impl Future<Output = Result<T, BucketError>> + Send + 'static,
    ) -> Pending<T> {
        let mut task = JoinSet::new();
        let started = self.with_runtime(|runtime| drop(task.spawn_on(work, runtime.handle())));
        let threads = Arc::clone(self);
        Box::pin(async move {
            let result = match started {
                Ok(()) => {
                    let joined = task.join_next().await.expect("a task was spawned");
                    joined.unwrap_or_else(|panic| Err(error(ErrorKind::Unavailable, panic)))
                }
                Err(cause) => Err(error(ErrorKind::Unavailable, format!("cannot start threads: {cause}"))),
            };
            // Kept until here, so that a request outlives its bucket.
            drop(threads);
            result.map_err(|cause| error(cause.kind, format!("{request}: {cause}")))
        })
    }

    fn with_runtime(&self, spawn: impl FnOnce(&Runtime)) -> std::io::Result<()> {
        let mut slot = self.runtime.lock().unwrap_or_else(PoisonError::into_inner);
        let cores = self.cores;
        let runtime = match &mut *slot {
            Some(runtime) => runtime,
            empty => empty.insert(
                Builder::new_multi_thread()
                    .worker_threads(WORKERS)
                    .max_blocking_threads(BLOCKING_THREADS)
                    .thread_name("bucket")
                    .on_thread_start(move || {
                        // These fail if the priority is already lower, or the cores are gone. The inherited settings then apply.
                        let _ = setpriority_process(Some(gettid()), NICE);
                        let _ = cores.map(|cores| sched_setaffinity(None, &cores));
                    })
                    .enable_io()
                    .enable_time()
                    .build()?,
            ),
        };
        spawn(runtime);
        Ok(())
    }
}

impl Drop for Threads {
    fn drop(&mut self) {
        if let Some(runtime) = self.runtime.get_mut().unwrap_or_else(PoisonError::into_inner).take() {
            runtime.shutdown_background();
        }
    }
}

#[cfg(test)]
mod tests {
    use rustix::process::getpriority_process;
    use tokio::sync::oneshot;

    use super::*;

    #[tokio::test]
    async fn work_runs_on_another_thread_at_low_priority() {
        let work = async { Ok((gettid(), getpriority_process(Some(gettid())).unwrap())) };
        let (thread, nice) = Threads::new().run(String::new(), work).await.unwrap();
        assert_ne!(thread, gettid());
        assert!(nice >= NICE, "{nice}");
    }

    #[tokio::test]
    async fn dropping_the_result_aborts_the_work() {
        let (threads, (held, released)) = (Threads::new(), oneshot::channel::<()>());
        drop(threads.run::<()>(String::new(), async move {
            let _held = held;
            core::future::pending().await
        }));
        assert!(released.await.is_err());
    }
}
