//! Metadata about records that are not simply on the local disks: hidden topics (deleted, or being restored), the tier, and restores.

#![expect(missing_docs, reason = "rkyv drops the documentation of fields in enum variants")]

use crate::mirror::{MirrorChange, Mirrors};
use ringmain_wire::collections::{SortedMap, SortedSet};
use ringmain_wire::ids::{LeaderEpoch, Offset, PartitionId, TimestampMs, TopicId};
use ringmain_wire::native::messages::ConfigEntry;
use rkyv::{Archive, Deserialize, Serialize};

use crate::catalog::{Catalog, PartitionChanges, Record, Topic};
use crate::config::ACL_INHERIT_FROM;
use crate::snapshot_format::{fields, stored_as};

/// A change to [`Storage`], or a request for one. This is version 1 of its record: the type must not change once it is released.
#[derive(Clone, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub enum StorageChange {
    /// Moves a topic to the trash. It loses its name, and keeps its partitions.
    Trash {
        /// The topic.
        id: TopicId,
        /// When it was deleted.
        at: TimestampMs,
    },
    /// Deletes a topic for good, whether or not it is hidden. Only a request: it is logged as [`Record::DeleteTopic`].
    Purge(TopicId),
    /// Gives a hidden topic a name.
    Reveal {
        /// The topic.
        id: TopicId,
        /// Its name from now on.
        name: String,
    },
    /// Adds a token with which the cluster marks the bucket and its objects as its own.
    Claim {
        /// A random number.
        token: u64,
        /// The tier's URL, for messages.
        url: String,
    },
    /// Sets where partitions begin in the tier.
    SetStarts(Vec<StartUpdate>),
    /// Begins restoring a whole cluster from the cut with this key. Clients are turned away until the restore ends.
    BeginRestore(String),
    /// Creates a hidden topic that is to be filled from a backup.
    CreateRestored(RestoredTopic),
    /// Repeats an encoded change to users, ACLs, quotas, producer ids, broker settings, log starts or mirrors from a backup. Only a
    /// request: it is logged as that change.
    Replay(Vec<u8>),
    /// Ends the restore of a whole cluster.
    EndRestore,
    /// Takes a topic out of the trash. Only a request: it is logged as [`Reveal`](Self::Reveal).
    Undelete {
        /// The topic.
        id: TopicId,
        /// Its name from now on.
        name: String,
    },
    /// Deletes a topic in the trash for good, unless it has been undeleted since. Only a request: it is logged as [`Record::DeleteTopic`].
    PurgeTrashed {
        /// The topic.
        id: TopicId,
        /// When it was moved to the trash.
        at: TimestampMs,
    },
    /// Changes a mirror.
    Mirror(Box<MirrorChange>),
}

/// Where a tiered partition begins. The records from here up to the local log start are in the bucket.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct TierStart {
    /// The first offset that clients can read, unless the local log starts earlier.
    pub offset: Offset,
    /// The time from which the age of the first object counts, so that retention needs no request until that expires. 0 if unknown.
    pub oldest: TimestampMs,
    /// The epoch of the leader that set it.
    pub epoch: LeaderEpoch,
}

/// A conditional update of a [`TierStart`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct StartUpdate {
    /// The partition.
    pub partition: PartitionId,
    /// The update is dropped if the current start differs from this, or was set in a later epoch.
    pub expected: Option<Offset>,
    /// The new start.
    pub start: TierStart,
}

/// A topic to be filled from a backup.
#[derive(Clone, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct RestoredTopic {
    /// The new topic's id.
    pub id: TopicId,
    /// The name that it gets once it is complete.
    pub name: String,
    /// The number of partitions.
    pub partitions: u32,
    /// The number of replicas per partition.
    pub replication_factor: u16,
    /// Settings that differ from the defaults.
    pub configs: Vec<ConfigEntry>,
    /// Where its records come from.
    pub source: RestoreSource,
}

/// A topic in a backup.
#[derive(Clone, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct RestoreSource {
    /// The key of the cut.
    pub cut: String,
    /// The topic's id in that cut.
    pub topic: TopicId,
}

/// Why a topic has no name.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Hidden {
    /// It was deleted at this time, and can still be undeleted.
    Trashed(TimestampMs),
    /// It is being filled from a backup.
    Restoring(RestoreSource),
}

stored_as!(
    Hidden,
    (Option<TimestampMs>, Option<RestoreSource>),
    |it| match it {
        Hidden::Trashed(at) => (Some(*at), None),
        Hidden::Restoring(source) => (None, Some(source.clone())),
    },
    |(at, source)| at.map(Hidden::Trashed).or(source.map(Hidden::Restoring))
);

