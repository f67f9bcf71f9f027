//! The client's metadata cache: the topics, and the owner and leader of each partition.

use core::time::Duration;
use std::sync::Arc;

use ringmain_wire::collections::{SortedMap, SortedSet};
use ringmain_wire::ids::{LeaderEpoch, NodeId, PartitionId, PartitionIndex, ShardId, TopicId};
use ringmain_wire::native::cluster::NO_NODE;
use ringmain_wire::native::errors::{ErrorCode, NOT_PERMITTED};
use ringmain_wire::native::leaders::{LeadersResponse, PartitionLeader};
use ringmain_wire::native::messages::{HelloResponse, TopicMetadata};

use super::addresses::{Addresses, Endpoint};
use super::routes::{Leader, NodeShard, NodeTarget};
use crate::error::{ClientError, Fault};

/// How long a leader that denied its leadership is avoided, unless the cluster reports a newer one.
const LEADER_AVOID_TIME: Duration = Duration::from_secs(1);
/// Within this time a node either learns of a new topic or reports that it has lost contact with the controller.
const TOPIC_PROPAGATION_MAX: Duration = Duration::from_secs(5);

/// A topic's metadata as the client last received it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Topic {
    /// Its name.
    pub name: Arc<str>,
    /// Its ID, which changes if the topic is deleted and recreated.
    pub id: TopicId,
    /// For each partition by index, the owning shard on the node that sent the metadata.
    owners: Vec<ShardId>,
    /// The leader of each partition; empty if there are no other nodes to choose from.
    leaders: Vec<PartitionLeader>,
}

impl Topic {
    /// Returns the number of partitions.
    pub fn partitions(&self) -> u32 {
        self.owners.len() as u32
    }
}

/// Metadata cache of one client. View: the last response of one node.
#[derive(Debug)]
pub(crate) struct Cluster {
    pub(super) addresses: Addresses,
    /// The node that the client is connected to.
    home: NodeId,
    /// The home node's shard endpoints, using the host that was dialled when the ports were received.
    shards: SortedMap<ShardId, Endpoint>,
    cluster_id: [u8; 16],
    is_single_node: bool,
    /// Partitions whose leader denied its leadership, with the time until which it is avoided.
    avoided: SortedMap<PartitionId, Duration>,
    /// Topics with traffic that is not sent directly to the leader.
    indirect: SortedSet<TopicId>,
    topics: SortedMap<Arc<str>, Entry>,
    names: SortedMap<TopicId, Arc<str>>,
    has_new_topics: bool,
    /// Whether a partition was needed that the last metadata response did not have.
    lacks_owner: bool,
    /// Whether any entry may be stale.
    has_stale: bool,
    edition: u64,
}

/// The cached state of one topic name.
#[derive(Debug, Default)]
struct Entry {
    topic: Option<Arc<Topic>>,
    /// Whether the metadata must be refreshed.
    stale: bool,
    /// Whether the name may now refer to another topic or to none. The entry is not used until it is refreshed.
    is_identity_stale: bool,
    /// The error from the last metadata response, if any.
    refused: Option<ClientError>,
    /// The node that last sent this topic's metadata.
    reported_by: NodeId,
    /// When other nodes began to report that the topic does not exist.
    unknown_since: Option<Duration>,
}

impl Entry {
    /// Returns whether the topic is known only from a node other than `home`, which may lag behind that node.
    fn is_from_other_node(&self, home: NodeId) -> bool {
        self.topic.is_some() && !self.is_identity_stale && self.reported_by != home
    }
}

impl Cluster {
    /// Creates an empty cache with only the bootstrap addresses.
    ///
    /// # Panics
    /// Panics if `bootstrap` is empty.
    pub(crate) fn new(bootstrap: Vec<Endpoint>) -> Self {
        Self {
            addresses: Addresses::new(bootstrap),
            home: NodeId::default(),
            shards: SortedMap::new(),
            cluster_id: [0; 16],
            is_single_node: false,
            avoided: SortedMap::new(),
            indirect: SortedSet::new(),
            topics: SortedMap::new(),
            names: SortedMap::new(),
            has_new_topics: false,
            lacks_owner: false,
            has_stale: false,
            edition: 0,
        }
    }

