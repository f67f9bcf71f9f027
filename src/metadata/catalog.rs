//! The topics of the cluster: a state machine over the changes that the metadata log holds.
//!
//! Every shard keeps a copy and applies the same changes in the same order; only the [controller](super::controller)
//! decides on them. View: cluster, as far as this shard has heard.

use core::ops::Bound;
use std::collections::{BTreeMap, VecDeque};

use ringmain_wal::state::ReplicaId;
use ringmain_wire::ids::{NodeId, PartitionId, PartitionIndex, ProducerId, TopicId};
use ringmain_wire::native::messages::ConfigEntry;

use super::auth::{AUTH_SETTINGS, AuthSettings};
pub use super::change::{Change, UnreadableChange};
use ringmain_access::internal_topics::{OFFSETS_TOPIC, is_internal};
use ringmain_access::permissions::Permissions;
use ringmain_access::quotas::Quotas;
use ringmain_access::users::Users;
use ringmain_wire::plural::agreeing;

use super::config::{SettingsInForce, TopicSettings};
use super::layout::{Layout, Places};
use super::level::Level;

/// Replicas a partition where nobody says how many and there are as many nodes.
pub const REPLICATION_FACTOR_DEFAULT: u16 = 3;

/// Topics of which it is remembered that they were deleted.
const DELETED_MAX: usize = 1_000;

/// A topic.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Topic {
    /// Its name.
    pub name: String,
    /// Its id.
    pub id: TopicId,
    /// Partitions.
    pub partitions: u32,
    /// Replicas of its first partition.
    pub replication_factor: u16,
    /// It has few only for want of nodes, and gets more as soon as there are enough.
    pub wants_copies: bool,
    /// Settings that differ from the defaults, by Kafka's key.
    pub configs: BTreeMap<String, String>,
    /// What they mean: read when they change, because every batch asks for them.
    settings: SettingsInForce,
    /// The log has some of them only as changes of consumer groups.
    pub(super) has_group_changes: bool,
    /// Where its partitions are.
    pub places: Places,
}

impl Topic {
    /// Its partitions by index.
    pub fn partition_ids(&self) -> impl Iterator<Item = PartitionId> + use<> {
        let id = self.id;
        (0..self.partitions).map(move |index| PartitionId::new(id, PartitionIndex(index)))
    }

    /// Whether it is the broker's own: clients may read it, and nothing more.
    pub fn is_internal(&self) -> bool {
        is_internal(&self.name)
    }

    /// What its settings mean.
    pub const fn settings(&self) -> TopicSettings {
        self.settings.records
    }

    /// What all of its settings mean.
    pub const fn settings_in_force(&self) -> SettingsInForce {
        self.settings
    }

    /// Copies that have to have a record before a producer with acks=all is told (`min.insync.replicas`).
    pub const fn min_insync_replicas(&self) -> u32 {
        self.settings.min_insync_replicas
    }

    /// Why it takes no records with acks=all, whichever nodes are there: more copies have to be in sync than it has. For people.
    pub fn in_sync_problem(&self) -> Option<String> {
        let (needed, copies) = (self.min_insync_replicas(), u32::from(self.replication_factor));
        let name = &self.name;
        (needed > copies).then(|| {
            format!(
                "topic {name:?} takes no records with acks=all: its min.insync.replicas is {needed}, and it has {copies} {}; lower it \
                 with `ringmain topic alter {name} --set min.insync.replicas={}`",
                agreeing(copies, "copy", "copies"),
                // As many have them in any case.
                copies / 2 + 1
            )
        })
    }

    /// Largest batch it takes, in bytes (`max.message.bytes`).
    pub const fn batch_bytes_max(&self) -> u32 {
        self.settings.records.max_message_bytes
    }

    /// As [`Catalog::copies`].
    pub fn copies(&self, index: PartitionIndex) -> Vec<NodeId> {
        self.places.copies(index)
    }

