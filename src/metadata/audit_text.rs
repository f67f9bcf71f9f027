//! Describes commands for the audit log. The values of topic settings and credentials are omitted: they may be long, and some are secret.

pub use ringmain_access::audit::Description;
use ringmain_access::permissions::{Acl, AlterAcls};
use ringmain_access::quotas::AlterQuota;
use ringmain_access::users::AlterUser;
use ringmain_wire::native::users::DeleteUserRequest;

use ringmain_wire::native::messages::ConfigEntry;
use ringmain_wire::native::permissions::AclEntry;

use super::catalog::{Catalog, Topic};
use super::config::keyed::SCHEDULE_TARGET;
use super::config::{DEAD_LETTER_TOPIC, is_for_access};

use super::controller::{AlterTopic, Command};
use super::layout::{LayoutChange, Move};
use super::mirror::MirrorChange;
use super::mirror_updates::MirrorUpdate;
use super::runtime_settings::Update;

use super::storage::StorageChange;

impl Command {
    /// Describes what the command changes. `None` if it makes no change that a client has requested.
    pub fn describe(&self, catalog: &Catalog) -> Option<Description> {
        let name_of =
            |id| catalog.by_id(id).map_or_else(|| id.to_string(), |topic| format!("{:?} ({id})", topic.name));
        Some(Description::new(match self {
            Self::Create(create) if create.validate_only => return None,
            Self::ProducerIds { .. } => return None,
            Self::Create(create) => describe_creation(&create.name, &create.configs),
            Self::Alter(alter) => describe_settings_change(alter),
            Self::AddPartitions(add) => format!("topic {:?} has {} partitions", add.name, add.partitions),
            Self::Delete(delete) => {
                let rights = catalog.by_name(&delete.name).map(|topic| describe_deletion(catalog, topic));
                format!("topic {:?} deleted{}", delete.name, rights.unwrap_or_default())
            }
            Self::Storage(StorageChange::CreateRestored(new)) => describe_creation(&new.name, &new.configs),
            Self::AlterUser(alter) => describe_user_change(catalog, alter),
            Self::DeleteUser(DeleteUserRequest { name, lifts_denials }) => {
                catalog.users().get(name)?;
                let deleted = format!("user {name:?}: passwords removed, user deleted");
                let revocation = catalog.permissions().revocation(name, *lifts_denials);
                if revocation != AlterAcls::default() {
                    let changes = describe_permissions(&revocation).items;
                    return Some(Description::list(format!("{deleted}; permissions"), changes));
                }
                deleted
            }
            Self::AlterAcls(alter) => return Some(describe_permissions(alter)),
            Self::AlterQuota(alter) => describe_quota_change(alter),
            Self::Layout(LayoutChange::Move { moves, throttle, .. }) => {
                return Some(describe_moves(catalog, moves, *throttle));
            }
            Self::Layout(change) => change.message(),
            Self::Settings(updates) => {
                return Some(Description::list(
                    "broker settings".to_owned(),
                    updates.iter().map(Update::describe),
                ));
            }
            Self::Storage(StorageChange::Undelete { id, name }) => {
                let rights = catalog.by_id(*id).map(|topic| describe_undeletion(topic, name));
                format!("topic {} undeleted as {name:?}{}", name_of(*id), rights.unwrap_or_default())
            }
            Self::Storage(StorageChange::PurgeTrashed { id, .. }) => {
                format!("topic {} purged from the trash", name_of(*id))
            }
            Self::Storage(StorageChange::Mirror(change)) => match &**change {
                MirrorChange::Follow { new: Some(new), .. } => describe_creation(&new.name, &new.configs),
                MirrorChange::Stop(id, _) if catalog.acl_set_of(id.topic).is_some() => {
                    format!("topic {} closed, because a partition has stopped", name_of(id.topic))
                }
                change => return describe_import(catalog, change),
            },
            Self::Mirror(update) if let MirrorUpdate::ReplaceAcls(part) = &**update => {
                let describe = |(is_added, entry): &(bool, AclEntry)| {
                    let verb = if *is_added { "added" } else { "removed" };
                    Acl::parse(entry.clone()).map(|acl| format!("{verb} {acl}"))
                };
                let mirror = catalog
                    .mirrors()
                    .by_name
                    .get(&part.mirror)
                    .filter(|_| part.is_last && part.replaces == 0);
                let moved = mirror.map(|it| describe_permissions(&catalog.move_of_copied_acls(it)).items);
                let moved =
                    moved.into_iter().flatten().map(|change| format!("{change} among this cluster's"));
                let subject = format!("permissions of mirror {:?}", part.mirror);
                return Some(Description::list(subject, part.acls.iter().flat_map(describe).chain(moved)));
            }
            Self::Mirror(update) if let MirrorUpdate::SetDeletedAtSource(id, true) = **update => {
                catalog.acl_set_of(id)?;
                format!("topic {} closed, because the source has deleted it", name_of(id))
            }
            Self::Storage(_)
            | Self::Mirror(_)
            | Self::Restore(_)
            | Self::Keys(_)
            | Self::LogStarts(_)
            | Self::Redriven(_)
            | Self::Snapshot(_) => {
                return None;
            }
        }))
    }
}

