//! Prints a run's progress: a line at the start and end of each step, the output of failed steps, and the final counts.

use core::ops::AddAssign;
use core::time::Duration;
use std::collections::BTreeMap;
use std::io::{self, IsTerminal, Stdout, Write};

use crate::command;

/// Maximum trailing output lines shown for a failed step; its log has them all.
pub(crate) const TAIL_LINES_MAX: usize = 400;

/// Counts of individual checks by outcome.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Tally {
    /// Checks that passed.
    pub(crate) passed: usize,
    /// Checks that failed.
    pub(crate) failed: usize,
    /// Checks that could not run here.
    pub(crate) skipped: usize,
}

impl Tally {
    /// One passed check.
    pub(crate) const PASSED: Self = Self { passed: 1, failed: 0, skipped: 0 };
    /// One failed check.
    pub(crate) const FAILED: Self = Self { passed: 0, failed: 1, skipped: 0 };
    /// One check that could not run.
    pub(crate) const SKIPPED: Self = Self { passed: 0, failed: 0, skipped: 1 };

    /// Moves `skips` tests from passed to skipped. libtest counts tests that report a skip as passed.
    pub(crate) fn with_skips(self, skips: usize) -> Self {
        Self { passed: self.passed.saturating_sub(skips), skipped: self.skipped + skips, ..self }
    }

    /// Returns the tally with skips counted as failures.
    pub(crate) fn with_skips_as_failures(self) -> Self {
        Self { failed: self.failed + self.skipped, skipped: 0, ..self }
    }
}

impl AddAssign for Tally {
    fn add_assign(&mut self, other: Self) {
        self.passed += other.passed;
        self.failed += other.failed;
        self.skipped += other.skipped;
    }
}

/// The result of a step.
#[derive(Debug, Default)]
pub(crate) struct Ended {
    /// The counts of its checks.
    pub(crate) tally: Tally,
    /// Lines that are always shown, such as skips and README block results.
    pub(crate) remarks: Vec<String>,
    /// The reasons for failure, one per line.
    pub(crate) complaints: Vec<String>,
    /// The tail of the command's output, shown on failure.
    pub(crate) output: Vec<String>,
}

/// Writes the report of a run.
pub(crate) struct Report<Out = Stdout> {
    out: Out,
    terminal: bool,
    progress_shown: bool,
    excuses: bool,
    total: Tally,
    /// The complaints of each, which are repeated at the end because a log may be cut to its last lines.
    failed_steps: BTreeMap<&'static str, Vec<String>>,
}

impl Report {
    /// Creates a report on standard output, with live progress on a terminal and plain lines otherwise. With `CI=true`, skips fail.
    pub(crate) fn to_stdout() -> Self {
        Self::new(io::stdout(), io::stdout().is_terminal(), !command::is_ci_server())
    }
}

impl<Out: Write> Report<Out> {
    fn new(out: Out, terminal: bool, excuses: bool) -> Self {
        Self {
            out,
            terminal,
            progress_shown: false,
            excuses,
            total: Tally::default(),
            failed_steps: BTreeMap::new(),
        }
    }

    /// Reports the start of a step.
    pub(crate) fn handle_start(&mut self, step: &'static str, what: &str) {
        self.line(&format!("start   {step:<14} {what}"));
    }

    /// Shows a step's latest output line as live progress, on a terminal only.
    pub(crate) fn handle_progress(&mut self, text: &str) {
        if !self.terminal {
            return;
        }
        let shown: String = text.chars().filter(|character| !character.is_control()).take(100).collect();
        self.write(&format!("\r\x1b[2K        {shown}"));
        self.progress_shown = true;
    }

    /// Returns whether `step` has finished and failed.
    pub(crate) fn has_failed(&self, step: &str) -> bool {
        self.failed_steps.contains_key(step)
    }

    /// Reports the end of a step.
    pub(crate) fn handle_end(&mut self, step: &'static str, took: Duration, ended: Ended) {
        let tally = if self.excuses { ended.tally } else { ended.tally.with_skips_as_failures() };
        let failed = tally.failed > 0;
        if failed {
            let leading = ended.output.len().saturating_sub(TAIL_LINES_MAX);
            for text in &ended.output[leading..] {
                self.line(text);
            }
            self.failed_steps.insert(step, ended.complaints.clone());
        }
        for text in ended.remarks.iter().chain(&ended.complaints) {
            self.line(&format!("        {text}"));
        }
        if !self.excuses && ended.tally.skipped > 0 {
            self.line("        under CI=true a skip is a failure");
        }
        let verdict = if failed { "FAILED" } else { "ok" };
        let Tally { passed, failed: failures, skipped } = tally;
        self.line(&format!(
            "{verdict:<7} {step:<14} {:.1} s: {passed} passed, {failures} failed, {skipped} skipped",
            took.as_secs_f64()
        ));
        self.total += tally;
    }

