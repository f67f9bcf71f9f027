//! Describes the settings of topics, groups and this broker as Kafka's tools expect: every key with its type, the source of its value, and
//! the broker setting that provides its default.

#![expect(missing_docs, reason = "variants and fields have the names that Kafka gives them")]

use std::borrow::Cow;
use std::collections::BTreeMap;

use crate::config::{
    self, ACL_CLOSED, ACL_INHERIT_FROM, COPY_LAG_BYTES, COPY_LAG_MS, DEAD_LETTERS, ENCRYPTION,
    INTERNAL_SEGMENT_BYTES, READ_ONLY, keyed, validation,
};
use crate::coordinator_settings::GroupSettings;
use crate::group_settings::GroupSetting;
use ringmain_wire::kafka::create_topics::CreatableTopicConfigs;
use ringmain_wire::kafka::describe_configs::{DescribeConfigsResourceResult, DescribeConfigsSynonym};

/// Maximum length of a value that is quoted in an error message.
const QUOTED_VALUE_BYTES_MAX: usize = 64;

/// The source of a value, with Kafka's numbering.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(i8)]
pub enum Source {
    Topic = 1,
    /// Set for this broker at runtime.
    DynamicBroker = 2,
    /// A cluster-wide default.
    Cluster = 3,
    /// Set when this broker was started.
    Broker = 4,
    Default = 5,
    Group = 8,
}

/// The type of a value, with Kafka's numbering.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(i8)]
pub enum Kind {
    Boolean = 1,
    Text = 2,
    Int = 3,
    Long = 5,
    Double = 6,
    List = 7,
}

impl Kind {
    /// Returns Kafka's error message if `value` is not of this type.
    fn problem(self, value: &str) -> Option<&'static str> {
        let (is_one, problem) = match self {
            Self::Boolean => (
                ["true", "false"].iter().any(|known| value.eq_ignore_ascii_case(known)),
                "Expected value to be either true or false",
            ),
            Self::Int => (value.parse::<i64>().is_ok(), "Not a number of type INT"),
            Self::Long => (value.parse::<i64>().is_ok(), "Not a number of type LONG"),
            Self::Double => (value.parse::<f64>().is_ok(), "Not a number of type DOUBLE"),
            Self::Text | Self::List => return None,
        };
        (!is_one).then_some(problem)
    }

    /// Returns a value of this type in canonical form.
    pub fn plain(self, value: &str) -> Cow<'_, str> {
        let value = trim(value);
        let number = if matches!(self, Self::Int | Self::Long) { value.parse::<i64>().ok() } else { None };
        number
            .map(|number| number.to_string())
            .filter(|plain| plain != value)
            .map_or(value.into(), Cow::Owned)
    }
}

/// A setting with its value.
#[derive(Clone, Debug)]
pub struct DescribedSetting<'a> {
    pub key: Cow<'a, str>,
    pub value: Cow<'a, str>,
    pub kind: Kind,
    pub source: Source,
    pub read_only: bool,
    about: &'static str,
    /// The keys that could provide the value, with their values, highest precedence first.
    synonyms: Vec<(Cow<'a, str>, Cow<'a, str>, Source)>,
}

/// The definition of a topic setting.
struct SettingDefinition {
    key: &'static str,
    kind: Kind,
    default: &'static str,
    /// The broker setting that provides the default.
    broker_key: Option<&'static str>,
    about: &'static str,
}

const fn known(
    key: &'static str,
    kind: Kind,
    default: &'static str,
    broker_key: Option<&'static str>,
    about: &'static str,
) -> SettingDefinition {
    SettingDefinition { key, kind, default, broker_key, about }
}

