//! Restricts the ACLs of a source to the resources that a mirror copies.

use core::ops::Bound;

use ringmain_access::internal_topics::SCHEMAS_TOPIC;
use ringmain_access::permissions::{
    ANY, Acl, Kind, Operation, PROTECTED_OPERATIONS, ROLE, USER, without_memberships,
};
use ringmain_metadata::catalog::Catalog;
use ringmain_metadata::mirror::Mirror;
use ringmain_wire::collections::{SortedMap, SortedSet};

use crate::namesakes::unrelated_topics;

/// The resources on which a mirror may grant rights.
pub(crate) enum Scope {
    Everything,
    /// Everything but these topics and the principals of these roles, which only share their names with those of the source.
    Except {
        topics: SortedSet<String>,
        roles: SortedSet<String>,
        /// The roles that have further rights here, and so get none of the source's members.
        privileged: SortedSet<String>,
    },
    /// These topics and groups, and the transactional ids of the topics' writers.
    Limited(Limits),
}

#[derive(Default)]
pub(crate) struct Limits {
    pub(crate) topics: SortedSet<String>,
    pub(crate) groups: SortedSet<String>,
    /// The names whose ACLs the topics inherit. Only their deny ACLs are copied.
    pub(crate) originals: SortedSet<String>,
    /// The names that protect copies which no longer follow the source. They lose rights as at the source, and gain none.
    pub(crate) detached: SortedSet<String>,
    /// Those of the `topics` that list redriven letters. They have no records of users, so nobody is denied them.
    pub(crate) journals: SortedSet<String>,
    /// The source's ACLs were narrowed from this cluster's.
    pub(crate) is_reversed: bool,
}

impl Scope {
    pub(crate) fn all_but_own(catalog: &Catalog, mirror: &Mirror, source: &SortedSet<Acl>) -> Self {
        let (mirrors, none) = (catalog.mirrors(), SortedMap::new());
        let tracked = mirrors.by_name.get(&mirror.spec.name).map_or(&none, |mirror| &mirror.acls);
        let is_copied = |acl: &&Acl| tracked.contains_key(acl) && mirrors.copied_acls.contains(*acl);
        let of_roles =
            || catalog.permissions().iter().filter(|acl| acl.is_allowed && acl.principal.starts_with(ROLE));
        let own = || {
            of_roles().filter(|acl| !mirror.options.adopts_acls && !source.contains(acl) && !is_copied(acl))
        };
        // A member who is added to a role here after that has been copied is meant to get its rights.
        let copied: SortedSet<&String> = of_roles().filter(is_copied).map(|acl| &acl.principal).collect();
        let members = own().filter(|acl| acl.membership().is_some() && !copied.contains(&acl.principal));
        Self::Except {
            topics: unrelated_topics(catalog, mirror),
            roles: members.map(|acl| acl.principal.clone()).collect(),
            privileged: own()
                .filter(|acl| acl.membership().is_none())
                .map(|acl| acl.principal.clone())
                .collect(),
        }
    }

    /// Returns the topics that the source's wider ACLs and roles would reach, but must not open.
    pub(crate) const fn unrelated_topics(&self) -> Option<&SortedSet<String>> {
        if let Self::Except { topics, .. } = self { Some(topics) } else { None }
    }

    /// Returns the ACLs that have the effect of `source` within the scope, and none beyond it. `is_removed` says whether one was removed here.
    pub(crate) fn narrow(
        &self,
        source: &SortedSet<Acl>,
        catalog: &Catalog,
        is_removed: impl Fn(&Acl) -> bool,
    ) -> SortedSet<Acl> {
        match self {
            Self::Everything => source.clone(),
            Self::Except { topics, roles, privileged } => {
                let grants_own = |acl: &Acl| {
                    let is_own_topic =
                        acl.kind == Kind::Topic && !acl.is_prefix && topics.contains(&acl.name);
                    let is_of_own_role = roles.contains(&acl.principal)
                        || acl.membership().is_some() && privileged.contains(&acl.principal);
                    acl.is_allowed && (is_own_topic || is_of_own_role && !catalog.permissions().has(acl))
                };
                let of_roles = source.iter().filter(|acl| {
                    (roles.contains(&acl.principal) || privileged.contains(&acl.principal))
                        && !(acl.is_allowed && is_removed(acl))
                });
                let of_members = without_memberships(&of_roles.cloned().collect());
                source.iter().cloned().chain(of_members).filter(|acl| !grants_own(acl)).collect()
            }
            Self::Limited(limits) => {
                let narrowed = resolve_roles(limits.narrow(source), source, catalog, is_removed);
                if limits.is_reversed { limits.reconcile(narrowed, source, catalog) } else { narrowed }
            }
        }
    }
}

