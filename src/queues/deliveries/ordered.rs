//! Applies the [`KeyOrder`] to the deliveries of a group with `share.ordering=key`.

use bytes::Bytes;
use ringmain_wire::ids::Offset;

use super::{Deliveries, State};
use crate::cache::{Cache, Content};
use crate::key_order::KeyOrder;

impl Deliveries {
    /// Returns the first loaded record whose key has not been read yet.
    pub(super) fn first_unread(&self) -> Option<Offset> {
        let from = self.order.as_ref()?.unread_from?;
        self.unfinished.range(from..).next().map(|(&offset, _)| offset)
    }

    /// Reads the keys of the loaded records, as far as they are cached. Returns whether records may be delivered.
    pub(super) fn read_keys(&mut self, cache: &Cache, log_start: Offset) -> bool {
        while let Some(offset) = self.first_unread() {
            match cache.get(offset).filter(|_| offset >= log_start) {
                None if offset >= log_start => return false,
                Some((_, Content::Records { base, batch })) => {
                    let must_wait = self.add_key(offset, *base, batch);
                    if must_wait && self.available.contains(&offset) {
                        self.set(offset, State::Waiting, self.attempts(offset));
                    }
                }
                _ if matches!(self.unfinished[&offset].state, State::Locked { .. }) => {
                    self.order.iter_mut().for_each(|order| order.removed.extend([offset]));
                }
                _ => {}
            }
            self.order.iter_mut().for_each(|order| order.unread_from = Some(offset.plus(1)));
        }
        self.order.iter_mut().for_each(|order| order.unread_from = None);
        self.order.as_ref().is_none_or(KeyOrder::is_complete)
    }

    /// Notes the key of the record after all known ones. Returns whether it must wait.
    pub(super) fn add_key(&mut self, offset: Offset, base: Offset, batch: &Bytes) -> bool {
        let Some(order) = &mut self.order else { return false };
        let Some(key) = self.decoded.key(base, batch, offset) else { return false };
        order.add(offset, key);
        order.must_wait(offset)
    }

    /// Makes the records available whose predecessors have become durably finished.
    pub(super) fn release_successors(&mut self) {
        for offset in self.order.as_mut().map(KeyOrder::handle_durable).unwrap_or_default() {
            if self.unfinished.get(&offset).is_some_and(|record| matches!(record.state, State::Waiting)) {
                self.set(offset, State::Available, self.attempts(offset));
            }
        }
    }
}