    fn configure(&mut self, configs: &[ConfigEntry]) {
        self.configs = configs.iter().map(|entry| (entry.key.clone(), entry.value.clone())).collect();
        self.settings = SettingsInForce::of(&self.configs);
        self.has_group_changes = false;
    }
}

/// What a change means for partitions.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PartitionChanges {
    /// Come into being.
    pub created: Vec<PartitionId>,
    /// Are gone.
    pub removed: Vec<PartitionId>,
    /// Are on their way, have got on, or have arrived.
    pub moved: Vec<PartitionId>,
}

/// All topics.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Catalog {
    pub(super) topics: BTreeMap<TopicId, Topic>,
    names: BTreeMap<String, TopicId>,
    /// The last ones that were deleted since there are transactions, oldest first.
    deleted: VecDeque<TopicId>,
    producer_next: i64,
    cluster: Option<[u8; 16]>,
    /// By node.
    pub(super) members: Vec<ReplicaId>,
    pub(super) layout: Layout,
    users: Users,
    permissions: Permissions,
    quotas: Quotas,
    auth: AuthSettings,
    /// The highest of what was applied.
    level: Level,
}

impl Catalog {
    /// A topic by its name.
    pub fn by_name(&self, name: &str) -> Option<&Topic> {
        self.topics.get(self.names.get(name)?)
    }

    /// A topic by its id.
    pub fn by_id(&self, id: TopicId) -> Option<&Topic> {
        self.topics.get(&id)
    }

    /// Whether a topic is known to be gone, and not only unknown.
    pub fn was_deleted(&self, id: TopicId) -> bool {
        self.deleted.contains(&id)
    }

    /// A partition as people know it: by the name of its topic, where there is one.
    pub fn name_of(&self, partition: PartitionId) -> String {
        match self.by_id(partition.topic) {
            Some(topic) => format!("{}/{}", topic.name, partition.index),
            None if partition == PartitionId::METADATA => "the metadata log".to_owned(),
            None => partition.to_string(),
        }
    }

    /// The topic of a partition that exists.
    pub fn topic_of(&self, partition: PartitionId) -> Option<&Topic> {
        self.by_id(partition.topic).filter(|topic| partition.index.get() < topic.partitions)
    }

    /// All topics by name.
    pub fn topics(&self) -> impl Iterator<Item = &Topic> {
        self.names.values().filter_map(|id| self.topics.get(id))
    }

    /// The same from a name on.
    pub(super) fn topics_from(&self, name: Bound<&str>) -> impl Iterator<Item = &Topic> {
        let names = self.names.range::<str, _>((name, Bound::Unbounded));
        names.filter_map(|(_, id)| self.topics.get(id))
    }

    /// The names of topics behind that one, in their order.
    pub fn names_after(&self, name: Option<&str>) -> impl Iterator<Item = &String> {
        let after = name.map_or(Bound::Unbounded, Bound::Excluded);
        self.names.range::<str, _>((after, Bound::Unbounded)).map(|(name, _)| name)
    }

    /// The cluster that this is the metadata of; none of a node that never had a peer.
    pub fn cluster(&self) -> Option<[u8; 16]> {
        self.cluster
    }

    /// Its nodes, with the copies that they have now.
    pub fn members(&self) -> &[ReplicaId] {
        &self.members
    }

    /// Where they are, and what is moving.
    pub const fn layout(&self) -> &Layout {
        &self.layout
    }

    /// Who can log in.
    pub fn users(&self) -> &Users {
        &self.users
    }

    /// Who may do what.
    pub fn permissions(&self) -> &Permissions {
        &self.permissions
    }

    /// Whether clients have to log in.
    pub const fn auth(&self) -> &AuthSettings {
        &self.auth
    }

    /// Who may take how much.
    pub fn quotas(&self) -> &Quotas {
        &self.quotas
    }

    /// The lowest level that a node has to read to know all that was decided.
    pub fn level(&self) -> Level {
        self.level
    }

