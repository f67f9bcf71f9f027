//! Topics that a consumer reads in full: partitions added to them are assigned automatically.

use core::time::Duration;
use std::sync::Arc;

use ringmain_wire::collections::SortedMap;
use ringmain_wire::ids::{PartitionIndex, TopicId};

use super::{ClientCore, ConsumerKey, Topic};

/// How often followed topics are checked for new partitions. A reader may wait this long for their first records.
const PARTITION_CHECK_INTERVAL: Duration = Duration::from_secs(5);

/// The topics that consumers of one client follow.
#[derive(Debug, Default)]
pub(super) struct FollowedTopics {
    topics: SortedMap<(ConsumerKey, TopicId), FollowedTopic>,
    refresh_at: Duration,
}

#[derive(Debug)]
struct FollowedTopic {
    name: Arc<str>,
    /// The number of partitions already handled, whether or not the consumer reads them.
    partitions: u32,
}

impl FollowedTopics {
    /// Returns the time of the next check.
    pub(super) fn deadline(&self) -> Option<Duration> {
        (!self.topics.is_empty()).then_some(self.refresh_at)
    }

    /// Removes the topics of a closed consumer.
    pub(super) fn handle_closed(&mut self, consumer: ConsumerKey) {
        self.topics.retain(|&(key, _), _| key != consumer);
    }
}

impl ClientCore {
    /// Automatically reads, from their first record, all partitions beyond those that `topic` has in the given metadata.
    pub fn follow(&mut self, now: Duration, consumer: ConsumerKey, topic: &Topic) {
        if self.following.topics.is_empty() {
            self.following.refresh_at = now.saturating_add(PARTITION_CHECK_INTERVAL);
        }
        let followed = FollowedTopic { name: Arc::clone(&topic.name), partitions: topic.partitions() };
        self.following.topics.insert((consumer, topic.id), followed);
        // The cached metadata may already be newer.
        self.assign_added();
    }

    /// Stops assigning partitions that are added to a topic.
    pub(crate) fn unfollow(&mut self, consumer: ConsumerKey, topic: TopicId) {
        self.following.topics.remove(&(consumer, topic));
    }

    /// Marks the metadata of followed topics as stale if a check is due.
    pub(super) fn check_added_partitions(&mut self, now: Duration) {
        if self.following.deadline().is_some_and(|due| due <= now) {
            self.following.refresh_at = now.saturating_add(PARTITION_CHECK_INTERVAL);
            for followed in self.following.topics.values() {
                self.cluster.mark_stale(&followed.name);
            }
        }
    }

    /// Assigns newly discovered partitions. A deleted topic is no longer followed, even if another topic takes its name.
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
