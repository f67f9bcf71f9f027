//! Turns a mirror's [set](crate::acl_sets) into ACLs of this cluster when its topics stop following their source.

use core::ops::Bound;

use ringmain_access::internal_topics::{GrantedBy, SCHEMAS_TOPIC};
use ringmain_access::permissions::{
    ANY, Acl, AlterAcls, Kind, Operation, Permissions, ROLE, Resource, USER, without_memberships,
};
use ringmain_wire::collections::SortedSet;
use ringmain_wire::ids::TopicId;

use crate::acl_sets::AclSet;
use crate::catalog::{Catalog, Topic};
use crate::mirror::{Mirror, MirrorChange};
use crate::mirror_acls::AclState;

/// The operations that read, change or destroy a topic.
const PROTECTED_OPERATIONS: [Operation; 5] =
    [Operation::Read, Operation::Write, Operation::Delete, Operation::Alter, Operation::AlterConfigs];

/// What the end of a set does to this cluster.
#[derive(Debug, Default)]
pub struct Import {
    /// The ACLs that take the place of the set. Some may exist already.
    pub acls: SortedSet<Acl>,
    /// In a failback: a denial of each right that this cluster's own grants give on the topics, and the set does not.
    pub revoked: SortedSet<Acl>,
    /// The new denials for roles that have further members here.
    pub strays: SortedSet<Acl>,
    /// The copies whose originals are not here.
    pub closed: SortedSet<TopicId>,
    /// Whether the whole set is imported.
    pub is_whole: bool,
}

