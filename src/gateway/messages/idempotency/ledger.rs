//! The in-memory index of idempotency keys: their requests, and the journal lines with their outcomes. Logic without IO.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use ringmain_client::{Offset, ProducerIdentity, TopicId};

/// The lifetime of a key.
pub(crate) const KEY_TTL: Duration = Duration::from_hours(1);
/// Memory budget for keys, across all topics.
const BYTES_MAX: usize = 192 * 1024 * 1024;
/// The memory of a key besides its name: two entries in trees whose nodes may be half empty, plus allocator overhead.
const KEY_BYTES: usize = 2 * (size_of::<(Key, Entry)>() + size_of::<(i64, Key)>()) + 32;
/// Marks a line of a deleted journal. It sorts after every line of the next journal.
pub(super) const DELETED_JOURNAL_OFFSET: Offset = Offset(i64::MAX);

/// An idempotency key, scoped to a topic.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Key {
    pub(super) topic: TopicId,
    pub(super) name: Arc<str>,
}

/// A request whose records may be in flight.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Begun {
    /// The fingerprint of the body. Reusing the key with another body is an error.
    pub(super) fingerprint: u64,
    /// When the request arrived. It determines expiry, and is the default timestamp of the records.
    pub(super) at_ms: i64,
    /// The producer identity for every attempt, by which the broker detects duplicates.
    pub(super) identity: ProducerIdentity,
    /// The topic's partition count at the time, so that a retry maps each record to the same partition.
    pub(super) partitions: u32,
}

/// The result of claiming a key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Claim {
    /// The key is unused. The caller owns it until it is [released](Ledger::release).
    New,
    /// The request was begun and its outcome is unknown. The caller owns the key, and must send the records exactly as before.
    Retry(Begun),
    /// The request is complete; this journal line has the positions of its records.
    Done(Offset),
    /// The request is in progress.
    InProgress,
    /// The key was used for a different request.
    Reused,
    /// There are too many keys. Capacity frees up after this time.
    Full(Duration),
}

/// All keys of the last hour. It stores the journal line with a request's positions, not the positions, which may number thousands.
#[derive(Debug)]
pub(super) struct Ledger {
    entries: BTreeMap<Key, Entry>,
    /// Keys by start time, oldest first. A key in progress may be missing.
    by_start_time: BTreeSet<(i64, Key)>,
    /// Keys that have expired by the clock of the node that began them, which may be behind, ordered by when this node learned of them.
    /// They are kept for an hour from then, while there is capacity.
    late: BTreeSet<(i64, Key)>,
    /// The memory in use.
    bytes: usize,
    bytes_max: usize,
    /// Until this time an unknown key may be one that another node began and that was dropped for lack of capacity.
    incomplete_until_ms: i64,
    /// The journal topic that the line offsets refer to.
    journal: Option<TopicId>,
}

#[derive(Clone, Debug)]
struct Entry {
    fingerprint: u64,
    /// `None` until the journal has the key.
    begun: Option<Begun>,
    /// The delay between the recorded start time and when this node learned of the key.
    late_by_ms: u32,
    /// The first journal line with the records' positions, once there is one.
    positions: Option<Offset>,
    /// Whether a request with this key is in progress on this node.
    is_in_progress: bool,
}

impl Default for Ledger {
    fn default() -> Self {
        Self::of(BYTES_MAX)
    }
}

impl Ledger {
    /// Creates a ledger that uses at most `bytes_max` of memory.
    fn of(bytes_max: usize) -> Self {
        Self {
            entries: BTreeMap::new(),
            by_start_time: BTreeSet::new(),
            late: BTreeSet::new(),
            bytes: 0,
            bytes_max,
            incomplete_until_ms: i64::MIN,
            journal: None,
        }
    }

    /// Sets the journal's topic. If it differs from the previous one, that topic was deleted along with its lines.
    pub(super) fn handle_opened(&mut self, journal: TopicId) {
        let previous = self.journal.replace(journal);
        if previous.is_some_and(|previous| previous != journal) {
            let lines = self.entries.values_mut().filter_map(|entry| entry.positions.as_mut());
            lines.for_each(|line| *line = DELETED_JOURNAL_OFFSET);
        }
    }

