//! Errors from parsing and validating a scenario.

use std::fmt;

/// Minimum similarity for suggesting a key name.
const SIMILARITY_MIN: f64 = 0.8;

/// The reason that a scenario is invalid.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ScenarioError {
    /// The file cannot be parsed.
    File {
        /// The line number, starting at 1, if known.
        line: Option<usize>,
        /// Description of the problem.
        message: String,
    },
    /// A value is invalid.
    Value {
        /// The value's key.
        key: &'static str,
        /// The allowed values.
        wanted: &'static str,
    },
}

impl ScenarioError {
    pub(super) fn from_toml(error: &toml::de::Error, text: &str) -> Self {
        let line = error.span().map(|span| 1 + text[..span.start].matches('\n').count());
        let message = match unknown_key(error.message()) {
            Some(("groups", _)) => {
                "groups: the broker has no consumer groups in this version; `consumers` share partitions"
                    .to_owned()
            }
            Some((key, known)) => {
                let meant =
                    nearest(key, known).map_or_else(String::new, |known| format!("; did you mean {known}?"));
                format!("there is no key {key}{meant}")
            }
            None => error.message().to_owned(),
        };
        Self::File { line, message }
    }
}

/// Splits serde's unknown-field message into the key and the remainder, which lists the known keys.
fn unknown_key(message: &str) -> Option<(&str, &str)> {
    message.strip_prefix("unknown field `")?.split_once('`')
}

/// Returns the backquoted name in `known` that is most similar to `key`, if any is similar enough.
fn nearest<'a>(key: &str, known: &'a str) -> Option<&'a str> {
    let names = known.split('`').skip(1).step_by(2);
    let alike = names.map(|name| (strsim::jaro_winkler(key, name), name));
    alike
        .filter(|(alike, _)| *alike > SIMILARITY_MIN)
        .max_by(|a, b| a.0.total_cmp(&b.0))
        .map(|(_, name)| name)
}

impl fmt::Display for ScenarioError {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::File { line: Some(line), message } => write!(out, "line {line}: {message}"),
            Self::File { line: None, message } => out.write_str(message),
            Self::Value { key, wanted } => write!(out, "{key} must be {wanted}"),
        }
    }
}

impl std::error::Error for ScenarioError {}
