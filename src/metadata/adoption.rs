//! Replaces the metadata of a cluster that is behind its bucket with that of the latest backup.
//!
//! The cluster keeps only what describes its disks: the nodes, the places of replicas, and its claim to the prefix.

use ringmain_access::gateway_auth::KEYS_TOPIC;
use ringmain_access::internal_topics::{OFFSETS_TOPIC, SCHEMAS_TOPIC, is_internal};
use ringmain_access::permissions::AlterAcls;
use ringmain_wire::ids::{TimestampMs, TopicId};

use crate::catalog::{Catalog, Record, Topic};
use crate::mirror::MirrorChange;
use crate::permissions::CHANGED_MAX;
use crate::restores::RestoreChange;
use crate::storage::StorageChange;

/// What [`RestoreChange::SetAdopted`] holds in place of a time while the metadata is being replaced. The cluster stays closed.
pub const REPLACING: TimestampMs = TimestampMs(i64::MIN);
/// What it holds next, until all partitions have their later records.
pub const RESUMING: TimestampMs = TimestampMs(i64::MIN + 1);
const NAMES_PER_RECORD: usize = 512;

impl Catalog {
    /// Returns the records that give this catalog the metadata of `later`. They may be computed again after any of them. An offsets topic
    /// that is missing gets `new_id`, because its records do not come back.
    pub fn adoption_records(&self, later: &Self, now: TimestampMs, new_id: TopicId) -> Vec<Record> {
        let delete = |name: &String| StorageChange::Mirror(Box::new(MirrorChange::Delete(name.clone())));
        let deleted =
            self.mirrors().by_name.keys().filter(|name| !later.mirrors().by_name.contains_key(*name));
        let mut records = Vec::from_iter(deleted.map(delete).map(Record::Storage));
        records.extend(self.quotas().changes().map(|it| Record::AlterQuota(it.undone())));
        let mut catalog = self.clone();
        records.iter().for_each(|record| drop(catalog.apply(record)));
        // Deleting and naming topics changes the settings of others, which the second round corrects.
        for _ in 0..2 {
            let changes = catalog.changes_upto(later).into_iter();
            let changes = Vec::from_iter(changes.flat_map(|change| catalog.adapt(change, now, new_id)));
            changes.iter().for_each(|change| drop(catalog.apply(change)));
            records.extend(changes);
        }
        records.extend(later.restore_records().into_iter().chain(later.master_key_record()));
        let names = catalog.unknown_encrypted_names(later.former_encrypted_names().map(str::to_owned));
        let remember = |names: &[String]| Record::Restore(RestoreChange::RememberEncrypted(names.to_vec()));
        records.extend(names.chunks(NAMES_PER_RECORD).map(remember).chain(later.skip_records()));
        records
    }

    /// Returns what is logged in place of one of the [`changes_upto`](Self::changes_upto) a later catalog.
    fn adapt(&self, mut change: Record, now: TimestampMs, new_id: TopicId) -> Vec<Record> {
        match &mut change {
            // The records of a restore add the ACLs.
            Record::AlterAcls(AlterAcls { remove, .. }) => {
                let alter = |acls: &[_]| AlterAcls { remove: acls.to_vec(), ..AlterAcls::default() };
                let end_trial = AlterAcls { trial: Some(false), ..AlterAcls::default() };
                let end_trial = (self.permissions().trial() == Some(true)).then_some(end_trial);
                return remove
                    .chunks(CHANGED_MAX)
                    .map(alter)
                    .chain(end_trial)
                    .map(Record::AlterAcls)
                    .collect();
            }
            // The disks may have its only records.
            &mut Record::DeleteTopic { id } if let Some(topic) = self.by_id(id) => {
                if topic.is_internal() {
                    return Vec::new();
                } else if topic.name != KEYS_TOPIC {
                    let trash =
                        self.visible(id).map(|_| Record::Storage(StorageChange::Trash { id, at: now }));
                    return self.closing_record(topic).into_iter().chain(trash).collect();
                }
            }
            Record::CreateTopic { id, name, configs, replication_factor, .. } => {
                match self.by_name(name).filter(|topic| topic.is_internal()) {
                    Some(own) => return vec![Record::AlterTopic { id: own.id, configs: configs.clone() }],
                    None if name == OFFSETS_TOPIC => *id = new_id,
                    None if is_internal(name) => return Vec::new(),
                    None => {}
                }
                *replication_factor = crate::controller::nodes(self).min(*replication_factor);
            }
            _ => {}
        }
        vec![change]
    }

    /// Returns the record that closes a topic whose ACLs are unknown, unless it is closed or the broker's own.
    pub fn closing_record(&self, topic: &Topic) -> Option<Record> {
        let mut configs = topic.configs.clone();
        self.close(&mut configs);
        let is_exempt = topic.is_internal() || [KEYS_TOPIC, SCHEMAS_TOPIC].contains(&&*topic.name);
        (!is_exempt && configs != topic.configs).then(|| topic.change_to(configs))
    }
}

#[cfg(test)]
mod tests;