    /// Returns the key in the form in which it was first sent. Some clients quote it, as the draft standard specifies, and others do not.
    pub(super) fn canonical_key(&self, key: Key) -> Key {
        // The user name may follow the key.
        let (name, user_suffix) = key.name.split_at(key.name.find(' ').unwrap_or(key.name.len()));
        let bare = name.strip_prefix('"').and_then(|name| name.strip_suffix('"'));
        let other =
            bare.map_or_else(|| format!("\"{name}\"{user_suffix}"), |bare| format!("{bare}{user_suffix}"));
        let other = Key { topic: key.topic, name: other.into() };
        if !self.entries.contains_key(&key) && self.entries.contains_key(&other) { other } else { key }
    }

    /// Claims a key for a request.
    pub(super) fn claim(&mut self, now_ms: i64, key: &Key, fingerprint: u64) -> Claim {
        self.remove_expired(now_ms);
        match self.entries.get_mut(key) {
            None => {
                self.ensure_capacity(key, self.local_bytes_max());
                if let Some(retry_in) = self.time_until_capacity(now_ms, key) {
                    return Claim::Full(retry_in);
                }
                let entry =
                    Entry { fingerprint, begun: None, late_by_ms: 0, positions: None, is_in_progress: true };
                self.add(key.clone(), entry);
                Claim::New
            }
            Some(entry) if entry.fingerprint != fingerprint => Claim::Reused,
            Some(Entry { positions: Some(line), .. }) => Claim::Done(*line),
            Some(Entry { is_in_progress: true, .. }) => Claim::InProgress,
            Some(entry) => {
                entry.is_in_progress = true;
                entry.begun.map_or(Claim::New, Claim::Retry)
            }
        }
    }

    /// Applies a journal line: the request was begun, and is complete if the line has `positions`. All nodes see lines in the same order, and
    /// the first line that begins a key wins.
    pub(super) fn apply_entry(&mut self, now_ms: i64, key: Key, begun: Begun, positions: Option<Offset>) {
        self.remove_expired(now_ms);
        let late_by_ms = u32::try_from(now_ms.saturating_sub(begun.at_ms).max(0)).unwrap_or(u32::MAX);
        if let Some(entry) = self.entries.get_mut(&key) {
            let first = entry.begun.filter(|first| begun.at_ms < expires_at_ms(first.at_ms));
            if let Some(first) = first {
                if first.identity == begun.identity {
                    entry.record_positions(positions);
                }
                return;
            }
            let before = entry.clone();
            (entry.fingerprint, entry.positions) = (begun.fingerprint, positions);
            (entry.begun, entry.late_by_ms) = (Some(begun), late_by_ms);
            self.forget_age(&key, &before);
        } else if !self.ensure_capacity(&key, self.bytes_max) {
            self.incomplete_until_ms = self.incomplete_until_ms.max(expires_at_ms(begun.at_ms.min(now_ms)));
            return;
        } else {
            let entry = Entry {
                fingerprint: begun.fingerprint,
                begun: Some(begun),
                late_by_ms,
                positions,
                is_in_progress: false,
            };
            self.add(key.clone(), entry);
        }
        self.by_start_time.insert((begun.at_ms, key));
    }

    /// Returns the journal's record of a key, and the line with its positions.
    pub(super) fn known(&self, key: &Key) -> Option<(Begun, Option<Offset>)> {
        let entry = self.entries.get(key)?;
        Some((entry.begun?, entry.positions))
    }

    /// Releases a key that was in progress on this node. `positions` is the line with its positions, if known.
    pub(super) fn release(&mut self, key: &Key, positions: Option<Offset>) {
        let Some(entry) = self.entries.get_mut(key) else { return };
        entry.is_in_progress = false;
        entry.record_positions(positions);
        match entry.begun {
            // The key may have expired meanwhile.
            Some(begun) => {
                self.by_start_time.insert((begun.at_ms, key.clone()));
            }
            None => self.remove(key),
        }
    }

