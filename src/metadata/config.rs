//! Topic settings under Kafka's own keys: which have an effect, what they take, and what they mean to the data path.

mod differences;
mod known_keys;
mod nearest;

use std::borrow::Cow;
use std::collections::BTreeMap;

use ringmain_shard::store::{CompactionLimits, PartitionLimits};
use ringmain_wal::commit::FlushBound;
use ringmain_wire::batch::TimestampType;
use ringmain_wire::native::messages::ConfigEntry;

pub use differences::difference;
use known_keys::{Expected, LONG_MAX, SETTINGS, Setting, WITHOUT_EFFECT};
use nearest::nearest;

/// Default of `max.message.bytes`, Kafka's own.
pub const MAX_MESSAGE_BYTES_DEFAULT: u32 = 1_048_588;

/// Largest batch, whatever `max.message.bytes` says: what one log entry takes.
pub const MAX_MESSAGE_BYTES_LIMIT: u32 = 16 * 1024 * 1024;

/// Smallest `segment.bytes`: smaller files would cost more in names and syncs than their records.
pub const SEGMENT_BYTES_MIN: u64 = 1024 * 1024;

/// Longest key that a message repeats, or that is compared with the known ones: a key can be as long as a request.
const KEY_BYTES_TOLD_MAX: usize = 64;

/// What all settings of a topic mean. Defaults are Kafka's own.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct SettingsInForce {
    /// To its records on each node.
    pub records: TopicSettings,
    /// Copies that have to have a record before a producer with acks=all is told (`min.insync.replicas`); more than half of them
    /// in any case.
    pub min_insync_replicas: u32,
    /// What becomes of old records (`cleanup.policy`).
    pub cleanup: Cleanup,
    /// How they are compacted, if they are (`min.compaction.lag.ms`, `max.compaction.lag.ms`, `min.cleanable.dirty.ratio`,
    /// `delete.retention.ms`).
    pub compaction: CompactionLimits,
    /// `cleanup.policy` is the empty list: nothing is deleted or compacted, whatever `cleanup` and the retention say.
    pub keeps_everything: bool,
}

/// What becomes of old records (`cleanup.policy`).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cleanup {
    /// They go by age and size.
    Delete,
    /// Those go that a later one of the same key replaces.
    Compact,
    /// Both.
    Both,
}

/// What a topic's settings mean to its records on each node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TopicSettings {
    /// Largest batch, in bytes (`max.message.bytes`).
    pub max_message_bytes: u32,
    /// Age in milliseconds at which records may go (`retention.ms`); `None` keeps them for ever.
    pub retention_ms: Option<u64>,
    /// Bytes of a partition beyond which its oldest records may go (`retention.bytes`); `None` is no limit.
    pub retention_bytes: Option<u64>,
    /// Bytes at which a segment is sealed (`segment.bytes`).
    pub segment_bytes: u64,
    /// Age in milliseconds at which a segment is sealed (`segment.ms`).
    pub segment_ms: u64,
    /// Whose clock gives records their time (`message.timestamp.type`).
    pub timestamp_type: TimestampType,
    /// Milliseconds by which the time of a record may be ahead of the broker's clock (`message.timestamp.after.max.ms`).
    pub timestamp_after_max_ms: u64,
    /// Milliseconds by which it may be behind (`message.timestamp.before.max.ms`).
    pub timestamp_before_max_ms: u64,
    /// So many records are synced (`flush.messages`).
    pub flush_messages: u64,
    /// Milliseconds after which records are synced (`flush.ms`).
    pub flush_ms: u64,
}

/// Kafka's name for the number of copies that have to be in sync.
pub const IN_SYNC_MIN: &str = "min.insync.replicas";
/// A key that Kafka takes and lists only for topics that have set it.
pub const INTERNAL_SEGMENT_BYTES: &str = "internal.segment.bytes";
const CLEANUP_POLICY: &str = "cleanup.policy";
const DIRTY_RATIO: &str = "min.cleanable.dirty.ratio";
/// Kafka's names for how long compaction leaves records alone, and when it takes them at the latest.
const LAG_MIN: &str = "min.compaction.lag.ms";
const LAG_MAX: &str = "max.compaction.lag.ms";
/// The value of `flush.messages` and `flush.ms` that says nothing.
const FLUSH_UNSET: u64 = i64::MAX.unsigned_abs();
/// The value of the limits for times of records that allows all of them.
pub(crate) const TIME_UNLIMITED: u64 = i64::MAX.unsigned_abs();
/// What `flush.ms` is taken for where only `flush.messages` is set: few records do not wait for ever.
const FLUSH_MS_WITH_MESSAGES: u64 = 1_000;

