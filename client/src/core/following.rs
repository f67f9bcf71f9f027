//! Topics that a consumer reads whole: partitions that are added to them are read, too.

use core::time::Duration;
use std::collections::BTreeMap;
use std::sync::Arc;

use ringmain_wire::ids::{PartitionIndex, TopicId};

use super::{ClientCore, ConsumerKey, Topic};

/// How often it is asked whether such a topic has more partitions: whoever reads it waits that long for their first records.
const ASKED_EVERY: Duration = Duration::from_secs(5);

/// The topics that consumers of one client follow.
#[derive(Debug, Default)]
pub(super) struct Following {
    topics: BTreeMap<(ConsumerKey, TopicId), Followed>,
    ask_at: Duration,
}

#[derive(Debug)]
struct Followed {
    name: Arc<str>,
    /// Those that the consumer was told to read, or not to.
    partitions: u32,
}

impl Following {
    /// When to ask again.
    pub(super) fn deadline(&self) -> Option<Duration> {
        (!self.topics.is_empty()).then_some(self.ask_at)
    }

    /// The consumer is no more.
    pub(super) fn handle_closed(&mut self, consumer: ConsumerKey) {
        self.topics.retain(|&(key, _), _| key != consumer);
    }
}

impl ClientCore {
    /// Reads partitions that are added to `topic` after it was as it is given here, from their first record on.
    pub fn follow(&mut self, now: Duration, consumer: ConsumerKey, topic: &Topic) {
        if self.following.topics.is_empty() {
            self.following.ask_at = now.saturating_add(ASKED_EVERY);
        }
        let followed = Followed { name: Arc::clone(&topic.name), partitions: topic.partitions() };
        self.following.topics.insert((consumer, topic.id), followed);
        // What is known may be newer.
        self.assign_added();
    }

    /// Reads no partitions that are added to a topic from now on.
    pub(crate) fn unfollow(&mut self, consumer: ConsumerKey, topic: TopicId) {
        self.following.topics.remove(&(consumer, topic));
    }

    /// Notes that topics which are followed have to be asked for, if it is time.
    pub(super) fn look_for_added(&mut self, now: Duration) {
        if self.following.deadline().is_some_and(|due| due <= now) {
            self.following.ask_at = now.saturating_add(ASKED_EVERY);
            for followed in self.following.topics.values() {
                self.cluster.handle_outdated(&followed.name);
            }
        }
    }

    /// Assigns partitions that have come to be known. A topic that is gone is followed no further, whatever has its name.
    pub(super) fn assign_added(&mut self) {
        let Self { following, cluster, consumers, .. } = self;
        following.topics.retain(|&(key, id), followed| {
            let Some(topic) = cluster.topic_by_id(id) else { return false };
            let Some(consumer) = consumers.get_mut(&key) else { return false };
            for index in followed.partitions..topic.partitions() {
                if let Ok(partition) = topic.partition(PartitionIndex(index)) {
                    consumer.assign_new(topic, partition);
                }
            }
            followed.partitions = followed.partitions.max(topic.partitions());
            true
        });
    }
}
