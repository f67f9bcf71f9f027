//! Topic settings under Kafka's keys: which ones have an effect, which values they accept, and how they configure the data path.

mod differences;
pub mod keyed;
mod known_keys;
pub mod originals;
mod suggestions;
mod tier;
pub mod validation;

use std::borrow::Cow;
use std::collections::BTreeMap;

use ringmain_base::limits::{CompactionLimits, ERASED_WITHIN, PartitionLimits};
use ringmain_wal::commit::FlushBound;
use ringmain_wire::batch::TimestampType;
use ringmain_wire::native::messages::ConfigEntry;

pub use differences::difference;
use known_keys::{Expected, IGNORED_SETTINGS, LONG_MAX, SETTINGS, Setting};
use suggestions::nearest;
pub use tier::{CopyLag, TierSettings};

/// The default of `max.message.bytes`, as in Kafka.
pub const MAX_MESSAGE_BYTES_DEFAULT: u32 = 1_048_588;

/// The maximum batch size regardless of `max.message.bytes`: the capacity of one log entry.
pub const MAX_MESSAGE_BYTES_LIMIT: u32 = 16 * 1024 * 1024;

/// The minimum `segment.bytes`. Smaller files would cost more in directory entries and syncs than their records do.
pub const SEGMENT_BYTES_MIN: u64 = 1024 * 1024;

/// The maximum length of a key that is quoted in a message or compared with the known keys. A key can be as long as a request.
const QUOTED_KEY_BYTES_MAX: usize = 64;

/// The parsed settings of a topic. The defaults are Kafka's.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SettingsInForce {
    /// The settings that apply to the topic's records on each node.
    pub records: TopicSettings,
    /// The number of replicas that must have a record before it is acknowledged with acks=all (`min.insync.replicas`). A majority is
    /// required in any case.
    pub min_insync_replicas: u32,
    /// How old records are cleaned up (`cleanup.policy`).
    pub cleanup: Cleanup,
    /// The limits for compaction, if it is enabled (`min.compaction.lag.ms`, `max.compaction.lag.ms`, `min.cleanable.dirty.ratio`,
    /// `delete.retention.ms`).
    pub compaction: CompactionLimits,
    /// `cleanup.policy` is the empty list: nothing is deleted or compacted, regardless of `cleanup` and the retention limits.
    pub keeps_everything: bool,
    /// The settings for the tier.
    pub tier: TierSettings,
    /// `read.only`: producers are refused, and queues deliver no jobs.
    pub is_read_only: bool,
    /// `encryption`: records are stored encrypted.
    pub is_encrypted: bool,
    /// `errors.deadletterqueue.group.enable`: share groups may write dead letters.
    pub accepts_dead_letters: bool,
    /// The settings for conditions, the key index and schedules.
    pub keys: keyed::KeySettings,
    /// The settings for schema validation.
    pub validation: validation::Validation,
}

/// How old records are cleaned up (`cleanup.policy`).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cleanup {
    /// Records are deleted by age and size.
    Delete,
    /// Records are removed once a later record has the same key.
    Compact,
    /// Records are both deleted and compacted.
    Both,
}

/// The settings that apply to a topic's records on each node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TopicSettings {
    /// Largest batch, in bytes (`max.message.bytes`).
    pub max_message_bytes: u32,
    /// Age in milliseconds at which records may be deleted (`retention.ms`); `None` keeps them forever.
    pub retention_ms: Option<u64>,
    /// Partition size in bytes above which the oldest records may be deleted (`retention.bytes`); `None` means no limit.
    pub retention_bytes: Option<u64>,
    /// Bytes at which a segment is sealed (`segment.bytes`).
    pub segment_bytes: u64,
    /// Age in milliseconds at which a segment is sealed (`segment.ms`).
    pub segment_ms: u64,
    /// Whether the producer or the broker sets record timestamps (`message.timestamp.type`).
    pub timestamp_type: TimestampType,
    /// Milliseconds by which a record's timestamp may be ahead of the broker's clock (`message.timestamp.after.max.ms`).
    pub timestamp_after_max_ms: u64,
    /// Milliseconds by which a record's timestamp may be behind the broker's clock (`message.timestamp.before.max.ms`).
    pub timestamp_before_max_ms: u64,
    /// The number of records after which they are synced (`flush.messages`).
    pub flush_messages: u64,
    /// Milliseconds after which records are synced (`flush.ms`).
    pub flush_ms: u64,
}

