//! JSON documents for topics and their partitions.

use std::collections::BTreeMap;

use ringmain_client::ClientError;
use ringmain_metadata::closed_topics;
use ringmain_metadata::config::{self, IN_SYNC_MIN, SettingsInForce};
use ringmain_wire::ids::{NodeId, Offset, PartitionIndex};
use ringmain_wire::native::cluster::{NO_NODE, ReplicaStatus, TopicReplicas};
use ringmain_wire::native::messages::{PartitionMetadata, TopicDescription, TopicSize, TopicSummary};
use ringmain_wire::native::status::PartitionSizes;
use ringmain_wire::native::trash::DeletedTopic;

use super::{GapDocument, KeyIndexDocument, TierDocument, responses};

/// The first and next offset of each queried partition, or why they are unknown.
pub type Ends = BTreeMap<PartitionIndex, Result<(Offset, Offset), ClientError>>;

responses! {
    /// All topics by name.
    struct TopicsDocument {
        topics: Vec<TopicLine>,
    }

    /// A line of a topic list.
    struct TopicLine {
        name: String,
        id: String,
        partitions: u32,
        replication_factor: u16,
        /// The topic's size on the disks of the responding node, without records that are only in the tier; null if not requested.
        bytes_on_disk: Option<u64>,
        /// The topic's size in the whole cluster. Omitted if not requested.
        #[serde(skip_serializing_if = "Option::is_none")]
        cluster_size: Option<ClusterSizeDocument>,
    }

    /// A topic.
    struct TopicDocument {
        name: String,
        /// Changes when the topic is deleted and recreated.
        id: String,
        replication_factor: u16,
        /// What an acknowledgement guarantees.
        durability: String,
        /// The time in milliseconds within which a value whose key was deleted or overwritten leaves the disks; null if it is unbounded.
        replaced_gone_within_ms: Option<u64>,
        partitions: Vec<PartitionDocument>,
        /// Settings that differ from the defaults.
        configs: BTreeMap<String, String>,
        /// All settings, with their effective values.
        values: BTreeMap<String, String>,
        /// Settings that behave differently than in Kafka, each with its actual effect. Omitted if there are none.
        #[serde(skip_serializing_if = "BTreeMap::is_empty")]
        differences: BTreeMap<String, String>,
        /// Why only super users can read the topic, and what opens it. Omitted unless it is closed.
        #[serde(skip_serializing_if = "Option::is_none")]
        closed: Option<String>,
        /// Until when retention spares the records of a restored or promoted topic, in milliseconds since the epoch. Omitted without such a
        /// hold.
        #[serde(skip_serializing_if = "Option::is_none")]
        retention_held_until: Option<i64>,
        /// Why the partitions of a topic with `remote.storage.enable` lack `tier`. Omitted unless the request for it failed.
        #[serde(skip_serializing_if = "Option::is_none")]
        tier_error: Option<String>,
        /// The offsets that a restore has left out. Omitted if there are none, or the caller may not describe the cluster.
        #[serde(skip_serializing_if = "Vec::is_empty")]
        gaps: Vec<GapDocument>,
        /// Omitted unless the topic has a key index, and the caller may see its settings.
        #[serde(skip_serializing_if = "Option::is_none")]
        key_index: Option<KeyIndexDocument>,
        /// The topic's size on the disks of the responding node, without records that are only in the tier; null if not requested.
        bytes_on_disk: Option<u64>,
        /// The topic's size in the whole cluster. Omitted if not requested.
        #[serde(skip_serializing_if = "Option::is_none")]
        cluster_size: Option<ClusterSizeDocument>,
    }

    /// The size of one replica of each partition of a topic, without records that are only in the tier. Up to 10 seconds old.
    struct ClusterSizeDocument {
        /// The sum of what the partitions' leaders have reported.
        bytes: u64,
        /// The number of partitions that the sum lacks: they are new, have no leader, or their leader has not responded.
        unreported_partitions: u64,
    }

    /// A partition.
    struct PartitionDocument {
        partition: u32,
        /// The leader node; null if there is none.
        leader: Option<u32>,
        shard: u16,
        leader_epoch: i32,
        /// The first offset that is stored.
        start_offset: Option<i64>,
        /// The offset of the next record.
        end_offset: Option<i64>,
        damaged: bool,
        /// Why the offsets are unknown; null if they are known or were not requested.
        offsets_error: Option<String>,
        /// Null if not requested.
        replicas: Option<Vec<ReplicaDocument>>,
        /// Omitted unless the topic is tiered, the leader responded, and the caller may ask.
        #[serde(skip_serializing_if = "Option::is_none")]
        tier: Option<TierDocument>,
    }

    /// A replica of a partition, as its leader sees it.
    struct ReplicaDocument {
        node: u32,
        /// Whether the replica keeps up with the leader.
        in_sync: bool,
        /// Records that the replica lacks on stable storage; null if unknown.
        lag: Option<i64>,
    }

    /// A deleted topic.
    struct DeletedDocument {
        name: String,
        id: String,
    }

    /// The deleted topics that can be undeleted, oldest deletion first.
    struct TrashDocument {
        topics: Vec<TrashedDocument>,
    }

    /// A topic in the trash.
    struct TrashedDocument {
        name: String,
        id: String,
        partitions: u32,
        replication_factor: u16,
        /// When it was deleted, in milliseconds since 1970.
        deleted_at: i64,
    }
}

