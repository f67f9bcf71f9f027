//! Checks that machine-readable documents only gain fields and never lose one.

use serde_json::Value;

use super::transcript::Exchange;

/// Returns whether a command's current output matches its transcript, ignoring fields added to documents.
pub(super) fn is_kept(kept: &Exchange, said: &Exchange) -> bool {
    let are_kept = |kept: &[String], said: &[String]| {
        kept.len() == said.len() && kept.iter().zip(said).all(|(kept, said)| line_is_kept(kept, said))
    };
    kept.exit == said.exit && are_kept(&kept.stdout, &said.stdout) && are_kept(&kept.stderr, &said.stderr)
}

fn line_is_kept(kept: &str, said: &str) -> bool {
    match (document(kept), document(said)) {
        (Some(kept), Some(said)) => holds(&said, &kept),
        _ => kept == said,
    }
}

/// Returns whether the actual value contains everything in the expected one.
fn holds(said: &Value, kept: &Value) -> bool {
    match (said, kept) {
        (Value::Object(said), Value::Object(kept)) => {
            kept.iter().all(|(name, kept)| said.get(name).is_some_and(|said| holds(said, kept)))
        }
        (Value::Array(said), Value::Array(kept)) => {
            said.len() == kept.len() && said.iter().zip(kept).all(|(said, kept)| holds(said, kept))
        }
        _ => said == kept,
    }
}

/// Returns the first field of an expected document that is missing from the corresponding actual document.
pub(super) fn lost_field(kept: &[String], said: &[String]) -> Option<String> {
    let pairs = kept.iter().zip(said).filter_map(|(kept, said)| Some((document(kept)?, document(said)?)));
    pairs.into_iter().find_map(|(kept, said)| lost_within(&kept, &said, ""))
}

fn lost_within(kept: &Value, said: &Value, path: &str) -> Option<String> {
    match (kept, said) {
        (Value::Object(kept), Value::Object(said)) => kept.iter().find_map(|(name, kept)| {
            let path = format!("{path}.{name}");
            match said.get(name) {
                Some(said) => lost_within(kept, said, &path),
                None => Some(path),
            }
        }),
        (Value::Array(kept), Value::Array(said)) => {
            kept.iter().zip(said).find_map(|(kept, said)| lost_within(kept, said, &format!("{path}[]")))
        }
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
        let kept = r#"{"a":1,"b":[{"c":null}]}"#;
        assert!(line_is_kept(kept, r#"{"a":1,"b":[{"c":null,"d":2}],"e":3}"#));
        for other in [r#"{"a":2,"b":[{"c":null}]}"#, r#"{"a":1,"b":[]}"#, r#"{"a":1}"#, "a"] {
            assert!(!line_is_kept(kept, other), "{other}");
        }
        assert!(line_is_kept("text", "text") && !line_is_kept("text", "texts"));
    }

    #[test]
    fn a_lost_field_is_named_and_another_value_is_none() {
        let lost = |said| lost_field(&lines(r#"{"a":1,"b":[{"c":null}]}"#), &lines(said));
        assert_eq!(lost(r#"{"a":1,"b":[{"d":1}]}"#).as_deref(), Some(".b[].c"));
        assert_eq!(lost(r#"{"a":2,"b":[{"c":1}]}"#), None);
        assert_eq!(lost("an error"), None);
    }
}
