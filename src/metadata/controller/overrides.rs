//! The command that overrides broker settings at runtime.

use super::{Decided, Refusal};
use crate::catalog::{Catalog, Record};
use crate::runtime_settings::Update;

pub(crate) fn decide(catalog: &Catalog, updates: &[Update]) -> Result<(Decided, Option<Record>), Refusal> {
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
    fn set(catalog: &mut Catalog, node: Option<u32>, value: Option<&str>) -> Result<bool, Refusal> {
        let update = Update::new(node.map(NodeId), "log.level", value).unwrap();
        let (_, change) = decide(catalog, &[update])?;
        Ok(change.map(|change| catalog.apply(&Record::decode(&change.encode()).unwrap())).is_some())
    }

    #[test]
    fn an_override_of_a_node_wins_until_the_node_leaves() {
        let catalog = &mut Catalog::default();
        assert_eq!(set(catalog, Some(2), Some("DEBUG")), Ok(true));
        assert_eq!(set(catalog, None, Some("warn")), Ok(true));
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
    fn only_a_change_is_logged() {
        let catalog = &mut Catalog::default();
        assert_eq!(set(catalog, None, Some("warn")), Ok(true));
        assert_eq!(set(catalog, None, Some("warn")), Ok(false));
        assert_eq!(set(catalog, None, None), Ok(true));
        assert_eq!(*catalog.overrides(), Overrides::default());
    }
}
