//! What operators decide on about groups, under Kafka's own names.

use core::time::Duration;

use super::offsets_topic::TEXT_BYTES_MAX;

/// Settings of all coordinators of a node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupSettings {
    /// How long a group that was empty waits for further members before its first generation
    /// (`group.initial.rebalance.delay.ms`); each newcomer begins this anew.
    pub initial_rebalance_delay: Duration,
    /// Shortest session timeout that a member may ask for (`group.min.session.timeout.ms`).
    pub session_timeout_min: Duration,
    /// Longest one (`group.max.session.timeout.ms`).
    pub session_timeout_max: Duration,
    /// How often members of the consumer protocol are to say that they live (`group.consumer.heartbeat.interval.ms`).
    pub consumer_heartbeat_every: Duration,
    /// After so much silence they count as gone (`group.consumer.session.timeout.ms`).
    pub consumer_session_timeout: Duration,
    /// Most members of a group (`group.max.size`).
    pub members_max: usize,
    /// Longest metadata of a committed offset (`offset.metadata.max.bytes`); Kafka counts UTF-16 characters, whatever the name says.
    pub offset_metadata_bytes_max: usize,
    /// How long offsets are kept that nobody needs (`offsets.retention.minutes`).
    pub offsets_retention: Duration,
    /// How often such offsets are looked for (`offsets.retention.check.interval.ms`).
    pub offsets_retention_check: Duration,
}

/// Times of the consumer protocol that a group has for itself, where it has any.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct OwnTimes {
    /// How often its members are to say that they live (`consumer.heartbeat.interval.ms`).
    pub heartbeat_every: Option<Duration>,
    /// After so much silence they count as gone (`consumer.session.timeout.ms`).
    pub session_timeout: Option<Duration>,
}

impl GroupSettings {
    /// Whether an offset may be committed with that metadata.
    pub fn takes_metadata(&self, metadata: &str) -> bool {
        let is_short = metadata.len() <= self.offset_metadata_bytes_max;
        metadata.len() <= TEXT_BYTES_MAX
            && (is_short || metadata.encode_utf16().count() <= self.offset_metadata_bytes_max)
    }

    /// How often members of the consumer protocol are to say that they live, and after how much silence they count as gone, in a group
    /// with these times.
    pub fn consumer_times(&self, own: OwnTimes) -> (Duration, Duration) {
        let session_timeout = own.session_timeout.unwrap_or(self.consumer_session_timeout);
        let heartbeat_every = own.heartbeat_every.unwrap_or(self.consumer_heartbeat_every);
        // One of both may be the node's, and be made for another one.
        let is_in_time = heartbeat_every < session_timeout;
        (if is_in_time { heartbeat_every } else { session_timeout / 3 }, session_timeout)
    }
}

impl Default for GroupSettings {
    /// Kafka's own values, but for a number of members that has an end.
    fn default() -> Self {
        Self {
            initial_rebalance_delay: Duration::from_secs(3),
            session_timeout_min: Duration::from_secs(6),
            session_timeout_max: Duration::from_secs(30 * 60),
            consumer_heartbeat_every: Duration::from_secs(5),
            consumer_session_timeout: Duration::from_secs(45),
            members_max: 10_000,
            offset_metadata_bytes_max: 4096,
            offsets_retention: Duration::from_secs(7 * 24 * 60 * 60),
            offsets_retention_check: Duration::from_secs(10 * 60),
        }
    }
}
