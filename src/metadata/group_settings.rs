//! Per-group settings, under Kafka's keys. They are stored among the settings of the offsets topic, where every version
//! can read them and versions that do not know them ignore them. The metadata log records only the entries that change.

use core::ops::RangeInclusive;
use core::time::Duration;

use ringmain_access::internal_topics::OFFSETS_TOPIC;
use ringmain_wire::collections::SortedSet;
use ringmain_wire::native::messages::ConfigEntry;

use super::catalog::{Catalog, Record, Topic};
use super::controller::AlterTopic;
use super::level::Level;
use crate::config_descriptions::Kind;
use crate::coordinator_settings::{GroupSettings, OwnTimes};
use crate::share_settings::{LOCKS, LOCKS_MAX, SHARE_SETTINGS, ShareSettings};

/// The maximum number of characters of a value that is quoted in a message.
const QUOTED_VALUE_CHARS_MAX: usize = 64;

/// A setting that a group can override.
#[derive(Debug)]
pub struct GroupSetting {
    /// Kafka's key.
    pub key: &'static str,
    /// The type of its values.
    pub kind: Kind,
    /// A description for users.
    pub about: &'static str,
    pub(crate) values: Values,
}

/// The default and the valid values of a setting.
#[derive(Debug)]
pub(crate) enum Values {
    /// A duration for consumer groups, with Kafka's range in milliseconds.
    Consumer {
        range: RangeInclusive<i32>,
        default: fn(&GroupSettings) -> Duration,
    },
    Share {
        default: &'static str,
        parse: Parse,
    },
}

/// Parses a value into its field, or says what is wrong with it.
pub(crate) type Parse = fn(&mut ShareSettings, &str) -> Result<(), String>;

const HEARTBEAT_INTERVAL: GroupSetting = GroupSetting {
    key: "consumer.heartbeat.interval.ms",
    kind: Kind::Int,
    values: Values::Consumer { range: 5_000..=15_000, default: |settings| settings.consumer_heartbeat_every },
    about: "How often members of the consumer protocol send heartbeats.",
};
const SESSION_TIMEOUT: GroupSetting = GroupSetting {
    key: "consumer.session.timeout.ms",
    kind: Kind::Int,
    values: Values::Consumer {
        range: 45_000..=60_000,
        default: |settings| settings.consumer_session_timeout,
    },
    about: "Time without heartbeats after which the partitions of a member of the consumer protocol are reassigned.",
};

const CONSUMER_SETTINGS: &[GroupSetting] = &[HEARTBEAT_INTERVAL, SESSION_TIMEOUT];

impl GroupSetting {
    /// Returns all per-group settings.
    pub fn all() -> impl Iterator<Item = &'static Self> {
        CONSUMER_SETTINGS.iter().chain(SHARE_SETTINGS)
    }

    /// Returns the value for groups that do not override it, and have this value of `share.ordering`.
    pub fn default_value(&self, settings: &GroupSettings, orders_by_key: bool) -> String {
        match self.values {
            _ if orders_by_key && self.key == LOCKS => LOCKS_MAX.to_string(),
            Values::Consumer { default, .. } => default(settings).as_millis().to_string(),
            Values::Share { default, .. } => default.to_owned(),
        }
    }

    /// Validates a value. Errors use Kafka's wording, which its tools print.
    pub fn check(&self, value: &str) -> Result<(), String> {
        let key = self.key;
        let invalid = |problem: &str| {
            let value: String = value.chars().take(QUOTED_VALUE_CHARS_MAX).collect();
            format!("Invalid value {value} for configuration {key}: {problem}")
        };
        let range = match &self.values {
            Values::Consumer { range, .. } => range,
            Values::Share { parse, .. } => {
                return parse(&mut ShareSettings::default(), value).map_err(|problem| invalid(&problem));
            }
        };
        let time = key.trim_start_matches("consumer.");
        match value.parse::<i32>() {
            Ok(number) if number < *range.start() => {
                Err(format!("{key} must be greater than or equal to group.consumer.min.{time}"))
            }
            Ok(number) if number > *range.end() => {
                Err(format!("{key} must be less than or equal to group.consumer.max.{time}"))
            }
            Ok(_) => Ok(()),
            Err(_) => Err(invalid("Not a number of type INT")),
        }
    }
}

/// Returns the key under which the offsets topic stores a group's setting. No setting name contains a colon.
pub fn stored_key(key: &str, group: &str) -> String {
    format!("{key}:{group}")
}

/// Parses a topic's key into the group setting and the group that it stands for.
pub(super) fn find_stored<'a>(topic: &str, key: &'a str) -> Option<(&'static GroupSetting, &'a str)> {
    let (key, group) = key.split_once(':').filter(|_| topic == OFFSETS_TOPIC)?;
    Some((GroupSetting::all().find(|setting| setting.key == key)?, group))
}

/// The group whose setting is stored under this key of a topic, if any.
pub fn group_of_key<'a>(topic: &str, key: &'a str) -> Option<&'a str> {
    find_stored(topic, key).map(|(_, group)| group)
}

impl AlterTopic {
    /// Returns whether the request changes only group settings. The offsets topic's own settings cannot be changed.
    pub fn changes_only_groups(&self) -> bool {
        let Self { name, set, unset, lists, replaces_all } = self;
        let mut keys = set.iter().map(|entry| &entry.key).chain(unset);
        let names_others = keys.any(|key| find_stored(name, key).is_none());
        let names_any = !set.is_empty() || !unset.is_empty();
        names_any && !names_others && lists.is_empty() && !replaces_all
    }

