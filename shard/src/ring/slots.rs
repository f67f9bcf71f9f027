//! A slab of in-flight operations, which the event loop has started and not yet seen complete.

use super::operations::Operation;
use super::tokens::{GENERATION_MASK, OperationId};
use crate::event::ConnectionId;

/// All in-flight operations of a shard. `S` is the engine's state for each operation.
#[derive(Debug)]
pub(super) struct Slots<S> {
    slots: Vec<Slot<S>>,
    free: Vec<u32>,
    under_way: usize,
}

#[derive(Debug)]
struct Slot<S> {
    generation: u32,
    /// `None` while the slot is free or the operation is held elsewhere.
    operation: Option<Operation>,
    engine_state: S,
}

impl<S: Copy> Slots<S> {
    pub(super) const fn empty() -> Self {
        Self { slots: Vec::new(), free: Vec::new(), under_way: 0 }
    }

    /// Returns the number of operations in flight.
    pub(super) const fn under_way(&self) -> usize {
        self.under_way
    }

    /// Returns the in-flight operations that are not held elsewhere.
    pub(super) fn operations(&self) -> impl Iterator<Item = (OperationId, &Operation)> {
        self.slots.iter().zip(0..).filter_map(|(slot, number)| {
            let id = OperationId { slot: number, generation: slot.generation };
            slot.operation.as_ref().map(|operation| (id, operation))
        })
    }

    /// Reserves a slot for an in-flight operation that is held elsewhere until [`put`](Self::put).
    #[inline(always)]
    pub(super) fn reserve(&mut self, engine_state: S) -> OperationId {
        let slot = self.free.pop().unwrap_or_else(|| {
            self.slots.push(Slot { generation: 0, operation: None, engine_state });
            u32::try_from(self.slots.len() - 1).expect("operations are bounded far below 2^32")
        });
        let entry = &mut self.slots[slot as usize];
        entry.generation = (entry.generation + 1) & GENERATION_MASK;
        entry.engine_state = engine_state;
        self.under_way += 1;
        OperationId { slot, generation: entry.generation }
    }

    /// Stores the operation `id` in its reserved slot.
    #[inline(always)]
    pub(super) fn put(&mut self, id: OperationId, operation: Operation) -> &mut Operation {
        let slot = &mut self.slots[id.slot as usize].operation;
        assert!(slot.is_none(), "a reserved slot is empty");
        slot.insert(operation)
    }

    /// Returns the operation `id` and its engine state, unless it has finished or is held elsewhere.
    pub(super) fn find(&mut self, id: OperationId) -> Option<(&mut Operation, &mut S)> {
        let entry = &mut self.slots[id.slot as usize];
        if entry.generation != id.generation {
            return None;
        }
        entry.operation.as_mut().map(|operation| (operation, &mut entry.engine_state))
    }

    /// Returns the connection of the operation `id`, if that is a receive into a provided buffer.
    #[inline(always)]
    pub(super) fn receiver(&self, id: OperationId) -> Option<ConnectionId> {
        let entry = &self.slots[id.slot as usize];
        match entry.operation {
            Some(Operation::ReceiveProvided { connection, .. }) if entry.generation == id.generation => {
                Some(connection)
            }
            _ => None,
        }
    }

    /// Removes and returns the completed operation `id`.
    ///
    /// # Panics
    /// Panics if the operation is not in flight, which means that it completed twice.
    #[inline(always)]
    pub(super) fn finish(&mut self, id: OperationId) -> Operation {
        let entry = &mut self.slots[id.slot as usize];
        assert_eq!(entry.generation, id.generation, "an operation completes once");
        let operation = entry.operation.take().expect("an operation completes once");
        self.free.push(id.slot);
        self.under_way -= 1;
        operation
    }
}