    /// Returns a shard's endpoint, if it is in the last shard map.
    pub(crate) fn shard(&self, shard: ShardId) -> Option<&Endpoint> {
        self.shards.get(&shard)
    }

    /// Returns whether `hello` comes from the expected node of this cluster.
    pub(crate) fn is_node(&self, node: NodeId, hello: &HelloResponse) -> bool {
        (hello.node, hello.cluster_id) == (node, self.cluster_id)
    }

    /// Returns the node that the client is connected to.
    pub(crate) const fn home(&self) -> NodeId {
        self.home
    }

    /// Returns whether metadata requests should include partition leaders.
    pub(crate) const fn requests_leaders(&self) -> bool {
        !self.is_single_node
    }

    /// Returns the topic with that name, if it is known to exist.
    pub(crate) fn topic(&self, name: &str) -> Option<&Arc<Topic>> {
        self.topics.get(name).filter(|entry| !entry.is_identity_stale).and_then(|entry| entry.topic.as_ref())
    }

    /// Returns the topic with that ID, if it is known to exist.
    pub(crate) fn topic_by_id(&self, id: TopicId) -> Option<&Arc<Topic>> {
        self.topic(self.names.get(&id)?).filter(|topic| topic.id == id)
    }

    /// Returns a counter that changes whenever partition owners may have changed.
    pub(crate) const fn edition(&self) -> u64 {
        self.edition
    }

    /// Returns the leader of a partition, if the client should connect to it directly.
    pub(crate) fn leader(&self, now: Duration, partition: PartitionId) -> Option<Leader> {
        if !self.addresses.has_others() {
            // Fast path: this runs for every partition of every fetch.
            return None;
        }
        let index = partition.index.get() as usize;
        let &PartitionLeader { node, shard, epoch } =
            self.topic_by_id(partition.topic)?.leaders.get(index)?;
        let is_avoided = self.avoided.get(&partition).is_some_and(|&until| now < until);
        let way = if node == self.home { NodeTarget::Home } else { NodeTarget::Direct(node) };
        let is_found = way == NodeTarget::Home || self.addresses.shard_of(node, shard).is_some();
        (is_found && !is_avoided).then_some(Leader { shard: NodeShard { way, shard }, epoch })
    }

    /// Returns whether the home node knows of an elected leader of the partition.
    pub(crate) fn has_elected_leader(&self, partition: PartitionId) -> bool {
        let leader =
            self.topic_by_id(partition.topic).and_then(|it| it.leaders.get(partition.index.get() as usize));
        leader.is_some_and(|leader| leader.node != NO_NODE && leader.epoch >= LeaderEpoch(0))
    }

    /// Returns the epoch in which `shard` leads a partition, or -1 if it is not known to lead it.
    pub(crate) fn epoch_on(&self, now: Duration, shard: NodeShard, partition: PartitionId) -> LeaderEpoch {
        let leader = self.leader(now, partition).filter(|leader| leader.shard == shard);
        leader.map_or(LeaderEpoch(-1), |leader| leader.epoch)
    }

    /// Returns the shard that owns a partition on the node that the client is connected to, if known.
    pub(crate) fn owner(&self, partition: PartitionId) -> Option<ShardId> {
        self.topic_by_id(partition.topic)?.owners.get(partition.index.get() as usize).copied()
    }

    /// Returns the topic with that name, or queues a metadata request and returns `None`.
    ///
    /// # Errors
    /// Returns an error if the broker reported that the topic does not exist. It is returned once; the next call sends a new request.
    pub(crate) fn want(&mut self, name: &str) -> Result<Option<Arc<Topic>>, ClientError> {
        if !self.topics.contains_key(name) {
            self.topics.insert(Arc::from(name), Entry { stale: true, ..Entry::default() });
            (self.has_new_topics, self.has_stale) = (true, true);
        }
        let entry = self.topics.get_mut(name).expect("inserted above");
        if entry.is_identity_stale {
            return Ok(None);
        }
        if let Some(topic) = &entry.topic {
            return Ok(Some(Arc::clone(topic)));
        }
        match entry.refused.take() {
            Some(error) => {
                self.topics.remove(name);
                Err(error)
            }
            None => Ok(None),
        }
    }

