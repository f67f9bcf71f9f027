//! The topics and partitions of a request, which most responses repeat in request order.

use std::borrow::Cow;

use ringmain_node::host::views::Authorizer;
use ringmain_wire::collections::{SortedMap, SortedSet};
use ringmain_wire::ids::{LeaderEpoch, PartitionId, PartitionIndex, TopicId};
use ringmain_wire::kafka::ErrorCode as KafkaError;
use smallvec::SmallVec;

use super::IncomingRequest;
use super::brokers::Broker;
use super::follower_fetch::ServingReplica;
use super::needs::is_topic_permitted;

/// Kafka's null topic id. No topic has it, so requests for it are rejected when the topic is looked up.
pub(super) const NO_TOPIC: TopicId = TopicId([0; 16]);
/// The error for a topic that the client is not authorized for.
pub(super) const DENIED: KafkaError = KafkaError::TopicAuthorizationFailed;

/// The topics of a request, in request order.
#[derive(Debug, Default)]
pub(super) struct Topics {
    topics: SmallVec<[Topic; 1]>,
    /// The total number of partitions.
    partitions: usize,
    /// The partitions rejected locally, by position among all partitions of the request.
    refused: SortedMap<usize, PartitionRejection>,
    /// The positions of batches that follow a rejected batch.
    after_refused: SortedSet<usize>,
    /// The leaders of rejected partitions, without duplicates.
    leaders: Vec<Broker>,
    /// For a fetch: the serving replica of each accepted partition. Empty if the leader serves them all.
    pub(super) servers: Vec<ServingReplica>,
}

/// The error for a partition that was rejected locally.
#[derive(Clone, Copy, Debug)]
pub(super) struct PartitionRejection {
    pub(super) code: KafkaError,
    /// The leader and its epoch, so that the client can switch immediately (KIP-951). -1 if unknown or if the partition was rejected for
    /// another reason.
    pub(super) leader: (i32, i32),
}

/// Returns the items that occur more than once in `named`. Kafka rejects them, because two changes to the same resource may conflict.
pub(super) fn duplicates<T: Ord>(named: impl IntoIterator<Item = T>) -> SortedSet<T> {
    let mut seen = SortedSet::new();
    let mut twice = SortedSet::new();
    for name in named {
        if let Some(before) = seen.replace(name) {
            twice.insert(before);
        }
    }
    twice
}

/// The partitions of one topic in a request. Most produce requests have so few that they need no allocation.
pub(super) type PartitionIndexes = SmallVec<[i32; 4]>;

/// A topic of a request.
#[derive(Debug)]
pub(super) struct Topic {
    /// Empty in versions that name topics by id.
    pub(super) name: String,
    /// The id from the request, or the id of the local topic of that name.
    pub(super) id: TopicId,
    /// The request gave the id, and no known topic has it.
    pub(super) is_unknown_id: bool,
    /// The client is not authorized for this request on the topic. The response does not reveal whether the topic exists.
    pub(super) is_denied: bool,
    /// Indexes of its partitions, as the client gave them.
    pub(super) partitions: PartitionIndexes,
}

impl Topic {
    /// Creates an entry for a topic that is treated as unknown.
    pub(super) fn unknown(name: &str, partitions: Vec<i32>) -> Self {
        Self {
            name: name.to_owned(),
            id: NO_TOPIC,
            is_unknown_id: false,
            is_denied: false,
            partitions: partitions.into(),
        }
    }

    /// Returns the partition id for an index. An invalid index is rejected when the partition is looked up.
    pub(super) fn partition(&self, index: i32) -> PartitionId {
        PartitionId::new(self.id, PartitionIndex(index.cast_unsigned()))
    }

    /// Returns the name for use in a response.
    pub(super) fn response_name(&self) -> Cow<'_, str> {
        Cow::Borrowed(&self.name)
    }
}

impl Topics {
    /// Collects the topics of a request, in request order.
    #[inline(always)]
    pub(super) fn new(topics: impl Iterator<Item = Topic>) -> Self {
        let mut all = Self::default();
        topics.for_each(|topic| all.push(topic));
        all
    }

    /// Adds the next topic of the request.
    #[inline(always)]
    pub(super) fn push(&mut self, topic: Topic) {
        let first = self.partitions;
        self.partitions += topic.partitions.len();
        if topic.is_denied {
            (first..self.partitions).for_each(|position| self.refuse(position, DENIED));
        }
        self.topics.push(topic);
    }

    /// Iterates over the topics in request order.
    pub(super) fn iter(&self) -> impl ExactSizeIterator<Item = &Topic> {
        self.topics.iter()
    }

    /// Rejects the partition at this position among all partitions of the request.
    pub(super) fn refuse(&mut self, position: usize, code: KafkaError) {
        if !self.is_denied(position) {
            self.refused.insert(position, PartitionRejection { code, leader: (-1, -1) });
        }
    }

    /// Returns whether the partition at this position failed authorization. That error takes precedence over all others.
    fn is_denied(&self, position: usize) -> bool {
        self.refused.get(&position).is_some_and(|refused| refused.code == DENIED)
    }

    /// Rejects the partitions of topics that this node does not know.
    pub(super) fn refuse_unknown(&mut self, code: impl Fn(&Topic) -> KafkaError) {
        let mut position = 0;
        for topic in &self.topics {
            let next = position + topic.partitions.len();
            if topic.is_unknown_id || topic.id == NO_TOPIC && !topic.is_denied {
                let refused = PartitionRejection { code: code(topic), leader: (-1, -1) };
                self.refused.extend((position..next).map(|position| (position, refused)));
            }
            position = next;
        }
    }

