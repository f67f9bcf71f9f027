//! Every topic key of Kafka: those that mean something here, and those that change nothing.

use core::fmt::Display;

use ringmain_wire::batch::TimestampType;

use super::{
    Cleanup, IN_SYNC_MIN, LAG_MAX, LAG_MIN, MAX_MESSAGE_BYTES_LIMIT, SEGMENT_BYTES_MIN, SettingsInForce,
};

/// A key with a meaning.
pub(super) struct Setting {
    /// Kafka's name for it.
    pub(super) key: &'static str,
    /// Reads a value into its field.
    pub(super) read: fn(&mut SettingsInForce, &str) -> Result<(), Refused>,
    /// Writes its field as it is read.
    pub(super) show: fn(&SettingsInForce) -> String,
}

/// Why a value is not taken.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Refused {
    /// It is not one of these.
    Expected(String),
    /// Kafka has it; here this one is to be used.
    NotInThisVersion {
        /// What to use; nothing where that is the default.
        instead: &'static str,
    },
}

impl Refused {
    /// The same for people; a remedy stands behind a semicolon.
    pub(super) fn describe(&self, key: &str, value: &str) -> String {
        match self {
            Self::Expected(expected) => format!("{key} is {expected}, not {value:?}"),
            Self::NotInThisVersion { instead: "" } => {
                format!("{key}={value} is not in this version; leave it out")
            }
            Self::NotInThisVersion { instead } => {
                format!("{key}={value} is not in this version; use {key}={instead}")
            }
        }
    }
}

/// Those that mean something here.
pub(super) const SETTINGS: &[Setting] = &[
    Setting {
        key: "cleanup.policy",
        read: |settings, value| put(&mut settings.cleanup, cleanup(value)),
        show: |settings| match settings.cleanup {
            Cleanup::Delete => "delete".to_owned(),
            Cleanup::Compact => "compact".to_owned(),
            Cleanup::Both => "compact,delete".to_owned(),
        },
    },
    Setting {
        key: "compression.type",
        read: |_, value| {
            let codecs = ["uncompressed", "gzip", "snappy", "lz4", "zstd"];
            one_of(value, &[("producer", ())], &codecs, "producer")
        },
        show: |_| "producer".to_owned(),
    },
    Setting {
        key: "delete.retention.ms",
        read: |settings, value| put(&mut settings.compaction.delete_retention_ms, number(value, 0, LONG_MAX)),
        show: |settings| settings.compaction.delete_retention_ms.to_string(),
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
        key: LAG_MAX,
        read: |settings, value| put(&mut settings.compaction.lag_max_ms, number(value, 1, LONG_MAX)),
        show: |settings| settings.compaction.lag_max_ms.to_string(),
    },
    Setting {
        key: "max.message.bytes",
        read: |settings, value| {
            put(&mut settings.records.max_message_bytes, number(value, 1, MAX_MESSAGE_BYTES_LIMIT))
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
            put(&mut settings.records.timestamp_type, one_of(value, &types, &[], "CreateTime"))
        },
        show: |settings| match settings.records.timestamp_type {
            TimestampType::CreateTime => "CreateTime".to_owned(),
            TimestampType::LogAppendTime => "LogAppendTime".to_owned(),
        },
    },
    Setting {
        key: "min.cleanable.dirty.ratio",
        read: |settings, value| put(&mut settings.compaction.dirty_parts, parts_of_million(value)),
        // With a point where it is a whole number, as Kafka shows it.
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
        key: "retention.bytes",
        read: |settings, value| put(&mut settings.records.retention_bytes, number_or_no_limit(value)),
        show: |settings| or_no_limit(settings.records.retention_bytes),
    },
    Setting {
        key: "retention.ms",
        read: |settings, value| put(&mut settings.records.retention_ms, number_or_no_limit(value)),
        show: |settings| or_no_limit(settings.records.retention_ms),
    },
    Setting {
        key: "segment.bytes",
        read: |settings, value| put(&mut settings.records.segment_bytes, segment_bytes(value)),
        show: |settings| settings.records.segment_bytes.to_string(),
    },
    Setting {
        key: "segment.ms",
        read: |settings, value| put(&mut settings.records.segment_ms, number(value, 1, LONG_MAX)),
        show: |settings| settings.records.segment_ms.to_string(),
    },
];

/// A key that changes nothing here.
pub(super) struct WithoutEffect {
    /// Kafka's name for it.
    pub(super) key: &'static str,
    /// Refuses what Kafka would, and what asks for something that this version does not do.
    pub(super) check: fn(&str) -> Result<(), Refused>,
}

