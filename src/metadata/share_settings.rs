//! The settings of share groups, under Kafka's keys. They are stored like [all group settings](crate::group_settings).

use core::ops::RangeInclusive;
use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet};

use ringmain_access::internal_topics::OFFSETS_TOPIC;
use ringmain_wire::native::messages::ConfigEntry;

use crate::catalog::{Catalog, Topic};
pub use crate::config::DEAD_LETTER_TOPIC;
use crate::config::{
    ACL_INHERIT_FROM, DEAD_LETTERS, MAX_MESSAGE_BYTES_LIMIT, REDRIVE_JOURNALS, encrypted, originals,
};
use crate::config_descriptions::Kind;
use crate::controller::{NAME_BYTES_MAX, check_name};
use crate::group_settings::{GroupSetting, Parse, Values, stored_key};
pub use crate::share_values::{BackoffMode, OffsetReset, ShareSettings};

const HOUR_MS: u32 = 3_600_000;

/// Follows the name of a dead-letter topic in that of the topic which lists its redriven letters.
pub const JOURNAL_SUFFIX: &str = ".redriven";
/// Follows the name of a topic in that of its default dead-letter topic.
pub const DEAD_LETTERS_SUFFIX: &str = ".dead-letters";
/// Takes its place while the topic follows a mirror's source, whose own default dead-letter topic may be mirrored too.
pub(crate) const LOCAL_DEAD_LETTERS_SUFFIX: &str = ".local.dead-letters";
/// Begins the problem of a queue's partition whose letters have reached their topic in vain.
pub const LETTERS_REFUSED: &str = "the dead-letter topic refuses them";
pub(crate) const LOCKS: &str = "share.partition.max.record.locks";
/// The highest value of that, and its default with key order, where records that wait for their key count too.
pub(crate) const LOCKS_MAX: u32 = 10_000;

const fn setting(
    key: &'static str,
    kind: Kind,
    default: &'static str,
    about: &'static str,
    parse: Parse,
) -> GroupSetting {
    GroupSetting { key, kind, about, values: Values::Share { default, parse } }
}

/// All settings of share groups.
#[rustfmt::skip]
pub const SHARE_SETTINGS: &[GroupSetting] = &[
    setting("share.auto.offset.reset", Kind::Text, "earliest", "Where a share group begins in a partition in which it has no progress.",
        |settings, value| offset_reset(value).map(|reset| settings.offset_reset = reset)),
    setting("share.isolation.level", Kind::Text, "read_committed", "Whether records of open and aborted transactions are delivered.",
        |settings, value| one_of(value, ISOLATION_LEVELS).map(|is_on| settings.read_committed = is_on)),
    setting("share.record.lock.duration.ms", Kind::Int, "30000", "How long a worker holds a record before it is delivered again.",
        |settings, value| duration(value, 1_000..=HOUR_MS).map(|time| settings.lock_duration = time)),
    setting("share.delivery.count.limit", Kind::Int, "5", "The most deliveries of one record.",
        |settings, value| number(value, 2..=25).map(|limit| settings.delivery_limit = limit as u16)),
    setting(LOCKS, Kind::Int, "2000", "The most unfinished records of a partition. With share.ordering=key, the default is 10000.",
        |settings, value| number(value, 100..=LOCKS_MAX).map(|limit| settings.locks_max = limit as usize)),
    setting("share.renew.acknowledge.enable", Kind::Boolean, "true", "Whether workers may renew their locks.",
        |settings, value| flag(value).map(|is_on| settings.may_renew = is_on)),
    setting("share.heartbeat.interval.ms", Kind::Int, "5000", "How often members of a share group send heartbeats.",
        |settings, value| duration(value, 5_000..=15_000).map(|time| settings.heartbeat_interval = time)),
    setting("share.session.timeout.ms", Kind::Int, "45000", "Time without heartbeats after which a member of a share group is removed.",
        |settings, value| duration(value, 45_000..=60_000).map(|time| settings.session_timeout = time)),
    setting("share.assignment.interval.ms", Kind::Int, "1000", "The least time between two assignments. It has no effect in Ringmain.",
        |_, value| number(value, 0..=15_000).map(drop)),
    setting("share.release.backoff.mode", Kind::Text, "exponential", "How redeliveries are delayed: off, fixed or exponential.",
        |settings, value| one_of(value, BACKOFF_MODES).map(|mode| settings.backoff = mode)),
    setting("share.release.backoff.ms", Kind::Int, "2000", "The delay before the first redelivery.",
        |settings, value| duration(value, 0..=HOUR_MS).map(|time| settings.backoff_delay = time)),
    setting("share.release.backoff.max.ms", Kind::Int, "60000", "The longest delay before a redelivery.",
        |settings, value| duration(value, 0..=HOUR_MS).map(|time| settings.backoff_delay_max = time)),
    setting("share.ordering", Kind::Text, "none", "With key, a record is delivered once the earlier ones with its key are finished.",
        |settings, value| one_of(value, &[("none", false), ("key", true)]).map(|is_on| settings.orders_by_key = is_on)),
    setting("share.delivery.max.records", Kind::Int, "0", "The most records in one response, even if a worker asks for whole batches. 0 is no limit.",
        |settings, value| number(value, 0..=LOCKS_MAX).map(|limit| settings.records_max = (limit > 0).then_some(limit))),
    setting(DEAD_LETTER_TOPIC, Kind::Text, "", "The topic for records that are rejected or reach the delivery limit. If unset, that is TOPIC.dead-letters.",
        |settings, value| topic_name(value).map(|name| settings.dead_letter_topic = name)),
    setting("errors.deadletterqueue.copy.record.enable", Kind::Boolean, "true", "Whether a dead letter has the record's key, value and headers.",
        |settings, value| flag(value).map(|is_on| settings.copies_record = is_on)),
];

