//! The queue of future events, ordered by time. Simultaneous events are ordered randomly.

use std::cmp::Ordering;
use std::collections::BinaryHeap;

/// A scheduled event.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum SimEvent {
    /// A shard of the run `start` executes a loop iteration, unless it was rescheduled meanwhile.
    Turn { start: u64, shard: u16, ticket: u64 },
    /// A disk operation completes.
    DiskDone { operation: u64 },
    /// A connection attempt arrives.
    Arrive { link: u64 },
    /// Some bytes are transferred over a link.
    Deliver { link: u64, direction: Direction },
    /// A client learns that its connection is gone.
    NotifyClientClosed { link: u64 },
    /// The linger timeout for a closing connection's last send expires.
    Linger { link: u64 },
    /// A client processes its pending work.
    Wake { client: usize },
    /// A client starts a new action.
    Action { client: usize },
    /// The node goes down.
    End { index: usize },
    /// The node starts.
    Boot,
    /// The disk becomes full, or stops being full.
    Full { full: bool },
    /// A shard pauses for a while.
    Pause,
    /// The wall clock jumps.
    ClockJump,
    /// Bits flip in segments.
    Corruption,
    /// An operator truncates or deletes records.
    Operate,
    /// Faults end.
    Heal,
    /// Checks whether the system has recovered.
    CheckHealed,
}

/// The direction of a transfer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Direction {
    /// From client to server.
    Up,
    /// From server to client.
    Down,
}

/// The event queue.
#[derive(Debug)]
pub(super) struct Queue<E> {
    heap: BinaryHeap<Due<E>>,
    pushed: u64,
}

#[derive(Debug)]
struct Due<E> {
    /// The sort key: time, tie-breaker and a unique sequence number.
    order: (u64, u64, u64),
    happening: E,
}

impl<E> Default for Queue<E> {
    fn default() -> Self {
        Self { heap: BinaryHeap::new(), pushed: 0 }
    }
}

impl<E> Queue<E> {
    /// Adds an event. `tie` orders events with the same time.
    pub(super) fn push(&mut self, at: u64, tie: u64, happening: E) {
        self.pushed += 1;
        self.heap.push(Due { order: (at, tie, self.pushed), happening });
    }

    /// Removes the next event and returns it with its time.
    pub(super) fn pop(&mut self) -> Option<(u64, E)> {
        self.heap.pop().map(|Due { order: (at, ..), happening }| (at, happening))
    }

    /// Returns the number of events ever added.
    pub(super) fn pushed(&self) -> u64 {
        self.pushed
    }
}

impl<E> Ord for Due<E> {
    /// Reverses the order, so that the max-heap yields the earliest event first.
    fn cmp(&self, other: &Self) -> Ordering {
        other.order.cmp(&self.order)
    }
}

impl<E> PartialOrd for Due<E> {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl<E> PartialEq for Due<E> {
    fn eq(&self, other: &Self) -> bool {
        self.order == other.order
    }
}

impl<E> Eq for Due<E> {}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_earlier_happens_first_and_a_tie_is_broken_as_it_was_drawn() {
        let mut queue = Queue::default();
        for (at, tie, name) in [(9, 1, 'd'), (5, 7, 'b'), (5, 7, 'c'), (5, 2, 'a')] {
            queue.push(at, tie, name);
        }
        let happened: Vec<(u64, char)> = core::iter::from_fn(|| queue.pop()).collect();
        assert_eq!(happened, [(5, 'a'), (5, 'b'), (5, 'c'), (9, 'd')]);
        assert_eq!(queue.pushed(), 4);
    }
}
