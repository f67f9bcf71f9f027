//! Finds the keys that cause most of a partition's work by sampling a few records of each batch.

use ringmain_wire::native::hot::FrequentKey;

use super::{BATCH_WORK, thousandths};

/// Longer keys are truncated to this prefix.
const PREFIX_BYTES: usize = 64;
/// Maximum number of records sampled per batch.
const SAMPLES_MAX: u32 = 4;
/// The number of keys tracked per partition. Every key with more than `1 / TRACKED_KEYS_MAX` of the work is among them.
const TRACKED_KEYS_MAX: usize = 12;
/// Maximum number of keys reported.
const REPORTED_KEYS_MAX: usize = 5;
/// Keys with a smaller fraction of the work are not reported, because they may be tracked by chance.
const REPORTED_KEY_FRACTION_MIN: f64 = 0.05;
/// The minimum number of samples for a meaningful report.
const SAMPLES_MIN: f64 = 20.0;

/// A key, or its absence.
#[derive(Clone, Copy, Debug)]
struct Key {
    /// The length and checksum that identify the key.
    fingerprint: Option<(u32, u32)>,
    head: [u8; PREFIX_BYTES],
}

impl Key {
    const NONE: Self = Self { fingerprint: None, head: [0; PREFIX_BYTES] };

    fn of(bytes: &[u8]) -> Self {
        let (mut head, kept) = ([0; PREFIX_BYTES], bytes.len().min(PREFIX_BYTES));
        head[..kept].copy_from_slice(&bytes[..kept]);
        let length = u32::try_from(bytes.len()).unwrap_or(u32::MAX);
        Self { fingerprint: Some((length, ringmain_wire::crc::checksum(bytes))), head }
    }
}

/// The keys sampled from the most recently read batch.
#[derive(Debug)]
pub struct Sample {
    /// Each key with the size of its record's key and value.
    keys: [(Key, usize); SAMPLES_MAX as usize],
    taken: usize,
    /// The index of the next record to sample; `stride` is the distance between samples.
    next: u32,
    stride: u32,
    random: u32,
}

impl Default for Sample {
    fn default() -> Self {
        Self { keys: [(Key::NONE, 0); SAMPLES_MAX as usize], taken: 0, next: 0, stride: 1, random: 0 }
    }
}

impl Sample {
    /// Starts sampling a batch of `records` records. The first sample's index is random, because keys often repeat in cycles.
    pub fn begin(&mut self, records: u32) {
        self.random = self.random.wrapping_mul(1_664_525).wrapping_add(1_013_904_223);
        self.stride = records.div_ceil(SAMPLES_MAX).max(1);
        (self.taken, self.next) = (0, (self.random >> 8) % self.stride);
    }

    /// Offers the key and value of the record at index `position` for sampling.
    #[inline]
    pub fn offer(&mut self, index: u32, key: Option<&[u8]>, value: Option<&[u8]>) {
        if index == self.next
            && let Some(sample) = self.keys.get_mut(self.taken)
        {
            *sample =
                (key.map_or(Key::NONE, Key::of), key.map_or(0, <[u8]>::len) + value.map_or(0, <[u8]>::len));
            self.taken += 1;
            self.next = self.next.saturating_add(self.stride);
        }
    }
}

#[derive(Clone, Copy, Debug)]
struct KeyCounter {
    key: Key,
    /// The key's work plus that of the keys it has evicted.
    rank: f64,
    work: f64,
}

/// Counts keys in constant space: a new key evicts the rarest (Space-Saving, by Metwally, Agrawal and El Abbadi).
#[derive(Clone, Debug)]
pub struct FrequentKeys {
    counted: [KeyCounter; TRACKED_KEYS_MAX],
    used: usize,
    work: f64,
    samples: f64,
}

impl FrequentKeys {
    pub(super) const NONE: Self = Self {
        counted: [KeyCounter { key: Key::NONE, rank: 0.0, work: 0.0 }; TRACKED_KEYS_MAX],
        used: 0,
        work: 0.0,
        samples: 0.0,
    };

    pub(super) fn clear(&mut self) {
        (self.used, self.work, self.samples) = (0, 0.0, 0.0);
    }

    pub(super) fn add(&mut self, sample: &Sample) {
        for (key, bytes) in &sample.keys[..sample.taken] {
            // Each sample represents the skipped records, and bears its part of the batch's fixed cost.
            let work = f64::from(sample.stride) * *bytes as f64 + BATCH_WORK as f64 / sample.taken as f64;
            let counted = self.index_of(key);
            counted.rank += work;
            counted.work += work;
            self.work += work;
            self.samples += 1.0;
        }
    }

