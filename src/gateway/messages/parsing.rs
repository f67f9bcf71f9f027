//! Parses the records in a request body.

use core::fmt;

use axum::http::StatusCode;
use ringmain_admin::documents::Schema;
use ringmain_admin::raw_json::{self, RawJson};
use ringmain_admin::record_input::{Content, PostedRecord, present};
use ringmain_admin::time::resolve_due_time;
use ringmain_client::{PartitionIndex, ProduceRecord, TimestampMs};
use ringmain_wire::conditions::{DELIVER_AT, EXPECT_KEY_OFFSET, EXPECT_OFFSET};
use serde::de::{SeqAccess, Visitor};
use serde::{Deserialize, Deserializer};
use serde_json::{Value, json};

use crate::body::object;
use crate::problem::Problem;

/// Maximum number of records in one request.
const RECORDS_MAX: usize = 10_000;
/// Parsing one more is enough to detect too many. Small records take ten times the memory of their text.
const RECORDS_PARSED_MAX: usize = RECORDS_MAX + 1;

/// The format of the records in a body.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum BodyFormat {
    /// A JSON object: a record, or a list of them.
    Json,
    /// One JSON object per line, each a record.
    Lines,
    /// The body is the value of one record.
    Value,
}

impl BodyFormat {
    /// Returns the format for a content type. No content type, and the default of `curl -d`, mean JSON.
    pub(super) fn of(content_type: Option<&str>) -> Self {
        let essence =
            content_type.map(|content_type| content_type.split(';').next().unwrap_or_default().trim());
        match essence.map(str::to_ascii_lowercase).as_deref() {
            None | Some("" | "application/json" | "application/x-www-form-urlencoded") => Self::Json,
            Some("application/x-ndjson" | "application/jsonl") => Self::Lines,
            Some(_) => Self::Value,
        }
    }
}

/// A record to be produced.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct NewRecord {
    pub(super) key: Option<Vec<u8>>,
    pub(super) value: Option<Vec<u8>>,
    pub(super) headers: Vec<(Vec<u8>, Option<Vec<u8>>)>,
    pub(super) partition: Option<u32>,
    pub(super) timestamp_ms: Option<i64>,
}

impl NewRecord {
    pub(super) fn borrow_headers(&self) -> Vec<(&[u8], Option<&[u8]>)> {
        self.headers.iter().map(|(name, value)| (name.as_slice(), value.as_deref())).collect()
    }

    /// Returns the record as the client takes it, but without headers.
    pub(super) fn borrow(&self) -> ProduceRecord<'_> {
        ProduceRecord {
            partition: self.partition.map(PartitionIndex),
            timestamp: self.timestamp_ms.map(TimestampMs),
            key: self.key.as_deref(),
            value: self.value.as_deref(),
            headers: &[],
        }
    }
}

/// The records of a body.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Records {
    /// One record; the response is its position.
    One(NewRecord),
    /// Several records; the response is a list.
    Many(Vec<NewRecord>),
}

/// A JSON object as it is sent: a record's fields, or a list of records.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Object<'a> {
    #[serde(borrow, default)]
    messages: Option<BoundedList<'a>>,
    #[serde(borrow, default, deserialize_with = "present")]
    key: Option<RawJson<'a>>,
    #[serde(borrow, default, deserialize_with = "present")]
    value: Option<RawJson<'a>>,
    #[serde(borrow, default)]
    headers: Option<RawJson<'a>>,
    #[serde(default)]
    partition: Option<u32>,
    #[serde(default)]
    timestamp_ms: Option<i64>,
    #[serde(borrow, default, deserialize_with = "present")]
    expect_offset: Option<RawJson<'a>>,
    #[serde(borrow, default, deserialize_with = "present")]
    expect_key_offset: Option<RawJson<'a>>,
    #[serde(borrow, default, deserialize_with = "present")]
    deliver_at: Option<RawJson<'a>>,
}

/// The first records of a list. The rest is not kept, since a list may hold millions of empty ones.
struct BoundedList<'a>(Vec<RawJson<'a>>);

