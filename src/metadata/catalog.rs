//! The topics of the cluster: a state machine over the changes in the metadata log.
//!
//! Every shard keeps its own catalog and applies the same changes in the same order; only the [controller](super::controller) decides on
//! them. View: cluster, as far as this shard has applied the changes.

use core::ops::Bound;
use std::collections::{BTreeMap, VecDeque};

use crate::deleted_copies::PurgedCopies;
use crate::keys::KeyFacts;
use crate::log_starts::LogStarts;
use crate::master_keys::ClusterKeys;
use crate::mirror_skips::Skips;
use crate::storage::Storage;
use ringmain_wal::state::ReplicaId;
use ringmain_wire::collections::SortedMap;
use ringmain_wire::collections::SortedSet;
use ringmain_wire::ids::{NodeId, PartitionId, PartitionIndex, ProducerId, TopicId};
use ringmain_wire::native::messages::ConfigEntry;

use super::auth::{AuthSettings, CertificateNeed};
pub use super::record::{Record, UnreadableChange};
use super::share_values::ShareSettings;
use ringmain_access::internal_topics::{OFFSETS_TOPIC, SCHEMAS_TOPIC, is_internal};
use ringmain_access::permissions::Permissions;
use ringmain_access::quotas::Quotas;
use ringmain_access::safeguards::Safeguards;
use ringmain_access::users::Users;
use ringmain_wire::plural::agreeing;

use super::config::{SettingsInForce, TopicSettings, is_for_access};
use super::history::History;
use super::layout::{Layout, LayoutChange, Placements};
use super::level::Level;
use super::mirror_updates::MirrorUpdate;
use super::restores::Restores;
use super::runtime_settings::{Overrides, Setting};
use super::snapshot::Loader;
use super::snapshot_format::{Unused, fields};

/// The default replication factor, if the cluster has that many nodes.
pub const REPLICATION_FACTOR_DEFAULT: u16 = 3;

/// The maximum number of deleted topics that are remembered, and of deleted super users.
const DELETED_MAX: usize = 1_000;

/// A topic.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Topic {
    /// The topic's name.
    pub name: String,
    /// The topic's id.
    pub id: TopicId,
    /// The number of partitions.
    pub partitions: u32,
    /// The number of replicas of the first partition.
    pub replication_factor: u16,
    /// The replication factor is low only for lack of nodes, and is raised as soon as there are enough.
    pub wants_replicas: bool,
    /// Settings that differ from the defaults, by Kafka's key.
    pub configs: BTreeMap<String, String>,
    /// The parsed `configs`, cached because every batch needs them.
    pub(crate) settings: SettingsInForce,
    /// The log has some of `configs` only in the form of consumer group changes. Only snapshots still store that.
    pub(super) has_group_changes: bool,
    /// See [`Catalog::has_old_letters`].
    pub(super) may_have_old_letters: bool,
    is_imported: Unused<bool>,
    has_later_originals: Unused<bool>,
    /// Only set while a snapshot of release 0.4.0 is read.
    pub(super) has_reused_name: bool,
    unrelated: Unused<Vec<TopicId>>,
    /// In the offsets topic, the share groups whose settings differ from the defaults.
    pub(super) share_groups: SortedMap<String, ShareSettings>,
    /// The placement of the partitions' replicas.
    pub placements: Placements,
}

fields!(
    Topic {
        name, id, partitions, replication_factor, wants_replicas, configs, has_group_changes, may_have_old_letters, is_imported,
        has_later_originals, has_reused_name, unrelated, placements; settings, share_groups
    },
    Topic::with_parsed_settings
);

impl Topic {
    /// Returns the ids of the topic's partitions, in index order.
    pub fn partition_ids(&self) -> impl Iterator<Item = PartitionId> + use<> {
        let id = self.id;
        (0..self.partitions).map(move |index| PartitionId::new(id, PartitionIndex(index)))
    }

    /// Returns whether this is an internal topic, which clients may only read.
    #[inline]
    pub fn is_internal(&self) -> bool {
        is_internal(&self.name)
    }

    /// Returns whether tools and subscriptions by pattern should leave it out.
    pub fn is_listed_as_internal(&self) -> bool {
        self.is_internal() || self.name == SCHEMAS_TOPIC
    }

