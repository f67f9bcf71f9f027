//! The topics and partitions of a request, which most answers repeat in its order.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};

use ringmain_wire::ids::{LeaderEpoch, PartitionId, PartitionIndex, TopicId};
use ringmain_wire::kafka::ErrorCode as KafkaError;

use super::Asked;
use super::brokers::Broker;
use super::nearest::Server;
use super::needs::is_topic_permitted;
use crate::host::ShardHost;

/// Kafka's id of no topic. None here has it, so what is asked of it is refused where topics are looked up.
pub(super) const NO_TOPIC: TopicId = TopicId([0; 16]);
/// What is said of a topic that the client may not do something with.
pub(super) const DENIED: KafkaError = KafkaError::TopicAuthorizationFailed;

/// Topics in the order of a request.
#[derive(Debug, Default)]
pub(super) struct Topics {
    topics: Vec<Topic>,
    /// How many partitions they are.
    partitions: usize,
    /// Partitions that nobody is asked about, by their place among all of the request.
    refused: BTreeMap<usize, PartRefused>,
    /// Places of batches that stand behind one that was refused.
    behind_refused: BTreeSet<usize>,
    /// The brokers that lead some of those, each once.
    leaders: Vec<Broker>,
    /// Of a fetch: who serves each partition that is not refused, where that is not always its leader.
    pub(super) servers: Vec<Server>,
}

/// What the client is told of a partition that nobody is asked about.
#[derive(Clone, Copy, Debug)]
pub(super) struct PartRefused {
    pub(super) code: KafkaError,
    /// Who leads it, and the epoch in which that one does, so that the client can go there at once (KIP-951); -1 where that is
    /// not known, or not why it was refused.
    pub(super) leader: (i32, i32),
}

/// What stands more than once among `named`. Kafka refuses that: two orders for the same thing may contradict each other.
pub(super) fn duplicates<T: Ord>(named: impl IntoIterator<Item = T>) -> BTreeSet<T> {
    let mut seen = BTreeSet::new();
    let mut twice = BTreeSet::new();
    for name in named {
        if let Some(before) = seen.replace(name) {
            twice.insert(before);
        }
    }
    twice
}

/// One of them.
#[derive(Debug)]
pub(super) struct Topic {
    /// Empty in versions that name topics by id.
    pub(super) name: String,
    /// As the client gave it, or as the topic of that name has it here.
    pub(super) id: TopicId,
    /// The id is the client's, and no topic here has it.
    pub(super) is_unknown_id: bool,
    /// The client may not do with it what it has asked for: it is not told whether there is such a topic.
    pub(super) is_denied: bool,
    /// Indexes of its partitions, as the client gave them.
    pub(super) partitions: Vec<i32>,
}

impl Topic {
    /// One of which the client is told nothing.
    pub(super) fn unknown(name: &str, partitions: Vec<i32>) -> Self {
        Self { name: name.to_owned(), id: NO_TOPIC, is_unknown_id: false, is_denied: false, partitions }
    }

    /// The partition that an index stands for. One that no topic can have is refused where partitions are looked up.
    pub(super) fn partition(&self, index: i32) -> PartitionId {
        PartitionId::new(self.id, PartitionIndex(index.cast_unsigned()))
    }

    /// Its name, for an answer.
    pub(super) fn told_name(&self) -> Cow<'_, str> {
        Cow::Borrowed(&self.name)
    }
}

impl Topics {
    /// Those of a request, in its order.
    pub(super) fn new(topics: impl Iterator<Item = Topic>) -> Self {
        let mut all = Self::default();
        topics.for_each(|topic| all.push(topic));
        all
    }

    /// The next one of the request.
    pub(super) fn push(&mut self, topic: Topic) {
        let first = self.partitions;
        self.partitions += topic.partitions.len();
        if topic.is_denied {
            (first..self.partitions).for_each(|place| self.refuse(place, DENIED));
        }
        self.topics.push(topic);
    }

    /// Each topic, in the order of the request.
    pub(super) fn iter(&self) -> impl Iterator<Item = &Topic> {
        self.topics.iter()
    }

    /// Nobody is asked about the partition at this place among all of the request.
    pub(super) fn refuse(&mut self, place: usize, code: KafkaError) {
        if !self.is_denied(place) {
            self.refused.insert(place, PartRefused { code, leader: (-1, -1) });
        }
    }

    /// Whether the client may not do that with the partition at this place: it hears of no other reason.
    fn is_denied(&self, place: usize) -> bool {
        self.refused.get(&place).is_some_and(|refused| refused.code == DENIED)
    }

    /// Nobody is asked about the partitions of topics that are not known here.
    pub(super) fn refuse_unknown(&mut self, code: KafkaError) {
        let mut place = 0;
        for topic in &self.topics {
            let next = place + topic.partitions.len();
            if topic.id == NO_TOPIC && !topic.is_denied {
                let refused = PartRefused { code, leader: (-1, -1) };
                self.refused.extend((place..next).map(|place| (place, refused)));
            }
            place = next;
        }
    }