impl<'de: 'a, 'a> Deserialize<'de> for BoundedList<'a> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_seq(ListVisitor).map(Self)
    }
}

struct ListVisitor;

impl<'de> Visitor<'de> for ListVisitor {
    type Value = Vec<RawJson<'de>>;

    fn expecting(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str("a list of records")
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut records: A) -> Result<Self::Value, A::Error> {
        let mut taken = Vec::new();
        while let Some(record) = records.next_element()? {
            if taken.len() < RECORDS_PARSED_MAX {
                taken.push(record);
            }
        }
        Ok(taken)
    }
}

impl Records {
    /// Parses a JSON body.
    ///
    /// # Errors
    /// Returns what is wrong with the body.
    pub(super) fn from_json(body: &[u8]) -> Result<Self, Problem> {
        let Object {
            messages,
            key,
            value,
            headers,
            partition,
            timestamp_ms,
            expect_offset,
            expect_key_offset,
            deliver_at,
        } = object(body, raw_json::from_slice)?;
        let Some(BoundedList(messages)) = messages else {
            let record = PostedRecord {
                key,
                value,
                headers,
                partition,
                timestamp_ms,
                expect_offset,
                expect_key_offset,
                deliver_at,
            };
            return NewRecord::read(record).map(Self::One);
        };
        if key.is_some()
            || value.is_some()
            || headers.is_some()
            || partition.is_some()
            || timestamp_ms.is_some()
            || expect_offset.or(expect_key_offset).or(deliver_at).is_some()
        {
            return Err(Problem::invalid("a body is one record or \"messages\", not both"));
        }
        let records = messages.into_iter().enumerate().map(|(index, record)| {
            let record = object(record.get().as_bytes(), |_| record.parse()).and_then(NewRecord::read);
            record.map_err(|problem| problem.with_location(&format!("messages[{index}]")))
        });
        Self::many(records.collect::<Result<_, _>>()?)
    }

    /// Parses a body with one object per line, skipping empty lines.
    ///
    /// # Errors
    /// Returns what is wrong with the body, and in which line.
    pub(super) fn from_lines(body: &[u8]) -> Result<Self, Problem> {
        let lines = body.split(|&byte| byte == b'\n').enumerate();
        let lines = lines.filter(|(_, line)| !line.trim_ascii().is_empty()).take(RECORDS_PARSED_MAX);
        let records = lines.map(|(index, line)| {
            let record = object(line, raw_json::from_slice).and_then(NewRecord::read);
            record.map_err(|problem| problem.with_location(&format!("line {}", index + 1)))
        });
        Self::many(records.collect::<Result<_, _>>()?)
    }

    fn many(records: Vec<NewRecord>) -> Result<Self, Problem> {
        match records.len() {
            0 => Err(Problem::invalid("there are no records in the body")),
            1..=RECORDS_MAX => Ok(Self::Many(records)),
            _ => {
                let detail = format!("too many records: a request takes {RECORDS_MAX} at most");
                Err(Problem::new(StatusCode::PAYLOAD_TOO_LARGE, "message_too_large", detail))
            }
        }
    }

    /// Returns all records in order.
    pub(super) fn as_slice(&self) -> &[NewRecord] {
        match self {
            Self::One(record) => std::slice::from_ref(record),
            Self::Many(records) => records,
        }
    }

    /// Returns all records in order, mutably.
    pub(super) fn as_mut_slice(&mut self) -> &mut [NewRecord] {
        match self {
            Self::One(record) => std::slice::from_mut(record),
            Self::Many(records) => records,
        }
    }

