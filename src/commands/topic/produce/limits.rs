//! A topic's batch size limit, and the error message for records that exceed it.

use ringmain_client::ProduceRecord;
use ringmain_metadata::config::{MAX_MESSAGE_BYTES_DEFAULT, MAX_MESSAGE_BYTES_LIMIT};
use ringmain_wire::batch::HEADER_BYTES;
use ringmain_wire::native::errors::ErrorCode;
use ringmain_wire::native::messages::TopicDescription;

use crate::failure::Failure;

/// A generous estimate of the size of a one-record batch, excluding key, value and headers.
const BATCH_OVERHEAD_BYTES: usize = 256;

/// `max.message.bytes` of a topic.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct BatchLimit {
    bytes: u32,
}

impl BatchLimit {
    /// Returns the limit of a topic.
    pub(super) fn of(topic: &TopicDescription) -> Self {
        let set = topic.configs.iter().find(|entry| entry.key == "max.message.bytes");
        let bytes = set.and_then(|entry| entry.value.parse().ok());
        Self { bytes: bytes.unwrap_or(MAX_MESSAGE_BYTES_DEFAULT).min(MAX_MESSAGE_BYTES_LIMIT) }
    }

    /// Returns how many bytes of uncompressed records fit in a batch.
    pub(super) const fn records_bytes_max(self) -> usize {
        (self.bytes as usize).saturating_sub(BATCH_OVERHEAD_BYTES)
    }

    /// Returns whether an uncompressed record of `bytes` bytes is sure not to fit.
    pub(super) const fn is_exceeded_by(self, bytes: usize) -> bool {
        HEADER_BYTES + bytes > self.bytes as usize
    }

    /// Returns the failure for a line whose record of `bytes` bytes is too large for `topic`.
    pub(super) fn too_large(self, topic: &str, line: u64, bytes: usize) -> Failure {
        let message = format!(
            "line {line} has {bytes} bytes, too many for a batch of topic {topic}, whose max.message.bytes is {}",
            self.bytes
        );
        let failure = Failure::failed(ErrorCode::MessageTooLarge.name(), message);
        let enough = bytes.saturating_add(BATCH_OVERHEAD_BYTES);
        if enough > MAX_MESSAGE_BYTES_LIMIT as usize {
            return failure
                .hint(format!("no topic takes more than {MAX_MESSAGE_BYTES_LIMIT}; send it in parts"));
        }
        let enough = enough.max(self.bytes as usize);
        failure.hint(format!("raise it with: ringmain topic alter {topic} --set max.message.bytes={enough}"))
    }
}

/// Returns the size of a record's key, value and headers.
pub(super) fn record_bytes(record: &ProduceRecord<'_>) -> usize {
    let field = |field: Option<&[u8]>| field.map_or(0, <[u8]>::len);
    let headers: usize = record.headers.iter().map(|&(name, value)| name.len() + field(value)).sum();
    field(record.key) + field(record.value) + headers
}

#[cfg(test)]
mod tests {
    use ringmain_wire::ids::TimestampMs;
    use ringmain_wire::native::messages::ConfigEntry;

    use super::*;

    #[test]
    fn the_limit_is_the_topics_or_the_default() {
        let mut topic = TopicDescription::default();
        assert_eq!(BatchLimit::of(&topic), BatchLimit { bytes: MAX_MESSAGE_BYTES_DEFAULT });
        topic.configs.push(ConfigEntry { key: "max.message.bytes".to_owned(), value: "2000".to_owned() });
        assert_eq!(BatchLimit::of(&topic), BatchLimit { bytes: 2000 });
        assert_eq!(BatchLimit { bytes: 1 }.records_bytes_max(), 0);
    }

    #[test]
    fn a_record_that_is_too_large_is_named_with_the_limit_and_how_to_raise_it() {
        let limit = BatchLimit { bytes: 2000 };
        let reported = Failure::failed(
            "message_too_large",
            "line 7 has 3000000 bytes, too many for a batch of topic orders, whose max.message.bytes is 2000",
        );
        let reported =
            reported.hint("raise it with: ringmain topic alter orders --set max.message.bytes=3000256");
        assert_eq!(limit.too_large("orders", 7, 3_000_000), reported);
        let reported = Failure::failed(
            "message_too_large",
            "line 1 has 16777216 bytes, too many for a batch of topic orders, whose max.message.bytes is 2000",
        );
        let reported = reported.hint("no topic takes more than 16777216; send it in parts");
        assert_eq!(limit.too_large("orders", 1, 16_777_216), reported);
    }

    #[test]
    fn a_record_is_as_long_as_all_its_bytes() {
        let record = ProduceRecord {
            partition: None,
            timestamp: Some(TimestampMs(1)),
            key: Some(b"ab"),
            value: None,
            headers: &[(b"name", Some(b"v")), (b"n", None)],
        };
        assert_eq!(record_bytes(&record), 8);
    }
}
