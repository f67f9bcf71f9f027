//! The command that overrides broker settings at runtime.

use ringmain_shard::reason::Reason;

use super::{AlterTopic, Command, Decided, Refusal};
use crate::catalog::{Catalog, Change};
use crate::level::Level;
use crate::runtime_settings::{RUNTIME_SETTINGS, Update};

/// The name in the command, which no topic can have.
const COMMAND_NAME: &str = "/settings";

/// Returns the command for these updates. Requests about topics cannot imitate it: they set `replaces_all` only for an existing topic.
pub fn command(updates: &[Update]) -> Command {
    let set = updates.iter().map(Update::encode).collect();
    Command::Alter(AlterTopic {
        name: COMMAND_NAME.to_owned(),
        set,
        replaces_all: true,
        ..AlterTopic::default()
    })
}

/// The inverse of [`command`]; `None` for any other command.
pub fn updates(command: &Command) -> Option<Vec<Update>> {
    let Command::Alter(AlterTopic { name, set, replaces_all: true, .. }) = command else { return None };
    (name == COMMAND_NAME).then(|| set.iter().map(Update::decode).collect())?
}

/// Returns the error for a cluster in which some node would ignore overrides.
pub fn too_early() -> Refusal {
    let message = "settings can be changed at runtime once every node of the cluster runs this release";
    Refusal { reason: Reason::InvalidConfig, message: message.to_owned() }
}

pub(crate) fn decide(
    catalog: &Catalog,
    updates: &[Update],
    level: Level,
) -> Result<(Decided, Option<Change>), Refusal> {
    if level < Level::SETTINGS && updates.iter().any(|update| update.value.is_some()) {
        return Err(too_early());
    }
    let is_new =
        |update: &&Update| catalog.overrides().get(update.setting, update.node) != update.value.as_deref();
    let configs: Vec<_> = updates.iter().filter(is_new).map(Update::encode).collect();
    Ok((
        Decided::Valid,
        (!configs.is_empty()).then_some(Change::AlterTopic { id: RUNTIME_SETTINGS, configs }),
    ))
}

#[cfg(test)]
mod tests {
    use ringmain_wire::ids::NodeId;

    use super::*;
    use crate::layout::LayoutChange;
    use crate::runtime_settings::{Overrides, Setting};

    /// Decides on a log level and applies the record. Returns whether there was one.
    fn set(
        catalog: &mut Catalog,
        level: Level,
        node: Option<u32>,
        value: Option<&str>,
    ) -> Result<bool, Refusal> {
        let command = command(&[Update::new(node.map(NodeId), "log.level", value).unwrap()]);
        let (_, change) = decide(catalog, &updates(&command).unwrap(), level)?;
        Ok(change.map(|change| catalog.apply(&Change::decode(&change.encode()).unwrap())).is_some())
    }

    #[test]
    fn an_override_of_a_node_wins_until_the_node_leaves() {
        let catalog = &mut Catalog::default();
        assert_eq!(set(catalog, Level::NEWEST, Some(2), Some("DEBUG")), Ok(true));
        assert_eq!(set(catalog, Level::NEWEST, None, Some("warn")), Ok(true));
        let levels = |catalog: &Catalog| {
            [1, 2].map(|node| {
                catalog.overrides().effective(Setting::LogLevel, Some(NodeId(node))).unwrap().to_owned()
            })
        };
        assert_eq!(levels(catalog), ["warn", "debug"]);
        catalog.apply(&Change::Layout(LayoutChange::Forget(NodeId(2))));
        assert_eq!(levels(catalog), ["warn", "warn"]);
    }

    #[test]
    fn setting_needs_upgraded_nodes_and_does_not_prevent_a_downgrade() {
        let catalog = &mut Catalog::default();
        assert_eq!(set(catalog, Level::QUEUES, None, Some("warn")), Err(too_early()));
        assert_eq!(set(catalog, Level::SETTINGS, None, Some("warn")), Ok(true));
        assert_eq!(set(catalog, Level::SETTINGS, None, Some("warn")), Ok(false));
        assert_eq!(catalog.level(), Level::FIRST);
        assert_eq!(set(catalog, Level::QUEUES, None, None), Ok(true));
        assert_eq!(*catalog.overrides(), Overrides::default());
    }
}
