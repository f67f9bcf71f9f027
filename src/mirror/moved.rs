//! Keeps the source's later changes of ACLs from locking out the applications that have moved here. Its operators deny or remove their
//! rights there, while the mirror goes on copying other topics.

use ringmain_access::permissions::{
    ANY, Acl, Kind, Operation, USER, denials_to_keep, further_shared_grants, without_memberships,
};
use ringmain_metadata::catalog::Catalog;
use ringmain_metadata::mirror_acls::AclState;
use ringmain_wire::collections::{SortedMap, SortedSet};
use ringmain_wire::native::mirror::TopicState;

use crate::namesakes::{of_source, share_names};
use crate::scope::for_each_of;

/// A mirror's promoted topics, and the principals that may use them.
pub(crate) struct Moved<'a> {
    topics: SortedSet<String>,
    principals: SortedSet<&'a String>,
}

impl<'a> Moved<'a> {
    /// The `attached` topics follow the source, or are about to, which may have given one the name of a moved topic.
    pub(crate) fn of(catalog: &'a Catalog, mirror: &str, attached: &SortedSet<String>) -> Self {
        let promoted = catalog.topics_of_mirror(mirror).filter(|(_, it)| it.state != TopicState::Mirroring);
        let failed_over = catalog.failed_over_topics(mirror).filter(|name| !attached.contains(*name));
        let promoted = promoted.map(|(topic, _)| &topic.name).chain(failed_over);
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

    /// Returns deny ACLs on the `attached` copies of these topics, for those who have lost the original only at the source. The same goes
    /// for originals that another mirror has brought, which may be promoted or failing. The `planned` copies of each original may not
    /// inherit from it yet.
    pub(crate) fn deny_copies(
        &self,
        source: &SortedSet<Acl>,
        (catalog, mirror): (&Catalog, &str),
        attached: &SortedSet<String>,
        planned: &SortedMap<String, Vec<String>>,
    ) -> SortedSet<Acl> {
        let existing = catalog
            .topics_of_mirror(mirror)
            .flat_map(|(topic, _)| topic.originals().map(move |it| (it, &topic.name)));
        let planned =
            planned.iter().flat_map(|(original, copies)| copies.iter().map(move |it| (&**original, it)));
        let Some(mirror) = catalog.mirrors().by_name.get(mirror) else { return SortedSet::new() };
        let is_of_other = |name: &str| {
            let mirrored = catalog.by_name(name).and_then(|topic| of_source(catalog, mirror, topic));
            mirrored.is_some_and(|it| it.mirror != mirror.spec.name)
        };
        let mut copies = SortedMap::<String, Vec<&String>>::new();
        for (original, copy) in existing.chain(planned) {
            if (self.topics.contains(original) || is_of_other(original)) && attached.contains(copy) {
                copies.entry(original.to_owned()).or_default().push(copy);
            }
        }
        if copies.is_empty() {
            return SortedSet::new();
        }
        let mirrors = catalog.mirrors();
        let related = mirrors.by_name.values().filter(|it| share_names(it, mirror));
        // A denial that an operator has removed here must not come back on the copies.
        let is_copied = |&(acl, state): &(&Acl, &AclState)| {
            !acl.is_allowed || *state == AclState::Present && catalog.permissions().has(acl)
        };
        let copied: SortedSet<Acl> = related
            .flat_map(|it| mirrors.acls_of(it))
            .filter(is_copied)
            .map(|(acl, _)| acl.clone())
            .collect();
        let originals = copies.keys().cloned().collect();
        // Whoever has been limited to some addresses has lost the others.
        let is_narrowed = |acl: &Acl| {
            let is_wider = |it: &Acl| {
                (it.is_allowed, &it.principal, &*it.host) == (true, &acl.principal, ANY)
                    && it.is_for_reading()
                    && for_each_of(acl, &originals).any(|literal| it.is_for_topic(&literal.name))
            };
            acl.is_allowed && acl.host != ANY && acl.is_for_reading() && copied.iter().any(is_wider)
        };
        let kept = source.iter().filter(|acl| !is_narrowed(acl)).cloned().collect();
        let mut lost = denials_to_keep(&kept, &copied, &originals);
        lost.extend(further_shared_grants(&kept, &copied, &originals));
        let (everybody, expanded) = (format!("{USER}{ANY}"), without_memberships(source));
        let readers = |topic: &str| -> SortedSet<&String> {
            let grants = expanded.iter().filter(|acl| acl.is_allowed && acl.is_for_reading());
            grants.filter(|acl| acl.is_for_topic(topic)).map(|acl| &acl.principal).collect()
        };
        let mut denials = SortedSet::new();
        for acl in lost.iter().filter_map(Acl::for_reading) {
            for &copy in &copies[&acl.name] {
                // Denying everybody would include those who have kept a right of their own.
                let principals = if acl.is_allowed && acl.principal == everybody {
                    readers(copy).difference(&readers(&acl.name)).copied().collect()
                } else {
                    vec![&acl.principal]
                };
                denials.extend(principals.into_iter().map(|principal| Acl {
                    principal: principal.clone(),
                    name: copy.clone(),
                    is_allowed: false,
                    ..acl.clone()
                }));
            }
        }
        denials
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
