//! Finds the changes that a cluster on older metadata has to repeat when it adopts records from its later history, so that the users, ACLs
//! and topic settings of that history apply to them.

use std::collections::BTreeMap;

use ringmain_access::permissions::{Acl, AlterAcls};
use ringmain_wire::collections::{SortedMap, SortedSet};
use ringmain_wire::ids::TopicId;
use ringmain_wire::native::messages::ConfigEntry;

use crate::catalog::{Catalog, Record};
use crate::permissions::CHANGED_MAX;
use crate::storage::StorageChange;

/// What one of two histories has changed since they diverged.
#[derive(Default)]
struct Branch<'a> {
    /// The state at its end.
    catalog: Catalog,
    users: SortedMap<&'a str, &'a Record>,
    acls: SortedSet<&'a Acl>,
    has_set_trial: bool,
    settings: SortedSet<(TopicId, String)>,
    deleted: SortedSet<TopicId>,
}

impl<'a> Branch<'a> {
    fn replay(log: &'a [Record], shared: usize) -> Self {
        let mut branch = Self::default();
        log[..shared].iter().for_each(|record| drop(branch.catalog.apply(record)));
        for record in &log[shared..] {
            match record {
                Record::SetUser { name, .. } => drop(branch.users.insert(name, record)),
                Record::AlterAcls(alter) => {
                    branch.acls.extend(alter.add.iter().chain(&alter.remove));
                    branch.has_set_trial |= alter.trial.is_some();
                }
                Record::DeleteTopic { id } | Record::Storage(StorageChange::Trash { id, .. }) => {
                    branch.deleted.insert(*id);
                }
                Record::AlterTopic { id, configs } => {
                    let old = branch.configs(*id);
                    let new: BTreeMap<_, _> =
                        configs.iter().map(|entry| (&entry.key, &entry.value)).collect();
                    let keys = old.keys().chain(new.keys().copied());
                    let changed = keys.filter(|key| old.get(*key) != new.get(key).copied());
                    branch.settings.extend(changed.map(|key| (*id, key.clone())));
                }
                _ => {}
            }
            branch.catalog.apply(record);
        }
        branch
    }

    fn configs(&self, id: TopicId) -> BTreeMap<String, String> {
        self.catalog.by_id(id).map(|topic| topic.configs.clone()).unwrap_or_default()
    }
}

/// Returns the records that repeat, in the log `own`, what the log `later` has changed since the two diverged.
///
/// Whatever `own` has changed since then is more recent, and stays. So nothing is repeated twice.
pub fn missing_changes(own: &[Record], later: &[Record]) -> Vec<Record> {
    let shared = own.iter().zip(later).take_while(|(own, later)| own == later).count();
    let (own, later) = (Branch::replay(own, shared), Branch::replay(later, shared));
    let users = later.users.iter().filter(|(name, _)| !own.users.contains_key(*name));
    let mut changes: Vec<Record> = users.map(|(_, &record)| record.clone()).collect();
    changes.extend(missing_acls(&own, &later).into_iter().map(Record::AlterAcls));
    for topic in own.catalog.topics().filter(|topic| !topic.is_internal()) {
        let Some(target) = later.catalog.by_id(topic.id).map(|topic| &topic.configs) else { continue };
        let is_later = |key: &String| {
            let setting = (topic.id, key.clone());
            later.settings.contains(&setting) && !own.settings.contains(&setting)
        };
        let kept = topic.configs.iter().filter(|(key, _)| !is_later(key));
        let merged: BTreeMap<_, _> = kept.chain(target.iter().filter(|(key, _)| is_later(key))).collect();
        if !merged.iter().map(|(&key, &value)| (key, value)).eq(&topic.configs) {
            let entry =
                |(key, value): (&String, &String)| ConfigEntry { key: key.clone(), value: value.clone() };
            changes
                .push(Record::AlterTopic { id: topic.id, configs: merged.into_iter().map(entry).collect() });
        }
    }
    changes
}

