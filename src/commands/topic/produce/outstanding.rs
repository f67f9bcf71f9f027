//! Tracks in-flight records and yields them in order of completion.

use std::collections::VecDeque;
use std::future::{Future, poll_fn};
use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard};
use std::task::{Context, Poll, Wake, Waker};

use tokio::task::unconstrained;

/// A set of futures, each with an associated value, returned in order of completion.
pub(super) struct Outstanding<F: Future, C> {
    /// The entries, starting with the oldest not yet taken. `None` marks one that was taken out of order.
    entries: VecDeque<Option<(State<F>, C)>>,
    /// Number of the first entry.
    first: u64,
    count: usize,
    ready: Arc<Mutex<Ready>>,
}

enum State<F: Future> {
    Running(F),
    Ended(F::Output),
}

/// The numbers of the woken entries, and the waker of the task that waits for one.
#[derive(Debug, Default)]
struct Ready {
    numbers: VecDeque<u64>,
    waiting: Option<Waker>,
}

impl<F: Future + Unpin, C> Outstanding<F, C> {
    pub(super) fn new() -> Self {
        Self { entries: VecDeque::new(), first: 0, count: 0, ready: Arc::default() }
    }

    /// Returns the number of entries not yet taken.
    pub(super) const fn len(&self) -> usize {
        self.count
    }

    /// Returns the values of the entries not yet taken.
    pub(super) fn companions(&self) -> impl Iterator<Item = &C> {
        self.entries.iter().flatten().map(|(_, companion)| companion)
    }

    /// Adds a future.
    pub(super) fn push(&mut self, mut future: F, companion: C) {
        let number = self.first + self.entries.len() as u64;
        // Poll immediately to register the waker, so that the future is queued ahead of any that completes after it.
        let state = match self.poll(&mut future, number) {
            Poll::Ready(outcome) => {
                lock(&self.ready).numbers.push_back(number);
                State::Ended(outcome)
            }
            Poll::Pending => State::Running(future),
        };
        self.entries.push_back(Some((state, companion)));
        self.count += 1;
    }

    /// Returns the next completed outcome without waiting.
    pub(super) fn take(&mut self) -> Option<(F::Output, C)> {
        loop {
            let number = lock(&self.ready).numbers.pop_front()?;
            let index = number.checked_sub(self.first).and_then(|index| usize::try_from(index).ok());
            let entry = index.and_then(|index| self.entries.get_mut(index)).and_then(Option::take);
            // The entry was woken twice and has already been taken.
            let (Some(index), Some((state, companion))) = (index, entry) else { continue };
            let state = match state {
                State::Running(mut future) => match self.poll(&mut future, number) {
                    Poll::Ready(outcome) => State::Ended(outcome),
                    Poll::Pending => State::Running(future),
                },
                ended @ State::Ended(_) => ended,
            };
            match state {
                State::Ended(outcome) => {
                    self.count -= 1;
                    while let Some(None) = self.entries.front() {
                        self.entries.pop_front();
                        self.first += 1;
                    }
                    return Some((outcome, companion));
                }
                running @ State::Running(_) => self.entries[index] = Some((running, companion)),
            }
        }
    }

    /// Waits for the next outcome, forever if nothing is outstanding. This method is cancel safe.
    pub(super) async fn next(&mut self) -> (F::Output, C) {
        poll_fn(|context| {
            // Register the waker before checking, so that an outcome in between is not missed.
            lock(&self.ready).waiting = Some(context.waker().clone());
            match self.take() {
                Some(taken) => {
                    lock(&self.ready).waiting = None;
                    Poll::Ready(taken)
                }
                None => Poll::Pending,
            }
        })
        .await
    }

    /// Polls outside tokio's cooperative budget, because a forced yield would look like an out-of-order completion.
    fn poll(&self, future: &mut F, number: u64) -> Poll<F::Output> {
        let waker = Waker::from(Arc::new(EntryWaker { ready: Arc::clone(&self.ready), number }));
        Pin::new(&mut unconstrained(future)).poll(&mut Context::from_waker(&waker))
    }
}

/// A waker that adds its entry's number to the ready queue.
struct EntryWaker {
    ready: Arc<Mutex<Ready>>,
    number: u64,
}

impl Wake for EntryWaker {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        let waiting = {
            let mut ready = lock(&self.ready);
            ready.numbers.push_back(self.number);
            ready.waiting.take()
        };
        if let Some(waiting) = waiting {
            waiting.wake();
        }
    }
}

fn lock(ready: &Mutex<Ready>) -> MutexGuard<'_, Ready> {
    ready.lock().expect("nothing panics while it holds the lock")
}

#[cfg(test)]
mod tests {
    use tokio::sync::oneshot;

    use super::*;

    #[test]
    fn outcomes_come_in_the_order_in_which_they_become_known() {
        let mut outstanding = Outstanding::new();
        let mut senders = VecDeque::new();
        for number in 0..5 {
            let (sender, receiver) = oneshot::channel();
            senders.push_back(sender);
            outstanding.push(receiver, number);
        }
        assert_eq!(outstanding.take(), None);
        for index in [3, 0, 2] {
            let sender = senders.remove(index).expect("not sent yet");
            assert_eq!(sender.send(index), Ok(()));
        }
        assert_eq!(outstanding.len(), 5);
        assert_eq!(outstanding.take(), Some((Ok(3), 3)));
        assert_eq!(outstanding.take(), Some((Ok(0), 0)));
        // The third of 1, 2 and 4 is 4.
        assert_eq!(outstanding.take(), Some((Ok(2), 4)));
        assert_eq!(outstanding.take(), None);
        assert_eq!(outstanding.len(), 2);
        // Numbering continues after the entries already taken.
        let (sender, receiver) = oneshot::channel();
        outstanding.push(receiver, 9);
        assert_eq!(outstanding.take(), None);
        assert_eq!(sender.send(7), Ok(()));
        assert_eq!(outstanding.take(), Some((Ok(7), 9)));
        // Dropping sender 1 also counts as an outcome.
        drop(senders.pop_front());
        assert!(matches!(outstanding.take(), Some((Err(_), 1))));
        assert_eq!(outstanding.len(), 1);
    }

    #[tokio::test]
    async fn a_spent_budget_neither_blocks_nor_reorders() {
        let mut outstanding = Outstanding::new();
        let mut senders = Vec::new();
        for number in 0..1000 {
            let (sender, receiver) = oneshot::channel();
            senders.push(sender);
            outstanding.push(receiver, number);
        }
        for (number, sender) in (0..).zip(senders) {
            assert_eq!(sender.send(number), Ok(()));
        }
        for number in 0..1000 {
            assert_eq!(outstanding.take(), Some((Ok(number), number)));
        }
        assert_eq!(outstanding.len(), 0);
    }

    #[tokio::test]
    async fn whoever_waits_is_woken_from_another_thread() {
        let mut outstanding = Outstanding::new();
        let (sender, receiver) = oneshot::channel();
        outstanding.push(receiver, "companion");
        let other = std::thread::spawn(move || sender.send(1));
        assert_eq!(outstanding.next().await, (Ok(1), "companion"));
        assert!(matches!(other.join(), Ok(Ok(()))));
    }
}