    /// Returns the parsed settings that apply to records.
    pub const fn settings(&self) -> TopicSettings {
        self.settings.records
    }

    /// Returns all parsed settings.
    pub const fn settings_in_force(&self) -> SettingsInForce {
        self.settings
    }

    /// Returns the number of replicas that must have a record before it is acknowledged with acks=all (`min.insync.replicas`).
    pub const fn min_insync_replicas(&self) -> u32 {
        self.settings.min_insync_replicas
    }

    /// Returns whether share groups may write their dead letters to this topic.
    pub const fn accepts_dead_letters(&self) -> bool {
        self.settings.accepts_dead_letters
    }

    /// Returns a message for users if the topic can never accept records with acks=all, because it requires more in-sync replicas than it
    /// has replicas.
    pub fn in_sync_problem(&self) -> Option<String> {
        let (needed, replicas) = (self.min_insync_replicas(), u32::from(self.replication_factor));
        let name = &self.name;
        (needed > replicas).then(|| {
            format!(
                "topic {name:?} takes no records with acks=all: its min.insync.replicas is {needed}, and it has {replicas} {}; lower it \
                 with `ringmain topic alter {name} --set min.insync.replicas={}`",
                agreeing(replicas, "replica", "replicas"),
                // Suggest a majority, which is required in any case.
                replicas / 2 + 1
            )
        })
    }

    /// Returns the maximum batch size in bytes (`max.message.bytes`).
    pub const fn batch_bytes_max(&self) -> u32 {
        self.settings.records.max_message_bytes
    }

    /// See [`Catalog::replicas`].
    pub fn replicas(&self, index: PartitionIndex) -> Vec<NodeId> {
        self.placements.replicas(index)
    }

    /// Returns the record that replaces the topic's settings.
    pub(crate) fn change_to(&self, configs: BTreeMap<String, String>) -> Record {
        let configs = configs.into_iter().map(|(key, value)| ConfigEntry { key, value }).collect();
        Record::AlterTopic { id: self.id, configs }
    }

    fn with_parsed_settings(mut self) -> Self {
        let entry = |(key, value)| ConfigEntry { key, value };
        let (configs, has_group_changes) = (core::mem::take(&mut self.configs), self.has_group_changes);
        self.configure(&Vec::from_iter(configs.into_iter().map(entry)));
        Self { has_group_changes, ..self }
    }

    fn configure(&mut self, configs: &[ConfigEntry]) {
        self.configs = configs.iter().map(|entry| (entry.key.clone(), entry.value.clone())).collect();
        self.settings = SettingsInForce::of(&self.configs);
        self.has_group_changes = false;
        self.share_groups.clear();
        self.parse_share_groups(configs);
    }
}

/// The effect of a change on partitions.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PartitionChanges {
    /// The partitions that were created.
    pub created: Vec<PartitionId>,
    /// The partitions that were removed.
    pub removed: Vec<PartitionId>,
    /// The partitions whose reassignment has started, progressed or completed.
    pub moved: Vec<PartitionId>,
}

/// Topics with their former and later names, as a snapshot of release 0.4.0 has them.
type LaterNames = Vec<(TopicId, (Option<String>, String))>;

/// All topics.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Catalog {
    pub(super) topics: SortedMap<TopicId, Topic>,
    pub(super) names: SortedMap<String, TopicId>,
    /// The most recently deleted topics, oldest first. Only recorded once the cluster supports transactions.
    deleted: VecDeque<TopicId>,
    /// The names of encrypted topics that were deleted for good and have had no successor, oldest first.
    pub(super) purged_encrypted: VecDeque<String>,
    /// The last topics that were purged while release 0.3.0 could still restore them, with their names.
    pub(super) early_purged: VecDeque<(TopicId, String)>,
    /// The topics that have or had originals, or were closed.
    pub(super) copies: SortedSet<TopicId>,
    old_letter_topics: Unused<Vec<String>>,
    later_names: Unused<LaterNames>,
    producer_next: i64,
    cluster: Option<[u8; 16]>,
    /// Sorted by node.
    pub(super) members: Vec<ReplicaId>,
    pub(super) layout: Layout,
    pub(super) users: Users,
    /// The most recently deleted super users, whom `--super-user` must not bring back in a restore. Oldest first.
    pub(super) deleted_super_users: VecDeque<String>,
    pub(super) permissions: Permissions,
    quotas: Quotas,
    auth: AuthSettings,
    overrides: Overrides,
    pub(super) storage: Storage,
    pub(super) restores: Restores,
    pub(super) keys: KeyFacts,
    /// The highest level of the applied changes, apart from [`Record::Finalize`].
    pub(super) level: Level,
    /// The level of the latest [`Record::Finalize`].
    pub(super) finalized: Level,
    pub(super) history: History,
    pub(super) log_starts: LogStarts,
    pub(super) skips: Skips,
    pub(super) master_keys: ClusterKeys,
    pub(super) certificate_need: CertificateNeed,
    pub(super) purged_copies: PurgedCopies,
    pub(super) safeguards: Safeguards,
    /// Set while the log begins beyond what this catalog has applied, and its snapshot has not been read.
    pub loader: Option<Loader>,
}