impl Limits {
    fn narrow(&self, source: &SortedSet<Acl>) -> SortedSet<Acl> {
        let of_kind = |kind| source.iter().filter(move |acl| acl.kind == kind);
        let mut narrowed: SortedSet<Acl> =
            of_kind(Kind::Topic).flat_map(|acl| for_each_of(acl, &self.topics)).collect();
        let expanded = without_memberships(source);
        let writers: SortedSet<String> =
            grants(&expanded, Operation::Write, &self.topics).map(|acl| acl.principal).collect();
        let is_writer =
            |acl: &Acl| writers.contains(&acl.principal) || writers.contains(&format!("{USER}{ANY}"));
        // A wildcard would let them fence this cluster's own producers.
        for allowed in
            of_kind(Kind::TransactionalId).filter(|acl| acl.is_allowed && is_writer(acl) && !is_wildcard(acl))
        {
            for denied in of_kind(Kind::TransactionalId).filter(|acl| !acl.is_allowed) {
                let within =
                    Acl { name: allowed.name.clone(), is_prefix: allowed.is_prefix, ..denied.clone() };
                narrowed.extend(covers(denied, allowed).then_some(within));
                narrowed.extend(covers(allowed, denied).then(|| denied.clone()));
            }
            narrowed.insert(allowed.clone());
        }
        narrowed.extend(
            of_kind(Kind::Topic)
                .filter(|acl| !acl.is_allowed)
                .flat_map(|acl| for_each_of(acl, &self.originals).chain(for_each_of(acl, &self.detached))),
        );
        if self.topics.contains(SCHEMAS_TOPIC) {
            // It has the subjects of all topics, and `describe` on a topic opens those.
            let hides =
                |acl: &&Acl| !acl.is_allowed && matches!(acl.operation, Operation::Describe | Operation::All);
            narrowed.extend(
                of_kind(Kind::Topic)
                    .filter(hides)
                    .map(|acl| Acl { operation: Operation::Describe, ..acl.clone() }),
            );
        }
        // A group of the same name may read this cluster's own topics, so nobody gets to delete or configure it.
        let for_consumers = |acl: Acl| match acl.operation {
            Operation::All if acl.is_allowed => Some(Acl { operation: Operation::Read, ..acl }),
            operation => (!acl.is_allowed || !operation.is_administrative()).then_some(acl),
        };
        narrowed.extend(
            of_kind(Kind::Group).flat_map(|acl| for_each_of(acl, &self.groups)).filter_map(for_consumers),
        );
        narrowed
    }

    /// Leaves out what this cluster's wider ACLs imply, which would outlive them. Denies their users what the source has revoked.
    fn reconcile(
        &self,
        mut narrowed: SortedSet<Acl>,
        source: &SortedSet<Acl>,
        catalog: &Catalog,
    ) -> SortedSet<Acl> {
        let local = catalog.permissions();
        let mut wider = without_memberships(&local.iter().cloned().collect());
        wider.retain(|acl| acl.is_prefix || is_wildcard(acl) || !local.has(acl));
        let source = without_memberships(source);
        let everybody = format!("{USER}{ANY}");
        let readable = self.topics.iter().chain(&self.detached).cloned().collect();
        for operation in PROTECTED_OPERATIONS {
            let topics = if operation == Operation::Read { &readable } else { &self.topics };
            let allowed: SortedSet<_> =
                grants(&source, operation, topics).map(|acl| (acl.principal, acl.name)).collect();
            // Denying a role, or everybody, would also lock out those who have rights of their own.
            let is_dropped = |acl: &Acl| {
                acl.principal.starts_with(USER)
                    && acl.principal != everybody
                    && !self.journals.contains(&acl.name)
                    && [&acl.principal, &everybody]
                        .iter()
                        .all(|&principal| !allowed.contains(&(principal.clone(), acl.name.clone())))
            };
            narrowed.extend(
                grants(&wider, operation, topics)
                    .filter(is_dropped)
                    .map(|acl| Acl { is_allowed: false, ..acl }),
            );
        }
        narrowed.retain(|acl| local.has(acl) || !wider.iter().any(|wide| implies(wide, acl)));
        narrowed
    }
}

