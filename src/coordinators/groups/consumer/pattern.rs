//! Patterns of topics, which describe whole names in the syntax of RE2.

use core::fmt::Write as _;

use regex_lite::{Regex, RegexBuilder};

use crate::groups::GroupError;

/// The largest program that a pattern may become, in bytes: a list of some hundred names.
const PROGRAM_BYTES_MAX: usize = 256 * 1024;
/// Programs up to this size match the longest name within 3 ms, whatever they are.
const ANY_PROGRAM_BYTES_MAX: usize = 32 * 1024;
/// Each repetition in a larger one may take 10 µs more for such a name.
const REPETITIONS_MAX: usize = 300;

/// A pattern for whole names; none of an empty one, which describes no topic.
pub(super) fn compile(pattern: &str) -> Result<Option<Regex>, GroupError> {
    let unquoted = unquote(pattern);
    let is_list = repetitions(&unquoted).is_some_and(|repetitions| repetitions <= REPETITIONS_MAX);
    compile_within(&unquoted, if is_list { PROGRAM_BYTES_MAX } else { ANY_PROGRAM_BYTES_MAX })
}

/// The same for one that was taken already. Earlier versions took intricate ones of any size, and their members read on.
pub(super) fn compile_taken(pattern: &str) -> Option<Regex> {
    compile_within(&unquote(pattern), PROGRAM_BYTES_MAX).ok().flatten()
}

fn compile_within(unquoted: &str, bytes_max: usize) -> Result<Option<Regex>, GroupError> {
    if unquoted.is_empty() {
        return Ok(None);
    }
    let build = |pattern: &str| RegexBuilder::new(pattern).size_limit(bytes_max).build();
    // By itself first: what closes a parenthesis that it has not opened is none.
    let whole = build(unquoted).and_then(|_| build(&format!("^(?:{unquoted})$")));
    whole.map(Some).map_err(|_| GroupError::InvalidPattern)
}

/// How many parts of a pattern may be there more or less often, at most; none if a part is there a counted number of times.
fn repetitions(pattern: &str) -> Option<usize> {
    let (mut count, mut before) = (0, None);
    for character in pattern.chars() {
        match (before, character) {
            // What is escaped stands for itself, and `(?` begins a group.
            (Some('\\'), _) => {
                before = None;
                continue;
            }
            (Some('('), '?') => {}
            (_, '*' | '+' | '?') => count += 1,
            (_, '{') => return None,
            _ => {}
        }
        before = Some(character);
    }
    Some(count)
}

/// RE2 takes what stands between `\Q` and `\E` as it is.
fn unquote(pattern: &str) -> String {
    let mut parts = pattern.split("\\Q");
    let mut unquoted = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        let (literal, rest) = part.split_once("\\E").unwrap_or((part, ""));
        write!(unquoted, "(?:{}){rest}", regex_lite::escape(literal)).expect("text takes text");
    }
    unquoted
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn patterns_describe_whole_names() {
        let describes = |pattern: &str, topic: &str| {
            compile(pattern).unwrap().is_some_and(|pattern| pattern.is_match(topic))
        };
        assert!(describes("orders", "orders") && !describes("orders", "orders-eu"));
        assert!(describes("orders.*|bills", "orders-eu") && describes("orders.*|bills", "bills"));
        assert!(!describes("orders.*|bills", "old-bills"));
        assert!(describes(r"\Qa.b\E.+", "a.bc") && !describes(r"\Qa.b\E.+", "aXbc"));
        assert!(describes("(?i)ORDERS", "orders") && !describes("", ""));
        for wrong in ["(", "a)|(b", "*", "(?<name>", r"(a{1000}){1000}"] {
            assert_eq!(compile(wrong).err(), Some(GroupError::InvalidPattern), "{wrong}");
        }
    }

    #[test]
    fn a_pattern_may_be_long_or_intricate_but_not_both() {
        let names = |end: &str| {
            (0..250).map(|number| format!("(?:team-{number}\\+{end})")).collect::<Vec<_>>().join("|")
        };
        assert!(compile(&names("")).is_ok() && compile(&names(".*")).is_ok());
        assert!(compile("[a-z]{1,100}-[0-9]{8}").is_ok());
        for slow in [names(".*.*"), ".*".repeat(2_000), "(?:a?){2000}".to_owned()] {
            assert_eq!(compile(&slow).err(), Some(GroupError::InvalidPattern));
        }
        let taken = compile_taken(&names(".*.*"));
        assert!(taken.is_some_and(|pattern| pattern.is_match("team-7+eu")), "of an earlier version");
    }
}