    /// Returns the schema of the input of [`Records::from_json`].
    pub(crate) fn schema() -> Value {
        let bytes = json!({
            "description": "Text; {\"base64\": …} for bytes; any other JSON is stored as it is written; null for none.",
        });
        let name = json!({
            "description": "Text; {\"base64\": …} for bytes; any other JSON as it is written.",
            "type": ["string", "object", "array", "number", "boolean"],
        });
        let header = json!({
            "type": "object",
            "properties": { "name": name, "value": bytes },
            "required": ["name"],
            "additionalProperties": false,
        });
        let record = json!({
            "type": "object",
            "description": "A record.",
            "properties": {
                "key": bytes,
                "value": bytes,
                "headers": {
                    "description": "Names and values, as they are read; or an object of them.",
                    "anyOf": [
                        { "type": "array", "items": header },
                        { "type": "object", "additionalProperties": bytes },
                        { "type": "null" },
                    ],
                },
                "partition": Option::<u32>::schema(),
                "timestamp_ms": { "type": ["integer", "null"], "minimum": 0 },
                "expect_offset": { "type": "integer", "minimum": 0, "description": "The offset that the record must get." },
                "expect_key_offset": { "type": "integer", "minimum": -1, "description": "The offset of the key's latest record; -1 if it must be absent." },
                "deliver_at": { "type": ["string", "integer"], "description": "When a schedule is due: RFC 3339, milliseconds since 1970, or a delay such as +2h." },
            },
            "required": ["value"],
            "additionalProperties": false,
        });
        let many = json!({
            "type": "object",
            "description": "Records, stored in this order where they share a partition.",
            "properties": { "messages": { "type": "array", "items": record, "minItems": 1, "maxItems": RECORDS_MAX } },
            "required": ["messages"],
            "additionalProperties": false,
        });
        json!({ "oneOf": [record, many] })
    }
}

