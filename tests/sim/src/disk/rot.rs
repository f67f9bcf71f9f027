//! Tracks the bits of a file that differ from what was written, in the cache and on stable storage.

use std::collections::BTreeMap;
use std::ops::Range;

/// Number of neighbouring bytes compared to tell a rewrite of the same data from new data.
const NEIGHBOURS: usize = 8;

/// Flipped bits by byte position.
type Bits = BTreeMap<usize, u8>;

/// The flipped bits of one file. They follow the file's bytes through every operation, so the original data is always known.
#[derive(Clone, Debug, Default)]
pub(super) struct Corruption {
    cached: Bits,
    durable: Bits,
    /// The flips in the data that was durable when the file was emptied.
    emptied: Bits,
}

impl Corruption {
    /// Flips bits of a byte in the cache, and also on stable storage if the byte is durable.
    pub(super) fn flip(&mut self, byte_index: usize, bits: u8, is_durable: bool) {
        let durable = is_durable.then_some(&mut self.durable);
        for kept in [&mut self.cached].into_iter().chain(durable) {
            let flipped = kept.remove(&byte_index).unwrap_or_default() ^ bits;
            if flipped != 0 {
                kept.insert(byte_index, flipped);
            }
        }
    }

    /// Handles a cache write that replaces `before`. A corrupt byte stays corrupt only if it is rewritten unchanged together with the bytes
    /// before it, since a single byte may match by chance.
    pub(super) fn handle_put(&mut self, position: usize, before: &[u8], bytes: &[u8]) {
        let is_same = |byte_index: usize| before[byte_index - position] == bytes[byte_index - position];
        let written = position..position + bytes.len();
        let is_mended = |byte_index: usize| {
            let mut neighbours = byte_index.saturating_sub(NEIGHBOURS).max(position)..byte_index;
            !is_same(byte_index)
                || neighbours.any(|byte_index| !self.cached.contains_key(&byte_index) && !is_same(byte_index))
        };
        let rotten = self.cached.range(written).map(|(&byte_index, _)| byte_index);
        for byte_index in rotten.filter(|&byte_index| is_mended(byte_index)).collect::<Vec<usize>>() {
            self.cached.remove(&byte_index);
        }
    }

    /// Makes the cached state of a byte range durable.
    pub(super) fn harden(&mut self, positions: Range<usize>) {
        if !self.cached.is_empty() || !self.durable.is_empty() {
            self.durable.retain(|byte_index, _| !positions.contains(byte_index));
            self.durable.extend(self.cached.range(positions).map(|(&byte_index, &bits)| (byte_index, bits)));
        }
    }

    /// Handles the emptying of the file. `is_first` means the first time since any of it was made durable.
    pub(super) fn empty(&mut self, is_first: bool) {
        let durable = core::mem::take(&mut self.durable);
        if is_first {
            self.emptied = durable;
        }
        self.cached.clear();
    }

    /// Restores the state from before the file was emptied.
    pub(super) fn restore_emptied(&mut self) {
        self.durable = core::mem::take(&mut self.emptied);
    }

    /// Truncates the file to `bytes` bytes.
    pub(super) fn truncate(&mut self, bytes: usize) {
        self.cached.split_off(&bytes);
        self.durable.split_off(&bytes);
    }

    /// Handles a power loss that leaves the first `bytes` durable bytes.
    pub(super) fn handle_power_loss(&mut self, bytes: usize) {
        self.durable.split_off(&bytes);
        self.cached.clone_from(&self.durable);
    }

    /// Returns the positions of the corrupt bytes.
    pub(super) fn positions(&self) -> impl Iterator<Item = usize> {
        self.cached.keys().copied()
    }

    /// Reverts the flips in `bytes`, which start at `position`.
    pub(super) fn undo(&self, position: usize, bytes: &mut [u8]) {
        for (&byte_index, &bits) in self.cached.range(position..position + bytes.len()) {
            bytes[byte_index - position] ^= bits;
        }
    }
}
