//! Runs tasks cooperatively on the current thread, for hosts without io_uring or the memory for it. A system call blocks all other tasks.

use core::cell::{Cell, RefCell};
use core::pin::{Pin, pin};
use core::task::{Context, Poll, Waker};
use core::time::Duration;
use std::rc::Rc;
use std::thread;

use super::executor::{Executor, Waiting, Work};
use crate::ring::monotonic;
use crate::time::Mono;

/// An executor without wakers. Whenever a task waits, it specifies the time at which to resume it.
#[derive(Default)]
pub(super) struct Plain {
    tasks: RefCell<Vec<Task>>,
    turns: Cell<Turns>,
    goes_on: PlainWaiting,
}

struct Task {
    turn: Turn,
    future: Pin<Box<dyn Future<Output = ()>>>,
}

impl Executor for Plain {
    type Waiting = PlainWaiting;

    fn run(&self, main: impl Future<Output = ()>) {
        let mut main = pin!(main);
        let mut main_resumes_at = Mono::default();
        loop {
            let now = monotonic();
            if main_resumes_at <= now {
                match self.goes_on.poll(main.as_mut()) {
                    Some(goes_on) => main_resumes_at = goes_on,
                    None => return,
                }
            }
            let next = self.turns.get().next(self.tasks.borrow().iter().map(|task| &task.turn), now);
            match next {
                Ok(index) => self.run_task(index, now),
                Err(goes_on) => thread::park_timeout(goes_on.min(main_resumes_at).since(now)),
            }
        }
    }

    fn spawn(&self, work: Work, task: impl Future<Output = ()> + 'static) {
        let turn = Turn { shares: work.shares(), used: 0, goes_on: Mono::default() };
        self.tasks.borrow_mut().push(Task { turn, future: Box::pin(task) });
    }

    fn waiting(&self) -> PlainWaiting {
        self.goes_on.clone()
    }
}

impl Plain {
    fn run_task(&self, index: usize, began: Mono) {
        let mut task = self.tasks.borrow_mut().swap_remove(index);
        if let Some(goes_on) = self.goes_on.poll(task.future.as_mut()) {
            let mut turns = self.turns.get();
            turns.end(&mut task.turn, monotonic().since(began), goes_on);
            self.turns.set(turns);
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
struct Turn {
    shares: u32,
    /// The task's virtual run time, in nanoseconds per share.
    used: u64,
    goes_on: Mono,
}

/// A fair scheduler that picks the task with the lowest virtual run time.
#[derive(Clone, Copy, Debug, Default)]
struct Turns {
    /// The virtual run time of the last task when it was picked. A task with less was sleeping and gets no credit for that.
    used: u64,
}

impl Turns {
    /// Returns the index of the next task to run or, if none is due, the time at which one will be.
    fn next<'turn>(self, turns: impl Iterator<Item = &'turn Turn>, now: Mono) -> Result<usize, Mono> {
        let mut goes_on = Mono(u64::MAX);
        let due = turns.enumerate().filter(|(_, turn)| {
            goes_on = goes_on.min(turn.goes_on);
            turn.goes_on <= now
        });
        let next = due.min_by_key(|(_, turn)| turn.used.max(self.used)).map(|(index, _)| index);
        next.ok_or(goes_on)
    }

    fn end(&mut self, turn: &mut Turn, took: Duration, goes_on: Mono) {
        self.used = self.used.max(turn.used);
        let nanoseconds = u64::try_from(took.as_nanos()).unwrap_or(u64::MAX);
        *turn =
            Turn { used: self.used.saturating_add(nanoseconds / u64::from(turn.shares)), goes_on, ..*turn };
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The duration of each turn.
    const TOOK: Duration = Duration::from_millis(1);

    fn turn(work: Work) -> Turn {
        Turn { shares: work.shares(), used: 0, goes_on: Mono::default() }
    }

    /// Runs `count` turns and returns how many each task got.
    fn count(turns: &mut Turns, tasks: &mut [Turn], count: usize) -> Vec<usize> {
        let mut counts = vec![0; tasks.len()];
        for _ in 0..count {
            let index = turns.next(tasks.iter(), Mono(1)).expect("all of them want to go on");
            turns.end(&mut tasks[index], TOOK, Mono::default());
            counts[index] += 1;
        }
        counts
    }

    #[test]
    fn each_kind_gets_its_fraction_and_no_credit_for_time_spent_waiting() {
        let mut turns = Turns::default();
        let mut tasks = [turn(Work::Seal), turn(Work::Scrub), turn(Work::Compaction)];
        assert_eq!(count(&mut turns, &mut tasks, 600), [400, 100, 100]);
        tasks[0].goes_on = Mono(2);
        assert_eq!(count(&mut turns, &mut tasks, 600), [0, 300, 300]);
        tasks[0].goes_on = Mono(1);
        let [seal, ..] = count(&mut turns, &mut tasks, 600)[..] else { panic!("there are three") };
        assert!((400..=402).contains(&seal), "{seal}");
    }

    #[test]
    fn wait_time_is_known_while_all_tasks_wait() {
        let waits = |goes_on| Turn { goes_on: Mono(goes_on), ..turn(Work::Seal) };
        let turns = Turns::default();
        assert_eq!(turns.next([waits(9), waits(7)].iter(), Mono(6)), Err(Mono(7)));
        assert_eq!(turns.next([waits(9), waits(7)].iter(), Mono(7)), Ok(1));
    }
}
