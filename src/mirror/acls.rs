//! Plans the changes that bring a mirror's ACLs up to date. It removes only ACLs that mirrors have added, and never adds one that was
//! removed here.

use core::time::Duration;

use ringmain_access::permissions::{
    ANY, Acl, AlterAcls, Kind, Operation, PROTECTED_OPERATIONS, ROLE, USER, denials_to_keep,
    without_memberships,
};
use ringmain_metadata::catalog::{Catalog, Topic};
use ringmain_metadata::config::originals::{is_qualified, qualified};
use ringmain_metadata::controller::Command;
use ringmain_metadata::inherited_acls::for_earlier_records;
use ringmain_metadata::mirror::MirrorChange;
use ringmain_metadata::mirror_acls::AclState;
use ringmain_shard::time::Mono;
use ringmain_wire::collections::{SortedMap, SortedSet};

use crate::admin::some_of;
use crate::moved::Moved;
use crate::scope::{Scope, for_each_of, implies};
use crate::{namesakes, wide_grants};

pub(crate) const ACLS_PER_COMMAND: usize = 200;
/// The number of ACLs that a dry run lists.
const LISTED_MAX: usize = 5_000;
/// A removal is forgotten once the source has lacked the ACL for this long. A source that mirrors this cluster may copy it until then.
const REMOVAL_RETENTION: Duration = Duration::from_secs(60);

/// What the controller remembers between two plans.
#[derive(Default)]
pub(crate) struct AclMemory {
    /// An operator has changed what the mirror copies, so the ACLs outside its scope are to be removed. An upgrade removes none.
    pub(crate) has_new_scope: bool,
    /// Users may have roles that no ACL shows.
    pub(crate) accepts_tokens: bool,
    /// Describes a deny ACL of the source that cannot be copied. The other ACLs could grant what it denies, so only revocations are copied.
    pub(crate) unsupported_denial: Option<String>,
    /// Logins that the source has ended may still work here, so only revocations are copied.
    pub(crate) has_stale_users: bool,
    /// See [`Service::find_uncompared`](crate::Service::find_uncompared).
    pub(crate) uncompared: SortedSet<String>,
    /// This cluster's grants to roles and to everybody that would open a new topic of a reversed mirror, and that no deny ACL can make up for.
    pub(crate) opening: SortedSet<Acl>,
    /// The principals that can log in here, and of which the source has neither a password nor an ACL.
    pub(crate) unknown_users: SortedSet<String>,
    /// Since when the source has lacked each ACL that was removed here.
    absent_since: SortedMap<Acl, Mono>,
}

#[derive(Default)]
struct Changes {
    add: Vec<Acl>,
    remove: Vec<Acl>,
    /// ACLs that preserve a part of those that are removed.
    replace: Vec<Acl>,
    /// ACLs that exist already.
    track: Vec<Acl>,
    /// ACLs that stay as they are.
    forget: Vec<Acl>,
}