    /// Returns how long until another key fits, or `None` if it fits now.
    fn time_until_capacity(&self, now_ms: i64, key: &Key) -> Option<Duration> {
        let is_full = self.bytes + bytes_of(key) > self.local_bytes_max();
        let oldest = self.by_start_time.first().map_or(now_ms, |(at_ms, _)| *at_ms);
        let free_at = if is_full { expires_at_ms(oldest) } else { now_ms };
        let left = free_at.max(self.incomplete_until_ms).saturating_sub(now_ms);
        u64::try_from(left).ok().filter(|&left| left > 0).map(Duration::from_millis)
    }

    /// Returns the memory limit for new local keys. The rest is for keys that other nodes begin before they learn that there are too many.
    fn local_bytes_max(&self) -> usize {
        self.bytes_max / 16 * 15
    }

    /// Returns whether another key fits in `bytes_max`, after evicting keys that have expired by another node's clock.
    fn ensure_capacity(&mut self, key: &Key, bytes_max: usize) -> bool {
        while self.bytes + bytes_of(key) > bytes_max
            && let Some((_, late)) = self.late.pop_first()
        {
            self.forget(&late);
        }
        self.bytes + bytes_of(key) <= bytes_max
    }

    fn add(&mut self, key: Key, entry: Entry) {
        self.bytes += bytes_of(&key);
        self.entries.insert(key, entry);
    }

    fn remove(&mut self, key: &Key) {
        if let Some(entry) = self.entries.remove(key) {
            self.bytes -= bytes_of(key);
            self.forget_age(key, &entry);
        }
    }

    fn forget_age(&mut self, key: &Key, entry: &Entry) {
        if let Some(begun) = entry.begun {
            self.by_start_time.remove(&(begun.at_ms, key.clone()));
            self.late.remove(&(entry.learned_at_ms(&begun), key.clone()));
        }
    }

    /// Removes a key. A key in progress is removed after its release.
    fn forget(&mut self, key: &Key) {
        if self.entries.get(key).is_some_and(|entry| !entry.is_in_progress) {
            self.remove(key);
        }
    }

    fn remove_expired(&mut self, now_ms: i64) {
        while let Some((at_ms, _)) = self.by_start_time.first()
            && expires_at_ms(*at_ms) <= now_ms
            && let Some((_, key)) = self.by_start_time.pop_first()
        {
            let learned_at_ms =
                self.entries.get(&key).and_then(|entry| Some(entry.learned_at_ms(&entry.begun?)));
            if let Some(learned_at_ms) =
                learned_at_ms.filter(|&learned_at_ms| expires_at_ms(learned_at_ms) > now_ms)
            {
                self.late.insert((learned_at_ms, key));
            } else {
                self.forget(&key);
            }
        }
        while let Some((learned_at_ms, _)) = self.late.first()
            && expires_at_ms(*learned_at_ms) <= now_ms
            && let Some((_, key)) = self.late.pop_first()
        {
            self.forget(&key);
        }
    }
}

impl Entry {
    /// Returns when this node learned of the request, but no earlier than the time in `begun`.
    fn learned_at_ms(&self, begun: &Begun) -> i64 {
        begun.at_ms.saturating_add(self.late_by_ms.into())
    }

    /// Records a line with the positions. The first such line wins, so that all nodes respond alike.
    fn record_positions(&mut self, line: Option<Offset>) {
        self.positions = self.positions.into_iter().chain(line).min();
    }
}

/// Returns the memory that a key takes.
fn bytes_of(key: &Key) -> usize {
    KEY_BYTES + key.name.len()
}

fn expires_at_ms(at_ms: i64) -> i64 {
    at_ms.saturating_add(KEY_TTL.as_millis() as i64)
}

#[cfg(test)]
mod tests {
    use ringmain_client::{ProducerEpoch, ProducerId};

    use super::*;

    const HOUR_MS: i64 = 3_600_000;