    fn index_of(&mut self, key: &Key) -> &mut KeyCounter {
        if let Some(known) =
            self.counted[..self.used].iter().position(|known| known.key.fingerprint == key.fingerprint)
        {
            return &mut self.counted[known];
        }
        if self.used < TRACKED_KEYS_MAX {
            self.counted[self.used].rank = 0.0;
            self.used += 1;
        }
        let rarest =
            self.counted[..self.used].iter_mut().min_by(|one, other| one.rank.total_cmp(&other.rank));
        let rarest = rarest.expect("one place is in use at least");
        (rarest.key, rarest.work) = (*key, 0.0);
        rarest
    }

    /// Decays all counts by the factor `kept`.
    pub(super) fn fade(&mut self, kept: f64) {
        for counted in &mut self.counted[..self.used] {
            counted.rank *= kept;
            counted.work *= kept;
        }
        self.work *= kept;
        self.samples *= kept;
    }

    /// Returns whether one key has at least half of the work. Records without a key have none in common.
    pub(super) fn has_dominant_key(&self) -> bool {
        let is_dominant =
            |counted: &KeyCounter| counted.key.fingerprint.is_some() && 2.0 * counted.work >= self.work;
        self.samples >= SAMPLES_MIN && self.counted[..self.used].iter().any(is_dominant)
    }

    /// Returns the frequent keys, most frequent first.
    pub fn report(&self) -> Vec<FrequentKey> {
        if self.samples < SAMPLES_MIN {
            return Vec::new();
        }
        let is_reported = |counted: &&KeyCounter| counted.work >= REPORTED_KEY_FRACTION_MIN * self.work;
        let reported =
            self.counted[..self.used].iter().filter(is_reported).map(|KeyCounter { key, work, .. }| {
                let length = key.fingerprint.map_or(0, |(length, _)| length);
                let head = key.fingerprint.map(|_| key.head[..PREFIX_BYTES.min(length as usize)].to_vec());
                FrequentKey { head, length, share: thousandths(*work, self.work) }
            });
        let mut reported: Vec<FrequentKey> = reported.collect();
        reported.sort_by_key(|key| core::cmp::Reverse(key.share));
        reported.truncate(REPORTED_KEYS_MAX);
        reported
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the frequent keys reported after `batches` batches, whose records are numbered consecutively.
    fn reported(batches: u32, records: u32, key_of: impl Fn(u32) -> Option<Vec<u8>>) -> Vec<FrequentKey> {
        let (mut keys, mut sample) = (FrequentKeys::NONE, Sample::default());
        for batch in 0..batches {
            sample.begin(records);
            (0..records).for_each(|position| {
                sample.offer(position, key_of(batch * records + position).as_deref(), Some(&[7; 1_000]));
            });
            keys.add(&sample);
        }
        keys.report()
    }

    #[test]
    fn a_key_of_every_fourth_record_is_found_among_thousands_in_batches_of_any_size() {
        let key_of = |number: u32| {
            Some(if number.is_multiple_of(4) { b"sale".to_vec() } else { number.to_be_bytes().to_vec() })
        };
        for records in [1, 3, 4, 5, 16, 64, 1_000] {
            let found = reported(1_000, records, key_of);
            assert_eq!(found.len(), 1, "{records}: {found:?}");
            assert_eq!(found[0].head.as_deref(), Some(&b"sale"[..]));
            assert!((200..=300).contains(&found[0].share), "{records}: {found:?}");
        }
    }

    #[test]
    fn few_large_records_outweigh_many_small_ones() {
        let (mut keys, mut sample) = (FrequentKeys::NONE, Sample::default());
        let large = vec![7; 100_000];
        for _ in 0..100 {
            sample.begin(100);
            (0..100).for_each(|position| sample.offer(position, None, Some(&[7; 10])));
            keys.add(&sample);
            sample.begin(1);
            sample.offer(0, Some(b"scan"), Some(&large));
            keys.add(&sample);
        }
        let first = keys.report().remove(0);
        assert_eq!((first.head.as_deref(), first.share), (Some(&b"scan"[..]), 953));
    }

    #[test]
    fn no_key_is_named_where_all_differ_or_too_few_were_seen() {
        assert_eq!(reported(1_000, 10, |number| Some(number.to_be_bytes().to_vec())), []);
        assert_eq!(reported(1, 1_000, |number| Some(number.to_be_bytes().to_vec())), []);
    }

    #[test]
    fn long_keys_are_truncated_but_distinguished_and_the_empty_key_counts() {
        let long = |last: u8| Some([&[b'k'; 99][..], &[last]].concat());
        let found = reported(400, 1, |number| {
            [long(0), long(1), None, Some(Vec::new())][number as usize % 4].clone()
        });
        let mut found: Vec<_> =
            found.iter().map(|key| (key.head.as_ref().map(Vec::len), key.length, key.share)).collect();
        found.sort_unstable();
        assert_eq!(found, [(None, 0, 248), (Some(0), 0, 248), (Some(64), 100, 252), (Some(64), 100, 252)]);
    }
}