/// The topic settings of Kafka 4.3, in Kafka's order, because its tools print some unsorted. The defaults are Kafka's, except for
/// `message.timestamp.after.max.ms`.
#[rustfmt::skip]
const TOPIC_SETTINGS: &[SettingDefinition] = &[
    known("compression.type", Kind::Text, "producer", Some("compression.type"), "How batches are compressed; producer keeps the producer's compression."),
    known("remote.log.delete.on.disable", Kind::Boolean, "false", None, "Whether records in remote storage are deleted when remote storage is switched off."),
    known("leader.replication.throttled.replicas", Kind::List, "", None, "Replicas whose leader sends to them at a limited rate."),
    known("remote.storage.enable", Kind::Boolean, "false", None, "Whether old records are moved to remote storage."),
    known("min.insync.replicas", Kind::Int, "1", Some("min.insync.replicas"), "Replicas that must have a record before acks=all is acknowledged."),
    known("segment.jitter.ms", Kind::Long, "0", None, "Random time by which segments are closed earlier, so that not all are closed at once."),
    known("remote.log.copy.disable", Kind::Boolean, "false", None, "Whether nothing more is copied to remote storage."),
    known("local.retention.ms", Kind::Long, "-2", Some("log.local.retention.ms"), "With remote storage, how long records are also kept locally."),
    known("cleanup.policy", Kind::List, "delete", Some("log.cleanup.policy"), "Whether old records are deleted, compacted, or both."),
    known("flush.ms", Kind::Long, "9223372036854775807", None, "Time after which records are synced; unset, they are synced before they are acknowledged."),
    known("follower.replication.throttled.replicas", Kind::List, "", None, "Replicas that fetch from their leader at a limited rate."),
    known("compression.lz4.level", Kind::Int, "9", Some("compression.lz4.level"), "Level of lz4, where the broker compresses."),
    known("segment.bytes", Kind::Int, "1073741824", Some("log.segment.bytes"), "Size of a segment."),
    known("retention.ms", Kind::Long, "604800000", None, "Age at which records are deleted."),
    known("compression.gzip.level", Kind::Int, "-1", Some("compression.gzip.level"), "Level of gzip, where the broker compresses."),
    known("flush.messages", Kind::Long, "9223372036854775807", Some("log.flush.interval.messages"), "Number of records after which they are synced; unset, each is synced before it is acknowledged."),
    known("compression.zstd.level", Kind::Int, "3", Some("compression.zstd.level"), "Level of zstd, where the broker compresses."),
    known("max.compaction.lag.ms", Kind::Long, "9223372036854775807", Some("log.cleaner.max.compaction.lag.ms"), "Age at which records are compacted at the latest."),
    known("file.delete.delay.ms", Kind::Long, "60000", Some("log.segment.delete.delay.ms"), "How long files are kept after they were deleted."),
    known("max.message.bytes", Kind::Int, "1048588", Some("message.max.bytes"), "Largest batch in bytes."),
    known("min.compaction.lag.ms", Kind::Long, "0", Some("log.cleaner.min.compaction.lag.ms"), "Age below which records are not compacted."),
    known("message.timestamp.type", Kind::Text, "CreateTime", Some("log.message.timestamp.type"), "Whether record timestamps are set by the producer or by the broker."),
    known("local.retention.bytes", Kind::Long, "-2", Some("log.local.retention.bytes"), "With remote storage, bytes of a partition that are also kept locally."),
    known("preallocate", Kind::Boolean, "false", Some("log.preallocate"), "Whether segment files are allocated in full when they are created."),
    known("index.interval.bytes", Kind::Int, "4096", Some("log.index.interval.bytes"), "Bytes between two entries of an index."),
    known("min.cleanable.dirty.ratio", Kind::Double, "0.5", Some("log.cleaner.min.cleanable.ratio"), "Fraction of a partition that has to be uncompacted before it is compacted."),
    known("unclean.leader.election.enable", Kind::Boolean, "false", Some("unclean.leader.election.enable"), "Whether a replica that is not in sync may become the leader."),
    known("retention.bytes", Kind::Long, "-1", Some("log.retention.bytes"), "Size of a partition above which its oldest records are deleted."),
    known("delete.retention.ms", Kind::Long, "86400000", Some("log.cleaner.delete.retention.ms"), "How long records without a value are kept in compacted topics."),
    known("message.timestamp.after.max.ms", Kind::Long, "9223372036854775807", Some("log.message.timestamp.after.max.ms"), "How far ahead of the broker's clock records may be."),
    known("message.timestamp.before.max.ms", Kind::Long, "9223372036854775807", Some("log.message.timestamp.before.max.ms"), "How far behind the broker's clock records may be."),
    known("segment.ms", Kind::Long, "604800000", None, "Age at which a segment is closed."),
    known("segment.index.bytes", Kind::Int, "10485760", Some("log.index.size.max.bytes"), "Maximum size of an index."),
    known(READ_ONLY, Kind::Boolean, "false", None, "Whether producers are refused, and queues paused."),
    known(ENCRYPTION, Kind::Text, "off", None, "Whether records are stored encrypted."),
    known(ACL_CLOSED, Kind::Boolean, "false", None, "Whether only super users can read the records."),
    known(ACL_INHERIT_FROM, Kind::Text, "", None, "The topics that a reader of this one must also be allowed to read."),
    known(keyed::APPEND_CONDITIONS, Kind::Text, "off", None, "Whether the conditions in record headers are checked."),
    known(keyed::KEY_INDEX, Kind::Boolean, "false", None, "Whether the latest record of each key can be looked up."),
    known(keyed::SCHEDULE_TARGET, Kind::Text, "", None, "The topic to which records are delivered when they are due."),
    known(validation::KEY, Kind::Boolean, "false", None, "Whether keys must have a registered schema."),
    known(validation::VALUE, Kind::Boolean, "false", None, "Whether values must have a registered schema."),
    known(validation::KEY_ALIAS, Kind::Boolean, "false", None, "Whether keys must have a registered schema."),
    known(validation::VALUE_ALIAS, Kind::Boolean, "false", None, "Whether values must have a registered schema."),
    known(validation::KEY_STRATEGY, Kind::Text, "TopicNameStrategy", None, "What the subject of a key is named after."),
    known(validation::VALUE_STRATEGY, Kind::Text, "TopicNameStrategy", None, "What the subject of a value is named after."),
    known(validation::PAYLOAD, Kind::Boolean, "false", None, "Whether records must also decode with their schema."),
    known(validation::TRIAL, Kind::Boolean, "false", None, "Whether invalid records are only counted."),
    known(DEAD_LETTERS, Kind::Boolean, "false", None, "Whether share groups may write dead letters to the topic."),
    known(config::REDRIVE_JOURNALS, Kind::Text, "", None, "The journals that list the topic's redriven letters under its former names."),
    known(COPY_LAG_MS, Kind::Long, "0", None, "Age at which a closed segment is copied to remote storage."),
    known(COPY_LAG_BYTES, Kind::Long, "-1", None, "Bytes that follow a closed segment when it is copied to remote storage."),
    known(INTERNAL_SEGMENT_BYTES, Kind::Int, "", None, "Size of a segment in Kafka's own tests."),
];