    /// Rejects the partition at this position because another broker, or none, is its leader.
    pub(super) fn refuse_not_leader(&mut self, position: usize, leader: Option<(&Broker, LeaderEpoch)>) {
        if self.is_denied(position) {
            return;
        }
        let code = KafkaError::NotLeaderOrFollower;
        let known = leader.filter(|(_, epoch)| *epoch >= LeaderEpoch(0));
        let leader = known.map_or((-1, -1), |(broker, epoch)| (broker.id, epoch.get()));
        self.refused.insert(position, PartitionRejection { code, leader });
        if let Some((broker, _)) = known
            && !self.leaders.contains(broker)
        {
            self.leaders.push(broker.clone());
        }
    }

    /// Returns the leaders of the partitions that were rejected because they are led elsewhere.
    pub(super) fn leaders(&self) -> impl Iterator<Item = &Broker> {
        self.leaders.iter()
    }

    /// Returns whether the partition at this position was rejected.
    pub(super) fn is_refused(&self, position: usize) -> bool {
        self.refused.contains_key(&position)
    }

    /// Returns the error of the partition at this position, if it was rejected.
    pub(super) fn rejection(&self, position: usize) -> Option<PartitionRejection> {
        self.refused.get(&position).copied()
    }

    /// Returns whether any partition was rejected.
    pub(super) fn has_refused(&self) -> bool {
        !self.refused.is_empty()
    }

    /// Records that the batch at this position follows a rejected batch.
    pub(super) fn mark_after_refused(&mut self, position: usize) {
        self.after_refused.insert(position);
    }

    /// Returns whether the batch at this position follows a rejected batch.
    pub(super) fn is_after_refused(&self, position: usize) -> bool {
        self.after_refused.contains(&position)
    }

    /// Filters per-partition items, given in request order, down to those of the accepted partitions.
    pub(super) fn accepted<P>(&self, requested: impl Iterator<Item = P>) -> Vec<P> {
        let accepted = requested.enumerate().filter(|&(position, _)| !self.is_refused(position));
        accepted.map(|(_, part)| part).collect()
    }

    /// Builds the response entry of each topic from those of its partitions. `results` has the results of the accepted partitions in
    /// request order. A rejected partition gets its error instead.
    pub(super) fn responses<'a, R, P, T>(
        &'a self,
        results: impl IntoIterator<Item = R>,
        partition: impl Fn(&'a Topic, i32, Result<R, PartitionRejection>) -> P,
        topic: impl Fn(&'a Topic, Vec<P>) -> T,
    ) -> Vec<T> {
        let mut results = results.into_iter();
        let mut position = 0;
        let of = |requested: &'a Topic| {
            let mut parts = Vec::with_capacity(requested.partitions.len());
            for &index in &requested.partitions {
                let result = match self.refused.get(&position) {
                    Some(&refused) => Err(refused),
                    None => Ok(results.next().expect("each accepted partition has a result")),
                };
                parts.push(partition(requested, index, result));
                position += 1;
            }
            topic(requested, parts)
        };
        self.topics.iter().map(of).collect()
    }

    /// Returns the total number of partitions.
    pub(super) fn partitions(&self) -> usize {
        self.partitions
    }
}

/// The positions of partitions in a request, for detecting duplicates.
#[derive(Debug, Default)]
pub(super) struct Seen {
    /// Assigns a number to each topic. Unknown topics are distinguished by name.
    topics: SortedMap<(TopicId, String), usize>,
    /// The number of the current topic.
    topic: usize,
    positions: SortedMap<(usize, i32), usize>,
}

impl Seen {
    /// Makes `topic` the current topic.
    pub(super) fn begin(&mut self, topic: &Topic) {
        let name = if topic.id == NO_TOPIC { topic.name.clone() } else { String::new() };
        let next = self.topics.len();
        self.topic = *self.topics.entry((topic.id, name)).or_insert(next);
    }

    /// Records a partition at this position. Returns its previous position if it is a duplicate.
    pub(super) fn note(&mut self, partition: i32, position: usize) -> Option<usize> {
        self.positions.insert((self.topic, partition), position)
    }
}

/// Resolves and authorizes a topic that a request identifies by name.
pub(super) fn requested_topic(
    authorizer: Authorizer<'_>,
    incoming: &IncomingRequest<'_>,
    name: impl Into<String>,
    partitions: PartitionIndexes,
) -> Topic {
    let name = name.into();
    let is_denied = !is_topic_permitted(authorizer, incoming, &name);
    let topic = if is_denied { None } else { authorizer.state.catalog.by_name(&name) };
    Topic { id: topic.map_or(NO_TOPIC, |topic| topic.id), name, is_unknown_id: false, is_denied, partitions }
}

/// Resolves and authorizes a topic that a request identifies by id.
pub(super) fn requested_topic_by_id(
    authorizer: Authorizer<'_>,
    incoming: &IncomingRequest<'_>,
    id: TopicId,
    partitions: PartitionIndexes,
) -> Topic {
    let topic = authorizer.state.catalog.visible(id);
    let is_denied = topic.is_some_and(|topic| !is_topic_permitted(authorizer, incoming, &topic.name));
    Topic { name: String::new(), id, is_unknown_id: topic.is_none(), is_denied, partitions }
}
