//! All of Kafka's topic setting keys: those that have an effect here and those that are accepted but ignored.

use core::fmt::Display;

use ringmain_wire::batch::Codec;
use ringmain_wire::batch::TimestampType;

use super::keyed::{APPEND_CONDITIONS, Conditions, KEY_INDEX, SCHEDULE_TARGET};
use super::validation::{self, Strategy};
use super::{
    CLEANUP_POLICY, Cleanup, DIRTY_RATIO, IN_SYNC_MIN, INTERNAL_SEGMENT_BYTES, LAG_MAX, LAG_MIN,
    MAX_MESSAGE_BYTES_LIMIT, SEGMENT_BYTES_MIN, SettingsInForce,
};

/// A setting that has an effect.
pub(super) struct Setting {
    /// Kafka's key.
    pub(super) key: &'static str,
    /// Parses a value into the setting's field.
    pub(super) read: fn(&mut SettingsInForce, &str) -> Result<(), Expected>,
    /// Formats the setting's field in a form that `read` accepts.
    pub(super) show: fn(&SettingsInForce) -> String,
}

/// The error for an invalid value: a description of what was expected.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Expected(pub(super) String);

/// The values of `compression.type`.
const CODECS: &[(&str, Option<Codec>)] = &[
    ("producer", None),
    ("uncompressed", Some(Codec::None)),
    ("gzip", Some(Codec::Gzip)),
    ("snappy", Some(Codec::Snappy)),
    ("lz4", Some(Codec::Lz4)),
    ("zstd", Some(Codec::Zstd)),
];

const CONDITIONS: &[(&str, Conditions)] =
    &[("off", Conditions::Off), ("optional", Conditions::Optional), ("required", Conditions::Required)];

const STRATEGIES: &[(&str, Strategy)] = &[
    ("TopicNameStrategy", Strategy::Topic),
    ("RecordNameStrategy", Strategy::Record),
    ("TopicRecordNameStrategy", Strategy::TopicAndRecord),
];

/// Returns a setting that validates keys or values. Of its two names, either switches it on.
const fn validation<const PART: usize>(key: &'static str) -> Setting {
    Setting {
        key,
        read: |settings, value| flag(value).map(|is_on| settings.validation.checks_ids[PART] |= is_on),
        show: |settings| settings.validation.checks_ids[PART].to_string(),
    }
}

const fn strategy<const PART: usize>(key: &'static str) -> Setting {
    Setting {
        key,
        read: |settings, value| {
            let class = value.trim_start_matches("io.confluent.kafka.serializers.subject.");
            put(&mut settings.validation.strategies[PART], one_of(class, STRATEGIES))
        },
        show: |settings| STRATEGIES[settings.validation.strategies[PART] as usize].0.to_owned(),
    }
}