/// Those that tune what shows in no promise, or what is not there: the broker compresses nothing itself and has no remote storage.
/// Some take only the value for what is done in any case.
pub(super) const WITHOUT_EFFECT: &[WithoutEffect] = &[
    WithoutEffect {
        key: "compression.gzip.level",
        check: |value| if value == "-1" { Ok(()) } else { int(value, 1, 9) },
    },
    WithoutEffect { key: "compression.lz4.level", check: |value| int(value, 1, 17) },
    WithoutEffect { key: "compression.zstd.level", check: |value| int(value, -131_072, 22) },
    WithoutEffect { key: "file.delete.delay.ms", check: |value| long(value, 0) },
    WithoutEffect { key: "follower.replication.throttled.replicas", check: replicas },
    WithoutEffect { key: "index.interval.bytes", check: |value| int(value, 0, i32::MAX) },
    WithoutEffect { key: "leader.replication.throttled.replicas", check: replicas },
    WithoutEffect { key: "local.retention.bytes", check: |value| long(value, -2) },
    WithoutEffect { key: "local.retention.ms", check: |value| long(value, -2) },
    WithoutEffect { key: "preallocate", check: boolean },
    WithoutEffect { key: "remote.log.copy.disable", check: boolean },
    WithoutEffect { key: "remote.log.delete.on.disable", check: boolean },
    WithoutEffect { key: "remote.storage.enable", check: only_false },
    WithoutEffect { key: "segment.index.bytes", check: |value| int(value, 4, i32::MAX) },
    WithoutEffect { key: "segment.jitter.ms", check: |value| long(value, 0) },
    WithoutEffect { key: "unclean.leader.election.enable", check: only_false },
];

/// Largest value of Kafka's type `int`.
const INT_MAX: u64 = 2_147_483_647;
/// Largest value of Kafka's type `long`.
pub(super) const LONG_MAX: u64 = 9_223_372_036_854_775_807;

fn put<T>(field: &mut T, read: Result<T, Refused>) -> Result<(), Refused> {
    *field = read?;
    Ok(())
}

/// A number as it is printed: no sign, no leading zeroes.
fn number<T>(value: &str, min: T, max: T) -> Result<T, Refused>
where
    T: core::str::FromStr + PartialOrd + Display,
{
    match value.parse::<T>() {
        Ok(number) if number >= min && number <= max && number.to_string() == value => Ok(number),
        _ => Err(Refused::Expected(format!("a number from {min} to {max}"))),
    }
}

fn int(value: &str, min: i32, max: i32) -> Result<(), Refused> {
    number(value, min, max).map(drop)
}

fn long(value: &str, min: i64) -> Result<(), Refused> {
    number(value, min, i64::MAX).map(drop)
}

/// Kafka reads both words in any case.
fn boolean(value: &str) -> Result<(), Refused> {
    one_of(&value.to_ascii_lowercase(), &[("true", ()), ("false", ())], &[], "false")
}

/// Kafka would do something for `true` that is not done here.
fn only_false(value: &str) -> Result<(), Refused> {
    one_of(&value.to_ascii_lowercase(), &[("false", ())], &["true"], "false")
}

/// Nobody limits the rate of any replica.
/// Kafka's tools name the copies that a throttle is for. Here it is for all that are being filled for a move.
fn replicas(value: &str) -> Result<(), Refused> {
    let is_number = |text: &str| text.parse::<u32>().is_ok();
    let is_replica = |replica: &str| {
        replica.is_empty()
            || replica.split_once(':').is_some_and(|(index, node)| is_number(index) && is_number(node))
    };
    if value.trim() == "*" || value.split(',').map(str::trim).all(is_replica) {
        return Ok(());
    }
    Err(Refused::Expected("* or a list of PARTITION:NODE".to_owned()))
}

fn number_or_no_limit(value: &str) -> Result<Option<u64>, Refused> {
    match value {
        "-1" => Ok(None),
        _ => number(value, 0, LONG_MAX)
            .map(Some)
            .map_err(|_| Refused::Expected(format!("a number from 0 to {LONG_MAX}, or -1 for no limit"))),
    }
}

fn or_no_limit(value: Option<u64>) -> String {
    value.map_or_else(|| "-1".to_owned(), |value| value.to_string())
}

/// One policy or both, in any order, as Kafka's lists are written.
fn cleanup(value: &str) -> Result<Cleanup, Refused> {
    let mut policies: Vec<&str> = value.split(',').map(str::trim).collect();
    policies.sort_unstable();
    policies.dedup();
    match policies[..] {
        ["delete"] => Ok(Cleanup::Delete),
        ["compact"] => Ok(Cleanup::Compact),
        ["compact", "delete"] => Ok(Cleanup::Both),
        _ => Err(Refused::Expected("delete, compact or compact,delete".to_owned())),
    }
}

const MILLION: f64 = 1_000_000.0;

/// A number from 0 to 1.
fn parts_of_million(value: &str) -> Result<u32, Refused> {
    let ratio = value.parse().ok().filter(|ratio| (0.0..=1.0).contains(ratio));
    let parts = ratio.map(|ratio: f64| (ratio * MILLION).round() as u32);
    parts.ok_or_else(|| Refused::Expected("a number from 0 to 1".to_owned()))
}

/// The smallest is not Kafka's, and says so.
fn segment_bytes(value: &str) -> Result<u64, Refused> {
    number(value, SEGMENT_BYTES_MIN, INT_MAX).map_err(|_| {
        let expected = format!("a number from {SEGMENT_BYTES_MIN} (the least in this version) to {INT_MAX}");
        Refused::Expected(expected)
    })
}

/// The meaning of a word; `absent` are words that only Kafka knows.
fn one_of<T: Copy>(
    value: &str,
    words: &[(&'static str, T)],
    absent: &[&str],
    instead: &'static str,
) -> Result<T, Refused> {
    if let Some(&(_, meaning)) = words.iter().find(|(word, _)| *word == value) {
        return Ok(meaning);
    }
    if absent.contains(&value) {
        return Err(Refused::NotInThisVersion { instead });
    }
    let words: Vec<_> = words.iter().map(|(word, _)| *word).collect();
    Err(Refused::Expected(words.join(" or ")))
}