impl AclMemory {
    /// Returns the commands for the mirror `name`, and adds `notes` on the ACLs in which the clusters differ.
    ///
    /// The `attached` topics follow a topic of the source, or are about to. The `detached` ones no longer do, or may not, so what happens to
    /// their names there opens them to nobody. Revocations reach them unless they have [`Moved`].
    pub(crate) fn plan(
        &mut self,
        catalog: &Catalog,
        name: &str,
        source: &SortedSet<Acl>,
        (scope, attached, detached): (&Scope, &SortedSet<String>, &SortedSet<String>),
        now: Mono,
        notes: &mut Vec<String>,
    ) -> Vec<Command> {
        let (mirrors, none) = (catalog.mirrors(), SortedMap::new());
        let tracked = mirrors.by_name.get(name).map_or(&none, |mirror| &mirror.acls);
        let is_removed = |acl: &Acl| tracked.get(acl) == Some(&AclState::Removed);
        let (mut wanted, expanded) = (scope.narrow(source, catalog, is_removed), without_memberships(source));
        let is_detached = |acl: &Acl| is_on(detached, acl);
        wanted.retain(|acl| !acl.is_allowed || !is_detached(acl));
        let moved = Moved::of(catalog, name, attached);
        let spared = moved.spare(&mut wanted, (catalog, tracked), attached.iter().chain(detached));
        let no_topics = SortedSet::new();
        let unrelated = scope.unrelated_topics().unwrap_or(&no_topics);
        // The records that had these names before stay closed under the qualified ones.
        let reused = namesakes::reused_names(catalog, attached);
        let earlier: SortedSet<String> = reused.iter().map(|name| qualified(name)).collect();
        let to_roles = catalog.permissions().iter().filter(|acl| {
            self.accepts_tokens
                && acl.is_allowed
                && acl.kind == Kind::Topic
                && acl.principal.starts_with(ROLE)
        });
        let of_tokens: SortedSet<String> =
            to_roles.flat_map(|acl| for_each_of(acl, unrelated)).map(|acl| acl.name).collect();
        // A new prefix or wildcard is narrowed to the other topics. A user can keep it for future topics, and be denied unrelated ones,
        // unless that could override a role in the user's token.
        let reaches_detached = |acl: &Acl| {
            let reaches = |names: &SortedSet<String>| names.iter().any(|name| acl.is_for_topic(name));
            let is_of_user = acl.principal.strip_prefix(USER).is_some_and(|user| user != ANY);
            let opens = acl.operation == Operation::All || PROTECTED_OPERATIONS.contains(&acl.operation);
            acl.is_allowed
                && !catalog.permissions().has(acl)
                && !is_removed(acl)
                && (reaches(detached)
                    || opens
                        && (reaches(&of_tokens) || !is_of_user && (reaches(unrelated) || reaches(&earlier))))
        };
        let too_wide: Vec<Acl> = wanted.iter().filter(|acl| reaches_detached(acl)).cloned().collect();
        wanted.retain(|acl| !too_wide.contains(acl));
        wanted.extend(
            too_wide.iter().flat_map(|acl| for_each_of(acl, attached)).filter(|acl| !is_detached(acl)),
        );
        let dropped =
            tracked.iter().filter(|&(acl, state)| *state == AclState::Present && !source.contains(acl));
        let denials = dropped.filter(|(acl, _)| !acl.is_allowed && acl.kind == Kind::Topic);
        wanted.extend(denials.flat_map(|(acl, _)| for_each_of(acl, detached)));
        if let Some(mirror) = mirrors.by_name.get(name).filter(|_| !matches!(scope, Scope::Everything)) {
            let foreign = namesakes::foreign_users(catalog, mirror);
            wanted.retain(|acl| {
                !acl.is_allowed
                    || catalog.permissions().has(acl)
                    || !foreign.contains(
                        acl.membership()
                            .map_or(acl.principal.strip_prefix(USER).unwrap_or_default(), |(_, user)| user),
                    )
            });
            let in_force = wanted.iter().filter(|acl| !is_removed(acl));
            let denials = namesakes::deny_unrelated(catalog, mirror, in_force, unrelated);
            wanted.extend(denials);
        }
        // A topic that is gone may come back from a backup, and then counts as a later one.
        let protects_unrelated = |acl: &Acl| {
            let is_unmirrored = || match catalog.by_name(&acl.name) {
                Some(topic) => !mirrors.topics.contains_key(&topic.id),
                None => scope.unrelated_topics().is_some() && acl.is_for_reading(),
            };
            let names_topic = acl.kind == Kind::Topic && !acl.is_prefix && acl.name != ANY;
            !acl.is_allowed
                && (is_on(unrelated, acl)
                    || !matches!(scope, Scope::Everything) && names_topic && is_unmirrored())
        };
        let (mut changes, absent_before) = (Changes::default(), core::mem::take(&mut self.absent_since));
        for acl in wanted.iter().filter(|acl| matches!(tracked.get(acl), None | Some(AclState::Pending))) {
            if catalog.permissions().has(acl) { &mut changes.track } else { &mut changes.add }
                .push(acl.clone());
        }
        // A user who is deleted at the source together with its denials has gained nothing there.
        let denies_unknown_user = |acl: &Acl| {
            !acl.is_allowed && acl.kind == Kind::Topic && self.unknown_users.contains(&acl.principal)
        };
        let [mut removed, mut outside, mut revoked, mut retained, mut kept, mut of_unknown] =
            [const { Vec::new() }; 6];
        for (acl, state) in tracked {
            let is_copied = mirrors.copied_acls.contains(acl);
            let is_in_force = || expanded.iter().any(|wide| implies(wide, acl));
            // A group's offsets may expire, and a deleted topic may be undeleted.
            let is_implied = || (!acl.is_allowed || acl.kind == Kind::Group) && is_in_force();
            match state {
                AclState::Removed if wanted.contains(acl) => removed.push(acl),
                AclState::Removed if source.contains(acl) || is_in_force() => {}
                AclState::Removed => {
                    let since = absent_before.get(acl).copied().unwrap_or(now);
                    self.absent_since.insert(acl.clone(), since);
                    changes.forget.extend((now >= since + REMOVAL_RETENTION).then(|| acl.clone()));
                }
                _ if wanted.contains(acl) => {}
                AclState::Present if moved.needs(acl) => kept.extend((!is_in_force()).then_some(acl)),
                _ if is_detached(acl) && (!acl.is_allowed || is_in_force()) => {}
                AclState::Present
                    if !acl.is_allowed
                        && acl.kind == Kind::Topic
                        && !acl.is_prefix
                        && is_qualified(&acl.name)
                        && !attached.contains(&acl.name) => {}
                AclState::Present if protects_unrelated(acl) => retained.push(acl),
                AclState::Present if denies_unknown_user(acl) => of_unknown.push(acl),
                AclState::Present if protects_copies(catalog, acl) && is_implied() => {}
                AclState::Present if is_copied && !self.has_new_scope && source.contains(acl) => {
                    outside.push(acl);
                }
                AclState::Present if !self.has_new_scope && is_implied() => {}
                AclState::Present if is_copied && !mirrors.is_shared(name, acl) => {
                    changes.remove.push(acl.clone());
                }
                AclState::Present if !is_copied && acl.is_allowed && !source.contains(acl) => {
                    revoked.push(acl);
                }
                _ => changes.forget.push(acl.clone()),
            }
        }
        // A mirror that has been deleted leaves its ACLs behind.
        let is_orphan = |acl: &Acl| {
            is_on(attached, acl)
                && mirrors.copied_acls.contains(acl)
                && mirrors.by_name.values().all(|it| !it.acls.contains_key(acl))
        };
        let further = namesakes::further_readers(catalog, &expanded, attached)
            .filter(|acl| !wanted.contains(acl) && !tracked.contains_key(acl));
        let (orphans, further): (Vec<&Acl>, Vec<&Acl>) = further.partition(|acl| is_orphan(acl));
        changes.remove.extend(orphans.into_iter().cloned());
        if self.unsupported_denial.is_some() || self.has_stale_users {
            changes.add.retain(|acl| !acl.is_allowed);
            changes.remove.retain(|acl| acl.is_allowed);
        }
        let limiting = mirrors.by_name.get(name).map_or_else(Vec::new, |mirror| {
            let is_reversed = matches!(scope, Scope::Limited(limits) if limits.is_reversed);
            wide_grants::keep_denials((catalog, mirror, is_reversed), (source, &wanted), &mut changes.remove)
        });
        let login = mirrors.by_name.get(name).and_then(namesakes::login);
        // Whoever leaves a role loses its denials.
        let of_roles =
            catalog.permissions().iter().filter(|acl| !acl.is_allowed && acl.principal.starts_with(ROLE));
        let memberships = changes.remove.iter().filter(|acl| acl.membership().is_some());
        let mut lifted = without_memberships(&of_roles.chain(memberships).cloned().collect());
        lifted.retain(|acl| acl.principal.starts_with(USER));
        changes.replace = changes
            .remove
            .iter()
            .chain(&lifted)
            .flat_map(|acl| moved.part_of(acl).chain(for_earlier_records(acl, &reused)))
            .chain(lifted.iter().filter(|acl| denies_unknown_user(acl)).cloned())
            .filter(|acl| !catalog.permissions().has(acl))
            .collect();
        changes.keep_closed(catalog, &earlier, login.clone());
        changes.keep_closed(catalog, detached, None);
        if !matches!(scope, Scope::Everything) {
            // Their owner may rely on a copied denial. Unlike the unrelated topics, they may be opened by the source's grants.
            let own = catalog
                .topics()
                .filter(|it| !it.name.starts_with("__") && !mirrors.topics.contains_key(&it.id));
            let mut removals = Changes { remove: changes.remove.clone(), ..Changes::default() };
            removals.keep_closed(catalog, &own.map(|it| it.name.clone()).collect(), login.clone());
            removals.add.retain(|acl| !changes.add.contains(acl));
            changes.add.extend(removals.add);
        }
        changes.keep_closed(catalog, unrelated, login);
        let left_out: Vec<&Acl> = source
            .difference(&wanted)
            .filter(|acl| {
                acl.is_allowed
                    && !catalog.permissions().has(acl)
                    && !is_detached(acl)
                    && !too_wide.contains(acl)
            })
            .collect();
        let is_own_denial = |acl: &&Acl| {
            !acl.is_allowed
                && !is_detached(acl)
                && !source.contains(acl)
                && !expanded.iter().any(|wide| implies(wide, acl))
        };
        let lists = [
            (
                wanted.iter().chain(retained).filter(|acl| is_own_denial(acl) && !is_removed(acl)).collect(),
                "these ACLs keep users from topics that the source does not grant them, and stay after a promotion",
            ),
            (
                too_wide.iter().collect(),
                "these ACLs of the source are narrowed, because they would grant topics that are not, or no longer, copied from there",
            ),
            (
                removed,
                "these ACLs of the source, or denials that the mirror had added, were removed here, and are not copied again",
            ),
            (
                outside,
                "these copied ACLs reach beyond the mirror's topics; remove those that are not needed with `ringmain acl remove`",
            ),
            (
                spared.iter().collect(),
                "these denials of the source do not apply to promoted topics, or to this cluster's own; add them here if they should",
            ),
            (
                kept,
                "the source no longer has these ACLs, but the clients of promoted topics may need them, so they stay",
            ),
            (
                further,
                "these ACLs of this cluster open mirrored topics to readers whom the source does not allow",
            ),
            (
                of_unknown,
                "the source does not have these users, so their denials stay until you delete the users here, or remove the ACLs",
            ),
            (
                limiting.iter().collect(),
                "the source no longer has these denials, but they stay while a prefix or wildcard here grants their topics to further readers",
            ),
            (revoked, "the source no longer has these ACLs, but the mirror has not added them, so they stay"),
            (
                left_out,
                "without --all-acls, these ACLs of the source are narrowed to the mirror's topics and to the members of its roles, or left out",
            ),
        ];
        notes.extend(
            lists
                .iter()
                .filter(|(acls, _)| !acls.is_empty())
                .map(|(acls, what)| format!("{what}: {}", some_of(acls))),
        );
        changes.into_commands(name)
    }
}

