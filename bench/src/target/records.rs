//! The records of one request, in one buffer that is used again.

use ringmain_wire::batch::BatchBuilder;
use ringmain_wire::ids::TimestampMs;
use ringmain_wire::trace_context::{TRACEPARENT, TRACEPARENT_BYTES};

/// What the header `traceparent` takes in a batch.
const HEADER_BYTES: usize = TRACEPARENT.len() + TRACEPARENT_BYTES + 2;

/// Records for one partition, in order.
#[derive(Clone, Debug, Default)]
pub struct Records {
    bytes: Vec<u8>,
    spans: Vec<Span>,
    /// One for each record, or none at all.
    parents: Vec<[u8; TRACEPARENT_BYTES]>,
}

#[derive(Clone, Copy, Debug)]
struct Span {
    timestamp: TimestampMs,
    /// Where its key begins.
    start: usize,
    key_bytes: Option<usize>,
    value_bytes: usize,
}

/// A record that is to be written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Record<'a> {
    /// The time at which it was made.
    pub timestamp: TimestampMs,
    /// Its key, if it has one.
    pub key: Option<&'a [u8]>,
    /// Its value.
    pub value: &'a [u8],
}

impl Records {
    /// Appends a record whose value is `head` and, behind it, `body`.
    pub fn push(&mut self, timestamp: TimestampMs, key: Option<&[u8]>, head: &[u8], body: &[u8]) {
        let start = self.bytes.len();
        self.bytes.extend_from_slice(key.unwrap_or_default());
        self.bytes.extend_from_slice(head);
        self.bytes.extend_from_slice(body);
        let (key_bytes, value_bytes) = (key.map(<[u8]>::len), head.len() + body.len());
        self.spans.push(Span { timestamp, start, key_bytes, value_bytes });
    }

    /// Gives the last record a header `traceparent`. All records have one, or none has.
    pub fn push_parent(&mut self, value: [u8; TRACEPARENT_BYTES]) {
        self.parents.push(value);
    }

    /// Bytes of all headers.
    pub fn header_bytes(&self) -> usize {
        self.parents.len() * HEADER_BYTES
    }

    /// Appends all records to a batch, with their headers.
    pub fn append_to(&self, batch: &mut BatchBuilder) {
        for (index, Record { timestamp, key, value }) in self.iter().enumerate() {
            let header = self.parents.get(index).map(|parent| (TRACEPARENT.as_bytes(), Some(&parent[..])));
            batch.append(timestamp, key, Some(value), header.as_slice());
        }
    }

    /// Forgets all records and keeps the room.
    pub fn clear(&mut self) {
        self.bytes.clear();
        self.spans.clear();
        self.parents.clear();
    }

    /// How many there are.
    pub fn len(&self) -> usize {
        self.spans.len()
    }

    /// Whether there is none.
    pub fn is_empty(&self) -> bool {
        self.spans.is_empty()
    }

    /// Bytes of all keys and values.
    pub fn payload_bytes(&self) -> usize {
        self.bytes.len()
    }

    /// The records in order.
    pub fn iter(&self) -> impl ExactSizeIterator<Item = Record<'_>> {
        self.spans.iter().map(|span| {
            let value_start = span.start + span.key_bytes.unwrap_or(0);
            Record {
                timestamp: span.timestamp,
                key: span.key_bytes.map(|_| &self.bytes[span.start..value_start]),
                value: &self.bytes[value_start..value_start + span.value_bytes],
            }
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn records_come_back_as_they_were_put_in() {
        let mut records = Records::default();
        records.push(TimestampMs(1), Some(b"key"), b"head", b"-body");
        records.push(TimestampMs(2), None, b"", b"");
        records.push(TimestampMs(3), Some(b""), b"x", b"");
        let found: Vec<Record<'_>> = records.iter().collect();
        let wanted = [
            Record { timestamp: TimestampMs(1), key: Some(b"key"), value: b"head-body" },
            Record { timestamp: TimestampMs(2), key: None, value: b"" },
            Record { timestamp: TimestampMs(3), key: Some(b""), value: b"x" },
        ];
        assert_eq!(found, wanted);
        assert_eq!((records.len(), records.payload_bytes()), (3, 13));
        records.clear();
        assert!(records.is_empty() && records.iter().next().is_none());
    }
}
