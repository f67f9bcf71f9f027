//! Logic shared by AlterConfigs and IncrementalAlterConfigs: changes some or all settings of a topic or group.

use ringmain_access::internal_topics::OFFSETS_TOPIC;
use ringmain_access::permissions::Resource;
use ringmain_metadata::catalog::{Catalog, Topic};
use ringmain_metadata::controller::{AlterTopic, Command, Decision, check_alter};
use ringmain_metadata::group_settings::{GroupSetting, stored_key};
use ringmain_wire::collections::{SortedMap, SortedSet};
use ringmain_wire::kafka::ErrorCode as KafkaError;
use ringmain_wire::kafka::alter_configs::AlterConfigsResourceResponse;
use ringmain_wire::native::messages::ConfigEntry;
use ringmain_wire::peer::ListChange;

use super::broker_configs;
use super::describe_configs::{BROKER, GROUP, TOPIC, acl_resource_of};
use super::errors::{Refused, code_of_decision};
use ringmain_metadata::config_descriptions::{
    DescribedSetting, Kind, default_of, describe_topic, is_known, read_value,
};

/// A change to one setting.
#[derive(Clone, Copy, Debug)]
pub(super) enum Change<'a> {
    Set(&'a str),
    /// Resets the setting to its default.
    Unset,
    /// Adds these values to the list.
    Append(&'a str),
    /// Removes these values from the list.
    Subtract(&'a str),
    /// The operation requires a value, but the request has none.
    WithoutValue,
    /// An unknown operation, with its number.
    Unknown(i8),
}

impl Change<'_> {
    /// Returns what this change becomes if the request has no value for it.
    pub(super) const fn without_value(self) -> Self {
        match self {
            Self::Unset | Self::Unknown(_) => self,
            _ => Self::WithoutValue,
        }
    }
}

/// A resource and the changes requested for its settings.
pub(super) struct Wanted<'a> {
    pub(super) kind: i8,
    pub(super) name: &'a str,
    pub(super) changes: Vec<(&'a str, Change<'a>)>,
    /// All other settings are reset to their defaults.
    pub(super) replaces_all: bool,
}

/// Resources whose settings are being changed, in the order of the request.
#[derive(Debug)]
pub(super) struct Changing(Vec<AlteredResource>);

#[derive(Debug)]
struct AlteredResource {
    kind: i8,
    name: String,
    /// The commands for the controller; none if there is nothing to change.
    wanted: Result<Vec<Command>, Refused>,
}

impl Changing {
    /// Validates the requested changes and converts them to commands.
    pub(super) fn of<'a>(
        catalog: &Catalog,
        wanted: impl Iterator<Item = Wanted<'a>>,
        may: impl Fn(Resource<'_>) -> bool,
        validate_only: bool,
    ) -> Self {
        let wanted: Vec<Wanted<'a>> = wanted.collect();
        let mut times: SortedMap<(i8, &str), usize> = SortedMap::new();
        wanted.iter().for_each(|wanted| *times.entry((wanted.kind, wanted.name)).or_default() += 1);
        let resource = |wanted: &Wanted<'a>| {
            let change = if times[&(wanted.kind, wanted.name)] > 1 {
                Err(refuse(KafkaError::InvalidRequest, "Each resource must appear at most once."))
            } else {
                let acl_resource = acl_resource_of(wanted.kind, wanted.name);
                if may(acl_resource) {
                    wanted.change(catalog)
                } else {
                    Err(Refused::denied(acl_resource.kind))
                }
            };
            let checked = change.and_then(|change| {
                if !validate_only {
                    return Ok(change);
                }
                // Validate-only requests never reach the controller.
                let checked = match change.as_slice() {
                    [Command::Alter(change)] if wanted.kind != BROKER => check_alter(catalog, change),
                    _ => Ok(()),
                };
                checked
                    .map(|()| Vec::new())
                    .map_err(|refusal| refuse(code_of_decision(refusal.reason), refusal.message))
            });
            AlteredResource { kind: wanted.kind, name: wanted.name.to_owned(), wanted: checked }
        };
        Self(wanted.iter().map(resource).collect())
    }

    /// Maps the error of each rejected resource through `reason`.
    pub(super) fn map_errors(self, reason: impl Fn(Refused) -> Refused) -> Self {
        let resource = |resource: AlteredResource| AlteredResource {
            wanted: resource.wanted.map_err(&reason),
            ..resource
        };
        Self(self.0.into_iter().map(resource).collect())
    }

    /// Returns the commands to send to the controller.
    pub(super) fn commands<C: FromIterator<Command>>(&self) -> C {
        self.0.iter().filter_map(|resource| resource.wanted.as_ref().ok()).flatten().cloned().collect()
    }

    /// Returns the result for each resource, given the controller's decisions.
    pub(super) fn responses(&self, decisions: Vec<Decision>) -> Vec<AlterConfigsResourceResponse<'static>> {
        let mut decisions = decisions.into_iter();
        let response = |AlteredResource { kind, name, wanted }: &AlteredResource| {
            let problem = match wanted {
                Err(refused) => Some((refused.code, refused.message.clone())),
                Ok(commands) => {
                    let own: Vec<Decision> = decisions.by_ref().take(commands.len()).collect();
                    own.into_iter()
                        .find_map(Result::err)
                        .map(|refusal| (code_of_decision(refusal.reason), refusal.message))
                }
            };
            let (error_code, message) = problem.unzip();
            AlterConfigsResourceResponse {
                error_code: error_code.unwrap_or_default(),
                error_message: message.map(Into::into),
                resource_type: *kind,
                resource_name: name.clone().into(),
            }
        };
        self.0.iter().map(response).collect()
    }
}