    fn key(name: &str) -> Key {
        Key { topic: TopicId([1; 16]), name: Arc::from(name) }
    }

    fn begun(at_ms: i64) -> Begun {
        begun_by(5, at_ms)
    }

    fn begun_by(producer: i64, at_ms: i64) -> Begun {
        let identity = ProducerIdentity { id: ProducerId(producer), epoch: ProducerEpoch(0) };
        Begun { fingerprint: 7, at_ms, identity, partitions: 3 }
    }

    #[test]
    fn a_key_is_new_then_under_way_then_done() {
        let mut ledger = Ledger::default();
        assert_eq!(ledger.claim(0, &key("a"), 7), Claim::New);
        assert_eq!(ledger.claim(1, &key("a"), 7), Claim::InProgress);
        assert_eq!(ledger.claim(1, &key("a"), 8), Claim::Reused);
        ledger.apply_entry(1, key("a"), begun(0), None);
        assert_eq!(ledger.claim(1, &key("a"), 7), Claim::InProgress);
        ledger.release(&key("a"), Some(Offset(40)));
        assert_eq!(ledger.claim(HOUR_MS - 1, &key("a"), 7), Claim::Done(Offset(40)));
        assert_eq!(ledger.claim(2, &Key { topic: TopicId([2; 16]), ..key("a") }, 7), Claim::New);
        assert_eq!(
            ledger.claim(HOUR_MS + 1, &key("a"), 8),
            Claim::New,
            "an hour later it is a key like any other"
        );
    }

    #[test]
    fn a_key_in_quotes_is_the_same_as_without() {
        let mut ledger = Ledger::default();
        assert_eq!(ledger.canonical_key(key("\"a\"")), key("\"a\""), "stored keys have this form");
        ledger.claim(0, &key("\"a\""), 7);
        ledger.claim(0, &key("b"), 7);
        assert_eq!(ledger.canonical_key(key("a")), key("\"a\""));
        assert_eq!(ledger.canonical_key(key("\"b\"")), key("b"));
        assert_eq!(ledger.canonical_key(key("c")), key("c"));
        ledger.claim(0, &key("\"a\" ann"), 7);
        assert_eq!(ledger.canonical_key(key("a ann")), key("\"a\" ann"));
    }

    #[test]
    fn a_key_is_known_for_an_hour_though_the_clock_of_another_node_is_behind() {
        let (mut ledger, now) = (Ledger::default(), 5 * HOUR_MS);
        ledger.apply_entry(now, key("a"), begun(now - HOUR_MS), Some(Offset(40)));
        for later in [1, HOUR_MS - 1] {
            assert_eq!(ledger.claim(now + later, &key("a"), 7), Claim::Done(Offset(40)));
        }
        assert_eq!(ledger.claim(now + HOUR_MS, &key("a"), 7), Claim::New);

        // The keys may also be old, as after a restart, and must not block new ones.
        let one = bytes_of(&key("000"));
        let mut ledger = Ledger::of(16 * one);
        for number in 0..16 {
            ledger.apply_entry(now + number, key(&format!("{number:03}")), begun(number), None);
        }
        assert_eq!(ledger.claim(now + 20, &key("new"), 7), Claim::New);
        assert_eq!((ledger.entries.len(), ledger.late.len(), ledger.bytes), (15, 14, 15 * one));
    }

    #[test]
    fn started_request_is_resent_unchanged() {
        let mut ledger = Ledger::default();
        ledger.apply_entry(5, key("a"), begun(5), None);
        assert_eq!(ledger.claim(6, &key("a"), 7), Claim::Retry(begun(5)));
        assert_eq!(ledger.claim(6, &key("a"), 7), Claim::InProgress);
        ledger.release(&key("a"), None);
        assert_eq!(ledger.claim(7, &key("a"), 7), Claim::Retry(begun(5)));
        assert_eq!(ledger.claim(8, &key("b"), 7), Claim::New);
        ledger.release(&key("b"), None);
        assert_eq!(ledger.claim(8, &key("b"), 9), Claim::New, "nothing was begun");
    }

