//! Topics whose records only super users can read, because nobody knows which ACLs should protect them.
//!
//! A topic is closed if it has [`ACL_CLOSED`], if one of its [originals](crate::inherited_acls) is missing, or if one of those is closed.
//! Whenever a name loses or gains a topic, the copies that list it get the setting, so only an administrator ever opens them.

use std::collections::BTreeMap;

use ringmain_wire::collections::SortedSet;
use ringmain_wire::ids::TopicId;

use crate::authorization::Original;
use crate::catalog::{Catalog, Topic};
use crate::config::{ACL_CLOSED, ACL_INHERIT_FROM, originals};
use crate::storage::ClusterRestore;

/// Release 0.4.0 ignores [`ACL_CLOSED`], but closes a topic that inherits from this name, which no topic can have.
pub const CLOSING_ORIGINAL: &str = "closed.__purged";

/// Returns whether these settings have [`ACL_CLOSED`].
pub fn has_setting(configs: &BTreeMap<String, String>) -> bool {
    configs.get(ACL_CLOSED).is_some_and(|value| value.eq_ignore_ascii_case("true"))
}

/// Tells users why a topic is closed, and what opens it.
pub fn explain(name: &str) -> String {
    format!(
        "where ACLs apply, only super users can read it, because an original is missing or was deleted, or its ACLs are unknown; check its ACLs, then run `ringmain topic open {name}`"
    )
}

