//! Finds the changes that a cluster on older metadata has to repeat when it adopts records from its later history, so that the users, ACLs,
//! topic settings and encryption of that history apply to them.

use std::collections::BTreeMap;

use ringmain_access::gateway_auth::KEYS_TOPIC;
use ringmain_access::internal_topics::{PURGED_SUFFIX, SCHEMAS_TOPIC};
use ringmain_access::permissions::{ANY, Acl, AlterAcls, USER, denials_to_keep, without_memberships};
use ringmain_wire::collections::{SortedMap, SortedSet};
use ringmain_wire::ids::{TimestampMs, TopicId};
use ringmain_wire::native::messages::ConfigEntry;

use crate::catalog::{Catalog, Record, Topic};
use crate::config::{ACL_INHERIT_FROM, READ_ONLY, originals};
use crate::mirror::{MirrorChange, Mirrors};
use crate::mirror_acls::closing_name;
use crate::mirror_updates::MirrorUpdate;
use crate::permissions::CHANGED_MAX;
use crate::restores::RestoreChange;
use crate::runtime_settings::{Setting, Update};
use crate::snapshot::Log;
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
    /// The topics that it has deleted before its snapshot, which does not show their last denials.
    unknown_denials: SortedSet<TopicId>,
}

impl<'a> Branch<'a> {
    fn new(catalog: Catalog, records: &'a [Record]) -> Self {
        let mut branch = Self { catalog, ..Self::default() };
        branch.replay(records);
        branch
    }

    fn replay(&mut self, records: &'a [Record]) {
        for record in records {
            match record {
                Record::SetUser { name, .. } => self.users.entry(name).or_default()[1] = Some(record),
                Record::Mirror(update) => {
                    if let MirrorUpdate::TrackUser { user, .. } = &**update {
                        self.users.entry(user).or_default()[0] = Some(record);
                    }
                }
                Record::AlterAcls(alter) => {
                    self.acls.extend(alter.add.iter().chain(&alter.remove));
                    self.has_set_trial |= alter.trial.is_some();
                }
                Record::Settings(updates) => self.overrides.extend(updates.iter().map(|it| it.setting)),
                Record::DeleteTopic { id } | Record::Storage(StorageChange::Trash { id, .. }) => {
                    self.deleted.insert(*id);
                    let topic = self.catalog.visible(*id);
                    for name in topic.into_iter().flat_map(|it| it.originals().chain([&*it.name])) {
                        let denials = self.acls.iter().filter(|acl| {
                            !acl.is_allowed && acl.is_for_topic(name) && self.catalog.permissions().has(acl)
                        });
                        self.last_denials.extend(denials.map(|&acl| (*id, acl, name.to_owned())));
                    }
                }
                Record::Storage(StorageChange::Reveal { id, .. }) => _ = self.undeleted.insert(*id),
                Record::AlterTopic { id, configs } => {
                    let (old, configs) = (self.configs(*id), self.catalog.settings_from_log(*id, configs));
                    let new: BTreeMap<_, _> =
                        configs.iter().map(|entry| (&entry.key, &entry.value)).collect();
                    let keys = old.keys().chain(new.keys().copied());
                    let changed = keys.filter(|key| old.get(*key) != new.get(key).copied());
                    self.settings.extend(changed.map(|key| (*id, key.clone())));
                    let kept = configs.iter().find(|it| it.key == ACL_INHERIT_FROM).map(|it| &it.value);
                    let released = originals::names(old.get(ACL_INHERIT_FROM))
                        .filter(|&name| originals::names(kept).all(|it| it != name));
                    self.released.extend(released.map(|name| (*id, name.to_owned())));
                }
                _ => {}
            }
            self.catalog.apply(record);
            if let Record::CreateTopic { id, .. } | Record::Storage(StorageChange::Reveal { id, .. }) = record
            {
                let topic = self.catalog.visible(*id).filter(|it| it.settings_in_force().is_encrypted);
                self.encrypted.extend(topic.map(|it| it.name.clone()));
            }
        }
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
            Record::AlterTopic { id: topic.id, configs: self.catalog.settings_to_log(topic, configs) }
        })
    }
}

/// Returns the name that closes a topic whose ACLs the backup of `at` does not show, if ACLs decide who reads it.
pub fn name_for_unknown_acls(catalog: &Catalog, topic: &Topic, at: TimestampMs) -> Option<String> {
    (catalog.has_acls() && !topic.is_internal() && ![KEYS_TOPIC, SCHEMAS_TOPIC].contains(&&*topic.name))
        .then(|| format!("{}.{}.{}{PURGED_SUFFIX}", topic.name, topic.id, at.get()))
}

