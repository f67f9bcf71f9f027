//! Topics that hold copies of other topics' records. ACLs go by name, so a copy lists the names of its originals in a setting, and its
//! readers need rights on those too. As a setting, the list follows the records into backups and mirrors.

use ringmain_wire::native::messages::ConfigEntry;
use ringmain_wire::peer::ListChange;

use crate::catalog::{Catalog, Record, Topic};
use crate::config::originals::names;
use crate::config::{ACL_INHERIT_FROM, is_for_access, keyed};
use crate::controller::AlterTopic;
use crate::runtime_settings::Setting;
use crate::storage::StorageChange;

impl Topic {
    /// Returns the names of the topics whose records this one has copies of.
    pub fn originals(&self) -> impl Iterator<Item = &str> {
        names(self.configs.get(ACL_INHERIT_FROM))
    }

    /// Returns its originals, and the target whose records it holds if it is a schedule topic.
    pub(crate) fn parents(&self) -> impl Iterator<Item = &str> {
        let target = self.settings.keys.has_schedules.then(|| keyed::target(&self.configs));
        self.originals().chain(target.flatten())
    }

    /// Returns the names whose ACLs protect this topic's records.
    fn acl_names(&self) -> impl Iterator<Item = &str> {
        self.originals().chain([&*self.name])
    }

    /// Returns whether this topic is ready for copies of the records of `original`.
    pub fn inherits_from(&self, original: &Self) -> bool {
        original.acl_names().all(|name| self.acl_names().any(|known| known == name))
    }

    /// Returns the change that makes it so.
    pub fn inherit_from(&self, original: &Self) -> AlterTopic {
        self.inherit(original.acl_names().filter(|&name| name != self.name).collect::<Vec<_>>().join(","))
    }

    /// Returns the change that adds names, which commas separate, to the topic's originals.
    pub fn inherit(&self, values: String) -> AlterTopic {
        let change =
            ListChange { key: ACL_INHERIT_FROM.to_owned(), values, adds: true, default: String::new() };
        AlterTopic { name: self.name.clone(), lists: vec![change], ..AlterTopic::default() }
    }
}

impl AlterTopic {
    /// Returns whether this names a setting that decides who may read the topic.
    pub fn changes_originals(&self) -> bool {
        let keys = self.set.iter().map(|entry| &entry.key).chain(self.lists.iter().map(|change| &change.key));
        keys.chain(&self.unset).any(|key| is_for_access(key))
    }
}

impl Record {
    /// Returns whether this may give an existing topic further originals or close one, and so take rights away.
    pub fn may_add_originals(&self) -> bool {
        let protects = |entry: &ConfigEntry| is_for_access(&entry.key) || entry.key == keyed::SCHEDULE_TARGET;
        matches!(self, Self::AlterTopic { configs, .. } if configs.iter().any(protects))
            || matches!(self, Self::DeleteTopic { .. })
            || matches!(self, Self::Storage(StorageChange::Reveal { .. } | StorageChange::Trash { .. }))
    }
}

impl Catalog {
    /// Returns whether copies of records are protected by the ACLs of their originals.
    pub fn inherits_acls(&self) -> bool {
        self.overrides().get(Setting::AclInheritance, None) != Some("off")
    }
}