/// The settings that have an effect.
pub(super) const SETTINGS: &[Setting] = &[
    Setting { key: super::ACL_CLOSED, read: |_, value| boolean(value), show: |_| String::new() },
    Setting { key: super::ACL_INHERIT_FROM, read: |_, value| topic_names(value), show: |_| String::new() },
    Setting {
        key: APPEND_CONDITIONS,
        read: |settings, value| put(&mut settings.keys.conditions, one_of(value, CONDITIONS)),
        show: |settings| CONDITIONS[settings.keys.conditions as usize].0.to_owned(),
    },
    Setting {
        key: CLEANUP_POLICY,
        read: |settings, value| {
            let policy = cleanup(value)?;
            (settings.cleanup, settings.keeps_everything) =
                (policy.unwrap_or(Cleanup::Delete), policy.is_none());
            Ok(())
        },
        show: |settings| match settings.cleanup {
            _ if settings.keeps_everything => String::new(),
            Cleanup::Delete => "delete".to_owned(),
            Cleanup::Compact => "compact".to_owned(),
            Cleanup::Both => "compact,delete".to_owned(),
        },
    },
    Setting {
        key: "compression.type",
        read: |settings, value| put(&mut settings.tier.codec, one_of(value, CODECS)),
        show: |settings| {
            let named = CODECS.iter().find(|(_, codec)| *codec == settings.tier.codec);
            named.map_or("producer", |(name, _)| name).to_owned()
        },
    },
    validation::<0>(validation::KEY),
    strategy::<0>(validation::KEY_STRATEGY),
    validation::<1>(validation::VALUE),
    strategy::<1>(validation::VALUE_STRATEGY),
    Setting {
        key: "delete.retention.ms",
        read: |settings, value| put(&mut settings.compaction.delete_retention_ms, number(value, 0, LONG_MAX)),
        show: |settings| settings.compaction.delete_retention_ms.to_string(),
    },
    Setting {
        key: super::ENCRYPTION,
        read: |settings, value| {
            put(&mut settings.is_encrypted, one_of(value, &[("on", true), ("off", false)]))
        },
        show: |settings| if settings.is_encrypted { "on" } else { "off" }.to_owned(),
    },
    Setting {
        key: super::DEAD_LETTERS,
        read: |settings, value| put(&mut settings.accepts_dead_letters, flag(value)),
        show: |settings| settings.accepts_dead_letters.to_string(),
    },
    Setting {
        key: "flush.messages",
        read: |settings, value| put(&mut settings.records.flush_messages, number(value, 1, LONG_MAX)),
        show: |settings| settings.records.flush_messages.to_string(),
    },
    Setting {
        key: "flush.ms",
        read: |settings, value| put(&mut settings.records.flush_ms, number(value, 0, LONG_MAX)),
        show: |settings| settings.records.flush_ms.to_string(),
    },
    Setting {
        key: KEY_INDEX,
        read: |settings, value| put(&mut settings.keys.has_index, flag(value)),
        show: |settings| settings.keys.has_index.to_string(),
    },
    Setting {
        key: "local.retention.bytes",
        read: |settings, value| put(&mut settings.tier.local_retention_bytes, number(value, -2, i64::MAX)),
        show: |settings| settings.tier.local_retention_bytes.to_string(),
    },
    Setting {
        key: "local.retention.ms",
        read: |settings, value| put(&mut settings.tier.local_retention_ms, number(value, -2, i64::MAX)),
        show: |settings| settings.tier.local_retention_ms.to_string(),
    },
    Setting {
        key: LAG_MAX,
        read: |settings, value| put(&mut settings.compaction.lag_max_ms, number(value, 1, LONG_MAX)),
        show: |settings| settings.compaction.lag_max_ms.to_string(),
    },
    Setting {
        key: "max.message.bytes",
        read: |settings, value| {
            let bytes = number(value, 0, INT_MAX as u32).map(|bytes| bytes.min(MAX_MESSAGE_BYTES_LIMIT));
            put(&mut settings.records.max_message_bytes, bytes)
        },
        show: |settings| settings.records.max_message_bytes.to_string(),
    },
    Setting {
        key: "message.timestamp.after.max.ms",
        read: |settings, value| put(&mut settings.records.timestamp_after_max_ms, number(value, 0, LONG_MAX)),
        show: |settings| settings.records.timestamp_after_max_ms.to_string(),
    },
    Setting {
        key: "message.timestamp.before.max.ms",
        read: |settings, value| {
            put(&mut settings.records.timestamp_before_max_ms, number(value, 0, LONG_MAX))
        },
        show: |settings| settings.records.timestamp_before_max_ms.to_string(),
    },
    Setting {
        key: "message.timestamp.type",
        read: |settings, value| {
            let types =
                [("CreateTime", TimestampType::CreateTime), ("LogAppendTime", TimestampType::LogAppendTime)];
            put(&mut settings.records.timestamp_type, one_of(value, &types))
        },
        show: |settings| match settings.records.timestamp_type {
            TimestampType::CreateTime => "CreateTime".to_owned(),
            TimestampType::LogAppendTime => "LogAppendTime".to_owned(),
        },
    },
    Setting {
        key: DIRTY_RATIO,
        read: |settings, value| put(&mut settings.compaction.dirty_parts, parts_per_million(value)),
        // Print whole numbers with a decimal point, as Kafka does.
        show: |settings| format!("{:?}", f64::from(settings.compaction.dirty_parts) / MILLION),
    },
    Setting {
        key: LAG_MIN,
        read: |settings, value| put(&mut settings.compaction.lag_ms, number(value, 0, LONG_MAX)),
        show: |settings| settings.compaction.lag_ms.to_string(),
    },
    Setting {
        key: IN_SYNC_MIN,
        read: |settings, value| put(&mut settings.min_insync_replicas, number(value, 1, INT_MAX as u32)),
        show: |settings| settings.min_insync_replicas.to_string(),
    },
    Setting {
        key: super::READ_ONLY,
        read: |settings, value| put(&mut settings.is_read_only, flag(value)),
        show: |settings| settings.is_read_only.to_string(),
    },
    validation::<0>(validation::KEY_ALIAS),
    validation::<1>(validation::VALUE_ALIAS),
    Setting { key: super::REDRIVE_JOURNALS, read: |_, value| topic_names(value), show: |_| String::new() },
    Setting { key: super::COPY_LAG_BYTES, read: |_, value| long(value, -1), show: |_| String::new() },
    Setting { key: super::COPY_LAG_MS, read: |_, value| long(value, -1), show: |_| String::new() },
    Setting {
        key: "remote.log.copy.disable",
        read: |settings, value| put(&mut settings.tier.is_copy_disabled, flag(value)),
        show: |settings| settings.tier.is_copy_disabled.to_string(),
    },
    Setting {
        key: "remote.log.delete.on.disable",
        read: |settings, value| put(&mut settings.tier.deletes_on_disable, flag(value)),
        show: |settings| settings.tier.deletes_on_disable.to_string(),
    },
    Setting {
        key: "remote.storage.enable",
        read: |settings, value| put(&mut settings.tier.is_enabled, flag(value)),
        show: |settings| settings.tier.is_enabled.to_string(),
    },
    Setting {
        key: "retention.bytes",
        read: |settings, value| {
            put(&mut settings.records.retention_bytes, number_or_no_limit(value, i64::MIN))
        },
        show: |settings| or_no_limit(settings.records.retention_bytes),
    },
    Setting {
        key: "retention.ms",
        read: |settings, value| put(&mut settings.records.retention_ms, number_or_no_limit(value, -1)),
        show: |settings| or_no_limit(settings.records.retention_ms),
    },
    Setting {
        key: SCHEDULE_TARGET,
        read: |settings, value| {
            settings.keys.has_schedules = !value.is_empty();
            let is_valid =
                topic_names(value).is_ok() && !value.contains([',', ' ']) && !value.starts_with("__");
            is_valid
                .then_some(())
                .ok_or_else(|| Expected("the name of a topic that is not internal".to_owned()))
        },
        show: |_| String::new(),
    },
    Setting {
        key: validation::PAYLOAD,
        read: |settings, value| put(&mut settings.validation.checks_payloads, flag(value)),
        show: |settings| settings.validation.checks_payloads.to_string(),
    },
    Setting {
        key: validation::TRIAL,
        read: |settings, value| put(&mut settings.validation.is_trial, flag(value)),
        show: |settings| settings.validation.is_trial.to_string(),
    },
    Setting {
        key: "segment.bytes",
        read: |settings, value| {
            put(&mut settings.records.segment_bytes, number(value, SEGMENT_BYTES_MIN, INT_MAX))
        },
        show: |settings| settings.records.segment_bytes.to_string(),
    },
    Setting {
        key: "segment.ms",
        read: |settings, value| put(&mut settings.records.segment_ms, number(value, 1, LONG_MAX)),
        show: |settings| settings.records.segment_ms.to_string(),
    },
];

