//! Reads the summaries that Rust's test harness prints.

use crate::report::Tally;

const PANIC_CHARS_MAX: usize = 800;

/// Parses a line such as `test result: ok. 12 passed; 0 failed; 1 ignored; …`. Returns `None` for any other line.
///
/// An ignored test counts as skipped, because it exists but was not run.
pub(crate) fn summary(line: &str) -> Option<Tally> {
    let counts = line.trim_start().strip_prefix("test result: ")?.split_once(". ")?.1;
    let mut tally = Tally::default();
    for part in counts.split(';') {
        let Some((number, what)) = part.trim().split_once(' ') else { continue };
        let field = match what {
            "passed" => &mut tally.passed,
            "failed" => &mut tally.failed,
            "ignored" => &mut tally.skipped,
            _ => continue,
        };
        *field = number.parse().ok()?;
    }
    Some(tally)
}

/// Returns whether the line reports a passed test. Such lines are omitted from failure output.
pub(crate) fn is_passed_test(line: &str) -> bool {
    line.starts_with("test ") && line.ends_with(" ... ok")
}

/// Returns each failed test with the first lines of its panic.
pub(crate) fn failures(output: &[String]) -> Vec<String> {
    let names = output.iter().filter_map(|line| line.strip_prefix("---- ")?.strip_suffix(" stdout ----"));
    let describe = |name: &str| {
        let thread = format!("thread '{name}'");
        let panic = output.iter().skip_while(|line| !line.starts_with(&thread)).take(2);
        let panic: String = panic.flat_map(|line| line.chars().chain([' '])).take(PANIC_CHARS_MAX).collect();
        if panic.is_empty() { format!("{name} has failed") } else { panic.trim_end().to_owned() }
    };
    names.map(describe).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_summary_is_counted() {
        let line =
            "test result: ok. 12 passed; 0 failed; 1 ignored; 0 measured; 3 filtered out; finished in 0.01s";
        assert_eq!(summary(line), Some(Tally { passed: 12, failed: 0, skipped: 1 }));
        let line = "test result: FAILED. 7 passed; 2 failed; 0 ignored; 0 measured; 0 filtered out; finished in 1.5s";
        assert_eq!(summary(line), Some(Tally { passed: 7, failed: 2, skipped: 0 }));
    }

    #[test]
    fn other_lines_count_nothing() {
        assert_eq!(summary("test ids::tests::wraps ... ok"), None);
        assert_eq!(summary("running 3 tests"), None);
        assert_eq!(summary("the test result: ok. 1 passed"), None);
        assert_eq!(summary("test result: ok. many passed; 0 failed"), None);
    }

    #[test]
    fn a_failed_test_is_named_with_its_panic() {
        let output =
            "---- a stdout ----\nthread 'a' (7) panicked at a.rs:1:2:\nit stays 3\nstack\n---- b stdout ----";
        assert_eq!(
            failures(&Vec::from_iter(output.lines().map(str::to_owned))),
            ["thread 'a' (7) panicked at a.rs:1:2: it stays 3", "b has failed"]
        );
    }

    #[test]
    fn passed_tests_are_reported_from_failed_ones() {
        assert!(is_passed_test("test ids::tests::wraps ... ok"));
        assert!(!is_passed_test("test ids::tests::wraps ... FAILED"));
        assert!(!is_passed_test("broker said ... ok"));
    }
}
