//! Keeps the ACLs of one source from opening the records of another, or this cluster's own. ACLs go by name, and all share one set of names.

use ringmain_access::permissions::{ANY, Acl, Kind, Operation, USER, denials_to_keep};
use ringmain_metadata::catalog::{Catalog, Topic};
use ringmain_metadata::config::originals::qualified;
use ringmain_metadata::controller::Command;
use ringmain_metadata::mirror::{Mirror, MirroredTopic};
use ringmain_metadata::mirror_pattern::Filter;
use ringmain_metadata::mirror_updates::{MirrorUpdate, StartKey};
use ringmain_wire::collections::{SortedMap, SortedSet};
use ringmain_wire::ids::TopicId;
use ringmain_wire::native::mirror::TopicState;

use crate::Result;
use crate::scope::for_each_of;
use crate::service::{local_name, source_name};
use crate::source::Metadata;

/// Returns whether the ACLs of two mirrors mean the same topics by the same names.
pub(crate) fn share_names(one: &Mirror, other: &Mirror) -> bool {
    one.cluster == other.cluster && one.options.prefix == other.options.prefix
}

/// Returns a topic's state, if it comes from the source of `mirror`, and with its prefix.
pub(crate) fn of_source<'a>(
    catalog: &'a Catalog,
    mirror: &Mirror,
    topic: &Topic,
) -> Option<&'a MirroredTopic> {
    let mirrors = catalog.mirrors();
    let is_of_source =
        |it: &&MirroredTopic| mirrors.by_name.get(&it.mirror).is_some_and(|it| share_names(it, mirror));
    mirrors.topics.get(&topic.id).filter(is_of_source)
}

/// Returns the topics that the ACLs of `mirror` must not open: those that were here before it, and those of other sources. One that is
/// created here later falls under the ACLs that exist then, so an application that has moved can use its own new topics.
pub(crate) fn unrelated_topics(catalog: &Catalog, mirror: &Mirror) -> SortedSet<String> {
    let stored = catalog.mirrors().by_name.get(&mirror.spec.name);
    let failed_over = SortedSet::from_iter(catalog.failed_over_topics(&mirror.spec.name));
    // One of the mirror's that is undeleted under another name is protected by its former names.
    let is_renamed = |topic: &Topic| {
        catalog.mirrors().detached.get(&topic.id).is_some_and(|(name, _)| *name == mirror.spec.name)
            && catalog.was_renamed(topic.id)
    };
    let is_unrelated = |topic: &&Topic| {
        !topic.name.starts_with("__")
            && !is_renamed(topic)
            && !failed_over.contains(&topic.name)
            && of_source(catalog, mirror, topic).is_none()
            && stored.is_none_or(|it| !it.later_topics.contains(&topic.id))
    };
    catalog.topics().filter(is_unrelated).map(|topic| topic.name.clone()).collect()
}

/// Returns deny ACLs for the users who could use the `unrelated` topics only by what `mirror` is to copy.
pub(crate) fn deny_unrelated<'a>(
    catalog: &Catalog,
    mirror: &Mirror,
    copied: impl Iterator<Item = &'a Acl>,
    unrelated: &SortedSet<String>,
) -> SortedSet<Acl> {
    if unrelated.is_empty() {
        return SortedSet::new();
    }
    // A reversed mirror also counts this cluster's own ACLs as copied.
    let is_own = |acl: &&Acl| {
        mirror.options.adopts_acls
            || !mirror.acls.contains_key(acl)
            || !catalog.mirrors().copied_acls.contains(*acl)
    };
    let before: SortedSet<Acl> = catalog.permissions().iter().filter(is_own).cloned().collect();
    let mut denials =
        denials_to_keep(&before, &copied.cloned().chain(before.iter().cloned()).collect(), unrelated);
    let login = login(mirror);
    denials.retain(|acl| Some(&acl.principal) != login.as_ref());
    denials
}

/// Returns the principal of a mirror's login. It is denied no unrelated topic, because a reversal copies those with the same login.
pub(crate) fn login(mirror: &Mirror) -> Option<String> {
    mirror.spec.source.login.as_ref().map(|login| format!("{USER}{}", login.user))
}