/// A setting that is accepted but has no effect.
pub(super) struct IgnoredSetting {
    /// Kafka's key.
    pub(super) key: &'static str,
    /// Kafka's default.
    pub(super) default: &'static str,
    /// What this broker does regardless of the value.
    pub(super) actual_behavior: &'static str,
    /// Rejects the values that Kafka would reject.
    pub(super) check: fn(&str) -> Result<(), Expected>,
}

const fn ignored(
    key: &'static str,
    default: &'static str,
    actual_behavior: &'static str,
    check: fn(&str) -> Result<(), Expected>,
) -> IgnoredSetting {
    IgnoredSetting { key, default, actual_behavior, check }
}

const NO_COMPRESSION: &str = "uploads are compressed at the codec's default level";
const ALL_THROTTLED: &str = "a replication throttle applies to all replicas that a move is filling";
const OWN_INDEXES: &str = "the broker sizes its indexes itself";

/// The other keys of Kafka 4.3's `LogConfig`.
#[rustfmt::skip]
pub(super) const IGNORED_SETTINGS: &[IgnoredSetting] = &[
    ignored("compression.gzip.level", "-1", NO_COMPRESSION, |value| if value == "-1" { Ok(()) } else { int(value, 1, 9) }),
    ignored("compression.lz4.level", "9", NO_COMPRESSION, |value| int(value, 1, 17)),
    ignored("compression.zstd.level", "3", NO_COMPRESSION, |value| int(value, -131_072, 22)),
    ignored("file.delete.delay.ms", "60000", "files are deleted without a delay", |value| long(value, 0)),
    ignored("follower.replication.throttled.replicas", "", ALL_THROTTLED, replicas),
    ignored("index.interval.bytes", "4096", OWN_INDEXES, |value| int(value, 0, i32::MAX)),
    ignored(INTERNAL_SEGMENT_BYTES, "", "segment.bytes sets the size of segments", |value| int(value, i32::MIN, i32::MAX)),
    ignored("leader.replication.throttled.replicas", "", ALL_THROTTLED, replicas),
    ignored("preallocate", "false", "segment files grow as they are written", boolean),
    ignored("segment.index.bytes", "10485760", OWN_INDEXES, |value| int(value, 4, i32::MAX)),
    ignored("segment.jitter.ms", "0", "segments are closed without jitter", |value| long(value, 0)),
    ignored("unclean.leader.election.enable", "false", "a replica that lacks committed records leads only after `ringmain cluster recover`", boolean),
];

