//! What the client knows of the cluster: which topics there are, who owns and who leads their partitions.

use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use ringmain_wire::ids::{LeaderEpoch, NodeId, PartitionId, PartitionIndex, ShardId, TopicId};
use ringmain_wire::native::errors::{ErrorCode, NOT_PERMITTED};
use ringmain_wire::native::leaders::{LeadersResponse, PartitionLeader};
use ringmain_wire::native::messages::{HelloResponse, TopicMetadata};

use super::addresses::{Addresses, Endpoint};
use super::routes::{Leader, NodeShard, Way};
use crate::error::{ClientError, Fault};

/// A leader that says it is none is not asked again before, unless the cluster names a newer one.
const AVOIDED_FOR: Duration = Duration::from_secs(1);
/// A node hears of a new topic within that, or notices that it hears no controller and says so.
const HEARD_OF_WITHIN: Duration = Duration::from_secs(5);

/// A topic as the client last heard of it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Topic {
    /// Its name.
    pub name: Arc<str>,
    /// Its id; another one after it was deleted and created again.
    pub id: TopicId,
    /// The owner of each partition on the node that told, by index.
    owners: Vec<ShardId>,
    /// The leader of each; none where there are no nodes to choose from.
    leaders: Vec<PartitionLeader>,
}

impl Topic {
    /// How many partitions it has.
    pub fn partitions(&self) -> u32 {
        self.owners.len() as u32
    }
}

/// Metadata cache of one client. View: what one node said last.
#[derive(Debug)]
pub(crate) struct Cluster {
    pub(super) addresses: Addresses,
    /// The node that the client is connected to.
    home: NodeId,
    /// Ports of its shards, for the host that was dialled when they were learnt.
    shards: BTreeMap<ShardId, Endpoint>,
    cluster_id: [u8; 16],
    /// Whether leaders are asked for: not of a node that knows no such question, nor where nobody wants them.
    asks_leaders: bool,
    keeps_to_one_node: bool,
    /// Partitions whose leader has said that it is none.
    avoided: BTreeMap<PartitionId, Duration>,
    /// Topics of which something does not go straight to its leader.
    roundabout: BTreeSet<TopicId>,
    topics: BTreeMap<Arc<str>, Entry>,
    names: BTreeMap<TopicId, Arc<str>>,
    newly_wanted: bool,
    /// A partition was to be used that the last answer did not have.
    lacks_owner: bool,
    /// Some name may have to be asked for again.
    has_stale: bool,
    edition: u64,
}

/// What is known of one name.
#[derive(Debug, Default)]
struct Entry {
    topic: Option<Arc<Topic>>,
    /// Has to be asked for again.
    stale: bool,
    /// The name may be that of another topic by now, or of none: nothing rests on what is known before that is answered.
    doubted: bool,
    /// The answer to the last question, when it was no.
    refused: Option<ClientError>,
    /// The node that has last told of the topic.
    told_by: NodeId,
    /// Since when other nodes say that there is none.
    denied_since: Option<Duration>,
}

impl Entry {
    /// Whether the topic is known only from another node than `home`, which may be behind that one.
    fn is_hearsay(&self, home: NodeId) -> bool {
        self.topic.is_some() && !self.doubted && self.told_by != home
    }
}

impl Cluster {
    /// Knows nothing but where to begin.
    ///
    /// # Panics
    /// When `bootstrap` is empty.
    pub(crate) fn new(bootstrap: Vec<Endpoint>) -> Self {
        Self {
            addresses: Addresses::new(bootstrap),
            home: NodeId::default(),
            shards: BTreeMap::new(),
            cluster_id: [0; 16],
            asks_leaders: true,
            keeps_to_one_node: false,
            avoided: BTreeMap::new(),
            roundabout: BTreeSet::new(),
            topics: BTreeMap::new(),
            names: BTreeMap::new(),
            newly_wanted: false,
            lacks_owner: false,
            has_stale: false,
            edition: 0,
        }
    }

    /// Where a shard listens, if the last shard map has it.
    pub(crate) fn shard(&self, shard: ShardId) -> Option<&Endpoint> {
        self.shards.get(&shard)
    }

    /// Whether somebody who says that of himself is a node of this cluster.
    pub(crate) fn is_node(&self, node: NodeId, hello: &HelloResponse) -> bool {
        (hello.node, hello.cluster_id) == (node, self.cluster_id)
    }

