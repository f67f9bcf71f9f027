//! A table of connections indexed by slot, so that a membership test is a single lookup.

use ringmain_shard::event::ConnectionId;

/// A map from connection ID to `T`.
#[derive(Debug)]
pub(super) struct Table<T> {
    slots: Vec<Option<(ConnectionId, T)>>,
    count: usize,
}

impl<T> Default for Table<T> {
    fn default() -> Self {
        Self { slots: Vec::new(), count: 0 }
    }
}

impl<T> Table<T> {
    pub(super) const fn is_empty(&self) -> bool {
        self.count == 0
    }

    pub(super) fn has(&self, id: ConnectionId) -> bool {
        let slot = self.slots.get(id.slot as usize);
        slot.is_some_and(|slot| slot.as_ref().is_some_and(|entry| entry.0 == id))
    }

    pub(super) fn get_mut(&mut self, id: ConnectionId) -> Option<&mut T> {
        let entry = self.slots.get_mut(id.slot as usize)?.as_mut()?;
        (entry.0 == id).then_some(&mut entry.1)
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &T> {
        self.slots.iter().flatten().map(|(_, value)| value)
    }

    pub(super) fn iter_mut(&mut self) -> impl Iterator<Item = (ConnectionId, &mut T)> {
        self.slots.iter_mut().flatten().map(|(id, value)| (*id, value))
    }

    pub(super) fn insert(&mut self, id: ConnectionId, value: T) {
        let slot = id.slot as usize;
        if self.slots.len() <= slot {
            self.slots.resize_with(slot + 1, || None);
        }
        let before = self.slots[slot].replace((id, value));
        assert!(before.is_none(), "{id:?} has the slot of one that is not closed");
        self.count += 1;
    }

    pub(super) fn remove(&mut self, id: ConnectionId) -> Option<T> {
        let slot = self.slots.get_mut(id.slot as usize)?;
        let (_, value) = slot.take_if(|entry| entry.0 == id)?;
        self.count -= 1;
        Some(value)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_successor_in_the_same_slot_is_another_connection() {
        let [first, second] = [0, 1].map(|generation| ConnectionId { slot: 3, generation });
        let mut table = Table::default();
        table.insert(first, 'a');
        assert!(table.has(first) && !table.has(second));
        assert_eq!(table.get_mut(second), None);
        assert_eq!(table.remove(second), None);
        assert_eq!(table.remove(first), Some('a'));
        assert!(table.is_empty());
        table.insert(second, 'b');
        assert_eq!(table.get_mut(first), None);
        assert_eq!(table.get_mut(second), Some(&mut 'b'));
    }
}