/// The state of the restore of a whole cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum ClusterRestore {
    /// The cluster does not come from a backup.
    #[default]
    None,
    /// The cut with this key is being restored.
    Running(String),
    /// The restore is complete.
    Done,
}

stored_as!(
    ClusterRestore,
    Option<Option<String>>,
    |it| match it {
        ClusterRestore::None => None,
        ClusterRestore::Running(cut) => Some(Some(cut.clone())),
        ClusterRestore::Done => Some(None),
    },
    |it| Some(
        it.map_or(ClusterRestore::None, |cut| cut.map_or(ClusterRestore::Done, ClusterRestore::Running))
    )
);

/// The part of the [`Catalog`] that [`StorageChange`]s build.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Storage {
    /// The topics without a name.
    pub hidden: SortedMap<TopicId, Hidden>,
    /// All tokens that this cluster has used.
    pub tokens: SortedSet<u64>,
    /// Those that it has used before the URL last changed.
    pub former_tokens: SortedSet<u64>,
    /// The current token, and the URL at which it was claimed.
    pub claim: Option<(u64, String)>,
    /// The starts of the partitions that have records in the tier.
    pub starts: SortedMap<PartitionId, TierStart>,
    /// Whether the cluster comes from a backup.
    pub restore: ClusterRestore,
    /// The mirrors of other clusters.
    pub mirrors: Mirrors,
}

fields!(Storage { hidden, tokens, former_tokens, claim, starts, restore, mirrors });

impl Storage {
    /// Returns whether any partition of `topic` has records in the tier.
    pub fn has_starts(&self, topic: TopicId) -> bool {
        let first = PartitionId::new(topic, ringmain_wire::ids::PartitionIndex(0));
        self.starts.range(first..).next().is_some_and(|(id, _)| id.topic == topic)
    }

    /// Returns the first offset that clients can read in a partition whose local log starts at `log_start`.
    pub fn start(&self, id: PartitionId, log_start: Offset) -> Offset {
        self.starts.get(&id).map_or(log_start, |start| start.offset.min(log_start))
    }

    /// Forgets a topic's records in the tier.
    pub(crate) fn drop_starts(&mut self, topic: TopicId) {
        if self.has_starts(topic) {
            self.starts.retain(|id, _| id.topic != topic);
        }
    }
}

impl Catalog {
    /// Returns the hidden topics, the tier and restores.
    pub const fn storage(&self) -> &Storage {
        &self.storage
    }

    /// Returns all topics that have partitions, including the hidden ones, in the order of their ids.
    pub fn stored_topics(&self) -> impl Iterator<Item = &Topic> {
        self.topics.values()
    }

    /// Like [`topics`](Self::topics), but in the order of their ids, which saves a lookup for each.
    pub fn visible_topics(&self) -> impl Iterator<Item = &Topic> {
        self.stored_topics().filter(|topic| !self.storage.hidden.contains_key(&topic.id))
    }

    /// Looks up a topic by id for a client, to which hidden topics do not exist.
    #[inline]
    pub fn visible(&self, id: TopicId) -> Option<&Topic> {
        self.by_id(id).filter(|_| !self.storage.hidden.contains_key(&id))
    }

    /// Returns the topic of a partition, if the partition exists for clients.
    #[inline]
    pub fn visible_topic_of(&self, partition: PartitionId) -> Option<&Topic> {
        self.topic_of(partition).filter(|topic| !self.storage.hidden.contains_key(&topic.id))
    }

    /// Returns whether a topic keeps old records in the tier.
    pub fn is_tiered(&self, topic: &Topic) -> bool {
        let settings = topic.settings_in_force();
        settings.tier.is_enabled && !settings.is_compacted() && self.storage.claim.is_some()
    }

    /// Returns whether `remote.log.copy.disable` is in force. A restore uploads regardless, because its disks may be too small.
    pub fn is_copy_disabled(&self, topic: &Topic) -> bool {
        topic.settings_in_force().tier.is_copy_disabled
            && !matches!(self.storage.hidden.get(&topic.id), Some(Hidden::Restoring(_)))
    }