impl SettingDefinition {
    /// Returns the source of the default, as a broker started with the configuration shipped with Kafka would report it.
    fn default_source(&self) -> Source {
        match self.key {
            "segment.bytes" => Source::Broker,
            "min.insync.replicas" => Source::Cluster,
            _ => Source::Default,
        }
    }

    fn report<'a>(&self, set: Option<&'a str>) -> DescribedSetting<'a> {
        let default: Cow<'a, str> = Cow::Borrowed(self.default);
        let source = self.default_source();
        let mut synonyms = Vec::new();
        if let Some(value) = set {
            synonyms.push((Cow::Borrowed(self.key), Cow::Borrowed(value), Source::Topic));
        }
        if let Some(key) = self.broker_key {
            if source != Source::Default {
                synonyms.push((key.into(), default.clone(), source));
            }
            synonyms.push((key.into(), default.clone(), Source::Default));
        }
        DescribedSetting {
            key: self.key.into(),
            value: set.map_or(default, Cow::Borrowed),
            kind: self.kind,
            source: if set.is_some() { Source::Topic } else { source },
            read_only: false,
            about: self.about,
            synonyms,
        }
    }
}

/// Returns whether Kafka has a topic setting with this key.
pub fn is_known(key: &str) -> bool {
    TOPIC_SETTINGS.iter().any(|known| known.key == key)
}

/// Returns the default value of a topic setting.
pub fn default_of(key: &str) -> &'static str {
    TOPIC_SETTINGS.iter().find(|known| known.key == key).map_or("", |known| known.default)
}

/// Trims what Java considers whitespace.
fn trim(value: &str) -> &str {
    value.trim_matches(|character| character <= ' ')
}

