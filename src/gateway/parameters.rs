//! Declares and checks the parameters in query strings and headers.
//!
//! One [`Parameter`] gives both the schema in `/openapi.json` and the check that a request passes before its handler runs.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::OnceLock;

use axum::extract::{FromRequestParts, Request};
use axum::http::request::Parts;
use axum::http::{HeaderMap, Uri};
use percent_encoding::percent_decode_str;
use regex_lite::Regex;
use serde_json::{Value, json};

use super::problem::Problem;

/// A query parameter or request header of a route.
#[derive(Clone, Copy)]
pub(super) struct Parameter {
    pub(super) name: &'static str,
    pub(super) what: &'static str,
    pub(super) values: Values,
}

/// The values that a parameter accepts.
#[derive(Clone, Copy)]
pub(super) enum Values {
    /// `true` or `false`.
    Boolean,
    /// Decimal digits, within these inclusive bounds.
    Integer { min: u64, max: u64 },
    /// Any text.
    Text,
    /// Text that matches the pattern.
    Matching(&'static Pattern),
}

/// A regular expression that means the same in JSON Schema and in `regex_lite`.
pub(super) struct Pattern {
    source: &'static str,
    /// What it matches, in words for an error message.
    expected: &'static str,
    compiled: OnceLock<Regex>,
}

/// The checked parameters of a request, by their declared names.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Parameters {
    given: BTreeMap<&'static str, String>,
}

/// Rejects a request with parameters that `query` and `headers` do not declare so, and leaves the others for the handler.
pub(super) fn check(
    mut request: Request,
    query: &[Parameter],
    headers: &[Parameter],
) -> Result<Request, Problem> {
    let parameters = Parameters::of_query(request.uri(), query)?.with_headers(request.headers(), headers)?;
    // Most requests have none, and need no allocation.
    if !parameters.given.is_empty() {
        request.extensions_mut().insert(parameters);
    }
    Ok(request)
}

/// Returns the decoded names and values of a query string.
pub(super) fn query_pairs(uri: &Uri) -> form_urlencoded::Parse<'_> {
    form_urlencoded::parse(uri.query().unwrap_or_default().as_bytes())
}

impl<S: Sync> FromRequestParts<S> for Parameters {
    type Rejection = core::convert::Infallible;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Self, Self::Rejection> {
        Ok(parts.extensions.remove().unwrap_or_default())
    }
}

impl Parameters {
    /// Parses the query of `uri`; `declared` are the parameters of its route.
    ///
    /// # Errors
    /// Returns an error if a parameter is unknown, repeated or invalid.
    pub(super) fn of_query(uri: &Uri, declared: &[Parameter]) -> Result<Self, Problem> {
        // The decoder keeps malformed escapes and replaces bytes that are not UTF-8, which would turn a record's key into another.
        let query = uri.query().unwrap_or_default();
        let is_escape =
            |rest: &str| rest.as_bytes().get(..2).is_some_and(|it| it.iter().all(u8::is_ascii_hexdigit));
        if !query.split('%').skip(1).all(is_escape) || percent_decode_str(query).decode_utf8().is_err() {
            return Err(Problem::invalid("the query string is not percent-encoded UTF-8"));
        }
        let mut given = BTreeMap::new();
        for (name, value) in query_pairs(uri) {
            let Some(parameter) = declared.iter().find(|parameter| parameter.name == name) else {
                let names: Vec<&str> = declared.iter().map(|parameter| parameter.name).collect();
                let known = if names.is_empty() { "none".to_owned() } else { names.join(", ") };
                return Err(Problem::invalid(format!("unknown parameter {name:?}; this path has: {known}")));
            };
            if given.insert(parameter.name, parameter.accept(value)?).is_some() {
                return Err(Problem::invalid(format!("the parameter {name} is given twice")));
            }
        }
        Ok(Self { given })
    }

    /// Adds the `declared` headers. A header may repeat with the same value, because a proxy may have added it again.
    ///
    /// # Errors
    /// Returns an error if a header is invalid or has different values.
    pub(super) fn with_headers(
        mut self,
        headers: &HeaderMap,
        declared: &[Parameter],
    ) -> Result<Self, Problem> {
        for parameter in declared {
            let mut values = headers.get_all(parameter.name).iter();
            let Some(first) = values.next() else { continue };
            if values.any(|value| value != first) {
                let name = parameter.name;
                return Err(Problem::invalid(format!("this request has several {name} headers; send one")));
            }
            self.given.insert(parameter.name, parameter.accept(String::from_utf8_lossy(first.as_bytes()))?);
        }
        Ok(self)
    }