impl TrashDocument {
    /// Creates the document for these topics.
    pub fn new(topics: &[DeletedTopic]) -> Self {
        let document = |DeletedTopic { topic, deleted_at }: &DeletedTopic| TrashedDocument {
            name: topic.name.clone(),
            id: topic.id.to_string(),
            partitions: topic.partitions,
            replication_factor: topic.replication_factor,
            deleted_at: deleted_at.get(),
        };
        Self { topics: topics.iter().map(document).collect() }
    }
}

/// Describes what an acknowledgement guarantees for the topic.
pub fn durability(topic: &TopicDescription) -> String {
    settings(topic).durability(topic.replication_factor > 1)
}

fn differences(topic: &TopicDescription) -> BTreeMap<String, String> {
    let set = topic.configs.iter();
    let differing =
        set.filter_map(|entry| Some((entry.key.clone(), config::difference(&entry.key, &entry.value)?)));
    let replicas = topic.replication_factor;
    let unreachable = (settings(topic).min_insync_replicas > replicas.into()).then(|| {
        (
            IN_SYNC_MIN.to_owned(),
            format!("records with acks=all are refused while the replication factor is {replicas}"),
        )
    });
    differing.chain(unreachable).collect()
}

fn number_of(leader: NodeId) -> Option<u32> {
    (leader != NO_NODE).then(|| leader.get())
}

fn settings(topic: &TopicDescription) -> SettingsInForce {
    let configs = topic.configs.iter().map(|entry| (entry.key.clone(), entry.value.clone()));
    SettingsInForce::of(&configs.collect())
}

impl ClusterSizeDocument {
    /// Sums the sizes of a topic's partitions. `sizes` is ordered by topic.
    fn new(topic: &str, partitions: usize, sizes: &[PartitionSizes]) -> Self {
        let position = sizes.binary_search_by_key(&topic, |sizes| sizes.topic.as_str());
        let reported = position.map_or(&[][..], |position| &sizes[position].bytes);
        Self {
            bytes: reported.iter().map(|(_, bytes)| bytes).sum(),
            unreported_partitions: partitions.saturating_sub(reported.len()) as u64,
        }
    }
}

impl TopicsDocument {
    /// Builds the list of topics.
    pub fn new(topics: &[TopicSummary]) -> Self {
        let line = |topic: &TopicSummary| TopicLine {
            name: topic.name.clone(),
            id: topic.id.to_string(),
            partitions: topic.partitions,
            replication_factor: topic.replication_factor,
            bytes_on_disk: None,
            cluster_size: None,
        };
        Self { topics: topics.iter().map(line).collect() }
    }

    /// Adds the topics' sizes on disk.
    #[must_use]
    pub fn with_sizes(mut self, sizes: &[TopicSize]) -> Self {
        let sizes: BTreeMap<String, u64> =
            sizes.iter().map(|size| (size.id.to_string(), size.bytes)).collect();
        for topic in &mut self.topics {
            topic.bytes_on_disk = Some(sizes.get(&topic.id).copied().unwrap_or(0));
        }
        self
    }

    /// Adds the topics' sizes in the whole cluster.
    #[must_use]
    pub fn with_cluster_sizes(mut self, sizes: &[PartitionSizes]) -> Self {
        for topic in &mut self.topics {
            topic.cluster_size =
                Some(ClusterSizeDocument::new(&topic.name, topic.partitions as usize, sizes));
        }
        self
    }
}