impl Catalog {
    /// Returns the import that a change causes, with its mirror. Only a promotion imports grants.
    pub fn import_of<'a>(&'a self, change: &MirrorChange) -> Option<(&'a Mirror, Import)> {
        let (name, selected, is_promotion) = match change {
            MirrorChange::BeginPromotion { mirror, topics, is_whole } => {
                (mirror, (!is_whole).then(|| SortedSet::from_iter(topics)), true)
            }
            MirrorChange::Delete(mirror) => (mirror, None, false),
            MirrorChange::Set { spec, .. } if !spec.copies_access => (&spec.name, None, false),
            _ => return None,
        };
        let mirror = self.mirrors().by_name.get(name).filter(|_| self.is_upgrade_final())?;
        let (set, is_last) = (self.acl_set(name), selected.is_none());
        if matches!(change, MirrorChange::Set { .. }) && (set.is_none() || mirror.options.suspended.is_some())
        {
            return None;
        }
        let all = || self.topics_of_mirror(name).map(|(topic, _)| topic);
        let is_selected = |it: &&Topic| selected.as_ref().is_none_or(|ids| ids.contains(&it.id));
        let topics =
            Vec::from_iter(all().filter(|it| self.followed_mirror(it.id).is_some()).filter(is_selected));
        // A drill leaves the primary's grants as they are.
        let has_grants = is_promotion && mirror.options.suspended.is_none();
        let is_whole = has_grants
            && is_last
            && (mirror.options.copies_all_acls || self.holds_only(mirror) && topics.len() == all().count());
        let mut import = Import { is_whole, ..Import::default() };
        if let Some(set) = set {
            self.plan_import(&mut import, (mirror, set), &topics, has_grants);
        }
        import.closed.extend(topics.iter().filter(|it| self.lacks_original(mirror, it)).map(|it| it.id));
        Some((mirror, import))
    }

    /// Returns whether a mirrored topic has an original that the mirror does not follow. One that was promoted earlier does not count: the
    /// source may since have given its name to another topic, or revoked rights on it.
    pub fn lacks_original(&self, mirror: &Mirror, topic: &Topic) -> bool {
        let is_followed = |original: &Topic| self.followed_mirror(original.id).is_some();
        topic.originals().any(|name| !self.topic_of_mirror(mirror, name).is_some_and(is_followed))
    }

    fn plan_import(
        &self,
        import: &mut Import,
        (mirror, set): (&Mirror, &AclSet),
        topics: &[&Topic],
        has_grants: bool,
    ) {
        let [local, source] =
            [self.permissions(), &set.acls].map(|it| SortedSet::from_iter(it.iter().cloned()));
        let mut names = SortedSet::from_iter(topics.iter().map(|it| it.name.clone()));
        // A role of the same name may have other rights and other members here. Then the source's members get its ACLs as users.
        let own = || {
            local
                .difference(&source)
                .filter(|it| it.principal.starts_with(ROLE) && !mirror.options.copies_all_acls)
        };
        let own_roles = SortedSet::from_iter(own().map(|acl| &acl.principal));
        let with_members =
            SortedSet::from_iter(own().filter(|it| it.membership().is_some()).map(|it| &it.principal));
        let (kept, resolved): (SortedSet<Acl>, SortedSet<Acl>) =
            source.iter().cloned().partition(|acl| import.is_whole && !own_roles.contains(&acl.principal));
        let mut acls = without_memberships(&resolved);
        acls.retain(|acl| !acl.is_allowed || has_grants && !with_members.contains(&acl.principal));
        acls.extend(kept);
        import.acls = if import.is_whole { acls } else { narrow(&acls, (mirror, set), &names) };
        let here = self.permissions();
        let is_stray =
            |acl: &&Acl| !acl.is_allowed && with_members.contains(&acl.principal) && !here.implies(acl);
        import.strays = import.acls.iter().filter(is_stray).cloned().collect();
        if !mirror.is_reversed() {
            return;
        }
        // What this cluster's wider ACLs and roles imply would outlive them. Only a literal ACL opens the registry.
        import.acls.retain(|acl| here.has(acl) || acl.name == SCHEMAS_TOPIC || !here.implies(acl));
        // Neither has records of users.
        names.retain(|name| name != SCHEMAS_TOPIC && !self.is_journal(name));
        // Two roles that have only their name in common are compared by their members.
        let namesakes = source.difference(&local).filter(|it| it.membership().is_some());
        let namesakes = SortedSet::from_iter(namesakes.map(|it| &it.principal));
        let is_namesake =
            |it: &Acl| namesakes.contains(&it.principal) && with_members.contains(&it.principal);
        let mut grants = without_memberships(&local);
        grants.retain(|acl| acl.is_allowed && !is_namesake(acl));
        let further = further_rights(&grants, here, &set.acls, &names);
        import.revoked = further.into_iter().map(|acl| Acl { is_allowed: false, ..acl }).collect();
    }

    /// Makes the import of a change that is about to be applied.
    pub(crate) fn import_acls(&mut self, change: &MirrorChange) {
        let Some((mirror, Import { acls, revoked, closed, .. })) = self.import_of(change) else { return };
        let (name, mirrors) = (mirror.spec.name.clone(), &mut self.storage.mirrors);
        if !matches!(change, MirrorChange::BeginPromotion { is_whole: false, .. }) {
            mirrors.acl_sets.by_mirror.remove(&name);
            mirrors.acl_sets.staged.remove(&name);
        }
        if let Some(mirror) = mirrors.by_name.get_mut(&name) {
            for acl in &acls {
                let state = if self.permissions.has(acl) { AclState::Pending } else { AclState::Present };
                mirror.acls.entry(acl.clone()).or_insert(state);
            }
        }
        mirrors.promoted_denials.extend(revoked.iter().cloned());
        self.permissions
            .alter(&AlterAcls { add: acls.into_iter().chain(revoked).collect(), ..Default::default() });
        closed.into_iter().for_each(|id| self.close_topic(id));
    }

    /// Returns those of the ACLs that the source of a reversed mirror has `removed` which this cluster is to lose too. It keeps whatever
    /// denies records that the mirror does not follow, and in a drill every denial.
    pub fn removals_to_follow<'a>(
        &self,
        mirror: &Mirror,
        removed: impl Iterator<Item = &'a Acl>,
    ) -> Vec<Acl> {
        let is_governed =
            |it: &Topic| self.acl_set_of(it.id).is_some_and(|(of, _)| of.spec.name == mirror.spec.name);
        let others = self.names_of(|topic| !is_governed(topic) && !topic.is_internal());
        let is_kept = |acl: &Acl| {
            !acl.is_allowed
                && (mirror.options.suspended.is_some()
                    || acl.kind == Kind::Topic && for_each_of(acl, &others).next().is_some())
        };
        let denied = SortedSet::from_iter(
            self.permissions().iter().filter(|acl| is_kept(acl)).map(|it| &it.principal),
        );
        let is_needed =
            |acl: &Acl| is_kept(acl) || acl.membership().is_some() && denied.contains(&acl.principal);
        removed
            .filter(|acl| mirror.is_reversed() && self.permissions().has(acl) && !is_needed(acl))
            .cloned()
            .collect()
    }

    /// Returns the names of some stored topics, and of their originals.
    pub fn names_of(&self, is_wanted: impl Fn(&Topic) -> bool) -> SortedSet<String> {
        let topics = self.stored_topics().filter(|it| is_wanted(it));
        topics.flat_map(|it| it.originals().chain([&*it.name])).map(str::to_owned).collect()
    }
}