const ISOLATION_LEVELS: &[(&str, bool)] = &[("read_committed", true), ("read_uncommitted", false)];
const BACKOFF_MODES: &[(&str, BackoffMode)] =
    &[("off", BackoffMode::Off), ("fixed", BackoffMode::Fixed), ("exponential", BackoffMode::Exponential)];

impl ShareSettings {
    /// Parses a group's settings from those of the offsets topic.
    pub fn of(configs: &BTreeMap<String, String>, group: &str) -> Self {
        let mut settings = Self::default();
        for setting in SHARE_SETTINGS {
            if let Values::Share { parse, .. } = setting.values
                && let Some(value) = configs.get(&stored_key(setting.key, group))
            {
                // A value that cannot be parsed comes from another version, and counts as unset.
                let _ = parse(&mut settings, value);
            }
        }
        if settings.orders_by_key && !configs.contains_key(&stored_key(LOCKS, group)) {
            settings.locks_max = LOCKS_MAX as usize;
        }
        settings
    }
}

impl Catalog {
    /// Returns whether a topic lists the redriven letters of one that exists.
    pub fn is_journal(&self, name: &str) -> bool {
        let Some(stem) = name.strip_suffix(JOURNAL_SUFFIX) else { return false };
        let longer = (name.len() == NAME_BYTES_MAX).then(|| self.topics()).into_iter().flatten();
        self.by_name(stem)
            .into_iter()
            .chain(longer)
            .any(|it| it.accepts_dead_letters() && journal_of(&it.name) == name)
    }

    /// Adds to a topic's new settings the journals of the names that it stops inheriting from. Only an explicit value replaces the list,
    /// since tools reset the settings that they do not know.
    pub(crate) fn keep_journals(&self, topic: &Topic, configs: &mut BTreeMap<String, String>) {
        let kept = BTreeSet::from_iter(originals::names(configs.get(ACL_INHERIT_FROM)));
        let is_dropped = |name: &&str| topic.accepts_dead_letters() && !kept.contains(name);
        let dropped = topic.originals().filter(is_dropped).map(journal_of);
        let dropped = dropped.filter(|journal| self.stored_topics().any(|it| it.name == *journal));
        let listed = originals::names(configs.get(REDRIVE_JOURNALS).or(topic.configs.get(REDRIVE_JOURNALS)));
        let journals = Vec::from_iter(BTreeSet::from_iter(listed.map(str::to_owned).chain(dropped)));
        configs.remove(REDRIVE_JOURNALS);
        configs.extend((!journals.is_empty()).then(|| (REDRIVE_JOURNALS.to_owned(), journals.join(","))));
    }

    /// Returns the name of the topic for the failed jobs of `source` if their queue names none.
    pub fn default_dead_letter_topic(&self, source: &Topic) -> String {
        let is_mirrored = self.mirrors().unpromoted(source.id).is_some();
        with_suffix(&source.name, if is_mirrored { LOCAL_DEAD_LETTERS_SUFFIX } else { DEAD_LETTERS_SUFFIX })
    }

