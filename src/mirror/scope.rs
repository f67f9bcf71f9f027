//! Restricts the ACLs of a source to the resources that a mirror copies.

use core::ops::Bound;

use ringmain_access::permissions::{ANY, Acl, Kind, Operation, ROLE, USER};
use ringmain_metadata::catalog::Catalog;
use ringmain_wire::collections::{SortedMap, SortedSet};

/// The resources on which a mirror may grant rights.
pub(crate) enum Scope {
    Everything,
    /// Everything but these topics, which only share their names with those of the source.
    Except(SortedSet<String>),
    /// These topics and groups, and the transactional ids of the topics' writers.
    Limited {
        topics: SortedSet<String>,
        groups: SortedSet<String>,
        /// The names whose ACLs the topics inherit. Only their deny ACLs are copied.
        originals: SortedSet<String>,
    },
}

impl Scope {
    pub(crate) fn all_but_own_topics(catalog: &Catalog) -> Self {
        let own = catalog.topics().filter(|topic| {
            !topic.name.starts_with("__") && !catalog.mirrors().topics.contains_key(&topic.id)
        });
        Self::Except(own.map(|topic| topic.name.clone()).collect())
    }

    /// Returns the ACLs that have the effect of `source` within the scope, and none beyond it.
    pub(crate) fn narrow(&self, source: &SortedSet<Acl>) -> SortedSet<Acl> {
        let (topics, groups, originals) = match self {
            Self::Everything => return source.clone(),
            Self::Except(own) => {
                let grants_own = |acl: &&Acl| {
                    acl.is_allowed && acl.kind == Kind::Topic && !acl.is_prefix && own.contains(&acl.name)
                };
                return source.iter().filter(|acl| !grants_own(acl)).cloned().collect();
            }
            Self::Limited { topics, groups, originals } => (topics, groups, originals),
        };
        let source = without_memberships(source);
        let of_kind = |kind| source.iter().filter(move |acl| acl.kind == kind);
        let mut narrowed: SortedSet<Acl> =
            of_kind(Kind::Topic).flat_map(|acl| for_each_of(acl, topics)).collect();
        let writes =
            |acl: &&Acl| acl.is_allowed && matches!(acl.operation, Operation::Write | Operation::All);
        let writers: SortedSet<String> =
            narrowed.iter().filter(writes).map(|acl| acl.principal.clone()).collect();
        let is_writer =
            |acl: &Acl| writers.contains(&acl.principal) || writers.contains(&format!("{USER}{ANY}"));
        // A wildcard would let them fence this cluster's own producers.
        let ids = of_kind(Kind::TransactionalId)
            .filter(|acl| acl.is_allowed && is_writer(acl) && !is_wildcard(acl));
        for allowed in ids {
            for denied in of_kind(Kind::TransactionalId).filter(|acl| !acl.is_allowed) {
                let within =
                    Acl { name: allowed.name.clone(), is_prefix: allowed.is_prefix, ..denied.clone() };
                narrowed.extend(covers(denied, allowed).then_some(within));
                narrowed.extend(covers(allowed, denied).then(|| denied.clone()));
            }
            narrowed.insert(allowed.clone());
        }
        narrowed.extend(
            of_kind(Kind::Topic).filter(|acl| !acl.is_allowed).flat_map(|acl| for_each_of(acl, originals)),
        );
        narrowed.extend(of_kind(Kind::Group).flat_map(|acl| for_each_of(acl, groups)));
        narrowed
    }
}

/// Gives the members of roles the ACLs of those roles. A membership would also give them what the role may do in this cluster.
pub(crate) fn without_memberships(source: &SortedSet<Acl>) -> SortedSet<Acl> {
    let mut members = SortedMap::<_, Vec<_>>::new();
    for (role, user) in source.iter().filter_map(Acl::membership) {
        members.entry(role).or_default().push(user);
    }
    let mut acls = SortedSet::new();
    for acl in source.iter().filter(|acl| acl.membership().is_none()) {
        let users = acl.principal.strip_prefix(ROLE).and_then(|role| members.get(role)).into_iter().flatten();
        acls.extend(
            users.map(|user| Acl { principal: format!("{USER}{user}"), ..acl.clone() }).chain([acl.clone()]),
        );
    }
    acls
}

/// Returns whether `wide` is `narrow`, apart from matching more names.
pub(crate) fn implies(wide: &Acl, narrow: &Acl) -> bool {
    (&wide.principal, wide.kind, wide.operation, wide.is_allowed, &wide.host)
        == (&narrow.principal, narrow.kind, narrow.operation, narrow.is_allowed, &narrow.host)
        && covers(wide, narrow)
}

/// Returns whether an ACL allows anything on a topic of this name.
pub(crate) fn grants_topic(acl: &Acl, name: &str) -> bool {
    acl.is_allowed
        && acl.kind == Kind::Topic
        && covers(acl, &Acl { name: name.to_owned(), is_prefix: false, ..acl.clone() })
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
fn for_each_of<'a>(acl: &'a Acl, names: &'a SortedSet<String>) -> impl Iterator<Item = Acl> {
    let first = if is_wildcard(acl) { "" } else { &acl.name };
    let literal = |name: &String| Acl { name: name.clone(), is_prefix: false, ..acl.clone() };
    let candidates = names.range::<str, _>((Bound::Included(first), Bound::Unbounded)).map(literal);
    // A group may be named like the wildcard, or have a name that no ACL can.
    candidates
        .take_while(|literal| covers(acl, literal))
        .filter(|literal| !is_wildcard(literal) && literal.check().is_ok())
}
