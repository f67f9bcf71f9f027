//! The settings and limits of `__consumer_offsets`.

use ringmain_access::internal_topics::OFFSETS_TOPIC;
use ringmain_wire::native::messages::ConfigEntry;

use super::controller::CreateTopic;

/// The largest batch, in bytes: the topic's `max.message.bytes` must be no less.
pub const BATCH_BYTES_MAX: usize = 16 * 1024 * 1024;

/// The maximum length of a string in a record, in bytes.
pub const TEXT_BYTES_MAX: usize = i16::MAX as usize;

/// The number of partitions, as in Kafka.
const PARTITIONS: u32 = 50;

/// The segment size, as in Kafka. The newest segment is not compacted.
const SEGMENT_BYTES: u64 = 100 << 20;

/// Returns the request that creates the offsets topic.
pub fn offsets_topic() -> CreateTopic {
    let config = |key: &str, value: String| ConfigEntry { key: key.to_owned(), value };
    CreateTopic {
        name: OFFSETS_TOPIC.to_owned(),
        partitions: PARTITIONS,
        // The number of nodes, up to the default.
        replication_factor: 0,
        configs: vec![
            config("cleanup.policy", "compact".to_owned()),
            config("compression.type", "producer".to_owned()),
            config("max.message.bytes", BATCH_BYTES_MAX.to_string()),
            config("segment.bytes", SEGMENT_BYTES.to_string()),
        ],
        validate_only: false,
        assignment: None,
    }
}
