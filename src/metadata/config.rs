//! Topic settings under Kafka's own keys: which have an effect, what they take, and what they mean to the data path.

mod known_keys;
mod nearest;

use std::collections::BTreeMap;

use ringmain_shard::store::{CompactionLimits, PartitionLimits};
use ringmain_wal::commit::FlushBound;
use ringmain_wire::batch::TimestampType;
use ringmain_wire::native::messages::ConfigEntry;

use known_keys::{LONG_MAX, SETTINGS, Setting, WITHOUT_EFFECT};
use nearest::nearest;

/// Default of `max.message.bytes`, Kafka's own.
pub const MAX_MESSAGE_BYTES_DEFAULT: u32 = 1_048_588;

/// Largest `max.message.bytes`: what one log entry takes.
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
pub(super) const IN_SYNC_MIN: &str = "min.insync.replicas";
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
                let _ = (known.read)(&mut settings, value);
            }
        }
        settings
    }

    /// How partitions of the topic are kept.
    #[must_use]
    pub fn limits(&self) -> PartitionLimits {
        let deletes = self.cleanup != Cleanup::Compact;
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
/// The reason and behind a semicolon the remedy, for people: an unknown key, a value out of bounds, or one that asks for
/// something that this version does not do.
pub fn check(entry: &ConfigEntry) -> Result<(), String> {
    let (key, value) = (entry.key.as_str(), entry.value.as_str());
    let checked = if let Some(setting) = find(key) {
        (setting.read)(&mut SettingsInForce::default(), value)
    } else if let Some(setting) = WITHOUT_EFFECT.iter().find(|setting| setting.key == key) {
        (setting.check)(value)
    } else {
        return Err(unknown(key));
    };
    checked.map_err(|refused| refused.describe(key, &shortened(value)))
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
mod tests {
    use super::*;

    fn entry(key: &str, value: &str) -> ConfigEntry {
        ConfigEntry { key: key.to_owned(), value: value.to_owned() }
    }

    /// What a value means to records, if it is sound.
    fn read(key: &str, value: &str) -> Result<TopicSettings, String> {
        check(&entry(key, value))?;
        Ok(TopicSettings::of(&BTreeMap::from([(key.to_owned(), value.to_owned())])))
    }

    #[test]
    fn every_setting_of_kafka_is_taken_unless_it_asks_for_what_is_not_done() {
        for (key, value) in [
            ("max.message.bytes", "1000"),
            ("cleanup.policy", "compact"),
            ("compression.type", "producer"),
            ("message.timestamp.type", "LogAppendTime"),
            ("unclean.leader.election.enable", "false"),
            ("remote.storage.enable", "False"),
            ("preallocate", "true"),
            ("segment.jitter.ms", "5000"),
            ("index.interval.bytes", "0"),
            ("segment.index.bytes", "10485760"),
            ("file.delete.delay.ms", "60000"),
            ("local.retention.ms", "-2"),
            ("compression.gzip.level", "-1"),
            ("compression.zstd.level", "-7"),
            ("max.compaction.lag.ms", "9223372036854775807"),
            ("leader.replication.throttled.replicas", ""),
            ("leader.replication.throttled.replicas", "0:1,0:2"),
        ] {
            assert_eq!(check(&entry(key, value)), Ok(()), "{key}={value}");
            assert_eq!(check_key(key), Ok(()));
        }
        for (key, value, problem) in [
            (
                "unclean.leader.election.enable",
                "true",
                "=true is not in this version; use unclean.leader.election.enable=false",
            ),
            (
                "remote.storage.enable",
                "true",
                "=true is not in this version; use remote.storage.enable=false",
            ),
            ("max.compaction.lag.ms", "0", " is a number from 1 to 9223372036854775807, not \"0\""),
            ("leader.replication.throttled.replicas", "1", " is * or a list of PARTITION:NODE, not \"1\""),
            ("preallocate", "1", " is true or false, not \"1\""),
            ("compression.gzip.level", "0", " is a number from 1 to 9, not \"0\""),
            ("segment.index.bytes", "3", " is a number from 4 to 2147483647, not \"3\""),
            ("segment.jitter.ms", "-1", " is a number from 0 to 9223372036854775807, not \"-1\""),
        ] {
            assert_eq!(check(&entry(key, value)), Err(format!("{key}{problem}")));
        }
    }

    #[test]
    fn an_unknown_key_is_answered_with_what_was_meant() {
        let message = |key: &str| check_key(key).unwrap_err();
        assert_eq!(message("retention"), "\"retention\" is not a topic setting; did you mean retention.ms?");
        assert!(message("message.max.bytes").ends_with("did you mean max.message.bytes?"));
        assert!(message("max_message_bytes").ends_with("did you mean max.message.bytes?"));
        assert!(message("cleanup.polcy").ends_with("did you mean cleanup.policy?"));
        let told = "\"nope\" is not a topic setting; this version has cleanup.policy, compression.type, ";
        assert!(message("nope").starts_with(told), "{}", message("nope"));
        assert!(message(&"\u{e4}".repeat(1 << 20)).len() < 600);
    }

    #[test]
    fn records_wait_for_a_sync_only_where_a_bound_is_set() {
        let flush = |configs: &[(&str, &str)]| {
            let configs = configs.iter().map(|&(key, value)| (key.to_owned(), value.to_owned())).collect();
            let settings = SettingsInForce::of(&configs);
            let flush = settings.records.flush().map(|bound| (bound.records, bound.within_ns));
            (flush, settings.durability(true))
        };
        let synced = (None, "synced before acknowledged".to_owned());
        let unset = "9223372036854775807";
        for configs in [
            &[][..],
            &[("flush.messages", "1")],
            &[("flush.messages", "1"), ("flush.ms", "1000")],
            &[("flush.ms", "0")],
            &[("flush.messages", unset), ("flush.ms", unset)],
        ] {
            assert_eq!(flush(configs), synced, "{configs:?}");
        }
        let (bound, text) = flush(&[("flush.messages", "10000")]);
        assert_eq!(bound, Some((10_000, 1_000_000_000)));
        assert_eq!(
            text,
            "written before acknowledged, a loss of power takes fewer than 10000 records of the last 1000 ms"
        );
        let (bound, text) = flush(&[("flush.ms", "200")]);
        assert_eq!(bound, Some((FLUSH_UNSET, 200_000_000)));
        assert!(text.ends_with("takes all records of the last 200 ms"), "{text}");
        assert_eq!(flush(&[("flush.ms", "5"), ("flush.messages", "7")]).0, Some((7, 5_000_000)));
    }

    #[test]
    fn several_copies_of_a_compacted_topic_are_synced_whatever_is_set() {
        let set = [("cleanup.policy", "compact"), ("flush.ms", "5")];
        let set = set.map(|(key, value)| (key.to_owned(), value.to_owned())).into();
        let durability = |is_replicated| SettingsInForce::of(&set).durability(is_replicated);
        assert_eq!(durability(true), "synced before acknowledged");
        assert!(durability(false).starts_with("written before acknowledged"));
    }

    #[test]
    fn without_settings_everything_is_as_in_kafka() {
        let settings = TopicSettings::of(&BTreeMap::new());
        assert_eq!(settings, TopicSettings::default());
        for (key, value) in [
            ("retention.ms", "604800000"),
            ("retention.bytes", "-1"),
            ("segment.bytes", "1073741824"),
            ("segment.ms", "604800000"),
            ("max.message.bytes", "1048588"),
            ("message.timestamp.type", "CreateTime"),
            ("message.timestamp.before.max.ms", "9223372036854775807"),
            ("cleanup.policy", "delete"),
            ("delete.retention.ms", "86400000"),
            ("min.cleanable.dirty.ratio", "0.5"),
            ("min.compaction.lag.ms", "0"),
            ("compression.type", "producer"),
            ("flush.messages", "9223372036854775807"),
            ("flush.ms", "9223372036854775807"),
        ] {
            assert_eq!(read(key, value), Ok(settings), "{key}");
        }
    }

    #[test]
    fn values_in_force_are_those_that_would_be_read() {
        let set = [
            ("retention.ms", "-1"),
            ("segment.bytes", "1048576"),
            ("message.timestamp.type", "LogAppendTime"),
            ("min.insync.replicas", "2"),
            ("cleanup.policy", "delete,compact"),
            ("min.cleanable.dirty.ratio", "1"),
        ];
        let set = set.map(|(key, value)| (key.to_owned(), value.to_owned())).into();
        for settings in [SettingsInForce::default(), SettingsInForce::of(&set)] {
            let values = settings.values().map(|(key, value)| (key.to_owned(), value));
            assert_eq!(SettingsInForce::of(&values.collect()), settings);
            assert_eq!(settings.values().count(), SETTINGS.len());
        }
    }

    #[test]
    fn the_documentation_has_a_row_for_every_setting() {
        let page = include_str!("../../docs/configuration.md");
        for (key, default) in SettingsInForce::default().values() {
            let row = format!("| `{key}` | `{default}` |");
            assert!(page.contains(&row), "docs/configuration.md has no row that begins with {row}");
        }
    }

    #[test]
    fn each_setting_reaches_its_field() {
        let default = TopicSettings::default();
        assert_eq!(read("retention.ms", "-1"), Ok(TopicSettings { retention_ms: None, ..default }));
        assert_eq!(read("retention.ms", "0"), Ok(TopicSettings { retention_ms: Some(0), ..default }));
        assert_eq!(read("retention.bytes", "5"), Ok(TopicSettings { retention_bytes: Some(5), ..default }));
        assert_eq!(
            read("segment.bytes", "1048576"),
            Ok(TopicSettings { segment_bytes: SEGMENT_BYTES_MIN, ..default })
        );
        assert_eq!(read("segment.ms", "1"), Ok(TopicSettings { segment_ms: 1, ..default }));
        assert_eq!(
            read("max.message.bytes", "2000"),
            Ok(TopicSettings { max_message_bytes: 2000, ..default })
        );
        let appended = TopicSettings { timestamp_type: TimestampType::LogAppendTime, ..default };
        assert_eq!(read("message.timestamp.type", "LogAppendTime"), Ok(appended));
        let within = TopicSettings { timestamp_after_max_ms: 5, ..default };
        assert_eq!(read("message.timestamp.after.max.ms", "5"), Ok(within));
        let within = TopicSettings { timestamp_before_max_ms: 0, ..default };
        assert_eq!(read("message.timestamp.before.max.ms", "0"), Ok(within));
        assert_eq!(read("flush.messages", "1"), Ok(TopicSettings { flush_messages: 1, ..default }));
        assert_eq!(read("flush.ms", "0"), Ok(TopicSettings { flush_ms: 0, ..default }));
    }

    #[test]
    fn it_is_said_by_when_a_deleted_value_is_gone() {
        let told = |configs: &[(&str, &str)]| {
            let configs = configs.iter().map(|&(key, value)| (key.to_owned(), value.to_owned())).collect();
            let settings = SettingsInForce::of(&configs);
            (settings.replaced_gone_within_ms(), settings.replaced())
        };
        let compact = ("cleanup.policy", "compact");
        let within = |ms, words: &str| (Some(ms), Some(format!("gone within {words}")));
        assert_eq!(told(&[]), (None, None));
        let words = "gone once more than 50 % of a partition is new; max.compaction.lag.ms sets a time";
        assert_eq!(told(&[compact]), (None, Some(words.to_owned())));
        let day = ("max.compaction.lag.ms", "86400000");
        assert_eq!(told(&[compact, day]), within(86_400_000, "1 day"));
        assert_eq!(told(&[compact, day, ("segment.ms", "1000")]), within(86_400_000, "1 day"));
        let young = ("min.compaction.lag.ms", "5400000");
        assert_eq!(told(&[compact, day, young]), within(91_800_000, "1530 minutes"));
        let always = ("min.cleanable.dirty.ratio", "0");
        assert_eq!(told(&[compact, always]), within(604_800_000, "7 days"));
        assert_eq!(told(&[compact, always, day, ("segment.ms", "1500")]), within(1_500, "1500 milliseconds"));
        let both = ("cleanup.policy", "compact,delete");
        assert_eq!(told(&[both]), within(2 * 604_800_000, "14 days"));
    }

    #[test]
    fn compaction_may_not_have_to_take_what_it_has_to_leave_alone() {
        let check = |least: &str, most: &str| {
            let set = [(LAG_MIN, least), (LAG_MAX, most)];
            check_together(&set.map(|(key, value)| (key.to_owned(), value.to_owned())).into())
        };
        assert_eq!(check("5", "5"), Ok(()));
        let problem = "min.compaction.lag.ms=6 is more than max.compaction.lag.ms=5; use 5 at most";
        assert_eq!(check("6", "5"), Err(problem.to_owned()));
    }

    #[test]
    fn what_is_only_compacted_has_no_retention() {
        let kept = |policy: &str| {
            let set = BTreeMap::from([("cleanup.policy".to_owned(), policy.to_owned())]);
            let limits = SettingsInForce::of(&set).limits();
            (limits.retention_ms.is_some(), limits.compaction.is_some())
        };
        assert_eq!((kept("delete"), kept("compact")), ((true, false), (false, true)));
        assert_eq!((kept("compact,delete"), kept("delete, compact")), ((true, true), (true, true)));
    }

    #[test]
    fn a_bad_value_is_refused_with_what_is_allowed() {
        let message = |key, value| read(key, value).unwrap_err();
        assert_eq!(
            message("retention.ms", "1d"),
            "retention.ms is a number from 0 to 9223372036854775807, or -1 for no limit, not \"1d\""
        );
        assert_eq!(
            message("segment.bytes", "14"),
            "segment.bytes is a number from 1048576 (the least in this version) to 2147483647, not \"14\""
        );
        assert_eq!(
            message("segment.ms", "0"),
            "segment.ms is a number from 1 to 9223372036854775807, not \"0\""
        );
        assert_eq!(
            message("message.timestamp.type", "logappendtime"),
            "message.timestamp.type is CreateTime or LogAppendTime, not \"logappendtime\""
        );
        assert_eq!(
            message("cleanup.policy", "shred"),
            "cleanup.policy is delete, compact or compact,delete, not \"shred\""
        );
        assert_eq!(
            message("min.cleanable.dirty.ratio", "1.1"),
            "min.cleanable.dirty.ratio is a number from 0 to 1, not \"1.1\""
        );
        assert_eq!(
            message("compression.type", "zstd"),
            "compression.type=zstd is not in this version; use compression.type=producer"
        );
        for (key, value) in [
            ("retention.ms", "-2"),
            ("retention.ms", "007"),
            ("retention.ms", "+7"),
            ("retention.bytes", ""),
            ("cleanup.policy", ""),
            ("min.cleanable.dirty.ratio", "NaN"),
            ("min.compaction.lag.ms", "-1"),
            ("segment.bytes", "2147483648"),
            ("max.message.bytes", "0"),
            ("max.message.bytes", "16777217"),
            ("flush.messages", "0"),
            ("flush.ms", "9223372036854775808"),
        ] {
            assert!(read(key, value).is_err(), "{key}={value}");
        }
    }

    #[test]
    fn what_another_version_stored_counts_as_not_set() {
        let configs = [("compression.type", "zstd"), ("segment.bytes", "1"), ("moon.phase", "full")];
        let configs = configs.map(|(key, value)| (key.to_owned(), value.to_owned())).into();
        assert_eq!(TopicSettings::of(&configs), TopicSettings::default());
    }
}
