//! The queue from one shard to another: a ring buffer that grows and shrinks with recent demand.
//!
//! A node has one for every ordered pair of shards. If each were allocated at its maximum size, 128 shards would need gigabytes.

use rtrb::{Consumer, Producer, RingBuffer};

/// The initial capacity of a ring buffer.
const CAPACITY_MIN: usize = 4;
/// A ring buffer is replaced by a small one after this many consecutive pushes have found it empty.
const SHRINK_AFTER_EMPTY_PUSHES: u32 = 1_024;

enum Slot<M> {
    Mail(M),
    /// The last slot of its ring buffer. All further messages are in the given one.
    Next(Consumer<Slot<M>>),
}

/// Creates both ends of a queue that holds at least `capacity_max` messages, and fewer than three times as many.
pub(super) fn channel<M>(capacity_max: usize) -> (Sender<M>, Receiver<M>) {
    let current_capacity = CAPACITY_MIN.min(capacity_max);
    let (ring, exit) = ring(current_capacity);
    (Sender { ring, current_capacity, capacity_max, empty_pushes: 0 }, Receiver(exit))
}

/// Creates a ring buffer with one extra slot, for [`Slot::Next`].
fn ring<M>(current_capacity: usize) -> (Producer<Slot<M>>, Consumer<Slot<M>>) {
    RingBuffer::new(current_capacity + 1)
}

/// The sender's end.
pub(super) struct Sender<M> {
    ring: Producer<Slot<M>>,
    /// The capacity of the current ring buffer.
    current_capacity: usize,
    capacity_max: usize,
    /// The number of consecutive pushes that found the ring buffer empty.
    empty_pushes: u32,
}

impl<M> Sender<M> {
    /// Returns whether the receiver has been dropped.
    pub(super) fn is_abandoned(&self) -> bool {
        self.ring.is_abandoned()
    }

    /// Pushes a message. Returns it if the ring buffer is full at its maximum size.
    pub(super) fn push(&mut self, mail: M) -> Result<(), M> {
        let free = self.ring.slots() - 1;
        self.empty_pushes =
            if free == self.current_capacity { self.empty_pushes.saturating_add(1) } else { 0 };
        match free {
            0 if self.current_capacity == self.capacity_max => return Err(mail),
            0 => self.switch_to_new_ring(self.capacity_max.min(2 * self.current_capacity)),
            _ if self.current_capacity > CAPACITY_MIN && self.empty_pushes >= SHRINK_AFTER_EMPTY_PUSHES => {
                self.switch_to_new_ring(CAPACITY_MIN);
            }
            _ => {}
        }
        self.put(Slot::Mail(mail));
        Ok(())
    }

    fn switch_to_new_ring(&mut self, current_capacity: usize) {
        let (ring, exit) = ring(current_capacity);
        self.put(Slot::Next(exit));
        (self.ring, self.current_capacity) = (ring, current_capacity);
    }

    fn put(&mut self, slot: Slot<M>) {
        assert!(self.ring.push(slot).is_ok(), "only this end takes slots, and it has counted them");
    }
}

/// The receiver's end.
pub(super) struct Receiver<M>(Consumer<Slot<M>>);

impl<M> Receiver<M> {
    pub(super) fn pop(&mut self) -> Option<M> {
        loop {
            match self.0.pop().ok()? {
                Slot::Mail(mail) => return Some(mail),
                Slot::Next(next) => self.0 = next,
            }
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_ring_grows_with_a_burst_and_is_small_again_after_it() {
        let (mut entrance, mut exit) = channel(100);
        let taken = (0..).take_while(|&mail| entrance.push(mail).is_ok()).count();
        assert!((100..300).contains(&taken), "{taken}");
        assert!(core::iter::from_fn(|| exit.pop()).eq(0..taken));
        for mail in 0..SHRINK_AFTER_EMPTY_PUSHES as usize {
            assert_eq!(entrance.current_capacity, 100);
            assert_eq!((entrance.push(mail), exit.pop()), (Ok(()), Some(mail)));
        }
        assert_eq!(entrance.current_capacity, CAPACITY_MIN);
    }

    #[test]
    fn the_end_of_the_receiver_shows_in_a_ring_that_it_has_never_seen() {
        let (mut entrance, exit) = channel(100);
        (0..50).for_each(|mail| entrance.push(mail).unwrap());
        drop(exit);
        assert!(entrance.is_abandoned());
    }

    #[test]
    fn order_is_kept_while_another_thread_reads() {
        const MAILS: u32 = 200_000;
        let (mut entrance, mut exit) = channel(MAILS as usize);
        let sender = std::thread::spawn(move || (0..MAILS).for_each(|mail| entrance.push(mail).unwrap()));
        assert!(core::iter::repeat_with(|| exit.pop()).flatten().take(MAILS as usize).eq(0..MAILS));
        sender.join().unwrap();
    }
}
