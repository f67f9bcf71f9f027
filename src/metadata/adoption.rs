//! Finds the changes that a cluster on older metadata has to repeat when it adopts records from its later history, so that the users, ACLs,
//! topic settings and encryption of that history apply to them.

use std::collections::BTreeMap;

use ringmain_access::gateway_auth::KEYS_TOPIC;
use ringmain_access::internal_topics::PURGED_SUFFIX;
use ringmain_access::permissions::{ANY, Acl, AlterAcls, USER, denials_to_keep};
use ringmain_wire::collections::{SortedMap, SortedSet};
use ringmain_wire::ids::{TimestampMs, TopicId};
use ringmain_wire::native::messages::ConfigEntry;

use crate::catalog::{Catalog, Record, Topic};
use crate::config::{ACL_INHERIT_FROM, READ_ONLY, originals};
use crate::mirror::{MirrorChange, Mirrors};
use crate::mirror_updates::MirrorUpdate;
use crate::permissions::CHANGED_MAX;
use crate::restores::RestoreChange;
use crate::runtime_settings::{Setting, Update};
use crate::storage::StorageChange;

const NAMES_PER_RECORD: usize = 512;

/// What one of two histories has changed since they diverged.
#[derive(Default)]
struct Branch<'a> {
    /// The state at its end.
    catalog: Catalog,
    /// The last record that says whether a mirror follows each user, and the last that sets it.
    users: SortedMap<&'a str, [Option<&'a Record>; 2]>,
    acls: SortedSet<&'a Acl>,
    has_set_trial: bool,
    settings: SortedSet<(TopicId, String)>,
    /// The names that it has taken out of topics' originals.
    released: SortedSet<(TopicId, String)>,
    overrides: SortedSet<Setting>,
    deleted: SortedSet<TopicId>,
    undeleted: SortedSet<TopicId>,
    /// The names that it has given to encrypted topics.
    encrypted: SortedSet<String>,
    /// The denials that it had added for a topic when it deleted that, each with the name that it matched.
    last_denials: Vec<(TopicId, &'a Acl, String)>,
}

impl<'a> Branch<'a> {
    fn replay(log: &'a [Record], shared: usize) -> Self {
        let mut branch = Self::default();
        log[..shared].iter().for_each(|record| drop(branch.catalog.apply(record)));
        for record in &log[shared..] {
            match record {
                Record::SetUser { name, .. } => branch.users.entry(name).or_default()[1] = Some(record),
                Record::Mirror(update) => {
                    if let MirrorUpdate::TrackUser { user, .. } = &**update {
                        branch.users.entry(user).or_default()[0] = Some(record);
                    }
                }
                Record::AlterAcls(alter) => {
                    branch.acls.extend(alter.add.iter().chain(&alter.remove));
                    branch.has_set_trial |= alter.trial.is_some();
                }
                Record::Settings(updates) => branch.overrides.extend(updates.iter().map(|it| it.setting)),
                Record::DeleteTopic { id } | Record::Storage(StorageChange::Trash { id, .. }) => {
                    branch.deleted.insert(*id);
                    let topic = branch.catalog.visible(*id);
                    for name in topic.into_iter().flat_map(|it| it.originals().chain([&*it.name])) {
                        let denials = branch.acls.iter().filter(|acl| {
                            !acl.is_allowed && acl.is_for_topic(name) && branch.catalog.permissions().has(acl)
                        });
                        branch.last_denials.extend(denials.map(|&acl| (*id, acl, name.to_owned())));
                    }
                }
                Record::Storage(StorageChange::Reveal { id, .. }) => _ = branch.undeleted.insert(*id),
                Record::AlterTopic { id, configs } => {
                    let old = branch.configs(*id);
                    let new: BTreeMap<_, _> =
                        configs.iter().map(|entry| (&entry.key, &entry.value)).collect();
                    let keys = old.keys().chain(new.keys().copied());
                    let changed = keys.filter(|key| old.get(*key) != new.get(key).copied());
                    branch.settings.extend(changed.map(|key| (*id, key.clone())));
                    let kept = configs.iter().find(|it| it.key == ACL_INHERIT_FROM).map(|it| &it.value);
                    let released = originals::names(old.get(ACL_INHERIT_FROM))
                        .filter(|&name| originals::names(kept).all(|it| it != name));
                    branch.released.extend(released.map(|name| (*id, name.to_owned())));
                }
                _ => {}
            }
            branch.catalog.apply(record);
            if let Record::CreateTopic { id, .. } | Record::Storage(StorageChange::Reveal { id, .. }) = record
            {
                let topic = branch.catalog.visible(*id).filter(|it| it.settings_in_force().is_encrypted);
                branch.encrypted.extend(topic.map(|it| it.name.clone()));
            }
        }
        branch
    }

