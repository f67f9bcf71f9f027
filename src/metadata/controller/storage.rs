//! The controller's decisions on [`StorageChange`]s, and its checks of the tier's topic settings.

use std::collections::BTreeMap;

use ringmain_base::reason::Reason;
use ringmain_wire::ids::TopicId;
use ringmain_wire::native::messages::ConfigEntry;

use crate::catalog::{Catalog, Record};
use crate::config::{CopyLag, SettingsInForce, has_encryption};
use crate::controller::{Decided, Refusal, check_name, nodes};
use crate::mirror::MirrorChange;
use crate::storage::{ClusterRestore, StartUpdate, StorageChange};
use crate::trash;

impl StorageChange {
    /// Returns the settings of the topic that the change creates, for a restore or a mirror.
    pub(crate) fn new_configs(&self) -> &[ConfigEntry] {
        match self {
            Self::CreateRestored(topic) => &topic.configs,
            Self::Mirror(change) if let MirrorChange::Follow { new: Some(new), .. } = &**change => {
                &new.configs
            }
            _ => &[],
        }
    }

    /// Returns whether that topic is encrypted.
    pub(crate) fn creates_encrypted_topic(&self) -> bool {
        has_encryption(self.new_configs())
    }
}

pub(crate) fn decide(catalog: &Catalog, change: StorageChange) -> Result<(Decided, Option<Record>), Refusal> {
    let refuse = |reason, message: &str| Err(Refusal { reason, message: message.to_owned() });
    let storage = catalog.storage();
    let change = match change {
        StorageChange::Undelete { id, name } => return trash::undelete(catalog, id, name),
        StorageChange::PurgeTrashed { id, at } => return trash::purge(catalog, id, at),
        StorageChange::Purge(id) | StorageChange::Trash { id, .. } | StorageChange::Reveal { id, .. }
            if catalog.by_id(id).is_none() =>
        {
            return refuse(Reason::UnknownTopicOrPartition, "the topic has been deleted for good");
        }
        StorageChange::Purge(id) if !storage.hidden.contains_key(&id) => {
            return refuse(Reason::InvalidRequest, "the topic is in use");
        }
        StorageChange::Purge(id) => return Ok((Decided::Deleted(id), Some(Record::DeleteTopic { id }))),
        StorageChange::Trash { id, .. } => return Ok((Decided::Deleted(id), Some(Record::Storage(change)))),
        StorageChange::Reveal { id, .. } if !storage.hidden.contains_key(&id) => {
            return Ok((Decided::Topic(id), None));
        }
        StorageChange::Reveal { id, ref name } => {
            check_free(catalog, name)?;
            return Ok((Decided::Topic(id), Some(Record::Storage(change))));
        }
        StorageChange::Mirror(change) => return super::mirror::decide(catalog, *change),
        StorageChange::SetStarts(mut updates) => {
            updates.retain(|update| is_current(catalog, update));
            (!updates.is_empty()).then_some(Record::Storage(StorageChange::SetStarts(updates)))
        }
        StorageChange::BeginRestore(_) if storage.restore != ClusterRestore::None => None,
        StorageChange::BeginRestore(_) if catalog.stored_topics().next().is_some() => {
            return refuse(
                Reason::TopicExists,
                "the cluster has topics, and only an empty one can be restored",
            );
        }
        StorageChange::CreateRestored(ref topic) if catalog.by_id(topic.id).is_some() => None,
        StorageChange::CreateRestored(mut topic) => {
            check_free(catalog, &topic.name)?;
            topic.replication_factor = topic.replication_factor.min(nodes(catalog));
            Some(Record::Storage(StorageChange::CreateRestored(topic)))
        }
        StorageChange::Replay(encoded) => match Record::decode(&encoded) {
            Ok(
                change @ (Record::SetUser { .. }
                | Record::AlterAcls(_)
                | Record::AlterQuota(_)
                | Record::ProducerIds { .. }
                | Record::Settings(_)
                | Record::LogStarts(_)
                | Record::MasterKeys(_)
                | Record::Safeguards(_)
                | Record::Mirror(_)
                | Record::Storage(StorageChange::Mirror(_))),
            ) if matches!(storage.restore, ClusterRestore::Running(_)) => Some(change),
            _ => return refuse(Reason::InvalidRequest, "this change is not part of a running restore"),
        },
        StorageChange::Claim { .. } | StorageChange::BeginRestore(_) | StorageChange::EndRestore => {
            Some(Record::Storage(change))
        }
    };
    Ok((Decided::Valid, change))
}

pub(crate) fn check_free(catalog: &Catalog, name: &str) -> Result<(), Refusal> {
    check_name(name)?;
    if catalog.by_name(name).is_some() {
        let message = format!("topic {name:?} exists; choose another name with --as");
        return Err(Refusal { reason: Reason::TopicExists, message });
    }
    Ok(())
}

/// Returns whether an update comes from a leader that knows the current start.
fn is_current(catalog: &Catalog, update: &StartUpdate) -> bool {
    let current = catalog.storage().starts.get(&update.partition);
    catalog.topic_of(update.partition).is_some_and(|topic| catalog.is_tiered(topic))
        && current.map(|start| start.offset) == update.expected
        && current.is_none_or(|start| start.epoch <= update.start.epoch && *start != update.start)
}

/// Checks a topic's new settings against the tier's rules, which are Kafka's. A cluster without a tier accepts and ignores these settings.
pub(crate) fn check_tier_settings(
    catalog: &Catalog,
    topic: Option<TopicId>,
    configs: &BTreeMap<String, String>,
) -> Result<(), Refusal> {
    let settings = SettingsInForce::of(configs);
    let (tier, total) = (settings.tier, settings.records);
    let exceeds = |local: i64, total: Option<u64>| {
        total.is_some_and(|total| local == -1 || u64::try_from(local).is_ok_and(|local| local > total))
    };
    let message = if !tier.is_enabled {
        if tier.deletes_on_disable || !topic.is_some_and(|topic| catalog.storage().has_starts(topic)) {
            return Ok(());
        }
        "switching remote.storage.enable off deletes the topic's records in the tier; confirm with \
         remote.log.delete.on.disable=true, or only stop the uploads with remote.log.copy.disable=true"
    } else if catalog.storage().claim.is_none() {
        return Ok(());
    } else if settings.is_compacted() {
        "a compacted topic cannot have remote.storage.enable=true; use cleanup.policy=delete"
    } else if exceeds(tier.local_retention_ms, total.retention_ms) {
        "local.retention.ms is above retention.ms; lower it, or set it to -2 to follow retention.ms"
    } else if exceeds(tier.local_retention_bytes, total.retention_bytes) {
        "local.retention.bytes is above retention.bytes; lower it, or set it to -2 to follow retention.bytes"
    } else if let Some((lag, local)) = CopyLag::above_local_retention(configs) {
        &format!("{lag} is above {local}; lower it, or set it to -1 to follow {local}")
    } else {
        return Ok(());
    };
    Err(Refusal { reason: Reason::InvalidConfig, message: message.to_owned() })
}

#[cfg(test)]
mod tests;
