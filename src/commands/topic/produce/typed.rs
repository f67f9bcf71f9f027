//! Parses handwritten JSON records, one per line.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use ringmain_wire::ids::{PartitionIndex, TimestampMs};
use serde::{Deserialize, Deserializer};
use serde_json::value::RawValue;

use super::BYTE_ORDER_MARK;
use super::exported::ImportedRecord;

/// A handwritten record, in the forms that the HTTP API also accepts. The other fields of an export are ignored.
#[derive(Deserialize)]
struct Document<'a> {
    #[serde(borrow, default, deserialize_with = "present")]
    value: Option<&'a RawValue>,
    #[serde(borrow, default)]
    key: Option<&'a RawValue>,
    #[serde(borrow, default)]
    headers: Vec<Header<'a>>,
    #[serde(default)]
    partition: Option<u32>,
    #[serde(default)]
    timestamp_ms: Option<i64>,
}

#[derive(Deserialize)]
struct Header<'a> {
    #[serde(borrow)]
    name: &'a RawValue,
    #[serde(borrow, default)]
    value: Option<&'a RawValue>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Base64 {
    base64: String,
}

/// Distinguishes an explicit null from a missing field.
fn present<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<&'de RawValue>, D::Error> {
    <&RawValue>::deserialize(deserializer).map(Some)
}

impl ImportedRecord {
    /// Parses a line. Returns `None` if it is blank.
    ///
    /// # Errors
    /// Returns a description of the problem.
    pub(super) fn read(line: &[u8]) -> Result<Option<Self>, String> {
        let line = line.strip_prefix(BYTE_ORDER_MARK).unwrap_or(line).trim_ascii();
        if line.is_empty() {
            return Ok(None);
        }
        if !line.starts_with(b"{") {
            return Err(
                "a record is an object in braces, as in {\"key\": \"a\", \"value\": \"tea\"}".to_owned()
            );
        }
        let Document { value, key, headers, partition, timestamp_ms } =
            serde_json::from_slice(line).map_err(|error| error.to_string())?;
        let value = value.ok_or("it has no \"value\"; null stands for none")?;
        let header = |Header { name, value }: Header<'_>| {
            let name = bytes(name)?.ok_or("a header has a name")?;
            Ok((name, value.map(bytes).transpose()?.flatten()))
        };
        Ok(Some(Self {
            partition: partition.map(PartitionIndex),
            timestamp: timestamp_ms.map(TimestampMs),
            key: key.map(bytes).transpose()?.flatten(),
            value: bytes(value)?,
            headers: headers.into_iter().map(header).collect::<Result<_, String>>()?,
        }))
    }
}

/// Converts a field to bytes: a string is unescaped, base64 is decoded, null becomes `None`, and any other JSON is kept verbatim.
fn bytes(field: &RawValue) -> Result<Option<Vec<u8>>, String> {
    let written = field.get();
    if written == "null" {
        return Ok(None);
    }
    if written.starts_with('"') {
        let text: String = serde_json::from_str(written).map_err(|error| error.to_string())?;
        return Ok(Some(text.into_bytes()));
    }
    match serde_json::from_str(written) {
        Ok(Base64 { base64 }) => STANDARD
            .decode(base64)
            .map(Some)
            .map_err(|error| format!("what should be base64 is not: {error}")),
        Err(_) => Ok(Some(written.as_bytes().to_vec())),
    }
}

/// Returns whether a line that is sent as a plain value looks like a JSON record or the start of a list of them.
pub(super) fn looks_like_record(line: &[u8]) -> bool {
    let line = line.trim_ascii_start();
    let rest = line.strip_prefix(b"[").unwrap_or(line).trim_ascii_start();
    let is_list = rest.len() < line.len();
    rest.starts_with(b"{") && rest.windows(7).any(|word| word == b"\"value\"") || is_list && rest.is_empty()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(line: &str) -> Result<Option<ImportedRecord>, String> {
        ImportedRecord::read(line.as_bytes())
    }

    #[test]
    fn what_has_a_value_is_a_record() {
        let value = |line| read(line).unwrap().unwrap().value;
        let text = |text: &str| Some(text.as_bytes().to_vec());
        assert_eq!(value(r#"{"value":"tea"}"#), text("tea"));
        assert_eq!(value(r#"{"value":7.50}"#), text("7.50"), "numbers as they are written");
        assert_eq!(value(r#"{"value":{"a": 1}}"#), text(r#"{"a": 1}"#));
        assert_eq!(value(r#"{"value":{"base64":"/wA="}}"#), Some(vec![0xff, 0]));
        assert_eq!(value(r#"{"key":"a","value":null}"#), None);
        let record = read(
            r#" {"topic":"t","offset":3,"partition":2,"timestamp_ms":5,"key":7,"value":"v","headers":[{"name":"n"}]} "#,
        );
        let expected = ImportedRecord {
            partition: Some(PartitionIndex(2)),
            timestamp: Some(TimestampMs(5)),
            key: text("7"),
            value: text("v"),
            headers: vec![(b"n".to_vec(), None)],
        };
        assert_eq!(record, Ok(Some(expected)));
        assert_eq!([read(""), read(" \r")], [Ok(None), Ok(None)]);
    }

    #[test]
    fn all_else_is_refused() {
        for line in ["tea", "7", "# a comment", "[{\"value\":1}]", "{}", r#"{"vlaue":1}"#, r#"{"value":"#] {
            assert!(read(line).is_err(), "{line}");
        }
        assert!(read(r#"{"value":{"base64":"?"}}"#).unwrap_err().contains("base64"));
    }

    #[test]
    fn values_that_are_records_by_the_looks_of_them_are_found() {
        for line in [r#"{"key":"k","value":"v"}"#, r#"[{"value":1}]"#, " [", "[ "] {
            assert!(looks_like_record(line.as_bytes()), "{line}");
        }
        for line in ["", "tea", "value", "7", r#"{"status":"created"}"#, "[1,2]", "\"value\""] {
            assert!(!looks_like_record(line.as_bytes()), "{line}");
        }
    }
}
