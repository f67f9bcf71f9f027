//! The command that overrides broker settings at runtime.

use ringmain_base::reason::Reason;

use super::{Decided, Refusal};
use crate::catalog::{Catalog, Record};
use crate::level::Level;
use crate::runtime_settings::Update;

/// Returns the error for a cluster in which some node would ignore overrides.
pub fn too_early() -> Refusal {
    let message = "settings can be changed at runtime once every node of the cluster runs this release";
    Refusal { reason: Reason::InvalidConfig, message: message.to_owned() }
}

pub(crate) fn decide(
    catalog: &Catalog,
    updates: &[Update],
    level: Level,
) -> Result<(Decided, Option<Record>), Refusal> {
    let needed = |update: &Update| if update.setting.is_switch() { Level::COPIES } else { Level::SETTINGS };
    if updates.iter().any(|update| update.value.is_some() && level < needed(update)) {
        return Err(too_early());
    }
    let is_new =
        |update: &&Update| catalog.overrides().get(update.setting, update.node) != update.value.as_deref();
    let updates: Vec<_> = updates.iter().filter(is_new).cloned().collect();
    Ok((Decided::Valid, (!updates.is_empty()).then_some(Record::Settings(updates))))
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
        let update = Update::new(node.map(NodeId), "log.level", value).unwrap();
        let (_, change) = decide(catalog, &[update], level)?;
        Ok(change.map(|change| catalog.apply(&Record::decode(&change.encode()).unwrap())).is_some())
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
        catalog.apply(&Record::Layout(LayoutChange::Forget(NodeId(2))));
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