fields!(Catalog {
    topics, names, deleted, purged_encrypted, early_purged, copies, old_letter_topics, later_names, producer_next, cluster, members, layout,
    users, deleted_super_users, permissions, quotas, auth, overrides, storage, restores, level, history, keys, log_starts,
    skips, master_keys, certificate_need, purged_copies, safeguards; loader, finalized
}, Catalog::with_reused_names_closed);

impl Catalog {
    /// Looks up a topic by name.
    pub fn by_name(&self, name: &str) -> Option<&Topic> {
        self.topics.get(self.names.get(name)?)
    }

    /// Looks up a topic by id.
    #[inline]
    pub fn by_id(&self, id: TopicId) -> Option<&Topic> {
        self.topics.get(&id)
    }

    /// Returns whether a topic is known to have been deleted, as opposed to being unknown.
    pub fn was_deleted(&self, id: TopicId) -> bool {
        self.deleted.contains(&id)
    }

    /// Returns a partition's display name, which uses the topic name if it is known.
    pub fn name_of(&self, partition: PartitionId) -> String {
        match self.by_id(partition.topic) {
            Some(topic) if self.trashed_at(topic.id).is_some() => {
                format!("{}/{} (deleted)", topic.name, partition.index)
            }
            Some(topic) => format!("{}/{}", topic.name, partition.index),
            None if partition == PartitionId::METADATA => "the metadata log".to_owned(),
            None => partition.to_string(),
        }
    }

    /// Returns the topic of a partition, if the partition exists.
    #[inline]
    pub fn topic_of(&self, partition: PartitionId) -> Option<&Topic> {
        self.by_id(partition.topic).filter(|topic| partition.index.get() < topic.partitions)
    }

    /// Returns all topics that have a name, in name order.
    pub fn topics(&self) -> impl Iterator<Item = &Topic> {
        self.names.values().filter_map(|id| self.topics.get(id))
    }

    /// Returns the topics in name order, starting at the bound `name`.
    pub(super) fn topics_from(&self, name: Bound<&str>) -> impl Iterator<Item = &Topic> {
        let names = self.names.range::<str, _>((name, Bound::Unbounded));
        names.filter_map(|(_, id)| self.topics.get(id))
    }

    /// Returns the topic names after `name`, in order.
    pub fn names_after(&self, name: Option<&str>) -> impl Iterator<Item = &String> {
        let after = name.map_or(Bound::Unbounded, Bound::Excluded);
        self.names.range::<str, _>((after, Bound::Unbounded)).map(|(name, _)| name)
    }

    /// Returns the cluster id, or `None` on a node that has never had a peer.
    pub fn cluster(&self) -> Option<[u8; 16]> {
        self.cluster
    }

    /// Returns the nodes of the cluster, with their current replica ids.
    pub fn members(&self) -> &[ReplicaId] {
        &self.members
    }

    /// Returns the placement of nodes and the ongoing reassignments.
    pub const fn layout(&self) -> &Layout {
        &self.layout
    }

    /// Returns the users that can authenticate.
    pub fn users(&self) -> &Users {
        &self.users
    }

    /// Returns the ACLs.
    pub fn permissions(&self) -> &Permissions {
        &self.permissions
    }

