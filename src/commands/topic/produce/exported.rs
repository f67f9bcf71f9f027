//! Records that were read from JSON, and how to recognize the output of `topic consume --format json`.

use ringmain_client::ProduceRecord;
use ringmain_wire::ids::{PartitionIndex, TimestampMs};
use serde::Deserialize;
use serde::de::IgnoredAny;

/// The format of the input lines. The first line determines it for all.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Lines {
    /// No line has been read yet.
    Undetected,
    /// Each line is a value, or is split as the flags specify.
    Plain,
    /// Each line is a JSON record, possibly handwritten.
    Records,
}

/// A record parsed from a line of JSON.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct ImportedRecord {
    pub(super) partition: Option<PartitionIndex>,
    pub(super) timestamp: Option<TimestampMs>,
    pub(super) key: Option<Vec<u8>>,
    pub(super) value: Option<Vec<u8>>,
    pub(super) headers: Vec<(Vec<u8>, Option<Vec<u8>>)>,
}

/// The fields by which an exported record differs from other JSON.
#[derive(Deserialize)]
struct Export {
    topic: String,
    offset: i64,
    #[serde(rename = "partition")]
    _partition: u32,
    #[serde(rename = "timestamp_ms")]
    _timestamp_ms: i64,
    #[serde(rename = "headers")]
    _headers: Vec<IgnoredAny>,
}

/// Returns whether a line looks as if `topic consume --format json` had printed it.
pub(super) fn is_exported(line: &[u8]) -> bool {
    let export = ringmain_wire::text::json_line(line).ok().and_then(|line| serde_json::from_slice(line).ok());
    export.is_some_and(|Export { topic, offset, .. }| !topic.is_empty() && offset >= 0)
}

impl ImportedRecord {
    /// Returns the headers in the borrowed form that a record needs.
    pub(super) fn borrow_headers(&self) -> super::BorrowedHeaders<'_> {
        self.headers.iter().map(|(name, value)| (name.as_slice(), value.as_deref())).collect()
    }

    /// Builds the record to produce. `partition` overrides the record's own partition. `now` is used if the record has no timestamp.
    pub(super) fn record<'a>(
        &'a self,
        partition: Option<PartitionIndex>,
        headers: &'a [(&'a [u8], Option<&'a [u8]>)],
        now: TimestampMs,
    ) -> ProduceRecord<'a> {
        ProduceRecord {
            partition: partition.or(self.partition),
            timestamp: Some(self.timestamp.unwrap_or(now)),
            key: self.key.as_deref(),
            value: self.value.as_deref(),
            headers,
        }
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use ringmain_admin::documents::{JobDocument, RecordDocument};
    use ringmain_client::Record;
    use ringmain_wire::ids::Offset;

    use super::*;

    #[test]
    fn what_was_exported_comes_back() {
        let bytes = |bytes: &'static [u8]| Some(Bytes::from_static(bytes));
        let record = Record {
            topic: "orders".into(),
            partition: PartitionIndex(3),
            offset: Offset(70),
            timestamp: TimestampMs(1_700_000_000_123),
            key: bytes(b"k\"\n"),
            value: bytes(b"\xff\0"),
            headers: vec![(Bytes::from_static(b"a"), bytes(b"")), (Bytes::from_static(b"\xfe"), None)],
        };
        let line = serde_json::to_vec(&RecordDocument::new(&record)).unwrap();
        let read = ImportedRecord::read(&line).unwrap().unwrap();
        let headers = read.borrow_headers();
        assert_eq!(headers, [(&b"a"[..], Some(&b""[..])), (&b"\xfe"[..], None)]);
        let produced = read.record(None, &headers, TimestampMs(0));
        assert_eq!((produced.key, produced.value), (record.key.as_deref(), record.value.as_deref()));
        assert_eq!(
            (produced.partition, produced.timestamp),
            (Some(PartitionIndex(3)), Some(record.timestamp))
        );
        assert_eq!(
            read.record(Some(PartitionIndex(5)), &headers, TimestampMs(0)).partition,
            Some(PartitionIndex(5))
        );
        let marked = ["\u{feff}".as_bytes(), &line, b"\r"].concat();
        let job = serde_json::to_vec(&JobDocument::new(&record, 2, None)).unwrap();
        for line in [line, marked, job] {
            assert!(is_exported(&line));
            assert_eq!(ImportedRecord::read(&line).unwrap().as_ref(), Some(&read));
        }
    }

    #[test]
    fn other_json_is_no_exported_record() {
        for line in [
            "",
            "tea",
            "{}",
            "{\"key\":\"a\",\"value\":\"b\"}",
            "{\"topic\":\"t\",\"partition\":0,\"offset\":0,\"value\":7}",
        ] {
            assert!(!is_exported(line.as_bytes()), "{line}");
        }
    }
}
