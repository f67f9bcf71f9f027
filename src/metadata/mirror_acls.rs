//! Which ACLs come from mirrors. It follows from the order of the records: a mirror tracks an ACL, and then adds it.

use ringmain_access::internal_topics::PURGED_SUFFIX;
use ringmain_access::permissions::{Acl, AlterAcls, Kind, Permissions};
use ringmain_access::quotas::Quotas;
use ringmain_wire::collections::{SortedMap, SortedSet};
use ringmain_wire::ids::TopicId;
use ringmain_wire::native::mirror::{MirrorOptions, PromotedAccess, TopicState};
use ringmain_wire::native::permissions::AclEntry;

use crate::catalog::{Catalog, Topic};
use crate::mirror::{Mirror, Mirrors, PurgedTopic};
use crate::mirror_updates::SourceAccessChange;
use crate::snapshot_format::{fields, stored_as};
use crate::storage::ClusterRestore;

const PURGED_MAX: usize = 1_000;

/// What has become of an ACL that concerns a mirror.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AclState {
    /// The mirror is about to add it.
    Pending,
    /// It exists here, whoever has added it.
    Present,
    /// It was removed here. That is remembered even if the source lacks it, because the source may be about to copy it from here.
    Removed,
}

stored_as!(AclState, u8, |&it| it as u8, |it| {
    [AclState::Pending, AclState::Present, AclState::Removed].get(usize::from(it)).copied()
});

/// Who may read the source's topics, as far as a mirror that a drill has reversed has copied its revocations.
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
    pub fn is_shared(&self, name: &str, acl: &Acl) -> bool {
        let mut others = self.by_name.iter().filter(|(other, mirror)| *other != name && !mirror.is_promoted);
        others.any(|(_, mirror)| mirror.acls.get(acl) == Some(&AclState::Present))
    }

    /// Returns the fingerprints that mirrors had copied for a user when they were promoted, unless it still has one of them.
    pub fn superseded_fingerprints(&self, user: &str, current: &String) -> Vec<&str> {
        let copied = self.before_promotion.values().filter_map(|it| it.users.get(user));
        copied.filter(|it| !it.contains(current)).flatten().map(String::as_str).collect()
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
        for mirror in
            self.by_name.values_mut().filter(|mirror| mirror.spec.copies_access && !mirror.is_promoted)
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
        self.displaced.remove(&id);
        if let Some((mirror, source)) = self.detached.remove(&id) {
            self.purged.push_front(PurgedTopic { id, mirror, source, names: vec![name.to_owned()] });
            self.purged.truncate(PURGED_MAX);
        }
        for mirror in self.by_name.values_mut() {
            mirror.later_topics.remove(&id);
        }
    }

    pub(crate) fn set_options(&mut self, name: &str, options: MirrorOptions) {
        let Some(mirror) = self.by_name.get_mut(name) else { return };
        mirror.options = options;
        let adopted = mirror
            .acls
            .iter()
            .filter(|(_, state)| **state == AclState::Present && mirror.options.adopts_acls);
        self.copied_acls.extend(adopted.map(|(acl, _)| acl.clone()));
    }

    /// Returns the ACLs that a mirror follows, or did until its promotion.
    pub fn acls_of<'a>(&'a self, mirror: &'a Mirror) -> &'a SortedMap<Acl, AclState> {
        let before = self.before_promotion.get(&mirror.spec.name).filter(|_| mirror.is_promoted);
        before.map_or(&mirror.acls, |it| &it.acls)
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

    /// Returns who can read the topics of a mirror here.
    pub(crate) fn current_access(&self, mirror: &Mirror) -> SourceAccess {
        let changed = SortedSet::from_iter(self.changed_users(mirror));
        let users = self.users().iter().filter(|(_, user)| !user.logins.is_empty());
        SourceAccess {
            acls: self.permissions().iter().filter(|acl| acl.affects_readers()).cloned().collect(),
            topics: self.topics_of_mirror(&mirror.spec.name).map(|(topic, _)| topic.name.clone()).collect(),
            users: users.map(|(name, _)| name.to_owned()).collect(),
            copied_users: mirror.users.keys().filter(|&user| !changed.contains(user)).cloned().collect(),
            copied: SortedSet::new(),
        }
    }

    /// Returns who could read the topics of a mirror here when a drill promoted it, or else who can now.
    pub fn promoted_access(&self, mirror: &Mirror) -> PromotedAccess {
        let stored = mirror.drill.clone().filter(|_| mirror.is_promoted);
        let access = stored.unwrap_or_else(|| self.current_access(mirror));
        PromotedAccess {
            acls: access.acls.iter().map(Acl::entry).collect(),
            topics: access.topics.into_iter().collect(),
            users: access.users.into_iter().collect(),
            copied_users: access.copied_users.into_iter().collect(),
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

    /// Returns the mirrors whose ACLs must not open a purged topic of `backup`, because it neither came from their source nor was created
    /// under those ACLs.
    pub fn unrelated_mirrors<'a>(
        &'a self,
        backup: &'a Self,
        topic: &'a Topic,
    ) -> impl Iterator<Item = &'a Mirror> {
        let Mirrors { by_name, topics, detached, .. } = backup.mirrors();
        let origin = topics.get(&topic.id).map(|it| &it.mirror).or(detached.get(&topic.id).map(|it| &it.0));
        let is_related = move |mirror: &Mirror| {
            by_name.iter().any(|(name, then)| {
                (*name == mirror.spec.name || then.cluster == mirror.cluster)
                    && then.options.prefix == mirror.options.prefix
                    && (origin == Some(name) || then.later_topics.contains(&topic.id))
            })
        };
        self.mirrors().by_name.values().filter(move |it| {
            self.by_id(topic.id).is_none()
                && !it.is_promoted
                && !it.options.copies_all_acls
                && !is_related(it)
        })
    }

    /// Returns whether the cluster has ACLs, or a mirror that may bring some.
    pub(crate) fn has_acls(&self) -> bool {
        self.permissions().count() > 0 || !self.mirrors().by_name.is_empty()
    }

    /// Returns the name that keeps a topic of `backup` closed if it is purged here. Nothing has kept its ACLs since: they may have lost
    /// denials, or be meant for a later topic.
    pub fn purged_name(&self, backup: &Self, topic: &Topic) -> Option<String> {
        (self.by_id(topic.id).is_none() && (self.has_acls() || backup.has_acls()))
            .then(|| closing_name(topic))
    }

    /// Returns whether `backup` has other ACLs, and is of this cluster. One that was restored from it has its ACLs, but not its tokens.
    pub fn has_other_acls_than(&self, backup: &Self) -> bool {
        let is_related = self.storage.restore == ClusterRestore::None
            || backup.storage.tokens.iter().any(|it| self.storage.tokens.contains(it));
        is_related && self.permissions().iter().ne(backup.permissions().iter())
    }
}

/// Returns a name that no wildcard grants. It has the topic's id, so that a grant on it opens no namesake, here or on a standby.
pub fn closing_name(topic: &Topic) -> String {
    format!("{}.{}{PURGED_SUFFIX}", topic.name, topic.id)
}

#[cfg(test)]
mod tests {
    use ringmain_wire::ids::{ProducerId, TimestampMs};
    use ringmain_wire::native::mirror::{MirrorSpec, Scratch};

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