    /// Returns whether the topic's metadata is being refreshed.
    pub(crate) fn is_stale(&self, name: &str) -> bool {
        self.topics.get(name).is_some_and(|entry| entry.stale)
    }

    /// Returns whether a new topic name was queued since the last call.
    pub(crate) fn take_newly_wanted(&mut self) -> bool {
        core::mem::take(&mut self.has_new_topics)
    }

    /// Returns the topic names whose metadata must be requested.
    pub(crate) fn stale(&mut self) -> Vec<String> {
        if !self.has_stale {
            return Vec::new();
        }
        let stale = self.topics.iter().filter(|(_, entry)| entry.stale);
        let stale: Vec<String> = stale.map(|(name, _)| name.to_string()).collect();
        self.has_stale = !stale.is_empty();
        stale
    }

    /// Marks a topic stale because one of its partitions has a different owner.
    pub(crate) fn handle_wrong_owner(&mut self, topic: TopicId) {
        if let Some(entry) = self.names.get(&topic).and_then(|name| self.topics.get_mut(name)) {
            entry.stale = true;
            self.has_stale = true;
        }
    }

    /// Handles a previously known partition that has no known owner.
    pub(crate) fn handle_no_owner(&mut self, topic: TopicId) {
        self.lacks_owner = true;
        self.handle_wrong_owner(topic);
    }

    /// Handles a shard's report that it does not lead these partitions. If a newer leader is already known, it is not avoided.
    pub(crate) fn handle_not_leading(&mut self, now: Duration, shard: NodeShard, partitions: &[PartitionId]) {
        // Prune once for all partitions, of which there may be thousands.
        self.avoided.retain(|_, until| now < *until);
        for &partition in partitions {
            if self.leader(now, partition).is_some_and(|leader| leader.shard == shard) {
                self.avoided.insert(partition, now.saturating_add(LEADER_AVOID_TIME));
            }
        }
    }

    /// Handles a lost connection to another node, whose partitions may now have other leaders.
    pub(crate) fn handle_node_lost(&mut self, node: NodeId) {
        for entry in self.topics.values_mut() {
            let mut leaders = entry.topic.iter().flat_map(|topic| &topic.leaders);
            if leaders.any(|leader| leader.node == node) {
                entry.stale = true;
                self.has_stale = true;
            }
        }
    }

    /// Records that some traffic of a topic is not sent directly to its leader.
    pub(crate) fn note_indirect(&mut self, topic: TopicId) {
        self.indirect.insert(topic);
    }

    /// Returns whether any topic has traffic that is not sent directly to its leader.
    pub(crate) fn has_indirect(&self) -> bool {
        !self.indirect.is_empty()
    }

    /// Requests the leaders of indirectly routed topics again.
    pub(crate) fn refresh_indirect(&mut self) {
        for topic in core::mem::take(&mut self.indirect) {
            self.handle_wrong_owner(topic);
        }
    }

    /// If no other node is known, refreshes one topic, because the response lists all nodes.
    pub(crate) fn discover_other_nodes(&mut self) {
        let is_alone = self.requests_leaders() && !self.addresses.has_others();
        if let Some(entry) = self.topics.values_mut().find(|entry| is_alone && entry.topic.is_some()) {
            (entry.stale, self.has_stale) = (true, true);
        }
    }

    /// Restricts the client to its home node and forgets the others.
    pub(crate) fn keep_to_one_node(&mut self) {
        self.is_single_node = true;
        self.addresses.set_other_nodes(Vec::new());
        self.mark_all_stale();
    }

    /// Returns whether a partition without a known owner was encountered since the last call.
    pub(crate) fn take_lacks_owner(&mut self) -> bool {
        core::mem::take(&mut self.lacks_owner)
    }

    /// Marks a topic's metadata as stale.
    pub(crate) fn mark_stale(&mut self, name: &str) {
        if let Some(entry) = self.topics.get_mut(name) {
            entry.stale = true;
            self.has_stale = true;
        }
    }