impl NewRecord {
    fn read(record: PostedRecord<'_>) -> Result<Self, Problem> {
        let PostedRecord {
            key,
            value,
            headers,
            partition,
            timestamp_ms,
            expect_offset,
            expect_key_offset,
            deliver_at,
        } = record;
        if timestamp_ms.is_some_and(|time| time < 0) {
            return Err(Problem::invalid("timestamp_ms is a time since 1970"));
        }
        let Content { key, value, mut headers } = Content::parse(key, value, headers).map_err(|error| {
            if error.is_malformed {
                Problem::new(StatusCode::BAD_REQUEST, "malformed_request", error.message)
            } else {
                Problem::invalid(error.message)
            }
        })?;
        // The broker validates these, so that null is an error and does not remove the condition.
        for (name, offset) in [(EXPECT_OFFSET, expect_offset), (EXPECT_KEY_OFFSET, expect_key_offset)] {
            headers.extend(offset.map(|offset| (name.into(), Some(offset.get().into()))));
        }
        if let Some(at) = deliver_at.map(RawJson::get) {
            let at = serde_json::from_str(at).unwrap_or_else(|_| at.to_owned());
            let at = resolve_due_time(&at, TimestampMs(crate::clock::now_ms())).map_err(Problem::invalid)?;
            headers.push((DELIVER_AT.into(), Some(at.into())));
        }
        Ok(Self { key, value, headers, partition, timestamp_ms })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn one(body: &str) -> Result<NewRecord, Problem> {
        Records::from_json(body.as_bytes()).map(|records| match records {
            Records::One(record) => record,
            Records::Many(_) => panic!("several records in {body}"),
        })
    }

    fn value(body: &str) -> Option<String> {
        one(body).unwrap().value.map(|value| String::from_utf8_lossy(&value).into_owned())
    }

    #[test]
    fn values_are_text_bytes_json_or_none() {
        let value = |value_: &str| value(&format!("{{\"value\": {value_}}}"));
        assert_eq!(value(r#""{\"a\": 1}\u00e4""#).as_deref(), Some("{\"a\": 1}\u{e4}"));
        assert_eq!(value(r#"{"base64":"aGk="}"#).as_deref(), Some("hi"));
        assert_eq!(
            value(r#"{"b": 1.10, "a": 12345678901234567890123}"#).as_deref(),
            Some(r#"{"b": 1.10, "a": 12345678901234567890123}"#)
        );
        assert_eq!(value("[1, 2]").as_deref(), Some("[1, 2]"));
        assert_eq!(value(r#"["sale"]"#).as_deref(), Some(r#"["sale"]"#), "an array is never base64");
        assert_eq!(value("true").as_deref(), Some("true"));
        let reserved = r#"{"$serde_json::private::RawValue":"1"}"#;
        assert_eq!(value(reserved).as_deref(), Some(reserved));
        assert_eq!(value("null"), None);
    }

    #[test]
    fn documentation_example_parses_as_a_record() {
        let body = r#"{"key": "order_123", "value": "{\"order_id\": \"123\", \"status\": \"created\"}"}"#;
        let record = one(body).unwrap();
        assert_eq!(record.key.as_deref(), Some(b"order_123".as_slice()));
        assert_eq!(record.value.as_deref(), Some(br#"{"order_id": "123", "status": "created"}"#.as_slice()));
    }

    #[test]
    fn errors_are_reported_with_their_position() {
        let said = |body: &str| Records::from_json(body.as_bytes()).unwrap_err().text();
        assert!(said(r#"{"key":"a"}"#).contains("value"));
        assert!(said(r#"{"vlaue":"a"}"#).contains("vlaue"));
        assert!(
            said(r#"{"messages":[{"value":1},{"value":{"base64":"?"}}]}"#).contains("messages[1]: value: ")
        );
        assert!(said(r#"{"messages":[]}"#).contains("no records"));
        assert!(said(r#"{"messages":[{"value":1}],"value":2}"#).contains("not both"));
        assert!(said("[]").contains("not as expected"));
        assert!(said("").contains("not as expected"));
        let line = Records::from_lines(b"{\"value\":1}\n\n{\"value\":}\n").unwrap_err().text();
        assert!(line.contains("line 3: "), "{line}");
        // Invalid input beyond the record limit is not parsed.
        let many = format!("{}x", "{\"value\":1}\n".repeat(RECORDS_PARSED_MAX));
        assert!(Records::from_lines(many.as_bytes()).unwrap_err().text().contains("too many records"));
    }

    #[test]
    fn long_list_is_kept_only_far_enough_to_detect_the_excess() {
        let list = format!("[{}0]", "0,".repeat(2 * RECORDS_PARSED_MAX));
        assert_eq!(
            raw_json::from_slice::<BoundedList<'_>>(list.as_bytes()).unwrap().0.len(),
            RECORDS_PARSED_MAX
        );
        assert!(raw_json::from_slice::<BoundedList<'_>>(list.replace("0]", "x]").as_bytes()).is_err());
        assert_eq!(value(r#"{"messages":null,"value":"one"}"#).as_deref(), Some("one"));
    }

    #[test]
    fn headers_are_a_list_as_they_are_read_or_an_object() {
        let headers =
            |headers: &str| one(&format!("{{\"value\":\"\",\"headers\":{headers}}}")).unwrap().headers;
        let expected = [(b"a".to_vec(), Some(b"1".to_vec())), (b"b".to_vec(), None)];
        assert_eq!(headers(r#"[{"name":"a","value":"1"},{"name":"b","value":null}]"#), expected);
        assert_eq!(headers(r#"{"a":1,"b":null}"#), expected);
        assert!(one(r#"{"value":"","headers":[{"value":"1"}]}"#).is_err());
        assert!(one(r#"{"value":"","headers":[{"name":"a","vlaue":"1"}]}"#).is_err());
    }

    #[test]
    fn curl_and_browsers_need_not_name_the_type() {
        assert_eq!(BodyFormat::of(None), BodyFormat::Json);
        assert_eq!(BodyFormat::of(Some("application/x-www-form-urlencoded")), BodyFormat::Json);
        assert_eq!(BodyFormat::of(Some("Application/JSON; charset=utf-8")), BodyFormat::Json);
        assert_eq!(BodyFormat::of(Some("application/x-ndjson")), BodyFormat::Lines);
        assert_eq!(BodyFormat::of(Some("text/plain")), BodyFormat::Value);
        assert_eq!(BodyFormat::of(Some("application/octet-stream")), BodyFormat::Value);
    }
}
