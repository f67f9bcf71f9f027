//! A schema as clients send it.

use core::fmt;

use serde::{Deserialize, Deserializer, Serialize};
use serde_json::Value;

/// The language of a schema.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "UPPERCASE")]
pub enum Format {
    /// Apache Avro.
    #[default]
    #[serde(alias = "avro", alias = "")]
    Avro,
    /// Protocol Buffers.
    #[serde(alias = "protobuf")]
    Protobuf,
    /// JSON Schema.
    #[serde(alias = "json")]
    Json,
}

/// A registered version that a schema uses.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Reference {
    /// An Avro full name, an import path, or a `$ref`.
    pub name: String,
    /// The subject.
    pub subject: String,
    /// Its version. In a request, -1 is the latest.
    pub version: i32,
}

/// The names and texts of referenced schemas, each after those that it uses.
pub(crate) type Imports<'a> = [(&'a str, &'a str)];

/// The content that an id names.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Definition {
    /// The language.
    #[serde(
        rename = "schemaType",
        default,
        deserialize_with = "or_default",
        skip_serializing_if = "Format::is_default"
    )]
    pub format: Format,
    /// The source. For Protobuf, it may be a `FileDescriptorProto` in base64.
    #[serde(rename = "schema")]
    pub text: String,
    /// The schemas that it uses directly.
    #[serde(default, deserialize_with = "or_default", skip_serializing_if = "Vec::is_empty")]
    pub references: Vec<Reference>,
    /// The client's tags and properties.
    #[serde(default, skip_serializing_if = "Value::is_null")]
    pub metadata: Value,
}

impl Format {
    /// Clients from before the other formats do not know the field.
    fn is_default(&self) -> bool {
        *self == Self::Avro
    }
}

impl fmt::Display for Format {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.serialize(out)
    }
}

/// Reads `null` like an absent field.
fn or_default<'de, D: Deserializer<'de>, T: Deserialize<'de> + Default>(input: D) -> Result<T, D::Error> {
    Option::deserialize(input).map(Option::unwrap_or_default)
}

impl Definition {
    /// Returns the record name of a JSON schema.
    pub(crate) fn title(&self) -> Option<String> {
        let root: Value = (self.format == Format::Json).then(|| serde_json::from_str(&self.text))?.ok()?;
        root["title"].as_str().map(str::to_owned)
    }
}