    pub(crate) fn apply_storage(&mut self, change: StorageChange) -> PartitionChanges {
        match change {
            StorageChange::Mirror(change) => return self.apply_mirror(*change),
            StorageChange::Trash { id, at } => {
                self.close_governed(id);
                if let Some(topic) = self.topics.get(&id) {
                    self.storage.mirrors.handle_deleted_topic(id, &topic.name);
                }
                self.close_copies(id);
                self.hide(id, Hidden::Trashed(at));
            }
            StorageChange::Reveal { id, name } => {
                if self.trashed_at(id).is_some() {
                    self.close_renamed(id, &name);
                }
                if let Some((topic, _)) = self.topics.get_mut(&id).zip(self.storage.hidden.remove(&id)) {
                    if topic.name != name && topic.settings.keys.has_schedules {
                        crate::config::keyed::replace_target_with_original(&mut topic.configs);
                        topic.settings.keys.has_schedules = false;
                    }
                    if topic.name != name {
                        // Its subjects keep their names.
                        topic.configs.retain(|key, _| !crate::config::validation::KEYS.contains(&&**key));
                        topic.settings.validation =
                            crate::config::SettingsInForce::of(&topic.configs).validation;
                    }
                    topic.name.clone_from(&name);
                    self.close_earlier_copies(id, &name);
                    self.names.insert(name, id);
                }
            }
            StorageChange::Claim { token, url } => {
                if self.storage.claim.as_ref().is_some_and(|(_, before)| *before != url) {
                    self.storage.former_tokens.clone_from(&self.storage.tokens);
                }
                self.storage.former_tokens.remove(&token);
                self.storage.tokens.insert(token);
                self.storage.claim = Some((token, url));
            }
            StorageChange::SetStarts(updates) => {
                self.storage
                    .starts
                    .extend(updates.into_iter().map(|update| (update.partition, update.start)));
            }
            StorageChange::BeginRestore(cut) => self.storage.restore = ClusterRestore::Running(cut),
            StorageChange::EndRestore => self.storage.restore = ClusterRestore::Done,
            StorageChange::CreateRestored(restored) => {
                let RestoredTopic { id, name, partitions, replication_factor, mut configs, source } =
                    restored;
                // Release 0.3.0 logged no originals.
                let purged =
                    || self.early_purged.iter().find(|(id, _)| *id == source.topic).map(|(_, name)| name);
                let original = self.by_id(source.topic).map(|it| &it.name).or_else(purged);
                if let Some(original) = original.filter(|&original| *original != name)
                    && configs.iter().all(|entry| entry.key != ACL_INHERIT_FROM)
                {
                    configs.push(ConfigEntry { key: ACL_INHERIT_FROM.to_owned(), value: original.clone() });
                }
                // The controller has checked that the name is free.
                let changes = self.apply_effect(&Record::CreateTopic {
                    id,
                    name,
                    partitions,
                    replication_factor,
                    configs,
                    assignment: None,
                });
                self.hide(id, Hidden::Restoring(source));
                return changes;
            }
            StorageChange::Purge(_)
            | StorageChange::Replay(_)
            | StorageChange::Undelete { .. }
            | StorageChange::PurgeTrashed { .. } => {}
        }
        PartitionChanges::default()
    }

    fn hide(&mut self, id: TopicId, reason: Hidden) {
        if let Some(topic) = self.topics.get(&id).filter(|_| !self.storage.hidden.contains_key(&id)) {
            self.names.remove(&topic.name);
            self.storage.hidden.insert(id, reason);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_topic_that_an_older_release_has_restored_inherits_from_its_original() {
        let (mut catalog, original, id) = (Catalog::default(), TopicId([1; 16]), TopicId([2; 16]));
        catalog.apply(&Record::CreateTopic {
            id: original,
            name: "payroll".to_owned(),
            partitions: 1,
            replication_factor: 1,
            configs: Vec::new(),
            assignment: None,
        });
        catalog.apply_storage(StorageChange::Claim { token: 1, url: String::new() });
        let mut purged = catalog.clone();
        purged.apply(&Record::DeleteTopic { id: original });
        for mut catalog in [catalog, purged] {
            catalog.apply_storage(StorageChange::CreateRestored(RestoredTopic {
                id,
                name: "copy".to_owned(),
                partitions: 1,
                replication_factor: 1,
                configs: Vec::new(),
                source: RestoreSource { cut: String::new(), topic: original },
            }));
            // That release's controller does not know of the setting.
            catalog.apply(&Record::AlterTopic { id, configs: Vec::new() });
            let copy = catalog.by_id(id).unwrap();
            assert_eq!(Vec::from_iter(copy.originals()), ["payroll"]);
            let configs = vec![ConfigEntry { key: ACL_INHERIT_FROM.to_owned(), value: String::new() }];
            catalog.apply(&Record::AlterTopic { id, configs });
            assert!(catalog.by_id(id).unwrap().configs.is_empty());
        }
    }
}
