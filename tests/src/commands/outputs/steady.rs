//! Normalizes output that varies between runs: addresses, identifiers, times and usage figures.

use serde_json::Value;

/// Document fields that hold activity measurements. Every number inside them is zeroed, whatever its name.
const MEASURED: &[&str] = &["counters", "memory"];
/// Name suffixes of fields that hold a timestamp or a duration.
const TIMES: &[&str] = &["_ms", "_us"];
/// Digits of a time in milliseconds since 1970, until the year 2286.
const TIME_DIGITS: usize = 13;

/// Replaces variable output with placeholders.
#[derive(Clone, Debug)]
pub(super) struct OutputNormalizer {
    names: Vec<(String, &'static str)>,
}

impl OutputNormalizer {
    /// Creates a normalizer that replaces each given text with its name, in addition to the values recognized by their form.
    pub(super) fn in_place_of(names: &[(String, &'static str)]) -> Self {
        Self { names: names.to_vec() }
    }

    /// Returns the normalized lines of `output`, with JSON documents in canonical form.
    pub(super) fn lines(&self, output: &[u8]) -> Vec<String> {
        let text = String::from_utf8_lossy(output);
        let lines = text.lines().map(|line| match serde_json::from_str::<Value>(line) {
            Ok(document @ (Value::Object(_) | Value::Array(_))) => self.document(document, false).to_string(),
            _ => self.words(line),
        });
        lines.map(|line| line.trim_end().to_owned()).collect()
    }

    fn document(&self, value: Value, is_measured: bool) -> Value {
        match value {
            Value::String(text) => Value::String(self.words(&text)),
            Value::Number(_) if is_measured => Value::from(0),
            Value::Array(values) => {
                values.into_iter().map(|value| self.document(value, is_measured)).collect()
            }
            Value::Object(fields) => {
                let steady = fields.into_iter().map(|(name, value)| {
                    let is_time = TIMES.iter().any(|end| name.ends_with(end));
                    let is_measured = is_measured || is_time || MEASURED.contains(&name.as_str());
                    let value = self.document(value, is_measured);
                    (name, value)
                });
                Value::Object(steady.collect())
            }
            other => other,
        }
    }

    fn words(&self, text: &str) -> String {
        let named = self.names.iter().fold(text.to_owned(), |text, (from, to)| put_name(&text, from, to));
        let mut steady = String::with_capacity(named.len());
        let mut rest = named.as_str();
        if let Some(logged) = strip_log_time(rest) {
            steady.push_str("TIME");
            rest = logged;
        }
        while let Some(start) = rest.find(|first: char| first.is_ascii_alphanumeric()) {
            steady.push_str(&rest[..start]);
            rest = &rest[start..];
            let end = rest.find(|next: char| !next.is_ascii_alphanumeric() && next != '-' && next != '.');
            let (word, following) = rest.split_at(end.unwrap_or(rest.len()));
            steady.push_str(word_for(word, following));
            rest = following;
        }
        steady + rest
    }
}

/// Replaces `from` with `to` wherever it is not part of a longer number or word.
fn put_name(text: &str, from: &str, to: &str) -> String {
    let mut named = String::with_capacity(text.len());
    let mut copied = 0;
    for (start, _) in text.match_indices(from) {
        let end = start + from.len();
        let is_within = text[..start].ends_with(|before: char| before.is_ascii_alphanumeric())
            || text[end..].starts_with(|after: char| after.is_ascii_alphanumeric());
        if !is_within {
            named.push_str(&text[copied..start]);
            named.push_str(to);
            copied = end;
        }
    }
    named + &text[copied..]
}

/// Returns the rest of a log line after its leading timestamp.
fn strip_log_time(line: &str) -> Option<&str> {
    let (time, logged) = line.split_once(' ')?;
    let is_time = time.len() == "2026-01-31T12:00:00.000000Z".len() && time.ends_with('Z');
    (is_time && time.starts_with("20")).then_some(&line[line.len() - logged.len() - 1..])
}

/// Returns the placeholder for `word`, or the word itself if it does not vary.
fn word_for<'a>(word: &'a str, following: &str) -> &'a str {
    let is_number = word.bytes().all(|byte| byte.is_ascii_digit() || byte == b'.');
    if is_uuid(word) {
        "UUID"
    } else if word == env!("CARGO_PKG_VERSION") {
        "VERSION"
    } else if is_number && word.len() == TIME_DIGITS {
        "TIME"
    } else if is_number && following.starts_with(" ms") {
        "N"
    } else {
        word
    }
}

fn is_uuid(word: &str) -> bool {
    let lengths = [8, 4, 4, 4, 12];
    let groups: Vec<&str> = word.split('-').collect();
    groups.len() == lengths.len()
        && groups.iter().zip(lengths).all(|(group, length)| {
            group.len() == length && group.bytes().all(|byte| byte.is_ascii_hexdigit())
        })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn steady(line: &str) -> String {
        let names = [("127.0.0.1:4711".to_owned(), "BROKER"), ("process 7216".to_owned(), "process PID")];
        let steady = OutputNormalizer::in_place_of(&names);
        steady.lines(line.as_bytes()).join("\n")
    }

    #[test]
    fn what_differs_has_a_name() {
        assert_eq!(
            steady(
                "01234567-89ab-cdef-0123-456789abcdef at 127.0.0.1:4711, in 12.5 ms, at 1799999999999: 12"
            ),
            "UUID at BROKER, in N ms, at TIME: 12"
        );
        assert_eq!(steady(concat!("version ", env!("CARGO_PKG_VERSION"))), "version VERSION");
        assert_eq!(steady("2026-12-17T13:48:56.772403Z  WARN ringmain: low"), "TIME  WARN ringmain: low");
        assert_eq!(steady("a-b 0123-4567 1.2.3"), "a-b 0123-4567 1.2.3");
    }

    #[test]
    fn a_name_is_not_put_within_a_longer_number() {
        assert_eq!(steady("(process 7216), 16777216 bytes, 7216"), "(process PID), 16777216 bytes, 7216");
        assert_eq!(steady("process 72160 at 127.0.0.1:47110"), "process 72160 at 127.0.0.1:47110");
    }

    #[test]
    fn measured_numbers_stay_numbers() {
        assert_eq!(
            steady(r#"{"offset":7,"timestamp_ms":1799999999999,"counters":{"a":[1]},"none":null}"#),
            r#"{"counters":{"a":[0]},"none":null,"offset":7,"timestamp_ms":0}"#
        );
    }
}