/// Describes all settings of a topic whose overrides are `configs`.
pub fn describe_topic(configs: &BTreeMap<String, String>) -> Vec<DescribedSetting<'_>> {
    let value = |key: &str| {
        let implied = || config::implied(configs).find(|it| it.0 == key).map(|it| it.1);
        configs.get(key).map(String::as_str).or_else(|| implied().map(|it| it as &str))
    };
    let is_listed = |known: &&SettingDefinition| {
        ![
            ACL_CLOSED,
            ACL_INHERIT_FROM,
            COPY_LAG_BYTES,
            COPY_LAG_MS,
            DEAD_LETTERS,
            ENCRYPTION,
            INTERNAL_SEGMENT_BYTES,
            READ_ONLY,
            config::REDRIVE_JOURNALS,
        ]
        .contains(&known.key)
            && !keyed::is_record_check(known.key)
            || value(known.key).is_some()
    };
    let known = TOPIC_SETTINGS.iter().filter(is_listed).map(|known| known.report(value(known.key)));
    // Keys set by another version of the broker.
    let foreign = configs.iter().filter(|(key, _)| !is_known(key)).map(|(key, value)| DescribedSetting {
        key: key.into(),
        value: value.into(),
        kind: Kind::Text,
        source: Source::Topic,
        read_only: true,
        about: "",
        synonyms: Vec::new(),
    });
    known.chain(foreign).collect()
}

/// Describes a group setting. Its value is `set` if the group overrides it, and otherwise comes from the broker-wide `settings`.
pub fn describe_group<'a>(
    setting: &GroupSetting,
    set: Option<&'a str>,
    settings: &GroupSettings,
    orders_by_key: bool,
) -> DescribedSetting<'a> {
    let default_value = setting.default_value(settings, orders_by_key);
    let source = if default_value == setting.default_value(&GroupSettings::default(), orders_by_key) {
        Source::Default
    } else {
        Source::Broker
    };
    // In Kafka, only the numbers have a default among the broker's settings.
    let default_key =
        if setting.kind == Kind::Int { format!("group.{}", setting.key) } else { setting.key.to_owned() };
    let mut synonyms = vec![(Cow::Owned(default_key), Cow::Owned(default_value.clone()), source)];
    if let Some(value) = set {
        synonyms.insert(0, (Cow::Borrowed(setting.key), Cow::Borrowed(value), Source::Group));
    }
    DescribedSetting {
        key: Cow::Borrowed(setting.key),
        value: set.map_or(Cow::Owned(default_value), Cow::Borrowed),
        kind: setting.kind,
        source: if set.is_some() { Source::Group } else { source },
        read_only: false,
        about: setting.about,
        synonyms,
    }
}

/// Describes the broker's startup settings that have a Kafka key, and the settings that provide topic defaults.
pub fn describe_broker<'a>(started_with: Vec<(&'a str, Kind, Cow<'a, str>)>) -> Vec<DescribedSetting<'a>> {
    let own = started_with.into_iter().map(|(key, kind, value)| DescribedSetting::fixed(key, kind, value));
    let defaults = TOPIC_SETTINGS.iter().filter_map(|known| {
        let descriptions = known.report(None);
        Some(DescribedSetting { key: known.broker_key?.into(), read_only: true, ..descriptions })
    });
    let mut descriptions: Vec<DescribedSetting<'a>> = own.chain(defaults).collect();
    descriptions.sort_by(|a, b| a.key.cmp(&b.key));
    descriptions
}

impl<'a> DescribedSetting<'a> {
    /// Describes a setting that no client can change.
    pub fn fixed(key: &'a str, kind: Kind, value: Cow<'a, str>) -> Self {
        let synonyms = vec![(key.into(), value.clone(), Source::Broker)];
        Self { key: key.into(), value, kind, source: Source::Broker, read_only: true, about: "", synonyms }
    }

    /// Describes a setting that was set at runtime.
    pub fn dynamic(key: &'a str, value: String, kind: Kind, source: Source, about: &'static str) -> Self {
        let (key, value) = (Cow::Borrowed(key), Cow::<str>::Owned(value));
        let synonyms = vec![(key.clone(), value.clone(), source)];
        Self { key, value, kind, source, read_only: false, about, synonyms }
    }

    pub fn described(self, synonyms: bool, about: bool) -> DescribeConfigsResourceResult<'a> {
        let synonym =
            |(name, value, source)| DescribeConfigsSynonym { name, value: Some(value), source: source as i8 };
        let documentation = about.then(|| {
            let difference = config::difference(&self.key, &self.value);
            difference
                .map_or(self.about.into(), |message| format!("{} In Ringmain, {message}.", self.about).into())
        });
        DescribeConfigsResourceResult {
            name: self.key,
            value: Some(self.value),
            read_only: self.read_only,
            config_source: self.source as i8,
            is_sensitive: false,
            synonyms: if synonyms { self.synonyms.into_iter().map(synonym).collect() } else { Vec::new() },
            config_type: self.kind as i8,
            documentation,
        }
    }

    pub fn created(self) -> CreatableTopicConfigs<'static> {
        CreatableTopicConfigs {
            name: Cow::Owned(self.key.into_owned()),
            value: Some(Cow::Owned(self.value.into_owned())),
            read_only: self.read_only,
            config_source: self.source as i8,
            is_sensitive: false,
        }
    }
}