    /// Handles the creation or deletion of a topic with that name.
    pub(crate) fn handle_created_or_deleted(&mut self, name: &str) {
        if let Some(entry) = self.topics.get_mut(name) {
            (entry.stale, entry.is_identity_stale, entry.refused) = (true, true, None);
            self.has_stale = true;
            self.edition += 1;
        }
    }

    /// Handles a handshake with the broker at `endpoint`. It may have restarted with different shards, so every topic is refreshed.
    pub(crate) fn handle_greeting(&mut self, endpoint: &Endpoint, hello: &HelloResponse) {
        self.home = hello.node;
        self.addresses.handle_greeting(endpoint, hello.node);
        self.shards = hello
            .shards
            .iter()
            .map(|at| (at.shard, Endpoint { host: endpoint.host.clone(), port: at.port }))
            .collect();
        self.mark_all_stale();
    }

    /// Marks all metadata stale. Entries for nonexistent topics are dropped; they are requested again when needed.
    pub(crate) fn mark_all_stale(&mut self) {
        self.topics.retain(|_, entry| entry.refused.is_none());
        for entry in self.topics.values_mut() {
            entry.stale = true;
            self.has_stale = true;
        }
    }

    /// Returns whether some topic is known only from another node, so that the home node may not know it yet.
    pub(crate) fn has_topics_from_other_nodes(&self) -> bool {
        self.topics.values().any(|entry| entry.is_from_other_node(self.home))
    }

    /// If the home node does not know a topic that another node reported, treats it as lagging and retries for a while.
    pub(crate) fn retry_unknown_topics(&mut self, now: Duration, topics: &mut [TopicMetadata]) {
        let unknown = ErrorCode::UnknownTopicOrPartition.number();
        for topic in topics.iter_mut().filter(|topic| topic.error == unknown) {
            if let Some(entry) = self.topics.get_mut(topic.name.as_str())
                && entry.is_from_other_node(self.home)
                && now < entry.unknown_since.get_or_insert(now).saturating_add(TOPIC_PROPAGATION_MAX)
            {
                topic.error = ErrorCode::NotLeader.number();
            }
        }
    }

    /// Applies a metadata response, which has no leaders if the node does not report them. Returns the topics that are gone, with the
    /// reason.
    pub(crate) fn handle_metadata(&mut self, metadata: LeadersResponse) -> Vec<(TopicId, ClientError)> {
        self.edition += 1;
        let LeadersResponse { cluster_id, nodes, topics, leaders } = metadata;
        self.cluster_id = cluster_id;
        // The request may have been sent before the client was restricted to one node.
        let nodes = if self.is_single_node { Vec::new() } else { nodes };
        self.addresses.set_other_nodes(nodes);
        let is_alone = !self.addresses.has_others();
        let leaders = leaders.into_iter().map(|topic| topic.partitions).filter(|_| !is_alone);
        let leaders = leaders.chain(core::iter::repeat_with(Vec::new));
        let topics = topics.into_iter().zip(leaders);
        topics.filter_map(|(topic, leaders)| self.handle_topic(&topic, leaders)).collect()
    }

    fn handle_topic(
        &mut self,
        metadata: &TopicMetadata,
        leaders: Vec<PartitionLeader>,
    ) -> Option<(TopicId, ClientError)> {
        let name = Arc::clone(self.topics.get_key_value(metadata.name.as_str())?.0);
        let entry = self.topics.get_mut(&name)?;
        let refused = (metadata.error != 0).then(|| refusal(metadata));
        if refused.as_ref().is_some_and(|error| error.fault() == Fault::Retriable) {
            // The entry stays unchanged and stale.
            return None;
        }
        let known = entry.topic.take();
        (entry.stale, entry.is_identity_stale) = (false, false);
        (entry.reported_by, entry.unknown_since) = (self.home, None);
        entry.refused.clone_from(&refused);
        if refused.is_none() {
            let owners = metadata.partitions.iter().map(|partition| partition.shard).collect();
            self.names.insert(metadata.id, Arc::clone(&name));
            // Keep avoiding leaders for which the response has nothing new.
            let before = known.as_ref().map(|known| known.leaders.as_slice()).unwrap_or_default();
            let ends = [0, u32::MAX].map(|index| PartitionId::new(metadata.id, PartitionIndex(index)));
            let avoided = self.avoided.range(ends[0]..=ends[1]).map(|(&partition, _)| partition);
            let has_news = |partition: &PartitionId| {
                let index = partition.index.get() as usize;
                before.get(index) != leaders.get(index)
            };
            for partition in avoided.filter(has_news).collect::<Vec<_>>() {
                self.avoided.remove(&partition);
            }
            entry.topic = Some(Arc::new(Topic { name, id: metadata.id, owners, leaders }));
        }
        let gone = known.filter(|known| refused.is_some() || known.id != metadata.id)?;
        self.names.remove(&gone.id);
        let error = refused.unwrap_or_else(|| {
            ClientError::refused(
                ErrorCode::UnknownTopicOrPartition,
                format!("topic {:?} was deleted and created again", metadata.name),
            )
        });
        Some((gone.id, error))
    }
}

