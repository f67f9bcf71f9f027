//! Checks that machine-readable documents only gain fields and never lose one.

use serde_json::Value;

use super::transcript::Exchange;

/// Returns whether a command's current output matches its transcript, ignoring fields added to documents.
pub(super) fn is_kept(expected: &Exchange, actual: &Exchange) -> bool {
    let are_kept = |expected: &[String], actual: &[String]| {
        expected.len() == actual.len()
            && expected.iter().zip(actual).all(|(expected, actual)| line_is_kept(expected, actual))
    };
    expected.exit == actual.exit
        && are_kept(&expected.stdout, &actual.stdout)
        && are_kept(&expected.stderr, &actual.stderr)
}

fn line_is_kept(expected: &str, actual: &str) -> bool {
    match (document(expected), document(actual)) {
        (Some(expected), Some(actual)) => holds(&actual, &expected),
        _ => expected == actual,
    }
}

/// Returns whether the actual value contains everything in the expected one.
fn holds(actual: &Value, expected: &Value) -> bool {
    match (actual, expected) {
        (Value::Object(actual), Value::Object(expected)) => expected
            .iter()
            .all(|(name, expected)| actual.get(name).is_some_and(|actual| holds(actual, expected))),
        (Value::Array(actual), Value::Array(expected)) => {
            actual.len() == expected.len()
                && actual.iter().zip(expected).all(|(actual, expected)| holds(actual, expected))
        }
        _ => actual == expected,
    }
}

/// Returns the first field of an expected document that is missing from the corresponding actual document.
pub(super) fn lost_field(expected: &[String], actual: &[String]) -> Option<String> {
    let pairs = expected
        .iter()
        .zip(actual)
        .filter_map(|(expected, actual)| Some((document(expected)?, document(actual)?)));
    pairs.into_iter().find_map(|(expected, actual)| lost_within(&expected, &actual, ""))
}

fn lost_within(expected: &Value, actual: &Value, path: &str) -> Option<String> {
    match (expected, actual) {
        (Value::Object(expected), Value::Object(actual)) => expected.iter().find_map(|(name, expected)| {
            let path = format!("{path}.{name}");
            match actual.get(name) {
                Some(actual) => lost_within(expected, actual, &path),
                None => Some(path),
            }
        }),
        (Value::Array(expected), Value::Array(actual)) => expected
            .iter()
            .zip(actual)
            .find_map(|(expected, actual)| lost_within(expected, actual, &format!("{path}[]"))),
        _ => None,
    }
}

fn document(line: &str) -> Option<Value> {
    serde_json::from_str(line).ok().filter(|value: &Value| value.is_object() || value.is_array())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn lines(line: &str) -> Vec<String> {
        vec![line.to_owned()]
    }

    #[test]
    fn documents_may_gain_fields_and_nothing_else() {
        let expected = r#"{"a":1,"b":[{"c":null}]}"#;
        assert!(line_is_kept(expected, r#"{"a":1,"b":[{"c":null,"d":2}],"e":3}"#));
        for other in [r#"{"a":2,"b":[{"c":null}]}"#, r#"{"a":1,"b":[]}"#, r#"{"a":1}"#, "a"] {
            assert!(!line_is_kept(expected, other), "{other}");
        }
        assert!(line_is_kept("text", "text") && !line_is_kept("text", "texts"));
    }

    #[test]
    fn a_lost_field_is_named_and_another_value_is_none() {
        let lost = |actual| lost_field(&lines(r#"{"a":1,"b":[{"c":null}]}"#), &lines(actual));
        assert_eq!(lost(r#"{"a":1,"b":[{"d":1}]}"#).as_deref(), Some(".b[].c"));
        assert_eq!(lost(r#"{"a":2,"b":[{"c":1}]}"#), None);
        assert_eq!(lost("an error"), None);
    }
}