fn describe_import(catalog: &Catalog, change: &MirrorChange) -> Option<Description> {
    let (_, import) = catalog.import_of(change)?;
    let added = import.acls.iter().chain(&import.revoked).filter(|acl| !catalog.permissions().has(acl));
    let closed =
        import.closed.iter().filter_map(|&id| Some(format!("topic {:?} closed", catalog.by_id(id)?.name)));
    Some(Description::list("permissions".to_owned(), added.map(|acl| format!("added {acl}")).chain(closed)))
}

fn describe_creation(name: &str, configs: &[ConfigEntry]) -> String {
    let shown = configs.iter().filter(|entry| is_for_access(&entry.key) || entry.key == SCHEDULE_TARGET);
    let shown = Vec::from_iter(shown.map(|entry| format!(" with {}={:?}", entry.key, entry.value)));
    format!("topic {name:?} created{}", shown.join(" and"))
}

fn describe_settings_change(alter: &AlterTopic) -> String {
    // These settings decide on rights and on where records are copied to.
    let describe = |key: &String, change: &dyn Fn() -> String| {
        if is_for_access(key) || key == SCHEDULE_TARGET || key.starts_with(DEAD_LETTER_TOPIC) {
            key.clone() + &change()
        } else {
            key.clone()
        }
    };
    let set = alter.set.iter().map(|entry| describe(&entry.key, &|| format!("={:?}", entry.value)));
    let lists = alter.lists.iter().map(|list| {
        describe(&list.key, &|| format!("{}={:?}", if list.adds { '+' } else { '-' }, list.values))
    });
    let unset = alter.unset.iter().map(|key| describe(key, &|| " removed".to_owned()));
    let keys: Vec<String> = set.chain(lists).chain(unset).collect();
    let all = if alter.replaces_all { " and all others" } else { "" };
    format!("settings of topic {:?}: {}{all}", alter.name, keys.join(", "))
}

pub(crate) fn describe_user_change(catalog: &Catalog, alter: &AlterUser) -> String {
    let name = &alter.name;
    let is_gone = alter.is_super != Some(true) && alter.logins.iter().all(|(_, kept)| kept.is_none());
    let is_deleted = alter.is_super == Some(false)
        || catalog.users().get(name).is_some_and(|user| alter.apply(user).is_gone());
    match (alter.is_super, is_gone) {
        (_, true) if is_deleted => format!("user {name:?}: passwords removed, user deleted"),
        (_, true) => format!("user {name:?}: passwords removed"),
        (Some(true), _) if alter.logins.iter().any(|(_, set)| set.is_some()) => {
            format!("user {name:?} may do everything, and has a new password")
        }
        (Some(true), _) => format!("user {name:?} may do everything"),
        (Some(false), _) if catalog.users().get(name).is_some_and(|user| user.is_super) => {
            format!("user {name:?}: password set, and may no longer do everything")
        }
        _ => format!("user {name:?}: password set"),
    }
}

fn describe_permissions(alter: &AlterAcls) -> Description {
    let added = alter.add.iter().map(|acl| format!("added {acl}"));
    let removed = alter.remove.iter().map(|acl| format!("removed {acl}"));
    let trial = alter.trial.map(|is_on| format!("trial {}", if is_on { "on" } else { "off" }));
    Description::list("permissions".to_owned(), trial.into_iter().chain(added).chain(removed))
}

fn describe_deletion(catalog: &Catalog, topic: &Topic) -> String {
    let copies = catalog.copies_of(topic.id);
    copies.flat_map(|copy| ["; ".to_owned(), format!("its copy {:?} is closed", copy.name)]).collect()
}

fn describe_undeletion(topic: &Topic, name: &str) -> String {
    if topic.name == name {
        String::new()
    } else {
        format!("; it inherits the ACLs of {:?}, and is closed", topic.name)
    }
}

fn describe_moves(catalog: &Catalog, moves: &[Move], throttle: Option<u64>) -> Description {
    let describe = |Move { partition, nodes }: &Move| match nodes {
        Some(nodes) => {
            let nodes: Vec<String> = nodes.iter().map(ToString::to_string).collect();
            format!("{} to {}", catalog.name_of(*partition), nodes.join(","))
        }
        None => format!("{} back (cancelled)", catalog.name_of(*partition)),
    };
    let throttle = throttle.map(|rate| format!("throttle {rate} bytes/s"));
    Description::list("partitions moved".to_owned(), moves.iter().map(describe).chain(throttle))
}

fn describe_quota_change(alter: &AlterQuota) -> String {
    let limits = alter.values().map(|(key, rate)| match rate {
        Some(rate) => format!("{key}={rate}"),
        None => format!("removed {key}"),
    });
    format!("quotas of {}: {}", alter.entity, limits.collect::<Vec<_>>().join(", "))
}
