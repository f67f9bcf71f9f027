//! What `topic produce` stores and reports when a line is refused.

use std::fs;

use super::served::Served;

/// Produces a file that must fail. Returns the error, and the sorted numbers that the topic then has as its values.
fn produce(node: &Served, flags: &str, lines: impl Iterator<Item = String>) -> (String, Vec<u64>) {
    fs::write(node.files.path().join("input"), Vec::from_iter(lines).join("\n")).unwrap();
    let error = node.run_as("root", &format!("topic produce prices input {flags}")).unwrap_err();
    let mut stored =
        Vec::from_iter(node.run("topic consume prices -e").lines().map(|it| it.parse().unwrap()));
    stored.sort_unstable();
    (error, stored)
}

#[test]
fn a_line_without_a_key_ends_the_input_of_a_compacted_topic() {
    let node = Served::start("");
    node.run("topic create prices --partitions 3 --config cleanup.policy=compact");
    let lines =
        (1..=9_000).map(|line| if line == 3_001 { String::new() } else { format!("key-{line}:{line}") });
    let (error, stored) = produce(&node, "-K :", lines);
    assert!(error.contains("line 3001 has no key"), "{error}");
    assert!(error.contains("; lines 1 to 3000 are stored, and no later line"), "{error}");
    assert_eq!(stored, Vec::from_iter(1..=3_000));
}

#[test]
fn a_line_that_only_the_broker_refuses_is_the_only_hole() {
    let node = Served::start("");
    node.run("topic create prices --partitions 3 --config message.timestamp.before.max.ms=3600000");
    let lines = (1..=9_000).map(|line| {
        let timestamp = if line == 3_001 { "5" } else { "null" };
        format!(r#"{{"key": "key-{line}", "value": {line}, "timestamp_ms": {timestamp}}}"#)
    });
    let (error, stored) = produce(&node, "--input json", lines);
    let last = *stored.last().unwrap();
    assert_eq!(stored, Vec::from_iter((1..=last.max(3_000)).filter(|&line| line != 3_001)));
    let lines =
        if last > 3_001 { "line 3001 is not stored; all other lines up to line" } else { "lines 1 to" };
    assert!(error.starts_with("error: line 3001"), "{error}");
    assert!(error.contains(&format!("; {lines} {last} are stored, and no later line")), "{error}");
}

#[test]
fn the_error_is_that_of_the_earliest_refused_line() {
    let node = Served::start("");
    node.run("topic create prices --partitions 8 --config message.timestamp.before.max.ms=3600000");
    let lines = (1..=9_000).map(|line| {
        let timestamp = if line > 500 { "5" } else { "null" };
        format!(r#"{{"key": "key-{line}", "value": {line}, "timestamp_ms": {timestamp}}}"#)
    });
    let (error, stored) = produce(&node, "--input json", lines);
    assert!(error.starts_with("error: line 501 is refused: "), "{error}");
    assert!(error.ends_with("; lines 1 to 500 are stored, and no later line\n"), "{error}");
    assert_eq!(stored, Vec::from_iter(1..=500));
}

#[test]
fn a_misspelled_field_is_refused() {
    let node = Served::start("");
    node.run("topic create prices");
    let lines = [r#"{"key": "a", "value": 1}"#, r#"{"kye": "b", "value": 2}"#].map(str::to_owned);
    let (error, stored) = produce(&node, "--input json", lines.into_iter());
    assert!(error.contains("line 2 is no record: unknown field `kye`"), "{error}");
    assert_eq!(stored, [1]);
}