    /// The node that the client is connected to.
    pub(crate) const fn home(&self) -> NodeId {
        self.home
    }

    /// Whether it is worth asking who leads partitions.
    pub(crate) const fn asks_leaders(&self) -> bool {
        self.asks_leaders && !self.keeps_to_one_node
    }

    /// The topic of that name, if it is known to exist.
    pub(crate) fn topic(&self, name: &str) -> Option<&Arc<Topic>> {
        self.topics.get(name).filter(|entry| !entry.doubted).and_then(|entry| entry.topic.as_ref())
    }

    /// The topic of that id, if it is known to exist.
    pub(crate) fn topic_by_id(&self, id: TopicId) -> Option<&Arc<Topic>> {
        self.topic(self.names.get(&id)?).filter(|topic| topic.id == id)
    }

    /// Another one when partitions may have other owners than before.
    pub(crate) const fn edition(&self) -> u64 {
        self.edition
    }

    /// The leader of a partition, if the client is to go there itself.
    pub(crate) fn leader(&self, now: Duration, partition: PartitionId) -> Option<Leader> {
        if !self.addresses.has_others() {
            // Each partition of each fetch comes by here.
            return None;
        }
        let index = partition.index.get() as usize;
        let &PartitionLeader { node, shard, epoch } =
            self.topic_by_id(partition.topic)?.leaders.get(index)?;
        let is_avoided = self.avoided.get(&partition).is_some_and(|&until| now < until);
        let way = if node == self.home { Way::Home } else { Way::Direct(node) };
        let is_found = way == Way::Home || self.addresses.shard_of(node, shard).is_some();
        (is_found && !is_avoided).then_some(Leader { shard: NodeShard { way, shard }, epoch })
    }

    /// The epoch in which a shard leads a partition; -1 where it does not, as far as known.
    pub(crate) fn epoch_on(&self, now: Duration, shard: NodeShard, partition: PartitionId) -> LeaderEpoch {
        let leader = self.leader(now, partition).filter(|leader| leader.shard == shard);
        leader.map_or(LeaderEpoch(-1), |leader| leader.epoch)
    }

    /// The shard that owns a partition on the node that the client is connected to, as far as known.
    pub(crate) fn owner(&self, partition: PartitionId) -> Option<ShardId> {
        self.topic_by_id(partition.topic)?.owners.get(partition.index.get() as usize).copied()
    }

