//! Runs tasks cooperatively on the current thread, for hosts without io_uring or the memory for it. A system call blocks all other tasks.

use core::cell::{Cell, RefCell};
use core::pin::{Pin, pin};
use core::task::{Context, Poll, Waker};
use core::time::Duration;
use std::rc::Rc;
use std::thread;

use super::executor::{Executor, Waiting, WorkKind};
use crate::ring::monotonic;
use crate::time::Mono;

/// An executor without wakers. Whenever a task waits, it specifies the time at which to resume it.
#[derive(Default)]
pub(super) struct PlainExecutor {
    tasks: RefCell<Vec<Task>>,
    scheduler: Cell<Scheduler>,
    resume_at: PlainWaiting,
}

struct Task {
    schedule: TaskSchedule,
    future: Pin<Box<dyn Future<Output = ()>>>,
}

impl Executor for PlainExecutor {
    type Waiting = PlainWaiting;

    fn run(&self, main: impl Future<Output = ()>) {
        let mut main = pin!(main);
        let mut main_resumes_at = Mono::default();
        loop {
            let now = monotonic();
            if main_resumes_at <= now {
                match self.resume_at.poll(main.as_mut()) {
                    Some(resume_at) => main_resumes_at = resume_at,
                    None => return,
                }
            }
            let next = self.scheduler.get().next(self.tasks.borrow().iter().map(|task| &task.schedule), now);
            match next {
                Ok(index) => self.run_task(index, now),
                Err(resume_at) => thread::park_timeout(resume_at.min(main_resumes_at).since(now)),
            }
        }
    }

    fn spawn(&self, work: WorkKind, task: impl Future<Output = ()> + 'static) {
        let schedule = TaskSchedule { shares: work.shares(), vruntime: 0, resume_at: Mono::default() };
        self.tasks.borrow_mut().push(Task { schedule, future: Box::pin(task) });
    }

    fn waiting(&self) -> PlainWaiting {
        self.resume_at.clone()
    }
}

impl PlainExecutor {
    fn run_task(&self, index: usize, began: Mono) {
        let mut task = self.tasks.borrow_mut().swap_remove(index);
        if let Some(resume_at) = self.resume_at.poll(task.future.as_mut()) {
            let mut scheduler = self.scheduler.get();
            scheduler.end(&mut task.schedule, monotonic().since(began), resume_at);
            self.scheduler.set(scheduler);
            self.tasks.borrow_mut().push(task);
        }
    }
}

/// Holds the time at which the running task wants to resume when it waits.
#[derive(Clone, Debug, Default)]
pub(super) struct PlainWaiting(Rc<Cell<Mono>>);

impl PlainWaiting {
    /// Polls a task. Returns the time at which to resume it, or `None` if it has completed.
    fn poll(&self, task: Pin<&mut (impl Future<Output = ()> + ?Sized)>) -> Option<Mono> {
        match task.poll(&mut Context::from_waker(Waker::noop())) {
            Poll::Ready(()) => None,
            Poll::Pending => Some(self.0.get()),
        }
    }

    async fn until(&self, time: Mono) {
        let mut has_waited = false;
        core::future::poll_fn(|_| {
            if core::mem::replace(&mut has_waited, true) {
                return Poll::Ready(());
            }
            self.0.set(time);
            Poll::Pending
        })
        .await;
    }
}

impl Waiting for PlainWaiting {
    async fn sleep(&self, span: Duration) {
        self.until(monotonic() + span).await;
    }

    async fn give_way(&self) {
        self.until(Mono::default()).await;
    }

    async fn call<T: Send + 'static>(&self, call: impl FnOnce() -> T + Send + 'static) -> T {
        call()
    }
}

/// The scheduling state of a task.
#[derive(Clone, Copy, Debug)]
struct TaskSchedule {
    shares: u32,
    /// The task's virtual run time, in nanoseconds per share.
    vruntime: u64,
    resume_at: Mono,
}

/// A fair scheduler that picks the task with the lowest virtual run time.
#[derive(Clone, Copy, Debug, Default)]
struct Scheduler {
    /// The virtual run time of the last task when it was picked. A task with less was sleeping and gets no credit for that.
    vruntime: u64,
}

impl Scheduler {
    /// Returns the index of the next task to run or, if none is due, the time at which one will be.
    fn next<'turn>(
        self,
        scheduler: impl Iterator<Item = &'turn TaskSchedule>,
        now: Mono,
    ) -> Result<usize, Mono> {
        let mut resume_at = Mono(u64::MAX);
        let due = scheduler.enumerate().filter(|(_, schedule)| {
            resume_at = resume_at.min(schedule.resume_at);
            schedule.resume_at <= now
        });
        let next =
            due.min_by_key(|(_, schedule)| schedule.vruntime.max(self.vruntime)).map(|(index, _)| index);
        next.ok_or(resume_at)
    }

    fn end(&mut self, schedule: &mut TaskSchedule, took: Duration, resume_at: Mono) {
        self.vruntime = self.vruntime.max(schedule.vruntime);
        let nanoseconds = u64::try_from(took.as_nanos()).unwrap_or(u64::MAX);
        *schedule = TaskSchedule {
            vruntime: self.vruntime.saturating_add(nanoseconds / u64::from(schedule.shares)),
            resume_at,
            ..*schedule
        };
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The duration of each turn.
    const TOOK: Duration = Duration::from_millis(1);

    fn schedule(work: WorkKind) -> TaskSchedule {
        TaskSchedule { shares: work.shares(), vruntime: 0, resume_at: Mono::default() }
    }

    /// Runs `count` turns and returns how many each task got.
    fn count(scheduler: &mut Scheduler, tasks: &mut [TaskSchedule], count: usize) -> Vec<usize> {
        let mut counts = vec![0; tasks.len()];
        for _ in 0..count {
            let index = scheduler.next(tasks.iter(), Mono(1)).expect("all of them want to go on");
            scheduler.end(&mut tasks[index], TOOK, Mono::default());
            counts[index] += 1;
        }
        counts
    }

    #[test]
    fn each_kind_gets_its_fraction_and_no_credit_for_time_spent_waiting() {
        let mut scheduler = Scheduler::default();
        let mut tasks = [schedule(WorkKind::Seal), schedule(WorkKind::Scrub), schedule(WorkKind::Compaction)];
        assert_eq!(count(&mut scheduler, &mut tasks, 600), [400, 100, 100]);
        tasks[0].resume_at = Mono(2);
        assert_eq!(count(&mut scheduler, &mut tasks, 600), [0, 300, 300]);
        tasks[0].resume_at = Mono(1);
        let [seal, ..] = count(&mut scheduler, &mut tasks, 600)[..] else { panic!("there are three") };
        assert!((400..=402).contains(&seal), "{seal}");
    }

    #[test]
    fn wait_time_is_known_while_all_tasks_wait() {
        let waits = |resume_at| TaskSchedule { resume_at: Mono(resume_at), ..schedule(WorkKind::Seal) };
        let scheduler = Scheduler::default();
        assert_eq!(scheduler.next([waits(9), waits(7)].iter(), Mono(6)), Err(Mono(7)));
        assert_eq!(scheduler.next([waits(9), waits(7)].iter(), Mono(7)), Ok(1));
    }
}