    fn configs(&self, id: TopicId) -> BTreeMap<String, String> {
        self.catalog.by_id(id).map(|topic| topic.configs.clone()).unwrap_or_default()
    }

    /// Returns the change that gives a topic `configs`, and those of `names` as originals that this branch has not taken out.
    fn alter<'n>(
        &self,
        topic: &Topic,
        mut configs: BTreeMap<String, String>,
        names: impl IntoIterator<Item = &'n str>,
    ) -> Option<Record> {
        for name in names {
            if name != topic.name && !self.released.contains(&(topic.id, name.to_owned())) {
                originals::inherit(&mut configs, name);
            }
        }
        (configs != topic.configs).then(|| {
            let configs = configs.into_iter().map(|(key, value)| ConfigEntry { key, value }).collect();
            Record::AlterTopic { id: topic.id, configs }
        })
    }
}

/// Returns the records that close all topics in the log `own`, because the backup of `at` with their later ACLs is damaged. One that an
/// operator has opened since stays open.
pub fn close_topics(own: &[Record], at: TimestampMs) -> Vec<Record> {
    let own = Branch::replay(own, 0);
    let close = |topic: &Topic| {
        let name = format!("{}.{}.{}{PURGED_SUFFIX}", topic.name, topic.id, at.get());
        own.alter(topic, topic.configs.clone(), [&*name])
    };
    let topics = own.catalog.stored_topics().filter(|it| !it.is_internal() && it.name != KEYS_TOPIC);
    topics.filter(|_| own.catalog.has_acls()).filter_map(close).collect()
}

fn branches<'a>(own: &'a [Record], later: &'a [Record]) -> (Branch<'a>, Branch<'a>) {
    let shared = own.iter().zip(later).take_while(|(own, later)| own == later).count();
    (Branch::replay(own, shared), Branch::replay(later, shared))
}

/// Returns the names of the topics that [`missing_changes`] makes read-only, because their producers have come to expect encryption.
pub fn plaintext_predecessors(own: &[Record], later: &[Record]) -> Vec<String> {
    let (own, later) = branches(own, later);
    let topics = own.catalog.topics().filter(|topic| is_plaintext_predecessor(&own, &later, topic));
    topics.map(|topic| topic.name.clone()).collect()
}

fn is_plaintext_predecessor(own: &Branch<'_>, later: &Branch<'_>, topic: &Topic) -> bool {
    later.encrypted.contains(&topic.name)
        && own.catalog.visible(topic.id).is_some()
        && !topic.settings_in_force().is_encrypted
        && !own.settings.contains(&(topic.id, READ_ONLY.to_owned()))
}

/// Returns the records that repeat, in the log `own`, what the log `later` has changed since the two diverged.
///
/// Whatever `own` has changed since then is more recent, and stays. So nothing is repeated twice.
pub fn missing_changes(own: &[Record], later: &[Record]) -> Vec<Record> {
    let (own, later) = branches(own, later);
    // No state in between allows more than the last one.
    let (mut changes, (revocations, grants)) = (missing_protection(&own, &later), missing_acls(&own, &later));
    changes.extend(revocations);
    for (name, records) in &later.users {
        let [has_tracked, has_set] = own.users.get(name).copied().unwrap_or_default().map(|it| it.is_some());
        let missing = records.iter().skip(usize::from(has_tracked)).flatten().filter(|_| !has_set);
        changes.extend(missing.map(|&record| record.clone()));
    }
    let topics = own.catalog.stored_topics().filter(|topic| !topic.is_internal());
    changes.extend(topics.filter_map(|topic| missing_settings(&own, &later, topic)));
    changes.extend(grants);
    changes
}

