//! Keeps the source's later changes of ACLs from locking out the applications that have moved here. Its operators deny or remove their
//! rights there, while the mirror goes on copying other topics.

use ringmain_access::permissions::{Acl, Kind, Operation, denials_to_keep};
use ringmain_metadata::catalog::Catalog;
use ringmain_metadata::mirror_acls::AclState;
use ringmain_wire::collections::{SortedMap, SortedSet};
use ringmain_wire::native::mirror::TopicState;

use crate::scope::for_each_of;

/// A mirror's promoted topics, and the principals that may use them.
pub(crate) struct Moved<'a> {
    topics: SortedSet<String>,
    principals: SortedSet<&'a String>,
}

impl<'a> Moved<'a> {
    pub(crate) fn of(catalog: &'a Catalog, mirror: &str) -> Self {
        let promoted = catalog.topics_of_mirror(mirror).filter(|(_, it)| it.state != TopicState::Mirroring);
        let promoted = promoted.map(|(topic, _)| &topic.name).chain(catalog.failed_over_topics(mirror));
        let mut moved = Self { topics: promoted.cloned().collect(), principals: SortedSet::new() };
        let grants = catalog.permissions().iter().filter(|acl| acl.is_allowed && moved.is_reached_by(acl));
        moved.principals = grants.map(|acl| &acl.principal).collect();
        moved
    }

    fn is_reached_by(&self, acl: &Acl) -> bool {
        acl.kind == Kind::Topic && for_each_of(acl, &self.topics).next().is_some()
    }

    /// Narrows the denials in `wanted` that are new to the mirror and reach these topics to the others among the mirror's `topics`. Returns them.
    pub(crate) fn spare<'t>(
        &self,
        wanted: &mut SortedSet<Acl>,
        (catalog, tracked): (&Catalog, &SortedMap<Acl, AclState>),
        topics: impl Iterator<Item = &'t String>,
    ) -> Vec<Acl> {
        let is_new = |acl: &&Acl| {
            !acl.is_allowed
                && self.is_reached_by(acl)
                && !catalog.permissions().has(acl)
                && tracked.get(acl) != Some(&AclState::Removed)
        };
        let denials: Vec<Acl> = wanted.iter().filter(is_new).cloned().collect();
        if denials.is_empty() {
            return denials;
        }
        let mut others: SortedSet<String> = topics.cloned().collect();
        let originals =
            others.iter().filter_map(|name| catalog.by_name(name)).flat_map(|topic| topic.originals());
        let originals: Vec<String> = originals.map(str::to_owned).collect();
        others.extend(originals);
        others.retain(|name| !self.topics.contains(name));
        for acl in &denials {
            wanted.remove(acl);
            wanted.extend(for_each_of(acl, &others));
        }
        denials
    }

    /// Returns deny ACLs on the `copies` of these topics that still follow the source, for those who have lost the original only there.
    pub(crate) fn deny_copies(
        &self,
        source: &SortedSet<Acl>,
        catalog: &Catalog,
        mirror: &str,
        copies: &SortedMap<String, Vec<String>>,
    ) -> Vec<Acl> {
        let originals: SortedSet<String> =
            copies.keys().filter(|name| self.topics.contains(*name)).cloned().collect();
        let Some(mirror) = catalog.mirrors().by_name.get(mirror).filter(|_| !originals.is_empty()) else {
            return Vec::new();
        };
        // A denial that an operator has removed here must not come back on the copies.
        let copied =
            mirror.acls.iter().filter(|&(acl, state)| *state == AclState::Present || !acl.is_allowed);
        let denials = denials_to_keep(source, &copied.map(|(acl, _)| acl.clone()).collect(), &originals);
        let on_copies = |acl: &Acl| {
            let followed = copies[&acl.name].iter().filter(|name| !self.topics.contains(*name));
            Vec::from_iter(followed.map(|name| Acl {
                name: name.clone(),
                operation: Operation::Read,
                ..acl.clone()
            }))
        };
        denials
            .iter()
            .filter(|acl| [Operation::Read, Operation::All].contains(&acl.operation))
            .flat_map(on_copies)
            .collect()
    }

    /// Returns whether an ACL allows one of these topics by its name, or lets their clients use a group or transactions.
    pub(crate) fn needs(&self, acl: &Acl) -> bool {
        acl.is_allowed
            && match acl.kind {
                Kind::Topic => !acl.is_prefix && self.topics.contains(&acl.name),
                Kind::Group | Kind::TransactionalId => self.principals.contains(&acl.principal),
                _ => acl.operation == Operation::IdempotentWrite && self.principals.contains(&acl.principal),
            }
    }

    /// Returns what an ACL allows on each of these topics.
    pub(crate) fn part_of<'b>(&'b self, acl: &'b Acl) -> impl Iterator<Item = Acl> {
        for_each_of(acl, &self.topics).filter(|acl| acl.is_allowed && acl.kind == Kind::Topic)
    }
}
