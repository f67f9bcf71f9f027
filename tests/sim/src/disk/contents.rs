//! The contents of one file, both as the next read sees them and as they are on stable storage.

use std::ops::Range;

use bytes::Bytes;

use super::SECTOR_BYTES;
use super::image::Image;
use super::rot::Corruption;
use crate::random::Random;

/// The contents of a file. The durable contents are never longer than the cached ones.
#[derive(Clone, Debug, Default)]
pub(super) struct Contents {
    /// The name under which the file was created.
    name: String,
    cached: Image,
    durable: Image,
    /// For each sector, whether the disk knows that its durable contents are older than the cached ones.
    dirty: Vec<bool>,
    /// The durable contents from before the file was emptied, which a crash may bring back. They are dropped once any part of the file
    /// becomes durable again; until then nothing else is durable.
    emptied: Option<Image>,
    /// Number of times that the file was emptied.
    emptied_count: u64,
    rot: Corruption,
}

/// The data that a started sync will make durable.
#[derive(Debug)]
pub(crate) struct Unsynced {
    /// The dirty sectors, as contiguous ranges.
    dirty: Vec<Range<usize>>,
    bytes: usize,
    emptied_count: u64,
}

impl Contents {
    pub(super) fn named(name: &str) -> Self {
        Self { name: name.to_owned(), ..Self::default() }
    }

    /// Renames the file.
    pub(super) fn rename(&mut self, name: &str) {
        name.clone_into(&mut self.name);
    }

    pub(super) fn name(&self) -> &str {
        &self.name
    }

    pub(super) fn cached(&self) -> &Image {
        &self.cached
    }

    pub(super) fn durable(&self) -> &Image {
        &self.durable
    }

    /// Writes bytes to the cache.
    pub(super) fn put(&mut self, position: usize, bytes: &Bytes) {
        let end = position + bytes.len();
        if self.cached.len() < end {
            self.cached.resize(end);
            self.dirty.resize(end.div_ceil(SECTOR_BYTES), false);
        }
        if self.rotten().next().is_some() {
            self.rot.handle_put(position, &self.cached.get(position, bytes.len()), bytes);
        }
        self.cached.put(position, bytes);
        self.dirty[position / SECTOR_BYTES..end.div_ceil(SECTOR_BYTES)].fill(true);
    }

    /// Writes bytes to stable storage.
    pub(super) fn put_durably(&mut self, position: usize, bytes: &Bytes) {
        self.put(position, bytes);
        self.harden(sectors(position, bytes.len()));
    }

    /// Writes `keep` per thousand of the bytes' sectors to stable storage, and returns how many it wrote.
    pub(super) fn put_some(
        &mut self,
        position: usize,
        bytes: &Bytes,
        keep: u64,
        random: &mut Random,
    ) -> usize {
        let mut kept = 0;
        for (sector, from) in sectors(position, bytes.len()).zip((0..).step_by(SECTOR_BYTES)) {
            if random.chance(keep) {
                kept += 1;
                let piece = bytes.slice(from..bytes.len().min(from + SECTOR_BYTES));
                self.put_durably(sector * SECTOR_BYTES, &piece);
            }
        }
        kept
    }

    /// Empties the file.
    pub(super) fn empty(&mut self) {
        let durable = core::mem::take(&mut self.durable);
        self.rot.empty(self.emptied.is_none());
        self.emptied.get_or_insert(durable);
        self.emptied_count += 1;
        self.cached = Image::default();
        self.dirty.clear();
    }

    /// Truncates the file durably.
    pub(super) fn truncate(&mut self, bytes: usize) {
        self.emptied = None;
        self.cached.resize(self.cached.len().min(bytes));
        self.durable.resize(self.durable.len().min(bytes));
        self.rot.truncate(bytes);
        self.dirty.truncate(bytes.div_ceil(SECTOR_BYTES));
    }

    /// Returns the data that a sync started now would make durable.
    pub(super) fn unsynced(&self) -> Unsynced {
        Unsynced {
            dirty: self.dirty_within(0..self.dirty.len()),
            bytes: self.cached.len(),
            emptied_count: self.emptied_count,
        }
    }

    /// Completes a sync.
    pub(super) fn finish_sync(&mut self, unsynced: &Unsynced) {
        if self.emptied_count != unsynced.emptied_count {
            return;
        }
        self.emptied = None;
        for sectors in &unsynced.dirty {
            self.dirty_within(sectors.clone()).into_iter().for_each(|sectors| self.harden(sectors));
        }
        let bytes = unsynced.bytes.min(self.cached.len());
        if self.durable.len() < bytes {
            self.durable.resize(bytes);
        }
    }