    /// Returns the nodes' authentication settings.
    pub const fn auth(&self) -> &AuthSettings {
        &self.auth
    }

    /// Returns the broker settings that were changed at runtime.
    pub const fn overrides(&self) -> &Overrides {
        &self.overrides
    }

    /// Returns whether every new topic is encrypted.
    pub fn encrypts_new_topics(&self) -> bool {
        self.overrides.get(Setting::TopicEncryption, None) == Some("on")
    }

    /// Returns the client quotas.
    pub fn quotas(&self) -> &Quotas {
        &self.quotas
    }

    /// Returns the lowest level that a node must support to read all decided changes.
    pub fn level(&self) -> Level {
        self.level.max(self.finalized)
    }

    /// Returns the first producer id that has not been allocated.
    pub fn producer_next(&self) -> ProducerId {
        ProducerId(self.producer_next)
    }

    /// Applies a decided change. Changes to a deleted topic are ignored.
    pub fn apply(&mut self, change: &Record) -> PartitionChanges {
        self.extend_history(change);
        let mirrored = self.mirrors().topics.len();
        let changes = self.apply_effect(change);
        self.apply_keys(change);
        if self.mirrors().topics.len() < mirrored {
            self.prune_skips();
        }
        self.prune_known_topics();
        changes
    }

    /// Returns what the catalog remembers of its log.
    pub const fn history(&self) -> &History {
        &self.history
    }

