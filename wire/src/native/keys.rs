//! Messages about key indexes and schedules.

use rkyv::{Archive, Deserialize, Serialize};

use super::messages::bodies;
use crate::conditions::{DELIVER_AT, EXPECT_KEY_OFFSET, is_condition};
use crate::ids::PartitionId;

bodies! {
    /// Request of [`Api::LookupKey`](super::frame::Api::LookupKey).
    pub struct LookupRequest {
        /// The key's partition.
        pub partition: PartitionId,
        /// The key.
        pub key: Vec<u8>,
    }

    /// The response to a `LookupRequest`.
    pub struct LookupResponse {
        /// A batch with the key's latest record. Empty if the key is absent.
        pub batch: Vec<u8>,
    }

    /// The response of [`Api::KeyFeatures`](super::frame::Api::KeyFeatures), whose request is any partition of a topic.
    pub struct KeyFeatures {
        /// The topic checks conditions.
        pub has_conditions: bool,
        /// It has a key index.
        pub has_index: bool,
        /// Its records are schedules.
        pub has_schedules: bool,
    }

    /// The response of [`Api::KeyStatus`](super::frame::Api::KeyStatus), whose request is a partition.
    pub struct KeyStatus {
        /// The index is still being loaded, so the numbers are incomplete.
        pub is_loading: bool,
        /// The number of keys.
        pub keys: u64,
        /// The number of schedules that have not been delivered.
        pub pending: u64,
        /// For how long the oldest of them has been due.
        pub late_ms: u64,
        /// Why the index is unavailable, or why schedules are not delivered.
        pub problem: Option<String>,
    }
}

impl KeyFeatures {
    /// Returns the features without which a topic would ignore these record headers.
    pub fn needed_by<'a>(headers: impl Iterator<Item = &'a [u8]>) -> Self {
        headers.fold(Self::default(), |needed, name| Self {
            has_conditions: needed.has_conditions || is_condition(name),
            has_index: needed.has_index || name == EXPECT_KEY_OFFSET.as_bytes(),
            has_schedules: needed.has_schedules || name == DELIVER_AT.as_bytes(),
        })
    }

    /// Returns a setting that a topic with these features lacks.
    pub const fn lacks(&self, needed: &Self) -> Option<&'static str> {
        if needed.has_schedules && !self.has_schedules {
            Some("schedule.target=TOPIC")
        } else if needed.has_conditions && !self.has_conditions {
            Some("append.conditions=optional")
        } else if needed.has_index && !self.has_index {
            Some("key.index=true")
        } else {
            None
        }
    }
}