    #[test]
    fn first_node_in_the_journal_wins_a_contested_key() {
        let mut ledger = Ledger::default();
        assert_eq!(ledger.claim(0, &key("a"), 7), Claim::New);
        ledger.apply_entry(10, key("a"), begun_by(1, 10), None);
        ledger.apply_entry(10, key("a"), begun_by(2, 9), None);
        assert_eq!(ledger.known(&key("a")), Some((begun_by(1, 10), None)));
        ledger.apply_entry(10, key("a"), begun_by(2, 9), Some(Offset(3)));
        ledger.apply_entry(10, key("a"), begun_by(1, 10), Some(Offset(4)));
        assert_eq!(ledger.known(&key("a")), Some((begun_by(1, 10), Some(Offset(4)))));
        ledger.apply_entry(10, key("a"), begun_by(1, 10), Some(Offset(5)));
        assert_eq!(
            ledger.known(&key("a")),
            Some((begun_by(1, 10), Some(Offset(4)))),
            "the first answer stays"
        );
        let another_use = begun_by(3, 10 + HOUR_MS);
        ledger.apply_entry(10, key("a"), another_use, None);
        assert_eq!(ledger.known(&key("a")), Some((another_use, None)));
    }

    #[test]
    fn lines_go_with_their_journal_and_keys_stay() {
        let mut ledger = Ledger::default();
        let (previous, next) = (TopicId([8; 16]), TopicId([9; 16]));
        ledger.handle_opened(previous);
        ledger.apply_entry(0, key("a"), begun(0), Some(Offset(5)));
        ledger.apply_entry(0, key("b"), begun(0), None);
        ledger.handle_opened(previous);
        assert_eq!(ledger.claim(1, &key("a"), 7), Claim::Done(Offset(5)));
        ledger.handle_opened(next);
        assert_eq!(
            ledger.claim(1, &key("a"), 7),
            Claim::Done(DELETED_JOURNAL_OFFSET),
            "something else stands there now"
        );
        assert_eq!(ledger.claim(1, &key("b"), 7), Claim::Retry(begun(0)));
        ledger.apply_entry(1, key("a"), begun(0), Some(Offset(6)));
        assert_eq!(ledger.claim(1, &key("a"), 7), Claim::Done(Offset(6)), "another node has written it anew");
    }

    #[test]
    fn keys_take_no_more_memory_than_they_may() {
        let one = bytes_of(&key("000"));
        let mut ledger = Ledger::of(16 * one);
        for number in 0..15 {
            let key = key(&format!("{number:03}"));
            assert_eq!(ledger.claim(number, &key, 7), Claim::New);
            ledger.apply_entry(number, key.clone(), begun(number), None);
            // This holds for any number of retries.
            (0..9).for_each(|_| ledger.release(&key, None));
        }
        assert_eq!((ledger.entries.len(), ledger.by_start_time.len(), ledger.bytes), (15, 15, 15 * one));
        let retry_in = Duration::from_millis(HOUR_MS as u64 - 20);
        assert_eq!(ledger.claim(20, &key("new"), 7), Claim::Full(retry_in));
        assert_eq!(ledger.claim(20, &key("003"), 7), Claim::Retry(begun(3)), "it is known all the same");

        // Other nodes started more requests before they learned of this. A key that does not fit must not be treated as new later.
        ledger.apply_entry(30, key("by"), begun(30), None);
        ledger.apply_entry(40, key("one"), begun(40), None);
        assert_eq!(ledger.entries.len(), 16);
        assert!(matches!(ledger.claim(HOUR_MS + 39, &key("one"), 7), Claim::Full(_)));
        assert_eq!(ledger.claim(HOUR_MS + 40, &key("one"), 7), Claim::New);
        ledger.release(&key("one"), None);
        ledger.release(&key("003"), None);
        assert_eq!(ledger.claim(HOUR_MS + 41, &key("two"), 7), Claim::New);
        assert_eq!((ledger.entries.len(), ledger.by_start_time.len(), ledger.bytes), (1, 0, one));
    }
}