    /// The topic of that name, or `None` after noting that it has to be asked for.
    ///
    /// # Errors
    /// When the broker said that there is none. Said once: the next call asks again.
    pub(crate) fn want(&mut self, name: &str) -> Result<Option<Arc<Topic>>, ClientError> {
        if !self.topics.contains_key(name) {
            self.topics.insert(Arc::from(name), Entry { stale: true, ..Entry::default() });
            (self.newly_wanted, self.has_stale) = (true, true);
        }
        let entry = self.topics.get_mut(name).expect("inserted above");
        if entry.doubted {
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

    /// Whether what is known of that name is being asked for again.
    pub(crate) fn is_stale(&self, name: &str) -> bool {
        self.topics.get(name).is_some_and(|entry| entry.stale)
    }

    /// Whether a name came to be asked for since the last call.
    pub(crate) fn take_newly_wanted(&mut self) -> bool {
        core::mem::take(&mut self.newly_wanted)
    }

    /// Names that have to be asked for.
    pub(crate) fn stale(&mut self) -> Vec<String> {
        if !self.has_stale {
            return Vec::new();
        }
        let stale = self.topics.iter().filter(|(_, entry)| entry.stale);
        let stale: Vec<String> = stale.map(|(name, _)| name.to_string()).collect();
        self.has_stale = !stale.is_empty();
        stale
    }

    /// The owner of a partition turned out to be another one.
    pub(crate) fn handle_wrong_owner(&mut self, topic: TopicId) {
        if let Some(entry) = self.names.get(&topic).and_then(|name| self.topics.get_mut(name)) {
            entry.stale = true;
            self.has_stale = true;
        }
    }

    /// Nobody is known to own a partition that there has been.
    pub(crate) fn handle_no_owner(&mut self, topic: TopicId) {
        self.lacks_owner = true;
        self.handle_wrong_owner(topic);
    }

    /// That shard says that it does not lead these partitions. Whoever is known by now for a newer leader is asked.
    pub(crate) fn handle_not_leading(&mut self, now: Duration, shard: NodeShard, partitions: &[PartitionId]) {
        // Once for all of them, which may be thousands.
        self.avoided.retain(|_, until| now < *until);
        for &partition in partitions {
            if self.leader(now, partition).is_some_and(|leader| leader.shard == shard) {
                self.avoided.insert(partition, now.saturating_add(AVOIDED_FOR));
            }
        }
    }

    /// The way to another node is lost: others may lead what it has led.
    pub(crate) fn handle_node_lost(&mut self, node: NodeId) {
        for entry in self.topics.values_mut() {
            let mut leaders = entry.topic.iter().flat_map(|topic| &topic.leaders);
            if leaders.any(|leader| leader.node == node) {
                entry.stale = true;
                self.has_stale = true;
            }
        }
    }

    /// Something of a topic does not go straight to its leader.
    pub(crate) fn note_roundabout(&mut self, topic: TopicId) {
        self.roundabout.insert(topic);
    }

    /// Whether that is so of any.
    pub(crate) fn has_roundabout(&self) -> bool {
        !self.roundabout.is_empty()
    }

    /// Their leaders are asked for again.
    pub(crate) fn refresh_roundabout(&mut self) {
        for topic in core::mem::take(&mut self.roundabout) {
            self.handle_wrong_owner(topic);
        }
    }

    /// Where no other node is known, one topic is asked for again: the answer names all nodes.
    pub(crate) fn look_for_others(&mut self) {
        let is_alone = self.asks_leaders() && !self.addresses.has_others();
        if let Some(entry) = self.topics.values_mut().find(|entry| is_alone && entry.topic.is_some()) {
            (entry.stale, self.has_stale) = (true, true);
        }
    }

    /// The node that answers does not know who leads, or does not say.
    pub(crate) const fn handle_no_leaders(&mut self) {
        self.asks_leaders = false;
    }

    /// Nobody wants to know of other nodes.
    pub(crate) fn keep_to_one_node(&mut self) {
        self.keeps_to_one_node = true;
        self.addresses.handle_others(Vec::new());
        self.handle_aged();
    }

    /// Whether there was a partition that nobody is known to own, since the last call.
    pub(crate) fn take_lacks_owner(&mut self) -> bool {
        core::mem::take(&mut self.lacks_owner)
    }

    /// What is known of that name turned out to be outdated.
    pub(crate) fn handle_outdated(&mut self, name: &str) {
        if let Some(entry) = self.topics.get_mut(name) {
            entry.stale = true;
            self.has_stale = true;
        }
    }

    /// A topic of that name was created or deleted.
    pub(crate) fn handle_renewed(&mut self, name: &str) {
        if let Some(entry) = self.topics.get_mut(name) {
            (entry.stale, entry.doubted, entry.refused) = (true, true, None);
            self.has_stale = true;
            self.edition += 1;
        }
    }

    /// A broker greeted us at `endpoint`. Behind it may be a restart with other shards: every topic is asked for again.
    pub(crate) fn handle_greeting(&mut self, endpoint: &Endpoint, hello: &HelloResponse) {
        (self.home, self.asks_leaders) = (hello.node, true);
        self.addresses.handle_greeting(endpoint, hello.node);
        self.shards = hello
            .shards
            .iter()
            .map(|at| (at.shard, Endpoint { host: endpoint.host.clone(), port: at.port }))
            .collect();
        self.handle_aged();
    }

    /// Everything that is known may be outdated. Names that there were no topics of are forgotten: whoever still wants one asks again.
    pub(crate) fn handle_aged(&mut self) {
        self.topics.retain(|_, entry| entry.refused.is_none());
        for entry in self.topics.values_mut() {
            entry.stale = true;
            self.has_stale = true;
        }
    }

    /// Whether the node that the client is connected to may not have heard yet of a topic that another one has told of.
    pub(crate) fn has_hearsay(&self) -> bool {
        self.topics.values().any(|entry| entry.is_hearsay(self.home))
    }

    /// A node that does not know a topic of which another one has told is asked again for a while, as if it had said that it is behind.
    pub(crate) fn doubt_denials(&mut self, now: Duration, topics: &mut [TopicMetadata]) {
        let unknown = ErrorCode::UnknownTopicOrPartition.number();
        for topic in topics.iter_mut().filter(|topic| topic.error == unknown) {
            if let Some(entry) = self.topics.get_mut(topic.name.as_str())
                && entry.is_hearsay(self.home)
                && now < entry.denied_since.get_or_insert(now).saturating_add(HEARD_OF_WITHIN)
            {
                topic.error = ErrorCode::NotLeader.number();
            }
        }
    }

    /// Metadata arrived; without leaders from a node that does not tell them. Returns the topics that are gone, and why.
    pub(crate) fn handle_metadata(&mut self, metadata: LeadersResponse) -> Vec<(TopicId, ClientError)> {
        self.edition += 1;
        let LeadersResponse { cluster_id, nodes, topics, leaders } = metadata;
        self.cluster_id = cluster_id;
        // They may have been asked for before nobody wanted to know of them.
        let nodes = if self.keeps_to_one_node { Vec::new() } else { nodes };
        self.addresses.handle_others(nodes);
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
            // Stays as it was, and stale.
            return None;
        }
        let known = entry.topic.take();
        (entry.stale, entry.doubted) = (false, false);
        (entry.told_by, entry.denied_since) = (self.home, None);
        entry.refused.clone_from(&refused);
        if refused.is_none() {
            let owners = metadata.partitions.iter().map(|partition| partition.shard).collect();
            self.names.insert(metadata.id, Arc::clone(&name));
            // Those of whom nothing newer is known are left alone for a while longer.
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
        let error = refused.unwrap_or_else(|| ClientError::Refused {
            code: ErrorCode::UnknownTopicOrPartition,
            message: format!("topic {:?} was deleted and created again", metadata.name),
        });
        Some((gone.id, error))
    }
}

impl Topic {
    /// The partition of that index.
    ///
    /// # Errors
    /// When the topic does not have as many.
    pub fn partition(&self, index: PartitionIndex) -> Result<PartitionId, ClientError> {
        if index.get() < self.partitions() {
            return Ok(PartitionId::new(self.id, index));
        }
        Err(ClientError::Refused {
            code: ErrorCode::UnknownTopicOrPartition,
            message: format!(
                "topic {:?} has no partition {index}: it has {}, counted from 0",
                self.name,
                self.partitions()
            ),
        })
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
    ClientError::refused(metadata.error, message)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_without_a_topic_are_not_asked_for_for_ever() {
        let mut cluster = Cluster::new(vec![Endpoint { host: "broker".to_owned(), port: 1 }]);
        assert_eq!(cluster.want("oders"), Ok(None));
        assert_eq!(cluster.stale(), ["oders"]);
        let error = ErrorCode::UnknownTopicOrPartition.number();
        let refused = TopicMetadata { error, name: "oders".to_owned(), ..TopicMetadata::default() };
        cluster.handle_metadata(LeadersResponse { topics: vec![refused], ..LeadersResponse::default() });
        // Whoever wanted it has gone.
        cluster.handle_aged();
        assert!(cluster.stale().is_empty());
    }

    #[test]
    fn a_topic_is_not_gone_at_once_because_another_node_has_not_heard_of_it() {
        let id = TopicId([1; 16]);
        let is_gone = |cluster: &mut Cluster, now, code: ErrorCode| {
            let (error, name) = (code.number(), "orders".to_owned());
            let mut topics = vec![TopicMetadata { error, name, id, ..TopicMetadata::default() }];
            cluster.doubt_denials(now, &mut topics);
            !cluster.handle_metadata(LeadersResponse { topics, ..LeadersResponse::default() }).is_empty()
        };
        for (home, is_believed) in [(NodeId(1), true), (NodeId(2), false)] {
            let mut cluster = Cluster::new(vec![Endpoint { host: "broker".to_owned(), port: 1 }]);
            cluster.home = NodeId(1);
            assert_eq!(cluster.want("orders"), Ok(None));
            assert!(!is_gone(&mut cluster, Duration::ZERO, ErrorCode::None));
            cluster.home = home;
            assert_eq!(cluster.has_hearsay(), !is_believed);
            let unknown = ErrorCode::UnknownTopicOrPartition;
            assert_eq!(is_gone(&mut cluster, Duration::ZERO, unknown), is_believed);
            assert_eq!(is_gone(&mut cluster, HEARD_OF_WITHIN, unknown), !is_believed);
            assert!(!cluster.has_hearsay());
        }
    }
}