    /// The first producer id that has not been handed out.
    pub fn producer_next(&self) -> ProducerId {
        ProducerId(self.producer_next)
    }

    /// Applies a decided change. Changes to a topic that is gone mean nothing.
    pub fn apply(&mut self, change: &Change) -> PartitionChanges {
        let mut changes = PartitionChanges::default();
        self.level = self.level.max(change.level());
        match change {
            Change::CreateTopic { id, name, partitions, replication_factor, configs } => {
                let mut topic = Topic {
                    name: name.clone(),
                    id: *id,
                    partitions: *partitions,
                    replication_factor: *replication_factor,
                    configs: BTreeMap::new(),
                    settings: SettingsInForce::default(),
                    has_group_changes: false,
                    wants_copies: *replication_factor < REPLICATION_FACTOR_DEFAULT
                        && usize::from(*replication_factor) >= self.staying().count(),
                    places: Places::default(),
                };
                topic.configure(configs);
                changes.created = topic.partition_ids().collect();
                self.names.insert(name.clone(), *id);
                self.topics.insert(*id, topic);
                self.place(*id, 0);
            }
            Change::AlterTopic { id: AUTH_SETTINGS, configs } => self.auth = AuthSettings::of(configs),
            Change::AlterTopic { id, configs } => match self.topics.get_mut(id) {
                Some(topic) => topic.configure(configs),
                None => self.apply_availability(*id, configs),
            },
            Change::AlterGroups { configs, .. } => {
                let topic = self.names.get(OFFSETS_TOPIC).and_then(|id| self.topics.get_mut(id));
                if let Some(topic) = topic {
                    topic.configure_groups(configs);
                }
            }
            Change::SetUser { name, user, secret } => self.users.set(name, user, secret),
            Change::AlterAcls(alter) => self.permissions.alter(alter),
            Change::AlterQuota(alter) => self.quotas.alter(alter),
            Change::Layout(change) => changes.moved = self.change_layout(change),
            Change::AddPartitions { id, partitions } => {
                if let Some(topic) = self.topics.get_mut(id) {
                    let before = topic.partitions;
                    topic.partitions = topic.partitions.max(*partitions);
                    changes.created = topic.partition_ids().skip(before as usize).collect();
                    self.place(*id, before);
                }
            }
            Change::DeleteTopic { id } => {
                if let Some(topic) = self.topics.remove(id) {
                    self.names.remove(&topic.name);
                    changes.removed = topic.partition_ids().collect();
                    self.forget_moves(*id);
                    self.deleted.extend(Some(*id).filter(|_| self.level >= Level::TRANSACTIONS));
                    self.deleted.drain(..self.deleted.len().saturating_sub(DELETED_MAX));
                }
            }
            Change::ProducerIds { next } => self.producer_next = self.producer_next.max(next.get()),
            Change::Members { cluster, founder, members } => {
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

    fn create(id: u8, name: &str, partitions: u32) -> Change {
        Change::CreateTopic {
            id: TopicId([id; 16]),
            name: name.to_owned(),
            partitions,
            replication_factor: 1,
            configs: vec![ConfigEntry { key: "max.message.bytes".into(), value: "2000".into() }],
        }
    }

    #[test]
    fn a_deleted_topic_is_gone_and_its_name_free_for_another_id() {
        let mut catalog = Catalog::default();
        assert_eq!(catalog.apply(&create(1, "orders", 3)).created.len(), 3);
        assert_eq!(
            catalog.apply(&Change::AddPartitions { id: TopicId([1; 16]), partitions: 5 }).created.len(),
            2
        );
        assert_eq!(catalog.apply(&Change::DeleteTopic { id: TopicId([1; 16]) }).removed.len(), 5);
        assert!(catalog.by_name("orders").is_none());
        catalog.apply(&create(2, "orders", 1));
        assert_eq!(catalog.by_name("orders").map(|topic| topic.id), Some(TopicId([2; 16])));
        let late = catalog.apply(&Change::AddPartitions { id: TopicId([1; 16]), partitions: 9 });
        assert_eq!(late, PartitionChanges::default());
    }

    #[test]
    fn partitions_have_copies_on_some_nodes_of_a_cluster_and_on_one_that_is_alone() {
        let mut catalog = Catalog::default();
        catalog.apply(&create(1, "alone", 1));
        let nodes = [1, 2, 3].map(NodeId);
        let first = |topic: u8| PartitionId::new(TopicId([topic; 16]), PartitionIndex(0));
        let found = |catalog: &Catalog, topic| nodes.map(|node| catalog.has_copy(node, first(topic)));
        assert_eq!(found(&catalog, 1), [true; 3]);
        let members = nodes.map(|node| ReplicaId { node, copy: 7 }).to_vec();
        catalog.apply(&Change::Members { cluster: [4; 16], founder: NodeId(2), members });
        catalog.apply(&create(2, "orders", 1));
        assert_eq!(found(&catalog, 1), [false, true, false], "it stays where it was");
        assert_eq!(found(&catalog, 2), [true, false, false]);
    }

    #[test]
    fn partitions_that_are_added_have_their_copies_on_the_disks_that_there_are_by_then() {
        let members = |copies: [u64; 3]| {
            let members = [1, 2, 3].map(NodeId).into_iter().zip(copies);
            let members = members.map(|(node, copy)| ReplicaId { node, copy }).collect();
            Change::Members { cluster: [4; 16], founder: NodeId(1), members }
        };
        let id = TopicId([1; 16]);
        let mut orders = create(1, "orders", 1);
        if let Change::CreateTopic { replication_factor, .. } = &mut orders {
            *replication_factor = 3;
        }
        let mut catalog = Catalog::default();
        catalog.apply(&members([7, 7, 7]));
        catalog.apply(&orders);
        // One disk after the other was replaced.
        catalog.apply(&members([7, 8, 8]));
        catalog.apply(&Change::AddPartitions { id, partitions: 2 });
        let copies = |index| {
            let copies = catalog.first_voters(PartitionId::new(id, PartitionIndex(index))).0;
            copies.iter().map(|copy| copy.copy).collect::<Vec<_>>()
        };
        assert_eq!(copies(0), [7, 7, 7]);
        assert_eq!(copies(1), [8, 8, 7], "no majority of the disks from before is left to elect its leader");
    }

    #[test]
    fn a_topic_that_wants_more_copies_in_sync_than_it_has_says_so() {
        let problem = |needed: &str| {
            let mut payments = create(1, "payments", 1);
            if let Change::CreateTopic { replication_factor, configs, .. } = &mut payments {
                *replication_factor = 3;
                *configs = vec![ConfigEntry { key: "min.insync.replicas".into(), value: needed.into() }];
            }
            let mut catalog = Catalog::default();
            catalog.apply(&payments);
            catalog.by_name("payments").unwrap().in_sync_problem()
        };
        assert_eq!(problem("3"), None);
        let told = problem("4").unwrap();
        assert!(told.contains("min.insync.replicas is 4, and it has 3 copies; "), "{told}");
        assert!(told.ends_with("`ringmain topic alter payments --set min.insync.replicas=2`"), "{told}");
    }

    #[test]
    fn the_settings_follow_every_change() {
        let mut catalog = Catalog::default();
        catalog.apply(&create(1, "orders", 1));
        let settings = |catalog: &Catalog| catalog.by_name("orders").map(Topic::settings);
        let set = TopicSettings { max_message_bytes: 2000, ..TopicSettings::default() };
        assert_eq!(settings(&catalog), Some(set));
        assert_eq!(catalog.topics().next().map(Topic::batch_bytes_max), Some(2000));
        catalog.apply(&Change::AlterTopic { id: TopicId([1; 16]), configs: Vec::new() });
        assert_eq!(settings(&catalog), Some(TopicSettings::default()));
    }
}