    /// Returns the settings of a share group, which need not exist.
    pub fn share_settings(&self, group: &str) -> ShareSettings {
        self.by_name(OFFSETS_TOPIC)
            .and_then(|topic| topic.share_groups.get(group))
            .cloned()
            .unwrap_or_default()
    }
}

/// Returns the names that a topic's [default dead-letter topic](Catalog::default_dead_letter_topic) can have, the usual one first.
pub fn default_dead_letter_topics(topic: &str) -> [String; 2] {
    [DEAD_LETTERS_SUFFIX, LOCAL_DEAD_LETTERS_SUFFIX].map(|suffix| with_suffix(topic, suffix))
}

/// Returns the settings of a new dead-letter topic. Its letters never expire, and may be larger than their records.
pub fn dead_letter_settings(is_encrypted: bool) -> Vec<ConfigEntry> {
    let entry = |key: &str, value: &str| ConfigEntry { key: key.to_owned(), value: value.to_owned() };
    let mut settings = vec![
        entry(DEAD_LETTERS, "true"),
        entry("retention.ms", "-1"),
        entry("max.message.bytes", &MAX_MESSAGE_BYTES_LIMIT.to_string()),
    ];
    settings.extend(is_encrypted.then(encrypted));
    settings
}

/// Returns the name of a dead-letter topic's journal.
pub fn journal_of(topic: &str) -> String {
    with_suffix(topic, JOURNAL_SUFFIX)
}

/// Appends a suffix to a topic's name. If that would be too long, a hash (FNV-1a) replaces the end of the name.
pub(crate) fn with_suffix(topic: &str, suffix: &str) -> String {
    let bytes_max = NAME_BYTES_MAX - suffix.len();
    if topic.len() <= bytes_max {
        return [topic, suffix].concat();
    }
    let step = |hash: u64, byte| (hash ^ u64::from(byte)).wrapping_mul(0x100_0000_01b3);
    let hash = topic.bytes().fold(0xcbf2_9ce4_8422_2325, step);
    format!("{}{hash:016x}{suffix}", &topic[..topic.floor_char_boundary(bytes_max - 16)])
}

fn number(value: &str, range: RangeInclusive<u32>) -> Result<u32, String> {
    let number: i32 = value.parse().map_err(|_| "Not a number of type INT")?;
    let number = u32::try_from(number).ok().filter(|number| range.contains(number));
    number.ok_or_else(|| format!("Value must be from {} to {}", range.start(), range.end()))
}

fn duration(value: &str, range_ms: RangeInclusive<u32>) -> Result<Duration, String> {
    number(value, range_ms).map(|ms| Duration::from_millis(ms.into()))
}

fn flag(value: &str) -> Result<bool, String> {
    value.to_ascii_lowercase().parse().map_err(|_| "Expected value to be either true or false".to_owned())
}

fn one_of<T: Copy>(value: &str, choices: &[(&str, T)]) -> Result<T, String> {
    choices.iter().find(|(name, _)| *name == value).map(|&(_, choice)| choice).ok_or_else(|| {
        let names: Vec<&str> = choices.iter().map(|&(name, _)| name).collect();
        format!("String must be one of: {}", names.join(", "))
    })
}

fn topic_name(value: &str) -> Result<Option<String>, String> {
    match value {
        "" => Ok(None),
        _ if value.starts_with("__") => Err("The name must not start with __".to_owned()),
        _ => check_name(value).map(|()| Some(value.to_owned())).map_err(|refusal| refusal.message),
    }
}

fn offset_reset(value: &str) -> Result<OffsetReset, String> {
    let problem =
        "The value must be either 'earliest', 'latest' or of the format 'by_duration:<PnDTnHnMn.nS>'.";
    match value {
        "earliest" => Ok(OffsetReset::Earliest),
        "latest" => Ok(OffsetReset::Latest),
        _ => Ok(OffsetReset::ByDuration(
            value.strip_prefix("by_duration:").and_then(iso_duration).ok_or(problem)?,
        )),
    }
}

