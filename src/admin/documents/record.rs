//! The JSON document for a consumed record.

use bytes::Bytes;
use ringmain_client::Record;
use schemars::JsonSchema;
use serde::Serialize;
use serde_json::{Map, Value};

use super::JsonBytes;
use crate::schemas::Decoded;

/// A record. Its key and value are strings, or `{"base64": …}` where they are not UTF-8.
#[derive(Serialize, JsonSchema)]
pub struct RecordDocument<'a> {
    topic: &'a str,
    partition: u32,
    offset: i64,
    timestamp_ms: i64,
    key: JsonBytes<'a>,
    value: JsonBytes<'a>,
    headers: Vec<HeaderDocument<'a>>,
    /// With `decode`: `key` and `value` if they name a schema, each with `schema`, and `json` or `error`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Map<String, Value>")]
    decoded: Option<Decoded>,
}

#[derive(Serialize, JsonSchema)]
struct HeaderDocument<'a> {
    name: JsonBytes<'a>,
    value: JsonBytes<'a>,
}

impl<'a> RecordDocument<'a> {
    /// Borrows a record for serialization.
    pub fn new(record: &'a Record) -> Self {
        let header = |(name, value): &'a (Bytes, Option<Bytes>)| HeaderDocument {
            name: JsonBytes(Some(name)),
            value: JsonBytes(value.as_deref()),
        };
        Self {
            topic: &record.topic,
            partition: record.partition.get(),
            offset: record.offset.get(),
            timestamp_ms: record.timestamp.get(),
            key: JsonBytes(record.key.as_deref()),
            value: JsonBytes(record.value.as_deref()),
            headers: record.headers.iter().map(header).collect(),
            decoded: None,
        }
    }

    /// Adds what the record's schemas make of it.
    #[must_use]
    pub fn with_decoded(self, decoded: Option<Decoded>) -> Self {
        Self { decoded, ..self }
    }
}
