//! The ACLs of this cluster that come from mirrors.
//!
//! Release 0.4.0 has copied a source's ACLs into this cluster's. It tracks an ACL, and then adds it. They stay until the upgrade is final,
//! and move into the mirror's first [set](crate::acl_sets). So do those that a drill has imported, once the standby follows again.

use ringmain_access::permissions::{Acl, AlterAcls, Kind, Permissions, without_memberships};
use ringmain_access::quotas::Quotas;
use ringmain_access::users::Users;
use ringmain_wire::collections::{SortedMap, SortedSet};
use ringmain_wire::ids::TopicId;
use ringmain_wire::native::mirror::{MirrorOptions, PromotedAccess, Scratch, TopicState};
use ringmain_wire::native::permissions::AclEntry;

use crate::acl_import::for_each_of;
use crate::catalog::{Catalog, Topic};
use crate::mirror::{Mirror, Mirrors};
use crate::mirror_updates::SourceAccessChange;
use crate::snapshot_format::{fields, stored_as};
use crate::storage::ClusterRestore;

/// What has become of an ACL that concerns a mirror.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AclState {
    /// The mirror is about to add it. After an import: it existed before.
    Pending,
    /// It exists here, whoever has added it.
    Present,
    /// It was removed here. That is remembered even if the source lacks it, because the source may be about to copy it from here.
    Removed,
}

stored_as!(AclState, u8, |&it| it as u8, |it| {
    [AclState::Pending, AclState::Present, AclState::Removed].get(usize::from(it)).copied()
});

/// What a drill remembers of a cluster's access control. Only release 0.4.0 uses more than the `users`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SourceAccess {
    /// The source's ACLs, and the grants that it has revoked but that still apply here.
    pub acls: SortedSet<Acl>,
    /// The topics that the source has had.
    pub topics: SortedSet<String>,
    /// The users with passwords that the source had at its promotion.
    pub users: SortedSet<String>,
    /// Those of them that were copies of this cluster's.
    pub copied_users: SortedSet<String>,
    /// The denials that the mirror has added here, and the grants that it has removed.
    pub copied: SortedSet<Acl>,
}

fields!(SourceAccess { acls, topics, users, copied_users, copied });

impl SourceAccess {
    pub(crate) fn of_users(users: &Users) -> Self {
        let users = users.iter().filter(|(_, user)| !user.logins.is_empty());
        Self { users: users.map(|(name, _)| name.to_owned()).collect(), ..Self::default() }
    }

    pub(crate) fn apply(&mut self, change: SourceAccessChange) {
        let parse = |entries: Vec<AclEntry>| entries.into_iter().flat_map(Acl::parse);
        match change {
            SourceAccessChange::Clear => *self = Self::default(),
            SourceAccessChange::AddAcls(acls) => self.acls.extend(parse(acls)),
            SourceAccessChange::RemoveAcls(acls) => parse(acls).for_each(|acl| drop(self.acls.take(&acl))),
            SourceAccessChange::AddTopics(topics) => self.topics.extend(topics),
            SourceAccessChange::AddUsers(users) => self.users.extend(users),
            SourceAccessChange::AddCopiedUsers(users) => self.copied_users.extend(users),
            SourceAccessChange::AddCopied(acls) => self.copied.extend(parse(acls)),
        }
    }
}

/// The fields of a [`Mirror`] that tell its copies from this cluster's own changes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct CopiedAccess {
    acls: SortedMap<Acl, AclState>,
    has_only_drills: bool,
    later_topics: SortedSet<TopicId>,
    quotas: Quotas,
    users: SortedMap<String, Vec<String>>,
}

fields!(CopiedAccess { acls, has_only_drills, later_topics, quotas, users });

impl CopiedAccess {
    pub(crate) fn of(mirror: &Mirror) -> Self {
        let Mirror { acls, later_topics, quotas, users, .. } = mirror.clone();
        let has_only_drills = mirror.has_only_drills || !mirror.options.adopts_acls;
        Self { acls, has_only_drills, later_topics, quotas, users }
    }