/// Parses an ISO 8601 duration of the form `PnDTnHnMn.nS`, in which each part is optional.
fn iso_duration(text: &str) -> Option<Duration> {
    let text = text.to_ascii_uppercase();
    let text = text.strip_prefix('P').filter(|text| !text.is_empty() && !text.ends_with('T'))?;
    let (date, time) = text.split_once('T').unwrap_or((text, ""));
    let mut total_ms: u64 = 0;
    for (mut rest, units) in [(date, &[('D', 86_400)][..]), (time, &[('H', 3_600), ('M', 60), ('S', 1)][..])]
    {
        for &(unit, seconds) in units {
            let Some((number, after)) = rest.split_once(unit) else { continue };
            let (whole, fraction) =
                number.split_once(['.', ',']).filter(|_| unit == 'S').unwrap_or((number, ""));
            if fraction.len() > 9 || !fraction.bytes().all(|byte| byte.is_ascii_digit()) {
                return None;
            }
            total_ms = total_ms
                .checked_add(whole.parse::<u64>().ok()?.checked_mul(seconds * 1_000)?)?
                .checked_add(format!("{fraction:0<3.3}").parse().ok()?)?;
            rest = after;
        }
        if !rest.is_empty() {
            return None;
        }
    }
    i64::try_from(total_ms).is_ok().then_some(Duration::from_millis(total_ms))
}

#[cfg(test)]
mod tests {
    use ringmain_wire::ids::ShardId;

    use super::*;
    use crate::catalog::Record;
    use crate::controller::{AlterTopic, Command, Controller, Origin, Step};
    use crate::coordinator_settings::GroupSettings;

    const GROUP: &str = "mail:eu";

    /// Returns whether the controller accepts the setting.
    fn set(catalog: &mut Catalog, key: &str, value: &str) -> bool {
        let set = vec![ConfigEntry { key: stored_key(key, GROUP), value: value.to_owned() }];
        let alter = AlterTopic { name: OFFSETS_TOPIC.to_owned(), set, ..AlterTopic::default() };
        let mut controller = Controller::new(1);
        controller.handle_command(Origin { shard: ShardId(0), request: 1 }, Command::Alter(alter));
        let Some(Step::Log(change)) = controller.poll(catalog) else { return false };
        catalog.apply(&Record::decode(&change.encode()).unwrap());
        true
    }

    #[test]
    fn described_and_documented_defaults_are_those_in_force() {
        let mut catalog = Catalog::default();
        for setting in SHARE_SETTINGS {
            let (key, default) = (setting.key, setting.default_value(&GroupSettings::default(), false));
            assert!(set(&mut catalog, key, &default), "{key}");
            let row =
                if default.is_empty() { format!("| `{key}` |") } else { format!("| `{key}` | `{default}`") };
            assert!(include_str!("../../docs/configuration.md").contains(&row), "{row}");
        }
        assert_eq!(catalog.share_settings(GROUP), ShareSettings::default());
        assert_eq!(catalog.share_settings("mail"), ShareSettings::default());
    }

    #[test]
    fn settings_are_accepted_whether_or_not_the_offsets_topic_exists() {
        let mut catalog = Catalog::default();
        for name in [Some("007"), Some("dead"), None] {
            assert!(set(&mut catalog, DEAD_LETTER_TOPIC, name.unwrap_or_default()));
            assert_eq!(catalog.share_settings(GROUP).dead_letter_topic.as_deref(), name);
        }
    }

    #[test]
    fn invalid_values_are_refused() {
        for (key, value) in [
            ("share.record.lock.duration.ms", "999"),
            ("share.delivery.count.limit", "26"),
            ("share.release.backoff.ms", "-1"),
            ("share.release.backoff.mode", "linear"),
            ("share.auto.offset.reset", "none"),
            (DEAD_LETTER_TOPIC, OFFSETS_TOPIC),
            (DEAD_LETTER_TOPIC, "a b"),
        ] {
            assert!(!set(&mut Catalog::default(), key, value), "{key}={value}");
        }
    }

    #[test]
    fn durations_follow_iso_8601() {
        for (text, ms) in [("PT1H", 3_600_000), ("p1dt1m0.5s", 86_460_500), ("PT1,23456S", 1_234), ("P0D", 0)]
        {
            assert_eq!(iso_duration(text), Some(Duration::from_millis(ms)), "{text}");
        }
        for text in
            ["", "P", "PT", "P1DT", "P1M", "PT1S1H", "PT-1H", "PT1.5H", "PT1", "PT1.éS", "P200000000000D"]
        {
            assert_eq!(iso_duration(text), None, "{text}");
        }
    }
}