/// Returns the ACLs for exactly these `topics`, their groups, and the transactional ids of their writers.
fn narrow(
    acls: &SortedSet<Acl>,
    (mirror, set): (&Mirror, &AclSet),
    topics: &SortedSet<String>,
) -> SortedSet<Acl> {
    let of_kind = |kind| acls.iter().filter(move |acl| acl.kind == kind);
    let mut narrowed = SortedSet::new();
    for acl in of_kind(Kind::Topic) {
        narrowed.extend(for_each_of(&with_prefix(acl.clone(), &mirror.options.prefix), topics));
    }
    // The registry has the subjects of all topics, and `describe` on a topic opens those.
    let hides = |acl: &&Acl| !acl.is_allowed && matches!(acl.operation, Operation::Describe | Operation::All);
    let hidden = of_kind(Kind::Topic).filter(hides).filter(|_| topics.contains(SCHEMAS_TOPIC));
    narrowed.extend(hidden.map(|acl| Acl { operation: Operation::Describe, ..acl.clone() }));
    let writes = |acl: &&Acl| acl.is_allowed && matches!(acl.operation, Operation::Write | Operation::All);
    let writers = SortedSet::from_iter(narrowed.iter().filter(writes).map(|acl| acl.principal.clone()));
    let is_writer = |acl: &Acl| writers.contains(&acl.principal) || writers.contains(&format!("{USER}{ANY}"));
    // A wildcard would let them fence this cluster's own producers.
    for grant in
        of_kind(Kind::TransactionalId).filter(|acl| acl.is_allowed && is_writer(acl) && !is_wildcard(acl))
    {
        for denial in of_kind(Kind::TransactionalId).filter(|acl| !acl.is_allowed) {
            let within = Acl { name: grant.name.clone(), is_prefix: grant.is_prefix, ..denial.clone() };
            narrowed.extend(covers(denial, grant).then_some(within));
            narrowed.extend(covers(grant, denial).then(|| denial.clone()));
        }
        narrowed.insert(grant.clone());
    }
    let groups = set.groups.iter().filter(|(_, topic)| topics.contains(topic));
    let groups = groups.map(|(group, _)| group.clone()).collect();
    narrowed.extend(of_kind(Kind::Group).flat_map(|acl| for_each_of(acl, &groups)));
    narrowed
}

/// Returns what some `acls` of one side, `here`, allow or deny on `topics`, and the other side does not: a literal ACL for each user, role
/// and operation. Whatever is denied on the other side, or for a grant on either, makes no difference.
pub fn further_rights(
    acls: &SortedSet<Acl>,
    here: &Permissions,
    there: &Permissions,
    topics: &SortedSet<String>,
) -> SortedSet<Acl> {
    let applies = |side: &Permissions, acl: &Acl| {
        side.implies(acl) || side.implies(&Acl { principal: format!("{USER}{ANY}"), ..acl.clone() })
    };
    let mut further = SortedSet::new();
    for acl in without_memberships(acls).iter().filter(|acl| acl.kind == Kind::Topic) {
        let operations =
            PROTECTED_OPERATIONS.into_iter().filter(|&it| [it, Operation::All].contains(&acl.operation));
        for operation in operations {
            further.extend(for_each_of(&Acl { operation, ..acl.clone() }, topics).filter(|right| {
                let denial = Acl { is_allowed: false, ..right.clone() };
                !(applies(there, right)
                    || applies(there, &denial)
                    || right.is_allowed && applies(here, &denial))
            }));
        }
    }
    further
}

/// Returns an ACL of a source as it applies to topics whose names have gained a prefix.
pub fn with_prefix(acl: Acl, prefix: &str) -> Acl {
    match acl.kind {
        Kind::Topic if is_wildcard(&acl) && !prefix.is_empty() => {
            Acl { name: prefix.to_owned(), is_prefix: true, ..acl }
        }
        Kind::Topic => Acl { name: [prefix, &acl.name].concat(), ..acl },
        _ => acl,
    }
}

/// Returns `acl` for each of `names` on which it has an effect.
pub fn for_each_of<'a>(acl: &'a Acl, names: &'a SortedSet<String>) -> impl Iterator<Item = Acl> {
    let first = if is_wildcard(acl) { "" } else { &acl.name };
    let literal = |name: &String| Acl { name: name.clone(), is_prefix: false, ..acl.clone() };
    // Some internal topics are opened only by an ACL with their name.
    let has_effect = move |literal: &Acl| {
        let operation = if acl.operation == Operation::All { Operation::Read } else { acl.operation };
        let resource = Resource { kind: acl.kind, name: &literal.name };
        !acl.is_allowed || acl == literal || GrantedBy::of(operation, resource).accepts(acl, resource)
    };
    (names.range::<str, _>((Bound::Included(first), Bound::Unbounded)).map(literal))
        .take_while(|literal| covers(acl, literal))
        // A group may be named like the wildcard, or have a name that no ACL can.
        .filter(move |literal| !is_wildcard(literal) && literal.check().is_ok() && has_effect(literal))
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