/// Kafka's key for the minimum number of in-sync replicas.
pub const IN_SYNC_MIN: &str = "min.insync.replicas";
/// A key that Kafka accepts, but lists only for topics that have set it.
pub const INTERNAL_SEGMENT_BYTES: &str = "internal.segment.bytes";
/// The key of the setting that refuses producers. Kafka has none.
pub const READ_ONLY: &str = "read.only";
/// The key of the setting that encrypts records. Kafka has none.
pub const ENCRYPTION: &str = "encryption";
/// The key of the setting that lists a topic's [originals](crate::inherited_acls). Kafka has none.
pub const ACL_INHERIT_FROM: &str = "acl.inherit.from";
/// The key of the setting that [closes](crate::closed_topics) a topic. Kafka has none.
pub const ACL_CLOSED: &str = "acl.closed";
/// The key of the setting that lets share groups write dead letters to a topic.
pub const DEAD_LETTERS: &str = "errors.deadletterqueue.group.enable";
/// The setting with the journals that list a dead-letter topic's redriven letters under its former names.
pub const REDRIVE_JOURNALS: &str = "redrive.journals";
/// The key of the topic that receives a group's dead letters.
pub const DEAD_LETTER_TOPIC: &str = "errors.deadletterqueue.topic.name";
const ERASED_WITHIN_MS: u64 = ERASED_WITHIN.as_secs() * 1_000;
/// Kafka's keys for the delay of uploads to the tier.
pub(crate) const COPY_LAG_MS: &str = "remote.copy.lag.ms";
pub(crate) const COPY_LAG_BYTES: &str = "remote.copy.lag.bytes";
const CLEANUP_POLICY: &str = "cleanup.policy";
const DIRTY_RATIO: &str = "min.cleanable.dirty.ratio";
/// Kafka's keys for the minimum and maximum age at which records are compacted.
const LAG_MIN: &str = "min.compaction.lag.ms";
const LAG_MAX: &str = "max.compaction.lag.ms";
/// The value of `flush.messages` and `flush.ms` that means unset.
const FLUSH_UNSET: u64 = i64::MAX.unsigned_abs();
/// The value of the timestamp limits that allows any timestamp.
pub(crate) const TIME_UNLIMITED: u64 = i64::MAX.unsigned_abs();
/// The `flush.ms` assumed if only `flush.messages` is set, so that a few records do not stay unsynced forever.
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
            tier: TierSettings::default(),
            is_read_only: false,
            is_encrypted: false,
            accepts_dead_letters: false,
            keys: keyed::KeySettings::default(),
            validation: validation::Validation::default(),
        }
    }
}

impl SettingsInForce {
    /// Parses settings given by Kafka's keys. Each was [checked](check) before it was decided, so one that cannot be parsed comes from
    /// another version and counts as unset.
    pub fn of(configs: &BTreeMap<String, String>) -> Self {
        let mut settings = Self::default();
        let implied = implied(configs).map(|(key, value)| (key as &str, value as &str));
        for (key, value) in implied.chain(configs.iter().map(|(key, value)| (&**key, &**value))) {
            if let Some(known) = find(key) {
                // A value that cannot be parsed is ignored.
                let _ = (known.read)(&mut settings, &normalized(key, value));
            }
        }
        if settings.keys.has_index {
            let tombstone_ms = &mut settings.compaction.delete_retention_ms;
            *tombstone_ms = keyed::TOMBSTONE_MS_MIN.max(*tombstone_ms);
        }
        settings
    }

    /// Returns the storage limits for the topic's partitions.
    #[must_use]
    pub fn limits(&self) -> PartitionLimits {
        let deletes = self.cleanup != Cleanup::Compact && !self.keeps_everything;
        let TopicSettings { segment_bytes, segment_ms, retention_ms, retention_bytes, .. } = self.records;
        PartitionLimits {
            segment_bytes,
            segment_ms,
            retention_ms: retention_ms.filter(|_| deletes),
            retention_bytes: retention_bytes.filter(|_| deletes),
            // A loss of power would hand out an offset again that a writer has seen.
            flush: self.records.flush().filter(|_| !self.keys.is_used()),
            // Older releases and a mirror's source allow the combination.
            compaction: (self.is_compacted() && !self.accepts_dead_letters).then_some(self.compaction),
            ..PartitionLimits::default()
        }
    }

    /// Returns whether the topic is compacted, in which case every record needs a key.
    #[must_use]
    pub const fn is_compacted(&self) -> bool {
        matches!(self.cleanup, Cleanup::Compact | Cleanup::Both)
    }

    /// Returns the maximum time in milliseconds until a deleted or overwritten value is in no file of a running node. `None` if there is no
    /// bound.
    #[must_use]
    pub fn replaced_gone_within_ms(&self) -> Option<u64> {
        self.replaced_erased_within_ms().map(|within_ms| within_ms.saturating_add(ERASED_WITHIN_MS))
    }