/// Returns the change that gives one of the topics of `own` its later settings, and all names whose ACLs protect its later records.
fn missing_settings(own: &Branch<'_>, later: &Branch<'_>, topic: &Topic) -> Option<Record> {
    let stop = is_plaintext_predecessor(own, later, topic).then(|| (READ_ONLY.to_owned(), "true".to_owned()));
    let Some(target) = later.catalog.by_id(topic.id) else {
        let was_in_use = own.catalog.visible(topic.id).is_some() || later.undeleted.contains(&topic.id);
        if !was_in_use || !later.deleted.contains(&topic.id) {
            return None;
        }
        // Nothing has kept the ACLs of its later records since it was purged.
        let purged = later.catalog.purged_name(&own.catalog, topic);
        let names = later.catalog.later_names(topic).into_iter().chain(purged.as_deref());
        return own.alter(topic, topic.configs.clone().into_iter().chain(stop).collect(), names);
    };
    let is_later = |key: &String| {
        let setting = (topic.id, key.clone());
        later.settings.contains(&setting) && !own.settings.contains(&setting)
    };
    let kept = topic.configs.iter().filter(|(key, _)| !is_later(key));
    let merged = kept.chain(target.configs.iter().filter(|(key, _)| is_later(key)));
    let merged = merged.map(|(key, value)| (key.clone(), value.clone())).chain(stop).collect();
    let kept = topic.originals().filter(|&name| !later.released.contains(&(topic.id, name.to_owned())));
    // It may have been undeleted under another name.
    own.alter(topic, merged, kept.chain(target.originals()).chain([&*target.name]))
}

/// Returns the changes that switch on the inheritance of ACLs or the encryption of topics. Neither is switched off, because that would also
/// apply to topics that the later history no longer had.
fn missing_protection(own: &Branch<'_>, later: &Branch<'_>) -> Vec<Record> {
    let switches = [
        (Setting::AclInheritance, later.catalog.inherits_acls()),
        (Setting::TopicEncryption, later.catalog.encrypts_new_topics()),
    ];
    let is_later = |setting| later.overrides.contains(&setting) && !own.overrides.contains(&setting);
    let update = |setting| Update {
        setting,
        node: None,
        value: later.catalog.overrides().get(setting, None).map(str::to_owned),
    };
    let switched = switches.into_iter().filter(|&(setting, is_on)| is_on && is_later(setting));
    let mut records = Vec::from_iter(switched.map(|(setting, _)| Record::Settings(vec![update(setting)])));
    // Producers may still write to the later topics, and would create them again.
    let encrypted = later.catalog.topics().filter(|topic| topic.settings_in_force().is_encrypted);
    let names = SortedSet::from_iter(
        encrypted.map(|topic| &*topic.name).chain(later.catalog.former_encrypted_names()),
    );
    let names = own.catalog.unknown_encrypted_names(names.into_iter().map(str::to_owned));
    let remember = |names: &[String]| Record::Restore(RestoreChange::RememberEncrypted(names.to_vec()));
    records.extend(names.chunks(NAMES_PER_RECORD).map(remember));
    records
}

/// Returns the changes to ACLs that take rights away, and those that grant some.
fn missing_acls(own: &Branch<'_>, later: &Branch<'_>) -> (Vec<Record>, Vec<Record>) {
    // The later history has granted rights on these names while it did not have these topics.
    let is_deleted =
        |topic: &&Topic| later.deleted.contains(&topic.id) && later.catalog.visible(topic.id).is_none();
    let deleted: SortedSet<String> =
        own.catalog.topics().filter(is_deleted).map(|topic| topic.name.clone()).collect();
    let before: SortedSet<Acl> = own.catalog.permissions().iter().cloned().collect();
    let mut after = before.clone();
    for &acl in later.acls.difference(&own.acls) {
        // A denial for a role or for everybody would also lock out those who have rights already.
        let is_for_many = acl.principal.strip_prefix(USER).is_none_or(|user| user == ANY);
        if !later.catalog.permissions().has(acl) {
            after.remove(acl);
        } else if !acl.is_allowed || !is_for_many || !deleted.iter().any(|name| acl.is_for_topic(name)) {
            after.insert(acl.clone());
        }
    }
    after.extend(denials_to_keep(&before, &after, &deleted));
    // A denial that was removed with its topic has protected the later records for as long as they could be read.
    for (id, acl, name) in &later.last_denials {
        let literal = Acl { name: name.clone(), is_prefix: false, ..(*acl).clone() };
        let is_trashed = own.catalog.visible(*id).is_some() && later.catalog.trashed_at(*id).is_some();
        if is_trashed && !later.catalog.permissions().has(acl) && !own.acls.contains(&literal) {
            after.insert(literal);
        }
    }
    let changes = |is_grant: bool| {
        let add: Vec<Acl> =
            after.difference(&before).filter(|acl| acl.is_allowed == is_grant).cloned().collect();
        let remove: Vec<Acl> =
            before.difference(&after).filter(|acl| acl.is_allowed != is_grant).cloned().collect();
        let mut records = Vec::new();
        for add in add.chunks(CHANGED_MAX) {
            records.extend(tracking(later.catalog.mirrors(), add));
            records.push(Record::AlterAcls(AlterAcls { add: add.to_vec(), ..AlterAcls::default() }));
        }
        let removal =
            |remove: &[Acl]| Record::AlterAcls(AlterAcls { remove: remove.to_vec(), ..AlterAcls::default() });
        records.extend(remove.chunks(CHANGED_MAX).map(removal));
        let trial = later
            .catalog
            .permissions()
            .trial()
            .filter(|&is_on| is_on == is_grant && later.has_set_trial && !own.has_set_trial);
        records.extend(trial.map(|_| Record::AlterAcls(AlterAcls { trial, ..AlterAcls::default() })));
        records
    };
    (changes(false), changes(true))
}

