//! Runs tasks on glommio. Their system calls are made on a helper thread and block no other task.

use core::time::Duration;
use std::io;

use glommio::{Latency, LocalExecutor, LocalExecutorBuilder, Placement, Shares, TaskQueueHandle};

use super::executor::{Executor, Waiting, WorkKind};
use crate::ring::check_background_executor;

/// The memory registered with the kernel. This is the executor's minimum, because files are read into our own buffers.
const IO_MEMORY_BYTES: usize = 64 << 10;
/// The io_uring queue depth. An inspection has only one operation in flight.
const RING_DEPTH: usize = 8;
/// The preemption timer must never expire. If it does before the first task of a round has run, glommio 0.9 parks with runnable tasks and is
/// never woken. At idle priority, a busy host causes that. Tasks yield at every system call anyway.
const PREEMPT_AFTER: Duration = Duration::from_secs(100 * 365 * 24 * 60 * 60);

/// The executor, with a queue for each kind of work.
pub(super) struct UringExecutor {
    executor: LocalExecutor,
    queues: [TaskQueueHandle; WorkKind::ALL.len()],
}

impl UringExecutor {
    /// # Errors
    /// Returns an error if the host denies io_uring or the memory for it.
    pub(super) fn make(name: &str) -> io::Result<Self> {
        check_background_executor().map_err(io::Error::other)?;
        // This thread and those that it starts inherit the CPU affinity of the shard's thread.
        let builder = LocalExecutorBuilder::new(Placement::Unbound).name(name).preempt_timer(PREEMPT_AFTER);
        let executor = builder.io_memory(IO_MEMORY_BYTES).ring_depth(RING_DEPTH).make()?;
        let make_queue = |work: WorkKind| {
            let shares = Shares::Static(work.shares() as usize);
            glommio::executor().create_task_queue(shares, Latency::NotImportant, work.name())
        };
        let queues = executor.run(async { WorkKind::ALL.map(make_queue) });
        Ok(Self { executor, queues })
    }
}

impl Executor for UringExecutor {
    type Waiting = UringWaiting;

    fn run(&self, main: impl Future<Output = ()>) {
        self.executor.run(main);
    }

    fn spawn(&self, work: WorkKind, task: impl Future<Output = ()> + 'static) {
        let queue = self.queues[work as usize];
        glommio::spawn_local_into(task, queue).expect("the queue was made with the executor").detach();
    }

    fn waiting(&self) -> UringWaiting {
        UringWaiting
    }
}

#[derive(Clone, Copy, Debug)]
pub(super) struct UringWaiting;

impl Waiting for UringWaiting {
    async fn sleep(&self, span: Duration) {
        glommio::timer::sleep(span).await;
    }

    async fn give_way(&self) {
        glommio::executor().yield_task_queue_now().await;
    }

    async fn call<T: Send + 'static>(&self, call: impl FnOnce() -> T + Send + 'static) -> T {
        glommio::executor().spawn_blocking(call).await
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_preemption_timer_does_not_expire_while_the_thread_waits_for_a_cpu() {
        const DEFAULT_TIMER: Duration = Duration::from_millis(100);
        UringExecutor::make("test").unwrap().run(async {
            std::thread::park_timeout(2 * DEFAULT_TIMER);
            assert!(!glommio::executor().need_preempt());
        });
    }
}