    /// Returns the maximum time in milliseconds until compaction or retention is due to erase such a value.
    fn replaced_erased_within_ms(&self) -> Option<u64> {
        let CompactionLimits { lag_ms, lag_max_ms, dirty_parts, .. } = self.compaction;
        let segment_ms = self.records.segment_ms;
        let compactable_ms = segment_ms.min(lag_max_ms).saturating_add(lag_ms);
        // With a nonzero dirty ratio, compaction waits until enough of the partition is new.
        let compacted_ms = if dirty_parts == 0 { compactable_ms } else { compactable_ms.max(lag_max_ms) };
        // Retention deletes a segment once its newest record is old enough.
        let deleted_ms = self.limits().retention_ms.map(|age_ms| age_ms.saturating_add(segment_ms));
        let within_ms = compacted_ms.min(deleted_ms.unwrap_or(u64::MAX));
        Some(within_ms).filter(|&within_ms| self.limits().compaction.is_some() && within_ms < LONG_MAX)
    }

    /// Describes for users when overwritten values are removed. `None` if the topic is not compacted.
    #[must_use]
    pub fn replaced(&self) -> Option<String> {
        let message = || match self.replaced_erased_within_ms() {
            Some(within_ms) => {
                let [erased, gone] = [within_ms, ERASED_WITHIN_MS].map(format_whole_duration);
                format!("erased within {erased}, and gone from the disks {gone} later")
            }
            None => {
                let ratio = f64::from(self.compaction.dirty_parts) / 10_000.0;
                format!("gone once more than {ratio} % of a partition is new; {LAG_MAX} sets a time")
            }
        };
        self.limits().compaction.is_some().then(message)
    }

    /// Describes for users what an acknowledgement guarantees, for replicated or unreplicated partitions.
    #[must_use]
    pub fn durability(&self, is_replicated: bool) -> String {
        let Some(FlushBound { records, within_ns }) = self.limits().flush_bound(is_replicated) else {
            return "synced before acknowledged".to_owned();
        };
        let ms = within_ns / 1_000_000;
        let records = if records == FLUSH_UNSET { "all".to_owned() } else { format!("fewer than {records}") };
        format!("written before acknowledged, a loss of power takes {records} records of the last {ms} ms")
    }

    /// Returns every setting that has an effect, by Kafka's key, with its effective value.
    pub fn values(&self) -> impl Iterator<Item = (&'static str, String)> {
        let listed = SETTINGS.iter().filter(|setting| match setting.key {
            READ_ONLY => self.is_read_only,
            ENCRYPTION => self.is_encrypted,
            DEAD_LETTERS => self.accepts_dead_letters,
            keyed::APPEND_CONDITIONS => self.keys.conditions != keyed::Conditions::Off,
            keyed::KEY_INDEX => self.keys.has_index,
            ACL_CLOSED
            | ACL_INHERIT_FROM
            | COPY_LAG_BYTES
            | COPY_LAG_MS
            | REDRIVE_JOURNALS
            | keyed::SCHEDULE_TARGET => false,
            key if validation::KEYS.contains(&key) => false,
            _ => true,
        });
        listed.map(|setting| (setting.key, (setting.show)(self)))
    }
}

impl TopicSettings {
    /// The part of [`SettingsInForce::of`] that concerns records.
    pub fn of(configs: &BTreeMap<String, String>) -> Self {
        SettingsInForce::of(configs).records
    }

    /// Returns the bound on acknowledged but unsynced records. `None`, the default, means that records are synced before they are
    /// acknowledged. Kafka's default is no bound at all.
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

/// Returns the settings that are not set, but follow from others. Dead letters expire only by a retention that is set.
pub fn implied(configs: &BTreeMap<String, String>) -> impl Iterator<Item = (&'static str, &'static str)> {
    let keeps_letters = configs.get(DEAD_LETTERS).is_some_and(|it| it.trim().eq_ignore_ascii_case("true"))
        && !configs.contains_key("retention.ms");
    keyed::implied(configs).chain(keeps_letters.then_some(("retention.ms", "-1")))
}

/// Validates a setting.
///
/// # Errors
/// Returns a message for users, as "reason; remedy", if the key is unknown or the value is one that Kafka also rejects.
pub fn check(entry: &ConfigEntry) -> Result<(), String> {
    let (key, value) = (entry.key.as_str(), &*normalized(&entry.key, &entry.value));
    let checked = if let Some(setting) = find(key) {
        (setting.read)(&mut SettingsInForce::default(), value)
    } else if let Some(setting) = IGNORED_SETTINGS.iter().find(|setting| setting.key == key) {
        (setting.check)(value)
    } else {
        return Err(unknown(key));
    };
    checked.map_err(|Expected(expected)| format!("{key} is {expected}, not {:?}", shortened(value)))
}

/// Normalizes a value for storage. Kafka also accepts surrounding whitespace and Java's other number notations.
pub fn normalized<'a>(key: &str, value: &'a str) -> Cow<'a, str> {
    let value = value.trim_matches(|character| character <= ' ');
    if key.starts_with(DEAD_LETTER_TOPIC) || key == ACL_INHERIT_FROM || key == keyed::SCHEDULE_TARGET {
        // A name may look like a number.
        return value.into();
    }
    if key == DIRTY_RATIO {
        let number = value.strip_suffix(['d', 'D', 'f', 'F']).filter(|number| number.parse::<f64>().is_ok());
        return number.unwrap_or(value).into();
    }
    value.parse::<i64>().map_or(value.into(), |number| number.to_string().into())
}