/// Returns the records that leave those of `acls` to `mirrors` that these have copied, so that their sources can revoke them.
fn tracking<'a>(mirrors: &'a Mirrors, acls: &'a [Acl]) -> impl Iterator<Item = Record> {
    mirrors.by_name.iter().filter_map(|(name, mirror)| {
        let copied =
            acls.iter().filter(|acl| mirror.acls.contains_key(*acl) && mirrors.copied_acls.contains(*acl));
        let add: Vec<_> = copied.map(Acl::entry).collect();
        let change = (!add.is_empty()).then(|| MirrorChange::TrackAcls {
            mirror: name.clone(),
            add,
            remove: Vec::new(),
        })?;
        Some(Record::Storage(StorageChange::Mirror(Box::new(change))))
    })
}

#[cfg(test)]
mod tests {
    use ringmain_access::permissions::{Kind, Operation};
    use ringmain_access::users::{Secret, User};
    use ringmain_wire::ids::ProducerId;
    use ringmain_wire::native::mirror::MirrorSpec;

    use super::*;
    use crate::level::Level;
    use crate::restores::decide;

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
        let later = [user("ann", false), user("bob", false), revocation, settings("retention.ms=6")];
        let later = [&shared[..], &later].concat();
        let mut own =
            [&shared[..], &[user("bob", true), settings("retention.bytes=5 retention.ms=7")]].concat();
        let changes = missing_changes(&own, &later);
        let acls = [alter(&[acl("orders", false)], &[]), alter(&[], &[acl("*", true)])];
        assert_eq!(changes, [&acls[..], &[user("ann", false), settings("retention.ms=7")]].concat());
        own.extend(changes);
        own.push(alter(&[acl("*", true)], &[]));
        assert_eq!(missing_changes(&own, &later), []);
    }

    #[test]
    fn later_protection_is_repeated_once_and_never_lifted() {
        let set = |key, value| Record::Settings(vec![Update::new(None, key, value).unwrap()]);
        let encrypted = |byte, name: &str| Record::CreateTopic {
            id: TopicId([byte; 16]),
            name: name.to_owned(),
            partitions: 1,
            replication_factor: 1,
            configs: configs("encryption=on"),
            assignment: None,
        };
        let mut own = vec![set("security.acl_inheritance", Some("off"))];
        let switches = [set("security.acl_inheritance", None), set("topics.encryption", Some("on"))];
        let topics =
            [encrypted(2, "alive"), encrypted(3, "gone"), Record::DeleteTopic { id: TopicId([3; 16]) }];
        let later = [&own[..], &switches, &topics].concat();
        let changes = missing_changes(&own, &later);
        let names = RestoreChange::RememberEncrypted(vec!["alive".to_owned(), "gone".to_owned()]);
        assert_eq!(changes, [&switches[..], &[Record::Restore(names)]].concat());
        for change in &changes {
            let adoption = RestoreChange::Adopt(change.encode());
            let mut catalog = Catalog::default();
            catalog.apply(&own[0]);
            assert_eq!(decide(&catalog, adoption, Level::COPIES).unwrap().1.as_ref(), Some(change));
        }
        own.extend(changes);
        assert_eq!(missing_changes(&own, &later), []);

        let lifted = [set("security.acl_inheritance", Some("off")), set("topics.encryption", None)];
        assert_eq!(missing_changes(&own, &[&own[..], &lifted].concat()), []);
    }

    #[test]
    fn a_topic_that_was_deleted_later_gains_no_readers() {
        let own = [created(), alter(&[acl("orders", false)], &[])];
        let opened = alter(&[acl("*", true), acl("other", true)], &[acl("orders", false)]);
        let later = [&own[..], &[Record::DeleteTopic { id: ORDERS }, opened]].concat();
        let closed = |name: &str| {
            let configs = configs(&format!("{name} retention.bytes=5 retention.ms=5"));
            Record::AlterTopic { id: ORDERS, configs }
        };
        let changes = [
            closed(&format!("acl.inherit.from=orders.{ORDERS}.__purged")),
            alter(&[acl("*", true), acl("other", true)], &[]),
        ];
        assert_eq!(missing_changes(&own, &later), changes);
        let opened = [&own[..], &changes, &[closed("")]].concat();
        assert_eq!(missing_changes(&opened, &later), []);

        let closing = close_topics(&own, TimestampMs(7));
        assert_eq!(closing, [closed(&format!("acl.inherit.from=orders.{ORDERS}.7.__purged"))]);
        let opened = [&own[..], &closing, &[closed("")]].concat();
        assert_eq!([7, 8].map(|at| close_topics(&opened, TimestampMs(at)).len()), [0, 1]);
    }

    #[test]
    fn a_topic_whose_successor_was_encrypted_takes_no_plaintext() {
        let successor = Record::CreateTopic {
            id: TopicId([2; 16]),
            name: "orders".to_owned(),
            partitions: 1,
            replication_factor: 1,
            configs: configs("encryption=on"),
            assignment: None,
        };
        let settings = |text| Record::AlterTopic { id: ORDERS, configs: configs(text) };
        let stop = settings("read.only=true retention.bytes=5 retention.ms=5");
        let trash = Record::Storage(StorageChange::Trash { id: ORDERS, at: TimestampMs(1) });
        for deletion in [Record::DeleteTopic { id: ORDERS }, trash] {
            let later = [created(), deletion, successor.clone()];
            assert_eq!(missing_changes(&later[..1], &later), core::slice::from_ref(&stop));
            assert_eq!(plaintext_predecessors(&later[..1], &later), ["orders"]);
            let reopened = [created(), stop.clone(), settings("retention.ms=5")];
            assert_eq!(missing_changes(&reopened, &later), []);
        }
    }

    #[test]
    fn a_later_denial_stays_if_it_was_removed_after_its_topic() {
        let (denial, trash) =
            ([acl("orders", false)], StorageChange::Trash { id: ORDERS, at: TimestampMs(1) });
        let later = [created(), alter(&denial, &[]), Record::Storage(trash), alter(&[], &denial)];
        assert_eq!(missing_changes(&later[..1], &later), [alter(&denial, &[])]);
        let lifted = [created(), alter(&[acl("other", true)], &[]), alter(&denial, &[]), alter(&[], &denial)];
        assert_eq!(missing_changes(&lifted, &later), []);
    }

    #[test]
    fn originals_that_both_histories_have_added_are_merged() {
        let inherit =
            |names| Record::AlterTopic { id: ORDERS, configs: configs(&format!("acl.inherit.from={names}")) };
        let changes = missing_changes(&[created(), inherit("own")], &[created(), inherit("later")]);
        assert_eq!(changes, [inherit("later,own")]);
    }

    #[test]
    fn a_topic_that_was_renamed_later_inherits_from_that_name() {
        let renamed = [
            StorageChange::Trash { id: ORDERS, at: TimestampMs(1) },
            StorageChange::Reveal { id: ORDERS, name: "hr".to_owned() },
        ];
        let later = [&[created()][..], &renamed.map(Record::Storage)].concat();
        let configs = configs("acl.inherit.from=hr retention.bytes=5 retention.ms=5");
        let changes = [Record::AlterTopic { id: ORDERS, configs }];
        assert_eq!(missing_changes(&later[..1], &later), changes);
        assert_eq!(missing_changes(&later[..2], &later), changes, "it is in the trash here");
        let purged = [&later[..], &[Record::DeleteTopic { id: ORDERS }]].concat();
        assert_eq!(missing_changes(&later[..2], &purged), changes);
    }

    #[test]
    fn an_acl_that_a_mirror_has_copied_later_stays_the_mirrors() {
        let mirror = |change| Record::Storage(StorageChange::Mirror(Box::new(change)));
        let spec = MirrorSpec { name: "m".to_owned(), copies_access: true, ..MirrorSpec::default() };
        let own = [mirror(MirrorChange::Set {
            spec,
            cluster: String::new(),
            scratch: None,
            producers_from: ProducerId(0),
        })];
        let grant = [acl("orders", true)];
        let tracked = MirrorChange::TrackAcls {
            mirror: "m".to_owned(),
            add: vec![grant[0].entry()],
            remove: Vec::new(),
        };
        let copied = [mirror(tracked), alter(&grant, &[])];
        assert_eq!(missing_changes(&own, &[&own[..], &copied].concat()), copied);
    }
}