/// Returns whether an ACL names one of `topics`.
fn is_on(topics: &SortedSet<String>, acl: &Acl) -> bool {
    acl.kind == Kind::Topic && !acl.is_prefix && topics.contains(&acl.name)
}

/// Returns whether an ACL denies a name under which this cluster keeps records, in a copy or in the trash.
fn protects_copies(catalog: &Catalog, acl: &Acl) -> bool {
    let protects = |topic: &Topic| {
        let trashed = catalog.trashed_at(topic.id).map(|_| &*topic.name);
        topic.originals().chain(trashed).any(|name| acl.is_for_topic(name))
    };
    !acl.is_allowed && catalog.stored_topics().any(protects)
}

impl Changes {
    /// Adds the denials that keep these changes, such as those of a role's members, from opening `topics` to anybody but `exempt`.
    fn keep_closed(&mut self, catalog: &Catalog, topics: &SortedSet<String>, exempt: Option<String>) {
        if topics.is_empty() || self.add.is_empty() && self.remove.is_empty() {
            return;
        }
        let before: SortedSet<Acl> = catalog.permissions().iter().cloned().collect();
        let mut after: SortedSet<Acl> = before.iter().chain(&self.add).cloned().collect();
        for acl in &self.remove {
            after.remove(acl);
        }
        let is_needed = |acl: &Acl| !after.contains(acl) && Some(&acl.principal) != exempt.as_ref();
        self.add.extend(denials_to_keep(&before, &after, topics).into_iter().filter(is_needed));
    }

