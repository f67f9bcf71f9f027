//! Deserializes JSON in which some values are kept as they are written.
//!
//! This replaces serde_json's `RawValue`. Its feature reserves an object key in every document that the program parses, so that a schema or
//! a record with that key is misread or refused. serde_json still does all the parsing.

use core::iter;

use serde::de::value::{BorrowedStrDeserializer, MapDeserializer, SeqDeserializer};
use serde::de::{Error as _, IgnoredAny, IntoDeserializer, Visitor};
use serde::{Deserialize, Deserializer, forward_to_deserialize_any};
use serde_json::{Error, Value};

/// The text of one JSON value, without surrounding whitespace. Only [`from_slice`] and [`RawJson::parse`] can deserialize it.
#[derive(Clone, Copy, Debug, Deserialize, PartialEq, Eq)]
pub struct RawJson<'a>(&'a str);

impl<'a> RawJson<'a> {
    /// Returns the text.
    pub const fn get(self) -> &'a str {
        self.0
    }

    /// Deserializes the value, like [`from_slice`].
    ///
    /// # Errors
    /// Returns an error if it does not match `T`.
    pub fn parse<T: Deserialize<'a>>(self) -> Result<T, Error> {
        T::deserialize(Span(self.0.as_bytes()))
    }
}

/// Deserializes a document that may have [`RawJson`] fields. `T` must not be recursive, because there is no limit on depth, and must have no
/// other newtypes.
///
/// # Errors
/// Returns an error if the text is not JSON or does not match `T`.
pub fn from_slice<'a, T: Deserialize<'a>>(text: &'a [u8]) -> Result<T, Error> {
    let IgnoredAny = serde_json::from_slice(text)?;
    T::deserialize(Span(text.trim_ascii()))
}

/// One value with valid syntax, without surrounding whitespace.
struct Span<'a>(&'a [u8]);

impl Span<'_> {
    /// Returns the elements of an array, or the keys and values of an object in turn, given the text between its brackets.
    fn split(mut rest: &[u8]) -> impl Iterator<Item = Span<'_>> {
        iter::from_fn(move || {
            rest = &rest[rest.iter().position(|byte| !b",: \t\r\n".contains(byte))?..];
            let mut values = serde_json::Deserializer::from_slice(rest).into_iter::<IgnoredAny>();
            values.next()?.ok()?;
            rest.split_off(..values.byte_offset()).map(Span)
        })
    }
}

impl<'de> Deserializer<'de> for Span<'de> {
    type Error = Error;

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        match self.0 {
            [b'[', elements @ .., b']'] => {
                SeqDeserializer::new(Self::split(elements)).deserialize_any(visitor)
            }
            [b'{', members @ .., b'}'] => {
                let mut parts = Self::split(members);
                MapDeserializer::new(iter::from_fn(|| parts.next().zip(parts.next())))
                    .deserialize_any(visitor)
            }
            scalar => serde_json::from_slice::<Value>(scalar)?.deserialize_any(visitor),
        }
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        if self.0 == b"null" { visitor.visit_none() } else { visitor.visit_some(self) }
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        visitor: V,
    ) -> Result<V::Value, Error> {
        let text = str::from_utf8(self.0).map_err(|_| Error::custom("a string is not valid UTF-8"))?;
        visitor.visit_newtype_struct(BorrowedStrDeserializer::new(text))
    }

    fn deserialize_ignored_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        visitor.visit_unit()
    }

    forward_to_deserialize_any! {
        bool i8 i16 i32 i64 u8 u16 u32 u64 f32 f64 char str string bytes byte_buf unit unit_struct seq tuple tuple_struct map struct enum
        identifier
    }
}

impl<'de> IntoDeserializer<'de, Error> for Span<'de> {
    type Deserializer = Self;

    fn into_deserializer(self) -> Self {
        self
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    const VALUES: [&str; 10] = [
        "1.10",
        "-1e999",
        "null",
        "true",
        r#""""#,
        r#""]\",:\\""#,
        "\"\u{e4}\"",
        "[ ]",
        "{}",
        r#"{"a" : [1, {"}":2}]}"#,
    ];

    #[test]
    fn elements_and_members_are_kept_as_written() {
        for (first, second) in VALUES.iter().flat_map(|first| VALUES.map(|second| (*first, second))) {
            for gap in ["", " \t\r\n"] {
                let array = ["", "[", first, ",", second, "]", ""].join(gap);
                assert_eq!(
                    from_slice::<Vec<_>>(array.as_bytes()).ok(),
                    Some(vec![RawJson(first), RawJson(second)])
                );
                let object =
                    ["", "{", r#""\u0061""#, ":", first, ",", r#""b""#, ":", second, "}", ""].join(gap);
                let expected = [("a".to_owned(), RawJson(first)), ("b".to_owned(), RawJson(second))];
                assert_eq!(from_slice(object.as_bytes()).ok(), Some(BTreeMap::from(expected)), "{object}");
            }
        }
    }

    #[test]
    fn invalid_json_is_refused() {
        for text in
            ["", "[", "[1,]", "[1 2]", "[1:2]", "[,1]", "[1]]", "[1] 2", "[{1:2}]", "[tru]", "\u{c}[1]"]
        {
            assert!(from_slice::<Vec<RawJson<'_>>>(text.as_bytes()).is_err(), "{text}");
        }
        assert!(from_slice::<Vec<RawJson<'_>>>(b"[\"\xe4\"]").unwrap_err().to_string().contains("UTF-8"));
    }

    #[test]
    fn kept_and_ignored_values_may_have_any_depth() {
        let deep = "[".repeat(100_000) + &"]".repeat(100_000);
        let text = format!("[{deep},{deep}]");
        let (kept, IgnoredAny): (RawJson<'_>, _) = from_slice(text.as_bytes()).unwrap();
        assert_eq!(kept.get(), deep);
    }
}
