//! Derives records from catalogs, for those who act on changes and cannot read the original ones.

use ringmain_access::permissions::{Acl, AlterAcls, Permissions};
use ringmain_access::users::User;
use ringmain_wire::collections::SortedSet;
use ringmain_wire::ids::TimestampMs;
use ringmain_wire::native::messages::ConfigEntry;

use crate::catalog::{Catalog, Record, Topic};
use crate::mirror_updates::MirrorUpdate;
use crate::runtime_settings::{Setting, Update};
use crate::snapshot_format::{Field, acl_records, quota_records, user_records};
use crate::storage::StorageChange;

const MIRRORS_PART_BYTES: usize = 64 << 10;

fn configs(topic: &Topic) -> Vec<ConfigEntry> {
    topic.configs.iter().map(|(key, value)| ConfigEntry { key: key.clone(), value: value.clone() }).collect()
}

impl Catalog {
    /// Returns records that give this catalog the users, ACLs, cluster-wide settings and topics of `later`. They place no partition
    /// where it really is.
    pub fn changes_upto(&self, later: &Self) -> Vec<Record> {
        let mut changes = self.access_changes_upto(later);
        for topic in self.stored_topics() {
            let (id, was_visible) = (topic.id, self.visible(topic.id).is_some());
            let Some(target) = later.by_id(id) else {
                changes.push(Record::DeleteTopic { id });
                continue;
            };
            if was_visible && later.visible(id).is_none_or(|it| it.name != topic.name) {
                let at = later.trashed_at(id).unwrap_or(TimestampMs(0));
                changes.push(Record::Storage(StorageChange::Trash { id, at }));
            }
            if target.configs != topic.configs {
                changes.push(Record::AlterTopic { id, configs: configs(target) });
            }
            if target.partitions > topic.partitions {
                changes.push(Record::AddPartitions { id, partitions: target.partitions });
            }
        }
        for topic in later.topics().filter(|it| self.by_name(&it.name).is_none_or(|own| own.id != it.id)) {
            let Topic { id, partitions, replication_factor, .. } = *topic;
            let (name, configs) = (topic.name.clone(), configs(topic));
            changes.push(match self.by_id(id) {
                Some(_) => Record::Storage(StorageChange::Reveal { id, name }),
                None => Record::CreateTopic {
                    id,
                    name,
                    partitions,
                    replication_factor,
                    configs,
                    assignment: None,
                },
            });
        }
        changes
    }

    fn access_changes_upto(&self, later: &Self) -> Vec<Record> {
        let mut changes = Vec::new();
        let names = SortedSet::from_iter(self.users.iter().chain(later.users.iter()).map(|(name, _)| name));
        for name in names.into_iter().filter(|name| self.users.get(name) != later.users.get(name)) {
            for (mirror, fingerprints) in
                later.mirrors().by_name.iter().filter_map(|(mirror, it)| Some((mirror, it.users.get(name)?)))
            {
                let (mirror, user, fingerprints) = (mirror.clone(), name.to_owned(), fingerprints.clone());
                changes.push(Record::Mirror(MirrorUpdate::TrackUser { mirror, user, fingerprints }.into()));
            }
            let user = later.users.get(name).cloned().unwrap_or_default();
            changes.push(Record::SetUser {
                name: name.to_owned(),
                user,
                secret: later.users.secret_with(&[]),
            });
        }
        let only_in = |these: &Permissions, others: &Permissions| -> Vec<Acl> {
            these.iter().filter(|acl| !others.has(acl)).cloned().collect()
        };
        let alter = AlterAcls {
            add: only_in(&later.permissions, &self.permissions),
            remove: only_in(&self.permissions, &later.permissions),
            trial: later.permissions.trial().filter(|&it| Some(it) != self.permissions.trial()),
        };
        changes.extend((alter != AlterAcls::default()).then_some(Record::AlterAcls(alter)));
        for (mirror, set) in &later.mirrors().acl_sets.by_mirror {
            let acls = set.acls.iter().cloned().collect();
            let updates = self.mirrors().acl_sets.replacement(mirror, &acls, &set.groups, set.id);
            changes.extend(updates.into_iter().map(|it| Record::Mirror(it.into())));
        }
        for setting in Setting::ALL {
            let value = later.overrides().get(setting, None);
            if value != self.overrides().get(setting, None) {
                let update = Update { setting, node: None, value: value.map(str::to_owned) };
                changes.push(Record::Settings(vec![update]));
            }
        }
        changes
    }

    /// Returns the records that give a cluster this backup's users, ACLs, quotas and mirrors, once it has its topics. The mirrors are paused.
    pub fn restore_records(&self) -> Vec<Record> {
        let mut records = user_records(&self.users);
        records.retain(|it| !matches!(it, Record::SetUser { user, .. } if user.is_gone()));
        let secret = self.users.secret_with(&[]);
        let delete = |name| Record::SetUser { name, user: User::default(), secret: secret.clone() };
        records.extend(self.deleted_super_users.iter().cloned().map(delete));
        records.extend(acl_records(&self.permissions).into_iter().chain(quota_records(self.quotas())));
        let mut mirrors = self.mirrors().clone();
        mirrors.by_name.values_mut().for_each(|mirror| mirror.is_paused = !mirror.is_disconnected);
        mirrors.topics.values_mut().for_each(|topic| topic.fenced_at = None);
        // The trash is not restored.
        mirrors.detached.retain(|&id, _| self.visible(id).is_some());
        if mirrors != Default::default() {
            let encoded = mirrors.encode();
            let parts = encoded.chunks(MIRRORS_PART_BYTES).zip((0..).step_by(MIRRORS_PART_BYTES));
            records.extend(parts.map(|(bytes, position)| {
                let (size, bytes) = (encoded.len() as u64, bytes.to_vec());
                Record::Mirror(MirrorUpdate::Restore { position, size, bytes }.into())
            }));
        }
        records
    }
}
