//! Topics that hold copies of other topics' records. ACLs go by name, so a copy lists the names of its originals in a setting, and its
//! readers need rights on those too. As a setting, the list follows the records into backups and mirrors.

use ringmain_access::permissions::Acl;
use ringmain_wire::collections::SortedSet;
use ringmain_wire::ids::TopicId;
use ringmain_wire::peer::ListChange;

use crate::catalog::{Catalog, Record, Topic};
use crate::config::ACL_INHERIT_FROM;
use crate::config::originals::{inherit, names, qualified};
use crate::controller::AlterTopic;
use crate::runtime_settings::Setting;
use crate::storage::StorageChange;

/// The number of renamed topics that are remembered.
const RENAMES_MAX: usize = 10_000;

impl Topic {
    /// Returns the names of the topics whose records this one has copies of.
    pub fn originals(&self) -> impl Iterator<Item = &str> {
        names(self.configs.get(ACL_INHERIT_FROM))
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

/// Returns what a deny ACL becomes for the earlier records of those `topics` that it matches, whose names other topics have taken.
pub fn for_earlier_records<'a>(acl: &'a Acl, topics: &'a SortedSet<String>) -> impl Iterator<Item = Acl> {
    let denied = topics.iter().filter(|name| !acl.is_allowed && acl.is_for_topic(name));
    denied
        .map(|name| Acl { name: qualified(name), is_prefix: false, ..acl.clone() })
        .filter(|acl| acl.check().is_ok())
}

impl AlterTopic {
    /// Returns whether this names the setting with the topic's originals.
    pub fn changes_originals(&self) -> bool {
        let keys = self.set.iter().map(|entry| &entry.key).chain(self.lists.iter().map(|change| &change.key));
        keys.chain(&self.unset).any(|key| key == ACL_INHERIT_FROM)
    }
}

impl Record {
    /// Returns whether this may give an existing topic further originals, and so take rights away.
    pub fn may_add_originals(&self) -> bool {
        matches!(self, Self::AlterTopic { configs, .. } if configs.iter().any(|entry| entry.key == ACL_INHERIT_FROM))
            || matches!(self, Self::Storage(StorageChange::Reveal { .. }))
    }
}

impl Catalog {
    /// Returns the names whose ACLs a topic inherits, including those that its originals have gained since it was copied.
    pub fn inherited_names(&self, topic: &str) -> SortedSet<&str> {
        let originals = |name: &str| self.by_name(name).into_iter().flat_map(Topic::originals);
        let (mut found, mut next) =
            (SortedSet::new(), Vec::from_iter(originals(topic).filter(|_| self.inherits_acls())));
        while let Some(name) = next.pop() {
            if found.insert(name) {
                next.extend(originals(name));
            }
        }
        found
    }

    /// Has the copies of a topic that is about to lose its name inherit directly what they have inherited through it.
    pub(crate) fn pass_on_originals(&mut self, id: TopicId) {
        let Some(topic) = self.visible(id).filter(|topic| topic.originals().next().is_some()) else { return };
        let (name, originals) = (topic.name.clone(), Vec::from_iter(topic.originals().map(str::to_owned)));
        for copy in self.topics.values_mut().filter(|copy| copy.originals().any(|it| it == name)) {
            originals.iter().filter(|&it| *it != copy.name).for_each(|it| inherit(&mut copy.configs, it));
        }
    }

    /// Returns the copies that do not inherit from a later name of their original yet, although one of `acls` denies that. Each comes with
    /// the name. Without a denial they do not inherit from it, because that would only lock out the readers who have the former name.
    pub(crate) fn copies_to_protect<'a>(
        &'a self,
        renames: &'a [(String, String)],
        acls: impl Iterator<Item = &'a Acl> + Clone,
    ) -> Vec<(&'a Topic, &'a str)> {
        let denied = renames
            .iter()
            .filter(|(_, name)| acls.clone().any(|acl| !acl.is_allowed && acl.is_for_topic(name)));
        let copies = denied.flat_map(|(former, name)| {
            let lacks = move |copy: &&Topic| {
                copy.originals().any(|it| it == former) && copy.acl_names().all(|it| it != name)
            };
            self.stored_topics().filter(lacks).map(move |copy| (copy, &**name))
        });
        copies.collect()
    }

    /// Handles a topic that has come back from the trash under another name.
    pub(crate) fn handle_renamed(&mut self, id: TopicId, former: String, name: String) {
        self.undeleted_as.push_back((id, name.clone()));
        self.undeleted_as.drain(..self.undeleted_as.len().saturating_sub(RENAMES_MAX));
        let earlier =
            self.renames.iter().filter(|(_, later)| *later == former).map(|(first, _)| first.clone());
        let formers: Vec<String> = earlier.chain([former.clone()]).collect();
        self.renames.extend(formers.into_iter().map(|former| (former, name.clone())));
        let topics = &self.topics;
        self.renames.retain(|(former, name)| {
            self.names.contains_key(name)
                && topics.values().any(|copy| copy.name != *name && copy.originals().any(|it| it == former))
        });
        self.protect_copies_of_renamed();
    }

    /// Returns the other names under which a topic has come back from the trash, even if it has been purged since.
    pub fn later_names(&self, id: TopicId) -> impl Iterator<Item = &str> {
        self.undeleted_as.iter().filter(move |(topic, _)| *topic == id).map(|(_, name)| &**name)
    }

    /// Has copies inherit from the later names of their originals that have denials.
    pub(crate) fn protect_copies_of_renamed(&mut self) {
        let acls = if self.renames.is_empty() { return } else { Vec::from_iter(self.permissions().iter()) };
        let copies = self.copies_to_protect(&self.renames, acls.into_iter());
        for (id, name) in Vec::from_iter(copies.into_iter().map(|(copy, name)| (copy.id, name.to_owned()))) {
            self.topics.entry(id).and_modify(|copy| inherit(&mut copy.configs, &name));
        }
    }

    /// Returns the names that a topic has to inherit if it comes back from the trash or from a backup under another name.
    pub fn former_names(&self, topic: &Topic) -> Vec<String> {
        let (mirrors, qualified) = (self.mirrors(), qualified(&topic.name));
        let holder = self.by_name(&topic.name).filter(|holder| holder.id != topic.id);
        let is_taken = holder.is_some_and(|holder| mirrors.topics.contains_key(&holder.id))
            || mirrors.displaced.contains(&topic.id)
            || self.by_id(topic.id).is_none()
                && self.permissions().iter().any(|acl| !acl.is_allowed && acl.name == qualified);
        is_taken.then_some(qualified).into_iter().chain([topic.name.clone()]).collect()
    }

    /// Returns whether copies of records are protected by the ACLs of their originals.
    pub fn inherits_acls(&self) -> bool {
        self.overrides().get(Setting::AclInheritance, None) != Some("off")
    }
}