impl Wanted<'_> {
    fn change(&self, catalog: &Catalog) -> Result<Vec<Command>, Refused> {
        let alter = match self.kind {
            TOPIC => {
                let message = || format!("The topic '{}' does not exist.", self.name);
                let unknown = || refuse(KafkaError::UnknownTopicOrPartition, message());
                self.change_topic(catalog.by_name(self.name).ok_or_else(unknown)?)
            }
            GROUP => self.change_group(catalog),
            BROKER => {
                self.check()?;
                return broker_configs::commands(catalog, self);
            }
            kind => Err(refuse(KafkaError::InvalidRequest, format!("Unsupported resource type: {kind}"))),
        };
        Ok(alter?.map(Command::Alter).into_iter().collect())
    }

    /// Builds the change to a topic. The controller computes the resulting settings, because the local ones may be stale.
    fn change_topic(&self, topic: &Topic) -> Result<Option<AlterTopic>, Refused> {
        self.check()?;
        let described = describe_topic(&topic.configs);
        let (mut set, mut unset, mut lists) = (Vec::new(), Vec::new(), Vec::new());
        for &(key, change) in &self.changes {
            let known = described.iter().find(|described| described.key == key);
            let exists = known.is_some() || is_known(key);
            match change {
                Change::Set(value) if exists => {
                    let value = read_value(key, value).map_err(Refused::invalid_config)?.into_owned();
                    set.push(ConfigEntry { key: key.to_owned(), value });
                }
                Change::Unset if exists => unset.push(key.to_owned()),
                Change::Append(values) => lists.push(change_list(known, key, values, true)?),
                Change::Subtract(values) => lists.push(change_list(known, key, values, false)?),
                _ => {
                    let message = format!("Unknown topic config name: {key}");
                    return Err(refuse(KafkaError::InvalidConfig, message));
                }
            }
        }
        let replaces_all = self.replaces_all;
        let is_change = replaces_all || !set.is_empty() || !unset.is_empty() || !lists.is_empty();
        Ok(is_change.then(|| AlterTopic { name: topic.name.clone(), set, unset, lists, replaces_all }))
    }

    /// Builds the change to a group, which need not exist.
    fn change_group(&self, catalog: &Catalog) -> Result<Option<AlterTopic>, Refused> {
        if self.name.is_empty() {
            return Err(refuse(KafkaError::InvalidRequest, "Default group resources are not allowed."));
        }
        self.check()?;
        let (mut set, mut unset) = (Vec::new(), Vec::new());
        for &(key, change) in &self.changes {
            match (change, GroupSetting::all().find(|setting| setting.key == key)) {
                (Change::Set(value), Some(setting)) => {
                    set.push(ConfigEntry {
                        key: stored_key(key, self.name),
                        value: setting.kind.plain(value).into_owned(),
                    });
                }
                (Change::Unset, Some(_)) => unset.push(stored_key(key, self.name)),
                (Change::Append(_), _) => return Err(not_a_list(key, true)),
                (Change::Subtract(_), _) => return Err(not_a_list(key, false)),
                _ => {
                    let message = format!("Unknown group config name: {key}");
                    return Err(refuse(KafkaError::InvalidConfig, message));
                }
            }
        }
        if self.replaces_all {
            let is_named = |key: &str| self.changes.iter().any(|&(named, _)| named == key);
            let others = GroupSetting::all().filter(|setting| !is_named(setting.key));
            unset.extend(others.map(|setting| stored_key(setting.key, self.name)));
        }
        // Without the offsets topic no group has settings, so there is nothing to unset.
        let is_change = !set.is_empty() || !unset.is_empty() && catalog.by_name(OFFSETS_TOPIC).is_some();
        Ok(is_change.then(|| AlterTopic {
            name: OFFSETS_TOPIC.to_owned(),
            set,
            unset,
            ..AlterTopic::default()
        }))
    }

    /// Rejects changes that are invalid for any type of resource.
    fn check(&self) -> Result<(), Refused> {
        let mut named = SortedSet::new();
        self.changes.iter().try_for_each(|&(key, change)| match change {
            _ if !named.insert(key) => {
                Err(refuse(KafkaError::InvalidRequest, "Error due to duplicate config keys"))
            }
            Change::WithoutValue => {
                Err(refuse(KafkaError::InvalidConfig, format!("Null value not supported for : {key}")))
            }
            Change::Unknown(operation) => {
                Err(refuse(KafkaError::InvalidRequest, format!("Unknown operation type {operation}")))
            }
            _ => Ok(()),
        })
    }
}