impl Default for TopicSettings {
    fn default() -> Self {
        Self {
            max_message_bytes: MAX_MESSAGE_BYTES_DEFAULT,
            retention_ms: Some(604_800_000),
            retention_bytes: None,
            segment_bytes: 1_073_741_824,
            segment_ms: 604_800_000,
            timestamp_type: TimestampType::CreateTime,
            timestamp_after_max_ms: TIME_UNLIMITED,
            timestamp_before_max_ms: TIME_UNLIMITED,
            flush_messages: FLUSH_UNSET,
            flush_ms: FLUSH_UNSET,
        }
    }
}

impl Default for SettingsInForce {
    fn default() -> Self {
        Self {
            records: TopicSettings::default(),
            min_insync_replicas: 1,
            cleanup: Cleanup::Delete,
            compaction: CompactionLimits::default(),
            keeps_everything: false,
        }
    }
}

impl SettingsInForce {
    /// The meaning of settings by Kafka's key. Each was [checked](check) before it was decided; one that this version
    /// cannot read is another version's, and counts as not set.
    pub fn of(configs: &BTreeMap<String, String>) -> Self {
        let mut settings = Self::default();
        for (key, value) in configs {
            if let Some(known) = find(key) {
                // What cannot be read changes nothing.
                let _ = (known.read)(&mut settings, &normalized(key, value));
            }
        }
        settings
    }

    /// How partitions of the topic are kept.
    #[must_use]
    pub fn limits(&self) -> PartitionLimits {
        let deletes = self.cleanup != Cleanup::Compact && !self.keeps_everything;
        let TopicSettings { segment_bytes, segment_ms, retention_ms, retention_bytes, .. } = self.records;
        PartitionLimits {
            segment_bytes,
            segment_ms,
            retention_ms: retention_ms.filter(|_| deletes),
            retention_bytes: retention_bytes.filter(|_| deletes),
            flush: self.records.flush(),
            compaction: self.is_compacted().then_some(self.compaction),
        }
    }

    /// Whether a later record of the same key replaces one: then each needs a key.
    #[must_use]
    pub const fn is_compacted(&self) -> bool {
        matches!(self.cleanup, Cleanup::Compact | Cleanup::Both)
    }

    /// Within how many milliseconds a value is gone whose key was deleted or has another one since; the time that compaction takes comes
    /// on top. `None` where nothing limits that.
    #[must_use]
    pub fn replaced_gone_within_ms(&self) -> Option<u64> {
        let CompactionLimits { lag_ms, lag_max_ms, dirty_parts, .. } = self.compaction;
        let segment_ms = self.records.segment_ms;
        let compactable_ms = segment_ms.min(lag_max_ms).saturating_add(lag_ms);
        // Else it waits until enough is new.
        let compacted_ms = if dirty_parts == 0 { compactable_ms } else { compactable_ms.max(lag_max_ms) };
        // A segment goes by age with its newest record.
        let deleted_ms = self.limits().retention_ms.map(|age_ms| age_ms.saturating_add(segment_ms));
        let within_ms = compacted_ms.min(deleted_ms.unwrap_or(u64::MAX));
        Some(within_ms).filter(|&within_ms| self.is_compacted() && within_ms < LONG_MAX)
    }

    /// The same for people; `None` where nothing is compacted.
    #[must_use]
    pub fn replaced(&self) -> Option<String> {
        let words = || match self.replaced_gone_within_ms() {
            Some(within_ms) => format!("gone within {}", length_of_time(within_ms)),
            None => {
                let ratio = f64::from(self.compaction.dirty_parts) / 10_000.0;
                format!("gone once more than {ratio} % of a partition is new; {LAG_MAX} sets a time")
            }
        };
        self.is_compacted().then(words)
    }

    /// What an acknowledgement means, for people, where partitions have several copies or one.
    #[must_use]
    pub fn durability(&self, is_replicated: bool) -> String {
        let Some(FlushBound { records, within_ns }) = self.limits().flush_of(is_replicated) else {
            return "synced before acknowledged".to_owned();
        };
        let ms = within_ns / 1_000_000;
        let records = if records == FLUSH_UNSET { "all".to_owned() } else { format!("fewer than {records}") };
        format!("written before acknowledged, a loss of power takes {records} records of the last {ms} ms")
    }

    /// Every setting that has an effect, by Kafka's key, with the value that is in force.
    pub fn values(&self) -> impl Iterator<Item = (&'static str, String)> {
        SETTINGS.iter().map(|setting| (setting.key, (setting.show)(self)))
    }
}

impl TopicSettings {
    /// The part of [`SettingsInForce::of`] that concerns records.
    pub fn of(configs: &BTreeMap<String, String>) -> Self {
        SettingsInForce::of(configs).records
    }