    /// Prints the elapsed time and the final counts, and returns the counts.
    pub(crate) fn finish(&mut self, took: Duration) -> Tally {
        self.line(&format!("all of it took {:.0} s", took.as_secs_f64()));
        if !self.failed_steps.is_empty() {
            for text in Vec::from_iter(self.failed_steps.values().flatten().cloned()) {
                self.line(&format!("        {text}"));
            }
            let names: Vec<&str> = self.failed_steps.keys().copied().collect();
            self.line(&format!("failed: {}", names.join(", ")));
        }
        let Tally { passed, failed, skipped } = self.total;
        self.line(&format!("{passed} passed, {failed} failed, {skipped} skipped"));
        self.total
    }

    fn line(&mut self, text: &str) {
        if core::mem::take(&mut self.progress_shown) {
            self.write("\r\x1b[2K");
        }
        self.write(&format!("{text}\n"));
    }

    /// Ignores write errors: a closed standard output must not abort the checks, and the exit code still reports the result.
    fn write(&mut self, text: &str) {
        drop(self.out.write_all(text.as_bytes()).and_then(|()| self.out.flush()));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn step(tally: Tally) -> Ended {
        let output = (0..TAIL_LINES_MAX + 2).map(|line| format!("output {line}")).collect();
        let (remarks, complaints) = (vec!["remark".to_owned()], vec!["complaint".to_owned()]);
        Ended { tally, remarks, complaints, output }
    }

    fn lines(report: Report<Vec<u8>>) -> Vec<String> {
        String::from_utf8(report.out).unwrap().lines().map(str::to_owned).collect()
    }

    #[test]
    fn the_last_line_is_the_sum_of_all_steps() {
        let mut report = Report::new(Vec::new(), false, true);
        report.handle_end("one", Duration::ZERO, step(Tally { passed: 3, failed: 0, skipped: 1 }));
        report.handle_end("two", Duration::ZERO, step(Tally::FAILED));
        assert!(report.has_failed("two") && !report.has_failed("one"));
        assert_eq!(report.finish(Duration::ZERO), Tally { passed: 3, failed: 1, skipped: 1 });
        let lines = lines(report);
        assert_eq!(lines.last().unwrap(), "3 passed, 1 failed, 1 skipped");
        assert_eq!(lines[lines.len() - 3..][..2], ["        complaint", "failed: two"]);
    }

    #[test]
    fn on_the_server_a_skip_fails_its_step() {
        let mut report = Report::new(Vec::new(), false, false);
        report.handle_end("one", Duration::ZERO, step(Tally::SKIPPED));
        assert!(report.has_failed("one"));
        assert_eq!(report.finish(Duration::ZERO), Tally::FAILED);
    }

    #[test]
    fn only_a_failed_step_shows_the_end_of_its_output() {
        let mut report = Report::new(Vec::new(), false, true);
        report.handle_end("green", Duration::ZERO, step(Tally::PASSED));
        assert!(lines(report).iter().all(|line| !line.starts_with("output")));
        let mut report = Report::new(Vec::new(), false, true);
        report.handle_end("red", Duration::ZERO, step(Tally::FAILED));
        let lines = lines(report);
        assert_eq!(lines[0], "output 2");
        assert_eq!(lines.iter().filter(|line| line.starts_with("output")).count(), TAIL_LINES_MAX);
    }

    #[test]
    fn progress_is_for_terminals() {
        let mut piped = Report::new(Vec::new(), false, true);
        piped.handle_progress("Compiling");
        assert_eq!(piped.out, b"");
        let mut shown = Report::new(Vec::new(), true, true);
        shown.handle_progress("Compiling\x07");
        shown.handle_start("one", "what");
        assert_eq!(shown.out, b"\r\x1b[2K        Compiling\r\x1b[2Kstart   one            what\n");
    }

    #[test]
    fn a_test_that_skipped_has_not_passed() {
        let tally = Tally { passed: 5, failed: 1, skipped: 1 };
        assert_eq!(tally.with_skips(2), Tally { passed: 3, failed: 1, skipped: 3 });
        assert_eq!(Tally::PASSED.with_skips(1), Tally::SKIPPED);
    }
}