fn not_a_list(key: &str, adds: bool) -> Refused {
    let operation = if adds { "APPEND" } else { "SUBTRACT" };
    let message = format!("Can't {operation} to key {key} because its type is not LIST.");
    refuse(KafkaError::InvalidConfig, message)
}

fn change_list(
    known: Option<&DescribedSetting<'_>>,
    key: &str,
    values: &str,
    adds: bool,
) -> Result<ListChange, Refused> {
    if known.is_none_or(|described| described.kind != Kind::List) {
        return Err(not_a_list(key, adds));
    }
    Ok(ListChange {
        key: key.to_owned(),
        default: default_of(key).to_owned(),
        values: values.to_owned(),
        adds,
    })
}

fn refuse(code: KafkaError, message: impl Into<String>) -> Refused {
    Refused::new(code, message)
}

#[cfg(test)]
mod tests {
    use ringmain_metadata::catalog::Record;
    use ringmain_metadata::controller::{Controller, Origin, Step};
    use ringmain_wire::ids::{ShardId, TopicId};

    use super::*;

    /// Returns the final settings of a topic that starts with `configs`, when two clients each request changes before the controller has
    /// decided on the other's.
    fn both_at_once(configs: &[(&str, &str)], requested: [(&str, Change<'_>, bool); 2]) -> String {
        let entry =
            |&(key, value): &(&str, &str)| ConfigEntry { key: key.to_owned(), value: value.to_owned() };
        let mut catalog = Catalog::default();
        catalog.apply(&Record::CreateTopic {
            assignment: None,
            id: TopicId([1; 16]),
            name: "orders".to_owned(),
            partitions: 1,
            replication_factor: 1,
            configs: configs.iter().map(entry).collect(),
        });
        let mut controller = Controller::new(1);
        for (key, change, replaces_all) in requested {
            let wanted = Wanted { kind: TOPIC, name: "orders", changes: vec![(key, change)], replaces_all };
            let changing = Changing::of(&catalog, core::iter::once(wanted), |_| true, false);
            for command in changing.commands::<Vec<Command>>() {
                controller.handle_command(Origin { shard: ShardId(0), request: 1 }, command);
            }
        }
        while let Some(step) = controller.poll(&catalog) {
            match step {
                Step::Log(change) => {
                    controller.handle_logged(0);
                    catalog.apply(&change);
                    controller.finish_change();
                }
                Step::Respond(_, decision) => assert!(decision.is_ok(), "{decision:?}"),
            }
        }
        let topic = catalog.by_name("orders").unwrap();
        let set = topic.configs.iter().map(|(key, value)| format!("{key}={value}"));
        set.collect::<Vec<_>>().join(" ")
    }

    #[test]
    fn neither_of_two_concurrent_changes_is_lost() {
        let policy = "cleanup.policy";
        let lists = [(policy, Change::Append("compact"), false), (policy, Change::Subtract("delete"), false)];
        assert_eq!(both_at_once(&[], lists), "cleanup.policy=compact");
        let back = [("retention.ms", Change::Set("6"), false), ("retention.ms", Change::Set("5"), false)];
        assert_eq!(both_at_once(&[("retention.ms", "5")], back), "retention.ms=5", "the last one counts");
        let back = [("retention.ms", Change::Set("6"), false), ("retention.ms", Change::Unset, false)];
        assert_eq!(both_at_once(&[], back), "");
        let whole = [("retention.ms", Change::Set("5"), true), ("segment.ms", Change::Set("6"), true)];
        assert_eq!(both_at_once(&[], whole), "segment.ms=6", "it has all that the second one named");
    }

    #[test]
    fn group_settings_are_limited() {
        let name = "g".repeat(300 * 1024);
        let changes = vec![("consumer.session.timeout.ms", Change::Set("50000"))];
        let wanted = Wanted { kind: GROUP, name: &name, changes, replaces_all: false };
        let changing = Changing::of(&Catalog::default(), core::iter::once(wanted), |_| true, false);
        let mut controller = Controller::new(1);
        for command in changing.commands::<Vec<Command>>() {
            controller.handle_command(Origin { shard: ShardId(0), request: 1 }, command);
        }
        let step = controller.poll(&Catalog::default());
        assert!(matches!(step, Some(Step::Respond(_, Err(_)))), "it is not written down");
    }

    #[test]
    fn setting_from_another_version_may_be_named_and_is_kept() {
        let configs = [("moon.phase", "full")];
        let requested =
            [("moon.phase", Change::Set("full"), true), ("retention.ms", Change::Set("5"), false)];
        assert_eq!(both_at_once(&configs, requested), "moon.phase=full retention.ms=5");
    }
}