fn missing_acls(own: &Branch<'_>, later: &Branch<'_>) -> Vec<AlterAcls> {
    // The later history has granted rights on these names while it did not have these topics.
    let deleted: Vec<&str> = own
        .catalog
        .topics()
        .filter(|topic| later.deleted.contains(&topic.id) && later.catalog.visible(topic.id).is_none())
        .map(|topic| &*topic.name)
        .collect();
    let exists = |acl: &Acl| later.catalog.permissions().has(acl);
    let is_grant = |acl: &Acl| acl.is_allowed == exists(acl);
    let mut acls: Vec<&Acl> = later.acls.iter().copied().filter(|acl| !own.acls.contains(acl)).collect();
    acls.retain(|acl| exists(acl) != own.catalog.permissions().has(acl));
    acls.retain(|acl| !is_grant(acl) || !deleted.iter().any(|name| acl.is_for_topic(name)));
    // No step allows more than the last one.
    acls.sort_by_key(|acl| is_grant(acl));
    let step = |acls: &[&Acl]| {
        let (add, remove) = acls.iter().map(|&acl| acl.clone()).partition(exists);
        AlterAcls { add, remove, trial: None }
    };
    let mut steps: Vec<AlterAcls> = acls.chunks(CHANGED_MAX).map(step).collect();
    let trial = later.catalog.permissions().trial().filter(|_| later.has_set_trial && !own.has_set_trial);
    steps.extend(trial.map(|_| AlterAcls { trial, ..AlterAcls::default() }));
    steps
}

#[cfg(test)]
mod tests {
    use ringmain_access::permissions::{Kind, Operation};
    use ringmain_access::users::{Secret, User};

    use super::*;

    const ORDERS: TopicId = TopicId([1; 16]);

    fn configs(text: &str) -> Vec<ConfigEntry> {
        let entries = text.split_whitespace().filter_map(|entry| entry.split_once('='));
        entries.map(|(key, value)| ConfigEntry { key: key.to_owned(), value: value.to_owned() }).collect()
    }

    fn created() -> Record {
        let (name, configs) = ("orders".to_owned(), configs("retention.bytes=5 retention.ms=5"));
        Record::CreateTopic {
            id: ORDERS,
            name,
            partitions: 1,
            replication_factor: 1,
            configs,
            assignment: None,
        }
    }

    fn acl(name: &str, is_allowed: bool) -> Acl {
        let (principal, name, host) = ("User:eve".to_owned(), name.to_owned(), "*".to_owned());
        Acl {
            principal,
            kind: Kind::Topic,
            name,
            is_prefix: false,
            operation: Operation::Read,
            is_allowed,
            host,
        }
    }

    fn alter(add: &[Acl], remove: &[Acl]) -> Record {
        Record::AlterAcls(AlterAcls { add: add.to_vec(), remove: remove.to_vec(), trial: None })
    }

    #[test]
    fn later_changes_are_repeated_once_and_yield_to_local_ones() {
        let user = |name: &str, is_super| {
            let user = User { is_super, ..User::default() };
            Record::SetUser { name: name.to_owned(), user, secret: Secret::default() }
        };
        let settings = |text| Record::AlterTopic { id: ORDERS, configs: configs(text) };
        let shared = [created(), user("ann", true), user("bob", true), alter(&[acl("*", true)], &[])];
        let revocation = alter(&[acl("orders", false)], &[acl("*", true)]);
        let later = [user("ann", false), user("bob", false), revocation.clone(), settings("retention.ms=6")];
        let later = [&shared[..], &later].concat();
        let mut own =
            [&shared[..], &[user("bob", true), settings("retention.bytes=5 retention.ms=7")]].concat();
        let changes = missing_changes(&own, &later);
        assert_eq!(changes, [user("ann", false), revocation, settings("retention.ms=7")]);
        own.extend(changes);
        own.push(alter(&[acl("*", true)], &[]));
        assert_eq!(missing_changes(&own, &later), []);
    }

    #[test]
    fn a_topic_that_was_deleted_later_gains_no_readers() {
        let own = [created(), alter(&[acl("orders", false)], &[])];
        let opened = alter(&[acl("*", true), acl("other", true)], &[acl("orders", false)]);
        let later = [&own[..], &[Record::DeleteTopic { id: ORDERS }, opened]].concat();
        assert_eq!(missing_changes(&own, &later), [alter(&[acl("other", true)], &[])]);
    }
}
