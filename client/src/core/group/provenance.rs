//! The origin of a dead letter, stored in headers appended to the record's own.

use ringmain_wire::ids::{Offset, PartitionIndex, TimestampMs};
use ringmain_wire::native::queues::dead_letter;

use crate::core::Record;

const NAMES: [&str; 6] = [
    "dead-letter.topic",
    "dead-letter.partition",
    "dead-letter.offset",
    "dead-letter.timestamp",
    "dead-letter.group",
    "dead-letter.reason",
];

/// Longer reasons are truncated.
const REASON_BYTES_MAX: usize = 1024;

/// Where a dead letter came from, which group failed to process it, and why. The fields are text headers: `dead-letter.*` from
/// [`DeadLetters`](crate::DeadLetters), or Kafka's `__dlq.errors.*` from a queue.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Provenance {
    /// The topic that it was read from.
    pub topic: String,
    /// Its original partition.
    pub partition: PartitionIndex,
    /// Its original offset.
    pub offset: Offset,
    /// Its original timestamp, or the dead letter's own if a queue wrote it.
    pub timestamp: TimestampMs,
    /// The group that failed to process it.
    pub group: String,
    /// The reason, truncated to 1,024 bytes.
    pub reason: String,
    /// How often a queue delivered it.
    pub delivery_count: Option<u16>,
}

impl Provenance {
    /// Parses a dead letter's headers, using the latest set if it was dead-lettered more than once. Returns `None` for any other record.
    pub fn of(envelope: &Record) -> Option<Self> {
        let position =
            |wanted: &str| envelope.headers.iter().rposition(|(name, _)| name == wanted.as_bytes());
        let text = |name: &str| str::from_utf8(envelope.headers[position(name)?].1.as_deref()?).ok();
        if position(dead_letter::TOPIC) > position(NAMES[0]) {
            return Some(Self {
                topic: text(dead_letter::TOPIC)?.to_owned(),
                partition: PartitionIndex(text(dead_letter::PARTITION)?.parse().ok()?),
                offset: Offset(text(dead_letter::OFFSET)?.parse().ok()?),
                timestamp: envelope.timestamp,
                group: text(dead_letter::GROUP)?.to_owned(),
                reason: text(dead_letter::MESSAGE).unwrap_or_default().to_owned(),
                delivery_count: text(dead_letter::DELIVERY_COUNT).and_then(|count| count.parse().ok()),
            });
        }
        let [topic, partition, offset, timestamp, group, reason] = NAMES.map(text);
        Some(Self {
            topic: topic?.to_owned(),
            partition: PartitionIndex(partition?.parse().ok()?),
            offset: Offset(offset?.parse().ok()?),
            timestamp: TimestampMs(timestamp?.parse().ok()?),
            group: group?.to_owned(),
            reason: reason?.to_owned(),
            delivery_count: None,
        })
    }

    /// Returns the headers to add to a record.
    pub(crate) fn headers(record: &Record, group: &str, mut reason: String) -> Vec<(&'static str, String)> {
        let end = (0..=REASON_BYTES_MAX).rfind(|&end| reason.is_char_boundary(end));
        reason.truncate(end.unwrap_or_default());
        let values = [
            record.topic.to_string(),
            record.partition.get().to_string(),
            record.offset.get().to_string(),
            record.timestamp.get().to_string(),
            group.to_owned(),
            reason,
        ];
        NAMES.into_iter().zip(values).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn bury(mut record: Record, group: &str, reason: &str) -> Record {
        let headers = Provenance::headers(&record, group, reason.to_owned());
        record.headers.extend(headers.into_iter().map(|(name, value)| (name.into(), Some(value.into()))));
        Record { topic: "dead".into(), offset: Offset(0), ..record }
    }

    #[test]
    fn a_letter_reports_of_the_last_time_and_a_long_reason_ends_between_characters() {
        let order = Record {
            topic: "orders".into(),
            partition: PartitionIndex(3),
            offset: Offset(41),
            timestamp: TimestampMs(1_000),
            key: None,
            value: None,
            headers: Vec::new(),
        };
        assert_eq!(Provenance::of(&order), None);
        let envelope = bury(order, "billing", "no such customer");
        let expected = Provenance {
            topic: "orders".into(),
            partition: PartitionIndex(3),
            offset: Offset(41),
            timestamp: TimestampMs(1_000),
            group: "billing".into(),
            reason: "no such customer".into(),
            delivery_count: None,
        };
        assert_eq!(Provenance::of(&envelope), Some(expected));
        let again = Provenance::of(&bury(envelope, "retries", &"€".repeat(400))).unwrap();
        assert_eq!((&again.topic[..], &again.group[..], again.reason), ("dead", "retries", "€".repeat(341)));
    }
}
