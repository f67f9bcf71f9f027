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
        T::deserialize(Span::new(self.0.as_bytes()))
    }
}

/// Deserializes a document that may have [`RawJson`] fields. `T` must not be recursive, because there is no limit on depth, and must have no
/// other newtypes.
///
/// # Errors
/// Returns an error if the text is not JSON or does not match `T`.
pub fn from_slice<'a, T: Deserialize<'a>>(text: &'a [u8]) -> Result<T, Error> {
    let mut parser = serde_json::Deserializer::from_slice(text);
    parser.deserialize_any(IgnoredAny)?;
    parser.end()?;
    T::deserialize(Span::new(text))
}

/// One value with valid syntax, without surrounding whitespace.
#[derive(Clone, Copy)]
struct Span<'a> {
    document: &'a [u8],
    start: usize,
    end: usize,
}

impl<'a> Span<'a> {
    const fn new(document: &'a [u8]) -> Self {
        let start = document.len() - document.trim_ascii_start().len();
        Self { document, start, end: document.trim_ascii_end().len() }
    }

    fn text(self) -> &'a [u8] {
        &self.document[self.start..self.end]
    }

    /// Returns the elements of an array, or the keys and values of an object in turn.
    fn children(self) -> impl Iterator<Item = Self> {
        let (inner, mut end) = (&self.document[..self.end - 1], self.start + 1);
        iter::from_fn(move || {
            let start = end + inner[end..].iter().position(|byte| !b",: \t\r\n".contains(byte))?;
            let mut values = serde_json::Deserializer::from_slice(&inner[start..]).into_iter::<IgnoredAny>();
            values.next()?.ok()?;
            end = start + values.byte_offset();
            Some(Self { start, end, ..self })
        })
    }

    /// Returns an error with the position of the byte before `end`. serde_json reads that position from the message.
    fn error_at(self, end: usize, message: &str) -> Error {
        let lines = self.document[..end].split(|&byte| byte == b'\n');
        let (line, column) = lines.fold((0, 0), |(count, _), line| (count + 1, line.len()));
        Error::custom(format_args!("{message} at line {line} column {column}"))
    }

    fn scalar(self) -> Result<Value, Error> {
        serde_json::from_slice(self.text()).map_err(|error| {
            let message = error.to_string();
            self.error_at(self.start + error.column(), message.split(" at line ").next().unwrap_or_default())
        })
    }
}

impl<'de> Deserializer<'de> for Span<'de> {
    type Error = Error;

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        let mut children = self.children();
        let visited = match self.text() {
            [b'[', ..] => SeqDeserializer::new(children).deserialize_any(visitor),
            [b'{', ..] => MapDeserializer::new(iter::from_fn(|| children.next().zip(children.next())))
                .deserialize_any(visitor),
            _ => self.scalar()?.deserialize_any(visitor),
        };
        visited.map_err(
            |error| if error.line() == 0 { self.error_at(self.end, &error.to_string()) } else { error },
        )
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        if self.text() == b"null" { visitor.visit_none() } else { visitor.visit_some(self) }
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        visitor: V,
    ) -> Result<V::Value, Error> {
        let text = str::from_utf8(self.text())
            .map_err(|error| self.error_at(self.start + error.valid_up_to() + 1, "invalid UTF-8"))?;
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
    }

    #[test]
    fn errors_have_the_text_and_position_that_serde_json_gives() {
        for text in [r#""a": 1,"#, r#""a": "2", "b": 1"#, r#""a": -1"#, r#""a": 1e999"#, r#""\ud800": 1"#] {
            let text = format!(" {{\n  {text}}}");
            let expected = serde_json::from_str::<BTreeMap<String, u32>>(&text).unwrap_err();
            let error = from_slice::<BTreeMap<String, u32>>(text.as_bytes()).unwrap_err();
            assert_eq!(error.to_string(), expected.to_string());
        }
        let error = from_slice::<Vec<RawJson<'_>>>(b"[1,\n \"\xe4\"]").unwrap_err();
        assert_eq!(error.to_string(), "invalid UTF-8 at line 2 column 3");
    }

    #[test]
    fn kept_and_ignored_values_may_have_any_depth() {
        let deep = "[".repeat(100_000) + &"]".repeat(100_000);
        let text = format!("[{deep},{deep}]");
        let (kept, IgnoredAny): (RawJson<'_>, _) = from_slice(text.as_bytes()).unwrap();
        assert_eq!(kept.get(), deep);
    }
}