    /// Gives them to a new mirror. ACLs may have been added to the `existing` ones, or removed, meanwhile.
    pub(crate) fn resume(self, mirror: &mut Mirror, existing: &Permissions) {
        let Self { mut acls, has_only_drills, later_topics, quotas, users } = self;
        mirror.has_only_drills = has_only_drills;
        acls.retain(|acl, state| {
            *state == AclState::Present || *state == AclState::Removed && !existing.has(acl)
        });
        acls.iter_mut()
            .filter(|(acl, _)| !existing.has(acl))
            .for_each(|(_, state)| *state = AclState::Removed);
        (mirror.acls, mirror.later_topics, mirror.quotas, mirror.users) = (acls, later_topics, quotas, users);
    }
}

impl Mirrors {
    /// Returns whether a mirror other than `name` still needs an ACL.
    fn is_shared(&self, name: &str, acl: &Acl) -> bool {
        let mut others = self.by_name.iter().filter(|(other, mirror)| *other != name && !mirror.is_promoted);
        others.any(|(_, mirror)| mirror.acls.get(acl) == Some(&AclState::Present))
    }

    pub(crate) fn track_acls(
        &mut self,
        name: &str,
        add: Vec<AclEntry>,
        remove: Vec<AclEntry>,
        existing: &Permissions,
    ) {
        let Some(mirror) = self.by_name.get_mut(name) else { return };
        for acl in add.into_iter().flat_map(Acl::parse) {
            let exists = existing.has(&acl);
            self.copied_acls.extend((exists && mirror.options.adopts_acls).then(|| acl.clone()));
            mirror.acls.insert(acl, if exists { AclState::Present } else { AclState::Pending });
        }
        for acl in remove.into_iter().flat_map(Acl::parse) {
            mirror.acls.remove(&acl);
        }
    }

    pub(crate) fn handle_altered_acls(&mut self, alter: &AlterAcls) {
        for acl in &alter.remove {
            self.copied_acls.remove(acl);
            self.promoted_denials.remove(acl);
        }
        let has_set = |mirror: &Mirror| self.acl_sets.by_mirror.contains_key(&mirror.spec.name);
        for mirror in
            self.by_name.values_mut().filter(|it| it.spec.copies_access && !it.is_promoted && !has_set(it))
        {
            mirror.acls.extend(alter.remove.iter().map(|acl| (acl.clone(), AclState::Removed)));
            for acl in &alter.add {
                match mirror.acls.get_mut(acl) {
                    // The mirror may never have wanted it. If it does, it tracks it again.
                    Some(AclState::Removed) => drop(mirror.acls.remove(acl)),
                    Some(state @ AclState::Pending) => {
                        *state = AclState::Present;
                        self.copied_acls.insert(acl.clone());
                    }
                    _ => {}
                }
            }
        }
    }

    pub(crate) fn handle_created_topic(&mut self, id: TopicId) {
        // A drill's topics inherit the ACLs of their originals.
        let is_copy = self
            .topics
            .get(&id)
            .and_then(|it| self.by_name.get(&it.mirror))
            .is_some_and(|it| it.scratch.is_none());
        for mirror in self.by_name.values_mut().filter(|_| !is_copy) {
            mirror.later_topics.extend((!mirror.is_promoted).then_some(id));
        }
    }

    /// Handles a topic that is deleted, or moved to the trash. If it was promoted, the source's records are outdated and must not return.
    pub(crate) fn handle_deleted_topic(&mut self, id: TopicId, name: &str) {
        let Some(topic) = self.topics.remove(&id) else { return };
        if topic.state != TopicState::Promoted {
            self.detached.insert(id, (topic.mirror, topic.source));
        } else if let Some(mirror) = self.by_name.get_mut(&topic.mirror) {
            mirror.deleted.insert(id, topic.source);
            mirror.left_out.extend((!mirror.is_promoted).then(|| (name.to_owned(), topic.source)));
        }
    }

    pub(crate) fn handle_purged_topic(&mut self, id: TopicId, name: &str) {
        self.handle_deleted_topic(id, name);
        self.detached.remove(&id);
        for mirror in self.by_name.values_mut() {
            mirror.later_topics.remove(&id);
        }
    }

