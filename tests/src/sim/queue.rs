//! What is still to happen, in the order of time; what happens at the same time does so in random order.

use std::cmp::Ordering;
use std::collections::BinaryHeap;

/// Something that is to happen.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum SimEvent {
    /// A shard of that start takes a turn, unless another turn was set meanwhile.
    Turn { start: u64, shard: u16, ticket: u64 },
    /// An operation on the disk ends.
    DiskDone { operation: u64 },
    /// A connection attempt arrives.
    Arrive { link: u64 },
    /// Some bytes of a link move.
    Deliver { link: u64, direction: Direction },
    /// A client hears that its connection is gone.
    ClientHears { link: u64 },
    /// The server has waited long enough for a closing connection's last send.
    Linger { link: u64 },
    /// A client has something to do.
    Wake { client: usize },
    /// A client wants something new.
    Wish { client: usize },
    /// The node is ended.
    End { index: usize },
    /// The node starts.
    Boot,
    /// The disk is full, or no longer.
    Full { full: bool },
    /// A shard stands still for a while.
    Pause,
    /// The wall clock jumps.
    ClockJump,
    /// Bits of segments rot.
    Corruption,
    /// An operator cuts or drops records.
    Operate,
    /// Faults end.
    Heal,
    /// It is looked whether all is well again.
    CheckHealed,
}

/// Which way bytes move.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Direction {
    /// From client to server.
    Up,
    /// From server to client.
    Down,
}

/// The queue.
#[derive(Debug)]
pub(super) struct Queue<E> {
    heap: BinaryHeap<Due<E>>,
    pushed: u64,
}

#[derive(Debug)]
struct Due<E> {
    /// When, what decides among those of the same time, and which it is: no two have the same.
    order: (u64, u64, u64),
    happening: E,
}

impl<E> Default for Queue<E> {
    fn default() -> Self {
        Self { heap: BinaryHeap::new(), pushed: 0 }
    }
}

impl<E> Queue<E> {
    /// Adds something; `tie` decides among what happens at the same time.
    pub(super) fn push(&mut self, at: u64, tie: u64, happening: E) {
        self.pushed += 1;
        self.heap.push(Due { order: (at, tie, self.pushed), happening });
    }

    /// What happens next, and when.
    pub(super) fn pop(&mut self) -> Option<(u64, E)> {
        self.heap.pop().map(|Due { order: (at, ..), happening }| (at, happening))
    }

    /// How much was ever added.
    pub(super) fn pushed(&self) -> u64 {
        self.pushed
    }
}

impl<E> Ord for Due<E> {
    /// The heap gives the greatest first, which is the earliest here.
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