/// Normalizes the value of a topic setting for storing and reporting. Kafka accepts surrounding spaces and numbers with a plus sign. A
/// value of the wrong type is rejected with Kafka's message, which its tools print. The controller does all other validation.
pub fn read_value<'a>(key: &str, value: &'a str) -> Result<Cow<'a, str>, String> {
    let normalized = config::normalized(key, value);
    let known = TOPIC_SETTINGS.iter().find(|known| known.key == key);
    // Do not quote a long value in an error message.
    let Some(known) = known.filter(|_| normalized.len() <= QUOTED_VALUE_BYTES_MAX) else {
        return Ok(normalized);
    };
    if let Some(problem) = known.kind.problem(&normalized) {
        let message = format!("Invalid value {value} for configuration {key}: {problem}");
        return Err(message);
    }
    Ok(normalized)
}

#[cfg(test)]
mod tests {
    use crate::config::SettingsInForce;
    use ringmain_wire::native::messages::ConfigEntry;

    use super::*;

    #[test]
    fn the_defaults_reported_are_those_in_force() {
        for known in TOPIC_SETTINGS.iter().filter(|known| known.key != INTERNAL_SEGMENT_BYTES) {
            assert_eq!(config::difference(known.key, known.default), None, "{}", known.key);
            let entry = ConfigEntry { key: known.key.to_owned(), value: known.default.to_owned() };
            assert_eq!(config::check(&entry), Ok(()), "it can be set as it is");
            let configs = BTreeMap::from([(entry.key, entry.value)]);
            assert_eq!(SettingsInForce::of(&configs), SettingsInForce::default(), "{}", known.key);
        }
    }

    #[test]
    fn values_are_taken_as_people_type_them_and_kept_as_they_are_printed() {
        let read = |key, value| read_value(key, value).map(Cow::into_owned);
        for (key, typed, kept) in [
            ("retention.ms", " 5000 ", "5000"),
            ("retention.ms", "+5000", "5000"),
            ("retention.ms", "-1", "-1"),
            ("segment.bytes", "0002000000", "2000000"),
            ("min.cleanable.dirty.ratio", " 0.5", "0.5"),
            ("preallocate", "True\n", "True"),
            ("cleanup.policy", " compact , delete", "compact , delete"),
        ] {
            assert_eq!(read(key, typed), Ok(kept.to_owned()), "{key}={typed:?}");
            let entry = ConfigEntry { key: key.to_owned(), value: kept.to_owned() };
            assert_eq!(config::check(&entry), Ok(()), "{key}={kept}");
        }
        for typed in ["", "+", "5 000", "+-5", "5s"] {
            assert!(read("retention.ms", typed).is_err(), "{typed:?}");
        }
    }

    #[test]
    fn what_a_topic_has_set_is_reported_before_what_it_would_have() {
        let configs = BTreeMap::from([
            ("moon.phase".to_owned(), "full".to_owned()),
            ("retention.bytes".to_owned(), "5".to_owned()),
        ]);
        let descriptions = describe_topic(&configs);
        assert_eq!(
            descriptions.len(),
            TOPIC_SETTINGS.len() - 19,
            "one more of another version, and none of the 20 that are listed only when set"
        );
        let of = |key: &str| descriptions.iter().find(|descriptions| descriptions.key == key).unwrap();
        let retention = of("retention.bytes").clone().described(true, false);
        assert_eq!((retention.value.as_deref(), retention.config_source), (Some("5"), 1));
        let synonyms: Vec<_> = retention.synonyms.iter().map(|from| (&*from.name, from.source)).collect();
        assert_eq!(synonyms, [("retention.bytes", 1), ("log.retention.bytes", 5)]);
        assert_eq!(of("moon.phase").source, Source::Topic);
        assert_eq!(of("flush.ms").source, Source::Default);
    }
}