    /// Returns the change to log so that the settings of `topic` become `configs`. For group settings it holds only the differences,
    /// because there may be thousands.
    pub(super) fn change(&self, topic: &Topic, configs: Vec<ConfigEntry>) -> Record {
        if !self.changes_only_groups() {
            return Record::AlterTopic { id: topic.id, configs };
        }
        let gone = self.unset.iter().filter(|key| topic.configs.contains_key(*key));
        let gone = gone.map(|key| ConfigEntry { key: key.clone(), value: String::new() });
        let new = configs.into_iter().filter(|entry| topic.configs.get(&entry.key) != Some(&entry.value));
        Record::AlterGroups { configs: gone.chain(new).collect(), level: Level::GROUPS }
    }
}

impl Topic {
    /// Applies changes to group settings. The topic's own parsed settings are unaffected.
    pub(super) fn configure_groups(&mut self, configs: &[ConfigEntry]) {
        self.has_group_changes = true;
        for ConfigEntry { key, value } in configs {
            if value.is_empty() {
                self.configs.remove(key);
            } else {
                self.configs.insert(key.clone(), value.clone());
            }
        }
        self.parse_share_groups(configs);
    }

    /// Updates the parsed settings of the share groups that `changed` concerns.
    pub(super) fn parse_share_groups(&mut self, changed: &[ConfigEntry]) {
        let groups: SortedSet<&str> =
            changed.iter().filter_map(|entry| group_of_key(&self.name, &entry.key)).collect();
        for group in groups {
            let settings = ShareSettings::of(&self.configs, group);
            if settings == ShareSettings::default() {
                self.share_groups.remove(group);
            } else {
                self.share_groups.insert(group.to_owned(), settings);
            }
        }
    }
}

impl Record {
    /// Returns whether this changes the settings of a group. The first such change also creates the offsets topic.
    pub fn alters_groups(&self) -> bool {
        match self {
            Self::CreateTopic { name, configs, .. } => {
                configs.iter().any(|entry| find_stored(name, &entry.key).is_some())
            }
            change => matches!(change, Self::AlterGroups { .. }),
        }
    }
}

impl Catalog {
    /// Returns a group's override of a setting.
    pub fn group_setting(&self, group: &str, setting: &GroupSetting) -> Option<&str> {
        let topic = self.by_name(OFFSETS_TOPIC)?;
        topic.configs.get(&stored_key(setting.key, group)).map(String::as_str)
    }

    /// Returns the groups that override any setting.
    pub fn groups_with_settings(&self) -> SortedSet<&str> {
        let keys = self.by_name(OFFSETS_TOPIC).into_iter().flat_map(|topic| topic.configs.keys());
        keys.filter_map(|key| Some(find_stored(OFFSETS_TOPIC, key)?.1)).collect()
    }

    /// Returns the heartbeat interval and session timeout that a group overrides.
    pub fn group_timing_overrides(&self, group: &str) -> OwnTimes {
        let time = |setting| self.group_setting(group, setting)?.parse().ok().map(Duration::from_millis);
        OwnTimes { heartbeat_every: time(&HEARTBEAT_INTERVAL), session_timeout: time(&SESSION_TIMEOUT) }
    }
}

#[cfg(test)]
mod tests {
    use ringmain_wire::ids::{ShardId, TopicId};

    use super::*;
    use crate::controller::{Command, Controller, Origin, Step};

    fn timeout_of(group: &str, value: &str) -> ConfigEntry {
        ConfigEntry { key: stored_key(SESSION_TIMEOUT.key, group), value: value.to_owned() }
    }

    #[test]
    fn a_change_of_one_group_writes_nothing_of_the_others() {
        let id = TopicId([1; 16]);
        let mut catalog = Catalog::default();
        catalog.apply(&Record::CreateTopic {
            id,
            name: OFFSETS_TOPIC.to_owned(),
            partitions: 50,
            replication_factor: 1,
            configs: vec![timeout_of("a", "50000")],
            assignment: None,
        });
        // As in logs where each change lists the settings of all groups.
        let configs = vec![timeout_of("a", "50000"), timeout_of("b", "50000")];
        catalog.apply(&Record::AlterTopic { id, configs });
        let mut controller = Controller::new(1);
        let mut alter = |set: Vec<ConfigEntry>, unset: Vec<String>| {
            let alter = AlterTopic { name: OFFSETS_TOPIC.to_owned(), set, unset, ..AlterTopic::default() };
            controller.handle_command(Origin { shard: ShardId(0), request: 1 }, Command::Alter(alter));
            let Some(Step::Log(change)) = controller.poll(&catalog) else { panic!("nothing to log") };
            controller.handle_logged(0);
            controller.finish_change();
            catalog.apply(&Record::decode(&change.encode()).unwrap());
            change
        };
        let new = vec![timeout_of("c", "60000")];
        let level = Level::GROUPS;
        assert_eq!(alter(new.clone(), Vec::new()), Record::AlterGroups { configs: new, level });
        let gone = timeout_of("a", "");
        let configs = vec![gone.clone()];
        assert_eq!(alter(Vec::new(), vec![gone.key]), Record::AlterGroups { configs, level });
        assert_eq!(catalog.groups_with_settings(), SortedSet::from(["b", "c"]));
        assert_eq!(catalog.group_setting("c", &SESSION_TIMEOUT), Some("60000"));
        assert_eq!(catalog.level(), level);
    }
}
