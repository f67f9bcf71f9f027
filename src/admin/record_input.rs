//! Parses a record that a user has written in JSON.

use std::collections::BTreeMap;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde::de::IgnoredAny;
use serde::{Deserialize, Deserializer};

use crate::raw_json::RawJson;

type Headers = Vec<(Vec<u8>, Option<Vec<u8>>)>;

/// The bytes of a record.
#[derive(Debug, PartialEq, Eq)]
pub struct Content {
    /// `None` if the key is null or missing.
    pub key: Option<Vec<u8>>,
    /// `None` if the value is null.
    pub value: Option<Vec<u8>>,
    /// Names and values.
    pub headers: Headers,
}

/// Defines a struct with the fields of a written record, and further ones that are accepted and ignored. It refuses all others, which are
/// probably misspelled. Serde's `flatten` cannot do that.
macro_rules! record_fields {
    ($(#[$documentation:meta])* $name:ident { $($ignored:ident),* }) => {
        $(#[$documentation])*
        #[derive(Deserialize)]
        #[serde(deny_unknown_fields)]
        pub struct $name<'a> {
            /// The key.
            #[serde(borrow, default, deserialize_with = "present")]
            pub key: Option<RawJson<'a>>,
            /// The value.
            #[serde(borrow, default, deserialize_with = "present")]
            pub value: Option<RawJson<'a>>,
            /// The headers.
            #[serde(borrow, default)]
            pub headers: Option<RawJson<'a>>,
            /// The partition.
            #[serde(default)]
            pub partition: Option<u32>,
            /// The timestamp.
            #[serde(default)]
            pub timestamp_ms: Option<i64>,
            /// The offset that the record must get.
            #[serde(borrow, default, deserialize_with = "present")]
            pub expect_offset: Option<RawJson<'a>>,
            /// The offset that the latest record of its key must have.
            #[serde(borrow, default, deserialize_with = "present")]
            pub expect_key_offset: Option<RawJson<'a>>,
            /// When the record is due.
            #[serde(borrow, default, deserialize_with = "present")]
            pub deliver_at: Option<RawJson<'a>>,
            $(
                /// Describes a record that was read, and says nothing about a new one.
                #[serde(default)]
                pub $ignored: IgnoredAny,
            )*
        }
    };
}

record_fields! {
    /// A record in an HTTP request.
    PostedRecord {}
}

record_fields! {
    /// A line for `topic produce`, which may also be one that `topic consume` has printed.
    PipedRecord { topic, offset, delivery_count, decoded }
}

/// Why a record cannot be parsed.
#[derive(Debug)]
pub struct InputError {
    /// The field and what is wrong with it.
    pub message: String,
    /// Whether the structure is wrong, rather than a value in it.
    pub is_malformed: bool,
}

impl InputError {
    fn invalid(message: impl Into<String>) -> Self {
        Self { message: message.into(), is_malformed: false }
    }

    fn malformed(message: impl ToString) -> Self {
        Self { message: message.to_string(), is_malformed: true }
    }

    fn at(self, field: &str) -> Self {
        Self { message: format!("{field}: {}", self.message), ..self }
    }
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Header<'a> {
    #[serde(borrow)]
    name: RawJson<'a>,
    #[serde(borrow, default)]
    value: Option<RawJson<'a>>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Base64 {
    base64: String,
}

/// Distinguishes an explicit null from a missing field, for `#[serde(default, deserialize_with)]`.
///
/// # Errors
/// Returns an error if the field is not valid JSON.
pub fn present<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<RawJson<'de>>, D::Error> {
    RawJson::deserialize(deserializer).map(Some)
}

impl Content {
    /// Parses a record's fields. `value` must have been read with [`present`].
    ///
    /// # Errors
    /// Returns the first field that is invalid.
    pub fn parse(
        key: Option<RawJson<'_>>,
        value: Option<RawJson<'_>>,
        headers: Option<RawJson<'_>>,
    ) -> Result<Self, InputError> {
        let missing = "a record has a \"value\"; null deletes its key where a topic is compacted";
        let value = value.ok_or_else(|| InputError::invalid(missing))?;
        Ok(Self {
            key: key.map_or(Ok(None), bytes_of).map_err(|error| error.at("key"))?,
            value: bytes_of(value).map_err(|error| error.at("value"))?,
            headers: headers.map_or(Ok(Vec::new()), headers_of).map_err(|error| error.at("headers"))?,
        })
    }
}

fn parse<'a, T: Deserialize<'a>>(raw: RawJson<'a>) -> Result<T, InputError> {
    raw.parse().map_err(InputError::malformed)
}

/// Returns the bytes that a JSON value represents: its text, its decoded base64, or the JSON itself.
fn bytes_of(raw: RawJson<'_>) -> Result<Option<Vec<u8>>, InputError> {
    let text = raw.get();
    if text.starts_with(['n', '"']) {
        return Ok(parse::<Option<String>>(raw)?.map(String::into_bytes));
    }
    // Serde would also read the struct from an array of one string.
    if text.starts_with('{')
        && let Ok(Base64 { base64 }) = serde_json::from_str(text)
    {
        let invalid = |error| InputError::invalid(format!("this is not valid base64: {error}"));
        return STANDARD.decode(base64).map(Some).map_err(invalid);
    }
    Ok(Some(text.as_bytes().to_vec()))
}

/// Parses headers: a list of names and values, as consumers get it, or an object.
fn headers_of(raw: RawJson<'_>) -> Result<Headers, InputError> {
    if raw.get().starts_with('{') {
        return parse::<BTreeMap<String, RawJson<'_>>>(raw)?
            .into_iter()
            .map(|(name, value)| Ok((name.into_bytes(), bytes_of(value)?)))
            .collect();
    }
    if !raw.get().starts_with('[') {
        return Err(InputError::malformed("expected an object, or a list of names and values"));
    }
    let read = |header: RawJson<'_>| {
        // Serde would also read the struct from an array.
        if !header.get().starts_with('{') {
            return Err(InputError::malformed("expected an object with a name and a value"));
        }
        let Header { name, value } = parse(header)?;
        let name = bytes_of(name)?.ok_or_else(|| InputError::invalid("a header has a name"))?;
        Ok((name, value.map_or(Ok(None), bytes_of)?))
    };
    parse::<Vec<RawJson<'_>>>(raw)?.into_iter().map(read).collect()
}