    pub(crate) fn set_options(&mut self, name: &str, options: MirrorOptions) {
        let Some(mirror) = self.by_name.get_mut(name) else { return };
        mirror.options = options;
        if self.acl_sets.by_mirror.contains_key(name) {
            return;
        }
        let adopted = mirror
            .acls
            .iter()
            .filter(|(_, state)| **state == AclState::Present && mirror.options.adopts_acls);
        self.copied_acls.extend(adopted.map(|(acl, _)| acl.clone()));
    }
}

impl Catalog {
    /// Returns the denials that mirrors have added, and the memberships in roles that have some. Without one, the grants that they have
    /// copied would open records.
    pub fn mirror_denials(&self) -> Vec<&Acl> {
        let denied: SortedSet<&String> =
            self.permissions().iter().filter(|acl| !acl.is_allowed).map(|acl| &acl.principal).collect();
        let denies =
            |acl: &&Acl| !acl.is_allowed || acl.membership().is_some() && denied.contains(&acl.principal);
        self.mirrors().copied_acls.iter().filter(denies).chain(&self.mirrors().promoted_denials).collect()
    }

    /// Returns the ACLs that a promoted mirror has brought from its source, and what has become of its users.
    pub fn promoted_access(&self, mirror: &Mirror) -> PromotedAccess {
        let imported =
            self.mirrors().before_promotion.get(&mirror.spec.name).into_iter().flat_map(|it| &it.acls);
        let acls = imported.filter(|it| *it.1 != AclState::Removed).map(|(acl, _)| acl.entry()).collect();
        let deleted = Vec::from_iter(mirror.users.iter().filter(|it| it.1.is_empty()).map(|it| it.0.clone()));
        let users = mirror.drill.iter().flat_map(|it| &it.users).filter(|it| !deleted.contains(it));
        PromotedAccess { acls, users: users.cloned().collect(), copied_users: deleted, topics: Vec::new() }
    }

    /// Returns the ACLs that a mirror's first set replaces, and those that preserve their effect on all topics that it does not govern.
    pub(crate) fn move_of_copied_acls(&self, mirror: &Mirror) -> AlterAcls {
        let mirrors = self.mirrors();
        let is_copied = |acl: &&Acl| {
            let needs = |it: &Mirror| {
                it.spec.name != mirror.spec.name && !it.is_promoted && it.acls.contains_key(acl)
            };
            mirrors.copied_acls.contains(*acl)
                && !mirrors.by_name.values().any(|it| needs(it) && self.acl_set(&it.spec.name).is_none())
        };
        // An old primary has adopted its own.
        let copied = SortedSet::from_iter(
            mirror.acls.keys().filter(is_copied).filter(|_| !mirror.is_reversed()).cloned(),
        );
        if copied.is_empty() {
            return AlterAcls::default();
        }
        let is_other =
            |it: &Topic| self.followed_mirror(it.id).is_none_or(|it| it.spec.name != mirror.spec.name);
        let is_served = |it: &Topic| {
            let is_own = mirrors.topics.get(&it.id).is_some_and(|it| it.mirror == mirror.spec.name);
            is_own || mirror.later_topics.contains(&it.id) || mirror.options.copies_all_acls
        };
        let is_other =
            |it: &Topic| is_other(it) && !it.name.starts_with("__") && !Scratch::is_topic(&it.name);
        let (others, served) = (self.names_of(is_other), self.names_of(|it| is_other(it) && is_served(it)));
        let all = SortedSet::from_iter(self.permissions().iter().cloned());
        let own = without_memberships(&all.difference(&copied).cloned().collect());
        let (of_source, mut add) = (without_memberships(&copied), SortedSet::new());
        for acl in without_memberships(&all).difference(&own) {
            if !of_source.contains(acl) {
                // Either the role's ACL or the membership is this cluster's own.
                add.extend((!acl.is_allowed).then(|| acl.clone()));
            } else if acl.kind == Kind::Topic {
                add.extend(for_each_of(acl, if acl.is_allowed { &served } else { &others }));
            } else if !served.is_empty() || acl.kind == Kind::Cluster && !acl.is_allowed {
                add.insert(acl.clone());
            }
        }
        let remove = copied.difference(&add).cloned().collect();
        AlterAcls { add: add.difference(&all).cloned().collect(), remove, trial: None }
    }