/// Returns the records that close all topics in the log `own`, because the backup of `at` does not show their later ACLs. One that an
/// operator has opened since stays open. An ACL trial ends, because it would let everybody read them.
pub fn close_topics(own: &Log, at: TimestampMs) -> Vec<Record> {
    let own = Branch::new(own.snapshot.clone(), &own.records);
    let close = |topic: &Topic| {
        own.alter(topic, topic.configs.clone(), [&*name_for_unknown_acls(&own.catalog, topic, at)?])
    };
    let mut records = Vec::from_iter(own.catalog.stored_topics().filter_map(close));
    if !records.is_empty() && own.catalog.permissions().trial() == Some(true) {
        records.insert(0, Record::AlterAcls(AlterAcls { trial: Some(false), ..AlterAcls::default() }));
    }
    records
}

/// Returns the catalog after the first `shared` changes of rights and the records after those, unless a snapshot has replaced some.
fn split(log: &Log, shared: u64) -> Option<(Catalog, &[Record])> {
    let (mut catalog, mut records) = (log.snapshot.clone(), &log.records[..]);
    while catalog.history.changes < shared {
        catalog.apply(records.split_off_first()?);
    }
    (catalog.history.changes == shared).then_some((catalog, records))
}

/// What a cluster has to repeat of a later history.
#[derive(Debug, Default)]
pub struct Adoption {
    /// The records to append to its log.
    pub changes: Vec<Record>,
    /// The topics that those make read-only, because their producers have come to expect encryption.
    pub plaintext_predecessors: Vec<String>,
}

/// Returns what the log `later` has changed since it diverged from the log `own`. Whatever `own` has changed since then is more recent, and
/// stays. So nothing is repeated twice.
///
/// Returns `None` if snapshots have replaced the records that tell those two apart.
pub fn adopt(own: &Log, later: &Log) -> Option<Adoption> {
    let shared = own.catalog().history.shared_changes(&later.catalog().history)?;
    let (base, own_records) = split(own, shared)?;
    let skipped;
    let later = if let Some((catalog, records)) = split(later, shared) {
        Branch::new(catalog, records)
    } else {
        skipped = base.changes_upto(&later.snapshot);
        let mut branch = Branch::new(base.clone(), &skipped);
        // A topic in the trash may have been undeleted, and then purged.
        branch.undeleted.extend(&branch.deleted);
        branch.unknown_denials = branch.deleted.clone();
        let former = SortedSet::from_iter(base.former_encrypted_names());
        let encrypted = later.snapshot.former_encrypted_names().filter(|name| !former.contains(name));
        branch.encrypted.extend(encrypted.map(str::to_owned));
        branch.catalog = later.snapshot.clone();
        branch.replay(&later.records);
        branch
    };
    Some(merge(&Branch::new(base, own_records), &later))
}

/// Stands in for [`adopt`] if it is unknown which log has made which change. Takes the restrictions of `later` and none of its grants, and
/// [closes all topics](close_topics). That alone would not stop a deleted super user.
pub fn adopt_restrictions(own: &Log, later: &Log, at: TimestampMs) -> Adoption {
    let (base, mut catalog) = (own.catalog(), later.catalog());
    let mut skipped = base.changes_upto(&catalog);
    let [own_acls, later_acls] =
        [&base, &catalog].map(|it| SortedSet::from_iter(it.permissions.iter().cloned()));
    let both = SortedSet::from_iter(own_acls.iter().chain(&later_acls).cloned());
    let is_kept = |acl: &&Acl| !acl.is_allowed || own_acls.contains(*acl) && later_acls.contains(*acl);
    // A user who loses a role keeps its denials.
    let kept = without_memberships(&both.iter().filter(is_kept).cloned().collect());
    let mut denials = without_memberships(&both);
    denials.retain(|acl| !acl.is_allowed && !kept.contains(acl));
    skipped.retain_mut(|record| match record {
        // The later super users may be the only ones left.
        Record::SetUser { name, user, .. } => {
            base.users.get(name).is_some() || user.is_super && !base.deleted_super_users.contains(name)
        }
        Record::AlterAcls(alter) => {
            alter.add.retain(|acl| !acl.is_allowed);
            alter.add.extend(denials.iter().cloned());
            alter.remove.retain(|acl| acl.is_allowed);
            alter.trial = alter.trial.filter(|is_on| !is_on);
            true
        }
        Record::AlterTopic { .. } => false,
        _ => true,
    });
    catalog.permissions.alter(&AlterAcls { add: Vec::from_iter(denials), ..AlterAcls::default() });
    let later = Branch { catalog, deleted: SortedSet::new(), ..Branch::new(base.clone(), &skipped) };
    let mut adoption = merge(&Branch::new(base, &[]), &later);
    let records = [&own.records[..], &adoption.changes].concat();
    adoption.changes.extend(close_topics(&Log { snapshot: own.snapshot.clone(), records }, at));
    adoption
}