/// Returns this cluster's ACLs that let a principal read one of `topics`, if the `source` does not.
pub(crate) fn further_readers<'a>(
    catalog: &'a Catalog,
    source: &'a SortedSet<Acl>,
    topics: &'a SortedSet<String>,
) -> impl Iterator<Item = &'a Acl> {
    let reads = |acl: &&Acl| acl.is_for_reading();
    // By principal, the source's grants and this cluster's denials.
    let mut deciding = SortedMap::<&str, Vec<&Acl>>::new();
    let denials = catalog.permissions().iter().filter(|acl| !acl.is_allowed);
    for acl in source.iter().filter(|acl| acl.is_allowed).chain(denials).filter(reads) {
        deciding.entry(&acl.principal).or_default().push(acl);
    }
    let everybody = format!("{USER}{ANY}");
    catalog.permissions().iter().filter(reads).filter(move |acl| {
        let others =
            || [&acl.principal, &everybody].into_iter().filter_map(|it| deciding.get(&**it)).flatten();
        acl.is_allowed
            && !source.contains(acl)
            && for_each_of(acl, topics).any(|it| !others().any(|other| other.is_for_topic(&it.name)))
    })
}

/// Returns the users whose passwords are those of another source, unless the operator has chosen them by name.
pub(crate) fn foreign_users<'a>(catalog: &'a Catalog, mirror: &Mirror) -> SortedSet<&'a str> {
    let mut users = SortedSet::new();
    for other in
        catalog.mirrors().by_name.values().filter(|it| it.cluster != mirror.cluster && !it.is_promoted)
    {
        let filter = Filter::of_users(other).ok();
        users.extend(
            other
                .users
                .keys()
                .map(|user| &**user)
                .filter(|user| !filter.as_ref().is_some_and(|it| it.spells_out(user))),
        );
    }
    users
}

/// Returns the principals of this cluster's users that are neither among the source's `users` nor named by its `acls`.
pub(crate) fn unknown_users<'a>(
    catalog: &Catalog,
    users: impl Iterator<Item = &'a str>,
    acls: impl Iterator<Item = &'a Acl>,
) -> SortedSet<String> {
    let named = acls.filter_map(|acl| acl.membership().map(|it| it.1).or(acl.principal.strip_prefix(USER)));
    let known: SortedSet<&str> = users.chain(named).collect();
    let unknown = catalog.users().iter().filter(|(name, _)| !known.contains(name));
    unknown.map(|(name, _)| format!("{USER}{name}")).collect()
}

/// Returns the originals of a mirror's existing and `planned` copies whose names unrelated topics have here, each with those copies. A
/// former primary has the originals themselves.
pub(crate) fn taken_names(
    catalog: &Catalog,
    mirror: &Mirror,
    planned: &SortedMap<String, Vec<String>>,
) -> SortedMap<String, Vec<String>> {
    let is_unrelated = |topic| !mirror.options.is_on_origin && of_source(catalog, mirror, topic).is_none();
    let mut copies = planned.clone();
    for (copy, _) in
        catalog.topics_of_mirror(&mirror.spec.name).filter(|(_, it)| it.state == TopicState::Mirroring)
    {
        copy.originals().for_each(|name| copies.entry(name.to_owned()).or_default().push(copy.name.clone()));
    }
    copies.retain(|name, _| catalog.by_name(name).is_some_and(is_unrelated));
    copies
}

/// Returns the source's denials of the `taken` names as denials of their copies.
pub(crate) fn move_denials(
    source: &SortedSet<Acl>,
    taken: &SortedMap<String, Vec<String>>,
) -> SortedSet<Acl> {
    let denials = source.iter().filter(|it| !it.is_allowed && it.kind == Kind::Topic && it.affects_readers());
    let (names, mut moved) = (taken.keys().cloned().collect(), SortedSet::new());
    for acl in denials.flat_map(|acl| for_each_of(acl, &names)) {
        let of_copy = |copy: &String| Acl { name: copy.clone(), operation: Operation::Read, ..acl.clone() };
        moved.extend(taken[&acl.name].iter().map(of_copy));
    }
    moved
}

/// Returns those of the source's topics `ids` from whose names a topic of this cluster inherits.
pub(crate) fn with_copies(
    catalog: &Catalog,
    mirror: &Mirror,
    metadata: &Metadata,
    ids: Vec<TopicId>,
) -> SortedSet<StartKey> {
    let inherited: SortedSet<&str> = catalog.stored_topics().flat_map(Topic::originals).collect();
    let ids = SortedSet::from_iter(ids);
    let topics = metadata.topics.iter().map(|(name, topic)| (local_name(mirror, name), topic.id));
    topics.filter(|(name, id)| ids.contains(id) && inherited.contains(&**name)).collect()
}