    /// Each step is recorded before it is made, or undone before that is recorded, so that an interruption leaves nothing behind.
    fn into_commands(mut self, name: &str) -> Vec<Command> {
        // No state in between may allow more than the source does.
        self.add.sort_by_key(|acl| acl.is_allowed);
        self.remove.sort_by_key(|acl| !acl.is_allowed);
        let (denials, grants) = self.add.split_at(self.add.partition_point(|acl| !acl.is_allowed));
        let removals = self
            .remove
            .chunk_by(|one, next| one.is_allowed == next.is_allowed)
            .flat_map(|it| it.chunks(ACLS_PER_COMMAND));
        let track = |add: &[Acl], remove: &[Acl]| {
            let [add, remove] = [add, remove].map(|acls| acls.iter().map(Acl::entry).collect());
            MirrorChange::TrackAcls { mirror: name.to_owned(), add, remove }.into_command()
        };
        let alter = |add: &[Acl], remove: &[Acl]| {
            Command::AlterAcls(AlterAcls { add: add.to_vec(), remove: remove.to_vec(), trial: None })
        };
        let add = |acls: &[Acl]| [track(acls, &[]), alter(acls, &[])];
        (denials.chunks(ACLS_PER_COMMAND).chain(self.replace.chunks(ACLS_PER_COMMAND)).flat_map(add))
            .chain(removals.flat_map(|acls| [alter(&[], acls), track(&[], acls)]))
            .chain(grants.chunks(ACLS_PER_COMMAND).flat_map(add))
            .chain(self.track.chunks(ACLS_PER_COMMAND).map(|acls| track(acls, &[])))
            .chain(self.forget.chunks(ACLS_PER_COMMAND).map(|acls| track(&[], acls)))
            .collect()
    }
}

/// Returns a dry run's note for each ACL that `commands` add.
pub(crate) fn describe_additions(commands: &[Command]) -> Vec<String> {
    let mut added = commands.iter().flat_map(|command| match command {
        Command::AlterAcls(alter) => &alter.add[..],
        _ => &[],
    });
    let mut notes: Vec<String> =
        added.by_ref().take(LISTED_MAX).map(|acl| format!("it would add the ACL: {acl}")).collect();
    notes.extend(
        Some(added.count()).filter(|&more| more > 0).map(|more| format!("it would add {more} more ACLs")),
    );
    notes
}

#[cfg(test)]
mod tests;