fn merge(own: &Branch<'_>, later: &Branch<'_>) -> Adoption {
    let stopped = own.catalog.topics().filter(|topic| is_plaintext_predecessor(own, later, topic));
    let plaintext_predecessors = stopped.map(|topic| topic.name.clone()).collect();
    Adoption { changes: missing_changes(own, later), plaintext_predecessors }
}

fn is_plaintext_predecessor(own: &Branch<'_>, later: &Branch<'_>, topic: &Topic) -> bool {
    later.encrypted.contains(&topic.name)
        && own.catalog.visible(topic.id).is_some()
        && !topic.settings_in_force().is_encrypted
        && !own.settings.contains(&(topic.id, READ_ONLY.to_owned()))
}

fn missing_changes(own: &Branch<'_>, later: &Branch<'_>) -> Vec<Record> {
    // No state in between allows more than the last one.
    let (mut changes, (revocations, grants)) = (missing_protection(own, later), missing_acls(own, later));
    changes.extend(revocations);
    for (name, records) in &later.users {
        let [has_tracked, has_set] = own.users.get(name).copied().unwrap_or_default().map(|it| it.is_some());
        let missing = records.iter().skip(usize::from(has_tracked)).flatten().filter(|_| !has_set);
        changes.extend(missing.map(|&record| record.clone()));
    }
    let topics = own.catalog.stored_topics().filter(|topic| !topic.is_internal());
    changes.extend(topics.filter_map(|topic| missing_settings(own, later, topic)));
    changes.extend(grants);
    changes
}

/// Returns the change that gives one of the topics of `own` its later settings, and all names whose ACLs protect its later records.
fn missing_settings(own: &Branch<'_>, later: &Branch<'_>, topic: &Topic) -> Option<Record> {
    let stop = is_plaintext_predecessor(own, later, topic).then(|| (READ_ONLY.to_owned(), "true".to_owned()));
    let Some(target) = later.catalog.by_id(topic.id) else {
        let was_in_use = own.catalog.visible(topic.id).is_some() || later.undeleted.contains(&topic.id);
        // Nothing has kept the ACLs of its later records since it was purged.
        let is_purged = was_in_use && later.deleted.contains(&topic.id);
        let purged = is_purged.then(|| later.catalog.purged_name(&own.catalog, topic)).flatten();
        let known = if is_purged { SortedSet::new() } else { own.catalog.later_names(topic) };
        let gained = later.catalog.later_names(topic).into_iter().filter(|it| !known.contains(it));
        let names =
            gained.chain(own.catalog.indirect_originals(&later.catalog, topic)).chain(purged.as_deref());
        let configs = topic.configs.clone().into_iter().chain(stop.filter(|_| is_purged)).collect();
        return own.alter(topic, configs, names);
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
    let mut names = Vec::from_iter(kept.chain(target.originals()).chain([&*target.name]));
    let crossed = crossed_names(&own.catalog, &later.catalog, target);
    names.extend(crossed.iter().map(String::as_str));
    let is_unknown =
        later.unknown_denials.contains(&topic.id) && later.catalog.trashed_at(topic.id).is_some();
    let closed = (is_unknown && later.catalog.has_acls()).then(|| closing_name(topic));
    own.alter(topic, merged, names.into_iter().chain(closed.as_deref()))
}

/// Returns the further names that a `copy` in the later history needs, because its originals have fared differently in this one: they are
/// missing, or have been renamed or deleted.
fn crossed_names(own: &Catalog, later: &Catalog, copy: &Topic) -> Vec<String> {
    if copy.originals().next().is_none() {
        return Vec::new();
    }
    let (indirect, mut copy) = (own.indirect_originals(later, copy), copy.clone());
    indirect.iter().for_each(|name| originals::inherit(&mut copy.configs, name));
    let (gained, known) = (own.later_names(&copy), later.later_names(&copy));
    indirect.iter().chain(gained.difference(&known)).map(|&name| name.to_owned()).collect()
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
mod tests;