    /// The same because another broker leads it, if anybody does.
    pub(super) fn refuse_for(&mut self, place: usize, leader: Option<(&Broker, LeaderEpoch)>) {
        if self.is_denied(place) {
            return;
        }
        let code = KafkaError::NotLeaderOrFollower;
        let known = leader.filter(|(_, epoch)| *epoch >= LeaderEpoch(0));
        let leader = known.map_or((-1, -1), |(broker, epoch)| (broker.id, epoch.get()));
        self.refused.insert(place, PartRefused { code, leader });
        if let Some((broker, _)) = known
            && !self.leaders.contains(broker)
        {
            self.leaders.push(broker.clone());
        }
    }

    /// The brokers that lead what was refused for that reason.
    pub(super) fn leaders(&self) -> impl Iterator<Item = &Broker> {
        self.leaders.iter()
    }

    /// Whether nobody is asked about the partition at this place.
    pub(super) fn is_refused(&self, place: usize) -> bool {
        self.refused.contains_key(&place)
    }

    /// The batch at this place stands behind one that was refused.
    pub(super) fn note_behind_refused(&mut self, place: usize) {
        self.behind_refused.insert(place);
    }

    /// Whether it does.
    pub(super) fn is_behind_refused(&self, place: usize) -> bool {
        self.behind_refused.contains(&place)
    }

    /// What was asked of each partition, in the order of the request, but for those that are refused.
    pub(super) fn accepted<P>(&self, asked: impl Iterator<Item = P>) -> Vec<P> {
        let accepted = asked.enumerate().filter(|&(place, _)| !self.is_refused(place));
        accepted.map(|(_, part)| part).collect()
    }

    /// Answers for each topic, made of those for its partitions. Results of the accepted ones come in the order of the
    /// request; in place of that of a refused one stands why it was.
    pub(super) fn answers<'a, R, P, T>(
        &'a self,
        results: impl IntoIterator<Item = R>,
        partition: impl Fn(&'a Topic, i32, Result<R, PartRefused>) -> P,
        topic: impl Fn(&'a Topic, Vec<P>) -> T,
    ) -> Vec<T> {
        let mut results = results.into_iter();
        let mut place = 0;
        let of = |asked: &'a Topic| {
            let mut parts = Vec::with_capacity(asked.partitions.len());
            for &index in &asked.partitions {
                let result = match self.refused.get(&place) {
                    Some(&refused) => Err(refused),
                    None => Ok(results.next().expect("each accepted partition has a result")),
                };
                parts.push(partition(asked, index, result));
                place += 1;
            }
            topic(asked, parts)
        };
        self.topics.iter().map(of).collect()
    }

    /// How many partitions they are.
    pub(super) fn partitions(&self) -> usize {
        self.partitions
    }
}

/// Where partitions stand in a request, to find those that it names more than once.
#[derive(Debug, Default)]
pub(super) struct Seen {
    /// Topics by number. Those that are not known here differ by their names.
    topics: BTreeMap<(TopicId, String), usize>,
    /// The one that is being looked at.
    topic: usize,
    places: BTreeMap<(usize, i32), usize>,
}

impl Seen {
    /// What follows is of this topic.
    pub(super) fn begin(&mut self, topic: &Topic) {
        let name = if topic.id == NO_TOPIC { topic.name.clone() } else { String::new() };
        let next = self.topics.len();
        self.topic = *self.topics.entry((topic.id, name)).or_insert(next);
    }

    /// A partition stands at this place. Gives where it did before.
    pub(super) fn note(&mut self, partition: i32, place: usize) -> Option<usize> {
        self.places.insert((self.topic, partition), place)
    }
}

/// A topic as a request names it.
pub(super) fn asked_topic(
    host: &ShardHost,
    asked: &Asked<'_>,
    name: impl Into<String>,
    partitions: Vec<i32>,
) -> Topic {
    let name = name.into();
    let is_denied = !is_topic_permitted(host, asked, &name);
    let topic = if is_denied { None } else { host.state.catalog.by_name(&name) };
    Topic { id: topic.map_or(NO_TOPIC, |topic| topic.id), name, is_unknown_id: false, is_denied, partitions }
}

/// The same in versions that name topics by id.
pub(super) fn asked_topic_id(
    host: &ShardHost,
    asked: &Asked<'_>,
    id: TopicId,
    partitions: Vec<i32>,
) -> Topic {
    let topic = host.state.catalog.by_id(id);
    let is_denied = topic.is_some_and(|topic| !is_topic_permitted(host, asked, &topic.name));
    Topic { name: String::new(), id, is_unknown_id: topic.is_none(), is_denied, partitions }
}