    /// Returns the text of a parameter.
    pub(super) fn text(&self, name: &str) -> Option<&str> {
        self.given.get(name).map(String::as_str)
    }

    /// Returns an integer parameter.
    ///
    /// # Errors
    /// Returns an internal error if the parameter's declaration allows values that `T` cannot hold.
    pub(super) fn integer<T: core::str::FromStr>(&self, name: &str) -> Result<Option<T>, Problem> {
        self.text(name).map(|text| text.parse().map_err(|_| Problem::bug())).transpose()
    }

    /// Returns a boolean parameter, which defaults to `false`.
    pub(super) fn boolean(&self, name: &str) -> bool {
        self.text(name) == Some("true")
    }
}

impl Parameter {
    fn accept(&self, text: Cow<'_, str>) -> Result<String, Problem> {
        self.values.check(self.name, &text).map(|()| text.into_owned())
    }
}

impl Values {
    /// Returns the JSON Schema of exactly the values that [`Self::check`] accepts.
    pub(super) fn schema(self) -> Value {
        match self {
            Self::Boolean => json!({ "type": "boolean" }),
            Self::Integer { min, max } => json!({ "type": "integer", "minimum": min, "maximum": max }),
            Self::Text => json!({ "type": "string" }),
            Self::Matching(pattern) => json!({ "type": "string", "pattern": pattern.source }),
        }
    }

    /// Checks the value of the parameter `name`.
    ///
    /// # Errors
    /// Returns an error that says which values are accepted.
    pub(super) fn check(self, name: &str, text: &str) -> Result<(), Problem> {
        let is_within =
            |min, max| !text.starts_with('+') && text.parse().is_ok_and(|it: u64| (min..=max).contains(&it));
        let expected = match self {
            Self::Boolean if !matches!(text, "true" | "false") => "true or false".to_owned(),
            Self::Integer { min, max } if !is_within(min, max) => {
                format!("a whole number from {min} to {max}")
            }
            Self::Matching(pattern) if !pattern.matches(text) => pattern.expected.to_owned(),
            _ => return Ok(()),
        };
        Err(Problem::invalid(format!("{name} is {expected}, not {text:?}")))
    }
}

impl Pattern {
    pub(super) const fn new(source: &'static str, expected: &'static str) -> Self {
        Self { source, expected, compiled: OnceLock::new() }
    }

    fn matches(&self, text: &str) -> bool {
        let compile = || Regex::new(self.source).expect("patterns are constants, and a test uses each");
        self.compiled.get_or_init(compile).is_match(text)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const DECLARED: &[Parameter] = &[
        Parameter { name: "a", what: "", values: Values::Text },
        Parameter { name: "b", what: "", values: Values::Integer { min: 1, max: 7 } },
        Parameter { name: "c", what: "", values: Values::Boolean },
    ];

    fn parse(query: &str) -> Result<Parameters, Problem> {
        Parameters::of_query(&format!("/x?{query}").parse().unwrap(), DECLARED)
    }

    #[test]
    fn values_are_decoded_once() {
        let parameters = parse("a=%C3%A4+%26%3D%2b%2541&b=7&c=true").unwrap();
        assert_eq!(parameters.text("a"), Some("\u{e4} &=+%41"));
        assert_eq!((parameters.integer("b"), parameters.boolean("c")), (Ok(Some(7)), true));
        let parameters = parse("c=false").unwrap();
        assert_eq!((parameters.integer::<u32>("b"), parameters.boolean("c")), (Ok(None), false));
    }

    #[test]
    fn unknown_repeated_and_invalid_parameters_are_rejected() {
        for query in [
            "d=1",
            "A=1",
            "a=1&a=1",
            "a=%",
            "a=%f",
            "a=%zz",
            "a=%ff",
            "a=%C3&b=1",
            "b=0",
            "b=8",
            "b=%2B1",
            "c",
            "c=",
            "c=1",
        ] {
            assert!(parse(query).is_err(), "{query}");
        }
    }
}
