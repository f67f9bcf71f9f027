//! Where a dead letter comes from, as headers behind its own.

use ringmain_wire::ids::{Offset, PartitionIndex, TimestampMs};

use crate::core::Record;

const NAMES: [&str; 6] = [
    "dead-letter.topic",
    "dead-letter.partition",
    "dead-letter.offset",
    "dead-letter.timestamp",
    "dead-letter.group",
    "dead-letter.reason",
];

/// A longer reason is cut off.
const REASON_BYTES_MAX: usize = 1024;

/// Where a dead letter was, and who gave up on it why. Each field is a header of text, named `dead-letter.` and the field's name.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Provenance {
    /// The topic that it was read from.
    pub topic: String,
    /// Its partition there.
    pub partition: PartitionIndex,
    /// Its offset there.
    pub offset: Offset,
    /// Its time there.
    pub timestamp: TimestampMs,
    /// The group that gave up on it.
    pub group: String,
    /// Why: the first 1,024 bytes.
    pub reason: String,
}

impl Provenance {
    /// What a dead letter says of itself; of the last time, if it was given up more than once. `None` for any other record.
    pub fn of(letter: &Record) -> Option<Self> {
        let [topic, partition, offset, timestamp, group, reason] = NAMES.map(|wanted| {
            let (_, value) = letter.headers.iter().rfind(|(name, _)| name == wanted.as_bytes())?;
            str::from_utf8(value.as_deref()?).ok()
        });
        Some(Self {
            topic: topic?.to_owned(),
            partition: PartitionIndex(partition?.parse().ok()?),
            offset: Offset(offset?.parse().ok()?),
            timestamp: TimestampMs(timestamp?.parse().ok()?),
            group: group?.to_owned(),
            reason: reason?.to_owned(),
        })
    }

    /// The headers that a record gains.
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
    fn a_letter_tells_of_the_last_time_and_a_long_reason_ends_between_characters() {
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
        let letter = bury(order, "billing", "no such customer");
        let expected = Provenance {
            topic: "orders".into(),
            partition: PartitionIndex(3),
            offset: Offset(41),
            timestamp: TimestampMs(1_000),
            group: "billing".into(),
            reason: "no such customer".into(),
        };
        assert_eq!(Provenance::of(&letter), Some(expected));
        let again = Provenance::of(&bury(letter, "retries", &"€".repeat(400))).unwrap();
        assert_eq!((&again.topic[..], &again.group[..], again.reason), ("dead", "retries", "€".repeat(341)));
    }
}
