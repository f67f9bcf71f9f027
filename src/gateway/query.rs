//! Parses query strings. Only the route's own parameters are accepted, each at most once.

use core::fmt::Display;
use core::ops::RangeInclusive;
use core::str::FromStr;
use std::collections::BTreeMap;

use axum::http::Uri;
use serde_json::Value;

use super::problem::Problem;

/// A query parameter of a route.
#[derive(Clone, Copy)]
pub(super) struct Parameter {
    pub(super) name: &'static str,
    pub(super) what: &'static str,
    pub(super) schema: fn() -> Value,
}

/// The parameters of a request.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Query {
    given: BTreeMap<String, String>,
}

impl Query {
    /// Parses the query of `uri`; `known` are the parameters of its route.
    ///
    /// # Errors
    /// Returns an error if a parameter is unknown, repeated or not valid text.
    pub(super) fn parse(uri: &Uri, known: &[Parameter]) -> Result<Self, Problem> {
        let mut given = BTreeMap::new();
        for pair in uri.query().unwrap_or_default().split('&').filter(|pair| !pair.is_empty()) {
            let (name, value) = pair.split_once('=').unwrap_or((pair, ""));
            let (name, value) = (decode(name)?, decode(value)?);
            if !known.iter().any(|parameter| parameter.name == name) {
                let names: Vec<&str> = known.iter().map(|parameter| parameter.name).collect();
                let known = if names.is_empty() { "none".to_owned() } else { names.join(", ") };
                return Err(Problem::invalid(format!("unknown parameter {name:?}; this path has: {known}")));
            }
            if given.insert(name.clone(), value).is_some() {
                return Err(Problem::invalid(format!("the parameter {name} is given twice")));
            }
        }
        Ok(Self { given })
    }

    /// Returns the text of a parameter.
    pub(super) fn text(&self, name: &str) -> Option<&str> {
        self.given.get(name).map(String::as_str)
    }

    /// Returns an integer parameter.
    ///
    /// # Errors
    /// Returns an error if the value is not an integer within `range`.
    pub(super) fn number<T: FromStr + PartialOrd + Display>(
        &self,
        name: &str,
        range: RangeInclusive<T>,
    ) -> Result<Option<T>, Problem> {
        let Some(text) = self.text(name) else { return Ok(None) };
        match text.parse() {
            Ok(number) if range.contains(&number) => Ok(Some(number)),
            _ => Err(Problem::invalid(format!(
                "{name} is a whole number from {} to {}, not {text:?}",
                range.start(),
                range.end()
            ))),
        }
    }

    /// Returns a boolean parameter, which defaults to `false`.
    ///
    /// # Errors
    /// Returns an error if the value is neither `true` nor `false`.
    pub(super) fn boolean(&self, name: &str) -> Result<bool, Problem> {
        match self.text(name) {
            None | Some("false") => Ok(false),
            Some("true" | "") => Ok(true),
            Some(other) => Err(Problem::invalid(format!("{name} is true or false, not {other:?}"))),
        }
    }
}

/// Undoes percent-encoding, and the plus signs that forms have for spaces.
fn decode(text: &str) -> Result<String, Problem> {
    let invalid = || {
        Problem::invalid(format!(
            "{text:?} is not valid: after each % belong two hexadecimal digits, of UTF-8"
        ))
    };
    let mut bytes = Vec::with_capacity(text.len());
    let mut rest = text.bytes();
    while let Some(byte) = rest.next() {
        let digit = |digit: Option<u8>| digit.and_then(|digit| char::from(digit).to_digit(16));
        bytes.push(match byte {
            b'+' => b' ',
            b'%' => {
                let (high, low) = (digit(rest.next()), digit(rest.next()));
                high.zip(low).map(|(high, low)| (high * 16 + low) as u8).ok_or_else(invalid)?
            }
            other => other,
        });
    }
    String::from_utf8(bytes).map_err(|_| invalid())
}

#[cfg(test)]
mod tests {
    use ringmain_admin::documents::Schema;

    use super::*;

    const KNOWN: &[Parameter] = &[
        Parameter { name: "a", what: "", schema: String::schema },
        Parameter { name: "b", what: "", schema: u32::schema },
    ];

    fn parse(query: &str) -> Result<Query, Problem> {
        Query::parse(&format!("/x?{query}").parse().unwrap(), KNOWN)
    }

    #[test]
    fn parameters_are_text_once_encoded() {
        let query = parse("a=%C3%A4+%26%3D%2b&b=7").unwrap();
        assert_eq!(query.text("a"), Some("\u{e4} &=+"));
        assert_eq!(query.number("b", 0..=7), Ok(Some(7)));
        assert!(query.number("b", 0..=6).is_err() && query.number::<u32>("a", 0..=6).is_err());
        assert_eq!(parse("").unwrap().number::<u32>("b", 0..=6), Ok(None));
        assert_eq!(
            (parse("a").unwrap().boolean("a"), parse("a=false").unwrap().boolean("a")),
            (Ok(true), Ok(false))
        );
    }

    #[test]
    fn what_is_unknown_twice_or_no_text_is_refused() {
        for query in ["c=1", "a=1&a=2", "a=%", "a=%f", "a=%zz", "a=%ff", "A=1"] {
            assert!(parse(query).is_err(), "{query}");
        }
    }
}