impl Catalog {
    /// Returns whether only super users can read a topic wherever ACLs are enforced.
    pub fn is_closed(&self, topic: &Topic) -> bool {
        let is_marked = |topic: &Topic| has_setting(&topic.configs) || self.has_old_letters(topic);
        // A mirror's set also has the ACLs of originals that stay at its source.
        let closes = |it: Original<'_>| match it.topic {
            Some(original) => is_marked(original),
            None => it.set.is_none() || originals::is_placeholder(it.name),
        };
        self.inherits_acls() && (is_marked(topic) || self.lineage(topic).into_iter().any(closes))
    }

    /// Returns a topic's settings, with [`ACL_CLOSED`] whatever closes it.
    pub fn reported_settings(&self, topic: &Topic) -> BTreeMap<String, String> {
        let mut configs = topic.configs.clone();
        configs.extend(self.is_closed(topic).then(|| (ACL_CLOSED.to_owned(), true.to_string())));
        configs
    }

    /// Returns the value of [`ACL_INHERIT_FROM`] for a mirror, which may not copy the topics in between, and may be of release 0.4.0.
    pub fn originals_for_mirror(&self, topic: &Topic) -> String {
        let lineage = topic.originals().next().map(|_| self.lineage(topic)).unwrap_or_default();
        let names = lineage.into_iter().map(|it| it.name).filter(|&it| it != topic.name);
        let names = SortedSet::from_iter(names.chain(self.is_closed(topic).then_some(CLOSING_ORIGINAL)));
        Vec::from_iter(names).join(",")
    }

    /// Returns the number of closed topics, if the cluster has ACLs.
    pub fn closed_topics(&self) -> usize {
        let copies = self.copies.iter().filter_map(|&id| self.visible(id));
        copies.filter(|topic| self.is_closed_in_effect(topic)).count()
    }

    /// Returns whether a topic is closed, and the cluster has ACLs.
    pub(crate) fn is_closed_in_effect(&self, topic: &Topic) -> bool {
        let sets = self.mirrors().acl_sets.by_mirror.values().map(|set| &set.acls);
        sets.chain([self.permissions()]).any(|acls| acls.iter().next().is_some()) && self.is_closed(topic)
    }

    /// Returns the settings with which a `topic` of `backup` is restored as `name`. It is closed unless its original is still here.
    pub fn restored_settings(&self, backup: &Self, topic: &Topic, name: &str) -> BTreeMap<String, String> {
        let mut configs = topic.configs.clone();
        // In the trash, the original speaks only for a topic that takes its place.
        let original = if name == topic.name { self.by_id(topic.id) } else { self.visible(topic.id) };
        let original = original.filter(|original| original.name == topic.name);
        let names = original.into_iter().flat_map(Topic::originals).chain([&*topic.name]);
        names.filter(|&it| it != name).for_each(|it| originals::inherit(&mut configs, it));
        let is_unknown = match original {
            Some(original) => {
                has_setting(&original.configs)
                    || self.has_other_acls_than(backup) && !self.history().continues(backup.history())
            }
            None => {
                name != topic.name
                    || configs.contains_key(ACL_INHERIT_FROM)
                    || self.has_acls()
                    || backup.has_acls()
            }
        };
        if is_unknown {
            self.close(&mut configs);
        }
        configs
    }

    /// Changes the settings of a topic so that they close it on every node.
    pub fn close(&self, configs: &mut BTreeMap<String, String>) {
        if self.is_upgrade_final() {
            configs.insert(ACL_CLOSED.to_owned(), true.to_string());
        } else {
            configs.remove(ACL_CLOSED);
            originals::inherit(configs, CLOSING_ORIGINAL);
        }
    }

    /// Closes a topic while a record is applied.
    pub(crate) fn close_topic(&mut self, id: TopicId) {
        let Some(mut configs) = self.by_id(id).map(|topic| topic.configs.clone()) else { return };
        self.close(&mut configs);
        self.topics.entry(id).and_modify(|topic| topic.configs = configs);
        self.copies.insert(id);
    }

    /// Changes the settings of a topic so that they no longer close it.
    pub(crate) fn open(&self, topic: &Topic, configs: &mut BTreeMap<String, String>) {
        configs.remove(ACL_CLOSED);
        let list = configs.remove(ACL_INHERIT_FROM);
        let is_at_source = |name| self.acl_set_of(topic.id).is_some() && !originals::is_placeholder(name);
        for name in
            originals::names(list.as_ref()).filter(|&name| self.by_name(name).is_some() || is_at_source(name))
        {
            originals::inherit(configs, name);
        }
    }

    /// Returns the copies of a topic that has a name, hidden ones too.
    pub(crate) fn copies_of(&self, id: TopicId) -> impl Iterator<Item = &Topic> {
        let name = self.visible(id).map(|topic| &*topic.name);
        let copies = self.stored_topics().filter(move |copy| copy.parents().any(|it| Some(it) == name));
        copies.filter(move |copy| copy.id != id && !self.is_original_at_source(copy, id))
    }

    /// Closes the copies of a topic that is about to lose its name.
    pub(crate) fn close_copies(&mut self, id: TopicId) {
        for copy in Vec::from_iter(self.copies_of(id).map(|copy| copy.id)) {
            self.close_topic(copy);
        }
    }

    /// Handles a topic that leaves the trash as `name`. Under another name, it is a copy of a topic that is gone.
    pub(crate) fn close_renamed(&mut self, id: TopicId, name: &str) {
        let Some(topic) = self.topics.get_mut(&id).filter(|topic| topic.name != name) else { return };
        let former = topic.name.clone();
        originals::inherit(&mut topic.configs, &former);
        if topic.settings.is_encrypted && self.by_name(&former).is_none() {
            self.remember_encrypted([former]);
        }
        self.close_topic(id);
    }

    /// Keeps the copies of a missing original closed when a topic takes its name. A mirror and the restore of a cluster bring originals and
    /// their copies in any order.
    pub(crate) fn close_earlier_copies(&mut self, id: TopicId, name: &str) {
        if matches!(self.storage.restore, ClusterRestore::Running(_)) {
            return;
        }
        let mirror_of = |id| self.mirrors().unpromoted(id).map(|it| &it.mirror);
        let is_earlier = |copy: &&Topic| {
            copy.id != id
                && copy.originals().any(|it| it == name)
                && !self.is_original_at_source(copy, id)
                && (mirror_of(id).is_none() || mirror_of(copy.id) != mirror_of(id))
        };
        let copies = self.copies.iter().filter_map(|&copy| self.by_id(copy)).filter(is_earlier);
        Vec::from_iter(copies.map(|copy| copy.id)).into_iter().for_each(|copy| self.close_topic(copy));
    }
}