    /// Applies a change that is in the log, or follows from one that is.
    pub(super) fn apply_effect(&mut self, change: &Record) -> PartitionChanges {
        let mut changes = PartitionChanges::default();
        if !matches!(change, Record::Finalize) {
            self.level = self.level.max(change.level());
        }
        match change {
            Record::CreateTopic { id, name, partitions, replication_factor, configs, assignment } => {
                let mut topic = Topic {
                    name: name.clone(),
                    id: *id,
                    partitions: *partitions,
                    replication_factor: *replication_factor,
                    configs: BTreeMap::new(),
                    settings: SettingsInForce::default(),
                    has_group_changes: false,
                    may_have_old_letters: false,
                    is_imported: Unused::default(),
                    has_later_originals: Unused::default(),
                    has_reused_name: false,
                    unrelated: Unused::default(),
                    share_groups: SortedMap::new(),
                    wants_replicas: *replication_factor < REPLICATION_FACTOR_DEFAULT
                        && usize::from(*replication_factor) >= self.staying().count(),
                    placements: Placements::default(),
                };
                topic.configure(configs);
                topic.wants_replicas &= assignment.is_none();
                changes.created = topic.partition_ids().collect();
                self.purged_encrypted.retain(|purged| purged != name);
                self.purged_copies.forget(name);
                self.storage.mirrors.handle_created_topic(*id);
                self.names.insert(name.clone(), *id);
                self.close_earlier_copies(*id, name);
                self.copies.extend(configs.iter().any(|it| is_for_access(&it.key)).then_some(*id));
                self.topics.insert(*id, topic);
                self.note_dead_letters(*id);
                self.assign(*id, 0, assignment.clone());
            }
            Record::AddAssignedPartitions { topic, assignment } => {
                if let Some((id, partitions)) = self.grown_by(topic, assignment) {
                    changes = self.add_partitions(id, partitions, Some(assignment.clone()));
                }
            }
            Record::Storage(change) => changes = self.apply_storage(change.clone()),
            Record::Restore(change) => self.apply_restore(change),
            Record::Snapshot(_) | Record::Redriven(_) | Record::Keys(_) => {}
            Record::LogStarts(starts) => self.log_starts.apply(starts),
            Record::MasterKeys(keys) => self.master_keys = keys.clone(),
            Record::Finalize => {
                self.finalized = change.level();
                self.close_old_letters();
            }
            Record::Auth(auth) => self.auth = auth.clone(),
            Record::Safeguards(safeguards) => self.safeguards = *safeguards,
            Record::ClientCertificates(needed) => self.certificate_need = CertificateNeed(*needed),
            Record::Settings(updates) => self.overrides.apply(updates),
            Record::Unavailable(nodes) => self.layout.availability.unavailable.clone_from(nodes),
            Record::Hosts(hosts) => self.set_hosts(hosts),
            Record::Protocols(versions) => {
                self.layout.availability.protocols.extend(versions.iter().copied());
            }
            Record::AlterTopic { id, configs } => {
                let configs = &self.settings_from_log(*id, configs);
                if self.topics.contains_key(id) && configs.iter().any(|it| is_for_access(&it.key)) {
                    self.copies.insert(*id);
                }
                if let Some(topic) = self.topics.get_mut(id) {
                    let retention_ms = topic.settings.records.retention_ms.unwrap_or(u64::MAX);
                    topic.configure(configs);
                    if topic.settings.records.retention_ms.is_some_and(|ms| ms < retention_ms) {
                        self.restores.release_hold(*id);
                    }
                    if !topic.settings.tier.is_enabled {
                        self.storage.drop_starts(*id);
                    }
                }
                self.note_dead_letters(*id);
            }
            Record::AlterGroups { configs, .. } => {
                let topic = self.names.get(OFFSETS_TOPIC).and_then(|id| self.topics.get_mut(id));
                if let Some(topic) = topic {
                    topic.configure_groups(configs);
                }
            }
            Record::SetUser { name, user, secret } => {
                let (deleted, before) = (&mut self.deleted_super_users, self.users.get(name));
                deleted.retain(|other| other != name);
                // A restore repeats deletions without their users.
                if user.is_gone() && before.is_none_or(|it| it.is_super) {
                    deleted.drain(..deleted.len().saturating_sub(DELETED_MAX - 1));
                    deleted.push_back(name.clone());
                }
                self.users.set(name, user, secret);
            }
            Record::DeleteUser(deletion) => {
                for part in self.user_deletion(deletion) {
                    self.apply_effect(&part);
                }
                self.storage.mirrors.handle_deleted_user(&deletion.name);
            }
            Record::AlterAcls(alter) => {
                self.permissions.alter(alter);
                self.storage.mirrors.handle_altered_acls(alter);
            }
            Record::Mirror(update) => changes = self.apply_mirror_update(MirrorUpdate::clone(update)),
            Record::AlterQuota(alter) => self.quotas.alter(alter),
            Record::Layout(change) => {
                if let LayoutChange::Forget(node) = change {
                    self.overrides.forget(*node);
                }
                changes.moved = self.change_layout(change);
            }
            Record::AddPartitions { id, partitions } => changes = self.add_partitions(*id, *partitions, None),
            Record::DeleteTopic { id } => {
                self.close_copies(*id);
                self.copies.remove(id);
                if let Some(topic) = self.topics.remove(id) {
                    // The name of a hidden topic may belong to another by now.
                    if self.storage.hidden.remove(id).is_none() {
                        self.names.remove(&topic.name);
                    }
                    self.handle_purged(&topic);
                    self.storage.drop_starts(*id);
                    self.storage.mirrors.handle_purged_topic(*id, &topic.name);
                    self.restores.forget(*id);
                    self.log_starts.forget(*id);
                    changes.removed = topic.partition_ids().collect();
                    self.drop_moves(*id);
                    self.deleted.extend(Some(*id).filter(|_| self.level >= Level::TRANSACTIONS));
                    self.deleted.drain(..self.deleted.len().saturating_sub(DELETED_MAX));
                }
            }
            Record::ProducerIds { next } => self.producer_next = self.producer_next.max(next.get()),
            Record::Members { cluster, founder, members } => {
                self.cluster = Some(*cluster);
                self.set_members(*founder, members);
            }
        }
        changes
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn create(id: u8, name: &str, partitions: u32) -> Record {
        Record::CreateTopic {
            id: TopicId([id; 16]),
            name: name.to_owned(),
            partitions,
            replication_factor: 1,
            configs: vec![ConfigEntry { key: "max.message.bytes".into(), value: "2000".into() }],
            assignment: None,
        }
    }

    #[test]
    fn a_deleted_topic_is_gone_and_its_name_free_for_another_id() {
        let mut catalog = Catalog::default();
        assert_eq!(catalog.apply(&create(1, "orders", 3)).created.len(), 3);
        assert_eq!(
            catalog.apply(&Record::AddPartitions { id: TopicId([1; 16]), partitions: 5 }).created.len(),
            2
        );
        assert_eq!(catalog.apply(&Record::DeleteTopic { id: TopicId([1; 16]) }).removed.len(), 5);
        assert!(catalog.by_name("orders").is_none());
        catalog.apply(&create(2, "orders", 1));
        assert_eq!(catalog.by_name("orders").map(|topic| topic.id), Some(TopicId([2; 16])));
        let late = catalog.apply(&Record::AddPartitions { id: TopicId([1; 16]), partitions: 9 });
        assert_eq!(late, PartitionChanges::default());
    }

    #[test]
    fn partitions_have_replicas_on_some_cluster_nodes_or_on_the_standalone_node() {
        let mut catalog = Catalog::default();
        catalog.apply(&create(1, "alone", 1));
        let nodes = [1, 2, 3].map(NodeId);
        let first = |topic: u8| PartitionId::new(TopicId([topic; 16]), PartitionIndex(0));
        let found = |catalog: &Catalog, topic| nodes.map(|node| catalog.has_replica(node, first(topic)));
        assert_eq!(found(&catalog, 1), [true; 3]);
        let members = nodes.map(|node| ReplicaId { node, copy: 7 }).to_vec();
        catalog.apply(&Record::Members { cluster: [4; 16], founder: NodeId(2), members });
        catalog.apply(&create(2, "orders", 1));
        assert_eq!(found(&catalog, 1), [false, true, false], "it stays where it was");
        assert_eq!(found(&catalog, 2), [true, false, false]);
    }

    #[test]
    fn added_partitions_have_their_replicas_on_the_current_disks() {
        let members = |replicas: [u64; 3]| {
            let members = [1, 2, 3].map(NodeId).into_iter().zip(replicas);
            let members = members.map(|(node, copy)| ReplicaId { node, copy }).collect();
            Record::Members { cluster: [4; 16], founder: NodeId(1), members }
        };
        let id = TopicId([1; 16]);
        let mut orders = create(1, "orders", 1);
        if let Record::CreateTopic { replication_factor, .. } = &mut orders {
            *replication_factor = 3;
        }
        let mut catalog = Catalog::default();
        catalog.apply(&members([7, 7, 7]));
        catalog.apply(&orders);
        // The disks were replaced one after the other.
        catalog.apply(&members([7, 8, 8]));
        catalog.apply(&Record::AddPartitions { id, partitions: 2 });
        let replicas = |index| {
            let replicas = catalog.first_voters(PartitionId::new(id, PartitionIndex(index))).0;
            replicas.iter().map(|copy| copy.copy).collect::<Vec<_>>()
        };
        assert_eq!(replicas(0), [7, 7, 7]);
        assert_eq!(
            replicas(1),
            [8, 8, 7],
            "no majority of the disks from before is left to elect its leader"
        );
    }

    #[test]
    fn topic_with_min_isr_above_its_replica_count_reports_it() {
        let problem = |needed: &str| {
            let mut payments = create(1, "payments", 1);
            if let Record::CreateTopic { replication_factor, configs, .. } = &mut payments {
                *replication_factor = 3;
                *configs = vec![ConfigEntry { key: "min.insync.replicas".into(), value: needed.into() }];
            }
            let mut catalog = Catalog::default();
            catalog.apply(&payments);
            catalog.by_name("payments").unwrap().in_sync_problem()
        };
        assert_eq!(problem("3"), None);
        let reported = problem("4").unwrap();
        assert!(reported.contains("min.insync.replicas is 4, and it has 3 replicas; "), "{reported}");
        assert!(
            reported.ends_with("`ringmain topic alter payments --set min.insync.replicas=2`"),
            "{reported}"
        );
    }

    #[test]
    fn the_settings_follow_every_change() {
        let mut catalog = Catalog::default();
        catalog.apply(&create(1, "orders", 1));
        let settings = |catalog: &Catalog| catalog.by_name("orders").map(Topic::settings);
        let set = TopicSettings { max_message_bytes: 2000, ..TopicSettings::default() };
        assert_eq!(settings(&catalog), Some(set));
        assert_eq!(catalog.topics().next().map(Topic::batch_bytes_max), Some(2000));
        catalog.apply(&Record::AlterTopic { id: TopicId([1; 16]), configs: Vec::new() });
        assert_eq!(settings(&catalog), Some(TopicSettings::default()));
    }
}
