//! Encodes bytes in JSON: as text if they are UTF-8, and otherwise as base64.

use std::borrow::Cow;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use serde::ser::SerializeMap;
use serde::{Serialize, Serializer};

/// Serializes bytes as a string if they are UTF-8, as `{"base64": …}` if not, and as null if absent.
#[derive(Clone, Copy, Debug)]
pub struct JsonBytes<'a>(pub Option<&'a [u8]>);

impl Serialize for JsonBytes<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let Some(bytes) = self.0 else { return serializer.serialize_none() };
        match std::str::from_utf8(bytes) {
            Ok(text) => serializer.serialize_str(text),
            Err(_) => {
                let mut map = serializer.serialize_map(Some(1))?;
                map.serialize_entry("base64", &STANDARD.encode(bytes))?;
                map.end()
            }
        }
    }
}

impl JsonSchema for JsonBytes<'_> {
    fn schema_name() -> Cow<'static, str> {
        "Bytes".into()
    }

    fn json_schema(_: &mut SchemaGenerator) -> Schema {
        let base64 = json_schema!({
            "type": "object",
            "properties": { "base64": { "type": "string", "contentEncoding": "base64" } },
            "required": ["base64"],
        });
        json_schema!({ "anyOf": [{ "type": "string" }, base64, { "type": "null" }] })
    }
}

/// Bytes: a string if they are UTF-8, or else `{"base64": …}`.
#[derive(Clone, Debug, PartialEq, Eq, JsonSchema)]
#[schemars(transparent)]
pub struct OwnedBytes(#[schemars(with = "JsonBytes<'static>")] pub Option<Vec<u8>>);

impl Serialize for OwnedBytes {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        JsonBytes(self.0.as_deref()).serialize(serializer)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bytes_in_json_are_text_or_base64_or_null() {
        let json = |bytes| serde_json::to_string(&JsonBytes(bytes)).expect("written");
        assert_eq!(json(None), "null");
        assert_eq!(json(Some(b"")), "\"\"");
        assert_eq!(json(Some("a\"\u{e4}\n".as_bytes())), "\"a\\\"\u{e4}\\n\"");
        assert_eq!(json(Some(b"\xff")), "{\"base64\":\"/w==\"}");
    }
}