/// Returns an ACL for exactly this operation for each of `topics` on which one of `acls` allows it.
fn grants<'a>(
    acls: &'a SortedSet<Acl>,
    operation: Operation,
    topics: &'a SortedSet<String>,
) -> impl Iterator<Item = Acl> {
    let allows = move |acl: &&Acl| {
        acl.is_allowed && acl.kind == Kind::Topic && [operation, Operation::All].contains(&acl.operation)
    };
    acls.iter()
        .filter(allows)
        .flat_map(|acl| for_each_of(acl, topics))
        .map(move |acl| Acl { operation, ..acl })
}

/// Repeats the ACLs of roles for their members at the source. A role of the same name may have other rights and other members here, so
/// no membership is copied, and the role itself gets no right if it has members here.
fn resolve_roles(
    mut narrowed: SortedSet<Acl>,
    source: &SortedSet<Acl>,
    catalog: &Catalog,
    is_removed: impl Fn(&Acl) -> bool,
) -> SortedSet<Acl> {
    let (local, is_membership) = (catalog.permissions(), |acl: &&Acl| acl.membership().is_some());
    let in_force = narrowed.iter().filter(|acl| !acl.is_allowed || !is_removed(acl));
    let of_members =
        without_memberships(&in_force.chain(source.iter().filter(is_membership)).cloned().collect());
    narrowed.extend(of_members);
    let with_members: SortedSet<&String> =
        local.iter().filter(is_membership).map(|acl| &acl.principal).collect();
    narrowed.retain(|acl| !acl.is_allowed || local.has(acl) || !with_members.contains(&acl.principal));
    narrowed
}

/// Returns whether `wide` has the effect of `narrow`, and perhaps more.
pub(crate) fn implies(wide: &Acl, narrow: &Acl) -> bool {
    (&wide.principal, wide.kind, wide.is_allowed, &wide.host)
        == (&narrow.principal, narrow.kind, narrow.is_allowed, &narrow.host)
        && [narrow.operation, Operation::All].contains(&wide.operation)
        && covers(wide, narrow)
}

/// Returns an ACL of the source as it applies to topics whose names have gained a prefix.
pub(crate) fn with_prefix(acl: Acl, prefix: &str) -> Acl {
    match acl.kind {
        Kind::Topic if is_wildcard(&acl) && !prefix.is_empty() => {
            Acl { name: prefix.to_owned(), is_prefix: true, ..acl }
        }
        Kind::Topic => Acl { name: [prefix, &acl.name].concat(), ..acl },
        _ => acl,
    }
}

fn is_wildcard(acl: &Acl) -> bool {
    !acl.is_prefix && acl.name == ANY
}

/// Returns whether `wide` matches all names that `narrow` does.
fn covers(wide: &Acl, narrow: &Acl) -> bool {
    if wide.is_prefix {
        !is_wildcard(narrow) && narrow.name.starts_with(&wide.name)
    } else {
        is_wildcard(wide) || !narrow.is_prefix && wide.name == narrow.name
    }
}

/// Returns `acl` for each of `names` that it matches.
pub(crate) fn for_each_of<'a>(acl: &'a Acl, names: &'a SortedSet<String>) -> impl Iterator<Item = Acl> {
    let first = if is_wildcard(acl) { "" } else { &acl.name };
    let literal = |name: &String| Acl { name: name.clone(), is_prefix: false, ..acl.clone() };
    let candidates = names.range::<str, _>((Bound::Included(first), Bound::Unbounded)).map(literal);
    // A group may be named like the wildcard, or have a name that no ACL can.
    candidates
        .take_while(|literal| covers(acl, literal))
        .filter(|literal| !is_wildcard(literal) && literal.check().is_ok())
        // Only an ACL with this very name opens the registry's records.
        .filter(move |literal| {
            literal == acl
                || !(acl.is_allowed
                    && literal.is_for_topic(SCHEMAS_TOPIC)
                    && matches!(acl.operation, Operation::Read | Operation::All))
        })
}
