//! Parses JSON records, one per line: handwritten ones, and those that `topic consume` has printed.

use ringmain_admin::raw_json;
use ringmain_admin::record_input::{Content, PipedRecord};
use ringmain_wire::ids::{PartitionIndex, TimestampMs};

use super::exported::ImportedRecord;

impl ImportedRecord {
    /// Parses a line. Returns `None` if it is blank.
    ///
    /// # Errors
    /// Returns a description of the problem.
    pub(super) fn read(line: &[u8]) -> Result<Option<Self>, String> {
        let line = ringmain_wire::text::json_line(line).map_err(|error| error.to_string())?.trim_ascii();
        if line.is_empty() {
            return Ok(None);
        }
        if !line.starts_with(b"{") {
            return Err(
                "a record is an object in braces, as in {\"key\": \"a\", \"value\": \"tea\"}".to_owned()
            );
        }
        let PipedRecord {
            value,
            key,
            headers,
            partition,
            timestamp_ms,
            expect_offset,
            expect_key_offset,
            deliver_at,
            ..
        } = raw_json::from_slice(line).map_err(|error| error.to_string())?;
        if expect_offset.or(expect_key_offset).or(deliver_at).is_some() {
            return Err("a line has no condition or time of delivery; use --expect-offset, --expect-key-offset or --deliver-at".to_owned());
        }
        let Content { key, value, headers } =
            Content::parse(key, value, headers).map_err(|error| error.message)?;
        Ok(Some(Self {
            partition: partition.map(PartitionIndex),
            timestamp: timestamp_ms.map(TimestampMs),
            key,
            value,
            headers,
        }))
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
    fn headers_take_the_same_forms_as_over_http() {
        let headers =
            |json: &str| read(&format!(r#"{{"value":1,"headers":{json}}}"#)).unwrap().unwrap().headers;
        let expected = [(b"a".to_vec(), Some(vec![0xff])), (b"b".to_vec(), None)];
        assert_eq!(headers(r#"{"a":{"base64":"/w=="},"b":null}"#), expected);
        assert_eq!(headers(r#"[{"name":"a","value":{"base64":"/w=="}},{"name":"b"}]"#), expected);
        assert!(headers("null").is_empty());
    }

    #[test]
    fn all_else_is_refused() {
        for line in ["tea", "7", "# a comment", "[{\"value\":1}]", "{}", r#"{"vlaue":1}"#, r#"{"value":"#] {
            assert!(read(line).is_err(), "{line}");
        }
        for line in [r#"{"kye":"a","value":1}"#, r#"{"value":1,"headers":[{"name":"a","vlaue":1}]}"#] {
            assert!(read(line).unwrap_err().contains("unknown field"), "{line}");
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
