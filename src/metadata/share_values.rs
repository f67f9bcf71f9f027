//! The parsed values of [share group settings](crate::share_settings), which the catalog holds.

use core::time::Duration;

/// The parsed settings of a share group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ShareSettings {
    /// Where the group begins.
    pub offset_reset: OffsetReset,
    /// Records of open and aborted transactions are not delivered.
    pub read_committed: bool,
    /// How long a worker holds a record.
    pub lock_duration: Duration,
    /// The most deliveries of one record.
    pub delivery_limit: u16,
    /// The most records of a partition that are delivered and unfinished.
    pub locks_max: usize,
    /// Workers may renew their locks.
    pub may_renew: bool,
    /// How often members send heartbeats.
    pub heartbeat_interval: Duration,
    /// The time without heartbeats after which a member is removed.
    pub session_timeout: Duration,
    /// How redeliveries are delayed.
    pub backoff: BackoffMode,
    /// The delay before the first redelivery.
    pub backoff_delay: Duration,
    /// The longest delay.
    pub backoff_delay_max: Duration,
    /// The topic for rejected and exhausted records, in place of each topic's default one.
    pub dead_letter_topic: Option<String>,
    /// A dead letter has the record's key, value and headers.
    pub copies_record: bool,
    /// Whether a record waits until the earlier ones with its key are finished.
    pub orders_by_key: bool,
    /// The most records in a response, whatever the worker asks for.
    pub records_max: Option<u32>,
}

/// Where a share group begins in a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OffsetReset {
    /// At the start of the log.
    Earliest,
    /// At the end of the log.
    Latest,
    /// At the first record that is at most this old. Its milliseconds fit into an `i64`.
    ByDuration(Duration),
}

/// How redeliveries are delayed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BackoffMode {
    /// A released record is available at once.
    Off,
    /// Every delay is the same.
    Fixed,
    /// The delay doubles with each delivery.
    Exponential,
}

impl Default for ShareSettings {
    fn default() -> Self {
        Self {
            offset_reset: OffsetReset::Earliest,
            read_committed: true,
            lock_duration: Duration::from_secs(30),
            delivery_limit: 5,
            locks_max: 2_000,
            may_renew: true,
            heartbeat_interval: Duration::from_secs(5),
            session_timeout: Duration::from_secs(45),
            backoff: BackoffMode::Exponential,
            backoff_delay: Duration::from_secs(2),
            backoff_delay_max: Duration::from_secs(60),
            dead_letter_topic: None,
            copies_record: true,
            orders_by_key: false,
            records_max: None,
        }
    }
}