    /// Fails a sync. Some sectors are marked clean although they are not durable, and no later sync writes them.
    pub(super) fn fail_sync(&mut self, random: &mut Random) {
        for dirty in &mut self.dirty {
            *dirty &= random.chance(500);
        }
    }

    /// Decides, just before a power loss, whether a file that was emptied without a sync regains its previous contents.
    pub(super) fn decide_emptied(&mut self, random: &mut Random) {
        if let Some(former) = self.emptied.take()
            && random.chance(500)
        {
            self.durable = former;
            self.rot.restore_emptied();
        }
    }

    /// Returns whether a crash could lose any of the file's data.
    pub(super) fn has_unsynced(&self) -> bool {
        self.dirty.contains(&true) || self.durable != self.cached
    }

    /// Handles a power loss: some dirty sectors have reached the disk, and the length may have too. A lost sector that was never durable
    /// reads as zeroes, or as the data in `stale`.
    pub(super) fn handle_power_loss(&mut self, stale: Option<&Image>, random: &mut Random) {
        let before = self.durable.len();
        let keep = *random.pick(&[0, 0, 300, 700, 1000]);
        for sector in 0..self.dirty.len() {
            let from = sector * SECTOR_BYTES;
            if !self.dirty[sector] {
                continue;
            }
            if random.chance(keep) {
                self.harden(sector..sector + 1);
            } else if let Some(stale) = stale.filter(|stale| from + SECTOR_BYTES <= stale.len())
                && self.durable.len() <= from
            {
                self.put_durably(from, &stale.get(from, SECTOR_BYTES).into());
            }
        }
        let reached = self.durable.len();
        if before != reached || reached != self.cached.len() {
            let bytes = *random.pick(&[before, reached, self.cached.len()]);
            self.durable.resize(bytes);
        }
        self.cached.clone_from(&self.durable);
        self.rot.handle_power_loss(self.durable.len());
        self.dirty.clear();
        self.dirty.resize(self.cached.len().div_ceil(SECTOR_BYTES), false);
    }

    /// Flips bits of a byte, in the cache and on stable storage.
    pub(super) fn flip(&mut self, byte_index: usize, bits: u8) {
        let is_durable = byte_index < self.durable.len();
        self.rot.flip(byte_index, bits, is_durable);
        for kept in [Some(&mut self.cached), is_durable.then_some(&mut self.durable)].into_iter().flatten() {
            let flipped: Vec<u8> = kept.get(byte_index, 1).into_iter().map(|byte| byte ^ bits).collect();
            kept.put(byte_index, &flipped.into());
        }
    }

    /// Returns the positions of the corrupt bytes.
    pub(super) fn rotten(&self) -> impl Iterator<Item = usize> {
        self.rot.positions()
    }

    /// Returns the whole file as it was written.
    pub(super) fn written(&self) -> Vec<u8> {
        let mut bytes = self.cached.get(0, self.cached.len());
        self.rot.undo(0, &mut bytes);
        bytes
    }

    /// Returns the dirty sectors among `sectors`, as contiguous ranges.
    fn dirty_within(&self, sectors: Range<usize>) -> Vec<Range<usize>> {
        let mut runs: Vec<Range<usize>> = Vec::new();
        let end = sectors.end.min(self.dirty.len());
        for sector in (sectors.start..end).filter(|&sector| self.dirty[sector]) {
            match runs.last_mut() {
                Some(run) if run.end == sector => run.end += 1,
                _ => runs.push(sector..sector + 1),
            }
        }
        runs
    }

    /// Makes the cached contents of `sectors` durable, and with them any earlier emptying of the file.
    fn harden(&mut self, sectors: Range<usize>) {
        self.emptied = None;
        let bytes = sectors.start * SECTOR_BYTES..self.cached.len().min(sectors.end * SECTOR_BYTES);
        self.durable.copy_from(&self.cached, bytes.clone());
        self.rot.harden(bytes);
        self.dirty[sectors].fill(false);
    }
}

fn sectors(position: usize, bytes: usize) -> Range<usize> {
    let first = position / SECTOR_BYTES;
    first..first + bytes.div_ceil(SECTOR_BYTES)
}
