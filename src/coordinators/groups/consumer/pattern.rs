//! Topic patterns, which match whole names and use RE2 syntax.

use core::fmt::Write as _;

use regex_lite::{Regex, RegexBuilder};

use crate::groups::GroupError;

/// The maximum size of a compiled pattern in bytes: enough for a list of a few hundred names.
const PROGRAM_BYTES_MAX: usize = 256 * 1024;
/// Any compiled pattern up to this size matches the longest name within 3 ms.
const ANY_PROGRAM_BYTES_MAX: usize = 32 * 1024;
/// The maximum number of repetitions in a larger pattern. Each may add 10 µs for the longest name.
const REPETITIONS_MAX: usize = 300;

/// Compiles a pattern that matches whole names. Returns `None` for an empty pattern, which matches no topic.
pub(super) fn compile(pattern: &str) -> Result<Option<Regex>, GroupError> {
    let unquoted = unquote(pattern);
    let is_list = repetitions(&unquoted).is_some_and(|repetitions| repetitions <= REPETITIONS_MAX);
    compile_within(&unquoted, if is_list { PROGRAM_BYTES_MAX } else { ANY_PROGRAM_BYTES_MAX })
}

/// Compiles a pattern that was already accepted. Earlier versions accepted complex patterns of any size, and their members must keep
/// working.
pub(super) fn compile_accepted(pattern: &str) -> Option<Regex> {
    compile_within(&unquote(pattern), PROGRAM_BYTES_MAX).ok().flatten()
}

fn compile_within(unquoted: &str, bytes_max: usize) -> Result<Option<Regex>, GroupError> {
    if unquoted.is_empty() {
        return Ok(None);
    }
    let build = |pattern: &str| RegexBuilder::new(pattern).size_limit(bytes_max).build();
    // Compile the pattern alone first, to reject one that closes a parenthesis it has not opened.
    let whole = build(unquoted).and_then(|_| build(&format!("^(?:{unquoted})$")));
    whole.map(Some).map_err(|_| GroupError::InvalidPattern)
}

/// Returns an upper bound on the number of repetition operators in a pattern, or `None` if it has a counted repetition.
fn repetitions(pattern: &str) -> Option<usize> {
    let (mut count, mut before) = (0, None);
    for character in pattern.chars() {
        match (before, character) {
            // An escaped character is a literal, and `(?` begins a group.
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

/// Escapes the text between `\Q` and `\E`, which RE2 treats as a literal.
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
        let taken = compile_accepted(&names(".*.*"));
        assert!(taken.is_some_and(|pattern| pattern.is_match("team-7+eu")), "of an earlier version");
    }
}