impl Topic {
    /// Returns the ID of the partition with that index.
    ///
    /// # Errors
    /// Returns an error if the topic has no such partition.
    pub fn partition(&self, index: PartitionIndex) -> Result<PartitionId, ClientError> {
        if index.get() < self.partitions() {
            return Ok(PartitionId::new(self.id, index));
        }
        Err(ClientError::refused(
            ErrorCode::UnknownTopicOrPartition,
            format!(
                "topic {:?} has no partition {index}: it has {}, counted from 0",
                self.name,
                self.partitions()
            ),
        ))
    }
}

fn refusal(metadata: &TopicMetadata) -> ClientError {
    let name = &metadata.name;
    let message = match ErrorCode::from_number(metadata.error) {
        Some(ErrorCode::UnknownTopicOrPartition) => {
            format!("no topic {name:?}; create it with: ringmain topic create {name} --partitions N")
        }
        Some(ErrorCode::Unsupported) => format!("{NOT_PERMITTED}this user may not see topic {name:?}"),
        _ => String::new(),
    };
    ClientError::from_response(metadata.error, message)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_of_missing_topics_are_not_requested_forever() {
        let mut cluster = Cluster::new(vec![Endpoint { host: "broker".to_owned(), port: 1 }]);
        assert_eq!(cluster.want("oders"), Ok(None));
        assert_eq!(cluster.stale(), ["oders"]);
        let error = ErrorCode::UnknownTopicOrPartition.number();
        let refused = TopicMetadata { error, name: "oders".to_owned(), ..TopicMetadata::default() };
        cluster.handle_metadata(LeadersResponse { topics: vec![refused], ..LeadersResponse::default() });
        // The caller that wanted the topic is gone.
        cluster.mark_all_stale();
        assert!(cluster.stale().is_empty());
    }

    #[test]
    fn topic_is_not_dropped_just_because_another_node_does_not_know_it_yet() {
        let id = TopicId([1; 16]);
        let is_gone = |cluster: &mut Cluster, now, code: ErrorCode| {
            let (error, name) = (code.number(), "orders".to_owned());
            let mut topics = vec![TopicMetadata { error, name, id, ..TopicMetadata::default() }];
            cluster.retry_unknown_topics(now, &mut topics);
            !cluster.handle_metadata(LeadersResponse { topics, ..LeadersResponse::default() }).is_empty()
        };
        for (home, is_believed) in [(NodeId(1), true), (NodeId(2), false)] {
            let mut cluster = Cluster::new(vec![Endpoint { host: "broker".to_owned(), port: 1 }]);
            cluster.home = NodeId(1);
            assert_eq!(cluster.want("orders"), Ok(None));
            assert!(!is_gone(&mut cluster, Duration::ZERO, ErrorCode::None));
            cluster.home = home;
            assert_eq!(cluster.has_topics_from_other_nodes(), !is_believed);
            let unknown = ErrorCode::UnknownTopicOrPartition;
            assert_eq!(is_gone(&mut cluster, Duration::ZERO, unknown), is_believed);
            assert_eq!(is_gone(&mut cluster, TOPIC_PROPAGATION_MAX, unknown), !is_believed);
            assert!(!cluster.has_topics_from_other_nodes());
        }
    }
}