impl PartitionDocument {
    /// Returns whether its only replica has damaged segments. That is then out of sync without lacking a record.
    pub fn has_damaged_segments(&self) -> bool {
        matches!(self.replicas.as_deref(), Some([ReplicaDocument { in_sync: false, lag: Some(0), .. }]))
    }
}

impl TopicDocument {
    /// Describes a topic with the offsets of its partitions.
    pub fn new(topic: &TopicDescription, ends: &Ends) -> Self {
        let partition = |metadata: &PartitionMetadata| {
            let PartitionMetadata { index, leader, shard, leader_epoch, damaged } = metadata;
            let (ends, error) = match ends.get(index) {
                Some(Ok(ends)) => (Some(ends), None),
                Some(Err(error)) => (None, Some(error.to_string())),
                None => (None, None),
            };
            PartitionDocument {
                partition: index.get(),
                leader: number_of(*leader),
                shard: shard.get(),
                leader_epoch: leader_epoch.get(),
                start_offset: ends.map(|(start, _)| start.get()),
                end_offset: ends.map(|(_, end)| end.get()),
                damaged: *damaged,
                offsets_error: error,
                replicas: None,
                tier: None,
            }
        };
        let configs = topic.configs.iter().map(|entry| (entry.key.clone(), entry.value.clone())).collect();
        Self {
            name: topic.name.clone(),
            id: topic.id.to_string(),
            replication_factor: topic.replication_factor,
            durability: durability(topic),
            replaced_gone_within_ms: settings(topic).replaced_gone_within_ms(),
            partitions: topic.partitions.iter().map(partition).collect(),
            closed: closed_topics::has_setting(&configs).then(|| closed_topics::explain(&topic.name)),
            configs,
            values: settings(topic).values().map(|(key, value)| (key.to_owned(), value)).collect(),
            differences: differences(topic),
            retention_held_until: None,
            tier_error: None,
            key_index: None,
            gaps: Vec::new(),
            bytes_on_disk: None,
            cluster_size: None,
        }
    }

    /// Adds the topic's size on disk.
    #[must_use]
    pub fn with_size(self, sizes: &[TopicSize]) -> Self {
        let size = sizes.iter().find(|size| size.id.to_string() == self.id);
        Self { bytes_on_disk: Some(size.map_or(0, |size| size.bytes)), ..self }
    }

    /// Adds the topic's size in the whole cluster.
    #[must_use]
    pub fn with_cluster_size(self, sizes: &[PartitionSizes]) -> Self {
        Self {
            cluster_size: Some(ClusterSizeDocument::new(&self.name, self.partitions.len(), sizes)),
            ..self
        }
    }

    /// Adds the replica states that the partitions' leaders reported.
    #[must_use]
    pub fn with_replicas(mut self, replicas: &TopicReplicas) -> Self {
        for partition in &replicas.partitions {
            let replica = |status: &ReplicaStatus| ReplicaDocument {
                node: status.node.get(),
                in_sync: status.in_sync,
                lag: Some(status.lag).filter(|&lag| lag >= 0),
            };
            if let Some(known) = self.partitions.get_mut(partition.index.get() as usize) {
                known.replicas = Some(partition.replicas.iter().map(replica).collect());
                known.damaged |= known.has_damaged_segments();
                (known.leader, known.leader_epoch) =
                    (number_of(partition.leader), partition.leader_epoch.get());
            }
        }
        self
    }

    /// Returns one line for each setting whose effect differs from Kafka's.
    pub fn difference_lines(&self) -> impl Iterator<Item = String> {
        let line =
            |(key, value): (&String, &String)| Some(format!("{key}={value}: {}", self.differences.get(key)?));
        self.configs.iter().filter_map(line)
    }

    /// Returns the response to a change, for which the partitions are not queried.
    pub fn without_offsets(topic: &TopicDescription) -> Self {
        Self::new(topic, &Ends::new())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cluster_size_counts_the_partitions_that_it_lacks() {
        let sizes = [PartitionSizes {
            topic: "orders".to_owned(),
            bytes: vec![(PartitionIndex(0), 5), (PartitionIndex(2), 7)],
        }];
        let [orders, unknown] = ["orders", "new"].map(|topic| ClusterSizeDocument::new(topic, 3, &sizes));
        assert_eq!((orders.bytes, orders.unreported_partitions), (12, 1));
        assert_eq!((unknown.bytes, unknown.unreported_partitions), (0, 3));
    }
}