/// Returns whether a topic still follows the one that has its name at the source.
pub(crate) fn is_attached(
    mirror: &Mirror,
    metadata: &Metadata,
    topic: &Topic,
    mirrored: &MirroredTopic,
) -> bool {
    let source = metadata.topics.get(source_name(mirror, &topic.name));
    mirrored.state == TopicState::Mirroring
        && source.is_some_and(|it| [it.id, TopicId::default()].contains(&mirrored.source))
}

/// Returns the commands that keep the ACLs of the new ones among the `planned` topics from opening copies of earlier topics with those
/// names. Only a copy that still follows the source is left to the source.
pub(crate) fn protect_copies(
    catalog: &Catalog,
    mirror: &Mirror,
    metadata: &Metadata,
    planned: &SortedSet<String>,
) -> Vec<Command> {
    let stored = catalog.mirrors().by_name.get(&mirror.spec.name);
    let is_returning = |name: &str| {
        stored
            .zip(metadata.topics.get(source_name(mirror, name)))
            .is_some_and(|(it, source)| it.returning.contains(&(name.to_owned(), source.id)))
    };
    let is_new =
        |name: &&str| planned.contains(*name) && catalog.by_name(name).is_none() && !is_returning(name);
    let is_followed = |topic: &&Topic| {
        of_source(catalog, mirror, topic).is_some_and(|it| {
            let own = catalog.mirrors().by_name.get(&it.mirror);
            it.stopped.is_empty() && own.is_some_and(|own| is_attached(own, metadata, topic, it))
        })
    };
    let mut commands = Vec::new();
    for copy in catalog.stored_topics().filter(|topic| !is_followed(topic)) {
        let names = copy.originals().filter(is_new).map(qualified);
        let names: Vec<String> = names.filter(|name| copy.originals().all(|known| known != name)).collect();
        if catalog.visible(copy.id).is_none() {
            commands.extend(
                names.into_iter().map(|name| MirrorUpdate::Inherit { topic: copy.id, name }.into_command()),
            );
        } else if !names.is_empty() {
            commands.push(Command::Alter(copy.inherit(names.join(","))));
        }
    }
    commands
}

/// Returns those of the `attached` names under which an earlier topic had records that are still here, in the trash or in copies.
pub(crate) fn reused_names(catalog: &Catalog, attached: &SortedSet<String>) -> SortedSet<String> {
    let inherited: SortedSet<&str> = catalog.stored_topics().flat_map(Topic::originals).collect();
    let trashed: SortedSet<&str> = catalog.trashed().map(|(_, topic)| &*topic.name).collect();
    let is_reused = |name: &&String| {
        trashed.contains(name.as_str())
            || inherited.contains(qualified(name).as_str())
            || inherited.contains(name.as_str()) && catalog.by_name(name).is_none()
    };
    attached.iter().filter(is_reused).cloned().collect()
}

/// Fails if somebody could read a new topic of `mirror` only by an ACL of another source.
pub(crate) fn check_new_topic(catalog: &Catalog, mirror: &Mirror, topic: &str) -> Result<()> {
    let applies = |acl: &&Acl| acl.is_for_reading() && acl.is_for_topic(topic);
    let mirrors = catalog.mirrors();
    let own = mirrors.by_name.get(&mirror.spec.name);
    for other in mirrors.by_name.values().filter(|it| !share_names(it, mirror) && !it.is_promoted) {
        let is_of_other = |acl: &Acl| {
            other.acls.contains_key(acl)
                && mirrors.copied_acls.contains(acl)
                && own.is_none_or(|own| !own.acls.contains_key(acl))
        };
        for acl in other.acls.keys().filter(applies).filter(|acl| acl.is_allowed && is_of_other(acl)) {
            let mut of_principal = catalog.permissions().iter().filter(|it| it.principal == acl.principal);
            if !of_principal.any(|it| applies(&it) && !is_of_other(it)) {
                return Err(format!(
                    "mirror {:?} has copied an ACL that would grant it ({acl}); remove that, or add one that allows or denies this topic to {}",
                    other.spec.name, acl.principal
                ));
            }
        }
    }
    Ok(())
}
