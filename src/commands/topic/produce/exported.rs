//! Parses lines printed by `topic consume --format json` back into records.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use ringmain_client::ProduceRecord;
use ringmain_wire::ids::{PartitionIndex, TimestampMs};
use serde::Deserialize;

/// The format of the input lines. The first line determines it for all.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Lines {
    /// No line has been read yet.
    Undetected,
    /// Each line is a value, or is split as the flags specify.
    Plain,
    /// Each line is an exported record.
    Exported,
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

/// The JSON form of an exported record. Unknown fields come from later versions and are ignored.
#[derive(Deserialize)]
struct Document {
    topic: String,
    partition: u32,
    offset: i64,
    timestamp_ms: i64,
    key: Option<Field>,
    value: Option<Field>,
    headers: Vec<Header>,
}

#[derive(Deserialize)]
struct Header {
    name: Field,
    value: Option<Field>,
}

#[derive(Deserialize)]
#[serde(untagged)]
enum Field {
    Text(String),
    Bytes { base64: String },
}

impl ImportedRecord {
    /// Parses an exported line.
    ///
    /// # Errors
    /// Returns a description of the problem.
    pub(super) fn parse(line: &[u8]) -> Result<Self, String> {
        let line = ringmain_wire::text::json_line(line).map_err(|error| error.to_string())?;
        let document: Document = serde_json::from_slice(line).map_err(|error| error.to_string())?;
        let Document { topic, partition, offset, timestamp_ms, key, value, headers } = document;
        if topic.is_empty() || offset < 0 {
            return Err("no record has that topic and offset".to_owned());
        }
        let bytes = |field: Option<Field>| field.map(Field::into_bytes).transpose();
        Ok(Self {
            partition: Some(PartitionIndex(partition)),
            timestamp: Some(TimestampMs(timestamp_ms)),
            key: bytes(key)?,
            value: bytes(value)?,
            headers: headers
                .into_iter()
                .map(|header| Ok((header.name.into_bytes()?, bytes(header.value)?)))
                .collect::<Result<_, String>>()?,
        })
    }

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

impl Field {
    fn into_bytes(self) -> Result<Vec<u8>, String> {
        match self {
            Self::Text(text) => Ok(text.into_bytes()),
            Self::Bytes { base64 } => {
                STANDARD.decode(base64).map_err(|error| format!("what should be base64 is not: {error}"))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use ringmain_admin::documents::RecordDocument;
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
        let read = ImportedRecord::parse(&line).unwrap();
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
        assert_eq!(ImportedRecord::parse(&marked).unwrap(), read, "as an editor may save it");
    }

    #[test]
    fn other_json_is_no_exported_record() {
        for line in [
            "",
            "tea",
            "{}",
            "{\"key\":\"a\",\"value\":\"b\"}",
            "{\"topic\":\"t\",\"partition\":0,\"offset\":0,\"timestamp_ms\":0,\"key\":null,\"value\":7,\"headers\":[]}",
            "{\"topic\":\"t\",\"partition\":0,\"offset\":0,\"timestamp_ms\":0,\"key\":null,\"value\":{\"base64\":\"?\"},\"headers\":[]}",
        ] {
            assert!(ImportedRecord::parse(line.as_bytes()).is_err(), "{line}");
        }
    }
}
