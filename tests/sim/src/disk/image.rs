//! Stores a file's bytes in shared blocks, so that written data is not copied and durable data is not stored twice.

use std::ops::Range;

use bytes::{Bytes, BytesMut};

use super::BLOCK_BYTES;

const BLOCK: usize = BLOCK_BYTES as usize;

/// The bytes of a file from its beginning. Shared blocks are copy-on-write.
#[derive(Clone, Debug, Default)]
pub(super) struct Image {
    /// A short block is implicitly padded with zeroes.
    blocks: Vec<Bytes>,
    length: usize,
}

impl Image {
    pub(super) fn len(&self) -> usize {
        self.length
    }

    pub(super) fn is_empty(&self) -> bool {
        self.length == 0
    }

    /// Truncates the image or extends it with zeroes.
    pub(super) fn resize(&mut self, length: usize) {
        self.blocks.resize(length.div_ceil(BLOCK), Bytes::new());
        if let Some(last) = self.blocks.last_mut() {
            last.truncate(length - (length - 1) / BLOCK * BLOCK);
        }
        self.length = length;
    }

    /// Returns the part of the given range that exists.
    pub(super) fn get(&self, position: usize, length: usize) -> Vec<u8> {
        let mut bytes = vec![0; length.min(self.length.saturating_sub(position))];
        self.read(position, &mut bytes);
        bytes
    }

    /// Reads up to the end of the image, and returns the number of bytes read.
    pub(super) fn read(&self, position: usize, buffer: &mut [u8]) -> usize {
        let length = buffer.len().min(self.length.saturating_sub(position));
        let mut done = 0;
        while done < length {
            let (place, from) = ((position + done) / BLOCK, (position + done) % BLOCK);
            let end = length.min(done + BLOCK - from);
            let held = self.blocks[place].get(from..).unwrap_or_default();
            let held = &held[..held.len().min(end - done)];
            let (filled, zeroes) = buffer[done..end].split_at_mut(held.len());
            filled.copy_from_slice(held);
            zeroes.fill(0);
            done = end;
        }
        length
    }

    /// Returns a range of the image. `position` must be block-aligned.
    pub(super) fn part(&self, position: usize, length: usize) -> Self {
        let length = length.min(self.length.saturating_sub(position));
        let blocks = self.blocks.iter().skip(position / BLOCK).take(length.div_ceil(BLOCK));
        let mut part = Self { blocks: blocks.cloned().collect(), length };
        part.resize(length);
        part
    }

    /// Writes bytes at `position`, filling any gap before it with zeroes.
    pub(super) fn put(&mut self, position: usize, bytes: &Bytes) {
        let end = position + bytes.len();
        if self.length < end {
            self.resize(end);
        }
        let mut at = position;
        while at < end {
            let next = end.min((at / BLOCK + 1) * BLOCK);
            self.put_in_block(at, bytes.slice(at - position..next - position));
            at = next;
        }
    }

    /// Copies a byte range from `other`, which must contain all of it.
    pub(super) fn copy_from(&mut self, other: &Self, bytes: Range<usize>) {
        if self.length < bytes.end {
            self.resize(bytes.end);
        }
        let mut at = bytes.start;
        while at < bytes.end {
            let index = at / BLOCK;
            let next = bytes.end.min((index + 1) * BLOCK);
            let is_last = next == self.length && next == other.length;
            if at.is_multiple_of(BLOCK) && (next.is_multiple_of(BLOCK) || is_last) {
                self.blocks[index] = other.blocks[index].clone();
            } else {
                self.put_in_block(at, other.get(at, next - at).into());
            }
            at = next;
        }
    }

    /// Writes bytes that lie within one block and within the image's length.
    fn put_in_block(&mut self, position: usize, bytes: Bytes) {
        let from = position % BLOCK;
        let block = &mut self.blocks[position / BLOCK];
        if from == 0 && bytes.len() >= block.len() {
            *block = bytes;
            return;
        }
        // The block is copied only if it is shared, since many of its sectors may be written in a row.
        let mut changed = BytesMut::from(core::mem::take(block));
        changed.resize(changed.len().max(from + bytes.len()), 0);
        changed[from..from + bytes.len()].copy_from_slice(&bytes);
        *block = changed.freeze();
    }
}

impl PartialEq for Image {
    fn eq(&self, other: &Self) -> bool {
        let mut blocks = self.blocks.iter().zip(&other.blocks);
        self.length == other.length && blocks.all(|(one, other)| is_same(one, other))
    }
}

/// Returns whether two blocks have the same contents. Most equal blocks are the same allocation.
fn is_same(one: &Bytes, other: &Bytes) -> bool {
    let (shorter, longer) = if one.len() < other.len() { (one, other) } else { (other, one) };
    let (same, rest) = longer.split_at(shorter.len());
    core::ptr::eq(same, &shorter[..]) && rest.is_empty()
        || same == &shorter[..] && rest.iter().all(|&byte| byte == 0)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::random::Random;

    /// Returns a position within the first four blocks, often at a block boundary.
    fn place(random: &mut Random) -> usize {
        random.below(33) as usize * 512
    }

    #[test]
    fn an_image_reads_as_plain_bytes_would() {
        for seed in 0..300 {
            let mut random = Random::new(seed, 0);
            let (mut image, mut bytes) = (Image::default(), Vec::<u8>::new());
            let (mut copy, mut copied) = (Image::default(), Vec::<u8>::new());
            for _ in 0..30 {
                let (at, length) = (place(&mut random), place(&mut random));
                match random.below(4) {
                    0 => {
                        image.resize(length);
                        bytes.resize(length, 0);
                    }
                    1 => {
                        let (from, end) = (at.min(length).min(bytes.len()), length.min(bytes.len()));
                        copy.copy_from(&image, from..end);
                        copied.resize(end.max(copied.len()), 0);
                        copied[from..end].copy_from_slice(&bytes[from..end]);
                    }
                    _ => {
                        let written = vec![random.below(3) as u8; length];
                        bytes.resize(bytes.len().max(at + length), 0);
                        bytes[at..at + length].copy_from_slice(&written);
                        image.put(at, &written.into());
                    }
                }
                assert!(image.get(0, usize::MAX) == bytes && image.len() == bytes.len(), "seed {seed}");
                assert!(copy.get(0, usize::MAX) == copied && copy.len() == copied.len(), "seed {seed}");
                assert_eq!(image == copy, bytes == copied, "seed {seed}");
                let from = at / BLOCK * BLOCK;
                let part = image.part(from, length);
                assert!(part.get(0, usize::MAX) == image.get(from, length), "seed {seed}");
            }
        }
    }
}