/// Returns whether these settings have an empty `cleanup.policy`. Such a record is stored in a format of its own.
pub(super) fn has_empty_policy(configs: &[ConfigEntry]) -> bool {
    configs.iter().any(|entry| entry.key == CLEANUP_POLICY && entry.value.is_empty())
}

/// Returns whether a key is one of the settings that decide who may read a topic.
pub fn is_for_access(key: &str) -> bool {
    [ACL_CLOSED, ACL_INHERIT_FROM].contains(&key)
}

/// Returns whether a setting stays when a request replaces all settings without naming it.
pub(crate) fn outlasts_replacement(key: &str) -> bool {
    is_for_access(key) || [DEAD_LETTERS, REDRIVE_JOURNALS].contains(&key)
}

/// Returns whether a key is a setting for the tier.
pub fn is_for_tier(key: &str) -> bool {
    key.starts_with("remote.") || key.starts_with("local.retention.")
}

/// Returns the setting that encrypts a topic.
pub fn encrypted() -> ConfigEntry {
    ConfigEntry { key: ENCRYPTION.to_owned(), value: "on".to_owned() }
}

/// Returns whether these settings encrypt records.
pub(crate) fn has_encryption(configs: &[ConfigEntry]) -> bool {
    configs.iter().any(|entry| entry.key == ENCRYPTION && entry.value == "on")
}

/// Checks that individually valid settings are consistent with each other.
///
/// # Errors
/// Returns a message for users, as "reason; remedy".
pub fn check_together(configs: &BTreeMap<String, String>) -> Result<(), String> {
    let settings = SettingsInForce::of(configs);
    keyed::check(&settings)?;
    validation::check(configs, &settings)?;
    let CompactionLimits { lag_ms, lag_max_ms, .. } = settings.compaction;
    if lag_ms <= lag_max_ms {
        return Ok(());
    }
    Err(format!("{LAG_MIN}={lag_ms} is more than {LAG_MAX}={lag_max_ms}; use {lag_max_ms} at most"))
}

/// Formats a duration in the largest unit that gives a whole number.
fn format_whole_duration(ms: u64) -> String {
    let units = [(86_400_000, "day"), (3_600_000, "hour"), (60_000, "minute"), (1_000, "second")];
    let (count, unit) = units
        .into_iter()
        .find(|(unit_ms, _)| ms > 0 && ms.is_multiple_of(*unit_ms))
        .map_or((ms, "millisecond"), |(unit_ms, unit)| (ms / unit_ms, unit));
    format!("{count} {unit}{}", if count == 1 { "" } else { "s" })
}

/// Checks that `key` names a setting, so that it can be reset to its default.
///
/// # Errors
/// Returns the error of [`check`] for an unknown key.
pub fn check_key(key: &str) -> Result<(), String> {
    if keys().any(|known| known == key) { Ok(()) } else { Err(unknown(key)) }
}

/// Returns the keys of all of Kafka's topic settings.
fn keys() -> impl Iterator<Item = &'static str> {
    let without_effect = IGNORED_SETTINGS.iter().map(|setting| setting.key);
    SETTINGS.iter().map(|setting| setting.key).chain(without_effect)
}

fn find(key: &str) -> Option<&'static Setting> {
    SETTINGS.iter().find(|setting| setting.key == key)
}

fn unknown(key: &str) -> String {
    let suggestion = if key.len() <= QUOTED_KEY_BYTES_MAX { nearest(key, keys()) } else { None };
    let remedy = match suggestion {
        Some(suggestion) => format!("did you mean {suggestion}?"),
        None => {
            let with_effect: Vec<_> = SETTINGS.iter().map(|setting| setting.key).collect();
            format!("this version has {}", with_effect.join(", "))
        }
    };
    format!("{:?} is not a topic setting; {remedy}", shortened(key))
}

fn shortened(text: &str) -> String {
    match text.char_indices().nth(QUOTED_KEY_BYTES_MAX) {
        Some((end, _)) => format!("{}\u{2026}", &text[..end]),
        None => text.to_owned(),
    }
}

#[cfg(test)]
mod tests;
