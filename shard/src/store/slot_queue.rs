//! A queue of partitions that need attention.

use std::collections::VecDeque;

use super::Slot;

/// A first-in, first-out queue that holds each slot at most once. Every batch passes through it, and a `SortedSet` costs ten times as much.
#[derive(Debug, Default)]
pub(super) struct SlotQueue {
    order: VecDeque<Slot>,
    is_queued: Vec<bool>,
}

impl SlotQueue {
    #[inline]
    pub(super) fn insert(&mut self, slot: Slot) {
        if self.is_queued.len() <= slot.0 {
            self.is_queued.resize(slot.0 + 1, false);
        }
        if !core::mem::replace(&mut self.is_queued[slot.0], true) {
            self.order.push_back(slot);
        }
    }

    #[inline]
    pub(super) fn pop(&mut self) -> Option<Slot> {
        self.order.pop_front().inspect(|slot| self.is_queued[slot.0] = false)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_slot_is_queued_once_until_it_is_popped() {
        let mut queue = SlotQueue::default();
        [5, 0, 5].into_iter().for_each(|slot| queue.insert(Slot(slot)));
        assert_eq!(queue.pop(), Some(Slot(5)));
        queue.insert(Slot(5));
        assert_eq!([(); 3].map(|()| queue.pop()), [Some(Slot(0)), Some(Slot(5)), None]);
    }
}