    /// What of acknowledged records may wait for a sync; `None`: nothing, which is the default. Kafka's default is to wait
    /// for ever.
    #[must_use]
    pub fn flush(&self) -> Option<FlushBound> {
        let Self { flush_messages, flush_ms, .. } = *self;
        if flush_messages == 1 || flush_ms == 0 || flush_messages.min(flush_ms) == FLUSH_UNSET {
            return None;
        }
        let within_ms = if flush_ms == FLUSH_UNSET { FLUSH_MS_WITH_MESSAGES } else { flush_ms };
        Some(FlushBound { records: flush_messages, within_ns: within_ms.saturating_mul(1_000_000) })
    }
}

/// Whether a setting is taken.
///
/// # Errors
/// The reason and behind a semicolon the remedy, for people: an unknown key, or a value that Kafka refuses too.
pub fn check(entry: &ConfigEntry) -> Result<(), String> {
    let (key, value) = (entry.key.as_str(), &*normalized(&entry.key, &entry.value));
    let checked = if let Some(setting) = find(key) {
        (setting.read)(&mut SettingsInForce::default(), value)
    } else if let Some(setting) = WITHOUT_EFFECT.iter().find(|setting| setting.key == key) {
        (setting.check)(value)
    } else {
        return Err(unknown(key));
    };
    checked.map_err(|Expected(expected)| format!("{key} is {expected}, not {:?}", shortened(value)))
}

/// A value as it is stored. Kafka also takes white space around values, and Java's other ways to write numbers, which earlier releases
/// of this broker would take for an unset value.
pub fn normalized<'a>(key: &str, value: &'a str) -> Cow<'a, str> {
    let value = value.trim_matches(|character| character <= ' ');
    if key == DIRTY_RATIO {
        let number = value.strip_suffix(['d', 'D', 'f', 'F']).filter(|number| number.parse::<f64>().is_ok());
        return number.unwrap_or(value).into();
    }
    value.parse::<i64>().map_or(value.into(), |number| number.to_string().into())
}

/// Whether these settings have an empty `cleanup.policy`. Releases before metadata level 6 would take that for unset, and delete records.
pub(super) fn has_empty_policy(configs: &[ConfigEntry]) -> bool {
    configs.iter().any(|entry| entry.key == CLEANUP_POLICY && entry.value.is_empty())
}

/// Whether settings that were each checked go together.
///
/// # Errors
/// The reason and behind a semicolon the remedy, for people.
pub fn check_together(configs: &BTreeMap<String, String>) -> Result<(), String> {
    let CompactionLimits { lag_ms, lag_max_ms, .. } = SettingsInForce::of(configs).compaction;
    if lag_ms <= lag_max_ms {
        return Ok(());
    }
    Err(format!("{LAG_MIN}={lag_ms} is more than {LAG_MAX}={lag_max_ms}; use {lag_max_ms} at most"))
}

/// In the largest unit that gives a whole number.
fn length_of_time(ms: u64) -> String {
    let units = [(86_400_000, "day"), (3_600_000, "hour"), (60_000, "minute"), (1_000, "second")];
    let (count, unit) = units
        .into_iter()
        .find(|(unit_ms, _)| ms > 0 && ms.is_multiple_of(*unit_ms))
        .map_or((ms, "millisecond"), |(unit_ms, unit)| (ms / unit_ms, unit));
    format!("{count} {unit}{}", if count == 1 { "" } else { "s" })
}

/// Whether a setting can be put back to its default.
///
/// # Errors
/// As those of [`check`] for the key.
pub fn check_key(key: &str) -> Result<(), String> {
    if keys().any(|known| known == key) { Ok(()) } else { Err(unknown(key)) }
}

/// All that Kafka has.
fn keys() -> impl Iterator<Item = &'static str> {
    let without_effect = WITHOUT_EFFECT.iter().map(|setting| setting.key);
    SETTINGS.iter().map(|setting| setting.key).chain(without_effect)
}

fn find(key: &str) -> Option<&'static Setting> {
    SETTINGS.iter().find(|setting| setting.key == key)
}

fn unknown(key: &str) -> String {
    let meant = if key.len() <= KEY_BYTES_TOLD_MAX { nearest(key, keys()) } else { None };
    let remedy = match meant {
        Some(meant) => format!("did you mean {meant}?"),
        None => {
            let with_effect: Vec<_> = SETTINGS.iter().map(|setting| setting.key).collect();
            format!("this version has {}", with_effect.join(", "))
        }
    };
    format!("{:?} is not a topic setting; {remedy}", shortened(key))
}

fn shortened(text: &str) -> String {
    match text.char_indices().nth(KEY_BYTES_TOLD_MAX) {
        Some((end, _)) => format!("{}\u{2026}", &text[..end]),
        None => text.to_owned(),
    }
}

#[cfg(test)]
mod tests;