/// Largest value of Kafka's type `int`.
const INT_MAX: u64 = 2_147_483_647;
/// Largest value of Kafka's type `long`.
pub(super) const LONG_MAX: u64 = 9_223_372_036_854_775_807;

fn put<T>(field: &mut T, read: Result<T, Expected>) -> Result<(), Expected> {
    *field = read?;
    Ok(())
}

fn number<T>(value: &str, min: T, max: T) -> Result<T, Expected>
where
    T: core::str::FromStr + PartialOrd + Display,
{
    let number = value.parse().ok().filter(|number| *number >= min && *number <= max);
    number.ok_or_else(|| Expected(format!("a number from {min} to {max}")))
}

fn int(value: &str, min: i32, max: i32) -> Result<(), Expected> {
    number(value, min, max).map(drop)
}

fn long(value: &str, min: i64) -> Result<(), Expected> {
    number(value, min, i64::MAX).map(drop)
}

/// Parses a boolean, case-insensitively as Kafka does.
fn flag(value: &str) -> Result<bool, Expected> {
    one_of(&value.to_ascii_lowercase(), &[("true", true), ("false", false)])
}

fn boolean(value: &str) -> Result<(), Expected> {
    flag(value).map(drop)
}

fn topic_names(value: &str) -> Result<(), Expected> {
    let is_valid = |byte: u8| byte.is_ascii_alphanumeric() || b"._-, ".contains(&byte);
    if value.bytes().all(is_valid) { Ok(()) } else { Err(Expected("a list of topics".into())) }
}

/// Validates a list of throttled replicas in the format of Kafka's tools.
fn replicas(value: &str) -> Result<(), Expected> {
    let is_number = |text: &str| !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit());
    let is_replica = |replica: &str| {
        replica.split_once(':').is_some_and(|(index, node)| is_number(index) && is_number(node))
    };
    let mut items = value.split(',').map(str::trim).filter(|item| !item.is_empty());
    if items.clone().eq(["*"]) || items.all(is_replica) {
        return Ok(());
    }
    Err(Expected("* or a list of PARTITION:NODE".to_owned()))
}

/// Parses a limit. Negative numbers down to `min` mean no limit.
fn number_or_no_limit(value: &str, min: i64) -> Result<Option<u64>, Expected> {
    number(value, min, i64::MAX)
        .map(|number| u64::try_from(number).ok())
        .map_err(|_| Expected(format!("a number from 0 to {LONG_MAX}, or -1 for no limit")))
}

fn or_no_limit(value: Option<u64>) -> String {
    value.map_or_else(|| "-1".to_owned(), |value| value.to_string())
}

/// Parses a cleanup policy: one policy, both in any order, or none.
fn cleanup(value: &str) -> Result<Option<Cleanup>, Expected> {
    let mut policies: Vec<&str> = value.split(',').map(str::trim).collect();
    policies.sort_unstable();
    policies.dedup();
    match policies[..] {
        _ if value.is_empty() => Ok(None),
        ["delete"] => Ok(Some(Cleanup::Delete)),
        ["compact"] => Ok(Some(Cleanup::Compact)),
        ["compact", "delete"] => Ok(Some(Cleanup::Both)),
        _ => Err(Expected("delete, compact, compact,delete or empty".to_owned())),
    }
}

const MILLION: f64 = 1_000_000.0;

/// Parses a ratio from 0 to 1 into parts per million.
fn parts_per_million(value: &str) -> Result<u32, Expected> {
    let ratio = value.parse().ok().filter(|ratio| (0.0..=1.0).contains(ratio));
    let parts = ratio.map(|ratio: f64| (ratio * MILLION).round() as u32);
    parts.ok_or_else(|| Expected("a number from 0 to 1".to_owned()))
}

/// Returns the value that `words` associates with the keyword `value`.
fn one_of<T: Copy>(value: &str, words: &[(&'static str, T)]) -> Result<T, Expected> {
    if let Some(&(_, meaning)) = words.iter().find(|(word, _)| *word == value) {
        return Ok(meaning);
    }
    let words: Vec<_> = words.iter().map(|(word, _)| *word).collect();
    Err(Expected(words.join(" or ")))
}
