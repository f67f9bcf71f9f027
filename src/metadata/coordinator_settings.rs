//! The operator's settings for consumer groups, under Kafka's names.

use core::time::Duration;

use super::offsets_topic::TEXT_BYTES_MAX;

/// Settings of all coordinators of a node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupSettings {
    /// How long a previously empty group waits for further members before its first generation (`group.initial.rebalance.delay.ms`). Each
    /// new member restarts the delay.
    pub initial_rebalance_delay: Duration,
    /// The minimum session timeout that a member may request (`group.min.session.timeout.ms`).
    pub session_timeout_min: Duration,
    /// The maximum session timeout that a member may request (`group.max.session.timeout.ms`).
    pub session_timeout_max: Duration,
    /// The heartbeat interval of consumer protocol members (`group.consumer.heartbeat.interval.ms`).
    pub consumer_heartbeat_every: Duration,
    /// The session timeout of consumer protocol members (`group.consumer.session.timeout.ms`).
    pub consumer_session_timeout: Duration,
    /// The maximum number of members of a group (`group.max.size`).
    pub members_max: usize,
    /// The maximum length of a committed offset's metadata (`offset.metadata.max.bytes`). Despite the name, Kafka counts UTF-16 characters.
    pub offset_metadata_bytes_max: usize,
    /// How long unused offsets are kept (`offsets.retention.minutes`). By default that is longer than records are, or a group that
    /// stops would be forgotten just before it loses them.
    pub offsets_retention: Duration,
    /// The interval between checks for expired offsets (`offsets.retention.check.interval.ms`).
    pub offsets_retention_check: Duration,
}

/// A group's overrides of the consumer protocol's timing settings.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct OwnTimes {
    /// The heartbeat interval (`consumer.heartbeat.interval.ms`).
    pub heartbeat_every: Option<Duration>,
    /// The session timeout (`consumer.session.timeout.ms`).
    pub session_timeout: Option<Duration>,
}

impl GroupSettings {
    /// Returns whether an offset may be committed with this metadata.
    pub fn accepts_metadata(&self, metadata: &str) -> bool {
        let is_short = metadata.len() <= self.offset_metadata_bytes_max;
        metadata.len() <= TEXT_BYTES_MAX
            && (is_short || metadata.encode_utf16().count() <= self.offset_metadata_bytes_max)
    }

    /// Returns the heartbeat interval and session timeout of consumer protocol members in a group with the overrides `own`.
    pub fn consumer_times(&self, own: OwnTimes) -> (Duration, Duration) {
        let session_timeout = own.session_timeout.unwrap_or(self.consumer_session_timeout);
        let heartbeat_every = own.heartbeat_every.unwrap_or(self.consumer_heartbeat_every);
        // If only one of the two is overridden, it may not fit the node's default for the other.
        let is_in_time = heartbeat_every < session_timeout;
        (if is_in_time { heartbeat_every } else { session_timeout / 3 }, session_timeout)
    }
}

impl Default for GroupSettings {
    /// Returns Kafka's defaults, except that the number of members is limited.
    fn default() -> Self {
        Self {
            initial_rebalance_delay: Duration::from_secs(3),
            session_timeout_min: Duration::from_secs(6),
            session_timeout_max: Duration::from_secs(30 * 60),
            consumer_heartbeat_every: Duration::from_secs(5),
            consumer_session_timeout: Duration::from_secs(45),
            members_max: 10_000,
            offset_metadata_bytes_max: 4096,
            offsets_retention: Duration::from_secs(30 * 24 * 60 * 60),
            offsets_retention_check: Duration::from_secs(10 * 60),
        }
    }
}