    pub(crate) fn move_copied_acls(&mut self, name: &str) {
        let Some(alter) = self.mirrors().by_name.get(name).map(|it| self.move_of_copied_acls(it)) else {
            return;
        };
        self.permissions.alter(&alter);
        let mirrors = &mut self.storage.mirrors;
        let tracked = mirrors.by_name.get_mut(name).map(|it| core::mem::take(&mut it.acls));
        for acl in tracked.unwrap_or_default().into_keys() {
            if !mirrors.is_shared(name, &acl) {
                mirrors.copied_acls.remove(&acl);
            }
        }
    }

    /// Makes the ACLs of a promoted mirror the cluster's own.
    pub(crate) fn release_acls(&mut self, name: &str) {
        let tracked = self.storage.mirrors.by_name.get_mut(name).map(|it| core::mem::take(&mut it.acls));
        for acl in tracked.unwrap_or_default().into_keys() {
            // The source's administrators may not know that these records need the ACL.
            let needs_it = |topic: &Topic| match self.mirrors().topics.get(&topic.id) {
                Some(it) if it.is_deleted_at_source || !it.stopped.is_empty() => {
                    acl.is_for_topic(&topic.name)
                }
                mirrored => {
                    topic.name == acl.name && (mirrored.is_none() || topic.originals().next().is_some())
                }
            };
            // A restore repeats the promotion while the topics are hidden.
            let protects = !acl.is_allowed && acl.kind == Kind::Topic && self.stored_topics().any(needs_it);
            let mirrors = &mut self.storage.mirrors;
            if !mirrors.is_shared(name, &acl) && mirrors.copied_acls.remove(&acl) && protects {
                mirrors.promoted_denials.insert(acl);
            }
        }
    }

    /// Returns whether the cluster has ACLs, or a mirror that may bring some.
    pub fn has_acls(&self) -> bool {
        self.permissions().count() > 0 || !self.mirrors().by_name.is_empty()
    }

    /// Returns whether `backup` has other ACLs, and is of this cluster. One that was restored from it has its ACLs, but not its tokens.
    pub fn has_other_acls_than(&self, backup: &Self) -> bool {
        let is_related = self.storage.restore == ClusterRestore::None
            || backup.storage.tokens.iter().any(|it| self.storage.tokens.contains(it));
        is_related && self.permissions().iter().ne(backup.permissions().iter())
    }
}

#[cfg(test)]
mod tests {
    use ringmain_wire::ids::{ProducerId, TimestampMs};
    use ringmain_wire::native::mirror::MirrorSpec;

    use super::*;
    use crate::mirror::{MirrorChange, NewTopic};

    #[test]
    fn a_drills_topics_fall_under_the_copied_acls_and_those_of_other_mirrors_do_not() {
        let mut catalog = Catalog::default();
        for (number, name, scratch) in
            [(1, "dr", None), (2, "other", None), (3, "drill", Some(Scratch::default()))]
        {
            let (spec, id) =
                (MirrorSpec { name: name.to_owned(), ..MirrorSpec::default() }, TopicId([number; 16]));
            catalog.apply_mirror(MirrorChange::Set {
                spec,
                cluster: String::new(),
                scratch,
                producers_from: ProducerId(0),
            });
            let new =
                NewTopic { name: name.to_owned(), partitions: 1, replication_factor: 1, configs: Vec::new() };
            let mirror = name.to_owned();
            catalog.apply_mirror(MirrorChange::Follow {
                mirror,
                id,
                source: id,
                at: TimestampMs(0),
                new: Some(new),
            });
        }
        assert_eq!(catalog.mirrors().by_name["dr"].later_topics, [TopicId([3; 16])].into());
    }
}
