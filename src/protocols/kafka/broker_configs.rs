//! Kafka's dynamic broker configuration: the runtime settings and the [throttles].

use ringmain_metadata::catalog::Catalog;
use ringmain_metadata::config_descriptions::{DescribedSetting, Kind, Source};
use ringmain_metadata::controller::Command;
use ringmain_metadata::runtime_settings::{Setting, Update};
use ringmain_wire::ids::NodeId;
use ringmain_wire::kafka::ErrorCode as KafkaError;

use super::config_changes::{Change, Wanted};
use super::errors::Refused;
use super::throttles;

/// Describes what is set for `node` or cluster-wide.
pub(super) fn describe(
    catalog: &Catalog,
    node: Option<NodeId>,
) -> impl Iterator<Item = DescribedSetting<'static>> {
    let overrides = Setting::ALL.into_iter().filter_map(move |setting| {
        let value = catalog.overrides().effective(setting, node)?;
        let source = node
            .and(catalog.overrides().get(setting, node))
            .map_or(Source::Cluster, |_| Source::DynamicBroker);
        let (kind, about) = match setting {
            Setting::CatchUpRate => {
                (Kind::Long, "Bytes per second that a shard reads for replicas that are catching up.")
            }
            Setting::LogLevel => (Kind::Text, "What the broker logs."),
            Setting::AclInheritance => {
                (Kind::Text, "Whether the ACLs of a topic also protect copies of its records.")
            }
            Setting::TopicEncryption => (Kind::Text, "Whether every new topic is encrypted."),
            Setting::ScrubRate => (Kind::Long, "Bytes per second that a shard reads to detect corruption."),
        };
        Some(DescribedSetting::dynamic(setting.key(), value.to_owned(), kind, source, about))
    });
    throttles::describe(catalog, node).chain(overrides)
}

/// Validates the requested changes and converts them to commands.
pub(super) fn commands(catalog: &Catalog, wanted: &Wanted<'_>) -> Result<Vec<Command>, Refused> {
    let invalid = |message: String| Refused::new(KafkaError::InvalidRequest, message);
    let node =
        Some(wanted.name).filter(|name| !name.is_empty()).map(|name| name.parse().map(NodeId)).transpose();
    let node =
        node.map_err(|_| invalid(format!("Node id must be an integer, but it is: {}", wanted.name)))?;
    let is_set = |setting: &Setting| wanted.replaces_all && catalog.overrides().get(*setting, node).is_some();
    let replaced = Setting::ALL.into_iter().filter(is_set).map(|setting| (setting.key(), Change::Unset));
    let omitted = replaced.filter(|(key, _)| wanted.changes.iter().all(|(named, _)| named != key));
    let named = wanted.changes.iter().copied().filter(|(key, _)| !throttles::is_throttle(key));
    let updates = named.chain(omitted).map(|(key, change)| match change {
        Change::Set(value) => Update::new(node, key, Some(value)),
        Change::Unset => Update::new(node, key, None),
        _ => Err(format!("Config value append or subtract is not allowed for config key: {key}")),
    });
    let updates = updates.collect::<Result<Vec<_>, _>>().map_err(invalid)?;
    let settings = (!updates.is_empty()).then_some(Command::Settings(updates));
    Ok(settings.into_iter().chain(throttles::change(wanted, node)?.map(Command::Layout)).collect())
}

#[cfg(test)]
mod tests {
    use ringmain_metadata::catalog::Record;

    use super::*;
    use crate::kafka::describe_configs::BROKER;

    /// Applies the changes for broker 1, and returns its dynamic configuration.
    fn alter(catalog: &mut Catalog, changes: &[(&str, &str)], replaces_all: bool) -> Option<String> {
        let changes = changes.iter().map(|&(key, value)| (key, Change::Set(value))).collect();
        for command in commands(catalog, &Wanted { kind: BROKER, name: "1", changes, replaces_all }).ok()? {
            catalog.apply(&match command {
                Command::Settings(updates) => Record::Settings(updates),
                Command::Layout(change) => Record::Layout(change),
                other => panic!("{other:?}"),
            });
        }
        Some(describe(catalog, Some(NodeId(1))).map(|setting| setting.value).collect::<Vec<_>>().join(" "))
    }

    #[test]
    fn settings_and_throttles_are_one_configuration() {
        let catalog = &mut Catalog::default();
        let throttle = ("leader.replication.throttled.rate", "5");
        assert_eq!(alter(catalog, &[throttle, ("log.level", "loud")], false), None);
        assert_eq!(alter(catalog, &[throttle, ("num.partitions", "2")], false), None);
        assert_eq!(alter(catalog, &[throttle, ("log.level", "WARN")], false).unwrap(), "5 warn");
        assert_eq!(alter(catalog, &[("storage.scrub_rate", "70000")], true).unwrap(), "70000");
    }
}
